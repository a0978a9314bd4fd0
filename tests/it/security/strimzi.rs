//! Tests of Strimzi's OAuth handler options, on the client and the broker.

use std::sync::atomic::{AtomicU8, Ordering};
use std::time::UNIX_EPOCH;

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_security::sasl::{SaslClient, SaslServer};
use ottla_security::settings::Settings;
use serde_json::{Value, json};

use super::oauth::{Issuer, sign_token, token, with_token_file};
use super::web::MockHttpServer;
use super::{SecuredBroker, assert_fails, run_ok};

const MODULE: &str = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required";
const CLIENT: &str = "sasl.login.callback.handler.class=io.strimzi.kafka.oauth.client.JaasClientOauthLoginCallbackHandler";
const VALIDATOR: &str = "sasl.server.callback.handler.class=io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler";

fn client(options: &str) -> String {
    format!("sasl.mechanism=OAUTHBEARER\n{CLIENT}\nsasl.jaas.config={MODULE} {options};")
}

fn settings(properties: &str) -> Settings {
    ottla_wire::common::properties::parse(properties)
        .expect("properties")
        .into_iter()
        .collect()
}

#[tokio::test]
async fn each_credential_gives_the_request_that_strimzi_sends() {
    let node = Issuer::start().broker();
    let web = MockHttpServer::start(|_| {
        (
            200,
            json!({"access_token": token(1, "kafka", 3600)}).to_string(),
        )
    });
    let url = format!("http://{}/token", web.address);
    let file = node.write("credential", "s3cret/file\n");
    let assertion = "client_assertion_type=urn%3Aietf%3Aparams%3Aoauth%3Aclient-assertion-type%3Ajwt-bearer&client_assertion";
    let stray = [
        ("OAUTH_CLIENT_ID", "other"),
        ("OAUTH_ACCESS_TOKEN", "other"),
    ];

    let cases: [(_, &[(&str, &str)], _, &str); 9] = [
        (
            "oauth.client.secret=s3cret oauth.scope=a oauth.audience=b",
            &stray,
            "id:s3cret",
            "client_credentials&scope=a&audience=b",
        ),
        (
            "",
            &[
                ("OAUTH_CLIENT_SECRET", "s3cret"),
                ("OAUTH_CLIENT_CREDENTIALS_GRANT_TYPE", "own"),
            ],
            "id:s3cret",
            "own",
        ),
        (
            "oauth.refresh.token=s3cret",
            &[],
            "",
            "refresh_token&client_id=id&refresh_token=s3cret",
        ),
        (
            "oauth.refresh.token=r oauth.client.secret=\"s3cret+\"",
            &[],
            "id:s3cret%2B",
            "refresh_token&client_id=id&refresh_token=r",
        ),
        (
            "",
            &[("OAUTH_REFRESH_TOKEN_LOCATION", &file)],
            "",
            "refresh_token&client_id=id&refresh_token=s3cret%2Ffile",
        ),
        (
            "oauth.password.grant.username=u",
            &[("OAUTH_PASSWORD_GRANT_PASSWORD", "s3cret &")],
            "id:",
            "password&password=s3cret+%26&username=u",
        ),
        (
            "oauth.client.assertion=s3cret",
            &[],
            "",
            &format!("client_credentials&client_id=id&{assertion}=s3cret"),
        ),
        (
            &format!("oauth.client.assertion.location=\"{file}\""),
            &[],
            "",
            &format!("client_credentials&client_id=id&{assertion}=s3cret%2Ffile"),
        ),
        (
            "",
            &[
                ("KAFKA_OPTS", "-Doauth.client.secret=java"),
                ("OAUTH_CLIENT_SECRET", "s3cret"),
            ],
            "id:java",
            "client_credentials",
        ),
    ];

    for (options, variables, login, grant) in cases {
        let call = node.tool(
            "SASL_SSL",
            &client(&format!("oauth.client.id=id {options}")),
            "kafka-topics --list",
        );
        run_ok(variables.iter().fold(
            call.variable("OAUTH_TOKEN_ENDPOINT_URI", &url),
            |call, (name, value)| call.variable(name, value),
        ))
        .await;

        let [asked] = &web.take()[..] else {
            panic!("not one request for {options}")
        };
        let basic = BASE64_STANDARD
            .decode(asked.header("authorization").trim_start_matches("Basic "))
            .expect("base64");
        assert_eq!(
            (&basic[..], asked.body.clone()),
            (login.as_bytes(), format!("grant_type={grant}"))
        );
    }

    let by_kafkas_names = client(&format!(
        "oauth.token.endpoint.uri=\"{url}\" clientId=id clientSecret=s3cret"
    ));
    let by_strimzis = client(&format!(
        "oauth.token.endpoint.uri=\"{url}\" oauth.client.id=id oauth.client.secret=s3cret"
    ));

    for login in [by_kafkas_names, by_strimzis] {
        let call = node
            .tool("SASL_SSL", &login, "kafka-topics --list")
            .variable("OAUTH_ENABLE_METRICS", "true");
        run_ok(
            stray
                .iter()
                .fold(call, |call, (name, value)| call.variable(name, value)),
        )
        .await;
        assert_eq!(
            web.take()[0].header("authorization"),
            format!("Basic {}", BASE64_STANDARD.encode("id:s3cret"))
        );
    }

    let token = token(1, "kafka", 3600);
    for options in [
        format!("oauth.access.token=\"{token}\""),
        format!(
            "oauth.access.token.location=\"{}\"",
            node.write("token", &token)
        ),
    ] {
        run_ok(node.tool("SASL_SSL", &client(&options), "kafka-topics --list")).await;
    }

    for (options, said) in [
        (
            "oauth.client.secrte=s3cret",
            "oauth.client.secrte is not supported",
        ),
        (
            "oauth.enable.metrics=true",
            "oauth.enable.metrics is not supported unless it is false",
        ),
        ("oauth.refresh.token=s3cret", "oauth.client.id is missing"),
        (
            "oauth.client.id=id oauth.password.grant.username=u",
            "oauth.password.grant.password is missing",
        ),
    ] {
        assert_fails(
            node.tool("SASL_SSL", &client(options), "kafka-topics --list")
                .variable("OAUTH_TOKEN_ENDPOINT_URI", &url),
            said,
        )
        .await;
    }
}

#[tokio::test]
async fn retries_expiry_and_extensions_follow_their_options() {
    let count = AtomicU8::new(0);
    let web = MockHttpServer::start(move |_| match count.fetch_add(1, Ordering::SeqCst) {
        0..3 => (503, String::new()),
        count => (
            200,
            json!({"access_token": format!("t{count}"), "expires_in": 3600}).to_string(),
        ),
    });

    let options = "oauth.http.retries=1 oauth.max.token.expiry.seconds=100 oauth.include.accept.header=false oauth.sasl.extension.pool=p";
    let options = format!(
        "oauth.token.endpoint.uri=\"http://{}\" oauth.client.id=id oauth.client.secret=s {options}",
        web.address
    );
    let client = SaslClient::new(&settings(&client(&options))).expect("valid");
    assert!(
        client
            .begin(0)
            .await
            .expect_err("unavailable")
            .contains("503")
    );
    assert_eq!(
        web.take()
            .iter()
            .map(|asked| asked.header("accept"))
            .collect::<Vec<_>>(),
        ["", ""]
    );

    for (now_ms, token) in [(0, "t3"), (79_000, "t3"), (86_000, "t4")] {
        assert_eq!(
            client.begin(now_ms).await.expect("a token").1,
            format!("n,,\x01auth=Bearer {token}\x01pool=p\x01\x01").as_bytes()
        );
    }
}

#[tokio::test]
async fn the_broker_checks_what_strimzis_validator_checks() {
    let issuer = Issuer::start();
    let prefix = "listener.name.sasl_ssl.oauthbearer";
    let node = SecuredBroker::start(&format!(
        "listener.name.sasl_ssl.sasl.enabled.mechanisms=OAUTHBEARER\n{prefix}.{VALIDATOR}\n{prefix}.{CLIENT}\n\
         {prefix}.sasl.jaas.config={MODULE} unsecuredLoginStringClaim_sub=unused \
         oauth.jwks.endpoint.uri=\"{}/keys\" oauth.valid.issuer.uri=me oauth.check.audience=true \
         oauth.client.id=kafka oauth.username.claim=name oauth.fallback.username.claim=client \
         oauth.fallback.username.prefix=\"client-\";\n\
         super.users=User:ann;User:client-app\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        issuer.url
    ));

    let now = UNIX_EPOCH.elapsed().expect("a clock").as_secs();
    let with = |key: u8, claim: &str, value: Value| {
        let mut claims = json!({"iss": "me", "aud": ["a", "kafka"], "typ": "Bearer", "exp": now + 3600, "name": "ann", "client": "app"});
        claims[claim] = value;
        with_token_file(&node, &sign_token(key, &claims))
    };
    run_ok(node.tool(
        "SASL_SSL",
        &with(1, "client", Value::Null),
        "kafka-topics --create --topic a",
    ))
    .await;
    run_ok(node.tool(
        "SASL_SSL",
        &with(1, "name", Value::Null),
        "kafka-topics --create --topic b",
    ))
    .await;

    let denied = node
        .tool(
            "SASL_SSL",
            &with(1, "name", json!("bob")),
            "kafka-topics --create --topic c",
        )
        .output()
        .await;
    assert!(
        !denied.status.success() && format!("{denied:?}").contains("uthoriz"),
        "{denied:?}"
    );

    for (key, claim, value, reason) in [
        (1, "iss", json!("you"), "issuer is \"you\""),
        (1, "aud", json!("a"), "audience does not include"),
        (1, "typ", json!("ID"), "typ is not Bearer"),
        (1, "exp", json!(now - 1), "the token expired"),
        (2, "other", json!(1), "which the JWKS does not have"),
    ] {
        node.refuses(
            "SASL_SSL",
            &with(key, claim, value),
            "invalid_token",
            reason,
        )
        .await;
    }
}

#[tokio::test]
async fn the_broker_refuses_a_check_that_it_cannot_do() {
    for (options, said) in [
        (
            "oauth.custom.claim.check=x",
            "oauth.custom.claim.check is not supported",
        ),
        (
            "oauth.introspection.endpoint.uri=x",
            "oauth.introspection.endpoint.uri is not supported",
        ),
        (
            "oauth.fail.fast=false",
            "oauth.fail.fast is not supported unless it is true",
        ),
        (
            "oauth.check.isuer=false",
            "oauth.check.isuer is not supported",
        ),
        ("", "oauth.valid.issuer.uri is missing"),
        (
            "oauth.check.issuer=false oauth.check.audience=true",
            "oauth.client.id is missing",
        ),
        (
            "oauth.check.issuer=false oauth.username.claim=\"['a'].['b']\"",
            "is not supported with a path",
        ),
        (
            "oauth.check.issuer=false oauth.jwks.refresh.seconds=301",
            "at least 60 more",
        ),
    ] {
        let jaas = format!(
            "listener.name.x.oauthbearer.sasl.jaas.config={MODULE} oauth.jwks.endpoint.uri=\"file:/nonexistent\" {options};"
        );
        let settings = settings(&format!(
            "sasl.enabled.mechanisms=OAUTHBEARER\n{VALIDATOR}\n{jaas}"
        ))
        .of_listener("X");
        let error = SaslServer::new(&settings, "X")
            .await
            .expect_err("refused")
            .0;
        assert!(error.contains(said), "{error}");
    }
}
