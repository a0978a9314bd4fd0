//! Tests of SASL authentication, its error messages and session expiry.

use bytes::Bytes;
use ottla_client_core::{Producer, ProducerRecord};
use ottla_node::dispatch::SERVED;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
};
use test_support::connection::{Connection, produce_request};
use test_support::records::batch;
use test_support::wait::TIMEOUT;

use super::*;

fn login(mechanism: &str, user: &str, password: &str) -> String {
    format!("sasl.mechanism={mechanism}\nsasl.username={user}\nsasl.password={password}")
}

pub(super) fn handshake(connection: &mut Connection, mechanism: &str, version: i16) -> ErrorCode {
    ErrorCode::from_code(
        connection
            .call(
                &SaslHandshakeRequest {
                    mechanism: mechanism.to_owned(),
                    ..Default::default()
                },
                version,
            )
            .error_code,
    )
}

pub(super) fn log_in(connection: &mut Connection, user: &str) -> SaslAuthenticateResponse {
    assert_eq!(handshake(connection, "PLAIN", 1), ErrorCode::None);
    let auth_bytes = format!("\0{user}\0s3cret-{}", &user[..1]).into();
    connection.call(
        &SaslAuthenticateRequest {
            auth_bytes,
            ..Default::default()
        },
        2,
    )
}

pub(super) fn logged_in(node: &SecuredBroker, user: &str) -> Connection {
    let mut connection = Connection::open(node.address("SASL_PLAINTEXT"));
    assert_eq!(log_in(&mut connection, user).error_code, 0);
    connection
}

pub(super) fn is_served(connection: &mut Connection) -> bool {
    connection.send(&MetadataRequest::default(), 12);
    !connection.is_closed()
}

pub(super) fn length_prefixed(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

#[tokio::test]
async fn an_unknown_user_and_a_wrong_password_differ_only_in_the_brokers_log() {
    let node = SecuredBroker::start("");
    node.configs("--alter --user alice --add-config SCRAM-SHA-512=[password=s3cret-a]")
        .await
        .expect("a user");

    for mechanism in ["PLAIN", "SCRAM-SHA-512"] {
        node.connect("SASL_SSL", &login(mechanism, "alice", "s3cret-a"))
            .await
            .expect("accepted");
        let refusal = async |user| {
            node.connect("SASL_SSL", &login(mechanism, user, "s3cret-x"))
                .await
                .map(drop)
                .expect_err("refused")
        };
        assert_eq!(refusal("alice").await, refusal("eve").await);
        assert!(
            node.logged(&format!("the login by {mechanism} failed: wrong password"))
                .contains("alice")
        );
        assert!(
            node.logged(&format!("the login by {mechanism} failed: unknown user"))
                .contains("eve")
        );
    }
}

#[tokio::test]
async fn an_unsupported_mechanism_error_lists_the_enabled_ones() {
    let node = SecuredBroker::start("listener.name.sasl_ssl.sasl.enabled.mechanisms=PLAIN");
    let scram = login("SCRAM-SHA-256", "alice", "s3cret-a");
    node.refuses(
        "SASL_SSL",
        &scram,
        "enabled mechanisms are [PLAIN]",
        "\"SCRAM-SHA-256\", but the listener offers PLAIN",
    )
    .await;
    node.refuses(
        "SASL_SSL",
        "",
        "sasl.mechanism is not set; the broker offers PLAIN",
        "\"GSSAPI\"",
    )
    .await;
}

#[tokio::test]
async fn a_scram_password_changes_at_once_and_survives_a_restart() {
    let node = SecuredBroker::start("");
    let [old, new] =
        ["s3cret-1", "s3cret-2"].map(|password| login("SCRAM-SHA-256", "carol", password));
    node.configs("--alter --user carol --add-config SCRAM-SHA-256=[password=s3cret-1]")
        .await
        .expect("a user");
    node.connect("SASL_PLAINTEXT", &old)
        .await
        .expect("accepted");
    node.configs("--alter --user carol --add-config SCRAM-SHA-256=[password=s3cret-2]")
        .await
        .expect("changed");
    node.refuses(
        "SASL_PLAINTEXT",
        &old,
        "invalid credentials",
        "wrong password",
    )
    .await;

    let node = node.restart();
    node.connect("SASL_PLAINTEXT", &new)
        .await
        .expect("accepted");
    node.configs("--alter --user carol --delete-config SCRAM-SHA-256")
        .await
        .expect("deleted");
    node.refuses(
        "SASL_PLAINTEXT",
        &new,
        "invalid credentials",
        "unknown user",
    )
    .await;
}

#[test]
fn no_api_is_served_before_the_login_is_complete() {
    let node = SecuredBroker::start("connection.failed.authentication.delay.ms=0");
    let address = node.address("SASL_PLAINTEXT");
    for api in SERVED
        .iter()
        .filter(|api| ![ApiKey::ApiVersions, ApiKey::SaslHandshake].contains(&api.api))
    {
        let mut connection = Connection::open(address);
        connection.write(&length_prefixed(
            &[
                &api.api.code().to_be_bytes()[..],
                &api.min.to_be_bytes(),
                &[0; 100],
            ]
            .concat(),
        ));
        assert!(connection.is_closed());
        node.logged(&format!(": {} came before the login", api.api.name()));
    }

    let mut halfway = Connection::open(address);
    assert_eq!(handshake(&mut halfway, "PLAIN", 1), ErrorCode::None);
    assert!(!is_served(&mut halfway));
    let mut refused = Connection::open(address);
    assert_eq!(
        log_in(&mut refused, "eve").error_code,
        ErrorCode::SaslAuthenticationFailed.code()
    );
    assert!(!is_served(&mut refused));

    let mut greedy = Connection::open(address);
    greedy.write(&600_000u32.to_be_bytes());
    node.logged("larger than sasl.server.max.receive.size=524288");
}

#[test]
fn old_clients_can_send_raw_sasl_tokens() {
    let node = SecuredBroker::start("");
    for (message, reply) in [
        ("\0alice\0s3cret-a", Some(Bytes::new())),
        ("\0alice\0s3cret-b", None),
    ] {
        let mut connection = Connection::open(node.address("SASL_PLAINTEXT"));
        assert_eq!(handshake(&mut connection, "PLAIN", 0), ErrorCode::None);
        connection.write(&length_prefixed(message.as_bytes()));
        assert_eq!(connection.read_frame(), reply);
        assert_eq!(is_served(&mut connection), reply.is_some());
    }
}

#[test]
fn a_session_is_renewed_only_by_the_same_user_in_the_same_way() {
    let node =
        SecuredBroker::start("listener.name.sasl_plaintext.plain.connections.max.reauth.ms=600000");
    let mut same = logged_in(&node, "alice");
    assert_eq!(log_in(&mut same, "alice").session_lifetime_ms, 600_000);
    assert!(is_served(&mut same));
    let mut other_user = logged_in(&node, "alice");
    let told = log_in(&mut other_user, "bob").error_message;
    assert_eq!(
        told.as_deref(),
        Some("Cannot change principals during re-authentication from User.alice: User.bob")
    );
    assert!(other_user.is_closed());
    let mut other_mechanism = logged_in(&node, "alice");
    handshake(&mut other_mechanism, "SCRAM-SHA-256", 1);
    assert!(other_mechanism.is_closed());
}

#[test]
fn a_session_ends_only_if_it_has_a_limit() {
    let unlimited = SecuredBroker::start("");
    assert_eq!(
        handshake(&mut logged_in(&unlimited, "alice"), "PLAIN", 1),
        ErrorCode::IllegalSaslState
    );
    let node = SecuredBroker::start("connections.max.reauth.ms=1");
    let mut connection = logged_in(&node, "alice");
    std::thread::sleep(Duration::from_millis(5));
    assert!(!is_served(&mut connection));
    node.logged("the session of \"alice\" has ended");
}

#[test]
fn a_session_that_ends_gets_the_answers_to_its_earlier_requests() {
    // With a second log directory, the node outlives the failure of the first.
    let node = SecuredBroker::start(
        "connections.max.reauth.ms=3000\nlog.dirs=data,spare\nmetadata.log.dir=metadata",
    );
    let mut plain = node.broker.connect();
    plain.create_topic("t", 1);
    assert_eq!(plain.produce("t", 0, batch(&["before"]), -1).error_code, 0);
    assert_eq!(node.broker.terminate(), Some(0));

    let node = SecuredBroker {
        broker: serve(&node.dir),
        ..node
    };

    // The first fsync after startup opens partition.metadata, so making it a FIFO blocks the sync.
    let pipes =
        ["data", "spare"].map(|dir| node.dir.path().join(dir).join("t-0/partition.metadata"));
    let pipe = pipes.into_iter().find(|it| it.exists()).expect("found");
    std::fs::remove_file(&pipe).expect("removed");
    crate::broker::hung_disks::make_pipe(&pipe);
    let mut connection = logged_in(&node, "alice");
    let request = produce_request("t", 0, batch(&["held"]), -1);
    connection.send(&request, 9);
    std::thread::sleep(Duration::from_millis(3100));
    connection.send(&request, 9);
    node.logged("the session of \"alice\" has ended");

    // Opening the FIFO unblocks the sync, which then fails because FIFOs do not support fsync.
    let writer = std::fs::File::options().write(true).open(&pipe);
    let _writer = writer.expect("opened");
    assert!(
        connection.read_frame().is_some(),
        "the first request gets its error"
    );
    assert!(connection.is_closed());
}

#[tokio::test]
async fn clients_renew_their_sessions_until_their_user_is_deleted() {
    let node = SecuredBroker::start("connections.max.reauth.ms=1500");
    node.configs("--alter --user carol --add-config SCRAM-SHA-256=[password=s3cret]")
        .await
        .expect("a user");
    let carol = login("SCRAM-SHA-256", "carol", "s3cret");
    let admin = node.connect("SASL_SSL", &carol).await.expect("connects");
    let config = node.config(ClientKind::Producer, "SASL_SSL", &carol);
    let producer = Producer::connect(&config).await.expect("connects");
    let end = Instant::now() + TIMEOUT;
    let renewals = "kafka_server_socketservermetrics_successful_reauthentication_total{listener=\"SASL_SSL\",mechanism=\"SCRAM-SHA-256\"}";

    while node.metric(renewals) < 2.0 {
        assert!(Instant::now() < end, "the sessions do not end");
        tokio::time::sleep(Duration::from_millis(50)).await;
        let record = ProducerRecord {
            topic: "t",
            value: Some(b"x"),
            ..Default::default()
        };
        producer
            .send(record)
            .await
            .expect("accepted")
            .wait()
            .await
            .expect("delivered");
    }

    node.configs("--alter --user carol --add-config SCRAM-SHA-256=[password=s3cret-2]")
        .await
        .expect("changed");

    // The idle admin client's session has expired: it is older than those the producer renewed.
    let error = admin
        .describe_topics(&["t".to_owned()])
        .await
        .remove("t")
        .expect("an outcome")
        .expect_err("refused");
    assert!(error.authentication().is_some(), "{error}");
}

#[tokio::test]
async fn quotas_apply_to_the_authenticated_user() {
    let node = SecuredBroker::start("");
    node.broker.connect().create_topic("t", 1);
    node.configs("--alter --user alice --add-config producer_byte_rate=10")
        .await
        .expect("a quota");
    let request = produce_request("t", 0, batch(&[&"x".repeat(10_000)]), 1);
    assert_eq!(
        ["alice", "bob"].map(|user| logged_in(&node, user).call(&request, 9).throttle_time_ms > 0),
        [true, false]
    );
}

#[tokio::test]
async fn describe_configs_hides_secrets() {
    let node =
        SecuredBroker::start("delegation.token.secret.key=s3cret\nssl.keystore.pasword=s3cret");
    node.configs("--alter --broker 1 --add-config listener.name.later.ssl.key.password=s3cret")
        .await
        .expect("set");
    let described = node
        .configs("--describe --broker 1 --all")
        .await
        .expect("described");
    assert!(
        described.contains("listener.name.later.ssl.key.password=null")
            && !described.contains(SECRET),
        "{described}"
    );
    node.logged("ssl.keystore.pasword");
}

#[test]
fn only_the_first_message_of_a_login_has_a_short_time_limit() {
    let node = SecuredBroker::start("connection.first.message.timeout.ms=2000");
    let mut slow = Connection::open(node.address("SASL_PLAINTEXT"));
    assert_eq!(handshake(&mut slow, "PLAIN", 1), ErrorCode::None);
    // Once this newer connection times out, the timeout has also passed for the older connection.
    assert!(Connection::open(node.address("SASL_PLAINTEXT")).is_closed());
    let auth_bytes = Bytes::from_static(b"\0alice\0s3cret-a");
    assert_eq!(
        slow.call(
            &SaslAuthenticateRequest {
                auth_bytes,
                ..Default::default()
            },
            2
        )
        .error_code,
        0
    );
    assert!(is_served(&mut slow));
}

#[test]
fn scram_accepts_gs2_flag_y_and_checks_the_repeated_header() {
    let node = SecuredBroker::start("");
    for (header, binding, reason) in [
        ("y,,", "eSws", "unknown user \"eve\""),
        ("n,,", "eSws", "did not repeat the GS2 header"),
    ] {
        let mut connection = Connection::open(node.address("SASL_PLAINTEXT"));
        assert_eq!(
            handshake(&mut connection, "SCRAM-SHA-256", 1),
            ErrorCode::None
        );

        let mut say = |text: String| {
            connection
                .call(
                    &SaslAuthenticateRequest {
                        auth_bytes: text.into(),
                        ..Default::default()
                    },
                    2,
                )
                .auth_bytes
        };

        let challenge = say(format!("{header}n=eve,r=1"));
        say(format!(
            "c={binding},{},p=AA==",
            String::from_utf8_lossy(&challenge)
                .split(',')
                .next()
                .expect("a nonce")
        ));
        node.logged(reason);
    }
}
