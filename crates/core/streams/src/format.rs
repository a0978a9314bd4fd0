//! Run-time serialization formats, and windowed keys.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use crate::error::BoxError;
use crate::order::Order;
use crate::time::millis;

type Write<T> = dyn Fn(&str, &T, &mut Vec<u8>) -> Result<bool, BoxError> + Send + Sync;
type Read<T> = dyn Fn(&str, Option<&[u8]>) -> Result<Option<T>, BoxError> + Send + Sync;

/// A serializer and deserializer for one type. Usually derived from a [`Codec`](crate::Codec).
#[doc(alias = "Serde")]
pub struct Format<T> {
    write: Arc<Write<T>>,
    read: Arc<Read<T>>,
    pub(crate) shape: KeyWindowing,
    pub(crate) order: Order,
}

/// The window suffix of a serialized key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyWindowing {
    Plain,
    /// An 8-byte window start. The variant holds the window size.
    Time(i64),
    /// An 8-byte session end, followed by an 8-byte start.
    Session,
}

impl KeyWindowing {
    /// How long before its window's end a result's timestamp can be. A session's is its end.
    pub(crate) fn window_ms(self) -> i64 {
        match self {
            KeyWindowing::Time(size) => size,
            KeyWindowing::Plain | KeyWindowing::Session => 0,
        }
    }

    pub(crate) fn size_bytes(self) -> usize {
        match self {
            KeyWindowing::Plain => 0,
            KeyWindowing::Time(_) => 8,
            KeyWindowing::Session => 16,
        }
    }
}

/// A key and its window bounds in epoch milliseconds. The end is exclusive for tumbling and hopping
/// windows, and inclusive for sliding and session windows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub struct Windowed<K> {
    /// The key without its window.
    pub key: K,
    /// The window's first millisecond.
    pub start: i64,
    /// The window's end. For a session it is the timestamp of its last record.
    pub end: i64,
}

impl<K> Windowed<K> {
    /// A key in the window from `start` to `end`.
    pub fn new(key: K, start: i64, end: i64) -> Windowed<K> {
        Windowed { key, start, end }
    }
}

impl<T: 'static> Format<T> {
    /// A format without nulls. Both closures get the name of the topic, which for a store is its
    /// changelog. `write` appends to the buffer.
    pub fn new(
        write: impl Fn(&str, &T, &mut Vec<u8>) -> Result<(), BoxError> + Send + Sync + 'static,
        read: impl Fn(&str, &[u8]) -> Result<T, BoxError> + Send + Sync + 'static,
    ) -> Format<T> {
        Format::with_nulls(
            move |topic, value, out| write(topic, value, out).map(|()| true),
            move |topic, bytes| bytes.map(|bytes| read(topic, bytes)).transpose(),
        )
    }

    /// Creates a nullable format. For null, `write` returns false and `read` returns `None`.
    pub fn with_nulls(
        write: impl Fn(&str, &T, &mut Vec<u8>) -> Result<bool, BoxError> + Send + Sync + 'static,
        read: impl Fn(&str, Option<&[u8]>) -> Result<Option<T>, BoxError> + Send + Sync + 'static,
    ) -> Format<T> {
        Format {
            write: Arc::new(write),
            read: Arc::new(read),
            shape: KeyWindowing::Plain,
            order: Order::Bytes,
        }
    }

    /// Adapts the format to another type. Windowed keys are still partitioned by the key alone.
    pub fn map<U: 'static>(
        self,
        into: impl Fn(T) -> U + Send + Sync + 'static,
        from: impl Fn(&U) -> T + Send + Sync + 'static,
    ) -> Format<U> {
        let Format {
            write, read, shape, ..
        } = self;
        let write =
            move |topic: &str, value: &U, out: &mut Vec<u8>| write(topic, &from(value), out);
        Format {
            shape,
            ..Format::with_nulls(
                write,
                move |topic, bytes| Ok(read(topic, bytes)?.map(&into)),
            )
        }
    }

    /// Wraps the format in `Option`, mapping null to `None`.
    pub fn nullable(self) -> Format<Option<T>> {
        let Format {
            write,
            read,
            shape,
            order,
        } = self;
        let write = move |topic: &str, value: &Option<T>, out: &mut Vec<u8>| {
            value
                .as_ref()
                .map_or(Ok(false), |value| write(topic, value, out))
        };
        Format {
            shape,
            order,
            ..Format::with_nulls(write, move |topic, bytes| read(topic, bytes).map(Some))
        }
    }

    /// The format of keys in tumbling, hopping or sliding windows of this size.
    pub fn windowed(self, size: Duration) -> Format<Windowed<T>> {
        self.shaped(KeyWindowing::Time(millis(size)))
    }

    /// Returns the format for session-windowed keys.
    pub fn sessions(self) -> Format<Windowed<T>> {
        self.shaped(KeyWindowing::Session)
    }

    /// Appends a window to the key, as Java does: a session's end and start, or else only the
    /// start.
    pub(crate) fn shaped(self, shape: KeyWindowing) -> Format<Windowed<T>> {
        let Format { write, read, .. } = self;
        let write = move |topic: &str, key: &Windowed<T>, out: &mut Vec<u8>| {
            let present = write(topic, &key.key, out)?;
            if shape == KeyWindowing::Session {
                out.extend(key.end.to_be_bytes());
            }
            out.extend(key.start.to_be_bytes());
            Ok(present)
        };

        let read = move |topic: &str, bytes: Option<&[u8]>| {
            let Some(bytes) = bytes else { return Ok(None) };
            let short = || format!("windowed key is too short: {} bytes", bytes.len());
            let (rest, start) = bytes.split_last_chunk().ok_or_else(short)?;
            let start = i64::from_be_bytes(*start);
            let (rest, end) = match shape {
                KeyWindowing::Time(size) => (rest, start.saturating_add(size)),
                _ => rest
                    .split_last_chunk()
                    .map(|(rest, end)| (rest, i64::from_be_bytes(*end)))
                    .ok_or_else(short)?,
            };
            Ok(read(topic, Some(rest))?.map(|key| Windowed { key, start, end }))
        };

        Format {
            shape,
            ..Format::with_nulls(write, read)
        }
    }

    /// Serializes a value. Returns `None` for null.
    pub fn encode(&self, topic: &str, value: &T) -> Result<Option<Vec<u8>>, BoxError> {
        let mut out = Vec::new();
        Ok(self.append(topic, value, &mut out)?.then_some(out))
    }

    /// Deserializes a value. Returns `None` for a null that `T` cannot represent.
    pub fn decode(&self, topic: &str, bytes: Option<&[u8]>) -> Result<Option<T>, BoxError> {
        (self.read)(topic, bytes)
    }

    pub(crate) fn append(
        &self,
        topic: &str,
        value: &T,
        out: &mut Vec<u8>,
    ) -> Result<bool, BoxError> {
        (self.write)(topic, value, out)
    }
}

impl<T: Clone + 'static> Format<Option<T>> {
    /// Undoes `nullable`.
    pub(crate) fn required(self) -> Format<T> {
        let Format {
            write,
            read,
            shape,
            order,
        } = self;
        let write = move |topic: &str, value: &T, out: &mut Vec<u8>| {
            write(topic, &Some(value.clone()), out)
        };
        Format {
            shape,
            order,
            ..Format::with_nulls(write, move |topic, bytes| Ok(read(topic, bytes)?.flatten()))
        }
    }
}

impl<T> Clone for Format<T> {
    fn clone(&self) -> Format<T> {
        Format {
            write: self.write.clone(),
            read: self.read.clone(),
            shape: self.shape,
            order: self.order,
        }
    }
}

impl<T> fmt::Debug for Format<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Format<{}>", std::any::type_name::<T>())
    }
}
