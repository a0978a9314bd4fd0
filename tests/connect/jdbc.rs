//! Tests the JDBC connectors on SQLite. `tests/interop/connect/jdbc.py` covers other databases.

use rusqlite::Connection;
use rusqlite::types::Value as Cell;
use rustix::process::Signal;
use serde_json::{Value, json};
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker};

const JSON: &str = "value.converter=org.apache.kafka.connect.json.JsonConverter";

/// Returns a broker, a worker, and the database `shop.db` in the worker's directory.
fn start(tables: &str) -> (Broker, Worker, Connection) {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[JSON]);
    let database = Connection::open(worker.path("shop.db")).unwrap();
    database
        .execute_batch(&format!(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF; {tables}"
        ))
        .unwrap();
    (broker, worker, database)
}

fn config(role: &str, mut keys: Value) -> Value {
    keys["connector.class"] = format!("io.confluent.connect.jdbc.Jdbc{role}Connector").into();
    keys["connection.url"] = "jdbc:sqlite:shop.db?synchronous=OFF".into();
    keys
}

/// Waits until `query` returns the `expected` rows (`|`-separated). The table need not exist yet.
fn wait_for_rows(database: &Connection, query: &str, expected: &[&str]) {
    let text = |cell| match cell {
        Cell::Null => String::new(),
        Cell::Integer(number) => number.to_string(),
        Cell::Real(number) => format!("{number:?}"),
        Cell::Text(text) => text,
        Cell::Blob(bytes) => format!("{bytes:?}"),
    };

    eventually(format!("{query} has {expected:?}"), || {
        let mut statement = database.prepare(query).ok()?;
        let width = statement.column_count();
        let rows = statement
            .query_map([], |row| {
                Ok((0..width)
                    .map(|at| text(row.get_unwrap(at)))
                    .collect::<Vec<_>>()
                    .join("|"))
            })
            .ok()?;
        (rows.collect::<Result<Vec<_>, _>>().ok()? == expected).then_some(())
    });
}

#[test]
fn a_table_is_copied_with_its_types_and_its_new_columns() {
    let (_broker, worker, database) = start(
        "CREATE TABLE orders (id INTEGER PRIMARY KEY, `a\"``b` TEXT, price DECIMAL(9,2), paid BOOLEAN, day DATE, at DATETIME, raw BLOB);
         INSERT INTO orders VALUES (-5, 'é', 1.25, 1, '2024-02-29', '2024-02-29T12:00:00.5+02:00', x'00ff');",
    );
    worker.put(
        "in",
        &config(
            "Source",
            json!({"mode": "incrementing", "table.whitelist": "orders", "poll.interval.ms": 20}),
        ),
    );

    let keys = json!({
        "topics": "orders", "table.name.format": "${topic}_copy", "auto.create": true, "auto.evolve": true, "insert.mode": "upsert",
        "pk.mode": "record_value", "pk.fields": "id",
    });
    worker.put("out", &config("Sink", keys));

    let first = "-5|é|1.25|1|2024-02-29|2024-02-29 10:00:00.5|[0, 255]";
    wait_for_rows(&database, "SELECT * FROM orders_copy", &[first]);
    database
        .execute_batch(
            "ALTER TABLE orders ADD weight REAL; INSERT INTO orders (id, weight) VALUES (2, 0.1)",
        )
        .unwrap();
    wait_for_rows(
        &database,
        "SELECT * FROM orders_copy",
        &[&format!("{first}|"), "2|||||||0.1"],
    );
}

#[test]
fn only_invalid_rows_are_skipped_and_a_missing_table_loses_nothing() {
    let (broker, worker, database) = start("");
    let bad = [r#"{"n":1.5}"#, r#"{"n":-1}"#, "[]"];
    broker.produce(
        "counts",
        &[
            r#"{"n":1}"#,
            bad[0],
            r#"{"n":"2"}"#,
            bad[1],
            bad[2],
            r#"{"N":3}"#,
        ],
    );

    let keys = json!({
        "topics": "counts", "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": false,
        "pk.mode": "kafka", "pk.fields": "t,p,o", "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead",
    });
    worker.put("out", &config("Sink", keys));
    assert!(
        worker
            .wait_for_failure("out")
            .contains("cannot write to counts: the table does not exist")
    );

    database
        .execute_batch("CREATE TABLE counts (t, p, o, n INTEGER CHECK (n > 0))")
        .unwrap();
    worker.ask("POST", "/connectors/out/restart?includeTasks=true", None);
    wait_for_rows(
        &database,
        "SELECT * FROM counts",
        &["counts|0|0|1", "counts|0|2|2", "counts|0|5|3"],
    );
    assert_eq!(broker.consume("dead", 3), bad);
}

#[test]
fn a_temporary_unique_conflict_is_tolerated_and_a_lasting_one_fails_the_task() {
    let (broker, worker, database) = start(
        "CREATE TABLE seats (id INTEGER PRIMARY KEY, n UNIQUE); INSERT INTO seats VALUES (1, 8), \
         (2, 7)",
    );
    broker.produce(
        "seats",
        &[
            r#"{"id":1,"n":7}"#,
            r#"{"id":1,"n":8}"#,
            r#"{"id":2,"n":7}"#,
            r#"{"id":3,"n":7}"#,
            r#"{"id":4,"n":9}"#,
        ],
    );

    let keys = json!({
        "topics": "seats", "value.converter": "org.apache.kafka.connect.json.JsonConverter", "value.converter.schemas.enable": false,
        "insert.mode": "upsert", "pk.mode": "record_value", "pk.fields": "id", "unique.conflict.timeout.ms": 1000,
    });
    worker.put("out", &config("Sink", keys));
    assert!(
        worker
            .wait_for_failure("out")
            .contains("UNIQUE constraint failed")
    );

    wait_for_rows(
        &database,
        "SELECT * FROM seats ORDER BY id",
        &["1|8", "2|7", "4|9"],
    );
    assert_eq!(
        worker.get("/connectors/out/offsets")["offsets"][0]["offset"]["kafka_offset"],
        3
    );
}

#[test]
fn the_debezium_sink_reads_envelopes_and_the_short_class_name_is_confluents() {
    let (broker, worker, database) =
        start("CREATE TABLE a_pages (id INTEGER PRIMARY KEY, body TEXT, size AS (length(body)))");

    let event = |op: &str, after: Value| {
        let field = |name: &str, ty: &str| json!({"field": name, "type": ty, "optional": true});
        let mut row = field("after", "struct");
        row["fields"] = json!([
            field("id", "int32"),
            field("body", "string"),
            field("size", "int32")
        ]);
        let source =
            json!({"field": "source", "type": "struct", "fields": [field("table", "string")]});
        let schema = json!({"type": "struct", "name": "a.pages.Envelope", "fields": [row, source, field("op", "string")]});
        json!({"schema": schema, "payload": {"after": after, "source": {"table": "pages"}, "op": op}}).to_string()
    };

    let page = |op, id: i32, body: &str| event(op, json!({"id": id, "body": body, "size": 0}));
    let lacking = "__debezium_unavailable_value";
    let events = [
        page("r", 1, "old"),
        event("t", Value::Null),
        page("c", 2, "long"),
        page("u", 2, lacking),
        page("c", 3, lacking),
    ];
    broker.produce("a.pages", &events.each_ref().map(String::as_str));

    let mut keys = json!({
        "connector.class": "io.debezium.connector.jdbc.JdbcSinkConnector", "connection.url": "jdbc:sqlite:shop.db?synchronous=OFF",
        "connection.username": "app", "connection.pool.max_size": 2, "topics": "a.pages", "insert.mode": "upsert",
        "primary.key.mode": "record_value", "primary.key.fields": "id", "truncate.enabled": true,
        "truncate.single.source.tables": "a_pages",
    });
    worker.put("out", &keys);
    wait_for_rows(&database, "SELECT * FROM a_pages", &["2|long|4", "3||"]);

    let entry = eventually("the ledger has an entry", || {
        worker.get("/connectors/out/status")["connector"]["ledger"]
            .get(0)
            .cloned()
    });
    assert_eq!(
        [&entry["kind"], &entry["column"], &entry["first"]["offset"]],
        ["unavailable-value", "body", "a.pages-0@4"]
    );

    keys["connector.class"] = "JdbcSinkConnector".into();
    let result = worker.ask(
        "PUT",
        "/connector-plugins/JdbcSinkConnector/config/validate",
        Some(&keys),
    );
    assert!(
        result
            .to_string()
            .contains("truncate.enabled has no effect"),
        "{result}"
    );
}

#[test]
fn a_source_continues_after_equal_timestamps() {
    let (broker, mut worker, database) = start(
        "CREATE TABLE events (id INTEGER, at TIMESTAMP NOT NULL);
         INSERT INTO events VALUES (1, '1970-01-01 00:00:01'), (2, 1000), (3, '1970-01-01T00:00:01.000Z'), (9, '9999-01-01');",
    );
    let keys = json!({
        "mode": "timestamp", "timestamp.column.name": "at", "batch.max.rows": 2, "topic.prefix": "shop-",
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    });
    let source = config("Source", keys);
    worker.put("in", &source);

    let stored = json!([{"partition": {"protocol": "1", "table": "events"}, "offset": {"timestamp": 1000, "timestamp_nanos": 0}}]);
    eventually("the offset is stored", || {
        (worker.get("/connectors/in/offsets")["offsets"] == stored).then_some(())
    });
    worker.restart(Signal::KILL);
    database
        .execute_batch("INSERT INTO events VALUES (4, 1001)")
        .unwrap();
    worker.put("in", &source);

    let ids: Vec<String> = broker
        .consume("shop-events", 4)
        .iter()
        .map(|row| row["Struct{".len()..][..4].to_owned())
        .collect();
    assert_eq!(ids, ["id=1", "id=2", "id=3", "id=4"]);
}

#[test]
fn a_source_waits_for_the_current_second_to_end_and_rejects_microseconds() {
    let (broker, worker, database) = start(
        "CREATE TABLE events (id INTEGER, at INTEGER NOT NULL);
         INSERT INTO events VALUES (1, unixepoch() - 9000), (9, unixepoch()), (8, unixepoch() + 9000);",
    );
    let keys = json!({
        "mode": "timestamp", "timestamp.column.name": "at", "timestamp.delay.interval.ms": 3_600_000, "poll.interval.ms": 20,
        "value.converter": "org.apache.kafka.connect.storage.StringConverter",
    });
    worker.put("in", &config("Source", keys));
    broker.consume("events", 1);
    database
        .execute_batch("INSERT INTO events VALUES (2, unixepoch() - 8000)")
        .unwrap();
    assert!(broker.consume("events", 2)[1].starts_with("Struct{id=2"));
    database
        .execute_batch("INSERT INTO events VALUES (3, unixepoch() * 1000000)")
        .unwrap();
    assert!(worker.wait_for_failure("in").contains("is not a time"));
}

#[test]
fn a_source_and_a_sink_follow_a_file_that_is_replaced() {
    let (_broker, worker, _) = start("");
    let replace = |name: &str, sql: &str| {
        let new = Connection::open(worker.path("new.db")).unwrap();
        new.execute_batch(&format!(
            "PRAGMA synchronous = OFF; CREATE TABLE t (id INTEGER PRIMARY KEY); {sql}"
        ))
        .unwrap();
        drop(new);
        std::fs::rename(worker.path("new.db"), worker.path(name)).unwrap();
    };
    replace("in.db", "INSERT INTO t VALUES (1)");
    replace("shop.db", "PRAGMA journal_mode = WAL");

    let mut source = config(
        "Source",
        json!({"mode": "incrementing", "poll.interval.ms": 20}),
    );
    source["connection.url"] = "jdbc:sqlite:in.db".into();
    worker.put("in", &source);
    worker.put("out", &config("Sink", json!({"topics": "t"})));
    eventually("the row is committed", || {
        (worker.get("/connectors/out/offsets")["offsets"][0]["offset"]["kafka_offset"] == 1)
            .then_some(())
    });
    for name in ["shop.db", "shop.db-wal", "shop.db-shm"] {
        std::fs::remove_file(worker.path(name)).unwrap();
    }

    replace("shop.db", "PRAGMA journal_mode = WAL");
    replace("in.db", "INSERT INTO t VALUES (1), (2)");
    wait_for_rows(
        &Connection::open(worker.path("shop.db")).unwrap(),
        "SELECT * FROM t",
        &["2"],
    );
}

#[test]
fn a_source_fails_on_a_text_id_column() {
    let (_broker, worker, _database) =
        start("CREATE TABLE events (id NOT NULL); INSERT INTO events VALUES ('1')");
    worker.put(
        "in",
        &config(
            "Source",
            json!({"mode": "incrementing", "incrementing.column.name": "id"}),
        ),
    );
    assert!(worker.wait_for_failure("in").contains("is not an integer"));
}

#[test]
fn a_bulk_query_is_polled_repeatedly_and_unsafe_configs_are_refused() {
    let (broker, worker, _database) = start("CREATE TABLE t (n); INSERT INTO t VALUES (1), (2);");
    let keys = json!({"mode": "bulk", "query": "SELECT sum(n) AS total FROM t;", "topic.prefix": "sums", "poll.interval.ms": 50});
    worker.put("in", &config("Source", keys));

    for row in broker.consume("sums", 2) {
        assert_eq!(
            serde_json::from_str::<Value>(&row).unwrap()["payload"],
            json!({"total": 3})
        );
    }

    let refusals = [
        (
            "Sink",
            json!({"topics": "t", "insert.mode": "update"}),
            "insert.mode=update needs a key",
        ),
        (
            "Sink",
            json!({"topics": "t", "connection.sslmode": "require"}),
            "connection parameter sslmode",
        ),
        (
            "Source",
            json!({"mode": "timestamp", "timestamp.column.name": "at", "query.suffix": "LIMIT 9"}),
            "would lose rows",
        ),
    ];

    for (role, keys, words) in refusals {
        let (status, body) =
            worker.call("PUT", "/connectors/bad/config", Some(&config(role, keys)));
        assert!(status == 400 && body.to_string().contains(words), "{body}");
    }
}
