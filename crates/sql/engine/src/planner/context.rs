//! The planner context, and the plan steps common to all query kinds.

use std::sync::Arc;

use ottla_sql_formats::{
    Format, FormatSpec, MemoryRegistry, Part, SchemaRegistry, Serde, property,
};
use ottla_sql_functions::{Compiler, TimestampFormat, coerce, parse_partial_timestamp};
use ottla_sql_language::aliases::{Aliases, SYNTHETIC_KEY};
use ottla_sql_language::ast::{Expr, ExprKind, JoinKind, SourceKind};
use ottla_sql_language::{
    Column, LogicalSchema, Name, Namespace, Quoting, ROWTIME, SqlError, SqlResult, SqlType, Value,
    is_window_bound, quoted,
};

use crate::analysis::QueryKind;
use crate::analysis::scope::column_name;
use crate::properties::{FAIL_ON_MISMATCH, JSON_SCHEMAS, PULL_INTERPRETER, Settings};
use crate::schema_mismatch;
use crate::source::{KeyFormat, QueryTopic, Source, TimestampColumn, to_value_column};
use crate::step::{Channel, CompiledTerm, KeyPart, Op, SourceStep, Step, TimeColumn};
use crate::wording::reject_at;

pub(crate) type Registry = Option<Arc<dyn SchemaRegistry>>;

/// An effectively infinite grace period that can be added to a timestamp without overflow.
pub(crate) const INFINITE_GRACE_MS: i64 = 1 << 55;

/// Rejects comparing a time with a string that is not a valid time. Every row would fail, and the
/// result would just look empty.
fn check_time_literals(condition: &Expr, compiler: &Compiler<'_>) -> SqlResult<()> {
    for node in condition.walk().filter(|node| {
        matches!(
            node.kind,
            ExprKind::Comparison { .. } | ExprKind::Between { .. }
        )
    }) {
        let sides = node.children();
        if !sides
            .iter()
            .any(|side| matches!(side.kind, ExprKind::Literal(Value::String(_))))
        {
            continue;
        }

        // Skip operands that use a lambda variable: they cannot be typed in isolation.
        let mut types = sides
            .iter()
            .filter_map(|side| compiler.type_of(side).ok().flatten());
        let Some(time) = types.find(|sql_type| sql_type.is_time()) else {
            continue;
        };

        for side in &sides {
            if let ExprKind::Literal(text @ Value::String(_)) = &side.kind
                && coerce(text, &SqlType::String, &time).is_none()
            {
                let example = match time {
                    SqlType::Date => "2026-03-07",
                    SqlType::Time => "14:30:00",
                    _ => "2026-03-07T14:30:00.000",
                };
                return reject_at(
                    side.place,
                    format!("{side} is not a {time}. Write it as in '{example}'."),
                );
            }
        }
    }

    Ok(())
}

pub(crate) struct Context<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) purpose: QueryKind,
    /// The non-aggregate columns stored by the query being replaced.
    pub(crate) stored_before: Option<Vec<Name>>,
    registry: Registry,
    /// The registry for internal topics. Queries without durable topics must not leak subjects.
    internal_registry: Registry,
}

impl<'a> Context<'a> {
    pub(crate) fn new(
        settings: &'a Settings,
        purpose: QueryKind,
        registry: &Registry,
    ) -> Context<'a> {
        let internal_registry = if purpose == QueryKind::Persistent {
            registry.clone()
        } else {
            Some(Arc::new(MemoryRegistry::default()) as _)
        };
        Context {
            settings,
            purpose,
            stored_before: None,
            registry: registry.clone(),
            internal_registry,
        }
    }

    pub(crate) fn compiler(&self, schema: &LogicalSchema) -> Compiler<'a> {
        let compiler = Compiler::new(schema, &self.settings.functions);
        if self.purpose == QueryKind::Pull && self.settings.is_on(PULL_INTERPRETER) {
            compiler.for_pull_query()
        } else {
            compiler
        }
    }

    /// The layout of an internal topic or a store for the keys and rows of `schema`.
    pub(crate) fn internal(
        &self,
        name: &str,
        schema: &LogicalSchema,
        key: &KeyFormat,
        value: &FormatSpec,
    ) -> SqlResult<Channel> {
        let own = |spec: &FormatSpec| FormatSpec {
            is_strict: false,
            is_internal: true,
            ..spec.clone().without(property::SCHEMA_ID)
        };
        let key_format = own(&key.spec);
        let value_format = own(value).with_wrapping(None);

        let mut schema = schema.clone();
        if key_format.format == Format::Protobuf && schema.key().count() == 1 {
            // The column name affects the schema id, and thus the key bytes and partition. So both
            // join sides, and the store that pull queries read, must use the same name.
            schema
                .columns
                .iter_mut()
                .filter(|column| column.namespace == Namespace::Key)
                .for_each(|key| key.name = SYNTHETIC_KEY.into());
        }

        let layout = QueryTopic {
            name: name.to_owned(),
            schema,
            key_format,
            window: key.window,
            value_format,
        };

        if self.purpose == QueryKind::OneOff {
            // These bytes are never exposed, so use the format that supports the most types.
            return new_channel(
                QueryTopic {
                    value_format: FormatSpec::new(Format::Json),
                    ..layout
                },
                &self.internal_registry,
            );
        }

        new_channel(layout, &self.internal_registry)
    }

    /// Plans reading a source, and materializes it if it is a table. `name` is ksqlDB's name for
    /// the step.
    pub(crate) fn read(
        &self,
        name: &str,
        source: &Arc<Source>,
        is_joined: bool,
    ) -> SqlResult<Step> {
        let is_table = source.kind == SourceKind::Table;
        let from_beginning = self.purpose == QueryKind::Pull
            || (is_table && is_joined)
            || self.settings.starts_at_beginning().unwrap_or(is_table);
        let op = Op::Read(Arc::new(self.reading(source, from_beginning)?));
        let schema = source.query_schema();
        Ok(Step {
            name: format!("{name}.Source"),
            op,
            inputs: Vec::new(),
            schema,
            kind: source.kind,
            key: source.key(),
        })
    }

    /// Prepares the serdes and the timestamp column with which a source is read.
    pub(crate) fn reading(
        &self,
        source: &Arc<Source>,
        from_beginning: bool,
    ) -> SqlResult<SourceStep> {
        let time = source
            .timestamp
            .as_ref()
            .map(|column| time_column(&source.schema, column))
            .transpose()?;

        let mut channel = new_channel(source.layout(), &self.registry)?;
        if !self.settings.is_on(JSON_SCHEMAS) {
            channel.key = channel.key.ignoring_json_schemas(
                &source.key_format,
                &Vec::from_iter(source.schema.key().cloned()),
            );
            channel.value = channel.value.ignoring_json_schemas(
                &source.value_format,
                &Vec::from_iter(source.schema.value().cloned()),
            );
        }

        let stops = self.settings.is_on(FAIL_ON_MISMATCH);
        channel.key = channel
            .key
            .on_mismatch(schema_mismatch::handler(source, Part::Key, stops));
        channel.value =
            channel
                .value
                .on_mismatch(schema_mismatch::handler(source, Part::Value, stops));

        Ok(SourceStep {
            source: source.clone(),
            channel,
            time,
            from_beginning,
            needs_key: false,
        })
    }

    /// Materializes a table in store `name`, unless derivable from a store. No-op for streams.
    pub(crate) fn materialize(&self, step: Step, name: &str) -> SqlResult<Step> {
        let format = value_format(&step);
        self.materialize_as(step, name, &format)
    }

    /// Like [`Context::materialize`], but stores values in `format`, or in JSON if `format` cannot
    /// represent them. Rows include extra columns such as the key and timestamp.
    pub(crate) fn materialize_as(
        &self,
        step: Step,
        name: &str,
        format: &FormatSpec,
    ) -> SqlResult<Step> {
        if step.kind == SourceKind::Stream || step.store().is_some() {
            return Ok(step);
        }
        let store = |format: &FormatSpec| self.internal(name, &step.schema, &step.key, format);
        let in_json = || store(&FormatSpec::new(Format::Json));
        let store = if format.format == Format::Kafka {
            in_json()
        } else {
            store(format).or_else(|error| in_json().map_err(|_| error))
        }?;
        let schema = step.schema.clone();
        Ok(step.then(name, Op::Materialize(store), schema))
    }

    /// Adds a repartition through topic `name` if the key has changed.
    pub(crate) fn repartition(&self, step: Step, name: &str) -> SqlResult<Step> {
        if !step.is_rekeyed() {
            return Ok(step);
        }
        let topic = self.internal(name, &step.schema, &step.key, &value_format(&step))?;
        let schema = step.schema.clone();
        Ok(step.then(name, Op::Repartition(topic), schema))
    }

    /// Type-checks a WHERE or HAVING, and parses time strings that are compared with ROWTIME or the
    /// window bounds.
    pub(crate) fn condition(
        &self,
        expression: &Expr,
        clause: &str,
        schema: &LogicalSchema,
    ) -> SqlResult<Expr> {
        let rewritten = convert_rowtime_literals(expression)?;
        let compiler = self.compiler(schema);

        // Persistent queries are replanned at each start, so accepted ones must stay valid.
        if self.purpose != QueryKind::Persistent {
            check_time_literals(&rewritten, &compiler)?;
        }

        let in_clause = |mut error: SqlError| {
            error.message = format!(
                "Error in {clause} expression: {}\nStatement: {expression}",
                error.message
            );
            error.at(expression.place)
        };

        match compiler.type_of(&rewritten).map_err(in_clause)? {
            Some(SqlType::Boolean) => Ok(rewritten),
            other => {
                let actual =
                    other.map_or("NULL".to_owned(), |actual| actual.to_sql(Quoting::Never));
                reject_at(
                    expression.place,
                    format!(
                        "Type error in {clause} expression: Should evaluate to boolean but is \
                         {expression} ({actual}) instead."
                    ),
                )
            }
        }
    }

    pub(crate) fn filter(&self, step: Step, name: &str, condition: &Expr) -> SqlResult<Step> {
        let term = compile_term(&self.compiler(&step.schema), condition, "Predicate")?;
        let schema = step.schema.clone();
        Ok(step.then(name, Op::Filter(term), schema))
    }

    /// Plans a projection whose columns are `key`, followed by `selects` as value columns.
    pub(crate) fn project(
        &self,
        step: Step,
        name: &str,
        key: Vec<Column>,
        selects: &[(Name, Expr)],
    ) -> SqlResult<Step> {
        let compiler = self.compiler(&step.schema);
        let mut columns = key;
        let mut terms = Vec::new();
        for (alias, expression) in selects {
            columns.push(Column::value(
                alias.clone(),
                type_of(&compiler, expression)?,
            ));
            terms.push((
                alias.clone(),
                compile_term(&compiler, expression, "Select")?,
            ));
        }
        Ok(step.then(name, Op::Project(terms), LogicalSchema::new(columns)))
    }

    /// Re-keys the rows by `by`, serialized in `format`. An empty `by` removes the key.
    pub(crate) fn rekey(
        &self,
        step: Step,
        name: &str,
        by: &[Expr],
        format: &KeyFormat,
    ) -> SqlResult<Step> {
        let compiler = self.compiler(&step.schema);
        let key = key_columns(&compiler, &step.schema, by)?;
        let row: Vec<_> = step.schema.value().cloned().collect();
        let mut columns = [&key[..], &row[..]].concat();
        let mut parts = Vec::new();

        for (expression, column) in by.iter().zip(&key) {
            let term = compile_term(&compiler, expression, "SelectKey")?;
            // `None` unless every column that the expression reads is also in the old key.
            let from_key = term
                .code
                .columns()
                .iter()
                .map(|&index| Some((index, step.schema.find_key(&row[index].name)?.0)))
                .collect();
            let is_new_column = column_name(expression).is_none();
            columns.extend(is_new_column.then(|| to_value_column(column)));
            parts.push(KeyPart {
                term,
                is_new_column,
                from_key,
            });
        }

        Ok(Step {
            key: format.for_key(&key),
            ..step.then(name, Op::Rekey(parts), LogicalSchema::new(columns))
        })
    }
}

pub(crate) fn new_channel(layout: QueryTopic, registry: &Registry) -> SqlResult<Channel> {
    let key = Serde::new(
        &layout.key_format,
        Part::Key,
        &layout.schema.key().cloned().collect::<Vec<_>>(),
        registry.clone(),
    )?;
    let value = Serde::new(
        &layout.value_format,
        Part::Value,
        &layout.schema.value().cloned().collect::<Vec<_>>(),
        registry.clone(),
    )?;
    Ok(Channel {
        layout: Arc::new(layout),
        key,
        value,
    })
}

/// The value format of a step's leftmost source.
pub(crate) fn source_format(step: &Step) -> FormatSpec {
    step.sources().first().map_or_else(
        || FormatSpec::new(Format::Json),
        |source| source.value_format.clone(),
    )
}

/// The value format of a step's internal topics: that of its leftmost source, made nullable if the
/// query can introduce NULLs.
pub(crate) fn value_format(step: &Step) -> FormatSpec {
    let adds_nulls = |step: &&Step| match &step.op {
        Op::Join(joining) => {
            joining.kind != JoinKind::Inner || !step.inputs.iter().all(lacks_nulls)
        }
        Op::Read(reading) => {
            reading.source.schema.key().count() > 1
                || reading.source.schema.headers().next().is_some()
        }
        _ => false,
    };
    if step.walk().iter().any(adds_nulls) {
        to_nullable_format(source_format(step))
    } else {
        source_format(step)
    }
}

/// Whether the step's leftmost source uses non-nullable Protobuf values.
fn lacks_nulls(step: &Step) -> bool {
    let spec = source_format(step);
    to_nullable_format(spec.clone()) != spec
}

/// Makes Protobuf nullable. Otherwise NULL reads back as 0, which corrupts `COUNT` and `MIN`.
pub(crate) fn to_nullable_format(spec: FormatSpec) -> FormatSpec {
    match (
        spec.format,
        spec.property(property::NULLABLE_REPRESENTATION),
    ) {
        (Format::Protobuf | Format::ProtobufNoSr, None) => {
            spec.with(property::NULLABLE_REPRESENTATION, "optional")
        }
        _ => spec,
    }
}

pub(crate) fn compile_term(
    compiler: &Compiler<'_>,
    expression: &Expr,
    role: &str,
) -> SqlResult<CompiledTerm> {
    Ok(CompiledTerm {
        code: compiler
            .compile(expression, role)
            .map_err(|error| error.at(expression.place))?,
        expression: Arc::new(expression.clone()),
    })
}

pub(crate) fn type_of(compiler: &Compiler<'_>, expression: &Expr) -> SqlResult<SqlType> {
    match compiler
        .type_of(expression)
        .map_err(|error| error.at(expression.place))?
    {
        Some(sql_type) => Ok(sql_type),
        None => reject_at(
            expression.place,
            "Can't infer a type of null. Please explicitly cast it to a required type, e.g. \
             CAST(null AS VARCHAR).",
        ),
    }
}

/// The columns of a key that is computed from rows of `schema`.
pub(crate) fn key_columns(
    compiler: &Compiler<'_>,
    schema: &LogicalSchema,
    by: &[Expr],
) -> SqlResult<Vec<Column>> {
    let mut aliases = Aliases::excluding_columns(&schema.columns);
    let mut column = |expression: &Expr| {
        Ok(Column::key(
            column_name(expression)
                .cloned()
                .unwrap_or_else(|| aliases.of(expression)),
            type_of(compiler, expression)?,
        ))
    };
    by.iter().map(&mut column).collect()
}

/// Returns true unless `by` is exactly the existing single key column.
pub(crate) fn changes_key(key: &[Column], by: &[Expr]) -> bool {
    !matches!((key, by), ([column], [expression]) if column_name(expression) == Some(&column.name))
}

pub(crate) const WINDOWED_REPARTITION: &str =
    "Implicit repartitioning of windowed sources is not supported.";

pub(crate) fn time_column(
    schema: &LogicalSchema,
    timestamp: &TimestampColumn,
) -> SqlResult<TimeColumn> {
    let name = &timestamp.column;
    let found = schema
        .find_key(name)
        .map(|found| (true, found))
        .or(schema.find_value(name).map(|found| (false, found)));

    let Some((in_key, (index, column))) = found else {
        return Err(SqlError::new(format!(
            "The TIMESTAMP column set in the WITH clause does not exist in the schema: '{name}'"
        )));
    };

    let problem = match (&column.sql_type, &timestamp.format) {
        (SqlType::BigInt | SqlType::Timestamp, None) => {
            return Ok(TimeColumn {
                in_key,
                index,
                format: None,
            });
        }
        (SqlType::String, Some(pattern)) => match TimestampFormat::new(pattern) {
            Ok(format) => {
                return Ok(TimeColumn {
                    in_key,
                    index,
                    format: Some(format),
                });
            }
            Err(failure) => {
                format!("Invalid datetime format for config:TIMESTAMP_FORMAT, reason:{failure}")
            }
        },
        (SqlType::String, None) => {
            "A String timestamp field has been specified without also specifying the \
             timestamp_format"
                .to_owned()
        }
        (_, Some(_)) => "'TIMESTAMP_FORMAT' set in the WITH clause can only be used when the \
                         timestamp column is of type STRING."
            .to_owned(),
        (_, None) => {
            format!(
                "Timestamp column, {}, should be LONG(INT64), TIMESTAMP, or a String with a \
                 timestamp_format specified.",
                quoted(name)
            )
        }
    };

    Err(SqlError::new(problem))
}

/// Turns the text in `ROWTIME > '2020-01'` into milliseconds.
pub(crate) fn convert_rowtime_literals(condition: &Expr) -> SqlResult<Expr> {
    let is_time = |side: &Expr| {
        column_name(side).is_some_and(|name| &**name == ROWTIME || is_window_bound(name))
    };
    condition.rewrite(&mut |node| {
        let compares_time = match &node.kind {
            ExprKind::Comparison { left, right, .. } => is_time(left) || is_time(right),
            ExprKind::Between { value, .. } => is_time(value),
            _ => false,
        };
        if !compares_time {
            return Ok(None);
        }

        let mut node = node.clone();
        for side in node.children_mut() {
            if let ExprKind::Literal(Value::String(text)) = &side.kind {
                let time = parse_partial_timestamp(text)
                    .map_err(|failure| SqlError::new(failure.to_string()).at(side.place))?;
                side.kind = ExprKind::Literal(Value::BigInt(time));
            }
        }

        Ok(Some(node))
    })
}
