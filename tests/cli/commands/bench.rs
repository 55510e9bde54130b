//! Checks that the statistics of `rmq bench` and of the benchmark scripts match the messages in the
//! cluster.

use std::io::{BufRead, BufReader};
use std::process::Output;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use rmq_client::bench::load::{Limit, Load};
use rmq_client::bench::measure::{self, Live};
use serde_json::Value;

use crate::common::output::text;
use crate::common::processes::words;
use crate::support::node_process::NodeProcess;
use crate::world::{World, assert_ends};

fn json_of(output: &Output) -> Value {
    let stderr = text(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{stderr}");
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {stderr}"))
}

/// Returns the number of messages in all queues of `topic`, as the brokers report it.
fn reported_messages(world: &World, topic: &str) -> i64 {
    let rows = json_of(&world.rmq(&["topic", "status", topic, "-o", "json"]));
    let number = |row: &Value, key: &str| row[key].as_i64().unwrap_or_else(|| panic!("{row}"));
    rows.as_array()
        .expect("rows")
        .iter()
        .map(|row| number(row, "maxOffset") - number(row, "minOffset"))
        .sum()
}

fn percentiles_rise(statistics: &Value) {
    let names = ["minUs", "p50Us", "p90Us", "p99Us", "p999Us", "p9999Us", "maxUs"];
    let values: Vec<f64> =
        names.iter().map(|name| statistics[name].as_f64().expect("a number")).collect();
    assert!(values.is_sorted() && values[0] > 0.0, "{statistics}");
}

#[test]
fn what_is_measured_is_what_was_stored() {
    let world = World::with_cluster();
    let produce = |more: &[&str]| {
        let line = ["bench", "produce", "Load", "--warm-up", "0s", "-o", "json"];
        world.rmq(&[&line[..], more].concat())
    };
    let single = json_of(&produce(&["--count", "300", "--window", "4", "--connections", "2"]));
    assert_eq!(single["messages"], 300);
    percentiles_rise(&single["latency"]);
    assert_eq!(reported_messages(&world, "Load"), 300);
    let batches = json_of(&produce(&["--count", "20", "--batch", "16", "--window", "2"]));
    assert_eq!(batches["messages"], 320);
    assert_eq!(reported_messages(&world, "Load"), 620);
    let transactions = json_of(&produce(&["--count", "30", "--transaction", "--window", "2"]));
    assert_eq!(
        (&transactions["messages"], reported_messages(&world, "Load")),
        (&Value::from(30), 650)
    );

    let consume = ["bench", "consume", "Load", "--warm-up", "0s", "--count", "650", "-o", "json"];
    let read = json_of(&world.rmq(&consume));
    assert_eq!(read["messages"], 650);
    let group = json_of(&world.rmq(&[&consume[..], &["--group", "bench-group"]].concat()));
    assert_eq!(
        (&group["messages"], &group["settings"]["group"]),
        (&Value::from(650), &Value::from("bench-group"))
    );
}

#[test]
fn a_rate_is_held_and_messages_are_followed_end_to_end() {
    let world = World::with_cluster();
    let line =
        ["bench", "latency", "--rate", "400", "--count", "200", "--warm-up", "0s", "-o", "json"];
    let first = world.rmq(&line);
    let report = json_of(&first);
    assert_eq!(report["messages"], 200);
    // 200 messages at 400 a second take almost half a second: only the first one is sent at once.
    assert!(report["seconds"].as_f64().expect("seconds") >= 0.49, "{report}");
    percentiles_rise(&report["latency"]);
    percentiles_rise(&report["endToEnd"]);

    let file = world.path().join("first.json");
    std::fs::write(&file, &first.stdout).expect("a file");
    let file = file.display().to_string();
    let again = json_of(&world.rmq(&[&line[..], &["--compare", &file]].concat()));
    let rows = again["compared"].as_array().expect("rows");
    let row = rows.iter().find(|row| row["figure"] == "messages").expect("a row");
    assert_eq!(
        (&row["before"], &row["now"], &row["changePercent"]),
        (&200.0.into(), &200.0.into(), &0.0.into())
    );
    let other = world.rmq(&["bench", "produce", "--compare", &file]);
    assert_eq!(other.status.code(), Some(1));
    assert!(
        text(&other.stderr).contains("is a result of `rmq bench latency`"),
        "{}",
        text(&other.stderr)
    );
}

#[test]
fn the_benchmark_scripts_print_what_apaches_print() {
    let world = World::with_cluster();
    let script = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let output = world.rmq(&[&["--as"], &words[..]].concat());
        assert_eq!(output.status.code(), Some(0), "{line}: {}", text(&output.stderr));
        text(&output.stdout)
    };
    let address = world.namesrv();
    let printed =
        script(&format!("producer.sh -t Scripted -w 4 -s 64 -k true -l 2 -q 250 -n {address}"));
    let mut lines = printed.lines();
    assert_eq!(
        lines.next(),
        Some(
            "topic: Scripted threadCount: 4 messageSize: 64 keyEnable: true propertySize: 0 tagCount: 2 traceEnable: false aclEnable: false messageQuantity: 250"
        )
    );
    assert_eq!(lines.next(), Some("delayEnable: false delayLevel: 1"));
    assert_eq!(lines.next(), Some("asyncEnable: false"));
    assert!(printed.contains("\n[Complete] Send Total: 250 "), "{printed}");
    assert_eq!(reported_messages(&world, "Scripted"), 250);
    for script_name in ["producer.sh", "batchproducer.sh", "tproducer.sh", "consumer.sh"] {
        assert!(script(&format!("{script_name} -h")).starts_with("usage: "), "{script_name}");
    }
}

/// Returns the first line of statistics that a script prints.
fn first_statistics(script: &mut NodeProcess) -> String {
    let mut lines = BufReader::new(script.0.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
    lines.find(|line| line.starts_with("Current Time")).expect("a line of statistics")
}

fn statistic(line: &str, label: &str) -> f64 {
    let (_, rest) = line.split_once(label).expect(line);
    rest.split_whitespace().next().expect(line).parse().expect(line)
}

/// The scripts run at the same time, because each prints its first statistics after ten seconds.
#[test]
fn the_scripts_count_no_pause_and_every_failed_message() {
    let world = World::with_users();
    world.ok("topic create Load");
    world.ok("acl set shop --secret shop-secret --allow Topic:Load=Pub");
    world.ok("topic create Chats --type lite");
    let start = |line: &str| NodeProcess::spawn(&mut world.command(&words(line)));
    let mut pausing = start("--as tproducer.sh -t Load -w 1 -i 3600000");
    let mut failing = start("--as batchproducer.sh -t Chats -w 1 -b 5");
    let signing = start("--as batchproducer.sh -t Load -w 1 -b 2 -a true -c shop -e shop-secret");
    world.ok("consume Load --count 3 --within 90s");
    drop(signing);
    let line = first_statistics(&mut pausing);
    assert!(statistic(&line, "AVG RT(ms):") < 3_600_000.0, "{line}");
    let line = first_statistics(&mut failing);
    let failed = statistic(&line, "Send Failed:");
    assert!(failed > 0.0 && statistic(&line, "Send Message Failed:") == failed * 5.0, "{line}");
}

#[tokio::test]
async fn response_times_below_a_millisecond_add_up() {
    let limit = Limit { time: None, requests: Some(100) };
    let load = Load { window: 1, rate: None, warm_up: Duration::ZERO, limit };
    let live = Arc::new(Live::default());
    let request = |_, _| async {
        let began = std::time::Instant::now();
        while began.elapsed() < Duration::from_micros(500) {}
        Ok(1)
    };
    let measured = measure::run(load, &live, request, std::future::pending()).await;
    let total_ms = (measured.latencies.mean() * 100).as_millis() as u64;
    assert!(live.took_ms.load(Ordering::Relaxed).abs_diff(total_ms) <= 1 + total_ms / 100);
}

#[test]
fn a_latency_that_lacks_messages_is_a_partial_result() {
    let world = World::with_cluster();
    world.ok("mqadmin updateTopic -c DefaultCluster -t Half -w 2 -r 1");
    let output = world.run("bench latency Half --warm-up 0s --count 10");
    assert_ends(&output, 4, "5 messages did not arrive");
}
