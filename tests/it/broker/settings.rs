//! Tests that each setting is either applied or rejected by name.

use std::path::Path;
use std::process::Stdio;

use test_support::broker::{Broker, command};
use test_support::programs::program;

use super::*;

/// Runs a node in `dir` until it is ready or exits. Returns whether it started, and its log.
fn run(dir: &Path, properties: &str, log: &str) -> (bool, String) {
    std::fs::write(
        dir.join("server.properties"),
        format!("listeners=PLAINTEXT://127.0.0.1:0\nlog.dirs=data\n{properties}"),
    )
    .expect("written");

    let mut command = command(&["server.properties"]);
    let command = command
        .current_dir(dir)
        .env("KAFKA_LOG", log)
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().expect("started");
    let mut ready = String::new();
    BufReader::new(child.stdout.take().expect("piped"))
        .read_line(&mut ready)
        .expect("text");
    child.kill().expect("killed");
    (
        !ready.is_empty(),
        String::from_utf8(child.wait_with_output().expect("ended").stderr).expect("text"),
    )
}

fn assert_refused(properties: &str, words: &str) {
    let dir = tempfile::tempdir().expect("a directory");
    let (has_started, log) = run(dir.path(), properties, "off");
    assert!(
        !has_started && log.contains(words) && log.lines().count() == 1,
        "{properties}\n{log}"
    );
    assert_eq!(
        std::fs::read_dir(&dir).expect("listed").count(),
        1,
        "{properties}: nothing is created"
    );
}

fn warnings(dir: &Path, properties: &str) -> String {
    let (has_started, log) = run(dir, properties, "warn");
    assert!(has_started, "{properties}\n{log}");
    log
}

const SECURED: &str = "listeners=PLAINTEXT://127.0.0.1:0,EXTERNAL://127.0.0.1:0\n\
                       listener.security.protocol.map=PLAINTEXT:PLAINTEXT,EXTERNAL:SASL_SSL,SSL:SSL\n";
const PROVIDER: &str = "config.providers=env\nconfig.providers.env.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider\n";

#[test]
fn a_malformed_limit_or_list_is_refused() {
    for (name, value) in [
        (
            "max.connections.per.ip.overrides",
            "127.0.0.1=1,not a host:3",
        ),
        ("max.connections.per.ip.overrides", "not a host:3"),
        ("max.connections.per.ip.overrides", "127.0.0.1"),
        ("max.connections.per.ip.overrides", "127.0.0.1:-1"),
        ("max.connections.per.ip.overrides", "127.0.0.1:ten"),
        ("max.connections.per.ip.overrides", "127.0.0.0/8:10"),
        ("max.connections.per.ip.overrides", "127.0.1:10"),
        (
            "max.connections.per.ip.overrides",
            "127.0.0.1:1;127.0.0.2:1",
        ),
        (
            "max.connections.per.ip.overrides",
            "127.0.0.1:1,127.0.0.1:2",
        ),
        ("listener.name.plaintext.max.connections", "many"),
        ("listener.name.plaintext.max.connections", "-1"),
        (
            "listener.name.plaintext.max.connection.creation.rate",
            "10/s",
        ),
        (
            "listener.name.plaintext.plain.connections.max.reauth.ms",
            "1h",
        ),
        ("leader.replication.throttled.rate", "10MB"),
        (
            "listener.security.protocol.map",
            "PLAINTEXT:SSL,PLAINTEXT:PLAINTEXT",
        ),
        (
            "controller.quorum.voters",
            "1@127.0.0.1:9093,1@127.0.0.2:9093",
        ),
        ("metrics.listener", "9404"),
    ] {
        assert_refused(&format!("{name}={value}"), name);
    }

    let dir = tempfile::tempdir().expect("a directory");
    assert_eq!(
        warnings(
            dir.path(),
            "max.connections.per.ip.overrides=127.0.0.2:0, [::1]:5,::2:5,localhost:7,"
        ),
        ""
    );
}

#[tokio::test]
async fn a_malformed_dynamic_limit_is_refused() {
    let broker = Broker::start();
    let line = format!(
        "kafka-configs --bootstrap-server {} --alter --broker 1 --add-config \
         max.connections.per.ip.overrides=",
        broker.address
    );
    let refused = test_support::call::call(&format!("{line}127.0.0.2"))
        .output()
        .await;
    assert!(
        !refused.status.success()
            && String::from_utf8_lossy(&refused.stderr).contains("is not HOST:COUNT"),
        "{refused:?}"
    );
    assert!(
        test_support::call::call(&format!("{line}127.0.0.2:1"))
            .output()
            .await
            .status
            .success()
    );
}

#[test]
fn a_security_setting_that_applies_to_no_listener_is_rejected() {
    for name in [
        "listener.name.EXTERNAL.ssl.client.auth",
        "listener.name.extrenal.ssl.client.auth",
        "listener.name.ssl.ssl.client.auth",
        "listener.name.sasl_ssl.sasl.enabled.mechanisms",
        "listener.name.external.plain.ssl.client.auth",
        "listener.name.external.OAUTHBEARER.sasl.oauthbearer.expected.issuer",
        "listener.name.external.PLAIN.sasl.jaas.config",
        "listener.name.external.ssl.client.auht",
        "listener.name.external.max.connections.per.ip",
        "listener.name.extern.max.connections",
        "listener.names.external.ssl.client.auth",
        "listener.external.ssl.truststore.location",
        "listener.name.extrenal.sasl.kerberos.principal.to.local.rules",
        "sasl.kerberos.principal.to.local.rule",
        "ssl.clients.auth",
        "authorizer.classname",
    ] {
        assert_refused(
            &format!("{SECURED}{name}=1"),
            &format!("{name} would keep nobody out"),
        );
    }
}

#[test]
fn only_ignored_settings_cause_warnings() {
    let dir = tempfile::tempdir().expect("a directory");
    let map = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,ELSEWHERE:SSL\n";
    for setting in [
        "listener.name.elsewhere.max.connections=5",
        "listener.name.gone.ssl.client.auth=required",
        "listener.name.plaintext.ssl.client.auth=required",
        "listener.name.plaintext.num.partitions=5",
        "replica.selector.class=com.example.Nearest",
    ] {
        let (name, _) = setting.split_once('=').expect("a setting");
        let log = warnings(dir.path(), &format!("{map}{setting}"));
        assert!(log.contains(name) && log.contains("has no effect"), "{log}");
    }

    let generated = command(&[
        "--secure",
        "--ephemeral",
        "--listen",
        "127.0.0.1:0",
        "--until-stdin-ends",
    ])
    .env("KAFKA_LOG", "warn")
    .output();

    let generated = generated.expect("runs");
    assert!(
        generated.status.success()
            && !String::from_utf8_lossy(&generated.stderr).contains("no effect"),
        "{generated:?}"
    );

    let obeyed = "listeners=PLAINTEXT://127.0.0.1:0,SASL_PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=SCRAM-SHA-256\n\
                  listener.name.sasl_plaintext.oauthbearer.sasl.oauthbearer.sub.claim.name=user\nssl.key.location=tls.key\n\
                  listener.name.plaintext.max.connections=5\nlistener.name.sasl_plaintext.connection.first.message.timeout.ms=5000";
    let log = warnings(dir.path(), obeyed);
    assert!(
        !log.contains("ignored") && !log.contains("no effect"),
        "{log}"
    );
}

#[tokio::test]
async fn an_unresolved_config_reference_is_rejected() {
    for (providers, name, value) in [
        (
            PROVIDER,
            "listener.name.plaintext.plain.sasl.jaas.config",
            "M required user_app=\"${env:OTTLA_NOT_SET}\";",
        ),
        (PROVIDER, "broker.rack", "${file:/none:rack}"),
        ("", "ssl.key.password", "${env:HOME}"),
        ("", "delegation.token.secret.key", "${SECRET}"),
        ("", "super.users", "User:${ADMIN:-admin}"),
    ] {
        assert_refused(
            &format!("{providers}{name}={value}"),
            &format!("(for the configuration {name})"),
        );
    }
    let dir = tempfile::tempdir().expect("a directory");
    warnings(
        dir.path(),
        "ssl.principal.mapping.rules=RULE:^CN=(?<name>.*)$/${name}/\nssl.key.password=a$b${c\nof.a.plugin=${a:b}",
    );

    let client = dir.path().join("client.properties");
    std::fs::write(
        &client,
        format!("{PROVIDER}client.id=${{env:OTTLA_NOT_SET}}"),
    )
    .expect("written");
    let broker = Broker::start();
    let line = format!(
        "kafka-topics --list --bootstrap-server {} --command-config {}",
        broker.address,
        client.display()
    );
    let output = test_support::call::call(&line).output().await;
    assert!(
        !output.status.success()
            && String::from_utf8_lossy(&output.stderr).contains("cannot be resolved"),
        "{output:?}"
    );
}

#[test]
fn a_path_with_shell_syntax_is_rejected_unless_it_exists() {
    for name in [
        "~/data",
        "$HOME/data",
        "${HOME}/data",
        "${env:DIR}",
        "kafka-$USER",
        "data # mine",
        "\"data\"",
    ] {
        for config in ["log.dirs", "metadata.log.dir"] {
            assert_refused(
                &format!("{config}={name}"),
                &format!("{config} names '{name}'"),
            );
        }

        let dir = tempfile::tempdir().expect("a directory");
        let roles = "process.roles=broker\nnode.id=2\ncontroller.quorum.voters=1@127.0.0.1:9093\ncontroller.listener.names=C";
        std::fs::write(
            dir.path().join("broker.properties"),
            format!("{roles}\nlog.dirs={name}"),
        )
        .expect("written");

        let mut format = program("ottla");
        format
            .args([
                "storage",
                "format",
                "-t",
                "Mk3OEYBSD34fcwNTJENDM2",
                "-c",
                "broker.properties",
            ])
            .current_dir(&dir);

        let output = format.output().expect("runs");
        assert!(
            !output.status.success()
                && String::from_utf8_lossy(&output.stderr).contains("log.dirs names"),
            "{output:?}"
        );

        std::fs::create_dir_all(dir.path().join(name)).expect("created");
        assert!(warnings(dir.path(), &format!("log.dirs={name}")).contains("really called"));
        assert!(dir.path().join(name).join("meta.properties").exists());
    }
}

#[test]
fn an_invalid_log_level_error_lists_the_valid_levels() {
    let dir = tempfile::tempdir().expect("a directory");
    for filter in ["debgu", "info,ottla::broker=debgu"] {
        let (has_started, log) = run(dir.path(), "", filter);
        assert!(
            !has_started && log.contains("\"debgu\"") && log.contains("warn, info, debug"),
            "{log}"
        );

        let tool = program("ottla")
            .args(["storage", "random-uuid"])
            .env("KAFKA_LOG", filter)
            .output()
            .expect("runs");
        assert!(
            tool.status.success() && String::from_utf8_lossy(&tool.stderr).contains("\"debgu\""),
            "{tool:?}"
        );
    }

    for filter in ["WARNING", "fatal,ottla::broker", "off, ottla=WARN"] {
        assert!(
            run(dir.path(), "no.such=1", filter).1.contains("'no.such'"),
            "{filter}"
        );
    }
}
