//! The configuration of a broker. `keys.rs` has the table of its keys, and `rules.rs` the rules that
//! involve several of them. This file has the types of their values.

mod controller_mode;
pub mod keys;
pub mod live;
pub mod ports;
pub mod rules;
pub mod saved;
pub mod start_error;
pub mod startable;

use rmq_util::config_keys::ConfigValue;
use rmq_util::config_keys::values::named_value;

named_value! {
    /// Role of a broker in replication.
    BrokerRole, "ASYNC_MASTER, SYNC_MASTER or SLAVE", str::eq,
    /// A master that acknowledges messages before slaves have them.
    AsyncMaster "ASYNC_MASTER",
    /// A master that acknowledges messages after a slave has them.
    SyncMaster "SYNC_MASTER",
    /// A slave, which replicates a master.
    Slave "SLAVE"
}

named_value! {
    /// When a message is acknowledged.
    FlushDiskType, "ASYNC_FLUSH or SYNC_FLUSH", str::eq,
    /// Before it is flushed to disk.
    AsyncFlush "ASYNC_FLUSH",
    /// After it is flushed to disk.
    SyncFlush "SYNC_FLUSH"
}

named_value! {
    /// Which log files are deleted before their retention when the disk is nearly full.
    EarlyDeletion, "true, false or onlyRead", str::eq_ignore_ascii_case,
    /// All, except those that the mark of a consumer group keeps.
    Any "true",
    /// None.
    Never "false",
    /// Those whose messages somebody has read, and no active consumer group still needs.
    OnlyRead "onlyRead"
}

/// The text of a list without hours.
const NEVER: &str = "never";

/// Hours of the day, such as `04;16`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HourList(pub Vec<u8>);

impl ConfigValue for HourList {
    const EXPECTED: &'static str = "hours of the day from 00 to 23, separated by `;`";

    fn parse(text: &str) -> Option<Self> {
        if text == NEVER {
            return Some(Self(Vec::new()));
        }
        let hour = |text: &str| text.trim().parse::<u8>().ok().filter(|hour| *hour < 24);
        text.split(';').map(hour).collect::<Option<_>>().map(Self)
    }

    fn text(&self) -> Option<String> {
        if self.0.is_empty() {
            return Some(NEVER.to_owned());
        }
        let hours: Vec<String> = self.0.iter().map(|hour| format!("{hour:02}")).collect();
        Some(hours.join(";"))
    }
}

/// Splits a list of addresses that are separated by `;` or `,`.
pub fn addresses(list: &str) -> Vec<String> {
    list.split([';', ',']).map(str::trim).filter(|a| !a.is_empty()).map(str::to_owned).collect()
}
