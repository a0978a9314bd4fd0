//! Tests of broker-side token validation and JWKS loading.

use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};

use super::issuer::Issuer;
use super::{DATA, JWKS};
use crate::jaas::OAUTH_MODULE;
use crate::oauth::assertion::SigningKey;
use crate::oauth::jwks::Jwks;
use crate::oauth::jwt::{self, Jwt};
use crate::oauth::key_source::JWKS_URL;
use crate::provider::PROVIDER;
use crate::sasl::SaslServer;
use crate::sasl::tests::{send, server};

/// One token for user alice per signing algorithm.
const TOKENS: &str = include_str!("../../../../../../tests/golden/oauth/tokens.txt");

async fn broker(url: &str, more: &[(&str, &str)]) -> Result<SaslServer, String> {
    let usual = [
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        (JWKS_URL, url),
        ("sasl.oauthbearer.allow.unverified.audience", "true"),
        ("sasl.oauthbearer.allow.unverified.issuer", "true"),
    ];
    server(&[&usual, more].concat()).await
}

async fn broker_with_file(more: &[(&str, &str)]) -> SaslServer {
    broker(&format!("file://{DATA}/jwks%2Ejson"), more)
        .await
        .unwrap()
}

/// Returns the principal, or the reason for the refusal.
fn authenticate(broker: &SaslServer, token: &str) -> String {
    send(
        broker,
        "OAUTHBEARER",
        &format!("n,,\x01auth=Bearer {token}\x01\x01"),
    )
    .map_or_else(
        |refusal| refusal.reason,
        |login| login.principal.to_string(),
    )
}

fn token(header: &Value, changes: &Value) -> String {
    let mut claims = json!({"sub": "alice", "iat": 1000, "exp": 2000});
    claims
        .as_object_mut()
        .unwrap()
        .extend(changes.as_object().unwrap().clone());
    SigningKey::read(format!("{DATA}/p256.pem").as_ref(), None, "ES256")
        .unwrap()
        .sign(header, &claims)
        .unwrap()
        .expose()
        .to_owned()
}

fn token_with_key_id(id: &str) -> String {
    token(&json!({"alg": "ES256", "kid": id}), &json!({}))
}

async fn wait_until(condition: impl Fn() -> bool) {
    let wait = async {
        while !condition() {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), wait)
        .await
        .unwrap();
}

#[tokio::test]
async fn every_algorithm_works() {
    let broker = broker_with_file(&[]).await;
    assert_eq!(
        TOKENS
            .lines()
            .map(|token| authenticate(&broker, token))
            .collect::<Vec<_>>(),
        ["User:alice"; 9]
    );
}

#[test]
fn the_example_in_rfc_7515_is_valid_unless_its_key_has_another_purpose() {
    let token = "eyJhbGciOiJFUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leGFtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.\
                 DtEhU3ljbEg8L38VWAfUAqOyKAM6-Xx-F4GawxaepmXFCgfTjDxw5djxLa8ISlSApmWQxfKTUJqPP3-Kg6NU1Q";
    let key = r#""kty":"EC","crv":"P-256","x":"f83OJ3D2xF1Bg8vub9tLe1gHMzV76e8Tus9uPHvRVEU","y":"x_FEzRu9m36HLN_tue659LNpXW6pCyStikYjKIWI5a0""#;
    let is_valid = |more| {
        Jwks::parse(&format!(r#"{{"keys":[7,{{{key},{more}}}]}}"#))
            .unwrap()
            .verify(&Jwt::parse(token).unwrap())
            .is_ok()
    };
    assert_eq!(
        [
            r#""use":"sig""#,
            r#""use":"enc""#,
            r#""alg":"ES384""#,
            r#""key_ops":["encrypt"]"#
        ]
        .map(is_valid),
        [true, false, false, false]
    );
}

#[tokio::test]
async fn jwt_header_cannot_bypass_signature_verification() {
    let broker = broker_with_file(&[]).await;
    let unsigned = jwt::signed_part(
        &json!({"alg": "none"}),
        &json!({"sub": "alice", "iat": 1000, "exp": 2000}),
    ) + ".";
    assert!(authenticate(&broker, &unsigned).starts_with("the token's algorithm is \"none\""));

    for (header, expected) in [
        (json!({"alg": "HS256"}), "algorithm is \"HS256\""),
        (json!({"alg": "RS256", "kid": "P-256"}), "matches no key"),
        (json!({"alg": "ES256", "kid": "rsa"}), "matches no key"),
        (json!({"alg": "ES256", "crit": ["b64"]}), "critical header"),
        (
            json!({"alg": "ES256", "pad": "x".repeat(100_000)}),
            "larger than 128 KiB",
        ),
    ] {
        assert!(
            authenticate(&broker, &token(&header, &json!({}))).contains(expected),
            "{expected}"
        );
    }
}

#[tokio::test]
async fn claims_are_checked() {
    let lax = broker_with_file(&[]).await;
    let expectations = [
        ("sasl.oauthbearer.expected.audience", "a,b"),
        ("sasl.oauthbearer.expected.issuer", "i"),
        ("sasl.oauthbearer.sub.claim.name", "iss"),
    ];
    let strict = broker_with_file(&expectations).await;

    for (broker, claims, expected) in [
        (&lax, json!({"exp": 1471}), "User:alice"),
        (&lax, json!({"exp": 1470}), "expired 30 s ago"),
        (&lax, json!({"exp": 1e300, "nbf": 1530}), "User:alice"),
        (&lax, json!({"nbf": 1531}), "not valid for another 31 s"),
        (
            &lax,
            json!({"iat": 2001}),
            "expires before it becomes valid",
        ),
        (&lax, json!({"exp": "2000"}), "exp is not a time"),
        (&lax, json!({"exp": null}), "lacks the claim exp"),
        (&lax, json!({"iat": null}), "lacks the claim iat"),
        (&lax, json!({"sub": " "}), "lacks the claim sub"),
        (&lax, json!({"aud": "a", "iss": "j"}), "User:alice"),
        (&strict, json!({"aud": ["c", "b"], "iss": "i"}), "User:i"),
        (
            &strict,
            json!({"aud": "c", "iss": "i"}),
            "audience is \"c\"",
        ),
        (&strict, json!({"aud": "a", "iss": "j"}), "issuer is \"j\""),
        (&strict, json!({"iss": "i"}), "lacks the claim aud"),
        (&strict, json!({"aud": "a"}), "lacks the claim iss"),
    ] {
        let outcome = authenticate(broker, &token(&json!({"alg": "ES256"}), &claims));
        assert!(outcome.contains(expected), "{claims}: {outcome}");
    }
}

#[tokio::test]
async fn an_expected_audience_and_issuer_are_required_unless_waived() {
    let url = format!("file://{DATA}/jwks.json");
    let start = async |more: &[(&str, &str)]| {
        let keys = [("sasl.enabled.mechanisms", "OAUTHBEARER"), (JWKS_URL, &url)];
        server(&[&keys, more].concat()).await
    };

    for (claim, other) in [("audience", "issuer"), ("issuer", "audience")] {
        let expected = format!("sasl.oauthbearer.expected.{claim}");
        let waiver = format!("sasl.oauthbearer.allow.unverified.{claim}");
        let other = format!("sasl.oauthbearer.expected.{other}");
        let other = (other.as_str(), "x");

        for settings in [
            vec![other],
            vec![other, (&expected, " ")],
            vec![other, (&waiver, "false")],
        ] {
            let error = start(&settings).await.unwrap_err();
            assert!(
                error.contains(&expected) && error.contains(&waiver),
                "{error}"
            );
        }

        let waived = start(&[other, (&waiver, "true")]).await.unwrap();
        assert!(waived.warnings().concat().contains(&expected));
        let verified = start(&[other, (&expected, "x")]).await.unwrap();
        assert!(verified.warnings().is_empty());
    }
}

#[tokio::test]
async fn an_unknown_key_reloads_the_keys() {
    let issuer = Issuer::start(
        &[
            (503, ""),
            (200, JWKS),
            (200, &JWKS.replace(r#""kid": "P-256""#, r#""kid": "new""#)),
        ],
        None,
    )
    .await;
    let broker = broker(&issuer.url, &[]).await.unwrap();
    wait_until(|| authenticate(&broker, &token_with_key_id("new")) == "User:alice").await;
    assert!(
        authenticate(&broker, &token_with_key_id("P-256"))
            .ends_with("which the JWKS does not have")
    );
}

#[tokio::test]
async fn keys_survive_a_failed_reload_but_not_removal_from_the_jwks() {
    for (later, is_accepted) in [
        ((404, ""), true),
        ((200, "<html>"), true),
        ((200, r#"{"keys":[]}"#), false),
    ] {
        let issuer = Issuer::start(&[(200, JWKS), later], None).await;
        let broker = broker(
            &issuer.url,
            &[("sasl.oauthbearer.jwks.endpoint.refresh.ms", "1")],
        )
        .await
        .unwrap();
        wait_until(|| issuer.requests().len() > 2).await;
        assert_eq!(
            authenticate(&broker, &token_with_key_id("P-256")) == "User:alice",
            is_accepted
        );
    }
}

#[tokio::test]
async fn key_refresh_task_stops_with_the_server() {
    let tasks = || {
        tokio::runtime::Handle::current()
            .metrics()
            .num_alive_tasks()
    };
    let broker = broker_with_file(&[]).await;
    assert_eq!(tasks(), 1);
    drop(broker);
    wait_until(|| tasks() == 0).await;
}

#[tokio::test]
async fn a_broker_does_not_start_without_keys() {
    let huge = " ".repeat(2 << 20);
    for (response, expected) in [
        ((302, ""), "302 Found: use the URL that it redirects to"),
        (
            (200, r#"{"jwks_uri":""}"#),
            "use the URL in its field jwks_uri",
        ),
        (
            (200, r#"{"keys":[{"kty":"oct","k":"AA"}]}"#),
            "the JWKS has no key",
        ),
        ((200, &huge), "larger than 1 MiB"),
    ] {
        let error = broker(
            &format!("{}?secret", Issuer::start(&[response], None).await.url),
            &[],
        )
        .await
        .unwrap_err();
        assert!(
            error.contains(expected) && !error.contains("secret"),
            "{error}"
        );
    }

    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = silent.local_addr().unwrap();
    let limits = [
        ("sasl.login.read.timeout.ms", "20"),
        ("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms", "0"),
    ];
    assert!(
        broker(&format!("http://{address}"), &limits)
            .await
            .unwrap_err()
            .ends_with("no response within 20 ms")
    );
    assert!(
        broker(&format!("http://a:secret@{address}"), &limits)
            .await
            .unwrap_err()
            .ends_with("or file:/PATH")
    );
}

#[tokio::test]
async fn https_uses_the_truststore_from_jaas_options_or_librdkafkas_property() {
    let [own, other] =
        [(); 2].map(|()| rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap());
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let builder = rustls::ServerConfig::builder_with_provider(Arc::new(PROVIDER.clone()))
        .with_safe_default_protocol_versions()
        .unwrap();
    let config = builder
        .with_no_client_auth()
        .with_single_cert(vec![own.cert.der().clone()], key)
        .unwrap();
    let issuer = Issuer::start(&[(200, JWKS)], Some(Arc::new(config).into())).await;

    let trusting = async |pem: String| {
        let text = format!(
            "{OAUTH_MODULE} required ssl.truststore.type=PEM ssl.truststore.certificates={pem:?};"
        );
        broker(
            &issuer.url,
            &[("listener.name.x.oauthbearer.sasl.jaas.config", &text)],
        )
        .await
    };
    assert!(
        trusting(other.cert.pem())
            .await
            .unwrap_err()
            .ends_with("go into sasl.jaas.config)")
    );

    trusting(own.cert.pem()).await.unwrap();
    assert_eq!(issuer.requests(), ["GET - "]);

    let pem = own.cert.pem();
    broker(&issuer.url, &[("https.ca.pem", &pem)])
        .await
        .unwrap();
}

proptest! {
    #[test]
    fn a_changed_token_is_invalid(token in prop::sample::select(TOKENS.lines().collect::<Vec<_>>()), at: prop::sample::Index, new in "[a-zA-Z0-9.é]?") {
        let at = at.index(token.len());
        let changed = [&token[..at], &new, &token[at + 1..]].concat();
        prop_assert_eq!(Jwt::parse(&changed).and_then(|jwt| Jwks::parse(JWKS)?.verify(&jwt)).is_ok(), changed == token);
    }
}
