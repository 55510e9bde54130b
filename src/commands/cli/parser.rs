//! Builds the parser and the help texts of the command line from the table of commands.

use std::ffi::OsString;

use clap::{Arg, ArgAction, ArgMatches, Args, FromArgMatches};

use super::output::selection::ViewArgs;
use super::output::{self, fitting::wrapped};
use super::scope::Scope;
use crate::command::{Command, JsonForm};
use crate::common_args::GlobalArgs;
use crate::error::{CommandError, CommandResult, Kind};
use crate::invocation::Cli;
use crate::java;
use crate::spellings;
use crate::values::Start;
use rmq_util::clock::TimestampMs;

/// Maximum width of help texts.
pub const MAX_WIDTH: usize = 100;
/// The first commands that a new user should try, for the main help text.
const FIRST_STEPS: &str = "Start here:
  rmq up
  rmq produce TopicTest hello
  rmq consume TopicTest --from first --exit-at-end";
/// The end of the main help text.
const LAST_LINES: &str = "Commands take -n ADDRS for the name servers, and -o FORMAT, such as json.
More: rmq help COMMAND, rmq help connections, rmq help output";
/// Commands that the main help text names without their descriptions.
const RARE: &str = "kill start stop restart freeze thaw controller proxy namesrv-config ready shutdown limit client stats kv export compare bench store shims man help version";

const ALLOW_PARTIAL: &str = "allow-partial";

/// A table of commands.
pub struct Table {
    /// All commands, in the sections of the main help text. Each section has a heading and its
    /// commands.
    pub sections: &'static [(&'static str, &'static [Row])],
    /// Words that group commands but are no commands themselves, such as `topic`, with their help
    /// texts.
    pub groups: &'static [(&'static str, &'static str)],
}

/// A command.
pub struct Row {
    /// The words of the command, separated by a blank, such as `topic list`.
    pub path: &'static str,
    /// The corresponding commands of Apache's mqadmin, separated by a comma and a blank; empty if
    /// there are none.
    pub mqadmin: &'static str,
    /// Another name of the command, in one word, such as `cluster-list`.
    pub alias: Option<&'static str>,
    /// Whether the command runs a server.
    pub is_node: bool,
    /// Whether the command has the options of [`ViewArgs`], for example to sort the printed rows.
    pub is_view: bool,
    /// Examples for the help text.
    pub examples: &'static [&'static str],
    /// Errors with which the command can end, besides wrong usage.
    pub exits: &'static [Kind],
    /// Documents that `-o json` prints.
    pub json: &'static [JsonForm],
    more_help: &'static str,
    /// Whether the command only reads, although it is no view.
    is_reading: bool,
    scope: Scope,
    augment: fn(clap::Command) -> clap::Command,
    run: fn(&ArgMatches, &Cli) -> CommandResult,
}

/// How much the help texts show.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Help {
    /// What fits on a screen, for `-h` and for an incomplete command.
    Short,
    /// Everything, for `--help` and the man pages.
    Full,
}

impl Help {
    /// Returns the kind of help that a command line asks for.
    pub fn wanted_by(arguments: &[OsString]) -> Self {
        if arguments.iter().any(|word| word == "--help") { Self::Full } else { Self::Short }
    }
}

/// Creates the row of a command.
pub const fn command<C: Command>(path: &'static str, mqadmin: &'static str) -> Row {
    Row {
        path,
        mqadmin,
        alias: None,
        is_node: C::IS_NODE,
        is_view: false,
        examples: C::EXAMPLES,
        exits: C::EXITS,
        json: C::JSON,
        more_help: C::MORE_HELP,
        is_reading: false,
        scope: Scope::Connected,
        augment: C::augment_args,
        run: run::<C>,
    }
}

/// Creates the row of a command that only prints information and has the options of [`ViewArgs`].
pub const fn view<C: Command>(path: &'static str, mqadmin: &'static str) -> Row {
    Row { is_view: true, ..command::<C>(path, mqadmin) }
}

fn run<C: Command>(matches: &ArgMatches, cli: &Cli) -> CommandResult {
    show_times(matches, cli);
    C::from_arg_matches(matches).map_err(|error| CommandError::usage(error.to_string()))?.run(cli)
}

/// Shows how the times in the options were understood.
fn show_times(matches: &ArgMatches, cli: &Cli) {
    for id in matches.ids().map(clap::Id::as_str) {
        if let (Ok(Some(time)), _) | (_, Ok(Some(Start::At(time)))) =
            (matches.try_get_one::<TimestampMs>(id), matches.try_get_one::<Start>(id))
        {
            show_time(cli, id, *time);
        }
    }
}

pub fn show_time(cli: &Cli, option: &str, time: TimestampMs) {
    if time.0 > 0 {
        java::warn_of_ambiguous_zone(&cli.out);
        let time = time.local_text("%Y-%m-%d %H:%M:%S%.3f %:z");
        cli.out.note(&format!("--{} is {time}", option.replace('_', "-")));
    }
}

impl Row {
    /// Adds another name of the command, in one word.
    pub const fn alias(self, alias: &'static str) -> Self {
        Self { alias: Some(alias), ..self }
    }

    /// For a command that only reads, and is no view: gives it `--allow-partial`.
    pub const fn reading(self) -> Self {
        Self { is_reading: true, ..self }
    }

    fn has_allow_partial(&self) -> bool {
        (self.is_view || self.is_reading) && self.exits.contains(&Kind::Partial)
    }

    /// For a command that does not connect to a cluster: says what it acts on.
    pub const fn on(self, scope: Scope) -> Self {
        Self { scope, ..self }
    }

    /// Whether a command line for this command can have `word` as its first word.
    pub fn begins_with(&self, word: &str) -> bool {
        self.path.split(' ').next() == Some(word) || self.alias == Some(word)
    }

    /// Returns the values of the options in [`ViewArgs`].
    pub fn view_args(&self, matches: &ArgMatches) -> ViewArgs {
        if !self.is_view {
            return ViewArgs::default();
        }
        ViewArgs::from_arg_matches(matches).unwrap_or_default()
    }

    /// Runs the command.
    pub fn run(&self, matches: &ArgMatches, cli: &Cli) -> CommandResult {
        self.scope.check(&cli.global)?;
        let ending = (self.run)(matches, cli).map_err(|error| cli.explain_missing_topic(error));
        match cli.out.ending_with_gaps(ending) {
            Err(error)
                if error.kind == Kind::Partial
                    && self.has_allow_partial()
                    && matches.get_flag(ALLOW_PARTIAL) =>
            {
                cli.out.warn(&error.headline);
                error
                    .cause
                    .iter()
                    .flat_map(|cause| cause.lines())
                    .for_each(|line| cli.out.warn(line));
                Ok(())
            }
            ending => ending,
        }
    }

    /// Creates the parser of this command alone, without the global options.
    pub fn parser(&self, name: &'static str, help: Help) -> clap::Command {
        let mut parser = (self.augment)(clap::Command::new(name));
        let about = parser.get_about().cloned().unwrap_or_default();
        let tail = match help {
            Help::Short => self
                .examples
                .first()
                .map_or_else(String::new, |e| continued(&format!("Example: {e}"))),
            Help::Full => self.full_text(),
        };

        if self.has_allow_partial() {
            let flag = clap::Arg::new(ALLOW_PARTIAL)
                .long(ALLOW_PARTIAL)
                .action(clap::ArgAction::SetTrue)
                .help("Exit with 0 and a warning if the result lacks a broker");
            parser = parser.arg(flag.hide_short_help(help == Help::Short));
        }
        if self.is_view {
            parser =
                ViewArgs::augment_args(parser).mut_args(|option| match option.get_help_heading() {
                    Some(_) => option.hide_short_help(help == Help::Short),
                    None => option,
                });
        }

        // `augment_args` replaces the help text of the command by that of `ViewArgs`. With a long
        // help text, clap would print each option of `--help` on several lines.
        spellings::added_to(parser).about(about).long_about(None).after_help(tail)
    }

    pub fn examples_text(&self) -> String {
        let lines = self.examples.iter().map(|example| continued(&format!("  {example}")));
        format!("Examples:\n{}", Vec::from_iter(lines).join("\n"))
    }

    /// Returns the paragraphs that describe the command, without its headline.
    pub fn description(&self) -> String {
        let parser = (self.augment)(clap::Command::new(self.path));
        // The first paragraph of the doc comment is the headline of the help text.
        let doc = parser.get_long_about().map(ToString::to_string).unwrap_or_default();
        let description = doc.split_once("\n\n").map_or("", |(_, rest)| rest);
        format!("{description}\n\n{}", self.more_help).trim_matches('\n').to_owned()
    }

    /// Returns the exit codes with their meanings, in ascending order.
    pub fn exit_codes(&self) -> Vec<(u8, &'static str)> {
        let mut codes = vec![(0, "done"), (Kind::Usage.exit_code(), Kind::Usage.meaning())];
        codes.extend(self.exits.iter().map(|kind| (kind.exit_code(), kind.meaning())));
        codes.sort_by_key(|(code, _)| *code);
        codes
    }

    /// Returns the help text below the options: description, examples and exit codes.
    fn full_text(&self) -> String {
        let codes =
            self.exit_codes().into_iter().map(|(code, meaning)| format!("{code} {meaning}"));
        let exits = format!("Exit codes: {}", codes.collect::<Vec<_>>().join(", "));
        let mqadmin = match self.mqadmin {
            "" => String::new(),
            names => format!("\nIn mqadmin: {names}"),
        };
        let parts = [self.description(), self.examples_text(), exits + &mqadmin];
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join("\n\n")
    }
}

impl Table {
    /// Returns all commands, in the order of the help text.
    pub fn rows(&self) -> impl Iterator<Item = &'static Row> + use<> {
        self.sections.iter().flat_map(|(_, rows)| rows.iter())
    }

    /// Returns the command that `matches` selects, and its arguments.
    pub fn chosen<'m>(&self, matches: &'m ArgMatches) -> Option<(&'static Row, &'m ArgMatches)> {
        let mut typed = Vec::new();
        let mut inner = matches;
        while let Some((word, next)) = inner.subcommand() {
            typed.push(word);
            inner = next;
        }
        let typed = typed.join(" ");
        let row = self.rows().find(|row| row.path == typed || row.alias == Some(&typed))?;
        Some((row, inner))
    }

    /// Creates the parser of the whole command line.
    pub fn parser(&self, help: Help) -> clap::Command {
        let root = self.parser_with(self.rows(), help);
        let overview = self.overview(&root, help);
        root.help_template(overview)
    }

    /// Creates a parser that treats `arguments` as [`Table::parser`] would. If they begin with a
    /// command, it leaves out the other commands, which take most of the time of a short run.
    pub fn parser_for(&self, arguments: &[OsString]) -> clap::Command {
        let help = Help::wanted_by(arguments);
        let first = arguments.get(1).and_then(|word| word.to_str());
        let rows = self.rows().filter(|row| first.is_some_and(|word| row.begins_with(word)));
        let mut rows = rows.peekable();
        match rows.peek() {
            Some(row) if help == Help::Full && self.hides_options(row) => {
                self.tailored(self.parser_with(rows, help))
            }
            Some(_) => self.parser_with(rows, help),
            None => self.parser(help),
        }
    }

    /// Whether a command with the first word of `row` has global options without an effect.
    fn hides_options(&self, row: &Row) -> bool {
        let word = row.path.split(' ').next().unwrap_or(row.path);
        self.rows().any(|other| other.begins_with(word) && other.scope != Scope::Connected)
    }

    /// Completes the parser `root`, and hides in each command the global options without an effect.
    pub fn tailored(&self, mut root: clap::Command) -> clap::Command {
        // Copies the global options into each command.
        root.build();
        for row in self.rows() {
            let mut words = row.path.split(' ');
            if let Some(command) =
                words.try_fold(&mut root, |outer, word| outer.find_subcommand_mut(word))
            {
                *command =
                    std::mem::take(command).mut_args(|argument| row.scope.tailored(argument));
            }
        }
        root
    }

    /// Creates a parser with the global options and the commands in `rows`.
    fn parser_with(&self, rows: impl Iterator<Item = &'static Row>, help: Help) -> clap::Command {
        let root = clap::Command::new("rmq")
            .version(env!("CARGO_PKG_VERSION"))
            .arg_required_else_help(true)
            .subcommand_required(true)
            .max_term_width(MAX_WIDTH)
            .disable_help_subcommand(true)
            .disable_help_flag(true);

        let mut root = GlobalArgs::augment_args(root)
            .mut_args(|option| option.hide_short_help(help == Help::Short))
            .arg(
                Arg::new("help")
                    .short('h')
                    .long("help")
                    .help("Print help; --help prints more")
                    .help_heading(None::<&str>)
                    .action(ArgAction::Help)
                    .global(true)
                    // Only `--version` comes after it.
                    .display_order(998),
            )
            // `augment_args` replaces the help text by that of `GlobalArgs`.
            .about("Apache RocketMQ 4.9 and 5 as one fast binary: servers, clients and tools");

        let mut aliases = Vec::new();
        for row in rows {
            root = self.with_row(root, row, row.path, "", help);
            aliases.extend(row.alias.map(|alias| row.parser(alias, help)));
        }
        root.subcommands(aliases)
    }

    /// Adds the command `row` to `parser`, which is the parser for the words `before`. `words` are
    /// the remaining words of the command.
    fn with_row(
        &self,
        parser: clap::Command,
        row: &Row,
        words: &'static str,
        before: &str,
        help: Help,
    ) -> clap::Command {
        let Some((word, rest)) = words.split_once(' ') else {
            return parser.subcommand(row.parser(words, help));
        };
        let path = format!("{before} {word}");
        let parser = match parser.find_subcommand(word) {
            // A command such as `broker` can have subcommands. They cannot be combined with its
            // options.
            Some(inner) if !inner.is_subcommand_required_set() => {
                parser.mut_subcommand(word, |inner| inner.args_conflicts_with_subcommands(true))
            }
            Some(_) => parser,
            None => parser.subcommand(self.group_parser(word, path.trim())),
        };
        parser.mut_subcommand(word, |inner| self.with_row(inner, row, rest, &path, help))
    }

    fn group_parser(&self, word: &'static str, path: &str) -> clap::Command {
        let about =
            self.groups.iter().find(|(name, _)| *name == path).map_or("", |(_, about)| about);
        clap::Command::new(word).about(about).subcommand_required(true).arg_required_else_help(true)
    }

    /// Returns the template of the main help text, which has the commands under their headings.
    fn overview(&self, root: &clap::Command, help: Help) -> String {
        let head = root.get_styles().get_header();
        let mut text = format!("{{about}}\n\n{{usage-heading}} {{usage}}\n\n{FIRST_STEPS}\n\n");
        if help == Help::Short {
            text.push_str(&format!("{head}Commands:{head:#}\n"));
            for (heading, rows) in self.sections {
                let line = format!("  {heading:23}{}", first_words(rows).join(", "));
                text.push_str(&wrapped(&line, 25, output::terminal_width().unwrap_or(MAX_WIDTH)));
                text.push('\n');
            }
            return text + &format!("\n{head}Options:{head:#}\n{{options}}");
        }

        for (heading, rows) in self.sections {
            text.push_str(&format!("{head}{heading}:{head:#}\n"));
            let about = |word: &&str| root.find_subcommand(word)?.get_about().cloned();
            let named = |word| clap::Command::new(word).about(about(&word).unwrap_or_default());
            let (rare, main): (Vec<_>, _) = first_words(rows)
                .into_iter()
                .partition(|word| RARE.split(' ').any(|rare| rare == *word));

            let list = clap::Command::new("")
                .disable_help_subcommand(true)
                .max_term_width(MAX_WIDTH)
                .help_template("{subcommands}")
                .subcommands(main.into_iter().map(named))
                .render_help();
            text.push_str(&format!("{}\n", list.ansi().to_string().trim_end()));
            if !rare.is_empty() {
                text.push_str(&format!("  Also: {}\n", rare.join(", ")));
            }
            text.push('\n');
        }
        text + LAST_LINES
    }
}

/// Returns the first word of each command, without repetitions, and the other names.
fn first_words(rows: &[Row]) -> Vec<&'static str> {
    let mut words: Vec<_> = rows.iter().filter_map(|row| row.path.split(' ').next()).collect();
    words.dedup();
    words.extend(rows.iter().filter_map(|row| row.alias));
    words
}

/// Breaks a long command line before an option, with a backslash. After a plain line break, a pasted
/// command would run without its last options, such as `--dry-run`.
fn continued(command: &str) -> String {
    /// Leaves space for the backslash on a terminal of 80 columns.
    const WIDTH: usize = 77;
    let is_unquoted = |at: &usize| command[..*at].matches('\'').count().is_multiple_of(2);
    let options = command.match_indices(" -").map(|(at, _)| at).filter(is_unquoted);
    match options.take_while(|at| *at <= WIDTH).last() {
        Some(at) if command.len() > WIDTH + 2 => {
            format!("{} \\\n     {}", &command[..at], &command[at..])
        }
        _ => command.to_owned(),
    }
}
