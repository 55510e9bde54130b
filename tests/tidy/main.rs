//! Checks rules for the source code, so that reviewers do not have to check them. The rules concern
//! imports, sizes, `unsafe`, output, comments, references to documents, and generated files.
//!
//! Every rule is a function that returns the violations. [`each_rule_can_fail`] tests each rule
//! with files that violate it.

mod code;
mod documents;
mod generated;
mod imports;
#[path = "../support/isolation.rs"]
mod isolation;
mod manual;
mod settings;
mod sizes;
mod sources;
mod translations;

use code::{
    allowed_lints, exposed_to_the_user, first_line, machine_paths, printing, uncollected_gaps,
    unfinished, unsafe_code,
};
use documents::citations;
use imports::circles;
use manual::{command_lines, keys, links};
use settings::wrong_effects;
use sizes::{MAX_FILE_LINES, MAX_FUNCTION_LINES, file_size, function_size};
use sources::{Rule, RuleForAll, Source};

/// Tests every rule with a file that violates it and one that does not.
#[test]
fn each_rule_can_fail() {
    let long_file = "fn f() {}\n".repeat(MAX_FILE_LINES + 1);
    let long_function = format!("fn f() {{\n{}}}\n", "    g();\n".repeat(MAX_FUNCTION_LINES));
    let machine_path = format!("see `{}work/x`", "/");
    let cases: &[(Rule, &str, &str, &str)] = &[
        (file_size, "src/x.rs", &long_file, "fn f() {}"),
        (function_size, "src/x.rs", &long_function, "fn f() {\n}\n"),
        (unsafe_code, "src/x.rs", "let x = unsafe { y };", "#![deny(unsafe_code)] // unsafe"),
        (printing, "src/x.rs", "eprintln!(\"x\");", "// println!"),
        (uncollected_gaps, "src/commands/x.rs", "Admin::with_config(config)", "cli.admin()"),
        (exposed_to_the_user, "src/engine/store/lib.rs", "mod x;", "mod isolation;"),
        (unfinished, "src/x.rs", "todo!()", "// todo!()"),
        (first_line, "src/x.rs", "use x;", "//! X.\n"),
        (allowed_lints, "src/x.rs", "#[allow(dead_code)]", "#[allow(dead_code, reason = \"x\")]"),
        (machine_paths, "x.md", &machine_path, "a/work/b and ~/work/c"),
    ];
    for (rule, path, bad, good) in cases {
        assert!(!rule(&Source::new(path, bad)).is_empty(), "passes: {bad}");
        assert_eq!(rule(&Source::new(path, good)), Vec::<String>::new(), "fails: {good}");
    }
}

/// Tests every rule for the whole repository with files that violate it, and others that do not.
#[test]
fn each_rule_for_several_files_can_fail() {
    type Files<'f> = &'f [(&'f str, &'f str)];
    let cases: &[(RuleForAll, Files, Files)] = &[
        (
            circles,
            &[("src/a.rs", "use crate::b::{self, B};"), ("src/b.rs", "fn f() { super::a::g() }")],
            &[("src/a.rs", "use crate::b::B;"), ("src/b.rs", "// crate::a::g()")],
        ),
        // A module and its own folder may use each other, but not through a file elsewhere.
        (
            circles,
            &[
                ("src/x/mod.rs", "mod a;\nfn f() { a::g() }"),
                ("src/x/a.rs", "use crate::y::Y;"),
                ("src/y.rs", "use crate::x::{\n    z::Z,\n    X,\n};"),
            ],
            &[("src/x/mod.rs", "mod a;\nfn f() { a::g() }"), ("src/x/a.rs", "use super::X;")],
        ),
        (
            wrong_effects,
            &[("src/engine/namesrv/config/keys.rs", "\"a\" unread: T = 1, None, Start, \"\";")],
            &[
                ("src/engine/namesrv/config/keys.rs", "\"a\" used: T = 1, None, Live, \"\";"),
                ("src/engine/namesrv/x.rs", "f(config.used)"),
            ],
        ),
        (
            wrong_effects,
            &[
                ("src/engine/namesrv/config/keys.rs", "\"a\" used: T = 1, None, Never, \"\";"),
                ("src/engine/namesrv/x.rs", "f(config.used)"),
            ],
            &[
                ("src/engine/namesrv/config/keys.rs", "\"a\" unused: T = 1, None, Never, \"\";"),
                ("src/engine/namesrv/x.rs", "config.unused = 1;"),
            ],
        ),
        (citations, &[("x.rs", "// `x.md`")], &[("x.rs", "// `x.md`"), ("docs/x.md", "")]),
        (
            citations,
            &[("x.rs", "//! (`x.md`\n//! 1.1, 1.2)"), ("docs/x.md", "# 1.1 One\n")],
            &[("x.rs", "//! (`x.md`\n//! 1.1, 1.2)"), ("docs/x.md", "# 1.1 One\n## 1.2 Two\n")],
        ),
    ];
    let sources = |files: Files| -> Vec<Source> {
        files.iter().map(|(path, text)| Source::new(path, text)).collect()
    };
    for (rule, bad, good) in cases {
        assert!(!rule(&sources(bad)).is_empty(), "passes: {bad:?}");
        assert_eq!(rule(&sources(good)), Vec::<String>::new(), "fails: {good:?}");
    }
}

/// Tests the rules for documents with a page that violates them and one that does not.
#[test]
fn each_rule_for_documents_can_fail() {
    let cases: &[(RuleForAll, &str, &str)] = &[
        (command_lines, "`rmq group frob`", "`rmq -n a:1 group create GROUP --update`"),
        (command_lines, "```\nx | A=b rmq produce T --frob\n```", "`rmq produce T 'a --frob'`"),
        (command_lines, "`rmq mqadmin topicFrob`", "`rmq mqadmin topicList -c`"),
        (keys, "`--set brokerIp1=a`", "`--set brokerIP1=a`"),
        (keys, "`ownKey=1`", "`ownKey`"),
        (keys, "`brokers.otherKey`", "`brokers.ownKey`"),
        (keys, "`tls.server.frob`", "`tls.server.mode`"),
        (keys, "`RMQ_FROB=1 x`", "`RMQ_OWN=1 x`"),
        (links, "# ACL 2.0\n[a](#acl)", "# ACL 2.0\n[a](x.md#acl-20)"),
        (links, "[a](src/x.rs)", "[a](../src/x.rs)"),
        (links, "`y.rs`", "`x.rs`"),
    ];
    let sources =
        |page| [Source::new("docs/x.md", page), Source::new("src/x.rs", "ownKey RMQ_OWN")];
    for (rule, bad, good) in cases {
        assert!(!rule(&sources(*bad)).is_empty(), "passes: {bad}");
        assert_eq!(rule(&sources(*good)), Vec::<String>::new(), "fails: {good}");
    }
}
