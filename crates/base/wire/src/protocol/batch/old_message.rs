//! Messages of the formats before Kafka 0.11 (magic 0 and 1), which consumers read and tools show.
//! Nothing here writes them, and this build's broker neither accepts nor serves them.
//!
//! ```text
//!   offset i64, length i32 | crc u32, magic i8, attributes i8, [timestamp i64 from magic 1 on],
//!                            key (i32, bytes), value (i32, bytes)
//! ```
//! The value of a compressed message contains the actual messages. With magic 1 their offsets are
//! relative, and the wrapper has the offset of the last one.
//!
//! Invariant: the messages of a wrapper are read one at a time, so a small wrapper cannot become
//! millions of objects.
//! Sources: `ByteBufferLogInputStream`, `AbstractLegacyRecordBatch` (`DeepRecordsIterator`),
//! `LegacyRecord`.

use bytes::Bytes;

use super::record::RecordRef;
use super::{BatchError, TimestampType};
use crate::protocol::compression::Compression;

/// The size of the offset and the length.
const OVERHEAD: usize = 12;
/// The length of a message of magic 0 without key and value.
const SMALLEST_LENGTH: i32 = 14;
const MAX_BYTES: usize = 256 << 20;
/// The attribute bit for the LogAppendTime timestamp type.
const LOG_APPEND_TIME: i8 = 0x08;

/// A legacy message (magic 0 or 1).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OldMessage {
    pub offset: i64,
    /// The size of the message, including offset and length.
    pub size_bytes: u64,
    pub magic: i8,
    /// The stored checksum.
    pub crc: u32,
    pub is_valid: bool,
    computed: u32,
    attributes: i8,
    /// Milliseconds since 1970, or -1 if the format has no timestamp.
    pub timestamp: i64,
    pub key: Option<Bytes>,
    pub value: Option<Bytes>,
}

impl OldMessage {
    /// Parses a complete message, including its offset and length fields.
    pub fn parse(bytes: &Bytes) -> Result<OldMessage, &'static str> {
        const TRUNCATED_ERROR: &str = "the message is truncated: it ends before its last field";
        fn number<const N: usize>(bytes: &Bytes, at: &mut usize) -> Result<[u8; N], &'static str> {
            let found = bytes
                .get(*at..)
                .and_then(|rest| rest.first_chunk::<N>())
                .copied()
                .ok_or(TRUNCATED_ERROR)?;
            *at += N;
            Ok(found)
        }

        fn field(bytes: &Bytes, at: &mut usize) -> Result<Option<Bytes>, &'static str> {
            let Ok(len) = usize::try_from(i32::from_be_bytes(number(bytes, at)?)) else {
                return Ok(None);
            };
            let end = at
                .checked_add(len)
                .filter(|end| *end <= bytes.len())
                .ok_or(TRUNCATED_ERROR)?;
            let field = bytes.slice(*at..end);
            *at = end;
            Ok(Some(field))
        }

        let mut at = 0;
        let offset = i64::from_be_bytes(number(bytes, &mut at)?);
        at = OVERHEAD;
        let crc = u32::from_be_bytes(number(bytes, &mut at)?);
        let mut computed = flate2::Crc::new();
        computed.update(&bytes[at..]);

        let [magic, attributes] = number(bytes, &mut at)?.map(u8::cast_signed);
        let timestamp = if magic == 0 {
            -1
        } else {
            i64::from_be_bytes(number(bytes, &mut at)?)
        };
        let key = field(bytes, &mut at)?;
        let value = field(bytes, &mut at)?;
        let size_bytes = bytes.len() as u64;
        let computed = computed.sum();

        Ok(OldMessage {
            offset,
            size_bytes,
            magic,
            crc,
            is_valid: computed == crc,
            computed,
            attributes,
            timestamp,
            key,
            value,
        })
    }

    /// Parses the first message in `bytes`, which may contain more. Returns
    /// [`BatchError::Truncated`] if the message is incomplete.
    pub fn first_of(bytes: &Bytes) -> Result<OldMessage, BatchError> {
        let truncated = |needed| BatchError::Truncated {
            position: 0,
            needed,
            available: bytes.len(),
        };
        match split(bytes) {
            SplitResult::Message(message) => OldMessage::parse(&message)
                .map_err(|reason| BatchError::InvalidBatch(reason.to_owned())),
            SplitResult::Invalid(length) => Err(BatchError::InvalidLength {
                position: 0,
                length,
            }),
            SplitResult::Truncated(needed) => Err(truncated(needed)),
        }
    }

    /// Compares the stored checksum with that of the bytes. Fails with [`BatchError::CrcMismatch`].
    pub fn verify_crc(&self) -> Result<(), BatchError> {
        if self.is_valid {
            Ok(())
        } else {
            Err(BatchError::CrcMismatch {
                stored: self.crc,
                computed: self.computed,
            })
        }
    }

    /// Returns Kafka's name for the timestamp type.
    pub fn timestamp_type(&self) -> &'static str {
        if self.magic == 0 {
            "NoTimestampType"
        } else {
            self.time().name()
        }
    }

    /// Returns the timestamp type, which is CreateTime if the message has no timestamp.
    pub fn time(&self) -> TimestampType {
        let by_broker = self.magic > 0 && self.attributes & LOG_APPEND_TIME != 0;
        if by_broker {
            TimestampType::LogAppendTime
        } else {
            TimestampType::CreateTime
        }
    }

    /// Returns the codec, or the number of an unknown one as an error.
    pub fn compression(&self) -> Result<Compression, u8> {
        let id = (self.attributes & 0x07).cast_unsigned();
        Compression::from_id(id).ok_or(id)
    }

    /// Returns the message as a record without headers.
    pub fn as_record(&self) -> RecordRef<'_> {
        RecordRef::without_headers(
            self.offset,
            self.timestamp,
            self.size_bytes as usize,
            self.key.as_deref(),
            self.value.as_deref(),
        )
    }

    /// Returns the inner messages of a compressed wrapper, or else just this message.
    pub fn messages(&self) -> Result<OldMessages, String> {
        self.messages_within(MAX_BYTES)
    }

    /// Returns this message or, if it is compressed, the messages in it. `limit` bounds their
    /// decompressed size.
    fn messages_within(&self, limit: usize) -> Result<OldMessages, String> {
        let compression = self
            .compression()
            .map_err(|id| format!("Unknown compression type id: {id}"))?;
        let mut messages = OldMessages {
            plain: None,
            content: Bytes::new(),
            base_offset: 0,
            append_time: None,
        };
        if compression == Compression::None {
            messages.plain = Some(self.clone());
            return Ok(messages);
        }

        let value = self
            .value
            .as_ref()
            .ok_or("Found invalid compressed record set with null value")?;
        let content = match compression {
            Compression::Zstd => return Err("zstd did not exist in this message format".to_owned()),
            // Magic 0 producers computed the lz4 frame descriptor's checksum incorrectly.
            Compression::Lz4 if self.magic == 0 => {
                Compression::decompress_unchecked_lz4(value, limit)
            }
            compression => compression.decompress(value, limit),
        };
        messages.content = Bytes::from(content.map_err(|error| error.to_string())?);

        let last = last_offset(&messages.content)?
            .ok_or("Found invalid compressed record set with no inner records")?;
        // From magic 1 on, inner offsets are relative, and the wrapper has the last one's offset.
        if self.magic > 0 {
            messages.append_time =
                (self.time() == TimestampType::LogAppendTime).then_some(self.timestamp);

            // Some versions of librdkafka left the wrapper's offset at 0.
            if self.offset != 0 {
                messages.base_offset = self
                    .offset
                    .checked_sub(last)
                    .filter(|base| *base >= 0)
                    .ok_or_else(|| {
                        format!(
                            "the offset {} of a compressed message is less than that of the last \
                             message in it, {last}",
                            self.offset
                        )
                    })?;
            }
        }

        Ok(messages)
    }
}

enum SplitResult {
    Message(Bytes),
    Invalid(i32),
    /// An incomplete message, which needs this many bytes.
    Truncated(usize),
}

fn split(bytes: &Bytes) -> SplitResult {
    let Some(length) = bytes.get(8..).and_then(|rest| rest.first_chunk::<4>()) else {
        return SplitResult::Truncated(OVERHEAD);
    };
    let length = i32::from_be_bytes(*length);
    match usize::try_from(length) {
        Ok(size) if length >= SMALLEST_LENGTH => match OVERHEAD + size {
            end if end <= bytes.len() => SplitResult::Message(bytes.slice(..end)),
            end => SplitResult::Truncated(end),
        },
        _ => SplitResult::Invalid(length),
    }
}

/// Returns the offset of the last whole message.
fn last_offset(content: &Bytes) -> Result<Option<i64>, String> {
    let mut last = None;
    let mut rest = content.clone();
    loop {
        match split(&rest) {
            SplitResult::Message(message) => {
                last = message
                    .first_chunk::<8>()
                    .map(|offset| i64::from_be_bytes(*offset));
                rest = rest.slice(message.len()..);
            }
            SplitResult::Invalid(length) => {
                return Err(format!("a message has the impossible length {length}"));
            }
            SplitResult::Truncated(_) => return Ok(last),
        }
    }
}

/// An iterator over the inner messages of an [`OldMessage`]. Stops after the first error.
#[derive(Clone, Debug)]
pub struct OldMessages {
    plain: Option<OldMessage>,
    content: Bytes,
    base_offset: i64,
    append_time: Option<i64>,
}

impl OldMessages {
    fn read(&self, bytes: &Bytes) -> Result<OldMessage, String> {
        let mut message = OldMessage::parse(bytes)?;
        if message.compression() != Ok(Compression::None) {
            return Err("Inner messages must not be compressed".to_owned());
        }
        message.offset = message.offset.wrapping_add(self.base_offset);
        if let Some(append_time) = self.append_time.filter(|_| message.magic > 0) {
            (message.timestamp, message.attributes) =
                (append_time, message.attributes | LOG_APPEND_TIME);
        }
        Ok(message)
    }
}

impl Iterator for OldMessages {
    type Item = Result<OldMessage, String>;

    fn next(&mut self) -> Option<Result<OldMessage, String>> {
        if let Some(plain) = self.plain.take() {
            return Some(Ok(plain));
        }
        let SplitResult::Message(bytes) = split(&self.content) else {
            return None;
        };
        let read = self.read(&bytes);
        self.content = if read.is_ok() {
            self.content.slice(bytes.len()..)
        } else {
            Bytes::new()
        };
        Some(read)
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Returns the bytes of a message, of magic 1 if there is a `timestamp`.
    pub(crate) fn message(
        offset: i64,
        attributes: u8,
        timestamp: Option<i64>,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
    ) -> Vec<u8> {
        let mut body = vec![u8::from(timestamp.is_some()), attributes];
        body.extend(timestamp.into_iter().flat_map(i64::to_be_bytes));
        for field in [key, value] {
            body.extend(field.map_or(-1, |field| field.len() as i32).to_be_bytes());
            body.extend(field.unwrap_or_default());
        }
        let mut crc = flate2::Crc::new();
        crc.update(&body);
        [
            &offset.to_be_bytes()[..],
            &(body.len() as i32 + 4).to_be_bytes(),
            &crc.sum().to_be_bytes(),
            &body,
        ]
        .concat()
    }

    fn parse(bytes: Vec<u8>) -> OldMessage {
        OldMessage::parse(&bytes.into()).expect("parsed")
    }

    fn inner(wrapper: &OldMessage) -> Result<Vec<(i64, i64)>, String> {
        wrapper
            .messages()?
            .map(|message| message.map(|message| (message.offset, message.timestamp)))
            .collect()
    }

    fn compressed(compression: Compression, messages: &[Vec<u8>]) -> Vec<u8> {
        let mut out = Vec::new();
        compression
            .compress_into(None, &messages.concat(), &mut out)
            .expect("compressed");
        out
    }

    #[test]
    fn messages_of_both_formats_are_read() {
        let plain = parse(message(7, 0, None, Some(b"k"), None));
        assert_eq!(
            (plain.offset, plain.magic, plain.timestamp, plain.is_valid),
            (7, 0, -1, true)
        );
        assert_eq!(
            (&plain.key, &plain.value),
            (&Some(Bytes::from_static(b"k")), &None)
        );
        assert_eq!(inner(&plain), Ok(vec![(7, -1)]));
        let mut broken = message(7, 0, None, Some(b"k"), Some(b"v"));
        broken[26] = 99;
        assert!(
            OldMessage::parse(&broken.into()).is_err_and(|reason| reason.contains("ends before"))
        );
    }

    #[test]
    fn the_messages_of_a_wrapper_have_the_offsets_and_times_that_it_gives_them() {
        let relative = [
            message(0, 0, Some(5), None, Some(b"a")),
            message(1, 0, Some(6), None, Some(b"b")),
        ];
        for (codec, compression) in [
            (1, Compression::Gzip),
            (2, Compression::Snappy),
            (3, Compression::Lz4),
        ] {
            let value = compressed(compression, &relative);
            assert_eq!(
                inner(&parse(message(11, codec, Some(6), None, Some(&value)))),
                Ok(vec![(10, 5), (11, 6)])
            );
            assert_eq!(
                inner(&parse(message(11, codec | 8, Some(9), None, Some(&value)))),
                Ok(vec![(10, 9), (11, 9)]),
                "append time"
            );
            assert_eq!(
                inner(&parse(message(0, codec, Some(6), None, Some(&value)))),
                Ok(vec![(0, 5), (1, 6)]),
                "of old librdkafka"
            );
        }

        let absolute = [
            message(10, 0, None, None, Some(b"a")),
            message(12, 0, None, None, Some(b"b")),
        ];
        let mut lz4 = compressed(Compression::Lz4, &absolute);

        // Corrupt the descriptor checksum, as magic 0 producers did.
        lz4[6] ^= 0xff;
        assert_eq!(
            inner(&parse(message(12, 3, None, None, Some(&lz4)))),
            Ok(vec![(10, -1), (12, -1)])
        );
    }

    #[test]
    fn wrappers_with_invalid_content_are_rejected() {
        let refused = |attributes, value: Option<&[u8]>| {
            inner(&parse(message(5, attributes, Some(1), None, value))).expect_err("refused")
        };
        assert!(refused(1, None).contains("null value"));
        assert!(refused(1, Some(&compressed(Compression::Gzip, &[]))).contains("no inner records"));
        assert!(refused(4, Some(b"")).contains("zstd"));

        let nested = message(
            0,
            1,
            Some(1),
            None,
            Some(&compressed(
                Compression::Gzip,
                &[message(0, 0, Some(1), None, None)],
            )),
        );
        assert!(
            refused(1, Some(&compressed(Compression::Gzip, &[nested])))
                .contains("must not be compressed")
        );

        let later = compressed(Compression::Gzip, &[message(9, 0, Some(1), None, None)]);
        assert!(refused(1, Some(&later)).contains("less than that of the last"));
        let bomb = message(
            0,
            1,
            Some(1),
            None,
            Some(&compressed(Compression::Gzip, &[vec![0; 100_001]])),
        );
        assert!(
            parse(bomb)
                .messages_within(100_000)
                .expect_err("refused")
                .contains("more than 100000 bytes")
        );
    }
}
