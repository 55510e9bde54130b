//! Fuzzes the reader of certificates and keys: `cargo fuzz run pem`.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| rmq_fuzz::decoders::pem(bytes));
