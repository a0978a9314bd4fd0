//! Binds common table expressions (WITH), including recursive ones.

use ottla_sql_language::ast::Identifier;
use ottla_sql_language::standard::{self as syntax, Body, SetOperator};
use ottla_sql_language::{Name, SqlResult};

use super::rows::Rows;
use super::{Binder, Output, Relation, reject_at, with_span};
use crate::expression::ColumnId;
use crate::operators::coerce;
use crate::plan::{Op, Plan, Set, SortKey};
use crate::types::Type;

pub(super) struct CommonTable {
    name: Name,
    outputs: Vec<Output>,
    order: Vec<SortKey>,
    /// The index into the shared plans. `None` while a recursive CTE's step is being bound.
    index: Option<usize>,
    is_used: bool,
}

impl Binder<'_> {
    /// Binds a CTE and brings its name into scope. `is_recursive` means `WITH RECURSIVE`.
    pub(super) fn define(
        &mut self,
        table: &syntax::CommonTable,
        is_recursive: bool,
    ) -> SqlResult<()> {
        let names_itself = is_recursive
            && table
                .query
                .tables()
                .iter()
                .any(|name| name.name == table.name.name);
        let mut relation = if names_itself {
            self.recursion(table)?
        } else {
            self.query(&table.query)?
        };
        rename(&mut relation.outputs, table)?;
        self.shared.push(relation.rows.plan);

        let name = table.name.name.clone();
        let index = Some(self.shared.len() - 1);
        self.common.push(CommonTable {
            name,
            outputs: relation.outputs,
            order: relation.rows.order,
            index,
            is_used: false,
        });

        Ok(())
    }

    fn recursion(&mut self, table: &syntax::CommonTable) -> SqlResult<Relation> {
        let syntax::Query {
            body:
                Body::Set {
                    operator: SetOperator::Union,
                    is_all,
                    left,
                    right,
                    place,
                },
            limit: None,
            offset: 0,
            ..
        } = &table.query
        else {
            return reject_at(
                table.name.place,
                "A recursive CTE must be a base query, UNION or UNION ALL, and a recursive query, \
                 without LIMIT.",
            );
        };

        if !(table.query.with.is_empty() && table.query.order_by.is_empty()) {
            return reject_at(
                table.name.place,
                "A recursive CTE cannot have its own WITH or ORDER BY. Move that to the query that \
                 uses it.",
            );
        }

        let mut anchor = self.body(left, &[])?;
        rename(&mut anchor.outputs, table)?;

        // Widen INT to BIGINT, so that a literal in the anchor does not limit the recursion.
        let wide = |ty: &Type| {
            if *ty == Type::Integer {
                Type::BigInt
            } else {
                ty.clone()
            }
        };

        let types: Vec<Type> = anchor
            .outputs
            .iter()
            .map(|output| wide(&self.types[output.id.0]))
            .collect();
        let working = self.outputs_like(&anchor.outputs, &types);
        let ids = |outputs: &[Output]| outputs.iter().map(|output| output.id).collect::<Vec<_>>();
        self.common.push(CommonTable {
            name: table.name.name.clone(),
            outputs: working.clone(),
            order: Vec::new(),
            index: None,
            is_used: false,
        });

        let mut step = self.body(right, &[])?;
        self.common.pop();
        with_span(*place, super::sets::check_widths(&anchor, &step))?;
        let parts = [
            with_span(*place, self.converted(&mut anchor, &types))?,
            with_span(*place, self.converted(&mut step, &types))?,
        ];
        let outputs = self.outputs_like(&anchor.outputs, &types);
        let set = Set {
            operator: SetOperator::Union,
            is_all: *is_all,
            columns: ids(&outputs),
            parts,
            working: Some(ids(&working)),
        };

        let plan = Plan {
            op: Op::Set(set),
            inputs: vec![anchor.rows.plan, step.rows.plan],
        };
        if !(plan.outer().is_empty() && plan.inputs[1].reads_working_table()) {
            let rule = "name itself after FROM or JOIN of its step, and use no column of a query \
                        around it";
            return reject_at(table.name.place, format!("A recursion must {rule}."));
        }

        Ok(Relation {
            rows: Rows {
                plan,
                ..Rows::default()
            },
            outputs,
        })
    }

    pub(super) fn outputs_like(&mut self, outputs: &[Output], types: &[Type]) -> Vec<Output> {
        outputs
            .iter()
            .zip(types)
            .map(|(output, ty)| Output {
                id: self.new_column_with(self.origins[output.id.0], ty.clone()),
                ..output.clone()
            })
            .collect()
    }

    /// Coerces the outputs to `types` and returns their columns. Reuses the existing projection,
    /// since SQLite needs a recursive step to be one SELECT.
    fn converted(&mut self, relation: &mut Relation, types: &[Type]) -> SqlResult<Vec<ColumnId>> {
        let mut computed = Vec::new();
        if let Op::Compute(columns) = &mut relation.rows.plan.op {
            computed = std::mem::take(columns);
            relation.rows.plan.pop();
        }
        let value = |id: ColumnId| {
            computed
                .iter()
                .find(|(own, _)| *own == id)
                .map_or_else(|| self.column(id), |(_, value)| value.clone())
        };
        let values = relation
            .outputs
            .iter()
            .zip(types)
            .map(|(output, ty)| coerce(value(output.id), ty))
            .collect::<SqlResult<_>>()?;
        Ok(self.columns_for(&mut relation.rows, values))
    }

    pub(super) fn common_table(&mut self, name: &Identifier) -> SqlResult<Option<Relation>> {
        let Some(table) = self
            .common
            .iter_mut()
            .rfind(|table| table.name == name.name)
        else {
            return Ok(None);
        };

        let is_first_use = !std::mem::replace(&mut table.is_used, true);
        let mut outputs = table.outputs.clone();
        let mut order = table.order.clone();

        // A CTE has no index while its own recursive query is being bound.
        let Some(index) = table.index else {
            if !is_first_use {
                return reject_at(
                    name.place,
                    "A recursive CTE can reference itself only once.",
                );
            }

            let plan = Plan::leaf(Op::Working(
                outputs.iter().map(|output| output.id).collect(),
            ));
            return Ok(Some(Relation {
                rows: Rows {
                    plan,
                    ..Rows::default()
                },
                outputs,
            }));
        };

        let outer = Vec::from_iter(self.shared[index].outer());
        if !is_first_use && !outer.is_empty() {
            return reject_at(
                name.place,
                format!(
                    "{} uses a column of an outer query, so it can be referenced only once.",
                    name.name
                ),
            );
        }

        // The first reference keeps the column ids, so that a CTE used once can be inlined.
        let mut columns: Vec<(ColumnId, ColumnId)> = Vec::new();
        for id in outputs
            .iter_mut()
            .map(|output| &mut output.id)
            .chain(order.iter_mut().map(|key| &mut key.column))
        {
            if columns.iter().all(|(_, shared)| shared != id) {
                columns.push((
                    if is_first_use {
                        *id
                    } else {
                        self.new_column_with(self.origins[id.0], self.types[id.0].clone())
                    },
                    *id,
                ));
            }

            *id = columns
                .iter()
                .find(|(_, shared)| shared == id)
                .map_or(*id, |(own, _)| *own);
        }

        Ok(Some(Relation {
            rows: Rows {
                plan: Plan::leaf(Op::Shared {
                    index,
                    columns,
                    outer,
                }),
                order,
                time: None,
            },
            outputs,
        }))
    }
}

/// Applies a CTE's column aliases to its first outputs.
fn rename(outputs: &mut [Output], table: &syntax::CommonTable) -> SqlResult<()> {
    if let Some(extra) = table.columns.get(outputs.len()) {
        return reject_at(
            extra.place,
            format!(
                "Too many column aliases: {} has no column left for {}.",
                table.name.name, extra.name
            ),
        );
    }
    for (output, name) in outputs.iter_mut().zip(&table.columns) {
        output.name = name.name.clone();
        output.heading = name.name.clone();
    }
    Ok(())
}
