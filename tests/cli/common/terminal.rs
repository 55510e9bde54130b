//! Runs a command on a pseudo terminal to see its prompt, or without one to see its warnings.

use std::fs::File;
use std::io::{Read, Write};
use std::sync::mpsc;

use nix::pty::openpty;

use crate::common::processes::words;
use crate::support::node_process::NodeProcess;
use crate::support::waiting::{eventually, until};
use crate::world::{World, assert_ends};

/// Runs `line` on a terminal, and types `answer` after `question`. Returns the exit code. Without a
/// question, nothing is typed.
#[track_caller]
pub fn on_terminal(world: &World, line: &str, question: &str, answer: &str) -> i32 {
    on_terminal_with(world, line, question, answer, || ())
}

/// Like [`on_terminal`], and runs `meanwhile` between the question and the answer.
#[track_caller]
pub fn on_terminal_with(
    world: &World,
    line: &str,
    question: &str,
    answer: &str,
    meanwhile: impl FnOnce(),
) -> i32 {
    let terminal = openpty(None, None).unwrap();
    let mut command = world.command(&words(line));
    command.env("TERM", "xterm").stdin(terminal.slave.try_clone().unwrap());
    let mut process = NodeProcess::spawn(command.stderr(terminal.slave));
    let mut keyboard = File::from(terminal.master);
    let screen = std::io::BufReader::new(keyboard.try_clone().unwrap());
    let (sender, bytes) = mpsc::channel();
    std::thread::spawn(move || {
        screen.bytes().map_while(Result::ok).try_for_each(|byte| sender.send(byte))
    });
    let mut shown = Vec::new();
    until(&format!("`{line}` asks"), || {
        shown.extend(bytes.try_iter());
        String::from_utf8_lossy(&shown).contains(question)
    });
    meanwhile();
    keyboard.write_all(answer.as_bytes()).unwrap();
    eventually(&format!("`{line}` ends"), || process.0.try_wait().unwrap()).code().unwrap()
}

/// Runs `line`, which must succeed, and returns its standard error.
#[track_caller]
pub fn stderr_of(world: &World, line: &str) -> String {
    let output = world.run(line);
    assert_ends(&output, 0, "");
    String::from_utf8(output.stderr).unwrap()
}
