//! Requests to controllers, which know the master of each broker name.

use super::outcome::{Failure, Outcome};
use crate::Admin;
use rmq_client::error::{ClientError, Result, unreadable};
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::controller::{Epochs, SyncStates};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::five::{
    ControllersResponseHeader, ElectMasterHeader, ElectMasterResponseHeader, ForgetBrokersHeader,
};
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::controller;
use rmq_util::properties;

const ELECT_MASTER: RequestCode = RequestCode::Other(controller::ELECT_MASTER);
const GET_CONTROLLERS: RequestCode = RequestCode::Other(controller::GET_CONTROLLERS);
const GET_SYNC_STATES: RequestCode = RequestCode::Other(controller::GET_SYNC_STATES);
const UPDATE_CONFIG: RequestCode = RequestCode::Other(controller::UPDATE_CONFIG);
const GET_CONFIG: RequestCode = RequestCode::Other(controller::GET_CONFIG);
const FORGET_BROKERS: RequestCode = RequestCode::Other(controller::FORGET_BROKERS);

#[doc(hidden)]
impl Admin {
    /// Returns the members and the leader of the group of the controller at `address`.
    pub async fn controllers(&self, address: &str) -> Result<ControllersResponseHeader> {
        let response = self.session().ask(address, None, &Request::of(GET_CONTROLLERS)).await?;
        response.header().map_err(unreadable(GET_CONTROLLERS, address))
    }

    async fn leading_controller(&self, address: &str) -> Result<String> {
        let leader = self.controllers(address).await?.leader_address;
        let problem = "the controllers have no leader; start a majority of them";
        leader.ok_or_else(|| ClientError::bad_response(GET_CONTROLLERS, address, problem))
    }

    /// Returns the master and the replicas of each of `brokers`.
    pub async fn sync_states(
        &self,
        controller: &str,
        brokers: Vec<BrokerName>,
    ) -> Result<SyncStates> {
        let leader = self.leading_controller(controller).await?;
        let request = Request::of(GET_SYNC_STATES).with_body(brokers.encode());
        self.body_of(&leader, None, &request, self.timeout()).await
    }

    /// Makes a broker the master of its name.
    pub async fn elect_master(
        &self,
        controller: &str,
        header: &ElectMasterHeader,
    ) -> Result<ElectMasterResponseHeader> {
        let leader = self.leading_controller(controller).await?;
        let response =
            self.session().ask(&leader, None, &Request::with_header(ELECT_MASTER, header)).await?;
        response.header().map_err(unreadable(ELECT_MASTER, &leader))
    }

    /// Makes the controllers forget brokers.
    pub async fn forget_brokers(
        &self,
        controller: &str,
        header: &ForgetBrokersHeader,
    ) -> Result<()> {
        let leader = self.leading_controller(controller).await?;
        self.session()
            .ask(&leader, None, &Request::with_header(FORGET_BROKERS, header))
            .await
            .map(drop)
    }

    /// Returns the keys and values of the controller at `address`.
    pub async fn controller_config(&self, address: &str) -> Result<Vec<(String, String)>> {
        let response = self.session().ask(address, None, &Request::of(GET_CONFIG)).await?;
        let entries = properties::parse(&String::from_utf8_lossy(response.body()));
        Ok(entries.into_iter().map(|entry| (entry.key, entry.value)).collect())
    }

    /// Sets `key` on the controller at `address`.
    pub async fn controller_config_set(&self, address: &str, key: &str, value: &str) -> Outcome {
        let request = Request::of(UPDATE_CONFIG).with_body(properties::line(key, value));
        let error = self.session().ask(address, None, &request).await.err();
        let error = error.as_ref().map(Failure::from);
        Outcome { address: address.to_owned(), broker_name: None, error }
    }

    /// Returns which master has written which part of the log of the broker at `address`.
    pub async fn epochs_at(&self, address: &str) -> Result<Epochs> {
        self.body_of(address, None, &Request::of(RequestCode::GetEpochs), self.timeout()).await
    }
}
