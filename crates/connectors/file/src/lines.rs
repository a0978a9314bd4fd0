//! Splits the bytes of a growing file into lines.
//!
//! As in Java, lines end with LF, CR or CRLF, and an unterminated last line is not emitted.

use ottla_connect_api::{ConnectError, Result};
use ottla_wire::common::text::bytes_without_mark;

/// Sixteen times what a broker accepts by default.
const MAX_LINE_BYTES: usize = 16 << 20;

#[derive(Default)]
pub(crate) struct Lines {
    buffer: Vec<u8>,
    /// Where the next line begins in the buffer.
    start: usize,
    /// The number of bytes after `start` already searched for a line ending.
    searched: usize,
    /// Where the next line begins in the file.
    position: u64,
    /// The number of leading NUL bytes, which are not buffered. Cleared after the first line.
    hole: u64,
}

impl Lines {
    pub(crate) fn from_position(position: u64) -> Lines {
        Lines {
            position,
            ..Lines::default()
        }
    }

    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Returns the file position of the first byte not yet pushed.
    pub(crate) fn end(&self) -> u64 {
        self.position + self.hole + (self.buffer.len() - self.start) as u64
    }

    /// Skips leading NUL bytes, which a non-appending writer leaves after the file is truncated.
    pub(crate) fn push(&mut self, mut bytes: &[u8]) {
        if self.position == 0 && self.buffer.is_empty() {
            let zeros = bytes.iter().take_while(|byte| **byte == 0).count();
            self.hole += zeros as u64;
            bytes = &bytes[zeros..];
        }
        self.buffer.drain(..std::mem::take(&mut self.start));
        self.buffer.extend_from_slice(bytes);
    }

    /// Returns the next whole line. As in Java, bytes that are not UTF-8 become U+FFFD.
    pub(crate) fn next(&mut self) -> Result<Option<String>> {
        let rest = &self.buffer[self.start..];
        if self.position == 0 && matches!(rest, [0xff, 0xfe, ..] | [0xfe, 0xff, ..]) {
            return Err(ConnectError::failed(
                "it is saved as UTF-16; save it as UTF-8",
            ));
        }

        let length = memchr::memchr2(b'\n', b'\r', &rest[self.searched..])
            .map_or(rest.len(), |found| self.searched + found);
        if length > MAX_LINE_BYTES {
            return Err(ConnectError::failed(format!(
                "the line at byte {} is longer than {MAX_LINE_BYTES} bytes",
                self.position
            )));
        }

        let taken = match rest[length..] {
            // The line is incomplete. A final CR may be the first half of a CRLF.
            [] | [b'\r'] => {
                self.searched = length;
                return Ok(None);
            }
            [b'\r', b'\n', ..] => length + 2,
            _ => length + 1,
        };

        let line = &rest[..length];
        let line = if self.position == 0 {
            bytes_without_mark(line)
        } else {
            line
        };

        // The strict check is several times faster than the lossy one.
        let line = str::from_utf8(line).map_or_else(
            |_| String::from_utf8_lossy(line).into_owned(),
            str::to_owned,
        );
        self.start += taken;
        self.position += std::mem::take(&mut self.hole) + taken as u64;
        self.searched = 0;
        Ok(Some(line))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_in_chunks(bytes: &[u8], piece: usize) -> Result<(Vec<String>, u64)> {
        let mut lines = Lines::from_position(0);
        let mut found = Vec::new();
        for piece in bytes.chunks(piece) {
            lines.push(piece);
            while let Some(line) = lines.next()? {
                found.push(line);
            }
        }
        Ok((found, lines.position()))
    }

    #[test]
    fn the_lines_do_not_depend_on_how_the_bytes_arrive() {
        let text = "\u{feff}a\r\nä€\n\nb\rc\nunfinished";
        for piece in 1..=text.len() {
            let position = (text.len() - "unfinished".len()) as u64;
            assert_eq!(
                split_in_chunks(text.as_bytes(), piece),
                Ok((["a", "ä€", "", "b", "c"].map(String::from).into(), position)),
                "{piece}"
            );
        }
    }

    #[test]
    fn only_the_zeros_at_the_start_are_skipped() {
        let bytes = b"\0\0\0a\0\n\0b\n";
        for piece in 1..=bytes.len() {
            assert_eq!(
                split_in_chunks(bytes, piece),
                Ok((["a\0", "\0b"].map(String::from).into(), 9)),
                "{piece}"
            );
        }
        let mut lines = Lines::from_position(0);
        lines.push(&vec![0; MAX_LINE_BYTES + 1]);
        assert_eq!(
            (lines.next(), lines.position(), lines.end()),
            (Ok(None), 0, MAX_LINE_BYTES as u64 + 1)
        );
    }

    #[test]
    fn utf_16_and_an_endless_line_are_refused() {
        assert!(
            split_in_chunks(b"\xff\xfea\0\n\0", 1)
                .expect_err("refused")
                .to_string()
                .contains("UTF-16")
        );
        assert!(
            split_in_chunks(&vec![b'x'; MAX_LINE_BYTES + 1], 1 << 20)
                .expect_err("refused")
                .to_string()
                .contains("longer than")
        );
    }
}
