//! Limits the size of jq expressions, because jaq parses, compiles and runs them recursively.

use jaq_core::load::Lexer;
use jaq_core::load::lex::{StrPart, Tok, Token};

/// Most opening brackets, also within strings. This limit protects the lexer, which the others need.
const MAX_BRACKETS: usize = 1024;
/// Most names, values, operators and brackets. A list of 1,000 values fits.
const MAX_TOKENS: usize = 2048;
/// Most levels of nesting.
const MAX_DEPTH: usize = 100;
/// Tokens that nest without brackets. Each counts as a level until the enclosing bracket closes.
const PREFIXES: [&str; 7] = ["-", "if", "try", "def", "label", "reduce", "foreach"];

/// Fails with a description of the limit that `code` exceeds.
pub(super) fn check(code: &str) -> Result<(), String> {
    if code.matches(['(', '[', '{']).count() > MAX_BRACKETS {
        return Err(format!("more than {MAX_BRACKETS} opening brackets"));
    }
    // The compiler reports an error of the lexer before it parses anything.
    let Ok(tokens) = Lexer::new(code).lex() else { return Ok(()) };
    if count(&tokens, 0)? > MAX_TOKENS {
        return Err(format!("more than {MAX_TOKENS} names, values and operators"));
    }
    Ok(())
}

/// Counts `tokens` and the tokens within them. Fails if they nest too deeply.
fn count(tokens: &[Token<&str>], mut depth: usize) -> Result<usize, String> {
    let mut total = tokens.len();
    for Token(text, kind) in tokens {
        depth += usize::from(PREFIXES.contains(text));
        if depth > MAX_DEPTH {
            return Err(format!("more than {MAX_DEPTH} levels of nesting"));
        }
        match kind {
            Tok::Block(inner) => total += count(inner, depth + 1)?,
            Tok::Str(parts) => {
                // Escapes divide a string into parts, which jaq joins with `+`.
                total += 2 * parts.len().saturating_sub(1);
                for part in parts {
                    if let StrPart::Term(inner) = part {
                        total += count(std::slice::from_ref(inner), depth)?;
                    }
                }
            }
            _ => {}
        }
    }
    Ok(total)
}
