//! Rust types for JSON bodies and JSON files. `remoting.md` 2 and `store.md` 2.7 describe their
//! structure.
//!
//! Fields are declared in alphabetical order, because fastjson writes them in this order. When a
//! body is read, a missing field gets the default value of Apache's class, and unknown fields are
//! ignored. When a body is written, an `Option` that is `None` is omitted. Maps are sorted, so that
//! equal tables are written as equal bytes.

pub mod absence;
pub mod acl;
pub mod consume_queue;
pub mod data_version;
pub mod events;
pub mod faults;
pub mod five;
pub mod groups;
pub mod growing;
pub mod health;
pub mod json;
pub mod lists;
pub mod pair;
pub mod policy;
pub mod register_broker;
pub mod route;
pub mod snapshots;
pub mod stats;
pub mod topic_config;
pub mod users;

use crate::bodies::json::fastjson::to_standard;
use rmq_util::text::unknown_keys::UnknownKeys;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::io;
use std::path::Path;

use self::json::fastjson::{Form, read, write};

/// A JSON body or file.
pub trait Body: Serialize + DeserializeOwned {
    /// Encodes the value as Apache does in requests and responses, with [`Form::Compact`].
    fn encode(&self) -> Vec<u8> {
        self.encode_as(Form::Compact)
    }

    /// Encodes the value in `form`.
    ///
    /// # Panics
    /// If [`fastjson::write`] does not support the type.
    fn encode_as(&self, form: Form) -> Vec<u8> {
        write(self, form).expect("bodies consist of shapes that JSON has")
    }

    /// Decodes standard JSON or fastjson's dialect.
    fn decode(bytes: &[u8]) -> Result<Self, BodyError> {
        read(bytes).map_err(BodyError::new::<Self>)
    }
}

/// Implements [`Body`] for the types.
///
/// With an empty `impl`, each crate that decodes a type would compile its own copy of the decoder,
/// and the crates of most commands would not optimise it.
macro_rules! impl_body {
    ($($body:ty),+) => {$(
        impl $crate::bodies::Body for $body {
            fn decode(bytes: &[u8]) -> Result<Self, $crate::bodies::BodyError> {
                $crate::bodies::json::fastjson::read(bytes).map_err($crate::bodies::BodyError::new::<Self>)
            }
        }
    )+};
}
pub(crate) use impl_body;

/// Error returned when a body cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a {body}: {reason}")]
pub struct BodyError {
    /// Type of the expected body.
    pub body: &'static str,
    /// The reason, with the position in the body if it is known.
    pub reason: String,
}

impl BodyError {
    /// An error for a body of type `T`.
    pub fn new<T>(reason: impl std::fmt::Display) -> Self {
        let path = std::any::type_name::<T>();
        let body = path.rsplit("::").next().unwrap_or(path);
        Self { body, reason: reason.to_string() }
    }
}

/// The content of a JSON file.
pub struct DecodedFile<T> {
    pub content: T,
    /// The text of the file, unless this release would write exactly this text. Such a file has no
    /// unknown keys, the search for which takes several times as long as the decoding.
    pub foreign_text: Option<String>,
}

impl<T: Body> DecodedFile<T> {
    pub fn new(text: &str) -> Result<Self, BodyError> {
        let content = T::decode(text.as_bytes())?;
        let is_own = content.encode_as(Form::Pretty) == text.as_bytes();
        Ok(Self { content, foreign_text: (!is_own).then(|| text.to_owned()) })
    }

    /// Finds and logs the keys of the file at `path` that the content lacks.
    pub fn unknown_keys(&self, path: &Path) -> io::Result<UnknownKeys> {
        match &self.foreign_text {
            Some(text) => unknown_keys(path, text, &self.content.encode_as(Form::Strict)),
            None => Ok(UnknownKeys::default()),
        }
    }
}

/// Like [`UnknownKeys::of_file`], for a `text` that may be in fastjson's dialect. After an error, the
/// file must not be rewritten, because that would drop its unknown keys.
pub fn unknown_keys(path: &Path, text: &str, understood: &[u8]) -> io::Result<UnknownKeys> {
    let invalid = |problem: &dyn std::fmt::Display| {
        let problem = format!("{}: its unknown keys cannot be kept: {problem}", path.display());
        io::Error::new(io::ErrorKind::InvalidData, problem)
    };
    let json = to_standard(text.as_bytes()).map_err(|error| invalid(&error))?;
    UnknownKeys::of_file(path, &json, understood).map_err(|error| invalid(&error))
}
