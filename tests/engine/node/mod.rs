//! Tests the options and configuration files of brokers and name servers, and the warnings and
//! errors about wrong settings.

use std::net::TcpListener;
use std::path::PathBuf;

use rmq_node::settings::Warning;
use rmq_node::settings::broker_options::LoadedConfig;
use rmq_node::settings::config_lint::fix::Plan;
use rmq_node::settings::config_lint::lint;
use rmq_node::settings::provenance::Source;
use rmq_node::{BrokerOptions, NamesrvNode, NamesrvOptions, StartError};

fn file(text: &str) -> (tempfile::TempDir, PathBuf) {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("node.conf");
    std::fs::write(&path, text).unwrap();
    (directory, path)
}

/// Returns a file of `tests/conf/2m-2s-sync/`: a typical configuration for two masters and two
/// slaves, with many keys that no version has.
fn example_file(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/conf/2m-2s-sync").join(name)
}

/// The options for an example file. They set the two keys of retention that the file misspells.
fn with_example(name: &str) -> BrokerOptions {
    let retention = [("deleteWhen", "04"), ("fileReservedTime", "72")];
    let settings = retention.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
    BrokerOptions { config: Some(example_file(name)), settings, ..BrokerOptions::default() }
}

const FOUR_FILES: [&str; 4] = [
    "broker-a.properties",
    "broker-a-s.properties",
    "broker-b.properties",
    "broker-b-s.properties",
];

#[test]
fn unknown_keys_are_reported_with_line_suggestion_and_value_in_force() {
    for name in FOUR_FILES {
        let text = std::fs::read_to_string(example_file(name)).unwrap();
        let options = with_example(name);
        let LoadedConfig { config, warnings, .. } = options.load().unwrap();
        assert_eq!(config.is_slave(), name.ends_with("-s.properties"));
        let mut unknown = Vec::new();
        for warning in &warnings {
            let Warning::UnknownKey { origin, key, meant, in_force } = warning else {
                panic!("{warning}");
            };
            let line: usize = origin.rsplit(' ').next().unwrap().parse().unwrap();
            let line = text.lines().nth(line - 1).unwrap();
            assert!(line.starts_with(&format!("{key}=")), "{warning}: {line}");
            unknown.push((key.as_str(), meant.as_deref(), in_force.as_deref().unwrap()));
        }
        let root = config.root().display().to_string();
        let inside = |place: &str| format!("{root}/{place}");
        assert_eq!(
            unknown,
            [
                ("deletewhen", Some("deleteWhen"), "deleteWhen=04"),
                ("fileReserveredTime", Some("fileReservedTime"), "fileReservedTime=72"),
                (
                    "mapedFileSizeCommitLog",
                    Some("mappedFileSizeCommitLog"),
                    "mappedFileSizeCommitLog=1073741824"
                ),
                (
                    "mapedFileSizeConsumeQueue",
                    Some("mappedFileSizeConsumeQueue"),
                    "mappedFileSizeConsumeQueue=6000000"
                ),
                ("storePathConsumeQueue", None, inside("consumequeue").as_str()),
                ("storePathIndex", None, inside("index").as_str()),
                ("storeCheckpoint", None, inside("checkpoint").as_str()),
                ("abortFile", None, inside("abort").as_str()),
            ]
        );
        let strict = BrokerOptions { strict: true, ..options };
        let refused = strict.load().unwrap_err();
        assert!(
            matches!(&refused, StartError::UnknownKeys(text) if text.contains("abortFile")),
            "{refused}"
        );
        assert!(strict.explain().is_ok(), "to look is not to start");
    }
}

#[test]
fn a_broker_does_not_start_if_a_line_that_keeps_messages_or_closes_a_port_has_no_effect() {
    for (line, key) in [
        ("fileReservedTime=720 # 30 days", "fileReservedTime"),
        ("fileReservedTime=720h", "fileReservedTime"),
        ("fileReserveTime=720", "fileReservedTime"),
        ("fileReservedTime＝720", "fileReservedTime"),
        ("brokerName=a\\\nfileReservedTime=720", "fileReservedTime"),
        ("cleanFileForciblyEnabled=false", "cleanFileForciblyEnable"),
        ("cleanFileForciblyEnable=flase", "cleanFileForciblyEnable"),
        ("diskSpaceCleanForciblyRatio=0.95", "diskSpaceCleanForciblyRatio"),
        ("bindAdress=127.0.0.1", "bindAddress"),
        ("slaveAlowList=10.0.0.1", "slaveAllowList"),
    ] {
        let (_directory, path) = file(line);
        let options = BrokerOptions { config: Some(path), ..BrokerOptions::default() };
        let refusal = options.load().expect_err(line).to_string();
        assert!(refusal.contains(&format!("`{key}`")) && refusal.contains("line 1"), "{refusal}");
    }
}

/// The configuration that a running Apache 4.9.7 reports (request 26) after a start with this file,
/// without addresses, paths and numbers of threads.
const APACHE: &str = include_str!("../../conf/2m-2s-sync/apache-4.9.7-with-broker-a.txt");

#[test]
fn a_file_gives_the_same_configuration_as_in_apache() {
    let options = with_example("broker-a.properties");
    let (ours, _) = options.print_config(false).unwrap();
    let ours: std::collections::HashMap<&str, &str> =
        ours.lines().filter_map(|line| line.split_once('=')).collect();
    let warnings = options.load().unwrap().warnings;
    let mut compared = 0;
    for (key, value) in APACHE.lines().filter_map(|line| line.split_once('=')) {
        // Apache also shows unknown keys. Some defaults differ on purpose (all-differences.md).
        let differing = [
            "enablePropertyFilter",
            "autoDeleteUnusedStats",
            "cleanFileForciblyEnable",
            "flushCommitLogLeastPages",
            "osPageCacheBusyTimeOutMills",
            "waitTimeMillsInSendQueue",
        ];
        let unknown = |w: &Warning| matches!(w, Warning::UnknownKey { key: k, .. } if k == key);
        if warnings.iter().any(unknown) || differing.contains(&key) {
            continue;
        }
        assert_eq!(ours.get(key), Some(&value), "{key}");
        compared += 1;
    }
    assert!(compared > 140, "{compared}");
}

#[test]
fn every_setting_has_an_origin() {
    let (_directory, path) = file("listenPort=1111\n\nbrokerName=b\nbrokerId=7\nlistenPort=3333\n");
    let options = BrokerOptions {
        config: Some(path.clone()),
        namesrv: Some("a:1".to_owned()),
        settings: vec![("flushDiskType".to_owned(), "SYNC_FLUSH".to_owned())],
        ..BrokerOptions::default()
    };
    let (settings, _) = options.explain().unwrap();
    let of = |key: &str| {
        let found = settings.iter().find(|setting| setting.key == key).unwrap();
        (found.value.as_deref(), found.source, found.origin.clone())
    };
    let line = |line: u32| Some(format!("{}:{line}", path.display()));
    assert_eq!(of("listenPort"), (Some("3333"), Source::File, line(5)));
    assert_eq!(of("brokerName"), (Some("b"), Source::File, line(3)));
    assert_eq!(of("flushDiskType"), (Some("SYNC_FLUSH"), Source::Option, Some("--set".to_owned())));
    assert_eq!(of("namesrvAddr"), (Some("a:1"), Source::Option, Some("-n".to_owned())));
    assert_eq!(of("fileReservedTime"), (Some("72"), Source::Default, None));
    assert_eq!(of("haMasterAddress"), (None, Source::Default, None));
    // These values are always computed: a master has id 0, and the replication port follows the
    // main port.
    let (value, source, _) = of("brokerId");
    assert_eq!((value, source), (Some("0"), Source::Computed));
    let (value, source, _) = of("haListenPort");
    assert_eq!((value, source), (Some("3334"), Source::Computed));
    let (text, _) = options.print_config(false).unwrap();
    for (key, value) in text.lines().filter_map(|line| line.split_once('=')) {
        assert_eq!(of(key).0, Some(value), "{key}");
    }
}

#[test]
fn options_override_the_file_and_spaces_after_values_are_removed() {
    let (_directory, path) = file("listenPort=1111 \nslaveReadEnable=true \nbrokerIP1=10.0.0.1\n");
    let options = BrokerOptions {
        config: Some(path.clone()),
        namesrv: Some("a:1;b:2".to_owned()),
        settings: vec![("listenPort".to_owned(), "2222".to_owned())],
        advertise: Some("10.0.0.2".to_owned()),
        ..BrokerOptions::default()
    };
    let LoadedConfig { config, warnings, .. } = options.load().unwrap();
    assert_eq!(warnings, []);
    assert_eq!(config.listen_port, 2222);
    assert_eq!(config.broker_address(), "10.0.0.2:2222");
    assert_eq!(config.namesrv_addr.as_deref(), Some("a:1;b:2"));
    let (text, _) = options.print_config(false).unwrap();
    assert!(text.lines().any(|line| line == "slaveReadEnable=true"), "{text}");
    let (important, _) = options.print_config(true).unwrap();
    assert!(important.lines().any(|line| line == "brokerIP1=10.0.0.2"), "{important}");
    assert!(!important.contains("slaveReadEnable"));
}

#[test]
fn an_invalid_value_is_a_warning_in_a_file_and_an_error_in_an_option() {
    let (_directory, path) = file("orderMessageEnable=maybe\n");
    let in_file = NamesrvOptions { config: Some(path), ..NamesrvOptions::default() };
    let (config, warnings) = in_file.load().unwrap();
    assert!(!config.order_message_enable);
    assert!(
        matches!(&warnings[..], [Warning::BadValue { key, .. }] if key == "orderMessageEnable")
    );
    let settings = vec![("orderMessageEnable".to_owned(), "maybe".to_owned())];
    let typed = NamesrvOptions { settings, ..NamesrvOptions::default() };
    let error = typed.load().unwrap_err().to_string();
    assert!(
        error.starts_with("--set: `orderMessageEnable`") && error.ends_with("found `maybe`"),
        "{error}"
    );
}

/// Without a valid list, every client could register brokers.
#[test]
fn a_name_server_does_not_start_with_a_misspelt_write_allow_list() {
    let (_directory, path) = file("writeAllowList=10.0.0.1;10.0.0\n");
    let options = NamesrvOptions { config: Some(path), ..NamesrvOptions::default() };
    let error = options.load().unwrap_err().to_string();
    assert!(error.contains("line 1: `writeAllowList`"), "{error}");
    assert!(error.ends_with("found `10.0.0.1;10.0.0`"), "{error}");
}

#[test]
fn unknown_keys_and_invalid_values_are_reported_with_the_value_in_force() {
    let (_directory, path) = file(
        "brokerName = b \nlistenport=1\n\nautoCreateTopicEnable=yes\nmapedFileSizeCommitLog=1\nnonsense=1\n",
    );
    let options = BrokerOptions { config: Some(path.clone()), ..BrokerOptions::default() };
    let LoadedConfig { config, warnings, .. } = options.load().unwrap();
    assert_eq!(config.broker_name, "b");
    assert!(config.auto_create_topic_enable);
    let shown: Vec<String> = warnings.iter().map(Warning::to_string).collect();
    let line = |line: u32| format!("{} line {line}", path.display());
    assert_eq!(
        shown,
        [
            format!(
                "unknown key `listenport` ({}): did you mean `listenPort`? The current value is listenPort=10911",
                line(2)
            ),
            format!(
                "`autoCreateTopicEnable` must be true or false, found `yes` ({}); it is ignored; \
                 the current value is autoCreateTopicEnable=true",
                line(4)
            ),
            format!(
                "unknown key `mapedFileSizeCommitLog` ({}): did you mean `mappedFileSizeCommitLog`? \
                 The current value is mappedFileSizeCommitLog=1073741824",
                line(5)
            ),
            format!("unknown key `nonsense` ({}) is ignored", line(6)),
        ]
    );
}

#[test]
fn keys_that_protect_messages_or_access_must_be_valid() {
    for (text, named) in [
        (
            "flushDiskType=SYNC",
            "line 1: `flushDiskType` must be ASYNC_FLUSH or SYNC_FLUSH, found `SYNC`",
        ),
        (
            "\nbrokerRole=MASTER",
            "line 2: `brokerRole` must be ASYNC_MASTER, SYNC_MASTER or SLAVE, found `MASTER`",
        ),
        ("tls.server.mode=on", "line 1: `tls.server.mode` must be disabled, permissive or"),
    ] {
        let (_directory, path) = file(text);
        let options = BrokerOptions { config: Some(path), ..BrokerOptions::default() };
        let refusal = options.load().expect_err(text).to_string();
        assert!(refusal.contains(named), "{refusal}");
    }
}

#[test]
fn keys_of_name_servers_are_not_misspelt_keys_of_brokers() {
    let (_directory, path) = file("brokerName=b\nwriteAllowList=10.0.0.1\n");
    let problems = lint(std::slice::from_ref(&path)).unwrap();
    let places = Vec::from_iter(problems.iter().map(|problem| (problem.code, problem.line)));
    assert_eq!(
        places,
        [("unknown-key", Some(2)), ("changed-default", None), ("strangers-refused", None)]
    );
    assert!(problems[0].found.contains("name servers"), "{}", problems[0].found);
    assert!(!Plan::of(&path).unwrap().changes_something());
}

#[test]
fn a_missing_file_is_reported() {
    let options = NamesrvOptions { config: Some("no/such.conf".into()), ..Default::default() };
    let error = options.load().unwrap_err().to_string();
    assert!(error.contains("no/such.conf"), "{error}");
}

#[cfg_attr(
    any(feature = "portable", not(target_os = "linux")),
    ignore = "the process that has a port or lock is unknown"
)]
#[tokio::test]
async fn a_port_in_use_is_reported_with_its_process() {
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    let directory = tempfile::tempdir().unwrap();
    let kv = directory.path().join("kvConfig.json").display().to_string();
    let options = NamesrvOptions {
        port: Some(taken.local_addr().unwrap().port()),
        bind: Some("127.0.0.1".to_owned()),
        settings: vec![("kvConfigPath".to_owned(), kv)],
        ..NamesrvOptions::default()
    };
    let error = NamesrvNode::start(&options).await.map(drop).unwrap_err();
    let StartError::PortTaken { holder, .. } = &error else { panic!("{error}") };
    assert_eq!(holder.as_ref().map(|holder| holder.pid), Some(std::process::id()));
    assert!(error.to_string().contains("listen port"), "{error}");
}
