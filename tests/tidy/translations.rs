//! Checks that the manual has its Chinese pages, and that they have the commands of the English ones.

use std::collections::BTreeSet;

use crate::manual::code;
use crate::sources::{Source, check_all};

/// The parts of the manual from this one on need no translation.
const UNTRANSLATED: &str = "| look up |";

#[test]
fn a_chinese_page_has_the_commands_of_its_english_page() {
    check_all(differences);
}

#[test]
fn a_missing_page_or_another_option_is_noticed() {
    let pages = |chinese: &str| {
        [
            Source::new("docs/README.md", "| [A](a.md), [B](b.md) |\n| look up |\n[C](c.md)"),
            Source::new("docs/a.md", "```sh\nrmq up --topic T    # start\n```"),
            Source::new("docs/a.zh-CN.md", chinese),
            Source::new("docs/b.md", ""),
            Source::new("docs/c.md", ""),
        ]
    };
    assert_eq!(differences(&pages("`rmq up --topic T`")).len(), 1);
    assert_eq!(differences(&pages("`rmq up`")).len(), 3);
}

/// The code that runs `rmq` or has an option, without comments.
fn commands(page: &Source) -> BTreeSet<&str> {
    let lines =
        code(page).into_iter().filter_map(|(_, line)| line.split(" #").next()).map(str::trim);
    lines
        .filter(|line| !line.starts_with('#') && (line.contains("rmq ") || line.contains("--")))
        .collect()
}

fn differences(sources: &[Source]) -> Vec<String> {
    let find = |path: String| sources.iter().find(|source| source.path == path);
    let index = find("docs/README.md".to_owned()).unwrap().text.split_once(UNTRANSLATED).unwrap().0;
    let names = index
        .split("](")
        .skip(1)
        .filter_map(|rest| Some(rest.split_once(".md)")?.0))
        .filter(|name| !name.contains('.'));
    let mut violations = Vec::new();
    for name in names {
        let (Some(english), Some(chinese)) =
            (find(format!("docs/{name}.md")), find(format!("docs/{name}.zh-CN.md")))
        else {
            violations.push(format!("docs/{name}.md has no translation"));
            continue;
        };
        for (page, other) in [(english, chinese), (chinese, english)] {
            violations.extend(
                commands(other)
                    .difference(&commands(page))
                    .map(|command| format!("{} lacks `{command}`", page.path)),
            );
        }
    }
    violations
}
