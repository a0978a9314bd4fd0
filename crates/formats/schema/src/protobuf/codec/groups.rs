//! Detects message fields that may have been proto2 groups in the original `.proto` file.
//!
//! A registry prints the compiled `optional group LineItem = 1 {…}` as a nested message plus
//! `optional .M.LineItem lineitem = 1`, and the schema id depends on that text. Groups and messages
//! are encoded differently, and generated code skips the wrong encoding. The text is ambiguous, so
//! writers fail or warn depending on how likely a group is.

use std::collections::HashSet;

use ottla_wire::common::errors::escaped_excerpt;

use super::types::{GroupLikelihood, Kind, Types};
use crate::protobuf::names::{Scope, SymbolTable};
use crate::protobuf::tree::Field;

pub(super) const CLI_HINT: &str =
    "produce with the original .proto file, --value-schema-id or --key-schema-id, and no registry";

impl GroupLikelihood {
    /// Estimates whether a proto2 message field declared in `scope` was originally a group.
    pub(super) fn of(field: &Field, scope: Scope, names: &SymbolTable<'_>) -> GroupLikelihood {
        // Compiled descriptors use fully qualified type names, so anything else is hand-written.
        let Some(full_name) = field.kind.name().filter(|name| name.starts_with('.')) else {
            return GroupLikelihood::No;
        };
        let name = full_name.rsplit('.').next().unwrap_or_default();
        let has_name_of_group = name.starts_with(|first: char| first.is_ascii_uppercase())
            && field.name == name.to_ascii_lowercase();
        if !has_name_of_group || names.below(scope, name) != names.find_type(scope, full_name) {
            return GroupLikelihood::No;
        }
        let has_several_words = name
            .as_bytes()
            .windows(2)
            .any(|pair| pair[0].is_ascii_lowercase() && pair[1].is_ascii_uppercase());
        if has_several_words {
            GroupLikelihood::Probably
        } else {
            GroupLikelihood::Possibly
        }
    }
}

pub fn rejection_message(advice: &str) -> String {
    format!(
        "the field looks like a group, which a registry's text does not mark, so readers would \
         lose it; {advice}"
    )
}

pub fn warning(fields: &str, advice: &str) -> String {
    format!(
        "a registry's text does not mark groups; if the source declares {fields} with 'group', \
         readers lose that, so {advice}"
    )
}

/// Lists the possible group fields reachable from a message, or `None` if there are none.
pub(super) fn list_possible_groups(types: &Types, message: usize) -> Option<String> {
    let mut seen = HashSet::from([message]);
    let mut pending = vec![message];
    let mut fields = Vec::new();
    while let Some(message) = pending.pop().map(|index| &types.messages[index]) {
        for member in &message.members {
            if member.was_group == GroupLikelihood::Possibly {
                fields.push(escaped_excerpt(&format!(
                    "{:.80}.{}",
                    message.name(),
                    member.name
                )));
            }
            if let Kind::Message(inner) = member.kind
                && seen.insert(inner)
            {
                pending.push(inner);
            }
        }
    }

    let more = if fields.len() > 5 { " and more" } else { "" };
    let named = fields
        .chunks(5)
        .next()?
        .join(", ")
        .replace(char::is_control, "\u{fffd}");
    Some(named + more)
}
