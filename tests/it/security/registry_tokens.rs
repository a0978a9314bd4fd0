//! Tests Confluent's OAuth properties for the registry, against a mock issuer and registry.

use std::sync::atomic::{AtomicUsize, Ordering};

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_serdes_core::{Registry, RegistryConfig, registry_properties};
use serde_json::json;
use test_support::call::{Call, call};

use super::web::MockHttpServer;
use super::{assert_fails, run_ok};

const JAAS: &str = "sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.\
                    OAuthBearerLoginModule required clientId='app' clientSecret='s3cret' \
                    extension_identityPoolId='pool-1';";
const INHERIT: &str = "bearer.auth.credentials.source=SASL_OAUTHBEARER_INHERIT";

struct Cloud {
    issuer: MockHttpServer,
    registry: MockHttpServer,
    folder: tempfile::TempDir,
}

impl Cloud {
    /// The issuer numbers its tokens. It is unavailable for the scope `down`.
    fn start(lifetime_seconds: u32) -> Cloud {
        let count = AtomicUsize::new(0);
        let login = format!("Basic {}", BASE64_STANDARD.encode("app:s3cret"));
        let issuer = MockHttpServer::start(move |asked| {
            if asked.body.contains("scope=down") {
                return (503, String::new());
            }
            if asked.header("authorization") != login {
                return (401, json!({"error": "invalid_client"}).to_string());
            }

            let token = format!("t{}", count.fetch_add(1, Ordering::SeqCst));
            let body = json!({"access_token": token, "expires_in": lifetime_seconds});
            (200, body.to_string())
        });

        Cloud {
            issuer,
            registry: MockHttpServer::start(|_| (200, "[]".to_owned())),
            folder: tempfile::tempdir().expect("a directory"),
        }
    }

    fn own(&self, secret: &str) -> String {
        format!(
            "bearer.auth.credentials.source=OAUTHBEARER\nbearer.auth.issuer.endpoint.url=http://{}\n\
             bearer.auth.client.id=app\nbearer.auth.client.secret={secret}\n",
            self.issuer.address
        )
    }

    fn inherited(&self) -> String {
        format!(
            "{INHERIT}\n{JAAS}\nsasl.oauthbearer.token.endpoint.url=http://{}\n",
            self.issuer.address
        )
    }

    fn with_url(&self, properties: &str) -> String {
        format!(
            "schema.registry.url=http://{}\n{properties}",
            self.registry.address
        )
    }

    fn list(&self, properties: &str) -> Call {
        let file = self.folder.path().join("client.properties");
        std::fs::write(&file, self.with_url(properties)).expect("written");
        call(&format!(
            "ottla schemas list --command-config {}",
            file.display()
        ))
    }

    fn client(&self, properties: &str) -> Registry {
        let properties = ottla_wire::common::properties::parse(&self.with_url(properties));
        let properties = registry_properties(properties.expect("properties")).expect("resolved");
        let config = RegistryConfig::new(&properties).expect("valid");
        assert_eq!(config.warnings, [""; 0]);
        assert!(!format!("{config:?}").contains("s3cret"));
        Registry::new(config, None)
    }

    /// Returns the token and the identity pool of each request to the registry.
    fn logins(&self) -> Vec<String> {
        let asked = self.registry.take().into_iter();
        asked
            .map(|asked| {
                let pool = asked.header("confluent-identity-pool-id");
                format!("{} {pool}", asked.header("authorization"))
            })
            .collect()
    }
}

#[tokio::test]
async fn a_tool_gets_its_token_from_either_source() {
    let cloud = Cloud::start(3600);
    let command = format!(
        "{INHERIT}\nsasl.oauthbearer.token.command=echo printed\n\
         sasl.oauthbearer.extensions=logicalCluster=lkc-1, identityPoolId=pool-3"
    );

    for (properties, login) in [
        (cloud.own("s3cret"), "Bearer t0 "),
        (cloud.inherited(), "Bearer t1 pool-1"),
        (
            cloud.inherited() + "bearer.auth.identity.pool.id=pool-2\nbearer.auth.scope=schemas",
            "Bearer t2 pool-2",
        ),
        (command, "Bearer printed pool-3"),
        (
            cloud.inherited()
                + "sasl.oauthbearer.assertion.file=absent\nbearer.auth.client.secret=s3cret",
            "Bearer t3 pool-1",
        ),
    ] {
        run_ok(cloud.list(&properties)).await;

        assert_eq!(cloud.logins()[0], login);
    }

    assert!(cloud.issuer.take()[2].body.ends_with("&scope=schemas"));
}

#[tokio::test]
async fn a_token_is_reused_until_it_expires() {
    for (lifetime_seconds, second) in [(3600, "Bearer t0 "), (0, "Bearer t1 ")] {
        let cloud = Cloud::start(lifetime_seconds);
        let client = cloud.client(&cloud.own("s3cret"));

        client.subjects(None, false).await.expect("listed");
        client.subjects(None, false).await.expect("listed");

        assert_eq!(cloud.logins(), ["Bearer t0 ", second]);
    }
}

#[tokio::test]
async fn only_an_unavailable_issuer_is_worth_a_retry() {
    let cloud = Cloud::start(3600);
    let down = cloud.inherited() + "bearer.auth.scope=down\nsasl.login.retry.backoff.max.ms=0";

    for (properties, is_retriable) in [(cloud.own("wrong"), false), (down, true)] {
        let error = cloud
            .client(&properties)
            .subjects(None, false)
            .await
            .expect_err("no token");

        assert_eq!(error.is_retriable(), is_retriable, "{error}");
    }
    assert_eq!(cloud.logins(), [""; 0]);
}

#[tokio::test]
async fn a_login_that_cannot_work_sends_nothing() {
    let cloud = Cloud::start(3600);
    let own = cloud.own("s3cret");

    for (properties, said) in [
        (
            cloud.own(""),
            "also set bearer.auth.client.id and bearer.auth.client.secret",
        ),
        (
            format!("{own}bearer.auth.issuer.endpoint.url=file:token"),
            "expected https://",
        ),
        (
            format!("{own}basic.auth.user.info=a:b"),
            "there is also a password",
        ),
        (format!("{own}{INHERIT}"), "no sasl.* properties to inherit"),
        (
            format!(
                "{INHERIT}\nconfig.providers=env\nsasl.oauthbearer.token.command=${{env:HOME}}"
            ),
            "commands cannot come from a config provider",
        ),
    ] {
        assert_fails(cloud.list(&properties), said).await;
    }

    assert_eq!(cloud.issuer.take().len() + cloud.logins().len(), 0);
}
