//! Request parsing, and the session properties and variables that apply to a request.

use std::collections::BTreeMap;

use ottla_service::caller::Caller;
use ottla_sql::{Properties, check_property, session_property};
use ottla_sql_language::ast::Statement;
use ottla_sql_language::{
    Grammar, Span, SqlError, StatementText, TypeRegistry, Variables, split, substitute,
};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::api_error::{ApiError, BAD_REQUEST, BAD_STATEMENT, Result};
use crate::config::{Config, STREAMS_PREFIX, SUBSTITUTION_KEY};

/// The request property that asks for this server's own status of the queries, as in ksqlDB.
pub(crate) const LOCAL_PROPERTY: &str = "request.ksql.internal.request";
const MAX_STATEMENTS: usize = 10_000;
const MAX_VARIABLES_BYTES: usize = 16 << 20;

/// Substrings of server-only properties, which could expose other hosts, files or secrets.
const SERVER_ONLY: [&str; 12] = [
    "bootstrap.",
    "security.",
    "ssl.",
    "sasl.",
    "state.dir",
    "application.",
    "config.providers",
    "command",
    "proxy",
    "oauth",
    "aws.",
    "classes",
];

/// A request body. Every route accepts both names for the statements and the properties.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Arguments {
    #[serde(alias = "ksql")]
    pub(crate) sql: Option<String>,
    #[serde(alias = "streamsProperties")]
    pub(crate) properties: Option<BTreeMap<String, Value>>,
    pub(crate) session_variables: Option<BTreeMap<String, Value>>,
    pub(crate) request_properties: Option<BTreeMap<String, Value>>,
    pub(crate) command_sequence_number: Option<i64>,
    /// The target stream of `/inserts-stream`.
    pub(crate) target: Option<String>,
}

pub(crate) fn read_body<T: DeserializeOwned>(body: &[u8]) -> Result<T> {
    serde_json::from_slice(body).map_err(|error| {
        // Omit the parser's message, which may quote a secret.
        let what = if error.is_data() {
            "a field is missing or has the wrong type"
        } else {
            "it is malformed"
        };
        ApiError::new(
            BAD_REQUEST,
            format!(
                "Invalid JSON in request: {what} at line {}, column {}",
                error.line(),
                error.column()
            ),
        )
    })
}

fn stringify_values(
    values: &Option<BTreeMap<String, Value>>,
) -> impl Iterator<Item = (&String, String)> {
    let text = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    values
        .iter()
        .flatten()
        .filter(|(_, value)| !value.is_null())
        .map(move |(name, value)| (name, text(value)))
}

fn short_name(name: &str) -> &str {
    session_property(name).unwrap_or_else(|| name.strip_prefix(STREAMS_PREFIX).unwrap_or(name))
}

/// Rejects properties that requests may not override.
pub(crate) fn check_name(name: &str, config: &Config) -> Result<()> {
    match denial_reason(name, config) {
        Some(denial) => Err(ApiError::new(BAD_REQUEST, denial)),
        None if name == SUBSTITUTION_KEY || session_property(name).is_some() => Ok(()),
        // The property is not settable, so this fails with the reason.
        None => check_property(name, "").map_err(|error| ApiError::new(BAD_REQUEST, error.message)),
    }
}

/// Returns the error message if a session may not override the property `name`.
fn denial_reason(name: &str, config: &Config) -> Option<String> {
    let short = short_name(name);
    let is_listed = config
        .denied_overrides
        .iter()
        .any(|denied| short_name(denied) == short);
    let is_of_server =
        !short.starts_with("ksql.") && SERVER_ONLY.iter().any(|part| short.contains(part));
    (is_listed || is_of_server).then(|| {
        format!(
            "One or more properties overrides set locally are prohibited by the KSQL server: \
             [{name}]"
        )
    })
}

#[derive(Clone, Default)]
pub(crate) struct Session {
    pub(crate) caller: Caller,
    pub(crate) properties: Properties,
    pub(crate) variables: Variables,
    /// Whether the request has [`LOCAL_PROPERTY`].
    pub(crate) is_local: bool,
    /// Whether variables are substituted. `None` uses the server's setting.
    substitutes: Option<bool>,
    /// The total size of DEFINE values, which can grow exponentially by substitution.
    defined_bytes: usize,
}

impl Session {
    pub(crate) fn from_request(
        arguments: &Arguments,
        config: &Config,
        caller: Caller,
    ) -> Result<Session> {
        let mut request_properties = stringify_values(&arguments.request_properties);
        let mut session = Session {
            caller,
            is_local: request_properties
                .any(|(name, value)| name == LOCAL_PROPERTY && value == "true"),
            ..Session::default()
        };
        for (name, value) in stringify_values(&arguments.properties) {
            session
                .set(name, &value, config)
                .map_err(|refusal| ApiError::new(BAD_REQUEST, refusal.message))?;
        }
        stringify_values(&arguments.session_variables)
            .for_each(|(name, value)| session.variables.define(name, value));
        Ok(session)
    }

    fn set(&mut self, name: &str, value: &str, config: &Config) -> Result<()> {
        if let Some(denial) = denial_reason(name, config) {
            return Err(ApiError::new(BAD_STATEMENT, denial));
        }
        if name == SUBSTITUTION_KEY {
            let invalid = |_| {
                SqlError::new(format!(
                    "Invalid value {value} for configuration {name}: Expected value to be either \
                     true or false"
                ))
            };
            self.substitutes = Some(value.trim().to_ascii_lowercase().parse().map_err(invalid)?);
            return Ok(());
        }
        check_property(name, value)?;
        self.unset(name);
        self.properties.insert(name.to_owned(), value.to_owned());
        Ok(())
    }

    fn unset(&mut self, name: &str) {
        self.substitutes = self.substitutes.filter(|_| name != SUBSTITUTION_KEY);
        self.properties
            .retain(|known, _| short_name(known) != short_name(name));
    }

    /// Substitutes variables and parses the statement. Returns the new text and the AST.
    pub(crate) fn prepare(
        &self,
        text: &str,
        types: &dyn TypeRegistry,
        config: &Config,
    ) -> Result<(String, Statement)> {
        let substitutes = self.substitutes.unwrap_or(config.substitutes_variables);
        let filled = if substitutes {
            substitute(text, &self.variables)
        } else {
            Ok(text.to_owned())
        };
        let filled = filled.map_err(|error| ApiError::from(error).about(text))?;
        let parsed = split(&filled)
            .first()
            .map(|piece| piece.parse(types, Grammar::Server));
        let statement = parsed.unwrap_or_else(|| Err(SqlError::new("There is no statement.")));
        statement
            .map_err(|error| ApiError::from(error).about(&filled))
            .map(|statement| (filled, statement))
    }

    /// Executes SET, UNSET, DEFINE or UNDEFINE. Returns false for every other statement.
    pub(crate) fn apply_local(&mut self, statement: &Statement, config: &Config) -> Result<bool> {
        match statement {
            Statement::Set { name, value } => self.set(name, value, config)?,
            Statement::Unset { name } => self.unset(name),
            Statement::Define { name, value } => {
                self.defined_bytes += value.len();
                if self.defined_bytes > MAX_VARIABLES_BYTES {
                    return Err(ApiError::new(
                        BAD_STATEMENT,
                        format!(
                            "The variables of a request must not exceed {MAX_VARIABLES_BYTES} \
                             bytes."
                        ),
                    ));
                }
                self.variables.define(name, value);
            }
            Statement::Undefine { name } => _ = self.variables.undefine(name),
            _ => return Ok(false),
        }

        Ok(true)
    }
}

pub(crate) fn split_statements(script: &str) -> Result<Vec<StatementText<'_>>> {
    let pieces: Vec<_> = split(script)
        .into_iter()
        .filter(|piece| !piece.text.is_empty())
        .collect();
    if pieces.len() > MAX_STATEMENTS {
        return Err(ApiError::new(
            BAD_REQUEST,
            format!(
                "A request may have at most {MAX_STATEMENTS} statements, but this one has {}.",
                pieces.len()
            ),
        ));
    }

    // Statements with variables, as in `LIMIT ${n}`, may parse only after substitution.
    for piece in pieces.iter().filter(|piece| !piece.text.contains("${")) {
        piece.check_syntax(Grammar::Server).map_err(|error| {
            let place = error.place.map(|place| relative_span(piece.place, place));
            ApiError::from(SqlError { place, ..error }).about(piece.text)
        })?;
    }

    Ok(pieces)
}

/// Converts a span within a script to one within `statement`.
fn relative_span(
    statement: Span,
    Span {
        start,
        end,
        line,
        column,
    }: Span,
) -> Span {
    let column = if line == statement.line {
        column + 1 - statement.column
    } else {
        column
    };
    Span {
        start: start - statement.start,
        end: end - statement.start,
        line: line + 1 - statement.line,
        column,
    }
}
