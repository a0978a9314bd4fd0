//! Finds the fields that may have been groups before their file was compiled.
//!
//! A registry's text for a descriptor shows `optional group LineItem = 1 {…}` as the field
//! `optional .M.LineItem lineitem = 1` beside its message, and the schema's id depends on that text.
//! A group has other bytes than a message, and generated classes pass over the wrong ones. The text
//! cannot prove which of the two a field is, so a writer refuses or warns by the odds.

use std::collections::HashSet;

use super::types::{Kind, Types, GroupLikelihood};
use crate::excerpt::excerpt;
use crate::protobuf::names::{SymbolTable, Scope};
use crate::protobuf::tree::Field;

/// The hint for CLI users.
pub(super) const CLI_HINT: &str = "produce with the original .proto file, --value-schema-id or --key-schema-id, and no registry";

impl GroupLikelihood {
    /// Estimates whether a proto2 message field declared in `scope` was originally a group.
    pub(super) fn of(field: &Field, scope: Scope, names: &SymbolTable<'_>) -> GroupLikelihood {
        // A compiler writes every type with its full name.
        let Some(full_name) = field.kind.name().filter(|name| name.starts_with('.')) else { return GroupLikelihood::No };
        let name = full_name.rsplit('.').next().unwrap_or_default();
        let has_name_of_group = name.starts_with(|first: char| first.is_ascii_uppercase()) && field.name == name.to_ascii_lowercase();
        if !has_name_of_group || names.below(scope, name) != names.find_type(scope, full_name) {
            return GroupLikelihood::No;
        }
        let has_several_words = name.as_bytes().windows(2).any(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase());
        if has_several_words { GroupLikelihood::Probably } else { GroupLikelihood::Possibly }
    }
}

/// Returns why a field that was probably a group is not written.
pub fn rejection_message(advice: &str) -> String {
    format!("the field looks like a group, which a registry's text does not mark, so readers would lose it; {advice}")
}

pub fn warning(fields: &str, advice: &str) -> String {
    format!("a registry's text does not mark groups; if the source declares {fields} with 'group', readers lose that, so {advice}")
}

/// Names the fields that were possibly groups, if records of a message can have any.
pub(super) fn list_possible_groups(types: &Types, message: usize) -> Option<String> {
    let (mut seen, mut open, mut fields) = (HashSet::from([message]), vec![message], Vec::new());
    while let Some(message) = open.pop().map(|index| &types.messages[index]) {
        for member in &message.members {
            if member.was_group == GroupLikelihood::Possibly {
                fields.push(excerpt(&format!("{:.80}.{}", message.name(), member.name)));
            }
            if let Kind::Message(inner) = member.kind
                && seen.insert(inner)
            {
                open.push(inner);
            }
        }
    }
    let more = if fields.len() > 5 { " and more" } else { "" };
    let named = fields.chunks(5).next()?.join(", ").replace(char::is_control, "\u{fffd}");
    Some(named + more)
}
