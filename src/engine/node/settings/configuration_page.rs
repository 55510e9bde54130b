//! Generates `docs/configuration.md` from the tables of configuration keys.

use crate::proxy::keys::ProxyConfig;
use rmq_broker::config::keys::BrokerConfig;
use rmq_namesrv::config::keys::NamesrvConfig;
use rmq_util::config_keys::{Key, Unit, When};

const INTRODUCTION: &str = "\
# Configuration keys

Brokers and name servers read Apache's `.properties` files (`-c FILE`), proxies its `rmq-proxy.json`, and all single keys from \
`--set KEY=VALUE`. `rmq doctor config FILE` checks a file, and `rmq broker config set` changes a \
running broker. A key that is marked *live* takes effect at once, all others at the next start.

This page lists the keys that rmq uses. They have the names and defaults of Apache RocketMQ 4.9 \
unless the description says otherwise. [security.md](security.md#tls) has the keys that begin with `tls.`. The \
page is generated from the tables in the source (`just gen`).

All other keys of Apache 4.9.7 and 5.5.1 are known too. Most tune Apache's own code, and can stay in a \
file. A server refuses to start with a value that selects a [missing feature](switching.md#missing-features), \
and names the way out. `rmq doctor config` says for each key why it has no effect.
";

/// Keys whose default is computed on the machine, with a description of the default.
const COMPUTED: &[(&str, &str)] = &[
    ("brokerName", "the host name"),
    ("brokerIP1", "an address of the machine"),
    ("brokerIP2", "an address of the machine"),
    ("namesrvAddr", "`$NAMESRV_ADDR`"),
    ("rocketmqHome", "`$ROCKETMQ_HOME`"),
    ("storePathRootDir", "`~/store`"),
    ("kvConfigPath", "`~/namesrv/kvConfig.json`"),
    ("configStorePath", "`~/namesrv/namesrv.properties`"),
];

#[test]
fn the_page_is_fresh() {
    check_generated("docs/configuration.md", &text());
}

/// Compares a page of the repository with `expected`. With `RMQ_GENERATE=1`, writes the page first.
pub(super) fn check_generated(page: &str, expected: &str) {
    let repository = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
    let path = &repository.join(page);
    if std::env::var_os("RMQ_GENERATE").is_some() {
        std::fs::write(path, expected).expect("a writable file");
    }
    let found = std::fs::read_to_string(path).expect("a readable file");
    assert!(found == expected, "{page} is stale: run `just gen`");
}

fn text() -> String {
    let broker = BrokerConfig::default();
    let namesrv = NamesrvConfig::default();
    let proxy = ProxyConfig::default();
    let sections = [
        server("Broker", BrokerConfig::KEYS, &|key| broker.value_of(key)),
        server("Name server", NamesrvConfig::KEYS, &|key| namesrv.value_of(key)),
        server("Proxy", ProxyConfig::KEYS, &|key| proxy.value_of(key)),
    ];
    INTRODUCTION.to_owned() + &sections.concat()
}

fn server(title: &str, keys: &[Key], default: &dyn Fn(&str) -> Option<String>) -> String {
    // A key with a refused value gets a row, which says so.
    let used =
        keys.iter().filter(|key| key.when != When::Never || key.doc.contains("does not start"));
    let (of_rmq, of_apache): (Vec<&Key>, Vec<&Key>) =
        used.partition(|key| key.doc.contains("rmq only"));
    let table = |keys: Vec<&Key>| -> String {
        let rows: String = keys.into_iter().map(|key| row(key, default(key.name))).collect();
        format!("| key | default | live | meaning |\n|---|---|---|---|\n{rows}")
    };

    format!(
        "\n## {title}\n\n### Keys that only rmq has\n\n{}\n### Keys of Apache\n\n{}",
        table(of_rmq),
        table(of_apache)
    )
}

fn row(key: &Key, default: Option<String>) -> String {
    let unit = match key.unit {
        Unit::Milliseconds => " ms",
        Unit::Seconds => " s",
        Unit::Hours => " h",
        Unit::Bytes => " bytes",
        Unit::Percent => " %",
        Unit::None | Unit::Count | Unit::Port | Unit::Bits => "",
    };
    let computed = COMPUTED.iter().find(|(name, _)| *name == key.name);
    let default = match (computed, default) {
        (Some((_, description)), _) => (*description).to_owned(),
        (None, Some(value)) => format!("`{value}`{unit}"),
        (None, None) => "none".to_owned(),
    };
    let live = if key.when == When::Live { "yes" } else { "" };
    format!("| `{}` | {default} | {live} | {} |\n", key.name, key.doc.replace(" (rmq only)", ""))
}
