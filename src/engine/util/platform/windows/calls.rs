//! Safe forms of the functions of Windows that the standard library lacks.

#![allow(unsafe_code)]

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::windows::ffi::OsStrExt;
use std::os::windows::io::{AsRawHandle, FromRawHandle, OwnedHandle};
use std::path::Path;
use std::ptr::{null, null_mut};

use windows_sys::Win32::Foundation::{
    FILETIME, HANDLE, HANDLE_FLAG_INHERIT, SetHandleInformation, WAIT_OBJECT_0,
};
use windows_sys::Win32::Storage::FileSystem::{GetDiskFreeSpaceExW, LockFileEx, UnlockFileEx};
use windows_sys::Win32::System::Console::{
    ENABLE_VIRTUAL_TERMINAL_PROCESSING, GetConsoleMode, GetStdHandle, STD_ERROR_HANDLE,
    STD_INPUT_HANDLE, STD_OUTPUT_HANDLE, SetConsoleMode,
};
use windows_sys::Win32::System::IO::{DeviceIoControl, OVERLAPPED};
use windows_sys::Win32::System::Ioctl::FSCTL_SET_SPARSE;
use windows_sys::Win32::System::Threading::{
    CreateSemaphoreW, GetProcessTimes, OpenProcess, OpenSemaphoreW, ReleaseSemaphore,
    SEMAPHORE_MODIFY_STATE, TerminateProcess, WaitForSingleObject,
};

use crate::platform::VolumeSpace;

fn checked(result: i32) -> io::Result<()> {
    if result == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Takes over a handle that a function has just opened.
///
/// # Safety
/// `handle` is null, or open and without another owner.
unsafe fn owned(handle: HANDLE) -> io::Result<OwnedHandle> {
    if handle.is_null() {
        return Err(io::Error::last_os_error());
    }
    // SAFETY: promised by the caller.
    Ok(unsafe { OwnedHandle::from_raw_handle(handle) })
}

/// UTF-16 with a zero at the end.
fn wide(text: impl AsRef<OsStr>) -> Vec<u16> {
    text.as_ref().encode_wide().chain([0]).collect()
}

fn position(at: u64) -> OVERLAPPED {
    let mut position = OVERLAPPED::default();
    position.Anonymous.Anonymous.Offset = at as u32;
    position.Anonymous.Anonymous.OffsetHigh = (at >> 32) as u32;
    position
}

/// Locks the byte at `at`, with the flags of `LockFileEx`.
pub(super) fn lock_byte(file: &File, at: u64, flags: u32) -> io::Result<()> {
    // SAFETY: files of the standard library are synchronous, so the call has ended when the position is dropped.
    checked(unsafe { LockFileEx(file.as_raw_handle(), flags, 0, 1, 0, &mut position(at)) })
}

pub(super) fn unlock_byte(file: &File, at: u64) -> io::Result<()> {
    // SAFETY: as in `lock_byte`.
    checked(unsafe { UnlockFileEx(file.as_raw_handle(), 0, 1, 0, &mut position(at)) })
}

pub(super) fn set_sparse(file: &File) -> io::Result<()> {
    let handle = file.as_raw_handle();
    // SAFETY: this request has no buffers, and only the number of returned bytes is written.
    checked(unsafe {
        DeviceIoControl(handle, FSCTL_SET_SPARSE, null(), 0, null_mut(), 0, &mut 0, null_mut())
    })
}

pub(super) fn volume_space(folder: &Path) -> io::Result<VolumeSpace> {
    let mut space = VolumeSpace { total: 0, free: 0, available: 0 };
    let VolumeSpace { total, free, available } = &mut space;
    // SAFETY: the path ends with a zero, and the three numbers are writable.
    checked(unsafe { GetDiskFreeSpaceExW(wide(folder).as_ptr(), available, total, free) })?;
    Ok(space)
}

/// Opens a process with the rights in `access`.
pub(super) fn open_process(pid: u32, access: u32) -> io::Result<OwnedHandle> {
    // SAFETY: the function takes only numbers, and returns a new handle or null.
    unsafe { owned(OpenProcess(access, 0, pid)) }
}

/// In units of 100 ns.
pub(super) struct ProcessTimes {
    /// Since the year 1601.
    pub(super) created: u64,
    pub(super) cpu: u64,
}

pub(super) fn process_times(process: &OwnedHandle) -> io::Result<ProcessTimes> {
    let mut times = [FILETIME::default(); 4];
    let [created, ended, kernel, user] = &mut times;
    // SAFETY: the handle is open, and the four times are writable.
    checked(unsafe { GetProcessTimes(process.as_raw_handle(), created, ended, kernel, user) })?;
    let [created, _, kernel, user] =
        times.map(|time| u64::from(time.dwHighDateTime) << 32 | u64::from(time.dwLowDateTime));
    Ok(ProcessTimes { created, cpu: kernel + user })
}

pub(super) fn terminate(process: &OwnedHandle, exit_code: u32) -> io::Result<()> {
    // SAFETY: the handle is open.
    checked(unsafe { TerminateProcess(process.as_raw_handle(), exit_code) })
}

/// Waits until a process has ended, or takes one count of a semaphore. Returns false after `millis`.
pub(super) fn wait(object: &OwnedHandle, millis: u32) -> bool {
    // SAFETY: the handle is open.
    unsafe { WaitForSingleObject(object.as_raw_handle(), millis) == WAIT_OBJECT_0 }
}

/// Creates a semaphore with the count 0. It exists until its last handle is closed.
pub(super) fn create_semaphore(name: &str) -> io::Result<OwnedHandle> {
    // SAFETY: the name ends with a zero, and the function returns a new handle or null.
    unsafe { owned(CreateSemaphoreW(null(), 0, i32::MAX, wide(name).as_ptr())) }
}

/// Adds one to the count of an existing semaphore.
pub(super) fn release_semaphore(name: &str) -> io::Result<()> {
    // SAFETY: the name ends with a zero, and the function returns a new handle or null.
    let semaphore =
        unsafe { owned(OpenSemaphoreW(SEMAPHORE_MODIFY_STATE, 0, wide(name).as_ptr())) }?;
    // SAFETY: the handle is open, and the earlier count is not asked for.
    checked(unsafe { ReleaseSemaphore(semaphore.as_raw_handle(), 1, null_mut()) })
}

/// From now on, a child gets the standard streams of this process only as its own standard streams.
pub(super) fn stop_inheritance_of_streams() {
    for stream in [STD_INPUT_HANDLE, STD_OUTPUT_HANDLE, STD_ERROR_HANDLE] {
        // SAFETY: both functions take only numbers. For a missing stream, the second one fails.
        unsafe { SetHandleInformation(GetStdHandle(stream), HANDLE_FLAG_INHERIT, 0) };
    }
}

pub(super) fn enable_escape_sequences() {
    for stream in [STD_OUTPUT_HANDLE, STD_ERROR_HANDLE] {
        let mut mode = 0;
        // SAFETY: `mode` is writable. For a stream that is no console, the functions fail.
        unsafe {
            let console = GetStdHandle(stream);
            if GetConsoleMode(console, &mut mode) != 0 {
                SetConsoleMode(console, mode | ENABLE_VIRTUAL_TERMINAL_PROCESSING);
            }
        }
    }
}
