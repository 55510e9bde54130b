//! Checks the system properties and environment variables that Apache's programs read.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::Output;

use jiff::tz::{TimeZone, offset};
use jiff::{SignedDuration, Timestamp};

use crate::common::output::text;
use crate::world::{World, assert_ends};

fn run_with(world: &World, variables: &[(&str, &str)], words: &[&str]) -> Output {
    world.command(words).envs(variables.iter().copied()).output().unwrap()
}

#[test]
fn a_reset_by_local_time_goes_where_java_puts_it_or_is_refused() {
    let world = World::with_cluster();
    world.ok("produce Orders x --queue 0");
    let hour_ago = Timestamp::now() - SignedDuration::from_hours(1);
    let in_china = hour_ago.to_zoned_datetime(TimeZone::fixed(offset(8)));
    let time = in_china.strftime("%Y-%m-%d#%H:%M:%S:000").to_string();
    let reset = |variables: &[(&str, &str)], time: &str| {
        world.ok("offset reset billing Orders --to last --new --yes");
        let words = ["mqadmin", "resetOffsetByTime", "-g", "billing", "-t", "Orders", "-s", time];
        let output = run_with(&world, variables, &words);
        let unread = world.ok("consume Orders --group billing --pull --no-commit --exit-at-end");
        (output, !unread.is_empty())
    };

    let ambiguous = [("TZ", "GMT+8")];
    let (refused, has_moved) = reset(&ambiguous, &time);
    assert_ends(&refused, 2, &format!("-s '{time} +08:00'"));
    assert!(!has_moved);
    for time in [format!("{time} +08:00"), hour_ago.as_millisecond().to_string()] {
        let (output, has_moved) = reset(&ambiguous, &time);
        assert_ends(&output, 0, "means UTC+08:00 to Java, but UTC-08:00 to the system");
        assert!(has_moved, "{time}");
    }
    for variables in [
        [("TZ", "GMT+8"), ("JAVA_OPT", "-Duser.timezone=GMT+8")],
        [("TZ", "UTC"), ("JAVA_TOOL_OPTIONS", "-Duser.timezone=Asia/Shanghai")],
    ] {
        let (output, has_moved) = reset(&variables, &time);
        assert_eq!((text(&output.stderr).as_str(), has_moved), ("", true), "{variables:?}");
    }

    // Other commands keep the reading of the system.
    let words = ["consume", "Orders", "--from", "2020-01-01 00:00", "--exit-at-end"];
    let output = run_with(&world, &ambiguous, &words);
    assert_ends(&output, 0, "2020-01-01 00:00:00.000 -08:00");
    assert_ends(&output, 0, "to Java");
}

#[test]
fn mqadmin_asks_the_address_server_of_its_properties() {
    let world = World::with_name_server();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let domain = listener.local_addr().unwrap();
    let options =
        format!("-Drocketmq.namesrv.domain={domain} -Drocketmq.namesrv.domain.subgroup=p");
    let namesrv = world.namesrv();
    let server = std::thread::spawn(move || {
        let (mut stream, _) = listener.accept().unwrap();
        let lines = BufReader::new(&stream).lines().map(Result::unwrap);
        let request = Vec::from_iter(lines.take_while(|line| !line.is_empty()));
        write!(stream, "HTTP/1.1 200 OK\r\n\r\n{namesrv}").unwrap();
        request
    });

    let mut command = world.command(&["mqadmin", "topicList"]);
    assert_ends(
        &command.env("JAVA_OPT", options).env_remove("NAMESRV_ADDR").output().unwrap(),
        0,
        "",
    );
    assert_eq!(server.join().unwrap()[0], "GET /rocketmq/p HTTP/1.1");
}

#[test]
fn each_setting_of_a_broker_is_honoured_or_reported() {
    let world = World::without_cluster();
    let options = "-Xmx1g -Drocketmq.namesrv.domain=names.example -Dfile.encoding=UTF-8 \
        -Drocketmq.acl.plain.file=/conf/own.yml -Drocketmq.broker.multiPathSplitter=, \
        -Drocketmq.broker.diskSpaceWarningLevelRatio=95 -Duser.timezone=Asia/Beijing";
    let variables = [("JAVA_OPT_EXT", options), ("ROCKETMQ_ZONE", "north")];
    let output = run_with(&world, &variables, &["--as", "mqbroker", "-p"]);

    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("rmqAddressServerDomain=names.example"), "{printed}");
    for report in [
        "without effect: -Xmx1g -Dfile.encoding=UTF-8\n",
        "-Drocketmq.acl.plain.file has no effect: rmq reads the accounts in",
        "write a ratio such as 0.85",
        "Asia/Beijing has no effect",
        "ROCKETMQ_ZONE has no effect",
    ] {
        assert_ends(&output, 0, report);
    }
    assert!(!text(&output.stderr).contains("multiPathSplitter"));

    let native = run_with(&world, &variables, &["broker", "-p"]);
    assert_ends(&native, 0, "use --set rmqAddressServerDomain=VALUE");
}
