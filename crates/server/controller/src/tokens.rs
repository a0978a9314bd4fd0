//! Creates, renews and removes delegation tokens. Source: `DelegationTokenControlManager`.
//!
//! Invariant: no record contains a token's HMAC. Every node derives it from the token's id.

use std::fmt;

use ottla_log::metadata::image::DelegationToken;
use ottla_log::metadata::record::VersionedRecord;
use ottla_log::metadata::snapshot::token_record;
use ottla_security::delegation_token::TokenKey;
use ottla_security::principal::Principal;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::*;

use super::refusal::Refuse;
use super::{Controller, ControllerResult};

const MAX_REMOVALS_PER_SWEEP: usize = 1000;

/// A delegation token request, with the principal, time and configs needed to handle it.
#[derive(Clone, PartialEq)]
pub struct TokenOperation<Q> {
    pub request: Q,
    pub requester: Principal,
    /// The current wall-clock time.
    pub now_ms: i64,
    /// `None` if tokens are turned off.
    pub key: Option<TokenKey>,
    /// `delegation.token.max.lifetime.ms`.
    pub max_lifetime_ms: i64,
    /// `delegation.token.expiry.time.ms`.
    pub renew_period_ms: i64,
}

/// Does not show the request, which may contain an HMAC.
impl<Q> fmt::Debug for TokenOperation<Q> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TokenOperation")
            .field("requester", &self.requester)
            .finish_non_exhaustive()
    }
}

/// An operation that removes the tokens that have expired at a given wall-clock time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TokenSweep {
    pub now_ms: i64,
}

impl<Q: Refuse> TokenOperation<Q> {
    /// Returns now plus `requested_ms`, capped at `longest_ms`. Zero or less requests the maximum.
    fn period_end_ms(&self, requested_ms: i64, longest_ms: i64) -> i64 {
        let period_ms = if requested_ms > 0 {
            requested_ms.min(longest_ms)
        } else {
            longest_ms
        };
        self.now_ms.saturating_add(period_ms)
    }

    fn check_renewer(&self, token: &DelegationToken) -> Result<(), ErrorCode> {
        let requester = self.requester.to_string();
        if token.owner == requester || token.renewers.contains(&requester) {
            Ok(())
        } else {
            Err(ErrorCode::DelegationTokenOwnerMismatch)
        }
    }

    fn check_unexpired(&self, token: &DelegationToken) -> Result<(), ErrorCode> {
        if has_expired(token, self.now_ms) {
            Err(ErrorCode::DelegationTokenExpired)
        } else {
            Ok(())
        }
    }

    /// Returns the record and response of `decision`, or the request's error response if it fails.
    fn decide(
        &self,
        decision: impl FnOnce() -> Result<(VersionedRecord, Q::Response), ErrorCode>,
    ) -> ControllerResult<Q::Response> {
        match decision() {
            Ok((record, response)) => ControllerResult {
                records: vec![record],
                response,
            },
            Err(code) => ControllerResult::without_records(self.request.refuse(code)),
        }
    }
}

impl Controller {
    /// Creates a token. The caller validates the request and adds the principals to the response.
    pub(super) fn create_token(
        &mut self,
        operation: &TokenOperation<CreateDelegationTokenRequest>,
    ) -> ControllerResult<CreateDelegationTokenResponse> {
        let TokenOperation {
            request,
            requester,
            now_ms,
            ..
        } = operation;

        operation.decide(|| {
            let key = self.token_key(operation)?;
            let max_timestamp_ms =
                operation.period_end_ms(request.max_lifetime_ms, operation.max_lifetime_ms);
            let token = DelegationToken {
                token_id: Uuid::random(&mut self.random).to_string(),
                owner: owner(request, requester).to_string(),
                requester: requester.to_string(),
                renewers: request
                    .renewers
                    .iter()
                    .map(|renewer| format!("{}:{}", renewer.principal_type, renewer.principal_name))
                    .collect(),
                issue_timestamp_ms: *now_ms,
                max_timestamp_ms,
                expiration_timestamp_ms: max_timestamp_ms
                    .min(now_ms.saturating_add(operation.renew_period_ms)),
            };

            let response = CreateDelegationTokenResponse {
                issue_timestamp_ms: *now_ms,
                expiry_timestamp_ms: token.expiration_timestamp_ms,
                max_timestamp_ms,
                token_id: token.token_id.clone(),
                hmac: key.hmac(&token.token_id).into(),
                ..Default::default()
            };
            Ok((token_record(&token), response))
        })
    }

    pub(super) fn renew_token(
        &self,
        operation: &TokenOperation<RenewDelegationTokenRequest>,
    ) -> ControllerResult<RenewDelegationTokenResponse> {
        operation.decide(|| {
            let token = self.find_token(self.token_key(operation)?, &operation.request.hmac)?;
            operation.check_unexpired(token)?;
            operation.check_renewer(token)?;

            let wanted_ms = operation
                .period_end_ms(operation.request.renew_period_ms, operation.renew_period_ms);
            let (record, expiry_timestamp_ms) = update_expiry(token, wanted_ms);
            let response = RenewDelegationTokenResponse {
                expiry_timestamp_ms,
                ..Default::default()
            };
            Ok((record, response))
        })
    }

    /// Moves a token's expiry in either direction. A negative period removes the token.
    pub(super) fn expire_token(
        &self,
        operation: &TokenOperation<ExpireDelegationTokenRequest>,
    ) -> ControllerResult<ExpireDelegationTokenResponse> {
        operation.decide(|| {
            let token = self.find_token(self.token_key(operation)?, &operation.request.hmac)?;
            operation.check_renewer(token)?;

            let (record, expiry_timestamp_ms) = match operation.request.expiry_time_period_ms {
                ..0 => (removal_record(token), operation.now_ms),
                period_ms => {
                    operation.check_unexpired(token)?;
                    update_expiry(token, operation.now_ms.saturating_add(period_ms))
                }
            };
            let response = ExpireDelegationTokenResponse {
                expiry_timestamp_ms,
                ..Default::default()
            };
            Ok((record, response))
        })
    }

    /// Removes a batch of expired tokens and returns the count. If it is nonzero, more may remain.
    pub(super) fn sweep_tokens(&self, sweep: TokenSweep) -> ControllerResult<usize> {
        let expired = self
            .tokens()
            .filter(|token| has_expired(token, sweep.now_ms));
        let records: Vec<_> = expired
            .take(MAX_REMOVALS_PER_SWEEP)
            .map(removal_record)
            .collect();
        ControllerResult {
            response: records.len(),
            records,
        }
    }

    /// Returns the records that remove all tokens of the principal `owner`.
    pub(crate) fn token_removals(&self, owner: &str) -> Vec<VersionedRecord> {
        let owned = self.tokens().filter(|token| token.owner == owner);
        owned.map(removal_record).collect()
    }

    fn token_key<'a, Q>(
        &self,
        operation: &'a TokenOperation<Q>,
    ) -> Result<&'a TokenKey, ErrorCode> {
        let key = operation
            .key
            .as_ref()
            .ok_or(ErrorCode::DelegationTokenAuthDisabled)?;
        if self.metadata_version().has_delegation_tokens() {
            Ok(key)
        } else {
            Err(ErrorCode::UnsupportedVersion)
        }
    }

    fn find_token(&self, key: &TokenKey, hmac: &[u8]) -> Result<&DelegationToken, ErrorCode> {
        self.tokens()
            .find(|token| key.matches(&token.token_id, hmac))
            .ok_or(ErrorCode::DelegationTokenNotFound)
    }

    fn tokens(&self) -> impl Iterator<Item = &DelegationToken> {
        self.image
            .delegation_tokens
            .tokens
            .values()
            .map(AsRef::as_ref)
    }
}

/// Returns the owner of the requested token.
pub fn owner(request: &CreateDelegationTokenRequest, requester: &Principal) -> Principal {
    match request.owner_principal_name.as_deref() {
        None | Some("") => requester.clone(),
        Some(name) => Principal {
            principal_type: request.owner_principal_type.clone().unwrap_or_default(),
            name: name.to_owned(),
        },
    }
}

fn has_expired(token: &DelegationToken, now_ms: i64) -> bool {
    token.expiration_timestamp_ms.min(token.max_timestamp_ms) < now_ms
}

/// Returns the update record and the new expiry time, capped at the token's maximum lifetime.
fn update_expiry(token: &DelegationToken, wanted_ms: i64) -> (VersionedRecord, i64) {
    let expiration_timestamp_ms = wanted_ms.min(token.max_timestamp_ms);
    let updated = DelegationToken {
        expiration_timestamp_ms,
        ..token.clone()
    };
    (token_record(&updated), expiration_timestamp_ms)
}

fn removal_record(token: &DelegationToken) -> VersionedRecord {
    let record = RemoveDelegationTokenRecord {
        token_id: token.token_id.clone(),
        ..Default::default()
    };
    VersionedRecord::new(record, 0)
}
