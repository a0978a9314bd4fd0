//! The error object with which a failed command ends its `--output json`.
//!
//! Invariant: a command prints at most one such object, on a line of its own. It prints none after
//! a report whose items have their own errors, or after the result of a check, such as `ottla
//! health`, which fails without an error.

use std::io::{self, Stdout, Write};
use std::sync::atomic::{AtomicU8, Ordering};

use memchr::memmem;
use serde_json::{Value, json};

use crate::error_code::FAILED;

/// The last byte on standard output, or 0. It is global because threads take over that stream.
static LAST_BYTE: AtomicU8 = AtomicU8::new(0);

/// Standard output, which remembers how it ends.
pub(crate) struct TrackedStdout(pub(crate) Stdout);

impl Write for TrackedStdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let count = self.0.write(bytes)?;
        track(&bytes[..count]);
        Ok(count)
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        track(bytes);
        self.0.write_all(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

fn track(written: &[u8]) {
    if let Some(&last) = written.last() {
        LAST_BYTE.store(last, Ordering::Relaxed);
    }
}

/// What a command has said about its failure so far.
#[derive(Default)]
pub(crate) struct JsonError {
    error: Option<Value>,
    /// Some commands explain their exit code only with a warning.
    last_warning: Option<String>,
    is_omitted: bool,
}

impl JsonError {
    /// Records an error. The first one counts, unless [`JsonError::forget`] follows it.
    pub(crate) fn record(&mut self, code: &str, message: &str) {
        self.error.get_or_insert_with(|| object(code, message));
    }

    pub(crate) fn record_warning(&mut self, message: String) {
        self.last_warning = Some(message);
    }

    pub(crate) fn forget(&mut self) {
        self.error = None;
    }

    pub(crate) fn omit(&mut self) {
        self.is_omitted = true;
    }

    /// Returns the text to print for a result. An empty list after an error becomes that error,
    /// because every item has failed.
    pub(crate) fn review(&mut self, document: Vec<u8>) -> Vec<u8> {
        if let Some(error) = self.error.take_if(|_| document == b"[]") {
            self.is_omitted = true;
            return error.to_string().into_bytes();
        }

        let item_errors = [r#""error":""#, r#""error": ""#];
        self.is_omitted = item_errors
            .iter()
            .any(|field| memmem::find(&document, field.as_bytes()).is_some());
        document
    }

    /// Writes the object after the command has failed and its output is flushed.
    pub(crate) fn write(&mut self, out: &mut dyn Write) -> io::Result<()> {
        let last_byte = LAST_BYTE.load(Ordering::Relaxed);
        let unexplained = (last_byte == 0).then(|| {
            let message = self.last_warning.as_deref();
            object(FAILED, message.unwrap_or("the command failed"))
        });

        let error = self.error.take().or(unexplained);
        let Some(error) = error.filter(|_| !self.is_omitted) else {
            return Ok(());
        };

        if !matches!(last_byte, 0 | b'\n') {
            writeln!(out)?;
        }
        writeln!(out, "{error}")?;
        out.flush()
    }
}

fn object(code: &str, message: &str) -> Value {
    json!({"error": {"code": code, "message": message}})
}
