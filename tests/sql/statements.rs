//! Tests of statements on one server: their effects, persistence across restarts, and cleanup.

use serde_json::json;
use test_support::process::Process;
use test_support::wait::eventually;

use crate::fixture::{Broker, CLICKS, Server, TOTALS, ottla};

const COMMANDS: &str = "_confluent-ksql-default__command_topic";

#[test]
fn an_invalid_statement_reports_its_position_and_changes_nothing() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    let error = server
        .try_run(&format!(
            "{CLICKS}\nCREATE STREAM big AS SELECT name, nn FROM clicks;"
        ))
        .unwrap_err();
    assert_eq!(
        (&error["error_code"], &error["place"]["column"]),
        (&json!(40001), &json!(35)),
        "{error}"
    );
    assert_eq!(server.listed("ALL topics", "name"), json!([COMMANDS]));
    assert_eq!(server.listed("streams", "name"), json!([]));

    for name in [
        "bootstrap.servers",
        "ksql.streams.state.dir",
        "producer.sasl.jaas.config",
    ] {
        assert!(
            server
                .refusal(&format!("SET '{name}'='a';"))
                .contains("prohibited")
        );
    }

    let error = server
        .try_run("CREATE SINK CONNECTOR c WITH ('password'='hunter2');")
        .unwrap_err()
        .to_string();
    assert!(
        error.contains("ksql.connect.url") && !error.contains("hunter2"),
        "{error}"
    );
}

#[test]
fn a_restart_keeps_queries_and_state_and_reuses_no_query_id() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    server.run(&format!(
        "{CLICKS} {TOTALS} INSERT INTO clicks VALUES ('a', 1); INSERT INTO clicks VALUES ('a', 2);"
    ));
    server.await_rows("SELECT * FROM totals;", &json!([["a", 3]]));

    let ids = server.listed("queries", "id");
    server.run("PAUSE ALL; INSERT INTO clicks VALUES ('a', 4);");
    drop(server);
    let server = broker.server(&[]);
    assert_eq!(server.listed("queries", "id"), ids);

    eventually("the paused query", || {
        (server.listed("queries", "state") == json!(["PAUSED"])).then_some(())
    });
    server.await_rows("SELECT * FROM totals;", &json!([["a", 3]]));
    server.run("RESUME ALL;");
    server.await_rows("SELECT total FROM totals WHERE name = 'a';", &json!([[7]]));
    server.run(&format!("DROP TABLE totals DELETE TOPIC; {TOTALS}"));
    assert_ne!(server.listed("queries", "id"), ids);

    server.await_rows("SELECT * FROM totals;", &json!([["a", 7]]));
    let insert = "INSERT INTO copy WITH (QUERY_ID='mine') SELECT * FROM clicks;";
    server.run(&format!(
        "{} {insert} TERMINATE mine;",
        CLICKS.replace("clicks", "copy")
    ));
    assert!(server.refusal(insert).contains("Choose another QUERY_ID"));
}

#[test]
fn a_drop_deletes_what_the_query_has_made_and_nothing_else() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    let created = server.run(&format!(
        "{CLICKS} CREATE TABLE by_n AS SELECT n, COUNT(*) c FROM clicks GROUP BY n;"
    ));
    let application = format!(
        "_confluent-ksql-default_query_{}",
        created["commandStatus"]["queryId"].as_str().unwrap()
    );
    let alike = format!("{application}-mine-changelog");
    broker.tool(&format!("topics --create --topic {alike}"), "");
    server.run("INSERT INTO clicks VALUES ('a', 1);");
    server.await_rows("SELECT * FROM by_n;", &json!([[1, 1]]));
    assert!(broker.dir.path().join("state").join(&application).exists());

    server.run("DROP TABLE by_n;");
    eventually("the group to go", || {
        (!broker.tool("groups --list", "").contains(&application)).then_some(())
    });
    assert_eq!(
        server.listed("ALL topics", "name"),
        json!([
            "BY_N",
            "__consumer_offsets",
            "__transaction_state",
            COMMANDS,
            alike,
            "clicks"
        ])
    );
    assert!(!broker.dir.path().join("state").join(&application).exists());

    broker.tool("topics --delete --topic clicks", "");
    assert!(
        server
            .refusal("INSERT INTO clicks VALUES ('a', 1);")
            .contains("does not exist any more")
    );
}

#[test]
fn a_command_topic_that_is_gone_or_foreign_is_refused_and_left_alone() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    server.run(&format!("{CLICKS} {TOTALS}"));
    broker.tool(&format!("topics --delete --topic {COMMANDS} --yes"), "");
    assert!(server.refusal("CREATE TYPE t AS INT;").contains("DEGRADED"));

    server.run("INSERT INTO clicks VALUES ('a', 1);");
    server.await_rows("SELECT * FROM totals;", &json!([["a", 1]]));
    assert!(
        broker
            .server_startup_error(&[])
            .contains("would inherit that state")
    );
    assert!(!broker.tool("topics --list", "").contains(COMMANDS));

    let theirs = "_confluent-ksql-java_command_topic";
    broker.tool(
        &format!("console-producer --topic {theirs}"),
        "{\"statement\":\"CREATE TYPE T AS INT;\",\"version\":15}\n",
    );
    assert!(
        broker
            .server_startup_error(&["ksql.service.id=java"])
            .contains("a statement of ksqlDB at offset 0")
    );
    assert_eq!(
        broker.tool(&format!("get-offsets --topic {theirs}"), ""),
        format!("{theirs}:0:1\n")
    );
}

#[test]
fn a_stray_record_in_the_command_topic_stops_no_server() {
    let broker = Broker::start();
    let server = broker.server(&[]);
    server.run(CLICKS);
    broker.tool(
        &format!("console-producer --topic {COMMANDS}"),
        "oops\n{\"n\":1}\n",
    );
    server.run(TOTALS);
    drop(server);
    assert_eq!(
        broker.server(&[]).listed("tables", "name"),
        json!(["TOTALS"])
    );
}

#[test]
fn an_unreadable_record_is_counted_logged_and_kept_or_it_stops_the_query() {
    let broker = Broker::start();
    let server = broker.server(&[
        "errors.dead.letter.queue.topic.name=dead",
        "ksql.logging.processing.topic.auto.create=true",
        "ksql.logging.processing.stream.auto.create=true",
    ]);
    broker.tool("topics --create --topic dead", "");
    server.run(&format!("{CLICKS} {TOTALS}"));
    broker.tool(
        "console-producer --topic clicks --reader-property parse.key=true",
        "a\tnonsense\na\t{\"N\":5}\n",
    );
    server.await_rows("SELECT * FROM totals;", &json!([["a", 5]]));

    let described =
        || server.run("DESCRIBE totals EXTENDED;")["sourceDescription"]["errorStats"].to_string();
    eventually("the count", || {
        described().contains("unreadable-records: 1").then_some(())
    });
    server.await_rows(
        "SELECT message->deserializationError->`topic` FROM ksql_processing_log;",
        &json!([["clicks"]]),
    );
    assert_eq!(
        broker.tool(
            "console-consumer --topic dead --from-beginning --max-messages 1",
            ""
        ),
        "nonsense\n"
    );

    let created = server.run(
        "SET 'ksql.fail.on.deserialization.error'='true'; CREATE STREAM strict AS SELECT * FROM \
         clicks;",
    );
    let explain = format!(
        "EXPLAIN {};",
        created["commandStatus"]["queryId"].as_str().unwrap()
    );
    let errors = || server.run(&explain)["queryDescription"]["queryErrors"].clone();
    let second = eventually("a second attempt", || {
        errors()[1]["errorMessage"].as_str().map(str::to_owned)
    });
    assert!(second.contains("at offset 0 of clicks-"), "{second}");
}

#[test]
fn a_queries_file_runs_without_a_port_and_a_wrong_one_changes_nothing() {
    let broker = Broker::start();
    let file = broker.dir.path().join("queries.sql");
    let property = format!("ksql.queries.file={}", file.display());
    std::fs::write(&file, format!("{CLICKS}\nDROP STREAM clicks;")).unwrap();
    assert!(
        broker
            .server_startup_error(&[&property])
            .contains("the statement at line 2")
    );
    assert_eq!(broker.tool("topics --list", "").trim(), "");

    std::fs::write(
        &file,
        format!(
            "\u{feff}{CLICKS}\r\nDEFINE k='2';\r\nCREATE STREAM twice AS SELECT name, n * ${{k}} n \
             FROM clicks;"
        ),
    )
    .unwrap();

    let _server = Process::start(&mut broker.server_command(&[&property]), "sql runs");
    broker.tool("console-producer --topic clicks", "{\"N\":4}\n");
    assert_eq!(
        broker.tool(
            "console-consumer --topic TWICE --from-beginning --max-messages 1",
            ""
        ),
        "{\"N\":8}\n"
    );

    let queries = "CREATE STREAM new AS SELECT * FROM clicks; CREATE STREAM twice AS SELECT name, \
                   n * 2 n FROM clicks;";
    std::fs::write(&file, format!("{CLICKS} {queries}")).unwrap();
    assert!(
        broker
            .server_startup_error(&[&property])
            .contains("the query CSAS_TWICE_1 has changed its place")
    );
}

#[test]
fn an_insert_of_a_queries_file_does_not_take_the_group_of_another() {
    let broker = Broker::start();
    let file = broker.dir.path().join("queries.sql");
    let property = format!("ksql.queries.file={}", file.display());
    let declare = |name| {
        format!(
            "CREATE STREAM {name} (v STRING) WITH (KAFKA_TOPIC='{name}', VALUE_FORMAT='KAFKA', \
             PARTITIONS=1);"
        )
    };
    let streams = format!(
        "SET 'auto.offset.reset'='earliest'; {}",
        ["a", "b", "merged"].map(declare).concat()
    );
    std::fs::write(
        &file,
        format!(
            "{streams} INSERT INTO merged SELECT * FROM a; INSERT INTO merged SELECT * FROM b;"
        ),
    )
    .unwrap();

    let _server = Process::start(&mut broker.server_command(&[&property]), "sql runs");
    broker.tool("console-producer --topic a", "x\n");
    assert_eq!(
        broker.tool(
            "console-consumer --topic merged --from-beginning --max-messages 1",
            ""
        ),
        "x\n"
    );

    std::fs::write(
        &file,
        format!("{streams} INSERT INTO merged SELECT * FROM b;"),
    )
    .unwrap();
    assert!(
        broker
            .server_startup_error(&[&property])
            .contains("INSERTQUERY_0 stands in the place of one that read a,")
    );
}

#[test]
fn beside_a_broker_the_server_finds_the_registry_and_connect() {
    let dir = tempfile::tempdir().unwrap();
    let mut command = ottla(&[
        "serve",
        "--ephemeral",
        "--listen",
        "127.0.0.1:0",
        "--with",
        "all,connect",
    ]);

    let server = Server::start(command.env("TMPDIR", dir.path()));
    server.run(&format!(
        "{} INSERT INTO clicks VALUES ('a', 1);",
        CLICKS.replace("JSON", "AVRO")
    ));
    server.run("ASSERT SCHEMA SUBJECT 'clicks-value'; ASSERT TOPIC clicks WITH (PARTITIONS=4);");

    let printed = server.query("PRINT clicks FROM BEGINNING LIMIT 1;").text();
    assert!(
        printed.starts_with("Key format: KAFKA_STRING\nValue format: AVRO\nrowtime: ")
            && printed.contains("key: a, value: {\"N\":"),
        "{printed}"
    );

    let class = "org.apache.kafka.connect.file.FileStreamSinkConnector";
    let create = format!(
        "CONNECTOR `a b` WITH ('connector.class'='{class}', 'topics'='none', 'file'='{}/out');",
        dir.path().display()
    );
    assert!(
        server
            .refusal(&format!("CREATE SOURCE {create}"))
            .contains("CREATE SINK CONNECTOR")
    );
    assert_eq!(
        server.run(&format!("CREATE SINK {create}"))["info"]["config"]["topics"],
        "[hidden]"
    );

    eventually("the connector", || {
        (server.listed("connectors", "state") == json!(["RUNNING (1/1 tasks RUNNING)"]))
            .then_some(())
    });
    assert_eq!(
        server.run("DESCRIBE CONNECTOR `a b`;")["connectorClass"],
        class
    );
    assert_eq!(
        server.run("DROP CONNECTOR `a b`; DROP CONNECTOR IF EXISTS `a b`;")["@type"],
        "warning_entity"
    );

    let datagen = "'connector.class'='io.confluent.kafka.connect.datagen.DatagenConnector', 'quickstart'='STORES', 'maxInterval'='10'";
    server.run(&format!(
        "CREATE SOURCE CONNECTOR stores WITH ({datagen}, 'kafka.topic'='stores'); ASSERT TOPIC \
         stores TIMEOUT 60 SECONDS;"
    ));
    assert!(
        server
            .query("PRINT stores FROM BEGINNING LIMIT 1;")
            .text()
            .contains("store_id")
    );

    server.run(
        "CREATE STREAM configs (a INT) WITH (KAFKA_TOPIC='ottla-connect-configs', \
         VALUE_FORMAT='JSON');",
    );
    assert!(
        server
            .refusal("DROP STREAM configs DELETE TOPIC;")
            .contains("read-only")
    );
    assert_eq!(
        server
            .listed("topics", "name")
            .as_array()
            .unwrap()
            .iter()
            .find(|name| name.to_string().contains("connect")),
        None
    );
}

#[test]
fn a_query_that_began_at_the_end_of_an_empty_topic_misses_nothing_while_it_is_down() {
    let broker = Broker::start();
    let server = broker.server(&["auto.offset.reset=latest"]);
    server.run(&format!("{CLICKS} {TOTALS}"));
    server.await_rows("SELECT * FROM totals;", &json!([]));
    drop(server);
    broker.tool(
        "console-producer --topic clicks --reader-property parse.key=true",
        "a\t{\"N\":5}\n",
    );
    broker
        .server(&["auto.offset.reset=latest"])
        .await_rows("SELECT * FROM totals;", &json!([["a", 5]]));
}

#[test]
fn a_property_is_applied_or_rejected_under_each_alias() {
    let broker = Broker::start();
    assert!(
        broker
            .server_startup_error(&["auto.offset.reset=erliest"])
            .contains("earliest, latest")
    );

    let server = broker
        .server(&["ksql.properties.overrides.denylist=max.request.size,cache.max.bytes.buffering"]);
    for name in [
        "ksql.streams.producer.max.request.size",
        "statestore.cache.max.bytes",
    ] {
        assert!(
            server
                .refusal(&format!("SET '{name}'='1';"))
                .contains("prohibited"),
            "{name}"
        );
    }

    let names = [
        "auto.offset.reset",
        "ksql.variable.substitution.enable",
        "auto.ofset.reset",
        "ksql.service.id",
        "max.request.size",
    ];
    assert_eq!(
        names.map(|name| server.get(&format!("/is_valid_property/{name}")) == true),
        [true, true, false, false, false]
    );

    let shown = server.run(
        "DEFINE a='1'; SET 'ksql.variable.substitution.enable'='false'; DEFINE b='${a}'; SHOW \
         VARIABLES;",
    );
    assert!(shown["variables"].to_string().contains("${a}"), "{shown}");
}

#[test]
#[ignore = "slow"]
fn a_small_request_cannot_cause_an_unbounded_response() {
    let broker = Broker::start();
    let script = format!(
        "DEFINE a='{}'; {}",
        "x".repeat(900_000),
        "SHOW VARIABLES;".repeat(40)
    );
    assert!(
        broker
            .server(&[])
            .refusal(&script)
            .contains("This statement and the later ones have not run")
    );
}

#[test]
fn the_command_line_overrides_the_properties_file_and_secrets_are_masked() {
    let broker = Broker::start();
    let file = broker.dir.path().join("server.properties");
    let lines = "ksql.streams.bootstrap.servers=nonsense\nksql.streams.auto.offset.reset=latest\n\
                 sasl.oauthbearer.assertion.private.key.passphrase=hunter2\n";
    std::fs::write(&file, lines).unwrap();
    let shown = Server::start(broker.server_command(&[]).arg(&file))
        .run("SHOW PROPERTIES;")
        .to_string();
    assert!(
        shown.contains("passphrase") && !shown.contains("hunter2") && !shown.contains("latest"),
        "{shown}"
    );
}

#[test]
fn a_server_runs_no_command_for_a_secret() {
    let broker = Broker::start();
    let trace = broker.dir.path().join("ran");
    let command = format!("sasl.password.command=touch {}", trace.display());
    let error = broker.server_startup_error(&[
        "security.protocol=SASL_PLAINTEXT",
        "sasl.mechanism=PLAIN",
        "sasl.username=u",
        &command,
    ]);
    assert!(
        error.contains("runs no commands") && !trace.exists(),
        "{error}"
    );
}
