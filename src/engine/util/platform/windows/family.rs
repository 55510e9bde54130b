//! The functions of `unix.rs` for Windows; that file describes them.
//!
//! Files get the permissions of their folder. The folders of a user are private by default.

use std::env;
use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::ErrorKind::{DirectoryNotEmpty, PermissionDenied};
use std::io::{self, IoSlice};
use std::os::windows::fs::FileExt;
use std::os::windows::io::AsHandle;
use std::os::windows::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Duration;

use same_file::Handle;
use windows_sys::Win32::Foundation::{ERROR_CRC, ERROR_IO_DEVICE, ERROR_TOO_MANY_OPEN_FILES};
use windows_sys::Win32::System::Threading::{
    CREATE_NEW_PROCESS_GROUP, DETACHED_PROCESS, PROCESS_QUERY_LIMITED_INFORMATION,
};

use super::calls;
pub use super::folder_names::{folder_for, name_of_folder};
pub use super::signals::{Signal, SignalListener, has_reached_children, send_signal};
use crate::platform::held_files::{self, is_held};
use crate::platform::{Interface, ScriptKind, UserFolder, VolumeSpace, programs};

pub const SCRIPT_KIND: ScriptKind = ScriptKind::Batch;

pub(crate) const HAS_DRIVES: bool = true;

/// With `SO_REUSEADDR`, a listener would take over the port of another process.
pub(crate) const REUSES_ADDRESSES: bool = false;

/// A process can have millions of handles, so this only bounds the caches of open files.
const OPEN_FILES: u64 = 65_536;

pub fn read_exact_at(file: &File, mut out: &mut [u8], mut at: u64) -> io::Result<()> {
    while !out.is_empty() {
        let len = file.seek_read(out, at)?;
        if len == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        out = &mut out[len..];
        at += len as u64;
    }
    Ok(())
}

pub fn write_all_at(file: &File, mut bytes: &[u8], mut at: u64) -> io::Result<()> {
    while !bytes.is_empty() {
        let len = file.seek_write(bytes, at)?;
        if len == 0 {
            return Err(io::ErrorKind::WriteZero.into());
        }
        bytes = &bytes[len..];
        at += len as u64;
    }
    Ok(())
}

pub fn write_parts_at(file: &File, parts: &mut [IoSlice<'_>], at: u64) -> io::Result<()> {
    match parts {
        [only] => write_all_at(file, only, at),
        _ => write_all_at(file, &Vec::from_iter(parts.iter().map(|part| &**part)).concat(), at),
    }
}

pub fn make_sparse(file: &File) {
    // On a file system without sparse files, the file takes its whole size.
    drop(calls::set_sparse(file));
}

/// Not every file system replaces an open file, but all can rename it. Between the two steps, `to` is missing.
pub fn rename_over(from: &Path, to: &Path) -> io::Result<()> {
    match retry_while(is_held, || fs::rename(from, to)) {
        Err(error) if error.kind() == PermissionDenied && to.is_file() => {}
        renamed => return renamed,
    }
    let aside = from.with_extension(format!("{:08x}.replaced", rand::random::<u32>()));
    retry_while(is_held, || fs::rename(to, &aside))?;
    if let Err(error) = retry_while(is_held, || fs::rename(from, to)) {
        fs::rename(&aside, to)?;
        return Err(error);
    }
    if let Err(error) = remove_file(&aside) {
        tracing::warn!(file = %aside.display(), %error, "a replaced file stays");
    }
    Ok(())
}

pub fn remove_file(path: &Path) -> io::Result<()> {
    // A reader in this process can still have the file mapped, which denies the access.
    let is_temporary = |error: &io::Error| is_held(error) || error.kind() == PermissionDenied;
    retry_while(is_temporary, || fs::remove_file(path))
}

pub fn remove_folder(path: &Path) -> io::Result<()> {
    // A deleted file stays in its folder until the last program has closed it.
    let is_temporary = |error: &io::Error| {
        is_held(error) || matches!(error.kind(), PermissionDenied | DirectoryNotEmpty)
    };
    retry_while(is_temporary, || fs::remove_dir_all(path))
}

#[expect(clippy::disallowed_methods, reason = "Windows does not report that a file is free again")]
fn retry_while(
    is_temporary: fn(&io::Error) -> bool,
    operation: impl FnMut() -> io::Result<()>,
) -> io::Result<()> {
    held_files::retry(operation, is_temporary, std::thread::sleep)
}

pub fn find_program(name: &OsStr) -> PathBuf {
    let path = env::var_os("PATH").unwrap_or_default();
    programs::find(name, env::split_paths(&path)).unwrap_or_else(|| name.into())
}

/// Windows denies the access to a port that Hyper-V has reserved, or that is bound exclusively.
pub fn is_port_unavailable(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::AddrInUse | PermissionDenied)
}

/// Windows cannot flush a folder. NTFS writes changes of names to its journal, in their order.
pub fn sync_directory(path: &Path) -> io::Result<()> {
    fs::metadata(path).map(drop)
}

pub(crate) fn is_same_file(file: &File, path: &Path) -> io::Result<bool> {
    Ok(Handle::from_file(file.try_clone()?)? == Handle::from_path(path)?)
}

pub fn real_path(path: &Path) -> io::Result<PathBuf> {
    let real = fs::canonicalize(path)?;
    // `cmd` does not understand this prefix.
    let on_drive = real.to_str().and_then(|text| text.strip_prefix(r"\\?\"));
    Ok(on_drive.filter(|text| !text.starts_with("UNC")).map_or_else(|| real.clone(), PathBuf::from))
}

pub fn volume_space(path: &Path) -> io::Result<VolumeSpace> {
    let folder = if path.is_file() { path.parent().unwrap_or(path) } else { path };
    calls::volume_space(&std::path::absolute(folder)?)
}

pub fn device_error() -> io::Error {
    io::Error::from_raw_os_error(ERROR_IO_DEVICE as i32)
}

pub fn is_device_error(error: &io::Error) -> bool {
    error.raw_os_error().is_some_and(|code| matches!(code as u32, ERROR_CRC | ERROR_IO_DEVICE))
}

pub fn is_out_of_descriptors(error: &io::Error) -> bool {
    error.raw_os_error() == Some(ERROR_TOO_MANY_OPEN_FILES as i32)
}

pub fn private_file_options() -> OpenOptions {
    OpenOptions::new()
}

pub fn private_folder_builder() -> DirBuilder {
    DirBuilder::new()
}

pub fn closed_file_options() -> OpenOptions {
    OpenOptions::new()
}

pub fn closed_folder_builder() -> DirBuilder {
    DirBuilder::new()
}

/// Files inherit the access list of their folder, which rmq does not read.
pub fn is_open_to_others(_: &Path) -> bool {
    false
}

pub fn restrict_file(_: &File) -> io::Result<()> {
    Ok(())
}

pub fn restrict_path(_: &Path) -> io::Result<()> {
    Ok(())
}

pub fn make_executable(_: &Path) -> io::Result<()> {
    Ok(())
}

pub fn home_folder() -> Option<PathBuf> {
    env::home_dir()
}

pub fn user_folder(purpose: UserFolder) -> Option<PathBuf> {
    let (variable, below) = match purpose {
        UserFolder::Config => ("APPDATA", "rmq"),
        UserFolder::State => ("LOCALAPPDATA", "rmq"),
        UserFolder::Cache => ("LOCALAPPDATA", r"rmq\cache"),
    };
    let base = PathBuf::from(env::var_os(variable)?);
    base.is_absolute().then(|| base.join(below))
}

/// Each user has a temporary folder of their own.
pub fn temporary_state_folder() -> PathBuf {
    env::temp_dir().join("rmq")
}

pub fn host_name() -> Option<String> {
    env::var("COMPUTERNAME").ok()
}

pub fn interfaces() -> Vec<Interface> {
    let all = if_addrs::get_if_addrs().unwrap_or_default().into_iter();
    // An adapter without a cable keeps an address that nobody can reach.
    let connected = all.filter(if_addrs::Interface::is_oper_up);
    connected.map(|interface| Interface { ip: interface.ip(), name: interface.name }).collect()
}

pub(crate) fn cpu_time() -> Option<Duration> {
    let own = calls::open_process(std::process::id(), PROCESS_QUERY_LIMITED_INFORMATION).ok()?;
    Some(Duration::from_micros(calls::process_times(&own).ok()?.cpu / 10))
}

pub fn open_files_limit() -> Option<u64> {
    Some(OPEN_FILES)
}

pub fn raise_open_files_limit() -> io::Result<()> {
    Ok(())
}

pub fn standard_input() -> io::Result<File> {
    Ok(io::stdin().as_handle().try_clone_to_owned()?.into())
}

pub fn prepare_terminal() {
    calls::enable_escape_sequences();
}

pub fn detach(command: &mut Command) -> &mut Command {
    // Otherwise a script that reads the output of this process would wait until the child has ended.
    calls::stop_inheritance_of_streams();
    command.creation_flags(DETACHED_PROCESS | CREATE_NEW_PROCESS_GROUP)
}

/// The first argument is always the path of the program.
pub fn set_program_name(_: &mut Command, _: impl AsRef<OsStr>) {}

/// Runs the command as a child, and exits with its code.
pub fn replace_process(command: &mut Command) -> io::Error {
    match command.status() {
        Ok(status) => std::process::exit(exit_code(status)),
        Err(error) => error,
    }
}

pub fn exit_code(status: ExitStatus) -> i32 {
    status.code().unwrap_or(1)
}
