//! Defines a row of the table: a command line, the cluster that it needs, and its right result.

use crate::outcomes::cluster::{Extra, Setup};
use crate::outcomes::effects::{Effect, expand};

/// What the master `broker-b` means for the result of a command.
#[derive(Clone, Copy, PartialEq)]
pub enum Dependence {
    /// It may hold a part of the answer, or must get the change.
    Needed,
    /// Other servers can have the whole answer. The command gives all of it, or names the broker.
    Replaceable,
    /// The command describes what clients find without it, so any exit code is right. It names the
    /// broker, unless the name server still lists it.
    Reported,
    /// Another master takes its part once the name server knows that it is absent.
    Avoidable,
    /// It cannot affect the result, so the exit code is 0.
    Irrelevant,
    /// The user has accepted a partial result. The exit code is 0, and a warning names the broker.
    Waived,
}

#[derive(Clone)]
pub struct Case {
    /// The arguments of `rmq`. `$broker-a` is the address of that server.
    pub line: String,
    pub setup: Setup,
    pub effects: Vec<Effect>,
    /// Texts that the command must print.
    pub printed: Vec<String>,
    pub dependence: Dependence,
    pub is_repeatable: bool,
    pub is_client: bool,
}

/// A command that needs both masters of `Test`, and changes nothing.
pub fn rmq(line: &str) -> Case {
    Case {
        line: line.to_owned(),
        setup: Setup { has_namesakes: names_its_place(line), ..Setup::default() },
        effects: Vec::new(),
        printed: Vec::new(),
        dependence: Dependence::Needed,
        is_repeatable: true,
        is_client: false,
    }
}

pub fn mqadmin(line: &str) -> Case {
    rmq(&format!("mqadmin {line}"))
}

/// Whether a command line names a cluster or a broker.
pub fn names_its_place(line: &str) -> bool {
    line.contains(" Test") || line.contains("broker-")
}

impl Case {
    /// Afterwards, the facts that match `pattern` exist and have `value`.
    pub fn sets(mut self, pattern: &str, value: impl ToString) -> Self {
        let effect = |pattern| Effect::Sets { pattern, value: value.to_string() };
        self.effects.extend(expand(pattern).into_iter().map(effect));
        self
    }

    /// Afterwards, the messages that match `pattern` exist.
    pub fn stores(self, pattern: &str) -> Self {
        self.sets(pattern, "stored")
    }

    /// Afterwards, no fact matches `pattern`.
    pub fn removes(mut self, pattern: &str) -> Self {
        self.effects.extend(expand(pattern).into_iter().map(Effect::Removes));
        self
    }

    pub fn may_change(mut self, pattern: &str) -> Self {
        self.effects.extend(expand(pattern).into_iter().map(Effect::MayChange));
        self
    }

    pub fn prints(self, texts: &str) -> Self {
        Self { printed: expand(texts), ..self }
    }

    pub fn with(mut self, extra: Extra) -> Self {
        self.setup.extra = Some(extra);
        self
    }

    /// Prepares the cluster with another command.
    pub fn after(mut self, line: &'static str) -> Self {
        self.setup.commands.push(line);
        self
    }

    pub fn broker_b(self, dependence: Dependence) -> Self {
        Self { dependence, ..self }
    }

    /// A failed run must print the commands that finish it.
    pub fn not_repeatable(self) -> Self {
        Self { is_repeatable: false, ..self }
    }

    /// The command follows the route of its topic into every cluster, as an application does.
    pub fn client(self) -> Self {
        Self { is_client: true, ..self }
    }

    pub fn is_change(&self) -> bool {
        !self.effects.is_empty()
    }

    pub fn is_mqadmin(&self) -> bool {
        self.begins_with("mqadmin")
    }

    pub fn begins_with(&self, words: &str) -> bool {
        format!("{} ", self.line).starts_with(&format!("{words} "))
    }
}

/// Divides cases into batches that can share a cluster.
pub fn batches<'c>(cases: impl IntoIterator<Item = &'c Case>) -> Vec<Vec<&'c Case>> {
    const MAX_CASES: usize = 8;
    let mut batches: Vec<Vec<&Case>> = Vec::new();
    for case in cases {
        let fits =
            |first: &Case| first.setup == case.setup && first.is_change() == case.is_change();
        match batches.iter_mut().find(|batch| batch.len() < MAX_CASES && fits(batch[0])) {
            Some(batch) => batch.push(case),
            None => batches.push(vec![case]),
        }
    }
    batches
}
