//! Gives randomly changed protocol bytes and files to the decoders. No decoder may panic, hang, or
//! allocate much memory only because a length field is large.
//!
//! `RMQ_HOSTILE=1000000` tries a million inputs instead of 8,000. A run prints its seed, and
//! `RMQ_HOSTILE_SEED=<seed>` repeats the run. The test runs in its own process with at most 2 GiB
//! of address space, so that a huge allocation fails.
#![allow(clippy::print_stdout, reason = "a run prints its seed")]

use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::resource::{Resource, setrlimit};
use rand::{RngExt, SeedableRng, rngs::StdRng};

use super::decoders;
use crate::support::captured_frames::{data, exchanges, frame};
use crate::support::random_input::mutate;
use crate::support::runs::Run;

type Taker = fn(&[u8]);

/// Valid bytes, where they come from, and the decoder for them.
struct Seed {
    place: String,
    bytes: Vec<u8>,
    take: Taker,
}

fn seeds() -> Vec<Seed> {
    let mut seeds = Vec::new();
    let mut add = |place: &str, bytes: Vec<u8>, take: Taker| {
        seeds.push(Seed { place: place.to_owned(), bytes, take });
    };
    for exchange in exchanges() {
        for bytes in [Some(exchange.request), exchange.response].into_iter().flatten() {
            let body = frame(&bytes).body().to_vec();
            match body.first() {
                Some(b'{' | b'[') => add(&exchange.place, body, decoders::json),
                Some(_) => {
                    add(&exchange.place, body.clone(), decoders::batch);
                    add(&exchange.place, body, decoders::records);
                }
                None => {}
            }
            add(&exchange.place, bytes, decoders::frame);
        }
    }
    add("records.bin", std::fs::read(data("messages/records.bin")).unwrap(), decoders::records);
    for folder in ["by_apache", "config/clean", "config/made"] {
        for path in files(&data(folder)) {
            add(&path.display().to_string(), std::fs::read(&path).unwrap(), decoders::json);
        }
    }
    let properties = "KEYS\u{1}a b\u{2}TAGS\u{1}TagA\u{2}UNIQ_KEY\u{1}FD00\u{2}WAIT\u{1}true\u{2}";
    add("properties", properties.into(), decoders::properties);
    let file = "# rocketmq\nbrokerName = broker-a\r\n! x\nkey\\ a : b\\\n  c\\u00e4\nempty\n";
    add(".properties", file.into(), decoders::properties_file);
    add("text", "\u{feff}a=订单\r\n\r\nb=c\r".into(), decoders::text_file);
    add("format", "%g\\t%k=%v\\n\0a\tb=c\n".into(), decoders::formatted_input);
    let pem = |kind| format!("-----BEGIN {kind}-----\r\nMAMCAQE=\r\n-----END {kind}-----\r\n");
    add("pem", (pem("CERTIFICATE") + &pem("PRIVATE KEY")).into(), decoders::pem);
    add("time", "2026/12/26 2:00:00.5 UTC+08:00".into(), decoders::times);
    let zlib = rmq_protocol::message::compression::deflate(&[7; 5000]);
    let expression =
        "a > 5.5 AND (b IN ('x', 'y''s') OR NOT c BETWEEN -1 AND 0xFL) AND d IS NOT NULL";
    add("sql", expression.into(), decoders::expression);
    let accounts = "globalWhiteRemoteAddresses:\n- 10.0.{1-3,7}.*\n- 2001:db8::1\naccounts:\n- accessKey: RocketMQ\n  \
                    secretKey: '12345678'\n  whiteRemoteAddress: 192.168.0.*\n  admin: false\n  defaultTopicPerm: DENY\n  \
                    defaultGroupPerm: SUB\n  topicPerms:\n  - topicA=DENY\n  - topicB=PUB|SUB\n  groupPerms:\n  - \
                    groupA=DENY\n";
    add("plain_acl.yml", accounts.into(), decoders::accounts);
    add("zlib", [&[0], &zlib[..]].concat(), decoders::compressed);
    let zstd = [2, 0x28, 0xb5, 0x2f, 0xfd, 0x04, 0x08, 0x41, 0, 0, 0x68, 0x65, 0x6c, 0x6c, 0x6f];
    add("zstd", zstd.into(), decoders::compressed);
    add("lz4", vec![1, 4, 0x22, 0x4d, 0x18, 0x64, 0x40, 0xa7, 0, 0, 0, 0], decoders::compressed);
    seeds
}

fn files(folder: &Path) -> Vec<PathBuf> {
    let mut paths: Vec<PathBuf> =
        std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths
}

/// Environment variable of the process with limited address space.
const LIMITED: &str = "RMQ_HOSTILE_LIMITED";

#[test]
fn mutated_bytes_are_errors_at_worst() {
    if std::env::var_os(LIMITED).is_some() {
        return take_mutated_bytes();
    }
    let test = "wire::hostile::mutated::mutated_bytes_are_errors_at_worst";
    let mut command = Command::new(std::env::current_exe().unwrap());
    let run = command.args(["--exact", test, "--nocapture"]).env(LIMITED, "1").output().unwrap();
    let text = String::from_utf8_lossy(&[run.stdout, run.stderr].concat()).into_owned();
    println!("{text}");
    assert!(run.status.success() && text.contains("1 passed"));
}

fn take_mutated_bytes() {
    let short = Run { length: 3_000, seed: 0 };
    let Run { length: wanted, seed } =
        Run::from_variables("RMQ_HOSTILE", "RMQ_HOSTILE_SEED", short);
    setrlimit(Resource::RLIMIT_AS, 2 << 30, 2 << 30).unwrap();
    let seeds = seeds();
    for seed in &seeds {
        (seed.take)(&seed.bytes);
    }
    let mut random = StdRng::seed_from_u64(seed);
    for number in 0..wanted {
        let Seed { place, bytes, take } = &seeds[random.random_range(0..seeds.len())];
        let mut bytes = bytes.clone();
        mutate(&mut bytes, &mut random, |random| &seeds[random.random_range(0..seeds.len())].bytes);
        if let Err(panic) = std::panic::catch_unwind(|| take(&bytes)) {
            println!(
                "input {number} of RMQ_HOSTILE_SEED={seed}, {place}: {}",
                bytes.escape_ascii()
            );
            std::panic::resume_unwind(panic);
        }
    }
}
