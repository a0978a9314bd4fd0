//! Parses statements.

use std::collections::HashSet;

use super::cursor::{Grammar, Parser};
use super::expression::value_expression;
use super::query::{parse_interval, parse_limit, query};
use super::sql_type::{integer, literal, sql_type};
use crate::ast::{
    ConnectorKind, Constraint, CreateAsSelect, CreateSource, Identifier, InsertInto, InsertValues,
    Interval, Listing, NodeSpan, Print, Properties, Property, SourceKind, Statement, TableElement,
};
use crate::error::SqlResult;
use crate::lexer::TokenKind;
use crate::name::quoted;
use crate::types::{Field, SqlType};
use crate::value::Value;

/// The words that begin a statement.
const COMMANDS: [&str; 18] = [
    "SELECT",
    "CREATE",
    "INSERT",
    "DESCRIBE",
    "PRINT",
    "EXPLAIN",
    "SHOW",
    "LIST",
    "TERMINATE",
    "PAUSE",
    "RESUME",
    "DROP",
    "SET",
    "DEFINE",
    "UNDEFINE",
    "UNSET",
    "ASSERT",
    "ALTER",
];

/// Parses a statement and its optional semicolon.
pub(super) fn whole_statement(parser: &mut Parser<'_>, grammar: Grammar) -> SqlResult<Statement> {
    let statement = statement(parser, grammar)?;
    if !parser.is_at_end() {
        parser.expect(";")?;
    }
    if let Some(Identifier { name, place }) = parser.qualifiers.first().cloned() {
        parser.refuse(
            place,
            format!("'{name}' is not a valid stream/table name or alias."),
        );
    }
    Ok(statement)
}

fn statement(parser: &mut Parser<'_>, grammar: Grammar) -> SqlResult<Statement> {
    if grammar == Grammar::Script && parser.eat_all(&["RUN", "SCRIPT"]) {
        return Ok(Statement::RunScript(parser.string()?));
    }

    let Some(command) = COMMANDS
        .into_iter()
        .find(|command| parser.peek().is(command))
    else {
        let word = parser.peek().text.to_ascii_uppercase();
        let nearest = COMMANDS
            .into_iter()
            .min_by_key(|command| edit_distance(command, &word))
            .unwrap_or_default();
        return Err(parser.syntax_error(format!(
            "Unknown statement {}\nDid you mean '{nearest}'?",
            parser.shown_token()
        )));
    };

    if command == "SELECT" {
        return query(parser, false).map(Statement::Query);
    }

    parser.advance();
    Ok(match command {
        "CREATE" => parse_create(parser)?,
        "INSERT" => parse_insert(parser)?,
        "DESCRIBE" => parse_describe(parser)?,
        "PRINT" => Statement::Print(parse_print(parser)?),
        "EXPLAIN" => parse_explain(parser)?,
        "SHOW" | "LIST" => Statement::List(parse_listing(parser)?),
        "TERMINATE" => Statement::Terminate(query_id(parser)?),
        "PAUSE" => Statement::Pause(query_id(parser)?),
        "RESUME" => Statement::Resume(query_id(parser)?),
        "DROP" => parse_drop(parser)?,
        "SET" => Statement::Set {
            name: parser.string()?,
            value: parse_assigned_value(parser)?,
        },
        "UNSET" => Statement::Unset {
            name: parser.string()?,
        },
        "DEFINE" => Statement::Define {
            name: variable_name(parser)?,
            value: parse_assigned_value(parser)?,
        },
        "UNDEFINE" => Statement::Undefine {
            name: variable_name(parser)?,
        },
        "ASSERT" => parse_assert(parser, grammar)?,
        _ => parse_alter(parser)?,
    })
}

pub(crate) fn edit_distance(known: &str, typed: &str) -> usize {
    let mut row: Vec<usize> = (0..=known.len()).collect();
    for letter in typed.bytes().take(32) {
        let mut diagonal = row[0];
        row[0] += 1;
        for (index, other) in known.bytes().enumerate() {
            let best = (diagonal + usize::from(letter != other))
                .min(row[index] + 1)
                .min(row[index + 1] + 1);
            diagonal = std::mem::replace(&mut row[index + 1], best);
        }
    }
    row[known.len()]
}

fn parse_assigned_value(parser: &mut Parser<'_>) -> SqlResult<String> {
    parser.expect("=")?;
    parser.string()
}

fn variable_name(parser: &mut Parser<'_>) -> SqlResult<String> {
    let token = parser.peek();
    if token.kind != TokenKind::Word || token.text.starts_with(|first: char| first.is_ascii_digit())
    {
        return Err(parser.expected("the name of a variable"));
    }
    Ok(parser.advance().unquoted())
}

fn query_id(parser: &mut Parser<'_>) -> SqlResult<Option<Identifier>> {
    (!parser.eat("ALL"))
        .then(|| parser.identifier())
        .transpose()
}

fn source_kind(parser: &mut Parser<'_>) -> Option<SourceKind> {
    [SourceKind::Stream, SourceKind::Table]
        .into_iter()
        .find(|kind| parser.eat(kind.keyword()))
}

fn source_kinds(parser: &mut Parser<'_>) -> Option<SourceKind> {
    [
        ("STREAMS", SourceKind::Stream),
        ("TABLES", SourceKind::Table),
    ]
    .into_iter()
    .find(|(word, _)| parser.eat(word))
    .map(|(_, kind)| kind)
}

fn connector_kind(parser: &mut Parser<'_>, noun: &str) -> Option<ConnectorKind> {
    let kinds = [
        ("SOURCE", ConnectorKind::Source),
        ("SINK", ConnectorKind::Sink),
    ];
    kinds
        .into_iter()
        .find(|(word, _)| parser.eat_all(&[word, noun]))
        .map(|(_, kind)| kind)
}

fn if_not_exists(parser: &mut Parser<'_>) -> bool {
    parser.eat_all(&["IF", "NOT", "EXISTS"])
}

/// The name of a topic or subject, which keeps its case.
fn resource_name(parser: &mut Parser<'_>) -> SqlResult<String> {
    let token = *parser.peek();
    if token.kind == TokenKind::String {
        parser.string()
    } else {
        parser.identifier().map(|_| token.unquoted())
    }
}

fn parse_listing(parser: &mut Parser<'_>) -> SqlResult<Listing> {
    if let Some(kind) = source_kinds(parser) {
        return Ok(Listing::Sources {
            kind,
            extended: parser.eat("EXTENDED"),
        });
    }

    if let Some(kind) = connector_kind(parser, "CONNECTORS") {
        return Ok(Listing::Connectors(Some(kind)));
    }

    Ok(match () {
        () if parser.eat("TOPICS") => Listing::Topics {
            all: false,
            extended: parser.eat("EXTENDED"),
        },
        () if parser.eat_all(&["ALL", "TOPICS"]) => Listing::Topics {
            all: true,
            extended: parser.eat("EXTENDED"),
        },
        () if parser.eat("QUERIES") => Listing::Queries {
            extended: parser.eat("EXTENDED"),
        },
        () if parser.eat("PROPERTIES") => Listing::Properties,
        () if parser.eat("FUNCTIONS") => Listing::Functions,
        () if parser.eat("CONNECTORS") => Listing::Connectors(None),
        () if parser.eat_all(&["CONNECTOR", "PLUGINS"]) => Listing::ConnectorPlugins,
        () if parser.eat("TYPES") => Listing::Types,
        () if parser.eat("VARIABLES") => Listing::Variables,
        () => {
            return Err(parser.expected(
                "STREAMS, TABLES, TOPICS, QUERIES, FUNCTIONS, CONNECTORS, CONNECTOR PLUGINS, \
                 TYPES, PROPERTIES or VARIABLES",
            ));
        }
    })
}

fn parse_describe(parser: &mut Parser<'_>) -> SqlResult<Statement> {
    if let Some(kind) = source_kinds(parser) {
        return Ok(Statement::DescribeAll {
            kind,
            extended: parser.eat("EXTENDED"),
        });
    }
    if parser.is_identifier(1) && parser.eat("FUNCTION") {
        return parser.identifier().map(Statement::DescribeFunction);
    }
    if parser.eat("CONNECTOR") {
        return parser.identifier().map(Statement::DescribeConnector);
    }
    // Older releases of ksqlDB had EXTENDED before the name, and many tutorials still do.
    let extended_first = parser.eat("EXTENDED");
    Ok(Statement::Describe {
        name: parser.source_name()?,
        extended: extended_first || parser.eat("EXTENDED"),
    })
}

fn parse_explain(parser: &mut Parser<'_>) -> SqlResult<Statement> {
    if parser.is_identifier(0) && matches!(parser.ahead(1).text, ";" | "<EOF>") {
        return parser.identifier().map(Statement::ExplainQuery);
    }
    if parser.peek().is("EXPLAIN") {
        return Err(parser.expected("a query or the id of one"));
    }
    let start = parser.peek().place;
    let statement = Box::new(statement(parser, Grammar::Server)?);
    Ok(Statement::Explain {
        statement,
        text: parser.text_of(parser.since(start)).to_owned(),
    })
}

fn parse_print(parser: &mut Parser<'_>) -> SqlResult<Print> {
    let topic = resource_name(parser)?;
    if parser.peek().is("-") || parser.peek().is(".") {
        return Err(
            parser.expected("single quotes around a topic's name that has a hyphen or a dot")
        );
    }

    let from_beginning = parser.eat("FROM");
    if from_beginning {
        parser.expect("BEGINNING")?;
    }

    let start = parser.peek().place;
    let interval = if parser.eat("INTERVAL") || parser.eat("SAMPLE") {
        integer(parser, "INTERVAL")?
    } else {
        1
    };

    let interval = u32::try_from(interval)
        .ok()
        .filter(|interval| *interval > 0)
        .unwrap_or_else(|| {
            parser.refuse(
                parser.since(start),
                format!("INTERVAL must be between 1 and {}.", u32::MAX),
            );
            1
        });

    Ok(Print {
        topic,
        from_beginning,
        interval,
        limit: parse_limit(parser, "PRINT statements")?,
    })
}

fn parse_drop(parser: &mut Parser<'_>) -> SqlResult<Statement> {
    let if_exists = |parser: &mut Parser<'_>| parser.eat_all(&["IF", "EXISTS"]);
    Ok(match source_kind(parser) {
        Some(kind) => Statement::DropSource {
            kind,
            if_exists: if_exists(parser),
            name: parser.source_name()?,
            delete_topic: parser.eat_all(&["DELETE", "TOPIC"]),
        },
        None if parser.eat("CONNECTOR") => Statement::DropConnector {
            if_exists: if_exists(parser),
            name: parser.identifier()?,
        },
        None if parser.eat("TYPE") => Statement::DropType {
            if_exists: if_exists(parser),
            name: parser.identifier()?,
        },
        None => return Err(parser.expected("STREAM, TABLE, CONNECTOR or TYPE")),
    })
}

fn parse_alter(parser: &mut Parser<'_>) -> SqlResult<Statement> {
    if parser.eat("SYSTEM") {
        return Ok(Statement::AlterSystem {
            name: parser.string()?,
            value: parse_assigned_value(parser)?,
        });
    }
    let kind = source_kind(parser).ok_or_else(|| parser.expected("STREAM, TABLE or SYSTEM"))?;
    let name = parser.source_name()?;
    let add = parser.list(|parser| {
        parser.expect("ADD")?;
        // COLUMN is an optional keyword, but may also be the column's name.
        if !matches!(parser.ahead(2).text, "," | ";" | "<EOF>" | "<" | "(") {
            parser.eat("COLUMN");
        }
        Ok((parser.identifier()?, sql_type(parser)?))
    })?;
    Ok(Statement::AlterSource { kind, name, add })
}

fn parse_insert(parser: &mut Parser<'_>) -> SqlResult<Statement> {
    parser.expect("INTO")?;
    let target = parser.source_name()?;
    if parser.peek().is("WITH") || parser.peek().is("SELECT") {
        return Ok(Statement::InsertInto(InsertInto {
            target,
            properties: parse_with_clause(parser, true)?,
            query: query(parser, true)?,
        }));
    }
    parse_values(parser, target, "VALUES").map(Statement::InsertValues)
}

fn parse_values(
    parser: &mut Parser<'_>,
    target: Identifier,
    keyword: &str,
) -> SqlResult<InsertValues> {
    let columns = if parser.peek().is("(") {
        parser.parenthesized(Parser::identifier)?
    } else {
        Vec::new()
    };
    let start = parser.peek().place;
    parser.expect(keyword)?;
    parser.expect("(")?;

    let values = parser.list_until(")", value_expression)?;
    if values.is_empty() {
        parser.refuse(
            parser.since(start),
            "Expected some values for INSERT INTO statement.",
        );
    } else if !columns.is_empty() && columns.len() != values.len() {
        parser.refuse(
            parser.since(start),
            format!(
                "Expected number columns and values to match: {}, {}",
                columns.len(),
                values.len()
            ),
        );
    }

    Ok(InsertValues {
        target,
        columns,
        values,
    })
}

fn parse_create(parser: &mut Parser<'_>) -> SqlResult<Statement> {
    if let Some(kind) = connector_kind(parser, "CONNECTOR") {
        let if_not_exists = if_not_exists(parser);
        let name = parser.identifier()?;
        // The clause is required here, but `parse_with_clause` consumes the keyword itself.
        if !parser.peek().is("WITH") {
            parser.expect("WITH")?;
        }
        return Ok(Statement::CreateConnector {
            kind,
            name,
            config: parse_with_clause(parser, false)?,
            if_not_exists,
        });
    }

    if parser.eat("TYPE") {
        let if_not_exists = if_not_exists(parser);
        let name = parser.identifier()?;
        parser.expect("AS")?;
        return Ok(Statement::CreateType {
            name,
            sql_type: sql_type(parser)?,
            if_not_exists,
        });
    }

    let or_replace = parser.eat_all(&["OR", "REPLACE"]);
    let is_source = parser.eat("SOURCE");
    let kind = source_kind(parser).ok_or_else(|| {
        parser.expected("STREAM, TABLE, TYPE, SOURCE CONNECTOR or SINK CONNECTOR")
    })?;
    let if_not_exists = if_not_exists(parser);
    let source = CreateSource {
        or_replace,
        if_not_exists,
        is_source,
        ..parse_source(parser, kind)?
    };
    if !parser.peek().is("AS") {
        return Ok(Statement::CreateSource(source));
    }

    if is_source || !source.elements.is_empty() {
        return Err(parser.expected(
            "';', because CREATE ... AS SELECT takes neither SOURCE nor a list of columns",
        ));
    }

    parser.advance();
    let query = query(parser, true)?;
    if query.limit.is_some() {
        parser.refuse(
            query.at.0,
            format!(
                "CREATE {} AS SELECT statements don't support LIMIT clause.",
                kind.keyword()
            ),
        );
    }

    Ok(Statement::CreateAsSelect(CreateAsSelect {
        kind,
        name: source.name,
        properties: source.properties,
        query,
        or_replace,
        if_not_exists,
    }))
}

fn parse_source(parser: &mut Parser<'_>, kind: SourceKind) -> SqlResult<CreateSource> {
    let name = parser.source_name()?;
    let elements = if parser.peek().is("(") {
        parser.parenthesized(table_element)?
    } else {
        Vec::new()
    };
    check_elements(parser, kind, &elements);
    Ok(CreateSource {
        kind,
        name,
        elements,
        properties: parse_with_clause(parser, true)?,
        or_replace: false,
        if_not_exists: false,
        is_source: false,
    })
}

pub(super) fn table_element(parser: &mut Parser<'_>) -> SqlResult<TableElement> {
    let name = parser.identifier()?;
    let start = parser.peek().place;
    let sql_type = sql_type(parser)?;

    let constraint = match () {
        () if parser.eat("KEY") => Some(Constraint::Key),
        () if parser.eat_all(&["PRIMARY", "KEY"]) => Some(Constraint::PrimaryKey),
        () if parser.eat("HEADERS") => Some(Constraint::Headers),
        () if parser.eat_all(&["HEADER", "("]) => {
            let key = parser.string()?;
            parser.expect(")")?;
            Some(if key.trim().is_empty() {
                Constraint::Headers
            } else {
                Constraint::Header(key.trim().into())
            })
        }
        () => None,
    };

    let all_headers = || {
        SqlType::array(SqlType::Struct(
            [
                Field::new("KEY", SqlType::String),
                Field::new("VALUE", SqlType::Bytes),
            ]
            .into(),
        ))
    };

    let demanded = match &constraint {
        Some(Constraint::Header(key)) => Some((format!("HEADER('{key}')"), SqlType::Bytes)),
        Some(Constraint::Headers) => Some(("HEADERS".to_owned(), all_headers())),
        _ => None,
    };

    if let Some((what, expected)) = demanded.filter(|(_, expected)| *expected != sql_type) {
        parser.refuse(
            parser.since(start),
            format!("Invalid type for {what} column: expected {expected}, got {sql_type}"),
        );
    }

    Ok(TableElement {
        name,
        sql_type,
        constraint,
    })
}

fn check_elements(parser: &mut Parser<'_>, kind: SourceKind, elements: &[TableElement]) {
    let mut seen = HashSet::new();
    let mut reported = HashSet::new();
    let repeated: Vec<_> = elements
        .iter()
        .map(|element| &element.name)
        .filter(|name| !seen.insert(&name.name) && reported.insert(&name.name))
        .collect();

    if let Some(first) = repeated.first() {
        let names: Vec<_> = repeated.iter().map(|name| quoted(&name.name)).collect();
        parser.refuse(
            first.place,
            format!("Duplicate column names: {}", names.join(", ")),
        );
    }

    let (wrong_key, advice) = match kind {
        SourceKind::Stream => (
            Constraint::PrimaryKey,
            "is a 'PRIMARY KEY' column: please use 'KEY' for streams.",
        ),
        SourceKind::Table => (
            Constraint::Key,
            "is a 'KEY' column: please use 'PRIMARY KEY' for tables.",
        ),
    };

    let mut has_all_headers = false;
    let mut header_keys = HashSet::new();
    for TableElement {
        name: Identifier { name, place },
        constraint,
        ..
    } in elements
    {
        match constraint {
            Some(constraint) if *constraint == wrong_key => {
                let tables = "Tables have PRIMARY KEYs, which are unique and NON NULL.";
                let streams =
                    "Streams have KEYs, which have no uniqueness or NON NULL constraints.";
                parser.refuse(
                    *place,
                    format!(
                        "{place}: Column {} {advice}\n{tables}\n{streams}",
                        quoted(name)
                    ),
                );
            }
            Some(Constraint::Headers | Constraint::Header(_)) if has_all_headers => {
                parser.refuse(*place, "Schema already contains a HEADERS column.")
            }
            Some(Constraint::Headers) => has_all_headers = true,
            Some(Constraint::Header(key)) if !header_keys.insert(key) => {
                parser.refuse(
                    *place,
                    format!("Schema already contains a HEADER('{key}') column."),
                );
            }
            _ => {}
        }
    }
}

fn parse_with_clause(parser: &mut Parser<'_>, ignores_case: bool) -> SqlResult<Properties> {
    if !parser.eat("WITH") {
        return Ok(Properties::default());
    }

    let mut seen = HashSet::new();
    let property = |parser: &mut Parser<'_>| {
        let start = parser.peek().place;
        let mut name = if parser.peek().kind == TokenKind::String {
            parser.string()?
        } else {
            parser.identifier()?.name.to_string()
        };
        if ignores_case {
            name.make_ascii_uppercase();
        }

        if !seen.insert(name.clone()) {
            parser.refuse(start, format!("Multiple entries with same key: {name}"));
        }

        parser.expect("=")?;
        Ok(Property {
            name,
            value: literal(parser)?,
            at: NodeSpan(parser.since(start)),
        })
    };

    parser.parenthesized(property).map(Properties)
}

fn parse_assert(parser: &mut Parser<'_>, grammar: Grammar) -> SqlResult<Statement> {
    if grammar == Grammar::Script {
        if parser.eat("VALUES") {
            let target = parser.source_name()?;
            return parse_values(parser, target, "VALUES").map(Statement::AssertValues);
        }
        if parser.eat_all(&["NULL", "VALUES"]) {
            let target = parser.source_name()?;
            return parse_values(parser, target, "KEY").map(Statement::AssertTombstone);
        }
        if let Some(kind) = source_kind(parser) {
            return parse_source(parser, kind).map(Statement::AssertSource);
        }
    }

    let exists = !parser.eat_all(&["NOT", "EXISTS"]);
    if parser.eat("TOPIC") {
        return Ok(Statement::AssertTopic {
            topic: resource_name(parser)?,
            exists,
            properties: parse_with_clause(parser, true)?,
            timeout: parse_timeout(parser)?,
        });
    }

    let start = parser.peek().place;
    if !parser.eat("SCHEMA") {
        return Err(parser.expected("TOPIC or SCHEMA"));
    }

    let subject = parser
        .eat("SUBJECT")
        .then(|| resource_name(parser))
        .transpose()?;

    let id = match parser.eat("ID").then(|| literal(parser)).transpose()? {
        Some(Value::Integer(id)) => Some(id),
        Some(_) => {
            parser.refuse(parser.since(start), "ID must be an integer");
            None
        }
        None => None,
    };

    if subject.is_none() && id.is_none() {
        parser.refuse(
            start,
            "ASSERT SCHEMA statements must include a subject name or an id",
        );
    }

    Ok(Statement::AssertSchema {
        subject,
        id,
        exists,
        timeout: parse_timeout(parser)?,
    })
}

fn parse_timeout(parser: &mut Parser<'_>) -> SqlResult<Option<Interval>> {
    parser
        .eat("TIMEOUT")
        .then(|| parse_interval(parser))
        .transpose()
}
