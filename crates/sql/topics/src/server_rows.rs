//! Takes the rows of a materialized table from its server, where the topic would be worse.
//!
//! That is so for a lookup, for which the whole topic would be read, and for Protobuf, whose topic
//! has no NULL. The query still runs in standard SQL, and checks its whole condition itself.

use ottla_java::json::{Dialect, Json, read};
use ottla_sql::Source;
use ottla_sql_formats::coerce;
use ottla_sql_language::ast::{ComparisonOperator, LogicalOperator};
use ottla_sql_language::lexer::tokens;
use ottla_sql_language::standard::{Body, Expr, ExprKind, Relation};
use ottla_sql_language::{NoTypes, ROWTIME, Row, SqlType, Value, quoted};

use crate::statement::parse_standard;

/// The rows are held in memory. A larger table is read from its topic.
const MAX_ROWS: usize = 100_000;

/// Returns the pull query for the rows that `statement` needs, or `None` to read the topic.
pub(crate) fn pull_query(source: &Source, statement: &str, needs_state: bool) -> Option<String> {
    // The state has no offsets, headers or bytes.
    let of_record = [
        "ROWPARTITION",
        "ROWOFFSET",
        "ROWHEADERS",
        "ROWHEADERLIST",
        "ROWRAW",
        "ROWSIZE",
        "ROWTOMBSTONE",
    ];
    // A server's JSON has no fraction in a TIME, and a source table's topic may have microseconds.
    let loses_digits =
        |ty: &SqlType| *ty == SqlType::Time || source.is_source && *ty == SqlType::Timestamp;
    let columns = &source.schema.columns;
    if source.window.is_some()
        || tokens(statement).any(|token| of_record.contains(&&*token.unquoted().to_uppercase()))
        || columns
            .iter()
            .any(|column| column.sql_type.contains(&loses_digits))
    {
        return None;
    }

    let filter = key_filter(source, statement).or(needs_state.then(String::new))?;
    let names = Vec::from_iter(typed_columns(source).map(|(name, _)| quoted(name)));
    Some(format!(
        "SELECT {} AS `ROW TIME` FROM {} {filter} LIMIT {};",
        names.join(", "),
        quoted(&source.name),
        MAX_ROWS + 1
    ))
}

/// Parses a response of `/query-stream`. `None` unless it has all rows, and all can be read.
pub(crate) fn parse_rows(source: &Source, response: &[u8]) -> Option<Vec<Row>> {
    let row = |line: &str| {
        // Anything but an array is an error message.
        let Json::Array(cells) = read(line, Dialect::STANDARD).ok()? else {
            return None;
        };
        typed_columns(source)
            .enumerate()
            .map(|(place, (_, ty))| coerce(cells.get(place)?, ty, false))
            .collect::<Option<Row>>()
    };

    let mut lines = str::from_utf8(response)
        .ok()?
        .lines()
        .filter(|line| !line.is_empty());
    lines
        .next()
        .filter(|header| header.contains("\"columnNames\""))?;
    lines
        .map(row)
        .collect::<Option<Vec<Row>>>()
        .filter(|rows| rows.len() <= MAX_ROWS)
}

/// Returns the first columns of `Layout::to_engine_table`, in its order.
fn typed_columns(source: &Source) -> impl Iterator<Item = (&str, &SqlType)> {
    static TIME_TYPE: SqlType = SqlType::BigInt;
    let schema = &source.schema;
    schema
        .key()
        .chain(schema.value())
        .chain(schema.headers())
        .map(|column| (&*column.name, &column.sql_type))
        .chain([(ROWTIME, &TIME_TYPE)])
}

/// Returns a WHERE clause on the key that holds for each row that the statement reads.
fn key_filter(source: &Source, statement: &str) -> Option<String> {
    let Body::Select(select) = parse_standard(statement, &NoTypes).ok()?.body else {
        return None;
    };
    let Some(Relation::Named { alias, .. }) = &select.from else {
        return None;
    };
    // A subquery may read other rows of the table, and an alias may rename its columns.
    if tokens(statement).filter(|token| token.is("FROM")).count() > 1
        || alias
            .as_ref()
            .is_some_and(|alias| !alias.columns.is_empty())
    {
        return None;
    }
    Some(format!(
        "WHERE {}",
        key_condition(source, select.filter.as_ref()?)?
    ))
}

/// Keeps the comparisons of a key column with literals, which mean the same in both dialects.
fn key_condition(source: &Source, condition: &Expr) -> Option<String> {
    let (column, values) = match &condition.kind {
        ExprKind::Logical { operator, operands } => {
            let parts = Vec::from_iter(
                operands
                    .iter()
                    .filter_map(|part| key_condition(source, part)),
            );
            // Dropping a part of an AND only widens the result, but an OR needs all its parts.
            let (word, needed) = match operator {
                LogicalOperator::And => (" AND ", 1),
                LogicalOperator::Or => (" OR ", operands.len()),
            };
            return (parts.len() >= needed).then(|| format!("({})", parts.join(word)));
        }
        ExprKind::Comparison {
            operator: ComparisonOperator::Equal,
            left,
            right,
        } => match left.kind {
            ExprKind::Literal(_) => (right, std::slice::from_ref(&**left)),
            _ => (left, std::slice::from_ref(&**right)),
        },
        ExprKind::In { value, list } => (value, &list[..]),
        _ => return None,
    };

    // In a longer path, or after the name of a column, the last name is that of a field.
    let name = match &column.kind {
        ExprKind::Path(path) => match &path[..] {
            [name] => name,
            [table, name] if source.schema.find(&table.name).is_none() => name,
            _ => return None,
        },
        _ => return None,
    };

    let (_, key) = source.schema.find_key(&name.name)?;
    let literal = |value: &Expr| match (&value.kind, &key.sql_type) {
        (ExprKind::Literal(Value::String(text)), SqlType::String) => {
            Some(format!("'{}'", text.replace('\'', "''")))
        }
        (ExprKind::Literal(number), SqlType::Integer | SqlType::BigInt) => {
            number.as_i64().map(|number| number.to_string())
        }
        _ => None,
    };

    let literals = values.iter().map(literal).collect::<Option<Vec<_>>>()?;
    Some(format!(
        "{} IN ({})",
        quoted(&key.name),
        literals.join(", ")
    ))
}
