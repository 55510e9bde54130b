//! Requests about the lite topics of a broker.

use crate::Admin;
use rmq_client::error::Result;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::five::lite::{LiteBroker, LiteClient, LiteGroup, LiteTopic, ParentTopic};
use rmq_protocol::frame::Request;
use rmq_protocol::headers::five::LiteHeader;
use rmq_protocol::names::TopicName;
use rmq_protocol::request::codes::RequestCode;

/// The response to a request about lite topics.
pub trait LiteReport: Body {
    /// Code of the request.
    const CODE: i32;
}

impl LiteReport for LiteBroker {
    const CODE: i32 = 200_074;
}

impl LiteReport for ParentTopic {
    const CODE: i32 = 200_075;
}

impl LiteReport for LiteTopic {
    const CODE: i32 = 200_076;
}

impl LiteReport for LiteClient {
    const CODE: i32 = 200_077;
}

impl LiteReport for LiteGroup {
    const CODE: i32 = 200_078;
}

#[doc(hidden)]
impl Admin {
    /// Asks the broker at `address` for a report.
    pub async fn lite_report<R: LiteReport>(
        &self,
        address: &str,
        header: &LiteHeader,
    ) -> Result<R> {
        let request = Request::with_header(RequestCode::from(R::CODE), header);
        self.body_of(address, None, &request, self.timeout()).await
    }

    /// The parents that have the lite topic `name` on the broker at `address`.
    pub(crate) async fn parents_with(&self, address: &str, name: &str) -> Result<Vec<TopicName>> {
        let mut parents = Vec::new();
        if !self.abilities(address).await?.has_lite_topics() {
            return Ok(parents);
        }

        let broker = match self.lite_report::<LiteBroker>(address, &LiteHeader::default()).await {
            Err(error) if error.is_unsupported() => return Ok(parents),
            broker => broker?,
        };

        // `topic_meta` has an entry for each parent topic.
        for parent in broker.topic_meta.into_keys() {
            let header = LiteHeader {
                parent_topic: Some(parent.clone()),
                lite_topic: Some(name.to_owned()),
                ..LiteHeader::default()
            };
            let topic = self.if_available(
                "all lite topics",
                self.lite_report::<LiteTopic>(address, &header).await,
            )?;
            // A lite topic counts only if it has had a message.
            if topic.is_some_and(|topic| topic.topic_offset.max_offset.0 > 0) {
                parents.push(parent);
            }
        }
        Ok(parents)
    }

    /// Requests a report that only adds details to another result. A missing permission is a
    /// warning, and any other failure is a gap.
    pub async fn lite_details<R: LiteReport>(
        &self,
        address: &str,
        header: &LiteHeader,
    ) -> Option<R> {
        let report = self.lite_report(address, header).await;
        self.or_gap(self.if_available("the lite topics", report)).flatten()
    }

    /// Makes the broker at `address` offer all waiting lite topics to a group, or to one of its members.
    pub async fn dispatch_lite_topics(&self, address: &str, header: &LiteHeader) -> Result<()> {
        self.session()
            .ask(address, None, &Request::with_header(RequestCode::TriggerLiteDispatch, header))
            .await
            .map(drop)
    }
}
