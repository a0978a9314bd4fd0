//! Changes that would do something else than their preview says.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::fixture::{Browser, Process};

/// Sends the registry what the console has no route for.
fn tell_registry(serve: &Process, line: &str, body: Value) {
    let (url, body, mut answer) = (serve.address("schema-registry"), body.to_string(), String::new());
    let host = url.trim_start_matches("http://").trim_end_matches('/');
    let mut stream = TcpStream::connect(host).expect("the registry listens");
    let headers = format!("Host: {host}\r\nConnection: close\r\nContent-Type: application/json\r\nContent-Length: {}", body.len());
    stream.write_all(format!("{line} HTTP/1.1\r\n{headers}\r\n\r\n{body}").as_bytes()).expect("it reads");
    stream.read_to_string(&mut answer).expect("it answers");
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}

#[test]
fn a_script_deletes_no_topic_that_its_preview_cannot_name() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    let create = |topic: &str| format!("CREATE STREAM s (v INT) WITH (kafka_topic='{topic}', partitions=1, value_format='JSON');");
    let preview = |sql: String| browser.post("sql/execute", &json!({"sql": sql, "preview": true}));
    browser.change("sql/execute", json!({"sql": create("junk")}));
    assert_eq!(preview(format!("DROP STREAM s; {} DROP STREAM s DELETE TOPIC;", create("orders"))).problem(), "invalid");
    let anew = preview(format!("DROP STREAM s DELETE TOPIC; {}", create("orders"))).json();
    assert!(anew["warnings"][0].to_string().contains("which is 'junk'"), "{anew}");
}

#[test]
fn what_a_schema_wants_encrypted_is_not_written_in_the_clear() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    for (topic, is_disabled, problem) in [("on", false, "unsupported"), ("off", true, "")] {
        let rule = json!({"name": "r", "kind": "TRANSFORM", "mode": "WRITEREAD", "type": "ENCRYPT", "disabled": is_disabled});
        let schema = json!({"schema": r#""string""#, "ruleSet": {"domainRules": [rule]}});
        tell_registry(&serve, &format!("POST /subjects/{topic}-value/versions"), schema);
        browser.change("topic/create", json!({"topic": topic}));
        let record = json!({"topic": topic, "value": {"text": r#""123""#, "as": "schema"}, "preview": true});
        assert_eq!(browser.post("records/produce", &record).problem(), problem);
    }
}

#[test]
fn a_subject_is_not_changed_by_its_alias() {
    let serve = Process::serve(&["--ephemeral", "--with", "all"]);
    let browser = Browser::open(&serve, None);
    browser.change("subject/register", json!({"subject": "real", "type": "AVRO", "text": r#""int""#}));
    tell_registry(&serve, "PUT /config/nick", json!({"alias": "real"}));
    let deletion = browser.post("subject/delete", &json!({"subject": "nick", "preview": true}));
    let level = browser.post("subject/level", &json!({"subject": "nick", "level": "FULL", "preview": true}));
    for reply in [deletion, level] {
        assert!(reply.body.contains("is an alias of 'real'"), "{}", reply.body);
    }
}

#[test]
fn an_acl_that_would_match_nothing_gets_a_warning() {
    let authorizer = "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let serve = Process::serve(&["--ephemeral", "--with", "all", "--override", authorizer, "--override", "super.users=User:ANONYMOUS"]);
    let browser = Browser::open(&serve, None);
    for (field, value, warning) in [
        ("principal", "user:ann", "will match nobody"),
        ("host", "localhost", "write one IP address"),
        ("host", "::1", "write 0:0:0:0:0:0:0:1"),
        ("name", "pay*", "no wildcard"),
        ("name", "*.pay", "no wildcard"),
        ("principal", "User:ann*", "no wildcard"),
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
        assert!(preview["warnings"][0].to_string().contains(warning), "{preview}");
    }
}
