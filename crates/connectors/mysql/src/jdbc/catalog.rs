//! The queries that list and describe tables, and the types of their columns.

use mysql_async::consts::{ColumnFlags, ColumnType};
use ottla_connector_jdbc::{Column, Dialect, SqlType, Table, TableEntry, TableId, TableKind};

/// A catalog query row. Nulls are empty strings.
pub(super) type TextRow = Vec<String>;

/// The id of the `binary` character set.
const BINARY: u16 = 63;

pub(super) const TABLES: &str = "
    SELECT table_schema, table_name, table_type, table_schema <> DATABASE() \
    FROM information_schema.tables
    WHERE table_schema NOT IN ('information_schema', 'mysql', 'performance_schema', 'sys') \
    AND table_type <> 'SEQUENCE'";

fn field(row: &TextRow, at: usize) -> &str {
    row.get(at).map_or("", String::as_str)
}

fn kind(words: &str) -> TableKind {
    if words == "VIEW" {
        TableKind::View
    } else {
        TableKind::Table
    }
}

pub(super) fn entry(row: &TextRow) -> TableEntry {
    let id = TableId::new(Some(field(row, 0)), field(row, 1));
    TableEntry {
        id,
        kind: kind(field(row, 2)),
        catalog: field(row, 0).to_owned(),
        is_elsewhere: field(row, 3) == "1",
    }
}

/// Returns the queries whose rows [`table`] reads.
pub(super) fn describe_queries(id: &TableId) -> [String; 3] {
    let database = id.qualifier().map_or_else(
        || "DATABASE()".to_owned(),
        |name| Dialect::Mysql.string(name),
    );
    let condition = format!(
        "table_schema = {database} AND table_name = {}",
        Dialect::Mysql.string(id.name())
    );

    [
        format!(
            "SELECT table_type, (SELECT transactions FROM information_schema.engines e \
             WHERE e.engine = t.engine)
             FROM information_schema.tables t WHERE {condition}"
        ),
        // MariaDB shows the word NULL for a nullable column without a default.
        format!(
            "SELECT column_name, data_type, character_maximum_length, numeric_precision, \
             numeric_scale, datetime_precision,
                 is_nullable, column_default IS NOT NULL \
                 AND (is_nullable = 'NO' OR column_default <> 'NULL'),
                 extra, column_type, TIMESTAMPDIFF(SECOND, UTC_TIMESTAMP(), NOW()), collation_name
             FROM information_schema.columns WHERE {condition} ORDER BY ordinal_position"
        ),
        format!(
            "SELECT index_name, column_name FROM information_schema.statistics WHERE {condition} \
             AND non_unique = 0 ORDER BY index_name"
        ),
    ]
}

/// Builds a table from the results of `describe_queries`, or returns `None` if it does not exist.
pub(super) fn table([tables, columns, indexes]: [Vec<TextRow>; 3]) -> Option<Table> {
    let table = tables.first()?;
    let kind = kind(field(table, 0));
    let keys = indexes.chunk_by(|one, next| field(one, 0) == field(next, 0));
    let unique_keys = keys
        .map(|rows| rows.iter().map(|row| field(row, 1).to_owned()).collect())
        .collect();
    Some(Table {
        kind,
        columns: columns.iter().map(column).collect(),
        has_transactions: field(table, 1) != "NO",
        may_have_rules: true,
        unique_keys: (kind == TableKind::Table).then_some(unique_keys),
    })
}

/// Reads a row of the second query of `describe_queries`.
fn column(row: &TextRow) -> Column {
    let column_name = field(row, 0);
    let data_type = field(row, 1);
    let max_length = field(row, 2);
    let precision = field(row, 3);
    let scale = field(row, 4);
    let datetime_precision = field(row, 5);
    let is_nullable = field(row, 6);
    let has_default = field(row, 7);
    let extra = field(row, 8);
    let column_type = field(row, 9);
    let utc_offset = field(row, 10);
    let collation = field(row, 11);

    let limits = precision.parse().ok().zip(scale.parse().ok());
    let digits = datetime_precision.parse().unwrap_or(0);
    let ty = match data_type {
        "bigint" if column_type.contains("unsigned") => SqlType::Unsigned,
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => SqlType::Integer(64),
        "bit" => SqlType::Bits { is_varying: false },
        "year" => SqlType::Year,
        "decimal" => SqlType::Decimal(limits),
        name @ ("float" | "double") if limits.is_some() => SqlType::ScaledFloat {
            is_single: name == "float",
            scale: scale.parse().unwrap_or(0),
        },
        "float" => SqlType::Float32,
        "double" => SqlType::Float64,
        "json" => SqlType::Json,
        "date" => SqlType::Date,
        "time" => SqlType::Time(digits),
        "datetime" => SqlType::Timestamp(digits),
        "timestamp" => SqlType::SessionTimestamp {
            digits,
            offset_seconds: utc_offset.parse().unwrap_or(0),
        },
        name @ ("enum" | "set") => SqlType::Labels {
            labels: labels(column_type),
            is_set: name == "set",
        },
        "binary" => SqlType::PaddedBytes(max_length.parse().unwrap_or(0)),
        "vector" => SqlType::Vector,
        name if ["geometry", "point", "linestring", "polygon", "collection"]
            .iter()
            .any(|end| name.ends_with(end)) =>
        {
            SqlType::Geometry
        }
        name if name.ends_with("char") || name.ends_with("text") => {
            SqlType::Text(max_length.parse().ok())
        }
        name if name.ends_with("binary") || name.ends_with("blob") => SqlType::Bytes,
        _ => SqlType::Other,
    };

    let bits = [
        ("tinyint", 8),
        ("smallint", 16),
        ("mediumint", 24),
        ("int", 32),
    ]
    .into_iter()
    .find(|(name, _)| *name == data_type);

    let range = bits.map(|(_, bits)| 1_i64 << bits).map(|count| {
        if column_type.contains("unsigned") {
            (0, count - 1)
        } else {
            (-count / 2, count / 2 - 1)
        }
    });

    let has_loose_collation = matches!(ty, SqlType::Text(_))
        && !["_nopad_bin", "_0900_bin"]
            .iter()
            .any(|end| collation.ends_with(end));
    Column {
        name: column_name.to_owned(),
        ty,
        nullable: is_nullable == "YES",
        has_default: has_default == "1" || extra.contains("GENERATED"),
        auto_increment: extra.contains("auto_increment"),
        is_computed: extra.contains("VIRTUAL GENERATED") || extra.contains("STORED GENERATED"),
        is_identity: false,
        has_loose_collation,
        range,
    }
}

/// Reads the labels of a type such as `enum('a','it''s')`.
fn labels(definition: &str) -> Vec<String> {
    let mut labels = Vec::new();
    let mut open = None::<String>;
    let mut characters = definition.chars().peekable();
    while let Some(character) = characters.next() {
        match (character, &mut open) {
            ('\'', None) => open = Some(String::new()),
            ('\'', Some(_)) if characters.next_if_eq(&'\'').is_none() => labels.extend(open.take()),
            (_, Some(label)) => label.push(character),
            (_, None) => {}
        }
    }
    labels
}

pub(super) fn result_type(column: &mysql_async::Column) -> SqlType {
    use ColumnType::*;

    let is_unsigned = column.flags().contains(ColumnFlags::UNSIGNED_FLAG);
    // An unsigned value needs the next wider signed type.
    let integer = |bits: u8| SqlType::Integer(if is_unsigned { bits * 2 } else { bits });
    let scale = column.decimals();
    match column.column_type() {
        MYSQL_TYPE_TINY => integer(8),
        MYSQL_TYPE_SHORT => integer(16),
        MYSQL_TYPE_LONG => integer(32),
        MYSQL_TYPE_YEAR => SqlType::Integer(16),
        MYSQL_TYPE_INT24 => SqlType::Integer(32),
        MYSQL_TYPE_BIT if column.column_length() < 8 => SqlType::Integer(8),
        MYSQL_TYPE_LONGLONG | MYSQL_TYPE_BIT => SqlType::Integer(64),
        MYSQL_TYPE_FLOAT => SqlType::Float32,
        MYSQL_TYPE_DOUBLE => SqlType::Float64,
        // The length also counts the point and the sign.
        MYSQL_TYPE_DECIMAL | MYSQL_TYPE_NEWDECIMAL => SqlType::Decimal(Some((
            column
                .column_length()
                .saturating_sub(u32::from(scale > 0) + u32::from(!is_unsigned)),
            scale.into(),
        ))),
        MYSQL_TYPE_DATE | MYSQL_TYPE_NEWDATE => SqlType::Date,
        MYSQL_TYPE_TIME => SqlType::Time(scale),
        MYSQL_TYPE_DATETIME | MYSQL_TYPE_TIMESTAMP => SqlType::Timestamp(scale),
        MYSQL_TYPE_JSON => SqlType::Json,
        _ if column.character_set() == BINARY => SqlType::Bytes,
        _ => SqlType::Text(None),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_label_may_be_empty_or_have_a_quote() {
        assert_eq!(
            super::labels("enum('','it''s',',','7')"),
            ["", "it's", ",", "7"]
        );
    }
}
