//! A type-checked, compiled subexpression.

use std::sync::Arc;

use ottla_sql_language::ast::Expr;
use ottla_sql_language::{SqlResult, SqlType, Value};

use crate::cast::{self, Mode};
use crate::context::{Code, Context};
use crate::failure::Outcome;

pub(super) struct Node<'e> {
    pub(super) expr: &'e Expr,
    pub(super) sql_type: Option<SqlType>,
    pub(super) code: Code,
    pub(super) constant: Option<Value>,
    pub(super) column: Option<usize>,
    /// A constructor's elements before conversion. For a map: all keys, then all values.
    pub(super) parts: Vec<Node<'e>>,
}

impl<'e> Node<'e> {
    pub(super) fn new(
        expr: &'e Expr,
        sql_type: SqlType,
        code: impl Fn(&mut Context) -> Outcome + Send + Sync + 'static,
    ) -> Node<'e> {
        Node {
            expr,
            sql_type: Some(sql_type),
            code: Arc::new(code),
            constant: None,
            column: None,
            parts: Vec::new(),
        }
    }

    pub(super) fn constant(expr: &'e Expr, sql_type: Option<SqlType>, value: Value) -> Node<'e> {
        Node {
            expr,
            sql_type,
            constant: Some(value.clone()),
            code: Arc::new(move |_| Ok(value.clone())),
            column: None,
            parts: Vec::new(),
        }
    }

    /// Adds a cast to `to`. Constants are folded at compile time if the cast succeeds.
    pub(super) fn cast(&self, to: &SqlType, mode: Mode) -> SqlResult<Node<'e>> {
        let Some(from) = self.sql_type.clone().filter(|from| from != to) else {
            return Ok(Node {
                sql_type: Some(to.clone()),
                code: self.code.clone(),
                constant: self.constant.clone(),
                parts: Vec::new(),
                ..*self
            });
        };

        cast::check(&from, to)?;
        if let Some(Ok(value)) = self
            .constant
            .as_ref()
            .map(|value| cast::convert(value, &from, to, mode))
        {
            return Ok(Node::constant(self.expr, Some(to.clone()), value));
        }

        let code = self.code.clone();
        let target = to.clone();
        Ok(Node::new(self.expr, to.clone(), move |context| {
            let before = context.held();
            let value = code(context)?;
            context.read(&value)?;
            context.charge_result(before, cast::convert(&value, &from, &target, mode)?)
        }))
    }
}

/// Prints a type as ksqlDB's messages do.
pub(super) fn type_text(sql_type: Option<&SqlType>) -> String {
    sql_type.map_or_else(|| "null".to_owned(), ToString::to_string)
}
