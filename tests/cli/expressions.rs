//! Checks the jq expressions of `--where` and `--select`: unknown keys, assignments and size limits.

use crate::support::waiting::until;
use crate::world::{World, assert_ends};

const NO_SUCH_KEY: &str = "reads the key `amount`, which no message has";

#[test]
fn an_unknown_key_or_an_assignment_is_refused() {
    let world = World::with_cluster();
    world.ok("group create billing");
    world.ok("topic create %DLQ%billing --queues 1");
    world.ok(r#"produce %DLQ%billing {"amount":5}"#);
    world.ok(r#"produce %DLQ%billing {"amount":1000}"#);
    let pending = || world.ok("dlq export billing --pending --select .body.amount");
    until("both letters are stored", || pending() == "5\n1000\n");
    for line in [
        "dlq discard billing --yes",
        "dlq resend billing --yes",
        "consume %DLQ%billing --exit-at-end --group audit",
        "consume %DLQ%billing --count 1 --group audit --no-commit --reply x",
        "consume %DLQ%billing --exit-at-end --group audit --no-commit",
        "consume %DLQ%billing --exit-at-end",
        "dlq list billing",
        "dlq export billing",
        "message list %DLQ%billing",
        "message browse %DLQ%billing",
    ] {
        assert_ends(&world.run(&format!("{line} --where .amount<100")), 2, NO_SUCH_KEY);
        assert_ends(&world.run(&format!("{line} --where .body.amount=5")), 2, "write `==`");
    }
    assert_ends(&world.run("dlq list billing --select .amount"), 2, "write .body.amount");
    assert_ends(&world.run("dlq discard billing --where .tags"), 2, "did you mean .tag?");
    assert_eq!(pending(), "5\n1000\n");
    let condition = ".body.amount < 100 and .body.missing == null";
    assert_ends(&world.rmq(&["dlq", "discard", "billing", "--yes", "--where", condition]), 0, "");
    assert_eq!(pending(), "1000\n");
}

#[test]
fn only_keys_of_the_message_itself_are_checked() {
    let world = World::without_cluster();
    let is_reported = |code| {
        let output = world.rmq(&["message", "list", "Orders", "--where", code]);
        let is_reported = String::from_utf8_lossy(&output.stderr).contains("which no message has");
        assert_ends(&output, if is_reported { 2 } else { 5 }, "");
        is_reported
    };
    for code in [
        r#".tag == "a" and (.["amount"] | tonumber) < 1"#,
        r#"."金额"? // 0"#,
        "select(.tag) | .amount.cents",
        "select(.amount < 1)",
        ". as $m | .body | $m.amount",
        ". as {$amount} | $amount",
        ".body as $b | .amount",
        ".body |= fromjson | .amount",
        ".keys[.amount]",
        "if .tag then [-.amount] else 1 end",
        "try {amount} catch 1",
        r#""\(.amount)""#,
        r#"has("amount") | not"#,
        r#"getpath(["amount", "cents"])"#,
        "any(.items[]; . > 1)",
        "IN(.amount; 1, 2)",
        "reduce .items[] as $n (0; . + $n)",
        "def cost: .amount; def small: cost < 1; small",
        "def small($n): $n < 1; small(.amount)",
    ] {
        assert!(is_reported(code), "{code}");
    }
    for code in [
        ".body.amount, .properties.amount, .bodyHex, .reconsumeTimes",
        r#".body | select(.amount) | has("amount")"#,
        "any(.body.items[]; .amount > 1)",
        "with_entries(select(.value))",
        ".amount = .body.amount | .amount",
        ".body |= .amount",
        ". + .body | .amount",
        "{amount: 1} | .amount",
        ". as $m | .body as $m | $m.amount",
        "def small: .amount < 1; .body | small",
        "def select(f): .body | f; select(.amount)",
        "try error(.body) catch .amount",
        ".. | .amount?",
        r#".tag == ".amount" # .amount"#,
    ] {
        assert!(!is_reported(code), "{code}");
    }
}

#[test]
fn expressions_run_up_to_their_limits() {
    let world = World::with_cluster();
    world.ok("produce Orders x");
    let run = |option: &str, code: &str| {
        world.rmq(&["consume", "Orders", "--count", "1", &format!("{option}={code}")])
    };
    let nested = |open: &str, inner: &str, close: &str, levels| {
        [open.repeat(levels), inner.to_owned(), close.repeat(levels)].concat()
    };
    for (code, limit) in [
        (nested("(", "1", ")", 30_000), "1024 opening brackets"),
        (nested("\"\\(", "1", ")\"", 1024), "100 levels"),
        (nested("[", "1", "]", 101), "100 levels"),
        (nested("-", "1", "", 30_000), "100 levels"),
        (nested("try ", "1", "", 2000), "100 levels"),
        (nested(".|", ".", "", 1024), "2048 names"),
        (format!("\"{}\"", "\\n".repeat(30_000)), "2048 names"),
    ] {
        assert_ends(&run("--where", &code), 2, limit);
        assert_ends(&run("--select", &code), 2, limit);
    }
    for operand in ["1,", "1+", ".|"] {
        let chain = |operands| operand.repeat(operands) + "1";
        assert_ends(&run("--where", &chain(1023)), 0, "");
        assert_ends(&run("--where", &nested("select(", &chain(870), ")", 100)), 0, "");
    }
}

#[test]
fn an_expression_that_needs_too_much_ends_the_command_and_consumes_nothing() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders x");
    let consume =
        ["consume", "Orders", "--group", "billing", "--from", "first", "--pull", "--count", "1"];
    let mut cases = vec![
        ("def depth: 1 + depth; depth", "calls itself too often"),
        (r#"try ("x" * 100000000000) catch 1"#, "more than 200 MiB"),
        ("{a: .body} | .a *= 100000000000", "more than 200 MiB"),
    ];
    // Only Linux tells the memory of a process.
    if cfg!(not(feature = "portable")) {
        cases.push(("reduce range(99) as $i (.body; . + .)", "more than 200 MiB"));
    }
    for (code, limit) in cases {
        for option in ["--where", "--select"] {
            assert_ends(&world.rmq(&[&consume[..], &[option, code]].concat()), 1, limit);
        }
    }
    assert_eq!(world.ok(&consume.join(" ")), "x\n");
}
