//! SELECT and its clauses.

use super::expression::{Expr, Identifier, TimeUnit};
use crate::error::Span;

/// The maximum number of hopping windows that one row may fall into.
pub const MAX_WINDOWS_PER_ROW: i64 = 100_000;

/// A span that always compares equal, so that derived `PartialEq` ignores positions.
#[derive(Clone, Copy, Debug, Default, Eq)]
pub struct NodeSpan(pub Span);

impl PartialEq for NodeSpan {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    pub select: Vec<SelectItem>,
    pub from: Relation,
    pub joins: Vec<Join>,
    pub window: Option<Window>,
    pub filter: Option<Expr>,
    pub group_by: Vec<Expr>,
    pub partition_by: Vec<Expr>,
    pub having: Option<Expr>,
    /// `None` only for pull queries. Persistent queries default to `Changes`.
    pub emit: Option<Emit>,
    pub limit: Option<u32>,
    pub at: NodeSpan,
}

impl Query {
    pub fn is_pull(&self) -> bool {
        self.emit.is_none()
    }
}

#[derive(Clone, Debug, PartialEq)]
pub enum SelectItem {
    /// `*` or `source.*`.
    All {
        source: Option<Identifier>,
        at: NodeSpan,
    },
    /// `base->*`.
    StructAll { base: Expr },
    Single {
        expression: Expr,
        alias: Option<Identifier>,
    },
}

/// A stream or table in FROM or JOIN.
#[derive(Clone, Debug, PartialEq)]
pub struct Relation {
    pub source: Identifier,
    /// The alias, which defaults to the source name.
    pub alias: Identifier,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Join {
    pub kind: JoinKind,
    pub relation: Relation,
    pub within: Option<Within>,
    pub on: Expr,
    pub at: NodeSpan,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Outer,
}

/// A join window. `WITHIN size` sets both `before` and `after` to `size`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Within {
    pub before: Interval,
    pub after: Interval,
    pub grace: Option<Interval>,
}

/// A duration, in the unit that the statement used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    pub amount: i64,
    pub unit: TimeUnit,
}

impl Interval {
    /// Converts to milliseconds. The parser has already rejected negative values and overflow.
    pub fn millis(self) -> i64 {
        self.amount.saturating_mul(self.unit.millis())
    }
}

#[derive(Clone, Debug, PartialEq)]
pub struct Window {
    /// The optional window name, which is ignored.
    pub name: Option<Identifier>,
    pub kind: WindowKind,
    pub retention: Option<Interval>,
    pub grace: Option<Interval>,
    pub at: NodeSpan,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WindowKind {
    Tumbling { size: Interval },
    Hopping { size: Interval, advance: Interval },
    Session { gap: Interval },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Emit {
    Changes,
    Final,
}
