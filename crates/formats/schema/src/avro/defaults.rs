//! Validates the defaults of a new schema as leniently as Java: any string is valid for an enum or
//! a fixed type, and a default may match any branch of a union.

use super::syntax::Json;
use super::text::{describe_json, join_first_names};
use super::types::{Field, Id, Kind, Types};
use crate::limits::{AVRO_STEPS, DEPTH};
use crate::model::SchemaError;

/// Validates defaults under a work limit, because nested defaults can expand to a huge value.
#[derive(Default)]
pub(super) struct DefaultValidator {
    steps: usize,
}

enum AbortReason {
    TooLarge,
    ContainsOwner,
}

/// Returns the first branch that matches a default, like Java. Adds the work done to `steps`.
pub(super) fn find_default_branch(
    types: &Types,
    branches: &[Id],
    default: &Json<'_>,
    steps: &mut usize,
) -> Option<usize> {
    let mut check = DefaultValidator::default();
    let position = branches.iter().position(|&branch| {
        matches!(
            check.matches_type(types, branch, default, None, 0),
            Ok(true)
        )
    });
    *steps += check.steps;
    position
}

impl DefaultValidator {
    /// Validates a field's default. `owner` is the enclosing record, once type names are resolved.
    pub(super) fn check(
        &mut self,
        types: &Types,
        field: &Field,
        owner: Option<Id>,
    ) -> Result<(), SchemaError> {
        let Some(default) = &field.default else {
            return Ok(());
        };
        let reason = match self.matches_type(types, field.id, default, owner, 0) {
            Ok(true) => return Ok(()),
            Ok(false) => {
                let name = |id: Id| {
                    if let Kind::Pending(name) = &types[id].kind {
                        name
                    } else {
                        types[id].full_name()
                    }
                };

                let expected = match &types[field.id].kind {
                    Kind::Union(branches) => format!(
                        "[{}]",
                        join_first_names(branches.iter().map(|&id| name(id)))
                    ),
                    Kind::Pending(_) => {
                        format!(
                            "{}, which is not defined before this field",
                            join_first_names([name(field.id)].into_iter())
                        )
                    }
                    _ => join_first_names([name(field.id)].into_iter()),
                };

                format!(
                    "Invalid default: {} is not a value of the type {expected}",
                    describe_json(default)
                )
            }
            Err(AbortReason::ContainsOwner) => {
                "Invalid default: it contains the record that has the field".to_owned()
            }
            Err(AbortReason::TooLarge) => {
                return Err(SchemaError::TooLarge(format!(
                    "the defaults exceed the limit of {AVRO_STEPS} values or {DEPTH} levels"
                )));
            }
        };

        Err(SchemaError::Invalid(reason))
    }

    fn matches_type(
        &mut self,
        types: &Types,
        id: Id,
        value: &Json<'_>,
        owner: Option<Id>,
        depth: usize,
    ) -> Result<bool, AbortReason> {
        self.steps += 1;
        if self.steps > AVRO_STEPS || depth > DEPTH {
            return Err(AbortReason::TooLarge);
        }

        let mut all = |parts: &mut dyn Iterator<Item = (Id, Option<&Json<'_>>)>| {
            for (id, part) in parts {
                let Some(part) = part else { return Ok(false) };
                if !self.matches_type(types, id, part, owner, depth + 1)? {
                    return Ok(false);
                }
            }
            Ok(true)
        };

        match (&types[id].kind, value) {
            (Kind::Null, Json::Null)
            | (Kind::Boolean, Json::Bool(_))
            | (Kind::Float | Kind::Double, Json::Number(_) | Json::Double(_))
            | (Kind::String | Kind::Bytes | Kind::Enum(_) | Kind::Fixed(_), Json::String(_))
            | (Kind::Pending(_), Json::Object(_)) => Ok(true),
            (Kind::Int, _) => Ok(value.as_int().is_some()),
            (Kind::Long, _) => Ok(value.as_long().is_some()),
            (Kind::Array(inner), Json::Array(items)) => {
                all(&mut items.iter().map(|item| (*inner, Some(item))))
            }
            (Kind::Map(inner), Json::Object(members)) => {
                all(&mut members.values().map(|member| (*inner, Some(member))))
            }
            (Kind::Record(_), Json::Object(_)) if owner == Some(id) => {
                Err(AbortReason::ContainsOwner)
            }
            (Kind::Record(record), Json::Object(_)) => all(&mut record
                .fields
                .iter()
                .map(|(name, field)| (field.id, value.get(name).or(field.default.as_ref())))),
            (Kind::Union(branches), _) => {
                for &branch in branches {
                    if self.matches_type(types, branch, value, owner, depth)? {
                        return Ok(true);
                    }
                }
                Ok(false)
            }
            _ => Ok(false),
        }
    }
}
