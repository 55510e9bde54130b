//! Checks how `rmq broker` reads its configuration file, what it prints at its start, and why it
//! refuses to start.

use std::fs;
use std::io::{BufRead, BufReader};

use nix::sys::signal::Signal;

use crate::common::files::{GBK_COMMENT, read_file, utf16, write_file};
use crate::common::output::{assert_code, text};
use crate::common::processes::send_signal;
use crate::support::ports::free_port;
use crate::world::{World, assert_ends};

#[test]
fn a_broker_names_the_file_that_keeps_it_from_starting() {
    let world = World::without_cluster();
    let log = world.path().join("store/commitlog");
    std::fs::create_dir_all(&log).expect("a folder");
    let name = "00000000000000000000";
    let root = format!("storePathRootDir={}", world.path().join("store").display());
    let start = ["broker", "--set", &root, "--set", "mappedFileSizeCommitLog=2048"];
    for (file, len, expected) in
        [("backup.tar", 1, "20 digits"), (name, 1024, "has 1024 bytes, expected 2048")]
    {
        std::fs::write(log.join(file), vec![0; len]).expect("a file");
        let refused = world.rmq(&start);
        assert_code(&refused, 1);
        let stderr = text(&refused.stderr);
        for part in [file, expected, "rmq store verify"] {
            assert!(stderr.contains(part), "{stderr}");
        }
        std::fs::remove_file(log.join(file)).expect("it is there");
    }
}

#[cfg_attr(
    any(feature = "portable", not(target_os = "linux")),
    ignore = "the process that has a port or lock is unknown"
)]
#[test]
fn a_taken_port_and_a_store_in_use_name_their_holder() {
    let world = World::with_cluster();
    let port = world.base_port().to_string();
    let broker = world.rmq(&["broker", "--port", &port, "--set", "storePathRootDir=other"]);
    assert_code(&broker, 1);
    let error = text(&broker.stderr);
    assert!(error.contains(&port) && error.contains("pid "), "{error}");
    let nodes = text(&world.rmq(&["ps", "-o", "json"]).stdout);
    let nodes: serde_json::Value = serde_json::from_str(&nodes).expect("JSON");
    let store = nodes.as_array().and_then(|n| n.iter().find_map(|n| n["store"].as_str()));
    let free = free_port().to_string();
    let setting = format!("storePathRootDir={}", store.expect("a broker"));
    let broker = world.rmq(&["broker", "--port", &free, "--set", &setting]);
    assert_code(&broker, 1);
    assert!(text(&broker.stderr).contains("in use"), "{}", text(&broker.stderr));
}

#[test]
fn brokers_start_with_files_as_people_write_them() {
    let world = World::without_cluster();
    let files = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/conf/2m-2s-sync");
    for (at, name) in (0..).zip(["broker-a", "broker-b", "broker-a-s", "broker-b-s"]) {
        let file = format!("{files}/{name}.properties");
        let root = format!("storePathRootDir={}", world.path().join(name).display());
        let log = format!("storePathCommitLog={}", world.path().join(name).join("log").display());
        let port = (world.base_port() + 4 * at).to_string();
        let mut line = vec!["broker", "-c", &file, "--bind", "127.0.0.1", "--port", &port];
        line.extend(["--set", &root, "--set", &log]);
        // The files misspell the keys of retention.
        assert_code(&world.rmq(&line), 2);
        line.extend(["--set", "deleteWhen=04", "--set", "fileReservedTime=120"]);
        let refused = world.rmq(&[&line[..], &["--strict-config"]].concat());
        assert_code(&refused, 2);
        assert!(text(&refused.stderr).contains("fileReserveredTime"), "{}", text(&refused.stderr));
        let mut broker = world.command(&line).spawn().expect("rmq starts");
        let mut banner = String::new();
        let mut stdout = BufReader::new(broker.stdout.take().expect("a pipe"));
        stdout.read_line(&mut banner).expect("a banner");
        assert!(banner.starts_with(&format!("The broker[{}, ", &name[..8])), "{banner}");
        send_signal(&broker, Signal::SIGTERM);
        let output = broker.wait_with_output().expect("it ends");
        assert_code(&output, 0);
        let stderr = text(&output.stderr);
        let stderr = stderr.lines().filter(|line| line.contains("unknown key")).count();
        assert_eq!(stderr, 8, "{}", text(&output.stderr));
    }
}

/// Starts a broker, stops it when it is ready, and returns its messages on standard error.
fn started_and_stopped(world: &World, arguments: &[&str]) -> String {
    let mut broker = world.command(arguments).spawn().expect("rmq starts");
    let mut banner = String::new();
    let mut stdout = BufReader::new(broker.stdout.take().expect("a pipe"));
    stdout.read_line(&mut banner).expect("a banner");
    let mut stderr = BufReader::new(broker.stderr.take().expect("a pipe"));
    let mut printed = String::new();
    // The line about memory is the last one.
    while !printed.contains("memory:") {
        assert_ne!(stderr.read_line(&mut printed).expect("text"), 0, "{banner}{printed}");
    }
    send_signal(&broker, Signal::SIGTERM);
    assert_eq!(broker.wait().expect("it ends").code(), Some(0), "{printed}");
    printed
}

#[cfg_attr(
    any(feature = "portable", not(target_os = "linux")),
    ignore = "the memory of the process is unknown"
)]
#[test]
fn a_broker_tells_its_address_ports_and_memory() {
    let world = World::without_cluster();
    let port = world.base_port();
    let root = world.path().join("store");
    let root = format!("storePathRootDir={}", root.display());
    let file = world.path().join("broker.conf");
    std::fs::write(&file, "\nbrokerIP1=10.20.30.40\n").expect("a file");
    let number = port.to_string();
    let file = file.display().to_string();
    let line = ["broker", "--port", &number, "--bind", "127.0.0.1", "--set", &root];
    let printed = started_and_stopped(&world, &[&line[..], &["-c", &file]].concat());
    for part in [
        format!("address for clients: 10.20.30.40:{port} (brokerIP1 in {file}:2)"),
        format!("port {port} for clients: listenPort"),
        "listening on 127.0.0.1, for this machine only: bindAddress".to_owned(),
        format!("address for slaves: 127.0.0.1:{}", port + 1),
        format!("port {} for clients with VIP channels: listenPort - 2", port - 2),
        format!("port {} for slaves: listenPort + 1", port + 1),
        "brokerIP2 is not set".to_owned(),
        "MiB now, about".to_owned(),
    ] {
        assert!(printed.contains(&part), "`{part}` is not in\n{printed}");
    }
    assert!(!printed.contains("warning: the address for clients"), "{printed}");
    let printed =
        started_and_stopped(&world, &[&line[..], &["--advertise", "172.17.0.2"]].concat());
    assert!(
        printed.contains(&format!(
            "address for clients: 172.17.0.2:{port} (brokerIP1 from --advertise)"
        ))
    );
    assert!(
        printed.contains("warning: the address for clients is 172.17.0.2, an address of Docker's"),
        "{printed}"
    );
}

#[test]
fn settings_are_read_in_every_encoding_and_keep_their_comments() {
    let world = World::without_cluster();
    let gbk = [GBK_COMMENT, b"brokerName=a\r\n"].concat();
    for content in
        [utf16("brokerName=a\r\n"), "\u{feff}brokerName=a".into(), b"#\rbrokerName=a\r".into(), gbk]
    {
        write_file(&world, "a.conf", &content);
        assert!(world.ok("broker -c a.conf -p").contains("\nbrokerName=a\n"), "{content:?}");
    }
    write_file(&world, "a.conf", [GBK_COMMENT, b"brokerIp1=127.0.0.1"].concat());
    world.ok("doctor config a.conf --fix");
    assert_eq!(read_file(&world, "a.conf"), [GBK_COMMENT, b"brokerIP1=127.0.0.1"].concat());
    write_file(&world, "a.conf", b"#\nbrokerName=Z\xfcrich\n");
    assert!(world.tried("broker -c a.conf -p").unwrap_err().contains("line 2: the text is not"));
}

#[test]
fn a_file_that_asks_for_protection_starts_no_open_broker() {
    let world = World::without_cluster();
    for text in [
        "aclEnable=true # 开启",
        "aclEnable=yes",
        "aclEnable＝true",
        "aclenable=true",
        "authenticationEnabled=yes",
        "authorizationenabled=true",
        "storePathRootDir=/store\\\naclEnable=true",
        "tls.server.Mode=enforcing",
    ] {
        write_file(&world, "a.conf", text);
        let refusal = world.tried("broker -c a.conf -p").expect_err(text);
        assert!(refusal.contains("a.conf line 1: "), "{refusal}");
    }
    for text in ["aclEnable=false # 关闭", "authenticationEnabled=true\naclEnable=true"] {
        write_file(&world, "a.conf", text);
        world.ok("broker -c a.conf -p");
    }
}

#[test]
fn tiered_storage_is_refused_unless_rmq_serves_the_store_already() {
    let world = World::without_cluster();
    let print =
        ["broker", "-p", "--set", "storePathRootDir=store", "--set", "messageStorePlugIn=Tiered"];
    for is_served in [false, true] {
        let output = world.rmq(&print);
        assert_eq!(output.status.success(), is_served);
        assert!(String::from_utf8_lossy(&output.stderr).contains("tiered"));
        fs::create_dir_all(world.path().join("store")).unwrap();
        fs::write(world.path().join("store/rmq.format"), "3\n").unwrap();
    }
}

#[test]
fn a_file_of_apache_gets_its_meaning_or_a_warning() {
    let world = World::without_cluster();
    let lines = "autoCreateTopicEnable=false # production\nserverLoadBalancerEnable=false\n";
    std::fs::write(world.path().join("broker.conf"), lines).unwrap();
    let output = world.run("broker -c broker.conf -p");

    assert!(String::from_utf8_lossy(&output.stdout).contains("autoCreateTopicEnable=false\n"));
    assert_ends(&output, 0, "counts as `false`, as in Apache");
    assert_ends(&output, 0, "`serverLoadBalancerEnable=false` is not supported");
}
