//! Compiles scalar expressions, aggregate calls and table function calls.

use std::collections::BTreeSet;
use std::sync::Arc;

use ottla_sql_language::ast::{Expr, ExprKind};
use ottla_sql_language::{LogicalSchema, Name, SqlError, SqlResult, SqlType, Value, quoted};

use super::builder::{Builder, Columns, CompileMode};
use super::calls::{ResolvedCall, find, with_evaluated_args};
use crate::arguments::Arguments;
use crate::budget::{Budget, Meter, OverBudget};
use crate::cast::coerce;
use crate::context::{Code, Context};
use crate::failure::{FailureCallback, Outcome};
use crate::function::{AggregateImpl, Body, FunctionKind};
use crate::java;
use crate::settings::Settings;

/// Types and compiles expressions over rows with given columns. Column references must be
/// unqualified.
pub struct Compiler<'a> {
    columns: Columns,
    settings: &'a Settings,
    purpose: CompileMode,
}

impl<'a> Compiler<'a> {
    /// Creates a compiler over the **value** columns of `schema`. Like in ksqlDB, the caller must
    /// copy key and pseudo-columns into the value.
    pub fn new(schema: &LogicalSchema, settings: &'a Settings) -> Compiler<'a> {
        Compiler::with_columns(
            schema
                .value()
                .map(|column| (column.name.clone(), column.sql_type.clone())),
            settings,
        )
    }

    /// Creates a compiler over `columns`. For duplicate names, the first wins.
    pub fn with_columns(
        columns: impl IntoIterator<Item = (impl Into<Name>, SqlType)>,
        settings: &'a Settings,
    ) -> Compiler<'a> {
        let mut by_name = Columns::new();
        for (index, (name, sql_type)) in columns.into_iter().enumerate() {
            by_name.entry(name.into()).or_insert((index, sql_type));
        }
        Compiler {
            columns: by_name,
            settings,
            purpose: CompileMode::Running,
        }
    }

    /// Uses ksqlDB's pull query semantics: a failed subexpression makes the whole expression NULL.
    pub fn for_pull_query(self) -> Compiler<'a> {
        Compiler {
            purpose: CompileMode::Pulling,
            ..self
        }
    }

    fn builder(&self, purpose: CompileMode) -> Builder<'_> {
        Builder {
            columns: &self.columns,
            settings: self.settings,
            purpose,
            variables: Vec::new(),
            used: BTreeSet::new(),
            keeps_scales: false,
        }
    }

    /// Infers the type of `expression`, which may call aggregate and table functions. Like ksqlDB,
    /// skips casts and most predicates, so [`Compiler::compile`] may still fail.
    pub fn type_of(&self, expression: &Expr) -> SqlResult<Option<SqlType>> {
        Ok(self.builder(CompileMode::Typing).node(expression)?.sql_type)
    }

    /// Compiles a scalar expression. `role` labels it in errors, such as `Select` or `Predicate`.
    pub fn compile(&self, expression: &Expr, role: &str) -> SqlResult<CompiledExpr> {
        self.compile_unlabeled(expression, role).map_err(|error| {
            let role = if self.purpose == CompileMode::Pulling {
                "expression"
            } else {
                role
            };
            let cause = error.message.strip_suffix('.').unwrap_or(&error.message);
            SqlError {
                message: format!("Invalid {role}: {cause}. expression: {expression}"),
                ..error
            }
        })
    }

    /// Like [`Compiler::compile`], but an error names neither the role nor the expression.
    pub fn compile_unlabeled(&self, expression: &Expr, role: &str) -> SqlResult<CompiledExpr> {
        let mut builder = self.builder(self.purpose);
        builder.keeps_scales = role == "Select";
        let node = builder.node(expression)?;

        Ok(CompiledExpr {
            sql_type: node.sql_type,
            code: node.code,
            columns: builder.used.into_iter().collect(),
            budget: self.settings.budget.clone(),
        })
    }

    pub fn aggregate(&self, call: &Expr) -> SqlResult<Aggregate> {
        let (resolved, builder) = self.resolve(call, FunctionKind::Aggregate)?;
        let folding = resolved
            .folding(&builder)
            .map_err(|error| error.at(call.place))?;
        Ok(Aggregate {
            folding,
            arguments: resolved.values.into(),
            columns: builder.used.into_iter().collect(),
            budget: self.settings.budget.clone(),
        })
    }

    pub fn table_function(&self, call: &Expr) -> SqlResult<TableFunction> {
        let (
            ResolvedCall {
                function,
                result,
                values,
                ..
            },
            builder,
        ) = self.resolve(call, FunctionKind::Table)?;
        let Body::Table(body) = function.body else {
            return Err(SqlError::new(format!("{call} is not a table function.")));
        };

        Ok(TableFunction {
            name: function.name,
            sql_type: result,
            body,
            arguments: values.into(),
            columns: builder.used.into_iter().collect(),
            budget: self.settings.budget.clone(),
        })
    }

    /// Resolves an aggregate or table function call. Arguments that fail evaluate to NULL.
    fn resolve(&self, call: &Expr, kind: FunctionKind) -> SqlResult<(ResolvedCall, Builder<'_>)> {
        let mut builder = self.builder(self.purpose);
        let resolved = match &call.kind {
            ExprKind::Call { name, arguments } if find(name)?.kind == kind => {
                builder.resolve(find(name)?, arguments)
            }
            _ => Err(SqlError::new(format!(
                "{call} calls a kind of function that is not allowed here."
            ))),
        };
        let mut resolved = resolved.map_err(|error| error.at(call.place))?;
        for argument in &mut resolved.values {
            let code = argument.clone();
            *argument =
                Arc::new(move |context| code(context).or_else(|failure| context.recover(failure)));
        }
        Ok((resolved, builder))
    }
}

/// A scalar expression, ready to run. It is cheap to clone.
#[derive(Clone)]
pub struct CompiledExpr {
    sql_type: Option<SqlType>,
    code: Code,
    columns: Arc<[usize]>,
    budget: Arc<Budget>,
}

impl CompiledExpr {
    /// Returns the result type, or `None` for an untyped `NULL`.
    pub fn sql_type(&self) -> Option<&SqlType> {
        self.sql_type.as_ref()
    }

    /// The indexes of the columns that it reads, in ascending order.
    pub fn columns(&self) -> &[usize] {
        &self.columns
    }

    /// Evaluates `row` and charges the result to `meter`. An error goes to `report` and yields
    /// NULL; in a cast, constructor or nested call, only for that subexpression.
    pub fn evaluate(
        &self,
        row: &[Value],
        meter: &mut Meter,
        report: FailureCallback,
    ) -> Result<Value, OverBudget> {
        let value = Context::run(row, (&self.budget, &mut *meter), report, &*self.code)?;
        meter
            .keep(&self.budget, &value, self.sql_type())
            .map(|()| value)
    }

    /// Charges `meter` as [`CompiledExpr::evaluate`] would, for a scalar that is copied undecoded.
    #[inline]
    pub fn charge_copy(&self, meter: &mut Meter, text_bytes: usize) -> Result<(), OverBudget> {
        meter.keep_bytes(&self.budget, text_bytes)
    }

    /// Returns whether the value for `row` is TRUE.
    pub fn holds(
        &self,
        row: &[Value],
        meter: &mut Meter,
        report: FailureCallback,
    ) -> Result<bool, OverBudget> {
        Context::run(row, (&self.budget, meter), report, |context| {
            match (self.code)(context) {
                Ok(Value::Boolean(holds)) => Ok(holds),
                other => other.map(|_| false),
            }
        })
    }
}

/// A compiled aggregate call. Cheap to clone.
#[derive(Clone)]
pub struct Aggregate {
    folding: AggregateImpl,
    arguments: Arc<[Code]>,
    columns: Arc<[usize]>,
    budget: Arc<Budget>,
}

impl Aggregate {
    pub fn state_type(&self) -> &SqlType {
        &self.folding.state_type
    }

    pub fn result_type(&self) -> &SqlType {
        &self.folding.result_type
    }

    /// The indexes of the columns that it reads, in ascending order.
    pub fn columns(&self) -> &[usize] {
        &self.columns
    }

    /// Whether rows can be subtracted, as table aggregations require.
    pub fn can_undo(&self) -> bool {
        self.folding.fold.can_undo()
    }

    /// Returns the state of a group without rows.
    pub fn init(&self) -> Value {
        self.folding.fold.init()
    }

    /// Evaluates the arguments on `row` and adds them to `state`. An error leaves the state
    /// unchanged; the query must stop if the error [is fatal](crate::Failure::is_fatal).
    pub fn add(
        &self,
        state: &mut Value,
        row: &[Value],
        meter: &mut Meter,
        report: FailureCallback,
    ) -> Result<(), OverBudget> {
        let add = |context: &mut Context| {
            with_evaluated_args(&self.arguments, context, |arguments, _| {
                self.folding.fold.add(state, arguments)
            })
        };
        Context::run(row, (&self.budget, &mut *meter), report, add)?;
        meter.keep(&self.budget, state, Some(self.state_type()))
    }

    /// Subtracts `row` from `state`.
    pub fn undo(
        &self,
        state: &mut Value,
        row: &[Value],
        meter: &mut Meter,
        report: FailureCallback,
    ) -> Result<(), OverBudget> {
        let undo = |context: &mut Context| {
            with_evaluated_args(&self.arguments, context, |arguments, _| {
                self.folding.fold.undo(state, arguments)
            })
        };
        Context::run(row, (&self.budget, meter), report, undo)
    }

    /// Merges the state of a later session into `state`.
    pub fn merge(&self, state: &mut Value, other: &Value, report: FailureCallback) {
        self.folding.fold.merge(state, other).unwrap_or_else(report);
    }

    pub fn result(&self, state: &Value) -> Value {
        self.folding.fold.result(state)
    }
}

/// A call of a table function. It is cheap to clone.
#[derive(Clone)]
pub struct TableFunction {
    name: &'static str,
    sql_type: SqlType,
    body: fn(Arguments) -> Outcome<Vec<Value>>,
    arguments: Arc<[Code]>,
    columns: Arc<[usize]>,
    budget: Arc<Budget>,
}

impl TableFunction {
    pub fn sql_type(&self) -> &SqlType {
        &self.sql_type
    }

    /// The indexes of the columns that it reads, in ascending order.
    pub fn columns(&self) -> &[usize] {
        &self.columns
    }

    /// Returns one value per output row, or none on error. They are charged to `meter`.
    pub fn apply(
        &self,
        row: &[Value],
        meter: &mut Meter,
        report: FailureCallback,
    ) -> Result<Vec<Value>, OverBudget> {
        let body = |arguments: Arguments, _: &mut Context| {
            if arguments.get(0).is_null() {
                Ok(Vec::new())
            } else {
                (self.body)(arguments)
            }
        };

        let values = Context::run(row, (&self.budget, &mut *meter), report, |context| {
            let outcome = with_evaluated_args(&self.arguments, context, body);
            outcome.map_err(|failure| {
                failure.within(format_args!(
                    "Table function {} threw an exception",
                    self.name
                ))
            })
        })?;

        values
            .iter()
            .try_for_each(|value| meter.keep(&self.budget, value, None))
            .map(|()| values)
    }
}

/// Evaluates a constant and coerces it to the type of column `name`, for `INSERT VALUES` and pull
/// query keys. `operation` labels errors, such as `insert value`. All constants in a statement
/// share one meter.
pub fn resolve_constant(
    expression: &Expr,
    name: &str,
    to: &SqlType,
    operation: &str,
    settings: &Settings,
    meter: &mut Meter,
) -> SqlResult<Value> {
    let refuse = |message: String| Err(SqlError::new(message).at(expression.place));
    if expression
        .walk()
        .any(|part| matches!(part.kind, ExprKind::Column { .. }))
    {
        return refuse(format!(
            "Unsupported column reference in {operation}: {expression}"
        ));
    }

    let compiled =
        Compiler::new(&LogicalSchema::new(Vec::new()), settings).compile(expression, operation)?;
    let mut first_failure = None;
    let value = compiled.evaluate(&[], meter, &mut |failure| {
        _ = first_failure.get_or_insert(failure)
    })?;
    if let Some(failure) = first_failure {
        return refuse(failure.to_string());
    }

    let Some(from) = compiled.sql_type() else {
        return Ok(Value::Null);
    };
    if let Some(fitted) = coerce(&value, from, to) {
        return Ok(fitted);
    }

    let hint = match (from, to) {
        (SqlType::String, SqlType::Timestamp) => {
            ". Timestamp format must be yyyy-mm-ddThh:mm:ss[.S]"
        }
        (SqlType::String, SqlType::Time) => ". Time format must be hh:mm:ss[.S]",
        (SqlType::String, SqlType::Date) => ". Date format must be yyyy-mm-dd",
        _ => "",
    };

    refuse(format!(
        "Expected type {to} for field {} but got {}({}){hint}",
        quoted(name),
        from.base_name(),
        java::text(&value, from)?
    ))
}
