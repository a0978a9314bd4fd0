//! Joins with a LATERAL subquery. SQLite has none, so a correlated subquery collects the matches of
//! each left row in an array, which is then unnested.

use ottla_sql_language::standard::JoinKind;
use ottla_sql_language::{SqlError, SqlResult};

use super::Binder;
use super::relations::Source;
use super::rows::Rows;
use crate::expression::Expr;
use crate::operators::{field, structure};
use crate::plan::{Op, SubqueryKind};

impl Binder<'_> {
    /// Returns the joined rows, and the columns of `right` with their new ids.
    pub(super) fn join_lateral(
        &mut self,
        kind: JoinKind,
        mut left: Rows,
        right: Source,
        conditions: Vec<Expr>,
    ) -> SqlResult<Source> {
        if !matches!(kind, JoinKind::Inner | JoinKind::Left) {
            return Err(SqlError::new(
                "A LATERAL subquery that uses the tables on its left takes an INNER, CROSS or LEFT \
                 JOIN.",
            ));
        }

        let Source {
            mut rows,
            mut columns,
        } = right;

        // A subquery that only computes values adds them to each row.
        if let (JoinKind::Inner, Op::Compute(_), [input]) =
            (kind, &rows.plan.op, &rows.plan.inputs[..])
            && matches!(&input.op, Op::Values { columns, .. } if columns.is_empty())
        {
            left.plan.push(rows.plan.op);
            left.plan.filter(conditions);
            return Ok(Source {
                rows: left,
                columns,
            });
        }

        rows.plan.filter(conditions);
        let fields = columns
            .iter()
            .enumerate()
            .map(|(index, column)| (index.to_string().into(), self.column(column.id)))
            .collect();
        let row = self.column_for(&mut rows, structure(fields)?);
        let (matches, mut call) = self.simple_call("ARRAY_AGG", row)?;
        call.order.clone_from(&rows.order);
        self.group(&mut rows, Vec::new(), vec![(matches, call)])?;

        let matches = self.register(SubqueryKind::Value, rows.plan, vec![matches], Vec::new());
        let (item, _) = self.add_unnest(&mut left, matches, kind == JoinKind::Left);
        let mut computed = Vec::new();
        for (index, column) in columns.iter_mut().enumerate() {
            column.id =
                self.new_column_with(self.origins[column.id.0], self.types[column.id.0].clone());
            computed.push((column.id, field(self.column(item), &index.to_string())?));
        }

        left.plan.push(Op::Compute(computed));
        Ok(Source {
            rows: left,
            columns,
        })
    }
}
