//! Tests of query internals: partitioning, and the formats of stores and internal topics.

use ottla_sql_language::ast::Statement;
use ottla_streams_core::RawRecord;

use super::rig::{QueryRun, TestEngine};

const FORMATS: [&str; 7] = [
    "AVRO",
    "DELIMITED",
    "JSON",
    "JSON_SR",
    "KAFKA",
    "PROTOBUF",
    "PROTOBUF_NOSR",
];

/// Sends the records of `INSERT INTO source VALUES (row)`, and returns what the query has written.
fn insert(
    rig: &TestEngine,
    run: &mut QueryRun,
    source: &str,
    rows: impl IntoIterator<Item = impl AsRef<str>>,
) -> Vec<String> {
    for row in rows {
        let text = format!("INSERT INTO {source} VALUES ({});", row.as_ref());
        let Ok(Statement::InsertValues(insert)) = rig.engine.parse(&text) else {
            panic!("{text} is no INSERT")
        };
        let record = rig.engine.insert_values(&insert, &rig.session, 0).unwrap();
        run.driver
            .pipe(
                &record.topic,
                RawRecord::new(record.key.map(Into::into), record.value.map(Into::into), 0),
            )
            .unwrap();
    }
    run.read("O")
}

/// Creates a stream and two tables with the same key format but different key column names.
fn join_fixture(key_format: &str, value_format: &str, query: &str) -> TestEngine {
    let with = |topic| {
        format!(
            "WITH (KAFKA_TOPIC='{topic}', PARTITIONS=4, KEY_FORMAT='{key_format}', \
             VALUE_FORMAT='{value_format}')"
        )
    };
    TestEngine::from_sql(&format!(
        "CREATE STREAM sales (receipt INT KEY, item INT) {};
         CREATE TABLE items (code INT PRIMARY KEY, price INT) {};
         CREATE TABLE shelves (place INT PRIMARY KEY, holds INT) {}; {query};",
        with("sales"),
        with("items"),
        with("shelves"),
    ))
}

fn pairs(key: impl Fn(i32) -> i32, value: impl Fn(i32) -> i32) -> Vec<String> {
    (0..8)
        .map(|number| format!("{}, {}", key(number), value(number)))
        .collect()
}

#[test]
fn equal_keys_are_copartitioned_and_null_keys_never_join() {
    for format in FORMATS {
        let query = "CREATE STREAM o WITH (FORMAT='DELIMITED') AS SELECT item, price FROM sales \
                     LEFT JOIN items ON item = code";
        let rig = join_fixture(format, "JSON", query);
        let mut run = rig.start_on("O", 4);
        insert(
            &rig,
            &mut run,
            "items",
            pairs(|code| code, |code| 10 + code),
        );

        let expected: Vec<_> = (0..8).map(|code| format!("{code}={}", 10 + code)).collect();
        assert_eq!(
            insert(&rig, &mut run, "sales", pairs(|_| 1, |item| item)),
            expected,
            "{format}"
        );
        assert_eq!(
            insert(&rig, &mut run, "sales", ["1, NULL"]),
            ["null="],
            "{format}"
        );
    }
}

#[test]
fn pull_query_routes_to_the_partition_of_a_joined_row() {
    let rig = join_fixture(
        "PROTOBUF",
        "JSON",
        "CREATE TABLE o AS SELECT code AS number, price, holds FROM items JOIN shelves ON code = \
         place",
    );
    let mut run = rig.start_on("O", 4);
    insert(&rig, &mut run, "items", ["1, 10"]);
    insert(&rig, &mut run, "shelves", ["1, 5"]);
    let pull = rig.pull("SELECT * FROM o WHERE number = 1");
    assert_eq!(run.pull(&pull), ["[1, 10, 5]"]);
    let topic = format!(
        "{}-LeftSourceKeyed-SelectKey-repartition",
        pull.query.application_id
    );
    assert_eq!(
        run.driver.records(&topic)[0].key.as_deref(),
        Some(&pull.keys().unwrap()[0][..])
    );
}

#[test]
fn a_foreign_key_finds_a_row_that_was_written_with_another_schema() {
    let query = "CREATE TABLE o WITH (FORMAT='DELIMITED') AS SELECT place, price FROM shelves JOIN \
                 items ON holds = code";
    let rig = join_fixture("PROTOBUF", "JSON", query);
    let mut run = rig.start_on("O", 4);
    insert(
        &rig,
        &mut run,
        "items",
        pairs(|code| code, |code| 10 + code),
    );

    let expected: Vec<_> = (0..8)
        .map(|code| format!("{}={}", 20 + code, 10 + code))
        .collect();
    assert_eq!(
        insert(
            &rig,
            &mut run,
            "shelves",
            pairs(|code| 20 + code, |code| code)
        ),
        expected
    );
}

#[test]
fn pull_query_nulls_match_the_sink_topic() {
    let select =
        "SELECT code, holds, NULLIF(price, 10) AS odd FROM items LEFT JOIN shelves ON code = place";
    let optional = "WITH (VALUE_PROTOBUF_NULLABLE_REPRESENTATION='OPTIONAL')";
    for (with, row) in [
        ("", "[1, 0, 0]"),
        ("WITH (VALUE_FORMAT='JSON')", "[1, null, null]"),
        (optional, "[1, null, null]"),
    ] {
        let rig = join_fixture(
            "KAFKA",
            "PROTOBUF",
            &format!("CREATE TABLE o {with} AS {select}"),
        );
        let mut run = rig.start("O");
        insert(&rig, &mut run, "items", ["1, 10"]);
        assert_eq!(run.pull(&rig.pull("SELECT * FROM o")), [row], "{with}");
    }

    let rig = join_fixture(
        "KAFKA",
        "PROTOBUF",
        &format!(
            "CREATE TABLE o WITH (VALUE_FORMAT='JSON') AS {}",
            select.replace("LEFT ", "")
        ),
    );

    let mut run = rig.start("O");
    insert(&rig, &mut run, "items", ["1, 10"]);
    insert(&rig, &mut run, "shelves", ["1, 5"]);
    assert_eq!(run.pull(&rig.pull("SELECT * FROM o")), ["[1, 5, null]"]);
}

#[test]
fn a_null_of_json_is_still_null_after_a_join_with_protobuf() {
    let rig = join_fixture(
        "KAFKA",
        "PROTOBUF",
        "CREATE TABLE notes (id INT PRIMARY KEY, stars INT) WITH (KAFKA_TOPIC='notes', PARTITIONS=4, VALUE_FORMAT='JSON');
         CREATE STREAM o WITH (FORMAT='DELIMITED') AS
           SELECT item, price, stars FROM sales JOIN notes ON receipt = id JOIN items ON item = code",
    );
    let mut run = rig.start("O");
    insert(&rig, &mut run, "notes", ["1, NULL"]);
    insert(&rig, &mut run, "items", ["2, 10"]);
    assert_eq!(insert(&rig, &mut run, "sales", ["1, 2"]), ["2=10,"]);
}

#[test]
fn a_store_keeps_a_key_that_the_format_of_the_values_cannot_hold() {
    for (key, format, value, condition) in [
        (
            "k STRUCT<a INT> PRIMARY KEY",
            "DELIMITED",
            "STRUCT(a := 1)",
            "k->a = 1",
        ),
        ("`the key` INT PRIMARY KEY", "AVRO", "1", "`the key` = 1"),
        (
            "a INT PRIMARY KEY, b INT PRIMARY KEY",
            "PROTOBUF",
            "1, NULL",
            "b IS NULL",
        ),
    ] {
        let rig = TestEngine::from_sql(&format!(
            "CREATE TABLE t ({key}, v INT) WITH (KAFKA_TOPIC='t', PARTITIONS=1, KEY_FORMAT='JSON', VALUE_FORMAT='{format}');
             CREATE TABLE o AS SELECT * FROM t WHERE {condition};"
        ));
        let mut run = rig.start("O");
        insert(&rig, &mut run, "t", [format!("{value}, 7")]);
        assert_eq!(run.pull(&rig.pull("SELECT v FROM o")), ["[7]"], "{format}");
    }
}

#[test]
fn internal_delimited_format_preserves_empty_strings() {
    let rig = TestEngine::from_sql(
        "CREATE STREAM s (k STRING KEY, a STRING) WITH (KAFKA_TOPIC='s', PARTITIONS=1, FORMAT='DELIMITED');
         CREATE TABLE o WITH (FORMAT='JSON') AS SELECT TRIM(k) AS k, MIN(TRIM(a)) AS least FROM s GROUP BY TRIM(k);",
    );
    assert_eq!(
        rig.start("O").send("s \t=\t \t=b"),
        [r#"""={"LEAST":""}"#; 2]
    );
}

#[test]
fn rowkey_is_the_key_of_the_last_join() {
    let mut rig = join_fixture(
        "JSON",
        "DELIMITED",
        "CREATE STREAM o AS SELECT * FROM sales",
    );
    let joins = "sales JOIN o WITHIN 1 HOUR ON sales.item + 1 = o.item + 1";
    let select = format!(
        "SELECT ROWKEY FROM {joins} JOIN texts WITHIN 1 HOUR ON CAST(o.receipt AS STRING) = \
         TRIM(word) EMIT CHANGES"
    );
    rig.run(
        "CREATE STREAM texts (word STRING) WITH (KAFKA_TOPIC='texts', PARTITIONS=4, \
         VALUE_FORMAT='DELIMITED');",
    );
    assert_eq!(
        rig.push(&select, &["sales 1=5", "O 2=5", "texts null=2"]),
        ["['2']"]
    );
}

#[test]
fn bytes_range_query_agrees_with_sql_comparison() {
    let rig = TestEngine::from_sql(
        "CREATE SOURCE TABLE t (k BYTES PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='t', PARTITIONS=1, \
         VALUE_FORMAT='DELIMITED');",
    );
    let mut run = rig.start("T");
    run.send("t a=1 é=2 z=3");
    assert_eq!(
        run.pull(&rig.pull("SELECT n FROM t WHERE k < TO_BYTES('b', 'utf8')")),
        ["[1]", "[2]"]
    );
}

#[test]
fn pull_query_without_interpreter_nulls_only_the_failing_subexpression() {
    let mut rig = TestEngine::from_sql(
        "CREATE SOURCE TABLE t (k STRING PRIMARY KEY, v STRING) WITH (KAFKA_TOPIC='t', \
         PARTITIONS=1, FORMAT='DELIMITED');",
    );
    let mut run = rig.start("T");
    let select = "SELECT IFNULL(CAST(v AS INT), 7) FROM t";
    run.send("t a=x");
    assert_eq!(run.pull(&rig.pull(select)), ["[null]"]);
    rig.session.insert(
        "ksql.query.pull.interpreter.enabled".to_owned(),
        "false".to_owned(),
    );
    assert_eq!(run.pull(&rig.pull(select)), ["[7]"]);
}

#[test]
fn without_its_converter_json_sr_is_read_as_json() {
    let mut rig = TestEngine::from_sql(
        "CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='s', PARTITIONS=1, VALUE_FORMAT='JSON_SR');",
    );
    rig.run("CREATE STREAM checked WITH (VALUE_FORMAT='DELIMITED') AS SELECT * FROM s;");
    rig.session.insert(
        "ksql.json_sr.converter.deserializer.enabled".to_owned(),
        "false".to_owned(),
    );
    rig.run("CREATE STREAM o WITH (VALUE_FORMAT='DELIMITED') AS SELECT * FROM s;");
    let records = "s null=\0\0\0\0\x63{\"n\":\"5\"} null={\"n\":6}";
    assert_eq!(
        (
            rig.start("CHECKED").send(records),
            rig.start("O").send(records)
        ),
        (vec![], vec!["null=5".to_owned()])
    );
}

#[test]
fn a_decimal_key_is_found_whatever_scale_its_record_has() {
    let with = |topic| {
        format!(
            "WITH (KAFKA_TOPIC='{topic}', PARTITIONS=1, KEY_FORMAT='PROTOBUF_NOSR', \
             VALUE_FORMAT='JSON')"
        )
    };
    let rig = TestEngine::from_sql(&format!(
        "CREATE STREAM short (k DECIMAL(3, 1) KEY, n INT) {};
         CREATE TABLE prices (k DECIMAL(4, 2) PRIMARY KEY, n INT) {};
         CREATE TABLE o AS SELECT * FROM prices;",
        with("prices"),
        with("prices"),
    ));

    let mut run = rig.start("O");
    insert(&rig, &mut run, "short", ["1.5, 7"]);
    assert_eq!(
        run.pull(&rig.pull("SELECT n FROM o WHERE k = 1.5")),
        ["[7]"]
    );

    insert(&rig, &mut run, "prices", ["1.5, 8"]);
    assert_eq!(run.pull(&rig.pull("SELECT n FROM o")), ["[8]"]);
}
