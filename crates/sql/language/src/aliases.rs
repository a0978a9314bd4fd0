//! Generates names for columns without an explicit alias.

use std::collections::{HashMap, HashSet};

use crate::ast::{Expr, ExprKind};
use crate::name::Name;
use crate::schema::Column;

const GENERATED_PREFIX: &str = "KSQL_COL";

/// The base name of a join key that is not a column of any source.
pub const SYNTHETIC_KEY: &str = "ROWKEY";

/// Generates unique column aliases.
#[derive(Default)]
pub struct Aliases {
    /// The numeric suffixes in use, per base name. A name without a suffix occupies 0.
    taken: HashMap<String, HashSet<u32>>,
    /// The next suffix to try, per base name.
    next: HashMap<String, u32>,
}

impl Aliases {
    pub fn excluding_columns<'a>(columns: impl IntoIterator<Item = &'a Column>) -> Aliases {
        Aliases::excluding_names(columns.into_iter().map(|column| &*column.name))
    }

    pub fn excluding_names<'a>(names: impl IntoIterator<Item = &'a str>) -> Aliases {
        let mut aliases = Aliases::default();
        for name in names {
            let (stem, number) = split_numeric_suffix(name);
            aliases
                .taken
                .entry(stem.to_owned())
                .or_default()
                .insert(number);
        }
        aliases
    }

    /// Generates an alias: a struct field's own name if unused, otherwise a numbered name.
    pub fn of(&mut self, expression: &Expr) -> Name {
        self.alias_for_field(
            if let ExprKind::Dereference { field, .. } = &expression.kind {
                Some(field)
            } else {
                None
            },
        )
    }

    /// Like [`Aliases::of`], given just the struct field name (`None` for other expressions).
    pub fn alias_for_field(&mut self, field: Option<&str>) -> Name {
        self.unique_alias(field.map_or(GENERATED_PREFIX, |field| split_numeric_suffix(field).0))
    }

    pub fn unique_alias(&mut self, stem: &str) -> Name {
        let next = self.next.entry(stem.to_owned()).or_default();
        while self
            .taken
            .get(stem)
            .is_some_and(|taken| taken.contains(next))
        {
            *next += 1;
        }
        let name = if *next == 0 && stem != GENERATED_PREFIX {
            stem.into()
        } else {
            format!("{stem}_{next}").into()
        };
        *next += 1;
        name
    }
}

/// Returns a column's name within a join: `SOURCE_COLUMN`.
pub fn join_column_name(source: &str, column: &str) -> Name {
    format!("{source}_{column}").into()
}

fn split_numeric_suffix(name: &str) -> (&str, u32) {
    let numbered = name
        .rsplit_once('_')
        .filter(|(_, digits)| digits.bytes().all(|byte| byte.is_ascii_digit()));
    numbered
        .and_then(|(stem, digits)| Some((stem, digits.parse().ok()?)))
        .unwrap_or((name, 0))
}
