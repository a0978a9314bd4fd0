//! The table of all short commands. Help, completions and man pages are generated from it.

use super::definition::ShortCommand;
use super::{acls, configs, groups, records, topics};

/// The first verb of each noun is its default.
pub(crate) const SHORT_COMMANDS: &[ShortCommand] = &[
    topics::LIST,
    topics::CREATE,
    topics::DESCRIBE,
    topics::ALTER,
    topics::DELETE,
    topics::PURGE,
    topics::EXPORT,
    topics::APPLY,
    records::PRODUCE,
    records::CONSUME,
    groups::LAG,
    groups::LIST,
    groups::DESCRIBE,
    groups::RESET,
    groups::DELETE,
    groups::DELETE_OFFSETS,
    configs::GET,
    configs::SET,
    configs::UNSET,
    acls::LIST,
    acls::ALLOW,
    acls::DENY,
    acls::REMOVE,
];

pub(crate) fn find_by_noun(noun: &str) -> Vec<&'static ShortCommand> {
    SHORT_COMMANDS
        .iter()
        .filter(|short| short.nouns.contains(&noun))
        .collect()
}
