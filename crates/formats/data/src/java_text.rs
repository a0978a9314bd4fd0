//! Formats values like Java's `toString`, for `StringConverter` and the file sink.
//!
//! Differs: Java prints an array of bytes as its address. Here it is Base64.

use std::fmt::{self, Display};
use std::sync::LazyLock;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_java::time::SimpleDateFormat;
use ottla_java::time::calendar::DAY_MS;
use ottla_wire::common::java::number::{double, float};

use crate::value::Value;

/// Formats a value like Java, but includes non-zero milliseconds in times. Keys and names need
/// this, because Java's format makes all times within one second equal.
pub fn exact_text(value: &Value) -> String {
    JavaDisplay {
        value,
        has_milliseconds: true,
    }
    .to_string()
}

impl Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        JavaDisplay {
            value: self,
            has_milliseconds: false,
        }
        .fmt(f)
    }
}

struct JavaDisplay<'a> {
    value: &'a Value,
    has_milliseconds: bool,
}

impl Display for JavaDisplay<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let inner = |value| JavaDisplay { value, ..*self };
        match self.value {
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
            Value::Decimal(number) => f.write_str(&ottla_java::decimal::to_java_string(number)),
            Value::Date(days) => write_date(f, i64::from(*days) * DAY_MS, false),
            Value::Time(ms) => write_date(f, (*ms).into(), self.has_milliseconds),
            Value::Timestamp(ms) => write_date(f, *ms, self.has_milliseconds),
            Value::Array(items) => {
                f.write_str("[")?;
                for (index, item) in items.iter().enumerate() {
                    write!(f, "{}{}", if index == 0 { "" } else { ", " }, inner(item))?;
                }
                f.write_str("]")
            }
            Value::Map(entries) => {
                f.write_str("{")?;
                for (index, (key, value)) in entries.iter().enumerate() {
                    write!(
                        f,
                        "{}{}={}",
                        if index == 0 { "" } else { ", " },
                        inner(key),
                        inner(value)
                    )?;
                }
                f.write_str("}")
            }
            Value::Struct(fields) => {
                f.write_str("Struct{")?;
                let present = fields
                    .schema()
                    .fields()
                    .iter()
                    .zip(fields.values())
                    .filter(|(_, value)| !value.is_null());

                for (index, (field, value)) in present.enumerate() {
                    write!(
                        f,
                        "{}{}={}",
                        if index == 0 { "" } else { "," },
                        field.name,
                        inner(value)
                    )?;
                }

                f.write_str("}")
            }
        }
    }
}

fn write_date(f: &mut fmt::Formatter<'_>, ms: i64, has_milliseconds: bool) -> fmt::Result {
    static FORMAT: LazyLock<SimpleDateFormat> = LazyLock::new(|| {
        SimpleDateFormat::new("EEE MMM dd HH:mm:ss zzz y").expect("a valid pattern")
    });
    static EXACT: LazyLock<SimpleDateFormat> = LazyLock::new(|| {
        SimpleDateFormat::new("EEE MMM dd HH:mm:ss.SSS zzz y").expect("a valid pattern")
    });
    f.write_str(&if has_milliseconds && ms % 1000 != 0 {
        EXACT.format(ms)
    } else {
        FORMAT.format(ms)
    })
}
