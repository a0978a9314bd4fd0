//! Tests that a query over a limit fails with an error naming it, and the server keeps running.

use std::io::Write;
#[cfg(target_os = "linux")]
use std::path::Path;

use serde_json::json;
use test_support::wait::eventually;

use crate::fixture::{Broker, Server};

const SOURCE: &str = "CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', \
                      VALUE_FORMAT='JSON', PARTITIONS=1);\
                      CREATE TABLE t AS SELECT k, SUM(n) n FROM s GROUP BY k; INSERT INTO s VALUES \
                      ('a', 1);";

fn server_with_a_row(broker: &Broker, properties: &[&str]) -> Server {
    let server = broker.server(properties);
    server.run(SOURCE);
    server.await_rows("SELECT n FROM t WHERE k = 'a';", &json!([[1]]));
    server
}

/// Returns a list of `count` copies of `item`, with `#` replaced by the item's number.
fn list(count: usize, item: &str) -> String {
    (0..count)
        .map(|number| item.replace('#', &number.to_string()))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Starts a persistent query and returns its id.
fn create(server: &Server, statement: &str) -> String {
    server.run(statement)["commandStatus"]["queryId"]
        .as_str()
        .expect(statement)
        .to_owned()
}

fn await_error(server: &Server, id: &str, words: &str) {
    eventually(format!("{words} in the errors of {id}"), || {
        let query = &server.run(&format!("EXPLAIN {id};"))["queryDescription"];
        query["queryErrors"]
            .to_string()
            .contains(words)
            .then_some(())
    });
}

fn assert_fails(server: &Server, query: &str, words: &str) {
    let error = server.rows(query).expect_err(query);
    assert!(
        error["message"].as_str().unwrap().contains(words),
        "{words}: {error}"
    );
}

#[test]
fn every_operator_enforces_the_row_size_limit() {
    const LIMIT: &str = "ksql.query.row.max.bytes";

    let broker = Broker::start();
    let server = server_with_a_row(
        &broker,
        &[
            "ksql.query.row.max.bytes=100000",
            "ksql.query.retry.backoff.initial.ms=60000",
        ],
    );

    // Each expression produces a 32,000-byte value.
    let series = "GENERATE_SERIES(n, 2000)";
    let text = "LPAD('', 32000 + n + #, 'x')";

    let nested = format!("ARRAY_LENGTH(ARRAY[{}])", list(4, series));
    for columns in [
        list(4, &format!("{series} c#")),
        nested.clone(),
        format!(
            "TRANSFORM(GENERATE_SERIES(n, 200), x => STRUCT({} := x))",
            "A".repeat(1000)
        ),
        format!("TRANSFORM(GENERATE_SERIES(n, 4), x => {series})"),
    ] {
        for from in ["s", "s EMIT CHANGES", "t WHERE k = 'a'", "t"] {
            assert_fails(&server, &format!("SELECT {columns} FROM {from};"), LIMIT);
        }
    }

    for query in [
        format!("SELECT n FROM s WHERE {nested} > 0;"),
        format!(
            "SELECT {} FROM s EMIT CHANGES;",
            list(4, &format!("EXPLODE({series}) c#"))
        ),
        format!(
            "SELECT n FROM s PARTITION BY {} EMIT CHANGES;",
            list(4, text)
        ),
        format!(
            "SELECT COUNT(*) FROM s GROUP BY {} EMIT CHANGES;",
            list(4, text)
        ),
        format!(
            "SELECT {} FROM s GROUP BY k EMIT CHANGES;",
            list(4, &format!("COLLECT_LIST({text}) c#"))
        ),
        format!(
            "SELECT n FROM t WHERE k IN ({});",
            list(4, "LPAD('', 32000 + #, 'x')")
        ),
    ] {
        assert_fails(&server, &query, LIMIT);
    }

    assert!(
        server
            .refusal("INSERT INTO s VALUES (LPAD('', 200000, 'x'), 1);")
            .contains(LIMIT)
    );

    await_error(
        &server,
        &create(
            &server,
            &format!("CREATE STREAM wide AS SELECT k, {nested} FROM s;"),
        ),
        LIMIT,
    );

    let one_after_another = list(20, &format!("ARRAY_LENGTH({series}) c#"));
    let in_a_loop = format!(
        "REDUCE(GENERATE_SERIES(n, 20), {series}, (a, x) => ARRAY_SORT(a))[1], \
         TRANSFORM(GENERATE_SERIES(n, 20), x => {series}[1])[1]"
    );

    for columns in [one_after_another, in_a_loop] {
        let rows = server
            .rows(&format!("SELECT {columns} FROM t WHERE k = 'a';"))
            .expect("values that have died do not count");
        assert!(rows[0][1].is_number(), "{rows}");
    }
}

#[test]
#[ignore = "slow"]
fn the_results_of_one_record_are_limited() {
    let broker = Broker::start();
    let small = [
        "ksql.query.memory.max.bytes=1000000",
        "statestore.memory.max.bytes=1000000",
        "ksql.query.retry.backoff.initial.ms=60000",
    ];
    let server = server_with_a_row(&broker, &small);

    for statement in [
        "CREATE STREAM many AS SELECT k, EXPLODE(GENERATE_SERIES(n, 1000)) e, LPAD('', 10000, 'x') \
         x FROM s;",
        "CREATE TABLE hops AS SELECT k, MAX(LPAD('', 10000, 'x')) x FROM s WINDOW HOPPING (SIZE \
         1000 SECONDS, ADVANCE BY 1 SECOND) GROUP BY k;",
    ] {
        await_error(
            &server,
            &create(&server, statement),
            "ksql.query.memory.max.bytes",
        );
    }

    server.run("INSERT INTO s VALUES ('a', 1);");
    server.await_rows("SELECT n FROM t WHERE k = 'a';", &json!([[2]]));
}

#[test]
fn a_query_that_would_exceed_a_limit_again_waits_to_be_resumed() {
    let broker = Broker::start();
    let server = server_with_a_row(
        &broker,
        &[
            "ksql.query.row.max.bytes=100000",
            "ksql.query.retry.backoff.max.ms=1",
        ],
    );

    let id = create(
        &server,
        "CREATE STREAM wide AS SELECT k, LPAD('', 200000 * n, 'x') x FROM s;",
    );
    let errors = || {
        server.run(&format!("EXPLAIN {id};"))["queryDescription"]["queryErrors"]
            .as_array()
            .map_or(0, Vec::len)
    };
    await_error(&server, &id, &format!("RESUME {id};"));
    server.run("INSERT INTO s VALUES ('a', 1);");
    server.await_rows("SELECT n FROM t WHERE k = 'a';", &json!([[2]]));
    assert_eq!(errors(), 1);

    server.run(&format!("RESUME {id};"));
    eventually("it has tried again", || (errors() == 2).then_some(()));
}

#[test]
fn a_row_that_is_too_large_for_its_topic_does_not_repeat_its_neighbours() {
    let broker = Broker::start();
    let server = broker.server(&[
        "ksql.query.retry.backoff.max.ms=1",
        "commit.interval.ms=600000",
    ]);
    server.run(SOURCE);

    let id = create(
        &server,
        "CREATE STREAM wide AS SELECT k, LPAD('', n, 'x') x FROM s;",
    );

    let written = || {
        broker
            .tool(
                "console-consumer --topic WIDE --from-beginning --exit-at-end",
                "",
            )
            .lines()
            .count()
    };
    eventually("the first row", || (written() == 1).then_some(()));

    // No commit follows this row.
    server.run("INSERT INTO s VALUES ('a', 2);");
    eventually("the second row", || (written() == 2).then_some(()));
    server.run("INSERT INTO s VALUES ('a', 1200000);");
    await_error(&server, &id, &format!("RESUME {id};"));
    assert_eq!(written(), 2);
}

#[test]
fn a_row_that_the_broker_refuses_does_not_hide_those_behind_it() {
    let broker = Broker::start();

    // With compression, only the broker can detect that a row is too large.
    let server = broker.server(&[
        "ksql.query.retry.backoff.max.ms=1",
        "compression.type=lz4",
        "processing.guarantee=at_least_once",
    ]);
    server.run(
        "CREATE STREAM s (k STRING KEY, n INT) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='JSON', \
         PARTITIONS=1);",
    );
    broker.tool(
        "topics --create --topic wide --partitions 4 --config max.message.bytes=2000",
        "",
    );

    // The first row commits immediately, so every retry starts with the oversized second row.
    let rows: String = (0..20)
        .map(|at| {
            format!(
                "k{at}|{}\n",
                json!({"n": if at == 1 { 900_000 } else { 1 }})
            )
        })
        .collect();

    broker.tool(
        "console-producer --topic s --reader-property parse.key=true --reader-property \
         key.separator=|",
        &rows,
    );

    let id = create(
        &server,
        "CREATE STREAM wide WITH (KAFKA_TOPIC='wide', PARTITIONS=4) AS SELECT k, LPAD('', n, 'x') \
         x FROM s;",
    );
    await_error(&server, &id, &format!("RESUME {id};"));
}

#[test]
#[ignore = "slow"]
fn an_oversized_aggregate_does_not_stop_other_groups() {
    let broker = Broker::start();
    let server = server_with_a_row(&broker, &[]);
    server.run(
        "CREATE TABLE books AS SELECT k, COLLECT_LIST(LPAD('', n, 'x')) pages, COUNT(*) c FROM s \
         GROUP BY k;",
    );
    server.run(&format!(
        "{} INSERT INTO s VALUES ('quiet', 1);",
        "INSERT INTO s VALUES ('busy', 300000);".repeat(5)
    ));
    let sizes = "SELECT k, ARRAY_LENGTH(pages), c FROM books;";
    server.await_rows(
        sizes,
        &json!([["a", 1, 1], ["busy", 3, 5], ["quiet", 1, 1]]),
    );
    assert_eq!(server.metric("ottla_sql_processing_log_entries_total"), 2.0);
}

#[test]
#[ignore = "slow"]
fn large_rows_that_wait_for_their_readers_share_a_limit() {
    let broker = Broker::start();
    let server = server_with_a_row(&broker, &["ksql.query.large.rows.max.bytes=50000000"]);
    let huge = format!(
        "SELECT {} FROM t WHERE k = 'a';",
        list(2, "GENERATE_SERIES(n, 1000000) c#")
    );
    let mut unread = server.query(&huge);
    std::io::Read::read_exact(&mut unread, &mut [0; 100_000]).unwrap();
    assert_fails(&server, &huge, "ksql.query.large.rows.max.bytes");
    assert_eq!(
        server.rows("SELECT ARRAY_LENGTH(GENERATE_SERIES(n, 1000)) FROM t WHERE k = 'a';"),
        Ok(json!([[1000]]))
    );

    drop(unread);
    eventually("room for the row", || server.rows(&huge).ok());
    let many =
        server.rows("SELECT EXPLODE(GENERATE_SERIES(n, 6)), GENERATE_SERIES(n, 600000) FROM s;");
    assert_eq!(
        many.map(|rows| rows.as_array().map(Vec::len)),
        Ok(Some(6)),
        "a query waits for its own rows to go"
    );
}

/// Builds a query in which each column makes four million function calls.
fn expensive_query(from: &str) -> String {
    format!(
        "SELECT {} FROM {from};",
        list(
            150,
            "REDUCE(GENERATE_SERIES(n, 2000), 0, (a, b) => REDUCE(GENERATE_SERIES(n, 2000), 0, (c, \
             d) => d)) c#"
        )
    )
}

#[test]
fn pull_queries_and_rows_have_time_limits() {
    let broker = Broker::start();
    assert_fails(
        &server_with_a_row(&broker, &["ksql.query.pull.timeout.ms=200"]),
        &expensive_query("t"),
        "ksql.query.pull.timeout.ms",
    );
    assert_fails(
        &broker.server(&["ksql.query.row.timeout.ms=200"]),
        &expensive_query("s EMIT CHANGES"),
        "ksql.query.row.timeout.ms",
    );
}

#[test]
fn an_expensive_lookup_does_not_block_the_only_request_thread() {
    let broker = Broker::start();
    let mut command = broker.server_command(&[
        "ksql.query.pull.timeout.ms=3600000",
        "ksql.query.row.timeout.ms=3600000",
    ]);
    let server = Server::start(command.env("TOKIO_WORKER_THREADS", "1"));
    server.run(SOURCE);
    server.await_rows("SELECT n FROM t WHERE k = 'a';", &json!([[1]]));

    let before = server.metric("ottla_sql_pull_queries_total");
    let body = json!({ "sql": expensive_query("t WHERE k = 'a'") }).to_string();
    let mut asker = server.connect();
    write!(
        asker,
        "POST /query-stream HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    eventually("the look-up", || {
        (server.metric("ottla_sql_pull_queries_total") > before).then_some(())
    });
    assert_eq!(
        server.get("/info")["KsqlServerInfo"]["serverStatus"],
        "RUNNING"
    );
    assert_eq!(
        server.rows("SELECT n + 1 FROM t WHERE k = 'a';"),
        Ok(json!([[2]]))
    );

    asker.set_nonblocking(true).unwrap();
    assert!(asker.peek(&mut [0]).is_err(), "the look-up has ended");
}

#[test]
fn queries_respect_the_open_file_limit() {
    const LIMIT: &str = "ksql.max.open.files";
    let broker = Broker::start();
    let server = server_with_a_row(&broker, &["ksql.max.open.files=10"]);
    let first = server.query("SELECT * FROM s EMIT CHANGES;");
    assert_eq!(first.status, 200);
    for query in ["SELECT * FROM s EMIT CHANGES;", "PRINT s;"] {
        assert_fails(&server, query, LIMIT);
    }
    let copy = "CREATE STREAM copy AS SELECT * FROM s;";
    assert!(server.refusal(copy).contains(LIMIT));
    drop(first);
    eventually("room for the query", || server.try_run(copy).ok());
    server.await_rows("SELECT n FROM t WHERE k = 'a';", &json!([[1]]));
}

#[cfg(target_os = "linux")]
fn count_nonempty_files(folder: &Path) -> usize {
    let count = |path: &Path| {
        if path.is_dir() {
            count_nonempty_files(path)
        } else {
            usize::from(path.metadata().is_ok_and(|file| file.len() > 0))
        }
    };
    std::fs::read_dir(folder)
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| count(&entry.path()))
        .sum()
}

#[test]
#[ignore = "slow"]
#[cfg(target_os = "linux")]
fn a_query_that_runs_out_of_memory_twice_is_quarantined_until_resumed() {
    let broker = Broker::start();
    let marks = broker.dir.path().join("state/ottla-marks");
    let lax = [
        "ksql.query.row.max.bytes=2000000000",
        "ksql.query.row.timeout.ms=3600000",
    ];
    let mut server = server_with_a_row(&broker, &lax);
    server.run(
        "CREATE STREAM rare (n INT) WITH (KAFKA_TOPIC='rare', VALUE_FORMAT='JSON', PARTITIONS=1);",
    );

    // This query allocates a gigabyte and then runs for a long time.
    let memory = list(25, "GENERATE_SERIES(n, 1000000) m#");
    let id = create(
        &server,
        &expensive_query("rare").replace(
            "SELECT ",
            &format!("CREATE STREAM greedy AS SELECT {memory}, "),
        ),
    );

    server.run("INSERT INTO rare VALUES (1);");
    for ends in 1..=2 {
        eventually("the mark", || {
            (count_nonempty_files(&marks) == ends).then_some(())
        });
        drop(server);
        server = broker.server(if ends == 1 { &lax } else { &[] });
    }

    await_error(&server, &id, &format!("RESUME {id};"));
    assert_eq!(
        server.run(&format!("EXPLAIN {id};"))["queryDescription"]["state"],
        "ERROR"
    );

    server.run("INSERT INTO s VALUES ('b', 1);");
    server.await_rows("SELECT n FROM t WHERE k = 'b';", &json!([[1]]));
    server.run(&format!("RESUME {id};"));
    await_error(&server, &id, "ksql.query.row.max.bytes");
}

#[test]
fn queries_reject_a_config_topic_and_copy_similar_records_unchanged() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    let config = r#"{"properties":{"connector.class":"Sink","pin":"hunter2"}}"#;
    let records = format!(
        "connector-a|{config}\ntask-a-0|{config}\nsession-key|{}\n",
        r#"{"key":"hunter2","algorithm":"HmacSHA256","creation-timestamp":1}"#
    );

    for (stream, topic) in [("configs", "connect-configs"), ("jobs", "job-configs")] {
        server.run(&format!(
            "CREATE STREAM {stream} (k STRING KEY, v STRING) WITH (KAFKA_TOPIC='{topic}', \
             FORMAT='KAFKA', PARTITIONS=1);"
        ));
        broker.tool(
            &format!(
                "console-producer --topic {topic} --property parse.key=true --property \
                 key.separator=|"
            ),
            &records,
        );
    }

    let printed = server
        .query("PRINT 'connect-configs' FROM BEGINNING LIMIT 3;")
        .text();
    assert!(
        printed.matches("[hidden]").count() == 3 && !printed.contains("hunter2"),
        "{printed}"
    );
    assert!(
        server
            .refusal("CREATE STREAM copy AS SELECT * FROM configs;")
            .contains("may contain passwords")
    );

    for query in [
        "SELECT * FROM configs;",
        "SELECT * FROM configs EMIT CHANGES LIMIT 1;",
    ] {
        assert!(
            server.query(query).text().contains("may contain passwords"),
            "{query}"
        );
    }

    server.run("CREATE STREAM copy AS SELECT * FROM jobs;");
    for query in [
        "PRINT 'job-configs' FROM BEGINNING LIMIT 3;",
        "SELECT * FROM copy EMIT CHANGES LIMIT 3;",
    ] {
        assert_eq!(
            server.query(query).text().matches("hunter2").count(),
            3,
            "{query}"
        );
    }
}

#[test]
fn a_stored_query_on_topics_named_like_connects_fails_only_if_they_are_compacted() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    for name in ["offsets", "status", "configs"] {
        server.run(&format!(
            "CREATE STREAM d_{name} (v STRING) WITH (KAFKA_TOPIC='device-{name}', FORMAT='KAFKA', \
             PARTITIONS=1);"
        ));
    }

    broker.tool("console-producer --topic device-configs", "lamp\n");
    server.run("CREATE STREAM copy AS SELECT * FROM d_configs;");
    assert!(
        server
            .query("SELECT * FROM copy EMIT CHANGES LIMIT 1;")
            .text()
            .contains("lamp")
    );
    assert_eq!(
        broker.tool("topics export", "").matches("device-").count(),
        3
    );

    drop(server);
    broker.tool(
        "configs --alter --topic device-configs --add-config cleanup.policy=compact --yes",
        "",
    );

    let server = broker.server(&[]);
    eventually("it fails", || {
        server
            .run("SHOW QUERIES EXTENDED;")
            .to_string()
            .contains("may contain passwords")
            .then_some(())
    });
}
