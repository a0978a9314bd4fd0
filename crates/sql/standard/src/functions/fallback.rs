//! Falls back to ksqlDB's functions, adapting the extra types of ad-hoc queries.

use ottla_sql_functions::{CompiledExpr, FunctionKind, Variant};
use ottla_sql_language::ast::{self, ExprKind};
use ottla_sql_language::{SqlError, SqlResult, Value};

use super::binding::Call;
use crate::expression::Expr;
use crate::function::Function;
use crate::operators::constants::constant_text;
use crate::operators::values::{milliseconds, null_result};
use crate::operators::{
    spell_microseconds, stream_plan, to_date, to_display_expr, to_integer, to_timestamp,
};
use crate::types::Type;

pub(super) fn call(call: Call) -> SqlResult<Expr> {
    let Some(function) = ottla_sql_functions::function(call.name)
        .filter(|function| function.kind == FunctionKind::Scalar)
    else {
        return Err(call.refusal("is not a scalar function"));
    };

    let name = function.name;
    let variants = function.variants();

    let pattern = call.arguments.get(1).and_then(constant_text);
    if name.contains("_TIME") && pattern.is_some_and(|pattern| pattern.contains("SSSS")) {
        call.context.warnings.add(&format!(
            "{name} keeps only milliseconds; STRFTIME and STRPTIME have microseconds as %f"
        ));
    }

    let mut arguments = Vec::new();
    for (position, argument) in call.arguments.into_iter().enumerate() {
        // Normalize decimal scales, because ksqlDB's functions treat 1.5 and 1.50 as different.
        arguments.push(to_display_expr(
            match declared_param_types(&variants, position)[..] {
                ["TIMESTAMP"] if name == "CONVERT_TZ" => {
                    let check = call.context.warnings.when(
                        "CONVERT_TZ drops microseconds; AT TIME ZONE keeps them".to_owned(),
                        |values| matches!(values[0], Value::BigInt(_)),
                    );
                    in_milliseconds(check.on_value(to_timestamp(argument, name)?))
                }
                ["TIMESTAMP"] => in_milliseconds(to_timestamp(argument, name)?),
                ["TIME"] if argument.ty == Type::Time => in_milliseconds(argument),
                ["DATE"] => to_date(argument, name)?,
                _ => argument,
            },
        ));
    }

    let compile = |types: &[Type]| {
        stream_plan::compile(&to_ksql_call(name, types), types, call.context.settings)
    };
    let compiled: CompiledExpr = match compile(&types_of(&arguments)) {
        Ok(compiled) => compiled,
        Err(refusal) => {
            arguments = narrow_arguments(arguments, &variants)?;
            let types = types_of(&arguments);
            match compile(&types) {
                Ok(compiled) => compiled,
                // If the call only failed on an untyped NULL, the function is strict: return NULL.
                Err(_) if with_typed_null(&types).any(|types| compile(&types).is_ok()) => {
                    return Ok(null_result(arguments));
                }
                Err(_) => return Err(flatten_error(&refusal)),
            }
        }
    };

    let ty = compiled.sql_type().map_or(Type::Null, Type::from);
    let json_of = arguments
        .first()
        .filter(|_| name == "TO_JSON_STRING")
        .map(|value| value.ty.clone());
    let function = Function::new(format!("KSQL {name}"), move |values| match &json_of {
        Some(ty) => stream_plan::evaluate(&compiled, &[spell_microseconds(&values[0], ty)?]),
        None => stream_plan::evaluate(&compiled, values),
    })
    .accepting_null();
    let is_volatile = matches!(name, "RANDOM" | "UUID") && arguments.is_empty();

    Ok(Expr::call(
        if is_volatile {
            function.volatile()
        } else {
            function
        },
        ty,
        arguments,
    ))
}

/// Truncates a TIME or a TIMESTAMP to whole milliseconds.
fn in_milliseconds(time: Expr) -> Expr {
    let is_of_day = time.ty == Type::Time;
    Expr::strict_call(
        "WHOLE MILLISECONDS",
        time.ty.clone(),
        vec![time],
        move |values| {
            let ms = milliseconds(&values[0]);
            Ok(if is_of_day {
                Value::Time(ms as i32)
            } else {
                Value::Timestamp(ms)
            })
        },
    )
}

fn types_of(arguments: &[Expr]) -> Vec<Type> {
    arguments
        .iter()
        .map(|argument| argument.ty.clone())
        .collect()
}

pub(super) fn to_ksql_call(name: &str, types: &[Type]) -> ast::Expr {
    let argument = |(position, ty): (usize, &Type)| {
        if *ty == Type::Null {
            ast::Expr::literal(Value::Null)
        } else {
            stream_plan::operand(position)
        }
    };
    ExprKind::Call {
        name: name.into(),
        arguments: types.iter().enumerate().map(argument).collect(),
    }
    .into()
}

fn declared_param_types(variants: &[Variant], position: usize) -> Vec<&str> {
    let mut names: Vec<&str> = variants
        .iter()
        .filter_map(|variant| Some(&*variant.parameters.get(position)?.type_name))
        .collect();
    names.dedup();
    names
}

/// Narrows wide integers (counts, sums, JSON numbers) to the declared parameter types.
fn narrow_arguments(arguments: Vec<Expr>, variants: &[Variant]) -> SqlResult<Vec<Expr>> {
    let narrow = |(position, argument): (usize, Expr)| {
        let names = declared_param_types(variants, position);
        match argument.ty {
            Type::Decimal { scale: 0, .. } if names.contains(&"BIGINT") => {
                to_integer(argument, &Type::BigInt)
            }
            Type::Decimal { scale: 0, .. } | Type::BigInt
                if names.contains(&"INT") && !names.contains(&"BIGINT") =>
            {
                to_integer(argument, &Type::Integer)
            }
            _ => Ok(argument),
        }
    };
    arguments.into_iter().enumerate().map(narrow).collect()
}

/// Yields the argument types with one of the first two NULLs replaced by each candidate type.
fn with_typed_null(types: &[Type]) -> impl Iterator<Item = Vec<Type>> {
    let nulls = (0..types.len())
        .filter(|position| types[*position] == Type::Null)
        .take(2);
    nulls.flat_map(move |position| {
        let map = Type::Map(Type::String.into(), Type::String.into());
        [
            Type::String,
            Type::Double,
            Type::BigInt,
            Type::array(Type::String),
            map,
        ]
        .into_iter()
        .map(move |candidate| {
            let mut types = types.to_vec();
            types[position] = candidate;
            types
        })
    })
}

fn flatten_error(refusal: &SqlError) -> SqlError {
    let lines = refusal
        .message
        .lines()
        .filter(|line| !line.starts_with("For detailed information"));
    let (overloads, sentences): (Vec<&str>, Vec<&str>) =
        lines.partition(|line| line.ends_with(')'));
    let list = if overloads.is_empty() {
        String::new()
    } else {
        format!(" {}.", overloads.join(", "))
    };
    SqlError::new(sentences.join(" ") + &list)
}
