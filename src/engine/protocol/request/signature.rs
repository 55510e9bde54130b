//! Signs requests and checks their signatures. A signature is an HMAC-SHA1 over the values of all
//! header fields, sorted by field name, and the body (`broker.md` 5.11; Apache's
//! `AclClientRPCHook`).

use std::fmt;
use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use sha1::Sha1;

use crate::bodies::json::fastjson;
use crate::frame::Request;

/// Header field with the name of the account.
pub const ACCESS_KEY: &str = "AccessKey";
/// Header field with the signature.
pub const SIGNATURE: &str = "Signature";

/// Header field with the address of the browser for which a console sends a request.
pub const BROWSER: &str = "rmqBrowser";

/// An account with its secret key. The `Debug` output does not contain the secret.
#[derive(Clone, PartialEq, Eq)]
pub struct Credentials {
    /// Name of the account.
    pub access_key: String,
    secret_key: String,
    /// The browser from which the holder of the account uses a console.
    #[doc(hidden)]
    pub browser: Option<IpAddr>,
}

impl Credentials {
    /// Credentials of the account `access_key`.
    pub fn new(access_key: impl Into<String>, secret_key: impl Into<String>) -> Self {
        Self { access_key: access_key.into(), secret_key: secret_key.into(), browser: None }
    }

    /// Reads a value such as that of `initAuthenticationUser`. The error says what it must be.
    #[doc(hidden)]
    pub fn from_json(json: &str) -> Result<Self, &'static str> {
        #[derive(serde::Deserialize)]
        struct Pair {
            #[serde(alias = "accessKey")]
            username: String,
            #[serde(alias = "secretKey")]
            password: String,
        }
        match fastjson::read(json.as_bytes()) {
            Ok(Pair { username, password }) if !username.is_empty() && !password.is_empty() => {
                Ok(Self::new(username, password))
            }
            _ => Err(
                r#"must be JSON such as {"username":"NAME","password":"SECRET"} or {"accessKey":"NAME","secretKey":"SECRET"}"#,
            ),
        }
    }

    #[doc(hidden)]
    pub fn secret(&self) -> &str {
        &self.secret_key
    }

    /// Adds the account and its signature to `request`.
    #[doc(hidden)]
    pub fn sign_request(&self, request: &mut Request) {
        request.fields.set(ACCESS_KEY, self.access_key.as_str());
        if let Some(browser) = self.browser {
            request.fields.set(BROWSER, browser.to_string());
        }
        let fields = request.fields.0.iter().map(|(name, value)| (&**name, value.as_str()));
        let signature = self.sign(fields, &request.body);
        request.fields.set(SIGNATURE, signature);
    }

    /// Signs a request, in Base64. The fields must already include [`ACCESS_KEY`].
    #[doc(hidden)]
    pub fn sign<'f>(
        &self,
        fields: impl Iterator<Item = (&'f str, &'f str)>,
        body: &[u8],
    ) -> String {
        let code = mac(fields, body, &self.secret_key).map(|mac| mac.finalize().into_bytes());
        code.map(|code| STANDARD.encode(code)).unwrap_or_default()
    }

    /// Whether `signature` matches a request with these fields and this body. The time it takes
    /// does not show how much of the signature is correct.
    #[doc(hidden)]
    pub fn verify<'f>(
        &self,
        fields: impl Iterator<Item = (&'f str, &'f str)>,
        body: &[u8],
        signature: &str,
    ) -> bool {
        let Ok(signature) = STANDARD.decode(signature) else { return false };
        mac(fields, body, &self.secret_key).is_some_and(|mac| mac.verify_slice(&signature).is_ok())
    }
}

impl Credentials {
    /// Whether `signature`, in hexadecimal, is the HMAC of `text`, as in calls of RocketMQ 5.
    #[doc(hidden)]
    pub fn verify_text(&self, text: &str, signature: &str) -> bool {
        let mac = mac(std::iter::empty(), text.as_bytes(), &self.secret_key);
        let (Some(mac), Ok(signature)) = (mac, hex::decode(signature)) else { return false };
        mac.verify_slice(&signature).is_ok()
    }
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("access_key", &self.access_key).finish_non_exhaustive()
    }
}

/// Computes the HMAC of a request. If a field is repeated, the last one counts, as in a Java map.
/// Fields are sorted by UTF-16 code units, as in Java.
fn mac<'f>(
    fields: impl Iterator<Item = (&'f str, &'f str)>,
    body: &[u8],
    secret_key: &str,
) -> Option<Hmac<Sha1>> {
    let mut fields: Vec<_> = fields.filter(|(name, _)| *name != SIGNATURE).collect();
    fields.sort_by(|(one, _), (other, _)| one.encode_utf16().cmp(other.encode_utf16()));

    let mut mac = Hmac::<Sha1>::new_from_slice(secret_key.as_bytes()).ok()?;
    for (at, (name, value)) in fields.iter().enumerate() {
        if fields.get(at + 1).is_none_or(|(next, _)| next != name) {
            mac.update(value.as_bytes());
        }
    }
    mac.update(body);
    Some(mac)
}
