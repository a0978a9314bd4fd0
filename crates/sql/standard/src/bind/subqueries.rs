//! Binds subqueries in expressions.

use ottla_sql_language::ast::ComparisonOperator;
use ottla_sql_language::standard::{self as syntax, ExprKind, Query};
use ottla_sql_language::{SqlError, SqlResult, Value};

use super::{Binder, Relation};
use crate::evaluation::apply_comparison;
use crate::expression::{ColumnId, Expr, Kind};
use crate::function::Function;
use crate::operators::values::items;
use crate::operators::{coerce_operands, structure};
use crate::plan::{Columns, Plan, Subquery, SubqueryKind};
use crate::types::Type;

impl Binder<'_> {
    pub(super) fn subquery(&mut self, usage: SubqueryKind, query: &Query) -> SqlResult<Expr> {
        let had_star = self.has_star;
        let relation = self.inner(query, (usage == SubqueryKind::Value).then_some(1))?;
        if usage == SubqueryKind::Exists {
            self.has_star = had_star;
            return Ok(self.register(usage, relation.rows.plan, Vec::new(), Vec::new()));
        }
        Ok(self.register(
            usage,
            relation.rows.plan,
            vec![relation.outputs[0].id],
            Vec::new(),
        ))
    }

    /// Returns whether the expression has a subquery correlated on any of `columns`.
    pub(super) fn has_subquery_on(&self, value: &Expr, columns: &Columns) -> bool {
        value.walk().any(|node| match node.kind {
            Kind::Subquery(index) => !self.subqueries[index].plan.outer().is_disjoint(columns),
            _ => false,
        })
    }

    /// Binds a subquery, which must select `width` columns if that is given.
    fn inner(&mut self, query: &Query, width: Option<usize>) -> SqlResult<Relation> {
        if !self.level.parameters.is_empty() {
            return Err(SqlError::new(
                "A subquery is not allowed in a lambda. Select its result in a WITH, and use that \
                 column.",
            ));
        }
        if self.level.is_trial {
            return Err(SqlError::new("A subquery equals no other expression."));
        }
        let relation = self.query(query)?;
        match (width, relation.outputs.len()) {
            (Some(wanted), found) if wanted != found => Err(SqlError::new(format!(
                "The subquery selects {found} columns, but must select {wanted}."
            ))),
            _ => Ok(relation),
        }
    }

    /// Stores a subquery and returns the expression that refers to it. The outer columns that it
    /// uses are appended to `arguments`.
    pub(super) fn register(
        &mut self,
        usage: SubqueryKind,
        plan: Plan,
        outputs: Vec<ColumnId>,
        mut arguments: Vec<Expr>,
    ) -> Expr {
        let result = if usage == SubqueryKind::Value {
            self.column(outputs[0])
        } else {
            Expr::constant(Value::Null, Type::Boolean)
        };
        arguments.extend(plan.outer().into_iter().map(|id| self.column(id)));
        self.subqueries.push(Subquery {
            usage,
            plan,
            outputs,
        });
        Expr {
            kind: Kind::Subquery(self.subqueries.len() - 1),
            arguments,
            ..result
        }
    }

    /// Binds `value operator ANY|ALL (query)`. `ALL` is the negation of `ANY` with the opposite
    /// operator.
    pub(super) fn quantified(
        &mut self,
        operator: ComparisonOperator,
        is_all: bool,
        value: &syntax::Expr,
        query: &Query,
    ) -> SqlResult<Expr> {
        let operands = if let ExprKind::Row(values) = &value.kind {
            &values[..]
        } else {
            std::slice::from_ref(value)
        };
        let values = operands
            .iter()
            .map(|operand| self.expression(operand))
            .collect::<SqlResult<Vec<_>>>()?;
        let mut relation = self.inner(query, Some(values.len()))?;
        let pairs = values
            .into_iter()
            .zip(&relation.outputs)
            .map(|(value, output)| coerce_operands(value, self.column(output.id)));
        let (mut values, candidates): (Vec<Expr>, Vec<Expr>) = pairs.collect::<SqlResult<_>>()?;
        let outputs = self.columns_for(&mut relation.rows, candidates);

        let any = match (
            if is_all { opposite(operator) } else { operator },
            &outputs[..],
        ) {
            (ComparisonOperator::Equal, _) => {
                self.register(SubqueryKind::In, relation.rows.plan, outputs, values)
            }
            (operator, &[candidate]) => {
                self.any_via_min_max(operator, values.remove(0), relation, candidate)?
            }
            _ => {
                return Err(SqlError::new(
                    "A row can be compared with a subquery only by IN and NOT IN.",
                ));
            }
        };

        Ok(if is_all { any.negated() } else { any })
    }

    /// Evaluates `ANY` against the subquery's MIN and MAX, to avoid rerunning it per value.
    fn any_via_min_max(
        &mut self,
        operator: ComparisonOperator,
        value: Expr,
        relation: Relation,
        candidate: ColumnId,
    ) -> SqlResult<Expr> {
        let mut rows = relation.rows;
        let is_null = Expr::predicate(Kind::IsNull, vec![self.column(candidate)]);
        let is_null = self.column_for(&mut rows, is_null);
        let calls = vec![
            self.simple_call("MIN", candidate)?,
            self.simple_call("MAX", candidate)?,
            self.simple_call("MAX", is_null)?,
        ];
        let fields = ["LEAST", "GREATEST", "HAS_NULL"]
            .into_iter()
            .zip(&calls)
            .map(|(name, (id, _))| (name.into(), self.column(*id)))
            .collect();
        self.group(&mut rows, Vec::new(), calls)?;

        let summary = self.column_for(&mut rows, structure(fields)?);
        let summary = self.register(SubqueryKind::Value, rows.plan, vec![summary], Vec::new());

        // Pass all fields to one call, because SQLite recompiles a subquery per reference.
        let any = Function::new(format!("{} ANY", operator.symbol()), move |values| {
            // HAS_NULL is NULL if the subquery is empty, in which case `ANY` is false.
            let [least, greatest, Value::Boolean(has_null)] = items(&values[1]) else {
                return Ok(false.into());
            };
            let outcomes =
                [least, greatest].map(|extreme| apply_comparison(operator, &values[0], extreme));
            let is_found = outcomes.contains(&Some(true));
            // Without a match, a NULL on either side makes the result NULL.
            Ok((is_found || !has_null && !outcomes.contains(&None))
                .then_some(is_found)
                .into())
        });

        Ok(Expr::call(
            any.accepting_null(),
            Type::Boolean,
            vec![value, summary],
        ))
    }
}

fn opposite(operator: ComparisonOperator) -> ComparisonOperator {
    match operator {
        ComparisonOperator::Equal => ComparisonOperator::NotEqual,
        ComparisonOperator::NotEqual => ComparisonOperator::Equal,
        ComparisonOperator::LessThan => ComparisonOperator::GreaterThanOrEqual,
        ComparisonOperator::LessThanOrEqual => ComparisonOperator::GreaterThan,
        ComparisonOperator::GreaterThan => ComparisonOperator::LessThanOrEqual,
        ComparisonOperator::GreaterThanOrEqual => ComparisonOperator::LessThan,
        ComparisonOperator::IsDistinctFrom => ComparisonOperator::IsNotDistinctFrom,
        ComparisonOperator::IsNotDistinctFrom => ComparisonOperator::IsDistinctFrom,
    }
}
