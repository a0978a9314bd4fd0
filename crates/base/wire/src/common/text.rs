//! Decodes text files in common encodings: UTF-8 with or without a BOM, UTF-16 and Latin-1.
//!
//! [`decode`] takes a whole file, [`Utf8Reader`] a stream, and [`lines`] accepts every kind of line
//! end. Latin-1 means Windows-1252 here, as in browsers: the two differ only where Latin-1 has
//! control characters, which do not occur in text.

use std::borrow::Cow;
use std::io::{self, Read};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Encoding {
    /// UTF-8 or another ASCII superset, to be determined from the content.
    Bytes,
    Utf16LittleEndian,
    Utf16BigEndian,
}

impl Encoding {
    /// Detects the encoding and BOM length. Returns `None` if more bytes are needed.
    fn detect(start: &[u8], is_all: bool) -> Option<(Encoding, usize)> {
        match start {
            [0xef, 0xbb, 0xbf, ..] => Some((Encoding::Bytes, 3)),
            [0xff, 0xfe, ..] => Some((Encoding::Utf16LittleEndian, 2)),
            [0xfe, 0xff, ..] => Some((Encoding::Utf16BigEndian, 2)),
            // Text contains no NUL, so this is the high byte of a UTF-16 unit.
            [1..=0xff, 0, ..] => Some((Encoding::Utf16LittleEndian, 0)),
            [0, 1..=0xff, ..] => Some((Encoding::Utf16BigEndian, 0)),
            [] | [0xef | 0xfe | 0xff | 0] | [0xef, 0xbb] if !is_all => None,
            _ => Some((Encoding::Bytes, 0)),
        }
    }

    /// Decodes and drains UTF-16 from `bytes`, leaving a partial character unless `is_at_end`.
    fn take_utf16(self, bytes: &mut Vec<u8>, is_at_end: bool) -> String {
        let unit = |pair: &[u8; 2]| match self {
            Encoding::Utf16BigEndian => u16::from_be_bytes(*pair),
            _ => u16::from_le_bytes(*pair),
        };
        let (pairs, _) = bytes.as_chunks();
        let mut units: Vec<u16> = pairs.iter().map(unit).collect();

        // Leave a trailing high surrogate until its pair arrives.
        if !is_at_end
            && units
                .last()
                .is_some_and(|last| (0xd800..0xdc00).contains(last))
        {
            units.pop();
        }

        let cut_off = is_at_end && bytes.len() % 2 == 1;
        bytes.drain(
            ..if is_at_end {
                bytes.len()
            } else {
                units.len() * 2
            },
        );
        let mut text: String = char::decode_utf16(units)
            .map(|character| character.unwrap_or(char::REPLACEMENT_CHARACTER))
            .collect();
        if cut_off {
            text.push(char::REPLACEMENT_CHARACTER);
        }

        text
    }
}

/// Decodes a whole file, or any part of a text that is known not to be UTF-16.
pub fn decode(bytes: &[u8]) -> Cow<'_, str> {
    let (encoding, mark) = Encoding::detect(bytes, true).unwrap_or((Encoding::Bytes, 0));
    let bytes = &bytes[mark..];
    match encoding {
        Encoding::Bytes => match std::str::from_utf8(bytes) {
            Ok(text) => Cow::Borrowed(text),
            Err(_) => Cow::Owned(bytes.iter().map(|&byte| windows_1252(byte)).collect()),
        },
        _ => Cow::Owned(encoding.take_utf16(&mut bytes.to_vec(), true)),
    }
}

fn windows_1252(byte: u8) -> char {
    const FROM_0X80: [char; 32] = [
        '€', '\u{81}', '‚', 'ƒ', '„', '…', '†', '‡', 'ˆ', '‰', 'Š', '‹', 'Œ', '\u{8d}', 'Ž',
        '\u{8f}', '\u{90}', '‘', '’', '“', '”', '•', '–', '—', '˜', '™', 'š', '›', 'œ', '\u{9d}',
        'ž', 'Ÿ',
    ];
    match byte {
        0x80..=0x9f => FROM_0X80[usize::from(byte - 0x80)],
        _ => char::from(byte),
    }
}

/// Returns the lines of a text without their ends, which may be `\n`, `\r\n` or a lone `\r`.
pub fn lines(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text;
    std::iter::from_fn(move || {
        if rest.is_empty() {
            return None;
        }
        let end = rest.find(['\n', '\r']).unwrap_or(rest.len());
        let (line, after) = rest.split_at(end);
        rest = after
            .strip_prefix("\r\n")
            .or_else(|| after.strip_prefix(['\n', '\r']))
            .unwrap_or(after);
        Some(line)
    })
}

/// Removes the byte order mark of a text stream and converts UTF-16 to UTF-8. Bytes of other
/// encodings pass unchanged, so a caller that accepts Latin-1 too calls [`decode`] for each line.
///
/// Reads never block on unneeded bytes, so terminal and pipe input is available immediately.
pub struct Utf8Reader<R> {
    input: R,
    /// `None` until the first bytes have arrived.
    encoding: Option<Encoding>,
    /// Whether input without a byte order mark passes unchanged, even if it looks like UTF-16.
    needs_mark: bool,
    /// Bytes that were read but not converted yet.
    raw: Vec<u8>,
    /// Text that was converted but not returned yet.
    ready: io::Cursor<Vec<u8>>,
}

impl<R: Read> Utf8Reader<R> {
    pub fn new(input: R) -> Utf8Reader<R> {
        Utf8Reader {
            input,
            encoding: None,
            needs_mark: false,
            raw: Vec::new(),
            ready: io::Cursor::default(),
        }
    }

    /// Returns a reader for input that may be binary, where only a byte order mark proves text.
    pub fn by_mark(input: R) -> Utf8Reader<R> {
        Utf8Reader {
            needs_mark: true,
            ..Utf8Reader::new(input)
        }
    }
}

impl<R: Read> Read for Utf8Reader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let count = self.ready.read(buffer)?;
            if count > 0 || buffer.is_empty() {
                return Ok(count);
            }
            if self.encoding == Some(Encoding::Bytes) {
                return self.input.read(buffer);
            }

            let start = self.raw.len();
            self.raw.resize(start + buffer.len(), 0);
            let read = self.input.read(&mut self.raw[start..]);
            self.raw.truncate(start + *read.as_ref().unwrap_or(&0));

            let is_at_end = read? == 0;
            if self.encoding.is_none()
                && let Some((encoding, mark)) = Encoding::detect(&self.raw, is_at_end)
            {
                self.raw.drain(..mark);
                let is_unproven = self.needs_mark && mark == 0;
                self.encoding = Some(if is_unproven {
                    Encoding::Bytes
                } else {
                    encoding
                });
            }

            self.ready = io::Cursor::new(match self.encoding {
                None => continue,
                Some(Encoding::Bytes) => std::mem::take(&mut self.raw),
                Some(encoding) => encoding.take_utf16(&mut self.raw, is_at_end).into_bytes(),
            });
            if is_at_end && self.ready.get_ref().is_empty() {
                return Ok(0);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "Olá,1\r\n😀";

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    fn encoded_samples() -> Vec<Vec<u8>> {
        vec![
            TEXT.as_bytes().to_vec(),
            format!("\u{feff}{TEXT}").into_bytes(),
            utf16(&format!("\u{feff}{TEXT}"), u16::to_le_bytes),
            utf16(&format!("\u{feff}{TEXT}"), u16::to_be_bytes),
            utf16(TEXT, u16::to_le_bytes),
            utf16(TEXT, u16::to_be_bytes),
        ]
    }

    #[test]
    fn all_encodings_decode_to_the_same_string() {
        for bytes in encoded_samples() {
            assert_eq!(decode(&bytes), TEXT, "{bytes:x?}");
        }
        assert_eq!(decode(b"caf\xe9 \x80"), "café €");
        assert_eq!(decode(b""), "");
        assert_eq!(decode(b"\xff\xfea\0b"), "a\u{fffd}");
    }

    #[test]
    fn lines_end_in_three_ways() {
        assert_eq!(
            lines("a\nb\r\nc\rd\n\n\re\r").collect::<Vec<_>>(),
            ["a", "b", "c", "d", "", "", "e"]
        );
        assert_eq!(lines("").count(), 0);
    }

    struct OneByteReader<'a>(&'a [u8]);

    impl Read for OneByteReader<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let count = buffer.len().min(1);
            self.0.read(&mut buffer[..count])
        }
    }

    #[test]
    fn a_stream_is_converted_as_it_comes() {
        // Without a BOM, UTF-16 is recognised only if its first two bytes arrive together.
        for bytes in &encoded_samples()[..4] {
            let mut text = String::new();
            Utf8Reader::new(OneByteReader(bytes))
                .read_to_string(&mut text)
                .unwrap();
            assert_eq!(text, TEXT, "{bytes:x?}");
        }
        for bytes in encoded_samples() {
            let mut text = String::new();
            Utf8Reader::new(bytes.as_slice())
                .read_to_string(&mut text)
                .unwrap();
            assert_eq!(text, TEXT, "{bytes:x?}");
        }
        let mut bytes = Vec::new();
        Utf8Reader::new(&b"caf\xe9"[..])
            .read_to_end(&mut bytes)
            .unwrap();
        assert_eq!(bytes, b"caf\xe9");
    }
}
