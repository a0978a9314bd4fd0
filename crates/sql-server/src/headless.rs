//! A server without a port or a command topic, which runs the statements of a file.

use std::path::Path;

use anyhow::{anyhow, bail};
use ottla_security::internal::read_text;
use ottla_sql::{Engine, Properties, Sandbox};
use ottla_sql_language::ast::Statement;
use ottla_sql_language::{Piece, SqlResult};

use crate::config::Config;
use crate::kafka::Kafka;
use crate::refusal::{BAD_STATEMENT, Refusal};
use crate::session::{Session, statements_of};

type Step<'a> = &'a dyn Fn(&mut Engine, &Statement, &str, &Properties) -> SqlResult<ottla_sql::Applied>;

/// Checks the whole file, and then carries it out. It blocks.
pub(crate) fn load(file: &str, mut engine: Engine, kafka: &Kafka, config: &Config) -> anyhow::Result<Engine> {
    let script = read_text(Path::new(file)).map_err(anyhow::Error::msg)?;
    let pieces = statements_of(&script).map_err(|refusal| anyhow!("{file}: {refusal}"))?;
    let (topics, mut rehearsed) = (kafka.topics(), engine.clone());
    let sandbox = Sandbox::over(&topics);
    let in_file = |(line, refusal)| anyhow!("{file}, the statement at line {line}: {refusal}");
    run(&pieces, &mut rehearsed, config, &|engine, statement, text, session| engine.rehearse(statement, text, session, &sandbox))
        .map_err(in_file)?;
    if rehearsed.queries().next().is_none() {
        bail!("{file} has no persistent query; add CREATE ... AS SELECT or INSERT INTO ... SELECT");
    }
    run(&pieces, &mut engine, config, &|engine, statement, text, session| engine.execute(statement, text, session, &topics))
        .map_err(in_file)?;
    Ok(engine)
}

/// An error comes with the line of its statement.
fn run(pieces: &[Piece<'_>], engine: &mut Engine, config: &Config, step: Step<'_>) -> Result<(), (u32, Refusal)> {
    let mut session = Session::default();
    pieces.iter().try_for_each(|piece| {
        let mut one = || {
            let (text, statement) = session.prepare(piece.text, engine, config)?;
            match statement {
                _ if session.obey(&statement, config)? => Ok(()),
                Statement::CreateSource(_) | Statement::CreateAsSelect(_) | Statement::InsertInto(_) | Statement::CreateType { .. } => {
                    Ok(step(engine, &statement, &text, &session.properties).map(drop)?)
                }
                // Each start runs the file again, so it must not hold what deletes or writes.
                _ => Err(Refusal::new(
                    BAD_STATEMENT,
                    "a queries file may hold only CREATE STREAM, TABLE and TYPE, INSERT INTO ... SELECT, SET and DEFINE",
                )),
            }
        };
        one().map_err(|refusal| (piece.place.line, refusal))
    })
}
