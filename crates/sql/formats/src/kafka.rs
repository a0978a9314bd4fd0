//! The KAFKA format: a single column encoded by Kafka's built-in serializers.

use bytes::Bytes;
use ottla_java::text::exact_text;
use ottla_sql_language::{Column, Row, SqlError, SqlResult, SqlType, Value};

use crate::error::RecordError;
use crate::format::Format;
use crate::layout::{Input, RowCodec, format_columns, type_mismatch};

pub(crate) struct Kafka {
    sql_type: SqlType,
    is_strict: bool,
}

impl Kafka {
    pub(crate) fn new(columns: &[Column], is_strict: bool) -> SqlResult<Kafka> {
        match columns {
            [column] if Format::Kafka.supports_key_type(&column.sql_type) => Ok(Kafka {
                sql_type: column.sql_type.clone(),
                is_strict,
            }),
            [column] => Err(SqlError::new(format!(
                "The 'KAFKA' format does not support type '{}'",
                column.sql_type.base_name()
            ))),
            _ => Err(SqlError::new(format!(
                "The 'KAFKA' format only supports a single field. Got: {}",
                format_columns(columns)
            ))),
        }
    }

    fn to_fixed_bytes<const N: usize>(&self, bytes: &[u8]) -> Result<[u8; N], RecordError> {
        let wrong = |_| {
            RecordError::bad_record(format!(
                "The KAFKA format of {} has {N} bytes, and not {}",
                self.sql_type,
                bytes.len()
            ))
        };
        bytes.try_into().map_err(wrong)
    }
}

impl RowCodec for Kafka {
    fn read(&self, input: Input<'_>) -> Result<Row, RecordError> {
        let bytes = input.bytes;
        Ok(vec![match self.sql_type {
            SqlType::Integer => Value::Integer(i32::from_be_bytes(self.to_fixed_bytes(bytes)?)),
            SqlType::BigInt => Value::BigInt(i64::from_be_bytes(self.to_fixed_bytes(bytes)?)),
            SqlType::Double => Value::Double(f64::from_be_bytes(self.to_fixed_bytes(bytes)?)),
            SqlType::String if self.is_strict && str::from_utf8(bytes).is_err() => {
                return Err(RecordError::bad_record("It is not UTF-8"));
            }
            _ if !input.uses(0) => Value::Null,
            SqlType::String => Value::String(exact_text(bytes).into()),
            _ => Value::Bytes(Bytes::copy_from_slice(bytes)),
        }])
    }

    fn write(&self, _: &str, row: &[Value], out: &mut Vec<u8>) -> Result<bool, RecordError> {
        match (&self.sql_type, &row[0]) {
            (_, Value::Null) => return Ok(false),
            (SqlType::Integer, Value::Integer(number)) => out.extend(number.to_be_bytes()),
            (SqlType::BigInt, Value::BigInt(number)) => out.extend(number.to_be_bytes()),
            // Canonicalize NaN like Java, so that equal keys have equal bytes.
            (SqlType::Double, Value::Double(number)) => {
                out.extend(if number.is_nan() { f64::NAN } else { *number }.to_be_bytes())
            }
            (SqlType::String, Value::String(text)) => out.extend_from_slice(text.as_bytes()),
            (SqlType::Bytes, Value::Bytes(bytes)) => out.extend_from_slice(bytes),
            _ => return Err(type_mismatch(&self.sql_type)),
        }
        Ok(true)
    }

    fn is_canonical(&self, bytes: &[u8]) -> bool {
        match self.sql_type {
            SqlType::Integer => bytes.len() == size_of::<i32>(),
            SqlType::BigInt => bytes.len() == size_of::<i64>(),
            SqlType::Double => bytes
                .try_into()
                .is_ok_and(|bytes| !f64::from_be_bytes(bytes).is_nan()),
            SqlType::String => bytes.is_ascii() || str::from_utf8(bytes).is_ok(),
            _ => true,
        }
    }
}
