//! The SCRAM credentials of users.
//!
//! A cluster with a single user store keeps one password for all of a user's mechanisms.

use std::collections::BTreeMap;

use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ScramCredentialInfo, UserScramCredentialAlteration};
use ottla_wire::common::scram::Mechanism;
use ottla_wire::protocol::error_code::ErrorCode;

use UserScramCredentialAlteration::{Deletion, Upsertion};

pub fn mechanism_name(info: &ScramCredentialInfo) -> &'static str {
    info.mechanism.map_or("UNKNOWN", Mechanism::name)
}

pub async fn of_all_users(
    admin: &Admin,
) -> Result<BTreeMap<String, Vec<ScramCredentialInfo>>, ClientError> {
    let users = admin.describe_user_scram_credentials(&[]).await?;
    users
        .into_iter()
        .map(|(name, infos)| Ok((name, infos?)))
        .collect()
}

/// Returns a user's credentials. An unknown user has none.
pub async fn of_user(admin: &Admin, user: &str) -> Result<Vec<ScramCredentialInfo>, ClientError> {
    let users = admin
        .describe_user_scram_credentials(&[user.to_owned()])
        .await?;
    match users.into_values().next() {
        Some(Err(error)) if error.is(ErrorCode::ResourceNotFound) => Ok(Vec::new()),
        result => result.unwrap_or(Ok(Vec::new())),
    }
}

/// Returns the iterations of the credential for `mechanism`, if there is one.
pub fn iterations(stored: &[ScramCredentialInfo], mechanism: Mechanism) -> Option<i32> {
    let info = stored
        .iter()
        .find(|info| info.mechanism == Some(mechanism))?;
    Some(info.iterations)
}

/// Returns the change that sets a password. An existing credential keeps its iterations.
pub fn new_password(
    stored: &[ScramCredentialInfo],
    mechanism: Mechanism,
    password: &str,
) -> UserScramCredentialAlteration {
    Upsertion {
        mechanism,
        iterations: iterations(stored, mechanism).unwrap_or(mechanism.min_iterations()),
        password: password.to_owned(),
    }
}

/// Repeats `change` for the user's other mechanism, so that no old password stays valid.
pub fn for_other_mechanism(
    stored: &[ScramCredentialInfo],
    change: &UserScramCredentialAlteration,
) -> Option<UserScramCredentialAlteration> {
    let (Deletion { mechanism: changed }
    | Upsertion {
        mechanism: changed, ..
    }) = change;
    let mechanism = stored
        .iter()
        .find_map(|info| info.mechanism.filter(|other| other != changed))?;

    match change {
        Upsertion { password, .. } => Some(new_password(stored, mechanism, password)),
        // Deleting a mechanism that the user lacks fails, and changes nothing.
        Deletion { .. } => (stored.len() > 1).then_some(Deletion { mechanism }),
    }
}

/// Changes a user's credentials. Only a single user store accepts several changes `at_once`.
pub async fn alter(
    admin: &Admin,
    user: &str,
    changes: &[UserScramCredentialAlteration],
    at_once: bool,
) -> Result<(), ClientError> {
    for chunk in changes.chunks(if at_once { usize::MAX } else { 1 }) {
        let request = BTreeMap::from([(user.to_owned(), chunk.to_vec())]);
        for result in admin
            .alter_user_scram_credentials(&request)
            .await
            .into_values()
        {
            result?;
        }
    }
    Ok(())
}
