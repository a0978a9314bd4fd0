//! Escapes terminal output, so that names, values and records cannot inject control sequences.
//!
//! Invariant: a session writes to a terminal only through an `EscapingWriter`, which escapes every
//! control character except line feeds and tabs. The tools' own colors and cursor movements pass
//! because [`mark_trusted`] wraps them in a marker. The marker is random and never leaves the
//! process, so no name can contain it.

use std::hash::{BuildHasher, RandomState};
use std::io::{self, Write};
use std::sync::OnceLock;

use memchr::memmem;
use ottla_wire::common::escape;

/// Marks trusted escape sequences. Set only if stdout is an `EscapingWriter`, which strips it.
static TRUST_MARKER: OnceLock<String> = OnceLock::new();

/// Marks escape sequences for standard output as trusted, so that they are not escaped. The text
/// must contain no untrusted input, and must be written in one piece.
pub fn mark_trusted(codes: &str) -> String {
    let mark = TRUST_MARKER.get().map_or("", String::as_str);
    [mark, codes, mark].concat()
}

/// Does the same as [`mark_trusted`] for bytes.
pub fn mark_trusted_bytes(codes: &[u8]) -> Vec<u8> {
    let mark = TRUST_MARKER.get().map_or(&[][..], String::as_bytes);
    [mark, codes, mark].concat()
}

/// Returns whether this output ends with a line feed, ignoring the trusted-output marker.
pub fn ends_line(bytes: &[u8]) -> bool {
    TRUST_MARKER
        .get()
        .and_then(|mark| bytes.strip_suffix(mark.as_bytes()))
        .unwrap_or(bytes)
        .ends_with(b"\n")
}

/// Escapes all control characters, including newlines and tabs, which can occur in group ids.
pub fn printable(text: &str) -> String {
    escape::escaped(text, &[]).into_owned()
}

/// A writer that escapes control characters and invalid UTF-8.
pub(crate) struct EscapingWriter<W>(W);

impl<W: Write> EscapingWriter<W> {
    pub(crate) fn output(out: W) -> EscapingWriter<W> {
        TRUST_MARKER.get_or_init(|| format!("\u{1b}{:016x}", RandomState::new().hash_one(0)));
        EscapingWriter(out)
    }

    pub(crate) fn errors(err: W) -> EscapingWriter<W> {
        EscapingWriter(err)
    }

    fn write_escaped(&mut self, bytes: &[u8]) -> io::Result<()> {
        for chunk in bytes.utf8_chunks() {
            self.0
                .write_all(escape::escaped(chunk.valid(), &['\n', '\t']).as_bytes())?;
            chunk
                .invalid()
                .iter()
                .try_for_each(|byte| write!(self.0, "\\x{byte:02x}"))?;
        }
        Ok(())
    }
}

impl<W: Write> Write for EscapingWriter<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut start = 0;
        // Text between a pair of markers is written unescaped, and the markers are dropped.
        let mut is_trusted = false;
        if let Some(mark) = TRUST_MARKER.get() {
            for at in memmem::find_iter(bytes, mark.as_bytes()) {
                let part = &bytes[start..at];
                if is_trusted {
                    self.0.write_all(part)
                } else {
                    self.write_escaped(part)
                }?;
                start = at + mark.len();
                is_trusted = !is_trusted;
            }
        }
        self.write_escaped(&bytes[start..])?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
