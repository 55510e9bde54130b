//! Decodes bodies with a program of the user.
//!
//! The program gets each body as a line of base64 on its standard input, and answers each with one line. It is started
//! without a shell, once for this process, and again only by a later command of the console after it has failed. It ends
//! when this process closes its input.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use parking_lot::Mutex;

use rmq_cli::error::{CommandError, CommandResult};
use rmq_protocol::message::compression::MAX_PLAIN_LEN;

/// Longest wait for a line, which includes the start of a JVM.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The programs that this process has started, by their command lines.
static STARTED: Mutex<BTreeMap<String, Program>> = Mutex::new(BTreeMap::new());

/// A program that decodes bodies.
#[derive(Clone)]
pub(super) struct Program(Arc<Mutex<Result<Running, String>>>);

struct Running {
    child: Child,
    /// Threads write and read, so that a program which stops doing either cannot block the command.
    requests: Sender<String>,
    answers: Receiver<io::Result<Vec<u8>>>,
}

/// Splits the value of `--decode-with` into the program and its arguments, by the rules for quotes of a shell.
pub(crate) fn words_of(command_line: &str) -> CommandResult<Vec<String>> {
    shlex::split(command_line).filter(|words| !words.is_empty()).ok_or_else(|| {
        CommandError::usage(format!(
            "--decode-with `{command_line}` names no program, or has an open quote"
        ))
    })
}

impl Program {
    /// Starts `command_line`, unless it runs.
    pub(super) fn of(command_line: &str) -> CommandResult<Self> {
        let mut started = STARTED.lock();
        if let Some(program) = started.get(command_line).filter(|program| program.0.lock().is_ok())
        {
            return Ok(program.clone());
        }
        let words = words_of(command_line)?;
        let running = Running::start(&words).map_err(|error| {
            CommandError::usage(format!("the program `{}` of --decode-with cannot be started", words[0]))
                .because(error)
                .hint("no shell runs it: name a file, or an interpreter and a script, as in 'python3 decode.py'")
        })?;
        let program = Self(Arc::new(Mutex::new(Ok(running))));
        started.insert(command_line.to_owned(), program.clone());
        Ok(program)
    }

    pub(super) fn decode(&self, body: &[u8]) -> Result<Vec<u8>, String> {
        let mut state = self.0.lock();
        match state.as_mut().map_err(|failure| failure.clone())?.exchange(body) {
            Ok(line) if line.is_empty() => {
                Err("the program of --decode-with cannot decode it".to_owned())
            }
            Ok(line) => Ok(line),
            // A late answer would be taken for that of the next body.
            Err(failure) => {
                let failure = format!("the program of --decode-with {failure}");
                *state = Err(failure.clone());
                Err(failure)
            }
        }
    }
}

impl Running {
    fn start(words: &[String]) -> io::Result<Self> {
        let mut command = Command::new(&words[0]);
        let mut child =
            command.args(&words[1..]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (input, output) = pipes.ok_or(io::ErrorKind::BrokenPipe)?;
        let (requests, to_write) = channel();
        // Without room in the channel, a program that prints without an end has to wait.
        let (was_read, answers) = std::sync::mpsc::sync_channel(1);
        std::thread::Builder::new().spawn(move || write_lines(input, to_write))?;
        std::thread::Builder::new()
            .spawn(move || lines_of(output).try_for_each(|line| was_read.send(line)))?;
        Ok(Self { child, requests, answers })
    }

    fn exchange(&mut self, body: &[u8]) -> Result<Vec<u8>, String> {
        if self.answers.try_recv().is_ok() {
            return Err("has printed more than one line for a body".to_owned());
        }
        // If the program has ended, its output says so below.
        drop(self.requests.send(BASE64.encode(body) + "\n"));
        match self.answers.recv_timeout(TIMEOUT) {
            Ok(line) => line.map_err(|error| format!("cannot be read: {error}")),
            Err(RecvTimeoutError::Disconnected) => Err("has ended".to_owned()),
            Err(RecvTimeoutError::Timeout) => Err(format!(
                "has printed no line within {TIMEOUT:?}; it must flush its output after each line"
            )),
        }
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        // The program may have ended by itself.
        drop(self.child.kill());
        drop(self.child.wait());
    }
}

fn write_lines(mut input: impl Write, lines: Receiver<String>) -> io::Result<()> {
    lines.into_iter().try_for_each(|line| input.write_all(line.as_bytes()))
}

/// The lines of `output`, without their ends.
fn lines_of(output: impl Read) -> impl Iterator<Item = io::Result<Vec<u8>>> {
    let mut output = BufReader::new(output);
    std::iter::from_fn(move || {
        let mut line = Vec::new();
        match output.by_ref().take(MAX_PLAIN_LEN as u64).read_until(b'\n', &mut line) {
            Ok(0) => None,
            Ok(MAX_PLAIN_LEN) => Some(Err(io::Error::other("its line is too long"))),
            Ok(_) => {
                let text = line.strip_suffix(b"\n").unwrap_or(&line);
                Some(Ok(text.strip_suffix(b"\r").unwrap_or(text).to_vec()))
            }
            Err(error) => Some(Err(error)),
        }
    })
}
