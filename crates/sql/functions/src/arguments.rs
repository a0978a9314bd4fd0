//! Typed access to a function call's arguments.

use bytes::Bytes;
use ottla_sql_language::{Entries, Value};

use crate::decimal;
use crate::failure::{Failure, Outcome};

/// A call's argument values. An out-of-range index reads as NULL.
#[derive(Clone, Copy)]
pub(crate) struct Arguments<'a>(pub(crate) &'a [Value]);

impl<'a> Arguments<'a> {
    pub(crate) fn get(self, index: usize) -> &'a Value {
        static NULL: Value = Value::Null;
        self.0.get(index).unwrap_or(&NULL)
    }

    pub(crate) fn text(self, index: usize) -> Outcome<&'a str> {
        self.get(index).as_str().ok_or_else(Failure::wrong_type)
    }

    pub(crate) fn text_or(self, index: usize, absent: &'a str) -> &'a str {
        self.get(index).as_str().unwrap_or(absent)
    }

    /// Returns an integer, a date or time's underlying number, or a time unit in milliseconds.
    pub(crate) fn integer(self, index: usize) -> Outcome<i64> {
        match self.get(index) {
            Value::Integer(number) | Value::Date(number) | Value::Time(number) => {
                Ok((*number).into())
            }
            Value::BigInt(number) | Value::Timestamp(number) => Ok(*number),
            _ => Err(Failure::wrong_type()),
        }
    }

    pub(crate) fn integer_or(self, index: usize, absent: i64) -> i64 {
        self.get(index).as_i64().unwrap_or(absent)
    }

    pub(crate) fn double(self, index: usize) -> Outcome<f64> {
        double(self.get(index))
    }

    pub(crate) fn bytes(self, index: usize) -> Outcome<&'a Bytes> {
        if let Value::Bytes(bytes) = self.get(index) {
            Ok(bytes)
        } else {
            Err(Failure::wrong_type())
        }
    }

    /// Returns the elements of an array or the fields of a struct, and none for NULL.
    pub(crate) fn items(self, index: usize) -> &'a [Value] {
        items(self.get(index))
    }

    pub(crate) fn map(self, index: usize) -> Outcome<&'a Entries> {
        if let Value::Map(entries) = self.get(index) {
            Ok(entries)
        } else {
            Err(Failure::wrong_type())
        }
    }
}

pub(crate) fn items(value: &Value) -> &[Value] {
    if let Value::Array(items) | Value::Struct(items) = value {
        items
    } else {
        &[]
    }
}

pub(crate) fn double(value: &Value) -> Outcome<f64> {
    match value {
        Value::Integer(number) => Ok((*number).into()),
        Value::BigInt(number) => Ok(*number as f64),
        Value::Double(number) => Ok(*number),
        Value::Decimal(number) => Ok(decimal::double_value(number)),
        _ => Err(Failure::wrong_type()),
    }
}

pub(crate) fn int_from_usize(count: usize) -> Value {
    Value::Integer(i32::try_from(count).unwrap_or(i32::MAX))
}
