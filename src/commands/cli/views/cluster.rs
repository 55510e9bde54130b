//! The tables of brokers, their settings, clients and search results.

use std::borrow::Borrow;

use crate::output::view::{Column, View};
use crate::values::or_dash;
use rmq_admin::view::{BrokerLoad, BrokerRow, ClientRow, Found, FoundKind, GroupPlace};
use rmq_node::settings::provenance::{Setting, Source};

impl View for BrokerRow {
    const SPARE: &'static [&'static str] =
        &["DISK", "PCWAIT(ms)", "OLDEST(h)", "VERSION", "CLUSTER"];

    fn columns() -> Vec<Column<Self>> {
        broker_columns()
    }

    fn name(&self) -> String {
        self.broker_name.to_string()
    }
}

/// The columns of a broker and its load, for a row that contains them.
pub fn broker_columns<R: Borrow<BrokerRow>>() -> Vec<Column<R>> {
    vec![
        Column::text("CLUSTER", |r: &R| r.borrow().cluster.to_string()),
        Column::text("BROKER", |r: &R| r.borrow().broker_name.to_string()),
        Column::number("ID", |r: &R| r.borrow().broker_id.to_string()),
        Column::text("ADDRESS", |r: &R| r.borrow().address.clone()),
        Column::text("VERSION", |r: &R| statistic(r.borrow(), |l| l.version.clone(), |v| v)),
        Column::number("IN/s", |r: &R| statistic(r.borrow(), |l| l.in_tps, |n| format!("{n:.2}"))),
        Column::number("OUT/s", |r: &R| {
            statistic(r.borrow(), |l| l.out_tps, |n| format!("{n:.2}"))
        }),
        Column::number("PCWAIT(ms)", |r: &R| integer(r.borrow(), |l| l.page_cache_lock_ms)),
        Column::number("OLDEST(h)", |r: &R| statistic(r.borrow(), hours, |n| format!("{n:.2}"))),
        Column::number("DISK", |r: &R| {
            statistic(r.borrow(), |l| l.disk_ratio, |n| format!("{n:.4}"))
        }),
        Column::number("LAG(bytes)", |r: &R| or_dash(r.borrow().behind_bytes)).wide(),
        Column::text("MEMBER", |r: &R| of_group(r.borrow(), |g| g.member.clone())).wide(),
        Column::number("TERM", |r: &R| of_group(r.borrow(), |g| g.term.to_string())).wide(),
        Column::number("SEND QUEUE", |r: &R| integer(r.borrow(), |l| l.send_queue_size)).wide(),
        Column::number("SEND WAIT(ms)", |r: &R| integer(r.borrow(), |l| l.send_queue_wait_ms))
            .wide(),
        Column::number("PULL QUEUE", |r: &R| integer(r.borrow(), |l| l.pull_queue_size)).wide(),
        Column::number("PULL WAIT(ms)", |r: &R| integer(r.borrow(), |l| l.pull_queue_wait_ms))
            .wide(),
        Column::number("IN YESTERDAY", |r: &R| integer(r.borrow(), |l| l.in_total_yesterday))
            .wide(),
        Column::number("OUT YESTERDAY", |r: &R| integer(r.borrow(), |l| l.out_total_yesterday))
            .wide(),
        Column::number("IN TODAY", |r: &R| integer(r.borrow(), |l| l.in_total_today)).wide(),
        Column::number("OUT TODAY", |r: &R| integer(r.borrow(), |l| l.out_total_today)).wide(),
        Column::number("DISK%", |r: &R| {
            statistic(r.borrow(), |l| l.disk_ratio, |n| format!("{:.0}%", n * 100.0))
        }),
        Column::text("ROLE", |r: &R| {
            if r.borrow().broker_id == 0 { "master" } else { "slave" }.to_owned()
        }),
    ]
}

fn statistic<T>(
    row: &BrokerRow,
    get: impl Fn(&BrokerLoad) -> Option<T>,
    show: impl Fn(T) -> String,
) -> String {
    row.load.as_ref().and_then(get).map_or_else(|| "-".to_owned(), show)
}

fn integer(row: &BrokerRow, get: impl Fn(&BrokerLoad) -> Option<i64>) -> String {
    statistic(row, get, |n| n.to_string())
}

fn of_group(row: &BrokerRow, show: impl Fn(&GroupPlace) -> String) -> String {
    or_dash(row.group.as_ref().map(show))
}

/// Returns the age of the oldest message in hours, or `None` if there are no messages.
fn hours(load: &BrokerLoad) -> Option<f64> {
    load.earliest_message_time.filter(|at| at.0 > 0).and(load.retention_hours)
}

impl View for Setting {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("KEY", |s: &Self| s.key.to_owned()),
            Column::text("VALUE", |s| or_dash(s.value.clone())),
            Column::text("SOURCE", |s| {
                let source = match s.source {
                    Source::Default => "default",
                    Source::File => "file",
                    Source::Option => "option",
                    Source::Environment => "environment",
                    Source::Computed => "computed",
                    Source::Store => "store",
                };
                source.to_owned()
            }),
            Column::text("ORIGIN", |s| or_dash(s.origin.clone())),
            Column::text("DESCRIPTION", |s: &Self| s.doc.to_owned()).wide(),
        ]
    }

    fn name(&self) -> String {
        self.key.to_owned()
    }
}

impl View for ClientRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("CLIENT", |r: &Self| r.client_id.to_string()),
            Column::text("KIND", |r| r.kind.to_owned()),
            Column::text("GROUP", |r| r.group.to_string()),
            Column::text("ADDRESS", |r| r.address.clone()),
            Column::text("LANGUAGE", |r| r.language.to_owned()),
            Column::text("VERSION", |r| r.version.clone()),
        ]
    }

    fn name(&self) -> String {
        self.client_id.to_string()
    }
}

impl View for Found {
    fn columns() -> Vec<Column<Self>> {
        name_columns()
    }

    fn name(&self) -> String {
        let name = match self.kind {
            FoundKind::Topic => self.topic.as_ref().map(ToString::to_string),
            FoundKind::Group => self.group.as_ref().map(ToString::to_string),
            FoundKind::Client => self.client.as_ref().map(ToString::to_string),
            FoundKind::Message => self.id.clone(),
        };
        name.unwrap_or_default()
    }
}

/// The columns that name a search result, for a row that contains it.
pub fn name_columns<R: Borrow<Found>>() -> Vec<Column<R>> {
    vec![
        Column::text("KIND", |r: &R| format!("{:?}", r.borrow().kind).to_lowercase()),
        Column::text("TOPIC", |r: &R| or_dash(r.borrow().topic.as_ref())),
        Column::text("GROUP", |r: &R| or_dash(r.borrow().group.as_ref())),
        Column::text("CLIENT", |r: &R| or_dash(r.borrow().client.as_ref())),
        Column::text("ID", |r: &R| or_dash(r.borrow().id.as_ref())),
    ]
}
