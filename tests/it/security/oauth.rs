//! Tests of OAUTHBEARER with a local issuer that serves keys and tokens.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::{Instant, UNIX_EPOCH};

use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD, Engine};
use ottla_security::sasl::SaslClient;
use ottla_security::settings::Settings;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value, json};
use test_support::wait::TIMEOUT;

use super::web::MockHttpServer;
use super::{SECRET, SecuredBroker};

pub(super) struct Issuer {
    pub(super) url: String,
    /// Selects the issuer's only signing key.
    key: AtomicU8,
}

impl Issuer {
    pub(super) fn start() -> Arc<Issuer> {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let issuer = Arc::new(Issuer {
            url: format!("http://{}", listener.local_addr().expect("bound")),
            key: AtomicU8::new(1),
        });
        let serving = Arc::clone(&issuer);
        std::thread::spawn(move || {
            listener
                .incoming()
                .flatten()
                .for_each(|socket| drop(serving.answer(&socket)))
        });
        issuer
    }

    fn answer(&self, mut socket: &TcpStream) -> std::io::Result<usize> {
        let head: String = BufReader::new(socket)
            .lines()
            .map_while(Result::ok)
            .take_while(|line| !line.is_empty())
            .collect();
        let key = self.key.load(Ordering::SeqCst);

        let (status, body) = if head.starts_with("GET /keys ") {
            (200, key_set(key))
        } else if head.contains(&BASE64_STANDARD.encode(format!("orders:{SECRET}"))) {
            (200, json!({"access_token": token(key, "kafka", 3600)}))
        } else {
            (401, json!({"error": "invalid_client"}))
        };

        let body = body.to_string();
        write!(
            socket,
            "HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}",
            body.len()
        )?;

        // Closing a socket with unread bytes would reset the connection.
        socket.read_to_end(&mut Vec::new())
    }

    /// Starts a broker on which only the user `orders` has permissions.
    pub(super) fn broker(&self) -> SecuredBroker {
        SecuredBroker::start(&format!(
            "listener.name.sasl_ssl.sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url={}/keys\n\
             sasl.oauthbearer.expected.audience=kafka\nsasl.oauthbearer.expected.issuer=ours\n\
             super.users=User:orders\n\
             authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            self.url
        ))
    }

    pub(super) fn client(&self, id: &str) -> String {
        format!(
            "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={}/token\n\
             sasl.oauthbearer.client.credentials.client.id={id}\nsasl.oauthbearer.client.credentials.client.secret={SECRET}",
            self.url
        )
    }
}

fn key_pair(key: u8) -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[key; 32]).expect("a key")
}

fn key_set(key: u8) -> Value {
    json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "kid": key.to_string(), "x": encode(key_pair(key).public_key())}]})
}

fn encode(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

pub(super) fn token(key: u8, audience: &str, seconds_left: i64) -> String {
    let now = UNIX_EPOCH
        .elapsed()
        .expect("a clock")
        .as_secs()
        .cast_signed();
    sign_token(
        key,
        &json!({"sub": "orders", "iss": "ours", "aud": audience, "iat": 0, "exp": now + seconds_left}),
    )
}

pub(super) fn sign_token(key: u8, claims: &Value) -> String {
    let signed = [&json!({"alg": "EdDSA", "kid": key.to_string()}), claims]
        .map(|part| encode(part.to_string()))
        .join(".");
    format!("{signed}.{}", encode(key_pair(key).sign(signed.as_bytes())))
}

pub(super) fn with_token_file(secured: &SecuredBroker, token: &str) -> String {
    format!(
        "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file:{}",
        secured.write("token", token)
    )
}

#[tokio::test]
async fn a_tool_acts_as_the_subject_of_its_token() {
    let issuer = Issuer::start();
    let secured = issuer.broker();
    let create = async |id| {
        secured
            .tool(
                "SASL_SSL",
                &issuer.client(id),
                "kafka-topics --create --topic t",
            )
            .output()
            .await
    };

    let refused = String::from_utf8(create("stranger").await.stderr).expect("text");
    assert!(
        refused.contains("401 Unauthorized: \"invalid_client\"") && refused.lines().count() == 1,
        "{refused}"
    );

    let created = create("orders").await;
    assert!(
        created.status.success() && created.stderr.is_empty(),
        "{created:?}"
    );
}

#[tokio::test]
async fn the_log_says_what_is_wrong_with_a_token() {
    let secured = Issuer::start().broker();
    let unsigned = "sasl.mechanism=OAUTHBEARER\nsasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
                    required unsecuredLoginStringClaim_sub=orders;";
    secured
        .refuses(
            "SASL_SSL",
            unsigned,
            "invalid_token",
            "algorithm is \"none\"",
        )
        .await;

    for (token, reason) in [
        (token(1, "mail", 3600), "audience is \"mail\""),
        (token(1, "kafka", -60), "the token of \"orders\" expired"),
    ] {
        secured
            .refuses(
                "SASL_SSL",
                &with_token_file(&secured, &token),
                "invalid_token",
                reason,
            )
            .await;
    }
}

#[tokio::test]
async fn any_audience_is_accepted_only_on_request() {
    let issuer = Issuer::start();
    let keys = format!(
        "listener.name.sasl_ssl.sasl.enabled.mechanisms=OAUTHBEARER\nsasl.oauthbearer.jwks.endpoint.url={}/keys\n\
         sasl.oauthbearer.expected.issuer=ours",
        issuer.url
    );
    let allowed = format!("{keys}\nsasl.oauthbearer.allow.unverified.audience=true");
    let of_mail = token(1, "mail", 3600);
    let secured = SecuredBroker::start(&allowed);
    secured
        .connect("SASL_SSL", &with_token_file(&secured, &of_mail))
        .await
        .expect("logs in");

    let secured = SecuredBroker::start(&format!(
        "{allowed}\nsasl.oauthbearer.expected.audience=kafka"
    ));
    secured
        .refuses(
            "SASL_SSL",
            &with_token_file(&secured, &of_mail),
            "invalid_token",
            "audience is \"mail\"",
        )
        .await;
}

#[tokio::test]
async fn the_broker_picks_up_a_rotated_issuer_key() {
    let issuer = Issuer::start();
    let secured = issuer.broker();
    let old = with_token_file(&secured, &token(1, "kafka", 3600));
    secured.connect("SASL_SSL", &old).await.expect("logs in");
    issuer.key.store(2, Ordering::SeqCst);
    let end = Instant::now() + TIMEOUT;
    while let Err(error) = secured.connect("SASL_SSL", &issuer.client("orders")).await {
        assert!(Instant::now() < end, "{error}");
    }
    secured
        .refuses(
            "SASL_SSL",
            &old,
            "invalid_token",
            "the key \"1\", which the JWKS does not have",
        )
        .await;
}

#[tokio::test]
async fn the_files_of_librdkafka_and_of_strimzis_handler_work() {
    let issuer = Issuer::start();
    let node = issuer.broker();
    let url = format!("{}/token", issuer.url);
    let librdkafka = format!(
        "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.token.endpoint.url={url}\n\
         sasl.oauthbearer.client.id=orders\nsasl.oauthbearer.client.secret={SECRET}"
    );
    let strimzi = format!(
        "sasl.mechanism=OAUTHBEARER\nsasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler\n\
         sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule \
         required oauth.client.id=\"orders\" oauth.client.secret=\"{SECRET}\" \
         oauth.token.endpoint.uri=\"{url}\";"
    );

    for properties in [librdkafka, strimzi] {
        let output = node
            .tool("SASL_SSL", &properties, "kafka-topics --list")
            .output()
            .await;
        assert!(
            output.status.success() && output.stderr.is_empty(),
            "{output:?}"
        );
    }
}

#[tokio::test]
async fn librdkafkas_extensions_and_a_local_issuer_without_a_scheme_work() {
    let web = MockHttpServer::start(|_| (200, json!({"access_token": "t"}).to_string()));
    let client = |url: &str, extensions: &str| {
        SaslClient::new(&Settings::from_iter([
            ("sasl.mechanism", "OAUTHBEARER"),
            ("sasl.oauthbearer.token.endpoint.url", url),
            ("sasl.oauthbearer.client.id", "unused"),
            ("sasl.oauthbearer.client.secret", "unused"),
            ("sasl.oauthbearer.extensions", extensions),
        ]))
    };

    let valid = client(&web.address, "logicalCluster=lkc-1, identityPoolId=pool-1");
    let (_, message) = valid.expect("valid").begin(0).await.expect("a token");
    assert_eq!(
        message,
        b"n,,\x01auth=Bearer t\x01identityPoolId=pool-1\x01logicalCluster=lkc-1\x01\x01"
    );

    for (url, extensions, said) in [
        ("issuer.invalid:80", "", "expected https://"),
        (web.address.as_str(), "pool", "invalid SASL extension"),
        (web.address.as_str(), "auth=x", "invalid SASL extension"),
    ] {
        let error = client(url, extensions).expect_err("invalid");
        assert!(error.0.contains(said), "{error}");
    }
}

#[test]
fn googles_handler_gets_the_recipe() {
    let error = SaslClient::new(&Settings::from_iter([
        ("sasl.mechanism", "OAUTHBEARER"),
        (
            "sasl.login.callback.handler.class",
            "com.google.cloud.hosted.kafka.auth.GcpLoginCallbackHandler",
        ),
    ]))
    .expect_err("no Java");

    assert!(
        error
            .0
            .contains("sasl.password.command=gcloud auth print-access-token"),
        "{error}"
    );
}

#[tokio::test]
async fn a_key_set_is_fetched_with_the_current_bearer_token() {
    const STRIMZI: &str = "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler";

    for handler in ["", STRIMZI] {
        let folder = tempfile::tempdir().expect("a directory");
        let file = folder.path().join("token");
        std::fs::write(&file, "1\n").expect("written");

        // The issuer has key N for the token N.
        let web = MockHttpServer::start(|asked| {
            let token = asked.header("authorization").strip_prefix("Bearer ");
            match token.and_then(|token| token.parse().ok()) {
                Some(key) if asked.line == "GET /keys" => (200, key_set(key).to_string()),
                _ => (401, String::new()),
            }
        });
        let url = format!("http://{}/keys", web.address);
        let prefix = "listener.name.sasl_ssl.oauthbearer";
        let node = SecuredBroker::start(&format!(
            "listener.name.sasl_ssl.sasl.enabled.mechanisms=OAUTHBEARER\n\
             sasl.oauthbearer.jwks.endpoint.url={url}\nsasl.oauthbearer.expected.audience=kafka\n\
             sasl.oauthbearer.expected.issuer=ours\n\
             {prefix}.sasl.server.callback.handler.class={handler}\n\
             {prefix}.sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.\
             OAuthBearerLoginModule required oauth.jwks.endpoint.uri=\"{url}\" \
             oauth.check.issuer=false oauth.check.access.token.type=false \
             oauth.server.bearer.token.location=\"{}\";",
            file.display()
        ));

        let login = with_token_file(&node, &token(1, "kafka", 3600));
        node.connect("SASL_SSL", &login).await.expect("logs in");

        std::fs::write(&file, "2\n").expect("written");
        let login = with_token_file(&node, &token(2, "kafka", 3600));
        let end = Instant::now() + TIMEOUT;
        while let Err(error) = node.connect("SASL_SSL", &login).await {
            assert!(Instant::now() < end, "{error}");
        }
    }
}
