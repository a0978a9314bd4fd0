//! Generates SQLite expressions. Comparisons and logic are native; all else uses callbacks.

use ottla_sql_language::Value;
use rusqlite::types::{Value as Stored, ValueRef};

use super::blocks::name;
use super::statements::SqliteGenerator;
use crate::encoding::{from_sqlite, to_sqlite};
use crate::expression::{ColumnId, Expr, Kind};
use crate::plan::{Subquery, SubqueryKind};
use crate::types::Type;

/// SQLite limits expression depth, and each operand of a chain adds a level.
const MAX_OPERANDS: usize = 8;
/// SQLite recompiles a subquery for each reference, and compilation cannot be cancelled. Aliases
/// and NULLIF duplicate subqueries, so references can grow exponentially.
const MAX_SUBQUERY_REFERENCES: usize = 1_000;

impl SqliteGenerator<'_> {
    pub(super) fn scalars(&mut self, values: &[Expr]) -> anyhow::Result<Vec<String>> {
        values.iter().map(|value| self.scalar(value)).collect()
    }

    /// Returns the SQLite expression for `value`.
    pub(super) fn scalar(&mut self, value: &Expr) -> anyhow::Result<String> {
        match &value.kind {
            Kind::Column(id) => return Ok(name(*id)),
            Kind::Constant(constant) => match to_sqlite(constant) {
                Stored::Null => return Ok("NULL".to_owned()),
                Stored::Integer(number) => return Ok(format!("({number})")),
                _ => return self.callback(value, |value| to_sqlite(&value)),
            },
            Kind::Subquery(index) => return self.subquery(*index, &value.arguments),
            Kind::Call(_) | Kind::Lambda(_) => {
                return self.callback(value, |value| to_sqlite(&value));
            }
            _ if value.arguments.len() > MAX_OPERANDS && !value.has_subquery() => {
                return self.callback(value, |value| to_sqlite(&value));
            }
            _ => {}
        }

        let parts = self.scalars(&value.arguments)?;
        Ok(match (&value.kind, &parts[..]) {
            (Kind::Not, [only]) => format!("(NOT {only})"),
            (Kind::IsNull, [only]) => format!("({only} IS NULL)"),
            (Kind::Compare(operator), [left, right]) => {
                format!("({left} {} {right})", operator.symbol())
            }
            (Kind::Case, [whens @ .., default]) => {
                let (pairs, _) = whens.as_chunks();
                let whens: String = pairs
                    .iter()
                    .map(|[condition, result]| format!("WHEN {condition} THEN {result} "))
                    .collect();
                if whens.is_empty() {
                    default.clone()
                } else {
                    format!("(CASE {whens}ELSE {default} END)")
                }
            }
            (Kind::And, _) => format!("({})", parts.join(" AND ")),
            (Kind::Or, _) => format!("({})", parts.join(" OR ")),
            _ => format!("coalesce({}, NULL)", parts.join(", ")),
        })
    }

    /// Registers a callback that evaluates the expression, and returns the SQL that calls it.
    fn callback(&mut self, value: &Expr, encode: fn(Value) -> Stored) -> anyhow::Result<String> {
        let mut value = value.clone();
        let mut inputs = Vec::<(ColumnId, Type)>::new();
        let mut argument_sql = Vec::new();
        // SQLite evaluates subqueries and passes them in, as columns with ids beyond the plan's.
        if matches!(value.kind, Kind::Call(_) | Kind::Lambda(_)) {
            for argument in value
                .arguments
                .iter_mut()
                .filter(|argument| argument.has_subquery())
            {
                let id = ColumnId(self.program.types.len() + inputs.len());
                argument_sql.push(self.scalar(argument)?);
                inputs.push((id, argument.ty.clone()));
                *argument = Expr::column(id, argument.ty.clone());
            }
        } else if value.has_subquery() {
            argument_sql.push(self.scalar(&value)?);
            value = Expr::column(ColumnId(self.program.types.len()), value.ty);
            inputs.extend(value.as_column().map(|id| (id, value.ty.clone())));
        }

        for (id, ty) in value
            .columns()
            .into_iter()
            .filter_map(|id| Some((id, self.program.types.get(id.0)?)))
        {
            argument_sql.push(name(id));
            inputs.push((id, ty.clone()));
        }

        let function = self.new_name();
        self.database
            .define_scalar(&function, value.is_pure(), move |context, frame| {
                inputs.iter().enumerate().for_each(|(index, (id, ty))| {
                    frame.set(*id, from_sqlite(context.get_raw(index), ty))
                });
                frame.evaluate(&value).map(encode)
            })?;

        Ok(format!("{function}({})", argument_sql.join(", ")))
    }

    fn subquery(&mut self, index: usize, arguments: &[Expr]) -> anyhow::Result<String> {
        let program = self.program;
        let Subquery {
            usage,
            plan,
            outputs,
        } = &program.subqueries[index];
        // A subquery's SQL is generated once, but every use counts its nested subqueries again.
        let before = self.mentions;

        if !self.subqueries.contains_key(&index) {
            let block = self.block(plan)?;
            // Nest the block, or dropping its output columns would also drop its aggregation.
            let select = if block.is_closed {
                block.nested(&program.needed)
            } else {
                block
            }
            .select(outputs);
            self.subqueries
                .insert(index, (select, self.mentions - before));
        }

        let (select, inner_mentions) = self.subqueries[&index].clone();
        self.mentions = before + inner_mentions + 1;

        if self.mentions > MAX_SUBQUERY_REFERENCES {
            anyhow::bail!(
                "The query repeats its subqueries more than {MAX_SUBQUERY_REFERENCES} times. \
                 Select their results in a WITH."
            );
        }

        Ok(match usage {
            SubqueryKind::Exists => format!("(EXISTS ({select}))"),
            SubqueryKind::Value => self.memoize_subquery(
                plan,
                format!(
                    "(SELECT only({}) FROM ({select} LIMIT 2))",
                    name(outputs[0])
                ),
            )?,
            SubqueryKind::In => format!(
                "(({}) IN ({select}))",
                self.scalars(&arguments[..outputs.len()])?.join(", ")
            ),
        })
    }

    /// Implements UNNEST with `json_each`. Returns its call, and the function that decodes an item.
    pub(super) fn unnest_sql(
        &mut self,
        array: &Expr,
        item: ColumnId,
    ) -> anyhow::Result<(String, String)> {
        let list = self.callback(array, |array| match array {
            Value::Array(items) => Stored::Text(format!(
                "[{}]",
                items
                    .iter()
                    .map(as_json_string)
                    .collect::<Vec<_>>()
                    .join(",")
            )),
            _ => Stored::Null,
        })?;

        let decode = self.new_name();
        let holder = Type::array(self.program.types[item.0].clone());
        self.database
            .define_scalar(&decode, true, move |context, _| {
                let ValueRef::Text(digits) = context.get_raw(0) else {
                    return Ok(Stored::Null);
                };
                // Undo `as_json_string`: the low four bits of each character are half a byte.
                let (pairs, _) = digits.as_chunks();
                let bytes: Vec<u8> = pairs
                    .iter()
                    .map(|[high, low]| (high & 15) << 4 | low & 15)
                    .collect();
                let Value::Array(only) = from_sqlite(ValueRef::Blob(&bytes), &holder) else {
                    return Ok(Stored::Null);
                };
                Ok(only.first().map_or(Stored::Null, to_sqlite))
            })?;

        Ok((list, decode))
    }
}

/// Encodes an item as a one-element array (always a BLOB), with one letter per nibble.
fn as_json_string(item: &Value) -> String {
    let bytes = if let Stored::Blob(bytes) = to_sqlite(&Value::array([item.clone()])) {
        bytes
    } else {
        Vec::new()
    };
    let letters = bytes
        .iter()
        .flat_map(|byte| [byte >> 4, byte & 15])
        .map(|half| char::from(b'@' | half));
    std::iter::once('"').chain(letters).chain(['"']).collect()
}
