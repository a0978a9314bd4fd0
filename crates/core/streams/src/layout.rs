//! The byte layout of stores, and its mapping to Java's changelog format.
//!
//! Every value is `timestamp:8 value`. Key-value stores use the record key. Time-indexed stores
//! have two entries per row: `00 key time:8 extra` holds the value, and `01 time:8 key extra`
//! indexes it for closing and expiry. Their keys use order-preserving escaping.

use crate::buffer::KeyRange;
use crate::byte_store::Blob;
use crate::description::StoreKind;
use crate::error::StreamsError;

pub(crate) const ROW: u8 = 0;
pub(crate) const INDEX: u8 = 1;

/// Reads big-endian fields, failing on truncated input.
pub(crate) struct FieldReader<'a>(pub &'a [u8]);

pub(crate) fn malformed() -> StreamsError {
    StreamsError::State(
        "the data in a store or an internal topic does not match its operator's format; if the \
         topology has changed, reset the application"
            .into(),
    )
}

impl<'a> FieldReader<'a> {
    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], StreamsError> {
        self.0.split_off(..count).ok_or_else(malformed)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], StreamsError> {
        self.take(N)?.try_into().map_err(|_| malformed())
    }

    pub(crate) fn last<const N: usize>(&mut self) -> Result<[u8; N], StreamsError> {
        let (rest, last) = self.0.split_last_chunk().ok_or_else(malformed)?;
        self.0 = rest;
        Ok(*last)
    }

    pub(crate) fn i32(&mut self) -> Result<i32, StreamsError> {
        self.array().map(i32::from_be_bytes)
    }

    pub(crate) fn i64(&mut self) -> Result<i64, StreamsError> {
        self.array().map(i64::from_be_bytes)
    }

    /// Reads length-prefixed bytes. A negative length is null.
    pub(crate) fn sized(&mut self) -> Result<Option<&'a [u8]>, StreamsError> {
        usize::try_from(self.i32()?)
            .ok()
            .map(|length| self.take(length))
            .transpose()
    }

    fn time(&mut self) -> Result<i64, StreamsError> {
        Ok(self.i64()? ^ i64::MIN)
    }

    pub(crate) fn escaped(&mut self) -> Result<Vec<u8>, StreamsError> {
        let mut key = Vec::with_capacity(self.0.len().min(256));
        loop {
            match self.array()? {
                [0] if self.array()? == [0] => return Ok(key),
                [byte] => key.push(byte),
            }
        }
    }
}

pub(crate) fn put_sized(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    out.extend(bytes.map_or(-1, |bytes| bytes.len() as i32).to_be_bytes());
    out.extend(bytes.unwrap_or_default());
}

/// Encodes a timestamp so that byte order matches numeric order.
pub(crate) fn sortable_time(time: i64) -> [u8; 8] {
    (time ^ i64::MIN).to_be_bytes()
}

pub(crate) fn put_escaped(out: &mut Vec<u8>, key: &[u8]) {
    for byte in key {
        out.push(*byte);
        if *byte == 0 {
            out.push(0xff);
        }
    }
    out.extend([0, 0]);
}

pub(crate) fn prepend_timestamp(timestamp: i64, value: &[u8]) -> Blob {
    [&timestamp.to_be_bytes(), value].concat().into()
}

pub(crate) fn split_timestamp(stored: &[u8]) -> Result<(i64, &[u8]), StreamsError> {
    let mut fields = FieldReader(stored);
    Ok((fields.i64()?, fields.0))
}

pub(crate) fn prefix_range(prefix: Vec<u8>) -> KeyRange {
    let to = prefix
        .iter()
        .rposition(|byte| *byte != 0xff)
        .map(|last| [&prefix[..last], &[prefix[last] + 1]].concat());
    KeyRange { from: prefix, to }
}

/// The key of a row in a time-indexed store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TimedKey<B = Vec<u8>> {
    pub key: B,
    /// A window's start, a session's end, or the timestamp of a record or a version.
    pub time: i64,
    /// A session's start, or the sequence number of a record in a join. Otherwise 0.
    pub extra: i64,
}

impl<B: AsRef<[u8]>> TimedKey<B> {
    pub(crate) fn row(&self) -> Vec<u8> {
        let mut out = row_prefix(self.key.as_ref());
        out.extend(sortable_time(self.time));
        out.extend(sortable_time(self.extra));
        out
    }

    pub(crate) fn index(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.key.as_ref().len() + 32);
        out.push(INDEX);
        out.extend(sortable_time(self.time));
        put_escaped(&mut out, self.key.as_ref());
        out.extend(sortable_time(self.extra));
        out
    }

    /// The changelog key, as `WindowKeySchema` and `SessionKeySchema` write it.
    pub(crate) fn logged(&self, kind: StoreKind) -> Vec<u8> {
        let extra = self.extra.to_be_bytes();
        [
            self.key.as_ref(),
            &self.time.to_be_bytes(),
            if kind == StoreKind::Sessions {
                &extra
            } else {
                &extra[4..]
            },
        ]
        .concat()
    }
}

impl TimedKey {
    /// Reads the key of a row or of an index entry.
    pub(crate) fn parse(stored: &[u8]) -> Result<TimedKey, StreamsError> {
        let mut fields = FieldReader(stored);
        if fields.array()? == [ROW] {
            Ok(TimedKey {
                key: fields.escaped()?,
                time: fields.time()?,
                extra: fields.time()?,
            })
        } else {
            Ok(TimedKey {
                time: fields.time()?,
                key: fields.escaped()?,
                extra: fields.time()?,
            })
        }
    }
}

impl<'a> TimedKey<&'a [u8]> {
    pub(crate) fn from_changelog_key(
        kind: StoreKind,
        logged: &'a [u8],
    ) -> Result<Self, StreamsError> {
        let mut fields = FieldReader(logged);
        let extra = if kind == StoreKind::Sessions {
            i64::from_be_bytes(fields.last()?)
        } else {
            i32::from_be_bytes(fields.last()?).into()
        };
        let time = i64::from_be_bytes(fields.last()?);
        Ok(TimedKey {
            key: fields.0,
            time,
            extra,
        })
    }
}

pub(crate) fn row_prefix(key: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + 32);
    out.push(ROW);
    put_escaped(&mut out, key);
    out
}

/// Returns the range of keys made of `prefix` and a timestamp in `first..=last`.
pub(crate) fn time_range(prefix: &[u8], first: i64, last: i64) -> KeyRange {
    KeyRange {
        from: [prefix, &sortable_time(first)].concat(),
        to: prefix_range([prefix, &sortable_time(last)].concat()).to,
    }
}

/// Reads the timestamp that follows a key's one-byte prefix.
pub(crate) fn leading_time(stored: &[u8]) -> Result<i64, StreamsError> {
    FieldReader(stored.get(1..).unwrap_or_default()).time()
}

pub(crate) fn changelog_key(
    kind: StoreKind,
    stored: &[u8],
) -> Result<std::borrow::Cow<'_, [u8]>, StreamsError> {
    Ok(match kind {
        StoreKind::KeyValue => stored.into(),
        StoreKind::Suppression => stored[1..].into(),
        StoreKind::Versioned => TimedKey::parse(stored)?.key.into(),
        StoreKind::Windows { .. } | StoreKind::Sessions | StoreKind::JoinWindows => {
            TimedKey::parse(stored)?.logged(kind).into()
        }
        // The store has `left:1 timestamp:8 key`, because each side has its own deadline.
        StoreKind::Unmatched => [
            &leading_time(stored)?.to_be_bytes(),
            &stored[..1],
            &stored[9..],
        ]
        .concat()
        .into(),
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn timed_key() -> impl Strategy<Value = TimedKey> {
        let key = prop::collection::vec(prop::sample::select(vec![0_u8, 1, 0xff]), 0..4);
        (key, -2..2_i64, 0..2_i64).prop_map(|(key, time, extra)| TimedKey { key, time, extra })
    }

    proptest! {
        #[test]
        fn keys_round_trip_and_preserve_order(a in timed_key(), b in timed_key()) {
            prop_assert_eq!(&TimedKey::parse(&a.row())?, &a);
            prop_assert_eq!(&TimedKey::parse(&a.index())?, &a);
            prop_assert_eq!(a.row().cmp(&b.row()), (&a.key, a.time, a.extra).cmp(&(&b.key, b.time, b.extra)));
            prop_assert_eq!(a.index().cmp(&b.index()), (a.time, &a.key, a.extra).cmp(&(b.time, &b.key, b.extra)));
            prop_assert_eq!(a.row().starts_with(&row_prefix(&b.key)), a.key == b.key);
        }
    }
}
