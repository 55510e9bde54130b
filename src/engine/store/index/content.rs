//! Reads and writes the bytes of an index file, so that a full disk causes an error and never a signal.
//!
//! A write through a mapping is fastest, but cannot report an error. It is therefore used only where
//! reserved disk space is enough for all later writes. Other file systems get system calls.

use std::io::{self, IoSlice};
use std::sync::Arc;

use crate::disk::DiskFile;
use crate::disk::mmap::WritableRegion;

/// The bytes of an index file.
pub enum Content {
    /// Disk space must be reserved before a range is accessed.
    Mapped(Box<dyn WritableRegion>),
    /// Each access is a system call.
    Unmapped(Arc<dyn DiskFile>),
}

impl Content {
    /// Gives access to the first `len` bytes of `file`.
    pub fn of(file: &Arc<dyn DiskFile>, len: usize) -> io::Result<Self> {
        if file.overwrites_in_place() {
            file.map_write(len).map(Self::Mapped)
        } else {
            Ok(Self::Unmapped(file.clone()))
        }
    }

    /// Fills `out` from position `at`.
    #[inline]
    pub fn read(&self, at: usize, out: &mut [u8]) -> io::Result<()> {
        match self {
            Self::Mapped(region) => {
                let bytes = region.bytes().get(at..at + out.len());
                out.copy_from_slice(bytes.ok_or(io::ErrorKind::UnexpectedEof)?);
                Ok(())
            }
            Self::Unmapped(file) => file.read_at(out, at as u64),
        }
    }

    /// Reads the number at position `at`.
    #[inline]
    pub fn int(&self, at: usize) -> io::Result<i32> {
        let mut word = [0; 4];
        self.read(at, &mut word)?;
        Ok(i32::from_be_bytes(word))
    }

    /// Writes `bytes` at position `at`.
    #[inline]
    pub fn write(&mut self, at: usize, bytes: &[u8]) -> io::Result<()> {
        match self {
            Self::Mapped(region) => {
                let place = region.bytes_mut().get_mut(at..at + bytes.len());
                place.ok_or(io::ErrorKind::UnexpectedEof)?.copy_from_slice(bytes);
                Ok(())
            }
            Self::Unmapped(file) => file.write_at(&mut [IoSlice::new(bytes)], at as u64),
        }
    }
}
