//! Tests of the services' internal topics and groups.

use serde_json::{Value, json};
use test_support::programs::ottla;
use test_support::wait::eventually;

use crate::examples::SECRET;
use crate::fixture::{Browser, Process};

const COMMANDS: &str = "_confluent-ksql-default__command_topic";

fn mutating_requests(topic: &str) -> [(&'static str, Value); 6] {
    [
        (
            "records/produce",
            json!({"topic": topic, "key": {"text": "connector-c"}}),
        ),
        (
            "records/import",
            json!({"topic": topic, "lines": r#"{"key":"target-state-c","value":"{}"}"#}),
        ),
        ("topic/partitions", json!({"topic": topic, "partitions": 2})),
        ("topic/truncate", json!({"topic": topic})),
        ("topic/delete", json!({"topic": topic})),
        (
            "configs/alter",
            json!({"resource": "topic", "name": topic, "changes": {"segment.ms": "9000000"}}),
        ),
    ]
}

#[test]
fn the_topics_of_services_are_internal_guarded_and_shown_without_secrets() {
    let serve = Process::serve(&[
        "--ephemeral",
        "--with",
        "all",
        "--override",
        "ui.allow.connectors=true",
    ]);

    let owner = Browser::open(&serve, None);
    eventually("the services have their groups", || {
        (owner.ask("groups", json!({"internal": true}))["all"] == 2).then_some(())
    });
    let overview = owner.ask("overview", json!({}));
    assert_eq!(
        [
            &overview["topics"],
            &overview["groups"],
            &owner.ask("groups", json!({}))["all"]
        ],
        [0; 3]
    );

    owner.change("topic/create", json!({"topic": "vpn-connect-status"}));
    eventually("it is listed as the user's", || {
        (owner.ask("topics", json!({}))["all"] == 1).then_some(())
    });

    // The config topic of another Connect cluster, with an unusual name.
    owner.change("topic/create", json!({"topic": "workers", "partitions": 1}));
    let config = json!({"properties": {"connector.class": "Sink", "pin": SECRET}}).to_string();
    owner.change(
        "records/produce",
        json!({"topic": "workers", "key": {"text": "connector-c"}, "value": {"text": config}}),
    );

    let start_console = |flags: &[&str]| {
        let mut command = ottla(&[
            "ui",
            "--port",
            "0",
            "--bootstrap-server",
            &serve.broker(),
            "--sql",
            &serve.address("sql"),
        ]);

        Process::start(
            command
                .args(flags)
                .env("OTTLA_CONNECT_CONFIG_TOPICS", "other, workers")
                .env("OTTLA_USER_TOPICS", "vpn-connect-configs"),
        )
    };

    let console = start_console(&[]);
    let owners_console = start_console(&["--allow-connectors"]);
    let owner = Browser::open(&owners_console, None);
    let browser = Browser::open(&console, None);

    // This console has no snapshot yet, and the topic is empty.
    let sql = "CREATE STREAM s (k STRING KEY, v STRING) WITH (kafka_topic='ottla-connect-offsets', \
               format='KAFKA');";
    assert_eq!(
        browser.post("sql/execute", &json!({"sql": sql})).problem(),
        "readOnly"
    );

    for route in ["topic/create", "topic/delete"] {
        browser.change(route, json!({"topic": "vpn-connect-configs"}));
    }

    for (route, request) in mutating_requests("workers") {
        assert_eq!(
            browser.post(route, &request).problem(),
            "readOnly",
            "{route}"
        );
    }

    for (topic, keeper) in [
        ("workers", "Kafka Connect"),
        ("ottla-connect-offsets", "Kafka Connect"),
        ("_schemas", "The schema registry"),
    ] {
        // Skip record deletion, which brokers reject for compacted topics.
        for (route, mut request) in mutating_requests(topic)
            .into_iter()
            .filter(|(route, _)| *route != "topic/truncate" || topic == "workers")
        {
            request["preview"] = true.into();
            let preview = owner.ask(route, request);
            assert!(
                preview["confirm"] == topic
                    && preview["warnings"][0]
                        .as_str()
                        .is_some_and(|warning| warning.starts_with(keeper)),
                "{preview}"
            );
        }
    }

    for (route, request) in &mutating_requests(COMMANDS)[..2] {
        assert_eq!(owner.post(route, request).problem(), "readOnly", "{route}");
    }

    for sql in [
        "CREATE STREAM s (v STRING) WITH (kafka_topic='workers', value_format='KAFKA');".to_owned(),
        format!("CREATE STREAM s WITH ('Kafka_Topic'='{COMMANDS}') AS SELECT * FROM t;"),
        "CREATE STREAM s (v STRING) WITH (kafka_topic='ottla-connect-configs ', \
         value_format='KAFKA');"
            .to_owned(),
        "CREATE STREAM s (v STRING) WITH (kafka_topic='\tworkers', value_format='KAFKA');"
            .to_owned(),
        "CREATE STREAM `workers` AS SELECT * FROM t;".to_owned(),
    ] {
        assert_eq!(
            owner.post("sql/execute", &json!({"sql": sql})).problem(),
            "readOnly",
            "{sql}"
        );
    }

    owner.change(
        "sql/execute",
        json!({"sql": "CREATE STREAM o (v STRING) WITH (kafka_topic='_schemas', format='KAFKA');"}),
    );
    let drop = browser.ask(
        "sql/execute",
        json!({"sql": "DROP STREAM o DELETE TOPIC;", "preview": true}),
    );
    assert!(
        drop["warnings"][0]
            .as_str()
            .is_some_and(|warning| warning.starts_with("The schema registry")),
        "{drop}"
    );

    let search = |text: &str, format: &str| {
        owner
            .post(
                "records/scan",
                &json!({"topic": "workers", "filter": {"text": text}, "format": format}),
            )
            .body
    };
    assert!(
        search("Sink", "text").contains("[hidden]")
            && search("Sink", "auto").contains(r#""hidesSecrets":true"#)
    );
    assert!(
        !search(&SECRET[..4], "hex").contains("hidesSecrets"),
        "a search must not confirm a guess"
    );
    assert_eq!(
        owner
            .post("records/export", &json!({"topic": "workers"}))
            .problem(),
        "denied"
    );

    let resend = json!({"topic": "workers", "partition": 0, "offset": "0", "to": "vpn-connect-status", "preview": true});
    assert_eq!(owner.post("records/resend", &resend).problem(), "denied");
}
