//! Checks that no command guesses an encoding: text is converted exactly, or refused with its line.

use std::fs::File;

use crate::common::files::{GBK_COMMENT, utf16, write_file};
use crate::common::messages::{stored, until_stored};
use crate::common::output::{code_and_text, text};
use crate::common::processes::run_with_input;
use crate::world::{World, assert_ends};

/// Options of `produce`, the start of the input, and a message with `?` in a field that is text.
const FORMATS: [(&str, &str, &str); 5] = [
    ("--input csv", "id,name\r\n", "1,?\r\n"),
    ("--input jsonl", "\n", "{\"body\":\"?\"}\n"),
    ("-f %g,%v", "\n", "?,body\n"),
    ("-f %v\\x01%k", "body\x01key\n", "body\x01?\n"),
    ("--input lines --encoding utf-8", "\n", "?\n"),
];

fn with_word(message: &str, word: &[u8]) -> Vec<u8> {
    let (before, after) = message.split_once('?').expect("a place for the word");
    [before.as_bytes(), word, after.as_bytes()].concat()
}

fn with_topic() -> World {
    let world = World::with_cluster();
    world.ok("topic create Words --queues 1");
    world
}

#[test]
fn a_table_is_read_only_in_the_named_encoding() {
    let world = with_topic();
    let mut expected = String::new();
    for (encoding, bytes, word) in [
        ("windows-1252", &b"Gr\xf6\xdfe"[..], "Größe"),
        ("gbk", b"\xb6\xa9\xb5\xa5", "订单"),
        ("big5", b"\xad\x71\xb3\xe6", "訂單"),
        ("shift_jis", b"\x83\x7c\x95\x5c", "ポ表"),
        ("euc-kr", b"\xc1\xd6\xb9\xae", "주문"),
    ] {
        write_file(&world, "saved.csv", with_word("id,name\n1,?\n", bytes));
        let produce = "produce Words --input csv --file saved.csv";
        assert_ends(&world.run(produce), 1, "line 2: the text is not UTF-8");
        world.ok(&format!("{produce} --encoding {encoding}"));
        expected += &format!("{{\"id\":\"1\",\"name\":\"{word}\"}}\n");
    }
    until_stored(&world, "Words", 5);
    assert_eq!(world.ok("consume Words --exit-at-end"), expected);
}

#[test]
fn a_file_is_refused_before_its_first_message() {
    let world = with_topic();
    for (options, start, message) in FORMATS {
        // The invalid line is beyond all buffers and samples.
        let valid = with_word(message, "订单".as_bytes()).repeat(20_000);
        let invalid = with_word(message, b"\xb6\xa9\xb5\xa5");
        write_file(&world, "input", [start.as_bytes(), &valid, &invalid].concat());

        let produce = format!("produce Words {options}");
        let mut redirected = world.command(&Vec::from_iter(produce.split(' ')));
        redirected.stdin(File::open(world.path().join("input")).unwrap());
        for output in [world.run(&format!("{produce} --file input")), redirected.output().unwrap()]
        {
            for part in ["no message was sent", "line 20002: ", "--encoding"] {
                assert_ends(&output, 1, part);
            }
        }
    }
    assert_eq!(stored(&world, "Words"), 0);
}

#[test]
fn a_pipe_ends_at_the_invalid_line() {
    let world = with_topic();
    for (options, start, message) in FORMATS {
        let valid = with_word(message, b"a");
        let invalid = with_word(message, b"Gr\xf6\xdfe");
        let input = [start.as_bytes(), &valid, &valid, &invalid, &valid].concat();
        let count = if start.contains('\x01') { 3 } else { 2 };

        for (mode, done) in [("", "stored"), (" --oneway", "sent")] {
            let before = stored(&world, "Words");
            let output = run_with_input(&world, &format!("produce Words {options}{mode}"), &input);
            let said = text(&output.stderr);
            assert!(!output.status.success(), "{said}");
            for part in [&format!("{count} messages were {done}"), "line 4: ", "--encoding"] {
                assert!(said.contains(part), "{said}");
            }
            until_stored(&world, "Words", before + count);
        }
    }
}

#[test]
fn bodies_keep_their_bytes_unless_an_encoding_is_named() {
    let world = with_topic();
    write_file(&world, "lines", b"A,\xb6\xa9\n");
    for options in ["--input lines", "-f %g,%v", "--tag whole"] {
        world.ok(&format!("produce Words --file lines {options}"));
        world.ok(&format!("produce Words --file lines --encoding gbk {options}"));
    }
    until_stored(&world, "Words", 6);
    let expected: [&[u8]; 6] = [
        b"A,\xb6\xa9\n",
        "A,订\n".as_bytes(),
        b"\xb6\xa9\n",
        "订\n".as_bytes(),
        b"A,\xb6\xa9\n\n",
        "A,订\n\n".as_bytes(),
    ];
    assert_eq!(world.run("consume Words --exit-at-end").stdout, expected.concat());
}

#[test]
fn a_byte_order_mark_applies_to_all_rows() {
    let world = with_topic();
    write_file(&world, "joined.csv", ["\u{feff}name\n订单\n".as_bytes(), b"\xb6\xa9\n"].concat());
    let output = world.run("produce Words --input csv --file joined.csv --encoding gbk");
    assert_ends(&output, 1, "line 3: the text is not UTF-8; save all lines in this encoding");
    assert_eq!(stored(&world, "Words"), 0);
}

#[test]
fn utf16_without_its_mark_is_not_misread_in_silence() {
    let world = with_topic();
    write_file(&world, "input", &utf16("a,b\n1,2\n")[2..]);
    let produce = "produce Words --file input";
    assert_ends(&world.run(&format!("{produce} --input csv")), 1, "--encoding utf-16le");
    world.ok(&format!("{produce} --input csv --encoding utf-16le"));
    until_stored(&world, "Words", 1);
    assert_eq!(world.ok("consume Words --exit-at-end"), "{\"a\":\"1\",\"b\":\"2\"}\n");

    // This file is read twice, and causes one warning.
    write_file(&world, "input", b"A,\0\xff\n");
    let (code, said) = code_and_text(&world, &format!("{produce} -f %g,%v"));
    assert_eq!((code, said.matches("--encoding utf-16le").count()), (0, 1), "{said}");
}

#[test]
fn saved_offsets_are_read_in_the_named_encoding() {
    let world = with_topic();
    world.ok("produce Words a --count 2");
    world.ok("consume Words --group billing --from first --count 2");
    let saved = world.ok("offset show billing -o csv");
    write_file(&world, "saved.csv", [GBK_COMMENT, b"\r\n", saved.as_bytes()].concat());
    let reset = "offset reset billing --from-file saved.csv --dry-run";
    assert_ends(&world.run(reset), 1, "line 1: the text is not UTF-8; name its encoding");
    world.ok(&format!("{reset} --encoding gbk"));
}

#[test]
fn settings_need_utf8_except_in_comments() {
    let world = with_topic();
    for (name, content, command) in [
        ("a.conf", "# ?\nbrokerName=?\n", "broker -c a.conf -p"),
        ("a.yaml", "# ?\nkv: {space: {key: ?}}\n", "apply -f a.yaml --dry-run"),
        (
            "a.proto",
            "/* ? */ syntax = 'proto2';\nmessage A { optional string b = 1 [default = '?']; }\n",
            "consume Words --exit-at-end --proto a.proto --type A",
        ),
    ] {
        let (comment, value) = content.split_at(content.find('\n').expect("two lines"));
        let comment = with_word(comment, b"\xb6\xa9\xc2\x85 Gr\xf6\xdfe");
        write_file(&world, name, [comment.clone(), with_word(value, b"a")].concat());
        world.ok(command);

        write_file(&world, name, [comment, with_word(value, b"\xb6\xa9\xb5\xa5")].concat());
        let said = world.tried(command).unwrap_err();
        for part in
            ["line 2: the text is not UTF-8", "iconv -f GBK -t UTF-8 ", &format!("{name}.utf8")]
        {
            assert!(said.contains(part), "{said}");
        }
    }

    // This value is 目录 in GBK, and also valid UTF-8.
    write_file(&world, "a.conf", [GBK_COMMENT, b"storePathRootDir=/\xc4\xbf\xc2\xbc\n"].concat());
    assert_ends(&world.run("broker -c a.conf -p"), 0, "the value is read as UTF-8");
}
