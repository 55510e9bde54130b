//! Errors of a slave that appends its master's data.

use crate::append::group::AppendStatus;
use rmq_protocol::names::PhysicalOffset;

/// Why data from the master cannot be appended.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReplicaError {
    /// The data does not start where the slave's log ends.
    #[error("the master's log goes on at offset {found}, this slave's log ends at {expected}")]
    NotNext {
        /// End of the slave's log, including a partly received record.
        expected: PhysicalOffset,
        /// Start offset of the received data.
        found: PhysicalOffset,
    },
    /// The master has other data in place of the slave's newest record.
    #[error("the master has other bytes at offset {from} than this slave, whose log ends at {end}")]
    Differs {
        /// Start of the compared data.
        from: PhysicalOffset,
        /// End of the slave's log.
        end: PhysicalOffset,
    },
    /// The master's log ends before the slave's.
    #[error("the master sends nothing from offset {master_end} on, this slave's log ends at {end}")]
    Ahead {
        /// End of the slave's log.
        end: PhysicalOffset,
        /// End of the master's log.
        master_end: PhysicalOffset,
    },
    /// The slave's log is empty, and the data does not begin at the start of a file.
    #[error(
        "the master sent from offset {found} to an empty slave, where no file of {file_size} bytes \
         can begin: mappedFileSizeCommitLog must be the same on both"
    )]
    NoFileStart {
        /// Start offset of the received data.
        found: PhysicalOffset,
        /// `mappedFileSizeCommitLog` of the slave.
        file_size: u64,
    },
    /// The data is not a record that belongs at this offset.
    #[error("at offset {at} the master sent {problem}")]
    NoRecord {
        /// Offset at which a record was expected.
        at: PhysicalOffset,
        /// What was found and what was expected.
        problem: String,
    },
    /// The slave's log cannot be written.
    #[error("the slave's commit log cannot be written: {0:?}")]
    NotWritten(AppendStatus),
    /// The slave's log cannot be read.
    #[error("the slave's store cannot be read: {0}")]
    NotRead(String),
    /// The slave's store is closed, or an earlier flush failed.
    #[error("the slave's store takes nothing any more")]
    Closed,
}

impl ReplicaError {
    /// Whether the two logs differ, so that a retry cannot help.
    pub fn is_divergence(&self) -> bool {
        match self {
            Self::NotNext { .. }
            | Self::Differs { .. }
            | Self::Ahead { .. }
            | Self::NoFileStart { .. }
            | Self::NoRecord { .. } => true,
            Self::NotWritten(_) | Self::NotRead(_) | Self::Closed => false,
        }
    }
}
