//! Reads and writes the primitive types of Kafka's protocol, without trusting received data.
//!
//! Invariants:
//! - A decoder never allocates by a length or count that it read, only by the bytes that are really
//!   there. Strings and byte fields are first checked against the remaining input. Arrays start
//!   with a capacity limited by it, and grow as elements are decoded.
//! - Byte fields are slices of the input ([`Bytes`]), not copies.
//! - Record data in a file stays there: the [`Writer`] notes its place, and the connection sends it
//!   from the kernel.
//!
//! Sources: the protocol guide's primitive types; KIP-482 (compact types, tagged fields).

use bytes::{Buf, BufMut, Bytes};

use super::records::Records;
use crate::common::file_slice::FileSlice;
use crate::common::uuid::Uuid;

/// An error from decoding a message.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("{wanted} bytes are needed, but only {remaining} are left")]
    Truncated { wanted: usize, remaining: usize },
    #[error("invalid length {0}")]
    InvalidLength(i64),
    #[error("a variable-length integer is too long")]
    VarintTooLong,
    #[error("a string is not UTF-8")]
    NotUtf8,
    #[error("non-nullable field {0} was serialized as null")]
    Null(&'static str),
    #[error("{0} bytes left over")]
    TrailingBytes(usize),
    #[error("{message} has no version {version}")]
    UnsupportedVersion { message: &'static str, version: i16 },
    #[error("tag {0} appears twice or out of order")]
    TagOrder(u32),
}

/// An error from encoding a message at a given version.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    #[error("{message} has no version {version}")]
    UnsupportedVersion { message: &'static str, version: i16 },
    #[error("attempted to write a non-default {field} at version {version}")]
    FieldNotInVersion { field: &'static str, version: i16 },
    #[error("field {0} may not be null at this version")]
    Null(&'static str),
    #[error("{0} bytes are too long for their field")]
    TooLong(usize),
}

/// A range of versions, including both ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct VersionRange {
    pub min: i16,
    pub max: i16,
}

impl VersionRange {
    pub const fn new(min: i16, max: i16) -> VersionRange {
        VersionRange { min, max }
    }

    pub const fn contains(self, version: i16) -> bool {
        self.min <= version && version <= self.max
    }
}

/// A Kafka protocol message or internal topic record value. Implementations are generated.
pub trait Message: Default + Clone + std::fmt::Debug + PartialEq + Send + Sync + 'static {
    /// The schema's name, such as `FetchRequest`.
    const NAME: &'static str;
    /// The versions that this code reads and writes.
    const VERSIONS: VersionRange;
    /// The first version with compact types and tagged fields, or `i16::MAX` if there is none.
    const FLEXIBLE_FROM: i16;

    /// Decodes one message. Bytes after it stay in `reader`.
    fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Appends the message. Fails if a field that does not exist in `version` has a non-default
    /// value and the schema does not declare it ignorable.
    fn encode(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError>;

    /// Returns the message as Kafka's own JSON converters print it.
    fn to_json(&self, version: i16) -> serde_json::Value;

    /// Returns how long the client must send nothing on the connection, in milliseconds (KIP-219).
    /// Messages without this field return 0.
    fn throttle_time_ms(&self) -> i32 {
        0
    }

    /// Sets the value that [`Message::throttle_time_ms`] returns, in messages that have it.
    fn set_throttle_time_ms(&mut self, _throttle_time_ms: i32) {}
    /// Calls `visit` with every error code in a response, including NONE and codes that this
    /// version lacks. Other messages have none.
    fn each_error_code(&self, _visit: &mut dyn FnMut(i16)) {}

    /// Decodes a message that fills `bytes` exactly.
    fn from_bytes(bytes: Bytes, version: i16) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        let message = Self::decode(&mut reader, version)?;
        match reader.remaining() {
            0 => Ok(message),
            left => Err(DecodeError::TrailingBytes(left)),
        }
    }

    /// Returns the encoded message, without record data in files; see [`Writer::finish`].
    fn to_bytes(&self, version: i16) -> Result<Bytes, EncodeError> {
        let mut writer = Writer::new();
        self.encode(&mut writer, version)?;
        Ok(writer.into_bytes())
    }

    /// Returns the number of bytes that [`Message::to_bytes`] returns.
    fn size(&self, version: i16) -> Result<usize, EncodeError> {
        self.to_bytes(version).map(|bytes| bytes.len())
    }
}

/// A request and the type of its response.
pub trait Request: Message {
    const KEY: super::api_key::ApiKey;
    type Response: Message;
}

/// A tagged field that this code does not know, kept unchanged.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TaggedField {
    pub tag: u32,
    pub data: Bytes,
}

/// A structure's unknown tagged fields, sorted by tag. Boxed, because there are usually none.
#[derive(Clone, Default, PartialEq, Eq)]
#[allow(
    clippy::box_collection,
    reason = "every structure carries one of these, and a vector would treble what an empty one \
              takes"
)]
pub struct TaggedFields(Option<Box<Vec<TaggedField>>>);

impl TaggedFields {
    pub fn as_slice(&self) -> &[TaggedField] {
        self.0.as_deref().map_or(&[], Vec::as_slice)
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Adds a field. Fields must be added in ascending order of their tags.
    pub fn push(&mut self, field: TaggedField) {
        self.0.get_or_insert_default().push(field);
    }
}

impl std::fmt::Debug for TaggedFields {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_list().entries(self.as_slice()).finish()
    }
}

/// Reads values from received bytes.
#[derive(Debug, Clone)]
pub struct Reader {
    bytes: Bytes,
}

macro_rules! fixed {
    ($($name:ident $get:ident $type:ty),*) => {
        $(
            pub fn $name(&mut self) -> Result<$type, DecodeError> {
                self.check(size_of::<$type>())?;
                Ok(self.bytes.$get())
            }
        )*
    };
}

impl Reader {
    pub fn new(bytes: Bytes) -> Reader {
        Reader { bytes }
    }

    pub fn remaining(&self) -> usize {
        self.bytes.len()
    }

    /// Returns the bytes that were not read yet.
    pub fn into_rest(self) -> Bytes {
        self.bytes
    }

    fn check(&self, wanted: usize) -> Result<(), DecodeError> {
        match self.bytes.len() {
            remaining if remaining < wanted => Err(DecodeError::Truncated { wanted, remaining }),
            _ => Ok(()),
        }
    }

    fixed!(
        i8 get_i8 i8,
        i16 get_i16 i16,
        u16 get_u16 u16,
        i32 get_i32 i32,
        u32 get_u32 u32,
        i64 get_i64 i64,
        f64 get_f64 f64
    );

    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.i8()? != 0)
    }

    pub fn uuid(&mut self) -> Result<Uuid, DecodeError> {
        self.check(16)?;
        let mut bytes = [0; 16];
        self.bytes.copy_to_slice(&mut bytes);
        Ok(Uuid(bytes))
    }

    /// Returns the next `len` bytes.
    pub fn take(&mut self, len: usize) -> Result<Bytes, DecodeError> {
        self.check(len)?;
        Ok(self.bytes.split_to(len))
    }

    /// Reads an unsigned LEB128 integer of at most 32 bits.
    pub fn uvarint(&mut self) -> Result<u32, DecodeError> {
        let mut value = 0u32;
        for shift in (0..35).step_by(7) {
            self.check(1)?;
            let byte = self.bytes.get_u8();
            if shift == 28 && byte > 0x0f {
                return Err(DecodeError::VarintTooLong);
            }
            value |= u32::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Ok(value);
            }
        }
        Err(DecodeError::VarintTooLong)
    }

    /// Reads the length of a string, bytes or array, where `None` is null.
    fn len(&mut self, classic: Length, flexible: bool) -> Result<Option<usize>, DecodeError> {
        let len = if flexible {
            i64::from(self.uvarint()?) - 1
        } else {
            match classic {
                Length::I16 => i64::from(self.i16()?),
                Length::I32 => i64::from(self.i32()?),
            }
        };
        match len {
            -1 => Ok(None),
            len => usize::try_from(len)
                .map(Some)
                .map_err(|_| DecodeError::InvalidLength(len)),
        }
    }

    pub fn nullable_string(&mut self, flexible: bool) -> Result<Option<String>, DecodeError> {
        let Some(len) = self.len(Length::I16, flexible)? else {
            return Ok(None);
        };
        self.check(len)?;
        let text = std::str::from_utf8(&self.bytes[..len])
            .map_err(|_| DecodeError::NotUtf8)?
            .to_owned();
        self.bytes.advance(len);
        Ok(Some(text))
    }

    pub fn string(&mut self, flexible: bool, field: &'static str) -> Result<String, DecodeError> {
        self.nullable_string(flexible)?
            .ok_or(DecodeError::Null(field))
    }

    pub fn nullable_bytes(&mut self, flexible: bool) -> Result<Option<Bytes>, DecodeError> {
        self.len(Length::I32, flexible)?
            .map(|len| self.take(len))
            .transpose()
    }

    pub fn bytes(&mut self, flexible: bool, field: &'static str) -> Result<Bytes, DecodeError> {
        self.nullable_bytes(flexible)?
            .ok_or(DecodeError::Null(field))
    }

    pub fn nullable_records(&mut self, flexible: bool) -> Result<Option<Records>, DecodeError> {
        Ok(self.nullable_bytes(flexible)?.map(Records::Bytes))
    }

    pub fn records(&mut self, flexible: bool, field: &'static str) -> Result<Records, DecodeError> {
        self.bytes(flexible, field).map(Records::Bytes)
    }

    pub fn nullable_array<T>(
        &mut self,
        flexible: bool,
        mut element: impl FnMut(&mut Reader) -> Result<T, DecodeError>,
    ) -> Result<Option<Vec<T>>, DecodeError> {
        let Some(count) = self.len(Length::I32, flexible)? else {
            return Ok(None);
        };
        // Each element takes at least one byte, so the count cannot exceed the remaining input.
        self.check(count)?;
        let mut elements =
            Vec::with_capacity(count.min(self.remaining() / size_of::<T>().max(1) + 1));
        for _ in 0..count {
            elements.push(element(self)?);
        }
        Ok(Some(elements))
    }

    pub fn array<T>(
        &mut self,
        flexible: bool,
        field: &'static str,
        element: impl FnMut(&mut Reader) -> Result<T, DecodeError>,
    ) -> Result<Vec<T>, DecodeError> {
        self.nullable_array(flexible, element)?
            .ok_or(DecodeError::Null(field))
    }

    /// Reads the tagged fields at the end of a flexible structure. `known` gets a reader over the
    /// bytes of one field, and returns whether it knows the tag.
    pub fn tagged_fields(
        &mut self,
        unknown: &mut TaggedFields,
        known: impl FnMut(u32, &mut Reader) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        let count = self.uvarint()?;
        self.counted_fields(count, unknown, known)
    }

    /// A non-generic [`Reader::tagged_fields`], shared by the many structures without known tags.
    #[inline]
    pub(crate) fn unknown_tagged_fields(
        &mut self,
        unknown: &mut TaggedFields,
    ) -> Result<(), DecodeError> {
        match self.uvarint()? {
            0 => Ok(()),
            count => self.counted_unknown_fields(count, unknown),
        }
    }

    #[cold]
    fn counted_unknown_fields(
        &mut self,
        count: u32,
        unknown: &mut TaggedFields,
    ) -> Result<(), DecodeError> {
        self.counted_fields(count, unknown, |_, _| Ok(false))
    }

    /// Reads tagged fields whose count has been read. `known` decodes a field and returns true, or
    /// returns false to have it kept in `unknown`.
    fn counted_fields(
        &mut self,
        count: u32,
        unknown: &mut TaggedFields,
        mut known: impl FnMut(u32, &mut Reader) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        let mut previous = None;
        for _ in 0..count {
            let tag = self.uvarint()?;
            if previous.is_some_and(|previous| tag <= previous) {
                return Err(DecodeError::TagOrder(tag));
            }
            previous = Some(tag);
            let len = self.uvarint()? as usize;
            let data = self.take(len)?;
            let mut field = Reader::new(data.clone());
            if !known(tag, &mut field)? {
                unknown.push(TaggedField { tag, data });
            } else if field.remaining() > 0 {
                return Err(DecodeError::TrailingBytes(field.remaining()));
            }
        }
        Ok(())
    }
}

#[derive(Clone, Copy)]
enum Length {
    I16,
    I32,
}

/// A part of a frame: bytes in memory, or in a file.
#[derive(Debug, Clone)]
pub enum Chunk {
    Bytes(Bytes),
    File(FileSlice),
}

impl Chunk {
    pub fn len(&self) -> usize {
        match self {
            Chunk::Bytes(bytes) => bytes.len(),
            Chunk::File(slice) => slice.len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

/// Concatenates the parts that are in memory into about `len` bytes.
pub(super) fn concatenate(parts: &[Chunk], len: usize) -> Bytes {
    let mut all = Vec::with_capacity(len);
    for part in parts {
        if let Chunk::Bytes(bytes) = part {
            all.extend_from_slice(bytes);
        }
    }
    all.into()
}

/// Collects the bytes of a message.
#[derive(Debug, Default)]
pub struct Writer {
    /// The contiguous buffer of all copied bytes.
    copied: Vec<u8>,
    /// Zero-copy byte fields and file regions, each with its insertion offset in `copied`.
    referenced: Vec<(usize, Chunk)>,
    referenced_len: usize,
}

const FRAME_LENGTH_BYTES: usize = 4;
/// The initial buffer capacity, enough for most responses.
const FRAME_CAPACITY: usize = 256;
/// Byte fields of at least this size are referenced instead of copied.
const COPY_LIMIT: usize = 4096;

macro_rules! put {
    ($($name:ident $put:ident $type:ty),*) => {
        $(
            pub fn $name(&mut self, value: $type) {
                self.copied.$put(value);
            }
        )*
    };
}

impl Writer {
    pub fn new() -> Writer {
        Writer::default()
    }

    /// Returns a writer with a length placeholder, which [`Writer::finish_frame`] fills in.
    pub(super) fn for_frame() -> Writer {
        let mut copied = Vec::with_capacity(FRAME_CAPACITY);
        copied.resize(FRAME_LENGTH_BYTES, 0);
        Writer {
            copied,
            ..Writer::default()
        }
    }

    /// Returns the number of bytes written so far, including those in files.
    pub fn len(&self) -> usize {
        self.copied.len() + self.referenced_len
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the parts in order.
    pub fn finish(self) -> Vec<Chunk> {
        let mut copied = Bytes::from(self.copied);
        let mut parts = Vec::with_capacity(2 * self.referenced.len() + 1);
        let mut at = 0;
        for (place, chunk) in self.referenced {
            if at < place {
                parts.push(Chunk::Bytes(copied.slice(at..place)));
            }
            parts.push(chunk);
            at = place;
        }
        if at < copied.len() {
            parts.push(Chunk::Bytes(copied.split_off(at)));
        }
        parts
    }

    /// As [`Writer::finish`], for a writer from [`Writer::for_frame`].
    pub(super) fn finish_frame(mut self) -> Result<Vec<Chunk>, EncodeError> {
        let len = self.len() - FRAME_LENGTH_BYTES;
        let prefix = i32::try_from(len)
            .map_err(|_| EncodeError::TooLong(len))?
            .to_be_bytes();
        self.copied[..FRAME_LENGTH_BYTES].copy_from_slice(&prefix);
        Ok(self.finish())
    }

    /// Concatenates the in-memory chunks, omitting file-backed records.
    pub fn into_bytes(self) -> Bytes {
        if self.referenced.is_empty() {
            return self.copied.into();
        }
        let len = self.len();
        concatenate(&self.finish(), len)
    }

    fn reference(&mut self, chunk: Chunk) {
        self.referenced_len += chunk.len();
        self.referenced.push((self.copied.len(), chunk));
    }

    put!(
        i8 put_i8 i8,
        i16 put_i16 i16,
        u16 put_u16 u16,
        i32 put_i32 i32,
        u32 put_u32 u32,
        i64 put_i64 i64,
        f64 put_f64 f64
    );

    pub fn bool(&mut self, value: bool) {
        self.i8(i8::from(value));
    }

    pub fn uuid(&mut self, value: Uuid) {
        self.copied.extend_from_slice(&value.0);
    }

    /// Writes bytes without a length.
    pub fn raw(&mut self, bytes: &[u8]) {
        self.copied.extend_from_slice(bytes);
    }

    pub fn uvarint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.copied.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.copied.push(value as u8);
    }

    /// Writes a length, where `None` is null: in a flexible version as a varint of the length plus
    /// one, and otherwise as `classic`.
    fn put_len(
        &mut self,
        len: Option<usize>,
        classic: Length,
        flexible: bool,
    ) -> Result<(), EncodeError> {
        let too_long = || EncodeError::TooLong(len.unwrap_or(0));
        if flexible {
            let len = len
                .map_or(Some(0), |len| len.checked_add(1))
                .ok_or_else(too_long)?;
            self.uvarint(u32::try_from(len).map_err(|_| too_long())?);
            return Ok(());
        }
        match (len, classic) {
            (None, Length::I16) => self.i16(-1),
            (None, Length::I32) => self.i32(-1),
            (Some(len), Length::I16) => self.i16(i16::try_from(len).map_err(|_| too_long())?),
            (Some(len), Length::I32) => self.i32(i32::try_from(len).map_err(|_| too_long())?),
        }
        Ok(())
    }

    pub fn string(&mut self, flexible: bool, value: &str) -> Result<(), EncodeError> {
        self.put_len(Some(value.len()), Length::I16, flexible)?;
        self.copied.extend_from_slice(value.as_bytes());
        Ok(())
    }

    pub fn nullable_string(
        &mut self,
        flexible: bool,
        value: Option<&str>,
    ) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.string(flexible, value),
            None => self.put_len(None, Length::I16, flexible),
        }
    }

    pub fn bytes(&mut self, flexible: bool, value: &Bytes) -> Result<(), EncodeError> {
        self.put_len(Some(value.len()), Length::I32, flexible)?;
        if value.len() < COPY_LIMIT {
            self.copied.extend_from_slice(value);
        } else {
            self.reference(Chunk::Bytes(value.clone()));
        }
        Ok(())
    }

    pub fn nullable_bytes(
        &mut self,
        flexible: bool,
        value: Option<&Bytes>,
    ) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.bytes(flexible, value),
            None => self.put_len(None, Length::I32, flexible),
        }
    }

    pub fn records(&mut self, flexible: bool, value: &Records) -> Result<(), EncodeError> {
        match value {
            Records::Bytes(bytes) => self.bytes(flexible, bytes),
            Records::File(slice) => {
                self.put_len(Some(slice.len), Length::I32, flexible)?;
                self.reference(Chunk::File(slice.clone()));
                Ok(())
            }
        }
    }

    pub fn nullable_records(
        &mut self,
        flexible: bool,
        value: Option<&Records>,
    ) -> Result<(), EncodeError> {
        match value {
            Some(value) => self.records(flexible, value),
            None => self.put_len(None, Length::I32, flexible),
        }
    }

    pub fn array<T>(
        &mut self,
        flexible: bool,
        values: &[T],
        mut element: impl FnMut(&mut Writer, &T) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        self.put_len(Some(values.len()), Length::I32, flexible)?;
        values.iter().try_for_each(|value| element(self, value))
    }

    pub fn nullable_array<T>(
        &mut self,
        flexible: bool,
        values: Option<&[T]>,
        element: impl FnMut(&mut Writer, &T) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        match values {
            Some(values) => self.array(flexible, values, element),
            None => self.put_len(None, Length::I32, flexible),
        }
    }

    /// Writes the tagged fields: `known` (ascending, already encoded), merged with the fields that
    /// were unknown when the structure was read.
    pub fn tagged_fields(&mut self, known: &[TaggedField], unknown: &TaggedFields) {
        // Fast path: no tagged fields.
        if known.is_empty() && unknown.is_empty() {
            return self.uvarint(0);
        }
        let mut fields: Vec<&TaggedField> = known.iter().chain(unknown.as_slice()).collect();
        fields.sort_by_key(|field| field.tag);
        self.uvarint(fields.len() as u32);
        for field in fields {
            self.uvarint(field.tag);
            self.uvarint(field.data.len() as u32);
            self.raw(&field.data);
        }
    }
}

/// Encodes one tagged field, for the generated code.
pub(crate) fn tagged(
    tag: u32,
    encode: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
) -> Result<TaggedField, EncodeError> {
    let mut writer = Writer::new();
    encode(&mut writer)?;
    Ok(TaggedField {
        tag,
        data: writer.into_bytes(),
    })
}

/// Formats values as Kafka's JSON converters do, for the generated code.
pub(crate) mod json {
    use base64::Engine;
    use base64::engine::general_purpose::STANDARD;
    use serde_json::Value;

    use super::Records;

    pub(crate) fn bytes(value: &[u8]) -> Value {
        Value::String(STANDARD.encode(value))
    }

    /// Returns an empty string, because Kafka does not print record data.
    pub(crate) fn records(_: &Records) -> Value {
        Value::String(String::new())
    }

    pub(crate) fn array<T>(values: &[T], element: impl FnMut(&T) -> Value) -> Value {
        Value::Array(values.iter().map(element).collect())
    }
}
