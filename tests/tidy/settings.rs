//! Checks the tables of configuration keys. If the code reads the field of a key, the table must
//! say that the key takes effect. Otherwise, the table must say that the key has no effect.

use std::collections::HashSet;

use crate::sources::{Source, check_all, name_len, root};

/// Files with a table of configuration keys. The second text names a crate whose code is ignored
/// for this table, because its own configuration has fields with the same names. The text is empty
/// if there is no such crate.
const KEY_TABLES: &[(&str, &str)] = &[
    ("src/engine/broker/config/keys.rs", "src/engine/namesrv/"),
    ("src/engine/namesrv/config/keys.rs", "src/engine/broker/"),
    ("src/engine/remoting/tls/settings.rs", ""),
];

#[test]
fn configuration_keys_take_effect_as_their_table_says() {
    let has_rows = |path| {
        std::fs::read_to_string(root().join(path))
            .is_ok_and(|t| t.lines().any(|l| is_row(l.trim())))
    };
    assert!(KEY_TABLES.iter().all(|(path, _)| has_rows(path)), "a table of keys has moved");
    check_all(wrong_effects);
}

/// Finds wrong rows in the tables. A row is wrong if it says that the key takes effect but no code
/// reads its field, or if it says `Never` but code reads the field.
pub fn wrong_effects(sources: &[Source]) -> Vec<String> {
    let mut violations = Vec::new();
    for (path, other) in KEY_TABLES {
        let readers = sources.iter().filter(|s| s.is_product() && s.crate_folder() != *other);
        let read = read_fields(readers.flat_map(|source| source.code().map(|(_, code)| code)));
        let Some(table) = sources.iter().find(|source| source.path == *path) else { continue };
        let rows = table.text.lines().enumerate().filter(|(_, line)| is_row(line.trim()));
        for (at, row) in rows {
            let field = row.trim().split([' ', ':']).nth(1).unwrap_or_default();
            if read.contains(field) == row.contains(", Never, \"") {
                violations.push(table.at(at + 1, format!("`{field}` has a wrong effect")));
            }
        }
    }
    violations
}

fn is_row(line: &str) -> bool {
    line.starts_with('"') && line.ends_with("\";")
}

/// Returns the names of all fields that `code` reads. Does not count assignments.
fn read_fields<'c>(code: impl Iterator<Item = &'c str>) -> HashSet<&'c str> {
    let after_dots = code.flat_map(|line| line.split('.').skip(1));
    let split = after_dots.map(|text| text.split_at(name_len(text)));
    split.filter(|(_, rest)| !rest.starts_with(" = ")).map(|(name, _)| name).collect()
}
