//! Tests managing delegation tokens with `kafka-delegation-tokens`, and logging in with them.

use serde_json::{Value, json};

use super::{ALICE, SecuredBroker};

const KEY: &str = "delegation.token.secret.key=s3cret-key";
const BOB: &str = "sasl.mechanism=PLAIN\nsasl.username=bob\nsasl.password=s3cret-b";

/// Returns client properties for `token`, which is the tool's output: a one-element list.
fn login(token: &Value) -> String {
    format!(
        "sasl.mechanism=SCRAM-SHA-256\n\
         sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
         username={} password={} tokenauth=true;",
        token[0]["tokenId"], token[0]["hmac"]
    )
}

fn hmac(token: &Value) -> &str {
    token[0]["hmac"].as_str().expect("an HMAC")
}

impl SecuredBroker {
    async fn tokens(&self, login: &str, words: &str) -> Result<Value, String> {
        let protocol = if login.is_empty() { "SSL" } else { "SASL_SSL" };
        let output = self
            .tool(
                protocol,
                login,
                &format!("kafka-delegation-tokens {words} --output json"),
            )
            .output()
            .await;
        if output.status.success() {
            Ok(serde_json::from_slice(&output.stdout).expect("JSON"))
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into())
        }
    }

    async fn tokens_fail(&self, login: &str, words: &str, text: &str) {
        let error = self.tokens(login, words).await.expect_err("refused");
        assert!(error.contains(text), "{error}");
    }

    async fn allow(&self, words: &str) {
        let output = self
            .tool(
                "PLAINTEXT",
                "",
                &format!("kafka-acls --add --allow-principal {words}"),
            )
            .output()
            .await;
        assert!(output.status.success(), "{output:?}");
    }
}

#[tokio::test]
async fn a_token_logs_in_after_a_restart_and_until_it_is_expired() {
    let secured = SecuredBroker::start(KEY);
    let token = secured
        .tokens(ALICE, "--create --renewer-principal User:bob")
        .await
        .expect("created");
    let secured = secured.restart();
    assert_eq!(secured.tokens(BOB, "--describe").await, Ok(token.clone()));
    secured
        .connect("SASL_PLAINTEXT", &login(&token))
        .await
        .expect("logs in");

    let renew = format!("--renew --renew-time-period -1 --hmac {}", hmac(&token));
    let expire = format!("--expire --expiry-time-period -1 --hmac {}", hmac(&token));
    for words in ["--create", "--describe", &renew, &expire] {
        secured
            .tokens_fail(&login(&token), words, "requests are not allowed")
            .await;
        secured
            .tokens_fail("", words, "requests are not allowed")
            .await;
    }
    secured.tokens(BOB, &renew).await.expect("renewed");
    secured.tokens(ALICE, &expire).await.expect("expired");
    secured
        .refuses(
            "SASL_SSL",
            &login(&token),
            "invalid credentials",
            "unknown delegation token",
        )
        .await;
    assert!(
        !std::fs::read_to_string(secured.dir.path().join("log"))
            .expect("the log")
            .contains(hmac(&token))
    );
}

#[tokio::test]
async fn tokens_end_with_their_owner_only_in_the_single_user_store() {
    for has_store in [true, false] {
        let secured =
            SecuredBroker::start(&format!("{KEY}\nsasl.metadata.users.enable={has_store}"));
        secured
            .configs("--alter --user alice --add-config SCRAM-SHA-256=[password=s3cret-a]")
            .await
            .expect("a user");
        let of_alice = secured.tokens(ALICE, "--create").await.expect("created");
        let of_bob = secured.tokens(BOB, "--create").await.expect("created");

        secured
            .configs("--alter --user alice --delete-config SCRAM-SHA-256")
            .await
            .expect("removed");
        let logs_in =
            async |token: &Value| secured.connect("SASL_SSL", &login(token)).await.is_ok();
        assert_eq!(logs_in(&of_alice).await, !has_store);
        assert!(logs_in(&of_bob).await);
    }
}

#[tokio::test]
async fn the_controller_removes_expired_tokens() {
    let secured = SecuredBroker::start(&format!(
        "{KEY}\ndelegation.token.expiry.check.interval.ms=10"
    ));
    let lasting = secured.tokens(ALICE, "--create").await.expect("created");
    secured
        .tokens(ALICE, "--create --max-life-time-period 1")
        .await
        .expect("created");
    secured.logged("removed expired delegation tokens");
    assert_eq!(secured.tokens(ALICE, "--describe").await, Ok(lasting));
}

#[tokio::test]
async fn there_are_no_tokens_without_a_key() {
    let secured = SecuredBroker::start("");
    for words in [
        "--create",
        "--describe",
        "--renew --renew-time-period -1 --hmac aGk=",
    ] {
        secured.tokens_fail(ALICE, words, "not enabled").await;
    }
}

#[tokio::test]
async fn acls_guard_the_tokens_of_others() {
    let secured = SecuredBroker::start(&format!(
        "{KEY}\nauthorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer\nsuper.users=User:ANONYMOUS"
    ));
    let own = secured.tokens(ALICE, "--create").await.expect("created");
    secured
        .tokens_fail(
            ALICE,
            "--create --renewer-principal Group:g",
            "not supported",
        )
        .await;
    secured
        .tokens_fail(
            ALICE,
            "--create --owner-principal User:carol",
            "authorization failed",
        )
        .await;
    secured
        .allow("User:alice --operation CreateTokens --user-principal User:carol")
        .await;
    let carols = secured
        .tokens(ALICE, "--create --owner-principal User:carol")
        .await
        .expect("created");
    assert_eq!(
        secured
            .tokens(ALICE, "--describe --owner-principal User:carol")
            .await,
        Ok(carols.clone())
    );

    assert_eq!(secured.tokens(BOB, "--describe").await, Ok(json!([])));
    secured
        .allow(&format!(
            "User:bob --operation Describe --delegation-token {}",
            own[0]["tokenId"].as_str().expect("an id")
        ))
        .await;
    assert_eq!(secured.tokens(BOB, "--describe").await, Ok(own.clone()));
    secured
        .allow("User:bob --operation DescribeTokens --user-principal User:carol")
        .await;
    assert_eq!(
        secured
            .tokens(BOB, "--describe --owner-principal User:carol")
            .await,
        Ok(carols.clone())
    );

    // A token has its owner's permissions, not its creator's.
    secured
        .allow("User:carol --operation Create --cluster")
        .await;
    for (token, may) in [(own, false), (carols, true)] {
        let output = secured
            .tool(
                "SASL_SSL",
                &login(&token),
                "kafka-topics --create --topic t",
            )
            .output()
            .await;
        assert_eq!(output.status.success(), may, "{output:?}");
    }
}
