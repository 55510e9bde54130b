//! Defines the health report of an rmq broker, and how it is encoded.
//!
//! The report consists of further keys in the response to GET_BROKER_RUNTIME_INFO. A key that reports a fault is
//! absent while there is none, so Apache's tools print no more than they must, and Apache's brokers count as healthy.

use std::collections::BTreeMap;
use std::str::FromStr;

use super::BodyError;
use super::policy::LogHolder;
use rmq_util::clock::TimestampMs;

const DAMAGED_BYTES: &str = "damagedBytes";
const REPAIRED_BYTES: &str = "repairedBytes";
const REBUILT_QUEUE_ENTRIES: &str = "rebuiltQueueEntries";
const LOST_MESSAGES: &str = "lostMessages";
const LOST_MESSAGES_AT: &str = "lostMessagesAt";
const SCRUB_PASSES: &str = "scrubPasses";
const SCRUB_REMAINING_BYTES: &str = "scrubRemainingBytes";
const TABLES_REPAIRED: &str = "tablesMended";
const TABLES_LOST: &str = "tablesLost";
const TABLES_UNSAVED: &str = "tablesUnsaved";
const PURGES_MISSED: &str = "purgesMissed";
const LOG_HELD_FOR_TOPIC: &str = "logHeldForTopic";
const LOG_HELD_FOR_GROUP: &str = "logHeldForGroup";
const LOG_SHORTENED_AT: &str = "logShortenedAt";
const BROADCASTS_AHEAD: &str = "broadcastsAhead";
const NAMESRV_UNREACHED: &str = "namesrvUnreached";
const REFUSED_STRANGERS: &str = "refusedStrangers";
const HELD_IN_NAMESPACES: &str = "heldInNamespaces";
const MISSING_IN_NAMESPACES: &str = "missingInNamespaces";
const OPEN_PATHS: &str = "pathsOpenToOthers";
const CERTIFICATE_EXPIRES: &str = "certificateExpires";
const ACTIVE_FAULTS: &str = "activeFaults";
const GROUP_ABSTAINS: &str = "groupAbstains";
const GROUP_DIVERGED: &str = "groupMembersDiverged";
const GROUP_SLOW_LINKS: &str = "groupSlowLinks";
const GROUP_FORMER_VOTERS: &str = "groupFormerVoters";
const REPLICATION_STOPPED: &str = "replicationStopped";
const PAIR_WITNESS: &str = "pairWitness";
const PAIR_WITNESS_MISSING: &str = "pairWitnessMissing";
const PAIR_COPIES_IN_SYNC: &str = "pairCopiesInSync";
const PAIR_SHARED_MACHINE: &str = "pairSharedMachine";
const PAIR_ALONE: &str = "pairAlone";
const PAIR_OTHER_CONTROLLERS: &str = "pairOtherControllers";

/// The text with which a member refuses a leader with another log, and explains why it then abstains. Leaders
/// and the doctor compare the text.
pub const CONTRADICTION: &str =
    "this member has committed entries that the leader lacks, and does not follow it";

type RuntimeInfo = BTreeMap<String, String>;

/// The health of a broker. The default is a healthy broker. Counts of repairs begin when the broker starts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HealthReport {
    /// Bytes of the commit log that wait for a repair.
    pub damaged_bytes: u64,
    pub repaired_bytes: u64,
    pub rebuilt_queue_entries: u64,
    /// Messages of which no copy was intact.
    pub lost_messages: u64,
    /// Topics, queues and offsets of the first of them, as text for users.
    pub lost_messages_at: Option<String>,
    /// Only on request. The numbers above then have their keys even if they are 0.
    pub scrub: Option<ScrubProgress>,
    /// File names of the tables that were restored from a copy.
    pub tables_repaired: Vec<String>,
    /// File names of the tables that may lack entries.
    pub tables_lost: Vec<String>,
    /// File names of the tables whose last save has failed.
    pub tables_unsaved: Vec<String>,
    /// Whether a purge could not be applied, so that its messages may be readable.
    pub misses_purges: bool,
    /// While the disk is short of space: the messages that keep the broker from freeing any.
    pub log_holder: Option<LogHolder>,
    /// When this master took over with a shorter log. Only set together with `broadcasts_ahead`.
    pub log_shortened_at: Option<TimestampMs>,
    /// `TOPIC@GROUP` for broadcasting groups whose members can be ahead of that log.
    pub broadcasts_ahead: Vec<String>,
    /// Addresses of the name servers at which the broker cannot register.
    pub unreached_name_servers: Vec<String>,
    pub certificate_expires: Option<TimestampMs>,
    /// Addresses of the strangers whose requests the broker has refused recently.
    pub refused_strangers: Vec<String>,
    /// Folders and files with messages or secrets that every user of the machine can read.
    pub open_paths: Vec<String>,
    /// `TOPIC@GROUP` for the groups that cannot move into a namespace, because they have unread messages.
    pub held_in_namespaces: Vec<String>,
    /// `NAMESPACE%TOPIC` for the plain topics that clients have used, because their namespace lacks them.
    /// A broker that has met too many of them names the further ones with [`in_any_namespace`].
    pub missing_in_namespaces: Vec<String>,
    /// The faults of `rmq fault add` that can still strike, as text for users.
    pub active_faults: Vec<String>,
    /// Why this member of a failover group does not vote.
    pub abstention: Option<String>,
    /// The other members whose logs have diverged from the log of this member.
    pub diverged_members: Vec<String>,
    /// The members that are too far from this member for its time limits, each with its round trip in
    /// milliseconds.
    pub slow_links: BTreeMap<String, u64>,
    /// While a change of the members is open: the voters before it, of which the group needs a majority too.
    pub former_voters: Vec<String>,
    /// Whether this slave no longer connects to its master, because their logs do not match.
    pub has_stopped_replicating: bool,
    /// Only in controller mode.
    pub pair: Option<PairHealth>,
}

/// The health of a group in controller mode, as one of its members knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PairHealth {
    /// The address of the controller that is the witness. A broker that is alone for long needs none.
    pub witness: Option<String>,
    /// The `controllerAddr` of another member that has no controller in common with this one.
    pub other_controllers: Option<String>,
    /// The brokers that have each acknowledged message. Only the leader knows this and the rest.
    pub copies_in_sync: Option<usize>,
    pub alone: Option<Alone>,
    /// Whether the group would stop if one of its two brokers failed.
    pub lacks_witness: bool,
    /// The IP address of a machine that has the witness and one of the two brokers.
    pub shared_machine: Option<String>,
}

/// What a leader does while no other copy keeps up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Alone {
    Serves,
    RefusesSends,
}

impl Alone {
    fn name(self) -> &'static str {
        match self {
            Self::Serves => "serves",
            Self::RefusesSends => "refusesSends",
        }
    }
}

impl PairHealth {
    /// `None` for a broker that is not in controller mode.
    pub fn from_runtime_info(info: &RuntimeInfo) -> Result<Option<Self>, BodyError> {
        let Some(witness) = info.get(PAIR_WITNESS) else { return Ok(None) };
        let refuses = |text: &String| text == Alone::RefusesSends.name();
        let alone = |text| if refuses(text) { Alone::RefusesSends } else { Alone::Serves };
        Ok(Some(Self {
            witness: (!witness.is_empty()).then(|| witness.clone()),
            other_controllers: info.get(PAIR_OTHER_CONTROLLERS).cloned(),
            copies_in_sync: parse(info, PAIR_COPIES_IN_SYNC)?,
            alone: info.get(PAIR_ALONE).map(alone),
            shared_machine: info.get(PAIR_SHARED_MACHINE).cloned(),
            lacks_witness: info.contains_key(PAIR_WITNESS_MISSING),
        }))
    }

    /// What the group cannot do now, and which further failure stops it, in words for operators.
    /// `members` are the names of its brokers.
    pub fn problem(&self, members: &[String]) -> Option<String> {
        let fatal = match &self.witness {
            Some(witness) => format!("it or the controller at {witness}"),
            None => "it".to_owned(),
        };
        match self.alone {
            Some(Alone::Serves) => Some(format!(
                "it is alone: new messages have one copy, and the pair stops if {fatal} fails"
            )),
            Some(Alone::RefusesSends) => Some("it is alone, and refuses sends".to_owned()),
            None if self.lacks_witness => Some(format!(
                "no witness answers, so it cannot fail over: the pair stops if {} fails",
                members.join(" or ")
            )),
            None => None,
        }
    }
}

/// Progress of the background check of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScrubProgress {
    pub passes: u64,
    pub remaining_bytes: u64,
}

impl HealthReport {
    /// Adds the keys of this report to the runtime information of a broker.
    ///
    /// Omits absent values, empty lists and false flags. Omits counts of 0 unless `scrub` is set.
    pub fn add_to(&self, info: &mut RuntimeInfo) {
        let mut put = |key: &str, value: Option<String>| {
            if let Some(value) = value {
                info.insert(key.to_owned(), value);
            }
        };
        let count = |count: u64| (count > 0 || self.scrub.is_some()).then(|| count.to_string());
        let list =
            |names: &[String], separator: &str| (!names.is_empty()).then(|| names.join(separator));

        put(DAMAGED_BYTES, count(self.damaged_bytes));
        put(REPAIRED_BYTES, count(self.repaired_bytes));
        put(REBUILT_QUEUE_ENTRIES, count(self.rebuilt_queue_entries));
        put(LOST_MESSAGES, count(self.lost_messages));
        put(LOST_MESSAGES_AT, self.lost_messages_at.clone());
        put(SCRUB_PASSES, self.scrub.map(|scrub| scrub.passes.to_string()));
        put(SCRUB_REMAINING_BYTES, self.scrub.map(|scrub| scrub.remaining_bytes.to_string()));

        put(TABLES_REPAIRED, list(&self.tables_repaired, ","));
        put(TABLES_LOST, list(&self.tables_lost, ","));
        put(TABLES_UNSAVED, list(&self.tables_unsaved, ","));
        put(LOG_SHORTENED_AT, self.log_shortened_at.map(|time| time.0.to_string()));
        put(BROADCASTS_AHEAD, list(&self.broadcasts_ahead, ","));
        put(PURGES_MISSED, self.misses_purges.then(|| "true".to_owned()));
        if let Some(LogHolder { topic, group }) = &self.log_holder {
            put(LOG_HELD_FOR_TOPIC, Some(topic.to_string()));
            put(LOG_HELD_FOR_GROUP, group.as_ref().map(ToString::to_string));
        }

        put(NAMESRV_UNREACHED, list(&self.unreached_name_servers, ";"));
        put(REFUSED_STRANGERS, list(&self.refused_strangers, ";"));
        put(HELD_IN_NAMESPACES, list(&self.held_in_namespaces, ","));
        put(MISSING_IN_NAMESPACES, list(&self.missing_in_namespaces, ","));
        put(OPEN_PATHS, list(&self.open_paths, ";"));
        put(ACTIVE_FAULTS, list(&self.active_faults, ";"));
        put(CERTIFICATE_EXPIRES, self.certificate_expires.map(|time| time.0.to_string()));
        put(GROUP_ABSTAINS, self.abstention.clone());
        put(GROUP_DIVERGED, list(&self.diverged_members, ","));
        let links = Vec::from_iter(self.slow_links.iter().map(|(name, ms)| format!("{name}:{ms}")));
        put(GROUP_SLOW_LINKS, list(&links, ","));
        put(GROUP_FORMER_VOTERS, list(&self.former_voters, ","));
        put(REPLICATION_STOPPED, self.has_stopped_replicating.then(|| "true".to_owned()));

        if let Some(pair) = &self.pair {
            // Written even without a witness, because readers recognize controller mode by this
            // key.
            put(PAIR_WITNESS, Some(pair.witness.clone().unwrap_or_default()));
            put(PAIR_OTHER_CONTROLLERS, pair.other_controllers.clone());
            put(PAIR_COPIES_IN_SYNC, pair.copies_in_sync.map(|count| count.to_string()));
            put(PAIR_SHARED_MACHINE, pair.shared_machine.clone());
            put(PAIR_ALONE, pair.alone.map(|alone| alone.name().to_owned()));
            put(PAIR_WITNESS_MISSING, pair.lacks_witness.then(|| "true".to_owned()));
        }
    }

    /// Reads the report from the runtime information of a broker. Fails if a value is invalid.
    pub fn from_runtime_info(info: &RuntimeInfo) -> Result<Self, BodyError> {
        let count = |key| parse::<u64>(info, key).map(Option::unwrap_or_default);
        let list = |key: &str, separator: char| match info.get(key) {
            Some(names) => names.split(separator).map(str::to_owned).collect(),
            None => Vec::new(),
        };

        let scrub = match parse(info, SCRUB_REMAINING_BYTES)? {
            Some(remaining_bytes) => {
                Some(ScrubProgress { passes: count(SCRUB_PASSES)?, remaining_bytes })
            }
            None => None,
        };

        let mut slow_links = BTreeMap::new();
        for link in list(GROUP_SLOW_LINKS, ',') {
            let (name, ms) = link.split_once(':').unwrap_or_default();
            slow_links.insert(name.to_owned(), number(GROUP_SLOW_LINKS, ms)?);
        }

        Ok(Self {
            damaged_bytes: count(DAMAGED_BYTES)?,
            repaired_bytes: count(REPAIRED_BYTES)?,
            rebuilt_queue_entries: count(REBUILT_QUEUE_ENTRIES)?,
            lost_messages: count(LOST_MESSAGES)?,
            lost_messages_at: info.get(LOST_MESSAGES_AT).cloned(),
            scrub,
            tables_repaired: list(TABLES_REPAIRED, ','),
            tables_lost: list(TABLES_LOST, ','),
            tables_unsaved: list(TABLES_UNSAVED, ','),
            log_shortened_at: parse(info, LOG_SHORTENED_AT)?.map(TimestampMs),
            broadcasts_ahead: list(BROADCASTS_AHEAD, ','),
            misses_purges: info.contains_key(PURGES_MISSED),
            log_holder: info.get(LOG_HELD_FOR_TOPIC).map(|topic| LogHolder {
                topic: topic.as_str().into(),
                group: info.get(LOG_HELD_FOR_GROUP).map(|group| group.as_str().into()),
            }),
            unreached_name_servers: list(NAMESRV_UNREACHED, ';'),
            refused_strangers: list(REFUSED_STRANGERS, ';'),
            held_in_namespaces: list(HELD_IN_NAMESPACES, ','),
            missing_in_namespaces: list(MISSING_IN_NAMESPACES, ','),
            open_paths: list(OPEN_PATHS, ';'),
            active_faults: list(ACTIVE_FAULTS, ';'),
            certificate_expires: parse(info, CERTIFICATE_EXPIRES)?.map(TimestampMs),
            abstention: info.get(GROUP_ABSTAINS).cloned(),
            diverged_members: list(GROUP_DIVERGED, ','),
            slow_links,
            former_voters: list(GROUP_FORMER_VOTERS, ','),
            has_stopped_replicating: info.contains_key(REPLICATION_STOPPED),
            pair: PairHealth::from_runtime_info(info)?,
        })
    }
}

/// The number under `key`; `None` without this key.
fn parse<T: FromStr>(info: &RuntimeInfo, key: &str) -> Result<Option<T>, BodyError> {
    info.get(key).map(|text| number(key, text)).transpose()
}

fn number<T: FromStr>(key: &str, text: &str) -> Result<T, BodyError> {
    let invalid =
        |_| BodyError::new::<HealthReport>(format!("{key} is `{text}`, expected a number"));
    text.parse().map_err(invalid)
}

/// Stands for the `plain` topic in all namespaces. No topic has this name.
pub fn in_any_namespace(plain: &str) -> String {
    format!("*%{plain}")
}

#[cfg(test)]
mod tests {
    use super::{
        Alone, HealthReport, LogHolder, PairHealth, RuntimeInfo, ScrubProgress, TimestampMs,
    };

    fn info_of(report: &HealthReport) -> RuntimeInfo {
        let mut info = RuntimeInfo::new();
        report.add_to(&mut info);
        assert_eq!(HealthReport::from_runtime_info(&info).as_ref(), Ok(report));
        info
    }

    #[test]
    fn a_healthy_broker_adds_only_the_keys_that_are_requested() {
        assert_eq!(info_of(&HealthReport::default()), RuntimeInfo::new());
        let scrub = Some(ScrubProgress { passes: 0, remaining_bytes: 0 });
        assert_eq!(info_of(&HealthReport { scrub, ..HealthReport::default() }).len(), 6);
    }

    #[test]
    fn each_value_has_its_released_key() {
        let names = |names: &[&str]| names.iter().map(ToString::to_string).collect();
        let info = info_of(&HealthReport {
            damaged_bytes: 1,
            repaired_bytes: 2,
            rebuilt_queue_entries: 3,
            lost_messages: 4,
            lost_messages_at: Some("T".into()),
            scrub: Some(ScrubProgress { passes: 5, remaining_bytes: 6 }),
            tables_repaired: names(&["a", "b"]),
            tables_lost: names(&["c"]),
            tables_unsaved: names(&["d"]),
            log_shortened_at: None,
            broadcasts_ahead: Vec::new(),
            misses_purges: true,
            log_holder: Some(LogHolder { topic: "T".into(), group: Some("g".into()) }),
            unreached_name_servers: names(&["n:1", "n:2"]),
            certificate_expires: Some(TimestampMs(7)),
            refused_strangers: names(&["203.0.113.7", "2001:db8::1"]),
            held_in_namespaces: names(&["T@g"]),
            missing_in_namespaces: names(&["n%T"]),
            open_paths: names(&["/a", "/b"]),
            active_faults: names(&["a", "b"]),
            abstention: Some("why".into()),
            diverged_members: names(&["n1"]),
            slow_links: [("n2".to_owned(), 900)].into(),
            former_voters: names(&["n0", "n1"]),
            has_stopped_replicating: true,
            pair: None,
        });
        let pairs = Vec::from_iter(info.iter().map(|(key, value)| format!("{key}={value}")));
        assert_eq!(
            pairs.join(" "),
            "activeFaults=a;b certificateExpires=7 damagedBytes=1 groupAbstains=why groupFormerVoters=n0,n1 \
             groupMembersDiverged=n1 groupSlowLinks=n2:900 heldInNamespaces=T@g logHeldForGroup=g \
             logHeldForTopic=T lostMessages=4 lostMessagesAt=T missingInNamespaces=n%T \
             namesrvUnreached=n:1;n:2 pathsOpenToOthers=/a;/b purgesMissed=true \
             rebuiltQueueEntries=3 refusedStrangers=203.0.113.7;2001:db8::1 repairedBytes=2 \
             replicationStopped=true scrubPasses=5 scrubRemainingBytes=6 tablesLost=c \
             tablesMended=a,b tablesUnsaved=d"
        );
    }

    #[test]
    fn the_state_of_a_pair_reads_back() {
        let degraded = PairHealth {
            witness: Some("c:1".into()),
            other_controllers: Some("d:1".into()),
            copies_in_sync: Some(1),
            alone: Some(Alone::RefusesSends),
            lacks_witness: true,
            shared_machine: Some("10.0.0.1".to_owned()),
        };
        for (pair, keys) in [(PairHealth::default(), 1), (degraded, 6)] {
            let report = HealthReport { pair: Some(pair), ..HealthReport::default() };
            assert_eq!(info_of(&report).len(), keys);
        }
    }

    #[test]
    fn an_invalid_number_is_an_error() {
        let info = RuntimeInfo::from([("damagedBytes".to_owned(), "many".to_owned())]);
        let error = HealthReport::from_runtime_info(&info).unwrap_err();
        assert_eq!(error.reason, "damagedBytes is `many`, expected a number");
    }
}
