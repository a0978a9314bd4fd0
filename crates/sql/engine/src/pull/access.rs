//! Derives the keys or range to read from a pull query's WHERE. Rows are still filtered afterwards,
//! so a superset is safe.

use std::cell::RefCell;
use std::ops::Bound;

use indexmap::IndexMap;
use ottla_sql_functions::{Meter, coerce, resolve_constant};
use ottla_sql_language::ast::{ComparisonOperator, Expr, ExprKind, LogicalOperator};
use ottla_sql_language::{
    Column, Quoting, Row, Span, SqlError, SqlResult, SqlType, Value, WINDOWSTART, is_window_bound,
    literal_text, quoted,
};

use crate::analysis::scope::column_name;
use crate::planner::context::Context;
use crate::properties::{RANGE_SCANS, TABLE_SCANS};
use crate::source::Source;
use crate::wording::{PULL_HELP, join_commas, reject_at};

/// A condition with more comparisons in disjunctive normal form causes a table scan.
const MAX_COMPARISONS: usize = 100_000;

/// The inclusive range of window start times to read.
pub(crate) type WindowStartRange = (i64, i64);

pub(crate) const ALL_WINDOW_STARTS: WindowStartRange = (i64::MIN, i64::MAX);

#[derive(Clone)]
pub(crate) enum Access {
    Keys(Vec<(Row, WindowStartRange)>),
    /// A range of a single-column key whose byte order matches its value order.
    Range(Bound<Value>, Bound<Value>),
    Scan,
}

type Conjunction = Vec<Expr>;

pub(crate) struct AccessPlanner<'a> {
    pub(crate) source: &'a Source,
    pub(crate) context: &'a Context<'a>,
    pub(crate) place: Span,
    /// Tracks the budget used by the condition's constants.
    pub(super) meter: RefCell<Meter>,
}

enum KeyConstraint {
    Key(Row, WindowStartRange),
    Range(ComparisonOperator, Value),
    Nothing,
}

impl AccessPlanner<'_> {
    pub(crate) fn access(&self, condition: Option<&Expr>) -> SqlResult<Access> {
        let settings = self.context.settings;
        let Some(condition) = condition else {
            return self.scan_or_reject(self.place, "Missing WHERE clause");
        };

        let Some(alternatives) = to_disjunctive_form(condition) else {
            return self.scan_or_reject(
                condition.place,
                "The WHERE clause has too many alternatives",
            );
        };

        if let Some((place, problem)) = alternatives
            .iter()
            .find_map(|conjunction| self.scan_reason(conjunction))
        {
            return self.scan_or_reject(place, &problem);
        }

        let mut keys: IndexMap<Row, WindowStartRange> = IndexMap::new();
        let mut needs_scan = false;
        for conjunction in &alternatives {
            match self.constraint(conjunction)? {
                KeyConstraint::Key(key, (first, last)) => {
                    let (earliest, latest) = keys.entry(key).or_insert((first, last));
                    *earliest = (*earliest).min(first);
                    *latest = (*latest).max(last);
                }
                KeyConstraint::Range(operator, value)
                    if alternatives.len() == 1
                        && self.source.window.is_none()
                        && settings.is_on(RANGE_SCANS) =>
                {
                    return Ok(match operator {
                        ComparisonOperator::LessThan | ComparisonOperator::LessThanOrEqual => {
                            Access::Range(Bound::Unbounded, Bound::Included(value))
                        }
                        _ => Access::Range(Bound::Included(value), Bound::Unbounded),
                    });
                }
                _ => needs_scan = true,
            }
        }

        match (needs_scan, settings.is_on(TABLE_SCANS)) {
            (false, _) => Ok(Access::Keys(keys.into_iter().collect())),
            (true, true) => Ok(Access::Scan),
            (true, false) => reject_at(
                condition.place,
                format!(
                    "Query requires table scan to be enabled. Table scans can be enabled by \
                     setting {}=true",
                    TABLE_SCANS.name
                ),
            ),
        }
    }

    /// Falls back to a table scan, or reports `problem` if scans are disabled.
    fn scan_or_reject(&self, place: Span, problem: &str) -> SqlResult<Access> {
        if self.context.settings.is_on(TABLE_SCANS) {
            return Ok(Access::Scan);
        }

        let windows = match self.source.window {
            Some(_) => {
                "\n - (optionally) limits the time bounds of the windowed table, by WINDOWSTART \
                 and WINDOWEND."
            }
            None => "",
        };

        reject_at(
            place,
            format!(
                "{problem}. {PULL_HELP}\nPull queries require a WHERE clause that:\n - includes a \
                 key equality expression, e.g. `SELECT * FROM X WHERE <key-column>=Y;`.\n - in the \
                 case of a multi-column key, is a conjunction of equality expressions that cover \
                 all key columns.{windows}\n\
                 If more flexible queries are needed, table scans can be enabled by setting \
                 {}=true.",
                TABLE_SCANS.name
            ),
        )
    }

    /// Returns why a conjunction cannot use a key lookup, if it cannot.
    fn scan_reason(&self, conjunction: &Conjunction) -> Option<(Span, String)> {
        let schema = &self.source.schema;
        let is_strict = !self.context.settings.is_on(TABLE_SCANS);
        let key_text = || join_commas(schema.key());
        let mut compared_keys = Vec::new();
        for term in conjunction {
            let problem = match (&term.kind, as_column_comparison(term)) {
                (_, Some((name, operator, _))) => match schema.find_key(name) {
                    Some(_) if !is_ordering(operator) => format!(
                        "Bound on key columns '[{}]' must currently be '='",
                        key_text()
                    ),
                    Some(_) if is_strict && compared_keys.contains(&name) => {
                        "A comparison condition on the key column cannot be combined with other \
                         comparisons such as an IN predicate"
                            .to_owned()
                    }
                    Some(_) => {
                        if !compared_keys.contains(&name) {
                            compared_keys.push(name);
                        }
                        continue;
                    }
                    None => continue,
                },
                // Other predicates are applied as a filter after the key lookup.
                _ if !is_strict => continue,
                (ExprKind::Comparison { left, right, .. }, None)
                    if column_name(left).or(column_name(right)).is_some() =>
                {
                    "A comparison must be between a key column and a resolvable expression"
                        .to_owned()
                }
                (ExprKind::Comparison { .. }, None) => {
                    "A comparison must directly reference a key column".to_owned()
                }
                (ExprKind::Like { value, .. }, _) if column_name(value).is_some() => continue,
                (ExprKind::Like { .. }, _) => "Like condition must be between strings".to_owned(),
                _ => format!("Unsupported expression in WHERE clause: {term}"),
            };
            return Some((term.place, problem));
        }

        let place = conjunction.first().map_or(self.place, |term| term.place);
        if compared_keys.is_empty() {
            let text = conjunction
                .iter()
                .map(Expr::to_string)
                .reduce(|all, next| format!("({all} AND {next})"))
                .unwrap_or_default();
            return Some((
                place,
                format!("WHERE clause missing key column for disjunct: {text}"),
            ));
        }

        (compared_keys.len() < schema.key().count()).then(|| {
            let specified = join_commas(compared_keys.iter().map(|name| quoted(name)));
            (
                place,
                format!(
                    "Multi-column sources must specify every key in the WHERE clause. Specified: \
                     [{specified}] Expected: [{}]",
                    key_text()
                ),
            )
        })
    }

    /// Derives a whole key from equalities, or else a range of a single STRING or BYTES key column.
    fn constraint(&self, conjunction: &Conjunction) -> SqlResult<KeyConstraint> {
        let schema = &self.source.schema;
        let mut key = vec![None; schema.key().count()];
        let mut range = None;
        let mut starts = ALL_WINDOW_STARTS;
        for term in conjunction {
            let Some((name, operator, other)) = as_column_comparison(term) else {
                continue;
            };
            if let Some((index, column)) = schema.find_key(name) {
                let value = self.key_value(other, column, term)?;
                if operator == ComparisonOperator::Equal {
                    key[index].get_or_insert(value);
                } else if key.len() == 1
                    && matches!(column.sql_type, SqlType::String | SqlType::Bytes)
                {
                    range.get_or_insert(KeyConstraint::Range(operator, value));
                }
            } else if is_window_bound(name) {
                starts = self.narrow(starts, name, operator, other);
            }
        }

        Ok(key
            .into_iter()
            .collect::<Option<Row>>()
            .map(|key| KeyConstraint::Key(key, starts))
            .or(range)
            .unwrap_or(KeyConstraint::Nothing))
    }

    /// Evaluates a constant as a value of the key `column`. `term` is used only in the error
    /// message.
    fn key_value(&self, expression: &Expr, column: &Column, term: &Expr) -> SqlResult<Value> {
        let value = match (
            &expression.kind,
            self.context
                .compiler(&Default::default())
                .type_of(expression)?,
        ) {
            (ExprKind::Literal(literal), Some(own)) => coerce(literal, &own, &column.sql_type)
                .ok_or_else(|| {
                    let text = literal
                        .as_str()
                        .map_or_else(|| literal_text(literal), str::to_owned);
                    SqlError::new(format!(
                        "'{text}' can not be converted to the type of the key column: {}",
                        column.to_sql(Quoting::Never)
                    ))
                }),
            _ => resolve_constant(
                expression,
                &column.name,
                &column.sql_type,
                "pull query",
                &self.context.settings.functions,
                &mut self.meter.borrow_mut(),
            ),
        };

        match value.map_err(|error| error.at(expression.place))? {
            Value::Null => reject_at(
                expression.place,
                format!("Primary key columns can not be NULL: {term}"),
            ),
            value => Ok(value),
        }
    }

    /// Narrows the range of window starts by `name operator bound`, where `name` is WINDOWSTART or
    /// WINDOWEND. A comparison that cannot be used leaves it unchanged.
    fn narrow(
        &self,
        (first, last): WindowStartRange,
        name: &str,
        operator: ComparisonOperator,
        bound: &Expr,
    ) -> WindowStartRange {
        let time = resolve_constant(
            bound,
            name,
            &SqlType::BigInt,
            "pull query",
            &self.context.settings.functions,
            &mut self.meter.borrow_mut(),
        )
        .ok()
        .and_then(|time| time.as_i64());

        let ms_after_start = if name == WINDOWSTART {
            Some(0)
        } else {
            self.source.window.and_then(|window| window.size_ms)
        };
        let Some(start) = time
            .zip(ms_after_start)
            .map(|(time, ms)| time.saturating_sub(ms))
        else {
            return (first, last);
        };

        match operator {
            ComparisonOperator::Equal => (first.max(start), last.min(start)),
            ComparisonOperator::LessThan | ComparisonOperator::LessThanOrEqual => {
                (first, last.min(start))
            }
            ComparisonOperator::GreaterThan | ComparisonOperator::GreaterThanOrEqual => {
                (first.max(start), last)
            }
            _ => (first, last),
        }
    }
}

fn is_ordering(operator: ComparisonOperator) -> bool {
    !matches!(
        operator,
        ComparisonOperator::NotEqual
            | ComparisonOperator::IsDistinctFrom
            | ComparisonOperator::IsNotDistinctFrom
    )
}

/// Matches a column-to-constant comparison, normalized so that the column is on the left.
fn as_column_comparison(term: &Expr) -> Option<(&str, ComparisonOperator, &Expr)> {
    use ComparisonOperator::{GreaterThan, GreaterThanOrEqual, LessThan, LessThanOrEqual};

    let ExprKind::Comparison {
        operator,
        left,
        right,
    } = &term.kind
    else {
        return None;
    };

    let is_constant = |side: &Expr| side.walk().all(|node| column_name(node).is_none());
    match (column_name(left), column_name(right)) {
        (Some(name), _) if is_constant(right) => Some((name, *operator, right)),
        (_, Some(name)) if is_constant(left) => {
            let mirrored = match operator {
                LessThan => GreaterThan,
                LessThanOrEqual => GreaterThanOrEqual,
                GreaterThan => LessThan,
                GreaterThanOrEqual => LessThanOrEqual,
                other => *other,
            };
            Some((name, mirrored, left))
        }
        _ => None,
    }
}

/// The condition as an OR of ANDs, with IN and BETWEEN as comparisons. `None` if that is too large.
fn to_disjunctive_form(condition: &Expr) -> Option<Vec<Conjunction>> {
    let compare = |operator, left: &Expr, right: &Expr| {
        Expr::new(
            ExprKind::Comparison {
                operator,
                left: Box::new(left.clone()),
                right: Box::new(right.clone()),
            },
            right.place,
        )
    };

    let size = |alternatives: &[Conjunction]| alternatives.iter().map(Vec::len).sum::<usize>();
    Some(match &condition.kind {
        ExprKind::In { value, list } if column_name(value).is_some() => list
            .iter()
            .map(|item| vec![compare(ComparisonOperator::Equal, value, item)])
            .collect(),
        ExprKind::Between { value, min, max } => {
            vec![vec![
                compare(ComparisonOperator::GreaterThanOrEqual, value, min),
                compare(ComparisonOperator::LessThanOrEqual, value, max),
            ]]
        }
        ExprKind::Logical {
            operator,
            left,
            right,
        } => {
            let mut left = to_disjunctive_form(left)?;
            let right = to_disjunctive_form(right)?;
            if *operator == LogicalOperator::Or {
                left.extend(right);
                return (size(&left) <= MAX_COMPARISONS).then_some(left);
            }

            let nodes = |alternatives: &[Conjunction]| {
                alternatives
                    .iter()
                    .flatten()
                    .map(|term| term.walk().count())
                    .sum::<usize>()
            };

            // AND pairs every left alternative with every right one. A simple comparison has three
            // nodes: the operator and its operands.
            let product_nodes = nodes(&left)
                .saturating_mul(right.len())
                .saturating_add(nodes(&right).saturating_mul(left.len()));
            if product_nodes > 3 * MAX_COMPARISONS {
                return None;
            }

            left.iter()
                .flat_map(|a| right.iter().map(move |b| [&a[..], &b[..]].concat()))
                .collect()
        }
        _ => vec![vec![condition.clone()]],
    })
}
