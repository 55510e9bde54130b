//! Headers of the requests 35, 38, 40, 203 and 204, which are about connected clients, and of the
//! requests 221, 223, 307 and 309, which a broker forwards to a client.

use crate::names::{BrokerName, ClientId, GroupName, TopicName};
use crate::request::header_macro::header;

header! {
    /// UNREGISTER_CLIENT (35).
    UnregisterClientHeader {
        /// Client id.
        client_id: ClientId = "clientID",
        /// Producer group that the client leaves.
        producer_group: Option<GroupName> = "producerGroup",
        /// Consumer group that the client leaves.
        consumer_group: Option<GroupName> = "consumerGroup",
    }
}

header! {
    /// GET_CONSUMER_LIST_BY_GROUP (38), GET_CONSUMER_CONNECTION_LIST (203),
    /// NOTIFY_CONSUMER_IDS_CHANGED (40).
    ConsumerGroupHeader {
        /// Group.
        consumer_group: GroupName = "consumerGroup",
    }
}

header! {
    /// GET_PRODUCER_CONNECTION_LIST (204).
    ProducerGroupHeader {
        /// Group.
        producer_group: GroupName = "producerGroup",
    }
}

header! {
    /// INVOKE_BROKER_TO_GET_CONSUMER_STATUS (223) and GET_CONSUMER_STATUS_FROM_CLIENT (221).
    ConsumerStatusHeader {
        /// Topic.
        topic: TopicName = "topic",
        /// Group.
        group: GroupName = "group",
        /// Client id, despite the name of the field. Without it, all members of the group are
        /// asked.
        client_addr: Option<ClientId> = "clientAddr",
    }
}

header! {
    /// GET_CONSUMER_RUNNING_INFO (307).
    ConsumerRunningInfoHeader {
        /// Group.
        consumer_group: GroupName = "consumerGroup",
        /// Client id.
        client_id: ClientId = "clientId",
        /// Whether the client adds a stack dump.
        jstack_enable: bool = "jstackEnable",
    }
}

header! {
    /// CONSUME_MESSAGE_DIRECTLY (309).
    ConsumeMessageDirectlyHeader {
        /// Group.
        consumer_group: GroupName = "consumerGroup",
        /// Id of the client that consumes the message.
        client_id: Option<ClientId> = "clientId",
        /// Offset message id.
        msg_id: Option<String> = "msgId",
        /// Broker of the message. The broker sets it when it forwards the request.
        broker_name: Option<BrokerName> = "brokerName",
    }
}
