//! The released paths below `rmq::engine::consensus`.

pub mod catch_up {
    pub use rmq_consensus::catch_up::run;
}

pub mod copying {
    pub use rmq_consensus::copying::copy_to;
}

pub mod doubt {
    pub use rmq_consensus::doubt::{Doubt, Progress};
}

pub mod journal {
    pub use rmq_consensus::journal::{Complete, Journal};
}

pub mod leader {
    pub use rmq_consensus::leader::{Leadership, ToDo, run};
}

pub mod local {
    pub use rmq_consensus::local::{Confirmation, LocalLog, LocalSettings, Scope, Work};
}

pub mod machine {
    pub use rmq_consensus::machine::{Builder, LogStart, Machine};
}

pub mod member {
    pub use rmq_consensus::member::Member;
    pub use rmq_consensus::types::timing::Timing;
}

pub mod members {
    pub use rmq_consensus::members::Step;
}

pub mod network {
    pub use rmq_consensus::network::{Link, Network};
}

pub mod pair {
    pub use rmq_consensus::pair::{
        Contact, FIRST_WITNESS, Redundancy, Witness, WitnessAt, is_witness,
    };
}

pub mod peers {
    pub use rmq_consensus::peers::{Dial, OlderMessages, Peer, Request, Response};
}

pub mod storage {
    pub use rmq_consensus::storage::{FlushWork, LogStore, Storage};
}

pub mod transport {
    pub use rmq_consensus::transport::{
        Admission, CLIENT_REQUEST, MemberRouter, RemotingDial, RemotingPeer,
    };
}

pub mod types {
    pub use rmq_consensus::types::{
        Change, Entry, LogId, MemberId, Piece, StoredMembership, Types, Vote,
    };

    pub mod runtime {
        pub use rmq_consensus::types::runtime::Runtime;
    }
}
