use std::sync::{Arc, LazyLock};

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_wire::common::scram::Mechanism::{self, ScramSha256, ScramSha512};
use ottla_wire::common::scram::Verifiers;
use proptest::prelude::*;

use super::scram::client::ScramClient;
use super::scram::server::ScramServer;
use super::*;
use crate::jaas::{OAUTH_MODULE, PLAIN_MODULE, SCRAM_MODULE};
use crate::java_class::{UNSECURED_VALIDATOR, full_name};
use crate::principal::Principal;
use crate::secret::Secret;
use crate::settings::Settings;

pub(crate) const NOW_MS: i64 = 1_500_000;
const SALT: &str = "W22ZaJ0SNY7soEsUEjb6gQ==";
const NAME_WITH_SPECIAL_CHARS: &str = "ü=2C,=";
/// The HMAC-SHA-512 of "token" under the key "key".
const TOKEN_PASSWORD: &str =
    "MXwXosLHa6gu6JT0LIXM1kDvYiOpeofBm11xfCVsFvKEo3D2HDBKuhNdAq8b0hARY2JTSuXRDvvbfYpGMxHohg==";

/// Every user has the password "pencil".
struct Cluster;

impl Users for Cluster {
    fn scram(&self, mechanism: Mechanism, user: &str) -> Option<ScramUser> {
        static STORED: LazyLock<[ScramUser; 2]> = LazyLock::new(|| {
            [ScramSha256, ScramSha512].map(|mechanism| {
                let salt = BASE64_STANDARD.decode(SALT).unwrap();
                let keys = Verifiers::of_salted_password(
                    mechanism,
                    &mechanism.salted_password("pencil", &salt, 4096),
                );
                ScramUser {
                    salt: salt.into(),
                    stored_key: keys.stored_key.into(),
                    server_key: keys.server_key.into(),
                    iterations: 4096,
                }
            })
        });

        matches!(
            (user, mechanism),
            ("user" | NAME_WITH_SPECIAL_CHARS, _) | ("strong", ScramSha512)
        )
        .then(|| STORED[usize::from(mechanism == ScramSha512)].clone())
    }

    fn token(&self, token_id: &str) -> Option<TokenUser> {
        (token_id == "token").then(|| TokenUser {
            owner: Principal::user("owner"),
            expires_at_ms: NOW_MS + 1,
        })
    }
}

pub(crate) async fn server(properties: &[(&str, &str)]) -> Result<SaslServer, String> {
    SaslServer::new(
        &Settings::from_iter(properties.iter().copied()).of_listener("X"),
        "X",
    )
    .await
    .map_err(|error| error.0)
}

pub(crate) fn client(properties: &[(&str, &str)]) -> Result<SaslClient, String> {
    SaslClient::new(&properties.iter().copied().collect()).map_err(|error| error.0)
}

async fn full_server() -> SaslServer {
    let properties = [
        (
            "sasl.enabled.mechanisms",
            "GSSAPI,PLAIN,SCRAM-SHA-256,SCRAM-SHA-512,OAUTHBEARER",
        ),
        ("delegation.token.secret.key", "key"),
        (
            "listener.name.x.plain.sasl.jaas.config",
            &format!(
                "{PLAIN_MODULE} required user_user=pencil 'user_{NAME_WITH_SPECIAL_CHARS}'=pencil;"
            ),
        ),
        (
            "listener.name.x.oauthbearer.sasl.jaas.config",
            &format!("{OAUTH_MODULE} required unsecuredValidatorRequiredScope='a b';"),
        ),
        (
            "listener.name.x.oauthbearer.sasl.server.callback.handler.class",
            &full_name(UNSECURED_VALIDATOR),
        ),
    ];

    server(&properties).await.unwrap()
}

fn user(mechanism: &str, name: &str, password: &str) -> SaslClient {
    client(&[
        ("sasl.mechanisms", mechanism),
        ("sasl.username", name),
        ("sasl.password", password),
    ])
    .unwrap()
}

fn jaas(mechanism: &str, class: &str, options: &str) -> Result<SaslClient, String> {
    client(&[
        ("sasl.mechanism", mechanism),
        ("sasl.jaas.config", &format!("{class} required {options};")),
    ])
}

async fn log_in(server: &SaslServer, client: &SaslClient, now_ms: i64) -> Result<Login, Refusal> {
    let mut exchange = server.begin(client.mechanism()).unwrap();
    let (mut client, mut message) = client.begin(NOW_MS).await.unwrap();
    loop {
        match exchange.step(&message, &Cluster, now_ms) {
            Step::Challenge(challenge) => message = client.step(&challenge).unwrap().unwrap(),
            Step::Done { reply, login } => {
                assert_eq!(client.step(&reply), Ok(None));
                return Ok(login);
            }
            Step::Refused(refusal) => return Err(refusal),
        }
    }
}

/// Runs a single-message PLAIN or OAUTHBEARER exchange.
pub(crate) fn send(server: &SaslServer, mechanism: &str, message: &str) -> Result<Login, Refusal> {
    let mut exchange = server.begin(mechanism).unwrap();
    match exchange.step(message.as_bytes(), &Cluster, NOW_MS) {
        Step::Done { login, .. } => Ok(login),
        Step::Refused(refusal) => Err(refusal),
        Step::Challenge(_) => Err(exchange.pending_refusal().unwrap().clone()),
    }
}

#[tokio::test]
async fn unknown_user_and_wrong_password_differ_only_in_the_log() {
    let server = full_server().await;
    for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"] {
        let attempt =
            async |name, password| log_in(&server, &user(mechanism, name, password), NOW_MS).await;
        assert_eq!(
            attempt(NAME_WITH_SPECIAL_CHARS, "pencil").await,
            Ok(Login::from_user(NAME_WITH_SPECIAL_CHARS))
        );

        let wrong = attempt("user", "pen").await.unwrap_err();
        let unknown = attempt("a\nb", "pencil").await.unwrap_err();
        assert_eq!(wrong.told, unknown.told);
        assert_eq!(
            [wrong.reason, unknown.reason],
            [
                r#"wrong password for user "user""#,
                r#"unknown user "a\nb""#
            ]
        );
        assert!(
            log_in(&server, &user(mechanism, &"é".repeat(3000), "p"), NOW_MS)
                .await
                .unwrap_err()
                .reason
                .len()
                < 500
        );
    }

    let refusal = log_in(&server, &user("SCRAM-SHA-256", "strong", "pencil"), NOW_MS)
        .await
        .unwrap_err();
    assert_eq!(
        refusal.reason,
        r#"user "strong" has a password only for SCRAM-SHA-512"#
    );
}

#[tokio::test]
async fn malformed_messages_get_kafkas_error_messages() {
    let server = full_server().await;
    assert!(send(&server, "PLAIN", "user\0user\0pencil").is_ok());

    for (mechanism, message, told) in [
        ("PLAIN", "user\0pencil", "expected 3 tokens, got 2"),
        ("PLAIN", "\0user\0pencil\0\0", "expected 3 tokens, got 4"),
        ("PLAIN", "\0\0pencil", "username not specified"),
        ("PLAIN", "\0nobody\0", "password not specified"),
        ("PLAIN", "admin\0user\0pencil", "different from username"),
        (
            "SCRAM-SHA-256",
            "n,a=admin,n=user,r=1",
            "different from username",
        ),
        (
            "SCRAM-SHA-256",
            "p=tls-unique,,n=user,r=1",
            "invalid credentials with SASL mechanism SCRAM-SHA-256",
        ),
        ("SCRAM-SHA-256", "n,,n=a=b,r=1", "SCRAM-SHA-256"),
        ("SCRAM-SHA-256", "n,,n=user,r=", "SCRAM-SHA-256"),
        (
            "OAUTHBEARER",
            "n,,\x01auth=Basic abc\x01\x01",
            "invalid credentials with SASL mechanism OAUTHBEARER",
        ),
        (
            "OAUTHBEARER",
            "n,a=user@example.com,\x01host=server.example.com\x01port=143\x01auth=Bearer vF9dft4qmT==\x01\x01",
            r#""invalid_token"}"#,
        ),
    ] {
        assert!(
            send(&server, mechanism, message)
                .unwrap_err()
                .told
                .ends_with(told),
            "{message:?}"
        );
    }
}

const CLIENT_NONCE: &str = "rOprNGfwEbeRWgbNEkqO";
const SERVER_NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";

fn rfc_client() -> Arc<ScramClient> {
    Arc::new(ScramClient::new(
        ScramSha256,
        "user".to_owned(),
        Secret::new("pencil"),
        false,
    ))
}

#[test]
fn scram_follows_the_example_in_rfc_7677() {
    let server = ScramServer::new(ScramSha256, None);
    let (mut client, first) = rfc_client().begin(CLIENT_NONCE.to_owned());
    assert_eq!(first, b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO");
    let challenged = server.challenge(&first, &Cluster, SERVER_NONCE).unwrap();
    assert_eq!(
        challenged.challenge,
        format!("r={CLIENT_NONCE}{SERVER_NONCE},s={SALT},i=4096")
    );
    let last = client
        .step(challenged.challenge.as_bytes())
        .unwrap()
        .unwrap();
    assert_eq!(
        last,
        format!(
            "c=biws,r={CLIENT_NONCE}{SERVER_NONCE},p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ="
        )
        .as_bytes()
    );
    let Ok(Step::Done { reply, .. }) = server.verify(&challenged, &last, &Cluster, 0) else {
        panic!("refused")
    };
    assert_eq!(reply, b"v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4=");
    assert_eq!(client.step(&reply), Ok(None));

    let old_librdkafka = format!(
        "c=biws,r={CLIENT_NONCE}{CLIENT_NONCE}{SERVER_NONCE},p=1Y75+q7XaCGJj/r6vyQWwoNxSzV5ksS8xhp5Lqyriec="
    );
    assert!(
        server
            .verify(&challenged, old_librdkafka.as_bytes(), &Cluster, 0)
            .is_ok()
    );
    let replayed = server.verify(
        &server.challenge(&first, &Cluster, "other").unwrap(),
        &last,
        &Cluster,
        0,
    );
    assert!(replayed.unwrap_err().reason.ends_with("a mismatched nonce"));
}

#[test]
fn fake_salt_is_stable_and_leaks_nothing() {
    let challenge = |first: &str| {
        ScramServer::new(ScramSha256, None)
            .challenge(first.as_bytes(), &Cluster, "2")
            .unwrap()
            .challenge
    };
    assert_eq!(challenge("n,,n=a,r=1"), challenge("n,,n=a,r=1"));
    assert_ne!(challenge("n,,n=a,r=1"), challenge("n,,n=b,r=1"));
    assert_ne!(
        challenge("n,,n=a,r=1"),
        challenge("n,,n=a,r=1,tokenauth=true")
    );
}

#[test]
fn a_scram_client_checks_the_broker() {
    let client = rfc_client();
    let answer = |client: &Arc<ScramClient>, challenge: &str| {
        client.begin("1".to_owned()).0.step(challenge.as_bytes())
    };
    for challenge in [
        "",
        "r=2,s=AA==,i=4096",
        "r=12,s=AA==,i=4095",
        "r=12,s=AA==,i=2000000000",
        "e=other-error",
    ] {
        assert!(answer(&client, challenge).is_err(), "{challenge}");
    }

    for challenge in [
        "r=12,s=AA==,i=4096",
        "r=12,s=AQ==,i=4096",
        "r=12,s=AQ==,i=4097",
    ] {
        assert_eq!(
            answer(&client, challenge).unwrap(),
            answer(&rfc_client(), challenge).unwrap(),
            "the cached keys are stale"
        );
    }

    for last in ["", "v=", "v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="] {
        let (mut exchange, _) = client.begin("1".to_owned());
        exchange.step(b"r=12,s=AA==,i=4096").unwrap();
        assert!(
            exchange
                .step(last.as_bytes())
                .unwrap_err()
                .contains("could not prove")
        );
    }
}

#[tokio::test]
async fn delegation_token_authenticates_as_its_owner_until_expiry() {
    let server = full_server().await;
    let attempt = async |id, password, tokenauth, now_ms| {
        let client = jaas(
            "SCRAM-SHA-512",
            SCRAM_MODULE,
            &format!("username={id} password='{password}' tokenauth={tokenauth}"),
        )
        .unwrap();
        log_in(&server, &client, now_ms)
            .await
            .map_err(|refusal| refusal.reason)
    };

    let login = Login {
        principal: Principal::user("owner"),
        token_authenticated: true,
        expires_at_ms: Some(NOW_MS + 1),
    };
    assert_eq!(
        attempt("token", TOKEN_PASSWORD, true, NOW_MS).await,
        Ok(login)
    );
    assert!(
        attempt("token", TOKEN_PASSWORD, true, NOW_MS + 1)
            .await
            .unwrap_err()
            .ends_with("has expired")
    );
    assert!(
        attempt("token", TOKEN_PASSWORD, false, NOW_MS)
            .await
            .unwrap_err()
            .ends_with("must set tokenauth=true")
    );
    assert!(
        attempt("token", "pencil", true, NOW_MS)
            .await
            .unwrap_err()
            .starts_with("wrong password for delegation token")
    );
    assert!(
        attempt("user", "pencil", true, NOW_MS)
            .await
            .unwrap_err()
            .starts_with("unknown delegation token")
    );
}

#[tokio::test]
async fn unsecured_tokens_follow_the_jaas_options() {
    let server = full_server().await;
    let alice = |options| {
        jaas(
            "OAUTHBEARER",
            OAUTH_MODULE,
            &format!("unsecuredLoginStringClaim_sub=alice {options}"),
        )
    };

    let scoped = alice("unsecuredLoginListClaim_scope='|b|a' unsecuredLoginLifetimeSeconds='2' unsecuredLoginExtension_trace='1'").unwrap();
    assert_eq!(
        log_in(&server, &scoped, NOW_MS).await,
        Ok(Login {
            expires_at_ms: Some(NOW_MS + 2000),
            ..Login::from_user("alice")
        })
    );

    for now_ms in [NOW_MS - 1, NOW_MS + 2000] {
        assert_eq!(
            log_in(&server, &scoped, now_ms).await.unwrap_err().told,
            r#"{"status":"invalid_token"}"#
        );
    }

    assert_eq!(
        log_in(&server, &alice("").unwrap(), NOW_MS)
            .await
            .unwrap_err()
            .told,
        r#"{"status":"insufficient_scope", "scope":"[a, b]"}"#
    );

    for options in [
        "extension_auth=x",
        "extension_a1=x",
        "extension_a='\\1'",
        "unsecuredLoginNumberClaim_exp='1'",
    ] {
        assert!(alice(options).is_err(), "{options}");
    }

    let (_, message) = tokio::spawn(async move { scoped.begin(NOW_MS).await })
        .await
        .unwrap()
        .unwrap();
    let message = String::from_utf8(message).unwrap();
    assert!(message.ends_with(".\x01trace=1\x01\x01"));
    assert!(
        send(&server, "OAUTHBEARER", &message.replace("n,,", "n,a=bob,"))
            .unwrap_err()
            .told
            .contains("authorization id (bob)")
    );

    let mut exchange = server.begin("OAUTHBEARER").unwrap();
    assert!(matches!(
        exchange.step(message.as_bytes(), &Cluster, 0),
        Step::Challenge(_)
    ));
    assert!(
        matches!(
            exchange.step(message.as_bytes(), &Cluster, NOW_MS),
            Step::Refused(_)
        ),
        "there is no second try"
    );
}

#[tokio::test]
async fn unsupported_broker_settings_are_reported() {
    let full = tokio::spawn(full_server()).await.unwrap();
    assert_eq!(
        full.mechanisms(),
        ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"]
    );
    assert!(
        matches!(&full.warnings()[..], [kerberos, unsecured] if kerberos.contains("GSSAPI") && unsecured.contains("anybody"))
    );

    let unprefixed = format!("{PLAIN_MODULE} required user_a=b;");
    let signed = full_name("oauthbearer.OAuthBearerValidatorCallbackHandler");
    for (mechanism, property, error) in [
        (
            "",
            ("", ""),
            "so listener X offers GSSAPI: GSSAPI needs a Kerberos login: set \
             listener.name.x.gssapi.sasl.jaas.config=",
        ),
        (
            "PLAIN",
            ("sasl.jaas.config", unprefixed.as_str()),
            "no users for PLAIN: set listener.name.x.plain.sasl.jaas.config=",
        ),
        (
            "PLAIN",
            (
                "listener.name.x.plain.sasl.server.callback.handler.class",
                "com.x.Ldap",
            ),
            "cannot run the Java class com.x.Ldap",
        ),
        ("OAUTHBEARER", ("", ""), "needs the issuer's keys"),
        (
            "OAUTHBEARER",
            ("sasl.server.callback.handler.class", &signed),
            "needs the issuer's keys",
        ),
    ] {
        assert!(
            server(&[("sasl.enabled.mechanisms", mechanism), property])
                .await
                .unwrap_err()
                .contains(error),
            "{error}"
        );
    }
}

#[tokio::test]
async fn node_authenticates_with_its_own_jaas_config() {
    let text = format!("{PLAIN_MODULE} required username=user password=pencil;");
    let settings =
        Settings::from_iter([("listener.name.x.plain.sasl.jaas.config", text)]).of_listener("X");
    assert!(
        log_in(
            &full_server().await,
            &SaslClient::of_node(&settings, "X", "PLAIN").unwrap(),
            NOW_MS
        )
        .await
        .is_ok()
    );
    assert!(
        SaslClient::of_node(&settings, "X", "SCRAM-SHA-256")
            .unwrap_err()
            .0
            .contains("set listener.name.x.scram-sha-256.sasl.jaas.config=")
    );
}

proptest! {
    #[test]
    fn any_name_survives_escaping(name in "(=|,|2C|3D|é){1,8}") {
        prop_assert_eq!(gs2::unescape(&gs2::escape(&name)), Some(name));
    }

    #[test]
    fn a_changed_byte_fails_a_scram_login(which in 0..4usize, at: prop::sample::Index, flip in 1..=255u8) {
        let carry = |number, mut message: Vec<u8>| {
            *at.get_mut(&mut message) ^= if number == which { flip } else { 0 };
            message
        };
        let server = ScramServer::new(ScramSha256, None);
        let (mut client, first) = rfc_client().begin(CLIENT_NONCE.to_owned());
        if let Ok(challenged) = server.challenge(&carry(0, first), &Cluster, SERVER_NONCE)
            && let Ok(Some(last)) = client.step(&carry(1, challenged.challenge.clone().into_bytes()))
            && let Ok(Step::Done { reply, .. }) = server.verify(&challenged, &carry(2, last), &Cluster, 0)
        {
            prop_assert!(client.step(&carry(3, reply)).is_err());
        }
    }
}
