//! Finds out what kind of server is at an address, and what it can do. No other module compares versions of servers.
//!
//! Old releases of Apache never respond to a request that they do not know, so the client cannot simply try a
//! request. A session requests the settings of each server once, and again after it has lost a connection.
//! The header of the response contains the release. Servers of rmq add the field [`ABILITIES`].

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OnceCell;

use rmq_protocol::frame::Frame;
use rmq_protocol::request::availability::{
    ABILITIES, Availability, RESET_TO_OFFSETS, Release, USE_NAME_SERVER,
};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::responses::ResponseCode;
use rmq_protocol::version::CURRENT_VERSION;
use rmq_util::properties;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ServerKind {
    Rmq,
    Apache4,
    /// Also every newer release.
    Apache5,
    /// A proxy of Apache or of rmq. It has no settings.
    Proxy,
    /// rmq or Apache 4.9.7, whose settings the account may not read.
    Undisclosed,
}

/// What a broker or a name server can do.
#[derive(Clone, Copy, Debug)]
pub struct Abilities {
    pub kind: ServerKind,
    release: Release,
    /// Whether a reset can name a queue and an offset. Other brokers ignore both, and reset all queues.
    pub resets_single_queues: bool,
    /// Whether a reset can list the offsets to which online members move.
    pub resets_to_offsets: bool,
    /// Whether the settings show that the accounts of ACL 1.0 are off.
    lacks_accounts: bool,
    /// Whether the settings show that the broker has no store for the users of ACL 2.0.
    lacks_users: bool,
    /// Whether the settings show that the broker creates no consumer group by itself.
    creates_no_groups: bool,
}

impl Abilities {
    /// Derives the abilities of a server from its `response` to the request for its settings. The response
    /// can be an error.
    pub(super) fn of(response: &Frame) -> Self {
        let list = properties::parse(&String::from_utf8_lossy(response.body()));
        let settings: BTreeMap<&str, &str> =
            list.iter().map(|setting| (setting.key.as_str(), setting.value.as_str())).collect();

        let has_settings = response.response_code() == ResponseCode::Success;
        let release = Release(response.version);

        // rmq reports `CURRENT_VERSION`, the version of Apache 4.9.7. A refusal has no further field, so it does
        // not distinguish these two. `syncBrokerMetadataPeriod` is a setting of Apache 5.
        let named = response.fields().get(ABILITIES).ok().flatten();
        let kind = if named.is_some() {
            ServerKind::Rmq
        } else if response.response_code() == ResponseCode::RequestCodeNotSupported {
            ServerKind::Proxy
        } else if release >= Release::new(5, 0, 0)
            || settings.contains_key("syncBrokerMetadataPeriod")
        {
            ServerKind::Apache5
        } else if response.version != CURRENT_VERSION || has_settings {
            ServerKind::Apache4
        } else {
            ServerKind::Undisclosed
        };

        let resets_itself = match settings.get("useServerSideResetOffset") {
            Some(value) => *value == "true",
            None => release >= Release::new(5, 1, 0),
        };

        Self {
            kind,
            release,
            resets_single_queues: kind == ServerKind::Rmq || resets_itself,
            resets_to_offsets: named
                .is_some_and(|names| names.split(',').any(|name| name == RESET_TO_OFFSETS)),
            lacks_accounts: settings.get("aclEnable") == Some(&"false"),
            lacks_users: has_settings
                && release >= Release::new(5, 3, 0)
                && settings
                    .get("authenticationMetadataProvider")
                    .is_none_or(|class| class.is_empty()),
            creates_no_groups: settings.get("autoCreateSubscriptionGroup") == Some(&"false"),
        }
    }

    pub fn is_rmq(self) -> bool {
        self.kind == ServerKind::Rmq
    }

    pub(super) fn is_apache(self) -> bool {
        matches!(self.kind, ServerKind::Apache4 | ServerKind::Apache5)
    }

    fn is_apache_in(self, releases: impl std::ops::RangeBounds<Release>) -> bool {
        self.is_apache() && releases.contains(&self.release)
    }

    /// Returns why the request `code` must not be sent to the server: the server would not respond, or would
    /// log an exception. All other requests are sent, so that a newer release or a fork can accept them.
    pub(super) fn reason_not_to_send(self, code: RequestCode) -> Option<String> {
        if self.kind == ServerKind::Proxy && code.is_for_name_servers() {
            return Some(self.explain_unsupported(code));
        }
        if !self.is_apache() {
            return None;
        }

        let responds_to_unknown =
            !code.is_for_name_servers() && self.release >= Release::new(4, 9, 1);
        match code.availability() {
            Availability::OnlyRmq => return Some(self.explain_unsupported(code)),
            Availability::Since(first) if self.release < first && !responds_to_unknown => {
                return Some(self.explain_unsupported(code));
            }
            Availability::Since(_) | Availability::Everywhere => {}
        }

        let needs_accounts =
            code.is_about_accounts() || code == RequestCode::GetBrokerClusterAclInfo;
        // With ACL 2.0, an unknown request is denied like a forbidden one.
        if needs_accounts && self.release >= Release::new(5, 3, 3) {
            return Some(self.explain_unsupported(code));
        }
        if needs_accounts && self.lacks_accounts {
            return Some("the broker has no accounts; start it with aclEnable=true".to_owned());
        }
        if self.lacks_users && code.is_about_users() {
            return Some(
                "the broker has no users of ACL 2.0; start it with authenticationEnabled=true and \
                 an authenticationMetadataProvider"
                    .to_owned(),
            );
        }
        None
    }

    /// Explains that the server does not support the request `code`, and what to do instead.
    pub(super) fn explain_unsupported(self, code: RequestCode) -> String {
        match self.kind {
            ServerKind::Proxy => USE_NAME_SERVER.to_owned(),
            _ => format!("{self} does not have this request; {}", code.advice()),
        }
    }

    /// Whether topics and groups can have the settings of RocketMQ 5, such as attributes.
    pub fn has_settings_of_5(self) -> bool {
        self.kind != ServerKind::Apache4
    }

    /// Whether the broker knows the attributes of lite topics and their groups.
    pub fn has_lite_topics(self) -> bool {
        !self.is_apache_in(..Release::new(5, 5, 0))
    }

    pub fn has_priority_topics(self) -> bool {
        !self.is_apache_in(..Release::new(5, 4, 0))
    }

    /// Whether the broker logs an exception if a signed request for all topics or groups names no page.
    pub fn lists_in_pages(self) -> bool {
        self.is_apache_in(Release::new(5, 3, 4)..)
    }

    /// Such a proxy knows only the clients that use a proxy. It ends a transaction only after a broker has asked about it.
    pub fn is_proxy_of_apache(self) -> bool {
        self.kind == ServerKind::Proxy && self.release != Release(CURRENT_VERSION)
    }

    /// Whether the settings of one topic can be requested. Apache 5.0 reports a missing topic as an internal error.
    pub fn shows_single_topics(self) -> bool {
        self.has_settings_of_5() && !self.is_apache_in(Release::new(5, 0, 0)..Release::new(5, 1, 0))
    }

    /// Whether the broker keeps a reset until the next pull. It then ignores commits until that pull, and it
    /// also moves forwards when the request forbids that.
    pub fn holds_resets(self) -> bool {
        self.kind == ServerKind::Apache5 && self.resets_single_queues
    }

    /// Whether the broker moves the offset of a POP group when it delivers a message, and writes a state
    /// record for the delivery.
    pub fn commits_at_delivery(self) -> bool {
        self.kind == ServerKind::Apache5
    }

    /// Whether the broker leaves the field `_UNIQUE_KEY_QUERY` out when it checks a signature.
    pub(super) fn skips_unique_flag_in_signature(self) -> bool {
        self.is_apache_in(Release::new(4, 7, 0)..Release::new(5, 1, 0))
    }

    /// Whether the broker responds to the change of a topic before it makes the change.
    pub fn changes_topics_late(self) -> bool {
        self.is_apache_in(..Release::new(4, 7, 1))
    }

    /// Whether the deletion of a group can include its offsets.
    pub fn deletes_offsets(self) -> bool {
        !self.is_apache_in(..Release::new(4, 9, 0))
    }

    /// Whether a deletion that keeps the offsets only resets the settings of the group. The broker
    /// looks the group up after it has deleted it, and that creates it again.
    pub fn deletes_groups_only_with_offsets(self) -> bool {
        !self.creates_no_groups && self.is_apache_in(Release::new(5, 5, 0)..Release::new(5, 5, 1))
    }

    /// Whether a change of the white list can name an account file.
    pub fn selects_account_files(self) -> bool {
        !self.is_apache_in(..Release::new(4, 9, 4))
    }

    /// Whether the broker has accounts that can be changed, but not listed.
    pub fn hides_accounts(self) -> bool {
        let releases = [
            Release::new(4, 5, 2)..Release::new(4, 6, 0),
            Release::new(4, 9, 8)..Release::new(5, 0, 0),
            Release::new(5, 2, 0)..Release::new(5, 3, 3),
        ];
        !self.lacks_accounts && releases.into_iter().any(|range| self.is_apache_in(range))
    }
}

impl fmt::Display for Abilities {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            ServerKind::Rmq => f.write_str("this version of rmq"),
            ServerKind::Apache4 | ServerKind::Apache5 => {
                write!(f, "Apache RocketMQ {}", self.release)
            }
            ServerKind::Proxy | ServerKind::Undisclosed => f.write_str("this server"),
        }
    }
}

/// The abilities by the address of a server and the request for its settings.
#[derive(Default)]
pub(super) struct KnownAbilities(Mutex<HashMap<(String, RequestCode), Entry>>);

/// Callers that need the abilities of one server at the same time share a request.
type Entry = Arc<OnceCell<Abilities>>;

impl KnownAbilities {
    pub(super) fn entry(&self, address: &str, request: RequestCode) -> Entry {
        self.0.lock().entry((address.to_owned(), request)).or_default().clone()
    }

    /// Called when a connection ends, because its server may restart with another release.
    pub(super) fn forget(&self) {
        self.0.lock().clear();
    }
}
