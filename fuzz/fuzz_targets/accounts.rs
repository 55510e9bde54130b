//! Fuzzes the reader of `plain_acl.yml`: `cargo fuzz run accounts`.
#![no_main]

// rmq catches a panic of the YAML library, at which the hook of the fuzzer would abort. Other panics
// still end the run.
libfuzzer_sys::fuzz_target!(init: drop(std::panic::take_hook()), |bytes: &[u8]| {
    rmq_fuzz::decoders::accounts(bytes)
});
