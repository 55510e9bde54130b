//! What a command has decided about a change, between its preview and its confirmation.
//!
//! On a terminal, one run shows a change, asks, and acts. The console runs the command with `--dry-run`, and again
//! after the confirmation. Both runs share one [`Plan`], so that the second one acts on the positions that the
//! first one has shown, and fails if a setting, queue or broker has changed.

use std::any::Any;
use std::collections::HashMap;
use std::sync::Arc;

use parking_lot::Mutex;

use crate::error::{CommandError, CommandResult};

/// The headline of the error of a plan that no longer fits the cluster.
const OUTDATED: &str = "the cluster has changed since the preview; nothing was changed";

/// Clones share the state.
#[derive(Clone, Default)]
pub struct Plan(Arc<Mutex<Decisions>>);

// Programs rely on this trait. No code of the caller runs while the state is locked.
impl std::panic::UnwindSafe for Plan {}

#[derive(Default)]
struct Decisions {
    positions: Option<Box<dyn Any + Send>>,
    /// The state of the cluster that the plan depends on, as text.
    basis: HashMap<&'static str, String>,
    is_outdated: bool,
    undo: Option<Vec<String>>,
}

impl Plan {
    /// The positions that an earlier run has shown.
    pub fn shown<T: Any + Clone>(&self) -> Option<T> {
        self.0.lock().positions.as_ref()?.downcast_ref().cloned()
    }

    /// Records the `positions` on which the change acts, unless an earlier run has shown others.
    pub fn show<T: Any + Send>(&self, positions: T) {
        self.0.lock().positions.get_or_insert_with(|| Box::new(positions));
    }

    pub fn has_positions(&self) -> bool {
        self.0.lock().positions.is_some()
    }

    /// Records that the change depends on the `state` of `what`. Fails if an earlier run has seen another one.
    pub fn rely_on(&self, what: &'static str, state: String) -> CommandResult {
        let mut decisions = self.0.lock();
        if *decisions.basis.entry(what).or_insert_with(|| state.clone()) == state {
            return Ok(());
        }
        decisions.is_outdated = true;
        Err(CommandError::failed(OUTDATED).because(format!("{what} differ")))
    }

    /// Whether [`Plan::rely_on`] has failed.
    pub fn is_outdated(&self) -> bool {
        self.0.lock().is_outdated
    }

    /// Records the command line that undoes the change, without `rmq`. It must contain no secret.
    pub fn offer_undo<W: Into<String>>(&self, words: impl IntoIterator<Item = W>) {
        self.0.lock().undo = Some(words.into_iter().map(Into::into).collect());
    }

    pub fn undo(&self) -> Option<Vec<String>> {
        self.0.lock().undo.clone()
    }
}
