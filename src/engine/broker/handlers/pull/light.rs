//! Serves a pull from a light queue, after the usual checks.
//!
//! Such pulls are counted under the topic that provides their settings, so that the statistics do not grow
//! with the number of light queues.

use std::sync::Arc;

use super::{
    Attempt, Outcome, PullResponse, Thread, code_of, hold, keep_offset, limited, redirect_reply,
};
use crate::Broker;
use crate::config::keys::BrokerConfig;
use crate::filter::message_filter::MessageFilter;
use crate::operations::light::read::OpenQueue;
use crate::operations::policies::limits::{account_of, for_pulling};
use crate::operations::positions::check_light_pull;
use crate::operations::read_checks::{NotServed, read_limits};
use crate::state::catalog::light_offsets::Reader;
use crate::stats::counter::Count;
use rmq_protocol::bodies::groups::subscription_group::SubscriptionGroupConfig;
use rmq_protocol::bodies::topic_config::TopicConfig;
use rmq_protocol::frame::{Frame, HeaderForm, Response};
use rmq_protocol::headers::messages::pull::{PullMessageHeader, PullMessageResponseHeader};
use rmq_protocol::message::sys_flag;
use rmq_protocol::names::QueueOffset;
use rmq_protocol::request::responses::ResponseCode;
use rmq_remoting::connection::Connection;

pub(super) struct LightPull<'p> {
    pub broker: &'p Arc<Broker>,
    pub connection: &'p Arc<Connection>,
    pub frame: &'p Frame,
    pub header: &'p PullMessageHeader<'p>,
    pub attempt: Attempt,
    pub thread: Thread,
}

impl LightPull<'_> {
    /// Reads the light queue, or holds the pull until a message arrives or a rate limit allows it.
    /// `topic` is the topic that provides the settings.
    pub fn run(
        self,
        config: &BrokerConfig,
        topic: &TopicConfig,
        group: &SubscriptionGroupConfig,
        filter: MessageFilter,
    ) -> Result<Outcome, NotServed> {
        let Self { broker, connection, frame, header, attempt, thread } = self;
        // A light queue may have to be read from disk. The caller runs the pull again on a blocking
        // thread.
        if thread == Thread::OfConnection {
            return Err(NotServed::MayWait);
        }

        let is_first = attempt == Attempt::First;
        let has_flag = |flag| is_first && header.sys_flag & flag != 0;
        let queue = OpenQueue::open(broker, &header.topic)?;
        // Redirects a consumer whose position is outdated.
        if let Some(redirect) = check_light_pull(broker, connection, header, &queue)? {
            return Err(redirect_reply(redirect, queue.start()?..queue.end()).into());
        }

        if has_flag(sys_flag::PULL_COMMIT_OFFSET) && !config.is_slave() {
            let reader = Reader { queue: &header.topic, group: &header.consumer_group };
            let committed =
                broker.offsets.light.advance(reader, header.commit_offset.min(queue.end()));
            committed
                .map_err(|error| Response::refuse(ResponseCode::SystemError, error.to_string()))?;
        }

        let meter = for_pulling(broker, topic, group, account_of(broker, frame).as_deref());
        if header.queue_offset < queue.end()
            && let Some(debt) = meter.pause()
        {
            limited::hold(broker, connection, frame, header, filter, debt)?;
            return Ok(Outcome::Held);
        }

        let limits = meter.narrow(read_limits(config, header.max_msg_nums));
        let mut read = queue.read(header.queue_offset, &limits, &filter)?;
        let mut code = code_of(read.status, header.queue_offset);
        // A slave may lack the newest messages, so it does not correct the consumer's offset.
        if config.is_slave() && !config.offset_check_in_slave {
            code = keep_offset(&mut read, code, header.queue_offset);
        }

        meter.charge_records(read.records.iter());
        match read.records.len() as u64 {
            0 => broker.stats.missed(),
            messages => {
                let count = Count::call(messages, read.total_bytes as u64);
                broker.stats.got(&group.group_name, &topic.topic_name, header.queue_id, count);
            }
        }

        if has_flag(sys_flag::PULL_SUSPEND) && code == ResponseCode::PullNotFound {
            hold(broker, config, connection, frame, header, filter)?;
            return Ok(Outcome::Held);
        }

        let header = PullMessageResponseHeader {
            suggest_which_broker_id: 0,
            next_begin_offset: read.next_offset,
            min_offset: read.min_offset,
            max_offset: read.max_offset,
        };
        // Apache responds to a held pull with a JSON header.
        let form = if is_first { frame.form } else { HeaderForm::Json };
        Ok(Outcome::PullResponse(PullResponse { form, code, header, read }))
    }
}

/// The end of `queue`. If that is unknown, an offset that wakes every held pull.
pub(super) fn end_or_max(broker: &Broker, queue: &str) -> QueueOffset {
    OpenQueue::as_indexed(broker, queue).map_or(QueueOffset(i64::MAX), |queue| queue.end())
}
