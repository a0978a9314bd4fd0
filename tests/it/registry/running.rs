//! Tests of registry startup, its topic requirements and authentication.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::process::{Command, Stdio};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_wire::protocol::messages::DeleteTopicsRequest;
use serde_json::json;
use test_support::broker::Broker;
use test_support::http::http;
use test_support::ports::free_address;
use test_support::programs::program;
use test_support::wait::{TIMEOUT, eventually};

use super::{Registry, command, start};
use test_support::broker;

fn expect_error_line(command: &mut Command) -> String {
    let output = command
        .env("KAFKA_LOG", "off")
        .stderr(Stdio::piped())
        .output()
        .expect("it runs");
    let said = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(
        (
            output.status.code(),
            output.stdout.len(),
            said.lines().count()
        ),
        (Some(1), 0, 1),
        "{said}"
    );
    said
}

#[test]
fn a_topic_that_would_lose_schemas_is_rejected_with_a_fix() {
    let broker = Broker::start();
    let mut connection = broker.connect();
    connection.create_topic_with("expiring", 1, &[("cleanup.policy", "compact,delete")]);
    connection.create_topic_with("split", 2, &[("cleanup.policy", "compact")]);
    for (topic, expected) in [
        ("expiring", "--add-config cleanup.policy=compact"),
        ("split", "has 2 partitions"),
    ] {
        let said = expect_error_line(&mut command(
            &broker.address.to_string(),
            &[&format!("kafkastore.topic={topic}")],
        ));
        assert!(said.contains(expected), "{said}");
    }
}

#[test]
fn a_topic_that_was_created_again_gets_no_write() {
    let (broker, registry) = start();
    registry.register("a", "AVRO", r#""int""#);

    let mut connection = broker.connect();
    connection.call(
        &DeleteTopicsRequest {
            topic_names: vec!["_schemas".to_owned()],
            timeout_ms: 30_000,
            ..Default::default()
        },
        5,
    );

    connection.create_topic_with("_schemas", 1, &[("cleanup.policy", "compact")]);
    eventually("it notices", || {
        registry
            .call("GET", "/ready", None)
            .1
            .as_str()?
            .contains("created again")
            .then_some(())
    });

    let (status, body) = registry.call(
        "POST",
        "/subjects/b/versions",
        Some(&json!({"schema": r#""long""#})),
    );
    assert!(
        status == 500 && body.to_string().contains("created again"),
        "{body}"
    );
    assert_eq!(connection.fetch("_schemas", 0, 0).high_watermark, 0);
    assert_eq!(registry.get("/schemas/ids/1")["schema"], r#""int""#);
    assert_eq!(registry.call("GET", "/health", None).0, 200);
}

#[test]
fn the_users_of_a_jaas_realm_log_in_also_through_a_follower() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    let passwords = dir.path().join("passwords");
    let jaas = dir.path().join("jaas");
    std::fs::write(&passwords, "ann: secret,admin\r\nbob: secret,guest").expect("written");

    let module = "org.eclipse.jetty.jaas.spi.PropertyFileLoginModule";
    std::fs::write(
        &jaas,
        format!(
            "Registry {{ {module} required file=\"{}\"; }};",
            passwords.display()
        ),
    )
    .expect("written");

    let options = format!("-Djava.security.auth.login.config={}", jaas.display());
    let [_leader, follower] = ["leader.eligibility=true", "leader.eligibility=false"].map(|role| {
        let properties = [
            "authentication.method=BASIC",
            "authentication.realm=Registry",
            "authentication.roles=admin",
            role,
        ];
        Registry::start_command(
            command(&broker.address.to_string(), &properties).env("SCHEMA_REGISTRY_OPTS", &options),
        )
    });

    let register = |login: &str| {
        let header = format!("Authorization: Basic {}", STANDARD.encode(login));
        http(
            &follower.url,
            "POST",
            "/subjects/a/versions",
            &[&header],
            Some(&json!({"schema": r#""int""#})),
        )
        .expect("a response")
        .0
    };

    eventually("ann may register", || {
        (register("ann:secret") == 200).then_some(())
    });
    assert_eq!([register("ann:wrong"), register("bob:secret")], [401, 403]);
    assert_eq!(
        ["/subjects", "/metrics", "/health"].map(|path| follower.call("GET", path, None).0),
        [401, 401, 200]
    );
}

#[test]
fn a_large_body_is_refused_before_it_is_sent() {
    let (_broker, registry) = start();
    let mut stream =
        TcpStream::connect(registry.url.trim_start_matches("http://")).expect("connected");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    stream
        .write_all(b"POST /subjects/a/versions HTTP/1.1\r\nContent-Length: 9999999999\r\n\r\n")
        .expect("sent");
    assert!(
        std::io::read_to_string(stream)
            .expect("a response")
            .starts_with("HTTP/1.1 413 ")
    );
}

#[test]
fn a_client_that_sends_all_of_a_large_body_first_gets_the_refusal_too() {
    let (_broker, registry) = start();
    let mut stream =
        TcpStream::connect(registry.url.trim_start_matches("http://")).expect("connected");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout");
    let body = "x".repeat(20 << 20);
    let request = format!(
        "POST /subjects/a/versions HTTP/1.1\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes()).expect("sent");
    let mut status = [0; 12];
    std::io::Read::read_exact(&mut stream, &mut status).expect("a response");
    assert_eq!(&status, b"HTTP/1.1 413");
}

#[test]
fn serve_runs_the_registry_beside_one_node_or_several() {
    for more in [
        &["--with", "schema-registry"][..],
        &["--with", "all", "--nodes", "2"],
    ] {
        let mut serve = broker::command(&[
            "--ephemeral",
            "--listen",
            "127.0.0.1:0",
            "--override",
            "schema-registry.schema.compatibility.level=full",
        ]);
        let registry = Registry::start_command(serve.args(more));
        assert_eq!(registry.register("a", "AVRO", r#""int""#), 1);
        assert_eq!(registry.get("/config")["compatibilityLevel"], "FULL");
        assert_eq!(registry.terminate(), Some(0));
    }
}

#[test]
fn the_registry_of_a_secure_node_is_not_open() {
    let registry = Registry::start_command(&mut broker::command(&[
        "--ephemeral",
        "--listen",
        "127.0.0.1:0",
        "--secure",
        "--with",
        "all",
    ]));
    assert!(registry.url.starts_with("https://"));
    eventually("it leads", || {
        (registry.call("GET", "/ready", None).0 == 200).then_some(())
    });
    assert_eq!(
        registry.call("GET", "/subjects", None).1["message"],
        "This port needs TLS: use https"
    );
    assert_eq!(registry.terminate(), Some(0));
}

#[test]
fn a_port_conflict_suggests_the_port_option() {
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let with = format!(
        "schema-registry={}",
        taken.local_addr().expect("an address").port()
    );
    let said = expect_error_line(&mut broker::command(&[
        "--ephemeral",
        "--listen",
        "127.0.0.1:0",
        "--with",
        &with,
    ]));
    assert!(
        said.contains("another program listens on port")
            && said.contains("--with schema-registry=PORT"),
        "{said}"
    );
}

#[test]
fn the_launcher_and_the_variables_of_the_image_configure_it() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    let address = free_address();
    let file = dir.path().join("schema-registry.properties");
    std::fs::write(
        &file,
        format!(
            "listeners=http://{address}\nkafkastore.bootstrap.servers=PLAINTEXT://{}\n",
            broker.address
        ),
    )
    .expect("written");
    let launched = Registry::start_command(
        program("schema-registry-start")
            .arg(&file)
            .env("KAFKA_LOG", "off"),
    );
    assert_eq!(launched.url, format!("http://{address}"));

    let mut in_image = command(&broker.address.to_string(), &[]);
    let in_image = Registry::start_command(
        in_image
            .arg("--from-environment")
            .env("SCHEMA_REGISTRY_SCHEMA_COMPATIBILITY_LEVEL", "none"),
    );
    assert_eq!(in_image.get("/config")["compatibilityLevel"], "NONE");
}
