//! Exit codes, and the two error types of tools: usage errors and failures.
//!
//! Invariant: only `src/bin` exits the process with an [`Exit`]. No tool calls `process::exit`;
//! only `signals` does, when a tool is stuck.
//!
//! Invariant: if the reader of a pipe closes it (`kafka-topics --list | head -1`), the tool ends
//! with success and prints no message.

use std::process::ExitCode;
use std::{fmt, io};

pub use ottla_wire::common::errors::{Failure, excerpt, one_line};

/// A process's exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Exit(pub u8);

impl Exit {
    /// The tool succeeded completely.
    pub const SUCCESS: Exit = Exit(0);
    /// At least one operation failed.
    pub const FAILURE: Exit = Exit(1);
    /// The user pressed Ctrl-C. The code is 128 plus the signal's number.
    pub const INTERRUPTED: Exit = Exit(130);

    pub(crate) fn is_from_signal(self) -> bool {
        self.0 > 128
    }
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit.0)
    }
}

/// A usage error, with Kafka's message if there is one. Printing it adds a hint about `--help`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Usage(pub String);

impl Usage {
    pub fn new(message: impl Into<String>) -> Usage {
        Usage(message.into())
    }
}

impl fmt::Display for Usage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Usage {}

pub fn is_broken_pipe(error: &anyhow::Error) -> bool {
    error.chain().any(|cause| {
        cause
            .downcast_ref::<io::Error>()
            .is_some_and(ottla_sys::streams::is_closed_pipe)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use anyhow::Context;

    #[test]
    fn broken_pipe_is_detected_through_error_context() {
        let error = Err::<(), _>(io::Error::from(io::ErrorKind::BrokenPipe))
            .context("printing")
            .unwrap_err();
        assert!(is_broken_pipe(&error));
        assert!(!is_broken_pipe(&anyhow::anyhow!("other")));
    }
}
