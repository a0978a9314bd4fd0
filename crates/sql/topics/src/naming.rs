//! Resolves each table name in a query to a declared source, or else a topic.

use std::sync::Arc;

use ottla_sql_language::ast::Identifier;
use ottla_sql_language::{SqlError, SqlResult};
use ottla_wire::common::suggest::closest;

use crate::inferred::InferredTopic;
use crate::run::QueryContext;
use crate::table::{Columns, Table};

/// Returns one table per distinct name. Tables on the same topic share an offset snapshot.
pub(crate) fn resolve_tables(
    run: &QueryContext<'_>,
    names: &[Identifier],
    text: &str,
) -> anyhow::Result<Vec<Table>> {
    let topics = run.worker.wait(run.shared.names())?;
    let mut tables = Vec::<Table>::new();
    for name in names {
        if tables.iter().any(|table| table.source().name == name.name) {
            continue;
        }

        let declared = run.engine.source(&name.name);
        let topic = declared.map_or_else(
            || resolve_topic(name, text, &topics),
            |source| Ok(&source.topic),
        )?;
        let snapshot = match tables.iter().find(|table| table.source().topic == *topic) {
            Some(table) => table.snapshot.clone(),
            None => run.worker.wait(run.cluster().snapshot(topic))?,
        };
        let columns = match declared {
            Some(source) => Columns::Declared(Arc::clone(source)),
            None => Columns::Guessed(
                InferredTopic::sample(run, name.name.clone(), topic, &snapshot.spans)?.into(),
            ),
        };
        tables.push(Table::new(columns, snapshot));
    }

    Ok(tables)
}

/// Finds the topic for `name`: the one spelled as in the query `text`, or else the only match.
fn resolve_topic<'a>(name: &Identifier, text: &str, topics: &'a [String]) -> SqlResult<&'a String> {
    let typed = text
        .get(name.place.start as usize..name.place.end as usize)
        .filter(|typed| !typed.is_empty());
    let typed = typed.unwrap_or(&name.name).trim_matches(['`', '"']);
    let alike: Vec<&String> = topics
        .iter()
        .filter(|topic| name_matches_topic(&name.name, topic))
        .collect();

    match (
        alike
            .iter()
            .find(|topic| topic.replace('.', "_") == typed.replace('.', "_")),
        &alike[..],
    ) {
        (Some(topic), _) | (None, [topic]) => Ok(topic),
        (None, _) => {
            let near = alike
                .first()
                .map(|topic| topic.as_str())
                .or_else(|| closest(typed, topics.iter().map(String::as_str)));
            let hint = near.map_or_else(
                || "SHOW TOPICS; lists them.".to_owned(),
                |near| format!("Did you mean {near}?"),
            );
            Err(SqlError::new(format!("There is no topic {typed}. {hint}")).at(name.place))
        }
    }
}

pub(crate) fn name_matches_topic(name: &str, topic: &str) -> bool {
    topic.replace('.', "_").eq_ignore_ascii_case(name)
}
