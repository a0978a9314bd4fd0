//! The names of a result's columns.

use std::collections::HashSet;

use ottla_sql_language::Name;
use ottla_sql_language::aliases::Aliases;

/// Adds numeric suffixes to duplicate names, because JSON keys must be unique.
pub(super) fn deduplicate_names(mut names: Vec<Name>) -> Vec<Name> {
    let mut numbering = Aliases::excluding_names(names.iter().map(|name| &**name));
    let mut seen = HashSet::new();
    for name in &mut names {
        if !seen.insert(name.clone()) {
            *name = numbering.unique_alias(name);
        }
    }
    names
}
