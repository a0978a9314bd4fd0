//! Reads the properties of a WITH clause.

use ottla_sql_formats::{
    Format, FormatSpec, Part, avro_key_schema_name, parse_delimiter, property,
};
use ottla_sql_functions::TimestampFormat;
use ottla_sql_language::ast::{Properties, Property};
use ottla_sql_language::{Name, Span, SqlError, SqlResult, Value, literal_text, parse_expression};

use crate::analysis::scope::column_name;
use crate::properties::parse_bool;
use crate::source::{TimestampColumn, WindowInfo, WindowType};
use crate::wording::{join_commas, reject_at};

const COMMON_PROPERTIES: [&str; 20] = [
    "KAFKA_TOPIC",
    "PARTITIONS",
    "REPLICAS",
    "RETENTION_MS",
    "CLEANUP_POLICY",
    "TIMESTAMP",
    "TIMESTAMP_FORMAT",
    "FORMAT",
    "KEY_FORMAT",
    "VALUE_FORMAT",
    "WRAP_SINGLE_VALUE",
    "KEY_DELIMITER",
    "VALUE_DELIMITER",
    "KEY_SCHEMA_ID",
    "VALUE_SCHEMA_ID",
    "KEY_SCHEMA_FULL_NAME",
    "VALUE_SCHEMA_FULL_NAME",
    "VALUE_AVRO_SCHEMA_FULL_NAME",
    "KEY_PROTOBUF_NULLABLE_REPRESENTATION",
    "VALUE_PROTOBUF_NULLABLE_REPRESENTATION",
];

const DECLARATION_ONLY_PROPERTIES: [&str; 4] = [
    "WINDOW_TYPE",
    "WINDOW_SIZE",
    "SOURCE_CONNECTOR",
    "SOURCED_BY_CONNECTOR",
];

#[derive(Clone, Copy)]
pub(crate) struct WithClause<'a>(&'a Properties);

pub(crate) fn prefixed_property(part: Part, rest: &str) -> String {
    format!("{}_{rest}", if part == Part::Key { "KEY" } else { "VALUE" })
}

impl<'a> WithClause<'a> {
    /// Parses a CREATE statement's WITH clause. `is_declared` is false for AS SELECT.
    pub(crate) fn from_create(
        properties: &'a Properties,
        is_declared: bool,
    ) -> SqlResult<WithClause<'a>> {
        let with = WithClause::with_allowlist(properties, |name| {
            COMMON_PROPERTIES.contains(&name)
                || (is_declared && DECLARATION_ONLY_PROPERTIES.contains(&name))
        })?;
        if let Some(other) = ["KEY_FORMAT", "VALUE_FORMAT"]
            .into_iter()
            .find(|other| with.has(other) && with.has("FORMAT"))
        {
            let advice = "Either use just 'FORMAT', or use 'KEY_FORMAT' and 'VALUE_FORMAT'.";
            let message = format!(
                "Cannot supply both '{other}' and 'FORMAT' properties, as 'FORMAT' sets both key \
                 and value formats. {advice}"
            );
            return reject_at(with.place(other), message);
        }

        if with.has("VALUE_AVRO_SCHEMA_FULL_NAME") && with.has("VALUE_SCHEMA_FULL_NAME") {
            return reject_at(
                with.place("VALUE_AVRO_SCHEMA_FULL_NAME"),
                "Cannot supply both 'VALUE_AVRO_SCHEMA_FULL_NAME' and 'VALUE_SCHEMA_FULL_NAME' \
                 properties. Please only set 'VALUE_SCHEMA_FULL_NAME'.",
            );
        }

        Ok(with)
    }

    pub(crate) fn with_allowlist(
        properties: &'a Properties,
        is_known: impl Fn(&str) -> bool,
    ) -> SqlResult<WithClause<'a>> {
        let unknown: Vec<_> = properties
            .0
            .iter()
            .filter(|property| !is_known(&property.name))
            .collect();
        match unknown.first() {
            Some(first) => reject_at(
                first.at.0,
                format!(
                    "Invalid config variable(s) in the WITH clause: {}",
                    join_commas(unknown.iter().map(|each| &each.name))
                ),
            ),
            None => Ok(WithClause(properties)),
        }
    }

    fn get(self, name: &str) -> Option<&'a Property> {
        self.0
            .get(name)
            .filter(|property| !property.value.is_null())
    }

    pub(crate) fn has(self, name: &str) -> bool {
        self.get(name).is_some()
    }

    /// Whether the statement is DESCRIBE output, with inferred properties spelled out.
    pub(crate) fn is_describe_output(self) -> bool {
        self.has("CLEANUP_POLICY")
    }

    pub(crate) fn place(self, name: &str) -> Span {
        self.get(name)
            .map(|property| property.at.0)
            .unwrap_or_default()
    }

    fn invalid(self, name: &str, reason: impl std::fmt::Display) -> SqlError {
        let value = self.get(name).map(|property| {
            property
                .value
                .as_str()
                .map_or_else(|| literal_text(&property.value), str::to_owned)
        });
        SqlError::new(format!(
            "Failed to prepare statement: Invalid value {} for property {name}: {reason}",
            value.unwrap_or_default()
        ))
        .at(self.place(name))
    }

    fn unreadable(self, name: &str, reason: impl std::fmt::Display) -> SqlError {
        SqlError::new(format!(
            "Failed to prepare statement: Configuration {name} is invalid: {reason}"
        ))
        .at(self.place(name))
    }

    pub(crate) fn text(self, name: &str) -> SqlResult<Option<&'a str>> {
        let text = |property: &'a Property| {
            property
                .value
                .as_str()
                .map(str::trim)
                .ok_or_else(|| self.invalid(name, "Expected value to be a string"))
        };
        self.get(name).map(text).transpose()
    }

    /// Parses an optionally quoted integer property, with minimum value `least`.
    pub(crate) fn number<T: TryFrom<i64>>(self, name: &str, least: i64) -> SqlResult<Option<T>> {
        let Some(Property { value, .. }) = self.get(name) else {
            return Ok(None);
        };
        match value
            .as_i64()
            .or_else(|| value.as_str()?.trim().parse().ok())
        {
            Some(number) if number < least => {
                Err(self.invalid(name, format!("Value must be at least {least}")))
            }
            Some(number) => T::try_from(number)
                .map(Some)
                .map_err(|_| self.invalid(name, "The number is too large")),
            None => Err(self.invalid(name, "Not a whole number")),
        }
    }

    pub(crate) fn wraps(self) -> SqlResult<Option<bool>> {
        const NAME: &str = "WRAP_SINGLE_VALUE";
        let read = |value: &Value| value.as_bool().or_else(|| parse_bool(value.as_str()?));
        self.get(NAME)
            .map(|property| {
                read(&property.value)
                    .ok_or_else(|| self.invalid(NAME, "Expected value to be either true or false"))
            })
            .transpose()
    }

    pub(crate) fn topic(self) -> SqlResult<Option<&'a str>> {
        match self.text("KAFKA_TOPIC")? {
            Some("") => Err(self.invalid("KAFKA_TOPIC", "String must be non-empty")),
            topic => Ok(topic),
        }
    }

    pub(crate) fn format_property(self, part: Part) -> String {
        if self.has("FORMAT") {
            "FORMAT".to_owned()
        } else {
            prefixed_property(part, "FORMAT")
        }
    }

    pub(crate) fn format(self, part: Part) -> SqlResult<Option<Format>> {
        let name = self.format_property(part);
        self.text(&name)?
            .map(|format| Format::from_name(format).map_err(|error| error.at(self.place(&name))))
            .transpose()
    }

    pub(crate) fn schema_name(self, part: Part) -> SqlResult<Option<&'a str>> {
        let old = if part == Part::Value {
            self.text("VALUE_AVRO_SCHEMA_FULL_NAME")?
        } else {
            None
        };
        Ok(old.or(self.text(&prefixed_property(part, "SCHEMA_FULL_NAME"))?))
    }

    /// Applies the clause's key or value format options for source `name` to `spec`.
    pub(crate) fn spec(
        self,
        part: Part,
        mut spec: FormatSpec,
        name: &str,
    ) -> SqlResult<FormatSpec> {
        let format = spec.format;
        let default_name =
            (part == Part::Key && format == Format::Avro).then(|| avro_key_schema_name(name));
        if let Some(full_name) = self.schema_name(part)?.map(str::to_owned).or(default_name) {
            spec = spec.with(property::FULL_SCHEMA_NAME, full_name);
        }

        let delimiter_name = prefixed_property(part, "DELIMITER");
        if let Some(delimiter) = self.text(&delimiter_name)? {
            parse_delimiter(delimiter).map_err(|error| self.unreadable(&delimiter_name, error))?;
            spec = spec.with(property::DELIMITER, delimiter);
        }

        if format == Format::Protobuf {
            spec = spec.with(property::UNWRAP_PRIMITIVES, "true");
        }

        let nullable_name = prefixed_property(part, "PROTOBUF_NULLABLE_REPRESENTATION");
        if let Some(representation) = self.text(&nullable_name)?.map(str::to_ascii_lowercase) {
            if !matches!(&*representation, "optional" | "wrapper") {
                return Err(self.invalid(
                    &nullable_name,
                    "String must be one of: OPTIONAL, WRAPPER, null",
                ));
            }
            if !matches!(format, Format::Protobuf | Format::ProtobufNoSr) {
                return reject_at(
                    self.place(&nullable_name),
                    format!("Property {nullable_name} can only be enabled with protobuf format"),
                );
            }
            spec = spec.with(property::NULLABLE_REPRESENTATION, representation);
        }

        let id_name = prefixed_property(part, "SCHEMA_ID");
        if let Some(id) = self.number::<i32>(&id_name, 0)? {
            if !format.uses_registry() {
                let message = format!(
                    "{} should support schema inference when {id_name} is provided. Current format \
                     is {format}.",
                    prefixed_property(part, "FORMAT")
                );
                return reject_at(self.place(&id_name), message);
            }
            spec = spec.with(property::SCHEMA_ID, id.to_string());
        }

        spec.validate_properties()
            .map_err(|error| error.at(self.place(&self.format_property(part))))?;
        Ok(spec)
    }

    pub(crate) fn timestamp(self) -> SqlResult<Option<TimestampColumn>> {
        let format = self.text("TIMESTAMP_FORMAT")?.map(str::to_owned);
        if let Some(Err(failure)) = format.as_deref().map(TimestampFormat::new) {
            return reject_at(
                self.place("TIMESTAMP_FORMAT"),
                format!("Invalid datetime format for config:TIMESTAMP_FORMAT, reason:{failure}"),
            );
        }

        let Some(text) = self.text("TIMESTAMP")? else {
            return match format {
                Some(_) => reject_at(
                    self.place("TIMESTAMP_FORMAT"),
                    "TIMESTAMP_FORMAT needs TIMESTAMP, which names the column that has this \
                     format.",
                ),
                None => Ok(None),
            };
        };

        let parsed: Option<Name> = parse_expression(text)
            .ok()
            .and_then(|expression| column_name(&expression).cloned());
        Ok(Some(TimestampColumn {
            column: parsed.unwrap_or_else(|| text.to_uppercase().into()),
            format,
        }))
    }

    pub(crate) fn window(self) -> SqlResult<Option<WindowInfo>> {
        let kind = |text: &str| {
            let found = [
                WindowType::Session,
                WindowType::Hopping,
                WindowType::Tumbling,
            ]
            .into_iter()
            .find(|kind| kind.name().eq_ignore_ascii_case(text));
            found.ok_or_else(|| {
                self.invalid(
                    "WINDOW_TYPE",
                    "String must be one of: SESSION, HOPPING, TUMBLING, null",
                )
            })
        };

        let size = |text: &str| {
            parse_duration_ms(text).map_err(|reason| {
                self.unreadable(
                    "WINDOW_SIZE",
                    format!(
                        "Invalid duration: '{text}'. {reason}\nExample valid value: '10 SECONDS'"
                    ),
                )
            })
        };

        match (
            self.text("WINDOW_TYPE")?.map(kind).transpose()?,
            self.text("WINDOW_SIZE")?.map(size).transpose()?,
        ) {
            (Some(WindowType::Session), Some(_)) => reject_at(
                self.place("WINDOW_SIZE"),
                "'WINDOW_SIZE' should not be set for SESSION windows.",
            ),
            (None, Some(_)) => reject_at(
                self.place("WINDOW_SIZE"),
                "'WINDOW_SIZE' should not be set for SESSION windows. It needs a WINDOW_TYPE of \
                 HOPPING or TUMBLING.",
            ),
            (Some(kind), None) if kind != WindowType::Session => reject_at(
                self.place("WINDOW_TYPE"),
                format!(
                    "{kind} windows require 'WINDOW_SIZE' to be provided in the WITH clause. For \
                     example: 'WINDOW_SIZE'='10 SECONDS'"
                ),
            ),
            (kind, size_ms) => Ok(kind.map(|kind| WindowInfo { kind, size_ms })),
        }
    }
}

/// Parses a duration such as `10 SECONDS`.
fn parse_duration_ms(text: &str) -> Result<i64, String> {
    let parts: Vec<_> = text.split_whitespace().collect();
    let [amount, unit] = parts[..] else {
        return Err(format!("Expected 2 tokens, got: {}", parts.len()));
    };

    let amount: i64 = amount
        .parse()
        .map_err(|_| format!("Not numeric: '{amount}'"))?;
    let unit = unit.to_ascii_uppercase();
    let millis = match unit.strip_suffix('S').unwrap_or(&unit) {
        "NANOSECOND" => Some(amount / 1_000_000),
        "MICROSECOND" => Some(amount / 1_000),
        "MILLISECOND" => Some(amount),
        "SECOND" => amount.checked_mul(1_000),
        "MINUTE" => amount.checked_mul(60_000),
        "HOUR" => amount.checked_mul(3_600_000),
        "DAY" => amount.checked_mul(86_400_000),
        _ => return Err(format!("Unknown time unit: '{unit}'")),
    };
    millis
        .filter(|millis| *millis > 0)
        .ok_or_else(|| "The size must be at least 1 ms, and fit a BIGINT.".to_owned())
}
