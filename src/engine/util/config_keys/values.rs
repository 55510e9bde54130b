//! Types of configuration values.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use crate::addresses::AddressList;

/// A type of configuration values.
pub trait ConfigValue: Sized {
    /// Description of the valid values, for error messages.
    const EXPECTED: &'static str;
    /// Whether a server must refuse to start if the value is invalid, instead of using the default.
    const STRICT: bool = false;
    /// Parses a value without surrounding spaces; `None` if it is invalid.
    fn parse(text: &str) -> Option<Self>;
    /// The value as text; `None` if it is not set.
    fn text(&self) -> Option<String>;
}

/// Sets `field` from text. Returns whether the text is valid; otherwise, the old value stays.
pub fn assign<T: ConfigValue>(field: &mut T, text: &str) -> bool {
    let Some(value) = T::parse(text) else { return false };
    *field = value;
    true
}

macro_rules! plain_value {
    ($($type:ty, $expected:literal);*) => {$(
        impl ConfigValue for $type {
            const EXPECTED: &'static str = $expected;

            fn parse(text: &str) -> Option<Self> {
                text.parse().ok()
            }

            fn text(&self) -> Option<String> {
                Some(self.to_string())
            }
        }
    )*};
}

plain_value!(u16, "a port"; u64, "a whole number from 0 on"; i32, "a 32-bit integer"; i64, "a 64-bit integer"; String, "text"; IpAddr, "an IP address");

impl ConfigValue for bool {
    const EXPECTED: &'static str = "true or false";

    fn parse(text: &str) -> Option<Self> {
        text.to_ascii_lowercase().parse().ok()
    }

    fn text(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl ConfigValue for PathBuf {
    const EXPECTED: &'static str = "a path";

    fn parse(text: &str) -> Option<Self> {
        Some(Self::from(text))
    }

    fn text(&self) -> Option<String> {
        Some(self.display().to_string())
    }
}

impl ConfigValue for AddressList {
    const EXPECTED: &'static str =
        "addresses, ranges or networks separated by `;`, as 10.0.0.5;10.0.1.*;10.2.0.0/16";
    // If an invalid list were ignored, the wrong machines could connect.
    const STRICT: bool = true;

    fn parse(text: &str) -> Option<Self> {
        Self::parse(text).ok()
    }

    fn text(&self) -> Option<String> {
        Some(self.as_str().to_owned())
    }
}

/// A password. The `Debug` output does not contain it.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl ConfigValue for Secret {
    const EXPECTED: &'static str = "a password";

    fn parse(text: &str) -> Option<Self> {
        Some(Self(text.to_owned()))
    }

    /// Does not contain the password, because the text is shown.
    fn text(&self) -> Option<String> {
        Some("(secret)".to_owned())
    }
}

/// A value that can be absent. An empty text removes it.
impl<T: ConfigValue> ConfigValue for Option<T> {
    const EXPECTED: &'static str = T::EXPECTED;
    const STRICT: bool = T::STRICT;

    fn parse(text: &str) -> Option<Self> {
        if text.is_empty() { Some(None) } else { T::parse(text).map(Some) }
    }

    fn text(&self) -> Option<String> {
        self.as_ref().and_then(T::text)
    }
}

/// A value whose default means more than the same value in a file or an option.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Defaulted<T> {
    pub value: T,
    /// Whether somebody has set the key.
    pub is_written: bool,
}

impl<T> Defaulted<T> {
    pub const fn to(value: T) -> Self {
        Self { value, is_written: false }
    }

    /// Replaces the value by a default that depends on other keys, unless somebody has set the key.
    pub fn default_to(&mut self, value: T) {
        if !self.is_written {
            self.value = value;
        }
    }
}

impl<T: ConfigValue> ConfigValue for Defaulted<T> {
    const EXPECTED: &'static str = T::EXPECTED;
    const STRICT: bool = T::STRICT;

    fn parse(text: &str) -> Option<Self> {
        T::parse(text).map(|value| Self { value, is_written: true })
    }

    fn text(&self) -> Option<String> {
        self.value.text()
    }
}

/// Defines an enum whose values have names. `$equal` compares a text with a name. Invalid values
/// are never ignored: a misspelt SYNC_FLUSH could lose messages.
#[macro_export]
macro_rules! named_value {
    (
        $(#[$attribute:meta])*
        $type:ident, $expected:literal, $equal:path,
        $($(#[$variant_attribute:meta])* $variant:ident $name:literal),*
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $type {
            $( $(#[$variant_attribute])* $variant, )*
        }

        impl $crate::config_keys::ConfigValue for $type {
            const EXPECTED: &'static str = $expected;
            const STRICT: bool = true;

            fn parse(text: &str) -> Option<Self> {
                let names = [$( ($name, Self::$variant), )*];
                names.into_iter().find(|(name, _)| $equal(name, text)).map(|(_, value)| value)
            }

            fn text(&self) -> Option<String> {
                Some(self.to_string())
            }
        }

        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(match self { $( Self::$variant => $name, )* })
            }
        }
    };
}
pub use named_value;
