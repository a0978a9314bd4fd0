//! DROP, ALTER, types, and stopping and pausing queries.

use std::sync::Arc;

use ottla_sql_language::ast::{Identifier, SourceKind};
use ottla_sql_language::{Column, SqlResult, SqlType, is_system_column, quoted};
use ottla_wire::internal::SharedSort;

use super::change::{Change, StatementEnv};
use crate::catalog::Catalog;
use crate::persistent::PersistentQuery;
use crate::planner::context::channel;
use crate::source::Source;
use crate::wording::{commas, noun, refuse, title};

pub(crate) fn drop_source(
    kind: SourceKind,
    name: &Identifier,
    if_exists: bool,
    delete_topic: bool,
    catalog: &Catalog,
) -> SqlResult<Change> {
    let (metastore, place, name) = (&catalog.metastore, name.place, &name.name);
    let source = match metastore.sources.get(name) {
        Some(source) => source,
        None if if_exists => return Ok(Change::with_message(format!("Source {} does not exist.", quoted(name)))),
        None => return refuse(place, format!("{} {name} does not exist.{}", title(kind), metastore.did_you_mean(name, Some(kind)))),
    };
    if source.kind != kind {
        return refuse(place, format!("Incompatible data source type is {}, but statement was DROP {}", noun(source.kind), noun(kind)));
    }
    if delete_topic && source.is_source {
        return refuse(place, format!("Cannot delete topic for read-only source: {name}"));
    }
    let sharing =
        commas(metastore.sources.values().filter(|other| other.topic == source.topic && other.name != *name).map(|other| &other.name));
    if delete_topic && !sharing.is_empty() {
        return refuse(place, format!("Refusing to delete topic. Found other data sources ({sharing}) using topic {}", source.topic));
    }
    let inserts = |test: &dyn Fn(&PersistentQuery) -> bool| {
        let mut ids: Vec<_> = catalog.queries.values().filter(|query| query.is_insert && test(query)).map(|query| &query.id).collect();
        ids.shared_sort();
        commas(ids)
    };
    let readers = inserts(&|query| query.sources.iter().any(|read| read.name == *name));
    let writers = inserts(&|query| query.sink.as_ref().is_some_and(|sink| sink.name == *name));
    if !readers.is_empty() || !writers.is_empty() {
        return refuse(
            place,
            format!(
                "Cannot drop {name}.\nThe following queries read from this source: [{readers}].\n\
                 The following queries write into this source: [{writers}].\nYou need to terminate them before dropping {name}."
            ),
        );
    }
    let dependents = commas(metastore.dependents(name));
    if !dependents.is_empty() {
        let uses = format!("The following streams and/or tables read from this source: [{dependents}].");
        return refuse(place, format!("Cannot drop {name}.\n{uses}\nYou need to drop them before dropping {name}."));
    }
    let message = format!("Source {} (topic: {}) was dropped.", quoted(name), source.topic);
    Ok(Change {
        dropped: Some(source.clone()),
        terminated: catalog.creating_query(name).cloned().into_iter().collect(),
        place,
        ..Change::with_message(message)
    })
}

pub(crate) fn alter(kind: SourceKind, name: &Identifier, add: &[(Identifier, SqlType)], situation: StatementEnv<'_>) -> SqlResult<Change> {
    let (metastore, place, name) = (&situation.catalog.metastore, name.place, &name.name);
    let Some(old) = metastore.sources.get(name) else {
        return refuse(place, format!("Source {name} does not exist.{}", metastore.did_you_mean(name, Some(kind))));
    };
    if old.is_source {
        return refuse(place, format!("Cannot alter {0} '{name}': ALTER operations are not supported on source {0}s.", noun(kind)));
    }
    if old.kind != kind {
        return refuse(
            place,
            format!("Incompatible data source type is {}, but statement was ALTER {}", old.kind.keyword(), kind.keyword()),
        );
    }
    if old.is_derived {
        return refuse(place, "ALTER command is not supported for CREATE ... AS statements.");
    }
    let mut source = Source { statement: format!("{}\n{}", old.statement, situation.statement), ..Source::clone(old) };
    for (column, sql_type) in add {
        if source.schema.find(&column.name).is_some() {
            return refuse(
                column.place,
                format!("Cannot add column {} to schema. A column with the same name already exists.", quoted(&column.name)),
            );
        }
        if is_system_column(&column.name) {
            return refuse(column.place, format!("'{}' is a reserved column name. You cannot use it as a name for a column.", column.name));
        }
        source.schema.columns.push(Column::value(column.name.clone(), sql_type.clone()));
    }
    if !source.value_format.is_unwrapped() {
        source.value_format.wrapping = None;
    }
    channel(source.layout(), situation.registry).map_err(|error| error.at(place))?;
    Ok(Change { put: Some(Arc::new(source)), ..Change::with_message(format!("{} {name} altered.", title(kind))) })
}

pub(crate) fn create_type(name: &Identifier, sql_type: &SqlType, if_not_exists: bool, catalog: &Catalog) -> SqlResult<Change> {
    let (place, name) = (name.place, &name.name);
    match catalog.metastore.types.get(name) {
        Some(old) if if_not_exists => Ok(Change::with_message(format!("{name} is already registered with type {old}"))),
        Some(old) => refuse(place, format!("Cannot register custom type '{name}' since it is already registered with type: {old}")),
        None => {
            let message = format!("Registered custom type with name '{name}' and SQL type {sql_type}");
            Ok(Change { custom_type: Some((name.clone(), Some(sql_type.clone()))), ..Change::with_message(message) })
        }
    }
}

pub(crate) fn drop_type(name: &Identifier, if_exists: bool, catalog: &Catalog) -> SqlResult<Change> {
    let (place, name) = (name.place, &name.name);
    match catalog.metastore.types.contains_key(name) {
        true => Ok(Change { custom_type: Some((name.clone(), None)), ..Change::with_message(format!("Dropped type '{name}'")) }),
        false if if_exists => Ok(Change::with_message(format!("Type '{name}' does not exist"))),
        false => refuse(place, format!("Type {name} does not exist.")),
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Control {
    Terminate,
    Pause,
    Resume,
}

/// Terminates, pauses or resumes one query, or all if `id` is `None`. A SOURCE TABLE's query ends
/// only with its table.
pub(crate) fn control(control: Control, id: Option<&Identifier>, catalog: &Catalog) -> SqlResult<Change> {
    let is_protected = |query: &PersistentQuery| control == Control::Terminate && query.sink.is_none();
    let queries = match id.map(|id| (id, catalog.query(&id.name))) {
        None => catalog.queries.values().filter(|query| !is_protected(query)).cloned().collect(),
        Some((id, None)) => return refuse(id.place, format!("Unknown queryId: {}", id.name)),
        Some((id, Some(query))) if is_protected(query) => {
            return refuse(id.place, format!("Cannot terminate query '{}' because it is linked to a source table.", query.id));
        }
        Some((_, Some(query))) => vec![query.clone()],
    };
    Ok(match control {
        Control::Terminate => Change { terminated: queries, ..Change::with_message("Query terminated.") },
        Control::Pause => Change { paused: queries, ..Change::with_message("Query paused.") },
        Control::Resume => Change { resumed: queries, ..Change::with_message("Query resumed.") },
    })
}
