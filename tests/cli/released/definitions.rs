//! Checks the interfaces that need no server: the command line, configuration keys and chart values.

use std::collections::{HashMap, HashSet};

use clap::{Arg, Command};
use rmq_broker::config::keys::BrokerConfig;
use rmq_cli::error::Kind;
use rmq_cli::parser::{Help, Row};
use rmq_commands::shell::json_keys;
use rmq_commands::table::COMMANDS;
use rmq_namesrv::config::keys::NamesrvConfig;
use rmq_node::proxy::keys::ProxyConfig;
use rmq_util::config_keys::SetError;
use serde_json::Value;

use super::{assert_reported, assert_true, files_below, list, repository};
use crate::world::World;

/// The kinds of lines about the command line.
pub const COMMAND_LINE: [&str; 7] = ["argument", "command", "env", "exit", "flag", "json", "value"];

/// The command line of the version under test.
struct CommandLine {
    parser: Command,
    /// Pairs of command and JSON key.
    json_keys: HashSet<(String, String)>,
    /// The source of the product without its unit tests.
    source: String,
    world: World,
    /// Help texts of mqadmin's commands; `None` for an unknown command.
    mqadmin_help: HashMap<String, Option<String>>,
}

impl CommandLine {
    fn new() -> Self {
        let mut parser = COMMANDS.parser(Help::Full);
        // Copies the global options into each command.
        parser.build();
        let mut json_keys = HashSet::new();
        for section in json_keys::page(&COMMANDS).split("\n## rmq ").skip(1) {
            let command = section.split([',', '\n']).next().unwrap();
            let keys = section.lines().filter_map(|row| row.strip_prefix("| `")?.split_once('`'));
            json_keys.extend(keys.map(|(key, _)| (command.to_owned(), key.to_owned())));
        }
        let mut source = String::new();
        for file in files_below(&repository("src")) {
            let text = std::fs::read_to_string(file).unwrap_or_default();
            source.push_str(text.split("#[cfg(test)]\nmod tests {").next().unwrap());
        }
        let world = World::without_cluster();
        Self { parser, json_keys, source, world, mqadmin_help: HashMap::new() }
    }

    fn is_true(&mut self, line: &str) -> bool {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["command", "rmq", "mqadmin", name] => self.mqadmin_help(name).is_some(),
            ["flag", "rmq", "mqadmin", name, flag] => self.has_mqadmin_flag(name, flag, false),
            ["flag", "rmq", "mqadmin", name, flag, "VALUE"] => {
                self.has_mqadmin_flag(name, flag, true)
            }
            ["command", "rmq", ref path @ ..] => self.command(path).is_some(),
            ["argument", "rmq", ref path @ .., position] => {
                let position: usize = position.parse().unwrap();
                self.command(path).is_some_and(|found| found.get_positionals().count() >= position)
            }
            ["flag", "rmq", ref path @ .., flag, "VALUE"] => {
                self.flag(path, flag).is_some_and(|found| found.get_action().takes_values())
            }
            ["flag", "rmq", ref path @ .., flag] => {
                let values = self.flag(path, flag).and_then(Arg::get_num_args);
                values.is_some_and(|values| values.min_values() == 0)
            }
            ["value", "rmq", ref path @ .., flag, value] => {
                let values = self.flag(path, flag).map(Arg::get_possible_values);
                values.unwrap_or_default().iter().any(|possible| possible.matches(value, false))
            }
            ["exit", "rmq", ref path @ .., code] => self.can_exit_with(path, code.parse().unwrap()),
            ["json", "rmq", ref path @ .., key] => self
                .row(path)
                .is_some_and(|row| self.json_keys.contains(&(row.path.into(), key.into()))),
            // Most variables are read outside the parser.
            ["env", name] => self.source.contains(&format!("\"{name}\"")),
            _ => false,
        }
    }

    /// Finds a command by its names or aliases.
    fn command(&self, path: &[&str]) -> Option<&Command> {
        path.iter().try_fold(&self.parser, |command, word| command.find_subcommand(word))
    }

    fn row(&self, path: &[&str]) -> Option<&'static Row> {
        let path = path.join(" ");
        COMMANDS.rows().find(|row| row.path == path || row.alias == Some(&path))
    }

    /// Finds an option by its names or aliases.
    fn flag(&self, path: &[&str], flag: &str) -> Option<&Arg> {
        self.command(path)?.get_arguments().find(|option| {
            let mut long = option.get_all_aliases().into_iter().flatten().chain(option.get_long());
            let short = option.get_all_short_aliases().into_iter().flatten();
            long.any(|name| flag == format!("--{name}"))
                || short.chain(option.get_short()).any(|letter| flag == format!("-{letter}"))
        })
    }

    fn can_exit_with(&self, path: &[&str], code: u8) -> bool {
        let Some(row) = self.row(path) else { return false };
        code == 0 || row.exits.iter().chain([&Kind::Usage]).any(|kind| kind.exit_code() == code)
    }

    fn mqadmin_help(&mut self, name: &str) -> Option<&str> {
        let help = self.mqadmin_help.entry(name.to_owned()).or_insert_with(|| {
            let output = self.world.rmq(&["mqadmin", "help", name]);
            output.status.success().then(|| String::from_utf8(output.stdout).unwrap())
        });
        help.as_deref()
    }

    /// Searches the help text for a line such as ` -t,--topic <arg>   The topic`.
    fn has_mqadmin_flag(&mut self, name: &str, flag: &str, takes_value: bool) -> bool {
        let lines = self.mqadmin_help(name).unwrap_or_default().lines();
        let mut options = lines.filter_map(|line| line.strip_prefix(' ')?.split_once(' '));
        options.any(|(names, rest)| {
            names.split(',').any(|name| name == flag) && rest.starts_with('<') == takes_value
        })
    }
}

fn setting(line: &str) -> bool {
    let (table, key) = line["setting ".len()..].split_once(' ').unwrap();
    let knows = |result| result != Err(SetError::Unknown);
    let of_broker = knows(BrokerConfig::default().set(key, ""));
    let of_namesrv = knows(NamesrvConfig::default().set(key, ""));
    match table {
        "broker" => of_broker,
        "namesrv" => of_namesrv,
        "proxy" => knows(ProxyConfig::default().set(key, "")),
        "tls" => of_broker && of_namesrv,
        _ => false,
    }
}

/// The Helm chart of the version under test.
struct Chart {
    schema: Value,
    templates: String,
}

impl Chart {
    fn new() -> Self {
        let schema = std::fs::read(repository("deploy/helm/rmq/values.schema.json")).unwrap();
        let templates = files_below(&repository("deploy/helm/rmq/templates"));
        let templates = templates.iter().map(|file| std::fs::read_to_string(file).unwrap());
        Self { schema: serde_json::from_slice(&schema).unwrap(), templates: templates.collect() }
    }

    /// A value exists if the schema accepts it and a template uses its name.
    fn is_true(&self, line: &str) -> bool {
        let mut words = line.split(' ').skip(1);
        let path = words.next().unwrap();
        let choice = words.next();
        let mut schema = &self.schema;
        for name in path.split('.') {
            schema = &schema["properties"][name];
            if let Some(reference) = schema["$ref"].as_str() {
                schema = self.schema.pointer(reference.trim_start_matches('#')).unwrap();
            }
        }
        let is_used = self.templates.contains(&format!(".{}", path.rsplit('.').next().unwrap()));
        let choices = schema["enum"].as_array().zip(choice);
        let is_choice = choices.is_none_or(|(all, choice)| all.contains(&choice.into()));
        !schema.is_null() && is_used && is_choice
    }
}

#[test]
fn commands_flags_exit_codes_and_json_keys_remain() {
    let mut command_line = CommandLine::new();
    assert_true(&list(&COMMAND_LINE), |line| command_line.is_true(line));
}

#[test]
fn configuration_keys_remain() {
    assert_true(&list(&["setting"]), setting);
}

#[test]
fn chart_values_remain() {
    let chart = Chart::new();
    assert_true(&list(&["chart"]), |line| chart.is_true(line));
}

#[test]
fn invented_lines_are_reported() {
    let mut command_line = CommandLine::new();
    let invented = [
        "command rmq topic invented",
        "command rmq mqadmin invented",
        "argument rmq kill 9",
        "flag rmq up --invented",
        "flag rmq up -Z VALUE",
        "flag rmq up --name",
        "flag rmq up --foreground VALUE",
        "flag rmq mqadmin topicRoute --invented VALUE",
        "flag rmq mqadmin topicRoute --topic",
        "value rmq acl set --admin invented",
        "exit rmq up 99",
        "exit rmq invented 0",
        "json rmq ps invented",
        "json rmq ps queueOffset",
        "env RMQ_INVENTED",
    ];
    assert_reported(&invented, |line| command_line.is_true(line));
    let invented = ["setting broker invented", "setting namesrv brokerId", "setting tls brokerId"];
    assert_reported(&invented, setting);
    let chart = Chart::new();
    let invented = ["chart invented", "chart brokers.tag", "chart brokers.mode invented"];
    assert_reported(&invented, |line| chart.is_true(line));
}
