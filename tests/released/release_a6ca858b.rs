//! Tests that the services load the data of release a6ca858b. `tests/released/a6ca858b/make` says
//! what it holds.
//!
//! The Streams file in `services/state` has counts that its changelog lacks, so seeing them proves
//! that it was loaded.

use serde_json::{Value, json};
use test_support::http::http;
use test_support::wait::wait_until;

use super::node::Node;
use super::{OPENINGS, copy_of};

const ORDER_1: &str =
    r#"{"type":"record","name":"Order","fields":[{"name":"item","type":"string"}]}"#;
const ORDER_2: &str = r#"{"type":"record","name":"Order","fields":[{"name":"item","type":"string"},{"name":"n","type":"int","default":1}]}"#;
const MONEY: &str = "syntax = \"proto3\";\n\nmessage Money {\n  int64 cents = 1;\n}\n";
const BILL: &str =
    "syntax = \"proto3\";\n\nimport \"money.proto\";\n\nmessage Bill {\n  Money total = 1;\n}\n";
const NOTE: &str = r#"{"type":"object","properties":{"text":{"type":"string"}}}"#;

/// The REST API of one of a node's services.
struct Api<'a>(&'a str);

impl Api<'_> {
    fn send(&self, method: &str, path: &str, body: Option<Value>) -> (u16, Value) {
        let headers = ["Accept: application/json"];
        http(self.0, method, path, &headers, body.as_ref()).expect("a response")
    }

    fn get(&self, path: &str) -> Value {
        let (status, body) = self.send("GET", path, None);
        assert_eq!(status, 200, "{path}: {body}");
        body
    }

    fn statement(&self, text: &str) -> (u16, Value) {
        self.send("POST", "/ksql", Some(json!({ "ksql": text })))
    }

    fn await_state(&self, connector: &str, state: &str, tasks: Value) {
        wait_until(format!("{connector} is {state}"), || {
            let (_, status) = self.send("GET", &format!("/connectors/{connector}/status"), None);
            status["connector"]["state"] == state && columns(&status["tasks"], &["state"]) == tasks
        });
    }
}

/// Returns these fields of each object in a list.
fn columns(list: &Value, names: &[&str]) -> Value {
    let row = |object: &Value| Value::from_iter(names.iter().map(|name| object[name].clone()));
    Value::from_iter(list.as_array().into_iter().flatten().map(row))
}

fn assert_registry_is_whole(node: &Node<'_>) {
    let registry = Api(&node.urls["schema-registry"]);

    let schemas = registry.get("/schemas");
    assert_eq!(
        columns(
            &schemas,
            &["subject", "version", "id", "schemaType", "schema"]
        ),
        json!([
            ["bills-value", 1, 4, "PROTOBUF", BILL],
            ["money.proto", 1, 3, "PROTOBUF", MONEY],
            ["notes-value", 1, 5, "JSON", NOTE],
            ["orders-value", 1, 1, "AVRO", ORDER_1],
            ["orders-value", 2, 2, "AVRO", ORDER_2],
        ])
    );
    assert_eq!(
        columns(&schemas, &["guid", "ts"]),
        json!([
            [
                "ffdaa1e5-254d-b7a4-c1e1-29bde929e337",
                1_798_538_978_696_i64
            ],
            [
                "5a593f7e-eaae-7fca-2eac-858056a9aff7",
                1_798_538_978_647_i64
            ],
            [
                "0317cee1-b8fb-65d0-6fc6-8dd1fe0b93b4",
                1_798_538_978_968_i64
            ],
            [
                "5d9b4417-c7c6-4e3b-5a1a-5d686baf5aac",
                1_798_538_978_008_i64
            ],
            [
                "2a76a8f9-87e2-188e-ad36-bd8241741ea4",
                1_798_538_978_197_i64
            ],
        ])
    );

    assert_eq!(
        columns(&schemas[0]["references"], &["name", "subject", "version"]),
        json!([["money.proto", "money.proto", 1]])
    );
    assert_eq!(
        registry.get("/subjects/money.proto/versions/1/referencedby"),
        json!([4])
    );

    // The subject gone-value was deleted softly.
    assert_eq!(
        registry
            .send("GET", "/subjects/gone-value/versions", None)
            .0,
        404
    );
    assert_eq!(
        columns(
            &registry.get("/schemas/ids/1/versions?deleted=true"),
            &["subject", "version"]
        ),
        json!([["gone-value", 1], ["orders-value", 1]])
    );

    assert_eq!(registry.get("/config")["compatibilityLevel"], "BACKWARD");
    assert_eq!(
        registry.get("/config/orders-value")["compatibilityLevel"],
        "FULL_TRANSITIVE"
    );
    assert_eq!(registry.get("/mode/notes-value")["mode"], "READONLY");

    assert_eq!(
        node.run("ottla avro-console-consumer --topic orders --from-beginning --max-messages 1"),
        "{\"item\":\"tea\",\"n\":2}\n"
    );
}

fn assert_registry_continues(node: &Node<'_>) {
    let registry = Api(&node.urls["schema-registry"]);
    let register = |subject: &str| {
        let path = format!("/subjects/{subject}/versions");
        registry.send("POST", &path, Some(json!({ "schema": "\"int\"" })))
    };

    assert_eq!(register("new-value").1["id"], 6);
    assert_eq!(register("orders-value").1["error_code"], 40901);
    assert_eq!(register("notes-value").1["error_code"], 42205);
    assert_eq!(
        registry.send("DELETE", "/subjects/gone-value?permanent=true", None),
        (200, json!([1]))
    );
}

fn assert_connect_is_whole(node: &Node<'_>) {
    let connect = Api(&node.urls["connect"]);
    connect.await_state("source", "RUNNING", json!([["RUNNING"]]));
    connect.await_state("sink", "PAUSED", json!([["PAUSED"]]));

    assert_eq!(
        connect.get("/")["kafka_cluster_id"],
        "M_0a3YmNToe1S04237mm4A"
    );
    assert_eq!(
        connect.get("/connectors/source/config"),
        json!({ "connector.class": "FileStreamSource", "file": "lines.txt", "name": "source", "topic": "lines" })
    );
    assert_eq!(
        connect.get("/connectors/sink/config"),
        json!({ "connector.class": "FileStreamSink", "file": "copy.txt", "name": "sink", "topics": "lines" })
    );
    assert_eq!(
        connect.get("/connectors/source/tasks")[0]["config"]["file"],
        "lines.txt"
    );
    assert_eq!(
        connect.get("/connectors/source/topics")["source"]["topics"],
        json!(["lines"])
    );

    let offsets = |connector: &str| {
        let offsets = connect.get(&format!("/connectors/{connector}/offsets"));
        columns(&offsets["offsets"], &["partition", "offset"])
    };
    assert_eq!(
        offsets("source"),
        json!([[{ "filename": "lines.txt" }, { "position": 8 }]])
    );
    assert_eq!(
        offsets("sink"),
        json!([[{ "kafka_partition": 0, "kafka_topic": "lines" }, { "kafka_offset": 2 }]])
    );
    assert_eq!(node.run("ottla consume lines"), "one\ntwo\n");
}

fn assert_connect_continues(node: &Node<'_>) {
    const LINES: &str = "one\ntwo\nthree\n";
    let connect = Api(&node.urls["connect"]);

    node.run("echo three >> lines.txt");
    assert_eq!(connect.send("PUT", "/connectors/sink/resume", None).0, 202);
    node.await_output("cat copy.txt", LINES);
    assert_eq!(node.run("ottla consume lines"), LINES);

    // The standalone worker has its offset in a file. It stops when the consumer ends.
    node.run(
        "{ ottla console-consumer --topic alone --from-beginning --max-messages 3 > alone.txt; true; } \
         | ottla connect standalone.properties alone.properties --port 0 --until-stdin-ends \
         --override bootstrap.servers=$KAFKA_BOOTSTRAP_SERVERS",
    );
    assert_eq!(node.run("cat alone.txt"), LINES);

    assert_eq!(connect.send("PUT", "/connectors/source/stop", None).0, 204);
    connect.await_state("source", "STOPPED", json!([]));
    assert_eq!(
        connect.send("DELETE", "/connectors/source/offsets", None).0,
        200
    );
    for path in ["/connectors/source", "/connectors/sink"] {
        assert_eq!(connect.send("DELETE", path, None).0, 204);
    }
}

/// Waits until the two tables have these results for a user.
fn await_results(node: &Node<'_>, name: &str, total: i32, clicks: i32) {
    let total = json!({ "NAME": name, "TOTAL": total });
    let hour = json!({
        "NAME": name,
        "WINDOWSTART": 1_699_999_200_000_i64,
        "WINDOWEND": 1_700_002_800_000_i64,
        "CLICKS": clicks,
    });

    for (table, row) in [("totals", total), ("hourly", hour)] {
        let query = format!("SELECT * FROM {table} WHERE name = '{name}'");
        node.await_output(
            &format!("ottla sql $KSQL_URL --output json \"{query}\""),
            &format!("{row}\n"),
        );
    }
}

fn assert_sql_is_whole(node: &Node<'_>) {
    let sql = Api(&node.urls["sql"]);
    await_results(node, "ada", 3, 2);
    await_results(node, "bob", 5, 1);

    assert_eq!(
        columns(
            &sql.statement("SHOW TABLES;").1[0]["tables"],
            &["name", "topic", "keyFormat", "valueFormat", "isWindowed"]
        ),
        json!([
            ["HOURLY", "HOURLY", "KAFKA", "JSON", true],
            ["TOTALS", "TOTALS", "KAFKA", "JSON", false],
        ])
    );
    wait_until("both queries run", || {
        columns(
            &sql.statement("SHOW QUERIES;").1[0]["queries"],
            &["id", "state"],
        ) == json!([["CTAS_TOTALS_0", "RUNNING"], ["CTAS_HOURLY_1", "RUNNING"]])
    });
    assert_eq!(sql.statement("DESCRIBE dropped;").1["error_code"], 40001);

    // The columns of `orders` were inferred from the registry.
    for (statement, texts) in [
        ("SHOW TYPES", ["PLACE", "STRUCT<CITY VARCHAR(STRING)>"]),
        (
            "DESCRIBE orders",
            ["ITEM  | VARCHAR(STRING)", "N     | INTEGER"],
        ),
    ] {
        let printed = node.run(&format!("ottla sql $KSQL_URL '{statement}'"));
        assert!(texts.iter().all(|text| printed.contains(text)), "{printed}");
    }

    assert_eq!(
        node.run("ottla sql -b $KAFKA_BOOTSTRAP_SERVERS 'SELECT * FROM clicks' --output json"),
        "{\"ROWKEY\":\"ada\",\"N\":1,\"TS\":1700000000000}\n\
         {\"ROWKEY\":\"ada\",\"N\":2,\"TS\":1700000001000}\n\
         {\"ROWKEY\":\"bob\",\"N\":5,\"TS\":1700000002000}\n"
    );
}

fn assert_sql_continues(node: &Node<'_>) {
    node.run("ottla sql $KSQL_URL \"INSERT INTO clicks VALUES ('ada', 4, 1700000003000)\"");
    await_results(node, "ada", 7, 3);

    // The query's number follows those of the stored commands.
    let (_, created) =
        Api(&node.urls["sql"]).statement("CREATE STREAM later AS SELECT * FROM clicks;");
    assert_eq!(
        created[0]["commandStatus"]["queryId"], "CSAS_LATER_3",
        "{created}"
    );
}

#[test]
fn the_services_of_a6ca858b_open_whole_and_continue() {
    let (_keep, folder) = copy_of("a6ca858b/services");
    for opening in 1..=OPENINGS {
        let node = Node::start(&folder);
        assert_registry_is_whole(&node);
        assert_connect_is_whole(&node);
        assert_sql_is_whole(&node);

        if opening == OPENINGS {
            assert_registry_continues(&node);
            assert_connect_continues(&node);
            assert_sql_continues(&node);
        }
        node.stop();
    }
}
