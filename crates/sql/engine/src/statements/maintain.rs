//! DROP, ALTER, types, and stopping and pausing queries.

use std::sync::Arc;

use ottla_sql_language::ast::{Identifier, SourceKind};
use ottla_sql_language::{Column, SqlResult, SqlType, is_system_column, quoted};

use super::change::{CatalogChange, StatementEnv};
use crate::catalog::Catalog;
use crate::persistent::PersistentQuery;
use crate::planner::context::new_channel;
use crate::source::Source;
use crate::wording::{capitalized_kind, join_commas, lowercase_kind, reject_at};

pub(crate) fn drop_source(
    kind: SourceKind,
    name: &Identifier,
    if_exists: bool,
    delete_topic: bool,
    catalog: &Catalog,
) -> SqlResult<CatalogChange> {
    let metastore = &catalog.metastore;
    let place = name.place;
    let name = &name.name;
    let source = match metastore.sources.get(name) {
        Some(source) => source,
        None if if_exists => {
            return Ok(CatalogChange::with_message(format!(
                "Source {} does not exist.",
                quoted(name)
            )));
        }
        None => {
            return reject_at(
                place,
                format!(
                    "{} {name} does not exist.{}",
                    capitalized_kind(kind),
                    metastore.did_you_mean(name, Some(kind))
                ),
            );
        }
    };

    if source.kind != kind {
        return reject_at(
            place,
            format!(
                "Incompatible data source type is {}, but statement was DROP {}",
                lowercase_kind(source.kind),
                lowercase_kind(kind)
            ),
        );
    }

    if delete_topic && source.is_source {
        return reject_at(
            place,
            format!("Cannot delete topic for read-only source: {name}"),
        );
    }

    let sources_on_topic = join_commas(
        metastore
            .sources
            .values()
            .filter(|other| other.topic == source.topic && other.name != *name)
            .map(|other| &other.name),
    );

    if delete_topic && !sources_on_topic.is_empty() {
        return reject_at(
            place,
            format!(
                "Refusing to delete topic. Found other data sources ({sources_on_topic}) using \
                 topic {}",
                source.topic
            ),
        );
    }

    let insert_query_ids = |test: &dyn Fn(&PersistentQuery) -> bool| {
        let mut ids: Vec<_> = catalog
            .queries
            .values()
            .filter(|query| query.is_insert && test(query))
            .map(|query| &query.id)
            .collect();
        ids.sort();
        join_commas(ids)
    };

    let readers = insert_query_ids(&|query| query.sources.iter().any(|read| read.name == *name));
    let writers =
        insert_query_ids(&|query| query.sink.as_ref().is_some_and(|sink| sink.name == *name));
    if !readers.is_empty() || !writers.is_empty() {
        return reject_at(
            place,
            format!(
                "Cannot drop {name}.\nThe following queries read from this source: [{readers}].\n\
                 The following queries write into this source: [{writers}].\nYou need to terminate \
                 them before dropping {name}."
            ),
        );
    }

    let dependents = join_commas(metastore.dependents(name));
    if !dependents.is_empty() {
        let uses =
            format!("The following streams and/or tables read from this source: [{dependents}].");
        return reject_at(
            place,
            format!("Cannot drop {name}.\n{uses}\nYou need to drop them before dropping {name}."),
        );
    }

    let message = format!(
        "Source {} (topic: {}) was dropped.",
        quoted(name),
        source.topic
    );
    Ok(CatalogChange {
        dropped: Some(source.clone()),
        terminated: catalog.creating_query(name).cloned().into_iter().collect(),
        place,
        ..CatalogChange::with_message(message)
    })
}

pub(crate) fn alter(
    kind: SourceKind,
    name: &Identifier,
    add: &[(Identifier, SqlType)],
    situation: StatementEnv<'_>,
) -> SqlResult<CatalogChange> {
    let metastore = &situation.catalog.metastore;
    let place = name.place;
    let name = &name.name;
    let Some(old) = metastore.sources.get(name) else {
        return reject_at(
            place,
            format!(
                "Source {name} does not exist.{}",
                metastore.did_you_mean(name, Some(kind))
            ),
        );
    };

    if old.is_source {
        return reject_at(
            place,
            format!(
                "Cannot alter {0} '{name}': ALTER operations are not supported on source {0}s.",
                lowercase_kind(kind)
            ),
        );
    }

    if old.kind != kind {
        return reject_at(
            place,
            format!(
                "Incompatible data source type is {}, but statement was ALTER {}",
                old.kind.keyword(),
                kind.keyword()
            ),
        );
    }

    if old.is_derived {
        return reject_at(
            place,
            "ALTER command is not supported for CREATE ... AS statements.",
        );
    }

    let mut source = Source {
        statement: format!("{}\n{}", old.statement, situation.statement),
        ..Source::clone(old)
    };
    for (column, sql_type) in add {
        if source.schema.find(&column.name).is_some() {
            return reject_at(
                column.place,
                format!(
                    "Cannot add column {} to schema. A column with the same name already exists.",
                    quoted(&column.name)
                ),
            );
        }

        if is_system_column(&column.name) {
            return reject_at(
                column.place,
                format!(
                    "'{}' is a reserved column name. You cannot use it as a name for a column.",
                    column.name
                ),
            );
        }

        source
            .schema
            .columns
            .push(Column::value(column.name.clone(), sql_type.clone()));
    }

    if !source.value_format.is_unwrapped() {
        source.value_format.wrapping = None;
    }

    new_channel(source.layout(), situation.registry).map_err(|error| error.at(place))?;
    Ok(CatalogChange {
        put: Some(Arc::new(source)),
        ..CatalogChange::with_message(format!("{} {name} altered.", capitalized_kind(kind)))
    })
}

pub(crate) fn create_type(
    name: &Identifier,
    sql_type: &SqlType,
    if_not_exists: bool,
    catalog: &Catalog,
) -> SqlResult<CatalogChange> {
    let place = name.place;
    let name = &name.name;
    match catalog.metastore.types.get(name) {
        Some(old) if if_not_exists => Ok(CatalogChange::with_message(format!(
            "{name} is already registered with type {old}"
        ))),
        Some(old) => reject_at(
            place,
            format!(
                "Cannot register custom type '{name}' since it is already registered with type: \
                 {old}"
            ),
        ),
        None => {
            let message =
                format!("Registered custom type with name '{name}' and SQL type {sql_type}");
            Ok(CatalogChange {
                custom_type: Some((name.clone(), Some(sql_type.clone()))),
                ..CatalogChange::with_message(message)
            })
        }
    }
}

pub(crate) fn drop_type(
    name: &Identifier,
    if_exists: bool,
    catalog: &Catalog,
) -> SqlResult<CatalogChange> {
    let place = name.place;
    let name = &name.name;
    match catalog.metastore.types.contains_key(name) {
        true => Ok(CatalogChange {
            custom_type: Some((name.clone(), None)),
            ..CatalogChange::with_message(format!("Dropped type '{name}'"))
        }),
        false if if_exists => Ok(CatalogChange::with_message(format!(
            "Type '{name}' does not exist"
        ))),
        false => reject_at(place, format!("Type {name} does not exist.")),
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum QueryAction {
    Terminate,
    Pause,
    Resume,
}

/// Terminates, pauses or resumes one query, or all if `id` is `None`. A SOURCE TABLE's query ends
/// only with its table.
pub(crate) fn control_queries(
    control: QueryAction,
    id: Option<&Identifier>,
    catalog: &Catalog,
) -> SqlResult<CatalogChange> {
    let is_protected =
        |query: &PersistentQuery| control == QueryAction::Terminate && query.sink.is_none();
    let queries = match id.map(|id| (id, catalog.query(&id.name))) {
        None => catalog
            .queries
            .values()
            .filter(|query| !is_protected(query))
            .cloned()
            .collect(),
        Some((id, None)) => return reject_at(id.place, format!("Unknown queryId: {}", id.name)),
        Some((id, Some(query))) if is_protected(query) => {
            return reject_at(
                id.place,
                format!(
                    "Cannot terminate query '{}' because it is linked to a source table.",
                    query.id
                ),
            );
        }
        Some((_, Some(query))) => vec![query.clone()],
    };

    Ok(match control {
        QueryAction::Terminate => CatalogChange {
            terminated: queries,
            ..CatalogChange::with_message("Query terminated.")
        },
        QueryAction::Pause => CatalogChange {
            paused: queries,
            ..CatalogChange::with_message("Query paused.")
        },
        QueryAction::Resume => CatalogChange {
            resumed: queries,
            ..CatalogChange::with_message("Query resumed.")
        },
    })
}
