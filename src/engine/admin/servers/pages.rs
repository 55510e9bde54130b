//! Reads all topics or all groups from a broker of Apache that returns them in pages.

use std::time::Duration;

use bytes::Bytes;
use serde_json::{Map, Value};

use crate::Admin;
use rmq_client::error::{ClientError, Result, unreadable};
use rmq_protocol::bodies::json::fastjson;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;

/// Entries that are requested at a time. A broker can return fewer.
const PAGE_SIZE: usize = 2000;
/// Limits the requests for a table that keeps changing.
const MAX_PAGES: usize = 1000;

/// The field names with which a request and its response describe a page.
pub(crate) struct Paging {
    request: RequestCode,
    start: &'static str,
    size: &'static str,
    total: &'static str,
    table: &'static str,
}

impl Paging {
    pub(crate) fn of(request: RequestCode) -> Option<Self> {
        match request {
            RequestCode::GetAllTopicConfig => Some(Self {
                request,
                start: "topicSeq",
                size: "maxTopicNum",
                total: "totalTopicNum",
                table: "topicConfigTable",
            }),
            RequestCode::GetAllSubscriptionGroupConfig => Some(Self {
                request,
                start: "groupSeq",
                size: "maxGroupNum",
                total: "totalGroupNum",
                table: "subscriptionGroupTable",
            }),
            _ => None,
        }
    }
}

impl Admin {
    /// Returns the body that the broker would send without pages.
    pub(crate) async fn joined_pages(
        &self,
        address: &str,
        paging: Paging,
        timeout: Duration,
    ) -> Result<Bytes> {
        let invalid = |problem: &dyn std::fmt::Display| {
            ClientError::bad_response(paging.request, address, problem)
        };

        let mut joined = Map::new();
        let mut read = 0;
        for _ in 0..MAX_PAGES {
            let mut request = Request::of(paging.request);
            request.fields.set(paging.start, read.to_string());
            request.fields.set(paging.size, PAGE_SIZE.to_string());
            if let Some(version) = joined.get("dataVersion") {
                request.fields.set("dataVersion", Value::to_string(version));
            }
            let response = self.session.ask_within(address, None, &request, timeout).await?;

            // A response without a total is not paged, and has the whole table.
            let Some(total) =
                response.fields().get(paging.total).map_err(unreadable(paging.request, address))?
            else {
                return Ok(response.body_bytes());
            };
            let total: usize = total.parse().map_err(|error| invalid(&error))?;
            let page: Map<String, Value> =
                fastjson::read(response.body()).map_err(|error| invalid(&error))?;

            if read > 0 && page.get("dataVersion") != joined.get("dataVersion") {
                // A change moves the positions of the entries.
                joined.clear();
                read = 0;
                continue;
            }

            add_page(&mut joined, page);
            read = joined.get(paging.table).and_then(Value::as_object).map_or(0, Map::len);
            if read >= total {
                return Ok(Value::Object(joined).to_string().into());
            }
        }
        Err(invalid(&format!("the table is incomplete after {MAX_PAGES} pages")))
    }
}

fn add_page(joined: &mut Map<String, Value>, page: Map<String, Value>) {
    for (name, part) in page {
        match (joined.entry(name).or_insert(Value::Null), part) {
            (Value::Object(entries), Value::Object(more)) => entries.extend(more),
            (value, part) => *value = part,
        }
    }
}
