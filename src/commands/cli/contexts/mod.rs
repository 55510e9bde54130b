//! Reads and changes the named clusters (contexts), which are stored in `contexts.toml`.
//!
//! Commands use the current context if none of `-n`, `--context`, `RMQ_CONTEXT` and `NAMESRV_ADDR` selects a
//! cluster. `rmq up` adds a context for each local cluster. The file is in `$RMQ_CONFIG_DIR`, or by
//! default in `rmq` in the user's configuration directory.

mod file;

use std::collections::BTreeMap;
use std::num::NonZeroU16;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use self::file::ContextFile;
use crate::common_args::GlobalArgs;
use crate::error::{CommandError, CommandResult};
use rmq_client::session::config::share_a_name_server;
use rmq_remoting::dial::socks::SocksProxy;
use rmq_util::platform::{self, UserFolder};
use rmq_util::text_file::Replacement;

/// The environment variable that replaces the current context.
pub const CONTEXT_VARIABLE: &str = "RMQ_CONTEXT";

/// The name in [`CONTEXT_VARIABLE`].
pub fn context_of_environment() -> Option<String> {
    std::env::var(CONTEXT_VARIABLE).ok().filter(|name| !name.is_empty())
}

/// Connection settings of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize)]
pub struct Context {
    /// Addresses of the name servers, separated by `,` or `;`.
    pub namesrv: String,
    /// Access key that signs requests. `None` sends them unsigned.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub access_key: Option<String>,
    /// Secret key of the account.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub secret_key: Option<String>,
    /// Whether connections are encrypted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub tls: bool,
    /// PEM file of the authorities that sign the servers' certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ca: Option<PathBuf>,
    /// Whether the servers' certificates are accepted without a check.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub insecure: bool,
    /// PEM file of the certificate for servers that ask for one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert: Option<PathBuf>,
    /// PEM file of the certificate's private key.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert_key: Option<PathBuf>,
    /// Whether commands that cannot be undone ask for the name of the context.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub protected: bool,
    /// Whether commands refuse to change, send and commit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub read_only: bool,
    /// The number of masters behind the name servers. With fewer, a result is incomplete.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect_masters: Option<NonZeroU16>,
    /// The SOCKS5 proxy for all connections, as `[USER:PASSWORD@]HOST:PORT`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub socks: Option<String>,
    /// How the bodies of topics are decoded for display, by topic.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub topics: BTreeMap<String, BodyForm>,
}

/// A compression that an application has applied to its bodies.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize, clap::ValueEnum,
)]
#[serde(rename_all = "lowercase")]
pub enum Packing {
    Gzip,
    Zlib,
    Zstd,
    Lz4,
}

/// How an application writes its bodies. The fields are the options of the same names.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize)]
pub struct BodyForm {
    /// The compression of the bodies.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decode: Option<Packing>,
    /// The program that decodes them, with its arguments.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decode_with: Option<String>,
    /// The .proto file with their type.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proto: Option<PathBuf>,
    /// The name of that type.
    #[serde(default, rename = "type", skip_serializing_if = "Option::is_none")]
    pub type_name: Option<String>,
}

impl std::fmt::Display for BodyForm {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let packing = self.decode.map(|packing| format!("{packing:?}").to_lowercase());
        let steps = [&packing, &self.decode_with, &self.type_name].into_iter().flatten();
        f.write_str(&Vec::from_iter(steps.map(String::as_str)).join(", then "))
    }
}

impl Context {
    /// # Errors
    /// The saved text is invalid. The error says what is expected.
    pub fn socks_proxy(&self) -> Result<Option<SocksProxy>, &'static str> {
        self.socks.as_deref().map(str::parse).transpose()
    }

    /// Whether the context has one of the name servers in `namesrv`, as this machine reaches them.
    pub fn connects_directly_to(&self, namesrv: &str) -> bool {
        self.socks.is_none() && share_a_name_server(&self.namesrv, namesrv)
    }

    /// Takes the account and the TLS files that are on the command line.
    pub fn take_options(&mut self, given: &GlobalArgs) {
        if given.access_key.is_some() && given.secret_key.is_some() {
            self.access_key.clone_from(&given.access_key);
            self.secret_key.clone_from(&given.secret_key);
        }
        let files = [
            (&mut self.ca, &given.ca),
            (&mut self.cert, &given.cert),
            (&mut self.cert_key, &given.cert_key),
        ];
        for (saved, path) in files {
            // The context is used from other directories too, so its paths must be absolute.
            if let Some(path) = path {
                *saved = Some(std::path::absolute(path).unwrap_or_else(|_| path.clone()));
            }
        }
    }
}

/// All contexts of a user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema, Deserialize)]
pub struct Contexts {
    /// Name of the context that is used if no other is selected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub current: Option<String>,
    /// The contexts by name.
    #[serde(default)]
    pub contexts: BTreeMap<String, Context>,
}

impl Contexts {
    /// Reads the contexts from the file. Without a file there are no contexts.
    pub fn load() -> CommandResult<Self> {
        let Some(path) = path() else { return Ok(Self::default()) };
        Ok(ContextFile::read(&path)?.content)
    }

    /// Reads the file, applies `change` and writes the file. Other processes that change the file
    /// wait meanwhile. If `change` fails, the file stays as it is.
    pub fn change<T>(change: impl FnOnce(&mut Self) -> CommandResult<T>) -> CommandResult<T> {
        let path = path().ok_or_else(|| {
            CommandError::failed("no configuration directory is known for contexts")
                .hint("set RMQ_CONFIG_DIR")
        })?;
        let failed =
            |error: std::io::Error| CommandError::io(format!("writing {}", path.display()), &error);

        // The directory is only accessible to its owner, because the file contains secrets.
        if let Some(directory) = path.parent().filter(|directory| !directory.exists()) {
            platform::private_folder_builder().recursive(true).create(directory).map_err(failed)?;
        }

        let replacement = Replacement::begin(&path).map_err(failed)?;
        let file = ContextFile::<Self>::read(&path)?;
        let mut contexts = file.content.clone();
        let changed = change(&mut contexts)?;
        let text = file.with_content(&contexts)?;
        replacement.owner_only().and_then(|file| file.finish_encoded(&text)).map_err(failed)?;
        Ok(changed)
    }

    /// Returns the current context with its name.
    pub fn current(&self) -> Option<(&str, &Context)> {
        let name = self.current.as_deref()?;
        Some((name, self.contexts.get(name)?))
    }

    /// The name of the context that is current for this process.
    pub fn selected_name(&self) -> Option<String> {
        context_of_environment().or_else(|| self.current.clone())
    }

    /// Like [`Contexts::current`], unless the environment names another context.
    pub fn selected(&self) -> CommandResult<Option<(&str, &Context)>> {
        let Some(name) = context_of_environment() else { return Ok(self.current()) };
        self.named(&name).map_err(|error| error.because(format!("{CONTEXT_VARIABLE} names it")))?;
        Ok(self.contexts.get_key_value(&name).map(|(name, context)| (name.as_str(), context)))
    }

    /// Fails if the file names a current context that it does not have. A command must not use the
    /// default cluster in its place.
    pub fn check_current(&self) -> CommandResult {
        match &self.current {
            Some(name) if !name.is_empty() && !self.contexts.contains_key(name) => {
                Err(CommandError::not_found(format!("the current context `{name}` does not exist"))
                    .hint("`rmq context list` shows the contexts, and `rmq context use NAME` selects one"))
            }
            _ => Ok(()),
        }
    }

    /// Returns the context `name`.
    pub fn named(&self, name: &str) -> CommandResult<&Context> {
        self.contexts.get(name).ok_or_else(|| unknown_context(name, &self.contexts))
    }

    /// Adds or replaces the context `name`, and makes it the current one.
    pub fn set_current(&mut self, name: &str, context: Context) {
        self.contexts.insert(name.to_owned(), context);
        self.current = Some(name.to_owned());
    }

    /// Removes the context `name`.
    pub fn remove(&mut self, name: &str) {
        self.contexts.remove(name);
        if self.current.as_deref() == Some(name) {
            self.current = None;
        }
    }
}

fn unknown_context(name: &str, contexts: &BTreeMap<String, Context>) -> CommandError {
    let known: Vec<&str> = contexts.keys().map(String::as_str).collect();
    let hint = match known.as_slice() {
        [] => "`rmq up` and `rmq context add` create one".to_owned(),
        known => format!("existing contexts: {}", known.join(", ")),
    };
    CommandError::not_found(format!("context `{name}` does not exist")).hint(hint)
}

fn path() -> Option<PathBuf> {
    let named = std::env::var_os("RMQ_CONFIG_DIR").filter(|value| !value.is_empty());
    let directory =
        named.map(PathBuf::from).or_else(|| platform::user_folder(UserFolder::Config))?;
    Some(directory.join("contexts.toml"))
}

#[cfg(test)]
mod tests {
    use super::{Context, Contexts};

    #[test]
    fn a_removed_context_is_not_the_current_one() {
        let mut contexts = Contexts::default();
        contexts.set_current("a", Context { namesrv: "x:1".into(), ..Context::default() });
        contexts.set_current("b", Context { namesrv: "y:2".into(), ..Context::default() });
        assert_eq!(contexts.current().map(|(_, c)| c.namesrv.as_str()), Some("y:2"));
        contexts.remove("b");
        assert_eq!(contexts.current(), None);
        assert_eq!(contexts.named("a").map(|c| c.namesrv.clone()).ok().as_deref(), Some("x:1"));
        assert!(contexts.named("b").is_err());
    }

    #[test]
    fn text_is_plain_toml() {
        let text = "current = \"a\"\n[contexts.a]\nnamesrv = \"x:1\"\n";
        let contexts: Contexts = toml::from_str(text).expect("valid");
        assert_eq!(
            contexts.current(),
            Some(("a", &Context { namesrv: "x:1".into(), ..Context::default() }))
        );
    }
}
