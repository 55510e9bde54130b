//! Opens the file or the standard input from which `rmq produce` reads messages.
//!
//! The encoding of a regular file is checked before the first message is sent. A pipe can be read only
//! once, so its reader fails at the invalid line.

use std::fs::File;
use std::io::{self, BufRead, Read, Seek, SeekFrom};
use std::path::Path;

use tracing::subscriber::NoSubscriber;

use super::message_format::{MessageFormat, ReadError};
use super::payload::decoded_input;
use rmq_cli::encoding::{Decoded, TextEncoding, copy_lines};
use rmq_cli::error::{CommandError, CommandResult};
use rmq_util::platform;

/// An open input.
pub(crate) struct InputFile {
    pub(crate) reader: Box<dyn Read + Send>,
    /// Name of the input for error messages.
    pub(crate) name: String,
    /// Shares its position with `reader`. `None` unless the input is a regular file.
    regular: Option<File>,
}

impl InputFile {
    /// Opens `path`, or else standard input.
    pub(crate) fn open(path: Option<&Path>) -> CommandResult<Self> {
        let name = path.map_or("standard input".to_owned(), |path| path.display().to_string());
        let failed = |error| CommandError::io(format!("reading {name}"), &error);
        let file = path.map_or_else(platform::standard_input, File::open).map_err(failed)?;
        let reader: Box<dyn Read + Send> = match path {
            Some(_) => Box::new(file.try_clone().map_err(failed)?),
            None => Box::new(io::stdin()),
        };
        let is_regular = file.metadata().is_ok_and(|metadata| metadata.is_file());
        Ok(Self { reader, name, regular: is_regular.then_some(file) })
    }

    /// Fails if the input is a regular file with text that `encoding` does not allow. Without `encoding`,
    /// bodies can have any bytes, and the other fields of `format` must be UTF-8.
    pub(crate) fn checked(
        self,
        format: Option<&MessageFormat>,
        encoding: Option<TextEncoding>,
    ) -> CommandResult<Self> {
        let Some(file) = &self.regular else { return Ok(self) };
        // Warnings about the input are printed when its messages are sent.
        let checked = tracing::subscriber::with_default(NoSubscriber::new(), || {
            check(file, format, encoding)
        });
        match checked {
            Ok(()) => Ok(self),
            Err(error) => {
                let headline = format!("cannot read {}, so no message was sent", self.name);
                Err(CommandError::failed(headline).because(error))
            }
        }
    }
}

fn check(
    file: &File,
    format: Option<&MessageFormat>,
    encoding: Option<TextEncoding>,
) -> io::Result<()> {
    let check_text = |encoding| {
        peek(file, || copy_lines(decoded_input(file, format, encoding), &mut io::sink()))
    };
    let is_raw = encoding.is_none() && format.is_some_and(|format| !format.is_one_line());
    if !is_raw && !peek(file, || Decoded::new(file, encoding).keeps_bytes())? {
        return check_text(encoding);
    }

    // Checking all bytes is much faster than finding the fields.
    match format {
        Some(format) if format.has_text() && check_text(Some(TextEncoding::default())).is_err() => {
            peek(file, || check_fields(decoded_input(file, Some(format), None), format))
        }
        _ => Ok(()),
    }
}

/// Calls `read`, and then restores the position of `file`.
fn peek<T>(mut file: &File, read: impl FnOnce() -> io::Result<T>) -> io::Result<T> {
    let start = file.stream_position()?;
    let result = read();
    file.seek(SeekFrom::Start(start))?;
    result
}

fn check_fields(mut input: impl BufRead, format: &MessageFormat) -> io::Result<()> {
    let mut line = 1;
    loop {
        match format.read_counting(&mut input, &mut line) {
            Ok(Some(_)) => {}
            Err(error @ ReadError::NotUtf8) => {
                return Err(io::Error::other(format!("line {line}: {error}")));
            }
            // Sending stops at any other error, and reports it.
            Ok(None) | Err(_) => return Ok(()),
        }
    }
}
