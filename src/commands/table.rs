//! The table of commands.
//!
//! To add a command, write a type that implements [`Command`] in a file of its own, and add a row
//! here. The parser, help texts, completions, man pages and checks in `tests/` are all based on
//! this table.

use super::shell::{completions::Completions, help::ShowHelp, help::Version, man::Man};
use crate::console_command::Console;
use crate::local::outage::{Freeze, Restart, Stop, Thaw};
use crate::local::{
    controller::Controller, down::Down, kill::Kill, logs::Logs, namesrv::Namesrv, proxy::Proxy,
    ps::Ps, ready::Ready, run::Run, shutdown::Shutdown, standalone::Standalone, start::Start,
    up::Up,
};
use crate::shims::Shims;
use rmq_administration::acl::{
    copy::AclCopy, delete::AclDelete, list::AclList, set::AclSet, show::AclShow,
    versions::AclVersions, white_list::get::WhiteListGet, white_list::set::WhiteListSet,
};
use rmq_administration::apply::Apply;
use rmq_administration::broker::forget::BrokerForget;
use rmq_administration::broker::{
    Broker, clean::BrokerClean, config_get::BrokerConfigGet, config_set::BrokerConfigSet,
    consume_stats::BrokerConsumeStats, damage::BrokerScrub, damage::BrokerSkipDamaged,
    drain::BrokerDrain, join::BrokerJoin, list::BrokerList, producers::BrokerProducers,
    retire::BrokerRetire, status::BrokerStatus, write_perm::AddWrite, write_perm::WipeWrite,
};
use rmq_administration::clients::ClientList;
use rmq_administration::cluster::{
    align::ClusterAlign, health::ClusterHealth, list::ClusterList, node::NodeAdd, node::NodeRemove,
    node::NodeReplace, node::Recover, transfer_leader::TransferLeader,
};
use rmq_administration::context::{
    add::ContextAdd, list::ContextList, remove::ContextRemove, show::ContextShow,
    switch::ContextUse,
};
use rmq_administration::events::Events;
use rmq_administration::export::{
    cluster::ExportCluster, configs::ExportConfigs, metadata::ExportMetadata,
    metrics::ExportMetrics,
};
use rmq_administration::fast_forward::FastForward;
use rmq_administration::fault::{add::FaultAdd, clear::FaultClear, list::FaultList};
use rmq_administration::find::Find;
use rmq_administration::group::losses::{GroupAcknowledge, GroupLosses};
use rmq_administration::group::unblock::GroupUnblock;
use rmq_administration::group::update::GroupUpdate;
use rmq_administration::group::{
    clients::GroupClients, create::GroupCreate, delete::GroupDelete, describe::GroupDescribe,
    keep::GroupKeep, lag::GroupLag, list::GroupList, progress::GroupProgress,
    running_info::GroupRunningInfo,
};
use rmq_administration::kv::{delete::KvDelete, get::KvGet, list::KvList, put::KvPut};
use rmq_administration::namesrv_config::{get::NamesrvConfigGet, set::NamesrvConfigSet};
use rmq_administration::offset::{
    clone::OffsetClone, reset::OffsetReset, show::OffsetShow, skip::OffsetSkip,
};
use rmq_administration::policies::limit::{LimitList, LimitSet};
use rmq_administration::stats::Stats;
use rmq_administration::topic::{
    clusters::TopicClusters, create::TopicCreate, delete::TopicDelete, describe::TopicDescribe,
    list::TopicList, order::TopicOrder, perm::TopicPerm, purge::TopicPurge,
    retention::TopicRetention, route::TopicRoute, sizes::TopicSizes, status::TopicStatus,
    update::TopicUpdate,
};
use rmq_cli::command::Command;
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::parser::{Row, Table, command, view};
use rmq_cli::scope::Scope;
use rmq_compat::mqadmin::Mqadmin;
use rmq_console::journal::ConsoleChanges;
use rmq_diagnosis::bench::{consume::BenchConsume, latency::BenchLatency, produce::BenchProduce};
use rmq_diagnosis::doctor::{Doctor, config::DoctorConfig, route::DoctorRoute};
use rmq_diagnosis::explain::Explain;
use rmq_diagnosis::store::{
    convert::StoreConvert, dump::StoreDump, hand_over::StoreHandOver, rebuild::StoreRebuild,
    repair::StoreRepair, verify::StoreVerify,
};
use rmq_messages::dlq::{discard::DlqDiscard, export::DlqExport, list::DlqList, resend::DlqResend};
use rmq_messages::message::{
    browse::MessageBrowse, by_key::MessageByKey, by_offset::MessageByOffset,
    consume_directly::MessageConsumeDirectly, get::MessageGet, list::MessageList,
    recall::MessageRecall, resend::MessageResend, timeline::MessageTimeline, trace::MessageTrace,
    waiting::MessageWaiting,
};
use rmq_messages::remember::{ContextForget, ContextRemember};
use rmq_messages::replay::Replay;
use rmq_messages::transaction::deciding::{
    TransactionCommit, TransactionRecheck, TransactionRollback,
};
use rmq_messages::transaction::list::TransactionList;
use rmq_messages::{analysis::TopicAnalyze, consume::Consume, produce::Produce};
use rmq_toolkit::backup::{create::BackupCreate, restore::BackupRestore, show::BackupShow};
use rmq_toolkit::compare::Compare;
use rmq_toolkit::mirror::Mirror;

/// All commands.
pub static COMMANDS: Table = Table { sections: SECTIONS, groups: GROUPS };

/// The commands under the headings of `rmq --help`. A `view` shows something and changes nothing;
/// it has options for rows and columns, and `--watch`.
#[rustfmt::skip]
const SECTIONS: &[(&str, &[Row])] = &[
    //  type                                command                     the same in Apache's mqadmin
    ("Local clusters", &[
        command::<Up>                      ("up",                       ""),
        command::<Down>                    ("down",                     "").on(Scope::LocalCluster),
        view::<Ps>                         ("ps",                       "").on(Scope::LocalCluster),
        command::<Logs>                    ("logs",                     "").on(Scope::LocalCluster),
        command::<Kill>                    ("kill",                     "").on(Scope::LocalCluster),
        command::<Start>                   ("start",                    "").on(Scope::LocalCluster),
        command::<Stop>                    ("stop",                     "").on(Scope::LocalCluster),
        command::<Restart>                 ("restart",                  "").on(Scope::LocalCluster),
        command::<Freeze>                  ("freeze",                   "").on(Scope::LocalCluster),
        command::<Thaw>                    ("thaw",                     "").on(Scope::LocalCluster),
        command::<Run>                     ("run",                      "").on(Scope::NewCluster),
        command::<FaultAdd>                ("fault add",                ""),
        view::<FaultList>                  ("fault list",               ""),
        command::<FaultClear>              ("fault clear",              ""),
        command::<FastForward>             ("fast-forward",             ""),
    ]),
    ("Servers", &[
        command::<Standalone>              ("standalone",               "").on(Scope::NewCluster),
        command::<Namesrv>                 ("namesrv",                  "").on(Scope::NameServer),
        command::<Controller>              ("controller",               "").on(Scope::NameServer),
        command::<Proxy>                   ("proxy",                    "").on(Scope::JoiningServer),
        view::<NamesrvConfigGet>           ("namesrv-config get",       "getNamesrvConfig"),
        command::<NamesrvConfigSet>        ("namesrv-config set",       "updateNamesrvConfig"),
        command::<Broker>                  ("broker",                   "").on(Scope::JoiningServer),
        view::<BrokerList>                 ("broker list",              ""),
        view::<BrokerStatus>               ("broker status",            "brokerStatus"),
        view::<BrokerConfigGet>            ("broker config get",        "getBrokerConfig"),
        command::<BrokerConfigSet>         ("broker config set",        "updateBrokerConfig"),
        view::<BrokerConsumeStats>         ("broker consume-stats",     "brokerConsumeStats"),
        view::<BrokerProducers>            ("broker producers",         "producer, producerConnection"),
        command::<WipeWrite>               ("broker wipe-write",        "wipeWritePerm"),
        command::<AddWrite>                ("broker add-write",         "addWritePerm"),
        command::<BrokerJoin>              ("broker join",              ""),
        command::<BrokerRetire>            ("broker retire",            ""),
        command::<BrokerDrain>             ("broker drain",             ""),
        command::<BrokerClean>             ("broker clean",             "cleanExpiredCQ, deleteExpiredCommitLog, cleanUnusedTopic"),
        command::<BrokerScrub>             ("broker scrub",             ""),
        command::<BrokerSkipDamaged>       ("broker skip-damaged",      ""),
        command::<BrokerForget>            ("broker forget",            ""),
        command::<Ready>                   ("ready",                    "").on(Scope::Machine),
        command::<Shutdown>                ("shutdown",                 "").on(Scope::Machine),
    ]),
    ("Messages", &[
        command::<Produce>                 ("produce",                  "sendMessage"),
        command::<Consume>                 ("consume",                  "consumeMessage").reading(),
        command::<Replay>                  ("replay",                   ""),
        view::<MessageList>                ("message list",             "printMsg, printMsgByQueue"),
        view::<MessageGet>                 ("message get",              "queryMsgById, queryMsgByUniqueKey"),
        view::<MessageByKey>               ("message by-key",           "queryMsgByKey"),
        view::<MessageByOffset>            ("message by-offset",        "queryMsgByOffset"),
        view::<MessageBrowse>              ("message browse",           ""),
        command::<MessageResend>           ("message resend",           "queryMsgById"),
        command::<MessageConsumeDirectly>  ("message consume-directly", "queryMsgById"),
        view::<MessageTrace>               ("message trace",            "queryMsgTraceById"),
        view::<MessageTimeline>            ("message timeline",         ""),
        view::<MessageWaiting>             ("message waiting",          ""),
        command::<MessageRecall>           ("message recall",           ""),
        view::<DlqList>                    ("dlq list",                 ""),
        command::<DlqResend>               ("dlq resend",               ""),
        command::<DlqDiscard>              ("dlq discard",              ""),
        command::<DlqExport>               ("dlq export",               "").reading(),
        view::<TransactionList>            ("transaction list",         ""),
        command::<TransactionCommit>       ("transaction commit",       ""),
        command::<TransactionRollback>     ("transaction rollback",     ""),
        command::<TransactionRecheck>      ("transaction recheck",      ""),
    ]),
    ("Administration", &[
        command::<Console>                 ("console",                  ""),
        view::<ConsoleChanges>             ("console changes",          ""),
        view::<Find>                       ("find",                     ""),
        view::<ClusterList>                ("cluster list",             "clusterList").alias("cluster-list"),
        view::<ClusterHealth>              ("cluster health",           ""),
        command::<ClusterAlign>            ("cluster align",            ""),
        command::<TransferLeader>          ("cluster transfer-leader",  ""),
        command::<NodeAdd>                 ("cluster node add",         ""),
        command::<NodeRemove>              ("cluster node remove",      ""),
        command::<NodeReplace>             ("cluster node replace",     ""),
        command::<Recover>                 ("cluster recover",          ""),
        command::<TopicCreate>             ("topic create",             "updateTopic"),
        command::<TopicUpdate>             ("topic update",             "updateTopic"),
        view::<TopicList>                  ("topic list",               "topicList"),
        view::<TopicDescribe>              ("topic describe",           ""),
        view::<TopicAnalyze>               ("topic analyze",            ""),
        view::<TopicRoute>                 ("topic route",              "topicRoute"),
        view::<TopicStatus>                ("topic status",             "topicStatus"),
        view::<TopicClusters>              ("topic clusters",           "topicClusterList"),
        command::<TopicPerm>               ("topic perm",               "updateTopicPerm"),
        command::<TopicOrder>              ("topic order",              "updateOrderConf"),
        view::<TopicSizes>                 ("topic sizes",              ""),
        command::<TopicRetention>          ("topic retention",          ""),
        command::<TopicPurge>              ("topic purge",              ""),
        command::<TopicDelete>             ("topic delete",             "deleteTopic"),
        command::<GroupCreate>             ("group create",             "updateSubGroup"),
        command::<GroupUpdate>             ("group update",             "updateSubGroup"),
        view::<GroupLag>                   ("group lag",                ""),
        view::<GroupList>                  ("group list",               ""),
        view::<GroupDescribe>              ("group describe",           "getConsumerConfig"),
        view::<GroupProgress>              ("group progress",           "consumerProgress"),
        view::<GroupClients>               ("group clients",            "consumerConnection"),
        view::<GroupRunningInfo>           ("group running-info",       "consumerStatus"),
        view::<GroupLosses>                ("group losses",             ""),
        command::<GroupAcknowledge>        ("group acknowledge",        ""),
        command::<GroupUnblock>            ("group unblock",            ""),
        command::<GroupKeep>               ("group keep",               ""),
        command::<GroupDelete>             ("group delete",             "deleteSubGroup"),
        view::<LimitList>                  ("limit list",               ""),
        command::<LimitSet>                ("limit set",                ""),
        view::<ClientList>                 ("client list",              ""),
        view::<OffsetShow>                 ("offset show",              ""),
        command::<OffsetReset>             ("offset reset",             "resetOffsetByTime"),
        command::<OffsetSkip>              ("offset skip",              "skipAccumulatedMessage"),
        command::<OffsetClone>             ("offset clone",             "cloneGroupOffset"),
        view::<Stats>                      ("stats",                    "statsAll"),
        view::<AclList>                    ("acl list",                 "getAclConfig"),
        view::<AclShow>                    ("acl show",                 "getAclConfig"),
        command::<AclSet>                  ("acl set",                  "updateAclConfig"),
        command::<AclDelete>               ("acl delete",               "deleteAclConfig"),
        command::<AclCopy>                 ("acl copy",                 ""),
        view::<WhiteListGet>               ("acl white-list get",       "getAclConfig"),
        command::<WhiteListSet>            ("acl white-list set",       "updateGlobalWhiteAddr"),
        view::<AclVersions>                ("acl versions",             "clusterAclConfigVersion"),
        view::<KvList>                     ("kv list",                  ""),
        view::<KvGet>                      ("kv get",                   ""),
        command::<KvPut>                   ("kv put",                   "updateKvConfig"),
        command::<KvDelete>                ("kv delete",                "deleteKvConfig"),
        command::<ExportCluster>           ("export cluster",           "").reading(),
        command::<ExportMetadata>          ("export metadata",          "exportMetadata").reading(),
        command::<ExportConfigs>           ("export configs",           "exportConfigs").reading(),
        command::<ExportMetrics>           ("export metrics",           "exportMetrics").reading(),
        command::<Apply>                   ("apply",                    ""),
        command::<BackupCreate>            ("backup create",            ""),
        command::<BackupShow>              ("backup show",              "").on(Scope::Offline),
        command::<BackupRestore>           ("backup restore",           ""),
        command::<Mirror>                  ("mirror",                   ""),
        command::<Compare>                 ("compare",                  ""),
    ]),
    ("Diagnosis", &[
        view::<Doctor>                     ("doctor",                   ""),
        view::<DoctorRoute>                ("doctor route",             ""),
        command::<DoctorConfig>            ("doctor config",            "").on(Scope::Offline),
        view::<Events>                     ("events",                   ""),
        view::<Explain>                    ("explain",                  "").on(Scope::Offline),
        command::<BenchProduce>            ("bench produce",            "sendMsgStatus, checkMsgSendRT"),
        command::<BenchConsume>            ("bench consume",            ""),
        command::<BenchLatency>            ("bench latency",            "clusterRT"),
        command::<StoreVerify>             ("store verify",             "").on(Scope::Offline),
        command::<StoreDump>               ("store dump",               "").on(Scope::Offline),
        command::<StoreRepair>             ("store repair",             "").on(Scope::Offline),
        command::<StoreRebuild>            ("store rebuild",            "").on(Scope::Offline),
        command::<StoreConvert>            ("store convert",            "").on(Scope::Offline),
        command::<StoreHandOver>           ("store hand-over",          "").on(Scope::Offline),
    ]),
    ("Migration from Apache", &[
        command::<Mqadmin>                 ("mqadmin",                  ""),
        command::<Shims>                   ("shims",                    "").on(Scope::Offline),
    ]),
    ("Command line", &[
        view::<ContextList>                ("context list",             "").on(Scope::Offline),
        view::<ContextShow>                ("context show",             ""),
        command::<ContextAdd>              ("context add",              ""),
        command::<ContextUse>              ("context use",              "").on(Scope::Offline),
        command::<ContextRemove>           ("context remove",           "").on(Scope::Offline),
        command::<ContextRemember>         ("context remember",         ""),
        command::<ContextForget>           ("context forget",           ""),
        command::<Completions>             ("completions",              "").on(Scope::Offline),
        command::<Man>                     ("man",                      "").on(Scope::Offline),
        command::<ShowHelp>                ("help",                     "").on(Scope::Offline),
        command::<Version>                 ("version",                  "").on(Scope::Offline),
    ]),
];

/// Help texts of the words that group commands.
#[rustfmt::skip]
const GROUPS: &[(&str, &str)] = &[
    ("acl",            "Manage the accounts of access control"),
    ("acl white-list", "Show and set the addresses that need no account"),
    ("backup",         "Create, check and restore backups of a running cluster"),
    ("bench",          "Measure the throughput and latency of a cluster"),
    ("broker config",  "Show and change the settings of running brokers"),
    ("client",         "Show the clients of a cluster"),
    ("cluster",        "Show the brokers of a cluster, and manage groups with failover"),
    ("cluster node",   "Add, remove and replace the members of a group with failover"),
    ("context",        "Name clusters, and select the one that commands use"),
    ("dlq",            "List, export, resend and discard dead-letter messages"),
    ("export",         "Export a cluster file, or the metadata, settings and metrics of a cluster"),
    ("fault",          "Make the brokers of a test misbehave"),
    ("group",          "Show the lag and members of consumer groups, and manage them"),
    ("kv",             "Manage the key-value configuration of the name servers"),
    ("limit",          "Limit the rates of topics, consumer groups and accounts"),
    ("message",        "Read, resend and recall messages; see why one did not arrive"),
    ("namesrv-config", "Show and change the settings of running name servers"),
    ("offset",         "Move consumer groups, to consume messages again or skip them"),
    ("store",          "Check, dump and repair a store directory without a broker"),
    ("topic",          "Create, list, analyze, change and delete topics"),
    ("transaction",    "List open transactions, and commit or roll them back"),
];

/// The web console of a name server shows results of the commands in this table.
impl Command for Namesrv {
    const EXAMPLES: &'static [&'static str] =
        &["rmq namesrv", "rmq namesrv --port 9877 --bind 127.0.0.1", "rmq namesrv -p"];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound];

    const IS_NODE: bool = true;

    fn run(self, cli: &Cli) -> CommandResult {
        self.serve(&COMMANDS, cli)
    }
}

/// The web console of a standalone server shows results of the commands in this table.
impl Command for Standalone {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq standalone",
        "rmq standalone --advertise broker.example.com",
        "rmq standalone --port 19876 --set storePathRootDir=data",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed, Kind::NotFound];

    const IS_NODE: bool = true;

    fn run(self, cli: &Cli) -> CommandResult {
        self.serve(&COMMANDS, cli)
    }
}

/// The console shows results of the commands in this table.
impl Command for Console {
    const EXAMPLES: &'static [&'static str] = &[
        "rmq console",
        "rmq console -n localhost:9876 --read-only",
        "rmq console --bind 0.0.0.0 --host console.example.com",
    ];
    const EXITS: &'static [Kind] = &[Kind::Failed];

    const IS_NODE: bool = true;

    fn run(self, cli: &Cli) -> CommandResult {
        self.serve(&COMMANDS, cli)
    }
}

/// The manual describes this table. `rmq man` therefore gets the table from here.
impl Command for Man {
    const EXAMPLES: &'static [&'static str] =
        &["rmq man | man -l -", "rmq man ~/.local/share/man/man1"];
    const EXITS: &'static [Kind] = &[Kind::Failed];

    fn run(self, cli: &Cli) -> CommandResult {
        self.print(&COMMANDS, cli)
    }
}

/// The help texts describe this table.
impl Command for ShowHelp {
    const EXAMPLES: &'static [&'static str] = &["rmq help topic create", "rmq help connections"];
    const EXITS: &'static [Kind] = &[];

    fn run(self, cli: &Cli) -> CommandResult {
        self.print(&COMMANDS, cli)
    }
}

#[cfg(test)]
mod tests {
    use super::{COMMANDS, GROUPS};
    use rmq_cli::parser::Help;

    /// Commands of mqadmin without a corresponding command in the table, each with the reason.
    const ONLY_IN_MQADMIN: &[(&str, &str)] = &[
        ("startMonitoring", "it only writes a log; a view with --watch shows the same figures"),
        ("allocateMQ", "it assigns queues to imagined consumers; group clients shows real ones"),
        ("queryCq", "raw entries of a queue; store dump shows them with their messages"),
    ];

    #[test]
    fn the_parser_is_sound() {
        COMMANDS.parser(Help::Short).debug_assert();
        COMMANDS.parser(Help::Full).debug_assert();
    }

    #[test]
    fn every_command_has_examples() {
        for row in COMMANDS.rows() {
            let examples = row.examples;
            assert!(
                (2..=3).contains(&examples.len()),
                "{} has {} examples",
                row.path,
                examples.len()
            );
        }
    }

    #[test]
    fn every_example_parses_and_leads_to_its_row() {
        let mut parser = COMMANDS.parser(Help::Full);
        for row in COMMANDS.rows() {
            for example in row.examples {
                // An example can be a pipeline. All rmq commands in it are checked.
                let mut found = Vec::new();
                for part in example.split(" | ").filter(|p| p.starts_with("rmq ")) {
                    let matches = parser.try_get_matches_from_mut(shell_words(part));
                    let matches = matches.unwrap_or_else(|e| panic!("`{part}`: {e}"));
                    found.extend(COMMANDS.chosen(&matches).map(|(row, _)| row.path));
                }
                assert!(found.contains(&row.path), "`{example}` is no example of {}", row.path);
            }
        }
    }

    #[test]
    fn every_command_of_mqadmin_has_a_row_or_a_reason() {
        let rows = COMMANDS.rows().flat_map(|row| row.mqadmin.split(", "));
        let mut named: Vec<&str> = rows.filter(|name| !name.is_empty()).collect();
        let apart = ONLY_IN_MQADMIN.iter().map(|(name, _)| *name);
        for name in apart.clone() {
            assert!(!named.contains(&name), "{name} has both");
        }
        named.extend(apart);
        named.sort_unstable();
        named.dedup();
        let all = rmq_compat::mqadmin::table::COMMANDS;
        let mut all: Vec<&str> = all.iter().map(|spec| spec.name).collect();
        all.sort_unstable();
        assert_eq!(named, all);
    }

    #[test]
    fn every_group_has_commands_and_a_help_text() {
        for row in COMMANDS.rows() {
            let mut path = row.path;
            while let Some((group, _)) = path.rsplit_once(' ') {
                let is_command = COMMANDS.rows().any(|row| row.path == group);
                let is_described = GROUPS.iter().any(|(name, _)| *name == group);
                assert!(is_command != is_described, "{group}");
                path = group;
            }
        }
        for (group, _) in GROUPS {
            let inner = format!("{group} ");
            assert!(COMMANDS.rows().any(|row| row.path.starts_with(&inner)), "{group}");
        }
    }

    /// Splits `line` at blanks outside quotes, and removes a redirection at the end.
    fn shell_words(line: &str) -> Vec<String> {
        let mut words = Vec::new();
        let mut word = String::new();
        let mut quote = None;
        for c in line.trim().chars() {
            match (quote, c) {
                (None, '\'' | '"') => quote = Some(c),
                (Some(open), c) if open == c => quote = None,
                (None, ' ') => {
                    words.extend(Some(std::mem::take(&mut word)).filter(|w| !w.is_empty()))
                }
                (None, '|' | '*' | ';') => panic!("a shell would act on the {c} in `{line}`"),
                (_, c) => word.push(c),
            }
        }
        words.extend(Some(word).filter(|w| !w.is_empty()));
        let end = words.iter().position(|w| w.starts_with(['>', '<'])).unwrap_or(words.len());
        words.truncate(end);
        words
    }
}
