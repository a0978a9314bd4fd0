//! Tests of client-side token retrieval.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use tempfile::NamedTempFile;

use super::issuer::Issuer;
use super::{DATA, JWKS};
use crate::jaas::OAUTH_MODULE;
use crate::java_class::{JWT_BEARER_RETRIEVER, JWT_RETRIEVER, full_name};
use crate::librdkafka::{GRANT_TYPE, JWT_BEARER_GRANT};
use crate::oauth::TOKEN_URL;
use crate::oauth::jwks::Jwks;
use crate::oauth::jwt::{self, Jwt};
use crate::sasl::{self, SaslClient};

const OPAQUE: (u16, &str) = (200, r#"{"access_token":"opaque","expires_in":100}"#);

fn client(url: &str, more: &[(&str, &str)]) -> Result<SaslClient, String> {
    let jaas = format!("{OAUTH_MODULE} required clientId=id clientSecret='s+t' scope='a:b';");
    sasl::tests::client(
        &[
            &[
                ("sasl.mechanism", "OAUTHBEARER"),
                ("sasl.jaas.config", &jaas),
                (TOKEN_URL, url),
            ],
            more,
        ]
        .concat(),
    )
}

async fn token_at(client: &SaslClient, seconds: i64) -> Result<String, String> {
    let message = String::from_utf8(client.begin(seconds * 1000).await?.1).unwrap();
    Ok(message
        .trim_start_matches("n,,\x01auth=Bearer ")
        .trim_end_matches('\x01')
        .to_owned())
}

/// Returns the request that a client with these properties sends.
async fn request(properties: &[(&str, &str)]) -> Result<String, String> {
    let issuer = Issuer::start(&[OPAQUE], None).await;
    token_at(&client(&issuer.url, properties)?, 1000).await?;
    Ok(issuer.requests().concat())
}

fn file(text: &str) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, text).unwrap();
    file
}

#[tokio::test]
async fn a_token_is_shared_and_renewed_before_it_expires() {
    let first = jwt::signed_part(&json!({}), &json!({"exp": 1000})) + ".";
    let refusal = (401, r#"{"error":"invalid_client","echo":"s+t"}"#);
    let issuer = Issuer::start(
        &[
            (200, &json!({"access_token": first}).to_string()),
            OPAQUE,
            refusal,
        ],
        None,
    )
    .await;

    let client = client(&issuer.url, &[]).unwrap();
    assert_eq!(
        tokio::join!(token_at(&client, 0), token_at(&client, 0)),
        (Ok(first.clone()), Ok(first.clone()))
    );

    for (seconds, token, requests) in [
        (699, first.as_str(), 1),
        (700, "opaque", 2),
        (779, "opaque", 2),
        (785, "opaque", 3),
        (786, "opaque", 3),
    ] {
        assert_eq!(
            (
                token_at(&client, seconds).await.as_deref(),
                issuer.requests().len()
            ),
            (Ok(token), requests),
            "at {seconds}"
        );
    }

    let error = format!(
        "cannot get a token from {}: the server answered 401 Unauthorized: \"invalid_client\"",
        issuer.url
    );
    assert_eq!(token_at(&client, 800).await, Err(error));
}

#[tokio::test]
async fn each_login_reads_the_token_file() {
    let file = file("\u{feff}one\r\n");
    let client = client(&format!("file:{}", file.path().display()), &[]).unwrap();
    assert_eq!(token_at(&client, 0).await.unwrap(), "one");
    std::fs::write(&file, OPAQUE.1).unwrap();
    assert!(
        token_at(&client, 0)
            .await
            .unwrap_err()
            .contains("is not a token")
    );
}

#[tokio::test]
async fn requests_have_the_fields_that_kafka_sends() {
    let basic = |pair, scope| {
        Ok(format!(
            "POST Basic {} grant_type=client_credentials&scope={scope}",
            BASE64_STANDARD.encode(pair)
        ))
    };
    assert_eq!(request(&[]).await, basic("id:s+t", "a:b"));
    let encoded = [
        ("sasl.oauthbearer.header.urlencode", "true"),
        ("sasl.oauthbearer.client.credentials.client.id", "my id"),
    ];
    assert_eq!(request(&encoded).await, basic("my+id:s%2Bt", "a%3Ab"));

    let file = file("a.b.c\n");
    let assertion = (
        "sasl.oauthbearer.assertion.file",
        file.path().to_str().unwrap(),
    );
    assert_eq!(
        request(&[assertion]).await.unwrap(),
        "POST - grant_type=client_credentials&client_assertion_type=urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer\
         &client_id=id&scope=a%3Ab&client_assertion=a.b.c"
    );
    assert_eq!(
        request(&[
            assertion,
            (JWT_RETRIEVER.key, &full_name(JWT_BEARER_RETRIEVER))
        ])
        .await
        .unwrap(),
        "POST - grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&scope=a%3Ab&assertion=a.b.c"
    );
}

#[tokio::test]
async fn an_assertion_is_signed_with_the_private_key() {
    let template = file(r#"{"header":{"x5t":"print"},"payload":{"sub":"template","exp":1}}"#);
    let signed = async |algorithm: &str, key, passphrase| {
        let properties = [
            ("sasl.oauthbearer.assertion.algorithm", algorithm),
            (
                "sasl.oauthbearer.assertion.private.key.file",
                &format!("{DATA}/{key}"),
            ),
            (
                "sasl.oauthbearer.assertion.private.key.passphrase",
                passphrase,
            ),
            (
                "sasl.oauthbearer.assertion.template.file",
                template.path().to_str().unwrap(),
            ),
            ("sasl.oauthbearer.assertion.claim.iss", "me"),
            ("sasl.oauthbearer.assertion.claim.sub", "property"),
            ("sasl.oauthbearer.assertion.claim.jti.include", "true"),
        ];

        request(&properties).await
    };

    for request in [
        signed("RS256", "rsa.pem", "passphrase").await.unwrap(),
        signed("es256", "p256.pem", "").await.unwrap(),
    ] {
        let mut jwt = Jwt::parse(request.rsplit('=').next().unwrap()).unwrap();
        Jwks::parse(JWKS).unwrap().verify(&jwt).unwrap();
        assert!(jwt.header["x5t"] == "print" && jwt.claims.remove("jti").is_some());
        assert_eq!(
            Value::from(jwt.claims),
            json!({"iss": "me", "sub": "template", "iat": 1000, "exp": 1300, "nbf": 940})
        );
    }

    assert!(
        signed("RS256", "p256.pem", "")
            .await
            .unwrap_err()
            .contains("cannot sign with RS256")
    );
    assert!(
        signed("RS256", "rsa.pem", "wrong")
            .await
            .unwrap_err()
            .contains("passphrase")
    );
}

#[tokio::test]
async fn librdkafkas_properties_make_its_request() {
    const GRANT: &str = "grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&";
    let template = file(r#"{"header":{},"payload":{"iss":"template","sub":"template"}}"#);
    let key = std::fs::read_to_string(format!("{DATA}/p256.pem")).unwrap();
    let with_grant = async |grant: &str| {
        let properties = [
            (GRANT_TYPE, grant),
            ("sasl.oauthbearer.assertion.algorithm", "ES256"),
            ("sasl.oauthbearer.assertion.private.key.pem", &key),
            (
                "sasl.oauthbearer.assertion.jwt.template.file",
                template.path().to_str().unwrap(),
            ),
            ("sasl.oauthbearer.assertion.claim.iss", "property"),
        ];
        request(&properties).await
    };

    let sent = with_grant(JWT_BEARER_GRANT).await.unwrap();
    assert!(sent.contains(GRANT), "{sent}");
    let jwt = Jwt::parse(sent.rsplit('=').next().unwrap()).unwrap();
    Jwks::parse(JWKS).unwrap().verify(&jwt).unwrap();
    assert_eq!(
        [&jwt.claims["iss"], &jwt.claims["sub"]],
        ["property", "template"]
    );

    assert_eq!(with_grant("client_credentials").await, request(&[]).await);
}

#[test]
fn librdkafkas_other_logins_are_rejected_by_name() {
    for (name, value) in [
        (GRANT_TYPE, "password"),
        ("enable.sasl.oauthbearer.unsecure.jwt", "true"),
        (
            "sasl.oauthbearer.metadata.authentication.type",
            "azure_imds",
        ),
        ("sasl.oauthbearer.method", "default"),
    ] {
        let error = client("http://127.0.0.1/", &[(name, value)]).err().unwrap();
        assert!(
            error.starts_with(&format!("{name}: {value} is not supported")),
            "{error}"
        );
    }
}
