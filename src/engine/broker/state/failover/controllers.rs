//! Sends the announcements of a broker in controller mode to all of its controllers.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;

use crate::config::keys::BrokerConfig;
use crate::state::registration::name_lookup::{look_up, one_for_each_server};
use rmq_protocol::bodies::pair::{self, ANNOUNCE, Announcement, AnnouncementResponse};
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::client::Client;
use rmq_remoting::tls::ClientTls;
use rmq_util::tasks::join_all;

/// Timeout for a controller, and for the lookup of its name.
const TIMEOUT: Duration = Duration::from_millis(700);
/// Maximum number of controllers behind one address.
const MAX_BEHIND_BALANCER: usize = 9;

pub struct Controllers {
    /// Signs nothing, because controllers know no accounts.
    client: Arc<Client>,
    /// Why each controller has failed to respond to the last announcement.
    failures: Mutex<BTreeMap<String, String>>,
    /// The controllers behind the only configured address, if that is a load balancer.
    behind_balancer: Mutex<Vec<String>>,
}

/// The response of one controller.
pub struct ControllerResponse {
    pub controller: String,
    pub ip: IpAddr,
    pub bulletin: AnnouncementResponse,
}

impl Controllers {
    pub fn new(tls: Option<Arc<ClientTls>>) -> Self {
        Self {
            client: Client::between_nodes(None, tls),
            failures: Mutex::default(),
            behind_balancer: Mutex::default(),
        }
    }

    /// Returns the responses that came in time. Logs each new kind of failure once.
    pub async fn announce(
        &self,
        config: &BrokerConfig,
        announcement: &Announcement,
    ) -> Vec<ControllerResponse> {
        let request =
            Request::of(RequestCode::Other(ANNOUNCE)).with_body(pair::encode(announcement));
        let configured = addresses(config).await;
        let controllers = self.to_call(&configured);
        let results =
            join_all(controllers.iter().map(|address| self.announce_to(address, &request))).await;

        let mut failures = self.failures.lock();
        let earlier = std::mem::take(&mut *failures);
        let mut responses = Vec::new();
        for (controller, result) in controllers.into_iter().zip(results) {
            match result {
                Ok(response) => responses.push(response),
                Err(problem) => {
                    if !earlier.contains_key(&controller) {
                        tracing::warn!(controller, problem, "a controller does not answer");
                    }
                    failures.insert(controller, problem);
                }
            }
        }

        // A single address that is not among the controllers which the response lists is a load
        // balancer. Later announcements go to these controllers directly.
        if let [only] = &configured[..]
            && let Some(response) = responses.first()
        {
            let all = &response.bulletin.controllers;
            let is_balancer = (2..=MAX_BEHIND_BALANCER).contains(&all.len()) && !all.contains(only);
            *self.behind_balancer.lock() = if is_balancer { all.clone() } else { Vec::new() };
        }
        responses
    }

    /// The controllers to call. Through a load balancer, two brokers would reach different
    /// controllers, and neither would reach its witness. So the address of the balancer is used
    /// only while no controller responds directly.
    fn to_call(&self, configured: &[String]) -> Vec<String> {
        let mut controllers =
            if configured.len() == 1 { self.behind_balancer.lock().clone() } else { Vec::new() };
        let failures = self.failures.lock();
        if controllers.iter().all(|address| failures.contains_key(address)) {
            controllers.extend_from_slice(configured);
        }
        controllers
    }

    async fn announce_to(
        &self,
        controller: &str,
        request: &Request,
    ) -> Result<ControllerResponse, String> {
        // A controller that has just started should be found at once, without the growing pauses.
        if self.failures.lock().contains_key(controller) {
            self.client.disconnect(controller).await;
        }
        let connection = self.client.connection(controller, TIMEOUT).await;
        let ip = connection.map_err(|error| error.to_string())?.peer().ip().to_canonical();

        let response = self.client.call(controller, request, TIMEOUT).await;
        let response = response.map_err(|error| error.to_string())?;
        match response.response_code() {
            ResponseCode::Success => {
                let bulletin = pair::decode(response.body()).map_err(|error| error.to_string())?;
                Ok(ControllerResponse { controller: controller.to_owned(), ip, bulletin })
            }
            ResponseCode::RequestCodeNotSupported => {
                Err("it is no controller of rmq; replace Apache's controllers first".to_owned())
            }
            _ => Err(response.remark.as_deref().unwrap_or_default().to_owned()),
        }
    }
}

async fn addresses(config: &BrokerConfig) -> Vec<String> {
    let names = config.controllers();
    if !config.fetch_controller_addr_by_dns_lookup {
        return names;
    }
    let mut all = Vec::new();
    for name in names {
        match tokio::time::timeout(TIMEOUT, look_up(&name)).await {
            Ok(Ok(found)) => all.extend(one_for_each_server(found)),
            // The announcement to this name then reports the failure.
            _ => all.push(name),
        }
    }
    all
}
