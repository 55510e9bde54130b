//! Checks, repairs and saves the files of all tables. The functions block, unless they say otherwise.

use std::io;

use super::{Kind, Presence, Table, Tables};
use crate::state::catalog::table_file::TableFile;
use rmq_protocol::frame::Response;
use rmq_protocol::request::responses::ResponseCode;

impl<'b> Tables<'b> {
    /// The files of all tables. That of the topics is last, so it is sealed only if all others are.
    /// Does not block.
    pub fn files(self) -> impl Iterator<Item = &'b TableFile> {
        self.all().rev().map(Table::file)
    }

    /// Finds the tables whose files have all vanished, and repairs damaged files. Call it at the start,
    /// when the store is locked. `was_used` says whether a broker has served with this store before.
    pub fn check(self, was_used: bool) {
        let topics = self.topics.file();
        // `skip(1)` leaves out the table of topics, which is the first one.
        let mut others =
            self.all().skip(1).filter(|table| table.rules().presence == Presence::Always);
        let has_lost_folder = was_used && topics.was_absent();
        let was_sealed = topics.had_seal() || others.all(|table| table.file().had_seal());

        for table in self.all() {
            let file = table.file();
            match table.rules().presence {
                // Such a table is filled from files outside the store.
                Presence::Refilled => {}
                _ if has_lost_folder && file.was_absent() => file.mark_lost(),
                // The store is new, or Apache or an earlier version of rmq has written it.
                _ if has_lost_folder || !was_sealed => {}
                Presence::Optional if file.was_absent() => {}
                Presence::Always | Presence::Optional => file.expect_seal(),
            }
        }

        // Clients send the content of a cache again, so a cache never counts as lost.
        for table in self.of_kind(Kind::Cache) {
            table.file().mark_complete();
        }
        if let Err(error) = self.repair() {
            tracing::error!(%error, "the files of the tables are not repaired yet");
        }
        self.retry();
    }

    fn repair(self) -> io::Result<()> {
        self.files().try_for_each(TableFile::repair)
    }

    /// Repeats the repairs that have failed, and the failed saves of confirmed tables.
    pub fn retry(self) {
        self.save_where(&|table| table.rules().is_confirmed && !table.file().is_saved());
    }

    /// Saves the changes of the confirmed tables. The others have their own periods.
    pub fn save_confirmed(self) {
        self.save_where(&|table| table.rules().is_confirmed);
    }

    /// Whether [`Tables::save_overdue`] has work. Does not block.
    pub fn has_overdue(self) -> bool {
        self.all().any(Table::is_overdue)
    }

    pub fn save_overdue(self) {
        self.save_where(&|table| table.is_overdue());
    }

    /// Saves the changes of every table, before a stop.
    pub fn save_all(self) {
        self.save_where(&|_| true);
    }

    fn save_where(self, is_due: &dyn Fn(&dyn Table) -> bool) {
        // `check` has logged the error, and a table repeats its repair before it is saved.
        drop(self.repair());
        for table in self.all().filter(|table| is_due(*table)) {
            table.save_changes(self.log);
        }
    }

    /// Fails if a confirmed table has a change only in memory.
    pub fn check_saved(self) -> Result<(), Response> {
        let unsaved = || self.confirmed().rev().map(Table::file).find(|file| !file.is_saved());
        if unsaved().is_some() {
            self.retry();
        }
        let Some(file) = unsaved() else { return Ok(()) };
        let remark = format!(
            "the broker cannot save {}, so a restart may undo the change; its log has the cause",
            file.name()
        );
        Err(Response::refuse(ResponseCode::ServiceNotAvailable, remark))
    }
}
