//! Explains how to repair a query that has met a value of a changed schema.

use std::sync::Arc;

use ottla_sql_formats::{ErrorCause, Part, RecordError, SchemaMismatch};
use ottla_sql_language::ast::Statement;
use ottla_sql_language::{Namespace, SqlType, TypeRegistry, parse};

use crate::properties::SCHEMA_MISMATCH_KEY;
use crate::source::Source;
use crate::statements::defaults::fill_in_defaults;

/// Returns a function that adds the next step to an error, or makes it skippable unless `stops`.
pub(crate) fn handler(
    source: &Arc<Source>,
    part: Part,
    stops: bool,
) -> impl Fn(RecordError) -> RecordError + use<> {
    let source = source.clone();
    move |mut error| {
        if !stops {
            error.fault = ErrorCause::Record;
            return error;
        }

        let statement = error
            .mismatch
            .as_deref()
            .filter(|_| part == Part::Value && !source.is_source && !source.is_derived)
            .and_then(|mismatch| widening_statement(&source, mismatch));
        let repair = match statement {
            Some(statement) => format!("To read it, run {statement}; Then repeat"),
            None if source.is_derived => "To read it, repeat".to_owned(),
            None => format!(
                "{} cannot be widened to read it, so declare the topic again with other types, \
                 and create new queries. Or repeat",
                source.name
            ),
        };

        error.message += &format!(
            " {repair} this query's statement, with CREATE OR REPLACE in place of CREATE; an \
             INSERT INTO needs its target widened too. To skip such records, \
             first run SET '{SCHEMA_MISMATCH_KEY}'='false';"
        );
        error
    }
}

/// Stands in for the custom types of a statement whose columns are about to be replaced.
struct AnyType;

impl TypeRegistry for AnyType {
    fn resolve(&self, _name: &str) -> Option<SqlType> {
        Some(SqlType::String)
    }
}

/// Returns the statement that declares `source` again, with the wider type.
fn widening_statement(source: &Source, mismatch: &SchemaMismatch) -> Option<Statement> {
    let wider = mismatch.wider_type.as_ref()?;
    let statements = parse(&source.statement, &AnyType).ok()?;
    let Some(Statement::CreateSource(mut create)) = statements.into_iter().next() else {
        return None;
    };

    let mut source = source.clone();
    let columns = &mut source.schema.columns;
    if source.value_format.schema_id().is_some() {
        // The columns come from the schema, so the statement must not have any.
        columns.retain(|column| column.namespace != Namespace::Value);
        create.properties.set("VALUE_SCHEMA_ID", mismatch.schema_id);
    }
    for column in columns
        .iter_mut()
        .filter(|column| column.namespace == Namespace::Value)
    {
        column.sql_type = if source.value_format.is_unwrapped() {
            wider.clone()
        } else {
            wider.field(&column.name)?.1.clone()
        };
    }

    create.or_replace = true;
    create.if_not_exists = false;
    fill_in_defaults(&mut create, &source);
    Some(Statement::CreateSource(create))
}
