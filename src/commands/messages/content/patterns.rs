//! Gives the regular expressions of jaq the classes and the groups of those of jq.
//!
//! The classes of jaq, such as `\w`, know only ASCII. Its matches leave out the groups that have not taken
//! part, so each group gets a name by which it can be found.

use jaq_json::Val;

/// Passes all regular expressions through [`prepared`].
pub(super) const DEFINITIONS: &str = r#"
    def _flags($f): "" + $f | . / "x" | join("");
    def _pattern($r; $f): ("" + $f | . / "" | map(select(. == ("i", "m", "s", "x", "p"))
        | if . == "p" then "(?ms)" else "(?\(.))" end) | join("")) + $r | _prepared;
    def _with_groups($names): . as $found | [.[0], (range($names | length) as $at
        | first(($found[1:][] | select(.name == "g\($at)")), {offset: -1, length: 0, string: null})
        + {name: $names[$at]})];
    def _m($r; $f): _pattern($r; $f) as [$pattern, $names]
        | matches($pattern; _flags($f)) | map(_with_groups($names));
    def _s($r; $f): split_(_pattern($r; $f)[0]; _flags($f));
    def _sm($r; $f): _pattern($r; $f) as [$pattern, $names]
        | split_matches($pattern; _flags($f)) | map(if . >= [] then _with_groups($names) end);
    def matches(r; f): _m(r; f); def split_(r; f): _s(r; f); def split_matches(r; f): _sm(r; f);
"#;

/// Returns an array of the pattern for jaq, and the names of its groups. An invalid pattern stays as it is,
/// and jaq then reports it.
pub(super) fn prepared(pattern: Val) -> Val {
    let mut names = Vec::new();
    let numbered = spelled_out(&pattern).map(|text| with_numbered_groups(&text, &mut names).into());
    Val::from_iter([numbered.unwrap_or(pattern), Val::from_iter(names)])
}

/// Replaces classes such as `\p{Han}` and `\w` by their characters.
fn spelled_out(pattern: &Val) -> Option<String> {
    let Val::TStr(pattern) = pattern else { return None };
    Some(regex_syntax::parse(str::from_utf8(pattern).ok()?).ok()?.to_string())
}

/// Names the groups of a spelled-out pattern `g0`, `g1` and so on, and adds their former names to `names`.
fn with_numbered_groups(pattern: &str, names: &mut Vec<Val>) -> String {
    let mut result = String::new();
    let mut rest = pattern.chars();
    while let Some(character) = rest.next() {
        result.push(character);
        if character == '\\' {
            result.extend(rest.next());
        }
        if character != '(' {
            continue;
        }

        let named = rest.as_str().strip_prefix("?P<").and_then(|after| after.split_once('>'));
        let name = match named {
            Some((name, after)) => {
                rest = after.chars();
                name.to_owned().into()
            }
            None if rest.as_str().starts_with('?') => continue,
            None => Val::Null,
        };
        result.push_str(&format!("?P<g{}>", names.len()));
        names.push(name);
    }
    result
}
