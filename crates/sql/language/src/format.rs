//! Formats the syntax tree as ksqlDB does. The output round-trips, except for masked secrets.

use std::fmt::{self, Display, Formatter};

use crate::ast::{
    ConnectorKind, Constraint, CreateAsSelect, CreateSource, Emit, Expr, ExprKind, Identifier,
    InsertValues, Interval, Join, JoinKind, Listing, LogicalOperator, Print, Properties, Query,
    Relation, SelectItem, Statement, TableElement, Window, WindowKind, Within,
};
use crate::mask::{CONNECTOR_CLASS, MASK};
use crate::name::{Quoting, quoted_if_needed};
use crate::value::Value;

pub fn format_expression(expression: &Expr, quoting: Quoting) -> String {
    Sql(expression, quoting).to_string()
}

/// A literal as plain text: a string without its quotes.
pub fn literal_text(value: &Value) -> String {
    match value {
        Value::String(text) => text.to_string(),
        Value::Double(number) => crate::double_text(*number),
        other => Literal(other, Quoting::Never).to_string(),
    }
}

/// Adapts a closure to `Display`.
struct DisplayFn<F>(F);

impl<F: Fn(&mut Formatter<'_>) -> fmt::Result> Display for DisplayFn<F> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.0(f)
    }
}

fn commas<T: Display>(items: impl Iterator<Item = T> + Clone) -> impl Display {
    DisplayFn(move |f: &mut Formatter<'_>| {
        items
            .clone()
            .enumerate()
            .try_for_each(|(index, item)| write!(f, "{}{item}", if index == 0 { "" } else { ", " }))
    })
}

fn optional(prefix: &'static str, item: Option<impl Display>) -> impl Display {
    DisplayFn(move |f: &mut Formatter<'_>| {
        item.as_ref()
            .map_or(Ok(()), |item| write!(f, "{prefix}{item}"))
    })
}

fn text_if(condition: bool, text: &str) -> &str {
    if condition { text } else { "" }
}

fn string(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

struct Literal<'a>(&'a Value, Quoting);

impl Display for Literal<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self(value, quoting) = *self;
        let all = |values: &'_ [Value]| {
            commas(values.iter().map(|value| Literal(value, quoting))).to_string()
        };
        match value {
            Value::Null => f.write_str("null"),
            Value::Boolean(value) => value.fmt(f),
            Value::Integer(number) | Value::Date(number) | Value::Time(number) => number.fmt(f),
            Value::BigInt(number) | Value::Timestamp(number) => number.fmt(f),
            Value::Double(number) => write!(f, "{number:E}"),
            Value::Decimal(number) => {
                // Add a decimal point, or the literal would be reparsed as an integer.
                write!(
                    f,
                    "{}{}",
                    number.to_plain_string(),
                    text_if(
                        number.fractional_digit_count() <= 0 && quoting != Quoting::Never,
                        "."
                    )
                )
            }
            Value::String(text) => f.write_str(&string(text)),
            Value::Bytes(bytes) => write!(f, "TO_BYTES('{bytes:x}', 'hex')"),
            Value::Array(items) => write!(f, "ARRAY[{}]", all(items)),
            Value::Struct(fields) => write!(f, "STRUCT({})", all(fields)),
            Value::Map(entries) => {
                write!(
                    f,
                    "MAP({})",
                    commas(entries.iter().map(|(key, value)| format!(
                        "{}:={}",
                        Literal(key, quoting),
                        Literal(value, quoting)
                    )))
                )
            }
        }
    }
}

#[derive(Clone, Copy)]
struct Sql<'a>(&'a Expr, Quoting);

fn sql(expression: &Expr) -> Sql<'_> {
    Sql(expression, Quoting::IfNeeded)
}

impl<'a> Sql<'a> {
    fn of(self, child: &'a Expr) -> Self {
        Self(child, self.1)
    }

    fn all(self, children: &'a [Expr]) -> impl Display {
        commas(children.iter().map(move |child| self.of(child)))
    }

    /// Formats the operand of `[` or `->`, which bind more tightly than a sign.
    fn base(self, base: &'a Expr) -> impl Display {
        let is_signed = matches!(base.kind, ExprKind::Sign { .. });
        DisplayFn(move |f: &mut Formatter<'_>| {
            write!(
                f,
                "{}{}{}",
                text_if(is_signed, "("),
                self.of(base),
                text_if(is_signed, ")")
            )
        })
    }

    fn sign(self, f: &mut Formatter<'_>, negative: bool, value: &'a Expr) -> fmt::Result {
        let value = self.of(value).to_string();
        match (negative, value.as_bytes().first()) {
            (false, _) => write!(f, "+{value}"),
            (true, Some(b'-')) => write!(f, "- {value}"),
            (true, Some(b'0'..=b'9')) if self.1 != Quoting::Never => write!(f, "-({value})"),
            (true, _) => write!(f, "-{value}"),
        }
    }
}

impl Display for Sql<'_> {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let name = |name: &str| self.1.apply(name);
        let mut binary = |left, operator: &str, right| {
            write!(f, "({} {operator} {})", self.of(left), self.of(right))
        };
        match &self.0.kind {
            ExprKind::Arithmetic {
                operator,
                left,
                right,
            } => binary(left, operator.symbol(), right),
            ExprKind::Comparison {
                operator,
                left,
                right,
            } => binary(left, operator.symbol(), right),
            ExprKind::Logical {
                operator,
                left,
                right,
            } => binary(
                left,
                if *operator == LogicalOperator::And {
                    "AND"
                } else {
                    "OR"
                },
                right,
            ),
            ExprKind::Literal(value) => Literal(value, self.1).fmt(f),
            ExprKind::Column {
                source: Some(source),
                name: column,
            } => write!(f, "{}.{}", name(source), name(column)),
            ExprKind::Column {
                source: None,
                name: only,
            }
            | ExprKind::LambdaVariable(only) => f.write_str(&name(only)),
            ExprKind::IntervalUnit(unit) => f.write_str(unit.name()),
            ExprKind::Dereference { base, field } => {
                write!(f, "{}->{}", self.base(base), name(field))
            }
            ExprKind::Subscript { base, index } => {
                write!(f, "{}[{}]", self.base(base), self.of(index))
            }
            ExprKind::Sign { negative, value } => self.sign(f, *negative, value),
            ExprKind::Not(value) => write!(f, "(NOT {})", self.of(value)),
            ExprKind::IsNull(value) => write!(f, "({} IS NULL)", self.of(value)),
            ExprKind::IsNotNull(value) => write!(f, "({} IS NOT NULL)", self.of(value)),
            ExprKind::Between { value, min, max } => write!(
                f,
                "({} BETWEEN {} AND {})",
                self.of(value),
                self.of(min),
                self.of(max)
            ),
            ExprKind::In { value, list } => {
                write!(f, "({} IN ({}))", self.of(value), self.all(list))
            }
            ExprKind::Like {
                value,
                pattern,
                escape,
            } => {
                let escape = optional(" ESCAPE ", escape.map(|escape| string(&escape.to_string())));
                write!(f, "({} LIKE {}{escape})", self.of(value), self.of(pattern))
            }
            ExprKind::Case {
                operand,
                whens,
                default,
            } => {
                write!(
                    f,
                    "(CASE{}",
                    optional(" ", operand.as_ref().map(|operand| self.of(operand)))
                )?;
                whens.iter().try_for_each(|(when, then)| {
                    write!(f, " WHEN {} THEN {}", self.of(when), self.of(then))
                })?;
                write!(
                    f,
                    "{} END)",
                    optional(" ELSE ", default.as_ref().map(|default| self.of(default)))
                )
            }
            ExprKind::Cast { value, to } => {
                write!(f, "CAST({} AS {})", self.of(value), to.to_sql(self.1))
            }
            ExprKind::Call { name, arguments } if arguments.is_empty() && &**name == "COUNT" => {
                f.write_str("COUNT(*)")
            }
            ExprKind::Call {
                name: function,
                arguments,
            } => write!(f, "{}({})", name(function), self.all(arguments)),
            ExprKind::Lambda { parameters, body } => write!(
                f,
                "({}) => {}",
                commas(parameters.iter().map(|one| name(one))),
                self.of(body)
            ),
            ExprKind::Array(items) => write!(f, "ARRAY[{}]", self.all(items)),
            ExprKind::Map(entries) => {
                write!(
                    f,
                    "MAP({})",
                    commas(entries.iter().map(|(key, value)| format!(
                        "{}:={}",
                        self.of(key),
                        self.of(value)
                    )))
                )
            }
            ExprKind::Struct(fields) => {
                write!(
                    f,
                    "STRUCT({})",
                    commas(fields.iter().map(|(field, value)| format!(
                        "{}:={}",
                        name(field),
                        self.of(value)
                    )))
                )
            }
        }
    }
}

impl Display for Expr {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        Sql(self, Quoting::Never).fmt(f)
    }
}

impl Display for Identifier {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(&quoted_if_needed(&self.name))
    }
}

impl Display for SelectItem {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self {
            Self::All {
                source: Some(source),
                ..
            } => write!(f, "{source}.*"),
            Self::All { source: None, .. } => f.write_str("*"),
            Self::StructAll { base } => write!(f, "{}->*", sql(base)),
            Self::Single { expression, alias } => {
                write!(f, "{}{}", sql(expression), optional(" ", alias.as_ref()))
            }
        }
    }
}

impl Display for Interval {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.amount, self.unit.name())
    }
}

/// Prints `TUMBLING ( SIZE 1 HOURS )`.
impl Display for Window {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.kind {
            WindowKind::Tumbling { size } => write!(f, "TUMBLING ( SIZE {size}"),
            WindowKind::Hopping { size, advance } => {
                write!(f, "HOPPING ( SIZE {size} , ADVANCE BY {advance}")
            }
            WindowKind::Session { gap } => write!(f, "SESSION ( {gap}"),
        }?;
        write!(
            f,
            "{}{} )",
            optional(" , RETENTION ", self.retention),
            optional(" , GRACE PERIOD ", self.grace)
        )
    }
}

impl Display for Within {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let Self {
            before,
            after,
            grace,
        } = *self;
        let size = if before == after {
            before.to_string()
        } else {
            format!("({before}, {after})")
        };
        write!(f, "WITHIN {size}{}", optional(" GRACE PERIOD ", grace))
    }
}

impl Display for Relation {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.source, self.alias)
    }
}

impl Display for Join {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let kind = match self.kind {
            JoinKind::Inner => "INNER",
            JoinKind::Left => "LEFT OUTER",
            JoinKind::Right => "RIGHT OUTER",
            JoinKind::Outer => "FULL OUTER",
        };
        write!(
            f,
            "{kind} JOIN {}{} ON ({})",
            self.relation,
            optional(" ", self.within),
            sql(&self.on)
        )
    }
}

impl Display for Query {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match &self.select[..] {
            [only] => write!(f, "SELECT {only}"),
            items => write!(
                f,
                "SELECT\n  {}",
                items
                    .iter()
                    .map(SelectItem::to_string)
                    .collect::<Vec<_>>()
                    .join(",\n  ")
            ),
        }?;

        write!(f, "\nFROM {}", self.from)?;
        self.joins
            .iter()
            .try_for_each(|join| write!(f, "\n{join}"))?;
        self.window
            .iter()
            .try_for_each(|window| write!(f, "\nWINDOW {window} "))?;
        optional("\nWHERE ", self.filter.as_ref().map(sql)).fmt(f)?;

        for (clause, expressions) in [
            ("\nGROUP BY ", &self.group_by),
            ("\nPARTITION BY ", &self.partition_by),
        ] {
            optional(
                clause,
                (!expressions.is_empty()).then(|| commas(expressions.iter().map(sql))),
            )
            .fmt(f)?;
        }

        let emit = self.emit.map(|emit| {
            if emit == Emit::Final {
                "FINAL"
            } else {
                "CHANGES"
            }
        });

        write!(
            f,
            "{}{}{}",
            optional("\nHAVING ", self.having.as_ref().map(sql)),
            optional("\nEMIT ", emit),
            optional("\nLIMIT ", self.limit)
        )
    }
}

/// Prints ` WITH (…)`, sorted by name, or nothing.
impl Display for Properties {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        if self.0.is_empty() {
            return Ok(());
        }

        let mut sorted: Vec<_> = self.0.iter().collect();
        sorted.sort_by_key(|property| &property.name);
        let name = |name: &str| {
            if quoted_if_needed(name) == name {
                name.to_owned()
            } else {
                string(name)
            }
        };

        write!(
            f,
            " WITH ({})",
            commas(sorted.iter().map(|property| format!(
                "{}={}",
                name(&property.name),
                Literal(&property.value, Quoting::IfNeeded)
            )))
        )
    }
}

impl Display for TableElement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.constraint {
            Some(Constraint::PrimaryKey) => write!(
                f,
                "{} {} PRIMARY KEY",
                self.name,
                self.sql_type.to_sql(Quoting::IfNeeded)
            ),
            _ => f.write_str(&self.to_column().to_sql(Quoting::IfNeeded)),
        }
    }
}

/// Writes the part of a statement that starts at the STREAM or TABLE keyword.
fn write_source(f: &mut Formatter<'_>, source: &CreateSource) -> fmt::Result {
    write!(
        f,
        "{} {}{}",
        source.kind.keyword(),
        text_if(source.if_not_exists, "IF NOT EXISTS "),
        source.name
    )?;
    if !source.elements.is_empty() {
        write!(f, " ({})", commas(source.elements.iter()))?;
    }
    source.properties.fmt(f)
}

fn write_values(
    f: &mut Formatter<'_>,
    command: &str,
    insert: &InsertValues,
    keyword: &str,
) -> fmt::Result {
    write!(f, "{command} {} ", insert.target)?;
    if !insert.columns.is_empty() {
        write!(f, "({}) ", commas(insert.columns.iter()))?;
    }
    write!(f, "{keyword} ({})", commas(insert.values.iter().map(sql)))
}

fn connector_kind(kind: ConnectorKind) -> &'static str {
    if kind == ConnectorKind::Source {
        "SOURCE"
    } else {
        "SINK"
    }
}

impl Display for Listing {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Properties => f.write_str("PROPERTIES"),
            Self::Topics { all, extended } => write!(
                f,
                "{}TOPICS{}",
                text_if(all, "ALL "),
                text_if(extended, " EXTENDED")
            ),
            Self::Sources { kind, extended } => {
                write!(f, "{}S{}", kind.keyword(), text_if(extended, " EXTENDED"))
            }
            Self::Queries { extended } => write!(f, "QUERIES{}", text_if(extended, " EXTENDED")),
            Self::Functions => f.write_str("FUNCTIONS"),
            Self::Connectors(None) => f.write_str("CONNECTORS"),
            Self::Connectors(Some(kind)) => write!(f, "{} CONNECTORS", connector_kind(kind)),
            Self::ConnectorPlugins => f.write_str("CONNECTOR PLUGINS"),
            Self::Types => f.write_str("TYPES"),
            Self::Variables => f.write_str("VARIABLES"),
        }
    }
}

impl Display for Statement {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let id = |id: &Option<Identifier>| {
            id.as_ref()
                .map_or_else(|| "ALL".to_owned(), Identifier::to_string)
        };
        let if_not_exists_text = |flag: &bool| text_if(*flag, "IF NOT EXISTS ");
        let if_exists_text = |flag: &bool| text_if(*flag, "IF EXISTS ");

        match self {
            Self::Query(query) => query.fmt(f),
            Self::CreateSource(create) => {
                write!(
                    f,
                    "CREATE {}{}",
                    text_if(create.or_replace, "OR REPLACE "),
                    text_if(create.is_source, "SOURCE ")
                )?;
                write_source(f, create)
            }
            Self::CreateAsSelect(CreateAsSelect {
                kind,
                name,
                properties,
                query,
                or_replace,
                if_not_exists,
            }) => {
                let replace = text_if(*or_replace, "OR REPLACE ");
                write!(
                    f,
                    "CREATE {replace}{} {}{name}{properties} AS {query}",
                    kind.keyword(),
                    if_not_exists_text(if_not_exists)
                )
            }
            Self::InsertInto(insert) => write!(
                f,
                "INSERT INTO {}{} {}",
                insert.target, insert.properties, insert.query
            ),
            Self::InsertValues(insert) => write_values(f, "INSERT INTO", insert, "VALUES"),
            Self::DropSource {
                kind,
                name,
                if_exists,
                delete_topic,
            } => {
                write!(
                    f,
                    "DROP {} {}{name}{}",
                    kind.keyword(),
                    if_exists_text(if_exists),
                    text_if(*delete_topic, " DELETE TOPIC")
                )
            }
            Self::AlterSource { kind, name, add } => {
                let add: Vec<_> = add
                    .iter()
                    .map(|(name, sql_type)| {
                        format!("ADD COLUMN {name} {}", sql_type.to_sql(Quoting::IfNeeded))
                    })
                    .collect();
                write!(f, "ALTER {} {name}\n{}", kind.keyword(), add.join(",\n"))
            }
            Self::CreateType {
                name,
                sql_type,
                if_not_exists,
            } => {
                write!(
                    f,
                    "CREATE TYPE {}{name} AS {}",
                    if_not_exists_text(if_not_exists),
                    sql_type.to_sql(Quoting::IfNeeded)
                )
            }
            Self::DropType { name, if_exists } => {
                write!(f, "DROP TYPE {}{name}", if_exists_text(if_exists))
            }
            Self::CreateConnector {
                kind,
                name,
                config,
                if_not_exists,
            } => {
                let entries = config.0.iter().map(|entry| {
                    let value = if entry.name == CONNECTOR_CLASS {
                        Literal(&entry.value, Quoting::IfNeeded).to_string()
                    } else {
                        MASK.to_owned()
                    };
                    format!("{}={value}", string(&entry.name))
                });

                write!(
                    f,
                    "CREATE {} CONNECTOR {}{name} WITH ({})",
                    connector_kind(*kind),
                    if_not_exists_text(if_not_exists),
                    commas(entries)
                )
            }
            Self::DropConnector { name, if_exists } => {
                write!(f, "DROP CONNECTOR {}{name}", if_exists_text(if_exists))
            }
            Self::Terminate(query) => write!(f, "TERMINATE {}", id(query)),
            Self::Pause(query) => write!(f, "PAUSE {}", id(query)),
            Self::Resume(query) => write!(f, "RESUME {}", id(query)),
            Self::List(listing) => write!(f, "SHOW {listing}"),
            Self::Describe { name, extended } => {
                // Unquoted, this would parse as `DESCRIBE TABLES`.
                let name = if &*name.name == "TABLES" {
                    "`TABLES`".to_owned()
                } else {
                    name.to_string()
                };
                write!(f, "DESCRIBE {name}{}", text_if(*extended, " EXTENDED"))
            }
            Self::DescribeAll { kind, extended } => write!(
                f,
                "DESCRIBE {}S{}",
                kind.keyword(),
                text_if(*extended, " EXTENDED")
            ),
            Self::DescribeFunction(name) => write!(f, "DESCRIBE FUNCTION {name}"),
            Self::DescribeConnector(name) => write!(f, "DESCRIBE CONNECTOR {name}"),
            Self::ExplainQuery(query) => write!(f, "EXPLAIN \n{query}"),
            Self::Explain { statement, .. } => write!(f, "EXPLAIN \n{statement}"),
            Self::Print(Print {
                topic,
                from_beginning,
                interval,
                limit,
            }) => {
                let interval = optional(" INTERVAL ", (*interval != 1).then_some(interval));
                write!(
                    f,
                    "PRINT {}{}{interval}{}",
                    string(topic),
                    text_if(*from_beginning, " FROM BEGINNING"),
                    optional(" LIMIT ", *limit)
                )
            }
            Self::Set { name, value } => write!(f, "SET {}={}", string(name), string(value)),
            Self::Unset { name } => write!(f, "UNSET {}", string(name)),
            Self::AlterSystem { name, value } => {
                write!(f, "ALTER SYSTEM {}={}", string(name), string(value))
            }
            Self::Define { name, value } => write!(f, "DEFINE {name}={}", string(value)),
            Self::Undefine { name } => write!(f, "UNDEFINE {name}"),
            Self::AssertTopic {
                topic,
                exists,
                properties,
                timeout,
            } => {
                write!(
                    f,
                    "ASSERT {}TOPIC {}{properties}{}",
                    text_if(!exists, "NOT EXISTS "),
                    string(topic),
                    optional(" TIMEOUT ", *timeout)
                )
            }
            Self::AssertSchema {
                subject,
                id,
                exists,
                timeout,
            } => {
                let subject = optional(" SUBJECT ", subject.as_deref().map(string));
                write!(
                    f,
                    "ASSERT {}SCHEMA{subject}{}{}",
                    text_if(!exists, "NOT EXISTS "),
                    optional(" ID ", *id),
                    optional(" TIMEOUT ", *timeout)
                )
            }
            Self::RunScript(path) => write!(f, "RUN SCRIPT {}", string(path)),
            Self::AssertValues(insert) => write_values(f, "ASSERT VALUES", insert, "VALUES"),
            Self::AssertTombstone(insert) => write_values(f, "ASSERT NULL VALUES", insert, "KEY"),
            Self::AssertSource(create) => f
                .write_str("ASSERT ")
                .and_then(|()| write_source(f, create)),
        }
    }
}
