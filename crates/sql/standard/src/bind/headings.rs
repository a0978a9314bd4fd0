//! The names of a result's columns.

use std::collections::HashSet;

use ottla_sql_language::Name;
use ottla_sql_language::aliases::Aliases;

/// Adds a number to each name that an earlier column has, because JSON has each name once.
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
