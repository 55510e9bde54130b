//! The clusters of a console: the cluster it was started for, and those of the contexts that users have opened.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::history::History;
use crate::data::monitor::ClusterMonitor;
use rmq_cli::common_args::GlobalArgs;
use rmq_cli::contexts::{Context, Contexts};
use rmq_cli::invocation::Cli;
use rmq_cli::seen_brokers::cluster_file;

/// Most contexts with a history, besides the console's own cluster.
const MAX_RECORDED: usize = 8;

/// A cluster that the console shows.
pub struct Cluster {
    /// The context to which a user has switched; `None` for the console's own cluster.
    pub context: Option<String>,
    /// Addresses of the name servers.
    pub name_servers: String,
    pub global: GlobalArgs,
    pub history: History,
    pub monitor: ClusterMonitor,
}

/// Which contexts a user can switch to.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    None,
    /// Contexts without an account and without a certificate, which every local program can reach too.
    Open,
    All,
}

pub struct Clusters {
    pub own: Arc<Cluster>,
    /// Directory of the histories.
    directory: PathBuf,
    /// The clusters of contexts, with the settings from which they were opened.
    others: Mutex<BTreeMap<String, (Context, Arc<Cluster>)>>,
}

impl Clusters {
    pub fn new(global: GlobalArgs, name_servers: String, directory: PathBuf) -> Self {
        let history = open_history(&directory, &global, &name_servers);
        let own = Arc::new(Cluster {
            context: None,
            name_servers,
            global,
            history,
            monitor: ClusterMonitor::default(),
        });
        Self { own, directory, others: Mutex::default() }
    }

    /// The own cluster, and those that users have opened.
    pub fn all(&self) -> Vec<Arc<Cluster>> {
        let others = self.others.lock();
        let others = others.values().map(|(_, cluster)| cluster);
        [&self.own].into_iter().chain(others).cloned().collect()
    }

    /// Returns the cluster of the context `name`. Can read a file.
    /// The cluster is reused while the settings of the context stay the same. If [`MAX_RECORDED`]
    /// contexts are open, a new one evicts the first by name.
    pub fn open(&self, name: &str, context: &Context) -> Arc<Cluster> {
        let mut others = self.others.lock();
        if let Some((_, cluster)) = others.get(name).filter(|(known, _)| known == context) {
            return cluster.clone();
        }

        // The account and the certificates in the console's options are for its own cluster only.
        let global = GlobalArgs {
            context: Some(name.to_owned()),
            access_key: context.access_key.clone(),
            secret_key: context.secret_key.clone(),
            timeout: self.own.global.timeout,
            ..GlobalArgs::without_options()
        };
        let history = open_history(&self.directory, &global, &context.namesrv);
        let cluster = Arc::new(Cluster {
            context: Some(name.to_owned()),
            name_servers: context.namesrv.clone(),
            global,
            monitor: ClusterMonitor::default(),
            history,
        });

        if others.len() >= MAX_RECORDED && !others.contains_key(name) {
            others.pop_first();
        }
        others.insert(name.to_owned(), (context.clone(), cluster.clone()));
        cluster
    }
}

fn open_history(directory: &Path, global: &GlobalArgs, name_servers: &str) -> History {
    let cli = Cli::new(global.clone());
    let is_proxied = matches!(cli.context(), Ok(Some((_, Context { socks: Some(_), .. }))));
    // The pages report an invalid proxy.
    let key = if is_proxied { cli.cluster_key().ok() } else { None };
    History::open(directory.join(cluster_file("history", key.as_deref().unwrap_or(name_servers))))
}

/// Reads the contexts that are within `reach`.
pub fn contexts(reach: Reach) -> BTreeMap<String, Context> {
    if reach == Reach::None {
        return BTreeMap::new();
    }
    // Each command reports a file that cannot be read.
    let mut contexts = Contexts::load().map(|all| all.contexts).unwrap_or_default();
    contexts.retain(|_, context| {
        reach == Reach::All || (context.access_key.is_none() && context.cert.is_none())
    });
    contexts
}
