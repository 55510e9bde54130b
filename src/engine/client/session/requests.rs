//! Sends each request in the form that its server needs. Requests that the server cannot handle fail without
//! being sent.

use std::borrow::Cow;
use std::time::Duration;

use futures_util::future::BoxFuture;

use super::Session;
use super::abilities::{Abilities, ServerKind};
use crate::error::{ClientError, Result};
use rmq_protocol::bodies::policy::RATE_LIMIT;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::availability::{ABILITIES, Availability};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::CallError;

/// Adds the name of `broker`, by which a proxy forwards the request. Brokers ignore it.
pub fn for_broker(mut request: Request, broker: &BrokerName) -> Request {
    request.fields.set("bname", broker.as_str());
    request
}

impl Session {
    /// Sends a request to a broker or name server. A response code other than success is an error.
    pub async fn ask(
        &self,
        address: &str,
        broker: Option<&BrokerName>,
        request: &Request,
    ) -> Result<Frame> {
        self.ask_within(address, broker, request, self.config.call_timeout).await
    }

    /// Like [`Session::ask`], with the given timeout.
    pub async fn ask_within(
        &self,
        address: &str,
        broker: Option<&BrokerName>,
        request: &Request,
        timeout: Duration,
    ) -> Result<Frame> {
        // Most commands call this in many places, which would each contain the whole future.
        Box::pin(self.adapt_and_send(address, broker, request, timeout)).await
    }

    /// Implements [`Session::ask_within`]: fails if the server cannot handle the request, and
    /// otherwise sends it with the header fields that this server needs.
    fn adapt_and_send<'a>(
        &'a self,
        address: &'a str,
        broker: Option<&'a BrokerName>,
        request: &'a Request,
        timeout: Duration,
    ) -> BoxFuture<'a, Result<Frame>> {
        Box::pin(async move {
            let code = request.code;
            let abilities = self.check_support(address, code).await?;

            let mut request = match broker {
                Some(broker) if code.is_forwarded_by_name() => {
                    Cow::Owned(for_broker(request.clone(), broker))
                }
                _ => Cow::Borrowed(request),
            };
            // Apache 4.7 to 5.0 omits `_UNIQUE_KEY_QUERY` when it computes the signature, and would
            // reject a request that is signed with this field.
            if code == RequestCode::QueryMessage
                && self.config.credentials.is_some()
                && self.abilities(address).await?.skips_unique_flag_in_signature()
            {
                // On these brokers, the flag only changes the limit for the number of results.
                request.to_mut().fields.0.retain(|(name, _)| name != "_UNIQUE_KEY_QUERY");
            }
            if code == RequestCode::UpdateGlobalWhiteAddrsConfig
                && abilities.is_some_and(Abilities::is_apache)
                && request.fields.get("aclFileFullPath").is_none()
            {
                // Apache logs an exception without the field, and takes an empty one as its default file.
                request.to_mut().fields.set("aclFileFullPath", "");
            }

            let response = self.client.call(address, &request, timeout).await?;
            match (response.response_code(), abilities) {
                (ResponseCode::Success, _) => Ok(response),
                // A server of rmq gives its own reason.
                (ResponseCode::RequestCodeNotSupported, Some(abilities))
                    if !matches!(abilities.kind, ServerKind::Rmq | ServerKind::Undisclosed) =>
                {
                    Err(ClientError::Broker {
                        request: code,
                        code: ResponseCode::RequestCodeNotSupported,
                        remark: abilities.explain_unsupported(code),
                        broker: broker.cloned(),
                        address: address.to_owned(),
                    })
                }
                _ => Err(ClientError::refused(code, &response, address, broker)),
            }
        })
    }

    /// Fails if the request `code` must not be sent to the server at `address`. Returns the server's
    /// abilities if the check needed them.
    pub async fn check_support(
        &self,
        address: &str,
        code: RequestCode,
    ) -> Result<Option<Abilities>> {
        if code.availability() == Availability::Everywhere {
            return Ok(None);
        }
        let settings = if code.is_for_name_servers() {
            RequestCode::GetNamesrvConfig
        } else {
            RequestCode::GetBrokerConfig
        };
        let abilities = self.abilities_by(address, settings).await?;
        match abilities.reason_not_to_send(code) {
            Some(reason) => Err(ClientError::unsupported(code, address, reason)),
            None => Ok(Some(abilities)),
        }
    }

    /// What the broker at `address` can do.
    pub async fn abilities(&self, address: &str) -> Result<Abilities> {
        self.abilities_by(address, RequestCode::GetBrokerConfig).await
    }

    async fn abilities_by(&self, address: &str, settings: RequestCode) -> Result<Abilities> {
        let entry = self.abilities.entry(address, settings);
        entry.get_or_try_init(|| Box::pin(self.read_abilities(address, settings))).await.copied()
    }

    fn read_abilities<'a>(
        &'a self,
        address: &'a str,
        settings: RequestCode,
    ) -> BoxFuture<'a, Result<Abilities>> {
        Box::pin(async move {
            let mut request = Request::of(settings);
            request.fields.set(ABILITIES, true.to_string());
            let response = self.client.call(address, &request, self.config.call_timeout).await?;
            if response.response_code() != ResponseCode::Success {
                // A proxy has no settings, and an account can lack the right to read them. Any other refusal says
                // nothing about the server.
                let error = ClientError::refused(settings, &response, address, None);
                if !error.is_beyond_account_or_version() {
                    return Err(error);
                }
            }
            Ok(Abilities::of(&response))
        })
    }

    /// Sends a pull, and returns the response with any code. A rate limit is not a failure: the broker holds
    /// the pull for a while, and the pull is then sent again, as often as necessary.
    pub async fn pull_within_limits(
        &self,
        address: &str,
        request: &Request,
        timeout: Duration,
    ) -> Result<Frame, CallError> {
        loop {
            let response = self.client.call(address, request, timeout).await?;
            let is_limited = response.response_code() == ResponseCode::SystemBusy
                && response.remark.as_ref().is_some_and(|remark| remark.contains(RATE_LIMIT));
            if !is_limited {
                return Ok(response);
            }
        }
    }
}
