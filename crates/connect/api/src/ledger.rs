//! What a task tells the ledger: each value that does not arrive as the source has it, and each
//! change that does not arrive at all.

use std::fmt::{self, Display};

use ottla_wire::common::inert;

/// One way in which the copy of a table or column differs from its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Discrepancy {
    /// A few words with hyphens, such as `unconvertible-value`. It is a label of a metric, and with
    /// `table` and `column` it names the ledger's entry, so it holds nothing that varies.
    pub kind: &'static str,
    /// The table's qualified name, or the topic or index if no table is known.
    pub table: String,
    pub column: Option<String>,
    /// What has happened, without the names of table and column, and without a value of the user's.
    pub problem: String,
    /// The key or the command that keeps it from happening, or that repairs the copy.
    pub cure: String,
}

impl Discrepancy {
    pub fn new(kind: &'static str, table: impl Display, problem: impl Into<String>, cure: impl Into<String>) -> Discrepancy {
        Discrepancy { kind, table: table.to_string(), column: None, problem: problem.into(), cure: cure.into() }
    }

    pub fn in_column(self, column: impl Into<String>) -> Discrepancy {
        Discrepancy { column: Some(column.into()), ..self }
    }
}

/// One line, as in `public.plans.lasts: a month has become 30.4375 days; set …`.
impl Display for Discrepancy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Discrepancy { table, column, problem, cure, .. } = self;
        let dot = if column.is_some() { "." } else { "" };
        f.write_str(&inert::line(&format!("{table}{dot}{}: {problem}; {cure}", column.as_deref().unwrap_or_default())))
    }
}

/// The worker's side of [`Context::record`](crate::Context::record).
pub trait Ledger: Send + Sync {
    /// Counts one more case at an offset. Without one, it only makes sure that the entry exists.
    fn enter(&self, discrepancy: &Discrepancy, offset: Option<&dyn Display>);
}
