//! The types of columns and expressions.

use std::fmt;
use std::sync::Arc;

use crate::error::{SqlError, SqlResult};
use crate::name::{Name, Quoting};

/// The maximum DECIMAL precision. It bounds memory and time; ksqlDB has no limit.
pub const MAX_PRECISION: u32 = 10_000;

/// A type. Every value may be NULL; the NULL literal has no type, which callers write as `None`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum SqlType {
    Boolean,
    Integer,
    BigInt,
    Double,
    Decimal { precision: u32, scale: u32 },
    String,
    Bytes,
    Date,
    Time,
    Timestamp,
    Array(Arc<SqlType>),
    Map(Arc<SqlType>, Arc<SqlType>),
    Struct(Arc<[Field]>),
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Field {
    pub name: Name,
    pub sql_type: SqlType,
}

impl Field {
    pub fn new(name: impl Into<Name>, sql_type: SqlType) -> Self {
        Self {
            name: name.into(),
            sql_type,
        }
    }
}

impl SqlType {
    /// Creates a DECIMAL type, validating the precision and scale.
    pub fn decimal(precision: i64, scale: i64) -> SqlResult<Self> {
        let problem = if precision < 1 {
            format!("DECIMAL precision must be >= 1: DECIMAL({precision},{scale})")
        } else if scale < 0 {
            format!("DECIMAL scale must be >= 0: DECIMAL({precision},{scale})")
        } else if precision < scale {
            format!("DECIMAL precision must be >= scale: DECIMAL({precision},{scale})")
        } else if precision > i64::from(MAX_PRECISION) {
            format!("DECIMAL precision must be <= {MAX_PRECISION}: DECIMAL({precision},{scale})")
        } else {
            return Ok(Self::Decimal {
                precision: precision as u32,
                scale: scale as u32,
            });
        };
        Err(SqlError::new(problem))
    }

    pub fn array(item: SqlType) -> Self {
        Self::Array(Arc::new(item))
    }

    pub fn map(key: SqlType, value: SqlType) -> Self {
        Self::Map(Arc::new(key), Arc::new(value))
    }

    /// Creates a STRUCT type, rejecting duplicate field names.
    pub fn structure(fields: impl IntoIterator<Item = Field>) -> SqlResult<Self> {
        let fields: Arc<[Field]> = fields.into_iter().collect();
        let mut seen = std::collections::HashMap::new();
        for field in fields.iter() {
            if let Some(first) = seen.insert(&field.name, field) {
                return Err(SqlError::new(format!(
                    "Duplicate field names found in STRUCT: '{first}' and '{field}'"
                )));
            }
        }
        Ok(Self::Struct(fields))
    }

    /// Looks up a parameterless type by name, ignoring case.
    pub fn primitive(name: &str) -> Option<Self> {
        Some(match name.to_ascii_uppercase().as_str() {
            "BOOLEAN" => Self::Boolean,
            "INT" | "INTEGER" => Self::Integer,
            "BIGINT" => Self::BigInt,
            "DOUBLE" => Self::Double,
            "STRING" | "VARCHAR" => Self::String,
            "BYTES" => Self::Bytes,
            "DATE" => Self::Date,
            "TIME" => Self::Time,
            "TIMESTAMP" => Self::Timestamp,
            _ => return None,
        })
    }

    /// The name without parameters, such as `INTEGER` or `ARRAY`.
    pub fn base_name(&self) -> &'static str {
        match self {
            Self::Boolean => "BOOLEAN",
            Self::Integer => "INTEGER",
            Self::BigInt => "BIGINT",
            Self::Double => "DOUBLE",
            Self::Decimal { .. } => "DECIMAL",
            Self::String => "STRING",
            Self::Bytes => "BYTES",
            Self::Date => "DATE",
            Self::Time => "TIME",
            Self::Timestamp => "TIMESTAMP",
            Self::Array(_) => "ARRAY",
            Self::Map(..) => "MAP",
            Self::Struct(_) => "STRUCT",
        }
    }

    /// Whether this is INTEGER, BIGINT, DECIMAL or DOUBLE.
    pub fn is_number(&self) -> bool {
        matches!(
            self,
            Self::Integer | Self::BigInt | Self::Decimal { .. } | Self::Double
        )
    }

    /// Whether this is DATE, TIME or TIMESTAMP.
    pub fn is_time(&self) -> bool {
        matches!(self, Self::Date | Self::Time | Self::Timestamp)
    }

    /// The position and the type of a STRUCT's field.
    pub fn field(&self, name: &str) -> Option<(usize, &SqlType)> {
        let Self::Struct(fields) = self else {
            return None;
        };
        fields
            .iter()
            .position(|field| &*field.name == name)
            .map(|index| (index, &fields[index].sql_type))
    }

    /// Whether this type or any nested type matches the predicate.
    pub fn contains(&self, test: &dyn Fn(&SqlType) -> bool) -> bool {
        test(self)
            || match self {
                Self::Array(item) => item.contains(test),
                Self::Map(key, value) => key.contains(test) || value.contains(test),
                Self::Struct(fields) => fields.iter().any(|field| field.sql_type.contains(test)),
                _ => false,
            }
    }

    /// Returns the nesting depth, which is 1 for a scalar type.
    pub fn depth(&self) -> usize {
        1 + match self {
            Self::Array(item) => item.depth(),
            Self::Map(key, value) => key.depth().max(value.depth()),
            Self::Struct(fields) => fields
                .iter()
                .map(|field| field.sql_type.depth())
                .max()
                .unwrap_or(0),
            _ => 0,
        }
    }

    /// The type as SQL, with the names of fields quoted by `quoting`.
    pub fn to_sql(&self, quoting: Quoting) -> String {
        match self {
            Self::Decimal { precision, scale } => format!("DECIMAL({precision}, {scale})"),
            Self::Array(item) => format!("ARRAY<{}>", item.to_sql(quoting)),
            Self::Map(key, value) => {
                format!("MAP<{}, {}>", key.to_sql(quoting), value.to_sql(quoting))
            }
            Self::Struct(fields) if fields.is_empty() => "STRUCT< >".to_owned(),
            Self::Struct(fields) => {
                let fields: Vec<_> = fields
                    .iter()
                    .map(|field| {
                        format!(
                            "{} {}",
                            quoting.apply(&field.name),
                            field.sql_type.to_sql(quoting)
                        )
                    })
                    .collect();
                format!("STRUCT<{}>", fields.join(", "))
            }
            other => other.base_name().to_owned(),
        }
    }
}

/// Prints as ksqlDB's messages do: ``STRUCT<`A` DECIMAL(4, 2)>``.
impl fmt::Display for SqlType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.to_sql(Quoting::Always))
    }
}

impl fmt::Display for Field {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", Quoting::Always.apply(&self.name), self.sql_type)
    }
}
