//! `rmq context list`: list the named clusters.

use std::collections::BTreeMap;

use serde::Serialize;

use rmq_cli::command::{Command, JsonForm};
use rmq_cli::contexts::{Context, Contexts};
use rmq_cli::error::{CommandResult, Kind};
use rmq_cli::invocation::Cli;
use rmq_cli::output::view::{Column, View};
use rmq_cli::values::or_dash;

/// List all contexts
///
/// Commands use the current context unless -n, --context or NAMESRV_ADDR selects another cluster.
/// `export RMQ_CONTEXT=NAME` replaces the current context in one terminal.
#[derive(Debug, clap::Args)]
pub struct ContextList {}

impl Command for ContextList {
    const EXAMPLES: &'static [&'static str] = &["rmq context list", "rmq context list -o json"];
    const EXITS: &'static [Kind] = &[Kind::Failed];
    const JSON: &'static [JsonForm] = &[JsonForm::rows::<ContextRow>("")];

    fn run(self, cli: &Cli) -> CommandResult {
        let contexts = Contexts::load()?;
        if contexts.contexts.is_empty() {
            cli.out.note("No contexts; `rmq up` and `rmq context add` create one");
        }
        let rows: Vec<ContextRow> = contexts
            .contexts
            .keys()
            .filter_map(|name| ContextRow::named(&contexts, name))
            .collect();
        cli.out.list(&rows)
    }
}

/// A context, without its secret.
#[derive(Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ContextRow {
    /// Name of the context.
    name: String,
    /// Whether this is the current context.
    current: bool,
    /// Addresses of the name servers.
    namesrv: String,
    /// Access key that signs requests.
    access_key: Option<String>,
    /// Whether commands that cannot be undone ask for the name of the context.
    protected: bool,
    /// Whether commands refuse to change, send and commit.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    read_only: bool,
    /// The number of masters that commands expect.
    #[serde(skip_serializing_if = "Option::is_none")]
    expect_masters: Option<u16>,
    /// Address of the SOCKS5 proxy.
    #[serde(skip_serializing_if = "Option::is_none")]
    socks: Option<String>,
    /// The decoder that is remembered for each topic.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    topics: BTreeMap<String, String>,
}

impl ContextRow {
    pub(super) fn named(contexts: &Contexts, name: &str) -> Option<Self> {
        let context = contexts.contexts.get(name)?;
        let socks = match context.socks_proxy() {
            Ok(proxy) => proxy.map(|proxy| proxy.to_string()),
            Err(_) => Some("invalid".to_owned()),
        };
        let Context { namesrv, access_key, protected, read_only, expect_masters, .. } =
            context.clone();
        let current = contexts.selected_name().as_deref() == Some(name);
        let expect_masters = expect_masters.map(u16::from);
        Some(Self {
            name: name.to_owned(),
            current,
            namesrv,
            access_key,
            protected,
            read_only,
            expect_masters,
            socks,
            topics: context
                .topics
                .iter()
                .map(|(topic, form)| (topic.clone(), form.to_string()))
                .collect(),
        })
    }
}

fn mark(is_set: bool) -> String {
    if is_set { "yes" } else { "-" }.to_owned()
}

impl View for ContextRow {
    fn columns() -> Vec<Column<Self>> {
        vec![
            Column::text("NAME", |r: &Self| r.name.clone()),
            Column::text("CURRENT", |r| mark(r.current)),
            Column::text("NAMESRV", |r| r.namesrv.clone()),
            Column::text("ACCOUNT", |r| or_dash(r.access_key.as_ref())),
            Column::text("PROTECTED", |r| {
                if r.read_only { "read-only".to_owned() } else { mark(r.protected) }
            }),
            Column::number("MASTERS", |r: &Self| or_dash(r.expect_masters)).wide(),
            Column::text("SOCKS", |r: &Self| or_dash(r.socks.as_ref())).wide(),
        ]
    }

    fn name(&self) -> String {
        self.name.clone()
    }
}
