//! Values and rows.

use std::hash::{Hash, Hasher};
use std::sync::Arc;

use bigdecimal::BigDecimal;
use bytes::Bytes;
use indexmap::IndexMap;

/// The values of a row's columns, in the order of its schema.
pub type Row = Vec<Value>;

/// The entries of a MAP, in insertion order. Equality ignores the order.
pub type Entries = IndexMap<Value, Value>;

/// A SQL value. Cloning is shallow: strings and collections are shared.
///
/// `==` is Java's `equals`, which keys need, and not SQL's comparison: NULL equals NULL, NaN equals
/// NaN, 0.0 differs from -0.0, the decimal 1.0 from 1.00, and an INTEGER from every BIGINT.
#[derive(Clone, Debug, Default)]
pub enum Value {
    #[default]
    Null,
    Boolean(bool),
    Integer(i32),
    BigInt(i64),
    Double(f64),
    Decimal(Arc<BigDecimal>),
    String(Arc<str>),
    Bytes(Bytes),
    /// Days since 1970-01-01.
    Date(i32),
    /// Milliseconds since midnight.
    Time(i32),
    /// Milliseconds since 1970-01-01T00:00Z.
    Timestamp(i64),
    Array(Arc<[Value]>),
    Map(Arc<Entries>),
    /// The field values in declaration order. Field names are stored in the type.
    Struct(Arc<[Value]>),
}

impl Value {
    pub fn array(items: impl IntoIterator<Item = Value>) -> Self {
        Self::Array(items.into_iter().collect())
    }

    pub fn map(entries: impl IntoIterator<Item = (Value, Value)>) -> Self {
        Self::Map(Arc::new(entries.into_iter().collect()))
    }

    pub fn structure(fields: impl IntoIterator<Item = Value>) -> Self {
        Self::Struct(fields.into_iter().collect())
    }

    pub fn is_null(&self) -> bool {
        matches!(self, Self::Null)
    }

    pub fn as_bool(&self) -> Option<bool> {
        if let Self::Boolean(value) = self {
            Some(*value)
        } else {
            None
        }
    }

    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Self::Integer(value) => Some(i64::from(*value)),
            Self::BigInt(value) => Some(*value),
            _ => None,
        }
    }

    pub fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self {
            Some(text)
        } else {
            None
        }
    }
}

fn canonical_bits(value: f64) -> u64 {
    if value.is_nan() {
        f64::NAN.to_bits()
    } else {
        value.to_bits()
    }
}

impl PartialEq for Value {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Null, Self::Null) => true,
            (Self::Boolean(a), Self::Boolean(b)) => a == b,
            (Self::Integer(a), Self::Integer(b))
            | (Self::Date(a), Self::Date(b))
            | (Self::Time(a), Self::Time(b)) => a == b,
            (Self::BigInt(a), Self::BigInt(b)) | (Self::Timestamp(a), Self::Timestamp(b)) => a == b,
            (Self::Double(a), Self::Double(b)) => canonical_bits(*a) == canonical_bits(*b),
            (Self::Decimal(a), Self::Decimal(b)) => {
                a.as_bigint_and_scale() == b.as_bigint_and_scale()
            }
            (Self::String(a), Self::String(b)) => a == b,
            (Self::Bytes(a), Self::Bytes(b)) => a == b,
            (Self::Array(a), Self::Array(b)) | (Self::Struct(a), Self::Struct(b)) => a == b,
            (Self::Map(a), Self::Map(b)) => a == b,
            _ => false,
        }
    }
}

impl Eq for Value {}

impl Hash for Value {
    fn hash<H: Hasher>(&self, state: &mut H) {
        std::mem::discriminant(self).hash(state);
        match self {
            Self::Null => {}
            Self::Boolean(value) => value.hash(state),
            Self::Integer(value) | Self::Date(value) | Self::Time(value) => value.hash(state),
            Self::BigInt(value) | Self::Timestamp(value) => value.hash(state),
            Self::Double(value) => canonical_bits(*value).hash(state),
            Self::Decimal(value) => value.as_bigint_and_scale().hash(state),
            Self::String(value) => value.hash(state),
            Self::Bytes(value) => value.hash(state),
            Self::Array(values) | Self::Struct(values) => values.hash(state),
            Self::Map(entries) => {
                // Sum the entry hashes, so that the hash is independent of entry order.
                let hash_of = |entry| {
                    let mut hasher = std::hash::DefaultHasher::new();
                    Hash::hash(&entry, &mut hasher);
                    hasher.finish()
                };
                entries
                    .iter()
                    .map(hash_of)
                    .fold(0, u64::wrapping_add)
                    .hash(state);
            }
        }
    }
}

macro_rules! value_from {
    ($($source:ty => $variant:ident),*) => {$(
        impl From<$source> for Value {
            fn from(value: $source) -> Self {
                Self::$variant(value.into())
            }
        }
    )*};
}

value_from!(bool => Boolean, i32 => Integer, i64 => BigInt, f64 => Double);
value_from!(BigDecimal => Decimal, Bytes => Bytes);
value_from!(&str => String, String => String, Arc<str> => String);

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, Into::into)
    }
}
