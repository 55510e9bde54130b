//! Asks a broker for what it has in light queues, which no list of topics or offsets shows.

use super::cluster_handle::ClusterHandle;
use rmq_client::error::Result;
use rmq_protocol::bodies::five::lite::{LiteBroker, PlainQueues};
use rmq_protocol::frame::Request;
use rmq_protocol::names::BrokerName;
use rmq_protocol::request::codes::RequestCode;
use rmq_util::properties;

#[derive(Clone, Copy, Debug)]
pub enum LightContent {
    /// An Apache broker has light queues enabled, and does not report their unread messages.
    Unknown,
    Known {
        plain: PlainQueues,
        /// Number of lite topics with unfinished messages, counted for each group.
        unfinished_names: i64,
    },
}

impl ClusterHandle {
    /// Asks for the lite topics only if the caller `needs_lite`.
    pub async fn light_content(
        &self,
        broker: &BrokerName,
        needs_lite: bool,
    ) -> Result<LightContent> {
        let settings = self.settings(broker).await?;
        let value = |key| properties::value(&settings, key);
        let is_enabled =
            value("enableLmq") == Some("true") && value("enableMultiDispatch") == Some("true");
        let reports = self.abilities(broker).await?.is_rmq();
        if is_enabled && !reports {
            return Ok(LightContent::Unknown);
        }

        let mut info = LiteBroker::default();
        if reports && (is_enabled || needs_lite) {
            info = self.body(broker, &Request::of(RequestCode::GetBrokerLiteInfo)).await?;
        }
        let plain = info.plain_queues.unwrap_or_default();
        Ok(LightContent::Known { plain, unfinished_names: info.offset_table_size })
    }
}
