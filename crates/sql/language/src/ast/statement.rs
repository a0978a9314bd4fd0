//! The statement AST, including test-only statements.

use super::expression::{Expr, Identifier};
use super::query::{Interval, NodeSpan, Query};
use crate::name::Name;
use crate::schema::{Column, Namespace};
use crate::types::SqlType;
use crate::value::Value;

/// A statement. Its `Display` is ksqlDB's formatting, without a semicolon and with a connector's
/// secrets masked.
#[derive(Clone, Debug, PartialEq)]
pub enum Statement {
    Query(Box<Query>),
    CreateSource(CreateSource),
    CreateAsSelect(CreateAsSelect),
    InsertInto(InsertInto),
    InsertValues(InsertValues),
    DropSource {
        kind: SourceKind,
        name: Identifier,
        if_exists: bool,
        delete_topic: bool,
    },
    /// `ALTER STREAM name ADD COLUMN …`.
    AlterSource {
        kind: SourceKind,
        name: Identifier,
        add: Vec<(Identifier, SqlType)>,
    },
    CreateType {
        name: Identifier,
        sql_type: SqlType,
        if_not_exists: bool,
    },
    DropType {
        name: Identifier,
        if_exists: bool,
    },
    /// The keys of `config` keep their case.
    CreateConnector {
        kind: ConnectorKind,
        name: Identifier,
        config: Properties,
        if_not_exists: bool,
    },
    DropConnector {
        name: Identifier,
        if_exists: bool,
    },
    /// `TERMINATE id`, or `TERMINATE ALL` if `None`.
    Terminate(Option<Identifier>),
    /// `PAUSE id`, or `PAUSE ALL` if `None`.
    Pause(Option<Identifier>),
    /// `RESUME id`, or `RESUME ALL` if `None`.
    Resume(Option<Identifier>),
    List(Listing),
    Describe {
        name: Identifier,
        extended: bool,
    },
    /// `DESCRIBE STREAMS` or `DESCRIBE TABLES`.
    DescribeAll {
        kind: SourceKind,
        extended: bool,
    },
    DescribeFunction(Identifier),
    DescribeConnector(Identifier),
    /// `EXPLAIN` with a query's id.
    ExplainQuery(Identifier),
    /// `EXPLAIN` with a statement, and that statement's text.
    Explain {
        statement: Box<Statement>,
        text: String,
    },
    Print(Print),
    Set {
        name: String,
        value: String,
    },
    Unset {
        name: String,
    },
    AlterSystem {
        name: String,
        value: String,
    },
    Define {
        name: String,
        value: String,
    },
    Undefine {
        name: String,
    },
    AssertTopic {
        topic: String,
        exists: bool,
        properties: Properties,
        timeout: Option<Interval>,
    },
    AssertSchema {
        subject: Option<String>,
        id: Option<i32>,
        exists: bool,
        timeout: Option<Interval>,
    },
    /// `RUN SCRIPT 'path'`. Valid only in the shell and in test files.
    RunScript(String),
    /// `ASSERT VALUES` (test files only).
    AssertValues(InsertValues),
    /// `ASSERT NULL VALUES … KEY` (test files only).
    AssertTombstone(InsertValues),
    /// `ASSERT STREAM` or `ASSERT TABLE` (test files only).
    AssertSource(CreateSource),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SourceKind {
    Stream,
    Table,
}

impl SourceKind {
    /// `STREAM` or `TABLE`.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Stream => "STREAM",
            Self::Table => "TABLE",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectorKind {
    Source,
    Sink,
}

/// The kind of object that `SHOW` or `LIST` lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Listing {
    Properties,
    Topics { all: bool, extended: bool },
    Sources { kind: SourceKind, extended: bool },
    Queries { extended: bool },
    Functions,
    Connectors(Option<ConnectorKind>),
    ConnectorPlugins,
    Types,
    Variables,
}

/// `CREATE STREAM` or `CREATE TABLE` on a topic.
#[derive(Clone, Debug, PartialEq)]
pub struct CreateSource {
    pub kind: SourceKind,
    pub name: Identifier,
    /// Checked by the parser: unique names and headers, and KEY or PRIMARY KEY to suit `kind`.
    pub elements: Vec<TableElement>,
    pub properties: Properties,
    pub or_replace: bool,
    pub if_not_exists: bool,
    /// `CREATE SOURCE …`, which is read-only.
    pub is_source: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct TableElement {
    pub name: Identifier,
    pub sql_type: SqlType,
    pub constraint: Option<Constraint>,
}

impl TableElement {
    pub fn to_column(&self) -> Column {
        let namespace = match &self.constraint {
            None => Namespace::Value,
            Some(Constraint::Key | Constraint::PrimaryKey) => Namespace::Key,
            Some(Constraint::Headers) => Namespace::Headers(None),
            Some(Constraint::Header(key)) => Namespace::Headers(Some(key.clone())),
        };
        Column {
            name: self.name.name.clone(),
            sql_type: self.sql_type.clone(),
            namespace,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Constraint {
    Key,
    PrimaryKey,
    Headers,
    Header(Name),
}

#[derive(Clone, Debug, PartialEq)]
pub struct CreateAsSelect {
    pub kind: SourceKind,
    pub name: Identifier,
    pub properties: Properties,
    pub query: Box<Query>,
    pub or_replace: bool,
    pub if_not_exists: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub struct InsertInto {
    pub target: Identifier,
    pub properties: Properties,
    pub query: Box<Query>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct InsertValues {
    pub target: Identifier,
    /// The explicit column list. Either empty or the same length as `values`.
    pub columns: Vec<Identifier>,
    pub values: Vec<Expr>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Print {
    pub topic: String,
    pub from_beginning: bool,
    /// Prints every n-th record; at least 1.
    pub interval: u32,
    pub limit: Option<u32>,
}

/// The entries of a WITH clause, in order. The parser only rejects duplicate names.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Properties(pub Vec<Property>);

#[derive(Clone, Debug, PartialEq)]
pub struct Property {
    /// In upper case, except in a connector's config.
    pub name: String,
    pub value: Value,
    pub at: NodeSpan,
}

impl Properties {
    pub fn get(&self, name: &str) -> Option<&Property> {
        self.0.iter().find(|property| property.name == name)
    }

    /// Adds or overwrites a property.
    pub fn set(&mut self, name: &str, value: impl Into<Value>) {
        let value = value.into();
        match self.0.iter_mut().find(|property| property.name == name) {
            Some(property) => property.value = value,
            None => self.0.push(Property {
                name: name.to_owned(),
                value,
                at: NodeSpan::default(),
            }),
        }
    }
}
