//! Finds the account that signs requests. Searches the options and the environment first, then the
//! context, and then Apache's `conf/tools.yml`.

use std::sync::Once;

use super::common_args::GlobalArgs;
use super::error::{CommandError, CommandResult};
use crate::contexts::Context;
use crate::java::properties::rocketmq_home;
use rmq_protocol::request::signature::Credentials;
use rmq_util::text::INPUT_LOG;
use rmq_util::text::reading::{MAX_FILE_LEN, read_text};
use rmq_util::yaml::tree::Node;

/// Returns the account that signs the requests of a command, or `None` if no account is configured.
pub fn credentials(
    given: &GlobalArgs,
    context: Option<&Context>,
) -> CommandResult<Option<Credentials>> {
    let environment = |name: &str| std::env::var(name).ok().filter(|text| !text.is_empty());
    let access = given.access_key.clone().or_else(|| environment("RMQ_ACCESS_KEY"));
    let secret = given.secret_key.clone().or_else(|| environment("RMQ_SECRET_KEY"));
    if let Some(found) = key_pair(access, secret, "the options or the environment")? {
        return Ok(Some(found));
    }

    if let Some(Context { access_key, secret_key, .. }) = context
        && let Some(found) = key_pair(access_key.clone(), secret_key.clone(), "the context")?
    {
        return Ok(Some(found));
    }
    from_tools_file()
}

/// Combines the two keys that come from `place`. Fails if only one of them is set.
fn key_pair(
    access: Option<String>,
    secret: Option<String>,
    place: &str,
) -> CommandResult<Option<Credentials>> {
    match (access, secret) {
        (Some(access), Some(secret)) => Ok(Some(Credentials::new(access, secret))),
        (None, None) => Ok(None),
        (Some(_), None) => Err(missing_key("an access key", place, "secret key")),
        (None, Some(_)) => Err(missing_key("a secret key", place, "access key")),
    }
}

fn missing_key(present: &str, place: &str, missing: &str) -> CommandError {
    CommandError::usage(format!("{present} comes from {place}, but no {missing}"))
        .hint("give both: --access-key and --secret-key, or RMQ_ACCESS_KEY and RMQ_SECRET_KEY")
}

/// Reads the account of Apache's tools from `conf/tools.yml` in `ROCKETMQ_HOME`. As in Apache's
/// tools, a file that lacks one of the two keys is ignored.
fn from_tools_file() -> CommandResult<Option<Credentials>> {
    let Some(home) = rocketmq_home() else {
        return Ok(None);
    };

    let path = home.join("conf/tools.yml");
    let text = match read_text(&path, MAX_FILE_LEN) {
        Ok(text) => text,
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) => {
            return Err(CommandError::io(format!("reading {}", path.display()), &error));
        }
    };

    let yaml = Node::parse_file(&text, &path).map_err(|problem| {
        CommandError::failed(format!("{} is not YAML", path.display())).because(problem)
    })?;

    let key = |name| yaml.get(name).and_then(Node::text).filter(|key| !key.trim().is_empty());
    let account = key("accessKey").zip(key("secretKey")).map(|(a, s)| Credentials::new(a, s));
    if account.is_none() && yaml.entries().iter().any(|(_, value)| value.text().is_some()) {
        static REPORTED: Once = Once::new();
        let path = path.display();
        REPORTED.call_once(|| {
            tracing::warn!(target: INPUT_LOG, %path, "the file lacks accessKey or secretKey, so requests are not signed");
        });
    }
    Ok(account)
}
