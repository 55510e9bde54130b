//! Decides about requests that are not for the broker itself: those to a name server that shares its port,
//! and those for the page with the metrics.

use std::net::IpAddr;

use super::Acl;
use super::decide::Principal;
use super::users::policy::{Actions, Kind, Need};
use super::users::settings::Checks;
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::signature::{Credentials, SIGNATURE};

impl Acl {
    /// The checks for the requests that no white list names.
    pub(crate) fn usual_checks(&self) -> Checks {
        self.user_auth.as_ref().map_or(Checks::ALL, |user_auth| user_auth.usual_checks())
    }

    /// Signs a request with which this broker changes its routes.
    pub(crate) fn sign_registration(&self, request: &mut Request) {
        let admin = self.own_credentials().filter(|account| self.is_admin(&account.access_key));
        admin.as_ref().unwrap_or(&self.process_account).sign_request(request);
    }

    /// Like [`Acl::check`], for a request to the name server that shares the port of this broker.
    pub(crate) fn check_for_name_server(
        &self,
        request: &Frame,
        peer: IpAddr,
    ) -> Result<(), String> {
        match self.check(request, peer) {
            Err(_) if is_signed_by(&self.process_account, request) => Ok(()),
            checked => checked,
        }
    }

    /// Checks that the client at `peer`, which has this name and password, may read the metrics. They name
    /// all topics and groups.
    pub(crate) fn check_metrics_reader(
        &self,
        login: Option<(String, String)>,
        peer: IpAddr,
    ) -> Result<(), String> {
        let rules = self.rules.read().clone();
        let Some(user_auth) = self.user_auth.as_ref().filter(|_| !rules.is_white(peer)) else {
            return Ok(());
        };
        let (name, password) = login.ok_or("the request has no user")?;
        // Compares signatures, which takes the same time for each wrong password.
        let signature = Credentials::new(&name, password).sign(std::iter::empty(), b"");
        let has_password = |principal: &Principal<'_>| {
            principal.credentials().verify(std::iter::empty(), b"", &signature)
        };
        match self.principal(&rules, Some(&name)).ok().filter(has_password) {
            None => Err("the name or the password is wrong".to_owned()),
            Some(Principal::User(user)) if user_auth.usual_checks().rights => {
                user.check(Need::new(Kind::Cluster, &user_auth.cluster, Actions::GET), peer)
            }
            Some(Principal::Account(account)) if self.is_strict && !account.admin => {
                Err(format!("the account {name} is no administrator"))
            }
            Some(_) => Ok(()),
        }
    }
}

/// Whether `request` has the signature of `account`.
pub(crate) fn is_signed_by(account: &Credentials, request: &Frame) -> bool {
    let Ok(fields) = request.fields().to_list() else { return false };
    let signature = request.fields().get(SIGNATURE).ok().flatten().unwrap_or_default();
    let fields = fields.0.iter().map(|(name, value)| (&**name, value.as_str()));
    account.verify(fields, request.body(), &signature)
}
