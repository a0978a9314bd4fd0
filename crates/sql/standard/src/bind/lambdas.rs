//! Binds TRANSFORM, FILTER and REDUCE. Maps are processed as arrays of entries.

use ottla_sql_language::standard::{self as syntax, Call, ExprKind};
use ottla_sql_language::{Span, SqlResult};

use super::pending::reject_aggregate_clauses;
use super::{Binder, reject_at, with_span};
use crate::expression::{Expr, Iteration, Kind};
use crate::functions::call;
use crate::operators::{coerce, field, structure, unify};
use crate::types::Type;

impl Binder<'_> {
    /// Binds a TRANSFORM, FILTER or REDUCE call. Returns `None` for other functions.
    pub(super) fn with_lambda(&mut self, text: &Call, place: Span) -> SqlResult<Option<Expr>> {
        let name = text
            .name
            .name
            .trim_start_matches("LIST_")
            .trim_start_matches("ARRAY_");

        let Some((collection, rest)) = text
            .arguments
            .split_first()
            .filter(|_| matches!(name, "TRANSFORM" | "FILTER" | "REDUCE"))
        else {
            return Ok(None);
        };

        reject_aggregate_clauses(text, place)?;
        let mut array = self.expression(collection)?;
        let is_map = matches!(array.ty, Type::Map(..));
        if is_map {
            array = call("MAP_ENTRIES", vec![array], &self.context)?;
        }

        let item = match &array.ty {
            Type::Array(_) | Type::Null => self.element_column(&array),
            other => {
                return reject_at(
                    collection.place,
                    format!("{name} needs an ARRAY or a MAP, but this is {other}."),
                );
            }
        };

        let parameters = if is_map {
            vec![
                field(self.column(item), "KEY")?,
                field(self.column(item), "VALUE")?,
            ]
        } else {
            vec![self.column(item)]
        };

        let transformed = |array, body: Expr| {
            Expr::new(
                Kind::Lambda(Iteration::Transform { item }),
                Type::array(body.ty.clone()),
                vec![array, body],
            )
        };

        let result = match (name, rest) {
            ("TRANSFORM", [lambda]) if !is_map => {
                transformed(array, self.lambda(lambda, &parameters)?)
            }
            ("TRANSFORM", [of_key, of_value]) if is_map => {
                let entry = vec![
                    ("KEY".into(), self.lambda(of_key, &parameters)?),
                    ("VALUE".into(), self.lambda(of_value, &parameters)?),
                ];
                transformed(array, structure(entry)?)
            }
            ("FILTER", [lambda]) => {
                let body = with_span(
                    lambda.place,
                    coerce(self.lambda(lambda, &parameters)?, &Type::Boolean),
                )?;
                Expr::new(
                    Kind::Lambda(Iteration::Filter { item }),
                    array.ty.clone(),
                    vec![array, body],
                )
            }
            ("REDUCE", [start, lambda]) => {
                // The lambda's type may be wider than the initial state's, as in a sum starting at
                // 0.
                let start = self.expression(start)?;
                let narrow = self.new_column(start.ty.clone());
                let trial =
                    self.lambda(lambda, &[&[self.column(narrow)], &parameters[..]].concat())?;
                let (ty, mut unified) = with_span(lambda.place, unify(vec![start, trial]))?;
                let state = self.new_column(ty.clone());
                let body = with_span(
                    lambda.place,
                    coerce(
                        self.lambda(lambda, &[&[self.column(state)], &parameters[..]].concat())?,
                        &ty,
                    ),
                )?;

                return Ok(Some(Expr::new(
                    Kind::Lambda(Iteration::Reduce { item, state }),
                    ty,
                    vec![array, unified.remove(0), body],
                )));
            }
            _ => {
                return reject_at(
                    place,
                    format!(
                        "Invalid arguments for {name}. Run DESCRIBE FUNCTION {name}; to list its \
                         signatures."
                    ),
                );
            }
        };

        if is_map {
            call("MAP_FROM_ENTRIES", vec![result], &self.context).map(Some)
        } else {
            Ok(Some(result))
        }
    }

    /// Binds a lambda's body, with its parameters standing for `values`.
    fn lambda(&mut self, lambda: &syntax::Expr, values: &[Expr]) -> SqlResult<Expr> {
        match &lambda.kind {
            ExprKind::Lambda { parameters, body } if parameters.len() == values.len() => {
                let outer_count = self.level.parameters.len();
                self.level.parameters.extend(
                    parameters
                        .iter()
                        .map(|name| name.name.clone())
                        .zip(values.iter().cloned()),
                );
                let body = self.expression(body);
                self.level.parameters.truncate(outer_count);
                body
            }
            _ => {
                let names = ["x", "(x, y)", "(x, y, z)"][values.len() - 1];
                reject_at(
                    lambda.place,
                    format!("Expected a lambda of the form {names} => … here."),
                )
            }
        }
    }
}
