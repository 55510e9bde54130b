//! Sends changes to servers, and reads them back. A change is done when the server shows it.
//!
//! The expected state is derived from the request (`effect.rs`), so a caller cannot skip the check.
//! All changes of one server are sent first, and each of its tables is then read once (`state.rs`).
//! Offsets can move while they are read back, and have their own rules in `groups/moving.rs`.

mod effect;
mod ignored;
pub(crate) mod lists;
mod rights;
mod state;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use self::effect::Effect;
use self::state::ServerState;
use crate::servers::BrokerAt;
use crate::servers::cluster_view::ClusterView;
use crate::servers::outcome::{Failure, Outcome};
use crate::{Admin, MAX_AT_ONCE, for_all, run_up_to};
use rmq_client::error::{ClientError, Result};
use rmq_client::session::abilities::{Abilities, ServerKind};
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::tasks::join_all;

/// How long a broker that applies a change after its response may still show the old state.
const RELOAD_TIME: Duration = Duration::from_secs(2);
const RELOAD_PAUSE: Duration = Duration::from_millis(200);

#[doc(hidden)]
impl Admin {
    /// Makes a change on the brokers of `view`. An absent master has a failed outcome.
    pub async fn change_all(&self, view: ClusterView, request: Request) -> Vec<Outcome> {
        let absent = view.absent_outcomes();
        let mut outcomes = self.change_each(&view.present(), request).await;
        outcomes.extend(absent);
        outcomes
    }

    /// Makes a change on each of `servers`. Returns their outcomes in the same order.
    pub async fn change_each(&self, servers: &[BrokerAt], request: Request) -> Vec<Outcome> {
        self.change_servers(
            servers.iter().map(|server| (server.clone(), vec![request.clone()])).collect(),
        )
        .await
    }

    /// Makes independent changes in parallel. Each change is a server and the requests for it, as
    /// in [`Admin::change_on`]. Returns the outcomes in the same order.
    pub async fn change_servers(&self, changes: Vec<(BrokerAt, Vec<Request>)>) -> Vec<Outcome> {
        let checks =
            Vec::from_iter(changes.iter().map(|(server, steps)| self.check_steps(server, steps)));
        let rejections = join_all(checks).await;
        // If one server does not support the change, no server gets it. In a cluster of mixed
        // releases, the masters would otherwise differ afterwards.
        if let Some(failure) = rejections.iter().flatten().find(|failure| failure.is_unsupported())
        {
            return changes
                .iter()
                .map(|(server, _)| server.outcome(Some(failure.clone())))
                .collect();
        }

        let mut outcomes = Vec::new();
        let mut by_server = BTreeMap::<BrokerAt, Vec<_>>::new();
        for ((server, steps), rejection) in changes.into_iter().zip(rejections) {
            if rejection.is_none() {
                by_server.entry(server.clone()).or_default().push((outcomes.len(), steps));
            }
            outcomes.push(server.outcome(rejection));
        }

        let failures = for_all(by_server, |(server, changes)| {
            let admin = self.clone();
            let (positions, changes): (Vec<usize>, _) = changes.into_iter().unzip();
            async move { positions.into_iter().zip(admin.change_many(&server, changes).await) }
        });

        for (position, failure) in failures.await.into_iter().flatten() {
            outcomes[position].error = failure;
        }
        outcomes
    }

    /// Like [`Admin::change_servers`], for one server after the other. A master can replicate
    /// accounts and users to its slaves.
    pub async fn change_sequentially(
        &self,
        changes: Vec<(BrokerAt, Vec<Request>)>,
    ) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        for (server, steps) in changes {
            outcomes.push(self.change_on(&server, steps).await);
        }
        outcomes
    }

    pub(crate) async fn change_name_servers(&self, request: Request) -> Vec<Outcome> {
        self.make_on_name_servers(vec![request]).await.concat()
    }

    /// Makes independent changes on all name servers. Returns the outcomes of each change.
    pub(crate) async fn make_on_name_servers(&self, requests: Vec<Request>) -> Vec<Vec<Outcome>> {
        let addresses = match self.name_servers().await {
            Ok(addresses) => addresses,
            // The failure of the address server is the result for all name servers.
            Err(error) => {
                let all = BrokerAt::at(&self.session.config.namesrv.to_string());
                return vec![vec![all.outcome(Some(Failure::from(&error)))]; requests.len()];
            }
        };

        let mut changes = Vec::new();
        for request in &requests {
            changes.extend(addresses.iter().map(|at| (BrokerAt::at(at), vec![request.clone()])));
        }

        let mut outcomes = self.change_servers(changes).await.into_iter();
        requests.iter().map(|_| outcomes.by_ref().take(addresses.len()).collect()).collect()
    }

    /// Sends `steps` to `server`, up to the first that fails, and reads them back.
    pub async fn change_on(&self, server: &BrokerAt, steps: Vec<Request>) -> Outcome {
        self.change_servers(vec![(server.clone(), steps)]).await.remove(0)
    }

    /// Returns why `server` must not get `steps`.
    async fn check_steps(&self, server: &BrokerAt, steps: &[Request]) -> Option<Failure> {
        for request in steps {
            if let Err(error) = self.refuse_ignored(&server.address, request).await {
                return Some(error.into());
            }
        }
        None
    }

    /// Sends `changes` to `server` and reads them back. Returns the failure of each change, if any.
    async fn change_many(
        &self,
        server: &BrokerAt,
        changes: Vec<Vec<Request>>,
    ) -> Vec<Option<Failure>> {
        let sent = self.send_in_lists(server, &changes).await;
        let mut state = ServerState::new(self, server, sent.iter().flatten().flatten().collect());
        let mut failures = Vec::new();
        for change in &sent {
            failures.push(match change {
                Ok(effects) => self.read_back(server, &mut state, effects).await,
                Err(failure) => Some(failure.clone()),
            });
        }
        failures
    }

    /// Sends independent `changes` to `server`, and does not read them back. Returns the failure of each
    /// change, if any.
    pub(crate) async fn send_changes(
        &self,
        server: &BrokerAt,
        changes: Vec<Vec<Request>>,
    ) -> Vec<Option<Failure>> {
        let mut failures = Vec::new();
        let mut accepted = Vec::new();
        for steps in changes {
            let rejection = self.check_steps(server, &steps).await;
            accepted.extend(rejection.is_none().then_some(steps));
            failures.push(rejection);
        }

        let sent = self.send_in_lists(server, &accepted).await;
        for (failure, sent) in failures.iter_mut().filter(|failure| failure.is_none()).zip(sent) {
            *failure = sent.err();
        }
        failures
    }

    /// Sends `changes` to `server`. Returns the expected effects of each change, or its failure.
    async fn send_in_lists(
        &self,
        server: &BrokerAt,
        changes: &[Vec<Request>],
    ) -> Vec<Result<Vec<Effect>, Failure>> {
        let mut sent = Vec::new();
        for part in changes.chunks(lists::LONGEST_LIST) {
            sent.extend(self.send_all(server, part).await);
        }
        sent
    }

    /// Like [`Admin::send_in_lists`], for the changes of one list.
    async fn send_all(
        &self,
        server: &BrokerAt,
        changes: &[Vec<Request>],
    ) -> Vec<Result<Vec<Effect>, Failure>> {
        if let Some(list) = self.as_list(server, changes).await {
            let timeout = lists::LIST_TIMEOUT.max(self.timeout());
            match self.session.ask_within(&server.address, server.named(), &list, timeout).await {
                Ok(response) => {
                    let effects = |steps: &Vec<Request>| Effect::of(&steps[0], &response);
                    return changes
                        .iter()
                        .map(|steps| effects(steps).map_err(Failure::because))
                        .collect();
                }
                // Fall back to single requests: the valid changes succeed, and each invalid one
                // gets its own error.
                Err(ClientError::Broker { .. } | ClientError::Unsupported { .. }) => {}
                Err(error) => return changes.iter().map(|_| Err(Failure::from(&error))).collect(),
            }
        }

        // Apache's name servers drop a topic whose registration has the same version as the one before.
        let sets_topic = |request: &Request| request.code == RequestCode::UpdateAndCreateTopic;
        let takes_turns = changes.len() > 1
            && changes.iter().flatten().any(sets_topic)
            && !self.is_rmq(server).await;
        let at_once = if takes_turns { 1 } else { MAX_AT_ONCE };
        let sent = run_up_to(at_once, changes.to_vec(), |steps| {
            let admin = self.clone();
            let server = server.clone();
            async move { admin.send_steps(&server, &steps).await.map_err(Failure::from) }
        });
        sent.await
    }

    /// Joins `changes` into one request, if there are enough of them and `server` runs rmq.
    async fn as_list(&self, server: &BrokerAt, changes: &[Vec<Request>]) -> Option<Request> {
        if changes.len() < lists::SHORTEST_LIST {
            return None;
        }
        let list = lists::joined(changes)?;
        self.is_rmq(server).await.then_some(list)
    }

    async fn is_rmq(&self, server: &BrokerAt) -> bool {
        self.abilities(&server.address).await.is_ok_and(|server| server.kind == ServerKind::Rmq)
    }

    /// Sends `steps` in order, up to the first that fails. Returns their expected effects.
    async fn send_steps(&self, server: &BrokerAt, steps: &[Request]) -> Result<Vec<Effect>> {
        let mut effects = Vec::new();

        for request in steps {
            let response = self.session.ask(&server.address, server.named(), request).await?;
            let invalid = |error| ClientError::bad_response(request.code, &server.address, error);
            effects.extend(Effect::of(request, &response).map_err(invalid)?);
        }
        Ok(effects)
    }

    async fn may_show_late(&self, server: &BrokerAt, effect: &Effect) -> bool {
        match effect {
            // Apache reloads accounts and users in the background.
            Effect::Account(_) | Effect::User(_) => true,
            Effect::Topic(_) => {
                self.abilities(&server.address).await.is_ok_and(Abilities::changes_topics_late)
            }
            _ => false,
        }
    }

    /// Checks that `server` shows all `effects`, and returns the first failure. If the account or
    /// the server does not allow the check, there is only a warning.
    async fn read_back(
        &self,
        server: &BrokerAt,
        state: &mut ServerState<'_>,
        effects: &[Effect],
    ) -> Option<Failure> {
        let name = server.named().map_or(server.address.as_str(), |name| name.as_str());
        let deadline = Instant::now() + RELOAD_TIME;
        for effect in effects {
            let mut difference = state.difference(effect).await;
            while matches!(difference, Ok(Some(_)))
                && Instant::now() < deadline
                && self.may_show_late(server, effect).await
            {
                tokio::time::sleep(RELOAD_PAUSE).await;
                state.forget_tables();
                difference = state.difference(effect).await;
            }

            match difference {
                Ok(None) => {}
                Ok(Some(difference)) => {
                    return Some(Failure::because(format!(
                        "{name} has accepted the change, but {difference}"
                    )));
                }
                Err(failure) if failure.is_beyond_account_or_version() => {
                    self.warn(format!("the change on {name} is unconfirmed: {}", failure.message));
                }
                Err(failure) => {
                    let message = format!(
                        "the change was accepted, but cannot be read back: {}",
                        failure.message
                    );
                    return Some(Failure { message, ..failure });
                }
            }
        }
        None
    }
}
