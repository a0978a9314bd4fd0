//! The eight formats, their properties, and whether a single column is wrapped.

use std::collections::BTreeMap;
use std::fmt;

use ottla_schema::SchemaType;
use ottla_sql_language::{SqlError, SqlResult, SqlType};
use ottla_wire::common::java;

/// [`FormatSpec`](super::FormatSpec) property names, as used in ksqlDB's query plans.
pub mod property {
    pub const DELIMITER: &str = "delimiter";
    pub const FULL_SCHEMA_NAME: &str = "fullSchemaName";
    pub const SCHEMA_ID: &str = "schemaId";
    /// If `true`, Protobuf wrapper types are read as primitives. Statements set it for PROTOBUF.
    pub const UNWRAP_PRIMITIVES: &str = "unwrapPrimitives";
    /// How Protobuf represents nullable fields: `optional` or `wrapper`.
    pub const NULLABLE_REPRESENTATION: &str = "nullableRepresentation";
}

pub(crate) const AVRO_NAMESPACE: &str = "io.confluent.ksql.avro_schemas";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Format {
    Avro,
    Delimited,
    Json,
    JsonSr,
    Kafka,
    None,
    Protobuf,
    ProtobufNoSr,
}

/// Whether a single column is serialized inside a record or as a bare value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Wrapping {
    Wrap,
    Unwrap,
}

impl Wrapping {
    /// Returns the name of the matching ksqlDB serde feature.
    pub fn name(self) -> &'static str {
        match self {
            Wrapping::Wrap => "WRAP_SINGLES",
            Wrapping::Unwrap => "UNWRAP_SINGLES",
        }
    }

    /// Converts the `WRAP_SINGLE_VALUE` property.
    pub fn from_flag(wraps: bool) -> Wrapping {
        if wraps {
            Wrapping::Wrap
        } else {
            Wrapping::Unwrap
        }
    }
}

impl Format {
    pub const ALL: [Format; 8] = [
        Format::Avro,
        Format::Delimited,
        Format::Json,
        Format::JsonSr,
        Format::Kafka,
        Format::None,
        Format::Protobuf,
        Format::ProtobufNoSr,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Format::Avro => "AVRO",
            Format::Delimited => "DELIMITED",
            Format::Json => "JSON",
            Format::JsonSr => "JSON_SR",
            Format::Kafka => "KAFKA",
            Format::None => "NONE",
            Format::Protobuf => "PROTOBUF",
            Format::ProtobufNoSr => "PROTOBUF_NOSR",
        }
    }

    /// Parses a format name, ignoring case.
    pub fn from_name(name: &str) -> SqlResult<Format> {
        let found = Format::ALL
            .into_iter()
            .find(|format| format.name().eq_ignore_ascii_case(name));
        found.ok_or_else(|| SqlError::new(format!("Unknown format: {}", name.to_uppercase())))
    }

    /// Returns this format's Schema Registry schema type, if any.
    pub fn schema_type(self) -> Option<SchemaType> {
        match self {
            Format::Avro => Some(SchemaType::Avro),
            Format::JsonSr => Some(SchemaType::Json),
            Format::Protobuf => Some(SchemaType::Protobuf),
            _ => None,
        }
    }

    /// Returns whether records carry a schema id, so that columns can be inferred.
    pub fn uses_registry(self) -> bool {
        self.schema_type().is_some()
    }

    pub fn supports(self, wrapping: Wrapping) -> bool {
        match self {
            Format::Avro | Format::Json | Format::JsonSr | Format::ProtobufNoSr => true,
            Format::Delimited | Format::Kafka => wrapping == Wrapping::Unwrap,
            Format::Protobuf => wrapping == Wrapping::Wrap,
            Format::None => false,
        }
    }

    /// Returns whether a new key of this type can use this format. The fallback is JSON.
    pub fn supports_key_type(self, sql_type: &SqlType) -> bool {
        match self {
            Format::None => false,
            Format::Kafka => matches!(
                sql_type,
                SqlType::Integer
                    | SqlType::BigInt
                    | SqlType::Double
                    | SqlType::String
                    | SqlType::Bytes
            ),
            Format::Delimited => !matches!(
                sql_type,
                SqlType::Decimal { .. } | SqlType::Array(_) | SqlType::Map(..) | SqlType::Struct(_)
            ),
            _ => true,
        }
    }

    pub fn supports_several_columns(self) -> bool {
        !matches!(self, Format::Kafka | Format::None)
    }

    /// Returns the wrapping of a key. A single column is unwrapped if the format offers a choice.
    pub fn key_wrapping(self, columns: usize) -> Option<Wrapping> {
        (columns == 1 && self.supports(Wrapping::Wrap) && self.supports(Wrapping::Unwrap))
            .then_some(Wrapping::Unwrap)
    }

    /// `stated` is `WRAP_SINGLE_VALUE`; `configured` is `ksql.persistence.wrap.single.values`.
    pub fn value_wrapping(
        self,
        columns: usize,
        stated: Option<bool>,
        configured: Option<bool>,
    ) -> SqlResult<Option<Wrapping>> {
        match stated {
            Some(wraps) if !self.supports(Wrapping::from_flag(wraps)) => Err(SqlError::new(
                format!("Format '{self}' does not support 'WRAP_SINGLE_VALUE' set to '{wraps}'."),
            )),
            Some(_) if columns != 1 => Err(SqlError::new(
                "'WRAP_SINGLE_VALUE' is only valid for single-field value schemas",
            )),
            Some(wraps) => Ok(Some(Wrapping::from_flag(wraps))),
            None => Ok(configured
                .map(Wrapping::from_flag)
                .filter(|wrapping| columns == 1 && self.supports(*wrapping))),
        }
    }

    fn properties(self) -> &'static [&'static str] {
        use property::{
            DELIMITER, FULL_SCHEMA_NAME, NULLABLE_REPRESENTATION, SCHEMA_ID, UNWRAP_PRIMITIVES,
        };
        match self {
            Format::Avro | Format::JsonSr => &[FULL_SCHEMA_NAME, SCHEMA_ID],
            Format::Protobuf => &[
                FULL_SCHEMA_NAME,
                SCHEMA_ID,
                UNWRAP_PRIMITIVES,
                NULLABLE_REPRESENTATION,
            ],
            Format::ProtobufNoSr => &[UNWRAP_PRIMITIVES, NULLABLE_REPRESENTATION],
            Format::Delimited => &[DELIMITER],
            Format::Json | Format::Kafka | Format::None => &[],
        }
    }

    /// Returns whether a sink inherits this property from a source with the same format.
    pub fn inherits(self, property: &str) -> bool {
        match self {
            Format::Avro | Format::JsonSr => false,
            Format::Protobuf => property == property::FULL_SCHEMA_NAME,
            _ => self.properties().contains(&property),
        }
    }
}

impl fmt::Display for Format {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The serialization format and options for a topic's keys or values.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct FormatSpec {
    pub format: Format,
    /// Format options, keyed by the constants in [`property`].
    pub properties: BTreeMap<String, String>,
    /// `None` selects the format's default: wrapped, if supported.
    pub wrapping: Option<Wrapping>,
    /// For inferred columns: reject trailing bytes, truncation and overflow, unlike ksqlDB.
    pub is_strict: bool,
    /// For stores and internal topics, which must round-trip: DELIMITED then distinguishes an empty
    /// string from NULL.
    pub is_internal: bool,
    /// For standard SQL: times in ISO 8601 are not truncated to milliseconds.
    pub keeps_microseconds: bool,
}

impl FormatSpec {
    pub fn new(format: Format) -> FormatSpec {
        FormatSpec {
            format,
            properties: BTreeMap::new(),
            wrapping: None,
            is_strict: false,
            is_internal: false,
            keeps_microseconds: false,
        }
    }

    #[must_use]
    pub fn with(mut self, property: &str, value: impl Into<String>) -> FormatSpec {
        self.properties.insert(property.to_owned(), value.into());
        self
    }

    #[must_use]
    pub fn without(mut self, property: &str) -> FormatSpec {
        self.properties.remove(property);
        self
    }

    #[must_use]
    pub fn with_wrapping(self, wrapping: Option<Wrapping>) -> FormatSpec {
        FormatSpec { wrapping, ..self }
    }

    pub fn property(&self, name: &str) -> Option<&str> {
        self.properties.get(name).map(String::as_str)
    }

    pub fn schema_id(&self) -> Option<i32> {
        self.property(property::SCHEMA_ID)?.parse().ok()
    }

    pub fn is_unwrapped(&self) -> bool {
        self.wrapping == Some(Wrapping::Unwrap)
    }

    /// Rejects unsupported properties and invalid values.
    pub fn validate_properties(&self) -> SqlResult<()> {
        let unknown: Vec<&str> = self
            .properties
            .keys()
            .map(String::as_str)
            .filter(|key| !self.format.properties().contains(key))
            .collect();

        if !unknown.is_empty() {
            return Err(SqlError::new(format!(
                "{} does not support the following configs: [{}]",
                self.format,
                unknown.join(", ")
            )));
        }

        if let Some((key, _)) = self
            .properties
            .iter()
            .find(|(_, value)| java::trim(value).is_empty())
        {
            let all: Vec<String> = self
                .properties
                .iter()
                .map(|(key, value)| format!("{key}={value}"))
                .collect();
            return Err(SqlError::new(format!(
                "{key} cannot be empty. Format configuration: {{{}}}",
                all.join(", ")
            )));
        }

        match self.property(property::SCHEMA_ID) {
            Some(id) if self.schema_id().is_none() => Err(SqlError::new(format!(
                "The schema id '{id}' is not a number"
            ))),
            _ => Ok(()),
        }
    }
}

/// Returns the default Avro key schema name for a stream or table.
pub fn avro_key_schema_name(source: &str) -> String {
    let mut name = format!("{AVRO_NAMESPACE}.");
    for word in source.split('_') {
        let mut letters = word.chars();
        name.extend(letters.next().map(|first| first.to_ascii_uppercase()));
        name.extend(letters.map(|letter| letter.to_ascii_lowercase()));
    }
    name + "Key"
}

/// Reads the value of `KEY_DELIMITER` or `VALUE_DELIMITER`.
pub fn parse_delimiter(text: &str) -> SqlResult<char> {
    let problem = match (text, text.parse::<char>()) {
        _ if java::trim(text).is_empty() => {
            "Delimiter cannot be empty, if you meant to have a tab or space for delimiter, please \
             use the special values 'TAB' or 'SPACE'"
                .to_owned()
        }
        ("TAB", _) => return Ok('\t'),
        ("SPACE", _) => return Ok(' '),
        (_, Ok(delimiter)) if delimiter.len_utf16() == 1 => return Ok(delimiter),
        _ => format!(
            "Invalid delimiter value: '{text}'. Delimiter must be a single character or TAB,SPACE"
        ),
    };
    Err(SqlError::new(format!(
        "{problem}\nExample valid value: ';'"
    )))
}
