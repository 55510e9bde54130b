//! Filters messages by SQL92 expressions over their properties.
//!
//! An expression is split into tokens (`lexer.rs`), parsed into a tree (`parser.rs`) and evaluated
//! for each message (`expression.rs`, with numbers as in `java_number.rs`). `filters.rs` keeps the
//! expressions of all groups across restarts, `bloom.rs` computes the bits of a group, and
//! `message_filter.rs` selects the messages of a pull.

pub mod filters;

pub mod message_filter;

mod bloom;

mod expression;

mod java_number;

mod lexer;

mod parser;
pub mod subscription;

use self::expression::Node;

pub use self::parser::SyntaxError;

/// A compiled condition over message properties.
#[derive(Clone, Debug, PartialEq)]
pub struct Expression {
    root: Node,
}

impl Expression {
    /// Compiles an SQL92 expression.
    pub fn compile(text: &str) -> Result<Self, SyntaxError> {
        parser::parse(text).map(|root| Self { root })
    }

    /// Whether a message with these `properties`, in stored form, is selected. A message is not
    /// selected if the result is unknown, because a property is missing or its text is not a
    /// number.
    pub fn selects(&self, properties: &str) -> bool {
        self.root.truth(properties) == Ok(Some(true))
    }
}
