//! The error type of commands: headline, cause, hint, and a kind that determines the exit code.

use std::fmt;

use rmq_util::nearest::nearest;

/// Kind of a failure; determines the exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// The reader of standard output has closed it (`rmq ... | head`). Not an error.
    OutputClosed,
    /// The command failed for a reason that has no kind of its own.
    Failed,
    /// The command line is invalid.
    Usage,
    /// A named object, such as a topic or a file, does not exist.
    NotFound,
    /// The command succeeded on some servers only.
    Partial,
    /// A server could not be reached, or did not answer in time.
    Unreachable,
    /// The server refused the request because of access control or a missing permission.
    Refused,
    /// The user pressed Ctrl-C.
    Interrupted,
}

impl Kind {
    /// The exit code of the process.
    pub const fn exit_code(self) -> u8 {
        match self {
            Self::OutputClosed => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::NotFound => 3,
            Self::Partial => 4,
            Self::Unreachable => 5,
            Self::Refused => 6,
            Self::Interrupted => 130,
        }
    }

    /// The meaning of the exit code, for help texts.
    pub const fn meaning(self) -> &'static str {
        match self {
            Self::OutputClosed => "done",
            Self::Failed => "failed",
            Self::Usage => "wrong usage",
            Self::NotFound => "not found",
            Self::Partial => "partly done",
            Self::Unreachable => "server not reached",
            Self::Refused => "refused by ACL or permission",
            Self::Interrupted => "interrupted",
        }
    }
}

/// Error of a command, as it is shown to the user.
#[derive(Clone, Debug)]
pub struct CommandError {
    /// Determines the exit code.
    pub kind: Kind,
    /// What failed, with the names and addresses concerned.
    pub headline: String,
    /// Why it failed.
    pub cause: Option<String>,
    /// What the user can do next, often a command.
    pub hint: Option<String>,
    /// The topic for which the name servers have no route, if that is the error.
    pub missing_topic: Option<Box<MissingTopic>>,
}

/// A topic without a route.
#[derive(Clone, Debug)]
pub struct MissingTopic {
    pub name: String,
    pub name_servers: String,
}

/// Result of every command.
pub type CommandResult<T = ()> = Result<T, CommandError>;

impl CommandError {
    /// Creates an error of the given kind.
    pub fn new(kind: Kind, headline: impl Into<String>) -> Self {
        Self { kind, headline: headline.into(), cause: None, hint: None, missing_topic: None }
    }

    /// Creates an error without a message, for a failure that the printed results already show.
    pub fn told(kind: Kind) -> Self {
        Self::new(kind, "")
    }

    /// Creates an error of kind [`Kind::Failed`].
    pub fn failed(headline: impl Into<String>) -> Self {
        Self::new(Kind::Failed, headline)
    }

    /// Creates an error for an invalid command line.
    pub fn usage(headline: impl Into<String>) -> Self {
        Self::new(Kind::Usage, headline)
    }

    /// Creates an error for an object that does not exist.
    pub fn not_found(headline: impl Into<String>) -> Self {
        Self::new(Kind::NotFound, headline)
    }

    /// Adds the cause.
    pub fn because(mut self, cause: impl fmt::Display) -> Self {
        self.cause = Some(cause.to_string());
        self
    }

    /// Adds a hint.
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        self.hint = Some(hint.into());
        self
    }

    /// Replaces the hint by the word of `known` that is most similar to `word`, if there is one.
    pub fn did_you_mean<'k>(self, word: &str, known: impl IntoIterator<Item = &'k str>) -> Self {
        match nearest(word, known) {
            Some(meant) => self.hint(format!("did you mean `{meant}`?")),
            None => self,
        }
    }

    /// Creates the error for a failed read or write. `what` describes the operation.
    pub fn io(what: impl fmt::Display, error: &std::io::Error) -> Self {
        let kind = match error.kind() {
            std::io::ErrorKind::NotFound => Kind::NotFound,
            std::io::ErrorKind::BrokenPipe => Kind::OutputClosed,
            _ => Kind::Failed,
        };
        Self::new(kind, format!("{what} failed")).because(error)
    }
}

impl fmt::Display for CommandError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.headline)?;
        if let Some(cause) = &self.cause {
            write!(f, "\n  {}", cause.replace('\n', "\n  "))?;
        }
        if let Some(hint) = &self.hint {
            write!(f, "\nhint: {hint}")?;
        }
        Ok(())
    }
}

impl std::error::Error for CommandError {}
