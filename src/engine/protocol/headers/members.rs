//! Headers of requests about the members of a group of brokers (51005 and 51010). Members are named
//! `n0`, `n1` and so on, as in `dLegerPeers`.

use crate::request::header_macro::header;

header! {
    /// LEADERSHIP_TRANSFER (51005).
    TransferLeaderHeader {
        /// The member that should lead. Without it, the most complete follower does.
        transferee_id: Option<String> = "transfereeId",
    }
}

header! {
    /// Response to LEADERSHIP_TRANSFER.
    TransferLeaderResponseHeader {
        /// The new leader.
        leader: String = "leaderId",
    }
}

header! {
    /// CHANGE_GROUP_MEMBERS (51010).
    ChangeMembersHeader {
        /// A new member with its address, such as `n3-10.0.0.4:40911`.
        add: Option<String> = "add",
        /// The member to remove.
        remove: Option<String> = "remove",
        /// Members for which the receiver must not wait after a power cut, separated by commas.
        lost: Option<String> = "lost",
    }
}

header! {
    /// Response to CHANGE_GROUP_MEMBERS.
    ChangeMembersResponseHeader {
        /// Whether the change is made. Otherwise the request must be repeated.
        is_done: bool = "isDone",
        /// Number of bytes that a new member still lacks.
        behind_bytes: Option<i64> = "behindBytes",
    }
}
