//! Checks that the replacements for Apache's scripts run typical command lines without Java.

use std::fs;
use std::io::{BufRead, BufReader, Read};
use std::path::Path;
use std::process::{Child, Command, Output, Stdio};

use nix::sys::signal::Signal;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

use crate::common::output::text;
use crate::common::processes::send_signal;
use crate::support::connection::Peer;
use crate::support::node_process::ON_ANY_DISK;
use crate::support::ports::free_ports;
use crate::support::waiting::until_ok;
use crate::world::{RMQ, World};

/// Creates the scripts in `home/bin`, like in an installation of Apache's.
fn world_with_shims() -> World {
    let world = World::without_cluster();
    std::fs::create_dir_all(world.path().join("home/conf")).expect("a folder");
    let made = world.rmq(&["shims", "home/bin", "-o", "name"]);
    assert!(made.status.success(), "{}", text(&made.stderr));
    for line in text(&made.stdout).lines() {
        assert!(Path::new(line).is_file(), "{line}");
    }
    world
}

/// Builds a shell command that runs in the home directory, without Java in its environment.
fn line(world: &World, line: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    command.args(["-c", &format!("exec {line}")]).envs(world.environment());
    command.env_remove("JAVA_HOME").env("PATH", "/usr/bin:/bin").env("RMQ_LOG", "error");
    command.current_dir(world.path().join("home")).stdin(Stdio::null());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn run(world: &World, command: &str) -> Output {
    line(world, command).output().expect("a shell")
}

/// Starts a node and waits for the line `banner`.
fn start(mut command: Command, banner: &str) -> Child {
    let mut node = command.spawn().expect("a shell");
    // A larger buffer would take a part of the following lines from the caller.
    let mut stdout = BufReader::with_capacity(1, node.stdout.take().expect("a pipe"));
    let mut seen = String::new();
    while !seen.contains(banner) {
        let read = stdout.read_line(&mut seen).expect("a banner");
        if read == 0 {
            let mut printed = String::new();
            let _ = node.stderr.take().expect("a pipe").read_to_string(&mut printed);
            panic!("no `{banner}` in {seen}{printed}");
        }
    }
    node.stdout = Some(stdout.into_inner());
    node
}

/// Writes configuration files with free ports and local addresses.
fn write_files(world: &World) {
    let home = world.path().join("home");
    let port = world.namesrv().rsplit(':').next().expect("a port").to_owned();
    let namesrv = format!("listenPort={port}\nbindAddress=127.0.0.1\n");
    std::fs::write(home.join("conf/namesrv.properties"), namesrv).expect("a file");
    let broker = format!(
        "brokerName=broker-a\nlistenPort={}\nbindAddress=127.0.0.1\nbrokerIP1=127.0.0.1\n{}\n",
        world.base_port(),
        ON_ANY_DISK.join("\n"),
    );
    std::fs::write(home.join("conf/broker.conf"), broker).expect("a file");
}

#[test]
fn the_quickstart_of_the_manual_runs_line_by_line() {
    let world = world_with_shims();
    write_files(&world);
    let mut namesrv = line(&world, "nohup sh bin/mqnamesrv -c conf/namesrv.properties");
    namesrv.env("JAVA_OPT", "-server -Xms4g -Xmx4g -XX:MetaspaceSize=128m");
    let namesrv = start(namesrv, "The Name Server boot success. serializeType=JSON");
    // The address of the name server is only in the system property.
    let mut broker = line(&world, "sh bin/mqbroker -c conf/broker.conf autoCreateTopicEnable=true");
    let property = format!("-Xmx1g -Drocketmq.namesrv.addr={}", world.namesrv());
    broker.env("JAVA_OPT_EXT", property).env_remove("NAMESRV_ADDR");
    let broker = start(broker, "The broker[broker-a, 127.0.0.1:");
    for (node, class) in [(&namesrv, "NamesrvStartup"), (&broker, "BrokerStartup")] {
        let ps =
            Command::new("ps").args(["-ww", "-o", "args=", "-p", &node.id().to_string()]).output();
        let shown_by_ps = text(&ps.unwrap().stdout);
        assert!(shown_by_ps.contains(class), "{shown_by_ps}");
    }

    // Like Apache's, the broker registers after it has printed its banner.
    until_ok(|| {
        let list = run(&world, &format!("sh bin/mqadmin clusterList -n {}", world.namesrv()));
        if text(&list.stdout).contains("broker-a") {
            Ok(())
        } else {
            Err([text(&list.stdout), text(&list.stderr)].concat())
        }
    });
    let sent = run(&world, "sh bin/tools.sh org.apache.rocketmq.example.quickstart.Producer");
    assert_eq!(sent.status.code(), Some(0), "{}", text(&sent.stderr));
    let sent = text(&sent.stdout);
    assert_eq!(sent.lines().count(), 1000);
    for name in ["namesrv", "broker"] {
        let log = run(&world, &format!("cat ~/logs/rocketmqlogs/{name}.log"));
        assert!(text(&log.stdout).contains("boot success"), "{name}: {}", text(&log.stderr));
    }
    assert!(
        sent.lines().all(|l| l.starts_with("SendResult [sendStatus=SEND_OK, msgId=")),
        "{sent}"
    );

    let consumer = "sh bin/tools.sh org.apache.rocketmq.example.quickstart.Consumer";
    let mut consumer = start(line(&world, consumer), "Consumer Started.");
    let mut stdout = BufReader::new(consumer.stdout.take().expect("a pipe"));
    let mut bodies = std::collections::HashSet::new();
    while bodies.len() < 1000 {
        let mut received = String::new();
        assert_ne!(stdout.read_line(&mut received).expect("a line"), 0, "{} came", bodies.len());
        // The format of Java's `MessageExt.toString` (client 4.9.7).
        let beginning = "ConsumeMessageThread_please_rename_unique_group_name_4_";
        assert!(received.starts_with(beginning), "{received}");
        let (_, body) = received.rsplit_once(", body=[").expect("a body");
        assert!(received.ends_with("], transactionId='null'}]] \n"), "{received}");
        for part in [
            "[MessageExt [brokerName=broker-a, queueId=",
            "Message{topic='TopicTest', flag=0, properties={MIN_OFFSET=0, MAX_OFFSET=250, CONSUME_START_TIME=",
            "TAGS=TagA}",
        ] {
            assert!(received.contains(part), "{part} in {received}");
        }
        let bytes = body.split(']').next().expect("an end").split(", ").map(|b| b.parse::<u8>());
        let body =
            String::from_utf8(bytes.collect::<Result<_, _>>().expect("bytes")).expect("text");
        assert!(body.starts_with("Hello RocketMQ "), "{body}");
        bodies.insert(body);
    }
    send_signal(&consumer, Signal::SIGTERM);
    assert_eq!(consumer.wait().expect("it ends").code(), Some(0));

    let pid = broker.id();
    let stopped = run(&world, "sh bin/mqshutdown broker");
    let printed =
        format!("The mqbroker({pid}) is running...\nSend shutdown request to mqbroker({pid}) OK\n");
    assert_eq!(text(&stopped.stdout), printed);
    let broker = broker.wait_with_output().expect("it ends");
    assert_eq!(broker.status.code(), Some(0));
    let printed = text(&broker.stderr);
    assert!(printed.contains("without effect: -Xmx1g\n"), "{printed}");
    assert!(printed.contains("`autoCreateTopicEnable=true` has no effect"), "{printed}");
    let pid = namesrv.id();
    let stopped = run(&world, "sh bin/mqshutdown namesrv");
    assert!(text(&stopped.stdout).contains(&format!("The mqnamesrv({pid}) is running...")));
    let namesrv = namesrv.wait_with_output().expect("it ends");
    let printed = text(&namesrv.stderr);
    let notice = "no JVM runs here; without effect: -server -Xms4g -Xmx4g -XX:MetaspaceSize=128m";
    assert_eq!(printed.matches(notice).count(), 1, "{printed}");
}

#[test]
fn scripts_take_what_apaches_take() {
    let world = world_with_shims();
    write_files(&world);
    let output = run(&world, "bin/mqbroker --namesrvAddr=ns.example.:9876 -p -c conf/broker.conf");
    assert_eq!(output.status.code(), Some(0), "{}", text(&output.stderr));
    let config = text(&output.stdout);
    let home = world.path().join("home").canonicalize().expect("a folder");
    for entry in
        ["namesrvAddr=ns.example.:9876".to_owned(), format!("rocketmqHome={}", home.display())]
    {
        assert!(config.lines().any(|line| line == entry), "{entry}: {config}");
    }
    for (command, code, expected) in [
        ("sh bin/mqbroker -c nowhere.conf", 3, "nowhere.conf"),
        ("sh bin/mqbroker -x", 2, "Unrecognized option: -x"),
        ("sh bin/mqshutdown broker", 3, "No mqbroker running."),
        ("sh bin/mqshutdown", 2, "mqshutdown broker | namesrv"),
        ("sh bin/tools.sh", 2, "the name of a class is missing"),
        ("sh bin/dledger/fast-try.sh", 2, "start | stop | status"),
        ("sh bin/controller/fast-try.sh stop", 3, "ControllerCluster"),
        ("sh bin/dledger/fast-try.sh stop", 3, "RaftCluster"),
        (
            "sh bin/tools.sh org.apache.rocketmq.example.quickstart.Comsumer",
            3,
            "did you mean org.apache.rocketmq.example.quickstart.Consumer?",
        ),
        (
            "sh bin/runserver.sh -Xmx1g org.apache.rocketmq.namesrv.NamesrvStartup -h",
            0,
            "-c,--configFile <arg>",
        ),
    ] {
        let output = run(&world, command);
        let all = text(&output.stdout) + &text(&output.stderr);
        assert_eq!(output.status.code(), Some(code), "{command}: {all}");
        assert!(all.contains(expected), "{command}: {all}");
    }
}

#[test]
fn a_link_with_the_name_of_a_script_does_the_same() {
    let world = World::without_cluster();
    let link = world.path().join("mqadmin");
    std::os::unix::fs::symlink(RMQ, &link).expect("a link");
    let output = Command::new(link).args(["help", "topicRoute"]).output().expect("it runs");
    assert!(
        text(&output.stdout).starts_with("usage: mqadmin topicRoute"),
        "{}",
        text(&output.stdout)
    );
}

#[test]
fn files_of_others_are_not_replaced_unasked() {
    let world = World::without_cluster();
    let dir = world.path().join("bin");
    std::fs::create_dir(&dir).expect("a folder");
    std::fs::write(dir.join("mqbroker"), "#!/bin/sh\njava\n").expect("a file");
    let refused = world.rmq(&["shims", "bin"]);
    assert_eq!(refused.status.code(), Some(2));
    let stderr = text(&refused.stderr);
    assert!(stderr.contains("Replace mqbroker in ") && stderr.contains("--yes"), "{stderr}");
    assert!(!dir.join("mqadmin").exists(), "nothing was made");
    assert_eq!(world.rmq(&["shims", "bin", "--yes"]).status.code(), Some(0));
    // Its own files are replaced without a question.
    assert_eq!(world.rmq(&["shims", "bin"]).status.code(), Some(0));
}

/// Compose files write the configuration of a broker before they start it.
#[test]
fn the_shell_of_the_image_writes_a_configuration_file() {
    let world = World::without_cluster();
    let script = r#"mkdir -p a/conf && sleep 0.01; echo old > a/conf/b.conf
        echo -e "brokerName=x\nbrokerId=0">a/conf/b.conf && echo "note = a > b" >> a/conf/b.conf; echo done"#;
    let output = world.command(&["sh", "-c", script]).current_dir(world.path()).output().unwrap();
    assert_eq!(output.stdout, b"done\n", "{output:?}");
    let written = std::fs::read_to_string(world.path().join("a/conf/b.conf")).unwrap();
    assert_eq!(written, "brokerName=x\nbrokerId=0\nnote = a > b\n");
}

#[test]
fn the_start_commands_of_rocketmq_5_open_the_ports_of_a_proxy() {
    let world = world_with_shims();
    write_files(&world);
    let namesrv = line(&world, "sh bin/mqnamesrv -c conf/namesrv.properties");
    let namesrv = start(namesrv, "boot success");
    let ports = free_ports::<4>();
    let write = |name: &str, [grpc, remoting]: [u16; 2], more: &str| {
        let text = format!(
            "{{\n// ports\n\"grpcServerPort\": {grpc}, \"remotingListenPort\": \"{remoting}\",\n\
             \"bindAddress\": \"127.0.0.1\"{more}}}"
        );
        std::fs::write(world.path().join("home").join(name), text).expect("a file");
    };
    write("conf/rmq-proxy.json", [ports[0], ports[1]], r#", "maxMessageSize": 5000"#);
    write("other.json", [ports[2], ports[3]], "");
    let banner = "rocketmq-proxy startup successfully";
    let broker = start(line(&world, "sh bin/mqbroker --enable-proxy -c conf/broker.conf"), banner);
    let proxy = start(line(&world, "sh bin/mqproxy -pm cluster -pc other.json"), banner);
    until_ok(|| world.tried("ready"));
    assert!(world.ok("broker config get maxMessageSize").contains("5000"));
    world.ok("topic create T");
    for port in [ports[1], ports[3]] {
        until_ok(|| world.tried(&format!("produce T through-{port} -n 127.0.0.1:{port}")));
    }
    let read = world.ok("consume T --from first --exit-at-end");
    assert!(
        [ports[1], ports[3]].iter().all(|port| read.contains(&format!("through-{port}"))),
        "{read}"
    );
    // The gRPC ports serve no other requests.
    for port in [ports[0], ports[2]] {
        assert_eq!(
            Peer::local(port).ask(&Request::of(RequestCode::GetBrokerConfig)).response_code(),
            ResponseCode::RequestCodeNotSupported
        );
    }
    assert!(text(&run(&world, "sh bin/mqshutdown proxy").stdout).contains(&proxy.id().to_string()));
    write("other.json", [ports[2], ports[3]], r#", "aclEnable": true"#);
    let refused = run(&world, "sh bin/mqproxy -pc other.json");
    assert!(text(&refused.stderr).contains("only in the configuration of a broker"), "{refused:?}");
    world.ok("shutdown all");
    for mut node in [proxy, broker, namesrv] {
        assert!(node.wait().expect("it ends").success());
    }
}

#[test]
fn the_shutdown_script_of_the_benchmark_stops_the_load_that_it_names() {
    let world = world_with_shims();
    world.ok("up");
    let class = "org.apache.rocketmq.example.benchmark.Consumer";
    world.ok("topic create Load");
    let load = format!("sh bin/benchmark/runclass.sh {class} -t Load -n {}", world.namesrv());
    let mut consumer = start(line(&world, &load), "Consumer Started");

    let other = run(&world, "sh bin/benchmark/shutdown.sh producer");
    assert_eq!(text(&other.stdout), "No benchmark producer running.\n");
    assert!(consumer.try_wait().unwrap().is_none());

    let stopped = run(&world, "sh bin/benchmark/shutdown.sh consumer");
    assert!(text(&stopped.stdout).contains(&format!("consumer({}) OK", consumer.id())));
    consumer.wait().unwrap();
    assert_eq!(run(&world, "sh bin/benchmark/shutdown.sh consumer").status.code(), Some(3));
}

#[test]
fn the_files_beside_the_scripts_start_their_servers_and_replace_none() {
    let world = World::without_cluster();
    let existing = world.path().join("home/conf/broker.conf");
    fs::create_dir_all(existing.parent().unwrap()).unwrap();
    fs::write(&existing, "brokerName=mine").unwrap();
    world.ok("shims home/bin");
    assert_eq!(fs::read_to_string(existing).unwrap(), "brokerName=mine");
    for (file, line) in [
        ("2m-2s-sync/broker-a.properties", "brokerRole=SYNC_MASTER"),
        ("2m-2s-async/broker-b-s.properties", "brokerRole=SLAVE"),
        ("2m-noslave/broker-b.properties", "brokerName=broker-b"),
        ("dledger/broker-n2.conf", "dLegerSelfId=n2"),
    ] {
        assert!(
            world.ok(&format!("broker -p --strict-config -c home/conf/{file}")).contains(line),
            "{file}"
        );
    }
}
