//! Headless mode: runs a queries file, with no REST API or command topic.

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Context, anyhow, bail};
use ottla_security::text_file::read_text;
use ottla_sql::{DryRunTopics, Engine, Properties};
use ottla_sql_language::ast::Statement;
use ottla_sql_language::{SqlResult, StatementText};

use crate::api_error::{ApiError, BAD_STATEMENT};
use crate::config::Config;
use crate::kafka::Kafka;
use crate::session::{Session, split_statements};

type Step<'a> =
    &'a dyn Fn(&mut Engine, &Statement, &str, &Properties) -> SqlResult<ottla_sql::AppliedCommand>;

/// Validates the whole file, then executes it. `groups` lists the cluster's groups. Blocks.
pub(crate) fn load(
    file: &str,
    mut engine: Engine,
    kafka: &Kafka,
    config: &Config,
    groups: &BTreeSet<String>,
) -> anyhow::Result<Engine> {
    let script = read_text(Path::new(file)).map_err(anyhow::Error::msg)?;
    let pieces = split_statements(&script).map_err(|refusal| anyhow!("{file}: {refusal}"))?;
    let topics = kafka.topics();
    let mut rehearsed = engine.clone();
    let sandbox = DryRunTopics::new(&topics);
    let in_file = |(line, refusal)| anyhow!("{file}, the statement at line {line}: {refusal}");
    run(
        &pieces,
        &mut rehearsed,
        config,
        &|engine, statement, text, session| engine.dry_run(statement, text, session, &sandbox),
    )
    .map_err(in_file)?;

    if rehearsed.queries().next().is_none() {
        bail!("{file} has no persistent query; add CREATE ... AS SELECT or INSERT INTO ... SELECT");
    }

    if let Some((id, group)) = find_renumbered_query(&rehearsed, groups) {
        bail!(
            "{file}: the query {id} has changed its place in the file, and would lose its offsets \
             and state; restore the order, or delete the group {group} to reset it"
        );
    }

    // An INSERT INTO's id is just a number, so reordering would give it another query's group.
    for query in rehearsed.queries().filter(|query| {
        query.id.starts_with("INSERTQUERY_") && groups.contains(&query.application_id)
    }) {
        let id = &query.id;
        let group = &query.application_id;
        let inputs = kafka
            .group_source_topics(group)
            .with_context(|| format!("cannot describe the group {group}"))?;
        let own: BTreeSet<String> = query
            .sources
            .iter()
            .map(|source| source.topic.clone())
            .collect();

        if !inputs.is_empty() && inputs != own {
            bail!(
                "{file}: the query {id} stands in the place of one that read {}, and would lose \
                 its offsets and state; restore the order, or delete the group {group} to reset it",
                Vec::from_iter(inputs).join(", ")
            );
        }
    }

    run(
        &pieces,
        &mut engine,
        config,
        &|engine, statement, text, session| engine.execute(statement, text, session, &topics),
    )
    .map_err(in_file)?;

    Ok(engine)
}

/// Finds a new query and an orphaned group whose ids differ only in the query number.
fn find_renumbered_query<'a>(
    engine: &'a Engine,
    groups: &'a BTreeSet<String>,
) -> Option<(&'a str, &'a str)> {
    let stem = |name: &'a str| name.trim_end_matches(|last: char| last.is_ascii_digit());
    let is_orphan = |group: &&String| {
        engine
            .queries()
            .all(|query| query.application_id != **group)
    };
    engine
        .queries()
        .filter(|query| !groups.contains(&query.application_id))
        .find_map(|query| {
            let group = groups
                .iter()
                .filter(|group| stem(group) == stem(&query.application_id))
                .find(is_orphan)?;
            Some((query.id.as_str(), group.as_str()))
        })
}

/// Runs the statements. Errors include the failing statement's line number.
fn run(
    pieces: &[StatementText<'_>],
    engine: &mut Engine,
    config: &Config,
    step: Step<'_>,
) -> Result<(), (u32, ApiError)> {
    let mut session = Session::default();
    pieces.iter().try_for_each(|piece| {
        let mut run_statement = || {
            let (text, statement) = session.prepare(piece.text, engine, config)?;
            match statement {
                _ if session.apply_local(&statement, config)? => Ok(()),
                Statement::CreateSource(_)
                | Statement::CreateAsSelect(_)
                | Statement::InsertInto(_)
                | Statement::CreateType { .. } => {
                    Ok(step(engine, &statement, &text, &session.properties).map(drop)?)
                }
                // The file runs at every start, so statements that delete or insert values are not
                // allowed.
                _ => Err(ApiError::new(
                    BAD_STATEMENT,
                    "a queries file may hold only CREATE STREAM, TABLE and TYPE, INSERT INTO ... \
                     SELECT, SET and DEFINE",
                )),
            }
        };

        run_statement().map_err(|refusal| (piece.place.line, refusal))
    })
}
