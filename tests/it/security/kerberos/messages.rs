//! Tests of GSSAPI messages as sent by third-party clients.

use std::sync::Arc;

use bytes::Bytes;
use ottla_kerberos::{Config, Initiator, Login, Principal, RefreshPolicy, Source};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{SaslAuthenticateRequest, SaslAuthenticateResponse};
use test_support::connection::Connection;

use super::super::logins::{handshake, is_served, length_prefixed};
use super::*;

const NO_SECURITY_LAYER: &[u8] = b"\x01\0\0\0";

/// Starts the exchange like Java's client, without mutual authentication.
async fn start(realm: &Realm, user: &str) -> (Initiator, Vec<u8>) {
    let config = Arc::new(Config::parse(&realm.kdc.krb5_conf()).expect("valid"));
    let source = Source::Password {
        principal: Principal::parse(user, Some(REALM)).expect("valid"),
        password: SECRET.to_owned(),
    };
    let ticket = Login::new(config, vec![source], RefreshPolicy::default())
        .service_ticket("kafka", "localhost")
        .await
        .expect("a ticket");
    Initiator::start(&ticket, false).expect("a token")
}

fn send(connection: &mut Connection, message: &[u8]) -> Option<SaslAuthenticateResponse> {
    connection.send(
        &SaslAuthenticateRequest {
            auth_bytes: Bytes::copy_from_slice(message),
            ..Default::default()
        },
        2,
    );
    connection.receive::<SaslAuthenticateRequest>(2)
}

fn log_in(
    connection: &mut Connection,
    (initiator, token): (Initiator, Vec<u8>),
    choice: &[u8],
) -> SaslAuthenticateResponse {
    assert_eq!(handshake(connection, "GSSAPI", 1), ErrorCode::None);
    let mut context = initiator.finish(None).expect("a context");
    assert_eq!(
        context
            .unwrap(&send(connection, &token).expect("an offer").auth_bytes)
            .expect("intact"),
        NO_SECURITY_LAYER
    );
    send(connection, &context.wrap(choice)).expect("a response")
}

#[tokio::test]
async fn identity_comes_from_the_ticket_and_no_security_layer_is_negotiated() {
    let realm = Realm::new();
    let node = realm.serve(BROKER_OPTIONS, "");
    for (choice, is_accepted) in [
        (&b"\x01\0\0\0bob@EXAMPLE.COM"[..], true),
        (b"\x04\0\x10\0", false),
        (b"\x01", false),
        (b"", false),
    ] {
        let mut connection = Connection::open(node.address("SASL_PLAINTEXT"));
        assert_eq!(
            log_in(&mut connection, start(&realm, "alice").await, choice).error_code == 0,
            is_accepted,
            "{choice:?}"
        );
        assert_eq!(last_user(&node), "alice");
    }
}

#[tokio::test]
async fn a_replay_ends_the_connection_in_silence_so_that_clients_try_again() {
    let realm = Realm::new();
    let node = realm.serve(BROKER_OPTIONS, "");
    let (_, token) = start(&realm, "alice").await;
    let failed = ErrorCode::SaslAuthenticationFailed.code();
    for (message, code) in [
        (&token[..], Some(0)),
        (&token[..], None),
        (&token[..token.len() / 2], Some(failed)),
        (&[], Some(failed)),
    ] {
        let mut connection = Connection::open(node.address("SASL_PLAINTEXT"));
        handshake(&mut connection, "GSSAPI", 1);
        assert_eq!(
            send(&mut connection, message).map(|response| response.error_code),
            code
        );
    }
}

#[tokio::test]
async fn the_last_raw_sasl_token_gets_no_reply() {
    let realm = Realm::new();
    let node = realm.serve(BROKER_OPTIONS, "");
    let (initiator, token) = start(&realm, "alice").await;
    let mut connection = Connection::open(node.address("SASL_PLAINTEXT"));
    let mut context = initiator.finish(None).expect("a context");
    handshake(&mut connection, "GSSAPI", 0);
    connection.write(&length_prefixed(&token));
    context
        .unwrap(&connection.read_frame().expect("an offer"))
        .expect("intact");
    connection.write(&length_prefixed(&context.wrap(NO_SECURITY_LAYER)));
    connection.create_topic("t", 1);
}

#[tokio::test]
async fn a_session_is_renewed_only_by_the_same_user() {
    let realm = Realm::new();
    let node = realm.serve(
        BROKER_OPTIONS,
        "listener.name.sasl_plaintext.gssapi.connections.max.reauth.ms=600000",
    );

    for (user, is_accepted) in [("alice", true), ("bob", false)] {
        let mut connection = Connection::open(node.address("SASL_PLAINTEXT"));
        assert_eq!(
            log_in(
                &mut connection,
                start(&realm, "alice").await,
                NO_SECURITY_LAYER
            )
            .session_lifetime_ms,
            600_000
        );
        assert_eq!(
            log_in(
                &mut connection,
                start(&realm, user).await,
                NO_SECURITY_LAYER
            )
            .error_code
                == 0,
            is_accepted
        );
        assert!(if is_accepted {
            is_served(&mut connection)
        } else {
            connection.is_closed()
        });
    }
}
