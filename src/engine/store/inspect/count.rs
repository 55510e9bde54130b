//! Counts the messages of a store from the ends of its queues, without reading the commit log.

use super::finding::Findings;
use super::queue_units::QueueUnits;
use super::{Inspector, folder};
use crate::error::StoreError;
use crate::layout::{ABORT_FILE, CONSUME_QUEUE_DIR};
use rmq_protocol::name_rules::is_system_topic;

/// The messages in the topics of users.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MessageCount {
    Exact(usize),
    /// After a crash, the queues lack the newest messages until the next start.
    AtLeast(usize),
}

impl Inspector {
    pub fn count_messages(&self) -> Result<MessageCount, StoreError> {
        let disk = &*self.disk;
        let mut findings = Findings::default();
        let log_begin = self.log_files(&mut findings)?.first().map_or(0, |file| file.base as i64);
        let root = self.root().join(CONSUME_QUEUE_DIR);
        let size = self.config.consume_queue_file_size;

        let mut count = 0;
        for folder in folder::queue_folders(disk, &root, size, &mut findings)? {
            if is_system_topic(&folder.topic) {
                continue;
            }
            let mut units = QueueUnits::new(folder, size);
            let end = units.end_of_run(disk, &|unit| unit.is_written())?;
            let expired = units.end_of_run(disk, &|unit| {
                unit.is_blank() || (unit.is_written() && unit.physical_offset.0 < log_begin)
            })?;
            count += usize::try_from(end - expired).unwrap_or(0);
        }

        match disk.exists(&self.root().join(ABORT_FILE)) {
            Ok(false) => Ok(MessageCount::Exact(count)),
            _ => Ok(MessageCount::AtLeast(count)),
        }
    }
}
