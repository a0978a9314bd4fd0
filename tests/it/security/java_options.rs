//! Tests that Java's TLS system properties are applied or rejected, in each JVM options variable.

use std::process::Output;

use ottla_wire::common::java_options::VARIABLES;
use test_support::programs::program;

use super::*;

/// Runs a topic listing over `protocol`, with JVM `options` set in the environment `variable`.
fn list(node: &SecuredBroker, protocol: &str, more: &str, variable: &str, options: &str) -> Output {
    let file = node.write("client.properties", &node.properties(protocol, more));
    let mut tool = program("ottla");
    tool.args(["topics", "--list", "--command-config", &file])
        .env("XDG_CONFIG_HOME", "/nonexistent")
        .env(variable, options);
    tool.current_dir(&node.dir).output().expect("runs")
}

#[track_caller]
fn assert_refused(output: &Output, reason: &str) {
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(
        !output.status.success() && error.contains(reason) && !error.contains(SECRET),
        "{reason}: {error}"
    );
}

#[test]
fn unsupported_options_stop_nodes_and_tools_in_any_variable() {
    let node = SecuredBroker::start("ssl.client.auth=requested");
    let refused = [
        "com.sun.net.ssl.checkRevocation=true",
        "com.sun.security.enableCRLDP=true",
        "ocsp.enable=true",
        "java.security.properties=strict",
        "jdk.tls.disabledAlgorithms=RSA",
        "jdk.certpath.disabledAlgorithms=SHA224",
        "jdk.tls.server.SignatureSchemes=ed25519",
        "jdk.tls.maxCertificateChainLength=1",
        "javax.net.ssl.trustStoreType=Windows-ROOT",
        "com.redhat.fips=true",
    ];

    for (variable, option) in VARIABLES.into_iter().zip(refused) {
        let options = format!("-Xmx1G -D{option}");
        let named = format!(
            "-D{} in {variable}",
            option.split('=').next().expect("a name")
        );
        let mut serve = command(&["server.properties", "--ephemeral", "--until-stdin-ends"]);
        assert_refused(
            &serve
                .current_dir(&node.dir)
                .env(variable, &options)
                .output()
                .expect("runs"),
            &named,
        );
        assert_refused(&list(&node, "SSL", "", variable, &options), &named);
        assert!(
            list(&node, "PLAINTEXT", "", variable, &options)
                .status
                .success(),
            "without TLS it has no bearing"
        );
    }

    node.write("options", "# -Dcom.redhat.fips=true\n-Docsp.enable=true");
    assert_refused(
        &list(&node, "SSL", "", "KAFKA_OPTS", "@options"),
        "does not support -Docsp.enable in KAFKA_OPTS,",
    );
}

#[test]
fn a_tool_applies_the_supported_options() {
    let node = SecuredBroker::start("ssl.enabled.protocols=TLSv1.3");
    node.write("other.pem", new_authority("CN=other").certificate());
    node.write(
        "crl.pem",
        &node
            .authority
            .revoke(&[], Validity::days(1))
            .expect("a list"),
    );

    let no_truststore = "ssl.truststore.location=";
    let token = "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:ca.pem";
    let jaas = "sasl.mechanism=PLAIN\nsasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required \
                username=\"alice\" password=\"s3cret-a\";";
    let provider = "config.providers=e\nconfig.providers.e.class=org.apache.kafka.common.config.provider.EnvVarConfigProvider";

    for (protocol, more, options, refusal) in [
        (
            "SSL",
            no_truststore,
            "-Djavax.net.ssl.trustStore=ca.pem -Djavax.net.ssl.trustStorePassword=s3cret",
            "",
        ),
        (
            "SSL",
            no_truststore,
            "-Djavax.net.ssl.trustStore=other.pem",
            "-Djavax.net.ssl.trustStore in KAFKA_OPTS does not have",
        ),
        (
            "SSL",
            no_truststore,
            "-Djavax.net.ssl.trustStore=missing.pem",
            "cannot read missing.pem",
        ),
        ("SSL", "", "-Djavax.net.ssl.trustStore=other.pem", ""),
        (
            "SSL",
            "ssl.crl.location=crl.pem",
            "-Dcom.sun.net.ssl.checkRevocation=true",
            "",
        ),
        (
            "SSL",
            "",
            "-Dcom.sun.net.ssl.checkRevocation=false -Djava.security.egd=file:/dev/urandom",
            "",
        ),
        (
            "SSL",
            "",
            "-Djdk.tls.client.protocols=TLSv1.2",
            "ssl.enabled.protocols",
        ),
        (
            "SSL",
            "",
            "-Djdk.tls.client.cipherSuites=TLS_NONE",
            "-Djdk.tls.client.cipherSuites",
        ),
        // The listener offers this key exchange only as a last resort.
        ("SSL", "", "-Djdk.tls.namedGroups=secp384r1", ""),
        (
            "SSL",
            "",
            "-Djdk.tls.namedGroups=x448",
            "-Djdk.tls.namedGroups",
        ),
        (
            "SASL_SSL",
            token,
            "-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:other",
            "does not allow it",
        ),
        (
            "SASL_SSL",
            jaas,
            "-Dorg.apache.kafka.allowed.login.modules=a.B",
            "does not allow it",
        ),
        (
            "SASL_SSL",
            jaas,
            "-Dorg.apache.kafka.disallowed.login.modules=a.B",
            "",
        ),
        (
            "PLAINTEXT",
            provider,
            "-Dorg.apache.kafka.automatic.config.providers=none",
            "does not list it",
        ),
    ] {
        let output = list(&node, protocol, more, "KAFKA_OPTS", options);
        if refusal.is_empty() {
            assert!(output.status.success(), "{options}: {output:?}")
        } else {
            assert_refused(&output, refusal)
        }
    }
}

#[tokio::test]
async fn a_listener_defaults_to_the_truststore_in_java_options_and_not_to_system_cas() {
    let first = SecuredBroker::start("ssl.client.auth=required\nssl.truststore.location=");
    let public = new_authority("CN=public");
    let mut serve = command(&["server.properties", "--ephemeral"]);
    serve
        .env("JAVA_TOOL_OPTIONS", "-Djavax.net.ssl.trustStore=ca.pem")
        .env(
            "SSL_CERT_FILE",
            first.write("system.pem", public.certificate()),
        );
    first.broker.kill();

    let log = std::fs::File::create(first.dir.path().join("log")).expect("a file");
    let node = SecuredBroker {
        broker: Broker::start_command(
            serve
                .current_dir(&first.dir)
                .env("KAFKA_LOG", "info")
                .stderr(log),
        ),
        ..first
    };

    for (authority, gets_in) in [(&node.authority, true), (&public, false)] {
        let keystore = node.write(
            "client.pem",
            &authority
                .issue("CN=a", &[], Validity::days(1))
                .expect("issued")
                .keystore(),
        );
        assert_eq!(
            node.connect("SSL", &format!("ssl.keystore.location={keystore}"))
                .await
                .is_ok(),
            gets_in
        );
    }
}
