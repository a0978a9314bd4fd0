//! Tests of listener configs that cannot be secured, or are less secure than intended.

use super::*;

#[test]
fn a_listener_that_cannot_be_secured_fails_startup() {
    for (protocol, setting, reason) in [
        ("SSL", "ssl.keystore.type=PEM", "ssl.keystore.location"),
        (
            "SSL",
            "principal.builder.class=com.example.Names",
            "cannot load the Java class com.example.Names",
        ),
        ("SASL_PLAINTEXT", "sasl.enabled.mechanisms=GSSAPI", "GSSAPI"),
        (
            "SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config",
        ),
    ] {
        let listeners = format!("listeners=PLAINTEXT://127.0.0.1:0,{protocol}://127.0.0.1:0");
        let output = command(&[
            "--ephemeral",
            "--override",
            &listeners,
            "--override",
            setting,
        ])
        .output()
        .expect("runs");

        let error = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.code() == Some(1) && error.lines().count() == 1 && error.contains(reason),
            "{error}"
        );
    }
}

/// Backward compatibility: releases without TLS support accepted these properties.
#[test]
fn a_sole_node_starts_without_the_keys_of_its_controllers_listener() {
    let node = SecuredBroker::start(
        "listeners=PLAINTEXT://127.0.0.1:0,CONTROLLER://127.0.0.1:0\nlistener.security.protocol.map=PLAINTEXT:PLAINTEXT,CONTROLLER:SSL\n\
         ssl.keystore.location=missing.pem",
    );
    node.logged("listener CONTROLLER stays closed");
    node.broker.connect().create_topic("t", 1);
}

#[test]
fn the_log_warns_of_ineffective_security_settings() {
    let node = SecuredBroker::start("listener.name.SSL.ssl.keystore.type=PEM");
    node.logged("listener.name.SSL.ssl.keystore.type has no effect");
    node.write("other-certificates", "");

    let mut open = command(&[
        "server.properties",
        "--data",
        "other",
        "--listen",
        "127.0.0.1:0",
        "--until-stdin-ends",
    ]);

    let output = open
        .args(["--override", "ssl.key.password=s3cret"])
        .current_dir(&node.dir)
        .env("KAFKA_LOG", "warn")
        .output()
        .expect("runs");
    let log = String::from_utf8_lossy(&output.stderr);

    for warning in [
        "--listen leaves only PLAINTEXT://",
        "without --secure this node lets everybody in",
        "ps shows the value",
    ] {
        assert!(log.contains(warning) && !log.contains(SECRET), "{log}");
    }
}

#[tokio::test]
async fn an_added_listener_opens_once_its_settings_are_fixed() {
    let node =
        SecuredBroker::start("listeners=PLAINTEXT://127.0.0.1:0\nsasl.enabled.mechanisms=GSSAPI");
    node.configs(
        "--alter --broker 1 --add-config \
         listeners=[PLAINTEXT://127.0.0.1:0,SASL_SSL://127.0.0.1:0]",
    )
    .await
    .expect("added");
    node.logged("listener SASL_SSL stays closed");
    node.configs(
        "--alter --broker 1 --add-config listener.name.sasl_ssl.sasl.enabled.mechanisms=PLAIN",
    )
    .await
    .expect("mended");
    // The port is logged before the listener accepts connections.
    node.logged("listener SASL_SSL is open on port");
    node.connect("SASL_SSL", ALICE).await.expect("open");
}

#[tokio::test]
async fn a_dynamic_sasl_setting_that_would_break_a_restart_is_rejected() {
    let node = SecuredBroker::start(
        "inter.broker.listener.name=SASL_PLAINTEXT\nsasl.mechanism.inter.broker.protocol=PLAIN\n\
         listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
         required username=\"alice\" password=\"s3cret-a\" user_alice=\"s3cret-a\";",
    );

    for (setting, refusal) in [
        ("sasl.enabled.mechanisms=junk", "junk is not supported"),
        (
            "sasl.enabled.mechanisms=GSSAPI",
            "GSSAPI needs a Kerberos login",
        ),
        (
            "sasl.enabled.mechanisms=OAUTHBEARER",
            "OAUTHBEARER needs the issuer's keys",
        ),
        (
            "sasl.mechanism.inter.broker.protocol=junk",
            "junk is not supported",
        ),
        (
            "principal.builder.class=junk",
            "cannot load the Java class junk",
        ),
    ] {
        let said = node
            .configs(&format!("--alter --broker 1 --add-config {setting}"))
            .await
            .expect_err(setting);
        assert!(said.contains(refusal), "{said}");
    }

    node.configs("--alter --broker 1 --add-config sasl.enabled.mechanisms=PLAIN")
        .await
        .expect("set");
    node.restart()
        .connect("SASL_SSL", ALICE)
        .await
        .expect("open");
}

#[tokio::test]
async fn the_properties_secure_a_listener_whatever_an_old_dynamic_map_says() {
    let map = "listener.security.protocol.map";
    let node = SecuredBroker::start(&format!(
        "listeners=PLAINTEXT://127.0.0.1:0,SSL://127.0.0.1:0\n{map}=PLAINTEXT:PLAINTEXT,SSL:PLAINTEXT"
    ));
    node.configs(&format!(
        "--alter --broker 1 --add-config {map}=[PLAINTEXT:PLAINTEXT,SSL:PLAINTEXT]"
    ))
    .await
    .expect("set");

    let properties =
        std::fs::read_to_string(node.dir.path().join("server.properties")).expect("read");
    node.write(
        "server.properties",
        &properties.replace("SSL:PLAINTEXT", "SSL:SSL"),
    );

    let node = node.restart();
    node.connect("SSL", "").await.expect("TLS");
    node.configs(&format!("--alter --broker 1 --delete-config {map}"))
        .await
        .expect("deleted");
}

#[test]
fn an_effective_setting_is_not_logged_as_ignored() {
    let node = SecuredBroker::start(
        "listener.name.sasl_ssl.oauthbearer.sasl.oauthbearer.expected.issuer=ours\nssl.keystore.location=\nssl.key.location=server.pem\n\
         listener.name.ssl.ssl.certificate.location=server.pem\nconnection.first.message.timeout.ms=9000\n\
         listener.name.sasl_ssl.oauthbearer.favourite.colour=blue",
    );
    assert!(
        node.logged("unknown configuration")
            .starts_with(" 'listener.name.sasl_ssl.oauthbearer.favourite.colour' is ignored")
    );
}
