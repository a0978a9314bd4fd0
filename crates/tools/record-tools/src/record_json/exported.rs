//! The fast path for importing lines that are exactly as the consumer exported them. It builds no
//! JSON tree, and allocates only for headers.
//!
//! Invariant: it accepts a line only if the general parser returns the same record for it. Every
//! other line, including every invalid one, is left to that parser.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_client_core::producer::ProducerRecord;
use ottla_wire::protocol::batch::RecordHeader;

/// The fast-path parser, whose buffers are reused across lines.
#[derive(Default)]
pub(crate) struct Parser {
    key: Vec<u8>,
    value: Vec<u8>,
}

impl Parser {
    /// Returns the record of a line, and appends its headers to `headers`.
    /// Returns `None` unless the line has exactly the exported form.
    pub(crate) fn parse<'a>(
        &'a mut self,
        line: &'a [u8],
        headers: &mut Vec<RecordHeader>,
    ) -> Option<ProducerRecord<'a>> {
        str::from_utf8(line).ok()?;
        let mut rest = Cursor(line);
        let (topic, partition) = rest.topic_and_partition()?;
        rest.skip(b",\"offset\":")?.number()?;
        let timestamp = rest.skip(b",\"timestamp\":")?.number()?;
        rest.skip(b",\"timestampType\":\"")?.name()?;
        if rest.skip(b",\"leaderEpoch\":")?.skip(b"null").is_none() {
            i32::try_from(rest.number()?).ok()?;
        }

        rest.skip(b",\"headers\":[")?;
        let mut has_more = rest.skip(b"]").is_none();
        while has_more {
            let key = Bytes::copy_from_slice(rest.skip(b"{\"key\":")?.bytes(&mut self.key)??);
            let value = rest
                .skip(b",\"value\":")?
                .bytes(&mut self.value)?
                .map(Bytes::copy_from_slice);
            headers.push(RecordHeader { key, value });
            has_more = rest.skip(b"},").is_some();
            if !has_more {
                rest.skip(b"}]")?;
            }
        }

        let key = rest.skip(b",\"key\":")?.bytes(&mut self.key)?;
        let value = rest.skip(b",\"value\":")?.bytes(&mut self.value)?;
        let topic = str::from_utf8(topic).ok()?;
        (rest.0 == b"}").then_some(ProducerRecord {
            topic,
            partition: Some(partition),
            timestamp: Some(timestamp),
            key,
            value,
            headers: &[],
        })
    }
}

/// The unread part of a line.
struct Cursor<'a>(&'a [u8]);

impl<'a> Cursor<'a> {
    fn skip<const N: usize>(&mut self, expected: &[u8; N]) -> Option<&mut Self> {
        self.0 = self
            .0
            .split_first_chunk::<N>()
            .filter(|(first, _)| *first == expected)?
            .1;
        Some(self)
    }

    fn topic_and_partition(&mut self) -> Option<(&'a [u8], i32)> {
        let topic = self.skip(b"{\"topic\":\"")?.name()?;
        Some((
            topic,
            self.skip(b",\"partition\":")?.number()?.try_into().ok()?,
        ))
    }

    /// Reads up to 18 digits, which cannot overflow.
    fn number(&mut self) -> Option<i64> {
        let length = self
            .0
            .iter()
            .take(18)
            .take_while(|byte| byte.is_ascii_digit())
            .count();
        let digits = self.0.split_off(..length)?;

        // JSON allows no leading zeros.
        let is_valid = !matches!(digits, [] | [b'0', _, ..]);
        is_valid.then(|| {
            digits
                .iter()
                .fold(0, |number, digit| number * 10 + i64::from(digit - b'0'))
        })
    }

    /// Reads the rest of a short string without escapes.
    fn name(&mut self) -> Option<&'a [u8]> {
        let name = self
            .0
            .split_off(..self.0.iter().position(|byte| is_special(*byte))?)?;
        self.skip(b"\"").map(|_| name)
    }

    /// Decodes a string, `null` or `{"base64":"…"}` into `out`.
    fn bytes<'b>(&mut self, out: &'b mut Vec<u8>) -> Option<Option<&'b [u8]>> {
        out.clear();
        if self.skip(b"\"").is_some() {
            self.string(out)?;
        } else if self.skip(b"{\"base64\":\"").is_some() {
            STANDARD
                .decode_vec(self.0.split_off(..memchr::memchr(b'"', self.0)?)?, out)
                .ok()?;
            self.skip(b"\"}")?;
        } else {
            return self.skip(b"null").map(|_| None);
        }
        Some(Some(out))
    }

    /// Unescapes the rest of a string. Copies fixed-size words, which is faster than searching when
    /// escapes are dense, as in embedded JSON.
    fn string(&mut self, out: &mut Vec<u8>) -> Option<()> {
        let mut rest = self.0.iter();
        loop {
            while let Some(word) = rest.as_slice().first_chunk::<8>() {
                let plain = plain_prefix(*word);
                out.extend_from_slice(word);
                out.truncate(out.len() - 8 + plain);
                rest = rest.as_slice()[plain..].iter();
                if plain < 8 {
                    break;
                }
            }

            let byte = *rest.next()?;
            out.push(match byte {
                _ if !is_special(byte) => byte,
                b'"' => break,
                b'\\' => match *rest.next()? {
                    byte @ (b'"' | b'\\') => byte,
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 0x08,
                    b'f' => 0x0c,
                    b'u' => {
                        let code = (0..4).try_fold(0, |code, _| {
                            Some(code * 16 + char::from(*rest.next()?).to_digit(16)?)
                        })?;
                        u8::try_from(code).ok().filter(u8::is_ascii)?
                    }
                    _ => return None,
                },
                _ => return None,
            });
        }

        self.0 = rest.as_slice();
        Some(())
    }
}

fn is_special(byte: u8) -> bool {
    matches!(byte, b'"' | b'\\' | ..b' ')
}

/// Counts the bytes before the first special one, testing all eight at once.
fn plain_prefix(word: [u8; 8]) -> usize {
    let word = u64::from_le_bytes(word);
    let each = |byte| u64::from_le_bytes([byte; 8]);
    // Sets the top bit of the first byte below `limit`, and of no earlier byte.
    let below = |word: u64, limit| word.wrapping_sub(each(limit)) & !word & each(0x80);
    (below(word ^ each(b'"'), 1) | below(word ^ each(b'\\'), 1) | below(word, b' '))
        .trailing_zeros() as usize
        / 8
}
