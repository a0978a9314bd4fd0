//! Tests which refusals of a login a client retries, against a mock of a managed broker.

use std::sync::atomic::{AtomicUsize, Ordering};

use ottla_client_core::{Admin, ClientConfig, ClientError, ClientKind};
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{
    MetadataRequest, SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest,
    SaslHandshakeResponse,
};
use test_support::call::call;

use super::run_ok;
use crate::client::fake_broker::{Action, FakeBroker, FakeBrokerBuilder, metadata};

const LOGIN: [(&str, &str); 4] = [
    ("security.protocol", "SASL_PLAINTEXT"),
    ("sasl.mechanism", "PLAIN"),
    ("sasl.username", "ann"),
    ("sasl.password", "s3cret"),
];

/// Starts a broker that answers the login with each number, from 0, as `answer` says: with the
/// session's lifetime, or with a refusal.
async fn broker(
    answer: impl Fn(usize) -> Result<i64, (ErrorCode, &'static str)> + Send + 'static,
) -> FakeBroker {
    let builder = FakeBrokerBuilder::new().await;
    let port = builder.port();
    let count = AtomicUsize::new(0);

    builder
        .on(|_: SaslHandshakeRequest, _| Action::Answer(SaslHandshakeResponse::default()))
        .on(move |_: MetadataRequest, _| {
            Action::Answer(metadata(&[(1, port)], &[("orders", &[1])], 0))
        })
        .on(move |_: SaslAuthenticateRequest, _| {
            Action::Answer(match answer(count.fetch_add(1, Ordering::SeqCst)) {
                Ok(session_lifetime_ms) => SaslAuthenticateResponse {
                    session_lifetime_ms,
                    ..Default::default()
                },
                Err((code, text)) => SaslAuthenticateResponse {
                    error_code: code.code(),
                    error_message: Some(text.to_owned()),
                    ..Default::default()
                },
            })
        })
        .start()
}

fn refusal(text: &'static str) -> Result<i64, (ErrorCode, &'static str)> {
    Err((ErrorCode::SaslAuthenticationFailed, text))
}

/// Returns the number of the connection of each login.
fn logins(broker: &FakeBroker) -> Vec<usize> {
    let seen = broker.seen().into_iter();
    seen.filter(|seen| seen.key == ApiKey::SaslAuthenticate)
        .map(|seen| seen.connection)
        .collect()
}

async fn connect(broker: &FakeBroker, more: &[(&str, &str)]) -> Result<Admin, ClientError> {
    let mut builder =
        ClientConfig::builder(ClientKind::Admin).flag("bootstrap.servers", broker.servers());
    for (key, value) in LOGIN.iter().chain(more) {
        builder = builder.property(*key, *value);
    }
    Admin::connect(&builder.build().expect("valid")).await
}

#[tokio::test]
async fn a_refused_reauthentication_closes_only_its_connection() {
    // A session of 1 ms is renewed before its first request.
    let broker = broker(|number| match number {
        0 => Ok(1),
        1 => refusal("Cannot change principals during re-authentication"),
        _ => Ok(0),
    })
    .await;

    let mut line = format!(
        "kafka-topics --list --bootstrap-server {}",
        broker.servers()
    );
    for (key, value) in LOGIN {
        line += &format!(" --command-property {key}={value}");
    }

    assert_eq!(run_ok(call(&line)).await, "orders\n");
    assert_eq!(logins(&broker)[..3], [0, 0, 1]);
}

#[tokio::test]
async fn a_throttled_login_is_retried() {
    for first in [
        refusal("[7f0c]: Too many connects"),
        refusal("[7f0c]: Session too short"),
        Err((ErrorCode::ThrottlingQuotaExceeded, "slow down")),
    ] {
        let broker = broker(move |number| if number == 0 { first } else { Ok(0) }).await;

        connect(&broker, &[]).await.expect("connects");

        assert_eq!(logins(&broker)[..2], [0, 1]);
    }
}

#[tokio::test]
async fn a_lasting_throttle_is_reported_as_such_and_not_as_wrong_credentials() {
    let broker = broker(|_| refusal("Too many connects")).await;

    let outcome = connect(
        &broker,
        &[
            ("default.api.timeout.ms", "2000"),
            ("request.timeout.ms", "2000"),
        ],
    )
    .await;

    let error = outcome.err().expect("never accepted");
    assert!(error.authentication().is_none(), "{error}");
}

#[tokio::test]
async fn a_wrong_secret_fails_at_the_first_login() {
    let broker = broker(|_| refusal("Access denied")).await;

    let error = connect(&broker, &[]).await.err().expect("refused");

    assert!(error.authentication().is_some(), "{error}");
    assert_eq!(logins(&broker), [0]);
}
