//! Lists the settings of Apache that select a feature which rmq lacks. Without the feature, a broker
//! would lose data or accept messages that it must not accept, so it does not start with them.

const ROCKSDB_TABLES: &str = "rmq has no RocksDB store. While Apache runs, export its tables with \
    `mqadmin rocksDBConfigToJson -c CLUSTER`, and remove the setting";
const LIGHT_QUEUES: &str = "rmq has no light or lite queues. With Apache, consume them to their end, \
    and remove the setting";
const MORE_SLAVES: &str = "a master of rmq waits for one slave at most. Set 2, or use a group of five \
    brokers (enableDLegerCommitLog=true), which stores each message three times before it answers";
const ACTING_MASTER: &str = "a slave of rmq does not act as a master. Remove the setting; a group \
    (enableDLegerCommitLog=true) replaces a failed master";

/// The key, the values that rmq supports with `|` between them, and the way out.
const SETTINGS: [(&str, &str, &str); 13] = [
    ("storeType", "default", ROCKSDB_TABLES),
    ("configManagerVersion", "v1", ROCKSDB_TABLES),
    (
        "timerRocksDBEnable",
        "false",
        "rmq cannot read timer messages from RocksDB. With Apache, run `mqadmin switchTimerEngine` \
         to return to files, wait until the messages in RocksDB are delivered, and remove the setting",
    ),
    (
        "transRocksDBEnable",
        "false",
        "rmq cannot read transactions from RocksDB. With Apache, wait until all transactions are \
         committed or rolled back, and remove the setting",
    ),
    (
        "popConsumerKVServiceEnable",
        "false",
        "rmq cannot read unacknowledged POP messages from RocksDB. With Apache, stop the consumers, \
         run `mqadmin exportPopRecord`, and remove the setting",
    ),
    (
        "indexRocksDBEnable",
        "false",
        "rmq cannot read an index from RocksDB. Remove the setting, and run `rmq store rebuild`",
    ),
    (
        "enableControllerMode",
        "false",
        "rmq has no controller mode. Remove the setting, and set brokerRole and brokerId; or set \
         enableDLegerCommitLog=true for a group with automatic failover",
    ),
    ("inSyncReplicas", "1|2", MORE_SLAVES),
    ("minInSyncReplicas", "1|2", MORE_SLAVES),
    ("enableSlaveActingMaster", "false", ACTING_MASTER),
    ("enableRemoteEscape", "false", ACTING_MASTER),
    ("enableLmq", "false", LIGHT_QUEUES),
    ("enableMultiDispatch", "false", LIGHT_QUEUES),
];

/// A setting with which a broker does not start.
#[derive(Debug, thiserror::Error)]
#[error("`{key}={found}` is not supported: {way_out}")]
pub(crate) struct Unsupported {
    pub key: &'static str,
    found: String,
    pub way_out: &'static str,
}

/// Checks keys and their values. If a key is repeated, its last value counts.
pub(crate) fn check_settings<'s>(
    given: impl Iterator<Item = (&'s str, &'s str)> + Clone,
) -> Result<(), Unsupported> {
    for (key, supported, way_out) in SETTINGS {
        let Some((_, value)) = given.clone().filter(|(name, _)| *name == key).last() else {
            continue;
        };
        let value = value.trim();
        // Apache reads every text except `true` as false.
        let is_off = supported == "false" && !value.eq_ignore_ascii_case("true");
        let is_supported = supported.split('|').any(|known| value.eq_ignore_ascii_case(known));
        if !is_off && !value.is_empty() && !is_supported {
            return Err(Unsupported { key, found: value.to_owned(), way_out });
        }
    }
    Ok(())
}
