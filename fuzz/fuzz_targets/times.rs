//! Fuzzes the parser of times and durations: `cargo fuzz run times`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rmq_fuzz::decoders::times(bytes));
