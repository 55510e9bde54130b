//! Checks the CSV headers, and the names that `--columns` and `--sort-by` take.

use std::collections::HashMap;
use std::process::Output;

use super::{assert_reported, assert_true, list, run};
use crate::support::waiting::until;
use crate::world::World;

/// A cluster in which each command of the list has a row to show.
struct Views {
    world: World,
    /// The output of each command line that has run.
    outputs: HashMap<String, String>,
}

impl Views {
    fn new() -> Self {
        let views = Self { world: World::with_cluster(), outputs: HashMap::new() };
        run(&views.world, "produce Orders x --key k1 --count 8");
        run(&views.world, "consume Orders --group G --from first --count 2");
        run(&views.world, "produce %DLQ%G x");
        run(&views.world, "kv put ns k v");
        for command in ["message by-key Orders k1", "group progress G", "dlq list", "doctor"] {
            until(command, || !views.rmq(command, &["-o", "jsonl"]).stdout.is_empty());
        }
        views
    }

    fn rmq(&self, command: &str, options: &[&str]) -> Output {
        self.world.rmq(&[&command.split(' ').collect::<Vec<_>>(), options].concat())
    }

    fn output(&mut self, command: &str, format: &str) -> &str {
        let key = format!("{command} {format}");
        if !self.outputs.contains_key(&key) {
            let output = self.rmq(command, &["-o", format]);
            self.outputs.insert(key.clone(), String::from_utf8(output.stdout).unwrap());
        }
        &self.outputs[&key]
    }

    fn is_true(&mut self, line: &str) -> bool {
        let (kind, rest) = line.split_once(' ').unwrap();
        let (command, names) = rest.split_once(": ").unwrap();
        if kind == "column" {
            return self.shows(command, names) || self.accepts(command, names);
        }
        // New columns may only follow the old ones.
        let header = self.output(command, "csv").lines().next().unwrap_or_default();
        format!("{header},").starts_with(&format!("{names},"))
    }

    /// Whether the wide table has this heading.
    fn shows(&mut self, command: &str, column: &str) -> bool {
        let is_header = |line: &&str| line.contains("  ") && !line.contains(':');
        let header = self.output(command, "wide").lines().find(is_header).unwrap_or_default();
        header.split("  ").any(|heading| heading.trim() == column)
    }

    /// Whether `--columns` takes this name. A table without rows shows no headings.
    fn accepts(&self, command: &str, column: &str) -> bool {
        let is_rejected = |name| self.rmq(command, &["--columns", name]).status.code() == Some(2);
        !is_rejected(column) && is_rejected("NO SUCH COLUMN")
    }
}

#[test]
fn columns_remain_and_invented_ones_are_reported() {
    let mut views = Views::new();
    assert_true(&list(&["csv", "column"]), |line| views.is_true(line));
    assert_true(&["csv topic list: topic", "column topic list: kind"], |line| views.is_true(line));
    let invented = [
        "csv topic list: topic,kind,invented",
        "csv topic list: kind",
        "csv topic list: topic,ki",
        "column topic list: INVENTED",
        "column invented: TOPIC",
    ];
    assert_reported(&invented, |line| views.is_true(line));
}
