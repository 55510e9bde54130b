//! The account with which the members of a group sign their requests to each other.
//!
//! A change of this account reaches the members through requests that it signs. So each member
//! remembers the previous account in the file `former-account.json`. It signs with the previous
//! account if another member refuses the current one, and accepts the previous account for an hour
//! after the change.

use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::pair::Pair;
use crate::acl::{Acl, is_signed_by};
use rmq_consensus::network::dead_leader::until_refused;
use rmq_consensus::network::pace::SMALL_REQUEST;
use rmq_consensus::pair::is_witness;
use rmq_consensus::peers;
use rmq_consensus::peers::{Dial, Peer, Response};
use rmq_consensus::transport::{self, GROUP_REQUEST, RemotingDial};
use rmq_consensus::types::MemberId;
use rmq_protocol::bodies::pair::{GROUP_FIELD, LEASE_FIELD, MEMBER_FIELD, NAME_FIELD};
use rmq_protocol::frame::{Frame, Request};
use rmq_protocol::request::ext::FieldList;
use rmq_protocol::request::signature::{ACCESS_KEY, Credentials};
use rmq_remoting::client::Client;
use rmq_remoting::connection::NoRequests;
use rmq_remoting::tls::ClientTls;
use rmq_util::clock::TimestampMs;
use rmq_util::text_file;

/// Milliseconds after a change for which the previous account is accepted.
const GRACE_MS: i64 = 60 * 60 * 1000;
/// Version of the file.
const FORMAT: u32 = 1;

/// The content of the file.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Former {
    format: u32,
    access_key: String,
    secret_key: String,
    replaced: TimestampMs,
}

impl Former {
    fn credentials(&self) -> Credentials {
        Credentials::new(&self.access_key, &self.secret_key)
    }
}

/// Clients that sign with the current and with the former account.
struct Dials {
    current: RemotingDial,
    former: Option<RemotingDial>,
}

/// The accounts at one time, with clients that sign with them.
struct Keys {
    current: Option<Credentials>,
    former: Option<Former>,
    /// For the requests of consensus.
    members: Dials,
    /// For large requests of consensus, behind which heartbeats must not wait on a slow link.
    large: Dials,
    /// For the requests of clients, which must not delay those of consensus.
    clients: Arc<Client>,
}

impl Keys {
    fn new(
        current: Option<Credentials>,
        former: Option<Former>,
        tls: &Option<Arc<ClientTls>>,
    ) -> Self {
        let client = |account| Client::secured(Arc::new(NoRequests), account, tls.clone());
        let second = |former: &Former| RemotingDial(client(Some(former.credentials())));
        let dials = || Dials {
            current: RemotingDial(client(current.clone())),
            former: former.as_ref().map(second),
        };
        let clients = Client::between_nodes(current.clone(), tls.clone());
        Self { clients, members: dials(), large: dials(), current, former }
    }
}

/// In controller mode, each request names its group and its receiver, because addresses change hands.
struct Addressing {
    pair: Arc<Pair>,
    lease: Duration,
    /// For witnesses, which know no accounts.
    unsigned: Arc<Client>,
}

impl Addressing {
    fn fields_for(&self, member: MemberId) -> FieldList {
        let identity = self.pair.identity();
        let mut fields = FieldList::default();
        fields.set(GROUP_FIELD, identity.group.to_string());
        fields.set(MEMBER_FIELD, member.to_string());
        if is_witness(member) {
            fields.set(NAME_FIELD, identity.broker_name.as_str());
            fields.set(LEASE_FIELD, self.lease.as_millis().to_string());
        }
        fields
    }
}

/// Signs requests to other members, and checks theirs.
pub struct MemberKeys {
    acl: Option<Arc<Acl>>,
    tls: Option<Arc<ClientTls>>,
    path: PathBuf,
    keys: ArcSwap<Keys>,
    /// Held while the keys are replaced.
    changing: Mutex<()>,
    addressing: OnceLock<Addressing>,
}

impl MemberKeys {
    /// Reads the former account from the folder `dir` of the Raft log. Blocks.
    pub fn open(
        acl: Option<Arc<Acl>>,
        tls: Option<Arc<ClientTls>>,
        dir: &Path,
    ) -> io::Result<Self> {
        let path = dir.join("former-account.json");
        let former = match text_file::load(&path, |text| serde_json::from_str::<Former>(text)) {
            Err(error) if error.kind() == io::ErrorKind::InvalidData => {
                tracing::warn!(%error, "the former account is damaged: only the current one is used");
                None
            }
            former => former?,
        };
        if let Some(Former { format: found, .. }) = &former
            && *found != FORMAT
        {
            let problem = format!("{} has format {found}, expected {FORMAT}", path.display());
            return Err(io::Error::other(problem));
        }

        let current = acl.as_ref().and_then(|acl| acl.credentials_at_start());
        let former = if acl.is_some() { former } else { None };
        let keys = ArcSwap::from_pointee(Keys::new(current, former, &tls));
        Ok(Self { acl, tls, path, keys, changing: Mutex::default(), addressing: OnceLock::new() })
    }

    /// `lease` is the time after a heartbeat in which a witness votes for nobody.
    pub(crate) fn enter_controller_mode(&self, pair: Arc<Pair>, lease: Duration) {
        let unsigned = Client::secured(Arc::new(NoRequests), None, self.tls.clone());
        self.addressing.get_or_init(|| Addressing { pair, lease, unsigned });
    }

    /// Checks that a request of consensus is meant for this member. The error is the reason.
    pub(crate) fn check_receiver(&self, request: &Frame) -> Result<(), String> {
        let fields = request.fields();
        let number = |key| fields.get(key).ok().flatten()?.parse::<u64>().ok();
        let named = number(GROUP_FIELD).zip(number(MEMBER_FIELD));
        let identity = self.addressing.get().map(|known| known.pair.identity());
        let expected = identity.map(|identity| (identity.group, identity.member));
        if request.code != GROUP_REQUEST || named == expected {
            Ok(())
        } else {
            Err("the request is for another member, or for another group".to_owned())
        }
    }

    /// Follows a change of the accounts. Blocks.
    pub fn refresh(&self) {
        let _changing = self.changing.lock();
        let before = self.keys.load();
        let current = self.acl.as_ref().and_then(|acl| acl.own_credentials());
        if before.current == current {
            return;
        }

        let former = before.current.as_ref().map(|account| Former {
            format: FORMAT,
            access_key: account.access_key.clone(),
            secret_key: account.secret().to_owned(),
            replaced: TimestampMs::now(),
        });
        self.keys.store(Arc::new(Keys::new(current, former.clone(), &self.tls)));

        let text = former.and_then(|former| serde_json::to_string(&former).ok());
        if let Some(Err(error)) = text.map(|text| text_file::replace_private(&self.path, &text)) {
            tracing::error!(%error, "the former account of the group is not saved");
        }
    }

    /// The client with which requests of clients are passed on.
    pub fn client(&self) -> Arc<Client> {
        self.keys.load().clients.clone()
    }

    /// Signs `request` with the current account.
    pub fn sign(&self, request: &Request) -> Request {
        self.keys.load().clients.signed(request, &mut Vec::new()).into_owned()
    }

    /// Checks that a broker has signed `request`. The error is the reason.
    pub fn check(&self, request: &Frame, peer: IpAddr) -> Result<(), String> {
        let Some(acl) = self.acl.as_ref().filter(|acl| !acl.is_white_listed(peer)) else {
            return Ok(());
        };

        let account = request.fields().get(ACCESS_KEY).ok().flatten().unwrap_or_default();
        let checked = acl.check(request, peer).and_then(|()| {
            if acl.may_act_as_broker(&account) {
                Ok(())
            } else {
                Err(format!("the account {account} is no administrator"))
            }
        });
        match checked {
            Err(_) if self.is_signed_by_former(request) => Ok(()),
            checked => checked,
        }
    }

    fn is_signed_by_former(&self, request: &Frame) -> bool {
        let keys = self.keys.load();
        let is_recent =
            |former: &&Former| TimestampMs::now().since(former.replaced).abs() < GRACE_MS;
        let former = keys.former.as_ref().filter(is_recent);
        former.is_some_and(|former| is_signed_by(&former.credentials(), request))
    }
}

/// Connects to other members with the keys that are valid at each request.
#[derive(Clone)]
pub struct SigningDial(pub Arc<MemberKeys>);

/// A connection to another member.
pub struct SigningPeer {
    keys: Arc<MemberKeys>,
    member: MemberId,
    address: String,
}

impl Dial for SigningDial {
    type Peer = SigningPeer;

    fn dial(&self, member: MemberId, address: &str) -> SigningPeer {
        SigningPeer { keys: self.0.clone(), member, address: address.to_owned() }
    }
}

impl Peer for SigningPeer {
    async fn call(&mut self, request: peers::Request, timeout: Duration) -> io::Result<Response> {
        let addressing = self.keys.addressing.get();
        let fields = || addressing.map(|known| known.fields_for(self.member)).unwrap_or_default();
        let keys = self.keys.keys.load_full();
        let send =
            |client, request| transport::call(client, &self.address, fields(), request, timeout);
        if let Some(addressing) = addressing
            && is_witness(self.member)
        {
            return send(&addressing.unsigned, request).await;
        }

        // The receiver may not know the current account yet. The request is then repeated with the
        // former one.
        let Dials { current, former } =
            if request.bytes() > SMALL_REQUEST { &keys.large } else { &keys.members };
        let second = former.as_ref().map(|former| (former, request.clone()));
        let first = send(&current.0, request).await;
        match (first, second) {
            (Err(error), Some((former, request)))
                if error.kind() == io::ErrorKind::PermissionDenied =>
            {
                send(&former.0, request).await
            }
            (first, _) => first,
        }
    }

    async fn disconnect(&mut self) {
        let keys = self.keys.keys.load_full();
        for Dials { current, former } in [&keys.members, &keys.large] {
            current.0.disconnect(&self.address).await;
            if let Some(former) = former {
                former.0.disconnect(&self.address).await;
            }
        }
        keys.clients.disconnect(&self.address).await;
        if let Some(addressing) = self.keys.addressing.get() {
            addressing.unsigned.disconnect(&self.address).await;
        }
    }

    async fn until_dead(&mut self) {
        until_refused(&self.address).await;
    }
}
