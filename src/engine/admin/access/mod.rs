//! Shows and changes the accounts and white lists of access control on brokers.

pub mod users;

use std::collections::BTreeMap;

use super::servers::outcome::{Failure, Outcome};
use super::servers::{BrokerAt, Target};
use super::view::{AclConfigRow, AclVersionRow};
use super::{Admin, for_all};
use rmq_client::error::{ClientError, Result, unreadable};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::acl::{AclConfig, PlainAccessConfig};
use rmq_protocol::bodies::data_version::DataVersion;
use rmq_protocol::bodies::groups::heartbeat::HeartbeatData;
use rmq_protocol::bodies::json::fastjson;
use rmq_protocol::frame::Request;
use rmq_protocol::headers::acl::{
    AclInfoResponseHeader, DeleteAclConfigHeader, UpdateAclConfigHeader,
    UpdateGlobalWhiteAddrsHeader,
};
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;

/// A prepared change of an account or a user, for [`Admin::change_on`].
pub type AccessChange = Request;

/// The request that creates or changes an account.
pub fn account_change(account: &PlainAccessConfig) -> AccessChange {
    let list = |rights: &Option<Vec<String>>| rights.as_ref().map(|rights| rights.join(","));
    let header = UpdateAclConfigHeader {
        access_key: account.access_key.clone().unwrap_or_default(),
        secret_key: account.secret_key.clone(),
        white_remote_address: account.white_remote_address.clone(),
        admin: account.admin,
        default_topic_perm: account.default_topic_perm.clone(),
        default_group_perm: account.default_group_perm.clone(),
        topic_perms: list(&account.topic_perms),
        group_perms: list(&account.group_perms),
    };
    Request::with_header(RequestCode::UpdateAndCreateAclConfig, &header)
}

/// The request that deletes an account.
pub fn account_deletion(access_key: &str) -> Request {
    let header = DeleteAclConfigHeader { access_key: access_key.to_owned() };
    Request::with_header(RequestCode::DeleteAclConfig, &header)
}

/// The request that replaces a white list. `addresses` are separated by commas.
pub fn white_list_change(addresses: &str, file: Option<&str>) -> Request {
    let header = UpdateGlobalWhiteAddrsHeader {
        global_white_addrs: addresses.to_owned(),
        acl_file_full_path: file.map(str::to_owned),
    };
    Request::with_header(RequestCode::UpdateGlobalWhiteAddrsConfig, &header)
}

impl Admin {
    /// Returns whether a broker accepts the signature of this client.
    ///
    /// # Errors
    /// No broker responds.
    #[doc(hidden)]
    pub async fn is_account_accepted(&self) -> Result<bool> {
        // Every account may send a heartbeat. Without groups, it registers nothing.
        let request =
            Request::of(RequestCode::HeartBeat).with_body(HeartbeatData::default().encode());
        match self.ask_any_broker(&request).await {
            Ok(()) => Ok(true),
            Err(ClientError::Broker { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Whether the account may read the statistics of all topics and groups.
    ///
    /// # Errors
    /// No broker responds.
    #[doc(hidden)]
    pub async fn may_read_statistics(&self) -> Result<bool> {
        let mut request = Request::of(RequestCode::ViewBrokerStatsData);
        request.fields.set("statsName", "BROKER_PUT_NUMS");
        request.fields.set("statsKey", "-");
        match self.ask_any_broker(&request).await {
            Err(error) if error.is_refused() => Ok(false),
            // A broker looks for the statistics only after it has checked the rights.
            Ok(()) | Err(ClientError::Broker { .. }) => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Returns the reason, if all masters would refuse `request` to this account. `broker` selects one master.
    /// Only rmq's brokers tell that.
    #[doc(hidden)]
    pub async fn refusal_of(
        &self,
        mut request: Request,
        broker: Option<&str>,
    ) -> Result<Option<String>> {
        request.fields.set("requestCode", request.code.code().to_string());
        request.code = RequestCode::CheckRights;

        let mut masters = self.for_auxiliary_query().view().await?.masters().present();
        masters.retain(|master| {
            broker.is_none_or(|name| *master.name == *name || master.address == name)
        });
        let mut refusal = None;
        for master in masters {
            let response = self.session().ask(&master.address, master.named(), &request).await;
            refusal = match response {
                Err(ClientError::Broker { code: ResponseCode::NoPermission, remark, .. }) => {
                    Some(remark)
                }
                _ => None,
            };
            if refusal.is_none() {
                break;
            }
        }
        Ok(refusal)
    }

    async fn ask_any_broker(&self, request: &Request) -> Result<()> {
        let masters = self.for_auxiliary_query().view().await?.masters().present();
        let Some(broker) = masters.into_iter().next() else {
            return Err(ClientError::NoBroker { broker: BrokerName::default() });
        };
        self.session().ask(&broker.address, None, request).await.map(drop)
    }

    /// Creates or changes an account on every broker of `target`.
    pub async fn acl_account_put(
        &self,
        target: &Target,
        account: &PlainAccessConfig,
    ) -> Result<Vec<Outcome>> {
        let request = account_change(account);
        Ok(self.change_all(self.view_of(target).await?, request).await)
    }

    /// Deletes an account on every broker of `target`.
    pub async fn acl_account_delete(
        &self,
        target: &Target,
        access_key: &str,
    ) -> Result<Vec<Outcome>> {
        let request = account_deletion(access_key);
        Ok(self.change_all(self.view_of(target).await?, request).await)
    }

    /// Replaces the addresses that need no signature on every broker of `target`. `addresses` are
    /// separated by commas. `file` is the account file to change; by default, each broker changes
    /// its default file.
    pub async fn acl_white_list_set(
        &self,
        target: &Target,
        addresses: &str,
        file: Option<&str>,
    ) -> Result<Vec<Outcome>> {
        let request = white_list_change(addresses, file);
        Ok(self.change_all(self.view_of(target).await?, request).await)
    }

    /// Returns how often the account files have changed on each master of `target`.
    #[doc(hidden)]
    pub async fn acl_versions(&self, target: &Target) -> Result<Vec<AclVersionRow>> {
        Ok(self.acl_versions_of(self.view_of_masters(target).await?.present()).await)
    }

    /// Like [`Admin::acl_versions`], for each of `brokers`. Keeps their order.
    #[doc(hidden)]
    pub async fn acl_versions_of(&self, brokers: Vec<BrokerAt>) -> Vec<AclVersionRow> {
        let rows = for_all(brokers, |broker| {
            let admin = self.clone();
            async move {
                let (info, error) = match admin.acl_info(&broker.address).await {
                    Ok(info) => (info, None),
                    Err(error) => (Default::default(), Some(Failure::from(&error))),
                };
                let (header, files) = info;
                AclVersionRow {
                    cluster: header.cluster_name,
                    broker_name: header.broker_name,
                    broker_address: header.broker_addr,
                    address: broker.address,
                    files,
                    error,
                }
            }
        });
        rows.await
    }

    /// The number of account files of the broker at `address`.
    pub(super) async fn account_files_at(&self, address: &str) -> Result<usize> {
        let (_, files) = self.acl_info(address).await?;
        Ok(files.len())
    }

    async fn acl_info(
        &self,
        address: &str,
    ) -> Result<(AclInfoResponseHeader, BTreeMap<String, DataVersion>)> {
        let code = RequestCode::GetBrokerClusterAclInfo;
        let response = self.session().ask(address, None, &Request::of(code)).await?;
        let header: AclInfoResponseHeader = response.header().map_err(unreadable(code, address))?;

        // Only Apache 4.9 from 4.9.3 on, and rmq, name their files.
        let text = header
            .all_acl_file_version
            .clone()
            .unwrap_or_else(|| format!(r#"{{"plain_acl.yml":{}}}"#, header.version));
        let files = fastjson::read(text.as_bytes())
            .map_err(|error| ClientError::bad_response(code, address, error))?;
        Ok((header, files))
    }

    /// Returns the accounts, including their secrets, and the white list of each master of
    /// `target`.
    pub async fn acl_configs(&self, target: &Target) -> Result<Vec<AclConfigRow>> {
        self.whole(|admin| async move {
            Ok(admin.acl_configs_of(admin.view_of_masters(target).await?.present()).await)
        })
        .await
    }

    /// Like [`Admin::acl_configs`], for each of `brokers`. Keeps their order.
    #[doc(hidden)]
    pub async fn acl_configs_of(&self, brokers: Vec<BrokerAt>) -> Vec<AclConfigRow> {
        let rows = for_all(brokers, |broker| {
            let admin = self.clone();
            async move {
                let request = Request::of(RequestCode::GetBrokerClusterAclConfig);

                let response =
                    admin.body_of(&broker.address, None, &request, admin.timeout()).await;
                let (config, error): (Option<AclConfig>, _) = match response {
                    Ok(config) => (Some(config), None),
                    Err(error) => (None, Some(Failure::from(&error))),
                };
                AclConfigRow { broker, config, error }
            }
        });
        rows.await
    }
}
