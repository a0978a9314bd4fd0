//! Keys and values in a shared buffer, without per-record allocation or reference counting.

/// The bytes of a key and of a value. `None` is null.
pub(crate) type Pair<'a> = (Option<&'a [u8]>, Option<&'a [u8]>);

/// The position of a record's key and value in a buffer. By default both are null.
#[derive(Clone, Copy, Default)]
pub(crate) struct Extent {
    pub start: usize,
    middle: usize,
    end: usize,
    has_key: bool,
    has_value: bool,
}

impl Extent {
    #[inline]
    pub(crate) fn append(buffer: &mut Vec<u8>, (key, value): Pair<'_>) -> Extent {
        let start = buffer.len();
        buffer.extend_from_slice(key.unwrap_or_default());
        let middle = buffer.len();
        buffer.extend_from_slice(value.unwrap_or_default());
        Extent {
            start,
            middle,
            end: buffer.len(),
            has_key: key.is_some(),
            has_value: value.is_some(),
        }
    }

    /// Like `append`, but `write` serializes the value. If it returns false, nothing is appended.
    #[inline]
    pub(crate) fn append_with(
        buffer: &mut Vec<u8>,
        key: Option<&[u8]>,
        write: impl FnOnce(&mut Vec<u8>) -> bool,
    ) -> Option<Extent> {
        let start = buffer.len();
        buffer.extend_from_slice(key.unwrap_or_default());
        let middle = buffer.len();
        if !write(buffer) {
            buffer.truncate(start);
            return None;
        }
        Some(Extent {
            start,
            middle,
            end: buffer.len(),
            has_key: key.is_some(),
            has_value: true,
        })
    }

    #[inline]
    pub(crate) fn of<'a>(&self, buffer: &'a [u8]) -> Pair<'a> {
        (
            self.has_key.then(|| &buffer[self.start..self.middle]),
            self.has_value.then(|| &buffer[self.middle..self.end]),
        )
    }
}
