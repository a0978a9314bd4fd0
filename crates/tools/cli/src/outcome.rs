//! Collects per-item results for commands that change several items.

use std::io::{self, Write};

use serde_json::Value;

use super::exit::Exit;
use super::output::{Format, print_json};
use super::session::Session;

/// Per-item results. With a single item, its error fails the command. With several, each error is
/// reported with the item's name.
pub struct Outcome {
    several: bool,
    exit: Exit,
    /// The changes for `--output json`.
    done: Vec<Value>,
}

impl Outcome {
    pub fn new(items: usize) -> Outcome {
        Outcome {
            several: items > 1,
            exit: Exit::SUCCESS,
            done: Vec::new(),
        }
    }

    /// Records a change, with an optional human-readable `text` and a JSON `document`.
    pub fn done(
        &mut self,
        session: &mut Session,
        text: Option<&str>,
        document: Value,
    ) -> io::Result<()> {
        if session.format() == Format::Json {
            self.done.push(document);
        } else if let Some(text) = text {
            writeln!(session.out, "{text}")?;
        }
        Ok(())
    }

    /// Reports the failure of the item `name` and sets the exit code. Returns the error instead if
    /// there is only one item, or in compatibility mode.
    pub fn failed(
        &mut self,
        session: &mut Session,
        name: &str,
        error: impl Into<anyhow::Error>,
    ) -> anyhow::Result<()> {
        let error = error.into();
        // Kafka's tool stops at the first error.
        if !self.several || session.compat() {
            return Err(error);
        }

        let message = format!("{name}: {error}");
        self.exit = session.report(&error.context(message));
        Ok(())
    }

    /// Prints the collected documents, and returns the exit code of the whole call.
    pub fn finish(self, session: &mut Session) -> anyhow::Result<Exit> {
        if session.format() == Format::Json {
            print_json(session, &self.done)?;
        }
        Ok(self.exit)
    }
}
