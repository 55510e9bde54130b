//! Applies the rules that involve several configuration keys, and derives the settings of the
//! store.
//!
//! This module does not log or print. It returns its findings, and the caller shows them.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use super::{BrokerRole, EarlyDeletion, FlushDiskType, addresses};
use crate::config::keys::BrokerConfig;
use rmq_consensus::pair::is_witness;
use rmq_protocol::bodies::topic_config::PERM_WRITE;
use rmq_protocol::delay_level::{DelayLevelError, DelayLevels};
use rmq_protocol::frame::MAX_FRAME_LEN;
use rmq_store::{CleaningRules, FlushMode, StoreConfig, share_of_memory};
use rmq_util::addresses::advertised::Advertised;
use rmq_util::addresses::listening::bindable;
use rmq_util::addresses::strangers::NamedAddresses;
use rmq_util::text::INPUT_LOG;

/// A value that has no effect because of another key. The broker starts anyway.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{key}={found}` has no effect, {used} is used: {reason}")]
pub struct Overruled {
    /// The key.
    pub key: &'static str,
    /// The value as written.
    pub found: String,
    /// The value that is used instead.
    pub used: String,
    /// Why the value has no effect.
    pub reason: &'static str,
}

/// Why a configuration cannot start a broker.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// A slave has brokerId 0 or less, which only masters may have (Apache exits with -3).
    #[error("brokerRole=SLAVE needs brokerId > 0, found {found}")]
    SlaveWithoutId {
        /// The id as written.
        found: i64,
    },
    /// A port derived from `listenPort` would be out of range.
    #[error("listenPort must be within 3..=65534, found {found}")]
    ListenPort {
        /// The port as written.
        found: i32,
    },
    /// `messageDelayLevel` cannot be parsed.
    #[error("messageDelayLevel must be delays like `1s 5m 2h`: {0}")]
    DelayLevels(#[from] DelayLevelError),
    /// `dLegerPeers` is missing or cannot be parsed.
    #[error("dLegerPeers must list the members as n0-HOST:PORT;n1-HOST:PORT;..., found `{found}`")]
    GroupMembers {
        /// The list as written.
        found: String,
    },
    /// `dLegerSelfId` is not in `dLegerPeers`.
    #[error("dLegerSelfId must be one of dLegerPeers, such as n0, found `{found}`")]
    NoGroupMember {
        /// The member as written.
        found: String,
    },
    /// `groupAddress` or `groupListenPort` cannot be used, for this reason.
    #[error("{0}")]
    GroupAddress(String),
}

impl ConfigError {
    /// The key that causes the error.
    pub fn key(&self) -> &'static str {
        match self {
            Self::SlaveWithoutId { .. } => "brokerId",
            Self::GroupMembers { .. } => "dLegerPeers",
            Self::NoGroupMember { .. } => "dLegerSelfId",
            Self::ListenPort { .. } => "listenPort",
            Self::DelayLevels(_) => "messageDelayLevel",
            Self::GroupAddress(_) => "groupAddress",
        }
    }
}

/// Lowest `listenPort`: the second client port is two below and must not be 0.
const LOWEST_PORT: i32 = 3;
/// Highest `listenPort`: the replication port is one above.
const HIGHEST_PORT: i32 = 65534;

impl BrokerConfig {
    /// Checks that `groupAddress` and `groupListenPort` are both unset, or both usable. The error
    /// is the message for the operator.
    fn check_group_address(&self) -> Result<(), String> {
        let port = self.group_listen_port;
        let Some(address) = &self.group_address else {
            return if port == 0 {
                Ok(())
            } else {
                Err("groupListenPort needs groupAddress".into())
            };
        };

        let is_port = |text: &str| text.parse::<u16>().is_ok_and(|port| port > 0);
        let parts = address.rsplit_once(':');
        if !parts
            .is_some_and(|(host, port)| !host.is_empty() && !host.contains(' ') && is_port(port))
        {
            return Err(format!("groupAddress must be HOST:PORT, found `{address}`"));
        }

        if !self.enable_dleger_commit_log && !self.enable_controller_mode {
            return Err(
                "groupAddress needs enableDLegerCommitLog=true or enableControllerMode=true".into(),
            );
        }
        if !is_port(&port.to_string()) || [self.listen_port, self.vip_port()].contains(&port) {
            return Err(format!(
                "groupAddress needs a port of its own in groupListenPort, found {port}"
            ));
        }
        if self.advertise.as_ref().is_some_and(|rules| rules.default_address().is_some()) {
            return Err("groupAddress has no effect if advertise has a rule for all clients".into());
        }
        Ok(())
    }

    /// The addresses of this broker and of other servers, and the lists of addresses, that the settings name.
    pub(crate) fn named_addresses(&self) -> NamedAddresses {
        let mut named = NamedAddresses::default();
        named.add_lists([&self.trusted_networks, &self.slave_allow_list]);
        named.add_servers([&self.broker_ip1, &self.broker_ip2, &self.bind_address]);
        named.add_servers(self.advertise.iter().flat_map(Advertised::addresses));
        let lists = [
            &self.namesrv_addr,
            &self.controller_addr,
            &self.ha_master_address,
            &self.group_address,
            &self.remoting_access_addr,
        ];
        named.add_servers(lists.into_iter().flatten().flat_map(|list| addresses(list)));
        if let Ok(Some(group)) = self.group_member() {
            named.add_servers(group.members.values());
        }
        named
    }

    /// `bindAddress` with `port`, as `IP:PORT`.
    pub fn listens_at(&self, port: i32) -> String {
        match (self.bind_address.parse(), u16::try_from(port)) {
            (Ok(ip), Ok(port)) => SocketAddr::new(bindable(ip), port).to_string(),
            _ => format!("{}:{port}", self.bind_address),
        }
    }

    /// Bits in a bit map of filters, and bits for each group, from `maxErrorRateOfBloomFilter` and
    /// `expectConsumerNumUseFilter`. Values out of range are replaced by the nearest valid ones.
    pub fn bloom_filter_size(&self) -> (i32, i32) {
        let error_rate = f64::from(self.max_error_rate_of_bloom_filter.clamp(1, 99)) / 100.0;
        let groups = f64::from(self.expect_consumer_num_use_filter.max(1));
        let hashes = (error_rate.ln() / 0.5_f64.ln()).ceil() as i32;
        let ln2 = std::f64::consts::LN_2;
        let bits = (groups * ((1.0 / error_rate).ln() / ln2) * (1.0 / ln2)).ceil();
        (((bits / 8.0).ceil() * 8.0) as i32, hashes.max(1))
    }

    /// Applies the rules between keys. Call it after all keys are set. `has_ha_port` says whether
    /// `haListenPort` was among them. Returns the values that have no effect.
    pub fn settle(&mut self, has_ha_port: bool) -> Result<Vec<Overruled>, ConfigError> {
        let mut findings = Vec::new();
        let port = self.listen_port;
        if !(LOWEST_PORT..=HIGHEST_PORT).contains(&port) {
            return Err(ConfigError::ListenPort { found: port });
        }
        if !has_ha_port || self.ha_listen_port <= 0 {
            self.ha_listen_port = port + 1;
        }

        match self.broker_role {
            // The failover group assigns the role and the id.
            _ if self.enable_controller_mode => {}
            BrokerRole::Slave if self.broker_id <= 0 => {
                return Err(ConfigError::SlaveWithoutId { found: self.broker_id });
            }
            BrokerRole::AsyncMaster | BrokerRole::SyncMaster if self.broker_id != 0 => {
                findings.push(Overruled {
                    key: "brokerId",
                    found: self.broker_id.to_string(),
                    used: "0".to_owned(),
                    reason: "a master always has brokerId 0 (set brokerRole=SLAVE for a slave)",
                });
                self.broker_id = 0;
            }
            BrokerRole::Slave | BrokerRole::AsyncMaster | BrokerRole::SyncMaster => {}
        }

        // Rights mean nothing if anybody can claim to be any user.
        self.authentication_enabled.default_to(self.authorization_enabled);
        self.strict_authorization.default_to(self.authorization_enabled);

        self.delay_levels()?;
        if !self.enable_controller_mode {
            self.group_member()?;
        }
        self.check_group_address().map_err(ConfigError::GroupAddress)?;

        let (bit_map_len, _) = self.bloom_filter_size();
        self.bit_map_length_consume_queue_ext = bit_map_len;
        if self.store_path_commit_log.is_none() {
            self.store_path_commit_log = Some(format!("{}/commitlog", self.store_path_root_dir));
        }
        Ok(findings)
    }
}

/// The members of a group of brokers (`dLegerPeers`), and which of them this broker is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GroupMember {
    /// Number of this member: 0 for `n0`.
    pub id: u64,
    /// The addresses of all members by their numbers.
    pub members: BTreeMap<u64, String>,
}

/// The number of a member in a group: 0 for `n0`.
pub fn member_id(name: &str) -> Option<u64> {
    name.trim().strip_prefix('n')?.parse().ok()
}

/// Number and address of a member in `dLegerPeers`, such as `n0-10.0.0.1:40911`.
pub fn member_address(text: &str) -> Option<(u64, String)> {
    let (name, address) = text.trim().split_once('-')?;
    let (host, port) = address.rsplit_once(':')?;
    let is_address = !host.is_empty() && port.parse::<u16>().is_ok();
    let id = member_id(name)?;
    if !is_address || is_witness(id) {
        return None;
    }
    Some((id, address.to_owned()))
}

impl GroupMember {
    /// The port on which this member listens for the others.
    pub(crate) fn port(&self) -> i32 {
        let address = &self.members[&self.id];
        address.rsplit(':').next().and_then(|port| port.parse().ok()).unwrap_or(0)
    }

    /// The broker id of this member while it does not lead.
    pub fn follower_id(&self) -> i64 {
        i64::try_from(self.id).unwrap_or(i64::MAX).saturating_add(1)
    }
}

impl BrokerConfig {
    /// The group of this broker; `None` without `enableDLegerCommitLog`.
    pub fn group_member(&self) -> Result<Option<GroupMember>, ConfigError> {
        if !self.enable_dleger_commit_log {
            return Ok(None);
        }
        let text = self.dleger_peers.as_deref().unwrap_or_default();
        let listed = text.split(';').filter(|member| !member.trim().is_empty());
        let members: Option<BTreeMap<u64, String>> = listed.map(member_address).collect();
        let members = members.filter(|members| !members.is_empty());
        let members =
            members.ok_or_else(|| ConfigError::GroupMembers { found: text.to_owned() })?;

        let self_id = self.dleger_self_id.as_deref().unwrap_or_default();
        let id = member_id(self_id).filter(|id| members.contains_key(id));
        let id = id.ok_or_else(|| ConfigError::NoGroupMember { found: self_id.to_owned() })?;
        Ok(Some(GroupMember { id, members }))
    }

    /// The delays of `messageDelayLevel`.
    pub fn delay_levels(&self) -> Result<DelayLevels, ConfigError> {
        Ok(DelayLevels::parse(&self.message_delay_level)?)
    }

    /// `maxMessageSize`, as far as such a message fits into the response to a pull.
    pub(crate) fn longest_body(&self) -> i32 {
        const OVERHEAD_RESERVE: usize = 128 << 10;
        self.max_message_size.min((MAX_FRAME_LEN - OVERHEAD_RESERVE) as i32)
    }

    /// Logs a warning for each setting whose effect differs from what its value suggests.
    pub(crate) fn warn_of_settings(&self) {
        if self.acl_enable && self.checks_users() {
            tracing::warn!(
                "aclEnable=true: accounts and white lists count beside the users of ACL 2.0"
            );
        }
        if self.authorization_enabled && !self.authentication_enabled.value && !self.acl_enable {
            tracing::warn!("authenticationEnabled=false: any client can claim to be any user");
        }
        if self.broker_permission & PERM_WRITE == 0 {
            tracing::warn!(
                "the broker takes no messages until `rmq broker config set brokerPermission=6`"
            );
        }
        if self.longest_body() < self.max_message_size {
            tracing::warn!(target: INPUT_LOG, "maxMessageSize counts as {}: consumers cannot read longer messages", self.longest_body());
        }
    }

    /// The settings of the store.
    pub fn store_config(&self) -> StoreConfig {
        let ms = |ms: i32| Duration::from_millis(u64::try_from(ms).unwrap_or_default());
        // Values out of range become 0, which the store rejects with the name of the key.
        let size = |size: i32| u64::try_from(size).unwrap_or_default();
        let count = |count: i32| u32::try_from(count).unwrap_or_default();
        StoreConfig {
            commit_log_dirs: self.commit_log_paths(),
            read_only_commit_log_dirs: self.read_only_commit_log_paths(),
            commit_log_file_size: size(self.mapped_file_size_commit_log),
            consume_queue_file_size: size(self.mapped_file_size_consume_queue),
            extend_consume_queues: self.enable_consume_queue_ext,
            consume_queue_ext_file_size: size(self.mapped_file_size_consume_queue_ext),
            max_hash_slot_num: count(self.max_hash_slot_num),
            max_index_num: count(self.max_index_num),
            index_enabled: self.message_index_enable,
            flush: match self.flush_disk_type {
                FlushDiskType::AsyncFlush => FlushMode::Async,
                FlushDiskType::SyncFlush => FlushMode::Sync,
            },
            flush_interval: ms(self.flush_interval_commit_log.max(1)),
            flush_least_pages: count(self.flush_commit_log_least_pages),
            flush_thorough_interval: ms(self.flush_commit_log_thorough_interval),
            flush_queues_interval: ms(self.flush_consume_queue_thorough_interval),
            sync_flush_timeout: ms(self.sync_flush_timeout),
            max_message_size: self.max_message_size,
            max_waiting_requests: usize::try_from(self.send_thread_pool_queue_capacity)
                .unwrap_or(0),
            is_replica: self.is_slave(),
            is_in_group: self.enable_dleger_commit_log,
            check_crc_on_recover: self.check_crc_on_recover,
            disk_warning_ratio: ratio(self.disk_space_warning_level_ratio, 1, 100),
            cleaning: self.cleaning_rules(),
            in_memory_bytes: share_of_memory(
                u8::try_from(self.access_message_in_memory_max_ratio).unwrap_or(100),
            ),
            // `settle` has already refused levels that cannot be parsed.
            delay_levels_ms: self.delay_levels().unwrap_or_default().to_ms(),
            ..StoreConfig::at(self.root())
        }
    }
}

impl BrokerConfig {
    /// The rules for deleting old files.
    pub fn cleaning_rules(&self) -> CleaningRules {
        let ms = |ms: i32| Duration::from_millis(u64::try_from(ms).unwrap_or_default());
        let hours = |hours: i32| Duration::from_hours(u64::try_from(hours).unwrap_or_default());
        CleaningRules {
            hours: self.delete_when.0.clone(),
            keep: hours(self.file_reserved_time.value),
            keep_unread: hours(self.hours_for_unread()),
            // Apache limits this value to the same range.
            max_used_ratio: ratio(self.disk_max_used_space_ratio, 10, 95),
            forcible_ratio: ratio(self.disk_space_clean_forcibly_ratio, 1, 100),
            forcible: self.clean_file_forcibly_enable != EarlyDeletion::Never,
            spares_unread: self.clean_file_forcibly_enable == EarlyDeletion::OnlyRead,
            interval: ms(self.clean_resource_interval.max(1)),
            log_pause: ms(self.delete_commit_log_files_interval),
            queue_pause: ms(self.delete_consume_queue_files_interval),
            reader_patience: ms(self.destroy_maped_file_interval_forcibly),
            reader_reminder: ms(self.redelete_hanged_file_interval),
        }
    }
}

/// Converts a percentage to a ratio within the given bounds.
fn ratio(percent: i32, lowest: i32, highest: i32) -> f64 {
    f64::from(percent.clamp(lowest, highest)) / 100.0
}

#[cfg(test)]
mod tests {
    use super::{BrokerConfig, ConfigError, Overruled};
    use rmq_util::config_keys::SetError;
    use rmq_util::properties::parse;

    fn settled(text: &str) -> Result<(BrokerConfig, Vec<Overruled>), ConfigError> {
        let mut config = BrokerConfig::default();
        for line in parse(text) {
            assert_eq!(config.set(&line.key, &line.value), Ok(()), "{line:?}");
        }
        let overruled =
            config.settle(config.ha_listen_port != BrokerConfig::default().ha_listen_port)?;
        Ok((config, overruled))
    }

    #[test]
    fn the_role_decides_the_id() {
        let (config, findings) = settled("brokerId=3\nlistenPort=20911\n").expect("starts");
        assert_eq!((config.broker_id, config.ha_listen_port), (0, 20912));
        assert_eq!(findings.len(), 1);
        let refused = settled("brokerRole=SLAVE\n").expect_err("a slave needs an id");
        assert_eq!(refused, ConfigError::SlaveWithoutId { found: 0 });
        let (slave, _) = settled("brokerRole=SLAVE\nbrokerId=1").expect("starts");
        assert!(slave.is_slave());
        assert!(settled("listenPort=1").is_err());
    }

    #[test]
    fn the_port_for_slaves_can_be_chosen() {
        for (text, port) in [("haListenPort=7000", 7000), ("listenPort=7000\nhaListenPort=0", 7001)]
        {
            let (config, findings) = settled(text).expect("starts");
            assert_eq!((config.ha_listen_port, findings.len()), (port, 0));
        }
    }

    #[test]
    fn a_configuration_that_cannot_start_is_refused() {
        for (text, named) in [
            ("enableDLegerCommitLog=true", "dLegerPeers must list the members"),
            ("enableDLegerCommitLog=true\ndLegerPeers=n0-h:1", "dLegerSelfId must be one of"),
            ("messageDelayLevel=1s 5x", "messageDelayLevel must be"),
        ] {
            let refusal = settled(text).expect_err(text).to_string();
            assert!(refusal.starts_with(named), "{refusal}");
        }
    }

    #[test]
    fn the_store_gets_its_settings() {
        let text = "storePathRootDir=/r\nflushDiskType=SYNC_FLUSH\nmessageDelayLevel=1s 2m 3h 4d\n";
        let (config, findings) = settled(text).expect("starts");
        assert_eq!(findings, []);
        let store = config.store_config();
        assert_eq!(store.commit_log_dirs, [std::path::Path::new("/r/commitlog")]);
        assert_eq!(store.flush, rmq_store::FlushMode::Sync);
        assert_eq!(store.delay_levels_ms, [1000, 120_000, 10_800_000, 345_600_000]);
        let text = "storePathCommitLog=/a/log, /b/log\nreadOnlyCommitLogStorePaths=/b/log,\n";
        let (config, findings) = settled(text).expect("starts");
        assert_eq!(findings, []);
        let path = std::path::Path::new;
        assert_eq!(config.store_config().commit_log_dirs, [path("/a/log"), path("/b/log")]);
        assert_eq!(config.store_config().read_only_commit_log_dirs, [path("/b/log")]);
        let text = "deleteWhen=04;16\nfileReservedTime=48\ndiskMaxUsedSpaceRatio=99\n\
                    diskSpaceWarningLevelRatio=80\n";
        let (config, findings) = settled(text).expect("starts");
        assert_eq!(findings, []);
        let store = config.store_config();
        assert_eq!(store.cleaning.hours, [4, 16]);
        assert_eq!(store.cleaning.keep.as_secs(), 172_800);
        // 99 is lowered to 95, as in Apache.
        assert_eq!((store.cleaning.max_used_ratio, store.disk_warning_ratio), (0.95, 0.8));
        let mut config = BrokerConfig::default();
        assert!(matches!(config.set("deleteWhen", "24"), Err(SetError::Invalid { .. })));
        assert_eq!(config.delete_when.0, [4]);
    }

    #[test]
    fn only_the_default_retention_waits_for_unread_messages() {
        for (text, hours) in
            [("", 168), ("fileReservedTime=72", 0), ("fileReservedTime=72\nkeepUnreadHours=5", 5)]
        {
            let (config, _) = settled(text).expect("starts");
            assert_eq!(config.cleaning_rules().keep_unread.as_secs(), hours * 3600, "{text}");
        }
    }

    #[test]
    fn every_key_accepts_the_text_that_it_shows() {
        let (config, _) = settled("namesrvAddr=a:1;b:2, c:3\n").expect("starts");
        assert_eq!(config.namesrv_addr.as_deref(), Some("a:1;b:2, c:3"));
        let mut reparsed = BrokerConfig::default();
        for (key, value) in config.entries() {
            assert_eq!(reparsed.set(key, &value), Ok(()), "{key}={value}");
        }
        assert_eq!(reparsed.to_text(), config.to_text());
    }
}
