//! The released paths below `rmq::engine::store`.

#[doc(hidden)]
pub use rmq_store::Replacing;
pub use rmq_store::{
    ABORT_FILE, AppendSink, AppendStatus, Appended, AppendedBy, Arrival, ArrivalListener, Arrivals,
    CHECKPOINT_FILE, CONSUME_QUEUE_DIR, Cleaned, CleaningRules, DirEntry, Disk, DiskFile, DiskLock,
    DiskSpace, EndCause, Entries, Entry, ExtUnit, FlowRules, FlushMode, GROUP_DIR, Group, GroupLog,
    GroupLogError, INDEX_DIR, IndexQuery, KeyHashes, Kind, LockOutcome, Moment, OsDisk, Queue,
    RECALL_NOTE, ReadLimits, ReadResult, ReadStatus, RecoveryReport, Refused, RefusedReason,
    Replica, ReplicaError, Store, StoreConfig, StoreError, Ticket, UNIT_LEN, Unit, UnitTag, Waited,
    WaitingAppends, Wanted, WritableRegion, key_hash, key_hashes, release_free_memory,
    resolve_without_plugins, share_of_memory, tags_hash, unit_tag,
};

pub mod inspect {
    pub use rmq_store::inspect::{
        ConvertReport, DumpFilter, DumpedEntry, DumpedMessage, DumpedRecord, DumpedTime,
        DumpedUnit, Finding, Inspector, MessagePlace, OnProgress, RebuildReport, Repair,
        RepairReport, Severity, StoreSizes, Summary, VerifyReport, convert, dledger_log,
        unconverted_log,
    };
}
