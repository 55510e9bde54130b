//! Limits the jq expressions that browsers can run in the console's process.
//!
//! jq can read the environment, loop for ever, and fill the memory. The accepted part of the language
//! only reads and compares: it builds no values and has no variables, so that its work is limited by the
//! size of the message.

use rmq_cli::error::{CommandError, CommandResult};

/// Most characters of an expression.
const LONGEST: usize = 400;
/// Limits for the tokens and the brackets of an expression. Each can take a level of the stack.
const MAX_TOKENS: usize = 48;
const DEEPEST: usize = 10;
/// Accepted keywords and functions.
const WORDS: &str = "and or not true false null length type select any all has contains startswith \
                     endswith test tostring tonumber ascii_downcase ascii_upcase abs floor min max";

/// Checks that `code` uses only the accepted part of jq.
pub fn check(code: &str) -> CommandResult {
    let Some(part) = rejected_part(code) else { return Ok(()) };
    Err(CommandError::usage(format!("the console does not accept `{part}` in this jq expression"))
        .hint(format!(
            "it accepts short expressions: paths with one `[]`, comparisons, `|` and these words: {WORDS}; the command \
             line accepts all of jq"
        )))
}

/// Returns the first part of `code` that is not accepted.
fn rejected_part(code: &str) -> Option<&str> {
    if let Some((end, _)) = code.char_indices().nth(LONGEST) {
        return Some(&code[end..]);
    }

    let mut rest = code.trim_start();
    let mut previous = "";
    let mut depth = 0_usize;
    let mut loops = 0;
    let mut tokens = 0;

    while !rest.is_empty() {
        let token = token(rest);
        tokens += 1;
        if tokens > MAX_TOKENS {
            return Some(rest);
        }
        rest = rest[token.len()..].trim_start();

        let is_accepted = match token {
            "==" | "!=" | "<=" | ">=" | "<" | ">" | "|" | "?" | "-" | "]" => true,
            "(" => {
                depth += 1;
                depth <= DEEPEST
            }
            ")" if depth == 0 => false,
            ")" => {
                depth -= 1;
                true
            }
            // After a path, `[` indexes or iterates. Elsewhere, it would build an array.
            "[" => {
                loops += usize::from(rest.starts_with(']'));
                loops <= 1 && (previous.starts_with('.') || previous == "]")
            }
            // An interpolation in a string could run any expression.
            _ if token.starts_with('"') => !token.contains("\\("),
            // Rejects `..`, which visits all nested values.
            _ if token.starts_with('.') => !rest.starts_with('.') || token.len() > 1,
            _ if token.starts_with(|c: char| c.is_ascii_digit()) => {
                token.len() <= 24 && token.bytes().all(|byte| byte.is_ascii_digit())
            }
            _ => WORDS.split(' ').any(|word| word == token),
        };
        if !is_accepted {
            return Some(token);
        }
        previous = token;
    }
    None
}

/// The string, field, word, number or operator with which `text` begins.
fn token(text: &str) -> &str {
    let is_name = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let mut chars = text.char_indices();
    let end = match chars.next().map(|(_, first)| first) {
        Some('"') => {
            let mut is_escaped = false;
            let is_last = |(_, c): &(usize, char)| {
                let is_last = *c == '"' && !is_escaped;
                is_escaped = *c == '\\' && !is_escaped;
                is_last
            };
            chars.find(is_last).map(|(at, _)| at + 1)
        }
        Some(first) if first == '.' || is_name(first) => {
            chars.find(|(_, c)| !is_name(*c)).map(|(at, _)| at)
        }
        Some('=' | '!' | '<' | '>') if text[1..].starts_with('=') => Some(2),
        _ => chars.next().map(|(at, _)| at),
    };
    &text[..end.unwrap_or(text.len())]
}

#[cfg(test)]
mod tests {
    use super::rejected_part;

    #[test]
    fn expressions_can_read_and_compare() {
        for code in [
            r#".body.customer.tier == "gold" and .body.total >= 12.5"#,
            r#".body.items[].sku | test("^A\\d \"+")"#,
            r#"(.keys | any(. == "张伟")) or .properties["a-b"] != null"#,
            ".body.items[0].count? > -1 | not",
        ] {
            assert_eq!(rejected_part(code), None, "{code}");
        }
    }

    #[test]
    fn expressions_cannot_loop_build_values_or_read_the_environment() {
        for (code, part) in [
            ("env.RMQ_SECRET_KEY", "env"),
            ("$ENV", "$"),
            (r#""\(env)""#, r#""\(env)""#),
            ("def f: f; f", "def"),
            ("repeat(1)", "repeat"),
            (r#""a" * 99999"#, "*"),
            (". + .", "+"),
            ("true and [.]", "["),
            (".a[] == .a[]", "["),
            (".[9999] = 1", "="),
            (".a |= 1", "="),
            ("..", "."),
            ("(1, 1)", ","),
            ("1e999999999", "1e999999999"),
            (&"(".repeat(11), "("),
            (&"-".repeat(50), "--"),
        ] {
            assert_eq!(rejected_part(code), Some(part), "{code}");
        }
    }
}
