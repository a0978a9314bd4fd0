//! Checks that `CREATE OR REPLACE` keeps existing records and state valid.

use ottla_sql_formats::{Format, FormatSpec};
use ottla_sql_language::{Column, Name, SqlError, SqlResult, quoted};

use crate::source::Source;
use crate::step::{Aggregation, Channel, JoinStrategy, Op, Step};
use crate::wording::join_commas;

/// Rejects any change to a source other than appending value columns.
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
            format_text(&source.value_format)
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
    let changed_others = [
        mismatched_columns(old.schema.value(), new.schema.value()),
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

/// Rejects upgrades that change sources, keys or state. Filters and projections may change.
pub(crate) fn check_query(old: &Step, new: &Step) -> SqlResult<()> {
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
