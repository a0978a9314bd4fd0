//! Enforces feature flags and limits. Replays skip these checks, so a stricter server still runs
//! earlier statements.

use ottla_sql_language::ast::{Constraint, Expr, ExprKind, Query, SelectItem, Statement};
use ottla_sql_language::{SqlError, SqlResult};
use ottla_wire::common::java::regex::Regex;

use crate::catalog::Catalog;
use crate::properties::{
    HEADERS, LAMBDAS, OR_REPLACE, QUERY_LIMIT, READ_ONLY_TOPICS, SOURCE_TABLES, Settings,
};
use crate::wording::{lowercase_kind, reject_at};

pub(crate) fn check_statement(
    statement: &Statement,
    settings: &Settings,
    catalog: &Catalog,
) -> SqlResult<()> {
    let exists = |name: &str| catalog.metastore.sources.contains_key(name);
    // The source that `OR REPLACE` names, and the query with a flag for whether it is new.
    let (replaced, query) = match statement {
        Statement::CreateSource(create) => {
            if create.is_source && !settings.is_on(SOURCE_TABLES) {
                return reject_at(
                    create.name.place,
                    "Cannot execute command because source table materialization is disabled.",
                );
            }

            let header = create.elements.iter().find(|element| {
                matches!(
                    element.constraint,
                    Some(Constraint::Headers | Constraint::Header(_))
                )
            });

            if let Some(header) = header.filter(|_| !settings.is_on(HEADERS)) {
                return reject_at(
                    header.name.place,
                    format!(
                        "Cannot create a source with header columns, because {} is false.",
                        HEADERS.name
                    ),
                );
            }

            (
                create.or_replace.then_some((&create.name, create.kind)),
                None,
            )
        }
        Statement::CreateAsSelect(create) => {
            let is_new = !exists(&create.name.name);
            (
                create.or_replace.then_some((&create.name, create.kind)),
                Some((&create.query, is_new)),
            )
        }
        Statement::InsertInto(insert) => (None, Some((&insert.query, true))),
        _ => (None, None),
    };

    if let Some((name, kind)) =
        replaced.filter(|(name, _)| exists(&name.name) && !settings.is_on(OR_REPLACE))
    {
        let noun = lowercase_kind(kind);
        let switch = OR_REPLACE.name;
        return reject_at(
            name.place,
            format!(
                "Cannot add {noun} '{}': A {noun} with the same name already exists, and {switch} \
                 is false.",
                name.name
            ),
        );
    }

    let Some((query, is_new)) = query else {
        return Ok(());
    };

    let count = catalog.queries.len();
    let limit = settings
        .text(QUERY_LIMIT)
        .and_then(|limit| limit.parse().ok())
        .unwrap_or(usize::MAX);

    if is_new && count >= limit {
        return Err(SqlError::new(format!(
            "Not executing statement(s) as it would cause the number of active, persistent queries \
             to exceed the configured limit. Use the TERMINATE command to terminate existing \
             queries, or increase the '{}' setting via the 'ksql-server.properties' file. Current \
             persistent query count: {count}. Configured limit: {limit}.",
            QUERY_LIMIT.name
        )));
    }

    check_query(query, settings)
}

/// Rejects a query with a lambda if lambdas are disabled.
pub(crate) fn check_query(query: &Query, settings: &Settings) -> SqlResult<()> {
    if settings.is_on(LAMBDAS) {
        return Ok(());
    }

    let selected = query.select.iter().filter_map(|item| match item {
        SelectItem::Single { expression, .. } | SelectItem::StructAll { base: expression } => {
            Some(expression)
        }
        SelectItem::All { .. } => None,
    });
    let clauses = query
        .filter
        .iter()
        .chain(&query.group_by)
        .chain(&query.partition_by)
        .chain(&query.having)
        .chain(query.joins.iter().map(|join| &join.on));

    let lambda = selected
        .chain(clauses)
        .flat_map(Expr::walk)
        .find(|node| matches!(node.kind, ExprKind::Lambda { .. }));
    lambda.map_or(Ok(()), |lambda| {
        reject_at(lambda.place, "Lambdas are not enabled at this time.")
    })
}

/// Rejects topics matching `ksql.readonly.topics`. `attempt` is the error message prefix.
pub(crate) fn check_writable(topic: &str, attempt: &str, settings: &Settings) -> SqlResult<()> {
    for pattern in settings
        .text(READ_ONLY_TOPICS)
        .unwrap_or_default()
        .split(',')
        .map(str::trim)
        .filter(|pattern| !pattern.is_empty())
    {
        // Avoid a regex for plain names and prefixes: this runs for every INSERT … VALUES.
        let (stem, is_prefix) = pattern
            .strip_suffix(".*")
            .map_or((pattern, false), |stem| (stem, true));
        let matches = if stem
            .chars()
            .all(|letter| letter.is_alphanumeric() || "_-".contains(letter))
        {
            topic == stem || (is_prefix && topic.starts_with(stem))
        } else {
            let invalid = |why: String| {
                SqlError::new(format!(
                    "Invalid value {pattern} for configuration {}: {why}",
                    READ_ONLY_TOPICS.name
                ))
            };
            let regex = Regex::new(pattern).map_err(|error| invalid(error.to_string()))?;
            regex
                .matches(topic)
                .map_err(|error| invalid(error.to_string()))?
        };
        if matches {
            return Err(SqlError::new(format!("{attempt} read-only topic: {topic}")));
        }
    }

    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn read_only_topics_are_matched_as_in_java() {
        for line in include_str!("../../../../tests/golden/regex/cases.jsonl").lines() {
            let (regex, topic, matches, ..): (String, String, bool, String, String, String) =
                serde_json::from_str(line).unwrap();
            // A comma separates the items of the list.
            if !regex.contains(',') {
                let settings = Settings::from_server_properties(
                    &[(READ_ONLY_TOPICS.name.to_owned(), regex)].into(),
                )
                .unwrap();
                let refusal = check_writable(&topic, "Cannot insert into", &settings).err();
                assert_eq!(
                    refusal.map(|error| error.to_string().contains("read-only topic")),
                    matches.then_some(true),
                    "{line}"
                );
            }
        }
    }
}
