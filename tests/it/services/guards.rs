//! Tests that every HTTP port enforces the same security checks and limits.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use test_support::wait::{TIMEOUT, eventually};

use super::{Node, basic_auth_header};

/// The name of each HTTP port, and a request for which it returns 200.
const PORTS: [(&str, &str); 5] = [
    ("schema-registry", "GET /subjects"),
    ("connect", "GET /connectors"),
    ("sql", "GET /info"),
    ("ui", "GET /"),
    ("metrics", "GET /metrics"),
];

#[test]
fn the_port_list_covers_every_http_server() {
    let mut folders = vec![std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("crates")];
    let mut servers = Vec::new();
    let mut users = 0;
    while let Some(folder) = folders.pop() {
        for path in std::fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().path())
        {
            let text = if path.extension().is_some_and(|extension| extension == "rs") {
                std::fs::read_to_string(&path).unwrap()
            } else {
                String::new()
            };
            users += text.matches("http_server::serve(").count();
            servers.extend(text.contains("hyper::server").then(|| path.clone()));
            folders.extend((path.is_dir() && !path.ends_with("tests")).then_some(path));
        }
    }

    assert!(
        matches!(&servers[..], [only] if only.ends_with("service/src/http_server/mod.rs")),
        "{servers:?}"
    );
    assert_eq!(users, PORTS.len());
}

#[test]
fn every_port_rejects_cross_site_requests() {
    let node = Node::start("all", &[]);
    for (name, request) in PORTS {
        assert_eq!(node.status(name, request, &[]), 200, "{name}");
        for request in [request, "GET /metrics", "POST /a {}", "DELETE /a"] {
            for header in [
                "Origin: http://other.test",
                "Origin: null",
                "Host: other.test",
            ] {
                assert_eq!(
                    node.status(name, request, &[header]),
                    403,
                    "{name}: {request} with {header}"
                );
            }
        }

        node.logs(&[
            &format!("{name}: refused User:ANONYMOUS at 127.0.0.1: DELETE /a"),
            "Pages of http://other.test",
        ]);
        assert_eq!(
            node.status(name, "GET /serving", &["Host: other.test"]),
            200,
            "{name}"
        );
    }

    for host in ["schema-registry:8081", "host.docker.internal:8081"] {
        assert_eq!(
            node.status(
                "schema-registry",
                "GET /subjects",
                &[&format!("Host: {host}")]
            ),
            200,
            "{host}"
        );
    }
}

#[test]
fn no_port_reads_a_body_or_a_head_above_its_limit() {
    let node = Node::start("all", &[]);
    let long = format!("X-Long: {}", "x".repeat(140_000));
    for (name, request) in PORTS {
        assert_eq!(
            node.status(name, "POST /a", &["Content-Length: 9999999999"]),
            413,
            "{name}"
        );
        node.logs(&[&format!("{name}: refused"), "POST /a", "larger than"]);
        // The server may close the connection before the client reads the 431 response.
        assert!(
            node.ask(name, request, &[&long])
                .is_none_or(|(status, _)| status == 431),
            "{name}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn silent_and_slow_connections_keep_nobody_out_and_cost_the_broker_nothing() {
    let mut limited = Command::new("sh");
    limited.args([
        "-c",
        r#"ulimit -n 256 && exec "$0" "$@""#,
        env!("CARGO_BIN_EXE_ottla"),
    ]);

    let node = Node::start_with_command(limited, "all", &[]);
    for (name, request) in PORTS {
        for beginning in ["", "GET / HT"] {
            let connect = |_| {
                let mut stream = TcpStream::connect(node.address(name)).expect("connected");
                stream.write_all(beginning.as_bytes()).expect("sent");
                stream
            };
            let mut silent: Vec<TcpStream> = (0..if name == "metrics" { 60 } else { 300 })
                .map(connect)
                .collect();
            assert_eq!(node.status(name, request, &[]), 200, "{name}");
            assert!(
                node.tool(&["topics", "create", &format!("{name}-{}", beginning.len())])
                    .status
                    .success(),
                "{name}"
            );

            silent[0]
                .set_read_timeout(Some(TIMEOUT))
                .expect("a timeout");
            assert!(!matches!(silent[0].read(&mut [0]), Ok(1)), "{name}");
        }
    }

    assert!(
        !node.log().contains("Too many open files"),
        "{}",
        node.log()
    );
}

#[test]
fn one_client_cannot_have_all_requests_in_progress() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("users"), "ann: secret\nbob: secret\n").expect("written");
    let mut limited = Command::new("sh");
    limited.args([
        "-c",
        r#"ulimit -n 256 && exec "$0" "$@""#,
        env!("CARGO_BIN_EXE_ottla"),
    ]);

    let file = format!(
        "schema-registry.authentication.password.file={}",
        dir.path().join("users").display()
    );
    let node = Node::start_with_command(limited, "schema-registry", &["--override", &file]);
    let [ann, bob] = ["ann:secret", "bob:secret"]
        .map(|login| format!("Authorization: {}", basic_auth_header(login)));

    let begin = |_| {
        let mut stream = TcpStream::connect(node.address("schema-registry")).expect("connected");
        write!(
            stream,
            "POST /subjects/a HTTP/1.1\r\n{ann}\r\nContent-Length: 9\r\n\r\n"
        )
        .expect("sent");
        stream
    };

    let _unfinished: Vec<TcpStream> = (0..128).map(begin).collect();
    eventually("ann has her share", || {
        (node.status("schema-registry", "GET /subjects", &[&ann]) == 429).then_some(())
    });
    assert_eq!(
        node.status("schema-registry", "GET /subjects", &[&bob]),
        200
    );
}

#[test]
fn every_port_logs_who_is_refused_and_who_changes_something() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("users"), "carla: carla-secret\n").expect("written");

    let mut overrides = ["schema-registry", "connect", "sql"]
        .map(|name| {
            format!(
                "--override={name}.authentication.password.file={}",
                dir.path().join("users").display()
            )
        })
        .to_vec();

    overrides.extend(
        [
            "--override=metrics.username=carla",
            "--override=metrics.password=carla-secret",
        ]
        .map(str::to_owned),
    );

    let node = Node::start(
        "all",
        &overrides.iter().map(String::as_str).collect::<Vec<_>>(),
    );
    let [right, wrong] = ["carla:carla-secret", "carla:a-guess"]
        .map(|login| format!("Authorization: {}", basic_auth_header(login)));

    for (name, request) in PORTS.into_iter().filter(|(name, _)| *name != "ui") {
        assert_eq!(
            [&[][..], &[&*wrong], &[&*right]].map(|login| node.status(name, request, login)),
            [401, 401, 200],
            "{name}"
        );
        node.logs(&[&format!(
            "{name}: refused User:carla at 127.0.0.1: {request}: wrong user or password"
        )]);
    }

    assert_eq!(
        node.status("ui", r#"POST /api/login {"token": "a-guess"}"#, &[]),
        401
    );

    node.logs(&["ui: refused", "at 127.0.0.1: POST /api/login"]);
    let sink = r#"{"connector.class": "FileStreamSink", "topics": "a", "file": "/dev/null"}"#;
    let stream = r#"{"ksql": "CREATE STREAM a (n INT) WITH (KAFKA_TOPIC='a', VALUE_FORMAT='JSON', PARTITIONS=1);"}"#;
    for (name, request, line) in [
        ("sql", format!("POST /ksql {stream}"), "CREATE STREAM a"),
        (
            "schema-registry",
            r#"POST /subjects/a/versions {"schema": "\"int\""}"#.to_owned(),
            "POST a new version of a: 200",
        ),
        (
            "schema-registry",
            "DELETE /contexts/./subjects/a".to_owned(),
            "DELETE /contexts/./subjects/a: 200",
        ),
        (
            "connect",
            format!("PUT /connectors/a/config {sink}"),
            "PUT /connectors/a/config: 201",
        ),
    ] {
        eventually(&request, || {
            (node.status(name, &request, &[&right]) < 300).then_some(())
        });
        node.logs(&[&format!("{name}: User:carla at 127.0.0.1: {line}")]);
    }

    assert!(!node.log().contains("a-guess") && !node.log().contains("carla-secret"));
}

#[test]
fn a_port_with_tls_answers_only_probes_without_it() {
    let node = Node::start("all", &["--secure"]);
    for (name, request) in PORTS.into_iter().filter(|(name, _)| *name != "metrics") {
        assert_eq!(
            [request, "GET /metrics", "GET /serving"].map(|request| node.status(
                name,
                request,
                &[]
            )),
            [400, 400, 200],
            "{name}"
        );
        node.logs(&[&format!("{name}: refused"), "This port needs TLS"]);
    }
}
