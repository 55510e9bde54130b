//! The brokers that a console has seen behind name servers of Apache, which forget a dead broker at once.

use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use crate::commands::cli::error::{CommandError, CommandResult};
use crate::engine::node::state_dir;
use crate::engine::protocol::bodies::survey::AbsentBroker;
use crate::engine::util::text::versioned;

#[derive(Default, Serialize, Deserialize)]
struct Saved {
    brokers: Vec<AbsentBroker>,
}

/// The file for one list of name servers.
pub(crate) struct SeenBrokers(PathBuf);

/// The name of the file in which a console keeps `what` about a cluster.
pub(crate) fn cluster_file(what: &str, name_servers: &str) -> String {
    let plain = |c: char| if c.is_alphanumeric() { c } else { '-' };
    format!("{what}-{}.json", name_servers.chars().map(plain).take(100).collect::<String>())
}

impl SeenBrokers {
    pub(crate) fn of(name_servers: &str) -> Self {
        Self(state_dir::state_dir().join("console").join(cluster_file("brokers", name_servers)))
    }

    pub(crate) fn load(&self) -> CommandResult<Vec<AbsentBroker>> {
        let saved = versioned::load::<Saved>(&self.0)
            .map_err(|error| CommandError::io(format!("reading {}", self.0.display()), &error))?;
        Ok(saved.unwrap_or_default().brokers)
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut Vec<AbsentBroker>)) -> CommandResult {
        let before = self.load()?;
        let mut brokers = before.clone();
        change(&mut brokers);
        if brokers == before {
            return Ok(());
        }
        versioned::save_large(&self.0, &Saved { brokers })
            .map_err(|error| CommandError::io(format!("writing {}", self.0.display()), &error))
    }
}
