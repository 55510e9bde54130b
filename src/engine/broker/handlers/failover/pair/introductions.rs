//! Handles the introductions of other brokers: admits new brokers, makes them voters once they have caught
//! up, and records the new address of a member that has moved.

use std::sync::{Arc, Weak};
use std::time::Duration;

use super::recovery::left_behind;
use crate::Broker;
use crate::config::addresses;
use crate::state::failover::GroupPlace;
use crate::state::failover::keys::SigningDial;
use crate::state::failover::pair::Pair;
use rmq_consensus::peers::{Dial, Peer, Request, Response};
use rmq_consensus::types::MemberId;
use rmq_protocol::bodies::pair::{
    self, Caller, INTRODUCE, Introduction, MAX_MEMBERS, Welcome, is_recovery_of,
};
use rmq_protocol::frame::{Frame, Response as FrameResponse};
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::{Connection, Router};
use rmq_util::tasks::spawn;

/// Timeout of the check whether a member still runs at its former address.
const TIMEOUT: Duration = Duration::from_millis(500);

/// Router of the port for other members. It handles introductions before the admission check, because they
/// come from addresses that are not known yet.
pub struct WithIntroductions {
    pub broker: Weak<Broker>,
    pub members: Arc<dyn Router>,
}

impl Router for WithIntroductions {
    fn handle(&self, connection: &Arc<Connection>, frames: &mut Vec<Frame>) {
        for request in frames.extract_if(.., |frame| frame.code == INTRODUCE) {
            let Some(broker) = self.broker.upgrade() else { continue };
            let connection = connection.clone();
            spawn(async move {
                let welcome = handle_introduction(&broker, &connection, &request).await;
                let reply = welcome.map(|welcome| FrameResponse::with_body(pair::encode(&welcome)));
                connection.reply(&request, &reply.into());
            });
        }
        self.members.handle(connection, frames);
    }
}

/// Admits a new broker, or updates what this member knows about another member. The code of a
/// refusal says whether the caller should try again (`retry_later`) or not.
async fn handle_introduction(
    broker: &Broker,
    connection: &Connection,
    request: &Frame,
) -> Result<Welcome, FrameResponse> {
    let place = broker.group.get().ok_or_else(|| retry_later("this member is starting"))?;
    let pair = place.pair.as_deref().ok_or_else(|| FrameResponse::not_supported(request.code))?;

    // Without TLS, a new member would get the log although clients need a certificate.
    let lacks_certificate =
        broker.tls.demands_certificates() && !connection.has_verified_certificate();
    let peer = connection.peer().ip();
    let is_listed = match &broker.config().slave_allow_list {
        Some(list) => list.contains(peer),
        None => !lacks_certificate || broker.checks_accounts(),
    };
    let allowed = if is_listed {
        place.keys.check(request, peer)
    } else {
        Err(format!("{peer} is not in slaveAllowList"))
    };
    allowed.map_err(|reason| FrameResponse::refuse(ResponseCode::NoPermission, reason))?;

    let introduction: Introduction = pair::decode(request.body())?;
    let identity = pair.identity();
    if introduction.broker_name != identity.broker_name {
        // The controller may know an address that another broker has taken since.
        return Err(retry_later(format!("this is a member of {}", identity.broker_name)));
    }

    let handler = IntroductionHandler { place, pair, introduction: &introduction };
    match &introduction.caller {
        Caller::New { former_number, epoch, log_end } => {
            handler.admit(*former_number, *epoch, *log_end).await
        }
        // This group was recovered without the caller.
        Caller::Member { group, .. } if is_recovery_of(identity.group, *group) => {
            let refusal = refused(left_behind(&identity.broker_name));
            Err(refusal.and_fields(pair::recovered_fields(identity.group)))
        }
        Caller::Member { group, .. } if *group != identity.group => {
            // If the caller's group is a recovery of this one, this member learns here that it must
            // stop.
            pair.record_group(*group, &introduction.address);
            Err(refused("the store of this broker belongs to another group of the same name"))
        }
        Caller::Member { member, has_caught_up, controllers, .. } => {
            record_controllers(broker, pair, controllers);
            handler.update_address(*member).await?;
            if *has_caught_up {
                handler.promote_to_voter(*member).await?;
            }
            Ok(handler.welcome(*member, None))
        }
    }
}

/// Remembers the controllers of another member if it shares none with this member, for the health report.
fn record_controllers(broker: &Broker, pair: &Pair, theirs: &str) {
    let configured = broker.config().controllers();
    let has_common = addresses(theirs).iter().any(|controller| configured.contains(controller));
    *pair.other_controllers.lock() = (!has_common).then(|| theirs.to_owned());
}

/// Handles one introduction.
struct IntroductionHandler<'a> {
    place: &'a GroupPlace,
    pair: &'a Pair,
    introduction: &'a Introduction,
}

impl IntroductionHandler<'_> {
    fn welcome(&self, member: MemberId, term: Option<u64>) -> Welcome {
        let identity = self.pair.identity();
        let members = self.place.member.members();
        Welcome { group: identity.group, member, members, epochs: identity.epochs.clone(), term }
    }

    /// Adds a new broker to the failover group as a learner. `epoch` and `log_end` describe its store.
    async fn admit(
        &self,
        former_number: Option<u64>,
        epoch: i32,
        log_end: i64,
    ) -> Result<Welcome, FrameResponse> {
        let member = &self.place.member;
        let address = &self.introduction.address;

        // The last epoch of Apache's controller mode, and its end, in the store of the founder.
        let founded = self.pair.identity().epochs.last().map(|last| (last.epoch, last.end_offset));
        if founded.is_some_and(|founded| (epoch, log_end) > founded) {
            return Err(refused(
                "this store has later messages of Apache than the one with which the group was founded: keep a copy of it, then give this broker an empty one",
            ));
        }

        let _changing = self.pair.changing.lock().await;
        let members = member.members();
        match members.iter().find(|(_, known)| *known == address) {
            Some((id, _)) if *id == member.storage.member => {
                return Err(refused(format!("{address} is its own address: correct brokerIP2")));
            }
            // A known member that has lost its store gets its id back.
            Some((id, _)) => return Ok(self.welcome(*id, None)),
            None => {}
        }

        let leadership = *self.place.leadership.borrow();
        if !leadership.is_mine {
            return Err(retry_later("this member does not lead its group"));
        }
        self.check_voter_limit()?;
        if members.len() >= MAX_MEMBERS {
            return Err(refused(format!("a group has at most {MAX_MEMBERS} members")));
        }

        let unused = members.keys().max().map_or(0, |highest| highest + 1);
        // A broker from Apache's controller mode keeps its number if that is free.
        let id = former_number.filter(|id| !members.contains_key(id)).unwrap_or(unused);
        member.note_address(id, address.clone());
        member.add_learner(id, address).await.map_err(|error| retry_later(error.to_string()))?;
        // A new number has never voted, so the caller may begin with the current term.
        Ok(self.welcome(id, Some(leadership.term)))
    }

    /// Fails if the caller wants to vote, and the group has all of its voters.
    fn check_voter_limit(&self) -> Result<(), FrameResponse> {
        let member = &self.place.member;
        let count = member.voters().len();
        if self.introduction.most_voters.is_none_or(|most| count < most) {
            return Ok(());
        }
        let name = &self.pair.identity().broker_name;
        Err(refused(format!(
            "{name} already has {count} brokers ({}). For one more, set totalReplicas={} on the new broker. To replace a lost one, run `rmq cluster node remove {name} MEMBER` first",
            self.place.peers(),
            count + 1
        )))
    }

    /// Records the caller's address for the member `id`, unless that member still runs at its former address.
    async fn update_address(&self, id: MemberId) -> Result<(), FrameResponse> {
        let member = &self.place.member;
        let address = &self.introduction.address;

        let known = match member.members().remove(&id) {
            Some(known) if known == *address => return Ok(()),
            Some(known) => known,
            None if self.place.leadership.borrow().is_mine => {
                return Err(refused(format!(
                    "n{id} was removed from its group: stop this broker, or move its store to a safe place and give it an empty one"
                )));
            }
            None => return Err(retry_later(format!("this member does not know n{id}"))),
        };

        let mut former = SigningDial(self.place.keys.clone()).dial(id, &known);
        if matches!(former.call(Request::Progress, TIMEOUT).await, Ok(Response::Progress(_))) {
            return Err(refused(format!(
                "n{id} runs at {known}, so this store is a copy: move it to a safe place, and give this broker an empty one"
            )));
        }

        tracing::info!(member = id, from = known, to = address, "a member has moved");
        member.note_address(id, address.clone());
        Ok(())
    }

    async fn promote_to_voter(&self, id: MemberId) -> Result<(), FrameResponse> {
        let member = &self.place.member;
        let is_due = || {
            self.introduction.most_voters.is_some()
                && self.place.leadership.borrow().is_mine
                && !member.voters().contains(&id)
        };
        if !is_due() {
            return Ok(());
        }

        let _changing = self.pair.changing.lock().await;
        // Checked again, because the voters may have changed while this task waited for the lock.
        if is_due() {
            self.check_voter_limit()?;
            let changed = member.keep_voters(Some(id), self.place.better_witness()).await;
            changed.map_err(|error| retry_later(error.to_string()))?;
        }
        Ok(())
    }
}

fn retry_later(remark: impl Into<String>) -> FrameResponse {
    FrameResponse::refuse(ResponseCode::ServiceNotAvailable, remark.into())
}

fn refused(remark: impl Into<String>) -> FrameResponse {
    FrameResponse::refuse(ResponseCode::SystemError, remark.into())
}
