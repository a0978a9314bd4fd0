//! Rewrites a record of a writer's schema as one of a reader's, by "Schema Resolution" in Avro's
//! specification.
//!
//! Invariant: the output is valid for the reader's schema, and time and memory grow only with the
//! bytes that are there. Nulls, empty records and defaults take no bytes, so they are counted.

use std::ops::Range;

use ottla_schema::avro::varint::{read_long, write_long};
use ottla_schema::limits;
use serde_json::Value;

use super::types::{Fields, Name, Type, TypeId, Types, Unit};
use crate::error::{Result, invalid_record};

/// A record may have this many values, and [`VALUES_PER_BYTE`] more for each of its bytes.
const FREE_VALUES: usize = 1_000_000;
const VALUES_PER_BYTE: usize = 4;

/// What becomes of a field that only the writer has.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Surplus {
    Drop,
    Refuse,
}

/// Appends the rewritten record to `out`.
pub(crate) fn resolve(writer: &Types, reader: &Types, surplus: Surplus, data: &[u8], out: &mut Vec<u8>) -> Result<()> {
    let values_left = FREE_VALUES.saturating_add(data.len().saturating_mul(VALUES_PER_BYTE));
    let mut resolution = Resolution { writer, reader, surplus, data, out, values_left };
    resolution.value(writer.root, Some(reader.root), 0).map_err(invalid_record)?;
    match resolution.data.len() {
        0 => Ok(()),
        left => Err(invalid_record(format_args!("{left} bytes follow the value; another schema may have written it"))),
    }
}

/// As [`resolve`], for the data of a whole record, which has no length if its schema is `bytes`.
pub(crate) fn resolve_record(writer: &Types, reader: &Types, surplus: Surplus, data: &[u8], out: &mut Vec<u8>) -> Result<()> {
    if !writer.is_only_bytes() {
        return resolve(writer, reader, surplus, data, out);
    }
    let mut sized = Vec::new();
    write_sized(data, &mut sized);
    resolve(writer, reader, surplus, &sized, out)
}

/// Removes the length of the `bytes` that begin at `start`.
pub(crate) fn drop_length(bytes: &mut Vec<u8>, start: usize) {
    let mut content = &bytes[start..];
    read_long(&mut content);
    let end = bytes.len() - content.len();
    bytes.drain(start..end);
}

type Step<T = ()> = Result<T, String>;

const CUT_OFF: &str = "the record ends in the middle of a value";

struct Resolution<'a> {
    writer: &'a Types,
    reader: &'a Types,
    surplus: Surplus,
    data: &'a [u8],
    out: &'a mut Vec<u8>,
    values_left: usize,
}

impl<'a> Resolution<'a> {
    /// Rewrites one value, or skips it if nothing `wants` it.
    fn value(&mut self, id: TypeId, wants: Option<TypeId>, depth: usize) -> Step {
        self.count(1, depth)?;
        let (writer, reader) = (self.writer, self.reader);
        let written = &writer.all[id];
        if let Type::Union(branches) = written {
            let branch = self.choice(branches, "branch")?;
            return self.value(*branch, wants, depth + 1);
        }
        let wants = match wants.map(|id| &reader.all[id]) {
            Some(Type::Union(branches)) => Some(self.branch(written, branches)?),
            Some(wanted) if closeness(written, wanted).is_none() => {
                return Err(format!("{} cannot be read as {}", written.name(), wanted.name()));
            }
            _ => wants,
        };
        if let Some(unit) = writer.units.get(&id)
            && let Some(other) = wants.and_then(|id| reader.units.get(&id)).filter(|other| *other != unit)
        {
            let kind = if matches!(unit, Unit::Scale(_)) { "decimal" } else { "time" };
            return Err(format!("a {kind} {unit} cannot be read {other}"));
        }
        let wanted = wants.map(|id| &reader.all[id]);
        match (written, wanted) {
            (Type::Record(name, fields), Some(Type::Record(_, wanted))) => self.record(name, fields, wanted, depth),
            (Type::Record(_, fields), _) => fields.all.iter().try_for_each(|field| self.value(field.type_id, None, depth + 1)),
            (Type::Array(item) | Type::Map(item), Some(Type::Array(wanted) | Type::Map(wanted))) => {
                self.blocks(written, *item, Some(*wanted), depth)
            }
            (Type::Array(item) | Type::Map(item), _) => self.blocks(written, *item, None, depth),
            _ => self.scalar(written, wanted),
        }
    }

    /// Chooses the branch of the reader's union, and writes its index.
    fn branch(&mut self, written: &Type, branches: &[TypeId]) -> Step<TypeId> {
        let reader = self.reader;
        let rank = |(index, id): (usize, &TypeId)| Some((closeness(written, &reader.all[*id])?, index));
        let best = branches.iter().enumerate().filter_map(rank).min();
        let (_, index) = best.ok_or_else(|| format!("the reader's union has no branch for {}", written.name()))?;
        write_long(index as i64, self.out);
        Ok(branches[index])
    }

    fn scalar(&mut self, written: &Type, wanted: Option<&Type>) -> Step {
        let (before, start) = (self.data, self.out.len());
        let mut is_copied = true;
        match written {
            Type::Boolean if self.take(1)?[0] > 1 => return Err("a boolean is neither 0 nor 1".to_owned()),
            Type::Int | Type::Long => {
                let number = self.long()?;
                if matches!(written, Type::Int) && i32::try_from(number).is_err() {
                    return Err(format!("{number} is too large for an int"));
                }
                match wanted {
                    Some(Type::Float) => self.out.extend((number as f32).to_le_bytes()),
                    Some(Type::Double) => self.out.extend((number as f64).to_le_bytes()),
                    _ => write_long(number, self.out),
                }
                is_copied = false;
            }
            Type::Float => {
                let bytes = self.take(4)?.first_chunk().ok_or(CUT_OFF)?;
                if let Some(Type::Double) = wanted {
                    self.out.extend(f64::from(f32::from_le_bytes(*bytes)).to_le_bytes());
                    is_copied = false;
                }
            }
            Type::Double => _ = self.take(8)?,
            Type::Fixed(_, size) => _ = self.take(*size)?,
            Type::Bytes | Type::String => {
                let bytes = self.sized()?;
                write_sized(bytes, self.out);
                is_copied = false;
            }
            Type::Enum(_, symbols) => {
                let symbol = self.choice(&symbols.all, "symbol")?;
                if let Some(Type::Enum(name, known)) = wanted {
                    let index = known.places.get(symbol).copied().or(known.default);
                    write_long(index.ok_or_else(|| format!("{} has no symbol {symbol}, and no default", name.full))? as i64, self.out);
                }
                is_copied = false;
            }
            _ => {}
        }
        if wanted.is_none() {
            self.out.truncate(start);
        } else if is_copied {
            self.out.extend_from_slice(&before[..before.len() - self.data.len()]);
        }
        Ok(())
    }

    /// Rewrites the blocks of an array or a map.
    fn blocks(&mut self, written: &Type, item: TypeId, wants: Option<TypeId>, depth: usize) -> Step {
        loop {
            let count = self.long()?;
            // A negative count is followed by the size of its block.
            if count < 0 {
                self.long()?;
            }
            if wants.is_some() {
                write_long(count.saturating_abs(), self.out);
            }
            if count == 0 {
                return Ok(());
            }
            for _ in 0..count.unsigned_abs() {
                if let Type::Map(_) = written {
                    self.scalar(&Type::String, wants.map(|_| &Type::String))?;
                }
                self.value(item, wants, depth + 1)?;
            }
        }
    }

    fn record(&mut self, name: &Name, written: &Fields, wanted: &Fields, depth: usize) -> Step {
        let start = self.out.len();
        let at = |field: &str, problem: String| if depth < 8 { format!("{}.{field}: {problem}", name.simple) } else { problem };
        let mut spans: Vec<Option<Range<usize>>> = vec![None; wanted.all.len()];
        for field in &written.all {
            // A field with the name itself counts before one with an alias.
            let is_free = |place: &usize| {
                let own_name = &wanted.all[*place].name;
                *own_name == field.name || written.places.get(own_name).is_none_or(|other| written.all[*other].name != *own_name)
            };
            let place = wanted.places.get(&field.name).copied().filter(is_free).filter(|place| spans[*place].is_none());
            if place.is_none() && self.surplus == Surplus::Refuse {
                return Err(at(&field.name, "the schema has no such field, so its value would be lost".to_owned()));
            }
            let begin = self.out.len();
            self.value(field.type_id, place.map(|place| wanted.all[place].type_id), depth + 1).map_err(|it| at(&field.name, it))?;
            if let Some(place) = place {
                spans[place] = Some(begin..self.out.len());
            }
        }
        for (field, span) in wanted.all.iter().zip(&mut spans).filter(|(_, span)| span.is_none()) {
            let default = field.default.as_ref().ok_or_else(|| at(&field.name, "the record lacks it, and it has no default".to_owned()))?;
            let begin = self.out.len();
            self.default(field.type_id, default, depth + 1).map_err(|it| at(&field.name, it))?;
            *span = Some(begin..self.out.len());
        }
        if !spans.iter().flatten().is_sorted_by_key(|span| (span.start, span.end)) {
            let end = self.out.len();
            spans.into_iter().flatten().for_each(|span| self.out.extend_from_within(span));
            self.out.drain(start..end);
        }
        Ok(())
    }

    /// Writes the default of one of the reader's fields.
    fn default(&mut self, id: TypeId, json: &Value, depth: usize) -> Step {
        self.count(1 + json.as_str().map_or(0, |text| text.len() / 16), depth)?;
        let reader = self.reader;
        let invalid = || format!("the default is not a valid {}", reader.all[id].name());
        // JSON has no number for NaN and the infinities.
        let real = || json.as_f64().or_else(|| json.as_str()?.parse().ok().filter(|real: &f64| !real.is_finite())).ok_or_else(invalid);
        let latin_1 = |text: &str| text.chars().map(|letter| u8::try_from(letter).ok()).collect::<Option<Vec<u8>>>().ok_or_else(invalid);
        match (&reader.all[id], json) {
            (Type::Null, Value::Null) => {}
            (Type::Boolean, Value::Bool(flag)) => self.out.push(u8::from(*flag)),
            (Type::Int, _) => write_long(json.as_i64().filter(|number| i32::try_from(*number).is_ok()).ok_or_else(invalid)?, self.out),
            (Type::Long, _) => write_long(json.as_i64().ok_or_else(invalid)?, self.out),
            (Type::Float, _) => self.out.extend((real()? as f32).to_le_bytes()),
            (Type::Double, _) => self.out.extend(real()?.to_le_bytes()),
            (Type::String, Value::String(text)) => write_sized(text.as_bytes(), self.out),
            (Type::Bytes, Value::String(text)) => write_sized(&latin_1(text)?, self.out),
            (Type::Fixed(_, size), Value::String(text)) if text.chars().count() == *size => self.out.extend(latin_1(text)?),
            (Type::Enum(_, symbols), Value::String(symbol)) => {
                write_long(*symbols.places.get(symbol).ok_or_else(invalid)? as i64, self.out)
            }
            (Type::Array(item), Value::Array(items)) => {
                for value in items {
                    write_long(1, self.out);
                    self.default(*item, value, depth + 1)?;
                }
                self.out.push(0);
            }
            (Type::Map(item), Value::Object(entries)) => {
                for (key, value) in entries {
                    self.count(key.len() / 16, depth)?;
                    write_long(1, self.out);
                    write_sized(key.as_bytes(), self.out);
                    self.default(*item, value, depth + 1)?;
                }
                self.out.push(0);
            }
            (Type::Record(_, fields), Value::Object(values)) => {
                for field in &fields.all {
                    self.default(field.type_id, values.get(&field.name).or(field.default.as_ref()).ok_or_else(invalid)?, depth + 1)?;
                }
            }
            (Type::Union(branches), _) => {
                let start = self.out.len();
                for (index, branch) in (0..).zip(branches) {
                    write_long(index, self.out);
                    match self.default(*branch, json, depth + 1) {
                        Err(_) if self.values_left > 0 => self.out.truncate(start),
                        result => return result,
                    }
                }
                return Err(invalid());
            }
            _ => return Err(invalid()),
        }
        Ok(())
    }

    fn count(&mut self, values: usize, depth: usize) -> Step {
        self.values_left = self.values_left.saturating_sub(values);
        if self.values_left == 0 {
            return Err(format!("the record has more than {FREE_VALUES} values and {VALUES_PER_BYTE} for each byte"));
        }
        if depth > limits::DEPTH { Err(format!("the record nests deeper than {}", limits::DEPTH)) } else { Ok(()) }
    }

    fn long(&mut self) -> Step<i64> {
        Ok(read_long(&mut self.data).ok_or(CUT_OFF)?)
    }

    fn take(&mut self, length: usize) -> Step<&'a [u8]> {
        Ok(self.data.split_off(..length).ok_or(CUT_OFF)?)
    }

    fn sized(&mut self) -> Step<&'a [u8]> {
        let length = self.long()?;
        self.take(usize::try_from(length).map_err(|_| "a length is negative")?)
    }

    fn choice<'t, T>(&mut self, among: &'t [T], what: &str) -> Step<&'t T> {
        let index = self.long()?;
        usize::try_from(index).ok().and_then(|index| among.get(index)).ok_or_else(|| format!("there is no {what} with the index {index}"))
    }
}

/// Returns how well `wanted` fits a value of `written`: 0 is best, and `None` is not at all.
fn closeness(written: &Type, wanted: &Type) -> Option<u8> {
    match (written, wanted) {
        (Type::Fixed(_, size), Type::Fixed(_, other)) if size != other => None,
        (Type::Fixed(name, _), Type::Fixed(other, _))
        | (Type::Enum(name, _), Type::Enum(other, _))
        | (Type::Record(name, _), Type::Record(other, _)) => {
            let matches = [name.full == other.full, other.aliases.contains(&name.full), name.simple == other.simple];
            matches.iter().position(|matches| *matches).map(|rank| rank as u8)
        }
        (Type::Int, Type::Long)
        | (Type::Int | Type::Long, Type::Float)
        | (Type::Int | Type::Long | Type::Float, Type::Double)
        | (Type::Bytes, Type::String)
        | (Type::String, Type::Bytes) => Some(1),
        _ => (std::mem::discriminant(written) == std::mem::discriminant(wanted)).then_some(0),
    }
}

fn write_sized(bytes: &[u8], out: &mut Vec<u8>) {
    write_long(bytes.len() as i64, out);
    out.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn resolved(writer: &str, reader: &str, data: &[u8]) -> Result<Vec<u8>, String> {
        crate::avro::resolve_avro(writer, reader, data).map_err(|error| error.to_string())
    }

    fn record(name: &str, fields: &str) -> String {
        format!(r#"{{"type": "record", "name": "{name}", "fields": [{fields}]}}"#)
    }

    #[test]
    fn fields_are_matched_by_name_or_alias_and_get_their_defaults() {
        let writer = record("R", r#"{"name": "a", "type": "int"}, {"name": "gone", "type": "string"}, {"name": "old", "type": "int"}"#);
        let reader = record(
            "R",
            r#"{"name": "new", "aliases": ["old"], "type": ["null", "long"]}, {"name": "tags", "type": {"type": "array", "items": "string"},
                "default": ["x"]}, {"name": "a", "type": "float"}"#,
        );
        assert_eq!(resolved(&writer, &reader, &[2, 2, b'g', 6]).unwrap(), [&[2, 6, 2, 2, b'x', 0][..], &1f32.to_le_bytes()].concat());
        assert_eq!(resolved(&record("R", ""), &reader, &[]).unwrap_err(), "R.new: the record lacks it, and it has no default");
    }

    #[test]
    fn a_union_tells_records_of_one_shape_apart() {
        let [paid, refunded] = ["Paid", "Refunded"].map(|name| record(name, r#"{"name": "cents", "type": "long"}"#));
        assert_eq!(resolved(&refunded, &format!("[{paid}, {refunded}]"), &[8]).unwrap(), [2, 8]);
        assert_eq!(resolved(&refunded, &format!("[{paid}]"), &[8]).unwrap_err(), "the reader's union has no branch for Refunded");
        assert_eq!(resolved(&refunded, &paid, &[8]).unwrap_err(), "Refunded cannot be read as Paid");
    }

    #[test]
    fn a_decimal_is_not_read_with_another_scale() {
        let [cents, mills] =
            [2, 3].map(|scale| format!(r#"{{"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": {scale}}}"#));
        assert_eq!(resolved(&cents, &format!(r#"["null", {cents}]"#), &[2, 7]).unwrap(), [2, 2, 7]);
        assert_eq!(resolved(&cents, &mills, &[2, 7]).unwrap_err(), "a decimal with the scale 2 cannot be read with the scale 3");
    }

    #[test]
    fn a_time_is_not_read_in_another_unit() {
        let [millis, local, micros] = ["timestamp-millis", "local-timestamp-millis", "timestamp-micros"]
            .map(|name| format!(r#"{{"type": "long", "logicalType": "{name}"}}"#));
        assert_eq!([&local[..], r#""long""#].map(|reader| resolved(&millis, reader, &[2]).unwrap()), [[2], [2]]);
        assert_eq!(resolved(&millis, &micros, &[2]).unwrap_err(), "a time in milliseconds cannot be read in microseconds");
    }

    #[test]
    fn an_unknown_symbol_becomes_the_default() {
        let writer = r#"{"type": "enum", "name": "E", "symbols": ["A", "B"]}"#;
        let reader = r#"{"type": "enum", "name": "E", "symbols": ["B", "OTHER"], "default": "OTHER"}"#;
        assert_eq!([[0], [2]].map(|data| resolved(writer, reader, &data).unwrap()), [[2], [0]]);
    }

    #[test]
    fn a_few_bytes_cannot_claim_much_memory_or_stack() {
        let huge = [0xfe, 0xff, 0xff, 0xff, 0x0f];
        let same = |schema: &str, data: &[u8]| resolved(schema, schema, data).unwrap_err();
        assert_eq!(same(r#""string""#, &huge), CUT_OFF);
        assert!(same(r#"{"type": "array", "items": "null"}"#, &huge).starts_with("the record has more than"));
        assert!(same(&record("R", r#"{"name": "next", "type": "R"}"#), &[]).ends_with("the record nests deeper than 100"));
    }

    proptest! {
        #[test]
        fn what_is_written_is_valid_for_the_reader(data in prop::collection::vec(prop_oneof![8 => 0..5u8, 1 => any::<u8>()], 0..40)) {
            let writer = record("R", r#"{"name": "a", "type": {"type": "map", "values": "int"}}, {"name": "b", "type": ["null", "R", "bytes"]}"#);
            let reader = record(
                "R",
                r#"{"name": "b", "type": ["R", "string", "null"]}, {"name": "c", "type": "boolean", "default": true},
                   {"name": "a", "type": {"type": "map", "values": "double"}}"#,
            );
            if let Some(out) = (0..=data.len()).find_map(|end| resolved(&writer, &reader, &data[..end]).ok()) {
                prop_assert_eq!(resolved(&reader, &reader, &out), Ok(out.clone()));
            }
        }
    }
}
