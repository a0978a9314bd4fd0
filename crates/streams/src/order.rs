//! How the bytes of keys sort, and where a range of keys is in a store.
//!
//! Stores keep Java's bytes, in which negative numbers come after all others, and negative floats
//! run backwards. So a range of numbers may be two spans of a store.

use std::any::TypeId;
use std::ops::Bound::{self, Excluded, Included, Unbounded};

use crate::buffer::Span;
use crate::layout::{INDEX, prefixed, rows_of};

const SIGN: u8 = 0x80;

/// What the bytes of a format are. A number has its width in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Bytes,
    Unsigned(usize),
    Signed(usize),
    Float(usize),
}

/// A part of a range of keys.
#[derive(Clone)]
pub(crate) struct Stretch {
    pub span: Span,
    /// The keys ascend when the span is read from its end.
    pub reverse: bool,
}

type KeyBound = Bound<Vec<u8>>;

impl Order {
    /// The order of the bytes that a type's `Codec` writes.
    pub(crate) fn of<T: 'static>() -> Order {
        let numbers = [
            (TypeId::of::<i8>(), Order::Signed(1)),
            (TypeId::of::<i16>(), Order::Signed(2)),
            (TypeId::of::<i32>(), Order::Signed(4)),
            (TypeId::of::<i64>(), Order::Signed(8)),
            (TypeId::of::<i128>(), Order::Signed(16)),
            (TypeId::of::<isize>(), Order::Signed(8)),
            (TypeId::of::<u16>(), Order::Unsigned(2)),
            (TypeId::of::<u32>(), Order::Unsigned(4)),
            (TypeId::of::<u64>(), Order::Unsigned(8)),
            (TypeId::of::<u128>(), Order::Unsigned(16)),
            (TypeId::of::<usize>(), Order::Unsigned(8)),
            (TypeId::of::<f32>(), Order::Float(4)),
            (TypeId::of::<f64>(), Order::Float(8)),
        ];
        numbers.into_iter().find(|(number, _)| *number == TypeId::of::<T>()).map_or(Order::Bytes, |(_, order)| order)
    }

    pub(crate) fn width(self) -> Option<usize> {
        match self {
            Order::Bytes => None,
            Order::Unsigned(width) | Order::Signed(width) | Order::Float(width) => Some(width),
        }
    }

    /// Changes the bytes of a number so that they sort as it does.
    pub(crate) fn make_sortable(self, bytes: &mut [u8]) {
        self.flip(bytes, SIGN);
    }

    /// Undoes `make_sortable`.
    pub(crate) fn restore(self, bytes: &mut [u8]) {
        self.flip(bytes, 0);
    }

    /// `negative` is the first bit that a negative number has before the change.
    fn flip(self, bytes: &mut [u8], negative: u8) {
        match self {
            Order::Float(_) if bytes[0] & SIGN == negative => bytes.iter_mut().for_each(|byte| *byte = !*byte),
            Order::Float(_) | Order::Signed(_) => bytes[0] ^= SIGN,
            Order::Bytes | Order::Unsigned(_) => {}
        }
    }

    /// The parts of a store that hold the keys between two bounds, with the smallest keys first. A
    /// range without any bound is the whole store, in the order of its bytes.
    pub(crate) fn stretches(self, from: KeyBound, to: KeyBound, versioned: bool) -> Vec<Stretch> {
        let stretch = |(from, to, reverse)| Stretch { span: span(from, to, versioned), reverse };
        self.split_at_zero(from, to).into_iter().map(stretch).filter(|stretch| !stretch.span.is_empty()).collect()
    }

    fn split_at_zero(self, from: KeyBound, to: KeyBound) -> Vec<(KeyBound, KeyBound, bool)> {
        let (Order::Signed(width) | Order::Float(width)) = self else { return vec![(from, to, false)] };
        // A bound of `None` has no bytes.
        let has_null = [&from, &to].into_iter().any(|bound| matches!(bound, Included(key) | Excluded(key) if key.len() != width));
        if has_null || (from == Unbounded && to == Unbounded) {
            return vec![(from, to, false)];
        }
        let is_negative = |bound: &KeyBound| matches!(bound, Included(key) | Excluded(key) if key[0] >= SIGN);
        let or = |bound: KeyBound, limit: KeyBound| if bound == Unbounded { limit } else { bound };
        let (starts_negative, ends_negative) = (from == Unbounded || is_negative(&from), is_negative(&to));
        let mut parts = Vec::new();
        if starts_negative {
            let (smallest, largest) = (from.clone(), if ends_negative { to.clone() } else { Unbounded });
            let reverse = matches!(self, Order::Float(_));
            let (first, last) = if reverse { (largest, smallest) } else { (smallest, largest) };
            parts.push((or(first, Included(vec![SIGN])), last, reverse));
        }
        if !ends_negative {
            parts.push((if starts_negative { Unbounded } else { from }, or(to, Excluded(vec![SIGN])), false));
        }
        parts
    }
}

fn span(from: KeyBound, to: KeyBound, versioned: bool) -> Span {
    let rows = |key: Vec<u8>| if versioned { prefixed(rows_of(&key)) } else { Span { to: Some([&key[..], &[0]].concat()), from: key } };
    let from = match from {
        Included(key) => rows(key).from,
        Excluded(key) => rows(key).to.unwrap_or_default(),
        Unbounded => Vec::new(),
    };
    let to = match to {
        Included(key) => rows(key).to,
        Excluded(key) => Some(rows(key).from),
        Unbounded => versioned.then(|| vec![INDEX]),
    };
    Span { from, to }
}

/// Turns a bound of keys into one of their bytes.
pub(crate) fn encoded<K, E>(bound: Bound<&K>, encode: impl FnOnce(&K) -> Result<Vec<u8>, E>) -> Result<KeyBound, E> {
    Ok(match bound {
        Included(key) => Included(encode(key)?),
        Excluded(key) => Excluded(encode(key)?),
        Unbounded => Unbounded,
    })
}
