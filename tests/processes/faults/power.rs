//! Simulates power cuts. A broker is killed, and its file system loses all data that is not on disk
//! yet.
//!
//! Each broker's store is on its own small ext4 file system, in an image file behind a loop device.
//! Aborting the file system drops all dirty pages and the open journal transaction, like a power
//! cut; mounting it again replays the journal.
//!
//! The mounts are in a mount namespace that only the threads of this test and their child processes
//! share. When the last of them ends, for whatever reason, the kernel unmounts the file systems and
//! releases the loop devices.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::mount::{MsFlags, mount};
use nix::sched::{CloneFlags, unshare};

use crate::support::skipping::{skipped, skipped_without};

/// Size of each file system in bytes. The image file is sparse.
const SIZE: u64 = 16 << 30;
/// After an abort, the file system is marked as faulty; these options allow using it anyway. A new
/// image has only zeros, so neither its inode tables nor its journal need to be written.
const OPTIONS: &str = "loop,errors=continue,noinit_itable";

/// Moves the calling thread, and all threads and processes that it starts later, to a new mount
/// namespace. If file systems cannot be mounted, it reports the faults of disks as skipped.
pub fn can_mount() -> bool {
    if let Err(why) = separate_mounts() {
        skipped(&format!("the faults of disks are left out: {why}"));
        return false;
    }
    let root = tempfile::tempdir().unwrap();
    let Err(why) = Disk::try_create(root.path()) else { return true };
    if Command::new("mkfs.ext4").arg("-V").output().is_err() {
        skipped_without("mkfs.ext4, for the faults of disks,");
    } else {
        skipped(&format!("the faults of disks are left out: {why}"));
    }
    false
}

fn separate_mounts() -> Result<(), String> {
    unshare(CloneFlags::CLONE_NEWNS).map_err(|error| format!("no mount namespace: {error}"))?;
    let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, private, None::<&str>)
        .map_err(|error| format!("no private mounts: {error}"))
}

/// A mounted file system. Dropping the value unmounts it.
pub struct Disk {
    image: PathBuf,
    mount_point: PathBuf,
}

impl Disk {
    /// Creates a file system and mounts it at `disk` in `home`.
    pub fn create(home: &Path) -> Self {
        Self::try_create(home).unwrap()
    }

    fn try_create(home: &Path) -> Result<Self, String> {
        let disk = Self { image: home.join("disk.img"), mount_point: home.join("disk") };
        std::fs::create_dir_all(&disk.mount_point).unwrap();
        File::create(&disk.image).and_then(|image| image.set_len(SIZE)).unwrap();
        run(Command::new("mkfs.ext4")
            .args(["-q", "-F", "-E", "lazy_journal_init=1"])
            .arg(&disk.image))?;
        disk.mount()?;
        Ok(disk)
    }

    fn mount(&self) -> Result<(), String> {
        run(Command::new("mount").args(["-o", OPTIONS]).args([&self.image, &self.mount_point]))
    }

    fn unmount(&self) -> Result<(), String> {
        run(Command::new("umount").arg(&self.mount_point))
    }

    /// Flushes the file system.
    pub fn flush(&self) {
        run(Command::new("sync").arg("-f").arg(&self.mount_point)).unwrap();
    }

    /// Makes all writes wait, until the result is dropped.
    pub fn hang(&self) -> Repair<'_> {
        run(Command::new("fsfreeze").arg("--freeze").arg(&self.mount_point)).unwrap();
        Repair(Box::new(|| {
            run(Command::new("fsfreeze").arg("--unfreeze").arg(&self.mount_point)).unwrap()
        }))
    }

    /// Takes all free space, until the result is dropped.
    pub fn fill(&self) -> Repair<'_> {
        let filler = self.mount_point.join("filler");
        // ext4 keeps what it could allocate.
        run(Command::new("fallocate").args(["-l", &SIZE.to_string()]).arg(&filler)).unwrap_err();
        Repair(Box::new(move || {
            std::fs::remove_file(&filler).unwrap();
            // Otherwise the next power cut restores the file.
            self.flush();
        }))
    }

    /// Drops all data that is not on disk yet. No process may have open files in the file system.
    pub fn cut_power(&self) {
        let abort = run(Command::new("mount").args(["-o", "remount,abort"]).arg(&self.mount_point));
        abort.and_then(|()| self.unmount()).and_then(|()| self.mount()).unwrap();
    }
}

/// Ends a fault of a disk when it is dropped, also after a panic.
pub struct Repair<'d>(Box<dyn Fn() + 'd>);

impl Drop for Repair<'_> {
    fn drop(&mut self) {
        self.0();
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // A busy file system is unmounted when the namespace ends.
        let _ = self.unmount();
    }
}

fn run(command: &mut Command) -> Result<(), String> {
    let name = command.get_program().to_string_lossy().into_owned();
    let output = command.output().map_err(|error| format!("{name}: {error}"))?;
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("{name}: {}", String::from_utf8_lossy(&output.stderr).trim()))
    }
}
