//! Tests that under `--secure` the services authenticate broker users and enforce their ACLs.

use std::sync::Arc;

use bytes::Bytes;
use ottla_security::http::{HttpClient, Limits};
use ottla_security::tls::ClientTls;
use serde_json::{Value, json};
use test_support::wait::eventually;

use super::{Node, basic_auth_header};

const ANN: &str = "ann:ann-secret";
const FILE_SOURCE: &str = "CREATE SOURCE CONNECTOR f WITH ('connector.class'='FileStreamSource', \
                           'topic'='f', 'file'='/dev/null');";

struct SecuredNode {
    node: Node,
    admin: String,
    client: HttpClient,
    runtime: tokio::runtime::Runtime,
}

impl SecuredNode {
    fn start(more: &[&str]) -> SecuredNode {
        let node = Node::start("all", &[&["--secure"], more].concat());
        let properties = node.read("data-certificates/users/admin/client.properties");
        let password = properties
            .split("password=\"")
            .nth(1)
            .and_then(|rest| rest.split('"').next())
            .expect("a password");
        let authority = node
            .path("data-certificates/server/ca.pem")
            .display()
            .to_string();
        let trust = [
            ("ssl.truststore.type".to_owned(), "PEM".to_owned()),
            ("ssl.truststore.location".to_owned(), authority),
        ];
        let client = HttpClient::new(
            Some(Arc::new(
                ClientTls::new(&trust.into_iter().collect()).expect("valid"),
            )),
            Limits::default(),
        );
        SecuredNode {
            admin: format!("admin:{password}"),
            node,
            client,
            runtime: tokio::runtime::Runtime::new().expect("a runtime"),
        }
    }

    /// Starts a node with a SCRAM user `ann` who has no ACLs.
    fn with_ann() -> SecuredNode {
        let secured = SecuredNode::start(&[]);
        secured.tool(
            "configs --alter --entity-type users --entity-name ann --add-config \
             SCRAM-SHA-256=[password=ann-secret]",
        );
        eventually("ann can log in", || {
            (secured.ask(ANN, "sql", "GET /info").0 == 200).then_some(())
        });
        secured
    }

    fn tool(&self, words: &str) {
        let config = self
            .node
            .path("data-certificates/users/admin/client.properties")
            .display()
            .to_string();
        let output = self.node.tool(
            &words
                .split(' ')
                .chain(["--command-config", &config])
                .collect::<Vec<_>>(),
        );
        assert!(
            output.status.success(),
            "{words}: {}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    fn allow(&self, what: &str) {
        self.tool(&format!("acls --add --allow-principal User:ann {what}"));
    }

    fn request(&self, login: &str, name: &str, request: &str) -> hyper::Request<Bytes> {
        let mut parts = request.splitn(3, ' ');
        let builder = hyper::Request::builder()
            .method(parts.next().unwrap())
            .uri(format!("{}{}", self.node.urls[name], parts.next().unwrap()));
        let builder = builder
            .header("authorization", basic_auth_header(login))
            .header("content-type", "application/json");
        builder
            .body(parts.next().unwrap_or_default().to_owned().into())
            .unwrap()
    }

    /// Sends `METHOD PATH [BODY]`.
    fn ask(&self, login: &str, name: &str, request: &str) -> (u16, String) {
        let response = self
            .runtime
            .block_on(self.client.send(self.request(login, name, request)))
            .expect("a response");
        (
            response.status().as_u16(),
            String::from_utf8_lossy(response.body()).into_owned(),
        )
    }

    /// Retries a request until it succeeds, to allow for ACL propagation and leader election.
    fn succeeds(&self, login: &str, name: &str, request: &str) -> String {
        eventually(request, || {
            Some(self.ask(login, name, request)).filter(|(status, _)| *status < 300)
        })
        .1
    }

    fn is_denied(&self, name: &str, request: &str, right: &str) {
        let (status, text) = self.ask(ANN, name, request);
        assert!(
            status == 403 && text.contains(right),
            "{request}: {status} {text}"
        );
    }
}

fn sql(text: &str) -> String {
    let path = if text.starts_with("SELECT") || text.starts_with("PRINT") {
        "query"
    } else {
        "ksql"
    };
    format!(
        "POST /{path} {}",
        json!({ "ksql": text, "streamsProperties": { "auto.offset.reset": "earliest" } })
    )
}

fn register(subject: &str, schema: &Value, references: &[&str]) -> String {
    let references: Vec<Value> = references
        .iter()
        .map(|name| json!({ "name": name, "subject": name, "version": 1 }))
        .collect();
    format!(
        "POST /subjects/{subject}/versions {}",
        json!({ "schema": schema.to_string(), "references": references })
    )
}

#[test]
fn a_subject_uses_the_acls_of_its_topic() {
    const REGISTRY: &str = "schema-registry";

    let secured = SecuredNode::with_ann();
    let record = |name: &str, field: &str| json!({ "type": "record", "name": name, "fields": [{ "name": "a", "type": field }] });
    secured.succeeds(
        &secured.admin,
        REGISTRY,
        &register("Shared", &record("Shared", "int"), &[]),
    );
    secured.succeeds(
        &secured.admin,
        REGISTRY,
        &register("orders-value", &record("Order", "Shared"), &["Shared"]),
    );
    secured.succeeds(
        &secured.admin,
        REGISTRY,
        &register("Salary", &record("Salary", "long"), &[]),
    );

    secured.succeeds(
        &secured.admin,
        REGISTRY,
        &register("Shared", &record("Shared", "long"), &[]),
    );
    assert_eq!(
        secured.ask(ANN, REGISTRY, "GET /subjects"),
        (200, "[]".to_owned())
    );

    secured.allow("--operation Read --topic orders");
    secured.allow("--operation Write --topic written");
    secured.allow("--operation Write --operation AlterConfigs --topic own");
    secured.succeeds(ANN, REGISTRY, &register("own-value", &json!("int"), &[]));
    assert_eq!(
        secured.succeeds(ANN, REGISTRY, "GET /subjects"),
        r#"["Shared","orders-value","own-value"]"#
    );
    assert!(
        !secured
            .succeeds(ANN, REGISTRY, "GET /schemas")
            .contains("long")
    );

    for request in [
        "GET /schemas/ids/1",
        "GET /schemas/ids/2",
        "GET /subjects/Shared/versions/1",
        r#"PUT /config/own-key {"alias": "Salary"}"#,
    ] {
        secured.succeeds(ANN, REGISTRY, request);
    }

    for (request, right) in [
        ("GET /schemas/ids/3", "describe no topic"),
        ("GET /schemas/ids/4", "describe no topic"),
        (
            "GET /subjects/Shared/versions/latest",
            "Describe on the topic Shared",
        ),
        (
            r#"POST /compatibility/subjects/Shared/versions {"schema": "\"int\""}"#,
            "Describe on the topic Shared",
        ),
        (
            r#"POST /subjects/own-value/versions {"schema": "\"long\"", "id": 2147483647}"#,
            "AlterConfigs on the cluster",
        ),
        (
            r#"POST /subjects/written-value/versions?force=true {"schema": "\"int\""}"#,
            "AlterConfigs on the topic written",
        ),
        (
            "GET /subjects/Salary/versions/1",
            "Describe on the topic Salary",
        ),
        (
            "GET /subjects/own-key/versions/1",
            "Describe on the topic Salary",
        ),
        (
            &register("own-key", &json!("int"), &[]),
            "Write on the topic Salary",
        ),
        (
            &register("own-value", &record("Own", "Salary"), &["Salary"]),
            "Describe on the topic Salary",
        ),
        (
            &register("orders-value", &json!("int"), &[]),
            "Write on the topic orders",
        ),
        (
            "POST /subjects/orders-value/versions/1/tags {}",
            "Write on the topic orders",
        ),
        ("DELETE /subjects/own-value", "Delete on the topic own"),
        (
            r#"PUT /config/orders-value {"compatibility": "NONE"}"#,
            "AlterConfigs on the topic orders",
        ),
        (
            r#"PUT /config {"compatibility": "NONE"}"#,
            "AlterConfigs on the cluster",
        ),
        (
            r#"PUT /mode/:.: {"mode": "READONLY"}"#,
            "AlterConfigs on the cluster",
        ),
        ("GET /metrics", "Describe on the cluster"),
    ] {
        secured.is_denied(REGISTRY, request, right);
    }

    secured.node.logs(&[
        "schema-registry: refused User:ann at 127.0.0.1: DELETE /subjects/own-value",
        "lacks Delete",
    ]);
}

#[test]
fn a_topics_acls_cover_its_record_subjects_and_registered_imports() {
    const REGISTRY: &str = "schema-registry";

    let secured = SecuredNode::with_ann();
    let record = |name: &str, field: &str| json!({ "type": "record", "name": name, "fields": [{ "name": "a", "type": field }] });
    let import = register("Money", &record("Money", "int"), &[]);
    for request in [
        &import,
        &register("pay-value", &record("Payment", "Money"), &["Money"]),
        &register("pay-eu-acme.Paid", &record("acme.Paid", "int"), &[]),
        &register("pay-other", &record("Unrelated", "int"), &[]),
    ] {
        secured.succeeds(&secured.admin, REGISTRY, request);
    }
    secured.allow("--operation Write --topic pay");

    let typed = |subject: &str, schema_type: &str, schema: &str| {
        let body = json!({ "schemaType": schema_type, "schema": schema });
        format!("POST /subjects/{subject}/versions {body}")
    };
    let messages = "syntax = \"proto3\"; package acme; message A {} message B { message C {} }";
    // Python's serializer sends a descriptor. This one has the message `acme.P`.
    let descriptor = "CgdhLnByb3RvEgRhY21lIgMKAVBiBnByb3RvMw==";
    for request in [
        &import,
        &register("pay-acme.Paid", &record("acme.Paid", "int"), &[]),
        &register("pay-acme.Paid", &record("acme.Paid", "long"), &[]),
        &typed("pay-acme.B.C", "PROTOBUF", messages),
        &typed("pay-acme.P", "PROTOBUF", descriptor),
        &typed("pay-Refund", "JSON", r#"{"title": "Refund"}"#),
        "GET /subjects/pay-acme.Paid/versions/latest",
        "GET /subjects/pay-acme.B.C/versions/latest",
    ] {
        secured.succeeds(ANN, REGISTRY, request);
    }
    let missing = secured.ask(ANN, REGISTRY, "GET /subjects/pay-acme.New/versions/1");
    assert_eq!(missing.0, 404, "{missing:?}");

    for request in [
        &register("Money", &record("Money", "long"), &[]),
        &register("pay-eu-acme.Paid", &record("acme.Paid", "long"), &[]),
        &typed("pay-eu-Refund", "JSON", r#"{"title": "eu-Refund"}"#),
        &register("pay-other", &record("other", "int"), &[]),
        &typed("pay-money.proto", "PROTOBUF", messages),
        "GET /subjects/pay-other/versions/1",
        "DELETE /subjects/pay-acme.Paid",
    ] {
        secured.is_denied(REGISTRY, request, "lacks");
    }
}

#[test]
fn connect_needs_rights_on_the_cluster_from_the_callers_own_address() {
    let secured = SecuredNode::with_ann();
    let config = r#"{"connector.class": "FileStreamSource", "topic": "f", "file": "/dev/null"}"#;
    let create = &format!("PUT /connectors/f/config {config}");
    secured.allow("--operation Alter --cluster --allow-host 10.0.0.1");
    secured.is_denied("connect", "GET /connectors", "Describe on the cluster");
    secured.allow("--operation Describe --cluster");
    secured.succeeds(ANN, "connect", "GET /connectors?expand=status");
    secured.is_denied("connect", "GET /connectors?expand=info", "DescribeConfigs");
    secured.is_denied("connect", "GET /connectors/f/config", "DescribeConfigs");

    for request in [
        create,
        &format!("PUT /connector-plugins/FileStreamSource/config/validate {config}"),
        "PUT /connectors/f/p%61use",
    ] {
        secured.is_denied("connect", request, "Alter on the cluster");
    }

    secured.is_denied("sql", &sql(FILE_SOURCE), "Alter on the cluster");
    secured.allow("--operation Alter --cluster --allow-host 127.0.0.1");
    secured.succeeds(ANN, "sql", &sql(FILE_SOURCE));
    secured
        .node
        .logs(&["connect: User:ann at 127.0.0.1: POST /connectors: 201"]);
    secured.tool(
        "configs --alter --entity-type users --entity-name ann --delete-config SCRAM-SHA-256",
    );
    eventually("ann is out", || {
        (secured.ask(ANN, "connect", "GET /connectors").0 == 401).then_some(())
    });
}

#[test]
fn a_statement_needs_the_rights_on_its_topics() {
    let secured = SecuredNode::with_ann();
    let declare = |name: &str| {
        format!(
            "CREATE STREAM {name} (k STRING KEY, n INT) WITH (KAFKA_TOPIC='{name}', \
             VALUE_FORMAT='AVRO', PARTITIONS=1);"
        )
    };
    let totals = "CREATE TABLE totals WITH (KAFKA_TOPIC='totals') AS SELECT k, SUM(n) AS n FROM \
                  pay GROUP BY k;";

    secured.succeeds(
        &secured.admin,
        "sql",
        &sql(&[
            &declare("orders"),
            &declare("pay"),
            totals,
            "INSERT INTO orders VALUES ('a', 1);",
        ]
        .concat()),
    );

    let look_up = sql("SELECT * FROM totals WHERE k = 'a';");

    // Run the pull query as admin first, which caches its plan for all users.
    secured.succeeds(&secured.admin, "sql", &look_up);
    secured.allow("--operation Read --topic orders");
    secured.allow("--operation Create --operation Write --topic own");
    let copy = |from: &str, to: &str| {
        format!("CREATE STREAM {to} WITH (KAFKA_TOPIC='{to}') AS SELECT * FROM {from};")
    };
    secured.succeeds(ANN, "sql", &sql(&copy("orders", "own")));
    assert!(
        secured
            .succeeds(ANN, "sql", &sql("SELECT * FROM orders;"))
            .contains(r#"["a",1]"#)
    );

    let listed = secured
        .succeeds(
            ANN,
            "sql",
            &sql("SHOW STREAMS EXTENDED; SHOW TABLES; SHOW QUERIES; SHOW ALL TOPICS;"),
        )
        .to_lowercase();
    assert!(
        listed.contains("orders") && !listed.contains("pay") && !listed.contains("totals"),
        "{listed}"
    );

    for (statement, right) in [
        ("SELECT * FROM pay;", "Read on the topic pay"),
        (
            "SELECT * FROM totals WHERE k = 'a';",
            "Read on the topic totals",
        ),
        (
            "SELECT * FROM orders o JOIN totals t ON o.k = t.k EMIT CHANGES;",
            "Read on the topic totals",
        ),
        ("PRINT pay;", "Read on the topic pay"),
        ("DESCRIBE pay;", "Describe on the topic pay"),
        (
            "INSERT INTO own SELECT * FROM pay;",
            "Read on the topic pay",
        ),
        (
            "INSERT INTO orders VALUES ('b', 2);",
            "Write on the topic orders",
        ),
        (
            "CREATE STREAM again (v STRING) WITH (KAFKA_TOPIC='pay', VALUE_FORMAT='KAFKA');",
            "Read on the topic pay",
        ),
        (
            "CREATE STREAM other WITH (KAFKA_TOPIC='other', VALUE_FORMAT='JSON') AS SELECT * FROM \
             orders;",
            "Write on the topic other",
        ),
        ("DROP TABLE totals;", "Describe on the topic totals"),
        ("DROP STREAM pay;", "Describe on the topic pay"),
        (
            "ALTER STREAM pay ADD COLUMN n INT;",
            "Describe on the topic pay",
        ),
        (
            "CREATE OR REPLACE STREAM pay (z INT) WITH (KAFKA_TOPIC='pay', VALUE_FORMAT='JSON');",
            "Describe on the topic pay",
        ),
        (
            "CREATE SOURCE TABLE st (k STRING PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='orders', \
             VALUE_FORMAT='JSON');",
            "Write on the topic orders",
        ),
        (
            "ASSERT SCHEMA SUBJECT 'pay-value';",
            "Describe on the topic pay",
        ),
        (
            "ASSERT SCHEMA SUBJECT ':.staging:pay-key';",
            "Describe on the topic pay",
        ),
        ("DROP STREAM own DELETE TOPIC;", "Delete on the topic own"),
        ("TERMINATE ALL;", "Write on the topic totals"),
        ("DROP STREAM own; PAUSE ALL;", "Write on the topic totals"),
        ("SHOW PROPERTIES;", "DescribeConfigs on the cluster"),
    ] {
        secured.is_denied("sql", &sql(statement), right);
    }

    secured.is_denied(
        "sql",
        "POST /inserts-stream {\"target\": \"orders\"}\n{\"k\": \"b\"}\n",
        "Write on the topic orders",
    );
    secured.is_denied("sql", "POST /ksql/terminate {}", "Alter on the cluster");
    secured.is_denied(
        "sql",
        "GET /status/stream/PAY/create",
        "Describe on the cluster",
    );
    secured.succeeds(
        &secured.admin,
        "sql",
        &sql(&[copy("pay", "seen"), copy("seen", "unseen")].concat()),
    );

    secured.allow("--operation Describe --topic seen");
    let described = secured
        .succeeds(ANN, "sql", &sql("DESCRIBE seen EXTENDED;"))
        .to_lowercase();
    assert!(
        !described.contains("pay") && !described.contains("unseen"),
        "{described}"
    );

    let following = secured.runtime.spawn(secured.client.send(secured.request(
        ANN,
        "sql",
        &sql("SELECT * FROM orders EMIT CHANGES;"),
    )));
    eventually("it runs", || {
        secured
            .ask(ANN, "sql", &sql("SHOW QUERIES;"))
            .1
            .contains("PUSH")
            .then_some(())
    });

    secured
        .tool("acls --remove --force --allow-principal User:ann --operation Read --topic orders");
    let response = secured
        .runtime
        .block_on(following)
        .expect("no panic")
        .expect("it ends");
    assert!(String::from_utf8_lossy(response.body()).contains("lacks Read on the topic orders"));
}

#[test]
fn a_sql_only_user_cannot_access_the_other_services() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("analysts"), "ann: ann-secret\n").expect("written");
    let secured = SecuredNode::start(&[&format!(
        "--override=sql.authentication.password.file={}",
        dir.path().join("analysts").display()
    )]);
    let declare = |topic: &str, format: &str| {
        sql(&format!(
            "CREATE STREAM `{topic}` (v STRING) WITH (KAFKA_TOPIC='{topic}', \
             VALUE_FORMAT='{format}', PARTITIONS=1);"
        ))
    };
    secured.succeeds(ANN, "sql", &declare("plain", "JSON"));
    secured.is_denied(
        "sql",
        &sql(FILE_SOURCE),
        "Connect rejected your credentials",
    );

    for topic in ["_schemas", "ottla-connect-configs"] {
        secured.is_denied(
            "sql",
            &declare(topic, "KAFKA"),
            "holds the state of another service",
        );
        secured.is_denied(
            "sql",
            &sql(&format!("PRINT '{topic}' FROM BEGINNING;")),
            "holds the state of another service",
        );
    }

    assert!(
        secured
            .ask(ANN, "sql", &declare("typed", "AVRO"))
            .1
            .contains("refuses the login")
    );
    assert_eq!(
        secured.succeeds(&secured.admin, "schema-registry", "GET /subjects"),
        "[]"
    );
}
