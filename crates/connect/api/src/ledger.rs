//! The discrepancy ledger, in which a task records altered values and missed changes.

use std::fmt::{self, Display};

use ottla_wire::common::escape;

/// One way in which the copy of a table or column differs from its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discrepancy {
    /// A fixed kebab-case id, such as `unconvertible-value`. It is a metric label, and identifies
    /// the ledger entry together with `table` and `column`.
    pub kind: &'static str,
    /// The table's qualified name, or the topic or index if no table is known.
    pub table: String,
    pub column: Option<String>,
    /// What happened. Contains no table name, column name or user data.
    pub problem: String,
    /// The setting or command that prevents the problem or repairs the copy.
    pub suggested_fix: String,
}

impl Discrepancy {
    pub fn new(
        kind: &'static str,
        table: impl Display,
        problem: impl Into<String>,
        suggested_fix: impl Into<String>,
    ) -> Discrepancy {
        Discrepancy {
            kind,
            table: table.to_string(),
            column: None,
            problem: problem.into(),
            suggested_fix: suggested_fix.into(),
        }
    }

    pub fn in_column(self, column: impl Into<String>) -> Discrepancy {
        Discrepancy {
            column: Some(column.into()),
            ..self
        }
    }
}

/// One line, as in `public.plans.lasts: a month has become 30.4375 days; set …`.
impl Display for Discrepancy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Discrepancy {
            table,
            column,
            problem,
            suggested_fix,
            ..
        } = self;
        let dot = if column.is_some() { "." } else { "" };
        f.write_str(&escape::line(&format!(
            "{table}{dot}{}: {problem}; {suggested_fix}",
            column.as_deref().unwrap_or_default()
        )))
    }
}

/// The worker's side of [`Context::record`](crate::Context::record).
pub trait Ledger: Send + Sync {
    /// Counts an occurrence at `offset`. Without an offset, only ensures that the entry exists.
    fn enter(&self, discrepancy: &Discrepancy, offset: Option<&dyn Display>);
}
