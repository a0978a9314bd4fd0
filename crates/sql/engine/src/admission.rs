//! Validates a new statement against the Schema Registry, the cluster and the server config. Only
//! the receiving server does this.

use ottla_sql_formats::{
    FormatSpec, InferredColumns, Part, SchemaRegistry, Wrapping, infer, schema_of, subject,
};
use ottla_sql_language::ast::{CreateSource, Statement};
use ottla_sql_language::{Column, Namespace, SqlError, SqlResult};

use crate::command::{Command, InferredSchema, InferredSchemas, VERSION};
use crate::feature_flags;
use crate::persistent::PersistentQuery;
use crate::plan::{ExternalEffects, Plan, SchemaRegistration};
use crate::source::Source;
use crate::statements::change::{CatalogChange, StatementEnv};
use crate::statements::create::{declared_columns, declared_format, required_topic};
use crate::statements::defaults::fill_in_defaults;
use crate::statements::upgrade::{check_distinct_counts, mismatched_columns};
use crate::statements::with_clause::{WithClause, prefixed_property};
use crate::statements::{command_id, plan_change};
use crate::topic_settings::{self, RequestedTopic};
use crate::topics::{Topics, require_topic};
use crate::wording::{join_commas, reject_at};

const KEY_AND_VALUE: [Part; 2] = [Part::Key, Part::Value];

/// The registered key and value schemas, if inferred or referenced by the statement.
type Schemas = [Option<InferredColumns>; 2];

/// Validates a statement. `situation` holds the original text, and no inferred schemas yet.
pub(crate) fn admit(
    statement: &Statement,
    situation: StatementEnv<'_>,
    topics: &dyn Topics,
) -> SqlResult<(Plan, CatalogChange)> {
    feature_flags::check_statement(statement, situation.settings, situation.catalog)?;
    let schemas = fetch_schemas(statement, situation)?;
    let facts = to_inferred_schemas(statement, &schemas)?;
    let change = plan_change(
        statement,
        StatementEnv {
            facts: &facts,
            ..situation
        },
    )?;

    let (effects, completed) = plan_effects(statement, &change, &schemas, situation, topics)
        .map_err(|error| error.at(change.place))?;
    let command = Command {
        id: command_id(statement),
        statement: completed.map_or_else(
            || situation.statement.to_owned(),
            |completed| format!("{completed};"),
        ),
        version: VERSION,
        text: situation.statement.to_owned(),
        overrides: situation.overrides.clone(),
        settings: situation.settings.kept(),
        facts,
        start: None,
    };

    let warnings = change.warnings.clone();
    let registry = situation.registry.clone();
    Ok((
        Plan {
            command,
            warnings,
            is_no_op: change.is_no_op,
            effects,
            registry,
            place: change.place,
        },
        change,
    ))
}

fn require_registry<'a>(
    situation: StatementEnv<'a>,
    topic: &str,
    spec: &FormatSpec,
) -> SqlResult<&'a dyn SchemaRegistry> {
    let missing = || {
        SqlError::new(format!(
            "Cannot create topic '{topic}' with format {} without configuring \
             'ksql.schema.registry.url'",
            spec.format
        ))
    };
    situation.registry.as_deref().ok_or_else(missing)
}

fn format_and_columns(source: &Source, part: Part) -> (&FormatSpec, Vec<Column>) {
    match part {
        Part::Key => (&source.key_format, source.schema.key().cloned().collect()),
        _ => (
            &source.value_format,
            source.schema.value().cloned().collect(),
        ),
    }
}

/// Fetches the key and value schemas that a CREATE statement takes from the registry, if any.
fn fetch_schemas(statement: &Statement, situation: StatementEnv<'_>) -> SqlResult<Schemas> {
    let mut schemas = Schemas::default();
    match statement {
        Statement::CreateSource(create)
            if create.or_replace
                || !situation
                    .catalog
                    .metastore
                    .sources
                    .contains_key(&create.name.name) =>
        {
            for (part, schema) in KEY_AND_VALUE.into_iter().zip(&mut schemas) {
                *schema = columns_from_registry(create, part, situation)
                    .map_err(|error| error.at(create.name.place))?;
            }
        }
        Statement::CreateAsSelect(create)
            if KEY_AND_VALUE.iter().any(|part| {
                create
                    .properties
                    .get(&prefixed_property(*part, "SCHEMA_ID"))
                    .is_some()
            }) =>
        {
            let Some(sink) = plan_change(statement, situation)?.put else {
                return Ok(schemas);
            };
            let with = WithClause::from_create(&create.properties, false)?;
            for (part, schema) in KEY_AND_VALUE.into_iter().zip(&mut schemas) {
                let place = with.place(&prefixed_property(part, "SCHEMA_ID"));
                *schema = fetch_sink_schema_by_id(&sink, part, with.topic()?, situation)
                    .map_err(|error| error.at(place))?;
            }
        }
        _ => {}
    }

    Ok(schemas)
}

/// Infers the key or value columns from the Schema Registry, or returns `None` if they do not come
/// from there. Only `DESCRIBE` output may have both columns and a schema id, which must then agree.
fn columns_from_registry(
    create: &CreateSource,
    part: Part,
    situation: StatementEnv<'_>,
) -> SqlResult<Option<InferredColumns>> {
    let with = WithClause::from_create(&create.properties, true)?;
    let topic = required_topic(create, with)?;
    let spec = declared_format(create, with, part, situation.settings)?;
    let namespace = if part == Part::Key {
        Namespace::Key
    } else {
        Namespace::Value
    };
    let stated: Vec<Column> = declared_columns(create)
        .columns
        .into_iter()
        .filter(|column| column.namespace == namespace)
        .collect();
    let has_columns_and_id = !stated.is_empty() && spec.schema_id().is_some();
    let refuse_both = || {
        let name = prefixed_property(part, "SCHEMA_ID");
        reject_at(
            with.place(&name),
            format!("Table elements and {name} cannot both exist for create statement."),
        )
    };
    if has_columns_and_id && !with.is_describe_output() {
        return refuse_both();
    }

    let needs_inference = stated.is_empty() || has_columns_and_id;
    if !needs_inference || !spec.format.uses_registry() {
        return Ok(None);
    }

    let spec = spec.with_wrapping(
        with.wraps()?
            .filter(|_| part == Part::Value)
            .map(Wrapping::from_flag),
    );
    let inferred = infer(
        require_registry(situation, topic, &spec)?,
        Some(topic),
        part,
        &spec,
    )?;
    let outline = |column: &Column| (column.name.clone(), column.sql_type.clone());

    if has_columns_and_id
        && !stated
            .iter()
            .map(outline)
            .eq(inferred.columns.iter().map(outline))
    {
        return refuse_both();
    }

    if with.schema_name(part)?.is_none() {
        inferred.require_one_definition(part)?;
    }

    Ok(Some(inferred))
}

/// Looks up the sink schema that a query names by id. It must begin with the query's columns.
fn fetch_sink_schema_by_id(
    sink: &Source,
    part: Part,
    topic: Option<&str>,
    situation: StatementEnv<'_>,
) -> SqlResult<Option<InferredColumns>> {
    let (spec, columns) = format_and_columns(sink, part);
    if spec.schema_id().is_none() {
        return Ok(None);
    }

    let inferred = infer(
        require_registry(situation, &sink.topic, spec)?,
        topic,
        part,
        spec,
    )?;
    let lost = join_commas(mismatched_columns(columns.iter(), inferred.columns.iter()));

    if !lost.is_empty() {
        let part = part.name();
        let registered = join_commas(&inferred.columns);
        return Err(SqlError::new(format!(
            "The following {part} columns are changed, missing or reordered: [{lost}]. Schema from \
             schema registry is [{registered}]"
        )));
    }

    Ok(Some(inferred))
}

fn to_inferred_schemas(statement: &Statement, schemas: &Schemas) -> SqlResult<InferredSchemas> {
    let with = match statement {
        Statement::CreateSource(create) => WithClause::from_create(&create.properties, true)?,
        Statement::CreateAsSelect(create) => WithClause::from_create(&create.properties, false)?,
        _ => return Ok(InferredSchemas::default()),
    };

    let convert =
        |part: Part, schema: &Option<InferredColumns>| -> SqlResult<Option<InferredSchema>> {
            let Some(schema) = schema else {
                return Ok(None);
            };

            let takes_name = with.has(&prefixed_property(part, "SCHEMA_ID"))
                && with.schema_name(part)?.is_none();
            let columns = schema
                .columns
                .iter()
                .map(|column| (column.name.to_string(), column.sql_type.to_string()))
                .collect();
            Ok(Some(InferredSchema {
                columns,
                full_name: schema.name.clone().filter(|_| takes_name),
            }))
        };

    Ok(InferredSchemas {
        key: convert(Part::Key, &schemas[0])?,
        value: convert(Part::Value, &schemas[1])?,
    })
}

/// Returns the statement's effects on topics and subjects, and its text with defaults added.
fn plan_effects(
    statement: &Statement,
    change: &CatalogChange,
    schemas: &Schemas,
    situation: StatementEnv<'_>,
    topics: &dyn Topics,
) -> SqlResult<(ExternalEffects, Option<Statement>)> {
    let mut effects = ExternalEffects::default();
    if let Some(query) = change.started.as_ref().filter(|query| query.sink.is_some()) {
        query
            .sources
            .iter()
            .try_for_each(|source| require_topic(topics, &source.topic).map(drop))?;
        change
            .copartitioned
            .iter()
            .try_for_each(|pair| pair.check(topics))?;
        query.sink.iter().try_for_each(|sink| {
            feature_flags::check_writable(&sink.topic, "Cannot write to", situation.settings)
        })?;
        if let Some(replaced) = situation.catalog.queries.get(&query.id) {
            check_distinct_counts(&replaced.step, &query.step)?;
            check_stores(query, situation)?;
        }
    }

    let mut completed = statement.clone();
    match (&mut completed, &change.put, &change.dropped) {
        (Statement::CreateSource(create), Some(source), _) => {
            let wanted = RequestedTopic::from_clause(
                WithClause::from_create(&create.properties, true)?,
                source,
                None,
            )?;
            effects.new_topic = topic_settings::plan_source_topic(create, wanted, topics)?;
            effects.registrations = plan_registrations(source, schemas, situation)?;
            fill_in_defaults(create, source);
        }
        (Statement::CreateAsSelect(create), Some(source), _) => {
            let wanted = RequestedTopic::from_clause(
                WithClause::from_create(&create.properties, false)?,
                source,
                create.query.window.as_ref(),
            )?;
            let origin = change
                .started
                .as_ref()
                .map_or(&source.topic, |query| &query.sources[0].topic);
            effects.new_topic = topic_settings::plan_sink_topic(
                &mut create.properties,
                wanted,
                origin,
                situation.settings,
                topics,
            )?;
            effects.registrations = plan_registrations(source, schemas, situation)?;
        }
        (Statement::InsertInto(_), ..) => {
            change
                .started
                .iter()
                .flat_map(|query| &query.sink)
                .try_for_each(|sink| require_topic(topics, &sink.topic).map(drop))?;
            return Ok((effects, None));
        }
        (
            Statement::DropSource {
                delete_topic: true, ..
            },
            _,
            Some(source),
        ) => {
            feature_flags::check_writable(&source.topic, "Cannot delete", situation.settings)?;
            let parts = KEY_AND_VALUE
                .into_iter()
                .filter(|part| format_and_columns(source, *part).0.format.uses_registry())
                .collect();
            effects.deletion = Some((source.topic.clone(), parts));
            return Ok((effects, None));
        }
        _ => return Ok((effects, None)),
    }

    Ok((effects, Some(completed)))
}

/// Checks that the registry accepts the store schemas, which grow with the source. Otherwise the
/// upgraded query could write no row.
fn check_stores(query: &PersistentQuery, situation: StatementEnv<'_>) -> SqlResult<()> {
    for topic in query.internal_topics() {
        let columns: Vec<Column> = topic.schema.value().cloned().collect();
        let Some(schema) = schema_of(&topic.value_format, &columns)? else {
            continue;
        };
        let subject = subject(&topic.name, Part::Value);
        let registry = require_registry(situation, &topic.name, &topic.value_format)?;
        registry.check(&subject, &schema).map_err(|error| {
            SqlError::new(format!(
                "Query is not upgradeable, because the Schema Registry rejects the new state store \
                 schema. Set the compatibility of the subject {subject} to NONE, or create a table \
                 with another name. {error}"
            ))
        })?;
    }
    Ok(())
}

/// Plans schema registrations: all sink schemas for a query, only missing ones for a source.
fn plan_registrations(
    source: &Source,
    schemas: &Schemas,
    situation: StatementEnv<'_>,
) -> SqlResult<Vec<SchemaRegistration>> {
    let mut registrations = Vec::new();
    for (part, inferred) in KEY_AND_VALUE.into_iter().zip(schemas) {
        let (spec, columns) = format_and_columns(source, part);
        if !spec.format.uses_registry() {
            continue;
        }

        let subject = subject(&source.topic, part);
        let latest = require_registry(situation, &source.topic, spec)?.latest(&subject);
        let is_new_subject = latest
            .map_err(|error| {
                SqlError::new(format!(
                    "Could not get latest schema for subject {subject}: {error}"
                ))
            })?
            .is_none();

        let schema = match inferred {
            Some(inferred) if spec.schema_id().is_some() => Some(inferred.stored.schema.clone()),
            _ if source.is_derived || is_new_subject => schema_of(spec, &columns)
                .map_err(|error| error.prefixed("Could not register schema for topic: "))?,
            _ => None,
        };

        // New subject versions cannot be rolled back, so check all before adding any.
        if let Some(schema) = schema.as_ref().filter(|_| !is_new_subject) {
            let refused = |error| {
                SqlError::new(format!(
                    "Could not register schema for topic: {}: {error}",
                    source.topic
                ))
            };
            require_registry(situation, &source.topic, spec)?
                .check(&subject, schema)
                .map_err(refused)?;
        }

        registrations.extend(schema.map(|schema| SchemaRegistration {
            topic: source.topic.clone(),
            part,
            schema,
            id: spec.schema_id(),
            is_new_subject,
        }));
    }

    Ok(registrations)
}
