//! Bodies of the requests 41 and 42, with which orderly consumers lock and unlock queues.

use serde::{Deserialize, Serialize};

use crate::bodies::impl_body;
use crate::names::{ClientId, GroupName, MessageQueue, NameTooLong, check_len};

/// Body of LOCK_BATCH_MQ (41) and UNLOCK_BATCH_MQ (42).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct LockBatchBody {
    /// Client id.
    pub client_id: ClientId,
    /// Consumer group of the client.
    pub consumer_group: GroupName,
    /// The queues to lock or unlock.
    pub mq_set: Vec<MessageQueue>,
}

impl LockBatchBody {
    /// Checks the length of all names: client, group, topics and brokers.
    pub fn check_names(&self) -> Result<(), NameTooLong> {
        check_len(&self.client_id)?;
        check_len(&self.consumer_group)?;
        self.mq_set.iter().try_for_each(|queue| {
            check_len(&queue.topic).and_then(|()| check_len(&queue.broker_name))
        })
    }
}

/// Body of the response to LOCK_BATCH_MQ.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct LockBatchResponse {
    /// The queues that are now locked for the client.
    #[serde(rename = "lockOKMQSet")]
    pub lock_ok_mq_set: Vec<MessageQueue>,
}

impl_body!(LockBatchBody, LockBatchResponse);
