//! Type-checks and compiles an expression in one pass.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use ottla_sql_language::ast::{ComparisonOperator, Expr, ExprKind, LogicalOperator};
use ottla_sql_language::{Field, Name, SqlError, SqlResult, SqlType, Value};

use super::common_type::unify;
use super::node::{Node, type_text};
use super::{arithmetic, predicates};
use crate::arguments::items;
use crate::cast::{Mode, can_coerce};
use crate::context::{Code, Context};
use crate::decimal;
use crate::failure::{Failure, Outcome, fail};
use crate::limits::check_type;
use crate::settings::Settings;

pub(super) type Columns = HashMap<Name, (usize, SqlType)>;

#[derive(Clone, Copy, PartialEq)]
pub(super) enum CompileMode {
    /// Type inference only. Like ksqlDB, skips the operands of casts and most predicates.
    Typing,
    Running,
    /// For pull queries: a failed subexpression fails the whole expression.
    Pulling,
}

pub(super) struct Builder<'a> {
    pub(super) columns: &'a Columns,
    pub(super) settings: &'a Settings,
    pub(super) purpose: CompileMode,
    /// The parameters of the enclosing lambdas, outermost first.
    pub(super) variables: Vec<(Name, SqlType)>,
    pub(super) used: BTreeSet<usize>,
    /// Skips decimal rescaling for the next node: it is an entire SELECT item, or only partly read.
    pub(super) keeps_scales: bool,
}

impl Builder<'_> {
    pub(super) fn node<'e>(&mut self, expr: &'e Expr) -> SqlResult<Node<'e>> {
        // The parent sets the flag for this node only, so reset it before compiling the children.
        let keeps_scales = std::mem::take(&mut self.keeps_scales);
        let node = match &expr.kind {
            ExprKind::Literal(value) => literal(expr, value),
            ExprKind::IntervalUnit(unit) => Ok(Node::constant(expr, None, unit.millis().into())),
            ExprKind::Column { source: None, name } => self.column(expr, name),
            ExprKind::LambdaVariable(name) => self.variable(expr, name),
            ExprKind::Dereference { base, field } => self.field(expr, base, field),
            ExprKind::Subscript { base, index } => self.subscript(expr, base, index),
            ExprKind::Case {
                operand,
                whens,
                default,
            } => self.case(expr, operand.as_deref(), whens, default.as_deref()),
            ExprKind::Call { name, arguments } => self.call(expr, name, arguments),
            ExprKind::Cast { to, .. } if self.purpose == CompileMode::Typing => {
                Ok(type_only_node(expr, Some(to.clone())))
            }
            ExprKind::Not(_)
            | ExprKind::IsNull(_)
            | ExprKind::IsNotNull(_)
            | ExprKind::Between { .. }
            | ExprKind::In { .. }
            | ExprKind::Like { .. }
                if self.purpose == CompileMode::Typing =>
            {
                Ok(type_only_node(expr, Some(SqlType::Boolean)))
            }
            ExprKind::Lambda { .. } => Err(SqlError::new(
                "A lambda can only be an argument of FILTER, REDUCE or TRANSFORM.",
            )),
            _ => self
                .nodes(expr.children())
                .and_then(|operands| self.operation(expr, operands)),
        };

        // Like ksqlDB, preserve a decimal column's original scale.
        node.map(|node| {
            if keeps_scales {
                node
            } else {
                rescale_decimals(node)
            }
        })
        .map_err(|error| error.at(expr.place))
    }

    fn nodes<'e>(&mut self, exprs: Vec<&'e Expr>) -> SqlResult<Vec<Node<'e>>> {
        let mut nodes = Vec::with_capacity(exprs.len());
        for expr in exprs {
            nodes.push(self.node(expr)?);
        }
        Ok(nodes)
    }

    /// Combines compiled operands. Separate, to keep its large stack frame out of the recursion.
    fn operation<'e>(&self, expr: &'e Expr, operands: Vec<Node<'e>>) -> SqlResult<Node<'e>> {
        match &expr.kind {
            ExprKind::Array(_) => return self.array(expr, operands),
            ExprKind::Map(_) => return self.map(expr, operands),
            ExprKind::Struct(fields) => return self.structure(expr, fields, operands),
            ExprKind::In { .. } => {
                return predicates::compile_in_list(expr, &operands, &|node| {
                    self.null_on_error(node, "IN")
                });
            }
            _ => {}
        }

        let mut operands = operands.into_iter();
        let mut next = || {
            operands
                .next()
                .ok_or_else(|| SqlError::new(format!("Unknown column {expr}.")))
        };
        // A qualified column is the only expression that gets here without operands.
        let first = next()?;

        match &expr.kind {
            ExprKind::Sign { negative, .. } => arithmetic::compile_unary(expr, *negative, first),
            ExprKind::Arithmetic { operator, .. } => {
                arithmetic::compile_binary(expr, *operator, &first, &next()?)
            }
            ExprKind::Comparison { operator, .. } => {
                predicates::comparison(expr, first, &[(*operator, next()?)])
            }
            ExprKind::Between { .. } => {
                let tests = [
                    (ComparisonOperator::GreaterThanOrEqual, next()?),
                    (ComparisonOperator::LessThanOrEqual, next()?),
                ];
                predicates::comparison(expr, first, &tests)
            }
            ExprKind::Like { escape, .. } => predicates::like(expr, first, next()?, *escape),
            ExprKind::Cast { to, .. } => Ok(self.null_on_error(
                Node {
                    expr,
                    ..first.cast(to, self.cast_mode())?
                },
                &to.to_string(),
            )),
            ExprKind::Logical { .. } if self.purpose == CompileMode::Typing => {
                Ok(type_only_node(expr, next()?.sql_type))
            }
            ExprKind::Logical { operator, .. } => {
                let left = condition(first)?;
                let right = condition(next()?)?;
                // The left value that decides the result on its own: true for OR, false for AND.
                let decisive = *operator == LogicalOperator::Or;
                let code = move |context: &mut Context| {
                    Ok(if eval_bool(&left, context)? == decisive {
                        decisive
                    } else {
                        eval_bool(&right, context)?
                    }
                    .into())
                };
                Ok(Node::new(expr, SqlType::Boolean, code))
            }
            ExprKind::Not(_) => condition(first).map(|code| {
                Node::new(expr, SqlType::Boolean, move |context| {
                    Ok((!eval_bool(&code, context)?).into())
                })
            }),
            // IS NULL or IS NOT NULL.
            kind => {
                let code = first.code;
                let wants_null = matches!(kind, ExprKind::IsNull(_));
                Ok(Node::new(expr, SqlType::Boolean, move |context| {
                    Ok((code(context)?.is_null() == wants_null).into())
                }))
            }
        }
    }

    pub(super) fn cast_mode(&self) -> Mode {
        if self.settings.casts_preserve_nulls {
            Mode::Explicit
        } else {
            Mode::ExplicitPrintingNull
        }
    }

    /// Wraps a subexpression so that an error is reported and yields NULL.
    pub(super) fn null_on_error<'e>(&self, node: Node<'e>, what: &str) -> Node<'e> {
        if self.purpose != CompileMode::Running
            || !self.settings.nested_errors_are_null
            || node.constant.is_some()
        {
            return node;
        }
        let code = node.code;
        let what = format!("Error processing {what}");
        Node {
            code: Arc::new(move |context| {
                code(context).or_else(|failure| context.recover(failure.within(&what)))
            }),
            ..node
        }
    }

    fn column<'e>(&mut self, expr: &'e Expr, name: &Name) -> SqlResult<Node<'e>> {
        let (index, sql_type) = self
            .columns
            .get(name)
            .cloned()
            .ok_or_else(|| SqlError::new(format!("Unknown column {name}.")))?;
        self.used.insert(index);
        let node = Node::new(expr, sql_type, move |context| {
            Ok(context.row.get(index).cloned().unwrap_or_default())
        });
        Ok(Node {
            column: Some(index),
            ..node
        })
    }

    fn variable<'e>(&self, expr: &'e Expr, name: &Name) -> SqlResult<Node<'e>> {
        let index = self.variables.iter().rposition(|(known, _)| known == name);
        let index = index.ok_or_else(|| {
            SqlError::new(format!("{name} is not a parameter of a lambda around it."))
        })?;
        Ok(Node::new(
            expr,
            self.variables[index].1.clone(),
            move |context| Ok(context.variables.get(index).cloned().unwrap_or_default()),
        ))
    }

    fn field<'e>(&mut self, expr: &'e Expr, base: &'e Expr, name: &str) -> SqlResult<Node<'e>> {
        self.keeps_scales = true;
        let Node { sql_type, code, .. } = self.node(base)?;
        let Some(structure @ SqlType::Struct(_)) = &sql_type else {
            return Err(SqlError::new(format!(
                "Expected STRUCT type, got: {}",
                type_text(sql_type.as_ref())
            )));
        };
        let (index, field) = structure.field(name).ok_or_else(|| {
            SqlError::new(format!("{} '{name}' in '{base}'.", SqlError::UNKNOWN_FIELD))
        })?;
        Ok(Node::new(expr, field.clone(), move |context| {
            Ok(items(&code(context)?)
                .get(index)
                .cloned()
                .unwrap_or_default())
        }))
    }

    fn subscript<'e>(
        &mut self,
        expr: &'e Expr,
        base: &'e Expr,
        index: &'e Expr,
    ) -> SqlResult<Node<'e>> {
        self.keeps_scales = true;
        let Node { sql_type, code, .. } = self.node(base)?;
        let mut key = self.node(index)?;
        let item = match (&sql_type, &key.sql_type) {
            (Some(SqlType::Array(item)), Some(SqlType::Integer | SqlType::BigInt)) => item,
            (Some(SqlType::Array(_)), other) => {
                return Err(SqlError::new(format!(
                    "The index of an ARRAY must be an integer, but {index} is {}.",
                    type_text(other.as_ref())
                )));
            }
            (Some(SqlType::Map(keys, values)), given) => {
                if given.as_ref().is_some_and(|given| can_coerce(given, keys)) {
                    key = key.cast(keys, Mode::Exact)?;
                }
                values
            }
            (other, _) => {
                let mut message = format!(
                    "Subscript expression ({expr}) do not apply to {}.",
                    type_text(other.as_ref())
                );
                if let Some(SqlType::Struct(_)) = other {
                    message +=
                        &format!(" Use the dereference operator for STRUCTS: {base}->{index}");
                }
                return Err(SqlError::new(message));
            }
        };

        let key = key.code;
        Ok(Node::new(
            expr,
            SqlType::clone(item),
            move |context| match code(context)? {
                Value::Array(items) => {
                    let Some(index) = key(context)?.as_i64() else {
                        fail!("The index is NULL")
                    };
                    // Indexes start at 1, and negative ones count from the end.
                    let index = if index < 0 {
                        items.len() as i64 + index
                    } else {
                        index - 1
                    };
                    Ok(usize::try_from(index)
                        .ok()
                        .and_then(|index| items.get(index))
                        .cloned()
                        .unwrap_or_default())
                }
                Value::Map(entries) => Ok(entries.get(&key(context)?).cloned().unwrap_or_default()),
                _ => Ok(Value::Null),
            },
        ))
    }

    /// Compiles `CASE`, including the `CASE operand WHEN` form that ksqlDB rejects.
    fn case<'e>(
        &mut self,
        expr: &'e Expr,
        operand: Option<&'e Expr>,
        whens: &'e [(Expr, Expr)],
        default: Option<&'e Expr>,
    ) -> SqlResult<Node<'e>> {
        let operand = operand.map(|operand| self.node(operand)).transpose()?;
        // Evaluate the operand once, and store it in a lambda variable slot.
        let slot = self.variables.len();
        self.variables
            .extend(operand.as_ref().map(|_| (Name::from(""), SqlType::Boolean)));
        let parts = self.nodes(
            whens
                .iter()
                .flat_map(|(when, then)| [when, then])
                .chain(default)
                .collect(),
        );
        self.variables.truncate(slot);
        compile_case(expr, operand, slot, parts?)
    }

    fn array<'e>(&self, expr: &'e Expr, parts: Vec<Node<'e>>) -> SqlResult<Node<'e>> {
        if parts.is_empty() {
            return Err(SqlError::new(
                "Array constructor cannot be empty. Please supply at least one element.",
            ));
        }
        let (item, codes) = self.elements(
            &parts,
            "an array with all NULL elements",
            "value",
            "array item",
        )?;
        compile_constructor(expr, SqlType::array(item), parts, codes, Value::array)
    }

    fn map<'e>(&self, expr: &'e Expr, entries: Vec<Node<'e>>) -> SqlResult<Node<'e>> {
        if entries.is_empty() {
            return Err(SqlError::new(
                "Map constructor cannot be empty. Please supply at least one key value pair.",
            ));
        }

        // `entries` alternates keys and values. The constructor gets all keys, then all values.
        let mut is_key = false;
        let (mut parts, values): (Vec<_>, Vec<_>) = entries.into_iter().partition(|_| {
            is_key = !is_key;
            is_key
        });
        let (key, mut codes) =
            self.elements(&parts, "a map with all NULL keys", "key", "map key")?;
        let (value, value_codes) =
            self.elements(&values, "a map with all NULL values", "value", "map value")?;
        parts.extend(values);
        codes.extend(value_codes);
        compile_constructor(expr, SqlType::map(key, value), parts, codes, |mut keys| {
            let values = keys.split_off(keys.len() / 2);
            Value::map(keys.into_iter().zip(values))
        })
    }

    /// Converts `parts` to their common type. `all_null` and `one` name the collection and an
    /// element in the error for all NULLs, and `what` an element that fails at run time.
    fn elements(
        &self,
        parts: &[Node],
        all_null: &str,
        one: &str,
        what: &str,
    ) -> SqlResult<(SqlType, Vec<Code>)> {
        let untyped = || {
            format!(
                "Cannot construct {all_null}. As a workaround, you may cast a NULL {one} to the \
                 desired type."
            )
        };
        let (common, converted) =
            unify(parts, self.cast_mode())?.ok_or_else(|| SqlError::new(untyped()))?;
        Ok((
            common,
            converted
                .into_iter()
                .map(|node| self.null_on_error(node, what).code)
                .collect(),
        ))
    }

    fn structure<'e>(
        &self,
        expr: &'e Expr,
        fields: &[(Name, Expr)],
        parts: Vec<Node<'e>>,
    ) -> SqlResult<Node<'e>> {
        let mut typed = Vec::new();
        let mut codes = Vec::new();
        for ((name, _), part) in fields.iter().zip(&parts) {
            let untyped = || {
                SqlError::new(format!(
                    "The field {name} has no type. Cast NULL to the type that you mean."
                ))
                .at(part.expr.place)
            };
            let sql_type = part.sql_type.clone().ok_or_else(untyped)?;
            codes.push(
                self.null_on_error(part.cast(&sql_type, Mode::Exact)?, "struct field")
                    .code,
            );
            typed.push(Field::new(name.clone(), sql_type));
        }

        compile_constructor(
            expr,
            SqlType::structure(typed)?,
            parts,
            codes,
            Value::structure,
        )
    }
}

pub(super) fn type_only_node(expr: &Expr, sql_type: Option<SqlType>) -> Node<'_> {
    Node {
        constant: None,
        ..Node::constant(expr, sql_type, Value::Null)
    }
}

fn literal<'e>(expr: &'e Expr, value: &Value) -> SqlResult<Node<'e>> {
    let sql_type = match value {
        Value::Null => return Ok(Node::constant(expr, None, Value::Null)),
        Value::Decimal(number) => {
            let sql_type = decimal::type_of(number)?;
            let value = decimal::round_to_type(number, &sql_type)?.into();
            return Ok(Node::constant(expr, Some(sql_type), value));
        }
        Value::Boolean(_) => SqlType::Boolean,
        Value::Integer(_) => SqlType::Integer,
        Value::BigInt(_) => SqlType::BigInt,
        Value::Double(_) => SqlType::Double,
        Value::String(_) => SqlType::String,
        Value::Bytes(_) => SqlType::Bytes,
        Value::Date(_) => SqlType::Date,
        Value::Time(_) => SqlType::Time,
        Value::Timestamp(_) => SqlType::Timestamp,
        Value::Array(_) | Value::Map(_) | Value::Struct(_) => {
            return Err(SqlError::new(
                "An array, a map or a struct cannot be a literal.",
            ));
        }
    };

    Ok(Node::constant(expr, Some(sql_type), value.clone()))
}

fn condition(node: Node) -> SqlResult<Code> {
    if node.sql_type == Some(SqlType::Boolean) {
        return Ok(node.code);
    }
    let message = format!(
        "AND, OR and NOT need a BOOLEAN, but {} is {}.",
        node.expr,
        type_text(node.sql_type.as_ref())
    );
    Err(SqlError::new(message).at(node.expr.place))
}

fn eval_bool(code: &Code, context: &mut Context) -> Outcome<bool> {
    code(context)?
        .as_bool()
        .ok_or_else(|| Failure::new("A condition is NULL"))
}

/// `parts` holds alternating `WHEN` and `THEN` nodes, followed by the optional `ELSE`.
/// The `operand` is evaluated once, and each `WHEN` reads it from the variable at index `slot`.
fn compile_case<'e>(
    expr: &'e Expr,
    operand: Option<Node<'e>>,
    slot: usize,
    parts: Vec<Node<'e>>,
) -> SqlResult<Node<'e>> {
    let mut parts = parts.into_iter();
    let mut branches = Vec::new();
    let mut common = None::<SqlType>;
    let mut default = None;
    while let Some(mut when) = parts.next() {
        let Some(then) = parts.next() else {
            default = Some(when);
            break;
        };

        if let Some(operand) = &operand {
            let code: Code = Arc::new(move |context| {
                Ok(context.variables.get(slot).cloned().unwrap_or_default())
            });
            when = predicates::comparison(
                when.expr,
                Node {
                    code,
                    ..type_only_node(operand.expr, operand.sql_type.clone())
                },
                &[(ComparisonOperator::Equal, when)],
            )?;
        }

        if when.sql_type != Some(SqlType::Boolean) {
            let message = format!(
                "WHEN operand type should be boolean.\nType for '{}' is {}",
                when.expr,
                type_text(when.sql_type.as_ref())
            );
            return Err(SqlError::new(message).at(when.expr.place));
        }

        if let Some((before, own)) = common
            .as_ref()
            .zip(then.sql_type.as_ref())
            .filter(|(before, own)| before != own)
        {
            let message = format!(
                "Invalid Case expression. Type for all 'THEN' clauses should be the same.\n\
                 THEN expression 'WHEN {} THEN {}' has type: {own}.\nPrevious THEN expression(s) \
                 type: {before}.",
                when.expr, then.expr
            );
            return Err(SqlError::new(message).at(then.expr.place));
        }

        common = common.or(then.sql_type);
        branches.push((when.code, then.code));
    }

    let sql_type = match (
        common,
        default
            .as_ref()
            .and_then(|default| default.sql_type.clone()),
    ) {
        (Some(then), Some(own)) if then != own => {
            return Err(SqlError::new(format!(
                "Invalid Case expression. Type for the default clause should be the same as for \
                 'THEN' clauses.\n\
                 THEN type: {then}.\nDEFAULT type: {own}."
            )));
        }
        (then, own) => then.or(own).ok_or_else(|| {
            SqlError::new("Invalid Case expression. All case branches have NULL type")
        })?,
    };

    let default = default.map(|default| default.code);
    let choose = Node::new(expr, sql_type.clone(), move |context| {
        for (when, then) in &branches {
            if eval_bool(when, context)? {
                return then(context);
            }
        }
        default
            .as_ref()
            .map_or(Ok(Value::Null), |default| default(context))
    });
    let Some(Node { code: operand, .. }) = operand else {
        return Ok(choose);
    };

    let choose = choose.code;
    Ok(Node::new(expr, sql_type, move |context| {
        operand(context).and_then(|operand| context.call(&choose, &[&operand]))
    }))
}

fn compile_constructor<'e>(
    expr: &'e Expr,
    sql_type: SqlType,
    parts: Vec<Node<'e>>,
    codes: Vec<Code>,
    make: fn(Vec<Value>) -> Value,
) -> SqlResult<Node<'e>> {
    check_type(&sql_type)?;
    let code = move |context: &mut Context| {
        let before = context.held();
        let values = codes
            .iter()
            .map(|code| code(context))
            .collect::<Outcome<_>>()?;
        context.charge_result(before, make(values))
    };
    Ok(Node {
        parts,
        ..Node::new(expr, sql_type, code)
    })
}

/// Rescales decimals to their type. GREATEST, LEAST, Protobuf and JSON_SR may yield other scales.
fn rescale_decimals(node: Node<'_>) -> Node<'_> {
    let passes_on = matches!(
        node.expr.kind,
        ExprKind::Column { .. }
            | ExprKind::Dereference { .. }
            | ExprKind::Subscript { .. }
            | ExprKind::Call { .. }
    );

    let Some(sql_type) = node
        .sql_type
        .clone()
        .filter(|own| passes_on && decimal::has_decimals(own))
    else {
        return node;
    };

    let code = node.code;
    let scaled = move |context: &mut Context| -> Outcome {
        let value = code(context)?;
        context.read(&value)?;
        Ok(decimal::rescale_to_type(&value, &sql_type))
    };
    Node {
        code: Arc::new(scaled),
        column: None,
        ..node
    }
}
