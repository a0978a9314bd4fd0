//! Tests of `kafka-delegation-tokens` against a fake broker, and against ours without credentials.

use bytes::Bytes;
use ottla_wire::protocol::messages::describe_delegation_token_response::DescribedDelegationToken;
use ottla_wire::protocol::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    MetadataRequest,
};
use test_support::broker::Broker;
use test_support::call::call;

use super::json_samples::assert_matches_sample;
use super::session;
use crate::client::fake_broker::{Action, FakeBrokerBuilder, metadata, metadata_for};

#[tokio::test]
async fn unauthenticated_clients_get_no_token() {
    let broker = Broker::start();
    let refused = "! kafka-delegation-tokens: Delegation Token requests are not allowed on \
                   PLAINTEXT/1-way SSL channels and on delegation token authenticated channels; \
                   set up authentication in the --command-config file\nexit code 1\n";
    assert_eq!(
        session(
            &broker,
            &[
                "kafka-delegation-tokens --create",
                "kafka-delegation-tokens --describe",
                "kafka-delegation-tokens --expire"
            ]
        )
        .await,
        format!(
            "$ kafka-delegation-tokens --create\n\
             Calling create token operation with renewers :[] , max-life-time-period :-1\n{refused}\
             $ kafka-delegation-tokens --describe\n\
             Calling describe token operation for current user.\n{refused}\
             $ kafka-delegation-tokens --expire\n\
             ! kafka-delegation-tokens: --hmac is missing\n\
             ! Try 'kafka-delegation-tokens --help' for the options.\n\
             exit code 1\n"
        )
    );
}

#[tokio::test]
async fn a_token_is_created_shown_and_ended() {
    let bound = FakeBrokerBuilder::new().await;
    let port = bound.port();
    let broker = bound
        .on::<MetadataRequest>(move |request, _| {
            metadata_for(&request, metadata(&[(1, port)], &[], 0))
        })
        .on::<CreateDelegationTokenRequest>(|request, _| {
            assert_eq!(
                (
                    request.renewers[0].principal_name.as_str(),
                    request.max_lifetime_ms
                ),
                ("b", 5000)
            );

            Action::Answer(CreateDelegationTokenResponse {
                principal_type: "User".into(),
                principal_name: "a".into(),
                token_id: "token".into(),
                hmac: Bytes::from_static(b"hi"),
                ..Default::default()
            })
        })
        .on::<DescribeDelegationTokenRequest>(|request, _| {
            // An empty owner list matches no tokens.
            let token = DescribedDelegationToken {
                token_id: "token".into(),
                hmac: Bytes::from_static(b"hi"),
                ..Default::default()
            };
            let tokens = if request.owners.is_some() {
                Vec::new()
            } else {
                vec![token]
            };
            Action::Answer(DescribeDelegationTokenResponse {
                tokens,
                ..Default::default()
            })
        })
        .on::<ExpireDelegationTokenRequest>(|request, _| {
            assert_eq!(
                (&request.hmac[..], request.expiry_time_period_ms),
                (&b"hi"[..], -1)
            );
            Action::Answer(ExpireDelegationTokenResponse {
                expiry_timestamp_ms: 7,
                ..Default::default()
            })
        })
        .start();

    let said = async |arguments: &str| {
        let line = format!(
            "kafka-delegation-tokens --bootstrap-server {} {arguments}",
            broker.address
        );
        String::from_utf8(call(&line).output().await.stdout).expect("UTF-8")
    };

    let created = said("--create --renewer-principal User:b --max-life-time-period 5000").await;
    assert!(
        created
            .contains("\nCreated delegation token with tokenId : token\n\nTOKENID         HMAC "),
        "{created}"
    );
    assert!(
        created.contains("\ntoken           aGk=                           User:a          "),
        "{created}"
    );

    let described = said("--describe --output json").await;
    assert_matches_sample("kafka-delegation-tokens", &described);
    let described: serde_json::Value = serde_json::from_str(&described).expect("JSON");
    assert_eq!(
        (&described[0]["tokenId"], &described[0]["hmac"]),
        (&"token".into(), &"aGk=".into())
    );
    assert_eq!(
        said("--expire --hmac aGk= --expiry-time-period -1 --output json").await,
        "{\"expiryTimestamp\":7}\n"
    );

    let typed = said("--expire --hmac aGk= --expiry-time-period -1").await;
    assert!(
        typed.starts_with("Calling expire token operation with hmac :aGk= ,"),
        "{typed}"
    );

    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, "aGk=\r\n").expect("written");
    let expired = said(&format!(
        "--expire --hmac @{} --expiry-time-period -1",
        file.path().display()
    ))
    .await;
    assert!(
        expired.contains("with hmac :[hidden] ,") && expired.contains("Completed expire"),
        "{expired}"
    );
}
