//! Tests that writers reject data contract rules, which ottla does not run, and that readers warn
//! about them. Connect's converters, SQL and the web console have their own tests for this.

use ottla::serdes::{Deserializer, RegistryClient, Schema, SchemaChoice, Serializer};
use ottla_service::loggers::capture_warnings;
use serde_json::{Value, json};

use super::console::{ALL, assert_fails, run, run_ok, tool};
use super::{Registry, start};

const TEXT: &str = "\"string\"";
const DISABLED: &str = "rule.executors._default_.disabled";

fn encryption_rules() -> Value {
    json!({"domainRules": [{"name": "hide", "kind": "TRANSFORM", "type": "ENCRYPT", "mode": "WRITEREAD"}]})
}

fn call_ok(registry: &Registry, method: &str, path: &str, body: Value) -> Value {
    let (status, answer) = registry.call(method, path, Some(&body));
    assert_eq!(status, 200, "{path}: {answer}");
    answer
}

#[tokio::test]
async fn no_producer_skips_a_data_contract_rule_from_any_source() -> anyhow::Result<()> {
    let (broker, registry) = start();
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("text.avsc");
    std::fs::write(&file, TEXT)?;
    let file = file.display();
    let url = &registry.url;

    // Test the global config last, because it also affects the other topics.
    for (topic, method, path, body) in [
        (
            "own",
            "POST",
            "/subjects/own-value/versions",
            json!({"schema": TEXT, "ruleSet": encryption_rules()}),
        ),
        (
            "default",
            "PUT",
            "/config/default-value",
            json!({"defaultRuleSet": encryption_rules()}),
        ),
        (
            "global",
            "PUT",
            "/config",
            json!({"overrideRuleSet": encryption_rules()}),
        ),
    ] {
        broker.connect().create_topic(topic, 1);

        // Register a version without rules, which a lookup by schema text will find.
        let id = registry.register(&format!("{topic}-value"), "AVRO", TEXT);
        call_ok(&registry, method, path, body);
        let write = |line: &str| {
            tool(
                &broker,
                &format!("{line} --topic {topic} --schema-registry {url}"),
            )
            .input(b"\"SECRET\"\n")
        };

        for line in [
            "console-producer".to_owned(),
            "console-producer --value-schema-version 1".to_owned(),
            format!("console-producer --value-schema-id {id}"),
            format!("console-producer --value-schema {file}"),
            format!("console-producer --value-schema {file} --no-register"),
            format!("console-producer --value-schema {file} --value-schema-id {id}"),
            format!("console-producer --tombstone --key-subject {topic}-value"),
            format!("avro-console-producer --reader-property value.schema={TEXT}"),
        ] {
            assert_fails(
                write(&line),
                &["the rule 'hide' (ENCRYPT)", "--ignore-rules"],
            )
            .await;
        }

        for choice in [
            SchemaChoice::Register,
            SchemaChoice::LookUp,
            SchemaChoice::Latest,
        ] {
            for disabled in ["false", "true"] {
                let client = RegistryClient::from_properties([
                    ("schema.registry.url", url.as_str()),
                    (DISABLED, disabled),
                ])?;
                let serializer =
                    Serializer::avro(&client, &Schema::avro(TEXT)?)?.schema_choice(choice);
                let written = serializer.serialize(topic, &"SECRET".to_owned()).await;
                assert_eq!(
                    written.is_err_and(|error| error.to_string().contains(DISABLED)),
                    disabled == "false",
                    "{topic}, {choice:?}"
                );
            }
        }

        let stored = || {
            run_ok(tool(
                &broker,
                &format!("console-consumer --topic {topic} {ALL}"),
            ))
        };
        assert_eq!(stored().await, "");

        run_ok(write("console-producer --ignore-rules")).await;
        run_ok(write(&format!(
            "avro-console-producer --reader-property value.schema={TEXT} --reader-property \
             {DISABLED}=true"
        )))
        .await;
        assert_eq!(stored().await.matches("SECRET").count(), 2);
    }

    let unregistered = tool(
        &broker,
        &format!("console-producer --topic new --schema-registry {url} --value-schema {file}"),
    );
    assert_fails(unregistered.input(b"\"SECRET\"\n"), &["the rule 'hide'"]).await;
    assert_eq!(
        registry.call("GET", "/subjects/new-value/versions", None).0,
        404
    );

    Ok(())
}

#[tokio::test]
async fn schema_rules_apply_under_any_subject_and_readers_warn_once() {
    let (broker, registry) = start();
    broker.connect().create_topic("t", 1);
    let id = call_ok(
        &registry,
        "POST",
        "/subjects/other/versions",
        json!({"schema": TEXT, "ruleSet": encryption_rules()}),
    )["id"]
        .clone();

    let flags = format!("--topic t --schema-registry {}", registry.url);
    let write = |rest: &str| {
        tool(
            &broker,
            &format!("console-producer {flags} --value-schema-id {id}{rest}"),
        )
        .input(b"\"a\"\n\"b\"\n")
    };
    assert_fails(write(""), &[&format!("schema {id} has the rule 'hide'")]).await;

    run_ok(write(" --ignore-rules")).await;
    let (code, out, err) = run(tool(
        &broker,
        &format!("console-consumer {flags} {ALL} --where true"),
    ))
    .await;
    assert_eq!(
        (
            code,
            &*out,
            err.matches("'hide' (ENCRYPT) for readers").count()
        ),
        (Some(0), "\"a\"\n\"b\"\n", 1),
        "{err}"
    );
}

#[test]
fn a_deserializer_logs_a_rule_of_readers_once() {
    let (_broker, registry) = start();
    call_ok(
        &registry,
        "POST",
        "/subjects/t-value/versions",
        json!({"schema": TEXT, "ruleSet": encryption_rules()}),
    );

    let client = RegistryClient::new(&registry.url).expect("a client");
    let schema = Schema::avro(TEXT).expect("a schema");
    let deserializer = Deserializer::<String>::avro(&client, &schema).expect("a deserializer");
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .expect("a runtime");

    let warnings = capture_warnings(&mut || {
        for topic in ["t", "u"] {
            let read = runtime.block_on(deserializer.deserialize(
                topic,
                &[],
                Some(b"\0\0\0\0\x01\x02a".as_slice()),
            ));
            assert_eq!(read.expect("read").as_deref(), Some("a"));
        }
    });
    assert!(
        matches!(&warnings[..], [warning] if warning.contains("'hide' (ENCRYPT) for readers")),
        "{warnings:?}"
    );
}
