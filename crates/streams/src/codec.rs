//! How a type chooses its bytes. Strings and numbers have those of Java's `Serdes`.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::error::BoxError;
use crate::format::{Format, Shape, Windowed};

/// A type with bytes of its own. For JSON, implement [`Json`] instead.
pub trait Codec: Sized {
    /// Appends the value's bytes.
    fn encode(&self, out: &mut Vec<u8>) -> Result<(), BoxError>;

    /// Reads a value from all its bytes. An error goes to the deserialization handler.
    fn decode(bytes: &[u8]) -> Result<Self, BoxError>;
}

/// Gives a type JSON as its format: `impl Json for Order {}`.
pub trait Json: Serialize + DeserializeOwned {}

/// A type that can be a key or a value in a topic or a store.
///
/// Every [`Codec`] is one. A type whose [`Format`] is made at run time needs only
/// `impl Data for Row {}`; the topology then checks that it has a format wherever it needs one.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no format, so it cannot be written to a topic or a store",
    note = "derive Serialize and Deserialize and write `impl Json for {Self} {{}}`, or implement Codec"
)]
pub trait Data: Clone + Send + Sync + 'static {
    /// The format that is used unless another is given.
    fn format() -> Option<Format<Self>> {
        None
    }

    /// Whether Java would see null here. Aggregations and joins drop such a value, and in a table
    /// it deletes the row.
    fn is_null(&self) -> bool {
        false
    }

    #[doc(hidden)]
    fn format_with(_: Shape) -> Option<Format<Self>> {
        Self::format()
    }
}

impl<T: Codec + Clone + Send + Sync + 'static> Data for T {
    fn format() -> Option<Format<T>> {
        Some(Format::new(|_, value: &T, out| value.encode(out), |_, bytes| T::decode(bytes)))
    }
}

/// Writes null, and reads anything.
impl Data for () {
    fn format() -> Option<Format<()>> {
        Some(Format::with_nulls(|_, (), _| Ok(false), |_, _| Ok(Some(()))))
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

    fn format_with(shape: Shape) -> Option<Format<Self>> {
        T::format_with(shape).map(Format::nullable)
    }
}

impl<K: Data> Data for Windowed<K> {
    fn format_with(shape: Shape) -> Option<Format<Self>> {
        K::format().filter(|_| shape != Shape::Plain).map(|format| format.shaped(shape))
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

/// Bytes that are not UTF-8 are an error. Java replaces them, which merges keys that differ.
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
            _ => Err("a bool is one byte, 0 or 1".into()),
        }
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
                let wrong = |_| format!("an {} has {} bytes, not {}", stringify!($number), size_of::<$number>(), bytes.len());
                Ok(<$number>::from_be_bytes(bytes.try_into().map_err(wrong)?))
            }
        }
    )*};
}

big_endian!(i16, i32, i64, f32, f64);
