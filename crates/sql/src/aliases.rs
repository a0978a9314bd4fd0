//! The names that columns get when a statement gives none.

use std::collections::{HashMap, HashSet};

use ottla_sql_language::ast::{Expr, ExprKind};
use ottla_sql_language::{Column, Name};

const GENERATED: &str = "KSQL_COL";

/// The stem of the name of a join's key that no source has.
pub(crate) const SYNTHETIC_KEY: &str = "ROWKEY";

/// Hands out names that differ from those of given columns, and from each other.
#[derive(Default)]
pub(crate) struct Aliases {
    /// The numbers that are taken, by stem. A name without a number takes 0.
    taken: HashMap<String, HashSet<u32>>,
    /// The first number that may be free, by stem.
    next: HashMap<String, u32>,
}

impl Aliases {
    pub(crate) fn avoiding<'a>(columns: impl IntoIterator<Item = &'a Column>) -> Aliases {
        let mut aliases = Aliases::default();
        for column in columns {
            let (stem, number) = split(&column.name);
            aliases.taken.entry(stem.to_owned()).or_default().insert(number);
        }
        aliases
    }

    /// A struct's field keeps its name if that is free, and every other expression is numbered.
    pub(crate) fn of(&mut self, expression: &Expr) -> Name {
        match &expression.kind {
            ExprKind::Dereference { field, .. } => self.with_stem(split(field).0),
            _ => self.with_stem(GENERATED),
        }
    }

    pub(crate) fn with_stem(&mut self, stem: &str) -> Name {
        let next = self.next.entry(stem.to_owned()).or_default();
        while self.taken.get(stem).is_some_and(|taken| taken.contains(next)) {
            *next += 1;
        }
        let name = if *next == 0 && stem != GENERATED { stem.into() } else { format!("{stem}_{next}").into() };
        *next += 1;
        name
    }
}

/// What a source's column is called inside a join.
pub(crate) fn joined(source: &str, column: &str) -> Name {
    format!("{source}_{column}").into()
}

fn split(name: &str) -> (&str, u32) {
    let numbered = name.rsplit_once('_').filter(|(_, digits)| digits.bytes().all(|byte| byte.is_ascii_digit()));
    numbered.and_then(|(stem, digits)| Some((stem, digits.parse().ok()?))).unwrap_or((name, 0))
}
