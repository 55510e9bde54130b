//! Fuzzes the readers of text files: `cargo fuzz run text_file`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rmq_fuzz::decoders::text_file(bytes));
