//! Default serialization of types. Strings and numbers match Java's `Serdes`.

use std::ops::{Deref, DerefMut};

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::BoxError;
use crate::format::{Format, KeyWindowing, Windowed};
use crate::order::Order;

/// A type that defines its own serialization. For JSON, implement [`Json`] instead.
pub trait Codec: Sized {
    /// Appends the value's bytes.
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError>;

    /// Deserializes a value. Errors go to the deserialization handler.
    fn decode(bytes: &[u8]) -> Result<Self, BoxError>;
}

/// A marker trait that serializes a type as JSON: `impl Json for Order {}`.
pub trait Json: Serialize + DeserializeOwned {}

/// Serializes a type from another crate, which cannot implement [`Json`], as JSON.
/// `AsJson<Vec<String>>` reads and writes `["a","b"]`.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, serde::Deserialize,
)]
#[serde(transparent)]
pub struct AsJson<T>(T);

impl<T> AsJson<T> {
    /// Wraps a value.
    pub const fn new(value: T) -> AsJson<T> {
        AsJson(value)
    }

    /// Unwraps the value.
    pub fn into_inner(self) -> T {
        self.0
    }
}

impl<T> From<T> for AsJson<T> {
    fn from(value: T) -> AsJson<T> {
        AsJson(value)
    }
}

impl<T> Deref for AsJson<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.0
    }
}

impl<T> DerefMut for AsJson<T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.0
    }
}

impl<T: Serialize + DeserializeOwned> Json for AsJson<T> {}

/// A type that can be a key or a value in a topic or a store.
///
/// Implemented for every [`Codec`], and for options, tuples, lists, sets and maps of them. A type
/// whose [`Format`] is built at run time needs only `impl Data for Row {}`; the topology then
/// verifies that a format is supplied wherever required.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no format, so it cannot be written to a topic or a store",
    note = "for a type of your own, also in a tuple or a collection, derive Clone, Serialize and \
            Deserialize, and implement Json",
    note = "for a type of another crate, use `AsJson<{Self}>`; for a `&str`, use `String`"
)]
pub trait Data: Clone + Send + Sync + 'static {
    /// Returns the type's default format, if any.
    fn format() -> Option<Format<Self>> {
        None
    }

    /// Whether the value is null. Aggregations and joins drop nulls; tables treat them as deletes.
    fn is_null(&self) -> bool {
        false
    }

    /// Like [`Self::format`], for a windowed key whose layout the runtime chooses.
    fn format_with(_: KeyWindowing) -> Option<Format<Self>> {
        Self::format()
    }
}

#[diagnostic::do_not_recommend]
impl<T: Codec + Clone + Send + Sync + 'static> Data for T {
    fn format() -> Option<Format<T>> {
        let mut format = Format::new(
            |_, value: &T, out| value.encode(out),
            |_, bytes| T::decode(bytes),
        );
        format.order = Order::for_type::<T>();
        Some(format)
    }
}

/// Serializes as null, and ignores the bytes when deserializing.
impl Data for () {
    fn format() -> Option<Format<()>> {
        Some(Format::with_nulls(
            |_, (), _| Ok(false),
            |_, _| Ok(Some(())),
        ))
    }

    fn is_null(&self) -> bool {
        true
    }
}

impl<T: Data> Data for Option<T> {
    fn format() -> Option<Format<Self>> {
        T::format().map(Format::nullable)
    }

    fn is_null(&self) -> bool {
        self.as_ref().is_none_or(T::is_null)
    }

    fn format_with(shape: KeyWindowing) -> Option<Format<Self>> {
        T::format_with(shape).map(Format::nullable)
    }
}

impl<K: Data> Data for Windowed<K> {
    fn format_with(shape: KeyWindowing) -> Option<Format<Self>> {
        K::format()
            .filter(|_| shape != KeyWindowing::Plain)
            .map(|format| format.shaped(shape))
    }
}

impl<T: Json> Codec for T {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError> {
        Ok(serde_json::to_writer(out, self)?)
    }

    fn decode(bytes: &[u8]) -> Result<T, BoxError> {
        Ok(serde_json::from_slice(bytes)?)
    }
}

impl Json for serde_json::Value {}

/// Invalid UTF-8 is an error. Java substitutes U+FFFD, which can merge distinct keys.
impl Codec for String {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError> {
        out.extend_from_slice(self.as_bytes());
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<String, BoxError> {
        Ok(str::from_utf8(bytes)?.to_owned())
    }
}

impl Codec for Vec<u8> {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError> {
        out.extend_from_slice(self);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Vec<u8>, BoxError> {
        Ok(bytes.to_vec())
    }
}

impl Codec for Bytes {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError> {
        out.extend_from_slice(self);
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<Bytes, BoxError> {
        Ok(Bytes::copy_from_slice(bytes))
    }
}

impl Codec for bool {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError> {
        out.push(u8::from(*self));
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<bool, BoxError> {
        match bytes {
            [byte @ (0 | 1)] => Ok(*byte == 1),
            _ => Err("an encoded bool must be one byte, 0 or 1".into()),
        }
    }
}

/// Serialized like a one-character `String`.
impl Codec for char {
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError> {
        out.extend_from_slice(self.encode_utf8(&mut [0; 4]).as_bytes());
        Ok(())
    }

    fn decode(bytes: &[u8]) -> Result<char, BoxError> {
        Ok(str::from_utf8(bytes)?.parse()?)
    }
}

macro_rules! big_endian {
    ($($number:ty),*) => {$(
        impl Codec for $number {
            fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError> {
                out.extend_from_slice(&self.to_be_bytes());
                Ok(())
            }

            fn decode(bytes: &[u8]) -> Result<$number, BoxError> {
                let wrong = |_| {
                    let (name, size) = (stringify!($number), size_of::<$number>());
                    format!("an {name} has {size} bytes, not {}", bytes.len())
                };
                Ok(<$number>::from_be_bytes(bytes.try_into().map_err(wrong)?))
            }
        }
    )*};
}

big_endian!(i8, i16, i32, i64, i128, u16, u32, u64, u128, f32, f64);

macro_rules! widened {
    ($($number:ty => $wide:ty),*) => {$(
        /// Serialized as 8 bytes on every platform.
        impl Codec for $number {
            fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError> {
                <$wide>::try_from(*self)?.encode(out)
            }

            fn decode(bytes: &[u8]) -> Result<$number, BoxError> {
                Ok(<$wide>::decode(bytes)?.try_into()?)
            }
        }
    )*};
}

widened!(isize => i64, usize => u64);
