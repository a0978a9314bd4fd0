//! Describes and changes the SCRAM credentials of users. Source:
//! `KafkaAdminClient.describeUserScramCredentials`, `alterUserScramCredentials`; KIP-554.

use std::collections::BTreeMap;

use bytes::Bytes;
use ottla_wire::common::random::Random;
use ottla_wire::common::scram::{Mechanism, random_salt};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_wire::protocol::messages::describe_user_scram_credentials_request::UserName;
use ottla_wire::protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse,
    DescribeUserScramCredentialsRequest,
};
use ottla_wire::protocol::user_store;

use super::{Admin, Results, per_item_results};
use crate::error::{ApiError, ClientError};

/// The public part of a credential. Brokers never return its keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ScramCredentialInfo {
    /// `None` for a mechanism that this client does not know.
    pub mechanism: Option<Mechanism>,
    pub iterations: i32,
}

/// A change to a user's credential for one mechanism.
#[derive(Clone, PartialEq, Eq)]
pub enum UserScramCredentialAlteration {
    Upsertion {
        mechanism: Mechanism,
        iterations: i32,
        password: String,
    },
    Deletion {
        mechanism: Mechanism,
    },
}

impl Admin {
    /// Returns the credentials of these users, or of all users if the list is empty. A user without
    /// credentials fails with [`ErrorCode::ResourceNotFound`].
    pub async fn describe_user_scram_credentials(
        &self,
        users: &[String],
    ) -> Result<Results<String, Vec<ScramCredentialInfo>>, ClientError> {
        let call = &self.call();
        let users = users
            .iter()
            .map(|name| UserName {
                name: name.clone(),
                ..Default::default()
            })
            .collect();

        let request = DescribeUserScramCredentialsRequest {
            users: Some(users),
            ..Default::default()
        };
        let response = call
            .run_with_retries("describeUserScramCredentials", || async {
                let response = call.cluster.send_to_any(&request).await?;
                ApiError::check(response.error_code, response.error_message.clone())?;
                Ok(response)
            })
            .await?;

        let results = response.results.into_iter().map(|result| {
            let infos = result
                .credential_infos
                .iter()
                .map(|info| ScramCredentialInfo {
                    mechanism: Mechanism::from_code(info.mechanism),
                    iterations: info.iterations,
                });
            (
                result.user,
                ApiError::check(result.error_code, result.error_message).map(|()| infos.collect()),
            )
        });
        Ok(results.collect::<BTreeMap<_, _>>())
    }

    /// Returns whether the broker has the single user store of `ottla serve --secure`. There, a
    /// request replaces all credentials of a user, and may set both mechanisms.
    pub async fn has_single_user_store(&self) -> Result<bool, ClientError> {
        let call = &self.call();
        let request = DescribeUserScramCredentialsRequest {
            users: Some(vec![UserName::default()]),
            ..Default::default()
        };
        let response = call
            .run_with_retries("describeUserScramCredentials", || async {
                call.cluster.send_to_any(&request).await
            })
            .await?;
        Ok(response
            .unknown_tagged_fields
            .as_slice()
            .iter()
            .any(|field| field.tag == user_store::TAG))
    }

    /// Sets and removes credentials. Passwords are salted and hashed locally, and never sent.
    pub async fn alter_user_scram_credentials(
        &self,
        alterations: &BTreeMap<String, Vec<UserScramCredentialAlteration>>,
    ) -> Results<String, ()> {
        let call = &self.call();
        let mut request = AlterUserScramCredentialsRequest::default();
        let mut random = Random::from_entropy();
        for (name, alteration) in alterations
            .iter()
            .flat_map(|(name, of_user)| of_user.iter().map(move |alteration| (name, alteration)))
        {
            match alteration {
                UserScramCredentialAlteration::Deletion { mechanism } => {
                    request.deletions.push(ScramCredentialDeletion {
                        name: name.clone(),
                        mechanism: mechanism.code(),
                        ..Default::default()
                    })
                }
                UserScramCredentialAlteration::Upsertion {
                    mechanism,
                    iterations,
                    password,
                } => {
                    let salt = random_salt(&mut random);
                    let salted_password = mechanism.salted_password(password, &salt, *iterations);
                    request.upsertions.push(ScramCredentialUpsertion {
                        name: name.clone(),
                        mechanism: mechanism.code(),
                        iterations: *iterations,
                        salt: Bytes::from(salt),
                        salted_password: Bytes::from(salted_password),
                        ..Default::default()
                    });
                }
            }
        }

        let code = |response: &AlterUserScramCredentialsResponse| {
            let has_controller_moved = response
                .results
                .iter()
                .any(|result| ErrorCode::from_code(result.error_code) == ErrorCode::NotController);
            if has_controller_moved {
                ErrorCode::NotController
            } else {
                ErrorCode::None
            }
        };

        let outcome = call
            .call_controller(
                "alterUserScramCredentials",
                |_, _| Ok(request.clone()),
                code,
            )
            .await
            .map(|response| {
                response
                    .results
                    .into_iter()
                    .map(|result| {
                        (
                            result.user,
                            ApiError::check(result.error_code, result.error_message),
                        )
                    })
                    .collect::<BTreeMap<_, _>>()
            });

        per_item_results(alterations.keys().cloned(), outcome)
    }
}
