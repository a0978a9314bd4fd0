//! Expressions whose names and types have been resolved.

use std::collections::BTreeSet;

use ottla_sql_language::Value;
use ottla_sql_language::ast::ComparisonOperator;

use crate::function::{Function, Outcome};
use crate::types::Type;

/// A query-wide unique id for a column or lambda parameter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct ColumnId(pub(crate) usize);

#[derive(Clone, Debug)]
pub(crate) struct Expr {
    pub(crate) kind: Kind,
    pub(crate) ty: Type,
    pub(crate) arguments: Vec<Expr>,
    pub(crate) origin: Origin,
}

/// What the binder knows about a value besides its type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Origin {
    Plain,
    /// It is a whole number or a string only because the sampled values were.
    Inferred,
    /// PostgreSQL's `timestamp without time zone`. Any other TIMESTAMP is an instant.
    LocalTime,
    /// The days between two inferred dates, which also serve as an INTERVAL.
    DayCount,
    /// The same for two counts since 1970, with this many digits of a second.
    EpochDifference(u8),
}

/// Ignores the origin, which does not affect the value.
impl PartialEq for Expr {
    fn eq(&self, other: &Expr) -> bool {
        self.kind == other.kind && self.ty == other.ty && self.arguments == other.arguments
    }
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Kind {
    Column(ColumnId),
    Constant(Value),
    Call(Function),
    And,
    Or,
    Not,
    IsNull,
    /// A comparison. Both operands have the same type, ignoring decimal precision and scale.
    Compare(ComparisonOperator),
    /// The arguments are pairs of a condition and a result, and then the default.
    Case,
    Coalesce,
    /// The first argument is an array, and the last is the lambda's body.
    Lambda(Iteration),
    /// An index into the subqueries. The arguments are the probe values, then correlated columns.
    Subquery(usize),
}

/// How a lambda is applied to an array. Each element is bound to `item`.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Iteration {
    Transform {
        item: ColumnId,
    },
    Filter {
        item: ColumnId,
    },
    /// The second argument is the initial state.
    Reduce {
        item: ColumnId,
        state: ColumnId,
    },
}

impl Expr {
    pub(crate) fn new(kind: Kind, ty: Type, arguments: Vec<Expr>) -> Expr {
        Expr {
            origin: Origin::derive(&ty, &arguments),
            kind,
            ty,
            arguments,
        }
    }

    pub(crate) fn column(id: ColumnId, ty: Type) -> Expr {
        Expr::new(Kind::Column(id), ty, Vec::new())
    }

    pub(crate) fn constant(value: impl Into<Value>, ty: Type) -> Expr {
        Expr::new(Kind::Constant(value.into()), ty, Vec::new())
    }

    /// Builds a call, folding it if its arguments are constant and evaluation succeeds.
    pub(crate) fn call(function: Function, ty: Type, arguments: Vec<Expr>) -> Expr {
        let constants: Option<Vec<Value>> = arguments
            .iter()
            .map(|argument| argument.as_constant().cloned())
            .collect();
        let value = constants.filter(|_| !function.is_volatile).map(|values| {
            if !function.accepts_null && values.iter().any(Value::is_null) {
                Ok(Value::Null)
            } else {
                (function.body)(&values)
            }
        });
        match value {
            Some(Ok(value)) => Expr {
                origin: Origin::derive(&ty, &arguments),
                ..Expr::constant(value, ty)
            },
            _ => Expr::new(Kind::Call(function), ty, arguments),
        }
    }

    /// Builds a strict call: NULL if any argument is NULL.
    pub(crate) fn strict_call(
        name: &str,
        ty: Type,
        arguments: Vec<Expr>,
        body: impl Fn(&[Value]) -> Outcome + Send + Sync + 'static,
    ) -> Expr {
        Expr::call(Function::new(name, body), ty, arguments)
    }

    pub(crate) fn predicate(kind: Kind, arguments: Vec<Expr>) -> Expr {
        Expr::new(kind, Type::Boolean, arguments)
    }

    pub(crate) fn negated(self) -> Expr {
        Expr::predicate(Kind::Not, vec![self])
    }

    /// Returns the referenced columns, excluding lambda parameters.
    pub(crate) fn columns(&self) -> BTreeSet<ColumnId> {
        let mut columns: BTreeSet<ColumnId> = self.walk().filter_map(Expr::as_column).collect();
        for node in self.walk() {
            match node.kind {
                Kind::Lambda(Iteration::Transform { item } | Iteration::Filter { item }) => {
                    _ = columns.remove(&item)
                }
                Kind::Lambda(Iteration::Reduce { item, state }) => {
                    columns.retain(|column| ![item, state].contains(column))
                }
                _ => {}
            }
        }
        columns
    }

    pub(crate) fn has_subquery(&self) -> bool {
        self.walk()
            .any(|node| matches!(node.kind, Kind::Subquery(_)))
    }

    /// Returns whether the result depends only on the referenced columns.
    pub(crate) fn is_pure(&self) -> bool {
        !self.has_subquery() && !self.is_volatile()
    }

    pub(crate) fn is_volatile(&self) -> bool {
        self.walk()
            .any(|node| matches!(&node.kind, Kind::Call(function) if function.is_volatile))
    }

    pub(crate) fn as_constant(&self) -> Option<&Value> {
        if let Kind::Constant(value) = &self.kind {
            Some(value)
        } else {
            None
        }
    }

    pub(crate) fn as_column(&self) -> Option<ColumnId> {
        if let Kind::Column(id) = self.kind {
            Some(id)
        } else {
            None
        }
    }

    pub(crate) fn walk(&self) -> impl Iterator<Item = &Expr> {
        let mut pending = vec![self];
        std::iter::from_fn(move || {
            let next = pending.pop()?;
            pending.extend(next.arguments.iter().rev());
            Some(next)
        })
    }
}
