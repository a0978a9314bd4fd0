//! The expression AST, with traversal and rewriting.

use std::hash::{Hash, Hasher};

use crate::error::{Span, SqlResult};
use crate::name::Name;
use crate::types::SqlType;
use crate::value::Value;

#[derive(Clone, Debug, Eq)]
pub struct Identifier {
    pub name: Name,
    pub place: Span,
}

impl Identifier {
    /// Creates an identifier without a source position.
    pub fn new(name: impl Into<Name>) -> Self {
        Self {
            name: name.into(),
            place: Span::default(),
        }
    }
}

impl PartialEq for Identifier {
    fn eq(&self, other: &Self) -> bool {
        self.name == other.name
    }
}

/// An expression with its source span. `Display` matches ksqlDB's messages.
#[derive(Clone, Debug, Eq)]
pub struct Expr {
    pub kind: ExprKind,
    pub place: Span,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub enum ExprKind {
    /// The parser makes NULL, BOOLEAN, INTEGER, BIGINT, DOUBLE (`1e3`), DECIMAL (`1.5`) and STRING;
    /// a minus before digits is part of the number.
    Literal(Value),
    /// `name` or `source.name`.
    Column {
        source: Option<Name>,
        name: Name,
    },
    /// A reference to a parameter of an enclosing lambda.
    LambdaVariable(Name),
    /// A unit of time as a function's argument, as in `TIMESTAMPADD(HOURS, …)`.
    IntervalUnit(TimeUnit),
    /// `base->field`.
    Dereference {
        base: Box<Expr>,
        field: Name,
    },
    /// `base[index]`.
    Subscript {
        base: Box<Expr>,
        index: Box<Expr>,
    },
    /// `-value` or `+value`.
    Sign {
        negative: bool,
        value: Box<Expr>,
    },
    /// A binary arithmetic operation. `a || b` is parsed as a `CONCAT` call instead.
    Arithmetic {
        operator: ArithmeticOperator,
        left: Box<Expr>,
        right: Box<Expr>,
    },
    Comparison {
        operator: ComparisonOperator,
        left: Box<Expr>,
        right: Box<Expr>,
    },
    Logical {
        operator: LogicalOperator,
        left: Box<Expr>,
        right: Box<Expr>,
    },
    /// `NOT`. Also wraps the predicate in `NOT BETWEEN`, `NOT IN` and `NOT LIKE`.
    Not(Box<Expr>),
    IsNull(Box<Expr>),
    IsNotNull(Box<Expr>),
    Between {
        value: Box<Expr>,
        min: Box<Expr>,
        max: Box<Expr>,
    },
    In {
        value: Box<Expr>,
        list: Vec<Expr>,
    },
    Like {
        value: Box<Expr>,
        pattern: Box<Expr>,
        escape: Option<char>,
    },
    /// `CASE [operand] WHEN … THEN … [ELSE default] END`; each pair is a WHEN and its THEN.
    Case {
        operand: Option<Box<Expr>>,
        whens: Vec<(Expr, Expr)>,
        default: Option<Box<Expr>>,
    },
    Cast {
        value: Box<Expr>,
        to: SqlType,
    },
    /// `COUNT(*)` has no arguments, like `COUNT()`.
    Call {
        name: Name,
        arguments: Vec<Expr>,
    },
    /// Occurs only as an argument of a call.
    Lambda {
        parameters: Vec<Name>,
        body: Box<Expr>,
    },
    Array(Vec<Expr>),
    Map(Vec<(Expr, Expr)>),
    Struct(Vec<(Name, Expr)>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ArithmeticOperator {
    Add,
    Subtract,
    Multiply,
    Divide,
    Modulus,
}

impl ArithmeticOperator {
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Add => "+",
            Self::Subtract => "-",
            Self::Multiply => "*",
            Self::Divide => "/",
            Self::Modulus => "%",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ComparisonOperator {
    Equal,
    NotEqual,
    LessThan,
    LessThanOrEqual,
    GreaterThan,
    GreaterThanOrEqual,
    IsDistinctFrom,
    IsNotDistinctFrom,
}

impl ComparisonOperator {
    pub fn symbol(self) -> &'static str {
        match self {
            Self::Equal => "=",
            Self::NotEqual => "<>",
            Self::LessThan => "<",
            Self::LessThanOrEqual => "<=",
            Self::GreaterThan => ">",
            Self::GreaterThanOrEqual => ">=",
            Self::IsDistinctFrom => "IS DISTINCT FROM",
            Self::IsNotDistinctFrom => "IS NOT DISTINCT FROM",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum LogicalOperator {
    And,
    Or,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum TimeUnit {
    Milliseconds,
    Seconds,
    Minutes,
    Hours,
    Days,
}

impl TimeUnit {
    pub fn millis(self) -> i64 {
        match self {
            Self::Milliseconds => 1,
            Self::Seconds => 1_000,
            Self::Minutes => 60_000,
            Self::Hours => 3_600_000,
            Self::Days => 86_400_000,
        }
    }

    /// Returns the unit's plural keyword, such as `HOURS`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Milliseconds => "MILLISECONDS",
            Self::Seconds => "SECONDS",
            Self::Minutes => "MINUTES",
            Self::Hours => "HOURS",
            Self::Days => "DAYS",
        }
    }
}

impl PartialEq for Expr {
    fn eq(&self, other: &Self) -> bool {
        self.kind == other.kind
    }
}

impl Hash for Expr {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.kind.hash(state);
    }
}

impl From<ExprKind> for Expr {
    fn from(kind: ExprKind) -> Self {
        Self {
            kind,
            place: Span::default(),
        }
    }
}

/// The shared implementation of `children` and `children_mut`.
macro_rules! children {
    ($kind:expr, $iter:ident, $deref:ident) => {
        match $kind {
            ExprKind::Literal(_)
            | ExprKind::Column { .. }
            | ExprKind::LambdaVariable(_)
            | ExprKind::IntervalUnit(_) => Vec::new(),
            ExprKind::Dereference { base: only, .. }
            | ExprKind::Sign { value: only, .. }
            | ExprKind::Not(only)
            | ExprKind::IsNull(only)
            | ExprKind::IsNotNull(only)
            | ExprKind::Cast { value: only, .. }
            | ExprKind::Lambda { body: only, .. } => vec![only.$deref()],
            ExprKind::Subscript {
                base: left,
                index: right,
            }
            | ExprKind::Arithmetic { left, right, .. }
            | ExprKind::Comparison { left, right, .. }
            | ExprKind::Logical { left, right, .. }
            | ExprKind::Like {
                value: left,
                pattern: right,
                ..
            } => vec![left.$deref(), right.$deref()],
            ExprKind::Between { value, min, max } => {
                vec![value.$deref(), min.$deref(), max.$deref()]
            }
            ExprKind::In { value, list } => std::iter::once(value.$deref()).chain(list).collect(),
            ExprKind::Case {
                operand,
                whens,
                default,
            } => {
                let whens = whens.$iter().flat_map(|(when, then)| [when, then]);
                operand
                    .$iter()
                    .map(|operand| operand.$deref())
                    .chain(whens)
                    .chain(default.$iter().map(|default| default.$deref()))
                    .collect()
            }
            ExprKind::Call {
                arguments: items, ..
            }
            | ExprKind::Array(items) => items.$iter().collect(),
            ExprKind::Map(entries) => entries
                .$iter()
                .flat_map(|(key, value)| [key, value])
                .collect(),
            ExprKind::Struct(fields) => fields.$iter().map(|(_, value)| value).collect(),
        }
    };
}

impl Expr {
    pub fn new(kind: ExprKind, place: Span) -> Self {
        Self { kind, place }
    }

    /// Creates an unqualified column reference.
    pub fn column(name: impl Into<Name>) -> Self {
        ExprKind::Column {
            source: None,
            name: name.into(),
        }
        .into()
    }

    pub fn literal(value: impl Into<Value>) -> Self {
        ExprKind::Literal(value.into()).into()
    }

    /// The direct subexpressions, in source order.
    pub fn children(&self) -> Vec<&Expr> {
        children!(&self.kind, iter, as_ref)
    }

    pub fn children_mut(&mut self) -> Vec<&mut Expr> {
        children!(&mut self.kind, iter_mut, as_mut)
    }

    /// Iterates over the expression tree in pre-order.
    pub fn walk(&self) -> impl Iterator<Item = &Expr> {
        let mut pending = vec![self];
        std::iter::from_fn(move || {
            let next = pending.pop()?;
            pending.extend(next.children().into_iter().rev());
            Some(next)
        })
    }

    /// Returns a copy rewritten top-down. A node returned by `replace` is not descended into.
    pub fn rewrite(
        &self,
        replace: &mut dyn FnMut(&Expr) -> SqlResult<Option<Expr>>,
    ) -> SqlResult<Expr> {
        let mut copy = self.clone();
        let mut pending = vec![&mut copy];
        while let Some(next) = pending.pop() {
            match replace(next)? {
                Some(replacement) => *next = replacement,
                None => pending.extend(next.children_mut().into_iter().rev()),
            }
        }
        Ok(copy)
    }
}
