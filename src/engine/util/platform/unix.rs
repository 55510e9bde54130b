//! Implementation of the functions that are the same on Linux and macOS.

use std::borrow::Cow;
use std::env;
use std::fs::{self, DirBuilder, File, OpenOptions, Permissions};
use std::io::{self, IoSlice, IsTerminal};
use std::net::IpAddr;
use std::os::fd::AsFd;
use std::os::unix::fs::{DirBuilderExt, FileExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;
use nix::sys::resource::{Resource, UsageWho, getrlimit, getrusage, setrlimit};
pub use nix::sys::signal::Signal;
use nix::sys::time::TimeValLike;
use nix::unistd::{Pid, Uid};
use tokio::signal::unix::{self, SignalKind};

use super::{FoundLock, Interface, MAX_OPEN_FILES, ScriptKind, UserFolder, VolumeSpace, bytes_of};

pub const SCRIPT_KIND: ScriptKind = ScriptKind::Shell;

/// Whether a path can begin with the letter of a drive.
pub(crate) const HAS_DRIVES: bool = false;

/// Whether a listener needs `SO_REUSEADDR`, so that closed connections do not block its port.
pub(crate) const REUSES_ADDRESSES: bool = true;

/// Maximum number of parts of one write: `IOV_MAX` of Linux and macOS.
const MAX_PARTS: usize = 1024;

const PRIVATE_FILE: u32 = 0o600;
const PRIVATE_FOLDER: u32 = 0o700;

/// Fills `out` from position `at`. On Windows, this moves the position of `file`.
pub fn read_exact_at(file: &File, out: &mut [u8], at: u64) -> io::Result<()> {
    file.read_exact_at(out, at)
}

/// Writes `bytes` at position `at`. On Windows, this moves the position of `file`.
pub fn write_all_at(file: &File, bytes: &[u8], at: u64) -> io::Result<()> {
    file.write_all_at(bytes, at)
}

/// Writes all `parts` one after the other, starting at position `at`.
pub fn write_parts_at(file: &File, mut parts: &mut [IoSlice<'_>], mut at: u64) -> io::Result<()> {
    while !parts.is_empty() {
        let batch = parts.len().min(MAX_PARTS);
        match nix::sys::uio::pwritev(file, &parts[..batch], as_off(at)?) {
            Ok(0) if parts.iter().all(|part| part.is_empty()) => return Ok(()),
            Ok(0) => return Err(io::ErrorKind::WriteZero.into()),
            Ok(written) => {
                at += written as u64;
                IoSlice::advance_slices(&mut parts, written);
            }
            Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

pub(super) fn as_off(value: u64) -> io::Result<libc::off_t> {
    libc::off_t::try_from(value).map_err(|_| io::ErrorKind::InvalidInput.into())
}

/// Lets the unwritten parts of a new file take no disk space, which is the default here.
pub fn make_sparse(_: &File) {}

/// Renames a file, and replaces the file at `to`, which may be open or mapped.
pub fn rename_over(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

/// Deletes a file, which may be open or mapped.
pub fn remove_file(path: &Path) -> io::Result<()> {
    fs::remove_file(path)
}

/// Deletes a folder with its content.
pub fn remove_folder(path: &Path) -> io::Result<()> {
    fs::remove_dir_all(path)
}

/// What to start for a program that a user has named as in a shell.
pub fn find_program(name: &std::ffi::OsStr) -> PathBuf {
    name.into()
}

/// Whether listening has failed because of the port, so that another port can work.
pub fn is_port_unavailable(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::AddrInUse
}

/// Flushes the names in a folder to disk.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

/// Whether `path` leads to the open `file`.
pub(crate) fn is_same_file(file: &File, path: &Path) -> io::Result<bool> {
    let id = |metadata: fs::Metadata| (metadata.dev(), metadata.ino());
    Ok(id(file.metadata()?) == id(fs::metadata(path)?))
}

/// The folder in `parent` for a topic, a consumer group or a client with this name.
pub fn folder_for(parent: &Path, name: &str) -> PathBuf {
    parent.join(name)
}

/// The name for which [`folder_for`] returns `folder`.
pub fn name_of_folder(folder: &str) -> Cow<'_, str> {
    folder.into()
}

/// The absolute path without links, as users write it.
pub fn real_path(path: &Path) -> io::Result<PathBuf> {
    fs::canonicalize(path)
}

/// The size of the file system that contains `path`.
pub fn volume_space(path: &Path) -> io::Result<VolumeSpace> {
    let stat = nix::sys::statvfs::statvfs(path)?;
    let bytes = |blocks| bytes_of(blocks, stat.fragment_size());
    Ok(VolumeSpace {
        total: bytes(stat.blocks()),
        free: bytes(stat.blocks_free()),
        available: bytes(stat.blocks_available()),
    })
}

/// The error of a device that cannot read or write a sector.
pub fn device_error() -> io::Error {
    Errno::EIO.into()
}

pub fn is_device_error(error: &io::Error) -> bool {
    error.raw_os_error() == Some(libc::EIO)
}

/// Whether the process or the system has too many open files.
pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
}

/// Options with which only the owner can read a new file.
pub fn private_file_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(PRIVATE_FILE);
    options
}

/// Creates folders that only their owner can enter.
pub fn private_folder_builder() -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.mode(PRIVATE_FOLDER);
    builder
}

/// Options with which only the owner and the group can use a new file, as far as the umask allows.
pub fn closed_file_options() -> OpenOptions {
    let mut options = OpenOptions::new();
    options.mode(0o660);
    options
}

/// Creates folders that only the owner and the group can enter, as far as the umask allows.
pub fn closed_folder_builder() -> DirBuilder {
    let mut builder = DirBuilder::new();
    builder.mode(0o770);
    builder
}

/// Whether every user of the machine can reach and read the file or folder at `path`.
pub fn is_open_to_others(path: &Path) -> bool {
    const READ: u32 = 0o004;
    const ENTER: u32 = 0o001;
    let allows = |path: &Path, right| fs::metadata(path).is_ok_and(|file| file.mode() & right != 0);
    let Ok(path) = path.canonicalize() else { return false };
    allows(&path, READ) && path.ancestors().skip(1).all(|folder| allows(folder, ENTER))
}

/// Lets only the owner read and write `file`.
pub fn restrict_file(file: &File) -> io::Result<()> {
    file.set_permissions(Permissions::from_mode(PRIVATE_FILE))
}

/// Lets only the owner use the file or folder at `path`.
pub fn restrict_path(path: &Path) -> io::Result<()> {
    let mode = if path.is_dir() { PRIVATE_FOLDER } else { PRIVATE_FILE };
    fs::set_permissions(path, Permissions::from_mode(mode))
}

pub fn make_executable(path: &Path) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(0o755))
}

impl FoundLock {
    /// The lock that `F_GETLK` or `F_OFD_GETLK` has written to `range`, if it has found one.
    pub(super) fn of(range: libc::flock) -> Option<Self> {
        // The process is -1 for locks that belong to an open file and not to a process.
        let pid = u32::try_from(range.l_pid).ok().filter(|pid| *pid > 0);
        (range.l_type != libc::F_UNLCK as libc::c_short).then_some(Self { pid })
    }
}

/// Describes a lock on the first byte, which Java's `FileChannel` locks too.
pub(super) fn first_byte(kind: impl Into<libc::c_int>) -> libc::flock {
    libc::flock {
        l_type: kind.into() as libc::c_short,
        l_whence: libc::SEEK_SET as libc::c_short,
        l_start: 0,
        l_len: 1,
        l_pid: 0,
    }
}

fn path_in(variable: &str) -> Option<PathBuf> {
    env::var_os(variable).filter(|value| !value.is_empty()).map(PathBuf::from)
}

/// The home directory that the environment names.
pub fn home_folder() -> Option<PathBuf> {
    path_in("HOME")
}

/// The folder of rmq for this purpose, if the user has a home.
pub fn user_folder(purpose: UserFolder) -> Option<PathBuf> {
    let (variable, in_home) = match purpose {
        UserFolder::Config => ("XDG_CONFIG_HOME", ".config"),
        UserFolder::State => ("XDG_STATE_HOME", ".local/state"),
        UserFolder::Cache => ("XDG_CACHE_HOME", ".cache"),
    };

    // Nodes run in other working directories, and must find the same state.
    let is_usable = |path: &PathBuf| path.is_absolute() || !matches!(purpose, UserFolder::State);
    // The XDG specification says to ignore a relative path.
    let named = path_in(variable).filter(|path| path.is_absolute());
    let base = named.or_else(|| Some(home_folder().filter(is_usable)?.join(in_home)))?;
    Some(base.join("rmq"))
}

/// The folder for the state of a user without a home.
pub fn temporary_state_folder() -> PathBuf {
    env::temp_dir().join(format!("rmq-{}", Uid::current()))
}

pub fn host_name() -> Option<String> {
    nix::unistd::gethostname().ok()?.into_string().ok()
}

/// The addresses of this machine, in the order of the system. Empty if it does not report them.
pub fn interfaces() -> Vec<Interface> {
    let all = nix::ifaddrs::getifaddrs().into_iter().flatten();
    let with_address = all.filter_map(|interface| {
        let address = interface.address?;
        let ip = match address.as_sockaddr_in() {
            Some(v4) => IpAddr::V4(v4.ip()),
            None => IpAddr::V6(address.as_sockaddr_in6()?.ip()),
        };
        Some(Interface { name: interface.interface_name, ip })
    });
    with_address.collect()
}

/// The CPU time that this process has used.
pub(crate) fn cpu_time() -> Option<Duration> {
    let usage = getrusage(UsageWho::RUSAGE_SELF).ok()?;
    let micros = (usage.user_time() + usage.system_time()).num_microseconds();
    Some(Duration::from_micros(u64::try_from(micros).ok()?))
}

/// How many files and connections this process may have open.
pub fn open_files_limit() -> Option<u64> {
    getrlimit(Resource::RLIMIT_NOFILE).ok().map(|(soft, _)| soft)
}

/// Raises [`open_files_limit`] to the most that an ordinary process may have.
pub fn raise_open_files_limit() -> io::Result<()> {
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE)?;
    let highest = MAX_OPEN_FILES.map_or(hard, |highest| hard.min(highest));
    if soft < highest {
        setrlimit(Resource::RLIMIT_NOFILE, highest, hard)?;
    }
    Ok(())
}

/// Standard input as a file, which shares its position with [`io::stdin`].
pub fn standard_input() -> io::Result<File> {
    Ok(io::stdin().as_fd().try_clone_to_owned()?.into())
}

/// Lets the terminal understand escape sequences, which is the default here.
pub fn prepare_terminal() {}

/// Keeps the signals of this terminal from the process that `command` starts.
pub fn detach(command: &mut Command) -> &mut Command {
    command.process_group(0)
}

/// Sets the name that the process sees as its first argument.
pub fn set_program_name(command: &mut Command, name: impl AsRef<std::ffi::OsStr>) {
    command.arg0(name);
}

/// Continues as the process that `command` starts. Returns only if that fails.
pub fn replace_process(command: &mut Command) -> io::Error {
    command.exec()
}

/// The exit code as a shell reports it.
pub fn exit_code(status: ExitStatus) -> i32 {
    status.code().unwrap_or(128 + status.signal().unwrap_or(0))
}

/// Returns false if there is no such process.
pub fn send_signal(pid: u32, signal: Signal) -> io::Result<bool> {
    let pid = i32::try_from(pid).map_err(io::Error::other)?;
    match nix::sys::signal::kill(Pid::from_raw(pid), signal) {
        Ok(()) => Ok(true),
        Err(Errno::ESRCH) => Ok(false),
        Err(errno) => Err(errno.into()),
    }
}

/// Whether the children of this process have got `signal` too, as they do from a terminal.
pub fn has_reached_children(signal: Signal) -> bool {
    signal == Signal::SIGINT && io::stdin().is_terminal()
}

/// Receives one kind of signal. From its creation on, that signal does not end the process.
#[derive(Debug)]
pub struct SignalListener(unix::Signal);

impl SignalListener {
    /// Call it on a runtime.
    pub fn new(signal: Signal) -> io::Result<Self> {
        unix::signal(SignalKind::from_raw(signal as i32)).map(Self)
    }

    /// Returns `None` if no more signals can arrive. If the future is dropped, no signal is lost.
    pub async fn recv(&mut self) -> Option<()> {
        self.0.recv().await
    }
}
