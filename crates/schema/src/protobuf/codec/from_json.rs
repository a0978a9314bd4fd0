//! Reads JSON into a record. Numbers are taken from their text, so that all 64 bits are exact.

use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::fmt;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_PAD_INDIFFERENT, URL_SAFE_PAD_INDIFFERENT};
use indexmap::IndexMap;
use prost::Message as _;
use prost_reflect::prost_types::{Duration, Timestamp};
use prost_reflect::{DynamicMessage, FieldDescriptor, Kind, MessageDescriptor, ReflectMessage, Value};
use serde::de::{Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;

use super::misfit::{Fit, Misfit, check_depth, excerpt};
use super::types::{Types, WellKnown, check_duration, check_timestamp, is_null, redefined, standard_field};

pub(super) fn read(types: &Types, message: &MessageDescriptor, json: &str) -> Fit<DynamicMessage> {
    let quoted;
    let json: &RawValue = match serde_json::from_str(json) {
        Ok(json) => json,
        Err(error) => {
            quoted = with_double_quotes(json);
            serde_json::from_str(&quoted).map_err(|_| Misfit::new(format!("the text is not JSON: {error}")))?
        }
    };
    Reader(types).message(message, Json(json.get()), 1)
}

/// Turns `{id: 'a', state: NEW}`, which Java's parser takes too, into JSON.
fn with_double_quotes(text: &str) -> String {
    let mut json = String::with_capacity(text.len());
    let mut letters = text.chars().peekable();
    while let Some(first) = letters.next() {
        if first == '"' || first == '\'' {
            json.push('"');
            while let Some(letter) = letters.next() {
                match letter {
                    '\\' if letters.next_if_eq(&'\'').is_some() => json.push('\''),
                    '\\' => json.extend([letter].into_iter().chain(letters.next())),
                    _ if letter == first => {
                        json.push('"');
                        break;
                    }
                    '"' => json.push_str("\\\""),
                    _ => json.push(letter),
                }
            }
        } else if first.is_alphanumeric() || first == '_' || first == '-' {
            let mut word = String::from(first);
            word.extend(std::iter::from_fn(|| letters.next_if(|&letter| letter.is_alphanumeric() || "_-+.".contains(letter))));
            let is_value = letters.peek() != Some(&':') && serde_json::from_str::<&RawValue>(&word).is_ok();
            json.extend(if is_value { ["", &word, ""] } else { ["\"", &word, "\""] });
        } else {
            json.push(first);
        }
    }
    json
}

/// The text of one valid JSON value.
#[derive(Clone, Copy)]
struct Json<'a>(&'a str);

type Members<'a> = IndexMap<String, Json<'a>>;

impl<'a> Json<'a> {
    fn unlike(self, expected: &str) -> Misfit {
        Misfit::new(format!("expected {expected} but found {}", excerpt(self.0)))
    }

    fn members(self) -> Fit<Members<'a>> {
        serde_json::Deserializer::from_str(self.0).deserialize_map(MembersVisitor).map_err(|_| self.unlike("an object"))
    }

    fn items(self) -> Fit<Vec<&'a RawValue>> {
        serde_json::from_str(self.0).map_err(|_| self.unlike("an array"))
    }

    /// Returns the content of a string, or the text of a number or a boolean.
    fn text(self) -> Option<Cow<'a, str>> {
        match self.0.as_bytes() {
            [b'"', ..] => serde_json::from_str(self.0).ok().map(Cow::Owned),
            [b'{' | b'[' | b'n', ..] => None,
            _ => Some(Cow::Borrowed(self.0)),
        }
    }
}

struct MembersVisitor;

impl<'a> Visitor<'a> for MembersVisitor {
    type Value = Members<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Members<'a>, A::Error> {
        let mut members = Members::new();
        while let Some((key, value)) = map.next_entry::<String, &RawValue>()? {
            members.insert(key, Json(value.get()));
        }
        Ok(members)
    }
}

struct Reader<'a>(&'a Types);

impl Reader<'_> {
    fn message(&self, descriptor: &MessageDescriptor, json: Json<'_>, depth: usize) -> Fit<DynamicMessage> {
        check_depth(depth)?;
        let number = match WellKnown::of(descriptor) {
            None => return self.fields(descriptor, json.members()?, depth),
            Some(WellKnown::Any) => return self.any(descriptor, json.members()?, depth),
            Some(WellKnown::Transparent) => 1,
            Some(WellKnown::Value) => match json.0.as_bytes() {
                [b'n', ..] => 1,
                [b'"', ..] => 3,
                [b't' | b'f', ..] => 4,
                [b'{', ..] => 5,
                [b'[', ..] => 6,
                _ => 2,
            },
            Some(other) => return self.assemble(descriptor, parts_of_text(json, other)?),
        };
        let field = standard_field(descriptor, number)?;
        let mut message = DynamicMessage::new(descriptor.clone());
        self.set(&mut message, &field, self.field(&field, json, depth)?)?;
        Ok(message)
    }

    /// Returns a message with these values in its first fields.
    fn assemble(&self, descriptor: &MessageDescriptor, values: Vec<Value>) -> Fit<DynamicMessage> {
        let mut message = DynamicMessage::new(descriptor.clone());
        (1..).zip(values).try_for_each(|(number, value)| self.set(&mut message, &standard_field(descriptor, number)?, value))?;
        Ok(message)
    }

    fn set(&self, message: &mut DynamicMessage, field: &FieldDescriptor, value: Value) -> Fit {
        let is_zero = match &value {
            Value::Message(_) | Value::List(_) => false,
            Value::F32(number) => number.to_bits() == 0,
            Value::F64(number) => number.to_bits() == 0,
            other => other.is_default_for_field(field),
        };
        if is_zero && self.0.omits_zero(field) {
            return Ok(());
        }
        message.try_set_field(field, value).map_err(|_| redefined(&message.descriptor()))
    }

    fn fields(&self, descriptor: &MessageDescriptor, members: Members<'_>, depth: usize) -> Fit<DynamicMessage> {
        let mut message = DynamicMessage::new(descriptor.clone());
        let mut given = Given::default();
        for (key, json) in members {
            let field = descriptor.get_field_by_json_name(&key).or_else(|| descriptor.get_field_by_name(&key));
            let field = field.ok_or_else(|| Misfit::new(format!("{} has no field {:?}", descriptor.full_name(), excerpt(&key))))?;
            if json.0 != "null" || !field.is_list() && takes_null(&field.kind()) {
                given.add(&field)?;
                let value = self.field(&field, json, depth).map_err(|misfit| misfit.in_field(field.name()))?;
                self.set(&mut message, &field, value)?;
            }
        }
        match self.0.unset(descriptor).required.iter().find(|field| !message.has_field(field)) {
            Some(missing) => Err(Misfit::missing(missing.name())),
            None => Ok(message),
        }
    }

    fn field(&self, field: &FieldDescriptor, json: Json<'_>, depth: usize) -> Fit<Value> {
        let kind = field.kind();
        if !field.is_list() {
            return self.value(&kind, json, depth);
        }
        let mut items = Vec::new();
        if let Some((key_field, value_field)) = self.0.map_entry(field) {
            for (key, json) in json.members()? {
                let in_entry = |misfit: Misfit| misfit.in_field(&excerpt(&key));
                let key = scalar(self.0, &key_field.kind(), &key)
                    .ok_or_else(|| Misfit::new(format!("expected {} as the key", expected(&key_field.kind()))));
                let parts = vec![key.map_err(in_entry)?, self.value(&value_field.kind(), json, depth).map_err(in_entry)?];
                items.push(Value::Message(self.assemble(key_field.parent_message(), parts)?));
            }
        } else {
            for (index, item) in json.items()?.into_iter().enumerate() {
                items.push(self.value(&kind, Json(item.get()), depth).map_err(|misfit| misfit.in_item(index))?);
            }
        }
        Ok(Value::List(items))
    }

    fn value(&self, kind: &Kind, json: Json<'_>, depth: usize) -> Fit<Value> {
        match kind {
            Kind::Message(descriptor) => self.message(descriptor, json, depth + 1).map(Value::Message),
            _ if json.0 == "null" && takes_null(kind) => Ok(Value::EnumNumber(0)),
            _ => json.text().and_then(|text| scalar(self.0, kind, &text)).ok_or_else(|| json.unlike(&expected(kind))),
        }
    }

    fn any(&self, descriptor: &MessageDescriptor, mut members: Members<'_>, depth: usize) -> Fit<DynamicMessage> {
        if members.is_empty() {
            return Ok(DynamicMessage::new(descriptor.clone()));
        }
        let url = members.shift_remove("@type").and_then(Json::text).ok_or_else(|| Misfit::new("an Any needs \"@type\""))?;
        let inner = self.0.message_of_url(&url)?;
        let content = match (WellKnown::of(&inner), members.get("value")) {
            (None, _) => self.fields(&inner, members, depth)?,
            (Some(_), Some(&json)) if members.len() == 1 => self.message(&inner, json, depth + 1)?,
            (Some(_), _) => return Err(Misfit::new(format!("an Any with a {} has only \"@type\" and \"value\"", inner.full_name()))),
        };
        self.assemble(descriptor, vec![Value::String(url.into_owned()), Value::Bytes(content.encode_to_vec().into())])
    }
}

/// The fields and oneofs that an object has set so far.
#[derive(Default)]
struct Given {
    fields: HashSet<u32>,
    oneofs: HashMap<String, FieldDescriptor>,
}

impl Given {
    fn add(&mut self, field: &FieldDescriptor) -> Fit {
        if !self.fields.insert(field.number()) {
            return Err(Misfit::new("the field is given under both of its names").in_field(field.name()));
        }
        let Some(oneof) = field.containing_oneof() else { return Ok(()) };
        match self.oneofs.insert(oneof.name().to_owned(), field.clone()) {
            Some(other) => Err(Misfit::new(format!("{} and {} are both in the oneof {}", other.name(), field.name(), oneof.name()))),
            None => Ok(()),
        }
    }
}

/// Returns whether `null` is a value of a type. For all others it means that a field is not set.
fn takes_null(kind: &Kind) -> bool {
    kind.as_enum().is_some_and(is_null) || matches!(kind.as_message().and_then(WellKnown::of), Some(WellKnown::Value))
}

/// Returns the fields of a `Timestamp`, a `Duration` or a `FieldMask`.
fn parts_of_text(json: Json<'_>, kind: WellKnown) -> Fit<Vec<Value>> {
    let text = json.text().ok_or_else(|| json.unlike("a string"))?;
    let (seconds, nanos) = match kind {
        WellKnown::Timestamp => {
            // Without an offset the time could be anybody's.
            let has_offset = text.split_once('T').is_some_and(|(_, clock)| clock.contains(['Z', '+', '-']));
            let time = text.parse::<Timestamp>().ok().filter(|_| has_offset);
            let time = check_timestamp(time.ok_or_else(|| json.unlike("a time such as \"2024-05-01T12:00:00Z\""))?)?;
            (time.seconds, time.nanos)
        }
        WellKnown::Duration => {
            let span = check_duration(text.parse::<Duration>().map_err(|_| json.unlike("a duration such as \"1.5s\""))?)?;
            (span.seconds, span.nanos)
        }
        _ => {
            return Ok(vec![Value::List(
                text.split(',').filter(|path| !path.is_empty()).map(|path| Value::String(snake_case(path))).collect(),
            )]);
        }
    };
    Ok(vec![Value::I64(seconds), Value::I32(nanos)])
}

fn snake_case(name: &str) -> String {
    name.chars().flat_map(|letter| letter.is_ascii_uppercase().then_some('_').into_iter().chain([letter.to_ascii_lowercase()])).collect()
}

fn scalar(types: &Types, kind: &Kind, text: &str) -> Option<Value> {
    let is_named = matches!(text, "NaN" | "Infinity" | "-Infinity");
    Some(match kind {
        Kind::Int32 | Kind::Sint32 | Kind::Sfixed32 => Value::I32(integer(text)?.try_into().ok()?),
        Kind::Int64 | Kind::Sint64 | Kind::Sfixed64 => Value::I64(integer(text)?.try_into().ok()?),
        Kind::Uint32 | Kind::Fixed32 => Value::U32(integer(text)?.try_into().ok()?),
        Kind::Uint64 | Kind::Fixed64 => Value::U64(integer(text)?.try_into().ok()?),
        Kind::Float => Value::F32(text.parse().ok().filter(|number: &f32| number.is_finite() || is_named)?),
        Kind::Double => Value::F64(text.parse().ok().filter(|number: &f64| number.is_finite() || is_named)?),
        Kind::Bool => Value::Bool(text.parse().ok()?),
        Kind::String => Value::String(text.to_owned()),
        Kind::Bytes => Value::Bytes(STANDARD_PAD_INDIFFERENT.decode(text).or_else(|_| URL_SAFE_PAD_INDIFFERENT.decode(text)).ok()?.into()),
        Kind::Enum(enumeration) => Value::EnumNumber(match enumeration.get_value_by_name(text) {
            Some(constant) => constant.number(),
            None => {
                integer(text)?.try_into().ok().filter(|&number| types.is_open(enumeration) || enumeration.get_value(number).is_some())?
            }
        }),
        Kind::Message(_) => return None,
    })
}

fn expected(kind: &Kind) -> String {
    match kind {
        Kind::Bytes => "bytes in base64".to_owned(),
        Kind::Enum(enumeration) => {
            let names: Vec<String> = enumeration.values().take(20).map(|constant| constant.name().to_owned()).collect();
            format!("one of {}", excerpt(&names.join(", ")))
        }
        other => format!("a value of the type {other:?}"),
    }
}

/// Parses a number whose value is whole, also if it is written as `5.0` or `1e3`.
fn integer(text: &str) -> Option<i128> {
    if let Ok(plain) = text.parse() {
        return Some(plain);
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let fraction = fraction.trim_end_matches('0');
    let digits: i128 = format!("{whole}{fraction}").parse().ok()?;
    let shift = exponent.parse::<i32>().ok()?.checked_sub(fraction.len().try_into().ok()?)?;
    let factor = 10_i128.checked_pow(shift.unsigned_abs())?;
    if shift >= 0 { digits.checked_mul(factor) } else { (digits % factor == 0).then(|| digits / factor) }
}
