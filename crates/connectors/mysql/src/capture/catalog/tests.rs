//! Tests of the parser and the catalog together.

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::capture::ddl::{Sql, parse};
use crate::capture::definition::Literal;

/// The prefix `?` marks a CREATE that may have been a no-op, and `!` a CREATE that took effect.
fn catalog(statements: &str) -> Catalog {
    let mut catalog = Catalog::default();
    for text in ["CREATE DATABASE d"]
        .into_iter()
        .chain(statements.split(';').map(str::trim))
    {
        let outcome = [('?', CreateOutcome::Uncertain), ('!', CreateOutcome::Made)]
            .into_iter()
            .find(|(mark, _)| text.starts_with(*mark));
        let sql = Sql {
            outcome: outcome.map_or(CreateOutcome::Untold, |marked| marked.1),
            ..Sql::new("d", text.trim_start_matches(['?', '!']))
        };
        if let Ok(statement) = parse(&sql, false, true) {
            catalog.apply(&statement, Some("latin1"));
        }
    }
    catalog
}

fn definition_after(statements: &str) -> MaybeDefinition {
    catalog(statements).table(&TableId::new("d", "t"))
}

fn names(statements: &str) -> String {
    let table = definition_after(statements).unwrap();
    let name = |place: usize| table.columns[place].name.clone();
    format!(
        "{} / {}",
        (0..table.columns.len())
            .map(name)
            .collect::<Vec<_>>()
            .join(" "),
        table.key().into_iter().map(name).collect::<String>()
    )
}

#[test]
fn alter_clauses_refer_to_columns_by_their_old_names() {
    let create = "CREATE TABLE t (a INT PRIMARY KEY, b INT, c INT);";
    for (alter, expected) in [
        ("CHANGE a b INT, CHANGE b a INT", "b a c / b"),
        ("RENAME COLUMN a TO c, RENAME COLUMN c TO a", "c b a / c"),
        ("ADD b TEXT FIRST, DROP B", "b a c / a"),
        (
            "ADD x INT, ADD y INT, MODIFY x INT NOT NULL",
            "a b c y x / a",
        ),
        (
            "ADD x INT FIRST, CHANGE x x INT, ADD y INT",
            "a b c x y / a",
        ),
        (
            "ADD x INT, ADD y INT, MODIFY x INT AFTER a",
            "a x b c y / a",
        ),
        (
            "DROP b, ADD b INT, ADD x INT, MODIFY b INT NOT NULL",
            "a c x b / a",
        ),
        (
            "CHANGE b x INT, ADD b INT, ADD y INT, MODIFY b INT",
            "a x c y b / a",
        ),
        ("DROP a, RENAME COLUMN b TO a", "a c / "),
        ("DROP a, CHANGE b a INT, ADD PRIMARY KEY (c, a)", "a c / ca"),
        ("MODIFY a INT AFTER x, CHANGE c x INT", "b x a / a"),
        (
            "ADD (x INT UNIQUE, y INT NOT NULL), ADD z INT AFTER x, DROP PRIMARY KEY, ADD UNIQUE \
             (y)",
            "a b c x z y / y",
        ),
        (
            "ADD IF NOT EXISTS b INT FIRST, DROP IF EXISTS x, MODIFY IF EXISTS y INT",
            "a b c / a",
        ),
        (
            "ADD KEY k (b), DROP FOREIGN KEY c, DROP CHECK b, ALGORITHM=COPY, COMMENT 'DROP b'",
            "a b c / a",
        ),
        (
            "/* DROP a, */ /*!50100 DROP b, */ ADD `x``y` INT -- , DROP c",
            "a c x`y / a",
        ),
        ("DROP PARTITION b, modify", "a b c / a"),
    ] {
        assert_eq!(
            names(&format!("{create} ALTER TABLE t {alter}")),
            expected,
            "{alter}"
        );
    }
}

#[test]
fn server_dependent_ddl_makes_the_definition_unknown() {
    for (statements, is_known) in [
        (
            "(my_row_id SERIAL, a INT); ALTER TABLE t ADD b BIGINT FIRST",
            false,
        ),
        (
            "(my_row_id SERIAL, a INT); ALTER TABLE t MODIFY a BIGINT FIRST",
            false,
        ),
        (
            "(my_row_id SERIAL, a INT); ALTER TABLE t DROP my_row_id, ADD b BIGINT FIRST",
            true,
        ),
        (
            "(a ENUM('é')); ALTER TABLE t CONVERT TO CHARSET utf8mb4",
            false,
        ),
        (
            "(a ENUM('e')); ALTER TABLE t CONVERT TO CHARSET utf8mb4",
            true,
        ),
        (
            "(a ENUM('é')) CHARSET utf8; ALTER TABLE t CONVERT TO CHARSET utf8mb4",
            true,
        ),
    ] {
        assert_eq!(
            definition_after(&format!("CREATE TABLE t {statements}")).is_ok(),
            is_known,
            "{statements}"
        );
    }
}

#[test]
fn an_index_without_a_name_gets_the_one_that_the_server_gives_it() {
    for (statements, key) in [
        (", KEY (a, b), UNIQUE (a)); DROP INDEX a ON t", "a"),
        (", KEY (a, b), UNIQUE (a)); DROP INDEX a_2 ON t", ""),
        (
            "); CREATE INDEX a ON t (b); ALTER TABLE t ADD UNIQUE (a); DROP INDEX a ON t",
            "a",
        ),
        (
            ", FULLTEXT a (b)); ALTER TABLE t ADD UNIQUE (a); ALTER TABLE t DROP KEY a",
            "a",
        ),
        (
            ", KEY a (b)); ALTER TABLE t DROP b; ALTER TABLE t ADD UNIQUE (a); DROP INDEX a ON t",
            "",
        ),
        (
            ", KEY k (a)); CREATE UNIQUE INDEX IF NOT EXISTS k ON t (a)",
            "",
        ),
        (
            ", UNIQUE (a)); ALTER TABLE t ADD UNIQUE IF NOT EXISTS (a); DROP INDEX a ON t",
            "",
        ),
        (", KEY fk (a)); ALTER TABLE t ADD UNIQUE fk (a)", "a"),
        (
            ", KEY USING BTREE (a DESC), INDEX ((a + 1)), KEY k (b(3)) COMMENT 'x')",
            "",
        ),
    ] {
        let found = names(&format!(
            "CREATE TABLE t (a INT NOT NULL, b TEXT{statements}"
        ));
        assert_eq!(found.split_once(" / ").unwrap().1, key, "{statements}");
    }
}

#[test]
fn renamed_tables_keep_their_definition() {
    let copied = "CREATE TABLE t (a INT); CREATE TABLE n LIKE t; ALTER TABLE n ADD b SERIAL; \
                  RENAME TABLE t TO o, d.n TO t";
    assert_eq!(
        names(&format!("{copied}; CREATE TABLE IF NOT EXISTS t (x INT)")),
        "a b / b"
    );
    assert_eq!(
        names(&format!(
            "{copied}; DROP INDEX b ON t; DROP TEMPORARY TABLE t"
        )),
        "a b / "
    );
}

#[test]
fn inconsistent_ddl_makes_a_table_unknown() {
    for statement in [
        "ALTER TABLE t DROP b",
        "ALTER TABLE t ADD a INT",
        "ALTER TABLE t ADD b NUMBER",
        "RENAME TABLE t TO o, x TO t",
    ] {
        assert!(
            definition_after(&format!("CREATE TABLE t (a INT); {statement}")).is_err(),
            "{statement}"
        );
    }
}

#[test]
fn a_column_keeps_the_character_set_that_it_was_made_with() {
    let table = definition_after(
        "CREATE TABLE t (a TEXT, b TEXT COLLATE utf8mb4_bin, c INT NOT NULL DEFAULT -1.5e+3 \
         REFERENCES o (x) ON DELETE SET NULL);\
         ALTER TABLE t DEFAULT CHARSET = koi8r, ADD d TEXT",
    )
    .unwrap();
    let charsets: Vec<_> = table
        .columns
        .iter()
        .map(|column| column.charset.as_deref())
        .collect();
    assert_eq!(
        charsets,
        [Some("latin1"), Some("utf8mb4"), None, Some("koi8r")]
    );
    assert_eq!(
        (table.columns[2].is_optional, &table.columns[2].default),
        (false, &Some(Literal::Number("-1.5e+3".to_owned())))
    );
}

#[test]
fn a_conditional_create_defines_only_a_table_that_was_not_there() {
    let create = "CREATE TABLE IF NOT EXISTS t (a INT)";
    for shown in [
        "RENAME TABLE x TO t",
        "CREATE TABLE t (b INT); RENAME TABLE t TO o, x TO t",
        "ALTER TABLE x RENAME t",
        "ALTER TABLE x ADD b NUMBER, RENAME TO t",
        "ALTER TABLE t ADD b INT",
        "CREATE INDEX i ON t (b)",
        "ALTER TABLE x CONVERT PARTITION p TO TABLE t",
        "ALTER TABLE x EXCHANGE PARTITION p WITH TABLE t",
    ] {
        assert!(
            definition_after(&format!("{shown}; ?{create}")).is_err(),
            "{shown}"
        );
        assert_eq!(
            definition_after(&format!("{shown}; {create}")),
            Err(NOOP_CREATE_REASON.to_owned()),
            "{shown}"
        );
        assert_eq!(
            names(&format!("{shown}; DROP TABLE t; {create}")),
            "a / ",
            "{shown}"
        );
    }

    assert!(
        definition_after(&format!("?{create}")).is_err()
            && definition_after(&format!("CREATE TABLE t (b INT); !{create}")).is_err()
    );
    assert_eq!(names(&format!("CREATE TABLE t (b INT); ?{create}")), "b / ");
    assert_eq!(
        names(&format!("RENAME TABLE IF EXISTS x TO t; !{create}")),
        "a / "
    );
    assert_eq!(
        names(&format!("ALTER TABLE IF EXISTS t ADD b INT; {create}")),
        "a / "
    );
    assert_eq!(
        names(&format!(
            "CREATE TABLE t (b INT); ALTER TABLE x CONVERT TABLE t TO PARTITION p VALUES IN (1); \
             {create}"
        )),
        "a / "
    );
}

#[test]
fn a_conditional_create_gives_no_character_set_to_a_database_that_was_there() {
    let create = "CREATE DATABASE IF NOT EXISTS e CHARSET koi8r";
    let charset = |statements: String| {
        catalog(&statements)
            .database_charset("e")
            .map(str::to_owned)
    };
    for shown in [
        "CREATE TABLE e.t (a INT)",
        "RENAME TABLE x TO e.t",
        "ALTER DATABASE e COMMENT 'c'",
    ] {
        assert_eq!(charset(format!("{shown}; {create}")), None, "{shown}");
    }
    assert_eq!(
        (charset(format!("?{create}")), charset(format!("!{create}"))),
        (None, Some("koi8r".to_owned()))
    );
}

#[test]
fn foreign_keys_track_renames() {
    let made = "CREATE TABLE p (id INT KEY); CREATE TABLE c (a INT REFERENCES p (id) ON DELETE \
                CASCADE, b INT, FOREIGN KEY (b) REFERENCES e.q (x))";
    for (statements, expected) in [
        ("RENAME TABLE c TO t", "t_ibfk_1 a d.p.id, t_ibfk_2 b e.q.x"),
        (
            "RENAME TABLE c TO t, p TO e.r; ALTER TABLE e.r CHANGE id n INT; ALTER TABLE t RENAME \
             COLUMN a TO z",
            "t_ibfk_1 z e.r.n, t_ibfk_2 b e.q.x",
        ),
        (
            "ALTER TABLE c RENAME t; ALTER TABLE t DROP FOREIGN KEY t_ibfk_2, ADD FOREIGN KEY (b) \
             REFERENCES p (id)",
            "t_ibfk_1 a d.p.id, t_ibfk_3 b d.p.id",
        ),
        (
            "ALTER TABLE c DROP CONSTRAINT c_ibfk_1, ADD FOREIGN KEY k (a) REFERENCES t (b), \
             RENAME t",
            "t_ibfk_2 b e.q.x, k a d.t.b",
        ),
        ("CREATE TABLE t LIKE c", ""),
    ] {
        let show = |key: &ForeignKey| {
            format!(
                "{} {} {}.{}",
                key.name,
                key.columns.concat(),
                key.parent,
                key.parent_columns.concat()
            )
        };

        let keys: Vec<_> = definition_after(&format!("{made}; {statements}"))
            .unwrap()
            .foreign_keys
            .iter()
            .map(show)
            .collect();
        assert_eq!(keys.join(", "), expected, "{statements}");
    }
}

#[test]
fn unknown_words_are_skipped_only_in_show_create_output() {
    let known = |is_shown| {
        let mut catalog = catalog("");
        let sql = Sql {
            is_shown,
            ..Sql::new("d", "CREATE TABLE t (a INT NOVEL NOT NULL) NEWER")
        };
        catalog.apply(&parse(&sql, false, true).unwrap(), None);
        catalog.table(&TableId::new("d", "t"))
    };
    assert!(known(false).is_err() && !known(true).unwrap().columns[0].is_optional);
}

/// `@` followed by a letter is a placeholder for a column, index or constraint name.
const CLAUSES: &[&str] = &[
    "DROP @b",
    "DROP COLUMN IF EXISTS @b CASCADE",
    "ADD @x INT AFTER a",
    "ADD COLUMN (@x INT, @y TEXT NOT NULL)",
    "CHANGE @b @x BIGINT FIRST",
    "MODIFY COLUMN @b BIGINT UNSIGNED",
    "RENAME COLUMN @b TO @x",
    "ALTER @b SET DEFAULT 5",
    "ALTER COLUMN @t DROP DEFAULT",
    "DROP INDEX @u",
    "DROP CONSTRAINT @u",
    "DROP FOREIGN KEY @f",
    "RENAME KEY @u TO @v",
    "ADD CONSTRAINT @v FOREIGN KEY (b) REFERENCES o (x) ON UPDATE SET NULL",
];
const TABLE: &str = "CREATE TABLE t (a INT NOT NULL, t INT DEFAULT 1, b INT, d INT, UNIQUE u (a), \
                     CONSTRAINT f FOREIGN KEY (d) REFERENCES o (x))";
const ATTRIBUTES: &[&str] = &[
    "COMMENT 'DEFAULT 1, DROP b'",
    "COLUMN_FORMAT DEFAULT",
    "STORAGE DISK",
    "INVISIBLE",
    "CHECK (x IS NOT NULL) NOT ENFORCED",
    "CONSTRAINT c CHECK (x > 0)",
    "ENGINE_ATTRIBUTE '{}'",
    "SECONDARY_ENGINE_ATTRIBUTE = '{}'",
    "NOT SECONDARY",
    "SRID 4326",
    "REF_SYSTEM_ID = 1",
    "COMPRESSED",
    "COMPRESSED=zlib",
    "WITHOUT SYSTEM VERSIONING",
    "`FLAG`=1",
];
const EXPRESSIONS: &[&str] = &[
    "(1 + 1)",
    "uuid()",
    "d.f(1, 2)",
    "NEXT VALUE FOR d.s",
    "CASE a WHEN 1 THEN CASE b WHEN 2 THEN NULL END END",
    "@@global.port",
    "{d '2020-01-01'}",
    "CURRENT_DATE",
    "date(now())",
    "`a`",
];
const OPTIONS: &[&str] = &[
    "ENGINE InnoDB ROW_FORMAT=DYNAMIC",
    "ALGORITHM INPLACE, LOCK = NONE",
    "FORCE",
    "DISABLE KEYS",
    "WITH VALIDATION",
    "DATA DIRECTORY '/x' PAGE_COMPRESSED=1",
    "TABLESPACE s STORAGE DISK",
    "UNION (x, y)",
    "ALTER INDEX u INVISIBLE",
    "ALTER b SET INVISIBLE",
    "ORDER BY a, b DESC",
    "COMMENT 'c' REMOVE PARTITIONING",
    "PARTITION BY RANGE (a) (PARTITION p VALUES LESS THAN (1), PARTITION q VALUES LESS THAN \
     MAXVALUE)",
    "ADD PARTITION (PARTITION p VALUES IN (1, 2))",
    "REBUILD PARTITION a, b",
    "TRUNCATE PARTITION a, b",
    "IMPORT TABLESPACE",
];

/// Replaces each placeholder using a template from `forms`, in which `%` is the name.
fn substitute_names(clause: &str, forms: &[&str]) -> String {
    let mut parts = clause.split('@');
    let first = parts.next().unwrap().to_owned();
    parts
        .zip(forms.iter().cycle())
        .fold(first, |text, (part, form)| {
            text + &form.replace('%', &part[..1]) + &part[1..]
        })
}

proptest! {
    #[test]
    fn arbitrary_statements_never_panic(
        text in "(ALTER TABLE t |CREATE TABLE t \
                 \\()((ADD|DROP|CHANGE|MODIFY|RENAME|UNIQUE|KEY|AFTER|DEFAULT|ENUM|INT|FOREIGN \
                 KEY|REFERENCES|CASE|PARTITION|TO \
                 TABLE|a|b|t\\.|_é|0xé|[-(),.'`@{=\\\\]|/\\*!?|\\*/) ?){0,14}"
    ) {
        let _ = definition_after(&format!("CREATE TABLE t (a INT KEY, b TEXT);{text}"));
    }

    #[test]
    fn all_identifier_spellings_parse_alike(
        table in select(vec!["t", "`t`", ".t", "d.t", "`d` . `t`", "d/* */.t"]),
        clause in select(CLAUSES),
        forms in vec(select(vec!["`%`", ".%", "t.%", "d.t.%", "`t`.`%`", "`d` . t . %", "t./* */%"]), 1..3),
    ) {
        // Skip `CHANGE b .x`, which parses as the single qualified name `b.x`.
        prop_assume!(!clause.starts_with("CHANGE") || forms.last() != Some(&".%"));
        let plain = definition_after(&format!("{TABLE}; ALTER TABLE t {}", substitute_names(clause, &["%"])));
        prop_assert!(plain.is_ok() && plain != definition_after(TABLE));
        prop_assert_eq!(definition_after(&format!("{TABLE}; ALTER TABLE {table} {}", substitute_names(clause, &forms))), plain);
    }

    #[test]
    fn a_keyword_before_a_dot_is_a_name(word in select(vec!["period", "key", "partition", "column", "check", "if", "system", "index"])) {
        let alter = format!("ALTER TABLE `{word}` DROP {word}.b, ADD {word}.first INT, RENAME t");
        prop_assert_eq!(names(&format!("CREATE TABLE `{word}` (a INT, b INT); {alter}")), "a first / ");
    }

    #[test]
    fn unknown_trailing_tokens_make_the_table_unknown(clause in select(CLAUSES), rest in select(vec!["NOVEL", "'text'", "(a)", ", NOVEL b", "+", ")"])) {
        let statements = format!("{TABLE}; ALTER TABLE t {} {rest}", substitute_names(clause, &["%"]));
        prop_assert!(definition_after(&statements).is_err());
    }

    #[test]
    fn irrelevant_clauses_leave_the_definition_unchanged(
        attributes in vec(select(ATTRIBUTES), 0..3),
        expression in select(EXPRESSIONS),
        option in select(OPTIONS),
    ) {
        let attributes = attributes.join(" ");
        let long = format!("{TABLE}; ALTER TABLE t ADD x INT {attributes} DEFAULT {expression} NOT \
                            NULL {attributes} FIRST, {option}");
        let plain = format!("{TABLE}; ALTER TABLE t ADD x INT DEFAULT (a) NOT NULL FIRST");
        prop_assert_eq!(definition_after(&long), Ok(definition_after(&plain).unwrap()));
    }
}

#[test]
fn charset_conversion_affects_json_but_not_binary_columns() {
    let table = definition_after(
        "CREATE TABLE t (j JSON); ALTER TABLE t ADD b TEXT CHARSET binary, CONVERT TO CHARSET \
         koi8r",
    )
    .unwrap();
    assert_eq!(
        (table.columns[0].charset.as_deref(), table.columns[1].kind),
        (Some("koi8r"), Kind::Blob)
    );
}

#[test]
fn a_default_that_names_a_column_ends_at_the_comma() {
    assert_eq!(
        names("CREATE TABLE t (x INT, _y INT, a INT DEFAULT x, b INT DEFAULT _y, c INT)"),
        "x _y a b c / "
    );
}

#[test]
fn a_hexadecimal_label_is_in_the_character_set_of_its_column() {
    assert_eq!(
        definition_after("CREATE TABLE t (e ENUM('a', x'E9'))")
            .unwrap()
            .columns[0]
            .labels,
        ["a", "é"]
    );
}

#[test]
fn mariadb_executable_comments_apply_only_on_mariadb() {
    let tables = |is_mariadb| {
        parse(
            &Sql::new("d", "DROP TABLE a /*M! , b */"),
            false,
            is_mariadb,
        )
        .unwrap()
        .tables()
        .len()
    };
    assert_eq!((tables(true), tables(false)), (2, 1));
}
