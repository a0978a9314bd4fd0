//! The value types of the Connect data model.
//!
//! Source: `Struct`, `ConnectSchema`.

use bigdecimal::BigDecimal;
use bytes::Bytes;

use crate::schema::SchemaRef;

/// A Connect value, with or without a schema. `Display` matches Java's `toString`.
#[derive(Clone, Debug, Default, PartialEq)]
pub enum Value {
    #[default]
    Null,
    Boolean(bool),
    Int8(i8),
    Int16(i16),
    Int32(i32),
    Int64(i64),
    Float32(f32),
    Float64(f64),
    String(String),
    Bytes(Bytes),
    Array(Vec<Value>),
    /// Ordered entries with unique keys. Schemaless objects are also represented as maps.
    Map(Vec<(Value, Value)>),
    Struct(Struct),
    Decimal(Box<BigDecimal>),
    /// Days since the epoch.
    Date(i32),
    /// Milliseconds since midnight.
    Time(i32),
    /// Milliseconds since the epoch.
    Timestamp(i64),
}

impl Value {
    pub fn is_null(&self) -> bool {
        matches!(self, Value::Null)
    }

    pub fn as_str(&self) -> Option<&str> {
        match self {
            Value::String(text) => Some(text),
            _ => None,
        }
    }

    /// Returns the value as an `i64` if it is any integer type.
    pub fn as_i64(&self) -> Option<i64> {
        match *self {
            Value::Int8(number) => Some(number.into()),
            Value::Int16(number) => Some(number.into()),
            Value::Int32(number) => Some(number.into()),
            Value::Int64(number) => Some(number),
            _ => None,
        }
    }

    /// Looks up a struct field or a string-keyed map entry. Field defaults are not applied.
    pub fn get(&self, name: &str) -> Option<&Value> {
        match self {
            Value::Struct(fields) => fields.get(name),
            Value::Map(entries) => entries
                .iter()
                .find(|(key, _)| key.as_str() == Some(name))
                .map(|(_, value)| value),
            _ => None,
        }
    }
}

macro_rules! from {
    ($($variant:ident($ty:ty)),*) => {$(
        impl From<$ty> for Value {
            fn from(value: $ty) -> Value {
                Value::$variant(value.into())
            }
        }
    )*};
}

from!(
    Boolean(bool),
    Int8(i8),
    Int16(i16),
    Int32(i32),
    Int64(i64),
    Float32(f32),
    Float64(f64)
);
from!(
    String(String),
    String(&str),
    Bytes(Bytes),
    Struct(Struct),
    Decimal(BigDecimal)
);

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Value {
        value.map_or(Value::Null, Into::into)
    }
}

/// A struct value: a schema and one value per field.
#[derive(Clone, Debug, PartialEq)]
pub struct Struct {
    schema: SchemaRef,
    values: Vec<Value>,
}

impl Struct {
    /// Creates a struct from values in field order. Missing trailing values are set to null.
    ///
    /// # Panics
    /// If there are more values than fields.
    pub fn new(schema: SchemaRef, mut values: Vec<Value>) -> Struct {
        assert!(
            values.len() <= schema.fields().len(),
            "a struct has more values than fields"
        );
        values.resize(schema.fields().len(), Value::Null);
        Struct { schema, values }
    }

    pub fn schema(&self) -> &SchemaRef {
        &self.schema
    }

    pub fn values(&self) -> &[Value] {
        &self.values
    }

    pub fn values_mut(&mut self) -> &mut [Value] {
        &mut self.values
    }

    pub fn into_values(self) -> Vec<Value> {
        self.values
    }

    /// Returns a field's value. A null is not replaced with the field's default.
    pub fn get(&self, field: &str) -> Option<&Value> {
        self.values.get(self.schema.index_of(field)?)
    }
}
