//! Prints a Protobuf record directly from its bytes as one line of JSON, in field number order.

use ottla_wire::common::java::number;
use prost_reflect::prost_types::{Duration, Timestamp};

use super::fault::{CodecResult, check_depth};
use super::occurrences::{OccurrenceRange, Occurrences};
use super::scalar::{Scalar, ScalarValue, wire_type_error};
use super::types::{
    ANY_BYTES_KEY, Kind, Member, MessageType, Types, WellKnown, check_duration, check_timestamp,
};
use crate::fault::Fault;
use crate::model::FIELD_NAME_SEPARATOR;
use crate::protobuf::features::Presence;
use crate::protobuf::tree::camel_case;
use crate::protobuf::wire::WireValue;

/// The maximum size of a record's JSON. Two input bytes can expand to thousands of defaults.
const MAX_JSON_BYTES: usize = 256 << 20;
/// Longer JSON is first measured in a dry run, so that a rejected record uses at most this memory.
const UNMEASURED_BYTES: usize = 16 << 20;

#[derive(Clone, Copy)]
pub(super) struct Style {
    /// Whether to act like Java: escape HTML characters, and reject an `Any` of unknown type.
    pub(super) as_java: bool,
    pub(super) preserve_field_names: bool,
    pub(super) both_field_names: bool,
    /// Whether to print 64-bit integers as numbers instead of strings.
    pub(super) bare_longs: bool,
    pub(super) marks_bytes: bool,
    pub(super) is_for_sql: bool,
}

/// Prints a record, and returns the number of unknown fields that were skipped.
pub(super) fn write(
    types: &Types,
    message: &MessageType,
    bytes: &[u8],
    style: Style,
    out: &mut Vec<u8>,
) -> CodecResult<usize> {
    let start = out.len();
    let print = |out: &mut Vec<u8>, kept_bytes: usize| {
        let mut printer = Printer {
            types,
            style,
            found: Occurrences::default(),
            out,
            start,
            kept_bytes,
            discarded_bytes: 0,
        };
        let record = printer.found.push(bytes);
        printer
            .message(message, record, 1)
            .map(|()| (printer.found.unknown, printer.discarded_bytes))
    };

    let (unknown_fields, discarded_bytes) = print(out, UNMEASURED_BYTES)?;
    // Long output was only measured, not kept. Check its length, then print it in full.
    if discarded_bytes > 0 {
        let len = discarded_bytes + out.len() - start;
        check_length(len)?;
        out.truncate(start);
        out.reserve_exact(len);
        print(out, usize::MAX)?;
    }

    Ok(unknown_fields)
}

/// Returns the `"name":` prefix of a field, which is the same in every record.
pub(super) fn field_prefix(member: &Member, style: Style) -> Vec<u8> {
    let mut key = Vec::new();
    if style.both_field_names {
        write_string(
            &format!("{}{FIELD_NAME_SEPARATOR}{}", member.json_name, member.name),
            style,
            &mut key,
        );
    } else {
        write_string(
            if style.preserve_field_names {
                &member.name
            } else {
                &member.json_name
            },
            style,
            &mut key,
        );
    }

    key.push(b':');
    key
}

fn write_string(text: &str, style: Style, out: &mut Vec<u8>) {
    let is_escaped = |letter: char| {
        matches!(letter, ..' ' | '"' | '\\')
            || style.as_java
                && matches!(
                    letter,
                    '<' | '>' | '&' | '=' | '\'' | '\u{2028}' | '\u{2029}'
                )
    };

    out.push(b'"');
    let mut done = 0;
    for (at, found) in text.match_indices(is_escaped) {
        out.extend_from_slice(&text.as_bytes()[done..at]);
        done = at + found.len();
        let start = out.len();
        found
            .encode_utf16()
            .for_each(|unit| ottla_java::json::escape(out, unit));
        // Gson uses lowercase hex digits, unlike Jackson.
        out[start..].make_ascii_lowercase();
    }

    out.extend_from_slice(&text.as_bytes()[done..]);
    out.push(b'"');
}

fn check_length(len: usize) -> CodecResult {
    if len > MAX_JSON_BYTES {
        Err(Fault::new(format!(
            "the record's JSON has more than {MAX_JSON_BYTES} bytes"
        )))
    } else {
        Ok(())
    }
}

struct Printer<'a, 'o> {
    types: &'a Types,
    style: Style,
    found: Occurrences<'a>,
    out: &'o mut Vec<u8>,
    /// Where the record starts in `out`.
    start: usize,
    /// The maximum output size to buffer. Further output is only measured.
    kept_bytes: usize,
    discarded_bytes: usize,
}

impl<'a> Printer<'a, '_> {
    fn put(&mut self, text: &str) {
        self.out.extend_from_slice(text.as_bytes());
    }

    fn end(&mut self, text: &str) -> CodecResult {
        self.put(text);
        Ok(())
    }

    fn write_comma(&mut self) -> CodecResult {
        if !matches!(self.out.last(), Some(b'{' | b'[')) {
            self.out.push(b',');
        }
        if self.out.len() - self.start > self.kept_bytes {
            self.discarded_bytes += self.out.len() - self.start;
            self.out.truncate(self.start);
            return check_length(self.discarded_bytes);
        }
        Ok(())
    }

    fn message(
        &mut self,
        message: &'a MessageType,
        parts: OccurrenceRange,
        depth: usize,
    ) -> CodecResult {
        check_depth(depth)?;
        let fields = self.found.open(message, parts)?;
        let is_for_sql = self.style.is_for_sql;
        match message.well_known.filter(|kind| {
            !(is_for_sql && matches!(kind, WellKnown::Duration | WellKnown::FieldMask))
        }) {
            Some(WellKnown::Any) if is_for_sql => {
                self.put("{");
                self.fields(message, fields.clone(), depth)?;
                self.put(",\"@content\":");
                self.any(message, &fields, depth)?;
                self.put("}");
            }
            Some(WellKnown::Transparent) => {
                self.print_well_known_field(message, &fields, 1, depth)?
            }
            Some(WellKnown::Value) => self.dynamic_value(message, fields.clone(), depth)?,
            Some(WellKnown::Any) => self.any(message, &fields, depth)?,
            Some(WellKnown::FieldMask) => self.field_mask(message, &fields)?,
            Some(WellKnown::Timestamp | WellKnown::Duration) => self.time(message, &fields)?,
            None => {
                self.put("{");
                self.fields(message, fields.clone(), depth)?;
                self.put("}");
            }
        }

        self.found.close(fields);
        Ok(())
    }

    /// Prints the fields in order, including the unset ones that `message.shown` lists. An empty
    /// range stands for an unset field.
    fn fields(
        &mut self,
        message: &'a MessageType,
        mut fields: OccurrenceRange,
        depth: usize,
    ) -> CodecResult {
        let mut shown = message.shown.iter().copied().peekable();
        while let Some((index, occurrences)) = self.found.next_field(&mut fields) {
            while let Some(earlier) = shown.next_if(|other| *other < index) {
                self.member(&message.members[earlier], 0..0, depth)?;
            }
            shown.next_if_eq(&index);
            self.member(&message.members[index], occurrences, depth)?;
        }
        shown.try_for_each(|index| self.member(&message.members[index], 0..0, depth))
    }

    fn member(&mut self, member: &'a Member, own: OccurrenceRange, depth: usize) -> CodecResult {
        if own.is_empty() && member.presence == Presence::Required {
            return Err(Fault::missing(&member.name));
        }
        self.write_comma()?;
        self.out.extend_from_slice(&member.key);
        self.field(member, own, depth)
            .map_err(|fault| fault.in_field(&member.name))
    }

    fn print_well_known_field(
        &mut self,
        message: &'a MessageType,
        fields: &OccurrenceRange,
        number: u32,
        depth: usize,
    ) -> CodecResult {
        let member = message.standard(number)?;
        self.field(member, self.found.of(message, fields, member), depth)
    }

    fn field(&mut self, member: &'a Member, own: OccurrenceRange, depth: usize) -> CodecResult {
        let types = self.types;
        match (member.kind, types.map_entry(member)) {
            (_, Some(entry)) => self.map(entry, own, depth),
            _ if member.is_list => self.list(member.kind, own, depth),
            (Kind::Message(index), _) => self.message(&types.messages[index], own, depth + 1),
            (kind, _) => self.scalar(kind, self.found.last(member, own)?),
        }
    }

    fn list(&mut self, kind: Kind, occurrences: OccurrenceRange, depth: usize) -> CodecResult {
        let types = self.types;
        self.put("[");
        for (index, at) in occurrences.enumerate() {
            let printed = match kind {
                Kind::Message(message) => self
                    .write_comma()
                    .and_then(|()| self.message(&types.messages[message], at..at + 1, depth + 1)),
                _ => kind.items(self.found.raw(at)).try_for_each(|item| {
                    self.write_comma().and_then(|()| self.scalar(kind, item?))
                }),
            };
            printed.map_err(|fault| fault.in_item(index))?;
        }
        self.end("]")
    }

    fn map(&mut self, entry: &'a MessageType, own: OccurrenceRange, depth: usize) -> CodecResult {
        // Count a repeated value as a nesting level, because map entry types can be recursive.
        let depth = depth + usize::from(entry.standard(2)?.is_list);
        check_depth(depth)?;
        self.put("{");
        for (index, at) in own.enumerate() {
            self.write_comma()?;
            self.entry(entry, at, depth)
                .map_err(|fault| fault.in_item(index))?;
        }
        self.end("}")
    }

    /// Prints the map entry at occurrence `at` as `"key":value`.
    fn entry(&mut self, entry: &'a MessageType, at: usize, depth: usize) -> CodecResult {
        let fields = self.found.open(entry, at..at + 1)?;
        let key = entry.standard(1)?;
        let key = match key.kind {
            Kind::Scalar(scalar) if !key.is_list => {
                Some(scalar.read(self.found.last(key, self.found.of(entry, &fields, key))?)?)
            }
            _ => None,
        };

        match key {
            Some(ScalarValue::Text(text)) => self.string(text),
            Some(ScalarValue::Bool(key)) => self.string(if key { "true" } else { "false" }),
            Some(ScalarValue::Int(key) | ScalarValue::Long(key)) => self.integer(key, true),
            Some(ScalarValue::UnsignedLong(key)) => self.integer(key, true),
            _ => {
                return Err(Fault::new(
                    "the key of a map is an integer, a bool or a string",
                ));
            }
        }

        self.put(":");
        self.print_well_known_field(entry, &fields, 2, depth)?;
        self.found.close(fields);
        Ok(())
    }

    fn scalar(&mut self, kind: Kind, raw: WireValue<'_>) -> CodecResult {
        let types = self.types;
        match (kind, raw) {
            (Kind::Scalar(scalar), _) => self.plain(scalar.read(raw)?),
            (Kind::Enum(index), _) if types.enums[index].is_null => self.put("null"),
            (Kind::Enum(index), WireValue::Varint(bits)) => {
                match types.enums[index].name_of(bits as i32) {
                    Some(name) => self.string(name),
                    None => self.integer(bits as i32, false),
                }
            }
            _ => return Err(wire_type_error(raw)),
        }
        Ok(())
    }

    fn plain(&mut self, value: ScalarValue<'_>) {
        match value {
            ScalarValue::Bool(value) => self.put(if value { "true" } else { "false" }),
            ScalarValue::Int(value) => self.integer(value, false),
            ScalarValue::Long(value) => self.integer(value, !self.style.bare_longs),
            ScalarValue::UnsignedLong(value) => self.integer(value, !self.style.bare_longs),
            ScalarValue::Float(value) => self.number(&number::float(value), !value.is_finite()),
            ScalarValue::Double(value) => self.number(&number::double(value), !value.is_finite()),
            ScalarValue::Text(text) => self.string(text),
            ScalarValue::Bytes(bytes) if self.style.marks_bytes => {
                self.string(&crate::model::to_marked_string(bytes))
            }
            ScalarValue::Bytes(bytes) => ottla_java::json::base64(self.out, bytes),
        }
    }

    fn integer(&mut self, value: impl itoa::Integer, is_quoted: bool) {
        self.number(itoa::Buffer::new().format(value), is_quoted);
    }

    fn number(&mut self, text: &str, is_quoted: bool) {
        let quote = if is_quoted { "\"" } else { "" };
        [quote, text, quote]
            .into_iter()
            .for_each(|part| self.put(part));
    }

    fn string(&mut self, text: &str) {
        write_string(text, self.style, self.out);
    }

    /// Prints a `google.protobuf.Value`.
    fn dynamic_value(
        &mut self,
        message: &'a MessageType,
        mut fields: OccurrenceRange,
        depth: usize,
    ) -> CodecResult {
        let Some((index, occurrences)) = self.found.next_field(&mut fields) else {
            return self.end("null");
        };
        let member = &message.members[index];
        if let (Kind::Scalar(Scalar::Double), WireValue::Eight(bits)) =
            (member.kind, self.found.raw(occurrences.end - 1))
            && !f64::from_bits(bits).is_finite()
        {
            return Err(Fault::new(format!(
                "a Value cannot be {} in JSON",
                f64::from_bits(bits)
            )));
        }
        self.field(member, occurrences, depth)
    }

    /// Prints a `Timestamp` or `Duration` as a string.
    fn time(&mut self, message: &'a MessageType, fields: &OccurrenceRange) -> CodecResult {
        let parts = (
            self.found.part(message, fields, 1, Scalar::Int64)?,
            self.found.part(message, fields, 2, Scalar::Int32)?,
        );
        let (ScalarValue::Long(seconds), ScalarValue::Int(nanos)) = parts else {
            return Err(message.redefinition_error());
        };

        let text = match message.well_known {
            Some(WellKnown::Timestamp) => check_timestamp(Timestamp {
                seconds,
                nanos: nanos as i32,
            })?
            .to_string(),
            _ => check_duration(Duration {
                seconds,
                nanos: nanos as i32,
            })?
            .to_string(),
        };
        self.string(&text);
        Ok(())
    }

    fn field_mask(&mut self, message: &'a MessageType, fields: &OccurrenceRange) -> CodecResult {
        let mut paths = Vec::new();
        for at in self.found.of(
            message,
            fields,
            message.well_known_scalar(1, Scalar::String, true)?,
        ) {
            match Scalar::String.read(self.found.raw(at))? {
                ScalarValue::Text(path) if !path.is_empty() => paths.push(camel_case(path)),
                _ => {}
            }
        }
        self.string(&paths.join(","));
        Ok(())
    }

    /// Prints a `google.protobuf.Any`. Content of an unknown type is printed as base64, or is an
    /// error with `as_java`.
    fn any(&mut self, any: &'a MessageType, fields: &OccurrenceRange, depth: usize) -> CodecResult {
        let parts = (
            self.found.part(any, fields, 1, Scalar::String)?,
            self.found.part(any, fields, 2, Scalar::Bytes)?,
        );
        let (ScalarValue::Text(url), ScalarValue::Bytes(bytes)) = parts else {
            return Err(any.redefinition_error());
        };
        if url.is_empty() && bytes.is_empty() {
            return self.end("{}");
        }

        self.put("{\"@type\":");
        self.string(url);

        let types = self.types;
        let content = self.found.push(bytes);
        match types.resolve_type_url(url) {
            Ok(message) if message.well_known.is_some() => {
                self.put(",\"value\":");
                self.message(message, content, depth + 1)?;
            }
            Ok(message) => {
                let fields = self.found.open(message, content)?;
                self.fields(message, fields, depth)?;
            }
            Err(unknown) if self.style.as_java => return Err(unknown),
            Err(_) => {
                self.put(&format!(",\"{ANY_BYTES_KEY}\":"));
                self.plain(ScalarValue::Bytes(bytes));
            }
        }

        self.end("}")
    }
}
