//! Asks the brokers whether an account may make a change, for its preview.

use serde_json::json;

use super::command::cli_of;
use super::template::Values;
use crate::access::User;
use rmq_cli::error::{CommandError, CommandResult, Kind};
use rmq_cli::output::Format;
use rmq_cli::output::html::Asked;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;

/// Fails if `user` may not send a request with `code` about the topic and the group in `values`. Blocks.
pub fn check(user: &User, code: RequestCode, values: &Values) -> CommandResult {
    let [topic, group, broker] = ["topic", "group", "broker"]
        .map(|name| Some(values.get(name)).filter(|value| !value.is_empty()));

    // Requests name their group in one of three fields, or in the body.
    let mut request = Request::of(code).with_body(json!({ "groupName": group }).to_string());
    for (field, value) in
        [("topic", topic), ("group", group), ("groupName", group), ("consumerGroup", group)]
    {
        if let Some(value) = value {
            request.fields.set(field, value.to_owned());
        }
    }

    let cli = cli_of(user, Format::Json, Asked::default());
    match cli.inquire(async |admin| Ok(admin.refusal_of(request, broker).await?))? {
        Some(reason) => {
            Err(CommandError::new(Kind::Refused, "this account may not make this change")
                .because(reason))
        }
        None => Ok(()),
    }
}
