//! Keeps each event of the log on one line. Messages contain names that clients choose, and a line
//! break in one would let a client write lines of its own, also into the audit log.

use std::io::{self, Write};

/// Escapes line breaks. Each write must be one whole event.
pub(super) struct OneLine<W>(pub(super) W);

impl<W: Write> Write for OneLine<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let mut line = String::with_capacity(event.len());
        for c in String::from_utf8_lossy(event.strip_suffix(b"\n").unwrap_or(event)).chars() {
            match c {
                // The log's colours begin with ESC. In messages, `tracing` has escaped it already.
                '\t' | '\x1b' => line.push(c),
                _ if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') => line.extend(c.escape_default()),
                _ => line.push(c),
            }
        }
        line.push('\n');
        self.0.write_all(line.as_bytes()).map(|()| event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
