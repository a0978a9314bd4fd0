//! Prints a value as Java's `toString` does, which `StringConverter` and the file sink show.
//!
//! Differs: Java prints an array of bytes as its address. Here it is Base64.

use std::fmt::{self, Display};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use jiff::Timestamp;
use ottla_wire::internal::java::number::{double, float};

use crate::value::Value;

const DAY_MS: i64 = 86_400_000;

impl Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Value::Null => f.write_str("null"),
            Value::Boolean(value) => value.fmt(f),
            Value::Int8(number) => number.fmt(f),
            Value::Int16(number) => number.fmt(f),
            Value::Int32(number) => number.fmt(f),
            Value::Int64(number) => number.fmt(f),
            Value::Float32(number) => f.write_str(&float(*number)),
            Value::Float64(number) => f.write_str(&double(*number)),
            Value::String(text) => f.write_str(text),
            Value::Bytes(bytes) => f.write_str(&STANDARD.encode(bytes)),
            Value::Decimal(number) => number.fmt(f),
            Value::Date(days) => date(f, i64::from(*days) * DAY_MS),
            Value::Time(ms) => date(f, (*ms).into()),
            Value::Timestamp(ms) => date(f, *ms),
            Value::Array(items) => {
                f.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{item}", if index == 0 { "" } else { ", " })?;
                }
                f.write_str("]")
            }
            Value::Map(entries) => {
                f.write_str("{")?;
                for (index, (key, value)) in entries.iter().enumerate() {
                    write!(f, "{}{key}={value}", if index == 0 { "" } else { ", " })?;
                }
                f.write_str("}")
            }
            Value::Struct(fields) => {
                f.write_str("Struct{")?;
                let present = fields.schema().fields().iter().zip(fields.values()).filter(|(_, value)| !value.is_null());
                for (index, (field, value)) in present.enumerate() {
                    write!(f, "{}{}={value}", if index == 0 { "" } else { "," }, field.name)?;
                }
                f.write_str("}")
            }
        }
    }
}

fn date(f: &mut fmt::Formatter<'_>, ms: i64) -> fmt::Result {
    match Timestamp::from_millisecond(ms) {
        Ok(moment) => moment.strftime("%a %b %d %H:%M:%S UTC %Y").fmt(f),
        Err(_) => ms.fmt(f),
    }
}
