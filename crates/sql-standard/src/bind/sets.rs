//! UNION, INTERSECT, EXCEPT and VALUES.

use ottla_sql_language::standard::{self as syntax, SetOperator};
use ottla_sql_language::{Name, SqlError, SqlResult};

use super::rows::Rows;
use super::{Binder, Output, Relation, at, refuse};
use crate::expression::{ColumnId, Expr};
use crate::operators::{literal, unify};
use crate::plan::{Op, Plan, Set, SortKey};
use crate::types::Type;

pub(super) fn check_widths(left: &Relation, right: &Relation) -> SqlResult<()> {
    let (left, right) = (left.outputs.len(), right.outputs.len());
    if left == right { Ok(()) } else { Err(SqlError::new(format!("Both queries need as many columns, but they have {left} and {right}."))) }
}

impl Binder<'_> {
    pub(super) fn set(&mut self, operator: SetOperator, is_all: bool, [mut left, mut right]: [Relation; 2]) -> SqlResult<Relation> {
        check_widths(&left, &right)?;
        let (mut types, mut values) = (Vec::new(), [Vec::new(), Vec::new()]);
        for (one, other) in left.outputs.iter().zip(&right.outputs) {
            let pair = unify(vec![self.constant_or_column(&left.rows, one.id), self.constant_or_column(&right.rows, other.id)]);
            let (ty, pair) = pair.map_err(|error| error.prefixed(format_args!("The column {} differs between the queries. ", one.name)))?;
            types.push(ty);
            values.iter_mut().zip(pair).for_each(|(side, value)| side.push(value));
        }
        let [of_left, of_right] = values;
        let mut parts = [self.columns_for(&mut left.rows, of_left), self.columns_for(&mut right.rows, of_right)];
        let outputs = self.outputs_like(&left.outputs, &types);
        let mut columns: Vec<ColumnId> = outputs.iter().map(|output| output.id).collect();
        // SQLite has ALL only for UNION. Once equal rows are numbered, they all differ.
        let counts_rows = is_all && operator != SetOperator::Union;
        if counts_rows {
            for (side, part) in [&mut left, &mut right].into_iter().zip(&mut parts) {
                part.push(self.add_row_number(&mut side.rows, part, Vec::new()));
            }
            columns.push(self.new_column(Type::BigInt));
        }
        let set = Set { operator, is_all: is_all && !counts_rows, columns, parts, working: None };
        let plan = Plan { op: Op::Set(set), inputs: vec![left.rows.plan, right.rows.plan] };
        Ok(Relation { rows: Rows { plan, ..Rows::default() }, outputs })
    }

    /// A constant text takes the type of the other query's column, which a column would not.
    fn constant_or_column(&self, rows: &Rows, id: ColumnId) -> Expr {
        let computed = if let Op::Compute(columns) = &rows.plan.op { &columns[..] } else { &[] };
        let constant = computed.iter().find(|(own, value)| *own == id && value.as_constant().is_some());
        constant.map_or_else(|| self.column(id), |(_, value)| value.clone())
    }

    pub(super) fn values(&mut self, rows: &[Vec<syntax::Expr>]) -> SqlResult<Relation> {
        let width = rows[0].len();
        if let Some(odd) = rows.iter().find(|row| row.len() != width) {
            return refuse(odd[0].place, format!("Every row of VALUES needs {width} values, as the first has."));
        }
        let (mut bound, mut outputs) = (vec![Vec::new(); rows.len()], Vec::new());
        for index in 0..width {
            let values = rows.iter().map(|row| self.scalar(&row[index], "VALUES")).collect::<SqlResult<_>>()?;
            let (ty, values) = at(rows[0][index].place, unify(values))?;
            bound.iter_mut().zip(values).for_each(|(row, value)| row.push(value));
            let name: Name = format!("COLUMN{}", index + 1).into();
            outputs.push(Output { id: self.new_column(ty), heading: name.clone(), name });
        }
        let position = self.new_column(Type::BigInt);
        bound.iter_mut().zip(0_i64..).for_each(|(row, number)| row.push(literal(number.into())));
        let plan = Plan::leaf(Op::Values { columns: outputs.iter().map(|output| output.id).chain([position]).collect(), rows: bound });
        Ok(Relation { rows: Rows { plan, order: vec![SortKey::ascending(position)], time: None }, outputs })
    }
}
