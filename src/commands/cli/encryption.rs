//! Determines the TLS settings of a command from its options and the context.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::common_args::GlobalArgs;
use super::error::{CommandError, CommandResult};
use crate::contexts::Context;
use crate::java::properties::{skips_verification, tls_setting};
use rmq_remoting::tls::{self, ClientTls, Dialling, Files, Named, Secret, ServerTrust, TlsError};

/// Environment variable with the password of an encrypted `--cert-key`.
const PASSWORD: &str = "RMQ_CERT_KEY_PASSWORD";

/// Returns the TLS settings for connections to servers, or `None` for unencrypted connections.
pub fn encryption(
    given: &GlobalArgs,
    context: Option<&Context>,
) -> CommandResult<Option<Arc<ClientTls>>> {
    let none = Context::default();
    let context = context.unwrap_or(&none);
    let ca = given.ca.as_ref().or(context.ca.as_ref());
    // `--ca` overrides an `insecure` in the context.
    let mut insecure = given.insecure || (context.insecure && given.ca.is_none());
    // Java's default must not switch off the verification that a context asks for.
    if skips_verification() && context.ca.is_some() && !context.insecure {
        insecure = false;
    }
    let certificate = given.cert.as_ref().or(context.cert.as_ref());
    let key = given.cert_key.as_ref().or(context.cert_key.as_ref());

    let is_requested = given.tls || context.tls || insecure;
    if !is_requested && ca.is_none() && certificate.is_none() && key.is_none() {
        return Ok(None);
    }

    // With `names`, a certificate that the authority has signed must also fit the name of the
    // server.
    let trust = match ca {
        _ if insecure => ServerTrust::Everyone,
        None => ServerTrust::System,
        Some(path) => ServerTrust::These {
            certificates: tls::certificates(&named("--ca", path)).map_err(explain)?,
            names: true,
        },
    };

    let password = std::env::var(PASSWORD).ok().filter(|text| !text.is_empty());
    let password = password.or(tls_setting("tls.client.keyPassword").map(Into::into)).map(Secret);
    let own = Files {
        key: key.map(|path| named("--cert-key", path)),
        password,
        certificates: certificate.map(|path| named("--cert", path)),
        trust: ca.map(|path| named("--ca", path)),
    };
    ClientTls::new(Dialling { trust, own }).map(Some).map_err(explain)
}

fn named(key: &'static str, path: &Path) -> Named {
    Named { key, path: PathBuf::from(path) }
}

fn explain(error: TlsError) -> CommandError {
    let converted = match &error {
        TlsError::Read { source, .. } if source.kind() == std::io::ErrorKind::NotFound => {
            CommandError::not_found(error.to_string())
        }
        TlsError::Missing { .. } => CommandError::usage(error.to_string()),
        _ => CommandError::failed(error.to_string()),
    };

    match error {
        TlsError::File { key: "--cert-key", .. } => {
            converted.hint(format!("{PASSWORD} holds the password of an encrypted key"))
        }
        _ => converted,
    }
}
