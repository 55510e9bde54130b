//! Collects snapshots of all groups and topics for the charts and alerts of the console.
//!
//! On Apache, this takes requests for each group and topic. The collection therefore runs on its own thread,
//! within a budget of requests. On a large cluster it takes minutes, during which callers get the previous result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::{Condvar, Mutex};

use crate::access::User;
use crate::data::command::cli_of;
use rmq_admin::groups::snapshot::GroupSnapshot;
use rmq_admin::groups::trouble::stalls::Standstills;
use rmq_admin::topics::tables::is_user_group;
use rmq_admin::{Gap, ResultSummary};
use rmq_cli::common_args::GlobalArgs;
use rmq_cli::invocation::Cli;
use rmq_cli::output::Format;
use rmq_cli::output::html::Asked;
use rmq_messages::dlq;
use rmq_protocol::names::TopicName;
use rmq_remoting::budget::RequestBudget;

/// Time for which a caller waits for a new result before it takes the previous result. The timeout of one
/// request is added, because a frozen broker delays the collection by that much.
const WAIT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct Collector {
    budget: Arc<RequestBudget>,
    pub standstills: Arc<Standstills>,
    groups: Arc<Latest<GroupSnapshot>>,
    topics: Arc<Latest<TopicStatistics>>,
}

/// Statistics of all topics. A value that lacks something is `None`.
#[derive(Default)]
pub struct TopicStatistics {
    /// Messages stored per second, for the topics of users that have messages.
    pub rates: Option<BTreeMap<TopicName, f64>>,
    pub dead_letters: Option<i64>,
}

impl Collector {
    /// Returns a snapshot of the consumer groups of users. Blocks.
    pub fn groups(&self, global: &GlobalArgs) -> Arc<GroupSnapshot> {
        let unknown = |cause: &str| GroupSnapshot {
            gaps: vec![Gap::because(&cause)],
            ..GroupSnapshot::default()
        };
        let standstills = self.standstills.clone();
        let budget = self.budget.clone();

        let snapshot = self.groups.refresh(global, move |cli| {
            let snapshot = cli.inquire(async |admin| {
                admin.session().client.limit_to(budget);
                let mut snapshot = admin.group_snapshot(None).await?;
                snapshot.gaps.extend(admin.take_gaps().gaps);
                snapshot.groups.retain(|name, _| is_user_group(name));
                standstills.measure(&mut snapshot.groups, Instant::now());
                Ok(snapshot)
            });
            snapshot.unwrap_or_else(|error| unknown(&error.headline))
        });
        snapshot.unwrap_or_else(|| Arc::new(unknown("the consumer groups are still being read")))
    }

    /// Returns the statistics of the topics. Blocks.
    pub fn topics(&self, global: &GlobalArgs) -> Arc<TopicStatistics> {
        let budget = self.budget.clone();
        let statistics = self.topics.refresh(global, move |cli| {
            let statistics = cli.inquire(async |admin| {
                admin.session().client.limit_to(budget);
                let is_whole = || admin.take_gaps().causes().is_empty();
                let rates = admin.topic_rates().await?;
                let rates = is_whole().then_some(rates);
                let letters = dlq::list::rows(&admin, false).await?;
                let total = letters.iter().map(|row| row.messages).fold(0, i64::saturating_add);
                let has_all = is_whole() && ResultSummary::of(&letters).gaps.is_empty();
                let dead_letters = has_all.then_some(total);
                Ok(TopicStatistics { rates, dead_letters })
            });
            statistics.unwrap_or_default()
        });
        statistics.unwrap_or_default()
    }

    /// The age of the oldest snapshot that is in use.
    pub fn age(&self) -> Option<Duration> {
        self.groups.age().max(self.topics.age())
    }
}

/// The newest result of a collection, which runs only once at a time.
#[derive(Default)]
struct Latest<T> {
    state: Mutex<LatestState<T>>,
    ended: Condvar,
}

#[derive(Default)]
struct LatestState<T> {
    result: Option<Arc<T>>,
    /// When the collection of `result` began.
    began: Option<Instant>,
    running_since: Option<Instant>,
}

impl<T: Send + Sync + 'static> Latest<T> {
    /// Starts `collect` unless it is running, waits for it until [`WAIT`] and one request timeout after its
    /// start, and returns the newest result.
    fn refresh(
        self: &Arc<Self>,
        global: &GlobalArgs,
        collect: impl FnOnce(&Cli) -> T + Send + 'static,
    ) -> Option<Arc<T>> {
        let mut state = self.state.lock();
        let began = *state.running_since.get_or_insert_with(|| {
            let latest = self.clone();
            let cli =
                cli_of(&User::anonymous(global.clone(), false), Format::Json, Asked::default());
            // The end of the console does not wait for this thread.
            std::thread::spawn(move || latest.run(|| collect(&cli)));
            Instant::now()
        });

        self.ended.wait_for(
            &mut state,
            WAIT.saturating_add(global.timeout).saturating_sub(began.elapsed()),
        );
        state.result.clone()
    }

    fn run(&self, collect: impl FnOnce() -> T) {
        // The panic hook reports a panic. The previous result stays, and its age grows.
        let result = std::panic::catch_unwind(std::panic::AssertUnwindSafe(collect));
        let mut state = self.state.lock();
        let began = state.running_since.take();
        if let Ok(result) = result {
            state.result = Some(Arc::new(result));
            state.began = began;
        }
        self.ended.notify_all();
    }

    fn age(&self) -> Option<Duration> {
        self.state.lock().began.map(|began| began.elapsed())
    }
}
