//! A snapshot of a table's columns, so that later inference cannot affect a running plan.

use std::sync::Arc;

use ottla_sql::{Source, WindowType};
use ottla_sql_formats::{InferredType, Member, OmittedFieldFinder, SchemaGuess};
use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::{Column, PSEUDO_COLUMNS, WINDOWEND, WINDOWSTART};
use ottla_sql_standard::{Role, TableColumn, Type};

use crate::reading::Record;
use crate::run::QueryContext;

pub(crate) struct Layout {
    pub(crate) source: Arc<Source>,
    /// The inferred key and value schemas. `None` for a declared source.
    pub(crate) guesses: Option<[SchemaGuess; 2]>,
}

impl Layout {
    pub(crate) fn to_engine_table(&self) -> ottla_sql_standard::Table {
        let Source { name, kind, schema, window, .. } = &*self.source;
        let [keys, values] = self.guesses.as_ref().map_or([&[][..]; 2], |[key, value]| [&key.members[..], &value.members[..]]);
        let mut columns = to_table_columns(schema.key(), keys, Role::Key);
        // The window end is part of the key only for session windows.
        let of_end = |kind| if kind == WindowType::Session { Role::Key } else { Role::Value };
        let bounds = window.iter().flat_map(|window| [(WINDOWSTART, Role::Key), (WINDOWEND, of_end(window.kind))]);
        columns.extend(bounds.map(|(name, role)| TableColumn { name: name.into(), ty: Type::BigInt, role, is_inferred: false }));
        columns.extend(to_table_columns(schema.value().chain(schema.headers()), values, Role::Value));
        columns.extend(PSEUDO_COLUMNS.map(|(name, sql_type)| TableColumn {
            name: name.into(),
            ty: Type::from(&sql_type),
            role: Role::Pseudo,
            is_inferred: false,
        }));
        ottla_sql_standard::Table { name: name.clone(), kind: *kind, columns }
    }

    /// Returns the inferred columns: each has its SQL name, its spelling in the records (empty for
    /// ROWKEY and ROWVAL) and a type whose struct fields have the same. Empty for a declared source.
    pub(crate) fn members(&self) -> impl Iterator<Item = &Member> {
        self.guesses.iter().flatten().flat_map(|guess| &guess.members)
    }

    /// Returns whether ROWTIME is the record timestamp, so that ROWTIME bounds can limit a scan.
    pub(crate) fn is_bounded_by_time(&self) -> bool {
        self.source.kind == SourceKind::Stream && self.source.timestamp.is_none()
    }

    pub(crate) fn has_guessed_schemas(&self) -> bool {
        self.guesses.iter().flatten().any(|guess| guess.spec.format.uses_registry())
    }

    /// Warns about fields in a record's schemas that the inferred columns lack.
    pub(crate) fn omitted(&self, omissions: &mut OmittedFieldFinder, record: &Record<'_>, run: &QueryContext<'_>) -> Vec<String> {
        let warning = |SchemaGuess { part, spec, columns, .. }: &SchemaGuess| {
            let field = omissions.find(record.topic, (*part, record.part(*part)?), spec, columns, run.registry()?)?;
            Some(format!(
                "{} has a schema with the field {field}, which the columns leave out; CREATE STREAM declares others",
                record.place()
            ))
        };
        self.guesses.iter().flatten().filter_map(warning).collect()
    }
}

/// Types the columns, preferring the more specific kinds inferred for JSON or text.
fn to_table_columns<'a>(columns: impl Iterator<Item = &'a Column>, members: &[Member], role: Role) -> Vec<TableColumn> {
    let typed = |(place, column): (usize, &Column)| {
        let ty = members.get(place).map_or_else(|| Type::from(&column.sql_type), |member| type_of(&member.kind));
        TableColumn { name: column.name.clone(), ty, role, is_inferred: place < members.len() }
    };
    columns.enumerate().map(typed).collect()
}

fn type_of(kind: &InferredType) -> Type {
    match kind {
        InferredType::Unknown => Type::Null,
        InferredType::Dates => Type::DateText,
        InferredType::Times => Type::TimeText,
        InferredType::Array(item) => Type::array(type_of(item)),
        InferredType::Map(value) => Type::Map(Arc::new(Type::String), Arc::new(type_of(value))),
        InferredType::Struct(members) if members.is_empty() => Type::Map(Arc::new(Type::String), Arc::new(Type::Null)),
        InferredType::Struct(members) => Type::Struct(members.iter().map(|member| (member.name.clone(), type_of(&member.kind))).collect()),
        other => Type::from(&other.sql_type()),
    }
}
