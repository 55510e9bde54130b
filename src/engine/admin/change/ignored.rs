//! Refuses a change with a setting that the release of the broker would ignore, or reject with an exception.

use crate::Admin;
use crate::toolkit::apply::catalog::DEFAULT_ATTRIBUTES;
use crate::topics::change::attribute_changes;
use rmq_client::error::{ClientError, Result};
use rmq_client::session::abilities::Abilities;
use rmq_protocol::bodies::Body;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::frame::Request;
use rmq_protocol::request::codes::RequestCode;

/// A part of a request that some releases ignore.
struct NewerSetting {
    name: String,
    is_kept_by: fn(Abilities) -> bool,
}

impl NewerSetting {
    /// The first attribute that `changes` set to a value other than its default.
    fn of_attributes<'c>(changes: impl Iterator<Item = (&'c str, &'c str)>) -> Option<Self> {
        let mut added =
            changes.filter_map(|(change, value)| Some((change.strip_prefix('+')?, value)));
        let (name, value) = added.find(|attribute| !DEFAULT_ATTRIBUTES.contains(attribute))?;
        let is_kept_by = match value {
            _ if name.starts_with("lite.") => Abilities::has_lite_topics,
            "LITE" => Abilities::has_lite_topics,
            "PRIORITY" => Abilities::has_priority_topics,
            _ => Abilities::has_settings_of_5,
        };
        Some(Self { name: format!("the attribute {name}={value}"), is_kept_by })
    }

    /// The first such part of `request`. `None` if it has none, or if its body cannot be decoded.
    fn of(request: &Request) -> Option<Self> {
        let setting = |name: &str, is_kept_by| Some(Self { name: name.to_owned(), is_kept_by });
        match request.code {
            RequestCode::UpdateAndCreateTopic => {
                Self::of_attributes(attribute_changes(request.fields.get("attributes")?))
            }
            RequestCode::UpdateAndCreateSubscriptionGroup => {
                let group = SubscriptionGroupConfig::decode(&request.body).ok()?;
                let attributes =
                    group.attributes.iter().map(|(name, value)| (name.as_str(), value.as_str()));
                match Self::of_attributes(attributes) {
                    None if group.consume_message_orderly => {
                        setting("the order of a consumer group", Abilities::has_settings_of_5)
                    }
                    found => found,
                }
            }
            RequestCode::DeleteSubscriptionGroup if deletes_offsets(request) => {
                setting("the deletion of offsets", Abilities::deletes_offsets)
            }
            RequestCode::UpdateGlobalWhiteAddrsConfig
                if request.fields.get("aclFileFullPath").is_some() =>
            {
                setting("the choice of an account file", Abilities::selects_account_files)
            }
            _ => None,
        }
    }
}

impl Admin {
    /// Fails if the broker at `address` would ignore a part of `request`.
    #[doc(hidden)]
    pub async fn refuse_ignored(&self, address: &str, request: &Request) -> Result<()> {
        if request.code == RequestCode::DeleteSubscriptionGroup && !deletes_offsets(request) {
            return self.refuse_undone_deletion(address, request).await;
        }
        let Some(NewerSetting { name, is_kept_by }) = NewerSetting::of(request) else {
            return Ok(());
        };

        let server = self.abilities(address).await?;
        if is_kept_by(server) {
            return Ok(());
        }

        let reason = format!("{server} does not support {name}; leave that setting out");
        Err(ClientError::unsupported(request.code, address, reason))
    }

    /// Fails if the broker would create the group again, because the deletion keeps its offsets.
    async fn refuse_undone_deletion(&self, address: &str, request: &Request) -> Result<()> {
        let server = self.abilities(address).await?;
        if !server.deletes_groups_only_with_offsets() {
            return Ok(());
        }
        let reason = format!(
            "{server} would create the group again, with default settings; delete its offsets too \
             (with mqadmin: -r true), or set autoCreateSubscriptionGroup=false"
        );
        Err(ClientError::unsupported(request.code, address, reason))
    }
}

fn deletes_offsets(deletion: &Request) -> bool {
    deletion.fields.get("removeOffset") == Some("true")
}
