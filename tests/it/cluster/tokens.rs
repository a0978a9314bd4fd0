//! Tests of delegation token requests, which brokers forward to the active controller.

use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;
use test_support::cluster::Cluster;
use test_support::connection::Connection;

/// The broker listener requires SASL, and the controller listener does not.
const SASL_PROPERTIES: &str = "listener.security.protocol.map=PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT\ndelegation.token.secret.key=key\n\
                               sasl.enabled.mechanisms=PLAIN\nsasl.mechanism.inter.broker.protocol=PLAIN\nlistener.name.plaintext.plain.sasl.jaas.config=\
                               org.apache.kafka.common.security.plain.PlainLoginModule required \
                               username=node password=p user_node=p user_alice=p;\n";

fn log_in(port: u16, user: &str) -> Connection {
    let mut connection = Connection::open(([127, 0, 0, 1], port).into());
    connection.call(
        &SaslHandshakeRequest {
            mechanism: "PLAIN".into(),
            ..Default::default()
        },
        1,
    );
    connection.call(
        &SaslAuthenticateRequest {
            auth_bytes: format!("\0{user}\0p").into(),
            ..Default::default()
        },
        2,
    );
    connection
}

#[test]
fn every_broker_manages_tokens_for_its_client_at_every_version() {
    let mut cluster = Cluster::new_unformatted();
    cluster
        .nodes
        .iter()
        .for_each(|node| node.add_properties(SASL_PROPERTIES));

    let client = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=node\nsasl.password=p";
    cluster.credentials = ottla_wire::common::properties::parse(client).expect("properties");

    let cluster = cluster.started();
    for (port, version) in cluster
        .nodes
        .iter()
        .flat_map(|node| (1..=3).map(|version| (node.port, version)))
    {
        let mut alice = log_in(port, "alice");
        let hmac = alice
            .call(&CreateDelegationTokenRequest::default(), version)
            .hmac;

        let tokens = alice
            .call(
                &DescribeDelegationTokenRequest {
                    owners: None,
                    ..Default::default()
                },
                version,
            )
            .tokens;
        assert_eq!(
            tokens
                .iter()
                .map(|token| (token.principal_name.as_str(), &token.hmac))
                .collect::<Vec<_>>(),
            [("alice", &hmac)]
        );

        let renew = RenewDelegationTokenRequest {
            hmac: hmac.clone(),
            ..Default::default()
        };
        assert_eq!(
            log_in(port, "node").call(&renew, version.min(2)).error_code,
            ErrorCode::DelegationTokenOwnerMismatch.code()
        );
        assert_eq!(alice.call(&renew, version.min(2)).error_code, 0);

        let expire = ExpireDelegationTokenRequest {
            hmac,
            expiry_time_period_ms: -1,
            ..Default::default()
        };
        assert_eq!(alice.call(&expire, version.min(2)).error_code, 0);
    }
}
