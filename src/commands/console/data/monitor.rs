//! Runs the checks of `rmq doctor` periodically, so that alerts and pages know the problems of a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::access::User;
use crate::data::collector::Collector;
use crate::data::command::cli_of;
use rmq_cli::common_args::GlobalArgs;
use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_cli::output::Format;
use rmq_cli::output::html::Asked;
use rmq_cli::seen_brokers::SeenBrokers;
use rmq_diagnosis::doctor;
use rmq_doctor::finding::Finding;
use rmq_doctor::{Checkup, Examiner};
use rmq_protocol::bodies::snapshots::AbsentBroker;
use rmq_remoting::budget::RequestBudget;
use rmq_util::monitor::{Labels, Metrics};

/// Most series for one rule.
const MAX_PLACES: usize = 100;

#[derive(Default)]
pub struct ClusterMonitor {
    /// When the last examination has ended, and its result.
    last: Mutex<Option<(Instant, CommandResult<Checkup>)>>,
    pub collector: Collector,
    /// A separate budget for the requests about servers, which must not wait behind those of the collector.
    budget: Arc<RequestBudget>,
}

impl ClusterMonitor {
    /// Examines the cluster for the user of `cli`. Blocks.
    pub fn check_up(&self, cli: &Cli) -> CommandResult<Checkup> {
        doctor::fetch(cli, &|_| true, Examiner::Console(&self.collector.standstills))
    }

    /// Examines the cluster for the alerts. Blocks.
    pub fn examine(&self, global: &GlobalArgs) {
        let cli = cli_of(&User::anonymous(global.clone(), false), Format::Json, Asked::default());
        let groups = self.collector.groups(global);
        let examiner = Examiner::Background { groups: &groups, budget: &self.budget };
        let checkup = doctor::fetch(&cli, &|_| true, examiner);

        if let (Ok(Checkup { seen, vanished, .. }), Ok(cluster_key)) = (&checkup, cli.cluster_key())
        {
            // An operator may have run `rmq broker forget` during the examination. Do not add that broker again.
            let renew = |known: &mut Vec<_>| {
                *known = seen
                    .iter()
                    .filter(|broker| !vanished.contains(broker) || known.contains(*broker))
                    .cloned()
                    .collect()
            };
            SeenBrokers::of(&cluster_key)
                .change(renew)
                .unwrap_or_else(|error| tracing::warn!(%error, "the brokers are not remembered"));
        }

        *self.last.lock() = Some((Instant::now(), checkup));
    }

    pub fn vanished(&self) -> Vec<AbsentBroker> {
        self.last
            .lock()
            .iter()
            .flat_map(|(_, checkup)| checkup)
            .flat_map(|checkup| checkup.vanished.clone())
            .collect()
    }

    /// Exports the result of the last examination as metrics.
    pub fn collect(&self, metrics: &mut Metrics) {
        let Some((ended, checkup)) = &*self.last.lock() else { return };
        metrics.gauge(
            "rmq_doctor_up",
            "1 if the last examination has reached a name server",
            checkup.is_ok().into(),
        );
        metrics.gauge(
            "rmq_doctor_age_seconds",
            "Time since the last examination",
            ended.elapsed().as_secs_f64(),
        );
        metrics.gauges(
            "rmq_figures_age_seconds",
            "Age of the figures about single groups and topics",
            self.collector.age().map(|age| (Labels::new(), age.as_secs_f64())),
        );

        let mut by_rule = BTreeMap::<_, BTreeMap<Labels, f64>>::new();
        for Finding { code, severity, place, title, fix, .. } in
            checkup.iter().flat_map(|checkup| &checkup.examination.findings)
        {
            let labels = [
                ("code", *code),
                ("severity", &severity.to_string()),
                ("where", place),
                ("title", title),
                ("fix", fix),
            ]
            .map(|(name, text)| (name, text.to_owned()));
            let places = by_rule.entry(code).or_default();
            if places.len() < MAX_PLACES {
                *places.entry(labels.into()).or_default() += 1.0;
            }
        }
        metrics.gauges(
            "rmq_doctor_findings",
            "Findings of rmq doctor",
            by_rule.into_values().flatten(),
        );
    }
}
