//! The metastore: streams, tables, custom types, and dependencies between sources.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::{Name, SqlType};

use crate::source::Source;
use crate::wording::join_with_conjunction;

#[derive(Clone, Default)]
pub(crate) struct Metastore {
    pub(crate) sources: BTreeMap<Name, Arc<Source>>,
    pub(crate) types: BTreeMap<Name, SqlType>,
    /// The inputs of each `CREATE … AS SELECT` source. Kept after its query is terminated.
    pub(crate) origins: BTreeMap<Name, BTreeSet<Name>>,
}

impl Metastore {
    pub(crate) fn dependents(&self, name: &str) -> Vec<Name> {
        self.origins
            .iter()
            .filter(|(_, origins)| origins.contains(name))
            .map(|(dependent, _)| dependent.clone())
            .collect()
    }

    /// Whether `name` depends on `origin`, directly or transitively.
    pub(crate) fn is_derived_from(&self, name: &Name, origin: &Name) -> bool {
        let mut open = vec![name];
        let mut seen = BTreeSet::new();
        while let Some(next) = open.pop() {
            open.extend(
                self.origins
                    .get(next)
                    .into_iter()
                    .flatten()
                    .filter(|each| seen.insert(*each)),
            );
        }
        seen.contains(origin)
    }

    /// Returns a hint listing sources that match `name` ignoring case, or an empty string.
    pub(crate) fn did_you_mean(&self, name: &str, kind: Option<SourceKind>) -> String {
        const QUOTE_HINT: &str =
            "Hint: wrap the source name in double quotes to make it case-sensitive.";

        let upper = name.to_uppercase();
        let alike: Vec<_> = self
            .sources
            .values()
            .filter(|source| {
                source.name.to_uppercase() == upper && kind.is_none_or(|kind| kind == source.kind)
            })
            .collect();

        match alike[..] {
            [] => String::new(),
            [only] if only.name.chars().any(char::is_lowercase) => {
                format!("\nDid you mean \"{}\"? {QUOTE_HINT}", only.name)
            }
            [only] => format!(
                "\nDid you mean {}? Hint: try removing double quotes from the source name.",
                only.name
            ),
            _ => {
                let names = join_with_conjunction(
                    alike
                        .iter()
                        .map(|source| format!("\"{}\" ({})", source.name, source.kind.keyword())),
                    "or",
                );

                format!(
                    "\nDid you mean {}? {QUOTE_HINT}",
                    // A list of three or more has a comma before the "or".
                    if alike.len() > 2 {
                        names.replace(") or \"", "), or \"")
                    } else {
                        names
                    }
                )
            }
        }
    }
}
