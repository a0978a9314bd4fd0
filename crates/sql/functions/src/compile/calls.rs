//! Compiles function calls: overload resolution, argument casts and lambda typing.

use ottla_sql_language::ast::{Expr, ExprKind};
use ottla_sql_language::{Name, SqlError, SqlResult, SqlType, Value};
use ottla_wire::common::suggest::closest;

use super::builder::{Builder, CompileMode, type_only_node};
use super::node::{Node, type_text};
use crate::arguments::Arguments;
use crate::catalog;
use crate::context::{Code, Context};
use crate::failure::{Outcome, fail};
use crate::function::{AggregateImpl, AggregateSetup, Body, Function, FunctionKind};
use crate::limits::check_type;
use crate::signature::{ArgType, Bindings, ParamType, join_commas, resolve_overload};

pub(super) struct ResolvedCall {
    pub(super) function: &'static Function,
    pub(super) result: SqlType,
    /// The arguments that are computed for each row.
    pub(super) values: Vec<Code>,
    types: Vec<Option<SqlType>>,
    /// The index in `values` and the name of each parameter that must not be NULL.
    required: Vec<(usize, String)>,
    lambdas: Vec<Code>,
    literals: Vec<Value>,
}

pub(super) fn find(name: &str) -> SqlResult<&'static Function> {
    catalog::function(name).ok_or_else(|| {
        let similar = closest(
            &name.to_ascii_uppercase(),
            catalog::functions().iter().map(|function| function.name),
        );
        let hint = similar
            .map(|similar| format!(". Did you mean {similar}?"))
            .unwrap_or_default();
        SqlError::new(format!(
            "Can't find any functions with the name '{name}'{hint}"
        ))
    })
}

impl Builder<'_> {
    pub(super) fn call<'e>(
        &mut self,
        expr: &'e Expr,
        name: &str,
        arguments: &'e [Expr],
    ) -> SqlResult<Node<'e>> {
        let function = find(name)?;
        if self.purpose != CompileMode::Typing && function.kind != FunctionKind::Scalar {
            let kind = if function.kind == FunctionKind::Table {
                "a table"
            } else {
                "an aggregate"
            };
            return Err(SqlError::new(format!(
                "Can't find any functions with the name '{name}' that are allowed here: it is \
                 {kind} function"
            )));
        }
        let call = self.resolve(function, arguments)?;
        Ok(match function.kind {
            FunctionKind::Aggregate => type_only_node(expr, Some(call.folding(self)?.result_type)),
            FunctionKind::Table => type_only_node(expr, Some(call.result)),
            FunctionKind::Scalar => compile_scalar_call(expr, call),
        })
    }

    pub(super) fn resolve(
        &mut self,
        function: &'static Function,
        arguments: &[Expr],
    ) -> SqlResult<ResolvedCall> {
        // `COUNT(*)` counts a value that is never NULL.
        let any_row = [Expr::literal(1_i64)];
        let arguments = if arguments.is_empty() && function.name == "COUNT" {
            &any_row
        } else {
            arguments
        };
        let mut nodes = Vec::new();
        let mut actuals = Vec::new();

        for argument in arguments {
            let node = if let ExprKind::Lambda { .. } = argument.kind {
                type_only_node(argument, None)
            } else {
                self.node(argument)?
            };
            actuals.push(match (&argument.kind, &node.sql_type) {
                (ExprKind::Lambda { parameters, .. }, _) => ArgType::Lambda(parameters.len()),
                (ExprKind::IntervalUnit(_), _) => ArgType::Unit,
                (_, sql_type) => sql_type.clone().map_or(ArgType::Null, ArgType::Typed),
            });
            nodes.push(node);
        }

        self.bind(function, nodes, &actuals)
    }

    /// Picks the overload for the argument types `actuals`, and casts each argument to its
    /// parameter.
    fn bind(
        &mut self,
        function: &'static Function,
        nodes: Vec<Node>,
        actuals: &[ArgType],
    ) -> SqlResult<ResolvedCall> {
        let signatures = function.signatures();
        let mut bindings = Bindings::default();
        let signature = resolve_overload(
            &function.spelling(),
            &signatures,
            actuals,
            function.kind != FunctionKind::Aggregate,
        )?;
        let mut values = Vec::new();
        let mut types = Vec::new();
        let mut required = Vec::new();
        let mut lambdas = Vec::new();
        let mut literals = Vec::new();

        for (position, (formal, node)) in signature
            .formals_for(nodes.len())
            .into_iter()
            .flatten()
            .zip(nodes)
            .enumerate()
        {
            match &node.expr.kind {
                ExprKind::Lambda { parameters, body } => {
                    lambdas.push(
                        self.lambda(&formal.declared, parameters, body, &mut bindings)
                            .map_err(|error| error.at(node.expr.place))?,
                    );
                }
                ExprKind::Literal(value) if formal.is_literal => literals.push(value.clone()),
                _ if formal.is_literal => {
                    let name = function.name;
                    let position = position + 1;
                    let expr = node.expr;
                    let message = format!(
                        "Parameter {position} passed to function {name} must be a literal \
                         constant, but was expression: '{expr}'"
                    );
                    return Err(SqlError::new(message).at(expr.place));
                }
                kind => {
                    let wanted = node
                        .sql_type
                        .as_ref()
                        .and_then(|actual| formal.declared.bind(actual, true, &mut bindings));
                    let node = match (&wanted, kind) {
                        (Some(wanted), _) if node.sql_type.as_ref() != Some(wanted) => self
                            .null_on_error(
                                node.cast(wanted, self.cast_mode())?,
                                &wanted.to_string(),
                            ),
                        (
                            _,
                            ExprKind::Call { name, .. } | ExprKind::Dereference { field: name, .. },
                        ) => self.null_on_error(node, name),
                        _ => node,
                    };

                    if formal.rejects_null {
                        required.push((values.len(), formal.name.clone()));
                    }
                    values.push(node.code);
                    types.push(wanted);
                }
            }
        }

        let result = signature.result.resolve(&bindings)?;
        check_type(&result)?;

        Ok(ResolvedCall {
            function,
            result,
            values,
            types,
            required,
            lambdas,
            literals,
        })
    }

    /// Compiles the body of a lambda, and binds the generics of its declared result type.
    fn lambda(
        &mut self,
        declared: &ParamType,
        parameters: &[Name],
        body: &Expr,
        bindings: &mut Bindings,
    ) -> SqlResult<Code> {
        let ParamType::Lambda(inputs, result) = declared else {
            return Err(SqlError::new("A lambda cannot stand here."));
        };
        let inputs = inputs
            .iter()
            .map(|input| input.resolve(bindings))
            .collect::<SqlResult<Vec<_>>>()?;
        let outer = self.variables.len();
        self.variables
            .extend(parameters.iter().cloned().zip(inputs.iter().cloned()));

        let body = self.node(body);
        self.variables.truncate(outer);

        let body = body?;
        if body
            .sql_type
            .as_ref()
            .is_some_and(|actual| result.bind(actual, false, bindings).is_some())
        {
            return Ok(body.code);
        }

        let actual = type_text(body.sql_type.as_ref());
        let given = format!("LAMBDA ({}) => {actual}", join_commas(&inputs));
        Err(SqlError::new(match (&**result, result.resolve(bindings)) {
            (ParamType::Generic(name), Ok(bound)) => {
                format!(
                    "Found invalid instance of generic schema when mapping {declared} to {given}. \
                     Cannot map {name} to both {bound} and {actual}"
                )
            }
            _ => format!(
                "Cannot infer generics for {declared} from {given} because they do not have the \
                 same schema structure."
            ),
        }))
    }
}

impl ResolvedCall {
    /// Builds the implementation of an aggregate call for its argument types.
    pub(super) fn folding(&self, builder: &Builder) -> SqlResult<AggregateImpl> {
        // `None` is an untyped NULL. COUNT ignores its argument's type, so any type can stand in.
        // For other aggregates, an untyped NULL leaves `types` empty, which is rejected below.
        let types = self.types.iter().map(|sql_type| {
            sql_type
                .clone()
                .or((self.function.name == "COUNT").then_some(SqlType::BigInt))
        });
        let types = types.collect::<Option<Vec<_>>>().unwrap_or_default();

        let (Body::Aggregate(set_up), Some((input, others))) =
            (self.function.body, types.split_first())
        else {
            return Err(SqlError::new(format!(
                "{} needs arguments with a type. Cast NULL to the type that you mean.",
                self.function.name
            )));
        };

        set_up(&AggregateSetup {
            input,
            others,
            literals: Arguments(&self.literals),
            settings: builder.settings,
        })
    }
}

/// Evaluates the arguments and calls `action`. Short argument lists avoid allocation.
pub(super) fn with_evaluated_args<R>(
    codes: &[Code],
    context: &mut Context,
    action: impl FnOnce(Arguments, &mut Context) -> Outcome<R>,
) -> Outcome<R> {
    let mut few = [const { Value::Null }; 4];
    let mut many = Vec::new();
    let values = few.get_mut(..codes.len()).unwrap_or_else(|| {
        many.resize(codes.len(), Value::Null);
        &mut many
    });
    for (value, code) in values.iter_mut().zip(codes) {
        *value = code(context)?;
        context.read(value)?;
    }
    action(Arguments(values), context)
}

fn compile_scalar_call(expr: &Expr, call: ResolvedCall) -> Node<'_> {
    let ResolvedCall {
        function,
        result,
        values,
        types,
        required,
        lambdas,
        ..
    } = call;

    let prepared = if let Body::Prepared(prepare) = function.body {
        Some(prepare(&types))
    } else {
        None
    };

    Node::new(expr, result, move |context| {
        let before = context.held();
        with_evaluated_args(&values, context, |arguments, context| {
            if let Some((_, name)) = required
                .iter()
                .find(|(position, _)| arguments.get(*position).is_null())
            {
                fail!(
                    "Failed to invoke function {}: {name} is NULL",
                    function.name
                );
            }

            if !function.accepts_null && arguments.0.iter().any(Value::is_null) {
                return Ok(Value::Null);
            }

            let outcome = match (function.body, &prepared) {
                (Body::Plain(body), _) => body(arguments),
                (Body::Lambda(body), _) => body(arguments, &lambdas, context),
                (_, Some(body)) => body(arguments),
                _ => fail!("{} is not a scalar function", function.name),
            };
            let charged = outcome.and_then(|value| context.charge_result(before, value));
            charged.map_err(|failure| {
                failure.within(format_args!("Failed to invoke function {}", function.name))
            })
        })
    })
}
