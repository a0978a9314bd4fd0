//! Tests which queries `CREATE OR REPLACE` can continue after a column has been widened.

use super::rig::TestEngine;

fn declare(kind: &str, name: &str, format: &str, values: &str) -> String {
    let key = if kind == "TABLE" {
        "PRIMARY KEY"
    } else {
        "KEY"
    };
    format!(
        "CREATE OR REPLACE {kind} {name} (k STRING {key}, {values}) WITH (KAFKA_TOPIC='{name}', \
         PARTITIONS=1, VALUE_FORMAT='{format}');"
    )
}

/// Returns an engine that runs `query` on the stream `s` and the table `t`, after widening both.
fn widened(format: &str, query: &str) -> TestEngine {
    let sources =
        |values| declare("STREAM", "s", format, values) + &declare("TABLE", "t", format, values);
    let narrow = sources("a INT, b STRING, c STRUCT<x INT>");
    let wide = sources("a BIGINT, b STRING, c STRUCT<w STRING, x DOUBLE>");
    TestEngine::from_sql(&format!("{narrow} CREATE {query}; {wide}"))
}

#[test]
fn the_same_select_continues_with_wider_types() {
    for format in ["AVRO", "JSON"] {
        for query in [
            "STREAM o AS SELECT * FROM s",
            "TABLE o AS SELECT * FROM t",
            "TABLE o AS SELECT b, SUM(a) n, AVG(a) m, LATEST_BY_OFFSET(c) l FROM s GROUP BY b",
            "TABLE o AS SELECT b, SUM(a) n FROM t GROUP BY b",
            "TABLE o AS SELECT b, MAX(a) n FROM s WINDOW TUMBLING (SIZE 1 HOUR) GROUP BY b",
            "STREAM o AS SELECT s.b, s.a, t.c FROM s JOIN t ON s.b = t.k",
        ] {
            let mut rig = widened(format, query);
            let id = rig.engine.queries().next().unwrap().id.clone();
            let replaced = rig.execute(&format!("CREATE OR REPLACE {query};"));
            let started = replaced.unwrap_or_else(|error| panic!("{query}: {error}"));
            assert_eq!(started.started.unwrap().id, id);
        }
    }
}

#[test]
fn a_type_that_is_part_of_a_key_or_a_hash_cannot_be_widened() {
    for (query, reason) in [
        (
            "TABLE o AS SELECT a, COUNT(*) n FROM s GROUP BY a",
            "Key columns must be identical",
        ),
        (
            "TABLE o AS SELECT b, COUNT_DISTINCT(a) n FROM s GROUP BY b",
            "COUNT_DISTINCT has counted",
        ),
    ] {
        widened("JSON", query).assert_rejects(&format!("CREATE OR REPLACE {query};"), reason);
    }
}

#[test]
fn a_type_is_not_narrowed_or_changed_where_old_records_would_be_misread() {
    for (format, old, new) in [
        ("AVRO", "a BIGINT", "a INT"),
        ("AVRO", "a STRUCT<x INT, y INT>", "a STRUCT<x INT>"),
        ("AVRO", "a DECIMAL(6, 2)", "a DECIMAL(6, 3)"),
        ("JSON", "a STRING", "a BYTES"),
        ("KAFKA", "a INT", "a BIGINT"),
        ("PROTOBUF_NOSR", "a INT", "a DOUBLE"),
    ] {
        TestEngine::from_sql(&declare("STREAM", "s", format, old))
            .assert_rejects(&declare("STREAM", "s", format, new), "Cannot upgrade");
    }
}

#[test]
fn repeating_an_insert_replaces_its_query_only_after_its_source_was_widened() {
    let streams =
        |values| declare("STREAM", "s", "AVRO", values) + &declare("STREAM", "o", "AVRO", values);
    let insert = "INSERT INTO o SELECT * FROM s;";
    let mut rig = TestEngine::from_sql(&(streams("a INT") + insert));

    let widening = rig.execute(&declare("STREAM", "s", "AVRO", "a BIGINT"));
    assert!(widening.unwrap().warnings[0].contains("[INSERTQUERY_0]"));
    rig.run(&streams("a BIGINT"));
    for id in ["INSERTQUERY_0", "INSERTQUERY_1"] {
        assert_eq!(rig.execute(insert).unwrap().started.unwrap().id, id);
    }
}
