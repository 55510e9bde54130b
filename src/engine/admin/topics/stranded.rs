//! Finds the messages that a change of a topic would put out of the reach of consumers.

use super::change::TopicSpec;
use crate::Admin;
use crate::servers::BrokerAt;
use crate::toolkit::transfer::site::Site;
use rmq_protocol::bodies::topic_config::{PERM_READ, TopicType};

/// Sentences about the harm that changes of topics can do.
#[derive(Default)]
pub struct Stranding {
    /// Stored messages are affected, so the changes need a confirmation.
    pub losses: Vec<String>,
    pub risks: Vec<String>,
}

impl Stranding {
    /// Examines the change to `new` on `master`. `old` has the read queues and the permission so far.
    pub async fn add(
        &mut self,
        admin: &Admin,
        master: &BrokerAt,
        old: Option<(i32, i32)>,
        new: &TopicSpec,
    ) {
        let place = format!("topic {} on {}", new.topic, master.name);
        if new.write_queues > new.read_queues {
            self.risks.push(format!("{place} has write queues that consumers do not read"));
        }
        let Some((queues, perm)) = old else { return };
        let site = Site::of_broker(admin.clone(), master);
        let describe = async |ids| match site.unconsumed(&master.name, &new.topic, ids).await {
            Ok(0) => None,
            Ok(count) => Some(format!("unconsumed messages of {place} become unreadable: {count}")),
            Err(error) => Some(format!("messages of {place} may become unreadable: {error}")),
        };
        if new.read_queues < queues {
            self.losses.extend(describe(new.read_queues..queues).await);
        }
        let kind = async || admin.topic_type(&new.topic, &master.address).await;
        if new.write_queues > queues
            && matches!(kind().await, None | Some(TopicType::Fifo))
            && site
                .unconsumed(&master.name, &new.topic, 0..queues)
                .await
                .map_or_else(|error| !error.is_refused(), |count| count > 0)
        {
            self.risks.push(format!("with more queues, new messages of {place} can overtake unconsumed ones with the same key; to keep their order, stop the producers until `rmq group lag` shows no lag"));
        }
        // To withdraw the permission is the way to pause all consumers.
        if perm & !new.perm & PERM_READ != 0 {
            self.risks.extend(describe(0..queues).await);
        }
    }
}
