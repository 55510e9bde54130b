//! Result of a request to one of several servers. `view.rs` describes how results are written as
//! JSON.

use serde::Serialize;

use rmq_client::error::ClientError;
use rmq_protocol::bodies::absence::AbsentMaster;
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::responses::ResponseCode;

/// Error of one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Failure {
    /// The complete error message.
    pub message: String,
    /// Response code of the server, if it returned one.
    pub code: Option<i32>,
    /// Whether the server could not be reached or did not answer.
    pub unreachable: bool,
    /// Whether the server rejected the request because of a missing permission.
    pub refused: bool,
    #[doc(hidden)]
    #[serde(skip)]
    pub lack: Option<Lack>,
}

/// What a server lacks for a request. The response code does not tell: the request may not have been
/// sent, or its code has several meanings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lack {
    /// The server does not have the request.
    Request,
    /// The broker runs without access control, and so has no accounts.
    AccessControl,
}

#[doc(hidden)]
impl Failure {
    /// A failure that no error of a server explains.
    pub fn because(cause: impl std::fmt::Display) -> Self {
        Self {
            message: cause.to_string(),
            code: None,
            unreachable: false,
            refused: false,
            lack: None,
        }
    }

    /// Whether the account lacks the permission for the request, or the server does not know the request.
    pub(crate) fn is_beyond_account_or_version(&self) -> bool {
        self.refused || self.is_unsupported()
    }

    pub fn is_unsupported(&self) -> bool {
        self.lack == Some(Lack::Request)
    }

    /// Whether a restart, a failover or less load can end it.
    pub fn is_temporary(&self) -> bool {
        let busy = [ResponseCode::SystemBusy, ResponseCode::ServiceNotAvailable];
        self.unreachable || busy.iter().any(|code| self.code == Some(code.code()))
    }
}

impl From<&ClientError> for Failure {
    fn from(error: &ClientError) -> Self {
        let lack = if error.is_unsupported() {
            Some(Lack::Request)
        } else {
            error.is_access_control_off().then_some(Lack::AccessControl)
        };
        Self {
            message: error.to_string(),
            code: error.response_code().map(|code| code.code()),
            unreachable: error.is_unreachable(),
            refused: error.is_refused(),
            lack,
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        Self::from(&error)
    }
}

/// Result of a change on one server.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    /// Address of the server.
    pub address: String,
    /// Name of the broker; null for name servers.
    pub broker_name: Option<BrokerName>,
    /// Why the change failed; null if it succeeded.
    pub error: Option<Failure>,
}

impl From<&AbsentMaster> for Outcome {
    fn from(master: &AbsentMaster) -> Self {
        let failure = Failure { unreachable: true, ..Failure::because(master) };
        Self {
            address: master.address.clone(),
            broker_name: Some(master.name.clone()),
            error: Some(failure),
        }
    }
}

impl Outcome {
    /// Whether the server has carried out the request.
    pub fn is_done(&self) -> bool {
        self.error.is_none()
    }
}
