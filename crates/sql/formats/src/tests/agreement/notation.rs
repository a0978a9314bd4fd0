//! Renders values in the JSON notation of the CLI tools and the web console.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use super::json::Json;
use super::model::{
    Datum, Dialect, Field, NullEncoding, SECONDS_PER_DAY, SYMBOLS, Type, as_message, calendar_day,
    clock_time, decimal_bytes,
};

#[derive(Clone, Copy)]
pub(super) struct Notation {
    pub(super) dialect: Dialect,
    /// Plain JSON, as opposed to the JSON of Confluent's tools.
    pub(super) is_plain: bool,
    /// Whether this is user input rather than output.
    pub(super) is_input: bool,
}

impl Notation {
    pub(super) fn json(self, ty: &Type, datum: &Datum) -> Json {
        let is_avro = self.dialect == Dialect::Avro;
        match (ty, datum) {
            (_, Datum::Null) => Json::Word("null".to_owned()),
            (Type::Optional(inner, _), _) if !is_avro || matches!(**inner, Type::Union(_)) => {
                self.json(inner, datum)
            }
            // Maps stay tagged, since a map key could be mistaken for a union branch name.
            (Type::Optional(inner, _), _) if self.is_plain && !matches!(**inner, Type::Map(..)) => {
                self.json(inner, datum)
            }
            (Type::Optional(inner, _), _) => self.branch(inner, datum),
            (Type::Union(members), Datum::Branch(index, datum)) if is_avro => {
                self.branch(&members[*index].ty, datum)
            }
            (Type::Union(members), Datum::Branch(index, datum)) => {
                self.json(&members[*index].ty, datum)
            }
            (Type::Wrapper(_, inner), _) => self.json(inner, datum),
            (Type::Array(ty), Datum::List(items)) => {
                Json::Array(items.iter().map(|item| self.json(ty, item)).collect())
            }
            (Type::Map(keys, values), Datum::Map(entries)) => {
                let key = |key| match self.json(keys, key) {
                    Json::Text(text) => text,
                    other => other.to_string(),
                };
                Json::Object(
                    entries
                        .iter()
                        .map(|entry| (key(&entry.0), self.json(values, &entry.1)))
                        .collect(),
                )
            }
            (Type::Record(_, fields), Datum::List(values)) => Json::Object(
                fields
                    .iter()
                    .zip(values)
                    .filter_map(|(field, value)| self.member(field, value))
                    .collect(),
            ),
            (_, Datum::Boolean(value)) => Json::Word(value.to_string()),
            (_, Datum::Text(text)) => Json::Text(text.clone()),
            (_, Datum::Real(number)) => self.real(ty, *number),
            (Type::Uuid(_), Datum::Bytes(bytes)) if self.is_plain => {
                let groups = [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| {
                    String::from_iter(bytes[group].iter().map(|byte| format!("{byte:02x}")))
                });
                Json::Text(groups.join("-"))
            }
            (_, Datum::Bytes(bytes)) if is_avro => {
                Json::Text(bytes.iter().copied().map(char::from).collect())
            }
            (_, Datum::Bytes(bytes)) => Json::Text(STANDARD.encode(bytes)),
            (_, Datum::Integer(number)) if self.dialect.is_protobuf() => {
                self.protobuf_number(ty, *number)
            }
            (_, Datum::Integer(number)) => self.number(ty, *number),
            _ => unreachable!("the value is of another type"),
        }
    }

    fn branch(self, ty: &Type, datum: &Datum) -> Json {
        let name = ty.avro_name().to_owned();
        let value = self.json(ty, datum);
        if self.is_plain {
            Json::Branch(name, value.into())
        } else {
            Json::Object(vec![(name, value)])
        }
    }

    /// Returns `None` for a field that is left out.
    fn member(self, field: &Field, datum: &Datum) -> Option<(String, Json)> {
        let name = |field: &Field| {
            if self.dialect.is_protobuf() {
                field.name.replace('_', "")
            } else {
                field.name.clone()
            }
        };

        let Type::Optional(inner, NullEncoding::LeftOut) = &field.ty else {
            let takes_default = self.is_input
                && self.dialect == Dialect::Avro
                && field.default.as_ref() == Some(datum);
            return (!takes_default).then(|| (name(field), self.json(&field.ty, datum)));
        };

        // Confluent's tools print the default value for an unset proto2 scalar.
        let shows_default = self.dialect == Dialect::Proto2
            && !self.is_plain
            && !self.is_input
            && inner.is_scalar_in_protobuf();

        match (&**inner, datum) {
            (_, Datum::Null) => shows_default.then(|| {
                (
                    name(field),
                    self.json(inner, &field.default.clone().unwrap_or_else(|| zero(inner))),
                )
            }),
            (Type::Union(members), Datum::Branch(index, _)) => {
                Some((name(&members[*index]), self.json(inner, datum)))
            }
            _ => Some((name(field), self.json(inner, datum))),
        }
    }

    fn real(self, ty: &Type, number: f64) -> Json {
        match ty {
            _ if !number.is_finite() => Json::Text(number.to_string().replace("inf", "Infinity")),
            // Confluent's Avro consumer shows the float -0.0 as 0.0.
            Type::Float if self.dialect == Dialect::Avro && !self.is_plain && !self.is_input => {
                Json::Float(number as f32 + 0.0)
            }
            Type::Float => Json::Float(number as f32),
            _ => Json::Double(number),
        }
    }

    /// Renders an Avro or JSON Schema number, decimal or time.
    fn number(self, ty: &Type, number: i128) -> Json {
        let is_readable = self.dialect == Dialect::Avro && self.is_plain;
        let readable = match ty {
            Type::Decimal { scale, .. } if is_readable || self.dialect == Dialect::Json => {
                return Json::Number(format_decimal(number, *scale));
            }
            Type::Decimal { name, .. } => {
                return self.json(
                    &Type::Bytes,
                    &Datum::Bytes(decimal_bytes(number, name.is_some())),
                );
            }
            Type::Date => date_text(number),
            Type::Time { digits } => Some(time_text(number, *digits)),
            Type::Timestamp { digits, is_local } => timestamp_text(number, *digits)
                .map(|text| if *is_local { text } else { text + "Z" }),
            _ => None,
        };

        readable
            .filter(|_| is_readable)
            .map_or_else(|| Json::Number(number.to_string()), Json::Text)
    }

    fn protobuf_number(self, ty: &Type, number: i128) -> Json {
        match ty {
            Type::Integer(name) if name.ends_with("64") => Json::Text(number.to_string()),
            Type::Integer(_) => Json::Number(number.to_string()),
            Type::Timestamp { .. } => Json::Text(
                timestamp_text(number, 9)
                    .unwrap()
                    .trim_end_matches("000")
                    .trim_end_matches('.')
                    .to_owned()
                    + "Z",
            ),
            _ => as_message(ty, &Datum::Integer(number))
                .map(|(ty, datum)| self.json(&ty, &datum))
                .unwrap(),
        }
    }
}

fn zero(ty: &Type) -> Datum {
    match ty {
        Type::Boolean => Datum::Boolean(false),
        Type::Integer(_) => Datum::Integer(0),
        Type::Float | Type::Double => Datum::Real(0.0),
        Type::Enum(_) => Datum::Text(SYMBOLS[0].0.to_owned()),
        _ => Datum::Text(String::new()),
    }
}

fn format_decimal(unscaled: i128, scale: u32) -> String {
    let sign = if unscaled < 0 { "-" } else { "" };
    let unit = 10_i128.pow(scale);
    let width = scale as usize;
    if scale == 0 {
        unscaled.to_string()
    } else {
        format!(
            "{sign}{}.{:0width$}",
            unscaled.abs() / unit,
            unscaled.abs() % unit
        )
    }
}

/// Returns `None` unless the year has four digits.
fn date_text(days: i128) -> Option<String> {
    let [year, month, day] = calendar_day(days);
    (0..10_000)
        .contains(&year)
        .then(|| format!("{year:04}-{month:02}-{day:02}"))
}

fn time_text(count: i128, digits: u32) -> String {
    let [hour, minute, second, fraction] = clock_time(count, digits);
    let width = digits as usize;
    format!("{hour:02}:{minute:02}:{second:02}.{fraction:0width$}")
}

fn timestamp_text(count: i128, digits: u32) -> Option<String> {
    Some(format!(
        "{}T{}",
        date_text(count.div_euclid(SECONDS_PER_DAY * 10_i128.pow(digits)))?,
        time_text(count, digits)
    ))
}
