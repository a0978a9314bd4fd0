//! The expressions and functions of ottla's SQL.
//!
//! A [`Compiler`] checks an expression against the columns of a row, and turns it once into a closure over that row.
//! `None` as a type is the type of a bare `NULL`.

use ottla_sql_language::{Expression, LogicalSchema, SqlError, SqlType, Value};

/// The properties `ksql.functions.*` and `ksql.nested.error.set.null`.
#[derive(Clone, Debug, Default)]
pub struct Settings {}

impl Settings {
    /// Takes what concerns functions from a statement's properties, and ignores the others.
    pub fn from_properties<'a>(properties: impl IntoIterator<Item = (&'a str, &'a str)>) -> Result<Settings, SqlError> {
        todo!()
    }
}

/// Why an expression has no value for one row. `Display` gives the cause, in ksqlDB's words.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Failure(String);

/// Hears of each failure, for the processing log.
pub type Report<'a> = &'a mut dyn FnMut(Failure);

/// Types and compiles expressions over rows with given columns. Column references must be unqualified.
pub struct Compiler<'a>(&'a ());

impl<'a> Compiler<'a> {
    /// For rows that hold the **value** columns of `schema` in order, as in ksqlDB: the caller adds keys and pseudo-columns to the value.
    pub fn new(schema: &LogicalSchema, settings: &'a Settings) -> Compiler<'a> {
        todo!()
    }

    /// For rows that hold `columns` in order.
    pub fn with_columns(columns: impl IntoIterator<Item = (String, SqlType)>, settings: &'a Settings) -> Compiler<'a> {
        todo!()
    }

    /// Follows the rules of ksqlDB's interpreter, which pull queries use, where they differ from those of its generated code.
    pub fn for_pull_query(self) -> Compiler<'a> {
        todo!()
    }

    /// The type of `expression`, which may call aggregate and table functions (ksqlDB's `ExpressionTypeManager`).
    pub fn type_of(&self, expression: &Expression) -> Result<Option<SqlType>, SqlError> {
        todo!()
    }

    /// Compiles a scalar expression. `role` is what errors call it: `Select`, `Predicate`, `Group By`, `Partition By` and so on.
    pub fn compile(&self, expression: &Expression, role: &str) -> Result<Compiled, SqlError> {
        todo!()
    }

    /// Compiles a call of an aggregate function, with the expressions that are its arguments. `COUNT(*)` has no arguments, or a constant.
    pub fn aggregate(&self, call: &Expression) -> Result<Aggregate, SqlError> {
        todo!()
    }

    /// Compiles a call of a table function, with the expressions that are its arguments.
    pub fn table_function(&self, call: &Expression) -> Result<TableFunction, SqlError> {
        todo!()
    }
}

/// A scalar expression, ready to run. It is `Send + Sync`, and cheap to clone.
#[derive(Clone)]
pub struct Compiled;

impl Compiled {
    /// The type of its values.
    pub fn sql_type(&self) -> Option<&SqlType> {
        todo!()
    }

    /// The indexes of the columns that it reads, in ascending order.
    pub fn columns(&self) -> &[usize] {
        todo!()
    }

    /// The value for `row`. If the expression fails, the value is NULL and `report` hears why.
    /// A failure inside a call's argument or a constructor makes only that part NULL, and is reported too.
    pub fn evaluate(&self, row: &[Value], report: Report) -> Value {
        todo!()
    }

    /// Whether the value for `row` is TRUE.
    pub fn holds(&self, row: &[Value], report: Report) -> bool {
        todo!()
    }
}

/// A call of an aggregate function. Its state is a [`Value`] of [`Aggregate::state_type`]. It is `Send + Sync`, and cheap to clone.
#[derive(Clone)]
pub struct Aggregate;

impl Aggregate {
    pub fn state_type(&self) -> &SqlType {
        todo!()
    }

    pub fn result_type(&self) -> &SqlType {
        todo!()
    }

    /// The indexes of the columns that it reads, in ascending order.
    pub fn columns(&self) -> &[usize] {
        todo!()
    }

    /// Whether rows can be taken out again, which an aggregation of a table needs.
    pub fn can_undo(&self) -> bool {
        todo!()
    }

    /// The state of a group without rows.
    pub fn init(&self) -> Value {
        todo!()
    }

    /// Evaluates the arguments over `row` and adds them to `state`. After a failure the state is as it was.
    pub fn add(&self, state: &mut Value, row: &[Value], report: Report) {
        todo!()
    }

    /// Takes `row` out of `state` again.
    pub fn undo(&self, state: &mut Value, row: &[Value], report: Report) {
        todo!()
    }

    /// Joins the state of a later session to `state`.
    pub fn merge(&self, state: &mut Value, other: &Value, report: Report) {
        todo!()
    }

    /// What the query shows for `state`.
    pub fn result(&self, state: &Value) -> Value {
        todo!()
    }
}

/// A call of a table function. It is `Send + Sync`, and cheap to clone.
#[derive(Clone)]
pub struct TableFunction;

impl TableFunction {
    /// The type of each value that it gives.
    pub fn sql_type(&self) -> &SqlType {
        todo!()
    }

    /// The indexes of the columns that it reads, in ascending order.
    pub fn columns(&self) -> &[usize] {
        todo!()
    }

    /// One value for each row that `row` turns into; none after a failure.
    pub fn apply(&self, row: &[Value], report: Report) -> Vec<Value> {
        todo!()
    }
}

/// Evaluates an expression without columns and fits it to the column `name`, as `INSERT VALUES` and the keys of pull queries do.
/// `operation` is what errors call the statement, such as `insert value`.
pub fn resolve_constant(expression: &Expression, name: &str, to: &SqlType, operation: &str, settings: &Settings) -> Result<Value, SqlError> {
    todo!()
}

/// Widens `value` to `to` without loss, and reads times and Base64 from strings. `None` if it does not fit.
pub fn coerce(value: &Value, from: &SqlType, to: &SqlType) -> Option<Value> {
    todo!()
}

/// Whether a value of `from` can stand where `to` is expected, as in `INSERT INTO … SELECT`.
pub fn can_coerce(from: &SqlType, to: &SqlType) -> bool {
    todo!()
}

/// Reads a timestamp as `TIMESTAMP_FORMAT` does: by a pattern of Java's `DateTimeFormatter`. It is `Send + Sync`, and cheap to clone.
#[derive(Clone)]
pub struct TimestampFormat;

impl TimestampFormat {
    pub fn new(pattern: &str) -> Result<TimestampFormat, Failure> {
        todo!()
    }

    /// Milliseconds since 1970.
    pub fn parse(&self, text: &str) -> Result<i64, Failure> {
        todo!()
    }
}

/// Reads milliseconds since 1970 from a string such as `2020-01` or `2020-01-02T03:04:05.678+0100`, as beside `ROWTIME` or `WINDOWSTART`.
pub fn parse_partial_timestamp(text: &str) -> Result<i64, Failure> {
    todo!()
}

/// How a function relates rows to results.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FunctionKind {
    Scalar,
    Aggregate,
    Table,
}

/// A function with all its overloads, as `DESCRIBE FUNCTION` shows it.
#[non_exhaustive]
pub struct Function {
    /// In upper case.
    pub name: &'static str,
    pub kind: FunctionKind,
    /// As `SHOW FUNCTIONS` has it: `STRING`, `MATHEMATICAL`, `DATE / TIME` and so on.
    pub category: &'static str,
    pub description: &'static str,
}

impl Function {
    pub fn variants(&self) -> Vec<Variant> {
        todo!()
    }
}

/// One overload.
#[non_exhaustive]
pub struct Variant {
    pub parameters: Vec<Parameter>,
    pub return_type: String,
}

#[non_exhaustive]
pub struct Parameter {
    pub name: String,
    pub type_name: String,
    pub is_variadic: bool,
}

/// Every function, in the order of their names.
pub fn functions() -> &'static [Function] {
    todo!()
}

/// The function called `name`, in any case.
pub fn function(name: &str) -> Option<&'static Function> {
    todo!()
}
