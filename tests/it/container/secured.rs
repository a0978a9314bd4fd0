//! Tests that the security variables of other Kafka images are enforced or stop the container.

use ottla_security::certificates::{Authority, Validity};

use super::*;

fn with_listener(name: &str, protocol: &str) -> Container {
    Container::new().with(&format!(
        "KAFKA_CFG_LISTENERS={name}://{{clients}} KAFKA_CFG_INTER_BROKER_LISTENER_NAME={name} \
         KAFKA_CFG_LISTENER_SECURITY_PROTOCOL_MAP={name}:{protocol}"
    ))
}

fn can_connect(container: &Container, properties: &str) -> bool {
    let file = container.mount(
        "client.properties",
        &format!("{properties}\ndefault.api.timeout.ms=5000\nrequest.timeout.ms=5000"),
    );
    let words = [
        "topics",
        "--list",
        "--bootstrap-server",
        &container.clients,
        "--command-config",
        &file,
    ];
    container
        .ottla(&words)
        .output()
        .expect("runs")
        .status
        .success()
}

fn can_log_in(container: &Container, mechanism: &str, user: &str, password: &str) -> bool {
    can_connect(
        container,
        &format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\nsasl.username={user}\nsasl.password={password}"
        ),
    )
}

#[test]
fn bitnamis_users_log_in_and_its_default_user_does_not() {
    let container = with_listener("CLIENT", "SASL_PLAINTEXT").with(
        "KAFKA_CLIENT_USERS=ann,bob KAFKA_CLIENT_PASSWORDS_FILE={dir}/passwords \
         KAFKA_INTER_BROKER_USER=node KAFKA_INTER_BROKER_PASSWORD=a\"b,c] \
         KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-512",
    );
    container.mount("passwords", "one,two\n");

    let _node = container.start();
    assert!(container.is_healthy());

    for mechanism in ["PLAIN", "SCRAM-SHA-512"] {
        assert!(
            can_log_in(&container, mechanism, "bob", "two")
                && can_log_in(&container, mechanism, "node", "a\"b,c]"),
            "{mechanism}"
        );
        assert!(
            !can_log_in(&container, mechanism, "bob", "one")
                && !can_log_in(&container, mechanism, "user", "bitnami"),
            "{mechanism}"
        );
    }
}

#[test]
fn a_password_may_have_dollars_and_braces() {
    let users = [
        ("a", "a$b$$c"),
        ("b", "pa${ss}word"),
        ("c", "x9${k:2}z"),
        ("d", "a${b"),
    ];
    let container = with_listener("CLIENT", "SASL_PLAINTEXT")
        .with("KAFKA_CLIENT_USERS=a,b,c,d KAFKA_INTER_BROKER_PASSWORD=${é}1 KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=PLAIN")
        .with("KAFKA_INTER_BROKER_USER=node")
        .set("KAFKA_CLIENT_PASSWORDS", &users.map(|(_, password)| password).join(","));
    let _node = container.start();
    for (user, password) in users {
        assert!(
            can_log_in(&container, "PLAIN", user, password)
                && can_log_in(&container, "SCRAM-SHA-256", user, password),
            "{password}"
        );
    }
}

#[test]
fn a_literal_config_reference_is_not_a_valid_scram_password() {
    let with_password = |password: &str| {
        with_listener("CLIENT", "SASL_PLAINTEXT")
            .with("KAFKA_CLIENT_USERS=app KAFKA_INTER_BROKER_PASSWORD=own KAFKA_CFG_SASL_ENABLED_MECHANISMS=SCRAM-SHA-256")
            .with("KAFKA_CFG_SASL_MECHANISM_INTER_BROKER_PROTOCOL=SCRAM-SHA-256 APP=real KAFKA_CONFIG_PROVIDERS=env")
            .with("KAFKA_CONFIG_PROVIDERS_ENV_CLASS=org.apache.kafka.common.config.provider.EnvVarConfigProvider")
            .set("KAFKA_CLIENT_PASSWORDS", password)
    };
    with_password("${APP}").refuses("has not been replaced");
    let container = with_password("${env:APP}");
    let _node = container.start();
    assert!(
        can_log_in(&container, "SCRAM-SHA-256", "app", "real")
            && !can_log_in(&container, "SCRAM-SHA-256", "app", "${env:APP}")
    );
}

#[test]
fn bitnamis_mounted_file_alone_says_whether_clients_need_a_certificate() {
    let container = with_listener("CLIENT", "SSL");
    for file in ["certs/kafka.keystore.jks", "certs/kafka.truststore.jks"] {
        container.mount(&format!("bitnami/{file}"), "");
    }
    assert!(
        container
            .configure()
            .expect("configured")
            .contains("ssl.client.auth=required")
    );
    container.mount("bitnami/server.properties", "");
    assert!(
        !container
            .configure()
            .expect("configured")
            .contains("ssl.client.auth")
    );
}

#[test]
fn bitnamis_certificates_keep_out_clients_without_one() {
    let authority = Authority::new("CN=ca", Validity::days(9)).expect("an authority");
    let keystore = authority
        .issue("CN=broker", &["127.0.0.1"], Validity::days(9))
        .expect("a certificate")
        .keystore();
    let trusting =
        "security.protocol=SSL\nssl.ca.location={dir}/bitnami/certs/kafka.truststore.pem";

    for (variables, needs_certificate) in [
        ("", true),
        ("KAFKA_TLS_CLIENT_AUTH=required", true),
        ("KAFKA_TLS_CLIENT_AUTH=none", false),
        (
            "KAFKA_TLS_CLIENT_AUTH=none KAFKA_TLS_OUT_SIDE_CLIENT_AUTH=required",
            true,
        ),
        (
            "KAFKA_TLS_CLIENT_AUTH=none KAFKA_LISTENER_NAME_OUT_SIDE_SSL_CLIENT_AUTH=required",
            true,
        ),
    ] {
        let container = with_listener("OUT_SIDE", "SSL")
            .with("KAFKA_TLS_TYPE=PEM")
            .with(variables);
        container.mount("bitnami/certs/kafka.keystore.key", &keystore);
        let store = container.mount("bitnami/certs/kafka.keystore.pem", &keystore);
        if !variables.contains("LISTENER_NAME") && needs_certificate {
            container.refuses("has no truststore");
        }

        container.mount(
            "bitnami/certs/kafka.truststore.pem",
            authority.certificate(),
        );
        let _node = container.start();
        assert!(
            can_connect(
                &container,
                &format!("{trusting}\nssl.keystore.type=PEM\nssl.keystore.location={store}")
            ),
            "{variables}"
        );
        assert_eq!(
            can_connect(&container, trusting),
            !needs_certificate,
            "{variables}"
        );
    }
}

#[test]
fn an_unsupported_security_variable_is_rejected() {
    for (protocol, variables, words) in [
        (
            "SASL_PLAINTEXT",
            "KAFKA_CLIENT_USERS=ann,bob KAFKA_CLIENT_PASSWORDS=one",
            "give each user a password",
        ),
        (
            "SASL_PLAINTEXT",
            "KAFKA_CONTROLLER_USER=node",
            "KAFKA_CONTROLLER_PASSWORD is not",
        ),
        (
            "SASL_PLAINTEXT",
            "KAFKA_BROKER_USER=ann",
            "set KAFKA_CLIENT_USERS instead",
        ),
        (
            "SSL",
            "KAFKA_TLS_CLIENT_AUTH=yes",
            "KAFKA_TLS_CLIENT_AUTH=yes",
        ),
        (
            "SSL",
            "KAFKA_TLS_CLEINT_CLIENT_AUTH=required",
            "listener.name.cleint.ssl.client.auth would keep nobody out",
        ),
        (
            "SSL",
            "KAFKA_SSL_CLIENT_AUTH=required KAFKA_CFG_SSL_CLIENT_AUTH=none",
            "different values",
        ),
        (
            "PLAINTEXT",
            "ALLOW_PLAINTEXT_LISTENER=no",
            "ALLOW_PLAINTEXT_LISTENER",
        ),
        (
            "PLAINTEXT",
            "KAFKA_AUTHORIZER_CLASSNAME=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "authorizer.class.name",
        ),
    ] {
        with_listener("CLIENT", protocol)
            .with(variables)
            .refuses(words);
    }
}

#[test]
fn a_renewal_of_the_files_that_variables_name_is_picked_up() {
    let container = with_listener("MY_TLS", "SSL").with(
        "KAFKA_SSL_KEYSTORE_TYPE=PEM KAFKA_SSL_TRUSTSTORE_TYPE=PEM \
         KAFKA_SSL_KEYSTORE_KEY_FILE={dir}/tls.key \
         KAFKA_LISTENER_NAME_MY_TLS_SSL_KEYSTORE_CERTIFICATE_CHAIN_FILE={dir}/tls.crt \
         KAFKA_SSL_TRUSTSTORE_CERTIFICATES_FILE={dir}/ca.pem",
    );
    container.mount(
        "mounted.properties",
        "ssl.keystore.key=replaced\nssl.keystore.certificate.chain=replaced",
    );

    // Only a client that trusts the second authority tells the two certificates apart.
    let [old, new] = ["CN=old", "CN=new"]
        .map(|name| Authority::new(name, Validity::days(90)).expect("an authority"));
    container.mount("ca.pem", &[old.certificate(), new.certificate()].concat());
    container.mount("new.pem", new.certificate());
    let client = "security.protocol=SSL\nssl.ca.location={dir}/new.pem";
    let install = |authority: &Authority| {
        let issued = authority
            .issue("CN=broker", &["127.0.0.1"], Validity::days(30))
            .expect("a certificate");
        container.mount("tls.key", issued.key.expose());
        container.mount("tls.crt", &issued.certificate);
    };

    install(&old);
    let _node = container.start();
    assert!(!can_connect(&container, client));

    install(&new);
    wait_until("the node serves the new certificate", || {
        can_connect(&container, client)
    });
}

#[test]
fn listener_variables_and_secret_files_become_the_right_properties() {
    let container = with_listener("SASL_SSL", "SASL_SSL").with(
        "KAFKA_CFG_LISTENER_NAME_SASL_SSL_SSL_CLIENT_AUTH=required KAFKA_LISTENER_NAME_SASL_SSL_SCRAM_SHA_256_SASL_JAAS_CONFIG_FILE={dir}/jaas",
    );
    let container = container.with("KAFKA_SASL_OAUTHBEARER_CLIENT_SECRET_FILE={dir}/jaas");
    container.mount("jaas", "M required;\n");
    container.mount("bitnami/server.properties", "super.users=User:admin");
    let properties = container.configure().expect("configured");
    for line in [
        "listener.name.sasl_ssl.ssl.client.auth=required",
        "listener.name.sasl_ssl.scram-sha-256.sasl.jaas.config=M required;",
        "sasl.oauthbearer.client.secret=M required;",
        "super.users=User:admin",
    ] {
        assert!(
            properties.lines().any(|written| written == line),
            "{line}\n{properties}"
        );
    }
}
