//! The sort order of serialized keys.
//!
//! Stores use Java's encoding: negative numbers sort last, and negative floats in reverse.

use std::any::TypeId;

pub(crate) const SIGN: u8 = 0x80;

/// How a format's bytes sort. Numeric variants hold the width in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Order {
    Bytes,
    Unsigned(usize),
    Signed(usize),
    Float(usize),
}

impl Order {
    pub(crate) fn for_type<T: 'static>() -> Order {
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
        numbers
            .into_iter()
            .find(|(number, _)| *number == TypeId::of::<T>())
            .map_or(Order::Bytes, |(_, order)| order)
    }

    pub(crate) fn width(self) -> Option<usize> {
        match self {
            Order::Bytes => None,
            Order::Unsigned(width) | Order::Signed(width) | Order::Float(width) => Some(width),
        }
    }

    /// Transforms a serialized number so that byte order matches numeric order.
    pub(crate) fn make_sortable(self, bytes: &mut [u8]) {
        self.flip(bytes, SIGN);
    }

    /// Undoes `make_sortable`.
    pub(crate) fn restore(self, bytes: &mut [u8]) {
        self.flip(bytes, 0);
    }

    /// `negative` is the sign bit of a negative number before the flip.
    fn flip(self, bytes: &mut [u8], negative: u8) {
        match self {
            Order::Float(_) if bytes[0] & SIGN == negative => {
                bytes.iter_mut().for_each(|byte| *byte = !*byte)
            }
            Order::Float(_) | Order::Signed(_) => bytes[0] ^= SIGN,
            Order::Bytes | Order::Unsigned(_) => {}
        }
    }
}
