//! Strategies that divide the queues of a topic among the members of a consumer group. Every member
//! computes the division itself. The result therefore depends only on the arguments: the sorted
//! queues, the sorted members and the id of the calling member.

pub mod averagely;
mod circle;
mod consistent_hash;
mod machine_room;
mod nearby;

use std::collections::BTreeSet;

use rmq_protocol::names::{ClientId, MessageQueue};

pub use nearby::Rooms;

/// How queues are divided. All members of a group must use the same strategy.
#[derive(Clone, Debug, Default)]
pub enum Strategy {
    /// Ranges of consecutive queues with nearly equal length (`AllocateMessageQueueAveragely`).
    #[default]
    Averagely,
    /// Round-robin: one queue to each member in turn (`AllocateMessageQueueAveragelyByCircle`).
    Circle,
    /// This member gets exactly these queues, whatever the other members get
    /// (`AllocateMessageQueueByConfig`).
    Config(Vec<MessageQueue>),
    /// Only queues on brokers in one of these machine rooms, nearly the same number for each
    /// member. The brokers are named `ROOM@NAME` (`AllocateMessageQueueByMachineRoom`).
    MachineRoom(BTreeSet<String>),
    /// Consistent hashing with this number of points per member on a ring of MD5 hashes. Few queues
    /// move when a member joins or leaves (`AllocateMessageQueueConsistentHash`, whose default is 10).
    ConsistentHash(usize),
    /// Divides the queues of each machine room with the inner strategy: among the members in that
    /// room, or among all members if the room has none (`AllocateMachineRoomNearby`).
    Nearby(Box<Strategy>, Rooms),
}

impl Strategy {
    /// Returns the queues assigned to member `me`. `queues` and `members` must be sorted. Returns
    /// no queues if `me` is not a member.
    #[doc(hidden)]
    pub fn assign(
        &self,
        queues: &[MessageQueue],
        members: &[ClientId],
        me: &ClientId,
    ) -> Vec<MessageQueue> {
        let Some(index) = members.iter().position(|member| member == me) else { return Vec::new() };
        match self {
            Self::Averagely => averagely::assign(queues, members, me),
            Self::Circle => circle::assign(queues, members.len(), index),
            Self::Config(mine) => mine.clone(),
            Self::MachineRoom(rooms) => machine_room::assign(rooms, queues, members.len(), index),
            Self::ConsistentHash(points) => consistent_hash::assign(*points, queues, members, me),
            Self::Nearby(strategy, rooms) => {
                let within = |queues: &[_], members: &[_]| strategy.assign(queues, members, me);
                nearby::assign(within, rooms, queues, members, me)
            }
        }
    }
}
