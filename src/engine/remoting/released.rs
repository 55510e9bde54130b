//! Public functions that the product does not use. They name requests by the frozen [`RequestCode`].

use super::frame::{Frame, Request};
use crate::engine::protocol::request::ext::Header;
use crate::engine::protocol::request::table::RequestCode;

impl Frame {
    /// The code of a request.
    pub fn request_code(&self) -> RequestCode {
        self.code.into()
    }
}

impl Request {
    /// A request with a typed header and no body.
    pub fn new<'a>(code: RequestCode, header: &impl Header<'a>) -> Self {
        Self::with_header(code.into(), header)
    }

    /// A request whose header fields have short names (310, 320).
    pub fn short<'a>(code: RequestCode, header: &impl Header<'a>) -> Self {
        Self::with_short_header(code.into(), header)
    }

    /// A request without header fields.
    pub fn bare(code: RequestCode) -> Self {
        Self { code, ..Self::of(code.into()) }
    }
}
