//! Tests of the REST API's authentication, redaction and request forwarding.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use test_support::http::http;
use test_support::wait::eventually;

use crate::fixture::{Broker, Worker, wait_for_lines};

fn sink(file: &str) -> Value {
    json!({"connector.class": "FileStreamSink", "topics": "in", "file": file})
}

#[test]
fn cross_site_browser_requests_are_rejected() {
    let broker = Broker::start();
    let worker = Worker::standalone(
        &broker,
        &["access.control.allow.origin=https://console.example"],
    );
    let body = json!({"name": "a", "config": sink("out")});
    let status = |method, headers: &[&str]| {
        http(&worker.url, method, "/connectors", headers, Some(&body))
            .expect("a response")
            .0
    };
    assert_eq!(status("POST", &["Content-Type: text/plain"]), 415);
    assert_eq!(
        ["Origin: https://other.example", "Origin: null"].map(|origin| status("POST", &[origin])),
        [403, 403]
    );
    assert_eq!(
        ["GET", "POST"].map(|method| status(method, &["Host: other.example:8083"])),
        [403, 403]
    );
    assert_eq!(
        http(
            &worker.url,
            "GET",
            "/metrics",
            &["Host: other.example:8083"],
            None
        )
        .expect("a response")
        .0,
        403
    );

    assert_eq!(worker.get("/connectors"), json!([]));
    assert_eq!(status("POST", &["Origin: https://console.example"]), 201);
}

#[test]
fn a_secret_is_never_shown_or_reused_for_another_address() {
    let broker = Broker::start();
    let worker = Worker::standalone(&broker, &[]);
    let mut config = sink("out");
    config["consumer.override.ssl.key.password"] = json!("hunter2");
    let created = worker.ask(
        "POST",
        "/connectors",
        Some(&json!({"name": "a", "config": config})),
    );
    worker.wait_for_state("a", "RUNNING", 1);
    let mut read = worker.get("/connectors/a/config");
    let validate = |config: &Value| {
        worker.ask(
            "PUT",
            "/connector-plugins/FileStreamSink/config/validate",
            Some(config),
        )
    };
    let others = [
        "/connectors/a",
        "/connectors/a/tasks",
        "/connectors?expand=info&expand=status",
    ]
    .map(|path| worker.get(path));
    for answer in others.iter().chain([&created, &read, &validate(&read)]) {
        assert!(!answer.to_string().contains("hunter2"), "{answer}");
    }

    // Validation must not list ottla-only keys, because tools compare the list with Kafka's.
    assert!(!validate(&read).to_string().contains("errors.restart."));

    // This update would fail if the mask had been stored in place of the secret.
    read["file"] = json!("other");
    assert_eq!(validate(&read)["error_count"], 0);
    worker.put("a", &read);
    worker.ask(
        "PATCH",
        "/connectors/a/config",
        Some(&json!({"file": "third"})),
    );
    eventually("the new task has replaced the old one", || {
        worker.path("third").exists().then_some(())
    });
    broker.produce("in", &["x"]);
    assert_eq!(wait_for_lines(&worker.path("third"), 1), ["x"]);

    let moved = json!({"consumer.override.bootstrap.servers": broker.address});
    read["consumer.override.bootstrap.servers"] = json!(broker.address);
    assert_eq!(validate(&read)["error_count"], 1);
    for (method, body) in [("PUT", &read), ("PATCH", &moved)] {
        let (status, body) = worker.call(method, "/connectors/a/config", Some(body));
        assert!(
            status == 400 && body.to_string().contains("in place of a secret"),
            "{body}"
        );
    }
    assert!(!worker.log().contains("hunter2"));
}

#[test]
fn a_login_is_forwarded_and_workers_need_none_among_themselves() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    let passwords = dir.path().join("passwords");
    std::fs::write(&passwords, "\u{feff}ann=se,cret\r\n").expect("written");

    let property = format!("authentication.password.file={}", passwords.display());
    let [leader, follower] = [(); 2].map(|()| Worker::distributed(&broker, &[&property]));
    let call = |login: &str, method: &str, path: &str, body: Option<&Value>| {
        http(
            &follower.url,
            method,
            path,
            &[&format!("Authorization: Basic {}", STANDARD.encode(login))],
            body,
        )
        .expect("a response")
    };
    assert_eq!(
        call("ann:se", "PUT", "/connectors/a/config", Some(&sink("out"))).0,
        401
    );

    // One connector runs on the follower, which must forward its task configs to the leader.
    for name in ["a", "b"] {
        let path = format!("/connectors/{name}");
        eventually("it exists", || {
            (call(
                "ann:se,cret",
                "PUT",
                &format!("{path}/config"),
                Some(&sink("out")),
            )
            .0 == 201)
                .then_some(())
        });

        eventually("it runs", || {
            (call("ann:se,cret", "GET", &format!("{path}/status"), None).1["tasks"][0]["state"]
                == "RUNNING")
                .then_some(())
        });
    }

    assert_eq!(
        ["/", "/connectors/a/tasks", "/metrics", "/admin/loggers"]
            .map(|path| leader.call("GET", path, None).0),
        [401; 4]
    );
    assert_eq!(
        leader
            .call(
                "POST",
                "/connectors/a/tasks",
                Some(&json!([{"file": "other"}]))
            )
            .0,
        400
    );

    eventually("it is healthy", || {
        (leader.call("GET", "/health", None).1["status"] == "healthy").then_some(())
    });
}

#[test]
fn metrics_count_what_a_task_reads_and_skips() {
    let broker = Broker::start();
    let worker = Worker::standalone(
        &broker,
        &[
            "value.converter=JsonConverter",
            "value.converter.schemas.enable=false",
        ],
    );

    broker.produce("in", &["1", "{", "3"]);
    let mut config = sink("out");
    config["errors.tolerance"] = json!("all");
    worker.put("a", &config);
    let expected = [
        r#"kafka_connect_connector_task_status{connector="a",task="0",status="running"} 1.0"#,
        r#"kafka_connect_sink_task_sink_record_read_total{connector="a",task="0"} 3.0"#,
        r#"kafka_connect_task_error_records_skipped_total{connector="a",task="0"} 1.0"#,
    ];
    let has_all = |text: &str| {
        expected
            .iter()
            .all(|line| text.lines().any(|own| own == *line))
    };
    eventually("all is counted", || {
        has_all(worker.get("/metrics").as_str()?).then_some(())
    });
}

#[test]
fn the_level_of_a_logger_changes_on_all_workers() {
    let broker = Broker::start();
    let [one, other] = [(); 2].map(|()| Worker::distributed(&broker, &[]));
    let debug = json!({"level": "DEBUG"});
    one.ask(
        "PUT",
        "/admin/loggers/ottla::connect?scope=cluster",
        Some(&debug),
    );
    eventually("the other has it", || {
        (other.get("/admin/loggers/ottla::connect")["level"] == "DEBUG").then_some(())
    });

    // Only the first worker has written to the audit log so far.
    one.ask(
        "PUT",
        "/admin/loggers/ottla::service::audit?scope=cluster",
        Some(&debug),
    );
    eventually("an unused logger has it", || {
        (other.get("/admin/loggers")["ottla::service::audit"]["level"] == "DEBUG").then_some(())
    });
    eventually("it logs requests", || {
        other
            .log()
            .contains("GET /admin/loggers/ottla::connect: 200")
            .then_some(())
    });

    let java = "/admin/loggers/org.apache.kafka.connect.runtime.WorkerSinkTask";
    let trace = json!({"level": "TRACE"});
    assert_eq!(other.ask("PUT", java, Some(&trace))[0], "ottla::connect");
    assert_eq!(
        (
            other.ask("PUT", java, Some(&trace)),
            &other.get(java)["level"]
        ),
        (json!([]), &trace["level"])
    );

    one.ask(
        "PUT",
        "/admin/loggers/org.apache.kafka.connect.mirror?scope=cluster",
        Some(&trace),
    );
    eventually("an alias reaches it", || {
        (other.get("/admin/loggers")["ottla::connector::mirror"]["level"] == "TRACE").then_some(())
    });
    assert_eq!(
        one.call(
            "PUT",
            "/admin/loggers/org.apache.kafka.connector",
            Some(&debug)
        )
        .0,
        404
    );
    assert_eq!(
        Worker::standalone(&broker, &["admin.listeners="])
            .call("GET", "/admin/loggers", None)
            .0,
        404
    );
}

#[test]
fn an_older_protocol_worker_does_not_disable_request_signing() {
    let broker = Broker::start();
    let leader = Worker::distributed(&broker, &[]);
    let older = Worker::distributed(&broker, &["connect.protocol=compatible"]);
    // One connector runs on the older worker, whose task configs the leader must still accept.
    for name in ["a", "b"] {
        older.put(name, &sink("out"));
        leader.wait_for_state(name, "RUNNING", 1);
    }
    let (status, body) = leader.call(
        "POST",
        "/connectors/a/tasks",
        Some(&json!([{"file": "other"}])),
    );
    assert!(
        status == 400 && body.to_string().contains("missing required signature"),
        "{status} {body}"
    );
}

#[test]
fn an_identical_config_restarts_only_a_connector_that_refers_to_secrets() {
    let broker = Broker::start();
    let worker = Worker::distributed(
        &broker,
        &[
            "config.providers=env",
            "config.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        ],
    );
    let config_records = || broker.tool(&["get-offsets", "--topic", "connect-configs"]);

    for (name, password, restarts) in [("a", "hunter2", false), ("b", "${env:KAFKA_LOG}", true)] {
        let mut config = sink(name);
        config["consumer.override.ssl.key.password"] = json!(password);
        worker.put(name, &config);
        worker.wait_for_state(name, "RUNNING", 1);
        let before = config_records();

        worker.put(name, &config);
        worker.put(name, &config);

        assert_eq!(config_records() != before, restarts, "{name}");
    }

    let warnings = || worker.log().matches("rest.hide.passwords=false").count();
    eventually("the warning", || (warnings() > 0).then_some(()));
    assert_eq!(warnings(), 1);
}
