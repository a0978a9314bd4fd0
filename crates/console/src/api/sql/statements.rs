//! Splits a SQL script into statements and classifies them.

use ottla_sql_language::ast::{Identifier, Properties, Statement};
use ottla_sql_language::standard::is_query;
use ottla_sql_language::{Grammar, SqlError, StatementText, parse_statement, quoted, split};
use ottla_sql_topics::{
    AnyType, Topics, is_ad_hoc, is_standard, parse_standard, sources_in, with_quoted_topics,
    without_links,
};
use ottla_wire::common::escape;

use crate::fields::invalid_field;
use crate::problem::{Cause, Problem, Result};

const MAX_STATEMENTS: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Effect {
    Select,
    Describe,
    Change,
    /// Writes to the named stream or table.
    Insert(String),
    /// Creates a stream or table on a topic.
    Declare {
        source: String,
        topic: String,
    },
    /// Drops the named object.
    Drop(String),
    DropWithTopic(String),
    /// Creates a connector, or drops the named one.
    Connector(Option<String>),
}

/// Returns the effect of declaring a stream or table. Its topic defaults to its name.
fn declaration_effect(name: &Identifier, properties: &Properties) -> Effect {
    let topic = match properties
        .get("KAFKA_TOPIC")
        .map(|property| &property.value)
    {
        // Trim like the servers: ottla strips white space, and ksqlDB also control characters.
        Some(ottla_sql_language::Value::String(topic)) => topic
            .trim_matches(|character: char| !character.is_ascii_graphic())
            .to_owned(),
        _ => name.name.to_string(),
    };
    Effect::Declare {
        source: name.name.to_string(),
        topic,
    }
}

fn classify(statement: &Statement) -> Result<Effect> {
    let refused = |what: &str, advice: &str| {
        Err(Cause::Invalid
            .because(format!("the console does not run {what}"))
            .advise(advice))
    };

    Ok(match statement {
        Statement::Query(_) => Effect::Select,
        Statement::List(_)
        | Statement::Describe { .. }
        | Statement::DescribeAll { .. }
        | Statement::DescribeFunction(_)
        | Statement::DescribeConnector(_)
        | Statement::ExplainQuery(_) => Effect::Describe,
        Statement::Explain { statement, .. } => match **statement {
            Statement::Query(_) | Statement::CreateAsSelect(_) | Statement::InsertInto(_) => {
                Effect::Describe
            }
            _ => return refused("EXPLAIN of this statement", "explain a query"),
        },
        Statement::CreateSource(create) => declaration_effect(&create.name, &create.properties),
        Statement::CreateAsSelect(create) => declaration_effect(&create.name, &create.properties),
        Statement::InsertInto(insert) => Effect::Insert(insert.target.name.to_string()),
        Statement::InsertValues(insert) => Effect::Insert(insert.target.name.to_string()),
        Statement::AlterSource { .. }
        | Statement::CreateType { .. }
        | Statement::Pause(_)
        | Statement::Resume(_) => Effect::Change,
        Statement::Terminate(query) => Effect::Drop(
            query
                .as_ref()
                .map_or_else(|| "ALL".to_owned(), |id| id.name.to_string()),
        ),
        Statement::DropSource {
            name,
            delete_topic: true,
            ..
        } => Effect::DropWithTopic(name.name.to_string()),
        Statement::DropSource { name, .. } | Statement::DropType { name, .. } => {
            Effect::Drop(name.name.to_string())
        }
        Statement::CreateConnector { .. } => Effect::Connector(None),
        Statement::DropConnector { name, .. } => Effect::Connector(Some(name.name.to_string())),
        Statement::Print(_) => return refused("PRINT", "open the topic's records"),
        _ => {
            return refused(
                "settings, variables, scripts or assertions",
                "use 'ottla sql' for them",
            );
        }
    })
}

/// Collapses an error to one line and removes the quoted statement, which the editor shows.
pub(super) fn shorten_error(mut problem: Problem) -> Problem {
    // The message may quote field names, which are untrusted producer input.
    let message = without_links(&escape::escaped(&problem.message, &['\n']));
    let lines = message
        .lines()
        .take_while(|line| !line.starts_with("Statement: "));

    let punctuated = |line: &str| {
        format!(
            "{line}{}",
            if line.ends_with(['.', '?', '!', ':', ',', ';']) {
                ""
            } else {
                "."
            }
        )
    };

    problem.message = lines
        .map(str::trim)
        .filter(|line| !line.is_empty())
        .map(punctuated)
        .collect::<Vec<_>>()
        .join(" ");
    problem
}

/// Converts a SQL error whose position refers to `script`.
pub(super) fn to_problem(error: &SqlError, script: &str) -> Problem {
    let units = |bytes: u32| {
        script[..script.floor_char_boundary(bytes as usize)]
            .encode_utf16()
            .count()
    };
    let mut problem = shorten_error(Cause::Invalid.because(&error.message));
    problem.place = error
        .place
        .map(|place| units(place.start)..units(place.end));
    problem
}

pub(super) struct ScriptStatement {
    /// The statement's text, including its semicolon.
    pub(super) text: String,
    pub(super) does: Effect,
    /// The statement's byte offset in the script.
    start: usize,
}

impl ScriptStatement {
    pub(super) fn is_endless(&self) -> bool {
        self.does == Effect::Select && !is_ad_hoc(&self.text)
    }

    pub(super) fn is_declaration(&self) -> bool {
        matches!(
            parse_statement(&self.text, &AnyType),
            Ok(Statement::CreateSource(_) | Statement::CreateType { .. })
        )
    }

    /// Returns the statement, left-padded so that error positions match the script.
    pub(super) fn in_place(&self, script: &str) -> String {
        pad_to_position(&self.text, &script[..self.start])
    }
}

fn pad_to_position(text: &str, before: &str) -> String {
    before
        .bytes()
        .map(|byte| if byte == b'\n' { '\n' } else { ' ' })
        .chain(text.chars())
        .collect()
}

/// Splits a script into classified statements. The last one may omit its semicolon.
pub(super) fn split_script(script: &str) -> Result<Vec<ScriptStatement>> {
    let pieces = |script| {
        split(script)
            .into_iter()
            .filter(|piece| !piece.text.is_empty())
            .collect::<Vec<_>>()
    };
    let as_typed = pieces(script);

    let Some(last) = as_typed.last().filter(|_| as_typed.len() <= MAX_STATEMENTS) else {
        return Err(invalid_field(
            "sql",
            &format!("1 to {MAX_STATEMENTS} statements"),
        ));
    };

    let terminated = format!(
        "{}{}",
        &script[..last.place.end as usize],
        if last.terminated { "" } else { ";" }
    );
    let to_statement = |piece: StatementText<'_>| {
        Ok(ScriptStatement {
            does: statement_effect(&piece, script)?,
            text: piece.text.to_owned(),
            start: piece.place.start as usize,
        })
    };
    pieces(&terminated).into_iter().map(to_statement).collect()
}

/// Classifies one statement of `script`, or returns its syntax error.
fn statement_effect(piece: &StatementText<'_>, script: &str) -> Result<Effect> {
    let read_effect = if is_query(piece.text) {
        Effect::Select
    } else {
        Effect::Describe
    };
    if is_standard(piece.text) {
        let text = pad_to_position(piece.text, &script[..piece.place.start as usize]);
        return parse_standard(&text, &AnyType)
            .map(|_| read_effect)
            .map_err(|error| to_problem(&error, script));
    }
    match piece.parse(&AnyType, Grammar::Server) {
        Ok(statement) => classify(&statement),
        // Accept topic names with dots or hyphens, which ksqlDB's grammar lacks.
        Err(_) if sources_in(piece.text).is_some() => Ok(read_effect),
        Err(error) => Err(to_problem(&error, script)),
    }
}

/// Extracts the name from a `DESCRIBE`, with the text that the name's position is relative to.
pub(super) fn described_topic(statement: &str) -> Option<(Identifier, String)> {
    let text = with_quoted_topics(statement);
    let Statement::Describe { name, .. } = parse_statement(&text, &AnyType).ok()? else {
        return None;
    };
    Some((name, text))
}

/// Builds a query on a topic. Avoids quotes if possible, so the name can match a server's stream.
pub(crate) fn preview_query(topic: &str) -> String {
    let query = |name: &str| format!("SELECT * FROM {name} LIMIT 100;");
    let is_read_whole = sources_in(&query(topic))
        .is_some_and(|names| matches!(&names[..], [name] if Topics::matches_topic(name, topic)));
    if is_read_whole {
        query(topic)
    } else {
        query(&quoted(topic))
    }
}
