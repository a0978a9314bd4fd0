//! Tests of query start offsets. `latest` applies at statement time, and skips nothing later.

use std::process::Stdio;

use serde_json::json;
use test_support::process::Process;
use test_support::wait::eventually;

use crate::fixture::{Broker, Server};

const LATEST: [&str; 2] = [
    "auto.offset.reset=latest",
    "group.streams.heartbeat.interval.ms=100",
];
const SOURCE: &str = "CREATE STREAM s (v STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='KAFKA', \
                      PARTITIONS=1);\
                      INSERT INTO s VALUES ('old');";
const GROUP: &str = "_confluent-ksql-default_query_CSAS_COPY_0";
const COPY: &str = "CREATE STREAM copy AS SELECT * FROM s;";
const COUNTS: &str = "CREATE STREAM s (k STRING KEY, v STRING) WITH (KAFKA_TOPIC='s', \
                      VALUE_FORMAT='JSON', PARTITIONS=1);\
                      CREATE TABLE counts AS SELECT k, COUNT(*) FROM s GROUP BY k;";

/// Adds a partition to the source topic, and immediately writes a record to it.
fn add_partition(broker: &Broker, partition: usize, value: &str) {
    broker.tool(
        &format!(
            "topics --alter --topic s --partitions {} --yes",
            partition + 1
        ),
        "",
    );
    broker.tool(
        &format!("produce s --partition {partition}"),
        &format!("{value}\n"),
    );
}

fn stop(mut server: Server) {
    drop(server.process.stdin.take());
    eventually("the end of the server", || {
        server.process.try_wait().unwrap()
    });
}

/// Starts a server that leaves its consumer groups when [`stop`] is called.
fn start(broker: &Broker) -> Server {
    Server::start(
        broker
            .server_command(&LATEST)
            .arg("--until-stdin-ends")
            .stdin(Stdio::piped()),
    )
}

#[test]
fn a_persistent_query_reads_a_new_partition_from_its_start_also_after_a_restart() {
    let broker = Broker::start();
    let server = start(&broker);
    server.run(&format!("{SOURCE} {COPY}"));
    add_partition(&broker, 1, "a");
    server.await_rows("SELECT * FROM copy;", &json!([["a"]]));
    stop(server);
    add_partition(&broker, 2, "b");
    start(&broker).await_rows("SELECT * FROM copy;", &json!([["a"], ["b"]]));
}

#[test]
fn a_query_whose_next_record_or_group_is_gone_skips_nothing_that_is_left() {
    let broker = Broker::start();
    let server = start(&broker);
    server.run(&format!("{SOURCE} {COPY}"));
    stop(server);
    broker.tool("produce s", "a\n");
    broker.tool(&format!("streams-groups --delete --group {GROUP}"), "");

    let server = start(&broker);
    server.await_rows("SELECT * FROM copy;", &json!([["a"]]));
    stop(server);
    broker.tool("produce s", "deleted\nb\n");
    let file = broker.dir.path().join("offsets.json");
    std::fs::write(
        &file,
        json!({ "version": 1, "partitions": [{ "topic": "s", "partition": 0, "offset": 3 }] })
            .to_string(),
    )
    .unwrap();
    broker.tool(
        &format!("delete-records --offset-json-file {}", file.display()),
        "",
    );
    start(&broker).await_rows("SELECT * FROM copy;", &json!([["a"], ["b"]]));
}

#[test]
fn a_recreated_service_ignores_old_offsets_of_a_query_with_the_same_name() {
    let broker = Broker::start();
    let server = start(&broker);
    server.run(&format!("{SOURCE} {COPY} INSERT INTO s VALUES ('a');"));
    server.await_rows("SELECT * FROM copy;", &json!([["a"]]));
    stop(server);
    broker.tool(&format!("streams-groups --delete --group {GROUP}"), "");
    broker.tool(
        "topics --yes --delete --topic _confluent-ksql-default__command_topic",
        "",
    );
    eventually("the end of the command topic", || {
        (!broker.tool("topics --list", "").contains("command_topic")).then_some(())
    });
    let server = start(&broker);
    server.run(&format!("{SOURCE} {COPY} INSERT INTO s VALUES ('b');"));
    server.await_rows("SELECT * FROM copy;", &json!([["a"], ["b"]]));
}

#[test]
fn queries_without_offsets_go_on_from_the_servers_copy_and_warn_if_that_is_gone_too() {
    let broker = Broker::start();
    let delete_offsets = || {
        for query in ["CTAS_COUNTS_0", "CSAS_COPY_1"] {
            broker.tool(
                &format!(
                    "streams-groups --delete-offsets --all-input-topics --group \
                     _confluent-ksql-default_query_{query}"
                ),
                "",
            );
        }
    };

    let server = start(&broker);
    server.run(&format!("{COUNTS} {COPY} INSERT INTO s VALUES ('a', 'v');"));
    server.await_rows("SELECT * FROM counts;", &json!([["a", 1]]));
    server.await_rows("SELECT k FROM copy;", &json!([["a"]]));
    stop(server);
    delete_offsets();

    let server = start(&broker);
    server.run("INSERT INTO s VALUES ('a', 'v'); INSERT INTO s VALUES ('b', 'v');");
    server.await_rows("SELECT * FROM counts;", &json!([["a", 2], ["b", 1]]));
    server.await_rows("SELECT k FROM copy;", &json!([["a"], ["a"], ["b"]]));
    assert!(
        server.run("DESCRIBE copy EXTENDED;")["warnings"]
            .to_string()
            .contains("the group has lost offsets")
    );

    stop(server);

    delete_offsets();
    std::fs::remove_dir_all(broker.dir.path().join("state")).unwrap();
    let log = broker.dir.path().join("server.log");
    let _server = Server::start(
        broker
            .server_command(&LATEST)
            .stderr(std::fs::File::create(&log).unwrap()),
    );

    for words in [
        "has state but no committed offset",
        "its output COPY has been written before",
    ] {
        eventually(words, || {
            std::fs::read_to_string(&log)
                .unwrap()
                .contains(words)
                .then_some(())
        });
    }
}

#[test]
fn a_push_query_and_print_read_a_new_partition_from_its_start() {
    let broker = Broker::start();
    let server = broker.server(&LATEST);
    server.run(SOURCE);
    let pushed = server.query("SELECT * FROM s EMIT CHANGES LIMIT 1;");
    let printed = server.query("PRINT 's' LIMIT 1;");
    add_partition(&broker, 1, "new");
    assert!(printed.text().contains("value: new, partition: 1"));
    assert_eq!(pushed.lines().nth(1), Some(json!(["new"])));
}

#[test]
fn print_uses_the_sessions_offset_reset() {
    let broker = Broker::start();
    let server = broker.server(&LATEST);
    server.run(SOURCE);
    let body =
        json!({ "sql": "PRINT 's' LIMIT 1;", "properties": { "auto.offset.reset": "earliest" } });
    assert!(
        server
            .send("POST /query-stream", &[], &body.to_string())
            .text()
            .contains("value: old")
    );
}

#[test]
fn a_query_without_stored_ends_applies_latest_only_at_its_first_start() {
    let broker = Broker::start();
    broker.tool("topics --create --topic s --partitions 1", "");
    broker.tool("produce s", "old\n");
    let file = broker.dir.path().join("queries.sql");
    std::fs::write(
        &file,
        format!("CREATE STREAM s (v STRING) WITH (KAFKA_TOPIC='s', VALUE_FORMAT='KAFKA'); {COPY}"),
    )
    .unwrap();

    let queries = format!("ksql.queries.file={}", file.display());
    let run = || {
        Process::start(
            &mut broker.server_command(&[LATEST[0], LATEST[1], &queries]),
            "sql runs",
        )
    };
    let first = run();

    eventually("the first offsets", || {
        let is_listed = broker.tool("groups --list", "").contains(GROUP);
        let offsets = || {
            broker.tool(
                &format!("streams-groups --describe --offsets --verbose --group {GROUP}"),
                "",
            )
        };
        (is_listed
            && offsets()
                .lines()
                .any(|line| line.split_whitespace().skip(1).take(3).eq(["s", "0", "1"])))
        .then_some(())
    });

    drop(first);
    add_partition(&broker, 1, "new");
    let _second = run();
    assert_eq!(
        broker.tool(
            "console-consumer --topic COPY --from-beginning --max-messages 1",
            ""
        ),
        "new\n"
    );
}
