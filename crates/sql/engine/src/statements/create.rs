//! `CREATE STREAM` and `CREATE TABLE` on a topic.

use std::sync::Arc;

use ottla_sql_formats::{FormatSpec, Part, property};
use ottla_sql_language::ast::{Constraint, CreateSource, Identifier, SourceKind};
use ottla_sql_language::{
    Column, LogicalSchema, Namespace, NoTypes, SqlError, SqlResult, is_system_column, parse_type,
    quoted,
};

use super::change::{CatalogChange, StatementEnv};
use super::upgrade;
use super::with_clause::{WithClause, prefixed_property};
use crate::analysis::QueryKind;
use crate::command::{InferredSchema, InferredSchemas};
use crate::persistent::{PersistentQuery, QueryIdentity};
use crate::planner::context::{Context, new_channel, time_column};
use crate::properties::{KEY_FORMAT, Settings, VALUE_FORMAT, WRAP_SINGLES};
use crate::source::Source;
use crate::wording::{capitalized_kind, lowercase_kind, reject_at};

pub(crate) fn plan_create(
    create: &CreateSource,
    situation: StatementEnv<'_>,
) -> SqlResult<CatalogChange> {
    if let Some(no_op) = check_name(
        &create.name,
        create.kind,
        create.or_replace,
        create.if_not_exists,
        situation,
    )? {
        return Ok(no_op);
    }

    if create.or_replace && create.is_source {
        return Err(read_only_error(&create.name, create.kind));
    }

    let source =
        Arc::new(build_source(create, situation).map_err(|error| error.at(create.name.place))?);
    let mut change = CatalogChange {
        place: create.name.place,
        put: Some(source.clone()),
        ..CatalogChange::with_message(format!("{} created", capitalized_kind(create.kind)))
    };

    if let Some(old) = situation.catalog.metastore.sources.get(&source.name) {
        upgrade::check_source(old, &source)?;
        if let Some(creating_query) = situation.catalog.creating_query(&source.name) {
            let message = format!(
                "Cannot replace {} without a query, because {} writes it. Use CREATE OR REPLACE … \
                 AS SELECT.",
                source.name, creating_query.id
            );
            return reject_at(create.name.place, message);
        }
        change
            .warnings
            .extend(upgrade::outdated_readers(&source, situation.catalog));
    }

    // A SOURCE table gets a query without a sink, which materializes it for pull queries.
    if create.is_source && create.kind == SourceKind::Table {
        let context = Context::new(
            situation.settings,
            QueryKind::Persistent,
            situation.registry,
        );
        let step = context.materialize(
            context.read("KsqlTopic", &source, true)?,
            "KsqlTopic-Reduce",
        )?;
        let selects: Vec<_> = source
            .schema
            .value()
            .chain(source.schema.headers())
            .map(crate::planner::projection::identity_select)
            .collect();
        let step = context.project(
            step,
            "Project",
            source.schema.key().cloned().collect(),
            &selects,
        )?;

        let id = format!(
            "CST_{}_{}",
            source.name.to_uppercase(),
            situation.catalog.next_number
        );
        change.message = format!("Created query with ID {id}");

        let identity = QueryIdentity {
            id,
            statement: situation.statement,
            select: String::new(),
            overrides: situation.overrides,
            is_insert: false,
        };
        change.started = Some(Arc::new(PersistentQuery::new(
            identity,
            situation.settings,
            step,
            None,
        )?));
        change.takes_number = true;
    }

    Ok(change)
}

/// Rejects a duplicate name. With `IF NOT EXISTS`, returns a no-op change instead.
pub(crate) fn check_name(
    name: &Identifier,
    kind: SourceKind,
    or_replace: bool,
    if_not_exists: bool,
    situation: StatementEnv<'_>,
) -> SqlResult<Option<CatalogChange>> {
    let Some(old) = situation.catalog.metastore.sources.get(&name.name) else {
        return Ok(None);
    };
    let taken = format!(
        "A {} with the same name already exists",
        lowercase_kind(old.kind)
    );

    match (or_replace, if_not_exists) {
        (true, _) if old.is_source => Err(read_only_error(name, kind)),
        (true, _) => Ok(None),
        (false, true) => {
            let message = format!(
                "Cannot add {} {}: {taken}.",
                lowercase_kind(kind),
                quoted(&name.name)
            );
            Ok(Some(CatalogChange {
                is_no_op: true,
                warnings: vec![message.clone()],
                ..CatalogChange::with_message(message)
            }))
        }
        (false, false) => reject_at(
            name.place,
            format!(
                "Cannot add {} '{}': {taken}",
                lowercase_kind(kind),
                name.name
            ),
        ),
    }
}

fn read_only_error(name: &Identifier, kind: SourceKind) -> SqlError {
    SqlError::new(format!(
        "Cannot add {0} '{1}': CREATE OR REPLACE is not supported on source {0}s.",
        lowercase_kind(kind),
        name.name
    ))
    .at(name.place)
}

/// Resolves the key or value format from the statement and defaults, without the registry.
pub(crate) fn declared_format(
    create: &CreateSource,
    with: WithClause<'_>,
    part: Part,
    settings: &Settings,
) -> SqlResult<FormatSpec> {
    let default = if part == Part::Key {
        KEY_FORMAT
    } else {
        VALUE_FORMAT
    };
    let Some(format) = with.format(part)?.or(settings.format(default)) else {
        let name = prefixed_property(part, "FORMAT");
        let config = default.name;
        let message = format!(
            "Statement is missing the '{name}' property from the WITH clause. Either provide one \
             or set a default via the '{config}' config."
        );
        return reject_at(create.name.place, message);
    };
    with.spec(part, FormatSpec::new(format), &create.name.name)
}

pub(crate) fn required_topic<'a>(
    create: &CreateSource,
    with: WithClause<'a>,
) -> SqlResult<&'a str> {
    with.topic()?.ok_or_else(|| {
        SqlError::new("Missing required property \"KAFKA_TOPIC\" which has no default value.")
            .at(create.name.place)
    })
}

pub(crate) fn declared_columns(create: &CreateSource) -> LogicalSchema {
    let columns = create.elements.iter().map(|element| {
        let namespace = match &element.constraint {
            Some(Constraint::Key | Constraint::PrimaryKey) => Namespace::Key,
            Some(Constraint::Headers) => Namespace::Headers(None),
            Some(Constraint::Header(key)) => Namespace::Headers(Some(key.clone())),
            None => Namespace::Value,
        };
        Column {
            name: element.name.name.clone(),
            sql_type: element.sql_type.clone(),
            namespace,
        }
    });
    columns.collect()
}

/// Copies the full name of a schema selected by id into the format.
pub(crate) fn with_registered_name(spec: FormatSpec, facts: Option<&InferredSchema>) -> FormatSpec {
    match facts.and_then(|facts| facts.full_name.as_deref()) {
        Some(name) => spec.with(property::FULL_SCHEMA_NAME, name),
        None => spec,
    }
}

/// Returns the source's columns: the declared ones, and those inferred from the registry.
fn columns(create: &CreateSource, facts: &InferredSchemas) -> SqlResult<LogicalSchema> {
    let stated = declared_columns(create);
    if facts.key.is_none() && facts.value.is_none() {
        return Ok(stated);
    }

    let mut columns: Vec<_> = stated.headers().cloned().collect();
    for (namespace, inferred) in [
        (Namespace::Key, &facts.key),
        (Namespace::Value, &facts.value),
    ] {
        // Avoid duplicates: if columns were also inferred, they equal the declared ones.
        columns.extend(
            stated
                .columns
                .iter()
                .filter(|column| column.namespace == namespace && inferred.is_none())
                .cloned(),
        );

        for (name, sql_type) in inferred.iter().flat_map(|inferred| &inferred.columns) {
            if columns.iter().any(|column| *column.name == **name) {
                return Err(SqlError::new(format!(
                    "Duplicate column names: {}",
                    quoted(name)
                )));
            }
            columns.push(Column {
                name: name.as_str().into(),
                sql_type: parse_type(sql_type, &NoTypes)?,
                namespace: namespace.clone(),
            });
        }
    }

    Ok(LogicalSchema::new(columns))
}

fn build_source(create: &CreateSource, situation: StatementEnv<'_>) -> SqlResult<Source> {
    let settings = situation.settings;
    let facts = situation.facts;
    let with = WithClause::from_create(&create.properties, true)?;
    let topic = required_topic(create, with)?;
    let window = with.window()?;
    let timestamp = with.timestamp()?;
    let key_format = with_registered_name(
        declared_format(create, with, Part::Key, settings)?,
        facts.key.as_ref(),
    );
    let value_format = with_registered_name(
        declared_format(create, with, Part::Value, settings)?,
        facts.value.as_ref(),
    );

    let schema = columns(create, facts)?;
    if schema.columns.is_empty() {
        return Err(SqlError::new(
            "No columns supplied. The statement does not define any columns, and its format has no \
             schema to take them from.",
        ));
    }

    if let Some(column) = schema
        .columns
        .iter()
        .find(|column| is_system_column(&column.name))
    {
        let place = create
            .elements
            .iter()
            .find(|element| element.name.name == column.name)
            .map(|element| element.name.place);
        return reject_at(
            place.unwrap_or_default(),
            format!(
                "'{}' is a reserved column name. You cannot use it as a name for a column.",
                column.name
            ),
        );
    }

    let keys = schema.key().count();
    let values = schema.value().count();

    if keys == 0 && create.kind == SourceKind::Table {
        let mut message = "Tables require a PRIMARY KEY. Please define the PRIMARY KEY.".to_owned();
        if facts.value.is_some() {
            message += "\nUse a partial schema to define the primary key and still load the value \
                        columns from the Schema Registry, for example:";
            message += &format!(
                "\n\tCREATE TABLE {} (ID INT PRIMARY KEY) WITH (...);",
                create.name.name
            );
        }
        return Err(SqlError::new(message));
    }

    if let Some(timestamp) = &timestamp {
        time_column(&schema, timestamp).map_err(|error| error.at(with.place("TIMESTAMP")))?;
    }

    let key_wrapping = key_format.format.key_wrapping(keys);
    let value_wrapping =
        value_format
            .format
            .value_wrapping(values, with.wraps()?, settings.flag(WRAP_SINGLES));

    let source = Source {
        name: create.name.name.clone(),
        kind: create.kind,
        schema,
        topic: topic.to_owned(),
        key_format: key_format.with_wrapping(key_wrapping),
        window,
        value_format: value_format.with_wrapping(
            value_wrapping.map_err(|error| error.at(with.place("WRAP_SINGLE_VALUE")))?,
        ),
        timestamp,
        statement: situation.statement.to_owned(),
        is_source: create.is_source,
        is_derived: false,
    };
    // Only checks that the formats support the columns.
    new_channel(source.layout(), situation.registry)?;

    if keys == 0 && window.is_some() {
        return reject_at(
            with.place("WINDOW_TYPE"),
            "Windowed sources require a key column.",
        );
    }

    Ok(source)
}
