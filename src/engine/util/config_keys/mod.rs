//! Provides the macro [`config_keys!`], with which brokers, name servers and TLS define their
//! tables of configuration keys.
//!
//! A row of such a table has the form `"key" field: Type = default, Unit, When, "doc";`. The macro
//! creates a struct with a field for each row, and functions that parse, list and describe the
//! keys.

pub mod apache;
pub mod protection;
pub mod running;
pub mod scope;
pub mod values;

pub use self::values::ConfigValue;

/// Unit of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Not a number, or a number without a unit.
    None,
    /// Milliseconds.
    Milliseconds,
    /// Seconds.
    Seconds,
    /// Hours.
    Hours,
    /// Bytes.
    Bytes,
    /// A number of items.
    Count,
    /// Percent.
    Percent,
    /// A TCP port.
    Port,
    /// Bits.
    Bits,
}

/// When a changed value takes effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum When {
    /// At the next start.
    Start,
    /// At once. Code must read the value each time it uses it, not only at startup.
    Live,
    /// Never: rmq stores and shows the value, but does not use it.
    Never,
}

/// A configuration key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Key {
    /// Name of the key in configuration files.
    pub name: &'static str,
    /// Description of the valid values, for error messages.
    pub expected: &'static str,
    /// Whether a server refuses to start if the value is invalid. Otherwise, it logs a warning and
    /// uses the default.
    pub strict: bool,
    /// Unit of the value.
    pub unit: Unit,
    /// When a change takes effect.
    pub when: When,
    /// Effect of the key, in one line.
    pub doc: &'static str,
}

/// Why a key was not set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SetError {
    /// The table has no such key.
    #[error("unknown key")]
    Unknown,
    /// The value is not valid for the key.
    #[error("`{}` must be {}, found `{found}`", .key.name, .key.expected)]
    Invalid {
        /// The key.
        key: &'static Key,
        /// The value as given.
        found: String,
    },
}

/// Makes a configuration from the rows of a table. With `with field: Type`, the configuration also
/// has the keys of another table.
#[macro_export]
macro_rules! config_keys {
    (
        $(#[$attribute:meta])*
        $visibility:vis struct $config:ident $(with $other:ident: $other_type:ty)?;
        $($key:literal $field:ident: $type:ty = $default:expr, $unit:ident, $when:ident, $doc:literal;)*
    ) => {
        $(#[$attribute])*
        #[derive(Clone, Debug, PartialEq, Eq)]
        $visibility struct $config {
            $( #[doc = $doc] pub $field: $type, )*
            $(
                /// The keys of another table. Requests neither show nor change them.
                pub $other: $other_type,
            )?
        }

        impl Default for $config {
            fn default() -> Self {
                Self { $( $field: $default, )* $( $other: <$other_type>::default(), )? }
            }
        }

        impl $config {
            /// The keys of this table, in its order.
            pub const KEYS: &'static [$crate::config_keys::Key] = &[$(
                $crate::config_keys::Key {
                    name: $key,
                    expected: <$type as $crate::config_keys::ConfigValue>::EXPECTED,
                    strict: <$type as $crate::config_keys::ConfigValue>::STRICT,
                    unit: $crate::config_keys::Unit::$unit,
                    when: $crate::config_keys::When::$when,
                    doc: $doc,
                },
            )*];
        }

        $crate::config_keys::key_functions! {
            $config $(with $other: $other_type)?; $($key $field)*
        }
    };
}

/// Implements the access by name for a struct that has the constant `KEYS`.
#[macro_export]
macro_rules! key_functions {
    ($config:ident $(with $other:ident: $other_type:ty)?; $($key:literal $field:ident)*) => {
        #[allow(dead_code, reason = "not every table needs every function")]
        impl $config {
            /// The key called `name`, if it is in this table.
            pub fn key(name: &str) -> Option<&'static $crate::config_keys::Key> {
                Self::KEYS.iter().find(|key| key.name == name)
            }

            /// The names of all keys that can be set.
            pub fn key_names() -> impl Iterator<Item = &'static str> {
                Self::KEYS.iter().map(|key| key.name)$( .chain(<$other_type>::key_names()) )?
            }

            /// Sets the key called `name` from text. After an error, it keeps its old value.
            pub fn set(
                &mut self,
                name: &str,
                text: &str,
            ) -> Result<(), $crate::config_keys::SetError> {
                use $crate::config_keys::{SetError, values::assign};
                $(
                    match self.$other.set(name, text) {
                        Err(SetError::Unknown) => {}
                        known => return known,
                    }
                )?
                let key = Self::key(name).ok_or(SetError::Unknown)?;
                let is_valid = match name {
                    $( $key => assign(&mut self.$field, text.trim()), )*
                    _ => false,
                };
                if !is_valid {
                    return Err(SetError::Invalid { key, found: text.to_owned() });
                }
                Ok(())
            }

            /// The keys of this table that have a value, with the value as text.
            pub fn entries(&self) -> impl Iterator<Item = (&'static str, String)> {
                use $crate::config_keys::ConfigValue;
                let entries = [$( ($key, self.$field.text()), )*];
                entries.into_iter().filter_map(|(key, text)| text.map(|text| (key, text)))
            }

            /// The value of a key as text; `None` if it has none or is not in this table.
            pub fn value_of(&self, name: &str) -> Option<String> {
                self.entries().find(|(key, _)| *key == name).map(|(_, value)| value)
            }
        }
    };
}
pub use key_functions;
