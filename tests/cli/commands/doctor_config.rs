//! Checks what `rmq doctor config` finds and corrects in configuration files, including those of
//! Apache.

use std::collections::BTreeMap;
use std::fs;

use serde_json::Value;

use crate::common::files::write_file;
use crate::common::output::assert_code;
use crate::world::World;

/// Lines `SERVER KEY=DEFAULT`, from `tests/apache/run keys`. Keys without a fixed default have none.
const KEYS: &str = include_str!("../../conf/apache-keys.txt");

/// The code and the key of each finding about a file, except for notes.
fn findings_in_file(world: &World, name: &str, text: &str) -> Vec<String> {
    fs::write(world.path().join(name), text).unwrap();
    let rows: Vec<Value> =
        serde_json::from_slice(&world.rmq(&["doctor", "config", name, "-o", "json"]).stdout)
            .unwrap();
    let text = |row: &Value, key: &str| row[key].as_str().unwrap().to_owned();
    rows.iter()
        .filter(|row| row["severity"] != "note")
        .map(|row| format!("{} {}", text(row, "code"), text(row, "key")))
        .collect()
}

fn file_of<'a>(name: &str, settings: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    if name.ends_with(".json") {
        Value::from_iter(settings).to_string()
    } else {
        BTreeMap::from_iter(settings)
            .iter()
            .map(|(key, value)| format!("{key}={value}\n"))
            .collect()
    }
}

#[test]
fn every_key_of_apache_is_known_and_its_default_is_no_fault() {
    let world = World::without_cluster();
    for (server, name) in
        [("broker ", "broker.conf"), ("namesrv ", "namesrv.conf"), ("proxy ", "rmq-proxy.json")]
    {
        let lines = Vec::from_iter(KEYS.lines().filter_map(|line| line.strip_prefix(server)));
        assert!(lines.len() > 50);
        let defaults = file_of(name, lines.iter().filter_map(|line| line.split_once('=')));
        assert_eq!(findings_in_file(&world, name, &defaults), [""; 0], "{name}");
        world.ok(&format!("doctor config {name} --fix --yes"));
        assert_eq!(fs::read_to_string(world.path().join(name)).unwrap(), defaults);
        for key in lines.into_iter().filter(|line| !line.contains('=')) {
            let found = findings_in_file(&world, name, &file_of(name, [(key, "")].into_iter()));
            assert!(!found.contains(&format!("unknown-key {key}")), "{name}: {found:?}");
        }
    }
}

#[test]
fn each_kind_of_file_is_judged_as_its_server_would() {
    let world = World::without_cluster();
    for (name, text, expected) in [
        ("rmq-proxy.json", r#"{"grpcServerPrt": 8081}"#, &["unknown-key grpcServerPrt"][..]),
        ("broker.conf", "brokerName=a\ngrpcServerPort=10912", &["cannot-start "]),
        ("namesrv.conf", "supportActingMaster=true", &["cannot-start "]),
        ("plain_acl.yml", "accounts:\n- accessKey: operator\n  secretKey: long-enough\n", &[]),
        (
            "plain_acl.yml",
            "accounts:\n- accessKey: operator\n  secretKey: short\n",
            &["cannot-start "],
        ),
    ] {
        assert_eq!(findings_in_file(&world, name, text), expected, "{text}");
        world.rmq(&["doctor", "config", name, "--fix", "--yes"]);
        assert_eq!(fs::read_to_string(world.path().join(name)).unwrap(), text);
    }
}

#[test]
fn a_file_is_corrected_unless_its_store_would_not_open() {
    let world = World::without_cluster();
    let file = world.path().join("broker.conf");
    let store = world.path().join("store");
    let text = |root: &std::path::Path| {
        format!(
            "# mine\nbrokerNames=b\nmapedFileSizeCommitLog=8192\nstorePathRootDir={}\n",
            root.display()
        )
    };
    let read = |name: &str| std::fs::read_to_string(world.path().join(name)).expect("a file");
    std::fs::create_dir_all(store.join("commitlog")).expect("a directory");
    let log = store.join("commitlog").join("00000000000000000000");
    std::fs::write(log, vec![0; 4096]).expect("a file");
    std::fs::write(&file, text(&store)).expect("a file");

    let fix = ["doctor", "config", "broker.conf", "--fix", "-o", "json"];
    assert_code(&world.rmq(&[&fix[..], &["--dry-run"]].concat()), 4);
    assert_eq!(read("broker.conf"), text(&store));
    let left_out = world.rmq(&fix);
    assert_code(&left_out, 4);
    let stderr = String::from_utf8_lossy(&left_out.stderr).into_owned();
    assert!(stderr.contains("mappedFileSizeCommitLog=4096"), "{stderr}");
    assert_eq!(read("broker.conf"), text(&store).replace("brokerNames", "brokerName"));
    assert_eq!(read("broker.conf.bak"), text(&store));

    let empty = world.path().join("empty");
    std::fs::write(&file, text(&empty)).expect("a file");
    assert_code(&world.rmq(&fix), 0);
    let right = text(&empty).replace("brokerNames", "brokerName").replace("maped", "mapped");
    assert_eq!(read("broker.conf"), right);
    assert_code(&world.rmq(&["doctor", "config", "broker.conf"]), 0);
}

#[test]
fn literal_values_are_reported_by_doctor_and_at_the_start() {
    let world = World::without_cluster();
    for (line, cause) in [
        ("brokerName=a # 名称", "a comment"),
        ("namesrvAddr=\"127.0.0.1:1\"", "quotes"),
        ("namesrvAddr=127.0.0.1:1；127.0.0.1:2", "a full-width sign"),
        (r"storePathRootDir=D:\rocketmq\store", "a path of Windows"),
    ] {
        write_file(&world, "a.conf", format!("\n{line}\n"));
        let found = world.rmq(&["doctor", "config", "a.conf", "-o", "csv"]).stdout;
        assert!(
            String::from_utf8_lossy(&found).contains("error,literal-value,a.conf,2,"),
            "{line}"
        );
        let refusal = world.tried("broker -c a.conf -p --strict-config").unwrap_err();
        assert!(
            refusal.contains(&format!("(a.conf line 2): the value contains {cause}")),
            "{refusal}"
        );
    }
}

#[test]
fn a_file_is_judged_as_a_whole_and_with_the_warnings_of_a_start() {
    let world = World::without_cluster();
    let home = world.path().join("home");
    std::fs::create_dir_all(home.join("conf")).unwrap();
    let accounts = "accounts:\n  - accessKey: operator2\n    secretKey: made-up-secret\n    defaultTopicPerm: ALLOW\n";
    std::fs::write(home.join("conf/plain_acl.yml"), accounts).unwrap();
    let settings = format!(
        "mapedFileSizeCommitLog=52428800\nmappedFileSizeCommitLog=52428800\nbrokerIP1=127.0.0.1\n\
         namesrvAddr=192.0.2.1:9876\naclEnable=true\nrocketmqHome={}\n",
        home.display()
    );
    std::fs::write(world.path().join("broker.conf"), settings).unwrap();
    let problems = |file: &str| -> Vec<Value> {
        serde_json::from_slice(&world.run(&format!("doctor config {file} -o json")).stdout).unwrap()
    };
    let mut found = problems("broker.conf");
    found.retain(|problem| problem["code"] != "changed-default");
    let [spelling, address, right] = found.try_into().unwrap();
    assert!(spelling["found"].as_str().unwrap().ends_with("uses mappedFileSizeCommitLog=52428800"));
    assert_eq!(spelling["fix"], "remove the line; line 2 sets mappedFileSizeCommitLog");
    assert_eq!(address["key"], "brokerIP1");
    assert_eq!(right["line"], 4);
    assert!(right["found"].as_str().unwrap().starts_with("`ALLOW` counts as DENY"));
    assert_eq!(problems("home/conf/plain_acl.yml")[0]["found"], right["found"]);
}
