//! Checks that `CREATE OR REPLACE` keeps existing records and state valid.

use ottla_sql_formats::{Format, FormatSpec, property, widens};
use ottla_sql_language::ast::ExprKind;
use ottla_sql_language::{Column, Name, SqlError, SqlResult, quoted};

use crate::catalog::Catalog;
use crate::persistent::PersistentQuery;
use crate::source::{QueryTopic, Source};
use crate::step::{Aggregation, Channel, JoinStrategy, Op, Step};
use crate::wording::join_commas;

/// Rejects any change to a source other than appending or widening value columns.
pub(crate) fn check_source(old: &Source, new: &Source) -> SqlResult<()> {
    let topic = |source: &Source| {
        let window = source
            .window
            .map(|window| {
                format!(
                    " in {} windows of {} ms",
                    window.kind,
                    window.size_ms.unwrap_or(0)
                )
            })
            .unwrap_or_default();

        format!(
            "{} (key {}{window}, value {})",
            source.topic,
            format_text(&source.key_format),
            // Records are read with the schema that they name, whichever the statement has.
            format_text(&source.value_format.clone().without(property::SCHEMA_ID))
        )
    };

    let time = |source: &Source| {
        source.timestamp.as_ref().map_or("none".to_owned(), |time| {
            join_commas([&*time.column].into_iter().chain(time.format.as_deref()))
        })
    };
    let issue = |what: &str, old: &str, new_text: &str| {
        format!(
            "DataSource '{}' has {what} = {old} which is not upgradeable to {new_text}",
            quoted(&new.name)
        )
    };

    let pairs = [
        (
            "type",
            format!("K{}", old.kind.keyword()),
            format!("K{}", new.kind.keyword()),
        ),
        ("topic", topic(old), topic(new)),
        ("timestampColumn", time(old), time(new)),
    ];

    let mut issues: Vec<_> = pairs
        .iter()
        .filter(|(_, old, new)| old != new)
        .map(|(what, old, new)| issue(what, old, new))
        .collect();

    let changed_keys = mismatched_columns(old.schema.key(), new.schema.key());
    let mut new_values = new.schema.value();
    let is_changed = |column: &&Column| {
        !new_values
            .next()
            .is_some_and(|wider| is_widened(column, wider, new.value_format.format))
    };
    let changed_others = [
        old.schema.value().filter(is_changed).collect(),
        mismatched_columns(old.schema.headers(), new.schema.headers()),
    ]
    .concat();
    let reason = if !changed_keys.is_empty() || old.schema.key().count() != new.schema.key().count()
    {
        Some(format!(
            "Key columns must be identical. The following key columns are changed, missing or \
             reordered: [{}]",
            join_commas(changed_keys)
        ))
    } else {
        (!changed_others.is_empty()).then(|| {
            format!(
                "The following columns are changed, missing or reordered: [{}]",
                join_commas(changed_others)
            )
        })
    };

    issues.extend(reason.map(|reason| {
        format!(
            "{}. ({reason})",
            issue("schema", &old.schema.to_string(), &new.schema.to_string())
        )
    }));

    if issues.is_empty() {
        Ok(())
    } else {
        Err(SqlError::new(format!(
            "Cannot upgrade data source: {}",
            issues.join("\n\tAND ")
        )))
    }
}

fn is_widened(old: &Column, new: &Column, format: Format) -> bool {
    old.name == new.name && widens(&old.sql_type, &new.sql_type, format)
}

/// Returns whether `query` was planned before a column of `source` was widened.
pub(crate) fn reads_old_types(query: &PersistentQuery, source: &Source) -> bool {
    query.sources.iter().any(|planned| {
        planned.name == source.name
            && !mismatched_columns(planned.schema.value(), source.schema.value()).is_empty()
    })
}

/// Returns a warning if queries still read `source` with the types that it had before.
pub(crate) fn outdated_readers(source: &Source, catalog: &Catalog) -> Option<String> {
    let readers = catalog
        .queries
        .values()
        .filter(|query| reads_old_types(query, source));
    let ids = join_commas(readers.map(|query| &query.id));
    (!ids.is_empty()).then(|| {
        format!(
            "These queries still read {} with its old types: [{ids}]. Repeat their statements, \
             with CREATE OR REPLACE in place of CREATE.",
            source.name
        )
    })
}

/// The columns of `old` that `new` does not have in the same position.
pub(crate) fn mismatched_columns<'a>(
    old: impl Iterator<Item = &'a Column>,
    mut new: impl Iterator<Item = &'a Column>,
) -> Vec<&'a Column> {
    old.filter(|column| new.next() != Some(*column)).collect()
}

fn format_text(spec: &FormatSpec) -> String {
    let properties = spec
        .properties
        .iter()
        .map(|(name, value)| format!(" {name}={value}"));
    properties
        .chain(
            spec.wrapping
                .map(|wrapping| format!(" {}", wrapping.name())),
        )
        .fold(spec.format.to_string(), |text, more| text + &more)
}

/// Checks that `new` can continue with the offsets and the state of `old`.
pub(crate) fn check_replacement(old: &PersistentQuery, new: &PersistentQuery) -> SqlResult<()> {
    match check_query(&old.step, &new.step) {
        // The same SELECT has the same operators, whatever they are. Only its types can differ.
        Err(_) if old.select == new.select => check_internal_topics(old, new),
        outcome => outcome,
    }
}

/// Checks that `new` can read the stores and repartition topics of `old`.
fn check_internal_topics(old: &PersistentQuery, new: &PersistentQuery) -> SqlResult<()> {
    // A foreign-key join stores a hash of each row, which must not change.
    let hashes_rows = old.step.walk().iter().any(|step| {
        matches!(&step.op, Op::Join(joining) if matches!(joining.how, JoinStrategy::ForeignKey(_)))
    });
    let can_read = |old: &QueryTopic, new: &QueryTopic| {
        let format = new.value_format.format;
        let is_positional = matches!(format, Format::Delimited | Format::ProtobufNoSr);
        let is_kept = |column: &Column| {
            new.schema
                .value()
                .any(|wider| is_widened(column, wider, format))
        };
        let with_new_columns = QueryTopic {
            schema: new.schema.clone(),
            ..old.clone()
        };

        with_new_columns == *new
            && old.schema.key().eq(new.schema.key())
            && old.schema.value().all(is_kept)
            && (!is_positional || old.schema.columns.len() == new.schema.columns.len())
            && (!hashes_rows || old == new)
    };

    let new_topics = new.internal_topics();
    let unreadable = old
        .internal_topics()
        .into_iter()
        .find(|old| !new_topics.iter().any(|new| can_read(old, new)));
    unreadable.map_or(Ok(()), |topic| {
        Err(SqlError::new(format!(
            "Query is not upgradeable, because it could not use the keys and rows in {}, which \
             are [{}]. Create a query with another name.",
            topic.name, topic.schema
        )))
    })
}

/// Rejects a new type for an argument of COUNT_DISTINCT, which would count known values again.
pub(crate) fn check_distinct_counts(old: &Step, new: &Step) -> SqlResult<()> {
    let counted_columns = |plan: &Step| {
        let mut columns = Vec::new();
        for step in plan.walk() {
            let Op::Aggregate(aggregation) = &step.op else {
                continue;
            };
            let counts = aggregation.calls.iter().filter(|(call, _)| {
                matches!(&call.kind, ExprKind::Call { name, .. } if &**name == "COUNT_DISTINCT")
            });
            for node in counts.flat_map(|(call, _)| call.walk()) {
                if let ExprKind::Column { name, .. } = &node.kind {
                    columns.extend(step.inputs[0].schema.find(name).cloned());
                }
            }
        }
        columns
    };

    let (old, new) = (counted_columns(old), counted_columns(new));
    match mismatched_columns(old.iter(), new.iter()).first() {
        Some(column) => Err(SqlError::new(format!(
            "Query is not upgradeable, because COUNT_DISTINCT has counted {column} with that type. \
             Create a query with another name."
        ))),
        None => Ok(()),
    }
}

/// Rejects upgrades that change sources, keys or state. Filters and projections may change.
fn check_query(old: &Step, new: &Step) -> SqlResult<()> {
    let old = last_immutable_step(old);
    let new = last_immutable_step(new);

    let unsupported = match &old.op {
        Op::Join(joining) => Some(match joining.how {
            JoinStrategy::Streams { .. } => "StreamStreamJoin",
            JoinStrategy::StreamTable => "StreamTableJoin",
            JoinStrategy::Tables => "TableTableJoin",
            JoinStrategy::ForeignKey(_) => "ForeignKeyTableTableJoin",
        }),
        Op::Aggregate(aggregation) if aggregation.window.is_some() => {
            Some("StreamWindowedAggregate")
        }
        Op::Aggregate(_) if old.inputs[0].store().is_some() => Some("TableAggregate"),
        _ => None,
    };

    if let Some(step) = unsupported {
        return Err(SqlError::new(format!(
            "Upgrades not yet supported for {step}"
        )));
    }

    let must_match = |step: &str, what: &str, old: String, new: String| match old == new {
        true => Ok(()),
        false => Err(SqlError::new(format!(
            "Query is not upgradeable. Plan step of type {step} must have matching {what}. Values \
             differ: [{old}] vs. [{new}]"
        ))),
    };

    match (&old.op, &new.op) {
        (Op::Read(a), Op::Read(b)) => {
            let step = format!("{}Source", crate::wording::capitalized_kind(a.source.kind));
            must_match(
                &step,
                "topicName",
                a.source.topic.clone(),
                b.source.topic.clone(),
            )?;

            let formats = |source: &Source| {
                join_commas([
                    format_text(&source.key_format),
                    format_text(&source.value_format),
                ])
            };
            must_match(&step, "formats", formats(&a.source), formats(&b.source))?;
            must_match(
                &step,
                "timestampColumn",
                format!("{:?}", a.source.timestamp),
                format!("{:?}", b.source.timestamp),
            )?;
        }
        (Op::Rekey(a), Op::Rekey(b)) => {
            let [a, b] =
                [a, b].map(|parts| join_commas(parts.iter().map(|part| &part.term.expression)));
            must_match("StreamSelectKey", "keyExpressions", a, b)?;
        }
        (Op::Materialize(a), Op::Materialize(b)) => {
            // Positional formats would misread an old row's pseudo-columns as newly added columns.
            if matches!(
                a.layout.value_format.format,
                Format::Delimited | Format::ProtobufNoSr
            ) {
                must_match("TableSource", "columns", row_text(a), row_text(b))?;
            }
        }
        (Op::Repartition(a), Op::Repartition(b)) => {
            must_match("Repartition", "columns", row_text(a), row_text(b))?
        }
        (Op::Aggregate(a), Op::Aggregate(b)) if b.window.is_none() => {
            let kept = |each: &Aggregation| {
                join_commas(each.store.layout.schema.value().take(each.kept.len()))
            };
            let calls = |each: &Aggregation| join_commas(each.calls.iter().map(|(call, _)| call));
            let by = |each: &Aggregation| join_commas(each.by.iter().map(|term| &term.expression));
            must_match(
                "StreamAggregate",
                "columns not part of aggregate",
                kept(a),
                kept(b),
            )?;
            must_match("StreamAggregate", "aggregate functions", calls(a), calls(b))?;
            must_match("StreamGroupBy", "group by clause", by(a), by(b))?;
            must_match(
                "StreamAggregate",
                "internal format",
                row_text(&a.store),
                row_text(&b.store),
            )?;
        }
        (Op::Read(_), Op::Join(_)) => {
            return Err(SqlError::new(
                "Query is not upgradeable. Cannot change a non-join source into a join source.",
            ));
        }
        _ => must_match(
            old.op.title(),
            "class",
            old.op.title().to_owned(),
            new.op.title().to_owned()
                + if new.key.window.is_some() {
                    " in windows"
                } else {
                    ""
                },
        )?,
    }

    old.inputs
        .iter()
        .zip(&new.inputs)
        .try_for_each(|(old, new)| check_query(old, new))
}

/// Returns the non-aggregate columns in the query's aggregation store, if any.
pub(crate) fn stored_columns(step: &Step) -> Option<Vec<Name>> {
    let Op::Aggregate(aggregation) = &step.origin().op else {
        return None;
    };
    Some(
        aggregation
            .store
            .layout
            .schema
            .value()
            .take(aggregation.kept.len())
            .map(|column| column.name.clone())
            .collect(),
    )
}

/// Returns the last step that upgrades cannot change. A join includes its result store.
fn last_immutable_step(step: &Step) -> &Step {
    let step = step.origin();
    match step.inputs.first().map(Step::origin) {
        Some(join) if matches!((&step.op, &join.op), (Op::Materialize(_), Op::Join(_))) => join,
        _ => step,
    }
}

fn row_text(channel: &Channel) -> String {
    join_commas(channel.layout.schema.value())
}
