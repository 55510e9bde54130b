//! Loads all tables at the start of a broker. Nothing is written, except for the first users.

use std::io;
use std::sync::Arc;

use crate::acl::{Acl, Users};
use crate::config::keys::BrokerConfig;
use crate::config::start_error::StartError;
use crate::config::startable::access_control;
use crate::filter::filters::Filters;
use crate::state::catalog::Topics;
use crate::state::catalog::groups::Groups;
use crate::state::catalog::offsets::Offsets;
use crate::state::catalog::table_file::TableFolder;
use crate::state::catalog::wake::Wake;
use crate::state::timers::levels::Delay;
use rmq_store::Disk;
use rmq_util::clock::TimestampMs;

/// The tables, before a broker takes them over.
pub struct OpenedTables {
    pub topics: Topics,
    pub groups: Groups,
    pub offsets: Offsets,
    pub delay: Arc<Delay>,
    pub filters: Arc<Filters>,
    pub users: Option<Arc<Users>>,
    pub acl: Option<Arc<Acl>>,
    /// Is woken when topics change.
    pub wake: Wake,
}

impl OpenedTables {
    /// Blocks.
    pub fn open(disk: &dyn Disk, config: &BrokerConfig) -> Result<Self, StartError> {
        let wake = Wake::default();
        let folder = TableFolder::new(disk.for_tables(), config);
        let failed = |name: &str| {
            let path = config.config_file(name);
            move |source: io::Error| StartError::Table { path, source }
        };

        let users = Users::open(&folder, config)?;
        let acl = access_control(&folder, config, users.as_ref())?;
        let topics = Topics::open(&folder, config, wake.clone()).map_err(failed("topics.json"))?;
        let groups = Groups::open(&folder).map_err(failed("subscriptionGroup.json"))?;
        let offsets = Offsets::open(&folder, config).map_err(failed("consumerOffset.json"))?;
        let filters = Filters::open(&folder, config, TimestampMs::now())
            .map_err(failed("consumerFilter.json"))?;
        let delay = Delay::open(&folder, config).map_err(failed("delayOffset.json"))?;

        let delay = Arc::new(delay);
        let filters = Arc::new(filters);
        Ok(Self { topics, groups, offsets, delay, filters, users, acl, wake })
    }
}
