//! Fuzzes reading and changing `contexts.toml`: `cargo fuzz run contexts`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rmq_fuzz::contexts(bytes));
