//! Tests the detection of row changes that DDL and foreign key cascades make without events.

use super::*;
use crate::capture::binlog::TableMap;
use crate::capture::cascades::Cascades;
use crate::capture::config::test_settings;
use crate::capture::ddl::{Sql, parse};
use crate::capture::output::events;

const TABLE: &str = "CREATE TABLE t (id INT KEY, n INT, v VARCHAR(9), e ENUM('a', 'b'), s SET('a', \
                     'b'), d DECIMAL(5, 2), w DATETIME(3))";
const STRICT: u64 = 1 << 21;

fn format_discrepancies(found: &[Discrepancy]) -> String {
    let show = |discrepancy: &Discrepancy| {
        format!(
            "{} {}{}",
            discrepancy.kind,
            &discrepancy.table[2..],
            discrepancy
                .column
                .as_ref()
                .map_or(String::new(), |name| format!(".{name}"))
        )
    };
    found.iter().map(show).collect::<Vec<_>>().join(", ")
}

/// Runs statements against captured database `d`. Table `t` starts non-empty, and `ROWS` adds rows.
fn run(statements: &str, sql_mode: u64) -> (Catalog, String) {
    let settings = Arc::new(test_settings(&[
        ("database.include.list", "d"),
        ("column.exclude.list", "d.t.hidden"),
    ]));
    let mut unseen = UnloggedChanges::new(&settings, false);
    let mut catalog = Catalog::default();
    let events = events(&settings).unwrap();
    let mut found = Vec::new();

    for text in ["CREATE DATABASE d", "CREATE DATABASE o", TABLE, "ROWS"]
        .into_iter()
        .chain(statements.split("; "))
    {
        if text == "ROWS" {
            unseen.mark_has_rows(&TableId::new("d", "t"));
        }

        let statement = parse(
            &Sql {
                sql_mode,
                ..Sql::new("d", text)
            },
            false,
            true,
        )
        .unwrap();
        found.extend(unseen.statement(&statement, &catalog, &events).unwrap());
        catalog.apply(&statement, Some("utf8"));
    }

    (catalog, format_discrepancies(&found))
}

#[test]
fn an_ordinary_migration_adds_no_ledger_entry() {
    for statements in [
        "ALTER TABLE t ADD x INT, ADD y INT NOT NULL DEFAULT 5, ADD z ENUM('A') DEFAULT 'a', ADD \
         hidden INT NOT NULL",
        "ALTER TABLE t MODIFY n BIGINT, MODIFY v TEXT, MODIFY d DECIMAL(9, 4), MODIFY w \
         DATETIME(6) FIRST",
        "ALTER TABLE t MODIFY e ENUM('c', 'b', 'a'), MODIFY s SET('a', 'c', 'b')",
        "ALTER TABLE t DROP n, ADD INDEX (v), ALTER v SET DEFAULT 'x', ENGINE=InnoDB",
        "ALTER TABLE t CONVERT TO CHARACTER SET utf8mb4",
        "ALTER TABLE t PARTITION BY HASH (id); ALTER TABLE t COALESCE PARTITION 1",
        "ALTER TABLE t ADD x INT DEFAULT 5; ROWS; ALTER TABLE t ALTER x DROP DEFAULT",
        "CREATE TABLE u (id INT); ALTER TABLE u ADD x INT NOT NULL; RENAME TABLE u TO v; DROP \
         TABLE v",
        "RENAME TABLE t TO u, u TO t; DROP TABLE IF EXISTS x; CREATE TABLE o.t LIKE t; DROP \
         DATABASE o",
    ] {
        assert_eq!(
            [0, STRICT].map(|mode| run(statements, mode).1),
            ["", ""],
            "{statements}"
        );
    }
}

#[test]
fn narrowing_a_column_is_lossless_only_in_strict_mode() {
    for (clause, column) in [
        ("MODIFY n SMALLINT", "n"),
        ("MODIFY n BIGINT UNSIGNED", "n"),
        ("MODIFY n INT NOT NULL", "n"),
        ("MODIFY v VARCHAR(3)", "v"),
        ("MODIFY v VARCHAR(9) CHARSET latin1", "v"),
        ("MODIFY d DECIMAL(5, 3)", "d"),
    ] {
        let found = [0, STRICT].map(|mode| run(&format!("ALTER TABLE t {clause}"), mode).1);
        assert_eq!(
            found,
            [format!("rewritten-column t.{column}"), String::new()],
            "{clause}"
        );
    }
}

#[test]
fn unlogged_row_changes_get_a_ledger_entry() {
    for (statements, expected) in [
        (
            "ALTER TABLE t ADD x DATETIME DEFAULT NOW(), ADD y INT NOT NULL",
            "added-column t.x, added-column t.y",
        ),
        (
            "ALTER TABLE t ADD x INT AS (n + 1), ADD y TEXT DEFAULT ('a')",
            "added-column t.x, added-column t.y",
        ),
        (
            "ALTER TABLE t ADD x INT DEFAULT 5; ALTER TABLE t ALTER x DROP DEFAULT",
            "added-column t.x",
        ),
        (
            "ALTER TABLE t DROP n; ALTER TABLE t ADD n INT",
            "added-column t.n",
        ),
        ("ALTER TABLE t CHANGE n x INT", "renamed-column t.x"),
        (
            "ALTER TABLE t MODIFY d DECIMAL(5, 1), MODIFY w DATETIME",
            "rewritten-column t.d, rewritten-column t.w",
        ),
        (
            "ALTER TABLE t MODIFY e ENUM('A', 'b'), MODIFY s SET('b', 'a')",
            "rewritten-column t.e, rewritten-column t.s",
        ),
        (
            "ALTER TABLE t MODIFY n FLOAT, MODIFY v CHAR(9)",
            "rewritten-column t.n, rewritten-column t.v",
        ),
        (
            "ALTER TABLE t MODIFY v TEXT; ALTER TABLE t MODIFY v VARCHAR(9)",
            "rewritten-column t.v",
        ),
        (
            "ALTER TABLE t MODIFY id INT AUTO_INCREMENT",
            "rewritten-column t.id, changed-key t",
        ),
        (
            "ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (id, n)",
            "changed-key t",
        ),
        ("ALTER TABLE t ADD x NUMBER", "unknown-alteration t"),
        (
            "ALTER TABLE t DROP PARTITION p; ALTER TABLE t TRUNCATE PARTITION ALL",
            "moved-rows t, moved-rows t",
        ),
        (
            "ALTER TABLE t IMPORT TABLESPACE; ALTER IGNORE TABLE t ADD UNIQUE (n)",
            "moved-rows t, moved-rows t",
        ),
        (
            "ALTER TABLE t REORGANIZE PARTITION p INTO (PARTITION q VALUES IN (1))",
            "moved-rows t",
        ),
        (
            "CREATE TABLE u LIKE t; ALTER TABLE t EXCHANGE PARTITION p WITH TABLE u",
            "unread-table u, moved-rows t",
        ),
        (
            "ALTER TABLE o.x EXCHANGE PARTITION p WITH TABLE t",
            "replaced-table t",
        ),
        ("RENAME TABLE t TO o.old, o.new TO t", "replaced-table t"),
        ("ALTER TABLE t RENAME u", "dropped-table t, unread-table u"),
        ("CREATE OR REPLACE TABLE t (id INT)", "dropped-table t"),
        ("CREATE TABLE u (id INT) SELECT 1 id", "unread-table u"),
        ("DROP DATABASE d", "dropped-table t"),
    ] {
        assert_eq!(run(statements, STRICT).1, expected, "{statements}");
    }
}

#[test]
fn a_cascade_reaches_captured_tables_through_others() {
    let (catalog, _) = run(
        "CREATE TABLE o.top (id INT KEY, n INT); CREATE TABLE o.middle (id INT KEY, top INT \
         REFERENCES o.top (id) ON DELETE CASCADE ON UPDATE CASCADE); CREATE TABLE o.aside (top INT \
         REFERENCES o.top (id) ON DELETE CASCADE); CREATE TABLE gone (id INT KEY, up INT \
         REFERENCES gone (id) ON DELETE CASCADE, middle INT REFERENCES o.middle (id) ON DELETE \
         CASCADE); CREATE TABLE nulled (middle INT REFERENCES o.middle (id) ON DELETE SET NULL, \
         top INT REFERENCES o.middle (top) ON UPDATE CASCADE)",
        STRICT,
    );

    let settings = test_settings(&[]);
    let top = TableId::new("o", "top");
    let cascades = Cascades::new(&catalog, |table| Ok(table.namespace == "d"), |_| true).unwrap();
    let map = TableMap::parse(
        &[
            0, 0, 0, 0, 0, 0, 0, 0, 1, b'o', 0, 1, b't', 0, 2, 1, 1, 0, 0,
        ],
        true,
    )
    .unwrap();

    let found = |event_type: u8, flags: u8, rows: &[u8]| {
        let event = [&[0, 0, 0, 0, 0, 0, flags, 0, 2][..], rows].concat();
        let triggered_by = cascades.triggered_by(&top, &map, event_type, &event);
        format_discrepancies(
            &triggered_by
                .iter()
                .flat_map(|trigger| {
                    cascades
                        .discrepancies(trigger, |_| true, &events(&settings).unwrap())
                        .unwrap()
                })
                .collect::<Vec<_>>(),
        )
    };

    let insert = 23;
    let update = 24;
    let delete = 25;
    assert_eq!(
        found(delete, 0, &[]),
        "cascaded-values nulled.middle, cascaded-rows gone, cascaded-rows gone"
    );
    assert_eq!(
        found(update, 0, &[3, 3, 0, 1, 1, 0, 2, 1]),
        "cascaded-values nulled.top"
    );
    assert_eq!(
        [
            found(update, 0, &[3, 3, 0, 1, 1, 0, 1, 2]),
            found(insert, 0, &[]),
            found(delete, 2, &[])
        ],
        ["", "", ""]
    );
}
