//! Tests of the delegation token lifecycle.

use bytes::Bytes;
use ottla_security::delegation_token::TokenKey;
use ottla_security::principal::Principal;
use ottla_wire::protocol::messages::create_delegation_token_request::CreatableRenewers;

use super::*;
use crate::tokens::{TokenOperation, TokenSweep};

fn token_operation<Q>(user: &str, now_ms: i64, request: Q) -> TokenOperation<Q> {
    TokenOperation {
        request,
        requester: Principal::user(user),
        now_ms,
        key: TokenKey::new("key"),
        max_lifetime_ms: 1000,
        renew_period_ms: 100,
    }
}

impl Cluster {
    /// At time 0, admin creates a token for alice that bob may renew.
    fn create_token(&mut self, max_lifetime_ms: i64) -> CreateDelegationTokenResponse {
        let request = CreateDelegationTokenRequest {
            owner_principal_type: Some("User".into()),
            owner_principal_name: Some("alice".into()),
            renewers: vec![CreatableRenewers {
                principal_type: "User".into(),
                principal_name: "bob".into(),
                ..Default::default()
            }],
            max_lifetime_ms,
            ..Default::default()
        };
        self.run(|controller| controller.create_token(&token_operation("admin", 0, request)))
    }

    fn renew(
        &mut self,
        user: &str,
        now_ms: i64,
        hmac: &Bytes,
        renew_period_ms: i64,
    ) -> Result<i64, ErrorCode> {
        let request = RenewDelegationTokenRequest {
            hmac: hmac.clone(),
            renew_period_ms,
            ..Default::default()
        };
        let response =
            self.run(|controller| controller.renew_token(&token_operation(user, now_ms, request)));
        ErrorCode::from_code(response.error_code)
            .into_result()
            .map(|()| response.expiry_timestamp_ms)
    }

    fn expire(
        &mut self,
        user: &str,
        now_ms: i64,
        hmac: &Bytes,
        expiry_time_period_ms: i64,
    ) -> Result<i64, ErrorCode> {
        let request = ExpireDelegationTokenRequest {
            hmac: hmac.clone(),
            expiry_time_period_ms,
            ..Default::default()
        };
        let response =
            self.run(|controller| controller.expire_token(&token_operation(user, now_ms, request)));
        ErrorCode::from_code(response.error_code)
            .into_result()
            .map(|()| response.expiry_timestamp_ms)
    }
}

#[test]
fn the_configs_limit_a_lifetime() {
    let mut cluster = Cluster::new(&[]);
    let tokens = [-1, 0, 50, i64::MAX].map(|lifetime_ms| cluster.create_token(lifetime_ms));
    assert_eq!(
        tokens.map(|token| (token.expiry_timestamp_ms, token.max_timestamp_ms)),
        [(100, 1000), (100, 1000), (50, 50), (100, 1000)]
    );
}

#[test]
fn the_owner_and_renewers_can_change_the_expiry() {
    let mut cluster = Cluster::new(&[]);
    let hmac = &cluster.create_token(-1).hmac;
    assert_eq!(
        cluster.renew("alice", 0, &hmac.slice(..63), -1),
        Err(ErrorCode::DelegationTokenNotFound)
    );
    assert_eq!(
        cluster.renew("admin", 0, hmac, -1),
        Err(ErrorCode::DelegationTokenOwnerMismatch)
    );
    assert_eq!(
        cluster.expire("admin", 0, hmac, -1),
        Err(ErrorCode::DelegationTokenOwnerMismatch)
    );
    assert_eq!(cluster.renew("alice", 100, hmac, 500), Ok(200));
    assert_eq!(cluster.renew("bob", 150, hmac, 10), Ok(160));
    assert_eq!(cluster.expire("bob", 160, hmac, i64::MAX), Ok(1000));
    assert_eq!(cluster.renew("bob", 950, hmac, -1), Ok(1000));
    assert_eq!(
        cluster.renew("bob", 1001, hmac, -1),
        Err(ErrorCode::DelegationTokenExpired)
    );
    assert_eq!(
        cluster.expire("bob", 1001, hmac, 0),
        Err(ErrorCode::DelegationTokenExpired)
    );
    assert_eq!(cluster.expire("bob", 1001, hmac, -1), Ok(1001));
    assert_eq!(
        cluster.expire("bob", 1001, hmac, -1),
        Err(ErrorCode::DelegationTokenNotFound)
    );
}

#[test]
fn a_sweep_removes_expired_tokens_in_batches() {
    let mut cluster = Cluster::new(&[]);
    for lifetime_ms in [50; 1001].into_iter().chain([51]) {
        cluster.create_token(lifetime_ms);
    }
    assert_eq!(
        [(); 3]
            .map(|()| cluster.run(|controller| controller.sweep_tokens(TokenSweep { now_ms: 51 }))),
        [1000, 1, 0]
    );
    assert_eq!(cluster.controller.image().delegation_tokens.tokens.len(), 1);
}
