//! `CREATE … AS SELECT` and `INSERT INTO … SELECT`.

use std::sync::Arc;

use ottla_sql_formats::{Format, FormatSpec, Part};
use ottla_sql_language::ast::{CreateAsSelect, ExprKind, InsertInto, Query, SourceKind};
use ottla_sql_language::{
    Column, LogicalSchema, Name, SqlError, SqlResult, Value, is_system_column, quoted,
};

use super::change::{CatalogChange, StatementEnv};
use super::create::{check_name, with_registered_name};
use super::upgrade;
use super::with_clause::WithClause;
use crate::analysis::{Analysis, QueryKind};
use crate::persistent::{PersistentQuery, QueryIdentity};
use crate::planner::context::{Context, new_channel, time_column};
use crate::planner::projection::is_assignable;
use crate::planner::{self, PlannedQuery, SinkTarget};
use crate::properties::{TOPIC_PREFIX, WRAP_SINGLES};
use crate::source::Source;
use crate::step::{Sink, Step};
use crate::wording::{error_with_position, join_commas, reject_at};

const RESERVED_IDS: [&str; 4] = ["INSERTQUERY_", "CTAS_", "CSAS_", "CST_"];

pub(crate) fn create(
    create: &CreateAsSelect,
    situation: StatementEnv<'_>,
) -> SqlResult<CatalogChange> {
    let name = &create.name.name;
    let catalog = situation.catalog;

    if let Some(no_op) = check_name(
        &create.name,
        create.kind,
        create.or_replace,
        create.if_not_exists,
        situation,
    )? {
        return Ok(no_op);
    }

    let with = WithClause::from_create(&create.properties, false)?;
    let loses_nulls = with
        .format(Part::Value)?
        .is_none_or(|format| matches!(format, Format::Protobuf | Format::ProtobufNoSr))
        && !with.has("VALUE_PROTOBUF_NULLABLE_REPRESENTATION")
        && !with.has("VALUE_SCHEMA_ID");

    let planned = plan(
        &create.query,
        SinkTarget {
            name,
            existing: None,
            timestamp: with.timestamp()?.as_ref(),
            loses_nulls,
        },
        &format!("CREATE {} AS SELECT", create.kind.keyword()),
        situation,
    )?;

    if planned.step.kind != create.kind {
        let actual = planned.step.kind.keyword();
        let message = format!(
            "Invalid result type. Your SELECT query produces a {actual}. Please use CREATE \
             {actual} AS SELECT statement instead."
        );
        return reject_at(create.name.place, message);
    }

    // The analysis has checked the aliases, but `struct->*` takes its names from the fields.
    if let Some(column) = planned
        .step
        .schema
        .value()
        .find(|column| is_system_column(&column.name))
    {
        let message = format!(
            "Reserved column name in select: {}. Please remove or alias the column.",
            quoted(&column.name)
        );
        return reject_at(create.query.at.0, message);
    }

    let source = Arc::new(build_sink(create, with, &planned.step, situation)?);
    let time = source
        .timestamp
        .as_ref()
        .map(|column| time_column(&source.schema, column))
        .transpose();
    let time = time.map_err(|error| error.at(with.place("TIMESTAMP")))?;
    let sink = Sink {
        source: source.clone(),
        channel: new_channel(source.layout(), situation.registry)?,
        time,
    };

    // The sink already has writers only if the statement replaces it.
    let writers: Vec<_> = catalog.writers(name).collect();
    if writers.iter().any(|writer| writer.is_insert) {
        let ids = join_commas(writers.iter().map(|writer| &writer.id));
        return reject_at(
            create.name.place,
            format!(
                "REPLACE for sink {} is not supported because there are multiple queries writing \
                 into it: [{ids}]",
                quoted(name)
            ),
        );
    }

    if let Some(old) = catalog.metastore.sources.get(name) {
        upgrade::check_source(old, &source)?;
    }

    let prefix = if create.kind == SourceKind::Table {
        "CTAS"
    } else {
        "CSAS"
    };
    let id = writers.first().map_or_else(
        || format!("{prefix}_{}_{}", name.to_uppercase(), catalog.next_number),
        |old| old.id.clone(),
    );
    let mut change = plan_query_start(id, &create.query, false, planned, sink, situation)?;
    change
        .warnings
        .extend(upgrade::outdated_readers(&source, catalog));
    Ok(CatalogChange {
        put: Some(source),
        takes_number: writers.is_empty(),
        place: create.name.place,
        ..change
    })
}

pub(crate) fn insert(insert: &InsertInto, situation: StatementEnv<'_>) -> SqlResult<CatalogChange> {
    let name = &insert.target.name;
    let place = insert.target.place;
    let metastore = &situation.catalog.metastore;
    let Some(target) = metastore.sources.get(name) else {
        let mut error =
            error_with_position(place, format!("Source {} does not exist.", quoted(name)));
        error.message += &metastore.did_you_mean(name, None);
        return Err(error);
    };

    if target.kind == SourceKind::Table {
        return reject_at(
            place,
            format!("INSERT INTO can only be used to insert into a stream. {name} is a table."),
        );
    }

    if target.schema.headers().next().is_some() {
        return reject_at(
            place,
            format!("Cannot insert into {name} because it has header columns"),
        );
    }

    if target.is_source {
        return reject_at(
            place,
            format!("Cannot insert into read-only stream: {name}"),
        );
    }

    let planned = plan(
        &insert.query,
        SinkTarget {
            name,
            existing: Some(&target.schema),
            timestamp: None,
            loses_nulls: false,
        },
        "INSERT INTO",
        situation,
    )?;

    let step = &planned.step;
    if step.kind == SourceKind::Table {
        return reject_at(
            place,
            format!(
                "Incompatible data sink and query result. Data sink ({name}) type is KSTREAM but \
                 select query result is KTABLE."
            ),
        );
    }

    if !is_compatible(&step.schema, &target.schema) {
        return reject_at(
            place,
            format!(
                "Incompatible schema between results and sink.\nResult schema is {}\nSink schema \
                 is {}",
                step.schema, target.schema
            ),
        );
    }

    if step.key.window != target.window {
        return reject_at(
            place,
            format!(
                "Into can't change windowing: the keys of {name} and those of the result must have \
                 the same windows."
            ),
        );
    }

    let layout = target.layout();
    let sink = Sink {
        source: target.clone(),
        channel: new_channel(layout, situation.registry)?,
        time: None,
    };

    // INSERT INTO has no OR REPLACE, so repeating it replaces a query whose sources were widened.
    let select = insert.query.to_string();
    let outdated = situation.catalog.writers(name).find(|query| {
        query.is_insert
            && query.select == select
            && step
                .sources()
                .iter()
                .any(|source| upgrade::reads_old_types(query, source))
    });
    let own_id = match outdated {
        Some(query) => Some(query.id.clone()),
        None => explicit_query_id(insert, situation)?,
    };
    let takes_number = own_id.is_none();
    let id = own_id.unwrap_or_else(|| format!("INSERTQUERY_{}", situation.catalog.next_number));
    Ok(CatalogChange {
        takes_number,
        place,
        ..plan_query_start(id, &insert.query, true, planned, sink, situation)?
    })
}

/// Plans a query that writes to `target`. `statement` names the kind of statement in errors.
fn plan(
    query: &Query,
    target: SinkTarget<'_>,
    statement: &str,
    situation: StatementEnv<'_>,
) -> SqlResult<PlannedQuery> {
    if query.limit.is_some() {
        return reject_at(
            query.at.0,
            format!("{statement} statements don't support LIMIT clause."),
        );
    }

    let analysis =
        Analysis::from_query(query, QueryKind::Persistent, &situation.catalog.metastore)?;
    let creates_target = target.existing.is_none();
    if creates_target
        && analysis
            .scope
            .sources
            .iter()
            .any(|aliased| aliased.source.name == *target.name)
    {
        return reject_at(
            query.from.source.place,
            format!(
                "Source name '{}' should not be referenced itself.",
                target.name
            ),
        );
    }

    let is_dependent = |name: &&Name| {
        creates_target
            && situation
                .catalog
                .metastore
                .is_derived_from(name, target.name)
    };

    if let Some(dependent) = analysis
        .scope
        .sources
        .iter()
        .map(|aliased| &aliased.source.name)
        .find(is_dependent)
    {
        let message = format!(
            "Cannot derive {} from {dependent}: this would create a circular dependency.",
            target.name
        );
        return reject_at(query.from.source.place, message);
    }

    let mut context = Context::new(
        situation.settings,
        QueryKind::Persistent,
        situation.registry,
    );
    let replaced = situation
        .catalog
        .creating_query(target.name)
        .filter(|_| creates_target);
    context.stored_before = replaced.and_then(|query| upgrade::stored_columns(&query.step));
    planner::plan(&analysis, &context, Some(target))
}

/// Starts a query, which replaces any other with this id.
fn plan_query_start(
    id: String,
    select: &Query,
    is_insert: bool,
    planned: PlannedQuery,
    sink: Sink,
    situation: StatementEnv<'_>,
) -> SqlResult<CatalogChange> {
    let message = format!("Created query with ID {id}");
    let identity = QueryIdentity {
        id,
        statement: situation.statement,
        select: select.to_string(),
        overrides: situation.overrides,
        is_insert,
    };
    let query = PersistentQuery::new(identity, situation.settings, planned.step, Some(sink))?;
    if let Some(old) = situation.catalog.queries.get(&query.id) {
        upgrade::check_replacement(old, &query)?;
    }

    Ok(CatalogChange {
        started: Some(Arc::new(query)),
        warnings: planned.warnings,
        copartitioned: planned.copartitioned,
        ..CatalogChange::with_message(message)
    })
}

/// Builds a query's output stream or table. Formats default to the first source's.
fn build_sink(
    create: &CreateAsSelect,
    with: WithClause<'_>,
    step: &Step,
    situation: StatementEnv<'_>,
) -> SqlResult<Source> {
    let name = &create.name.name;
    let settings = situation.settings;
    let schema = &step.schema;
    let first = situation
        .catalog
        .metastore
        .sources
        .get(&create.query.from.source.name)
        .ok_or_else(|| SqlError::new("The query has no source."))?;
    let keys = schema.key().count();
    let values = schema.value().count();

    let drops_key = create
        .query
        .partition_by
        .iter()
        .any(|by| by.kind == ExprKind::Literal(Value::Null));
    let key_format = match with.format(Part::Key)? {
        Some(stated) if drops_key && stated != Format::None => {
            return reject_at(
                with.place(&with.format_property(Part::Key)),
                "Key format specified for stream without key columns.",
            );
        }
        Some(stated) => stated,
        None if drops_key => Format::None,
        None if first.key_format.format == Format::None && keys > 0 => settings.key_format(),
        None => first.key_format.format,
    };

    let spec = |part: Part, format: Format, origin: &FormatSpec| {
        let mut spec = FormatSpec::new(format);
        spec.properties = origin.properties.clone();
        spec.properties
            .retain(|property, _| origin.format == format && format.inherits(property));
        with.spec(part, spec, name)
    };

    let key = with_registered_name(
        spec(Part::Key, key_format, &first.key_format)?,
        situation.facts.key.as_ref(),
    );
    let value_format = with
        .format(Part::Value)?
        .unwrap_or(first.value_format.format);
    let value = with_registered_name(
        spec(Part::Value, value_format, &first.value_format)?,
        situation.facts.value.as_ref(),
    );
    let wrapping = value_format.value_wrapping(values, with.wraps()?, settings.flag(WRAP_SINGLES));

    Ok(Source {
        name: name.clone(),
        kind: create.kind,
        schema: schema.clone(),
        topic: with.topic()?.map_or_else(
            || format!("{}{name}", settings.text(TOPIC_PREFIX).unwrap_or_default()),
            str::to_owned,
        ),
        key_format: key.with_wrapping(key_format.key_wrapping(keys)),
        window: step.key.window,
        value_format: value
            .with_wrapping(wrapping.map_err(|error| error.at(with.place("WRAP_SINGLE_VALUE")))?),
        timestamp: with.timestamp()?,
        statement: situation.statement.to_owned(),
        is_source: false,
        is_derived: true,
    })
}

/// Whether the result's columns match the target's in order, with assignable types.
fn is_compatible(result: &LogicalSchema, target: &LogicalSchema) -> bool {
    let alike = |(from, to): (&Column, &Column)| {
        from.name == to.name
            && from.namespace == to.namespace
            && is_assignable(&from.sql_type, &to.sql_type)
    };
    result.columns.len() == target.columns.len()
        && result
            .key()
            .chain(result.value())
            .zip(target.key().chain(target.value()))
            .all(alike)
}

fn explicit_query_id(
    insert: &InsertInto,
    situation: StatementEnv<'_>,
) -> SqlResult<Option<String>> {
    let with = WithClause::with_allowlist(&insert.properties, |name| name == "QUERY_ID")?;
    let Some(id) = with.text("QUERY_ID")?.map(str::to_uppercase) else {
        return Ok(None);
    };

    let problem = if RESERVED_IDS.iter().any(|prefix| id.starts_with(prefix)) {
        format!(
            "Query IDs must not start with a reserved query ID prefix ({}). Got '{id}'.",
            join_commas(RESERVED_IDS)
        )
    } else if id.is_empty()
        || !id
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
    {
        format!("Query IDs may contain only alphanumeric characters and '_'. Got: '{id}'")
    } else if situation.catalog.query(&id).is_some() {
        format!("Query ID '{id}' already exists.")
    } else {
        return Ok(Some(id));
    };

    reject_at(with.place("QUERY_ID"), problem)
}
