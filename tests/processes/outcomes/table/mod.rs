//! Lists what each command must do, and checks that no command lacks a row or a reason.
//!
//! `contents.rs` describes the objects that the rows name, `dump.rs` the facts, and `effects.rs` the
//! patterns. If a row names a cluster or a broker, `Prod` has objects with the same names as `Test`.

mod mqadmin;
mod native;

use rmq_commands::table::COMMANDS;

use crate::outcomes::case::Case;
use crate::outcomes::effects::expand;
use crate::support::node_process;
use crate::support::runs::sized;

/// Beginnings of command lines, separated by commas, such as `topic,mqadmin deleteTopic`.
const SELECTION: &str = "RMQ_TEST_COMMANDS";

/// Reasons, each with the commands that have no row for this reason.
#[rustfmt::skip]
const LEFT_OUT: &[(&str, &[&str])] = &[
    ("works on files or texts, and asks no broker", &[
        "{completions,explain,help,man,shims,version,backup show,console changes,doctor config}",
        "context {add,list,remove,show,use,remember,forget}",
        "store {convert,dump,hand-over,rebuild,repair,verify}",
    ]),
    ("manages processes of this machine", &[
        "{up,down,ps,logs,kill,start,stop,restart,freeze,thaw,run,ready,shutdown}",
    ]),
    ("runs until it is stopped, so its exit code reports no result", &[
        "{standalone,namesrv,controller,proxy,broker,console}",
        "mqadmin {startMonitoring,clusterRT}",
    ]),
    ("needs a failover group or a controller, which these clusters lack", &[
        "cluster {transfer-leader,node add,node remove,node replace,recover}",
        "mqadmin {electMaster,cleanBrokerMetadata,getSyncStateSet,getBrokerEpoch}",
        "mqadmin {getControllerMetaData,getControllerConfig}",
    ]),
    ("needs a damaged store that waits for a copy, which these clusters lack", &[
        "broker skip-damaged",
    ]),
    ("needs a gRPC consumer of lite topics, which these clusters lack", &[
        "mqadmin getLiteClientInfo",
    ]),
    ("needs a feature that only Apache's servers have", &[
        "mqadmin {addBroker,removeBroker,resetMasterFlushOffset,updateControllerConfig}",
        "mqadmin {updateStaticTopic,remappingStaticTopic,setCommitLogReadAheadMode}",
        "mqadmin {getColdDataFlowCtrInfo,dumpCompactionLog,exportPopRecord,switchTimerEngine}",
        "mqadmin {update,remove}ColdDataFlowCtrGroupConfig",
        "mqadmin {exportMetadataInRocksDB,rocksDBConfigToJson,checkRocksdbCqWriteProgress}",
    ]),
];

fn all() -> Vec<Case> {
    [native::changes(), native::views(), mqadmin::changes(), mqadmin::views()].concat()
}

fn beginning_with(starts: &[&str]) -> Vec<Case> {
    let mut cases = all();
    for start in starts {
        assert!(cases.iter().any(|case| case.begins_with(start)), "no row begins with `{start}`");
    }
    cases.retain(|case| starts.iter().any(|start| case.begins_with(start)));
    cases
}

/// The rows that the variable selects, or all rows.
pub fn selected() -> Vec<Case> {
    let Ok(selection) = std::env::var(SELECTION) else { return all() };
    beginning_with(&Vec::from_iter(selection.split(',').map(str::trim)))
}

/// Like [`selected`], but a short run without a selection has only the rows of `commands`.
pub fn sample(commands: &[&str]) -> Vec<Case> {
    if std::env::var_os(SELECTION).is_some() {
        return selected();
    }
    sized(beginning_with(commands), all())
}

/// The names of all commands. Only the overview of `rmq mqadmin` lists those of both its versions.
fn command_names() -> Vec<String> {
    let home = tempfile::tempdir().unwrap();
    let overview = node_process::command(home.path()).arg("mqadmin").output().unwrap().stdout;
    let mut names = Vec::from_iter(COMMANDS.rows().map(|row| row.path.to_owned()));
    names.retain(|name| name != "mqadmin");
    for line in str::from_utf8(&overview).unwrap().lines().filter(|line| line.starts_with(' ')) {
        names.push(format!("mqadmin {}", line.split_whitespace().next().unwrap()));
    }
    names
}

#[test]
fn every_command_has_a_row_or_a_reason() {
    let names = command_names();
    let name_of = |case: &Case| {
        let longest = names.iter().filter(|name| case.begins_with(name)).max();
        longest.unwrap_or_else(|| panic!("`{}` is no command", case.line))
    };
    let with_row = Vec::from_iter(all().iter().map(name_of));
    let patterns = LEFT_OUT.iter().flat_map(|(_, patterns)| *patterns);
    let with_reason = Vec::from_iter(patterns.flat_map(|pattern| expand(pattern)));
    for name in &with_reason {
        assert!(names.contains(name), "`{name}` is no command");
        assert!(!with_row.contains(&name), "`{name}` has both a row and a reason");
    }
    let lacking = Vec::from_iter(
        names.iter().filter(|name| !with_row.contains(name) && !with_reason.contains(name)),
    );
    assert!(lacking.is_empty(), "add a row or a reason for {lacking:?}");
}
