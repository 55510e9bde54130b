//! Includes the decoders of `tests/engine/wire/hostile/decoders.rs`, which the fuzz targets call.

#[path = "../tests/engine/wire/hostile/decoders.rs"]
pub mod decoders;
#[path = "../tests/engine/wire/table.rs"]
pub mod table;

use rmq_cli::contexts::{Context, Contexts};

/// A file of contexts that can be read can be changed, and then has the changed content. Tests cannot
/// share this function, because the environment names the file.
pub fn contexts(bytes: &[u8]) {
    let folder = tempfile::tempdir().unwrap();
    // SAFETY: the fuzzer calls its target on one thread.
    unsafe { std::env::set_var("RMQ_CONFIG_DIR", folder.path()) };
    std::fs::write(folder.path().join("contexts.toml"), bytes).unwrap();
    let Ok(mut expected) = Contexts::load() else { return };
    let new = || Context { namesrv: "localhost:9876".to_owned(), ..Context::default() };
    expected.set_current("new", new());
    Contexts::change(|contexts| Ok(contexts.set_current("new", new()))).unwrap();
    assert_eq!(format!("{:?}", Contexts::load().unwrap()), format!("{expected:?}"));
}
