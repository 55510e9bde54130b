//! Shows and changes the users of ACL 2.0 and their policies. Each broker name has its own.

use crate::servers::BrokerAt;
use crate::servers::outcome::Failure;
use crate::view::AclConfigRow;
use crate::{Admin, for_all};
use rmq_client::error::{Result, unreadable_body};
use rmq_client::session::abilities::Abilities;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::users::{AclInfo, UserInfo, UserRecord, UserTable, subject_of};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::users::{ListAclsHeader, ListUsersHeader, SubjectHeader, UserHeader};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

/// A change of the users of a broker.
#[derive(Clone, Debug)]
pub enum UserChange {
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

/// The accounts and the users of a broker. Contains secrets, which must be hidden before printing.
pub struct Access {
    /// The accounts of RocketMQ 4. The row has an error only if the users cannot be read either.
    pub accounts: AclConfigRow,
    pub users: Option<UserTable>,
    /// Whether the broker has accounts that it can change, but not list.
    pub hides_accounts: bool,
}

impl Access {
    pub fn user(&self, name: &str) -> Option<&UserRecord> {
        self.users.as_ref()?.get(name)
    }
}

impl UserChange {
    /// The changes that turn `old` into `new`. Entries are added before others are removed, so that
    /// the user never loses a permission that is in both records.
    pub fn between(old: Option<&UserRecord>, new: &UserRecord) -> Vec<Self> {
        let subject = subject_of(&new.user.username);
        let old_entries = || old.into_iter().flat_map(UserRecord::entries);
        let mut changes = Vec::new();
        if old.is_none() {
            changes.push(Self::Create(new.user.clone()));
        }

        // `UpdateAcl` adds entries, and replaces those for the same resources. It removes none.
        if new.entries().any(|entry| old_entries().all(|old| old != entry)) {
            let mut policies = new.policies.clone();
            policies.retain(|policy| !policy.entries.is_empty());
            changes.push(Self::UpdateAcl(AclInfo { policies, subject: subject.clone() }));
        }

        for (policy, old) in old_entries() {
            if new
                .entries()
                .all(|(new_policy, entry)| new_policy != policy || entry.resource != old.resource)
            {
                let policy_type = Some(policy.to_owned());
                let resource = Some(old.resource.clone());
                let subject = subject.clone();
                changes.push(Self::DeleteAcl(SubjectHeader { subject, policy_type, resource }));
            }
        }

        // Last, because the user may be the one that signs these requests.
        if old.is_some_and(|old| old.user != new.user) {
            changes.push(Self::Update(new.user.clone()));
        }
        changes
    }

    /// The request, for [`Admin::change_on`].
    pub fn request(&self) -> Request {
        let of_user =
            |code, name: &str| Request::with_header(code, &UserHeader { username: name.into() });
        let user = |code, user: &UserInfo| of_user(code, &user.username).with_body(user.encode());
        let acl = |code, acl: &AclInfo| {
            Request::with_header(code, &subject_header(&acl.subject)).with_body(acl.encode())
        };

        match self {
            Self::Create(info) => user(RequestCode::CreateUser, info),
            Self::Update(info) => user(RequestCode::UpdateUser, info),
            Self::Delete(name) => of_user(RequestCode::DeleteUser, name),
            Self::CreateAcl(info) => acl(RequestCode::CreateAcl, info),
            Self::UpdateAcl(info) => acl(RequestCode::UpdateAcl, info),
            Self::DeleteAcl(header) => Request::with_header(RequestCode::DeleteAcl, header),
        }
    }
}

fn subject_header(subject: &str) -> SubjectHeader {
    SubjectHeader { subject: subject.to_owned(), ..SubjectHeader::default() }
}

#[doc(hidden)]
impl Admin {
    /// Returns the accounts and the users of each of `brokers`, in their order.
    pub async fn access_of(&self, brokers: Vec<BrokerAt>) -> Vec<Access> {
        let rows = for_all(self.acl_configs_of(brokers).await, |mut accounts| {
            let admin = self.clone();
            async move {
                if accounts.error.as_ref().is_some_and(|error| error.unreachable) {
                    return Access { accounts, users: None, hides_accounts: false };
                }
                let users = admin.user_table_at(&accounts.broker.address).await;

                // A broker can have only one of the two systems, so one readable table is a success.
                accounts.error = match (accounts.error.take(), &users) {
                    (Some(failure), Err(error)) => {
                        let is_about_users = (failure.is_unsupported() && !error.is_unsupported())
                            || error.response_code() == Some(ResponseCode::NoPermission);
                        Some(if is_about_users { Failure::from(error) } else { failure })
                    }
                    (None, _) | (_, Ok(_)) => None,
                };

                let hides_accounts = admin.hides_accounts(&accounts).await;
                Access { accounts, users: users.ok(), hides_accounts }
            }
        });
        rows.await
    }

    /// Whether `row` has an error only because the release of its broker cannot list accounts.
    pub async fn hides_accounts(&self, row: &AclConfigRow) -> bool {
        row.error.as_ref().is_some_and(Failure::is_unsupported)
            && self.abilities(&row.broker.address).await.is_ok_and(Abilities::hides_accounts)
    }

    /// Returns a user of the broker at `address`, with the password.
    pub async fn user_at(&self, address: &str, name: &str) -> Result<Option<UserInfo>> {
        let header = UserHeader { username: name.to_owned() };
        self.body_if_any(address, Request::with_header(RequestCode::GetUser, &header)).await
    }

    /// Returns the users whose names contain `filter`, with their passwords.
    pub async fn users_at(&self, address: &str, filter: Option<&str>) -> Result<Vec<UserInfo>> {
        let header = ListUsersHeader { filter: filter.map(str::to_owned) };
        let request = Request::with_header(RequestCode::ListUsers, &header);
        Ok(self.body_if_any(address, request).await?.unwrap_or_default())
    }

    /// Returns the policies of `subject`; `None` if it has none. Fails if the user does not exist.
    pub async fn acl_at(&self, address: &str, subject: &str) -> Result<Option<AclInfo>> {
        self.body_if_any(
            address,
            Request::with_header(RequestCode::GetAcl, &subject_header(subject)),
        )
        .await
    }

    /// Returns the policies that match `filter`.
    pub async fn acls_at(&self, address: &str, filter: &ListAclsHeader) -> Result<Vec<AclInfo>> {
        let request = Request::with_header(RequestCode::ListAcls, filter);
        Ok(self.body_if_any(address, request).await?.unwrap_or_default())
    }

    /// Returns all users of the broker at `address`, with their passwords and policies.
    pub async fn user_table_at(&self, address: &str) -> Result<UserTable> {
        let users = self.users_at(address, None).await?;
        Ok(UserTable::join(users, self.acls_at(address, &ListAclsHeader::default()).await?))
    }

    async fn body_if_any<B: Body>(&self, address: &str, request: Request) -> Result<Option<B>> {
        let response = self.session().ask(address, None, &request).await?;
        let body = Some(response.body()).filter(|body| !body.is_empty());
        body.map(B::decode).transpose().map_err(unreadable_body(request.code, address))
    }
}
