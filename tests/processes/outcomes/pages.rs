//! Opens the pages of the console while a master is absent. Each figure is that of the whole cluster, or is marked.

use std::collections::BTreeMap;

use crate::outcomes::cluster::{Outage, RelayedCluster, Setup};
use crate::outcomes::console::{Console, all_between, without_tags};
use crate::outcomes::findings::{Findings, THREADS, in_parallel};
use crate::support::runs::sized;

const PAGES: [&str; 8] = [
    "/",
    "/topics",
    "/topics/Orders",
    "/groups",
    "/groups/billing",
    "/dead-letters",
    "/dead-letters/billing",
    "/waiting",
];

/// The figures that do not depend on the time.
const COUNTS: [&str; 7] = [
    "Stored messages",
    "Queues",
    "Largest lag",
    "Lag",
    "Dead letters",
    "Pending",
    "With a delivery time",
];

/// The figures in the tiles, tabs and badges of a page, and in the first cell of each column of its list.
fn figures(console: &Console, path: &str) -> BTreeMap<String, String> {
    let html = console
        .get(&format!("{path}?wait=1&find={}", if path == "/topics" { "Orders" } else { "" }))
        .html;
    let mut figures = BTreeMap::new();
    for tile in all_between(&html, "<div class=\"figure\">", "</strong>") {
        let (label, value) = tile.split_once("<strong").unwrap();
        let label = without_tags(label);
        if COUNTS.contains(&label.as_str()) {
            figures.insert(format!("tile {label}"), without_tags(value));
        }
    }
    for number in all_between(&html, ">Queues <small>", "</small>") {
        figures.insert("tab Queues".to_owned(), without_tags(number));
    }
    for badge in all_between(&html, "<span class=\"badge ", "</span>")
        .filter(|badge| badge.ends_with(" pending"))
    {
        figures.insert("badge".to_owned(), without_tags(badge));
    }
    // The rows of a group's page are about single queues.
    for label in COUNTS.iter().filter(|_| path.matches('/').count() == 1) {
        let start = format!("data-label=\"{label}\">");
        let cell = all_between(&html, &start, "</td>").next().map(without_tags);
        figures.extend(cell.map(|cell| (format!("cell {label}"), cell)));
    }
    figures
}

#[test]
fn every_figure_is_whole_or_marked() {
    let findings = Findings::default();
    let outages =
        sized(vec![Outage::Killed], vec![Outage::Killed, Outage::Stopped, Outage::Frozen]);
    in_parallel(THREADS, &outages, |outage| {
        let mut cluster = RelayedCluster::start(&Setup::default());
        let console = Console::of(&cluster);
        let whole = PAGES.map(|path| figures(&console, path));
        for (path, figures) in PAGES.iter().zip(&whole) {
            let is_plain = |text: &String| !text.contains(['≥', '–']);
            assert!(!figures.is_empty() && figures.values().all(is_plain), "{path}: {figures:?}");
        }

        cluster.take_down("broker-b", *outage);
        // A new console has no results from before.
        let console = Console::of(&cluster);
        in_parallel(PAGES.len(), &Vec::from_iter(PAGES.iter().zip(&whole)), |(path, whole)| {
            for (name, shown) in figures(&console, path) {
                findings.check_line(path, format!("{outage:?}"), || match whole.get(&name) {
                    Some(truth) if *truth != shown && !shown.contains(['≥', '–']) => {
                        Err(format!("{name} is {shown} instead of {truth}"))
                    }
                    _ => Ok(()),
                });
            }
        });

        findings.check_line("a download", format!("{outage:?}"), || {
            let status = console.get("/topics/Orders?source=messages&as=csv").status;
            if status == 502 { Ok(()) } else { Err(format!("status {status}")) }
        });
    });
    findings.assert_none();
}

#[test]
fn a_download_has_all_matches_and_a_page_counts_them() {
    let mut cluster = RelayedCluster::start(&Setup::default());
    assert!(cluster.run("produce Solo found-%i --count 60").is_success());
    cluster.wait_for("broker-a message Solo found-60");
    let console = Console::of(&cluster);

    assert_eq!(
        console
            .get("/topics/Solo?body=found&source=messages&as=csv")
            .html
            .matches("found-")
            .count(),
        60
    );
    for (query, text) in [
        ("body=found", "Matches: ≥ 25"),
        ("body=found&total=1", "Matches: 60"),
        ("body=found-6", "Matches: 2"),
    ] {
        let page = without_tags(&console.get(&format!("/topics/Solo?wait=1&{query}")).html);
        assert!(page.contains(text), "{query}: {page}");
    }
}
