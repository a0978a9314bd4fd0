//! The encoded key of an in-memory hash table.

use std::borrow::Borrow;
use std::hash::{Hash, Hasher};

use crate::encoding::append_key;
use crate::evaluation::Frame;
use crate::expression::ColumnId;

/// The approximate size of an entry without its data, including the table's free slots.
pub(super) const ENTRY_BYTES: usize = 64;
const INLINE_BYTES: usize = 22;

/// A short key is stored inline, which saves an allocation, and a cache miss per lookup.
#[derive(PartialEq, Eq)]
pub(super) enum Key {
    Inline(u8, [u8; INLINE_BYTES]),
    Boxed(Box<[u8]>),
}

/// Replaces `key` with the encoding of these columns.
pub(super) fn encode_columns(frame: &Frame, columns: &[ColumnId], key: &mut Vec<u8>) {
    key.clear();
    columns
        .iter()
        .for_each(|id| append_key(frame.get(*id), key));
}

impl Key {
    pub(super) fn new(bytes: &[u8]) -> Key {
        let mut inline = [0; INLINE_BYTES];
        let Some(start) = inline.get_mut(..bytes.len()) else {
            return Key::Boxed(bytes.into());
        };
        start.copy_from_slice(bytes);
        Key::Inline(bytes.len() as u8, inline)
    }
}

impl Borrow<[u8]> for Key {
    fn borrow(&self) -> &[u8] {
        match self {
            Key::Inline(length, bytes) => &bytes[..usize::from(*length)],
            Key::Boxed(bytes) => bytes,
        }
    }
}

impl Hash for Key {
    fn hash<H: Hasher>(&self, state: &mut H) {
        <[u8]>::hash(self.borrow(), state);
    }
}
