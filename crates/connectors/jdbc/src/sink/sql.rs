//! Builds the SQL statements that write rows to one table.

use std::collections::HashSet;
use std::fmt::Write;

use ottla_connector_datum::hex;

use super::config::Operation;
use crate::dialect::{Dialect, TableId};
use crate::driver::{Cell, Column, Row, SqlType, Statement};

/// Limits for multi-row statements. All databases allow 32,766 parameters and, by default, 4 MB.
/// SQLite allows 1,000 terms in a condition.
const MAX_PARAMETERS: usize = 10_000;
const MAX_BYTES: usize = 1 << 20;
const MAX_DELETES: usize = 500;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ColumnRole {
    Given,
    /// The event has a placeholder, so an existing row keeps its value.
    Unavailable,
    /// MySQL's empty `ENUM` value for an invalid label, which strict mode rejects.
    NoLabel,
}

pub(super) struct TargetColumn<'a> {
    pub(super) field: &'a str,
    pub(super) column: Column,
    pub(super) role: ColumnRole,
}

impl TargetColumn<'_> {
    fn is_inserted(&self) -> bool {
        let takes_default = self.role == ColumnRole::Unavailable
            && !self.column.nullable
            && self.column.has_default;
        !self.column.is_computed && !takes_default
    }

    fn is_assigned(&self) -> bool {
        !self.column.is_computed && !self.column.is_identity && self.role != ColumnRole::Unavailable
    }
}

pub(super) fn literal(cell: &Cell, dialect: Dialect) -> String {
    match cell {
        Cell::Null => "NULL".to_owned(),
        // PostgreSQL converts only a string to any type, such as a boolean.
        Cell::Integer(number) if dialect != Dialect::Sqlite => format!("'{number}'"),
        Cell::Integer(number) => number.to_string(),
        Cell::Unsigned(number) => number.to_string(),
        Cell::Float(number) => format!("'{number:?}'"),
        Cell::Text(text) => dialect.string(text),
        Cell::Bytes(bytes) if dialect == Dialect::Postgres => {
            dialect.string(&format!("\\x{}", hex::encode(bytes)))
        }
        Cell::Bytes(bytes) => format!("X'{}'", hex::encode(bytes)),
    }
}

/// The columns that a statement writes. A row has one cell per target.
pub(super) struct StatementLayout<'a> {
    pub(super) dialect: Dialect,
    pub(super) table: TableId,
    /// Primary key columns come first.
    pub(super) targets: Vec<TargetColumn<'a>>,
    pub(super) key_count: usize,
    /// Further columns, which are set to null in an existing row.
    pub(super) cleared: Vec<String>,
    /// Whether keys that only their collation makes equal must not change each other's rows.
    pub(super) keeps_keys_apart: bool,
}

impl StatementLayout<'_> {
    fn keys(&self) -> &[TargetColumn<'_>] {
        &self.targets[..self.key_count]
    }

    fn non_key_columns(&self) -> &[TargetColumn<'_>] {
        &self.targets[self.key_count..]
    }

    fn name(&self, target: &TargetColumn) -> String {
        self.dialect.quote(&target.column.name)
    }

    fn clear_assignments(&self) -> Vec<String> {
        self.cleared
            .iter()
            .map(|name| format!("{}=NULL", self.dialect.quote(name)))
            .collect()
    }

    fn sql(&self, text: String) -> SqlBuilder {
        SqlBuilder {
            dialect: self.dialect,
            text,
            parameters: 0,
        }
    }

    /// Returns the immutable non-key columns. An update skips rows that differ in one.
    pub(super) fn immutable_columns(&self) -> impl Iterator<Item = &Column> {
        self.non_key_columns()
            .iter()
            .map(|target| &target.column)
            .filter(|column| column.is_identity)
    }

    pub(super) fn can_update(&self) -> bool {
        !self.cleared.is_empty()
            || self
                .non_key_columns()
                .iter()
                .any(|target| target.is_assigned() || target.role == ColumnRole::Unavailable)
    }

    /// Uses `DELETE`: `TRUNCATE` commits implicitly on MySQL, and fails on PostgreSQL foreign keys.
    pub(super) fn truncate(&self) -> Statement {
        Statement {
            sql: format!("DELETE FROM {}", self.table.quoted(self.dialect)),
            parameters: Vec::new(),
        }
    }

    /// Returns a query for the name of one of `columns` that has a value in one of the rows.
    pub(super) fn find_value(&self, columns: &[String], rows: &[Row]) -> String {
        let dialect = self.dialect;
        let case = |name: &String| {
            let column = dialect.quote(name);
            let text = dialect.string(name);
            format!(" WHEN {column} IS NOT NULL THEN {text}")
        };
        let key = |row: &Row| {
            let cells = row[..self.key_count].iter();
            Vec::from_iter(cells.map(|cell| literal(cell, dialect))).join(",")
        };
        format!(
            "SELECT name FROM (SELECT CASE{} END AS name FROM {} WHERE ({}) IN (({}))) found \
             WHERE name IS NOT NULL LIMIT 1",
            String::from_iter(columns.iter().map(case)),
            self.table.quoted(dialect),
            Vec::from_iter(self.keys().iter().map(|key| self.name(key))).join(","),
            Vec::from_iter(rows.iter().map(key)).join("),(")
        )
    }

    /// Returns the key columns that need an exact comparison besides their own, with their indexes.
    pub(super) fn loose_keys(&self) -> impl Iterator<Item = (usize, &Column)> {
        let columns = self.keys().iter().map(|key| &key.column).enumerate();
        columns.filter(|(_, column)| {
            self.keeps_keys_apart && column.has_loose_collation && !column.is_computed
        })
    }

    /// Returns what goes before and after a string to compare it byte by byte.
    fn exactly(&self) -> (&'static str, &'static str) {
        match self.dialect {
            Dialect::Postgres => ("(", ")::text COLLATE \"C\""),
            Dialect::Mysql => ("CAST(CONVERT(", " USING utf8mb4) AS BINARY)"),
            Dialect::Sqlite => ("(", ") COLLATE BINARY"),
        }
    }

    /// Returns the statements that insert, upsert or delete rows in their order.
    pub(super) fn batches(
        &self,
        operation: Operation,
        rows: Vec<Row>,
        batch_rows: usize,
    ) -> Vec<Statement> {
        let is_delete = operation == Operation::Delete;
        let max_rows = (MAX_PARAMETERS / self.targets.len()).clamp(
            1,
            if is_delete {
                batch_rows.min(MAX_DELETES)
            } else {
                batch_rows
            },
        );

        let statement = |rows| {
            if is_delete {
                self.delete(rows)
            } else {
                self.insert(rows, operation)
            }
        };

        // PostgreSQL rejects an upsert that contains the same key twice.
        let needs_distinct = self.dialect == Dialect::Postgres && operation == Operation::Upsert;
        let mut statements = Vec::new();
        let mut batch = Vec::new();
        let mut keys = HashSet::new();
        let mut size_bytes = 0;

        for row in rows {
            let key = needs_distinct.then(|| format!("{:?}", &row[..self.key_count]));
            let row_bytes: usize = row.iter().map(Cell::size_bytes).sum();
            if !batch.is_empty()
                && (batch.len() >= max_rows
                    || size_bytes + row_bytes > MAX_BYTES
                    || needs_distinct && keys.contains(&key))
            {
                statements.push(statement(std::mem::take(&mut batch)));
                keys.clear();
                size_bytes = 0;
            }

            keys.insert(key);
            size_bytes += row_bytes;
            batch.push(row);
        }

        if !batch.is_empty() {
            statements.push(statement(batch));
        }

        statements
    }

    fn delete(&self, mut rows: Vec<Row>) -> Statement {
        let mut sql = self.sql(format!(
            "DELETE FROM {} WHERE ",
            self.table.quoted(self.dialect)
        ));
        if let ([key], None) = (&self.targets[..], self.loose_keys().next()) {
            sql.add(&format!("{} IN (", self.name(key)));
            sql.each(0..rows.len(), ",", |sql, _| {
                sql.push_comparison_param(&key.column)
            });
            sql.add(")");
        } else {
            sql.each(0..rows.len(), " OR ", |sql, _| {
                sql.each(&self.targets, " AND ", |sql, key| sql.equals(&key.column));
                for (_, key) in self.loose_keys() {
                    // A CHAR column does not keep trailing spaces.
                    let (open, close) = self.exactly();
                    sql.add(&format!(
                        " AND {open}RTRIM({}){close}={open}RTRIM(",
                        self.dialect.quote(&key.name)
                    ));
                    sql.parameter();
                    sql.add(&format!("){close}"));
                }
            });

            // A loose key is compared twice, so it needs a second parameter.
            for (at, _) in self.loose_keys() {
                rows.iter_mut().for_each(|row| row.push(row[at].clone()));
            }
        }

        Statement {
            sql: sql.text,
            parameters: rows.into_iter().flatten().collect(),
        }
    }

    fn insert(&self, rows: Vec<Row>, operation: Operation) -> Statement {
        let names: Vec<String> = self
            .targets
            .iter()
            .filter(|target| target.is_inserted())
            .map(|target| self.name(target))
            .collect();
        let overriding = if self.targets.iter().any(|target| target.column.is_identity) {
            " OVERRIDING SYSTEM VALUE"
        } else {
            ""
        };
        let mut sql = self.sql(format!(
            "INSERT INTO {} ({}){overriding} VALUES (",
            self.table.quoted(self.dialect),
            names.join(",")
        ));
        sql.each(0..rows.len(), "),(", |sql, _| {
            sql.each(&names, ",", |sql, _| sql.parameter())
        });

        sql.add(")");
        if operation == Operation::Upsert {
            sql.add(&self.on_conflict());
        }

        let inserted = |row: Row| {
            row.into_iter()
                .zip(&self.targets)
                .filter(|(_, target)| target.is_inserted())
                .map(|(cell, _)| cell)
        };
        Statement {
            sql: sql.text,
            parameters: rows.into_iter().flat_map(inserted).collect(),
        }
    }

    /// Returns the clause that turns an `INSERT` into an upsert.
    fn on_conflict(&self) -> String {
        let (open, close) = self.exactly();
        let loose_keys = || {
            self.loose_keys()
                .map(|(_, key)| self.dialect.quote(&key.name))
        };
        let changed = self
            .non_key_columns()
            .iter()
            .filter(|target| target.is_assigned())
            .map(|target| self.name(target));

        if self.dialect == Dialect::Mysql {
            // MySQL's upsert also overwrites a different row that collides on any unique index. No
            // SQL function raises an error, so force an integer overflow in that case.
            let keys = self
                .keys()
                .iter()
                .filter(|key| !key.column.is_computed)
                .map(|key| self.name(key));
            let guards =
                keys.map(|key| format!("{key}=IF(~0+(({key}<=>VALUES({key}))=0),{key},{key})"));

            // A floating-point overflow marks keys that only the collation makes equal.
            let exact = |key| {
                format!(
                    "{key}=IF(EXP(1000*({open}{key}{close}<>{open}VALUES({key}){close})),\
                     {key},{key})"
                )
            };
            let guards = guards.chain(loose_keys().map(exact));
            let assignments: Vec<String> = guards
                .chain(changed.map(|name| format!("{name}=VALUES({name})")))
                .chain(self.clear_assignments())
                .collect();
            return format!(" ON DUPLICATE KEY UPDATE {}", assignments.join(","));
        }

        let keys: Vec<String> = self.keys().iter().map(|key| self.name(key)).collect();
        let assignments: Vec<String> = changed
            .chain(loose_keys().filter(|_| !self.can_update()))
            .map(|name| format!("{name}=EXCLUDED.{name}"))
            .chain(self.clear_assignments())
            .collect();
        if assignments.is_empty() {
            return format!(" ON CONFLICT ({}) DO NOTHING", keys.join(","));
        }

        let mut text = format!(
            " ON CONFLICT ({}) DO UPDATE SET {}",
            keys.join(","),
            assignments.join(",")
        );
        let table = self.dialect.quote(self.table.name());
        let unchanged = self
            .immutable_columns()
            .map(|column| format!("{table}.{0}=EXCLUDED.{0}", self.dialect.quote(&column.name)));
        let exact = loose_keys()
            .map(|key| format!("{open}{table}.{key}{close}={open}EXCLUDED.{key}{close}"));

        for (at, condition) in unchanged.chain(exact).enumerate() {
            let _ = write!(
                text,
                " {} {condition}",
                if at == 0 { "WHERE" } else { "AND" }
            );
        }

        text
    }

    /// Builds an `UPDATE`. Requires [`StatementLayout::can_update`]. With `clears_labels` it
    /// repeats a validated write, and also sets the empty `ENUM` values that strict mode rejects.
    pub(super) fn update(&self, row: &Row, clears_labels: bool) -> Statement {
        let cells = || self.targets.iter().zip(row).enumerate();
        let assigned = || {
            cells()
                .filter(|(at, (target, _))| *at >= self.key_count && target.is_assigned())
                .map(|(_, pair)| pair)
        };
        let compared = || {
            cells()
                .filter(|(at, (target, _))| *at < self.key_count || target.column.is_identity)
                .map(|(_, pair)| pair)
        };
        let mut sql = self.sql(format!(
            "UPDATE {}{} SET ",
            if clears_labels { "IGNORE " } else { "" },
            self.table.quoted(self.dialect)
        ));
        sql.each(assigned(), ",", |sql, (target, _)| {
            sql.add(&format!("{}=", self.name(target)));
            sql.parameter();
        });

        let mut has_no_assignment = sql.parameters == 0;
        for clearing in self.clear_assignments() {
            sql.add(if has_no_assignment { "" } else { "," });
            sql.add(&clearing);
            has_no_assignment = false;
        }

        // A row with only a key and a placeholder must still be checked for existence.
        if let Some(kept) = self
            .non_key_columns()
            .iter()
            .find(|target| target.role == ColumnRole::Unavailable)
            .filter(|_| has_no_assignment)
        {
            sql.add(&format!("{0}={0}", self.name(kept)));
        }

        sql.add(" WHERE ");
        sql.each(compared(), " AND ", |sql, (target, _)| {
            sql.equals(&target.column)
        });
        let cell = |(target, cell): (&TargetColumn, &Cell)| {
            if clears_labels && target.role == ColumnRole::NoLabel {
                Cell::Text(String::new())
            } else {
                cell.clone()
            }
        };

        Statement {
            sql: sql.text,
            parameters: assigned().chain(compared()).map(cell).collect(),
        }
    }
}

struct SqlBuilder {
    dialect: Dialect,
    text: String,
    parameters: usize,
}

impl SqlBuilder {
    fn add(&mut self, text: &str) {
        self.text.push_str(text);
    }

    fn each<T>(
        &mut self,
        items: impl IntoIterator<Item = T>,
        separator: &str,
        write: impl Fn(&mut SqlBuilder, T),
    ) {
        for (at, item) in items.into_iter().enumerate() {
            self.add(if at == 0 { "" } else { separator });
            write(self, item);
        }
    }

    fn parameter(&mut self) {
        self.parameters += 1;
        match self.dialect {
            Dialect::Postgres => drop(write!(self.text, "${}", self.parameters)),
            Dialect::Mysql | Dialect::Sqlite => self.add("?"),
        }
    }

    /// MySQL would compare a decimal with a string as floats, and so match nearby keys.
    fn push_comparison_param(&mut self, column: &Column) {
        match (self.dialect, &column.ty) {
            (Dialect::Mysql, SqlType::Decimal(Some((_, scale)))) => {
                self.add(&format!("CAST(? AS DECIMAL(65,{scale}))"))
            }
            _ => self.parameter(),
        }
    }

    fn equals(&mut self, column: &Column) {
        self.add(&format!("{}=", self.dialect.quote(&column.name)));
        self.push_comparison_param(column);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn layout(dialect: Dialect, width: usize) -> StatementLayout<'static> {
        let target = |field| TargetColumn {
            field,
            column: Column::new(field, SqlType::Integer(64)),
            role: ColumnRole::Given,
        };
        StatementLayout {
            dialect,
            table: TableId::new(None, "t"),
            targets: ["id", "a\"`", "b"]
                .into_iter()
                .take(width)
                .map(target)
                .collect(),
            key_count: 1,
            cleared: Vec::new(),
            keeps_keys_apart: true,
        }
    }

    fn statements(layout: &StatementLayout, operation: Operation, keys: &[i64]) -> Vec<String> {
        let rows = keys
            .iter()
            .map(|key| vec![Cell::Integer(*key); layout.targets.len()])
            .collect();
        layout
            .batches(operation, rows, 3)
            .into_iter()
            .map(|statement| statement.sql)
            .collect()
    }

    #[test]
    fn a_postgres_upsert_is_split_at_a_repeated_key() {
        let sql = |values| {
            format!(
                r#"INSERT INTO "t" ("id","a""`") VALUES {values} ON CONFLICT ("id") DO UPDATE SET "a""`"=EXCLUDED."a""`""#
            )
        };
        assert_eq!(
            statements(&layout(Dialect::Postgres, 2), Operation::Upsert, &[1, 2, 1]),
            [sql("($1,$2),($3,$4)"), sql("($1,$2)")]
        );
    }

    #[test]
    fn a_statement_has_at_most_a_batch_of_rows() {
        let expected = [
            "DELETE FROM `t` WHERE `id` IN (?,?,?)",
            "DELETE FROM `t` WHERE `id` IN (?)",
        ];
        assert_eq!(
            statements(&layout(Dialect::Mysql, 1), Operation::Delete, &[1, 1, 2, 3]),
            expected
        );
        assert_eq!(
            layout(Dialect::Sqlite, 2)
                .update(&vec![Cell::Null; 2], false)
                .sql,
            "UPDATE `t` SET `a\"```=? WHERE `id`=?"
        );
    }

    #[test]
    fn columns_missing_from_a_document_are_cleared() {
        let clearing = |dialect, width| StatementLayout {
            cleared: vec!["x".to_owned(), "y".to_owned()],
            ..layout(dialect, width)
        };
        let upsert = |dialect| statements(&clearing(dialect, 1), Operation::Upsert, &[1]).remove(0);
        assert!(upsert(Dialect::Postgres).ends_with(r#"DO UPDATE SET "x"=NULL,"y"=NULL"#));
        assert!(upsert(Dialect::Mysql).ends_with("),`x`=NULL,`y`=NULL"));

        let update = |width| {
            clearing(Dialect::Postgres, width)
                .update(&vec![Cell::Null; width], false)
                .sql
        };
        assert_eq!(
            update(1),
            r#"UPDATE "t" SET "x"=NULL,"y"=NULL WHERE "id"=$1"#
        );
        assert_eq!(
            update(2),
            r#"UPDATE "t" SET "a""`"=$1,"x"=NULL,"y"=NULL WHERE "id"=$2"#
        );
    }

    #[test]
    fn an_identity_is_inserted_and_never_updated() {
        let mut layout = layout(Dialect::Postgres, 3);
        layout.targets[1].column = Column {
            is_identity: true,
            ..Column::new("n", SqlType::Integer(64))
        };
        let upsert = r#"INSERT INTO "t" ("id","n","b") OVERRIDING SYSTEM VALUE VALUES ($1,$2,$3) ON CONFLICT ("id") DO UPDATE SET "b"=EXCLUDED."b" WHERE "t"."n"=EXCLUDED."n""#;
        assert_eq!(statements(&layout, Operation::Upsert, &[1]), [upsert]);
        assert_eq!(
            layout.update(&vec![Cell::Null; 3], false).sql,
            r#"UPDATE "t" SET "b"=$1 WHERE "id"=$2 AND "n"=$3"#
        );
    }
}
