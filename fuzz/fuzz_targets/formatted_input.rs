//! Fuzzes the formats of `rmq produce -f` and their input: `cargo fuzz run formatted_input`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rmq_fuzz::decoders::formatted_input(bytes));
