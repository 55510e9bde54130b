//! Damages the settings files of a broker. The broker must read the backup of a damaged file. If
//! the backup is damaged too, the error must name the file.

use std::path::Path;

use crate::broker::support::tables_of;
use rmq_broker::config::keys::BrokerConfig;
use rmq_broker::state::catalog::Topics;
use rmq_broker::state::catalog::groups::Groups;
use rmq_broker::state::catalog::offsets::Offsets;
use rmq_broker::state::catalog::wake::Wake;

/// Opens a settings file and returns the error as text.
type Open = fn(&BrokerConfig) -> Result<(), String>;

const FILES: [(&str, Open); 3] = [
    ("topics.json", |config| {
        text(Topics::open(&tables_of(config), config, Wake::default()).map(drop))
    }),
    ("subscriptionGroup.json", |config| text(Groups::open(&tables_of(config)).map(drop))),
    ("consumerOffset.json", |config| text(Offsets::open(&tables_of(config), config).map(drop))),
];

fn text(result: std::io::Result<()>) -> Result<(), String> {
    result.map_err(|error| error.to_string())
}

/// Returns four copies of `good` with different damage at `at`.
fn damaged(good: &[u8], at: usize) -> [Vec<u8>; 4] {
    let with = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = good.to_vec();
        change(&mut bytes);
        bytes
    };
    [
        with(&|bytes| bytes.truncate(at)),
        with(&|bytes| bytes[at] ^= 0x80),
        with(&|bytes| bytes[at] ^= 1),
        with(&|bytes| bytes[at..].fill(0)),
    ]
}

#[test]
fn the_previous_version_stands_in_for_a_damaged_file() {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/engine/wire/config/clean");
    for (name, open) in FILES {
        let root = tempfile::tempdir().unwrap();
        let properties =
            format!("brokerName=broker-a\nstorePathRootDir={}\n", root.path().display());
        let config = crate::broker::support::config(&properties);
        let path = config.config_file(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        let backup = path.with_file_name(format!("{name}.bak"));
        let good = std::fs::read(golden.join(name)).unwrap();
        for at in (0..good.len()).step_by(1 + good.len() / 60) {
            for bytes in damaged(&good, at) {
                std::fs::write(&path, &bytes).unwrap();
                std::fs::write(&backup, &good).unwrap();
                open(&config).unwrap_or_else(|error| panic!("{name} at {at}: {error}"));
                // Without an intact backup, the error names the file. Some damaged files are still
                // valid.
                std::fs::write(&backup, &bytes).unwrap();
                if let Err(error) = open(&config) {
                    assert!(error.contains(path.to_str().unwrap()), "{name} at {at}: {error}");
                }
            }
        }
    }
}
