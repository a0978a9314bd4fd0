//! SCRAM credentials, which are stored instead of users' passwords. Source: Kafka's
//! `ScramControlManager`.
//!
//! Invariant: passwords, salted or not, are converted to credentials before they reach this module.

use std::collections::BTreeMap;

use ottla_log::metadata::record::VersionedRecord;
use ottla_wire::common::scram::{Mechanism, Verifiers};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use ottla_wire::protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use ottla_wire::protocol::messages::*;

use super::api_error::ApiError;
use super::{Controller, ControllerResult};

/// The maximum SCRAM iteration count.
const MAX_ITERATIONS: i32 = 16_384;

enum CredentialChange<'a> {
    Delete(&'a ScramCredentialDeletion),
    Upsert(&'a ScramCredentialUpsertion),
}

impl CredentialChange<'_> {
    fn user_and_mechanism(&self) -> (&String, i8) {
        match self {
            CredentialChange::Delete(deletion) => (&deletion.name, deletion.mechanism),
            CredentialChange::Upsert(upsertion) => (&upsertion.name, upsertion.mechanism),
        }
    }
}

impl Controller {
    /// Handles AlterUserScramCredentials. A request may change each user only once, or with a
    /// single user store, once for each mechanism.
    pub fn alter_user_scram_credentials(
        &mut self,
        request: &AlterUserScramCredentialsRequest,
    ) -> ControllerResult<AlterUserScramCredentialsResponse> {
        // The results list the users in order of first mention.
        let mut users: Vec<&str> = Vec::new();
        let mut changes: BTreeMap<&str, Vec<CredentialChange<'_>>> = BTreeMap::new();
        let deletions = request
            .deletions
            .iter()
            .map(|deletion| (deletion.name.as_str(), CredentialChange::Delete(deletion)));
        let upsertions = request
            .upsertions
            .iter()
            .map(|upsertion| (upsertion.name.as_str(), CredentialChange::Upsert(upsertion)));

        for (user, change) in deletions.chain(upsertions) {
            if !changes.contains_key(user) {
                users.push(user);
            }
            changes.entry(user).or_default().push(change);
        }

        let mut records = Vec::new();
        let results = users.into_iter().map(|user| {
            let error = match self.change_credentials(user, &changes[user], request) {
                Ok(changed) => {
                    records.extend(changed);
                    ApiError::none()
                }
                Err(error) => error,
            };
            AlterUserScramCredentialsResult {
                user: user.to_owned(),
                error_code: error.code.code(),
                error_message: error.message,
                ..Default::default()
            }
        });

        let results = results.collect();
        ControllerResult {
            records,
            response: AlterUserScramCredentialsResponse {
                results,
                ..Default::default()
            },
        }
    }

    fn change_credentials(
        &self,
        user: &str,
        changes: &[CredentialChange<'_>],
        request: &AlterUserScramCredentialsRequest,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        let mut mechanisms = Vec::new();
        let mut removed = Vec::new();
        let mut added = Vec::new();
        for change in changes {
            let (_, mechanism) = change.user_and_mechanism();
            if mechanisms.contains(&mechanism)
                || (self.user_store.is_none() && !mechanisms.is_empty())
            {
                return Err(ApiError::new(
                    ErrorCode::DuplicateResource,
                    "A user credential cannot be altered twice in the same request",
                ));
            }

            mechanisms.push(mechanism);
            self.validate_credential(change)?;

            match change {
                CredentialChange::Delete(_) => removed.push(credential_removal(user, mechanism)),
                CredentialChange::Upsert(upsertion) => added.extend(credential_record(upsertion)),
            }
        }

        if let Some(store) = &self.user_store {
            let sets_password = !added.is_empty();
            let further =
                self.user_store_records(store, user, &mechanisms, sets_password, request)?;
            removed.extend(further);
        }

        Ok([removed, added].concat())
    }

    fn validate_credential(&self, change: &CredentialChange<'_>) -> Result<(), ApiError> {
        let (name, mechanism) = change.user_and_mechanism();
        if !self.metadata_version().has_scram() {
            return Err(ApiError::new(
                ErrorCode::UnsupportedVersion,
                "The current metadata.version does not support SCRAM",
            ));
        }

        let unacceptable = |text: &str| Err(ApiError::new(ErrorCode::UnacceptableCredential, text));
        if name.is_empty() {
            return unacceptable("Username must not be empty");
        }

        let Some(known) = Mechanism::from_code(mechanism) else {
            return Err(ApiError::new(
                ErrorCode::UnsupportedSaslMechanism,
                "Unknown SCRAM mechanism",
            ));
        };

        let credentials = &self.image.scram.credentials;
        match change {
            CredentialChange::Upsert(upsertion)
                if upsertion.iterations < known.min_iterations() =>
            {
                unacceptable("Too few iterations")
            }
            CredentialChange::Upsert(upsertion) if upsertion.iterations > MAX_ITERATIONS => {
                unacceptable("Too many iterations")
            }
            CredentialChange::Delete(_)
                if !credentials.contains_key(&(mechanism, name.clone())) =>
            {
                Err(ApiError::new(
                    ErrorCode::ResourceNotFound,
                    "Attempt to delete a user credential that does not exist",
                ))
            }
            _ => Ok(()),
        }
    }
}

pub(crate) fn credential_removal(user: &str, mechanism: i8) -> VersionedRecord {
    let record = RemoveUserScramCredentialRecord {
        name: user.to_owned(),
        mechanism,
        ..Default::default()
    };
    VersionedRecord::new(record, 0)
}

fn credential_record(upsertion: &ScramCredentialUpsertion) -> Option<VersionedRecord> {
    let verifiers = Verifiers::of_salted_password(
        Mechanism::from_code(upsertion.mechanism)?,
        &upsertion.salted_password,
    );
    let record = UserScramCredentialRecord {
        name: upsertion.name.clone(),
        mechanism: upsertion.mechanism,
        salt: upsertion.salt.clone(),
        stored_key: verifiers.stored_key.into(),
        server_key: verifiers.server_key.into(),
        iterations: upsertion.iterations,
        ..Default::default()
    };
    Some(VersionedRecord::new(record, 0))
}
