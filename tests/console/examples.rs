//! A valid request for every route, and a cluster on which they succeed in route table order.

use std::path::PathBuf;

use ottla_console::{Kind, ROUTES, Route};
use serde_json::{Value, json};
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::fixture::{Browser, Ksql, Process};

/// Must not appear in any response, command or log line.
pub(crate) const SECRET: &str = "hunter2";
pub(crate) const MARKUP: &str = "<img src=x onerror=alert(1)>\u{202e}\u{1b}[2J";

pub(crate) fn acl(name: &str) -> Value {
    json!([{"principal": "User:ann", "host": "*", "resourceType": "TOPIC", "name": name, "pattern": "LITERAL", "operation": "READ", "permission": "ALLOW"}])
}

pub(crate) fn record_schema(fields: Value) -> Value {
    json!({"subject": "typed-value", "type": "AVRO", "text": json!({"type": "record", "name": "R", "fields": fields}).to_string()})
}

/// Returns a valid request. It panics for an unknown route, so that no route goes untested.
pub(crate) fn example(route: &Route) -> Value {
    match route.name {
        "session" | "logout" | "overview" | "topics" | "groups" | "brokers" | "transactions"
        | "acls" | "users" | "quotas" | "subjects" | "connectors" | "connectors/plugins"
        | "sql/catalog" => json!({}),
        "login" => json!({"token": "wrong", "user": "nobody", "password": SECRET}),
        "find" => json!({"text": "ord"}),
        "topic" | "topic/producers" | "topic/subjects" | "records/scan" | "records/table"
        | "records/export" => json!({"topic": "orders"}),
        "topic/create" => {
            json!({"topic": "new", "partitions": 2, "configs": {"retention.ms": "-1"}})
        }
        "topic/partitions" => json!({"topic": "doomed", "partitions": 3}),
        "topic/truncate" | "topic/delete" => json!({"topic": "doomed"}),
        "configs" => json!({"resource": "topic", "name": "orders"}),
        "configs/alter" => {
            json!({"resource": "topic", "name": "orders", "changes": {"cleanup.policy": "compact,delete"}})
        }
        "record" | "records/resend" => json!({"topic": "orders", "partition": 0, "offset": "0"}),
        "records/produce" => {
            json!({"topic": "orders", "key": {"text": "k"}, "value": {"text": "00ff", "as": "hex"}})
        }
        "records/import" => {
            json!({"topic": "orders", "lines": "\u{feff}{\"key\":\"a\",\r\n\"value\":\"b\"}"})
        }
        "group" | "group/delete" => json!({"group": MARKUP}),
        "group/reset" => json!({"group": MARKUP, "to": "latest"}),
        "group/delete-offsets" => json!({"group": MARKUP, "topic": "orders"}),
        "brokers/elect" => json!({"type": "preferred"}),
        "brokers/reassign" => {
            json!({"moves": [{"topic": "orders", "partition": 0, "replicas": [1]}]})
        }
        "transaction/abort" => json!({"id": "open"}),
        "acls/create" => json!({"acls": acl("another")}),
        "acls/delete" => json!({"acls": acl("other")}),
        "acls/may" => {
            json!({"principal": "User:ann", "operation": "READ", "resourceType": "TOPIC", "name": "another"})
        }
        "user/set" => json!({"user": "bob", "mechanism": "SCRAM-SHA-256", "password": SECRET}),
        "user/delete" => json!({"user": "ann", "mechanism": "SCRAM-SHA-256"}),
        "quotas/alter" => {
            json!({"entity": {"user": "ann", "client-id": null}, "changes": {"producer_byte_rate": 1000}})
        }
        "subject" | "subject/sample" | "subject/delete" => json!({"subject": "typed-value"}),
        "subject/diff" => json!({"subject": "typed-value", "from": 1, "to": 1}),
        "subject/check" | "subject/register" => record_schema(
            json!([{"name": "n", "type": "long"}, {"name": "m", "type": "int", "default": 0}]),
        ),
        "subject/level" => json!({"subject": "typed-value", "level": "FULL"}),
        "connector" | "connector/dead-letters" | "connector/replay" => json!({"connector": "sink"}),
        "connector/validate" | "connector/configure" => {
            json!({"connector": "sink", "changes": {"errors.log.enable": "false"}})
        }
        "connector/clear-ledger" => json!({"connector": "sink", "table": "t"}),
        "connector/control" => json!({"connector": "sink", "action": "pause"}),
        "sql/kind" | "sql/query" => json!({"sql": "SELECT * FROM s EMIT CHANGES"}),
        "sql/execute" => {
            json!({"sql": format!("INSERT INTO s (a) VALUES (1); CREATE SINK CONNECTOR c WITH \
                                   ('password'='{SECRET}');")})
        }
        other => panic!("{other} has no example"),
    }
}

pub(crate) fn authenticated_routes() -> impl Iterator<Item = (&'static Route, Value)> {
    ROUTES
        .iter()
        .filter(|route| route.kind() != Kind::Entry)
        .map(|route| (route, example(route)))
}

pub(crate) struct Harness {
    pub(crate) serve: Process,
    pub(crate) ksql: Ksql,
    /// A session with full permissions on the broker's co-located console.
    pub(crate) owner: Browser,
}

impl Harness {
    pub(crate) fn start() -> Harness {
        let acls = [
            "--override",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "--override",
            "super.users=User:ANONYMOUS",
        ];

        let serve = Process::serve(
            &[
                &acls[..],
                &[
                    "--ephemeral",
                    "--with",
                    "all",
                    "--override",
                    "ui.allow.connectors=true",
                ],
            ]
            .concat(),
        );

        let owner = Browser::open(&serve, None);
        create_example_resources(&owner);

        serve.tool(&[
            "consumer-groups",
            "--reset-offsets",
            "--group",
            MARKUP,
            "--topic",
            "orders",
            "--to-earliest",
            "--execute",
        ]);

        serve.transaction("open", "doomed", "open", None);
        Harness {
            serve,
            ksql: Ksql::start(false),
            owner,
        }
    }

    /// Starts `ottla ui` for this cluster and its services.
    pub(crate) fn console(&self, words: &[&str]) -> (Process, Browser) {
        let mut command = ottla(&[
            "ui",
            "--port",
            "0",
            "--bootstrap-server",
            &self.serve.broker(),
            "--sql",
            &self.ksql.url,
        ]);
        command.args([
            "--schema-registry",
            &self.serve.address("schema-registry"),
            "--connect",
            &self.serve.address("connect"),
        ]);
        let console = Process::start(command.args(words));
        let browser = Browser::open(&console, None);
        (console, browser)
    }

    /// Dumps all cluster state that a route can modify.
    pub(crate) fn state(&self) -> String {
        let tools = [
            &["topics", "--describe"][..],
            &[
                "get-offsets",
                "--exclude-internal-topics",
                "--topic",
                "orders|doomed|in",
            ],
            &["groups", "--list"],
        ];

        let mut state: Vec<String> = tools.map(|words| self.serve.tool(words)).into();
        state.push(
            self.serve
                .tool(&["consumer-groups", "--describe", "--group", MARKUP]),
        );
        state.extend(
            ["acls", "users", "quotas", "subjects"]
                .map(|route| self.owner.ask(route, json!({})).to_string()),
        );
        state.push(
            self.owner
                .ask("subject", json!({"subject": "typed-value"}))
                .to_string(),
        );

        let connector = self.owner.ask("connector", json!({"connector": "sink"}));
        state
            .extend([&connector["config"], &connector["connector"]["state"]].map(Value::to_string));
        state.extend(
            self.ksql
                .requests()
                .lines()
                .filter(|line| line.contains("INSERT") || line.contains("CONNECTOR"))
                .map(str::to_owned),
        );

        state.join("\n")
    }
}

pub(crate) fn create_example_resources(owner: &Browser) {
    for topic in ["orders", "doomed", "in"] {
        owner.change("topic/create", json!({"topic": topic, "partitions": 1}));
        let record = json!({"topic": topic, "key": {"text": MARKUP}, "value": {"text": MARKUP}, "headers": [{"name": MARKUP, "value": MARKUP}]});
        owner.change("records/produce", record);
    }

    owner.change("acls/create", json!({"acls": acl("other")}));
    owner.change(
        "user/set",
        json!({"user": "ann", "mechanism": "SCRAM-SHA-256", "password": SECRET}),
    );
    owner.change(
        "subject/register",
        record_schema(json!([{"name": "n", "type": "long"}])),
    );

    let config = json!({
        "connector.class": "FileStreamSink", "topics": "in", "file": "sunk", "key.converter": "StringConverter", "value.converter": "JsonConverter",
        "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead", "errors.deadletterqueue.context.headers.enable": "true",
        "consumer.override.ssl.key.password": SECRET,
    });
    owner.change(
        "connector/configure",
        json!({"connector": "sink", "isNew": true, "changes": config}),
    );
    eventually("the record is a dead letter", || {
        (owner
            .post("connector/dead-letters", &json!({"connector": "sink"}))
            .json()["waiting"]
            == 1)
            .then_some(())
    });

    // Poll, because statuses are published through a topic and can lag behind the task.
    eventually("the sink is shown as running", || {
        let sink = owner.ask("connector", json!({"connector": "sink"}))["connector"].take();
        (sink["state"] == "RUNNING" && sink["tasks"][0]["state"] == "RUNNING").then_some(())
    });
}

pub(crate) fn read_password(file: &std::path::Path) -> String {
    let own =
        ottla_wire::common::properties::parse(&std::fs::read_to_string(file).expect("readable"))
            .expect("valid");
    own["sasl.jaas.config"]
        .split("password=\"")
        .nth(1)
        .and_then(|rest| rest.split('"').next())
        .expect("a password")
        .to_owned()
}

/// Finds the admin client config that `--secure` generated under `folder`.
pub(crate) fn admin_file(folder: &std::path::Path) -> Option<PathBuf> {
    let mut paths = std::fs::read_dir(folder)
        .ok()?
        .flatten()
        .map(|entry| entry.path());
    paths.find_map(|path| {
        if path.ends_with("admin/client.properties") {
            Some(path)
        } else {
            admin_file(&path)
        }
    })
}
