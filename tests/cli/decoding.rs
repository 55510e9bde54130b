//! Checks `--decode`, `--decode-with` and the decoders that a context remembers.

use std::io::{Read, Write};

use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use nix::pty::openpty;

use crate::common::files::{read_file, write_file};
use crate::common::messages::until_stored;
use crate::common::output::{jsonl_rows, text};
use crate::common::processes::{run_with_input, words};
use crate::world::{World, assert_ends};

const ORDER: &str = r#"{"id":7,"email":"a@b"}"#;

/// A world whose topic `Orders` has [`ORDER`] in gzip. Also returns those bytes.
fn with_packed_order() -> (World, Vec<u8>) {
    let world = World::with_cluster();
    world.ok("topic create Orders Copy --queues 1");
    let mut encoder = GzEncoder::new(Vec::new(), flate2::Compression::best());
    encoder.write_all(ORDER.as_bytes()).unwrap();
    let packed = encoder.finish().unwrap();
    assert_ends(&run_with_input(&world, "produce Orders --file - --key k", &packed), 0, "");
    until_stored(&world, "Orders", 1);
    (world, packed)
}

/// The commands of a world have `NAMESRV_ADDR`, with which no context applies.
fn in_context(line: &str) -> String {
    format!("{line} --context default")
}

/// What `line` prints when its standard output is a terminal.
fn on_screen(world: &World, line: &str) -> Vec<u8> {
    let terminal = openpty(None, None).unwrap();
    let status = world
        .command(&words(&in_context(line)))
        .env("COLUMNS", "200")
        .stdout(terminal.slave)
        .status();
    assert!(status.unwrap().success(), "{line}");
    let mut screen = Vec::new();
    // The read ends with an error, because the other side is closed.
    drop(std::fs::File::from(terminal.master).read_to_end(&mut screen));
    screen
}

#[test]
fn a_remembered_decoder_reaches_only_terminals_and_expressions() {
    let (world, packed) = with_packed_order();
    world.ok(&in_context("context remember Orders --decode gzip"));
    for line in [
        "consume Orders --exit-at-end",
        "message list Orders",
        "message browse Orders",
        "message get k",
    ] {
        assert!(text(&on_screen(&world, line)).contains("a@b"), "{line}");
    }
    for line in [
        "consume Orders --exit-at-end -o jsonl",
        "message list Orders -o json",
        "consume Orders --exit-at-end --raw",
    ] {
        assert!(!text(&on_screen(&world, line)).contains("a@b"), "{line}");
    }

    let selected = &in_context("consume Orders --exit-at-end --where .body.id==7");
    assert_eq!(world.ok(&format!("{selected} --select .body.email")), "a@b\n");
    assert_eq!(world.run(selected).stdout, [&packed[..], b"\n"].concat());
    world.ok(&in_context("replay Orders --to Copy --where .body.id==7"));
    assert_eq!(world.run("consume Copy --count 1 --raw").stdout, packed);

    world.ok("up");
    assert_ends(&world.run("context show default"), 0, "Orders are decoded with gzip");
    world.ok(&in_context("context forget Orders"));
    assert_eq!(world.ok(selected), "");
}

#[test]
fn an_edited_body_is_packed_again_or_refused() {
    let (world, _) = with_packed_order();
    let edit = r#"replay Orders --to Copy --edit .body.email="x""#;
    assert_ends(&world.run(edit), 2, "the body is not text");
    world.ok(&in_context("context remember Orders --decode gzip"));
    assert_ends(&world.run(&in_context(edit)), 2, "the body is not text");
    write_file(&world, "decode", "while read -r line; do echo '{\"email\":1}'; done");
    let program = format!("sh {}", world.path().join("decode").display());
    assert_ends(
        &world.rmq(&[&words(edit)[..], &["--decode-with", &program]].concat()),
        2,
        "cannot encode",
    );

    world.ok(&format!("{edit} --decode gzip"));
    let mut plain = String::new();
    GzDecoder::new(&world.run("consume Copy --count 1 --raw").stdout[..])
        .read_to_string(&mut plain)
        .unwrap();
    assert_eq!(plain, r#"{"id":7,"email":"x"}"#);
    assert_eq!(jsonl_rows(&world, "consume Copy --exit-at-end").len(), 1);
}

#[test]
fn a_program_is_started_once_and_gets_bodies_only_as_base64() {
    let world = World::with_cluster();
    world.ok("topic create Orders --queues 1");
    world.ok("produce Orders $(id)-%i --count 3");
    until_stored(&world, "Orders", 3);
    let consume = |script: &str| {
        write_file(&world, "my decoder", script);
        let program = format!("sh '{}'", world.path().join("my decoder").display());
        world.rmq(&["consume", "Orders", "--exit-at-end", "--decode-with", &program])
    };

    let starts = world.path().join("starts");
    let script =
        format!("echo x >>{}; while read -r line; do echo \"<$line>\"; done", starts.display());
    assert_eq!(text(&consume(&script).stdout), "<JChpZCktMQ==>\n<JChpZCktMg==>\n<JChpZCktMw==>\n");
    assert_eq!(read_file(&world, "starts"), b"x\n");

    assert_ends(&consume("while read -r line; do echo; done"), 4, "cannot decode it");
    assert_ends(&consume("read -r line; echo first"), 4, "has ended");
    assert_ends(&world.run("consume Orders --decode-with no-such-program"), 2, "cannot be started");
    assert_ends(
        &world.run("consume Orders --exit-at-end --decode zstd"),
        4,
        "not a valid Zstd stream",
    );
}
