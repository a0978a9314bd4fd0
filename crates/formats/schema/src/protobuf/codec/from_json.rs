//! Encodes JSON as Protobuf in field number order, like other writers, so that key bytes match.

use std::collections::HashMap;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD_PAD_INDIFFERENT, URL_SAFE_PAD_INDIFFERENT};
use ottla_java::json::{Json as Tree, read};
use ottla_wire::common::errors::escaped_excerpt;
use prost::encoding::encode_key;
use prost_reflect::prost_types::{Duration, Timestamp};

use super::fault::{CodecResult, check_depth};
use super::groups;
use super::json::{DIALECT, Json, Members, normalize_quotes, parse_integer};
use super::scalar::Scalar;
use super::types::{
    ANY_BYTES_KEY, GroupLikelihood, Kind, Member, MessageType, Types, WellKnown, check_duration,
    check_timestamp,
};
use crate::fault::Fault;
use crate::protobuf::wire::WireValue;

pub(super) fn write(
    types: &Types,
    message: &MessageType,
    json: &str,
    out: &mut Vec<u8>,
) -> CodecResult {
    let quoted;
    let json = match read(json, DIALECT) {
        Ok(json) => json,
        // Report the message depth limit, which is lower than the JSON one.
        Err(error) if error.is_too_deep => return check_depth(DIALECT.max_depth),
        Err(error) => {
            quoted = normalize_quotes(json);
            read(&quoted, DIALECT).map_err(|_| Fault::new(error.to_string()))?
        }
    };
    Writer { types, out }.message(message, Json(&json), 1)
}

struct Writer<'a> {
    types: &'a Types,
    out: &'a mut Vec<u8>,
}

impl Writer<'_> {
    fn message(&mut self, message: &MessageType, json: Json<'_>, depth: usize) -> CodecResult {
        check_depth(depth)?;
        // The types that do not return here are written as one field, which has this number.
        let number = match message.well_known {
            None => return self.fields(message, json.members()?, depth),
            Some(WellKnown::Any) => return self.any(message, json.members()?, depth),
            Some(WellKnown::FieldMask) => return self.field_mask(message, json),
            Some(WellKnown::Timestamp | WellKnown::Duration) => return self.time(message, json),
            Some(WellKnown::Transparent) => 1,
            Some(WellKnown::Value) => match json.0 {
                Tree::Null => 1,
                Tree::String(_) => 3,
                Tree::Bool(_) => 4,
                Tree::Object(_) => 5,
                Tree::Array(_) => 6,
                _ => 2,
            },
        };
        self.field(message.standard(number)?, json, depth)
    }

    fn fields(&mut self, message: &MessageType, members: Members<'_>, depth: usize) -> CodecResult {
        let present_fields = self.present_fields(message, members)?;
        for &(index, json) in &present_fields {
            let member = &message.members[index];
            self.field(member, json, depth)
                .map_err(|fault| fault.in_field(&member.name))?;
        }
        match message.required.iter().find(|&index| {
            present_fields
                .binary_search_by_key(index, |(present, _)| *present)
                .is_err()
        }) {
            Some(&missing) => Err(Fault::missing(&message.members[missing].name)),
            None => Ok(()),
        }
    }

    /// Returns the (field index, value) pairs set in a JSON object, in field order.
    fn present_fields<'j>(
        &self,
        message: &MessageType,
        members: Members<'j>,
    ) -> CodecResult<Vec<(usize, Json<'j>)>> {
        let mut present_fields = Vec::with_capacity(members.len());
        let mut oneofs = HashMap::new();
        for (key, json) in members {
            let unknown = || {
                Fault::new(format!(
                    "{} has no field {:?}",
                    message.full_name,
                    escaped_excerpt(key)
                ))
            };

            let index = *message.by_key.get(key).ok_or_else(unknown)?;
            let member = &message.members[index];
            if json.0.is_null() && (member.is_list || !self.accepts_null(member.kind)) {
                continue;
            }

            if let Some(oneof) = member.oneof
                && let Some(other) = oneofs.insert(oneof, index).filter(|other| *other != index)
            {
                let other = &message.members[other].name;
                let oneof = &message.oneofs[oneof];
                return Err(Fault::new(format!(
                    "{other} and {} are both in the oneof {oneof}",
                    member.name
                )));
            }
            present_fields.push((index, json));
        }

        present_fields.sort_by_key(|(index, _)| *index);
        match present_fields
            .windows(2)
            .find(|pair| pair[0].0 == pair[1].0)
        {
            Some(twice) => Err(
                Fault::new("the field is set by both its proto and JSON names")
                    .in_field(&message.members[twice[0].0].name),
            ),
            None => Ok(present_fields),
        }
    }

    /// Returns whether `null` is a value of this type, instead of meaning an unset field.
    fn accepts_null(&self, kind: Kind) -> bool {
        match kind {
            Kind::Scalar(_) => false,
            Kind::Enum(index) => self.types.enums[index].is_null,
            Kind::Message(index) => self.types.messages[index].well_known == Some(WellKnown::Value),
        }
    }

    fn field(&mut self, member: &Member, json: Json<'_>, depth: usize) -> CodecResult {
        let types = self.types;
        if let Some(entry) = types.map_entry(member) {
            for (key, json) in json.members()? {
                let written = member.write(self.out, |out| {
                    Writer { types, out }.entry(entry, key, json, depth)
                });
                written.map_err(|fault| fault.in_field(&escaped_excerpt(key)))?;
            }
            return Ok(());
        }

        if !member.is_list {
            return member.write(self.out, |out| {
                Writer { types, out }.value(member, json, depth)
            });
        }

        let items = json.items()?;
        let numbered = items.iter().map(Json).enumerate();
        member.write_list(numbered, self.out, |(index, item), out| {
            Writer { types, out }
                .value(member, item, depth)
                .map_err(|fault| fault.in_item(index))
        })
    }

    /// Writes the content of a map entry: the key as field 1 and the value as field 2.
    fn entry(
        &mut self,
        entry: &MessageType,
        key: &str,
        json: Json<'_>,
        depth: usize,
    ) -> CodecResult {
        let key_kind = entry.standard(1)?.kind;
        let value = entry.standard(2)?;
        encode_key(1, key_kind.wire_type(), self.out);
        self.text(key_kind, key).ok_or_else(|| {
            Fault::new(format!("expected {} as the key", self.expected(key_kind)))
        })?;
        // Count a repeated value as a nesting level, because map entry types can be recursive.
        let depth = depth + usize::from(value.is_list);
        check_depth(depth)?;
        self.field(value, json, depth)
    }

    /// Writes the content of a singular field, or of one item of a list.
    fn value(&mut self, member: &Member, json: Json<'_>, depth: usize) -> CodecResult {
        let types = self.types;
        match member.kind {
            Kind::Message(_) if member.was_group == GroupLikelihood::Probably => {
                Err(Fault::new(groups::rejection_message(groups::CLI_HINT)))
            }
            Kind::Message(index) => self.message(&types.messages[index], json, depth + 1),
            kind => self.scalar(kind, json),
        }
    }

    /// Writes a scalar or enum value without a field tag.
    fn scalar(&mut self, kind: Kind, json: Json<'_>) -> CodecResult {
        let text = if json.0.is_null() && self.accepts_null(kind) {
            Some("0")
        } else {
            json.text()
        };
        text.and_then(|text| self.text(kind, text))
            .ok_or_else(|| json.type_error(&self.expected(kind)))
    }

    /// Parses a string as this type and writes it. Returns `None` if it is invalid.
    fn text(&mut self, kind: Kind, text: &str) -> Option<()> {
        let is_non_finite_name = matches!(text, "NaN" | "Infinity" | "-Infinity");
        let bytes;
        let raw = match kind {
            Kind::Scalar(Scalar::Float) => WireValue::Four(
                text.parse::<f32>()
                    .ok()
                    .filter(|number| number.is_finite() || is_non_finite_name)?
                    .to_bits(),
            ),
            Kind::Scalar(Scalar::Double) => WireValue::Eight(
                text.parse::<f64>()
                    .ok()
                    .filter(|number| number.is_finite() || is_non_finite_name)?
                    .to_bits(),
            ),
            Kind::Scalar(Scalar::Bool) => WireValue::Varint(text.parse::<bool>().ok()?.into()),
            Kind::Scalar(Scalar::String) => WireValue::Sized(text.as_bytes()),
            Kind::Scalar(Scalar::Bytes) => {
                bytes = decode_base64(text)?;
                WireValue::Sized(&bytes)
            }
            Kind::Scalar(scalar) => scalar.integer(parse_integer(text)?)?,
            Kind::Enum(index) => {
                let enumeration = &self.types.enums[index];
                let is_allowed =
                    |number: &i32| enumeration.is_open || enumeration.name_of(*number).is_some();
                let number = enumeration
                    .numbers
                    .get(text)
                    .copied()
                    .or_else(|| parse_integer(text)?.try_into().ok().filter(is_allowed))?;
                WireValue::int32(number)
            }
            Kind::Message(_) => return None,
        };
        raw.write(self.out);
        Some(())
    }

    fn expected(&self, kind: Kind) -> String {
        match kind {
            Kind::Scalar(Scalar::Bytes) => "bytes in base64".to_owned(),
            Kind::Scalar(scalar) => format!("a value of the type {}", scalar.name()),
            Kind::Enum(index) => {
                let names: Vec<&str> = self.types.enums[index]
                    .numbers
                    .keys()
                    .take(20)
                    .map(String::as_str)
                    .collect();
                format!("one of {}", escaped_excerpt(&names.join(", ")))
            }
            Kind::Message(index) => format!(
                "a value of the type {}",
                self.types.messages[index].full_name
            ),
        }
    }

    /// Writes a singular field of a well-known type.
    fn part(
        &mut self,
        message: &MessageType,
        number: u32,
        scalar: Scalar,
        raw: WireValue<'_>,
    ) -> CodecResult {
        message
            .well_known_scalar(number, scalar, false)?
            .write(self.out, |out| {
                raw.write(out);
                Ok(())
            })
    }

    /// Writes a `Timestamp` or `Duration` from its JSON string.
    fn time(&mut self, message: &MessageType, json: Json<'_>) -> CodecResult {
        let text = json.text().ok_or_else(|| json.type_error("a string"))?;
        let (seconds, nanos) = if message.well_known == Some(WellKnown::Timestamp) {
            // Without a UTC offset, the time is ambiguous.
            let has_offset = text
                .split_once('T')
                .is_some_and(|(_, clock)| clock.contains(['Z', '+', '-']));
            let time = text.parse::<Timestamp>().ok().filter(|_| has_offset);
            let time = check_timestamp(
                time.ok_or_else(|| json.type_error("a time such as \"2024-05-01T12:00:00Z\""))?,
            )?;
            (time.seconds, time.nanos)
        } else {
            let span = check_duration(
                text.parse::<Duration>()
                    .map_err(|_| json.type_error("a duration such as \"1.5s\""))?,
            )?;
            (span.seconds, span.nanos)
        };
        self.part(message, 1, Scalar::Int64, WireValue::Varint(seconds as u64))?;
        self.part(message, 2, Scalar::Int32, WireValue::int32(nanos))
    }

    fn field_mask(&mut self, message: &MessageType, json: Json<'_>) -> CodecResult {
        let text = json.text().ok_or_else(|| json.type_error("a string"))?;
        message.well_known_scalar(1, Scalar::String, true)?;
        for path in text.split(',').filter(|path| !path.is_empty()) {
            WireValue::Sized(snake_case(path).as_bytes()).write_field(1, self.out);
        }
        Ok(())
    }

    /// Writes a `google.protobuf.Any`, whose content is given as JSON or as base64 under
    /// `ANY_BYTES_KEY`.
    fn any(&mut self, any: &MessageType, mut members: Members<'_>, depth: usize) -> CodecResult {
        if members.is_empty() {
            return Ok(());
        }

        let url = members
            .iter()
            .position(|(key, _)| *key == "@type")
            .and_then(|place| members.remove(place).1.text());
        let url = url.ok_or_else(|| Fault::new("an Any needs \"@type\""))?;
        let mut content = Vec::new();

        match members.iter().find(|(key, _)| *key == ANY_BYTES_KEY) {
            Some((_, json)) if members.len() == 1 => {
                content = json
                    .text()
                    .and_then(decode_base64)
                    .ok_or_else(|| json.type_error("bytes in base64"))?;
            }
            Some(_) => {
                return Err(Fault::new(format!(
                    "an Any with {ANY_BYTES_KEY:?} has nothing else but \"@type\""
                )));
            }
            None => Writer {
                types: self.types,
                out: &mut content,
            }
            .write_any_content(url, members, depth)?,
        }

        self.part(any, 1, Scalar::String, WireValue::Sized(url.as_bytes()))?;
        self.part(any, 2, Scalar::Bytes, WireValue::Sized(&content))
    }

    fn write_any_content(&mut self, url: &str, members: Members<'_>, depth: usize) -> CodecResult {
        let types = self.types;
        let message = types.resolve_type_url(url)?;
        match (message.well_known, &members[..]) {
            (None, _) => self.fields(message, members, depth),
            (Some(_), &[("value", json)]) => self.message(message, json, depth + 1),
            (Some(_), _) => Err(Fault::new(format!(
                "an Any with a {} must have only \"@type\" and \"value\"",
                message.full_name
            ))),
        }
    }
}

fn decode_base64(text: &str) -> Option<Vec<u8>> {
    STANDARD_PAD_INDIFFERENT
        .decode(text)
        .or_else(|_| URL_SAFE_PAD_INDIFFERENT.decode(text))
        .ok()
}

fn snake_case(name: &str) -> String {
    name.chars()
        .flat_map(|letter| {
            letter
                .is_ascii_uppercase()
                .then_some('_')
                .into_iter()
                .chain([letter.to_ascii_lowercase()])
        })
        .collect()
}
