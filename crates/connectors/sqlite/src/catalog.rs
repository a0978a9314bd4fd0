//! The tables of a SQLite file, and the types that their columns declare.

use ottla_connector_jdbc::{Column, SqlType, Table, TableEntry, TableId, TableKind};
use rusqlite::{Connection, OptionalExtension, Result};

fn kind(word: &str) -> TableKind {
    if word == "view" {
        TableKind::View
    } else {
        TableKind::Table
    }
}

pub(crate) fn tables(connection: &Connection) -> Result<Vec<TableEntry>> {
    let sql = r"SELECT name, type FROM pragma_table_list WHERE schema = 'main' AND type <> 'shadow' AND name NOT LIKE 'sqlite\_%' ESCAPE '\'";
    let mut statement = connection.prepare(sql)?;
    let entries = statement.query_map([], |row| {
        let name: String = row.get(0)?;
        let type_name: String = row.get(1)?;
        Ok(TableEntry {
            id: TableId::new(None, &name),
            kind: kind(&type_name),
            catalog: "main".to_owned(),
            is_elsewhere: false,
        })
    })?;
    entries.collect()
}

/// Returns the definition of a table or view, or `None` if the main database has no such name.
pub(crate) fn describe(connection: &Connection, id: &TableId) -> Result<Option<Table>> {
    // This query also reloads the schema if another connection has altered a table.
    let sql = "SELECT type FROM sqlite_schema WHERE name = ?1 COLLATE NOCASE AND type IN ('table', \
               'view') AND ?2 = 'main'";
    let type_name = connection
        .query_row(sql, [id.name(), id.qualifier().unwrap_or("main")], |row| {
            row.get::<_, String>(0)
        })
        .optional()?;
    let Some(type_name) = type_name else {
        return Ok(None);
    };

    // In SQLite, a sole INTEGER primary key is the rowid, and `hidden` is 2 or 3 for a generated
    // column.
    let mut statement = connection.prepare(
        "SELECT name, type, `notnull`, dflt_value IS NOT NULL OR hidden > 0, pk > 0 \
         AND max(pk) OVER () = 1 AND upper(type) = 'INTEGER',
             hidden > 1,
             cid IN (SELECT x.cid FROM pragma_index_list(?1) l, pragma_index_xinfo(l.name) x \
             WHERE l.`unique` AND upper(x.coll) <> 'BINARY')
         FROM pragma_table_xinfo(?1) ORDER BY cid",
    )?;
    let columns = statement.query_map([id.name()], |row| {
        let declared: String = row.get(1)?;
        let is_required: bool = row.get(2)?;
        let is_rowid: bool = row.get(4)?;
        let nullable = !is_required && !is_rowid;
        let column = Column::new(row.get::<_, String>(0)?, sql_type(&declared));
        Ok(Column {
            nullable,
            has_default: row.get(3)?,
            auto_increment: is_rowid,
            is_computed: row.get(5)?,
            has_loose_collation: row.get(6)?,
            ..column
        })
    })?;

    Ok(Some(Table {
        kind: kind(&type_name),
        columns: columns.collect::<Result<_>>()?,
        has_transactions: true,
        may_have_rules: true,
        unique_keys: None,
    }))
}

/// Applies SQLite's type affinity rules, then conventional names for other types.
pub(crate) fn sql_type(declared: &str) -> SqlType {
    let declared = declared.to_ascii_uppercase();
    let has = |words: &[&str]| words.iter().any(|word| declared.contains(word));

    let precision_and_scale = || {
        let numbers = declared.split_once('(')?.1.trim_end_matches(')');
        let (precision, scale) = numbers.split_once(',').unwrap_or((numbers, "0"));
        Some((
            precision.trim().parse::<u8>().ok()?.into(),
            scale.trim().parse::<u8>().ok()?.into(),
        ))
    };

    match () {
        () if has(&["INT"]) => SqlType::Integer(64),
        () if has(&["CHAR", "CLOB", "TEXT"]) => SqlType::Text(None),
        () if has(&["BLOB"]) => SqlType::Bytes,
        () if has(&["REAL", "FLOA", "DOUB"]) => SqlType::Float64,
        () if has(&["BOOL"]) => SqlType::Boolean,
        () if has(&["DATETIME", "TIMESTAMP"]) => SqlType::Timestamp(9),
        () if has(&["DATE"]) => SqlType::Date,
        () if has(&["TIME"]) => SqlType::Time(9),
        () if has(&["DEC", "NUM"]) => {
            precision_and_scale().map_or(SqlType::Numeric, |digits| SqlType::Decimal(Some(digits)))
        }
        // In a strict table, ANY keeps each value as it is.
        () if declared.is_empty() || declared == "ANY" => SqlType::Any,
        () => SqlType::Numeric,
    }
}
