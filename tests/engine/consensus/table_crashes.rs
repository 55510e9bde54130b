//! Interrupts the saves and repairs of the tables at every call of the disk, with a crash or an error. The
//! next start must have each confirmed change, and must not take what it finds for a lost table.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use rand::SeedableRng;
use rand::rngs::StdRng;

use super::settings::{Role, SimSettings, Table};
use crate::store::disk::{Crash, EIO, Hook, Image, MemDisk, Op, Verdict};
use crate::support::damage::Damage;
use crate::support::runs::sized;

struct EntryContent {
    table: Table,
    name: &'static str,
    exists: bool,
}

const fn change(table: Table, name: &'static str, exists: bool) -> EntryContent {
    EntryContent { table, name, exists }
}

/// The users return to an earlier text, which must not be taken for an old copy.
const SMALL: [EntryContent; 9] = [
    change(Table::Topics, "first", true),
    change(Table::Users, "first", true),
    change(Table::Moves, "first", true),
    change(Table::Topics, "second", true),
    change(Table::Users, "first", false),
    change(Table::Ledger, "first", true),
    change(Table::Topics, "first", false),
    change(Table::Users, "first", true),
    change(Table::Groups, "first", true),
];
/// For a table that saves new entries in a second file.
const LARGE: [EntryContent; 4] = [
    change(Table::Topics, "first", true),
    change(Table::Topics, "second", true),
    change(Table::Topics, "first", false),
    change(Table::Topics, "third", true),
];

/// The names that must exist, and those that must not.
#[derive(Clone, Default)]
struct Confirmed(BTreeSet<(Table, &'static str, bool)>);

struct Interruption {
    image: Image,
    confirmed: Confirmed,
    place: String,
}

/// Takes the images of crashes before each call that changes the disk.
struct Recorder {
    /// The number of the call that fails. Only later calls get images.
    failing: Option<usize>,
    state: Mutex<Recording>,
}

struct Recording {
    calls: usize,
    confirmed: Confirmed,
    interruptions: Vec<Interruption>,
    random: StdRng,
}

impl Recorder {
    fn new(failing: Option<usize>, confirmed: Confirmed) -> Arc<Self> {
        let random = StdRng::seed_from_u64(failing.unwrap_or(0) as u64);
        let state = Recording { calls: 0, confirmed, interruptions: Vec::new(), random };
        Arc::new(Self { failing, state: Mutex::new(state) })
    }

    fn interrupt(&self, disk: &MemDisk, place: &str) {
        let state = &mut *self.state.lock();
        for crash in [Crash::Kill, Crash::PowerCut] {
            let image = disk.image(crash, &mut state.random);
            let place = format!("{crash:?} {place}, failing call {:?}", self.failing);
            state.interruptions.push(Interruption {
                image,
                confirmed: state.confirmed.clone(),
                place,
            });
        }
    }
}

impl Hook for Recorder {
    fn before(&self, disk: &MemDisk, op: Op, path: &Path) -> Verdict {
        if !op.changes() {
            return Verdict::Go;
        }
        self.state.lock().calls += 1;
        let call = self.state.lock().calls;
        // A few calls after an error, the table is saved again.
        if self.failing.is_none_or(|failing| (failing + 1..failing + 8).contains(&call)) {
            self.interrupt(disk, &format!("before call {call}, {op:?} of {}", path.display()));
        }
        if self.failing == Some(call) { Verdict::Fail(EIO) } else { Verdict::Go }
    }
}

fn start(disk: &MemDisk, role: Role, was_used: bool) -> Result<SimSettings, String> {
    let (to_do, _) = tokio::sync::mpsc::unbounded_channel();
    let settings = SimSettings::open(disk, role, None, Arc::default(), to_do);
    let settings = settings.map_err(|error| error.to_string())?;
    settings.tables.check(was_used);
    Ok(settings)
}

/// Makes `changes`, and returns the recording of their saves.
fn record(role: Role, changes: &[EntryContent], failing: Option<usize>) -> Arc<Recorder> {
    let disk = MemDisk::new(true);
    let settings = start(&disk, role, false).unwrap();
    if changes.len() == LARGE.len() {
        settings.add_many_topics();
    }
    let recorder = Recorder::new(failing, Confirmed::default());
    disk.set_hook(recorder.clone());
    for &EntryContent { table, name, exists } in changes {
        recorder.state.lock().confirmed.0.remove(&(table, name, !exists));
        if settings.change(table, name, exists) {
            recorder.state.lock().confirmed.0.insert((table, name, exists));
        }
        recorder.interrupt(&disk, &format!("after the change of {name} in {table:?}"));
    }
    recorder
}

/// Starts on the image. With `repeats`, the start is interrupted too.
fn check(role: Role, interruption: &Interruption, repeats: bool) -> Result<(), String> {
    let Interruption { image, confirmed, place } = interruption;
    let disk = MemDisk::from_image(image);
    let recorder = Recorder::new(None, confirmed.clone());
    if repeats {
        disk.set_hook(recorder.clone());
    }
    let settings = start(&disk, role, true).map_err(|error| format!("{place}: {error}"))?;
    if !settings.tables.is_complete() {
        return Err(format!("{place}: a table counts as lost"));
    }
    for (table, name, exists) in &confirmed.0 {
        if settings.names(*table).contains(*name) != *exists {
            return Err(format!("{place}: the change of {name} in {table:?} is undone"));
        }
    }
    let later = std::mem::take(&mut recorder.state.lock().interruptions);
    later.iter().try_for_each(|later| {
        check(role, later, false).map_err(|error| format!("{place}; then {error}"))
    })
}

fn problems(role: Role, recorder: &Recorder, step: usize, repeats: bool) -> Vec<String> {
    let interruptions = std::mem::take(&mut recorder.state.lock().interruptions);
    let checked = interruptions.iter().step_by(step).map(|own| check(role, own, repeats));
    checked.filter_map(Result::err).map(|problem| format!("{role:?}: {problem}")).collect()
}

#[test]
fn no_crash_during_a_save_undoes_a_change() {
    let mut found = Vec::new();
    for role in [Role::Master, Role::Member] {
        found.extend(problems(role, &record(role, &SMALL, None), sized(3, 1), true));
        found.extend(problems(role, &record(role, &LARGE, None), sized(9, 1), sized(false, true)));
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn no_crash_after_a_failed_save_undoes_a_change() {
    let mut found = Vec::new();
    for role in [Role::Master, Role::Member] {
        for (changes, step) in [(&SMALL[..], sized(7, 1)), (&LARGE[..], sized(23, 1))] {
            let calls = record(role, changes, Some(0)).state.lock().calls;
            for failing in (1..=calls).step_by(step) {
                let recorder = record(role, changes, Some(failing));
                found.extend(problems(role, &recorder, sized(5, 1), false));
            }
        }
    }
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn no_crash_during_the_repair_of_a_file_undoes_a_change() {
    let mut found = Vec::new();
    let random = &mut StdRng::seed_from_u64(0);
    for role in [Role::Master, Role::Member] {
        let mut images = std::mem::take(&mut record(role, &SMALL, None).state.lock().interruptions);
        let Interruption { image: intact, confirmed, .. } = images.pop().unwrap();
        let old = &images[images.len() / 3].image;
        let files = MemDisk::from_image(&intact).files(Path::new("/"));
        let cases = files.iter().flat_map(|file| Damage::ALL.map(|damage| (file, damage)));
        for (file, damage) in cases.step_by(sized(4, 1)) {
            let disk = MemDisk::from_image(&intact);
            disk.damage(file, damage, old, random);
            let damaged = Interruption {
                image: disk.image(Crash::Kill, random),
                confirmed: confirmed.clone(),
                place: format!("{role:?}: {damage:?} in {}", file.display()),
            };
            found.extend(check(role, &damaged, true).err());
        }
    }
    assert!(found.is_empty(), "{found:#?}");
}
