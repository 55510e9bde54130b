//! Requests about the lite topics of an Apache broker.

use crate::engine::admin::Admin;
use crate::engine::client::error::Result;
use crate::engine::protocol::bodies::Body;
use crate::engine::protocol::bodies::five::lite::{
    LiteBroker, LiteClient, LiteGroup, LiteTopic, ParentTopic,
};
use crate::engine::protocol::headers::five::LiteHeader;
use crate::engine::protocol::request::kinds::RequestKind;
use crate::engine::remoting::frame::Request;

/// The answer to a question about lite topics.
pub(crate) trait LiteReport: Body {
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

impl Admin {
    /// Asks the broker at `address` for a report.
    pub(crate) async fn lite_report<R: LiteReport>(
        &self,
        address: &str,
        header: &LiteHeader,
    ) -> Result<R> {
        let request = Request::with_header(RequestKind::from(R::CODE), header);
        self.body_of(address, None, &request, self.timeout()).await
    }

    /// Makes the broker at `address` offer all waiting lite topics to a group, or to one of its members.
    pub(crate) async fn dispatch_lite_topics(
        &self,
        address: &str,
        header: &LiteHeader,
    ) -> Result<()> {
        self.session()
            .ask(address, None, &Request::with_header(RequestKind::TriggerLiteDispatch, header))
            .await
            .map(drop)
    }
}
