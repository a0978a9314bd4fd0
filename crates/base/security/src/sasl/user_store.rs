//! The single user store: the SCRAM credentials in the metadata, against which PLAIN checks
//! passwords too. Under `ottla serve --secure`, the controller imports the generated passwords.
//!
//! Invariant: once a generated password is imported, its JAAS entry is ignored. A marker in the
//! metadata records that, so no restart or outdated file brings back a changed password.

use std::collections::BTreeMap;
use std::path::Path;

use bytes::Bytes;
use ottla_wire::common::properties;
use ottla_wire::common::scram::Mechanism;
use ottla_wire::protocol::user_store;
use parking_lot::Mutex;
use subtle::ConstantTimeEq;

use super::scram::keys::{Keys, derive_salt};
use super::users::{ScramUser, Users};
use crate::acl::SUPER_USERS;
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::{jaas, os_random, text_file};

/// The broker config that enables the store without a file.
pub const METADATA_USERS_ENABLE: &str = "sasl.metadata.users.enable";
/// The broker config that enables the store, and names a generated `logins.properties` to import.
pub const INITIAL_USERS_FILE: &str = "sasl.initial.users.file";
/// The super user of nodes and co-located services. Its password stays in the file.
pub const NODE_USER: &str = "ottla-node";
/// Precedes a user's name in `logins.properties`. The value identifies the latest revocation.
pub(crate) const REVOKED_PREFIX: &str = "revoked.";

/// The settings of the store, and the content of its generated `logins.properties`, if any.
#[derive(Debug)]
pub struct UserStore {
    pub has_file: bool,
    /// Whether PLAIN uses the store on every listener, whatever users its JAAS entry lists.
    pub(super) is_for_all_listeners: bool,
    /// The key of the fingerprints. Without a file it is random, because none is stored.
    pub(super) node_password: Secret,
    pub passwords: BTreeMap<String, Secret>,
    pub revocations: BTreeMap<String, Secret>,
    /// The super users other than [`NODE_USER`].
    pub administrators: Vec<String>,
    /// The stored key and password fingerprint of each user's last login, to skip the slow hash.
    verified: Mutex<BTreeMap<String, (Bytes, Bytes)>>,
}

impl UserStore {
    /// The mechanism of imported passwords and of markers.
    pub const MECHANISM: Mechanism = Mechanism::ScramSha512;

    pub fn is_enabled(settings: &Settings) -> Result<bool, SettingError> {
        Ok(settings.boolean(METADATA_USERS_ENABLE, false)?
            || settings.text(INITIAL_USERS_FILE).is_some())
    }

    /// Returns `None` if the store is not enabled.
    pub fn load(settings: &Settings) -> Result<Option<UserStore>, SettingError> {
        if !UserStore::is_enabled(settings)? {
            return Ok(None);
        }

        let super_users = settings
            .raw(SUPER_USERS)
            .unwrap_or_default()
            .split(';')
            .filter_map(|name| name.trim().strip_prefix("User:"));
        let store = UserStore {
            has_file: false,
            is_for_all_listeners: settings.boolean(METADATA_USERS_ENABLE, false)?,
            node_password: Secret::new(os_random::nonce().map_err(SettingError)?),
            passwords: BTreeMap::new(),
            revocations: BTreeMap::new(),
            administrators: super_users
                .filter(|name| *name != NODE_USER)
                .map(str::to_owned)
                .collect(),
            verified: Mutex::default(),
        };
        let Some(path) = settings.text(INITIAL_USERS_FILE) else {
            return Ok(Some(store));
        };

        let text = text_file::read_properties_text(Path::new(path))
            .map_err(|problem| settings.error(INITIAL_USERS_FILE, problem))?;
        let invalid = || {
            settings.error(
                INITIAL_USERS_FILE,
                format!("{path} is not a logins.properties from 'ottla certificates'"),
            )
        };
        let file = properties::parse(&text).map_err(|_| invalid())?;
        let module = file
            .get("plain")
            .and_then(|text| jaas::parse_property(text).ok())
            .ok_or_else(invalid)?;
        let mut passwords = module
            .below("user_")
            .map(|(user, password)| (user.to_owned(), Secret::new(password)))
            .collect::<BTreeMap<_, _>>();
        let revocations = file.iter().filter_map(|(key, id)| {
            Some((
                key.strip_prefix(REVOKED_PREFIX)?.to_owned(),
                Secret::new(id),
            ))
        });
        Ok(Some(UserStore {
            has_file: true,
            node_password: passwords.remove(NODE_USER).ok_or_else(invalid)?,
            passwords,
            revocations: revocations.collect(),
            ..store
        }))
    }

    /// Identifies a user's password or revocation without revealing it.
    pub fn fingerprint(&self, user: &str, secret: &str) -> Bytes {
        derive_salt(
            Self::MECHANISM,
            self.node_password.expose().as_bytes(),
            &format!("{user}\0{secret}"),
        )
    }

    /// Returns the credential to import for a generated password. Its salt is the fingerprint.
    pub fn credential(&self, user: &str, password: &str) -> ScramUser {
        Keys::derive(
            Self::MECHANISM,
            password,
            self.fingerprint(user, password),
            Self::MECHANISM.min_iterations(),
        )
        .user
    }

    pub fn is_imported(&self, users: &dyn Users, user: &str, password: &str) -> bool {
        users
            .scram(
                Self::MECHANISM,
                &user_store::marker_name(&self.fingerprint(user, password)),
            )
            .is_some()
    }

    /// Returns whether a password matches any of the user's SCRAM credentials, or `None` if there
    /// are none.
    pub fn verify(&self, users: &dyn Users, user: &str, password: &str) -> Option<bool> {
        let mechanisms = [Mechanism::ScramSha512, Mechanism::ScramSha256].into_iter();
        let mut stored: Vec<_> = mechanisms
            .filter_map(|mechanism| Some((mechanism, users.scram(mechanism, user)?)))
            .collect();
        stored
            .retain(|(mechanism, credential)| credential.iterations >= mechanism.min_iterations());

        if stored.is_empty() {
            // Hash anyway, so that timing does not reveal which users exist.
            std::hint::black_box(self.credential(user, password));
            return None;
        }

        // Skip the slow key derivation if this password last matched a credential that still
        // exists.
        let fingerprint = self.fingerprint(user, password);
        let last_login = self.verified.lock().get(user).cloned();
        if last_login.is_some_and(|(key, known)| {
            known == fingerprint
                && stored
                    .iter()
                    .any(|(_, credential)| credential.stored_key == key)
        }) {
            return Some(true);
        }

        for (mechanism, credential) in stored {
            let ScramUser {
                salt,
                stored_key,
                iterations,
                ..
            } = credential;
            let derived = Keys::derive(mechanism, password, salt, iterations);
            if bool::from(derived.user.stored_key[..].ct_eq(&stored_key[..])) {
                self.verified
                    .lock()
                    .insert(user.to_owned(), (stored_key, fingerprint));
                return Some(true);
            }
        }

        Some(false)
    }
}
