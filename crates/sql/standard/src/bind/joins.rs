//! JOIN, with ON, USING, NATURAL and ksqlDB's WITHIN.

use ottla_sql_language::aliases::{Aliases, SYNTHETIC_KEY};
use ottla_sql_language::ast::{ComparisonOperator, Identifier, Within};
use ottla_sql_language::standard::{self as syntax, ExprKind, Join, JoinCondition, JoinKind};
use ottla_sql_language::{Span, SqlResult, Value, is_window_bound};

use super::relations::Source;
use super::rows::Rows;
use super::scope::{ScopeColumn, Visibility, resolve_unqualified};
use super::{Binder, reject_at, with_span};
use crate::expression::{Expr, Kind};
use crate::functions::call;
use crate::operators::{compare, unify};
use crate::plan::{Op, Plan};
use crate::tables::Role;
use crate::types::Type;

impl Binder<'_> {
    pub(super) fn join(&mut self, join: &Join) -> SqlResult<Source> {
        let mut left = self.relation(&join.left)?;
        left.columns
            .retain(|column| column.reach != Visibility::Synthetic);
        if matches!(join.right, syntax::Relation::Function { .. }) {
            return self.join_function(left, join);
        }

        let is_lateral = matches!(
            join.right,
            syntax::Relation::Derived {
                is_lateral: true,
                ..
            }
        );

        let mut right = if is_lateral {
            self.within(&left.columns, |binder| binder.relation(&join.right))
        } else {
            self.relation(&join.right)
        }?;

        if let Some(repeated) = right
            .columns
            .iter()
            .filter_map(|column| column.source.as_ref())
            .find(|name| has_source(&left, name))
        {
            return reject_at(
                join.place,
                format!("Two tables are called {repeated}. Give each its own alias."),
            );
        }

        let mut conditions = Vec::new();
        let mut merged = Vec::new();
        for name in shared_names(&join.condition, &left, &right, join.place) {
            let sides = [
                self.merge(&mut left, &name)?,
                self.merge(&mut right, &name)?,
            ];
            conditions.push(with_span(
                name.place,
                compare(
                    ComparisonOperator::Equal,
                    sides[0].clone(),
                    sides[1].clone(),
                ),
            )?);
            merged.push((name, sides));
        }

        let same_window = if is_ksql_join(join) {
            self.same_window_conditions(&left, &right)?
        } else {
            Vec::new()
        };
        let left_width = left.columns.len();

        let mut columns = [left.columns, right.columns].concat();
        if let JoinCondition::On(condition) = &join.condition {
            conditions
                .push(self.within(&columns, |binder| binder.scalar_condition(condition, "ON"))?);
            let compares_bounds = columns.iter().any(|column| {
                is_window_bound(&column.name) && conditions[0].columns().contains(&column.id)
            });
            conditions.extend(same_window.into_iter().filter(|_| !compares_bounds));
        }

        if let Some(within) = join.within {
            conditions.extend(with_span(
                join.place,
                within_bounds(within, join.kind, &left.rows, &right.rows),
            )?);
        }

        let is_correlated = is_lateral
            && !right
                .rows
                .plan
                .outer()
                .is_disjoint(&left.rows.plan.output_columns());
        let mut rows = if is_correlated {
            let right = Source {
                rows: right.rows,
                columns: columns.split_off(left_width),
            };
            let joined = with_span(
                join.place,
                self.join_lateral(join.kind, left.rows, right, conditions),
            )?;
            columns.extend(joined.columns);
            joined.rows
        } else {
            self.joined(join.kind, left.rows, right.rows, conditions)?
        };

        // The synthetic key and the merged columns of USING or NATURAL come first.
        let mut output = Vec::from_iter(self.synthetic_key(join, &columns, &mut rows));
        for (name, [left, right]) in merged {
            let value = match join.kind {
                JoinKind::Inner | JoinKind::Left => left,
                JoinKind::Right => right,
                JoinKind::Full => with_span(name.place, coalesce_pair(left, right))?,
            };
            output.push(ScopeColumn::new(
                None,
                name.name,
                self.column_for(&mut rows, value),
                Role::Value,
            ));
        }

        output.append(&mut columns);
        Ok(Source {
            rows,
            columns: output,
        })
    }

    /// In ksqlDB a window is part of its key, so two keys match only in the same window.
    fn same_window_conditions(&self, left: &Source, right: &Source) -> SqlResult<Vec<Expr>> {
        let bounds = right
            .columns
            .iter()
            .filter(|column| column.role == Role::Key && is_window_bound(&column.name));
        let pairs = bounds.filter_map(|own| {
            Some((
                left.columns
                    .iter()
                    .find(|column| column.role == Role::Key && column.name == own.name)?,
                own,
            ))
        });

        pairs
            .map(|(left, right)| {
                compare(
                    ComparisonOperator::Equal,
                    self.column(left.id),
                    self.column(right.id),
                )
            })
            .collect()
    }

    /// Joins two sides. The time of a joined row is the later of their times.
    fn joined(
        &mut self,
        kind: JoinKind,
        mut left: Rows,
        mut right: Rows,
        conditions: Vec<Expr>,
    ) -> SqlResult<Rows> {
        // Swap the sides, because SQLite does not auto-index the right side of a RIGHT JOIN.
        if kind == JoinKind::Right {
            std::mem::swap(&mut left, &mut right);
        }

        let kind = if kind == JoinKind::Right {
            JoinKind::Left
        } else {
            kind
        };
        let time = match (left.time, right.time) {
            (Some(left), Some(right)) => Some(call("GREATEST", vec![left, right], &self.context)?),
            (left, right) => left.or(right),
        };
        let plan = Plan {
            op: Op::Join { kind, conditions },
            inputs: vec![left.plan, right.plan],
        };
        Ok(Rows {
            plan,
            order: [left.order, right.order].concat(),
            time,
        })
    }

    /// Binds a join whose right side is a table function, such as UNNEST.
    fn join_function(&mut self, left: Source, join: &Join) -> SqlResult<Source> {
        let condition = match &join.condition {
            JoinCondition::None
            | JoinCondition::On(syntax::Expr {
                kind: ExprKind::Literal(Value::Boolean(true)),
                ..
            }) if matches!(join.kind, JoinKind::Inner | JoinKind::Left) => None,
            JoinCondition::On(condition) if join.kind == JoinKind::Inner => Some(condition),
            _ => {
                let advice = "For another join, put the function into a subquery.";
                return reject_at(
                    join.place,
                    format!(
                        "A function takes CROSS JOIN, JOIN … ON, or LEFT JOIN … ON TRUE. {advice}"
                    ),
                );
            }
        };

        let mut source = self.unnest(left, &join.right, join.kind == JoinKind::Left)?;
        if let Some(condition) = condition {
            let condition = self.within(&source.columns, |binder| {
                binder.scalar_condition(condition, "ON")
            })?;
            source.rows.plan.filter(vec![condition]);
        }

        Ok(source)
    }

    /// Returns one side's USING column, and hides it from unqualified references.
    fn merge(&self, side: &mut Source, name: &Identifier) -> SqlResult<Expr> {
        let Some((id, own)) = resolve_unqualified(&side.columns, name)?
            .map(|column| (column.id, column.name.clone()))
        else {
            self.lacks_name.set(true);
            return reject_at(
                name.place,
                format!("USING needs a column {} on both sides.", name.name),
            );
        };
        side.columns
            .iter_mut()
            .filter(|column| column.id == id && column.name == own)
            .for_each(|column| column.reach = Visibility::Merged);
        Ok(self.column(id))
    }

    /// Adds ksqlDB's synthetic join key, which `*` lists first if no column holds the key.
    fn synthetic_key(
        &mut self,
        join: &Join,
        columns: &[ScopeColumn],
        rows: &mut Rows,
    ) -> Option<ScopeColumn> {
        let JoinCondition::On(syntax::Expr {
            kind:
                ExprKind::Comparison {
                    operator: ComparisonOperator::Equal,
                    left,
                    right,
                },
            ..
        }) = &join.condition
        else {
            return None;
        };

        let is_column = |side: &syntax::Expr| matches!(side.kind, ExprKind::Path(_));
        if !matches!(join.right, syntax::Relation::Named { .. })
            || join.kind != JoinKind::Full && (is_column(left) || is_column(right))
        {
            return None;
        }

        let key = self
            .within(columns, |binder| {
                coalesce_pair(binder.expression(left)?, binder.expression(right)?)
            })
            .ok()?;
        let name = Aliases::excluding_names(columns.iter().map(|column| &*column.name))
            .unique_alias(SYNTHETIC_KEY);
        let is_of_tables =
            key.is_pure() && key.arguments.iter().all(|side| !side.columns().is_empty());
        is_of_tables.then(|| ScopeColumn {
            reach: Visibility::Synthetic,
            ..ScopeColumn::new(None, name, self.column_for(rows, key), Role::Key)
        })
    }
}

/// Returns whether ksqlDB supports the join: a single equality with a different source.
fn is_ksql_join(join: &Join) -> bool {
    fn mentions(relation: &syntax::Relation, wanted: &Identifier) -> bool {
        match relation {
            syntax::Relation::Named { name, .. } => name == wanted,
            syntax::Relation::Join(join) => {
                mentions(&join.left, wanted) || mentions(&join.right, wanted)
            }
            _ => false,
        }
    }
    let is_equality = |on: &syntax::Expr| {
        matches!(
            on.kind,
            ExprKind::Comparison {
                operator: ComparisonOperator::Equal,
                ..
            }
        )
    };
    match (&join.condition, &join.right) {
        (JoinCondition::On(on), syntax::Relation::Named { name, .. }) => {
            is_equality(on) && !mentions(&join.left, name)
        }
        _ => false,
    }
}

fn has_source(source: &Source, name: &str) -> bool {
    source
        .columns
        .iter()
        .any(|column| column.source.as_deref() == Some(name))
}

fn coalesce_pair(left: Expr, right: Expr) -> SqlResult<Expr> {
    let (ty, sides) = unify(vec![left, right])?;
    Ok(Expr::new(Kind::Coalesce, ty, sides))
}

/// Returns the columns that USING or NATURAL joins on.
fn shared_names(
    condition: &JoinCondition,
    left: &Source,
    right: &Source,
    place: Span,
) -> Vec<Identifier> {
    let is_shown =
        |column: &&ScopeColumn| column.role != Role::Pseudo && column.reach == Visibility::Plain;
    match condition {
        JoinCondition::Using(names) => names.clone(),
        JoinCondition::Natural => (left.columns.iter().filter(is_shown))
            .filter(|column| {
                right
                    .columns
                    .iter()
                    .filter(is_shown)
                    .any(|other| other.name == column.name)
            })
            .map(|column| Identifier {
                name: column.name.clone(),
                place,
            })
            .collect(),
        JoinCondition::None | JoinCondition::On(_) => Vec::new(),
    }
}

/// Builds the time bounds of WITHIN. As in ksqlDB, a RIGHT JOIN measures from the right row.
fn within_bounds(
    within: Within,
    kind: JoinKind,
    left: &Rows,
    right: &Rows,
) -> SqlResult<[Expr; 2]> {
    let (Some(left), Some(right)) = (left.time.clone(), right.time.clone()) else {
        return reject_at(
            Span::default(),
            "WITHIN needs a stream on both sides. Compare their times after ON instead.",
        );
    };

    let (origin, other) = if kind == JoinKind::Right {
        (right, left)
    } else {
        (left, right)
    };

    let shifted = |ms: i64| {
        let arguments = vec![origin.clone(), Expr::constant(ms, Type::BigInt)];
        Expr::strict_call("WITHIN", Type::BigInt, arguments, |values| {
            Ok(values[0]
                .as_i64()
                .zip(values[1].as_i64())
                .map(|(time, ms)| time.saturating_add(ms))
                .into())
        })
    };

    Ok([
        compare(
            ComparisonOperator::GreaterThanOrEqual,
            other.clone(),
            shifted(-within.before.millis()),
        )?,
        compare(
            ComparisonOperator::LessThanOrEqual,
            other,
            shifted(within.after.millis()),
        )?,
    ])
}
