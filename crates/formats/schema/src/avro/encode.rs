//! Encodes JSON text as a binary Avro record.
//!
//! Differs from `kafka-avro-console-producer`: input that it would drop or alter is rejected,
//! namely an unknown field, a character above U+00FF in bytes, and a number beyond the range of a
//! float. A missing field takes its default, and `"NaN"` is a number.

use super::binary::{end_block, strip_length_prefix, write_bytes, write_long};
use super::plan::CodecPlan;
use super::scalar::{self, Notation};
use super::syntax::{self, Json, Members};
use super::text::{describe_json, join_first_names, quote_excerpt};
use super::types::{Field, Id, Kind, Node, Record, Types};
use super::{defaults, union};
use crate::fault::Fault;
use crate::limits::{self, AVRO_DEPTH};

pub(super) fn encode(plan: &CodecPlan, text: &str, out: &mut Vec<u8>) -> Result<(), Fault> {
    let json = syntax::read(text, syntax::RECORD_DIALECT)
        .map_err(|error| Fault::new(error.to_string()))?;

    let start = out.len();
    let limit = limits::avro_converted_bytes(text.len());
    let mut encoder = Encoder {
        types: &plan.types,
        plan: Some(plan),
        out,
        start,
        limit,
        work: 0,
        depth: 0,
    };

    encoder.value(
        plan.types.root,
        &json,
        if plan.is_plain {
            Notation::Plain
        } else {
            Notation::Avro
        },
    )?;

    if plan.types.is_bare() {
        strip_length_prefix(out, start);
    }

    Ok(())
}

/// Encodes a default of type `id` at nesting level `depth`. A short default can expand hugely, so
/// the cost (one unit per 16 values or bytes) is also returned, even on error.
pub fn write_default(
    types: &Types,
    id: Id,
    default: &Json<'_>,
    depth: usize,
    out: &mut Vec<u8>,
) -> (Result<(), Fault>, usize) {
    let start = out.len();
    let mut encoder = Encoder {
        types,
        plan: None,
        out,
        start,
        limit: limits::avro_converted_bytes(0),
        work: 0,
        depth,
    };
    let result = encoder.value(id, default, Notation::Default);
    (result, (encoder.work + encoder.out.len() - start) / 16)
}

struct Encoder<'a> {
    types: &'a Types,
    /// `None` when encoding a default, which never names a union branch.
    plan: Option<&'a CodecPlan>,
    out: &'a mut Vec<u8>,
    /// The record's start offset in `out`, and its maximum length.
    start: usize,
    limit: usize,
    /// The number of values written. Counts toward the size limit, since values can be zero bytes.
    work: usize,
    depth: usize,
}

impl Encoder<'_> {
    fn value(&mut self, id: Id, json: &Json<'_>, notation: Notation) -> Result<(), Fault> {
        if self.depth >= AVRO_DEPTH {
            return Err(Fault::too_deep());
        }

        self.spend(1)?;
        let node = &self.types[id];
        self.depth += 1;

        let result = match (&node.kind, json) {
            (Kind::Record(record), Json::Object(members)) => self.record(record, members, notation),
            (Kind::Array(inner), Json::Array(items)) => self.array(*inner, items, notation),
            (Kind::Map(inner), Json::Object(members)) => self.map(*inner, members, notation),
            (Kind::Union(branches), _) => {
                self.branch(id, branches, json, notation)
                    .and_then(|(position, json)| {
                        write_long(self.out, position as i64);
                        self.value(branches[position], json, notation)
                    })
            }
            _ => self.scalar(node, json, notation),
        };

        self.depth -= 1;
        result
    }

    fn spend(&mut self, work: usize) -> Result<(), Fault> {
        self.work += work;
        if self.out.len() - self.start + self.work > self.limit {
            Err(Fault::too_large(self.limit))
        } else {
            Ok(())
        }
    }

    fn scalar(&mut self, node: &Node, json: &Json<'_>, notation: Notation) -> Result<(), Fault> {
        let value = scalar::read(node, json, notation)
            .ok_or_else(|| mismatch_error(&scalar::expectation(node, notation), json, notation))?;
        let size = if let Kind::Fixed(size) = node.kind {
            Some(size)
        } else {
            None
        };
        // Decimals are padded to the fixed size, so check the size limit before writing.
        if size.is_some_and(|size| size > self.limit) {
            return Err(Fault::too_large(self.limit));
        }
        value.write(size, self.out);
        Ok(())
    }

    fn record(
        &mut self,
        record: &Record,
        members: &Members<'_>,
        notation: Notation,
    ) -> Result<(), Fault> {
        // Java accepts unknown fields in a default.
        if notation != Notation::Default {
            check_keys(record, members)?;
        }
        for (name, field) in &record.fields {
            let result = match (
                find_field_member(record, name, field, members),
                &field.default,
            ) {
                (Some((_, json)), _) => self.value(field.id, json, notation),
                (None, Some(default)) => self.value(field.id, default, Notation::Default),
                (None, None) => Err(Fault::new("the field is missing and has no default")),
            };
            result.map_err(|fault| fault.in_field(name))?;
        }
        Ok(())
    }

    fn array(&mut self, inner: Id, items: &[Json<'_>], notation: Notation) -> Result<(), Fault> {
        write_long(self.out, items.len() as i64);
        for (index, item) in items.iter().enumerate() {
            self.value(inner, item, notation)
                .map_err(|fault| fault.in_item(index))?;
        }
        end_block(self.out, items.len());
        Ok(())
    }

    fn map(&mut self, inner: Id, members: &Members<'_>, notation: Notation) -> Result<(), Fault> {
        write_long(self.out, members.len() as i64);
        for (key, member) in members {
            write_bytes(self.out, key.as_bytes());
            self.value(inner, member, notation)
                .map_err(|fault| fault.in_entry(key.as_bytes()))?;
        }
        end_block(self.out, members.len());
        Ok(())
    }

    /// Selects the union branch for `json`. Returns the branch index and the unwrapped value.
    fn branch<'j, 't>(
        &mut self,
        id: Id,
        branches: &[Id],
        json: &'j Json<'t>,
        notation: Notation,
    ) -> Result<(usize, &'j Json<'t>), Fault> {
        let types = self.types;

        // `decode` prints a top-level union without its branch name in both notations.
        let may_be_bare = notation != Notation::Avro || self.depth == 1 || *json == Json::Null;

        // Avro notation wraps a value as `{"TYPE": value}`. If the value does not fit that type,
        // the object may be a bare record or map instead.
        let mut named = None;
        if let Json::Object(members) = json
            && let Some((key, inner)) = members
                .first()
                .filter(|_| members.len() == 1 && notation != Notation::Default)
            && let Some(&position) = self
                .plan
                .and_then(|plan| plan.union(id).positions.get(&**key))
        {
            named = Some((position, inner));
            let node = &types[branches[position]];
            let has_shape = match node.kind {
                Kind::Record(_) | Kind::Map(_) => matches!(inner, Json::Object(_)),
                Kind::Array(_) => matches!(inner, Json::Array(_)),
                _ => scalar::read(node, inner, notation).is_some(),
            };
            if has_shape {
                return Ok((position, inner));
            }
        }

        self.spend(branches.len() / 8)?;
        let bare = match (notation, json) {
            (Notation::Default, Json::Object(_)) => {
                defaults::find_default_branch(types, branches, json, &mut self.work)
            }
            _ => may_be_bare
                .then(|| union::choose_branch(types, branches, json, notation))
                .flatten(),
        };

        // If there is only one candidate branch, report its more specific error.
        let only = || {
            let is_meant = |kind: &Kind| {
                !matches!(kind, Kind::Null)
                    && (branches.len() <= 2
                        || matches!((kind, json), (Kind::Record(_), Json::Object(_))))
            };
            let mut meant = (0..branches.len())
                .filter(|&position| may_be_bare && is_meant(&types[branches[position]].kind));
            meant
                .next()
                .filter(|_| meant.next().is_none())
                .map(|position| (position, json))
        };

        bare.map(|position| (position, json))
            .or(named)
            .or_else(only)
            .ok_or_else(|| {
                let names =
                    join_first_names(branches.iter().map(|&branch| types[branch].full_name()));
                let expected = if may_be_bare {
                    "a value of one of the types"
                } else {
                    "{\"TYPE\": value} with one of the types"
                };
                mismatch_error(&format!("{expected} {names}"), json, notation)
            })
    }
}

/// Finds the JSON member that matches a field's name or alias. Returns its index and value.
fn find_field_member<'j, 't>(
    record: &Record,
    name: &str,
    field: &Field,
    members: &'j Members<'t>,
) -> Option<(usize, &'j Json<'t>)> {
    let mut aliases = field
        .aliases
        .iter()
        .filter(|alias| !record.fields.contains_key(*alias));
    let found = members
        .get_full(name)
        .or_else(|| aliases.find_map(|alias| members.get_full(alias.as_str())));
    found.map(|(position, _, json)| (position, json))
}

/// Fails if a JSON member is not used by any field of the record, by name or by alias.
fn check_keys(record: &Record, members: &Members<'_>) -> Result<(), Fault> {
    if members.keys().all(|key| record.fields.contains_key(key)) {
        return Ok(());
    }
    let mut is_used = vec![false; members.len()];
    for (position, _) in record
        .fields
        .iter()
        .filter_map(|(name, field)| find_field_member(record, name, field, members))
    {
        is_used[position] = true;
    }
    match members.keys().zip(is_used).find(|(_, is_used)| !is_used) {
        Some((key, _)) => Err(Fault::new(format!(
            "there is no field {}; the fields are {}",
            quote_excerpt(key),
            join_first_names(record.fields.keys().map(String::as_str))
        ))),
        None => Ok(()),
    }
}

fn mismatch_error(expected: &str, json: &Json<'_>, notation: Notation) -> Fault {
    let source = if notation == Notation::Default {
        " in the schema's default"
    } else {
        ""
    };
    Fault::new(format!(
        "expected {expected}, found {}{source}",
        describe_json(json)
    ))
}
