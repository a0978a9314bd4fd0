//! The types of ad-hoc expressions: those of streaming queries, plus three more.

use std::fmt;
use std::sync::Arc;

use ottla_sql_language::{Field, Name, Quoting, SqlType};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Type {
    /// The type of `NULL`, and of columns with no sampled value. Coerces to any type.
    Null,
    Boolean,
    Integer,
    BigInt,
    Double,
    /// An exact number. `scale` is only the minimum number of places printed; a value may have
    /// more. The `BigDecimal`'s own scale is ignored.
    Decimal {
        precision: u32,
        scale: u32,
    },
    String,
    /// An ISO 8601 string, which is printed verbatim but compared as a timestamp.
    TimeText(TimeForm),
    Bytes,
    Date,
    /// This and TIMESTAMP have microseconds, as [`ottla_sql_language::times`] describes.
    Time,
    Timestamp,
    /// Stored as a struct of two BIGINTs (months, microseconds), and printed as a string.
    Interval,
    Array(Arc<Type>),
    Map(Arc<Type>, Arc<Type>),
    Struct(Arc<[(Name, Type)]>),
}

/// The most that any of a column's time strings specifies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum TimeForm {
    /// Only a time of day, which is stored as microseconds since midnight.
    OfDay,
    Date,
    /// A date and a time of day, without a UTC offset.
    Local,
    Instant,
    /// Stored as a count since 1970, with this many digits of a second.
    Epoch {
        digits: u8,
        is_local: bool,
    },
}

impl TimeForm {
    /// Returns the form of a valid date or timestamp.
    pub(crate) fn of(text: &str) -> TimeForm {
        match text.split_once(':') {
            None => TimeForm::Date,
            Some((_, rest)) if rest.contains(['Z', 'z', 'U', 'u', '+', '-']) => TimeForm::Instant,
            Some(_) => TimeForm::Local,
        }
    }

    pub(crate) fn without_epoch(self) -> TimeForm {
        match self {
            TimeForm::Epoch { is_local: true, .. } => TimeForm::Local,
            TimeForm::Epoch { .. } => TimeForm::Instant,
            other => other,
        }
    }
}

impl Type {
    pub fn array(item: Type) -> Type {
        Type::Array(Arc::new(item))
    }

    pub fn is_integer(&self) -> bool {
        matches!(self, Type::Integer | Type::BigInt)
    }

    pub fn is_number(&self) -> bool {
        matches!(
            self,
            Type::Integer | Type::BigInt | Type::Double | Type::Decimal { .. }
        )
    }

    pub fn is_text(&self) -> bool {
        matches!(self, Type::String | Type::TimeText(_))
    }

    pub(crate) fn is_date(&self) -> bool {
        matches!(self, Type::Date | Type::TimeText(TimeForm::Date))
    }

    pub(crate) fn is_nested(&self) -> bool {
        matches!(self, Type::Array(_) | Type::Map(..) | Type::Struct(_))
    }

    pub(crate) fn is_time_text(&self) -> bool {
        matches!(self, Type::TimeText(_))
    }

    /// Returns whether this type or any nested type matches the predicate.
    pub fn contains(&self, test: &dyn Fn(&Type) -> bool) -> bool {
        test(self)
            || match self {
                Type::Array(item) => item.contains(test),
                Type::Map(key, value) => key.contains(test) || value.contains(test),
                Type::Struct(fields) => fields.iter().any(|(_, field)| field.contains(test)),
                _ => false,
            }
    }

    /// Returns the SQL type used for output.
    pub fn to_sql(&self) -> SqlType {
        match self {
            Type::Boolean => SqlType::Boolean,
            Type::Integer => SqlType::Integer,
            Type::BigInt => SqlType::BigInt,
            Type::Double => SqlType::Double,
            &Type::Decimal { precision, scale } => SqlType::Decimal { precision, scale },
            Type::Null | Type::String | Type::TimeText(_) | Type::Interval => SqlType::String,
            Type::Bytes => SqlType::Bytes,
            Type::Date => SqlType::Date,
            Type::Time => SqlType::Time,
            Type::Timestamp => SqlType::Timestamp,
            Type::Array(item) => SqlType::array(item.to_sql()),
            Type::Map(key, value) => SqlType::map(key.to_sql(), value.to_sql()),
            Type::Struct(fields) => SqlType::Struct(
                fields
                    .iter()
                    .map(|(name, field)| Field::new(name.clone(), field.to_sql()))
                    .collect(),
            ),
        }
    }
}

impl From<&SqlType> for Type {
    fn from(sql_type: &SqlType) -> Type {
        match sql_type {
            SqlType::Boolean => Type::Boolean,
            SqlType::Integer => Type::Integer,
            SqlType::BigInt => Type::BigInt,
            SqlType::Double => Type::Double,
            &SqlType::Decimal { precision, scale } => Type::Decimal { precision, scale },
            SqlType::String => Type::String,
            SqlType::Bytes => Type::Bytes,
            SqlType::Date => Type::Date,
            SqlType::Time => Type::Time,
            SqlType::Timestamp => Type::Timestamp,
            SqlType::Array(item) => Type::array(Type::from(&**item)),
            SqlType::Map(key, value) => {
                Type::Map(Arc::new(Type::from(&**key)), Arc::new(Type::from(&**value)))
            }
            SqlType::Struct(fields) => Type::Struct(
                fields
                    .iter()
                    .map(|field| (field.name.clone(), Type::from(&field.sql_type)))
                    .collect(),
            ),
        }
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Null => f.write_str("NULL"),
            Type::Interval => f.write_str("INTERVAL"),
            _ => f.write_str(&self.to_sql().to_sql(Quoting::IfNeeded)),
        }
    }
}
