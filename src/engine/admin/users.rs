//! Shows and changes the users of ACL 2.0 and their policies. Each broker name has its own.

use super::Admin;
use crate::engine::client::error::{Result, unreadable_body};
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::users::{AclInfo, UserInfo};
use crate::engine::protocol::headers::users::{
    ListAclsHeader, ListUsersHeader, SubjectHeader, UserHeader,
};
use crate::engine::protocol::request::table::RequestCode;
use crate::engine::remoting::frame::Request;

/// A change of the users of a broker.
#[derive(Clone, Debug)]
pub(crate) enum UserChange {
    /// Fails if the user exists.
    Create(UserInfo),
    /// Fails if the user does not exist.
    Update(UserInfo),
    /// Deletes a user by name, with the policies.
    Delete(String),
    /// Adds entries to the policies of a user. They replace those for the same resources.
    CreateAcl(AclInfo),
    /// Brokers treat this like [`UserChange::CreateAcl`].
    UpdateAcl(AclInfo),
    DeleteAcl(SubjectHeader),
}

impl UserChange {
    /// The request, for one broker or for [`Admin::on_each`].
    pub(crate) fn request(&self) -> Request {
        let of_user = |code, name: &str| Request::new(code, &UserHeader { username: name.into() });
        let user = |code, user: &UserInfo| of_user(code, &user.username).with_body(user.encode());
        let acl = |code, acl: &AclInfo| {
            Request::new(code, &subject_header(&acl.subject)).with_body(acl.encode())
        };
        match self {
            Self::Create(info) => user(RequestCode::CreateUser, info),
            Self::Update(info) => user(RequestCode::UpdateUser, info),
            Self::Delete(name) => of_user(RequestCode::DeleteUser, name),
            Self::CreateAcl(info) => acl(RequestCode::CreateAcl, info),
            Self::UpdateAcl(info) => acl(RequestCode::UpdateAcl, info),
            Self::DeleteAcl(header) => Request::new(RequestCode::DeleteAcl, header),
        }
    }
}

fn subject_header(subject: &str) -> SubjectHeader {
    SubjectHeader { subject: subject.to_owned(), ..SubjectHeader::default() }
}

impl Admin {
    /// Makes `change` on the broker at `address`.
    pub(crate) async fn change_users_at(&self, address: &str, change: &UserChange) -> Result<()> {
        self.session().ask(address, None, &change.request()).await.map(drop)
    }

    /// Returns a user of the broker at `address`, with the password.
    pub(crate) async fn user_at(&self, address: &str, name: &str) -> Result<Option<UserInfo>> {
        let header = UserHeader { username: name.to_owned() };
        self.body_if_any(address, Request::new(RequestCode::GetUser, &header)).await
    }

    /// Returns the users whose names contain `filter`, with their passwords.
    pub(crate) async fn users_at(
        &self,
        address: &str,
        filter: Option<&str>,
    ) -> Result<Vec<UserInfo>> {
        let header = ListUsersHeader { filter: filter.map(str::to_owned) };
        let request = Request::new(RequestCode::ListUsers, &header);
        Ok(self.body_if_any(address, request).await?.unwrap_or_default())
    }

    /// Returns the policies of `subject`; `None` if it has none. Fails if the user does not exist.
    pub(crate) async fn acl_at(&self, address: &str, subject: &str) -> Result<Option<AclInfo>> {
        self.body_if_any(address, Request::new(RequestCode::GetAcl, &subject_header(subject))).await
    }

    /// Returns the policies that match `filter`.
    pub(crate) async fn acls_at(
        &self,
        address: &str,
        filter: &ListAclsHeader,
    ) -> Result<Vec<AclInfo>> {
        let request = Request::new(RequestCode::ListAcls, filter);
        Ok(self.body_if_any(address, request).await?.unwrap_or_default())
    }

    async fn body_if_any<B: Body>(&self, address: &str, request: Request) -> Result<Option<B>> {
        let answer = self.session().ask(address, None, &request).await?;
        let body = Some(answer.body()).filter(|body| !body.is_empty());
        body.map(B::decode).transpose().map_err(unreadable_body(request.code, address))
    }
}
