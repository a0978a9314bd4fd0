//! Tests of pull query plan caching, and of the windows shown by `DESCRIBE`.

use serde_json::{Value, json};
use test_support::wait::eventually;

use crate::fixture::{Broker, CLICKS, Server, TOTALS, ottla};

#[test]
fn a_repeated_query_reads_the_clock_again() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    server.run(&format!(
        "{CLICKS} CREATE TABLE w AS SELECT name, SUM(n) n FROM clicks WINDOW TUMBLING (SIZE 1 \
         MILLISECOND) GROUP BY name;"
    ));
    let until_now = "SELECT n FROM w WHERE name = 'a' AND WINDOWSTART <= UNIX_TIMESTAMP();";
    server.await_rows(until_now, &json!([]));
    server.run("INSERT INTO clicks VALUES ('a', 7);");
    server.await_rows(until_now, &json!([[7]]));
}

#[test]
#[ignore = "slow"]
fn a_query_that_differs_only_in_its_key_is_answered_as_if_it_were_the_first() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    let rows = ["'a', 1", "'b', 2", "'', 7", "'a''b', -2", "'2', 2147483647"]
        .map(|row| format!("INSERT INTO clicks VALUES ({row});"));
    let by_n =
        "CREATE TABLE by_n AS SELECT n, MAX(name) name FROM clicks GROUP BY n HAVING n <> 7;";
    server.run(&format!("{CLICKS} {TOTALS} {by_n} {}", rows.concat()));

    for (table, count) in [("totals", 5), ("by_n", 4)] {
        eventually("the rows", || {
            server
                .rows(&format!("SELECT * FROM {table};"))
                .ok()
                .filter(|rows| rows[count - 1].is_array())
        });
    }

    let strings = [
        "'a'",
        "'b'",
        "''",
        "'a''b'",
        "'2'",
        "'z'",
        "'a' OR name = 'b'",
        "'a' -- 'b'\n",
        "'a' LIMIT 0",
        "'a' LIMIT 1",
        "'${k}'",
    ];

    let numbers = [
        "1",
        "2",
        "-2",
        "-1",
        "- 2",
        "7",
        "002",
        "2147483647",
        "2147483648",
        "1 + 1",
        "1.0",
        "2 LIMIT 2",
        "2 LIMIT 1",
        "",
    ];

    let conditions = [
        "totals WHERE name = ",
        "by_n WHERE n = ",
        "by_n WHERE n=",
        "totals WHERE total = ",
        "by_n WHERE n > ",
    ];

    let ask = |sql: String| -> Vec<Value> {
        let body = json!({ "sql": sql, "sessionVariables": { "k": "b" } }).to_string();
        let lines = server.send("POST /query-stream", &[], &body).lines();
        lines
            .map(|line| {
                if line.is_array() {
                    line
                } else {
                    json!([line["columnNames"], line["error_code"]])
                }
            })
            .collect()
    };

    for condition in conditions {
        for key in strings.iter().chain(&numbers) {
            // A trailing comment bypasses the plan cache.
            let planned = ask(format!("SELECT * FROM {condition}{key} /**/;"));
            assert_eq!(
                ask(format!("SELECT * FROM {condition}{key};")),
                planned,
                "{condition}{key}"
            );
        }
    }
}

#[test]
fn a_description_says_which_row_would_close_the_next_window() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    let insert = |name: &str, n: i32, time: i64| {
        server.run(&format!(
            "INSERT INTO s (ROWTIME, k, n) VALUES ({time}, '{name}', {n});"
        ))
    };
    server.run(
        "CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', FORMAT='JSON', \
         PARTITIONS=1);",
    );

    for (table, window) in [("t", "TUMBLING (SIZE"), ("u", "SESSION (")] {
        let window = format!("WINDOW {window} 10 MILLISECONDS, GRACE PERIOD 5 MILLISECONDS)");
        server.run(&format!(
            "CREATE TABLE {table} AS SELECT k, COUNT(*) n FROM s {window} WHERE n > 0 GROUP BY k \
             EMIT FINAL;"
        ));
    }

    // The windows are read from the store, but the task publishes `status` slightly later.
    let expect = |table: &str, open: u32, closing: u32, time: u32, status: &str| {
        let [closing, time] = [closing, time].map(|ms| format!("1970-01-01T00:00:00.{ms:03}"));
        let line = format!(
            "open-windows: {open}, next-close: when partition 0 gets a row of {closing} or later \
             (its newest is of {time})"
        );
        eventually(format!("{line}, and {status}"), || {
            let text = server
                .run(&format!("DESCRIBE {table} EXTENDED;"))
                .to_string();
            (text.contains(&line) && text.contains(status)).then_some(text)
        })
    };

    [("k", 1, 1), ("k", 1, 2), ("dropped", 0, 99), ("j", 1, 14)]
        .into_iter()
        .for_each(|(name, n, time)| _ = insert(name, n, time));
    expect("t", 2, 15, 14, "stream-time: 1970-01-01T00:00:00.099");
    expect("u", 2, 18, 14, "state: RUNNING");
    [("k", 1, 15), ("k", 1, 3), ("j", 1, 18)]
        .into_iter()
        .for_each(|(name, n, time)| _ = insert(name, n, time));
    let described = expect("t", 2, 25, 18, "drops the late record");
    assert!(!described.contains("late_to"), "{described}");
}

#[test]
fn a_lookup_does_not_starve_an_in_process_registry() {
    let mut command = ottla(&[
        "serve",
        "--ephemeral",
        "--listen",
        "127.0.0.1:0",
        "--with",
        "schema-registry,sql",
    ]);
    let server = Server::start(command.env("TOKIO_WORKER_THREADS", "1"));
    server.run(
        "CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', FORMAT='AVRO', \
         PARTITIONS=1);",
    );
    server.run(
        "CREATE TABLE t AS SELECT k, SUM(n) n FROM s GROUP BY k; INSERT INTO s VALUES ('a', 7);",
    );
    server.await_rows("SELECT * FROM t WHERE k = 'a';", &json!([["a", 7]]));
}
