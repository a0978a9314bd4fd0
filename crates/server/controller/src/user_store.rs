//! The controller's rules for the single user store; see [`UserStore`].

use std::sync::Arc;

use bytes::Bytes;
use ottla_log::metadata::record::VersionedRecord;
use ottla_security::sasl::{NODE_USER, ScramUser, UserStore};
use ottla_wire::common::scram::Mechanism;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{AlterUserScramCredentialsRequest, UserScramCredentialRecord};
use ottla_wire::protocol::user_store::{is_marker, marker_name};

use super::Controller;
use super::api_error::ApiError;
use super::scram::credential_removal;

impl Controller {
    pub fn set_user_store(&mut self, store: Option<Arc<UserStore>>) {
        self.user_store = store;
    }

    /// Returns the records that apply new revocations, and that remove imported passwords which the
    /// certificate directory no longer has. Replay them before [`Controller::user_import_records`].
    pub fn user_revocation_records(&self) -> Vec<VersionedRecord> {
        let Some(store) = self
            .user_store
            .as_ref()
            .filter(|store| store.has_file && self.metadata_version().has_scram())
        else {
            return Vec::new();
        };

        let mut records = Vec::new();
        let mut revoked = Vec::new();
        for (user, id) in &store.revocations {
            if let Some(marker) = self.new_marker(&store.fingerprint(user, id.expose())) {
                records.extend(self.credential_removals(user));
                records.push(marker);
                revoked.push(user);
            }
        }

        for ((_, user), credential) in &self.image.scram.credentials {
            let marker = marker_name(&credential.salt);
            let is_current = store.passwords.get(user).is_some_and(|password| {
                store.fingerprint(user, password.expose()) == credential.salt
            });
            let is_imported = self.has_password(&marker);
            if is_imported && !is_current && !revoked.contains(&user) {
                // Without the marker, the password works again if the old directory is put back.
                records.extend(self.credential_removals(user));
                records.extend(self.credential_removals(&marker));
            }
        }

        records
    }

    /// Returns the records that import new generated passwords. A user who already has a SCRAM
    /// password keeps both until the next change, because clients may use either.
    pub fn user_import_records(&self) -> Vec<VersionedRecord> {
        let Some(store) = self
            .user_store
            .as_ref()
            .filter(|_| self.metadata_version().has_scram())
        else {
            return Vec::new();
        };

        let mut records = Vec::new();
        for (user, password) in store
            .passwords
            .iter()
            .filter(|(user, _)| !self.has_password(user))
        {
            if let Some(marker) = self.new_marker(&store.fingerprint(user, password.expose())) {
                records.extend([
                    credential_record(user.clone(), store.credential(user, password.expose())),
                    marker,
                ]);
            }
        }

        records
    }

    /// Checks a change of `user`'s `changed` mechanisms, which sets at least one or only deletes.
    /// Returns the further records: a generated password ends with any change, and the delegation
    /// tokens end with the user.
    pub(crate) fn user_store_records(
        &self,
        store: &UserStore,
        user: &str,
        changed: &[i8],
        sets_password: bool,
        request: &AlterUserScramCredentialsRequest,
    ) -> Result<Vec<VersionedRecord>, ApiError> {
        let refused = |text: String| Err(ApiError::new(ErrorCode::UnacceptableCredential, text));
        if is_marker(user) || (user == NODE_USER && sets_password) {
            return refused("This name is reserved for the nodes; choose another".to_owned());
        }

        let keeps_password = |name: &str| {
            self.mechanisms_of(name).any(|mechanism| {
                let is_deleted = request
                    .deletions
                    .iter()
                    .any(|deletion| deletion.name == name && deletion.mechanism == mechanism);
                let is_superseded = name == user && self.is_imported(name, mechanism);
                !is_deleted && !is_superseded
            })
        };
        let is_removal = !sets_password && !keeps_password(user);
        if is_removal
            && store.administrators.iter().any(|name| name == user)
            && !store.administrators.iter().any(|name| keeps_password(name))
        {
            return refused(format!(
                "{user} is the last super user with a password; change the password instead"
            ));
        }

        let marker = store
            .passwords
            .get(user)
            .and_then(|password| self.new_marker(&store.fingerprint(user, password.expose())));
        let mut records: Vec<_> = self
            .mechanisms_of(user)
            .filter(|mechanism| !changed.contains(mechanism) && self.is_imported(user, *mechanism))
            .map(|mechanism| credential_removal(user, mechanism))
            .chain(marker)
            .collect();
        if is_removal {
            records.extend(self.token_removals(&format!("User:{user}")));
        }
        Ok(records)
    }

    /// Returns whether a credential is a generated password, whose salt names a marker.
    fn is_imported(&self, user: &str, mechanism: i8) -> bool {
        let credentials = &self.image.scram.credentials;
        credentials
            .get(&(mechanism, user.to_owned()))
            .is_some_and(|credential| self.has_password(&marker_name(&credential.salt)))
    }

    fn mechanisms_of(&self, user: &str) -> impl Iterator<Item = i8> {
        let all = [Mechanism::ScramSha256.code(), Mechanism::ScramSha512.code()].into_iter();
        all.filter(move |mechanism| {
            self.image
                .scram
                .credentials
                .contains_key(&(*mechanism, user.to_owned()))
        })
    }

    fn has_password(&self, user: &str) -> bool {
        self.image.scram.has_user(user)
    }

    fn credential_removals(&self, user: &str) -> Vec<VersionedRecord> {
        self.mechanisms_of(user)
            .map(|mechanism| credential_removal(user, mechanism))
            .collect()
    }

    /// Returns the record for a marker, unless it exists. No password hashes to its key.
    fn new_marker(&self, fingerprint: &[u8]) -> Option<VersionedRecord> {
        let name = marker_name(fingerprint);
        let zeros = Bytes::from_static(&[0; 64]);
        let iterations = UserStore::MECHANISM.min_iterations();
        let unusable = ScramUser {
            salt: zeros.clone(),
            stored_key: zeros.clone(),
            server_key: zeros,
            iterations,
        };
        (!self.has_password(&name)).then(|| credential_record(name, unusable))
    }
}

fn credential_record(name: String, credential: ScramUser) -> VersionedRecord {
    let record = UserScramCredentialRecord {
        name,
        mechanism: UserStore::MECHANISM.code(),
        salt: credential.salt,
        stored_key: credential.stored_key,
        server_key: credential.server_key,
        iterations: credential.iterations,
        ..Default::default()
    };
    VersionedRecord::new(record, 0)
}
