//! The AST for standard SQL queries.

use crate::ast::{
    ArithmeticOperator, ComparisonOperator, Emit, Identifier, LogicalOperator, Window, Within,
};
use crate::error::Span;
use crate::name::Name;
use crate::types::SqlType;
use crate::value::Value;

#[derive(Clone, Debug)]
pub struct Query {
    pub with: Vec<CommonTable>,
    pub is_recursive: bool,
    pub body: Body,
    pub order_by: Vec<OrderItem>,
    pub limit: Option<u64>,
    pub offset: u64,
    /// The EMIT clause, allowed only on the outermost query.
    pub emit: Option<Emit>,
}

/// `name [(columns)] AS (query)` after `WITH`.
#[derive(Clone, Debug)]
pub struct CommonTable {
    pub name: Identifier,
    pub columns: Vec<Identifier>,
    pub query: Query,
}

#[derive(Clone, Debug)]
pub enum Body {
    Select(Box<Select>),
    /// At least one row, each with at least one value.
    Values(Vec<Vec<Expr>>),
    /// A query in parentheses.
    Nested(Box<Query>),
    Set {
        operator: SetOperator,
        is_all: bool,
        left: Box<Body>,
        right: Box<Body>,
        place: Span,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SetOperator {
    Union,
    Intersect,
    Except,
}

#[derive(Clone, Debug)]
pub struct Select {
    pub distinct: Distinct,
    pub items: Vec<SelectItem>,
    /// The FROM clause. Comma-separated tables become a cross join.
    pub from: Option<Relation>,
    /// ksqlDB's `WINDOW TUMBLING`, `HOPPING` or `SESSION`.
    pub window: Option<Window>,
    pub filter: Option<Expr>,
    pub group_by: GroupBy,
    /// ksqlDB's `PARTITION BY`.
    pub partition_by: Vec<Expr>,
    pub having: Option<Expr>,
    pub qualify: Option<Expr>,
    pub place: Span,
}

#[derive(Clone, Debug)]
pub enum Distinct {
    No,
    Rows,
    On(Vec<Expr>),
}

#[derive(Clone, Debug)]
pub enum GroupBy {
    None,
    /// `GROUP BY ALL`: each selected expression that calls no aggregate.
    All,
    /// `GROUP BY (a, b)` is `GROUP BY a, b`, and `GROUP BY ()` has no key.
    Keys(Vec<Expr>),
    /// `ROLLUP`, `CUBE` or `GROUPING SETS`. Each set is a list of key indexes.
    Sets {
        keys: Vec<Expr>,
        sets: Vec<Vec<usize>>,
    },
}

#[derive(Clone, Debug)]
pub enum SelectItem {
    /// `*` or `name.*`, and the names after `EXCLUDE`.
    All {
        source: Option<Identifier>,
        except: Vec<Identifier>,
        place: Span,
    },
    /// `base->*` or `(base).*`.
    Fields(Expr),
    Single {
        expression: Expr,
        alias: Option<Identifier>,
    },
}

#[derive(Clone, Debug)]
pub struct Alias {
    pub name: Identifier,
    pub columns: Vec<Identifier>,
}

#[derive(Clone, Debug)]
pub enum Relation {
    /// A topic, declared source or CTE. Names containing a dot or hyphen keep their case as if
    /// quoted. Dots are always replaced with underscores.
    Named {
        name: Identifier,
        /// The name as written, if it has dots.
        dotted: Option<Name>,
        alias: Option<Alias>,
    },
    Derived {
        /// Whether the query may use the tables on its left.
        is_lateral: bool,
        query: Box<Query>,
        alias: Option<Alias>,
        place: Span,
    },
    /// `UNNEST(list)` or `GENERATE_SERIES(1, 9)`. Its arguments may use the tables on its left.
    Function {
        name: Identifier,
        arguments: Vec<Expr>,
        has_ordinality: bool,
        alias: Option<Alias>,
    },
    Join(Box<Join>),
}

#[derive(Clone, Debug)]
pub struct Join {
    pub kind: JoinKind,
    pub left: Relation,
    pub right: Relation,
    pub within: Option<Within>,
    pub condition: JoinCondition,
    pub place: Span,
}

/// A cross join is an inner join without a condition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JoinKind {
    Inner,
    Left,
    Right,
    Full,
}

#[derive(Clone, Debug)]
pub enum JoinCondition {
    None,
    On(Expr),
    Using(Vec<Identifier>),
    Natural,
}

#[derive(Clone, Debug)]
pub struct OrderItem {
    pub expression: Expr,
    pub is_descending: bool,
    /// `None` without NULLS FIRST or NULLS LAST.
    pub nulls_first: Option<bool>,
}

/// An expression and its full source span.
#[derive(Clone, Debug)]
pub struct Expr {
    pub kind: ExprKind,
    pub place: Span,
}

/// `NOT IN`, `NOT BETWEEN`, `NOT LIKE` and `IS NOT NULL` are a `Not` around the predicate, and
/// `IS TRUE` is `IS NOT DISTINCT FROM TRUE`.
#[derive(Clone, Debug)]
pub enum ExprKind {
    /// NULL, BOOLEAN, INTEGER, BIGINT, DOUBLE (`1e3`), DECIMAL (`1.5`, or an integer beyond BIGINT)
    /// or STRING. A minus before digits is part of the number.
    Literal(Value),
    /// `a`, `a.b` or `a.b.c`: a lambda parameter, or a column with optional table and fields.
    Path(Vec<Identifier>),
    /// `base->field`, or `base.field` where the base is not a path.
    Field {
        base: Box<Expr>,
        field: Identifier,
    },
    Subscript {
        base: Box<Expr>,
        index: Box<Expr>,
    },
    Sign {
        is_negative: bool,
        value: Box<Expr>,
    },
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
    /// An AND or OR chain, flattened to avoid deep recursion.
    Logical {
        operator: LogicalOperator,
        operands: Vec<Expr>,
    },
    Not(Box<Expr>),
    IsNull(Box<Expr>),
    Between {
        value: Box<Expr>,
        min: Box<Expr>,
        max: Box<Expr>,
    },
    In {
        value: Box<Expr>,
        list: Vec<Expr>,
    },
    /// `value operator ANY (query)`, or `ALL`. `IN (query)` is `= ANY`.
    Quantified {
        operator: ComparisonOperator,
        is_all: bool,
        value: Box<Expr>,
        query: Box<Query>,
    },
    Exists(Box<Query>),
    Subquery(Box<Query>),
    Case {
        operand: Option<Box<Expr>>,
        whens: Vec<(Expr, Expr)>,
        default: Option<Box<Expr>>,
    },
    /// Also `value::type` and `DATE '2024-01-31'`.
    Cast {
        value: Box<Expr>,
        to: CastType,
        is_try: bool,
    },
    Call(Box<Call>),
    /// Occurs only as an argument of a call.
    Lambda {
        parameters: Vec<Identifier>,
        body: Box<Expr>,
    },
    Array(Vec<Expr>),
    Map(Vec<(Expr, Expr)>),
    Struct(Vec<(Identifier, Expr)>),
    /// `(a, b)`, with at least two values.
    Row(Vec<Expr>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CastType {
    Sql(SqlType),
    /// `DECIMAL` or `NUMERIC` without a precision, which keeps every digit.
    AnyDecimal,
    Interval,
    /// `TIMESTAMP WITH TIME ZONE`.
    Instant,
}

/// A function call, or syntax that desugars to one:
///
/// | Text | Name and arguments |
/// |---|---|
/// | `a \|\| b`, `a ^ b` | `\|\|`, `POWER` |
/// | `a LIKE b [ESCAPE c]`, `ILIKE` | `LIKE(a, b[, c])`, `ILIKE` |
/// | `a ~ b`, `a ~* b`, and `!~` with a `Not` | `REGEXP_LIKE(a, b[, 'i'])` |
/// | `a->'b'`, `a->0`, `a->>b` | `->`, `->>` |
/// | `a = ANY(array)` | `= ANY(a, array)`; `<> ALL` has a `Not` |
/// | `EXTRACT(YEAR FROM a)` | `DATE_PART('YEAR', a)` |
/// | `SUBSTRING(a FROM b FOR c)` | `SUBSTR(a, b, c)` |
/// | `POSITION(a IN b)` | `STRPOS(b, a)` |
/// | `TRIM(BOTH a FROM b)`, `LEADING`, `TRAILING` | `BTRIM(b, a)`, `LTRIM`, `RTRIM` |
/// | `INTERVAL '1 day'`, `INTERVAL '3' MONTH`, `INTERVAL (n) DAY` | `INTERVAL(text)`, `INTERVAL(amount, 'MONTH')` |
/// | `a AT TIME ZONE b` | `TIMEZONE(b, a)` |
/// | `CURRENT_DATE`, `CURRENT_TIMESTAMP` | the same names, without arguments |
/// | `DATEADD(DAYS, …)`, with a unit as a bare word | the unit as a text |
#[derive(Clone, Debug)]
pub struct Call {
    /// The function name, in upper case.
    pub name: Identifier,
    /// Empty for `COUNT(*)`.
    pub arguments: Vec<Expr>,
    pub is_distinct: bool,
    /// `ORDER BY` after the arguments.
    pub order_by: Vec<OrderItem>,
    pub within_group: Vec<OrderItem>,
    pub filter: Option<Expr>,
    /// The OVER clause, with named windows already inlined.
    pub over: Option<Over>,
}

#[derive(Clone, Debug)]
pub struct Over {
    pub partition_by: Vec<Expr>,
    pub order_by: Vec<OrderItem>,
    pub frame: Option<Frame>,
}

#[derive(Clone, Debug)]
pub struct Frame {
    pub unit: FrameUnit,
    pub start: FrameBound<Expr>,
    pub end: FrameBound<Expr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FrameUnit {
    Rows,
    Range,
    Groups,
}

#[derive(Clone, Debug, PartialEq)]
pub enum FrameBound<T> {
    UnboundedPreceding,
    Preceding(T),
    CurrentRow,
    Following(T),
    UnboundedFollowing,
}
