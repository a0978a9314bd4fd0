//! Tests of TLS listeners: data transfer, invalid certificates and live renewal.

use test_support::connection::Connection;
use test_support::wait::wait_until;

use super::*;

/// Validity periods in the past (January 2020) and in the future (January 2200).
const PAST: Validity = Validity {
    from_ms: 1_577_836_800_000,
    to_ms: 1_580_000_000_000,
};
const FUTURE: Validity = Validity {
    from_ms: 7_258_118_400_000,
    to_ms: 7_260_000_000_000,
};

const EXPIRY_METRIC: &str = "kafka_server_certificate_expiry_days{listener=\"SSL\",store=\"keystore\",subject=\"CN=broker\"}";

fn with_client_cert(
    node: &SecuredBroker,
    authority: &Authority,
    subject: &str,
    validity: Validity,
) -> String {
    let keystore = node.write(
        "client.pem",
        &authority
            .issue(subject, &[], validity)
            .expect("issued")
            .keystore(),
    );
    format!("ssl.keystore.type=PEM\nssl.keystore.location={keystore}")
}

#[tokio::test]
async fn records_of_every_size_pass_every_protocol_unchanged() {
    let node = SecuredBroker::start("");
    let sizes = [1, 4000, 4096, 16_383, 16_385, 131_072, 900_000, 7, 900_001];
    let line = |size: usize| (0..size).map(|at| b'a' + (at % 23) as u8).chain(*b"\n");
    let lines: Vec<u8> = sizes.into_iter().flat_map(line).collect();
    for protocol in ["SSL", "SASL_PLAINTEXT", "SASL_SSL"] {
        let produced = node
            .tool(
                protocol,
                ALICE,
                &format!("kafka-console-producer --topic {protocol}"),
            )
            .input(&lines)
            .output()
            .await;
        assert!(produced.status.success(), "{produced:?}");

        let consumer = format!(
            "kafka-console-consumer --topic {protocol} --from-beginning --max-messages {}",
            sizes.len()
        );
        assert!(
            node.tool(protocol, ALICE, &consumer).output().await.stdout == lines,
            "{protocol}"
        );
    }
}

#[tokio::test]
async fn client_and_broker_report_a_protocol_mismatch() {
    let node = SecuredBroker::start("");
    node.refuses(
        "SSL",
        "security.protocol=PLAINTEXT",
        "this port speaks TLS",
        "listener SSL: this port speaks TLS",
    )
    .await;

    node.refuses(
        "PLAINTEXT",
        "security.protocol=SSL",
        "may not speak TLS",
        "this is a TLS handshake",
    )
    .await;

    node.refuses(
        "SASL_SSL",
        "security.protocol=SSL",
        "may require a login",
        "Metadata came before the login",
    )
    .await;

    node.refuses(
        "SSL",
        &format!("security.protocol=SASL_SSL\n{ALICE}"),
        "this port takes no login",
        "authenticated",
    )
    .await;
}

#[tokio::test]
async fn a_client_says_what_is_wrong_with_the_brokers_certificate() {
    let failed = "the TLS handshake failed";
    for (validity, told) in [(PAST, "expired on 2020-01-26"), (FUTURE, "2200-01-01")] {
        SecuredBroker::with_certificate("", |authority| server_certificate(authority, validity))
            .refuses("SSL", "", told, failed)
            .await;
    }

    let unchecked = "ssl.endpoint.identification.algorithm=";
    let foreign = SecuredBroker::with_certificate("", |_| {
        server_certificate(&new_authority("CN=other ca"), Validity::days(90))
    });
    foreign
        .refuses("SSL", unchecked, "CN=other ca", failed)
        .await;

    let misnamed = SecuredBroker::with_certificate("", |authority| {
        authority
            .issue("CN=b", &["broker-1"], Validity::days(90))
            .expect("issued")
    });
    misnamed
        .refuses("SSL", "", "is for broker-1, not for 127.0.0.1", failed)
        .await;
    misnamed
        .connect("SSL", unchecked)
        .await
        .expect("only the name was wrong");
}

#[tokio::test]
async fn a_clients_certificate_is_checked_and_names_its_principal() {
    let node = SecuredBroker::start(
        "ssl.client.auth=required\nssl.principal.mapping.rules=RULE:^CN=(.*),O=Example$/$1/L",
    );
    let subject = "CN=Alice,O=Example";
    let valid = Validity::days(1);
    node.refuses(
        "SSL",
        "",
        "requires a client certificate",
        "the TLS handshake failed",
    )
    .await;

    node.refuses(
        "SSL",
        &with_client_cert(&node, &node.authority, subject, PAST),
        "expired",
        "expired on 2020-01-26",
    )
    .await;

    node.refuses(
        "SSL",
        &with_client_cert(&node, &new_authority("CN=test ca"), subject, valid),
        "certificate",
        "sign",
    )
    .await;

    node.refuses(
        "SSL",
        &with_client_cert(&node, &node.authority, "CN=Eve", valid),
        "closed the connection",
        "CN=Eve",
    )
    .await;

    node.connect(
        "SSL",
        &with_client_cert(&node, &node.authority, subject, valid),
    )
    .await
    .expect("accepted");
    node.logged("principal=\"alice\"");
    node.connect("SASL_SSL", ALICE)
        .await
        .expect("without the listener's prefix, a login needs no certificate");

    // A failed handshake is counted only after connection.failed.authentication.delay.ms.
    let failed = || {
        node.metric("kafka_server_socketservermetrics_failed_authentication_total{listener=\"SSL\",mechanism=\"\"}")
    };
    wait_until("the refusals are counted", || failed() >= 4.0);
    assert_eq!(failed(), 4.0);
}

#[tokio::test]
async fn a_replaced_keystore_is_loaded_once_fully_written() {
    let node = SecuredBroker::with_certificate("", |authority| {
        server_certificate(authority, Validity::days(10))
    });
    node.logged(
        "listener SSL: the certificate \"CN=broker\" in its keystore expires within 10 days",
    );

    let [new, other] = [(); 2].map(|()| server_certificate(&node.authority, Validity::days(200)));
    node.write(
        "server.pem",
        &Issued {
            key: other.key,
            ..new.clone()
        }
        .keystore(),
    );

    node.logged("listener SSL keeps its certificates");
    node.connect("SSL", "")
        .await
        .expect("the old certificate still serves");
    assert_eq!(node.metric(EXPIRY_METRIC).round(), 10.0);

    node.write("server.pem", &new.keystore());
    node.logged("listener SSL uses its new certificates");
    assert_eq!(node.metric(EXPIRY_METRIC).round(), 200.0);
}

#[tokio::test]
async fn kafka_configs_replaces_a_keystore_for_good() {
    let node = SecuredBroker::with_certificate("", |authority| server_certificate(authority, PAST));
    let set = async |config: &str| {
        node.configs(&format!(
            "--alter --broker 1 --add-config listener.name.ssl.{config}"
        ))
        .await
    };

    node.write(
        "other.pem",
        &node
            .authority
            .issue("CN=other", &["127.0.0.1"], Validity::days(90))
            .expect("issued")
            .keystore(),
    );

    for (config, reason) in [
        ("ssl.keystore.location=missing.pem", "missing.pem"),
        ("ssl.keystore.location=other.pem", "CN=other"),
        (
            "ssl.client.auth=required",
            "cannot be updated dynamically for existing listener",
        ),
    ] {
        let error = set(config).await.expect_err("refused");
        assert!(error.contains(reason), "{error}");
    }

    node.configs("--alter --broker 1 --add-config ssl.client.auth=requested")
        .await
        .expect("accepted, as by Kafka");
    node.logged("keep their old ssl.client.auth until the next start");
    node.write(
        "new.pem",
        &server_certificate(&node.authority, Validity::days(90)).keystore(),
    );
    set("ssl.keystore.location=new.pem")
        .await
        .expect("accepted");
    node.logged("listener SSL uses its new certificates");
    node.connect("SSL", "").await.expect("the new certificate");

    let node = node.restart();
    node.connect("SSL", "").await.expect("the new certificate");
    node.refuses(
        "SASL_SSL",
        ALICE,
        "expired",
        "listener SASL_SSL: the TLS handshake failed",
    )
    .await;
}

#[tokio::test]
async fn the_brokers_listener_takes_no_certificate_that_other_brokers_would_refuse() {
    let node = SecuredBroker::start("inter.broker.listener.name=SSL");
    node.write(
        "foreign.pem",
        &server_certificate(&new_authority("CN=other ca"), Validity::days(90)).keystore(),
    );
    let error = node
        .configs(
            "--alter --broker 1 --add-config listener.name.ssl.ssl.keystore.location=foreign.pem",
        )
        .await
        .expect_err("refused");
    assert!(
        error.contains("other brokers could no longer connect"),
        "{error}"
    );
}

#[tokio::test]
async fn clients_that_stall_hold_up_nobody_and_are_closed() {
    // The stalled logins announce more bytes than the whole request memory pool holds.
    let node =
        SecuredBroker::start("socket.request.max.bytes=100000\nqueued.max.request.bytes=100000");
    let beginnings: [(&str, &[u8]); 3] = [
        ("SSL", b""),
        ("SSL", &[0x16, 3, 1, 2, 0, 1]),
        ("SASL_PLAINTEXT", &[0, 1, 0x80, 0, 0]),
    ];
    let stall = |(protocol, bytes): &(&str, &[u8])| {
        let mut connection = Connection::open(node.address(protocol));
        connection.write(bytes);
        connection
    };
    let stalled: Vec<Connection> = beginnings.iter().cycle().take(60).map(stall).collect();
    let produced = node
        .tool("SASL_SSL", ALICE, "kafka-console-producer --topic t")
        .input(&[b'x'; 50_000])
        .output()
        .await;
    assert!(produced.status.success(), "{produced:?}");
    assert!(
        stalled
            .into_iter()
            .all(|mut connection| connection.is_closed())
    );
    node.logged("has not finished its TLS handshake within 10s");
}
