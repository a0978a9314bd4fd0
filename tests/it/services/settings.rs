//! Tests that a service's security setting is applied or rejected, wherever it is set.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use test_support::broker::Broker;
use test_support::http::http;
use test_support::programs::program;

use super::Node;

/// For each server: its command, environment prefix, JVM options variable and a path to request.
const SERVERS: [(&[&str], &str, &str, &str); 3] = [
    (
        &["schema-registry"],
        "SCHEMA_REGISTRY_",
        "SCHEMA_REGISTRY_OPTS",
        "/subjects",
    ),
    (&["connect"], "CONNECT_", "KAFKA_OPTS", "/connectors"),
    (&["sql", "server"], "KSQL_", "KSQL_OPTS", "/info"),
];

/// Returns the HTTP status of an unauthenticated request, or the server's startup error.
fn anonymous_status(command: &mut Command, path: &str) -> Result<u16, String> {
    let mut child = command
        .env("KAFKA_LOG", "off")
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it runs");

    let line = BufReader::new(child.stdout.take().expect("piped"))
        .lines()
        .map_while(Result::ok)
        .next()
        .unwrap_or_default();

    let Some(url) = line.split(' ').find(|word| word.starts_with("http://")) else {
        return Err(
            String::from_utf8_lossy(&child.wait_with_output().expect("it ends").stderr)
                .into_owned(),
        );
    };

    let status = http(url, "GET", path, &[], None).map(|(status, _)| status);
    let _ = (child.kill(), child.wait());
    Ok(status.expect("a response"))
}

#[test]
fn authentication_settings_are_never_silently_ignored() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(dir.path().join("users"), "ann=secret\n").expect("written");

    const FILE: &str = "authentication.password.file=users";

    for (words, prefix, java, path) in SERVERS {
        let run = |lines: &str, flags: &[&str], (name, value): (&str, &str)| {
            std::fs::write(dir.path().join("properties"), lines).expect("written");
            let mut command = program("ottla");
            command
                .args(words)
                .args([
                    "properties",
                    "--port",
                    "0",
                    "--bootstrap-server",
                    &broker.address.to_string(),
                ])
                .args(flags);

            anonymous_status(
                command
                    .current_dir(dir.path())
                    .env("HOME", dir.path())
                    .env("TMPDIR", dir.path())
                    .env(name, value),
                path,
            )
        };

        let variable = &*format!("{prefix}AUTHENTICATION_PASSWORD_FILE");
        let nothing = ("UNUSED", "");
        assert_eq!(
            run("", &[], (java, &format!("-Xmx1g -D{FILE}"))),
            Ok(401),
            "{words:?}"
        );

        for (refused, named) in [
            (
                run(FILE, &["--from-environment"], (variable, "")),
                "authentication.password.file",
            ),
            (
                run("", &["--from-environment"], (variable, "")),
                "authentication.password.file is empty",
            ),
            (
                run(
                    FILE,
                    &["--override", "authentication.password.file="],
                    nothing,
                ),
                "authentication.password.file",
            ),
            (run("", &[], (variable, "users")), "--from-environment"),
            (
                run(&format!("{FILE}\nauthentication.method=NONE"), &[], nothing),
                "authentication.method",
            ),
            (
                run(&format!("{FILE}\nauthentication.roles="), &[], nothing),
                "authentication.roles",
            ),
            (
                run(
                    "listeners=https://localhost:0",
                    &["--from-environment"],
                    (&format!("{prefix}LISTENERS"), ""),
                ),
                "listeners",
            ),
        ] {
            assert!(
                refused.as_ref().is_err_and(|said| said.contains(named)),
                "{words:?}, {named}: {refused:?}"
            );
        }
    }
}

#[test]
fn the_file_of_a_node_and_the_options_for_java_secure_its_services() {
    let dir = tempfile::tempdir().expect("a directory");
    let [users, jaas, file] = ["users", "jaas", "server.properties"]
        .map(|name| dir.path().join(name).display().to_string());
    std::fs::write(&users, "ann=secret\n").expect("written");
    std::fs::write(
        &jaas,
        format!(
            "R {{ org.eclipse.jetty.jaas.spi.PropertyFileLoginModule required file=\"{users}\"; }};"
        ),
    )
    .expect("written");

    std::fs::write(
        &file,
        format!("connect.authentication.password.file={users}\nconnect.group.id=other\nui.read.only=true\nui.login=none"),
    )
    .expect("written");

    let mut command = program("ottla");
    command.env("KSQL_OPTS", format!("-Djava.security.auth.login.config={jaas} -Dauthentication.method=BASIC -Dauthentication.realm=R"));
    let node = Node::start_with_command(command, "all", &["--config", &file]);
    assert_eq!(
        [("connect", "GET /connectors"), ("sql", "GET /info")].map(|(name, request)| node.status(
            name,
            request,
            &[]
        )),
        [401; 2]
    );
    assert!(
        node.ask("ui", "POST /api/session {}", &[])
            .expect("a response")
            .1
            .contains(r#""isReadOnly":true"#)
    );
    node.logs(&["connect.group.id: no effect in the node's file"]);
}

#[test]
fn a_node_says_why_a_service_does_not_start() {
    let dir = tempfile::tempdir().expect("a directory");
    std::fs::write(
        dir.path().join("properties"),
        "ksql.authentication.password.file=users",
    )
    .expect("written");

    for (flags, reason) in [
        (
            &["ui", "--override=ui.read.only="][..],
            "read.only is empty",
        ),
        (
            &[
                "schema-registry",
                "--override=schema-registry.authentication.password.file=missing",
            ],
            "missing",
        ),
        (
            &[
                "sql",
                "--secure",
                "--override=sql.authentication.roles=admin",
            ],
            "would admit nobody",
        ),
        (
            &["sql", "--override=sql.ksql.readonly.topics="],
            "ksql.readonly.topics is empty",
        ),
        (
            &["sql", "--config=properties"],
            "write sql.authentication.password.file",
        ),
    ] {
        let mut command = program("ottla");
        let data = tempfile::tempdir().expect("a directory");
        command
            .args(["serve", "--listen", "127.0.0.1:0", "--data"])
            .arg(data.path().join("data"))
            .arg("--with")
            .args(flags);

        let refused = anonymous_status(
            command
                .current_dir(dir.path())
                .env("HOME", dir.path())
                .env("TMPDIR", dir.path()),
            "/",
        );
        assert!(
            refused.as_ref().is_err_and(|said| said.contains(reason)),
            "{flags:?}: {refused:?}"
        );
    }
}

#[test]
fn a_stray_variable_stops_no_service_of_a_container() {
    let mut command = program("ottla");
    command.env("OTTLA_CONTAINER", "1");
    for (_, prefix, ..) in SERVERS {
        for (name, value) in [
            ("URL", "http://elsewhere:1"),
            ("VERSION", "7.5.0"),
            ("TOKEN", "hunter2"),
            ("APPLICATION_ID", "shop"),
            ("KSQL_UNKNOWN", "1"),
            ("SERVER_SERVICE_HOST", "10.9.0.5"),
            ("SERVER_PORT_8088_TCP_PORT", "8088"),
            ("SSL_SERVICE_PORT_HTTPS", "8088"),
        ] {
            command.env(format!("{prefix}{name}"), value);
        }
    }

    let node = Node::start_with_command(command, "schema-registry,connect,sql", &[]);

    node.logs(&["WARN", "KSQL_URL has no effect"]);
    let (status, shown) = node
        .ask("sql", r#"POST /ksql {"ksql":"SHOW PROPERTIES;"}"#, &[])
        .expect("a response");
    assert!(status == 200 && !shown.contains("hunter2"), "{shown}");
}

#[test]
fn a_variable_with_a_bad_value_or_for_missing_security_still_stops_the_sql_server() {
    let broker = Broker::start();
    let dir = tempfile::tempdir().expect("a directory");

    for (variable, named) in [
        (
            "KSQL_KSQL_SECURITY_EXTENSION_CLASS",
            "ksql.security.extension.class",
        ),
        (
            "KSQL_KSQL_STREAMS_MAX_TASK_IDLE_MS",
            "max.task.idle.ms must be",
        ),
    ] {
        let mut command = program("ottla");
        command
            .args([
                "sql",
                "server",
                "--from-environment",
                "--port",
                "0",
                "--bootstrap-server",
            ])
            .arg(broker.address.to_string())
            .env("HOME", dir.path())
            .env(variable, "x");

        let refused = anonymous_status(&mut command, "/info");
        assert!(
            refused.as_ref().is_err_and(|said| said.contains(named)),
            "{refused:?}"
        );
    }
}
