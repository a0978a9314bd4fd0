//! Tests that a change never does anything other than what its preview says.

use std::io::{Read, Write};
use std::net::TcpStream;

use ottla_console::Kind;
use serde_json::{Value, json};
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::examples::{Harness, authenticated_routes};
use crate::fixture::{Browser, Process, closed_address};

fn call_registry(serve: &Process, line: &str, body: Value) {
    let url = serve.address("schema-registry");
    let body = body.to_string();
    let mut answer = String::new();
    let host = url.trim_start_matches("http://").trim_end_matches('/');
    let mut stream = TcpStream::connect(host).expect("the registry listens");
    let headers = format!(
        "Host: {host}\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {}",
        body.len()
    );
    stream
        .write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes())
        .expect("it reads");
    stream.read_to_string(&mut answer).expect("it answers");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}

#[test]
fn a_script_deletes_no_topic_that_its_preview_cannot_name() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    let create = |topic: &str| {
        format!(
            "CREATE STREAM s (v INT) WITH (kafka_topic='{topic}', partitions=1, \
             value_format='JSON');"
        )
    };
    let preview = |sql: String| browser.post("sql/execute", &json!({"sql": sql, "preview": true}));
    browser.change("sql/execute", json!({"sql": create("junk")}));
    assert_eq!(
        preview(format!(
            "DROP STREAM s; {} DROP STREAM s DELETE TOPIC;",
            create("orders")
        ))
        .problem(),
        "invalid"
    );

    let recreated = preview(format!("DROP STREAM s DELETE TOPIC; {}", create("orders"))).json();
    assert!(
        recreated["warnings"][0]
            .to_string()
            .contains("which is 'junk'"),
        "{recreated}"
    );
}

#[test]
fn fields_with_an_encryption_rule_are_never_produced_in_plaintext() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    for (topic, is_disabled, problem) in [
        ("ENCRYPT", false, "unsupported"),
        ("CEL", false, "unsupported"),
        ("ENCRYPT_PAYLOAD", true, ""),
    ] {
        let rule = json!({"name": "r", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": topic, "disabled": is_disabled});
        let schema = json!({"schema": r#""string""#, "ruleSet": {"domainRules": [rule]}});
        call_registry(
            &serve,
            &format!("POST /subjects/{topic}-value/versions"),
            schema,
        );
        browser.change("topic/create", json!({"topic": topic}));
        let record =
            json!({"topic": topic, "value": {"text": r#""123""#, "as": "schema"}, "preview": true});
        assert_eq!(browser.post("records/produce", &record).problem(), problem);
    }
}

#[test]
fn a_subject_is_not_changed_by_its_alias() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    browser.change(
        "subject/register",
        json!({"subject": "real", "type": "AVRO", "text": r#""int""#}),
    );
    call_registry(&serve, "PUT /config/nick", json!({"alias": "real"}));

    let deletion = browser.post(
        "subject/delete",
        &json!({"subject": "nick", "preview": true}),
    );
    let level = browser.post(
        "subject/level",
        &json!({"subject": "nick", "level": "FULL", "preview": true}),
    );

    for reply in [deletion, level] {
        assert!(
            reply.body.contains("is an alias of 'real'"),
            "{}",
            reply.body
        );
    }
}

#[test]
fn an_acl_that_would_match_nothing_gets_a_warning() {
    let authorizer =
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let serve = Process::serve(&[
        "--ephemeral",
        "--with",
        "all",
        "--override",
        authorizer,
        "--override",
        "super.users=User:ANONYMOUS",
    ]);

    let browser = Browser::open(&serve, None);
    for (field, value, warning) in [
        ("principal", "user:ann", "will match nobody"),
        ("host", "localhost", "write one IP address"),
        ("host", "::1", "write 0:0:0:0:0:0:0:1"),
        ("name", "pay*", "not a wildcard"),
        ("name", "*.pay", "not a wildcard"),
        ("principal", "User:ann*", "not a wildcard"),
        ("principal", "User: ann", "part of the name"),
        ("principal", "User:*", "first ACL"),
        ("name", "pay ", "part of the name"),
        ("host", "127.0.0.1", "first ACL"),
    ] {
        let mut acl = json!({
            "principal": "User:ann", "resourceType": "TOPIC", "name": "pay", "pattern": "PREFIXED", "operation": "READ", "permission": "DENY",
        });
        acl[field] = value.into();
        let preview = browser.ask("acls/create", json!({"acls": [acl], "preview": true}));
        assert!(
            preview["warnings"][0].to_string().contains(warning),
            "{preview}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn every_change_is_tied_to_its_cluster_and_to_the_topics_that_it_names() {
    let harness = Harness::start();
    let (_console, browser) = harness.console(&["--allow-connectors"]);
    let before = harness.state();

    for (route, mut request) in
        authenticated_routes().filter(|(route, _)| route.kind() == Kind::Change)
    {
        let topics: &[&str] = match route.name {
            "topic/partitions" | "topic/truncate" | "topic/delete" => &["doomed"],
            "configs/alter"
            | "records/produce"
            | "records/resend"
            | "records/import"
            | "group/reset"
            | "group/delete-offsets"
            | "brokers/reassign" => &["orders"],
            "connector/replay" => &["dead", "in"],
            "sql/execute" => &["s"],
            // Creating a topic needs no pin: it fails anyway if the topic now exists.
            name => {
                assert!(
                    request.get("topic").is_none() || name == "topic/create",
                    "{name} names a topic"
                );
                &[]
            }
        };

        request["preview"] = true.into();
        let preview = browser.ask(route.name, request.clone());
        request["preview"] = false.into();
        request["confirm"] = preview["confirm"].clone();

        for place in topics
            .iter()
            .map(|topic| format!("/topics/{topic}"))
            .chain(["/cluster".to_owned()])
        {
            request["pinned"] = preview["pinned"].clone();
            *request["pinned"]
                .pointer_mut(&place)
                .unwrap_or_else(|| panic!("{}: {preview}", route.name)) = "another".into();
            let reply = browser.post(route.name, &request);
            assert!(
                reply.body.contains("look at a new preview"),
                "{} {place}: {}",
                route.name,
                reply.body
            );
        }
    }

    assert_eq!(harness.state(), before);
}

#[test]
fn deleting_a_topic_invalidates_its_preview() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    let declare = |topic: &str| {
        let sql = format!(
            "CREATE STREAM s (v INT) WITH (kafka_topic='{topic}', partitions=1, \
             value_format='JSON');"
        );
        browser.change("sql/execute", json!({"sql": sql}));
    };

    let confirmed = |route: &str, mut request: Value| {
        request["preview"] = true.into();
        let preview = browser.ask(route, request.clone());
        request["preview"] = false.into();
        request["confirm"] = preview["confirm"].clone();
        request["pinned"] = preview["pinned"].clone();
        request
    };

    declare("jobs");
    let deletion = confirmed("topic/delete", json!({"topic": "jobs"}));
    let drop = confirmed("sql/execute", json!({"sql": "DROP STREAM s DELETE TOPIC"}));
    assert_eq!(drop["confirm"], "jobs");

    browser.change("sql/execute", json!({"sql": "DROP STREAM s"}));
    declare("orders");
    assert!(
        browser
            .post("sql/execute", &drop)
            .body
            .contains("would now touch topic 'orders'")
    );

    browser.ask("topic/delete", deletion.clone());
    eventually("it is created again", || {
        browser
            .post("topic/create", &json!({"topic": "jobs"}))
            .problem()
            .is_empty()
            .then_some(())
    });
    assert!(
        browser
            .post("topic/delete", &deletion)
            .body
            .contains("of the preview was deleted")
    );
}

#[test]
fn a_preview_lists_dependents_or_warns_that_it_cannot() {
    let serve = Process::serve(&[
        "--ephemeral",
        "--with",
        "all",
        "--override",
        "ui.allow.connectors=true",
    ]);

    let browser = Browser::open(&serve, None);
    let sql = "CREATE STREAM raw (v STRING) WITH (kafka_topic='lines', partitions=1, \
               value_format='KAFKA'); CREATE STREAM other (v STRING) WITH (kafka_topic='other', \
               partitions=1, value_format='KAFKA'); CREATE STREAM copied AS SELECT * FROM raw;";
    browser.change("sql/execute", json!({"sql": sql}));

    for (name, changes) in [
        (
            "importer",
            json!({"connector.class": "FileStreamSource", "topic": "lines", "file": "absent"}),
        ),
        (
            "by-pattern",
            json!({"connector.class": "FileStreamSink", "topics.regex": "li.*", "file": "a"}),
        ),
        (
            "failing",
            json!({"connector.class": "FileStreamSink", "topics": "other", "file": "b", "errors.deadletterqueue.topic.name": "lines"}),
        ),
        (
            "unrelated",
            json!({"connector.class": "FileStreamSink", "topics": "other", "file": "c"}),
        ),
    ] {
        browser.change(
            "connector/configure",
            json!({"connector": name, "isNew": true, "changes": changes}),
        );
    }

    serve.tool(&[
        "consumer-groups",
        "--reset-offsets",
        "--group",
        "audit",
        "--topic",
        "lines",
        "--to-earliest",
        "--execute",
    ]);

    for (route, request) in [
        ("topic/delete", json!({"topic": "lines"})),
        ("topic/truncate", json!({"topic": "lines"})),
        (
            "topic/partitions",
            json!({"topic": "lines", "partitions": 2}),
        ),
        (
            "configs/alter",
            json!({"resource": "topic", "name": "lines", "changes": {"retention.ms": "1h"}}),
        ),
        (
            "sql/execute",
            json!({"sql": "DROP STREAM raw DELETE TOPIC;"}),
        ),
    ] {
        let warnings = eventually("the groups are read", || {
            Some(browser.warnings(route, request.clone()))
                .filter(|warnings| warnings.contains("'audit'"))
        });
        for part in [
            "written by the connector 'importer'",
            "read by the connector 'by-pattern'",
            "letters of the connector 'failing'",
        ] {
            assert!(warnings.contains(part), "{route}: {warnings}");
        }

        assert!(
            warnings.contains("stream 'RAW'") && warnings.contains("query 'CSAS_COPIED"),
            "{route}: {warnings}"
        );
        assert!(
            !warnings.contains("unrelated") && !warnings.contains("OTHER"),
            "{route}: {warnings}"
        );
    }

    let (closed, _held) = closed_address();
    let mut command = ottla(&["ui", "--port", "0", "--bootstrap-server", &serve.broker()]);
    let console = Process::start(command.args([
        "--connect",
        &format!("http://{closed}"),
        "--sql",
        &format!("http://{closed}"),
    ]));
    let warnings =
        Browser::open(&console, None).warnings("topic/delete", json!({"topic": "lines"}));
    assert!(
        warnings.contains("not known which connectors")
            && warnings.contains("not known which streams"),
        "{warnings}"
    );

    let problem = browser
        .post("sql/query", &json!({"sql": "SELECT * FROM absent;"}))
        .json()["problem"]["message"]
        .take();
    assert_eq!(
        problem,
        "There is no topic absent. SHOW TOPICS; lists them."
    );
}

#[test]
fn a_compacted_topic_with_records_is_guarded() {
    let serve = Process::serve(&["--ephemeral", "--with", "ui"]);
    let browser = Browser::open(&serve, None);
    serve.tool(&["topics", "create", "table", "-c", "cleanup.policy=compact"]);

    let more = json!({"topic": "table", "partitions": 2, "preview": true});
    assert!(browser.ask("topic/partitions", more.clone())["confirm"].is_null());

    let record = json!({"topic": "table", "key": {"text": "k"}, "value": {"text": "v"}});
    browser.change("records/produce", record);
    let preview = browser.ask("topic/partitions", more);
    assert_eq!(preview["confirm"], "table");
    assert!(preview["warnings"].to_string().contains("is compacted"));

    let refusal = browser.post(
        "topic/truncate",
        &json!({"topic": "table", "preview": true}),
    );
    assert!(
        refusal
            .body
            .contains("-c retention.ms=-1 -c retention.bytes=-1"),
        "{}",
        refusal.body
    );
}
