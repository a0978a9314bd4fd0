//! Creates, lists, renews and expires delegation tokens. Source: `KafkaAdminClient`; KIP-48,
//! KIP-373.

use bytes::Bytes;
use ottla_wire::protocol::messages::create_delegation_token_request::CreatableRenewers;
use ottla_wire::protocol::messages::describe_delegation_token_request::DescribeDelegationTokenOwner;
use ottla_wire::protocol::messages::{
    CreateDelegationTokenRequest, DescribeDelegationTokenRequest, ExpireDelegationTokenRequest,
    RenewDelegationTokenRequest,
};

use super::Admin;
use crate::error::{ApiError, ClientError};

/// The identity of a user, such as `User:alice`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KafkaPrincipal {
    pub principal_type: String,
    pub name: String,
}

impl std::fmt::Display for KafkaPrincipal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}:{}", self.principal_type, self.name)
    }
}

/// A delegation token and its secret. Times are in milliseconds since the epoch.
#[derive(Clone, PartialEq, Eq)]
pub struct DelegationToken {
    pub token_id: String,
    pub hmac: Bytes,
    pub owner: KafkaPrincipal,
    pub requester: KafkaPrincipal,
    pub renewers: Vec<KafkaPrincipal>,
    pub issue_timestamp: i64,
    pub expiry_timestamp: i64,
    pub max_timestamp: i64,
}

impl Admin {
    /// Creates a token for `owner`, or for the caller if that is `None`. It can be renewed until
    /// `max_lifetime_ms` have passed; -1 means the broker's default.
    pub async fn create_delegation_token(
        &self,
        owner: Option<&KafkaPrincipal>,
        renewers: &[KafkaPrincipal],
        max_lifetime_ms: i64,
    ) -> Result<DelegationToken, ClientError> {
        let call = &self.call();
        let creatable = renewers.iter().map(|renewer| CreatableRenewers {
            principal_type: renewer.principal_type.clone(),
            principal_name: renewer.name.clone(),
            ..Default::default()
        });

        let request = CreateDelegationTokenRequest {
            // An empty owner means the caller, which old brokers understand too.
            owner_principal_type: Some(
                owner.map_or_else(String::new, |owner| owner.principal_type.clone()),
            ),
            owner_principal_name: Some(owner.map_or_else(String::new, |owner| owner.name.clone())),
            renewers: creatable.collect(),
            max_lifetime_ms,
            ..Default::default()
        };

        call.run_with_retries("createDelegationToken", || async {
            let response = call.cluster.send_to_any(&request).await?;
            ApiError::check(response.error_code, None)?;

            Ok(DelegationToken {
                token_id: response.token_id,
                hmac: response.hmac,
                owner: KafkaPrincipal {
                    principal_type: response.principal_type,
                    name: response.principal_name,
                },
                requester: KafkaPrincipal {
                    principal_type: response.token_requester_principal_type,
                    name: response.token_requester_principal_name,
                },
                renewers: renewers.to_vec(),
                issue_timestamp: response.issue_timestamp_ms,
                expiry_timestamp: response.expiry_timestamp_ms,
                max_timestamp: response.max_timestamp_ms,
            })
        })
        .await
    }

    /// Returns the tokens of `owners`, or all that the caller may see if that is `None`.
    pub async fn describe_delegation_tokens(
        &self,
        owners: Option<&[KafkaPrincipal]>,
    ) -> Result<Vec<DelegationToken>, ClientError> {
        let call = &self.call();
        let owner = |principal: &KafkaPrincipal| DescribeDelegationTokenOwner {
            principal_type: principal.principal_type.clone(),
            principal_name: principal.name.clone(),
            ..Default::default()
        };
        let owners = owners.map(|owners| owners.iter().map(owner).collect());
        let request = DescribeDelegationTokenRequest {
            owners,
            ..Default::default()
        };

        call.run_with_retries("describeDelegationToken", || async {
            let response = call.cluster.send_to_any(&request).await?;
            ApiError::check(response.error_code, None)?;

            let tokens = response.tokens.into_iter().map(|token| DelegationToken {
                token_id: token.token_id,
                hmac: token.hmac,
                owner: KafkaPrincipal {
                    principal_type: token.principal_type,
                    name: token.principal_name,
                },
                requester: KafkaPrincipal {
                    principal_type: token.token_requester_principal_type,
                    name: token.token_requester_principal_name,
                },
                renewers: token
                    .renewers
                    .into_iter()
                    .map(|renewer| KafkaPrincipal {
                        principal_type: renewer.principal_type,
                        name: renewer.principal_name,
                    })
                    .collect(),
                issue_timestamp: token.issue_timestamp,
                expiry_timestamp: token.expiry_timestamp,
                max_timestamp: token.max_timestamp,
            });

            Ok(tokens.collect())
        })
        .await
    }

    /// Keeps a token valid for `renew_period_ms` from now; -1 means the broker's default. Returns
    /// the time at which it expires, in milliseconds since the epoch.
    pub async fn renew_delegation_token(
        &self,
        hmac: &Bytes,
        renew_period_ms: i64,
    ) -> Result<i64, ClientError> {
        let call = &self.call();
        let request = RenewDelegationTokenRequest {
            hmac: hmac.clone(),
            renew_period_ms,
            ..Default::default()
        };
        call.run_with_retries("renewDelegationToken", || async {
            let response = call.cluster.send_to_any(&request).await?;
            ApiError::check(response.error_code, None)?;
            Ok(response.expiry_timestamp_ms)
        })
        .await
    }

    /// Makes a token expire after `expiry_period_ms`, or at once if that is negative. Returns the
    /// time at which it expires, in milliseconds since the epoch.
    pub async fn expire_delegation_token(
        &self,
        hmac: &Bytes,
        expiry_period_ms: i64,
    ) -> Result<i64, ClientError> {
        let call = &self.call();
        let request = ExpireDelegationTokenRequest {
            hmac: hmac.clone(),
            expiry_time_period_ms: expiry_period_ms,
            ..Default::default()
        };
        call.run_with_retries("expireDelegationToken", || async {
            let response = call.cluster.send_to_any(&request).await?;
            ApiError::check(response.error_code, None)?;
            Ok(response.expiry_timestamp_ms)
        })
        .await
    }
}
