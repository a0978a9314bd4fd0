//! Detects data loss when a record is re-encoded through JSON, so that the preview can warn.

use std::collections::{BTreeMap, BTreeSet};

use ottla_record_tools::record_json::ParsedRecord;
use ottla_schema::{BYTES_MARK, FIELD_NAME_SEPARATOR};
use ottla_serdes_core::Decoder;
use serde_json::value::RawValue;

use super::typed::{PartSchema, key_or_value};
use crate::problem::{Cause, Result};

const MAX_SCHEMA_LOOKUPS: usize = 20;

/// A value that differs after a conversion.
#[derive(Debug, PartialEq, Eq)]
enum Change {
    Rounded {
        before: String,
        after: String,
    },
    /// A bytes field changed, because Avro JSON uses Latin-1 and Protobuf JSON uses base64.
    Bytes {
        field: String,
    },
    /// A field or map key was renamed, for example by an alias or by normalizing the key `01`.
    Renamed {
        field: String,
    },
}

/// Warns if decoding to JSON drops data, such as unknown Protobuf fields.
pub(crate) async fn decoding_warning(
    typed: &PartSchema<'_>,
    original: &ParsedRecord,
) -> Option<String> {
    let bytes = key_or_value(original, typed.part)?;
    let writer = typed
        .writer_for_record(&original.headers, bytes)
        .await
        .ok()?
        .filter(|writer| writer.is_protobuf)?;
    let reencoded = writer.encode(&typed.decoded(original).await?).ok()?;
    let part = typed.part.name();
    let lost = bytes
        .len()
        .checked_sub(reencoded.len())
        .filter(|lost| *lost > 0)?;
    Some(format!(
        "The copy lacks {lost} bytes of the {part} that its JSON does not show, such as fields \
         that its schema lacks"
    ))
}

/// Compares records before and after re-encoding with a different schema.
pub(crate) struct Comparison<'a> {
    typed: &'a PartSchema<'a>,
    decoder: Option<Decoder>,
}

impl<'a> Comparison<'a> {
    pub(crate) fn new(typed: &'a PartSchema<'a>) -> Comparison<'a> {
        Comparison {
            typed,
            decoder: typed.comparing_decoder(),
        }
    }

    /// Warns if a number is rounded or a field renamed. Fails if a bytes field changes.
    pub(crate) async fn losses(
        &mut self,
        original: &ParsedRecord,
        copy: &ParsedRecord,
    ) -> Result<Option<String>> {
        let (Some(decoder), Some(bytes)) =
            (&mut self.decoder, key_or_value(original, self.typed.part))
        else {
            return Ok(None);
        };

        let before = self.typed.decode(decoder, original).await;
        let after = self.typed.decode(decoder, copy).await;
        let parsed = |json: &[u8]| serde_json::from_slice::<Box<RawValue>>(json).ok();
        let (Some(old), Some(new)) = (
            parsed(before.as_deref().unwrap_or(bytes)),
            after.as_deref().and_then(parsed),
        ) else {
            return Ok(None);
        };

        let mut changes = Vec::new();
        compare(&old, &new, "", &mut changes);
        let part = self.typed.part.name();
        let subject = &self.typed.subject;
        let mut renamed = None;
        let mut rounded = None;

        for change in changes {
            match change {
                // Schemaless JSON is assumed to use the target's notation for bytes.
                Change::Bytes { .. } if before.is_none() => {}
                Change::Bytes { field } => {
                    let place = if field.is_empty() {
                        format!("the {part}")
                    } else {
                        format!("the field '{field}' of the {part}")
                    };
                    let problem = Cause::Unsupported.because(format!(
                        "subject '{subject}' would store other bytes for {place}"
                    ));
                    return Err(problem.advise(
                        "edit it as that schema's JSON, or send the record without encoding it",
                    ));
                }
                Change::Renamed { field } => {
                    let risk = "so its bytes and numbers may change undetected";
                    renamed.get_or_insert_with(|| {
                        format!(
                            "Subject '{subject}' has another name for '{field}' of the {part}, \
                             {risk}"
                        )
                    });
                }
                Change::Rounded { before, after } => {
                    rounded.get_or_insert_with(|| {
                        format!(
                            "Subject '{subject}' rounds numbers of the {part}: {before} becomes \
                             {after}"
                        )
                    });
                }
            }
        }

        Ok(rounded
            .into_iter()
            .chain(renamed)
            .reduce(|first, second| format!("{first}. {second}")))
    }
}

/// Warns if the file was exported with a different schema, as bytes fields may then be misread.
pub(crate) async fn file_schema_warning(typed: &PartSchema<'_>, file: &str) -> Option<String> {
    let part = typed.part.name();
    let subject = &typed.subject;
    let leading_id = |rest: &str| {
        rest.trim_start_matches([':', ' '])
            .split(|c: char| !c.is_ascii_digit())
            .next()?
            .parse()
            .ok()
    };

    let mut ids: BTreeSet<Option<i32>> = BTreeSet::new();
    ids.extend(
        file.split(&format!("\"{part}SchemaId\""))
            .skip(1)
            .map(leading_id),
    );

    let mut has_all_ids = ids.len() <= MAX_SCHEMA_LOOKUPS;
    for id in ids {
        has_all_ids = has_all_ids && typed.has_id(id).await;
    }

    let risk = "A field of bytes keeps its value only if both schemas have the same format and \
                give it that type";
    (!has_all_ids).then(|| {
        format!(
            "The {part}s were decoded by a schema that subject '{subject}' does not have. {risk}"
        )
    })
}

fn members(json: &RawValue) -> Option<BTreeMap<String, &RawValue>> {
    serde_json::from_str(json.get()).ok()
}

/// Collects the values that differ. Fields that only the copy has are defaults, and are ignored.
fn compare(before: &RawValue, after: &RawValue, field: &str, changes: &mut Vec<Change>) {
    let items = |json| serde_json::from_str::<Vec<&RawValue>>(RawValue::get(json)).ok();
    match (members(before), members(after)) {
        (Some(old), Some(new)) => {
            // The encoder received JSON names, and prefers a JSON name over a declared name.
            let mut by_name = BTreeMap::new();
            for at in [1, 0] {
                by_name.extend(new.iter().filter_map(|(names, member)| {
                    Some((names.split(FIELD_NAME_SEPARATOR).nth(at)?, member))
                }));
            }

            for (names, member) in &old {
                let name = names.split(FIELD_NAME_SEPARATOR).next().unwrap_or(names);
                match by_name.get(name) {
                    Some(other) => compare(member, other, name, changes),
                    None if member.get() == "null" => {}
                    // The only member may be the tag of a union, which the copy omits.
                    None if old.len() == 1 && members(member).is_some() => {
                        compare(member, after, field, changes)
                    }
                    None => changes.push(Change::Renamed {
                        field: name.to_owned(),
                    }),
                }
            }
        }
        // A single-member object may be a tagged union, so compare its inner value.
        (Some(old), None) if old.len() == 1 => old
            .values()
            .for_each(|member| compare(member, after, field, changes)),
        _ => match (items(before), items(after)) {
            (Some(old), Some(new)) => old
                .iter()
                .zip(new)
                .for_each(|(old, new)| compare(old, new, field, changes)),
            _ => changes.extend(compare_scalars(before.get(), after.get(), field)),
        },
    }
}

/// Compares two JSON scalars. Only changed bytes and rounded numbers count as changes.
fn compare_scalars(before: &str, after: &str, field: &str) -> Option<Change> {
    if before == after || before == "null" {
        return None;
    }
    let text =
        |json: &str| serde_json::from_str::<String>(json).unwrap_or_else(|_| json.to_owned());
    let before = text(before);
    let after = text(after);
    if before.starts_with(BYTES_MARK) || after.starts_with(BYTES_MARK) {
        let latin1 = |marked: &str| marked.chars().map(|c| c as u8).collect();
        let bytes = |text: &str| {
            text.strip_prefix(BYTES_MARK)
                .map_or_else(|| text.as_bytes().to_vec(), latin1)
        };
        return (bytes(&before) != bytes(&after)).then(|| Change::Bytes {
            field: field.to_owned(),
        });
    }
    (normalize_decimal(&before)? != normalize_decimal(&after)?)
        .then_some(Change::Rounded { before, after })
}

/// Returns a number's sign, its digits without zeros at either end, and its power of ten.
fn normalize_decimal(number: &str) -> Option<(bool, String, i64)> {
    let (mantissa, exponent) = number.split_once(['e', 'E']).unwrap_or((number, "0"));
    let unsigned = mantissa.strip_prefix('-').unwrap_or(mantissa);
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let all_digits = format!("{whole}{fraction}");
    let exponent = exponent.parse::<i32>().ok().filter(|_| {
        !all_digits.is_empty() && all_digits.bytes().all(|byte| byte.is_ascii_digit())
    })?;
    let trailing_zeros = all_digits
        .trim_end_matches('0')
        .len()
        .abs_diff(all_digits.len());
    let power = i64::from(exponent) + trailing_zeros as i64 - fraction.len() as i64;
    Some(match all_digits.trim_matches('0') {
        "" => (false, String::new(), 0),
        digits => (mantissa.starts_with('-'), digits.to_owned(), power),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(before: &str, after: &str) -> usize {
        let parsed = |json| serde_json::from_str::<&RawValue>(json).unwrap();
        let mut changes = Vec::new();
        compare(parsed(before), parsed(after), "", &mut changes);
        changes.len()
    }

    #[test]
    fn a_field_that_cannot_be_compared_counts_unless_it_is_null() {
        assert_eq!(changes(r#"{"f":1,"g":1}"#, r#"{"alias":1,"g":1}"#), 1);
        assert_eq!(changes(r#"{"01":1}"#, r#"{"1":1}"#), 1);
        assert_eq!(
            changes(r#"{"unset":null,"b":null}"#, r#"{"b":"\ufdd0"}"#),
            0
        );
    }

    #[test]
    fn a_number_counts_as_rounded_only_if_its_value_has_changed() {
        for (before, after) in [
            (r#"{"a":[16777217.25]}"#, r#"{"a":[1.6777218E7]}"#),
            (
                r#"{"my_f":{"double":16777217.25}}"#,
                r#"{"myF\ufdd1my_f":1.6777218E7}"#,
            ),
            (
                r#"{"a\ufdd1b":16777217.25,"g":1}"#,
                r#"{"c\ufdd1a":1.6777218E7,"g":1}"#,
            ),
            (r#""9007199254740993""#, "9.007199254740992E15"),
            ("12345678901234567.3456", "1.2345678901234568E16"),
        ] {
            assert_eq!(changes(before, after), 1, "{before}");
        }

        for (before, after) in [
            ("3", "3.0"),
            ("-0.0", "0"),
            ("1200", "1.2E3"),
            ("12.34", "12.3400"),
            ("1", r#""RED""#),
        ] {
            assert_eq!(changes(before, after), 0, "{before}");
        }
    }
}
