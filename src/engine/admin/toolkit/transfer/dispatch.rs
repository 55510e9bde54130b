//! Waits until the queues of a broker show the messages that it has stored.
//!
//! A broker acknowledges a message before it adds the message to its queue. After a fast copy, the
//! queues of Apache's broker can be seconds behind. A search for the last copy would then miss the
//! newest ones, and the offset of a group would stop before them.

use std::time::{Duration, Instant};

use super::cluster_handle::ClusterHandle;
use rmq_client::error::{ClientError, Result};
use rmq_protocol::names::BrokerName;
use rmq_util::text::INPUT_LOG;

const PAUSE: Duration = Duration::from_millis(20);
/// Time without progress after which the broker counts as failing.
const STALLED: Duration = Duration::from_secs(2);
const NOT_DISPATCHED: &str = "its newest messages are not added to their queues";

struct DispatchState {
    /// The end of the commit log.
    log_end: i64,
    /// The offset in the commit log up to which the messages are in their queues.
    dispatched: i64,
}

impl ClusterHandle {
    /// Waits until the queues of all brokers have the messages that are stored by now.
    pub(crate) async fn until_all_dispatched(&self) -> Result<()> {
        for broker in self.brokers() {
            self.until_dispatched(&broker).await?;
        }
        Ok(())
    }

    /// Waits until the queues of `broker` have the messages that are stored by now. Returns at once
    /// if the broker does not report its progress to this account. Fails if the broker makes no
    /// progress for the timeout of the handle, or for [`STALLED`] if that is longer.
    pub async fn until_dispatched(&self, broker: &BrokerName) -> Result<()> {
        let Some(mut known) = self.dispatch_state(broker).await? else { return Ok(()) };
        let goal = known.log_end;

        let mut progressed = Instant::now();
        let mut has_warned = false;
        while known.dispatched < goal {
            tokio::time::sleep(PAUSE).await;
            let Some(now) = self.dispatch_state(broker).await? else { break };
            // After a failover, the log can be shorter.
            if now.dispatched >= now.log_end {
                break;
            }

            if now.dispatched > known.dispatched {
                known = now;
                progressed = Instant::now();
            } else if progressed.elapsed() >= STALLED.max(self.patience) {
                return Err(self.stalled(broker, NOT_DISPATCHED)?);
            } else if progressed.elapsed() >= STALLED && !has_warned {
                has_warned = true;
                let error = self.stalled(broker, NOT_DISPATCHED)?;
                tracing::warn!(target: INPUT_LOG, %broker, %error, "waiting for the broker");
            }
        }
        Ok(())
    }

    /// Waits until `broker` has appended the waiting messages of its deleted log files again. Until
    /// then, no queue shows them.
    pub(crate) async fn until_rescued(&self, broker: &BrokerName) -> Result<()> {
        let began = Instant::now();
        loop {
            match self.runtime_statistics(broker).await {
                Ok(statistics) if statistics.contains_key("rescuedFiles") => {}
                Err(error) if !error.is_refused() => return Err(error),
                _ => return self.until_dispatched(broker).await,
            }
            if began.elapsed() >= STALLED.max(self.patience) {
                return Err(self.stalled(broker, "it cannot store its rescued messages again")?);
            }
            tokio::time::sleep(PAUSE * 5).await;
        }
    }

    /// Returns `None` if the broker does not report its state to this account.
    async fn dispatch_state(&self, broker: &BrokerName) -> Result<Option<DispatchState>> {
        let statistics = match self.runtime_statistics(broker).await {
            Err(error) if error.is_beyond_account_or_version() => return Ok(None),
            statistics => statistics?,
        };
        let number = |key: &str| statistics.get(key)?.parse::<i64>().ok();
        let (Some(log_end), Some(behind)) =
            (number("commitLogMaxOffset"), number("dispatchBehindBytes"))
        else {
            return Ok(None);
        };
        Ok(Some(DispatchState { log_end, dispatched: log_end.saturating_sub(behind) }))
    }

    fn stalled(&self, broker: &BrokerName, problem: &'static str) -> Result<ClientError> {
        Ok(ClientError::Stalled { broker: broker.clone(), address: self.address(broker)?, problem })
    }
}
