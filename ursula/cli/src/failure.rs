//! Failures of commands, and their exit codes.

use ursula_common::Error;
use ursula_folds::FoldError;

/// Why a command did not succeed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    /// One sentence that says what to do.
    pub text: String,
    /// Decides the exit code.
    pub end: End,
    /// The error code of the server.
    pub code: Option<String>,
    /// The part of the text that the server has written.
    pub server_message: Option<String>,
}

/// The kind of a failure; it decides the exit code (docs/reference/cli.md).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum End {
    /// Refused or failed.
    Refused,
    /// Not done in time, or no server answered. A change that has begun continues.
    Late,
    /// The outcome is unknown.
    Unknown,
    /// Two streams differ, which the result has shown.
    Different,
    /// A command whose exit code 1 is an answer has failed.
    Undecided,
    /// Stopped by a signal.
    Interrupted,
    /// The reader closed the pipe, which counts as success.
    Unread,
}

impl Failure {
    /// Refused or failed.
    pub fn refused(text: impl Into<String>) -> Failure {
        Failure::of(End::Refused, text)
    }

    /// Not done in time.
    pub fn late(text: impl Into<String>) -> Failure {
        Failure::of(End::Late, text)
    }

    /// A failure without a code of the server.
    pub fn of(end: End, text: impl Into<String>) -> Failure {
        Failure { text: text.into(), end, code: None, server_message: None }
    }

    /// The same failure, of a command whose exit code 1 is an answer.
    #[must_use]
    pub fn undecided(self) -> Failure {
        if self.end == End::Interrupted { self } else { Failure { end: End::Undecided, ..self } }
    }

    /// The exit code.
    pub fn exit_code(&self) -> u8 {
        match self.end {
            End::Unread => 0,
            End::Refused | End::Different => 1,
            End::Undecided => 2,
            End::Late => 3,
            End::Unknown => 4,
            // The code that shells use for a program stopped by Ctrl-C.
            End::Interrupted => 130,
        }
    }
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        Failure::refused(error.to_string())
    }
}

impl From<FoldError> for Failure {
    fn from(error: FoldError) -> Failure {
        Failure::refused(error.to_string())
    }
}
