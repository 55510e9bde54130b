//! Returns runtime information about the broker (request code 28).

use std::collections::BTreeMap;
use std::env;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use super::stats::reads_fields_of_5;
use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::handlers::failover::pair;
use crate::operations::namespaces;
use crate::operations::policies::keeping::holder_of_full_disk;
use crate::state::catalog::offsets::key_of;
use crate::state::catalog::reading_modes::ReadingMode;
use crate::state::catalog::table_file::TableFile;
use crate::state::waiting::workers::Class;
use crate::stats::Stats;
use crate::stats::broker_rates::java_double;
use rmq_consensus::pair::member_name;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::health::{HealthReport, ScrubProgress};
use rmq_protocol::bodies::lists::KvTable;
use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::headers::rmq_only::{ALL_DAMAGE_STATS, CHANGED_SETTINGS, RMQ_VERSION};
use rmq_protocol::version::{CURRENT_VERSION, CURRENT_VERSION_NAME};
use rmq_remoting::connection::Connection;
use rmq_store::{DiskSpace, StoreError};
use rmq_util::clock::TimestampMs;
use rmq_util::platform;

/// Maximum number of ranges of lost messages, and of broadcasting groups, in a response.
const MAX_LISTED: usize = 20;

/// GET_BROKER_RUNTIME_INFO (28). Keys and formats: `broker.md` 5.12. `timerMessages`, the keys that
/// begin with `group` and those of `HealthReport` are from rmq.
pub fn info(broker: &Broker, _: &Arc<Connection>, request: &Frame) -> Response {
    let mut table = Table::default();
    counters(&broker.stats, &mut table);
    request_queues(broker, &mut table);
    store(broker, &mut table);
    health(broker, request).add_to(&mut table.0);

    if matches!(request.fields().get(RMQ_VERSION), Ok(Some(_))) {
        table.put(RMQ_VERSION, env!("CARGO_PKG_VERSION"));
    }
    if matches!(request.fields().get(CHANGED_SETTINGS), Ok(Some(_))) {
        table.put(CHANGED_SETTINGS, serde_json::json!(broker.live_config.shared_changes()));
    }
    if reads_fields_of_5(request) {
        keys_of_version_5(broker, &mut table);
    }
    if let Some(group) = broker.group.get() {
        table.0.extend(group.statistics());
        table.put("groupPeers", group.peers());
    }
    Response::with_body(KvTable { table: table.0 }.encode())
}

#[derive(Default)]
struct Table(BTreeMap<String, String>);

impl Table {
    fn put(&mut self, key: impl Into<String>, value: impl ToString) {
        self.0.insert(key.into(), value.to_string());
    }
}

/// Collects the state that shows problems: damage, lost or unsaved tables, and the condition of
/// replication and registration.
fn health(broker: &Broker, request: &Frame) -> HealthReport {
    let store = broker.store.repairer().health();
    let lost: Vec<String> = store.lost.iter().take(MAX_LISTED).map(ToString::to_string).collect();
    let wants_scrub = matches!(request.fields().get(ALL_DAMAGE_STATS), Ok(Some(_)));
    let scrub = ScrubProgress { passes: store.scrub_passes, remaining_bytes: store.scrub_left };
    let tables = |applies: fn(&TableFile) -> bool| {
        let files = broker.tables().files();
        files.filter(|file| applies(file)).map(TableFile::name).collect()
    };
    let broadcasts_ahead = broadcasts_ahead(broker);
    let taken_over_at = broker.offsets.shortening.taken_over_at();
    let member = broker.group.get().map(|group| &group.member);
    let diverged = member.map(|member| member.diverged_members());
    let slow_links = member.iter().flat_map(|member| member.slow_links());
    let former_voters = member.iter().flat_map(|member| member.former_voters());

    HealthReport {
        log_shortened_at: (!broadcasts_ahead.is_empty()).then_some(taken_over_at),
        broadcasts_ahead,
        pair: pair::reports::health(broker),
        damaged_bytes: store.damaged_bytes,
        repaired_bytes: store.repaired_bytes,
        rebuilt_queue_entries: store.rebuilt_units,
        lost_messages: store.lost_messages(),
        lost_messages_at: (!lost.is_empty()).then(|| lost.join("; ")),
        scrub: wants_scrub.then_some(scrub),
        tables_repaired: tables(TableFile::was_repaired),
        tables_lost: tables(TableFile::is_destroyed),
        tables_unsaved: tables(TableFile::has_failed_to_save),
        misses_purges: broker.store.misses_purges(),
        log_holder: holder_of_full_disk(broker),
        unreached_name_servers: broker.registration.failing(),
        certificate_expires: broker.tls.expires(),
        refused_strangers: broker.gate.refused(),
        held_in_namespaces: namespaces::held(broker),
        missing_in_namespaces: namespaces::missing(broker),
        open_paths: open_paths(&broker.config()),
        active_faults: broker.faults.active(),
        abstention: member.and_then(|member| member.abstention()),
        diverged_members: diverged.iter().flatten().map(|id| member_name(*id)).collect(),
        slow_links: slow_links
            .map(|(id, took)| (member_name(id), took.as_millis() as u64))
            .collect(),
        former_voters: former_voters.map(member_name).collect(),
        has_stopped_replicating: broker.acknowledged.master.lock().has_stopped,
    }
}

/// The folders with messages, and the files with passwords, that every user of the machine can read.
fn open_paths(config: &BrokerConfig) -> Vec<String> {
    let mut paths = config.commit_log_paths();
    paths.push(config.config_file("users.json"));
    if config.acl_enable {
        paths.extend(
            config.rocketmq_home.iter().map(|home| Path::new(home).join("conf/plain_acl.yml")),
        );
    }
    paths.retain(|path| platform::is_open_to_others(path));
    paths.iter().map(|path| path.display().to_string()).collect()
}

/// `TOPIC@GROUP` for the first broadcasting groups that may skip messages of this master.
fn broadcasts_ahead(broker: &Broker) -> Vec<String> {
    let shortening = &broker.offsets.shortening;
    if broker.config().is_slave() || !shortening.has_signs() {
        return Vec::new();
    }
    let modes = broker.offsets.modes.to_list();
    let broadcasts = modes.iter().filter(|seen| seen.mode == ReadingMode::Broadcast);
    let ahead = broadcasts.filter(|seen| shortening.may_be_ahead(&seen.topic, &seen.group));
    ahead.take(MAX_LISTED).map(|seen| key_of(&seen.topic, &seen.group)).collect()
}

/// Adds the version, the running time and the statistics of messages, under the keys of Apache.
fn counters(stats: &Stats, table: &mut Table) {
    let totals = stats.totals();
    // Apache shows a total of 0 as 1, to avoid a division by zero.
    let puts = totals.puts.max(1);
    table.put("brokerVersion", CURRENT_VERSION);
    table.put("brokerVersionDesc", CURRENT_VERSION_NAME);
    let running = stats.running();
    table.put("bootTimestamp", start_on_clock(stats.started(), running, TimestampMs::now()));
    table.put("runtime", running_for(running));

    table.put("putMessageTimesTotal", puts);
    table.put("putMessageFailedTimes", totals.put_failures);
    table.put("putMessageSizeTotal", totals.put_bytes);
    table.put("putMessageAverageSize", java_double(totals.put_bytes as f64 / puts as f64));
    table.put("putMessageEntireTimeMax", totals.longest_put);
    table.put("getMessageEntireTimeMax", totals.longest_get);

    let latencies = stats.latencies();
    table.put("putMessageDistributeTime", latencies.text().as_deref().unwrap_or("null"));
    table.put("putLatency99", format!("{:.2}", latencies.percentile(0.99)));
    table.put("putLatency999", format!("{:.2}", latencies.percentile(0.999)));

    let rates = stats.rates();
    table.put("putTps", rates.text(|s| s.puts));
    table.put("getFoundTps", rates.text(|s| s.found));
    table.put("getMissTps", rates.text(|s| s.missed));
    // The misspelled key is Apache's, and its tools read it.
    table.put("getTransferedTps", rates.text(|s| s.got));
    table.put("getTotalTps", rates.full_text(|s| s.found + s.missed));

    table.put("msgPutTotalYesterdayMorning", totals.puts_by_morning.0);
    table.put("msgPutTotalTodayMorning", totals.puts_by_morning.1);
    table.put("msgPutTotalTodayNow", totals.puts);
    table.put("msgGetTotalYesterdayMorning", totals.got_by_morning.0);
    table.put("msgGetTotalTodayMorning", totals.got_by_morning.1);
    table.put("msgGetTotalTodayNow", totals.got);
}

/// Numbers of waiting requests, under the keys of Apache's thread pools. Sends that wait for the
/// append thread are included.
fn request_queues(broker: &Broker, table: &mut Table) {
    let config = broker.config();
    for (name, class) in [("send", Class::Send), ("pull", Class::Pull), ("query", Class::Query)] {
        let (mut requests, mut oldest) = broker.blocking.load(class);
        if class == Class::Send {
            let appends = broker.store.waiting_appends();
            requests += appends.requests;
            oldest = oldest.max(appends.oldest.unwrap_or_default());
        }
        table.put(format!("{name}ThreadPoolQueueSize"), requests);
        table.put(format!("{name}ThreadPoolQueueCapacity"), class.queue_capacity(&config));
        table.put(format!("{name}ThreadPoolQueueHeadWaitTimeMills"), oldest.as_millis());
    }

    table.put("EndTransactionQueueSize", broker.blocking.load(Class::Transaction).0);
    let capacity = Class::Transaction.queue_capacity(&config);
    table.put("EndTransactionThreadPoolQueueCapacity", capacity);
    table.put("startAcceptSendRequestTimeStamp", config.start_accept_send_request_time_stamp);
    // rmq has no transient store pool. Apache shows this value if its pool is off.
    table.put("remainTransientStoreBufferNumbs", i32::MAX);
}

/// Keys that the tools of RocketMQ 5 read.
fn keys_of_version_5(broker: &Broker, table: &mut Table) {
    table.put("getTransferredTps", broker.stats.rates().text(|s| s.got));
    table.put("brokerActive", !broker.config().is_slave());
    table.put("timerCongestNum", broker.timers.waiting());

    let pace = broker.timers.pace(&broker.store);
    table.put("timerReadBehind", pace.late_ms / 1000);
    table.put("timerOffsetBehind", pace.unread);
    table.put("timerEnqueueTps", java_double(pace.read_per_second));
    table.put("timerDequeueTps", java_double(pace.delivered_per_second));

    for suffix in ["Size", "Capacity", "HeadWaitTimeMills"] {
        // Lite pulls wait together with other pulls. Acknowledgements never wait.
        let of_pulls = table.0.get(&format!("pullThreadPoolQueue{suffix}")).cloned();
        table.put(format!("litePullThreadPoolQueue{suffix}"), of_pulls.unwrap_or_default());
        table.put(format!("ackThreadPoolQueue{suffix}"), 0);
    }
}

/// Adds the offsets of the commit log, the progress of delayed messages and the use of the disks.
fn store(broker: &Broker, table: &mut Table) {
    let store = &broker.store;
    let config = broker.config();
    table.put("commitLogMinOffset", store.min_physical_offset());
    table.put("commitLogMaxOffset", store.max_physical_offset());
    table.put("dispatchBehindBytes", store.dispatch_behind_bytes());
    // Always 0, as in Apache.
    table.put("dispatchMaxBuffer", 0);
    table.put("pageCacheLockTimeMills", store.append_busy_ms());
    table.put("earliestMessageTimeStamp", store.earliest_store_time().map_or(-1, |t| t.0));

    for (key, value) in broker.delay.running_stats(store) {
        table.put(key, value);
    }
    let timers = broker.timers.waiting();
    if timers > 0 {
        table.put("timerMessages", timers);
        if let Some(due) = broker.timers.pace(store).next_due {
            table.put("timerNextDue", due);
        }
    }
    if !store.rescued().is_empty() {
        table.put("rescuedFiles", store.rescued().names().len());
    }

    let unflushed = store.max_physical_offset().since(store.flushed_to());
    table.put("remainHowManyDataToFlush", readable_bytes(unflushed.max(0).unsigned_abs()));

    for (path, space) in store.commit_log_spaces() {
        let key = format!("commitLogDiskRatio_{}", path.display());
        table.put(key, java_double(used_share(space)));
    }
    let log_ratio = used_share(store.commit_log_space());
    table.put("commitLogDiskRatio", java_double(log_ratio));
    let queue_ratio = used_share(store.consume_queue_space());
    table.put("consumeQueueDiskRatio", java_double(queue_ratio));
    // The disks have so many free bytes that the ratios above have no effect.
    if store.has_ample_space() {
        table.put("diskSpaceAmple", 1);
    }
    if let Some((total, free)) = disk_bytes(config.root()) {
        let total = readable_bytes(total);
        let free = readable_bytes(free);
        table.put("commitLogDirCapacity", format!("Total : {total}, Free : {free}."));
    }
}

/// The start time, adjusted to the clock as it is `now`. Tools add the running time to it to read the broker's
/// clock, so it must follow a step of that clock. It changes only by whole seconds, so jitter does not show.
fn start_on_clock(started: TimestampMs, running: Duration, now: TimestampMs) -> TimestampMs {
    let step_ms = now.since(started).saturating_sub(running.as_millis() as i64);
    TimestampMs(started.0.saturating_add(step_ms / 1000 * 1000))
}

/// Formats a duration as `[ 0 days, 0 hours, 5 minutes, 24 seconds ]`.
fn running_for(time: Duration) -> String {
    let seconds = time.as_secs();
    let days = seconds / 86_400;
    let hours = seconds / 3600 % 24;
    let minutes = seconds / 60 % 60;
    let seconds = seconds % 60;
    format!("[ {days} days, {hours} hours, {minutes} minutes, {seconds} seconds ]")
}

/// Formats a size like `MixAll.humanReadableByteCount`: `0 B`, `4.1 KiB`.
fn readable_bytes(bytes: u64) -> String {
    if bytes < 1024 {
        return format!("{bytes} B");
    }
    let mut value = bytes as f64 / 1024.0;
    let mut unit = 0;
    const UNITS: [&str; 6] = ["KiB", "MiB", "GiB", "TiB", "PiB", "EiB"];
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    format!("{value:.1} {}", UNITS[unit])
}

/// Used share of a disk, 0 to 1; -1 if it is unknown.
fn used_share(space: Result<DiskSpace, StoreError>) -> f64 {
    space.ok().and_then(|space| space.used_ratio()).unwrap_or(-1.0)
}

/// Size of the disk that contains `path`, and the space available to this user, in bytes.
fn disk_bytes(path: &Path) -> Option<(u64, u64)> {
    let space = platform::volume_space(path).ok()?;
    Some((space.total, space.available))
}

#[cfg(test)]
mod tests {
    use super::{Duration, TimestampMs, readable_bytes, running_for, start_on_clock};

    #[test]
    fn the_start_time_follows_a_step_of_the_clock() {
        let start =
            |now| start_on_clock(TimestampMs(50_000), Duration::from_secs(10), TimestampMs(now)).0;
        assert_eq!([start(59_997), start(60_003)], [50_000; 2]);
        assert_eq!([start(20_000), start(90_003)], [10_000, 80_000]);
    }

    /// The expected texts are from an Apache broker.
    #[test]
    fn values_are_formatted_as_in_apache() {
        assert_eq!(readable_bytes(0), "0 B");
        assert_eq!(readable_bytes(4224), "4.1 KiB");
        assert_eq!(readable_bytes(252 << 30), "252.0 GiB");
        assert_eq!(
            running_for(Duration::from_millis(260_999)),
            "[ 0 days, 0 hours, 4 minutes, 20 seconds ]"
        );
        assert_eq!(
            running_for(Duration::from_secs(90_061)),
            "[ 1 days, 1 hours, 1 minutes, 1 seconds ]"
        );
    }
}
