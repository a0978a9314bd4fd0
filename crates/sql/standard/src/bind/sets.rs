//! UNION, INTERSECT, EXCEPT and VALUES.

use ottla_sql_language::standard::{self as syntax, SetOperator};
use ottla_sql_language::{Name, SqlError, SqlResult};

use super::rows::Rows;
use super::{Binder, Output, Relation, reject_at, with_span};
use crate::expression::{ColumnId, Expr, Origin};
use crate::operators::{literal, needs_normalization, unify};
use crate::plan::{Op, Plan, Set, SortKey};
use crate::types::Type;

pub(super) fn check_widths(left: &Relation, right: &Relation) -> SqlResult<()> {
    let left = left.outputs.len();
    let right = right.outputs.len();
    if left == right {
        Ok(())
    } else {
        Err(SqlError::new(format!(
            "Both queries need the same number of columns, but they have {left} and {right}."
        )))
    }
}

fn combine_rows(set: Set, sides: [Rows; 2]) -> Rows {
    Rows {
        plan: Plan {
            op: Op::Set(set),
            inputs: sides.map(|side| side.plan).into(),
        },
        ..Rows::default()
    }
}

impl Binder<'_> {
    pub(super) fn set(
        &mut self,
        operator: SetOperator,
        is_all: bool,
        [mut left, mut right]: [Relation; 2],
    ) -> SqlResult<Relation> {
        check_widths(&left, &right)?;
        let mut types = Vec::new();
        let mut values = [Vec::new(), Vec::new()];
        for (one, other) in left.outputs.iter().zip(&right.outputs) {
            let pair = unify(vec![
                self.constant_or_column(&left.rows, one.id),
                self.constant_or_column(&right.rows, other.id),
            ]);
            let (ty, pair) = pair.map_err(|error| {
                error.prefixed(format_args!(
                    "The column {} differs between the queries. ",
                    one.name
                ))
            })?;
            types.push(ty);
            values
                .iter_mut()
                .zip(pair)
                .for_each(|(side, value)| side.push(value));
        }

        let [of_left, of_right] = values;
        let mut parts = [
            self.columns_for(&mut left.rows, of_left),
            self.columns_for(&mut right.rows, of_right),
        ];
        let outputs = self.outputs_like(&left.outputs, &types);

        for (index, output) in outputs.iter().enumerate() {
            self.origins[output.id.0] = Origin::derive(
                &types[index],
                &parts.each_ref().map(|part| self.column(part[index])),
            );
        }

        let mut columns: Vec<ColumnId> = outputs.iter().map(|output| output.id).collect();

        // SQLite lacks INTERSECT ALL and EXCEPT ALL, so number duplicates to make them distinct.
        let counts_rows = is_all && operator != SetOperator::Union;
        if counts_rows {
            for (side, part) in [&mut left, &mut right].into_iter().zip(&mut parts) {
                part.push(self.add_row_number(&mut side.rows, part, Vec::new()));
            }
            columns.push(self.new_column(Type::BigInt));
        }

        let set = Set {
            operator,
            is_all: is_all && !counts_rows,
            columns,
            parts,
            working: None,
        };

        let rows = if set.is_all || !types.iter().any(needs_normalization) {
            combine_rows(set, [left.rows, right.rows])
        } else {
            self.set_op_via_grouping(set, [left.rows, right.rows])?
        };
        Ok(Relation { rows, outputs })
    }

    /// Implements a set operation by grouping, because SQLite compares time strings as text.
    fn set_op_via_grouping(&mut self, mut set: Set, mut sides: [Rows; 2]) -> SqlResult<Rows> {
        for ((side, part), is_right) in sides.iter_mut().zip(&mut set.parts).zip([false, true]) {
            part.push(self.column_for(side, literal(is_right.into())));
        }

        let operator = set.operator;
        let keys = set.columns.clone();
        let is_right = self.new_column(Type::Boolean);
        set.columns.push(is_right);

        let mut rows = combine_rows(
            Set {
                operator: SetOperator::Union,
                is_all: true,
                ..set
            },
            sides,
        );

        // A group has a left row if MIN(is_right) is false, and a right row if MAX is true.
        let calls = vec![
            self.simple_call("MIN", is_right)?,
            self.simple_call("MAX", is_right)?,
        ];
        let on_left = self.column(calls[0].0).negated();
        let on_right = self.column(calls[1].0);
        self.group(&mut rows, keys, calls)?;
        rows.plan.filter(match operator {
            SetOperator::Union => Vec::new(),
            SetOperator::Intersect => vec![on_left, on_right],
            SetOperator::Except => vec![on_right.negated()],
        });
        Ok(rows)
    }

    /// Prefers the constant, because a string literal can adopt the other query's column type.
    fn constant_or_column(&self, rows: &Rows, id: ColumnId) -> Expr {
        let computed = if let Op::Compute(columns) = &rows.plan.op {
            &columns[..]
        } else {
            &[]
        };
        let constant = computed
            .iter()
            .find(|(own, value)| *own == id && value.as_constant().is_some());
        constant.map_or_else(|| self.column(id), |(_, value)| value.clone())
    }

    pub(super) fn values(&mut self, rows: &[Vec<syntax::Expr>]) -> SqlResult<Relation> {
        let width = rows[0].len();
        if let Some(odd) = rows.iter().find(|row| row.len() != width) {
            return reject_at(
                odd[0].place,
                format!("Every row of VALUES needs {width} values, as the first has."),
            );
        }

        let mut bound = vec![Vec::new(); rows.len()];
        let mut outputs = Vec::new();
        for index in 0..width {
            let values = rows
                .iter()
                .map(|row| self.scalar(&row[index], "VALUES"))
                .collect::<SqlResult<_>>()?;
            let (ty, values) = with_span(rows[0][index].place, unify(values))?;
            let id = self.derived_column(ty, &values);
            bound
                .iter_mut()
                .zip(values)
                .for_each(|(row, value)| row.push(value));

            let name: Name = format!("COLUMN{}", index + 1).into();
            outputs.push(Output {
                id,
                heading: name.clone(),
                name,
                implicit_name: None,
            });
        }

        let position = self.new_column(Type::BigInt);
        bound
            .iter_mut()
            .zip(0_i64..)
            .for_each(|(row, number)| row.push(literal(number.into())));

        let plan = Plan::leaf(Op::Values {
            columns: outputs
                .iter()
                .map(|output| output.id)
                .chain([position])
                .collect(),
            rows: bound,
        });

        Ok(Relation {
            rows: Rows {
                plan,
                order: vec![SortKey::ascending(position)],
                time: None,
            },
            outputs,
        })
    }
}
