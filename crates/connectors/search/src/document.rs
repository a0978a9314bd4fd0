//! Writes a record's value as the JSON that fits its index's mapping.

use std::collections::HashMap;

use ottla_connect_api::{ConnectError, Discrepancy, Record, Result, Schema, Type, Value};
use ottla_connector_datum::time::{EPOCH, Moment, format_time, parse_extended_year, to_units};
use ottla_connector_datum::{Datum, Placeholder, bit_text, debezium_name};
use ottla_connector_kit::bad_records::shape_error;
use ottla_connector_kit::json;
use serde_json::value::RawValue;

use crate::forms::{Encoding, LogicalType};
use crate::mapping::is_written_as_entry_list;
use crate::settings::{Settings, TIMESTAMP, TimestampSource};

const DAY_MS: i64 = 86_400_000;

type Member<'a> = (&'a str, Option<&'a Schema>, &'a Value, &'a Encoding);

pub(crate) fn check_shape(settings: &Settings, record: &Record) -> Result<()> {
    const ADVICE: &str = "read JSON with JsonConverter, or wrap the value with HoistField";
    let value = &record.value;
    match Writer::new(settings, record, "").members(
        value.schema.as_deref(),
        &value.value,
        &Encoding::Plain,
    ) {
        Some(_) => Ok(()),
        None => Err(shape_error(
            value,
            format!("a document is an object, but the record's value has no fields; {ADVICE}"),
        )),
    }
}

/// Returns whether any field is a placeholder, which must be filled from the stored document.
pub(crate) fn has_placeholder(value: &Value, placeholder: &Placeholder) -> bool {
    let lacks = |value| placeholder.matches(value) || has_placeholder(value, placeholder);
    match value {
        Value::Struct(fields) => fields.values().iter().any(lacks),
        Value::Map(entries) => entries.iter().map(|(_, value)| value).any(lacks),
        _ => false,
    }
}

pub(crate) struct Writer<'a> {
    settings: &'a Settings,
    record: &'a Record,
    index: &'a str,
    /// Whether to format dates and maps to match a schema-derived mapping.
    is_mapped: bool,
    path: Vec<&'a str>,
    out: Vec<u8>,
    losses: Vec<Discrepancy>,
}

impl<'a> Writer<'a> {
    pub(crate) fn new(settings: &'a Settings, record: &'a Record, index: &'a str) -> Writer<'a> {
        let is_mapped =
            record.value.schema.is_some() && !settings.ignores_schema.includes(&record.topic);
        Writer {
            settings,
            record,
            index,
            is_mapped,
            path: Vec::new(),
            out: Vec::new(),
            losses: Vec::new(),
        }
    }

    /// Returns the document and its discrepancies. `earlier` is the document that it replaces.
    pub(crate) fn document(
        mut self,
        form: &'a Encoding,
        earlier: Option<&RawValue>,
    ) -> Result<(Vec<u8>, Vec<Discrepancy>)> {
        // For a null, `timestamp` writes the record's own timestamp.
        static RECORD_TIME: Value = Value::Null;

        let data = &self.record.value;
        let mut members = self
            .members(data.schema.as_deref(), &data.value, form)
            .unwrap_or_default();
        let present = |name: &str| {
            members
                .iter()
                .find(|(field, _, value, _)| *field == name && !value.is_null())
                .copied()
        };

        // `None` if no `@timestamp` has to be added, and `Some(None)` if one is needed but missing.
        let time = match &self.settings.time {
            TimestampSource::Own => None,
            TimestampSource::Record if present(TIMESTAMP).is_some() => None,
            TimestampSource::Record => Some(
                self.record
                    .timestamp
                    .map(|_| (TIMESTAMP, None, &RECORD_TIME, &Encoding::Plain)),
            ),
            TimestampSource::Fields(names) => Some(
                names
                    .iter()
                    .find_map(|name| present(name))
                    .or_else(|| present(TIMESTAMP)),
            ),
        };
        let Some(time) = time else {
            self.object(members, earlier)?;
            return Ok((self.out, self.losses));
        };

        let (_, schema, value, _) = time.ok_or_else(|| {
            ConnectError::data(
                "the record has no time for @timestamp; check data.stream.timestamp.field",
            )
        })?;
        members.retain(|(field, ..)| *field != TIMESTAMP);

        let separator = if members.is_empty() { "" } else { "," };
        self.object(members, earlier)?;
        // Remove the closing brace, to append one more member.
        self.out.pop();
        self.out
            .extend(format!("{separator}\"{TIMESTAMP}\":").bytes());
        self.path.push(TIMESTAMP);
        self.timestamp(schema, value)?;
        self.out.push(b'}');
        Ok((self.out, self.losses))
    }

    /// Writes a data stream document's timestamp. If `value` is null, uses the record's timestamp.
    fn timestamp(&mut self, schema: Option<&Schema>, value: &Value) -> Result<()> {
        // The server treats numbers as milliseconds, so only these two types need no conversion.
        let needs_no_conversion = matches!(
            schema.and_then(debezium_name),
            Some("time.Timestamp" | "time.ZonedTimestamp")
        );
        match value {
            Value::Null => self.plain(&self.record.timestamp.into()),
            Value::Date(days) => self.plain(&(i64::from(*days) * DAY_MS).into()),
            _ if !needs_no_conversion
                && schema.and_then(LogicalType::from_schema) == Some(LogicalType::Date) =>
            {
                self.write_logical_value(LogicalType::Date, schema, value)
            }
            _ => self.plain(value),
        }
    }

    /// Returns the fields of a value that is written as an object.
    fn members(
        &self,
        schema: Option<&'a Schema>,
        value: &'a Value,
        form: &'a Encoding,
    ) -> Option<Vec<Member<'a>>> {
        match (value, schema.map(|schema| &schema.ty)) {
            (Value::Struct(whole), _) => {
                let fields = whole
                    .schema()
                    .fields()
                    .iter()
                    .zip(whole.values())
                    .enumerate();

                Some(
                    fields
                        .map(|(at, (field, value))| {
                            (
                                field.name.as_str(),
                                Some(&*field.schema),
                                value,
                                form.field(at),
                            )
                        })
                        .collect(),
                )
            }
            (Value::Map(_), Some(Type::Map(keys, _)))
                if self.is_mapped
                    && is_written_as_entry_list(keys, self.settings.has_compact_maps) =>
            {
                None
            }
            (Value::Map(entries), ty) => {
                let values = if let Some(Type::Map(_, values)) = ty {
                    Some(&**values)
                } else {
                    None
                };
                entries
                    .iter()
                    .map(|(key, value)| Some((key.as_str()?, values, value, &Encoding::Plain)))
                    .collect()
            }
            _ => None,
        }
    }

    /// Writes an object. `earlier` is its stored version, which supplies unavailable values.
    fn object(&mut self, members: Vec<Member<'a>>, earlier: Option<&RawValue>) -> Result<()> {
        let stored: HashMap<String, &RawValue> = earlier
            .and_then(|json| serde_json::from_str(json.get()).ok())
            .unwrap_or_default();
        self.out.push(b'{');
        for (at, (name, schema, value, form)) in members.into_iter().enumerate() {
            self.out.extend((at > 0).then_some(b','));
            self.string(name);
            self.out.push(b':');
            self.path.push(name);
            let earlier = stored.get(name).copied();
            if self.settings.placeholder.matches(value) {
                self.write_stored_value(earlier);
            } else {
                self.value(schema, value, form, earlier)?;
            }
            self.path.pop();
        }
        self.out.push(b'}');
        Ok(())
    }

    /// Copies an unavailable field from the stored document, where it may itself be a placeholder.
    fn write_stored_value(&mut self, earlier: Option<&RawValue>) {
        let is_placeholder = |json: &str| {
            serde_json::from_str::<&str>(json)
                .is_ok_and(|text| text == self.settings.placeholder.text())
        };
        if let Some(json) = earlier
            .map(RawValue::get)
            .filter(|json| !is_placeholder(json))
        {
            return self.raw(json);
        }
        self.raw("null");
        self.record_loss(
            "unavailable-value",
            "an event lacks a large value and no document has it, so the field is null",
            Placeholder::FIX_HINT,
        );
    }

    fn value(
        &mut self,
        schema: Option<&'a Schema>,
        value: &'a Value,
        form: &'a Encoding,
        earlier: Option<&RawValue>,
    ) -> Result<()> {
        match (value, schema.map(|schema| &schema.ty), form) {
            (Value::Null, ..) => self.plain(value),
            (Value::Array(items), Some(Type::Array(schema)), _) => self
                .list(items, |writer, item| {
                    writer.value(Some(schema), item, form, None)
                }),
            (_, _, Encoding::Decoded(meaning)) => self.write_logical_value(*meaning, schema, value),
            // The server interprets a numeric date as epoch milliseconds.
            (Value::Date(days), ..) if self.is_mapped => {
                self.plain(&(i64::from(*days) * DAY_MS).into())
            }
            (_, ty, _) => match (self.members(schema, value, form), value, ty) {
                (Some(members), ..) => self.object(members, earlier),
                (None, Value::Map(entries), Some(Type::Map(keys, values))) if self.is_mapped => {
                    self.list(entries, |writer, (key, value)| {
                        writer.object(
                            vec![
                                ("key", Some(&**keys), key, &Encoding::Plain),
                                ("value", Some(&**values), value, &Encoding::Plain),
                            ],
                            None,
                        )
                    })
                }
                _ => json::write_value(schema, value, &mut self.out),
            },
        }
    }

    fn list<T>(
        &mut self,
        items: &'a [T],
        write: impl Fn(&mut Self, &'a T) -> Result<()>,
    ) -> Result<()> {
        self.out.push(b'[');
        for (at, item) in items.iter().enumerate() {
            self.out.extend((at > 0).then_some(b','));
            write(self, item)?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn write_logical_value(
        &mut self,
        meaning: LogicalType,
        schema: Option<&Schema>,
        value: &Value,
    ) -> Result<()> {
        match (meaning, Datum::from_value(schema, value)) {
            (LogicalType::Decimal, Some(Datum::Decimal(number))) => {
                return self.plain(&number.into_owned().into());
            }
            (LogicalType::Date, Some(datum)) => return self.date(&datum, value),
            (LogicalType::Clock, Some(Datum::Time(time))) => self.string(&format_time(time)),
            (LogicalType::Bits, Some(Datum::Bits(bytes, length))) => {
                self.string(&bit_text(bytes, length))
            }
            (LogicalType::Json, Some(Datum::Text(text)))
                if serde_json::from_str::<&RawValue>(text).is_ok() =>
            {
                self.raw(text)
            }
            _ => return json::write_value(schema, value, &mut self.out),
        }
        Ok(())
    }

    /// A string keeps sub-millisecond digits, but the server parses only four-digit years.
    fn date(&mut self, datum: &Datum, value: &Value) -> Result<()> {
        let since = match datum {
            Datum::Text(sign @ ("infinity" | "-infinity")) => {
                let problem = "an index has no infinite date, so it has the end of the year 9999 \
                               or the beginning of the year 1";
                self.record_loss(
                    "infinite-date",
                    problem,
                    "leave the column out, or use null for it in the source",
                );

                return self.plain(
                    &if *sign == "infinity" {
                        "9999-12-31T23:59:59.999Z"
                    } else {
                        "0001-01-01T00:00:00Z"
                    }
                    .into(),
                );
            }
            Datum::Text(text) => match parse_extended_year(text) {
                Some(since) => since,
                None => return self.plain(&(*text).into()),
            },
            Datum::Date(date) if date.year() >= 0 => return self.plain(&date.to_string().into()),
            Datum::Date(date) => date.duration_since(EPOCH.date()),
            Datum::Moment(Moment::Local(local)) if local.year() >= 0 => {
                return self.plain(&local.to_string().into());
            }
            Datum::Moment(Moment::Local(local)) => local.duration_since(EPOCH),
            Datum::Far(since) => *since,
            _ => return self.plain(value),
        };

        self.plain(&to_units(since, 1_000_000).into())
    }

    fn plain(&mut self, value: &Value) -> Result<()> {
        json::write_value(None, value, &mut self.out)
    }

    fn string(&mut self, text: &str) {
        serde_json::to_writer(&mut self.out, text).expect("a vector takes any write");
    }

    /// Writes JSON on one line, as `_bulk` requires. Newlines occur only between tokens.
    fn raw(&mut self, json: &str) {
        self.out.extend(json.bytes().map(|byte| {
            if byte == b'\n' || byte == b'\r' {
                b' '
            } else {
                byte
            }
        }));
    }

    fn record_loss(&mut self, kind: &'static str, problem: &str, suggested_fix: &str) {
        self.losses.push(
            Discrepancy::new(kind, self.index, problem, suggested_fix)
                .in_column(self.path.join(".")),
        );
    }
}

#[cfg(test)]
mod tests;
