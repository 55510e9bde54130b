//! Lets the cluster change between the preview of a dialog and its confirmation. New messages and progress do
//! not alter the effect. After a change of what the preview names, the confirmation changes nothing.

use crate::outcomes::case::{Case, rmq};
use crate::outcomes::cluster::{RelayedCluster, Setup};
use crate::outcomes::console::{Console, all_between};
use crate::outcomes::findings::{Findings, THREADS, Verdict, in_parallel};
use crate::outcomes::{contents, effects};
use crate::support::requests::commit;
use crate::support::runs::sized;

/// The address of each preview, with the effect that it shows. The sample is at the beginning.
fn dialogs() -> Vec<Case> {
    let handled = "broker-{a,b} offset %DLQ%billing@TOOLS_CONSUMER 0";
    let purged = |case: Case| {
        case.removes("broker-{a,b} message Orders order-*")
            .may_change("broker-{a,b} {offset,loss}*")
    };
    let skipped = |case: Case| {
        case.sets("broker-{a,b} offset Orders@billing {0,1}", 3).may_change("broker-{a,b} loss*")
    };
    vec![
        purged(rmq("/topics/Orders?change=5&until=now")),
        rmq("/dead-letters/billing?change=3").sets(handled, 2),
        skipped(rmq("/groups/billing?change=1&topic=Orders")),
        rmq("/topics/Orders?change=1&queues=3")
            .sets("broker-{a,b} {topic,route} Orders *QueueNums", 3)
            .may_change("broker-{a,b} offset Orders@* 2"),
        purged(rmq("/topics/Orders?change=5")),
        rmq("/dead-letters/billing?change=2")
            .stores("broker-* message %RETRY%billing dead-{a,b}-{0,1}")
            .sets(handled, 2),
        rmq("/dead-letters/billing?change=3&text=dead-a")
            .sets("broker-a offset %DLQ%billing@TOOLS_CONSUMER 0", 2),
        skipped(rmq("/groups/billing?change=0&time=now&topic=Orders")),
        rmq("/groups/billing?change=2&to=audit&topic=Orders")
            .sets("broker-{a,b} offset Orders@audit {0,1}", 1),
        rmq("/groups/audit?change=5").removes("broker-{a,b} {group ,offset Orders@}audit *"),
        rmq("/groups/audit?change=8").may_change("broker-{a,b} group audit *"),
        rmq("/topics/Orders?change=0&body=typed").stores("broker-* message Orders typed"),
        rmq("/topics/Orders?change=2")
            .removes("broker-{a,b} {topic,route,message} Orders *")
            .may_change("broker-{a,b} *Orders*"),
        rmq("/topics/Orders?change=3&retention=1d")
            .sets("broker-{a,b} topic Orders *retention", "1d"),
        rmq("/brokers/broker-a?change=0&setting=fileReservedTime%3D101")
            .sets("broker-a config fileReservedTime", 101),
    ]
}

/// Each queue of `Orders` gets a message, `billing` consumes one, and gets another dead letter.
fn let_messages_arrive(cluster: &mut RelayedCluster) {
    for broker in ["broker-a", "broker-b"] {
        let letter = format!("dead-{}-late", &broker[7..]);
        let requests = [
            contents::message("Orders", 0, "late-0", ""),
            contents::message("Orders", 1, "late-1", ""),
            contents::message("%DLQ%billing", 0, &letter, "RETRY_TOPIC\u{1}Orders\u{2}"),
            commit("billing", ("Orders", 0), 2),
        ];
        cluster.ask(broker, requests);
    }
    for broker in ["broker-a", "broker-b"] {
        cluster.wait_for(&format!("{broker} message %DLQ%billing dead-{}-late", &broker[7..]));
    }
}

#[test]
fn every_confirmation_has_the_effect_of_its_preview() {
    let mut dialogs = dialogs();
    dialogs.truncate(sized(4, usize::MAX));
    let findings = Findings::default();
    in_parallel(THREADS, &dialogs, |case| {
        findings.check(case, "messages arrive", || check_effect(case))
    });
    findings.assert_none();
}

fn check_effect(case: &Case) -> Verdict {
    let mut cluster = RelayedCluster::start(&Setup::default());
    let console = Console::of(&cluster);
    let preview = console.get(&case.line);
    effects::check_scope(&[], &cluster.initial.clone(), &cluster.dump())?;

    let_messages_arrive(&mut cluster);
    cluster.initial = cluster.dump();
    let result = console.confirm(&preview);
    cluster.check_done(case, "").map_err(|wrong| format!("{wrong}; {}", result.dialog()))
}

#[test]
fn a_preview_that_no_longer_fits_changes_nothing() {
    let mut rows = vec![
        ("/topics/Orders?change=1&queues=3", "topic update Orders --queues 5"),
        ("/dead-letters/billing?change=2", "dlq discard billing --id #dead-a-0"),
        ("/topics/Solo?change=0&body=typed", "topic delete Solo"),
        ("/groups/billing?change=1&topic=Orders", "topic update Orders --queues 5"),
        ("/topics/Orders?change=3&retention=1d", "topic retention Orders 3d"),
        (
            "/brokers/broker-a?change=0&setting=fileReservedTime%3D101",
            "broker config set fileReservedTime=102 -b broker-a",
        ),
    ];
    rows.truncate(sized(2, usize::MAX));
    let findings = Findings::default();
    in_parallel(THREADS, &rows, |(address, other)| {
        findings.check_line(address, other, || {
            let mut cluster = RelayedCluster::start(&Setup::default());
            let console = Console::of(&cluster);
            let preview = console.get(address);
            assert!(cluster.run(other).is_success());
            cluster.initial = cluster.dump();

            let result = console.confirm(&preview);
            cluster.check_scope(&[])?;
            if result.status == 409 {
                Ok(())
            } else {
                Err(format!("no new preview: {}", result.dialog()))
            }
        });
    });
    findings.assert_none();
}

#[test]
fn a_change_is_made_once_and_can_be_undone_later() {
    let mut cluster = RelayedCluster::start(&Setup::default());
    let console = Console::of(&cluster);
    let preview = console.get("/groups/billing?change=1&topic=Orders");
    assert!(console.confirm(&preview).dialog().contains("Undo"));
    let offsets = |cluster: &mut RelayedCluster| {
        let dump = cluster.dump();
        String::from_iter(
            dump.matching("broker-* offset Orders@billing *").map(|(_, offset)| offset.as_str()),
        )
    };
    assert_eq!(offsets(&mut cluster), "3333");

    let changes = console.get("/access?tab=changes&wait=1").html;
    let undo = all_between(&changes, "href=\"/access?change=", "\"").next().expect("a button");
    let undone =
        console.confirm(&console.get(&format!("/access?change={}", undo.replace("&amp;", "&"))));
    assert_eq!(offsets(&mut cluster), "1111", "{}", undone.dialog());

    // The browser has lost the first response.
    assert!(console.confirm(&preview).dialog().contains("already confirmed"));
    assert_eq!(offsets(&mut cluster), "1111");
}

#[test]
fn previews_name_losses_and_limits() {
    let cluster = RelayedCluster::start(&Setup::default());
    let console = Console::of(&cluster);
    for (address, text) in [
        ("/topics/Orders?change=2", "billing loses 5 unread messages on broker-b"),
        ("/topics/Orders?change=3&retention=30d", "cannot be longer than fileReservedTime"),
        ("/topics/Orders?change=0&body=x&delay=400d", "delays a message by at most"),
        ("/brokers/broker-a?change=0&setting=fileReservedTime%3D-5", "must be"),
        (
            "/brokers/broker-a?change=0&setting=flushDiskType%3DASYNC_FLUSH",
            "takes effect after a restart",
        ),
    ] {
        let dialog = console.get(address).dialog();
        assert!(dialog.contains(text), "{address}: {dialog}");
    }
}
