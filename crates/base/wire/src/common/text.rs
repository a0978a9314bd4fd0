//! Turns the bytes of a file or stream into UTF-8, through `encoding_rs`.
//!
//! A byte order mark selects the encoding. Without one, text is in the [`Encoding`] that the user
//! has named, or else in UTF-8.
//!
//! Invariant: no encoding is guessed. Bytes that are invalid in theirs are an error with a line
//! number, except in [`decode_lossy`].

use std::borrow::Cow;
use std::io::{self, Read};
use std::str::FromStr;

use encoding_rs::{Decoder, DecoderResult, UTF_8};

use super::errors::Failure;

const MARK: &str = "\u{feff}";

/// The encoding of text that has no byte order mark. The default is UTF-8, for a program in which
/// users cannot name another.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Encoding {
    /// The value of `--encoding`, or `None` if the program has no such flag.
    flag: Option<&'static encoding_rs::Encoding>,
}

/// Parses the value of `--encoding`, which is a label of the WHATWG Encoding Standard.
impl FromStr for Encoding {
    type Err = &'static str;

    fn from_str(label: &str) -> Result<Encoding, &'static str> {
        let named = encoding_rs::Encoding::for_label_no_replacement(label.as_bytes())
            .ok_or("unknown encoding; use a name such as windows-1252, shift_jis or utf-16le")?;
        Ok(Encoding { flag: Some(named) })
    }
}

impl Encoding {
    pub fn is_utf8(self) -> bool {
        self.flag.is_none_or(|named| named == UTF_8)
    }

    /// Decodes a whole text file.
    pub fn decode(self, bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
        let utf8 = self.convert(bytes)?;
        self.reject_nul(&utf8)?;

        Ok(match utf8 {
            Cow::Borrowed(utf8) => self.validate(utf8, 1)?.into(),
            Cow::Owned(utf8) => self.validate(&utf8, 1)?.to_owned().into(),
        })
    }

    /// Converts a whole input to UTF-8 without a mark. Input that is UTF-8 already, or has neither
    /// a mark nor a named encoding, is not validated, so it may be binary.
    pub fn convert(self, bytes: &[u8]) -> Result<Cow<'_, [u8]>, DecodeError> {
        let (decoder, content) = self.decoder_for(bytes);
        let Some(mut decoder) = decoder else {
            return Ok(content.into());
        };

        let (utf8, is_valid) = transcode(&mut decoder, content, true);
        if !is_valid {
            return Err(self.error(Position::on(1).after(&utf8), Some(decoder.encoding())));
        }
        Ok(utf8.into())
    }

    /// Like [`Encoding::convert`], for a stream.
    pub fn reader<R: Read>(self, input: R) -> Utf8Reader<R> {
        Utf8Reader {
            input,
            encoding: self,
            state: State::Start(Vec::new()),
            ready: io::Cursor::default(),
            position: Position::on(1),
        }
    }

    /// Checks that a converted part of an input, which begins on `first_line`, is UTF-8.
    pub fn validate(self, part: &[u8], first_line: u64) -> Result<&str, DecodeError> {
        str::from_utf8(part).map_err(|error| {
            let position = Position::on(first_line).after(&part[..error.valid_up_to()]);
            self.error(position, Some(UTF_8))
        })
    }

    /// Rejects a NUL, which no text file has. Binary files and UTF-16 can pass for UTF-8 otherwise.
    pub(super) fn reject_nul(self, utf8: &[u8]) -> Result<(), DecodeError> {
        match utf8.iter().position(|byte| *byte == 0) {
            Some(at) => Err(self.error(Position::on(1).after(&utf8[..at]), None)),
            None => Ok(()),
        }
    }

    /// Returns the decoder for an input, which UTF-8 does not need, and its start without the mark.
    fn decoder_for(self, start: &[u8]) -> (Option<Decoder>, &[u8]) {
        let unmarked = (self.flag.unwrap_or(UTF_8), 0);
        let (encoding, mark_bytes) = encoding_rs::Encoding::for_bom(start).unwrap_or(unmarked);

        let decoder = (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling());
        (decoder, &start[mark_bytes..])
    }

    /// `invalid_in` is the encoding that the bytes violate, or `None` for a NUL.
    fn error(
        self,
        position: Position,
        invalid_in: Option<&'static encoding_rs::Encoding>,
    ) -> DecodeError {
        let line = position.line;
        let cause = match invalid_in {
            Some(encoding) => format!("is not {}", encoding.name()),
            None => "contains a NUL, so it is binary or in another encoding".to_owned(),
        };
        let advice = match self.flag {
            None => "",
            Some(_) => ", or name its encoding with --encoding",
        };
        DecodeError(format!(
            "line {line} {cause}; save the file as UTF-8{advice}"
        ))
    }
}

/// Input that is not text in its encoding. The message names the line and the next step.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct DecodeError(String);

impl DecodeError {
    pub fn in_file(self, path: &str) -> Failure {
        Failure::new(format!("{path}: {self}"))
    }
}

impl From<DecodeError> for io::Error {
    fn from(error: DecodeError) -> io::Error {
        io::Error::new(io::ErrorKind::InvalidData, error)
    }
}

/// Decodes a whole text file in a program that has no `--encoding`.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, DecodeError> {
    Encoding::default().decode(bytes)
}

/// Like [`decode`], but invalid bytes become U+FFFD. For text that is only searched or shown.
pub fn decode_lossy(bytes: &[u8]) -> Cow<'_, str> {
    UTF_8.decode(bytes).0
}

/// Removes the byte order mark of text that something else has decoded.
#[inline]
pub fn without_mark(text: &str) -> &str {
    text.strip_prefix(MARK).unwrap_or(text)
}

/// Like [`without_mark`], for bytes that are meant to be UTF-8.
pub fn bytes_without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(MARK.as_bytes()).unwrap_or(bytes)
}

/// Returns whether the bytes start with the byte order mark of UTF-8 or UTF-16.
pub fn has_mark(bytes: &[u8]) -> bool {
    encoding_rs::Encoding::for_bom(bytes).is_some()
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

/// Returns the UTF-8 of the bytes before the first invalid one, and whether all were valid.
fn transcode(decoder: &mut Decoder, bytes: &[u8], is_last: bool) -> (Vec<u8>, bool) {
    let capacity = decoder.max_utf8_buffer_length_without_replacement(bytes.len());
    let mut text = String::with_capacity(capacity.unwrap_or_default());

    let (result, _) = decoder.decode_to_string_without_replacement(bytes, &mut text, is_last);
    (text.into_bytes(), result == DecoderResult::InputEmpty)
}

/// A line number, counted as [`lines`] does.
#[derive(Clone, Copy)]
struct Position {
    line: u64,
    is_after_return: bool,
}

impl Position {
    fn on(line: u64) -> Position {
        Position {
            line,
            is_after_return: false,
        }
    }

    fn after(mut self, utf8: &[u8]) -> Position {
        for &byte in utf8 {
            self.line += u64::from(byte == b'\r' || (byte == b'\n' && !self.is_after_return));
            self.is_after_return = byte == b'\r';
        }
        self
    }
}

/// Converts a stream as it arrives. The text before an invalid byte is returned before the error.
///
/// `encoding_rs_io` does not fit: it holds back a line of fewer than three bytes until more arrive,
/// and replaces invalid bytes without an error.
pub struct Utf8Reader<R> {
    input: R,
    encoding: Encoding,
    state: State,
    /// Bytes that were converted but not returned yet.
    ready: io::Cursor<Vec<u8>>,
    /// The end of the transcoded text.
    position: Position,
}

enum State {
    /// The bytes so far, which may be the start of a mark.
    Start(Vec<u8>),
    Unchanged,
    Transcoding(Decoder),
    Ended(Result<(), DecodeError>),
}

impl<R> Utf8Reader<R> {
    /// Converts the bytes of one read into `ready`.
    fn accept(&mut self, bytes: &[u8], is_last: bool) {
        match &mut self.state {
            State::Start(start) => {
                start.extend_from_slice(bytes);
                if !is_last && matches!(start[..], [0xef | 0xfe | 0xff] | [0xef, 0xbb]) {
                    return;
                }

                let start = std::mem::take(start);
                let (decoder, content) = self.encoding.decoder_for(&start);
                self.state = decoder.map_or(State::Unchanged, State::Transcoding);
                return self.accept(content, is_last);
            }
            State::Transcoding(decoder) => {
                let (utf8, is_valid) = transcode(decoder, bytes, is_last);
                self.position = self.position.after(&utf8);
                self.ready = io::Cursor::new(utf8);

                if !is_valid {
                    let error = self.encoding.error(self.position, Some(decoder.encoding()));
                    self.state = State::Ended(Err(error));
                    return;
                }
            }
            State::Unchanged | State::Ended(_) => self.ready = io::Cursor::new(bytes.to_vec()),
        }

        // A terminal reports its end only once, so it must not be read again.
        if is_last {
            self.state = State::Ended(Ok(()));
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

            match &self.state {
                State::Unchanged => return self.input.read(buffer),
                State::Ended(result) => return Ok(result.clone().map(|()| 0)?),
                State::Start(_) | State::Transcoding(_) => {
                    let count = self.input.read(buffer)?;
                    self.accept(&buffer[..count], count == 0);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &str = "Olá,1\r\n😀";

    fn named(label: &str) -> Encoding {
        label.parse().unwrap()
    }

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    fn marked_samples() -> [Vec<u8>; 3] {
        let marked = format!("{MARK}{TEXT}");
        [
            utf16(&marked, u16::to_le_bytes),
            utf16(&marked, u16::to_be_bytes),
            marked.into_bytes(),
        ]
    }

    struct OneByteReader<'a>(&'a [u8]);

    impl Read for OneByteReader<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            let count = buffer.len().min(1);
            self.0.read(&mut buffer[..count])
        }
    }

    /// Converts the bytes at once, as a stream, and byte by byte, which must all agree.
    fn convert(encoding: Encoding, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let whole = encoding.convert(bytes);
        let whole = whole.map(Cow::into_owned).map_err(|error| error.0);

        let inputs: [Box<dyn Read>; 2] = [Box::new(bytes), Box::new(OneByteReader(bytes))];
        for input in inputs {
            let mut utf8 = Vec::new();
            let read = encoding.reader(input).read_to_end(&mut utf8);
            assert_eq!(read.map(|_| utf8).map_err(|error| error.to_string()), whole);
        }
        whole
    }

    #[test]
    fn a_mark_takes_precedence_over_the_named_encoding() {
        for encoding in [Encoding::default(), named("shift_jis")] {
            for bytes in marked_samples() {
                assert_eq!(encoding.decode(&bytes).unwrap(), TEXT, "{bytes:x?}");
                assert_eq!(convert(encoding, &bytes), Ok(TEXT.into()), "{bytes:x?}");
            }
        }
    }

    #[test]
    fn text_without_a_mark_is_in_the_named_encoding() {
        for (label, bytes, text) in [
            ("utf-8", TEXT.as_bytes(), TEXT),
            ("latin1", b"caf\xe9 \x80", "café €"),
            ("latin1", b"\xff", "ÿ"),
            ("CP1251", b"\xc8\xe2\xe0\xed", "Иван"),
            ("shift_jis", b"\x95\x5c", "表"),
            ("utf-16be", &utf16(TEXT, u16::to_be_bytes), TEXT),
            ("utf-16le", b"", ""),
        ] {
            assert_eq!(named(label).decode(bytes).unwrap(), text);
            assert_eq!(convert(named(label), bytes), Ok(text.into()));
        }

        assert!("klingon".parse::<Encoding>().is_err());
    }

    #[test]
    fn other_bytes_are_an_error_with_the_line_and_the_next_step() {
        let bytes = b"a\r\nb\rc\ncaf\xe9";
        assert_eq!(
            decode(bytes).unwrap_err().0,
            "line 4 is not UTF-8; save the file as UTF-8"
        );
        assert_eq!(
            named("utf-8").validate(bytes, 11).unwrap_err().0,
            "line 14 is not UTF-8; save the file as UTF-8, or name its encoding with --encoding"
        );

        let unmarked = utf16("a", u16::to_le_bytes);
        for (error, start) in [
            (decode(&unmarked).unwrap_err().0, "line 1 contains a NUL"),
            (
                convert(Encoding::default(), b"\xff\xfe\r\0\n\0b").unwrap_err(),
                "line 2 is not UTF-16LE",
            ),
            (
                convert(named("shift_jis"), b"a\n\x95\nb").unwrap_err(),
                "line 2 is not Shift_JIS",
            ),
        ] {
            assert!(error.starts_with(start), "{error}");
        }
    }

    #[test]
    fn conversion_keeps_binary_input() {
        for bytes in [&b"caf\xe9"[..], b"a\0b\0", b"\xef\xbb", b"\xff", b""] {
            assert_eq!(convert(Encoding::default(), bytes), Ok(bytes.to_vec()));
        }
    }

    #[test]
    fn a_short_line_does_not_wait_for_more_input() {
        struct SilentPipe;

        impl Read for SilentPipe {
            fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
                Err(io::ErrorKind::WouldBlock.into())
            }
        }

        for encoding in [Encoding::default(), named("latin1")] {
            let mut buffer = [0; 8];
            let mut reader = encoding.reader(b"\n".chain(SilentPipe));
            assert_eq!(reader.read(&mut buffer).unwrap(), 1);
        }
    }

    #[test]
    fn lines_end_in_three_ways() {
        assert_eq!(
            lines("a\nb\r\nc\rd\n\n\re\r").collect::<Vec<_>>(),
            ["a", "b", "c", "d", "", "", "e"]
        );
        assert_eq!(lines("").count(), 0);
    }
}
