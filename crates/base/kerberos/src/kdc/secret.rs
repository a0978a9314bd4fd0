//! The long-term secret (password or keytab keys) that authenticates a client to its KDC.

use crate::crypto::{Enctype, Key};
use crate::error::{Error, Kind};
use crate::keytab::Entry;
use crate::messages::EtypeInfo;
use crate::principal::Principal;

pub(crate) enum Secret<'a> {
    Password(&'a str),
    /// The keys, the newest first, and the name of their keytab.
    Keys(Vec<Entry>, String),
}

impl Secret<'_> {
    /// Filters `allowed` to the encryption types that have a key. Types with the newest key version
    /// come first, because the KDC may have dropped older keys.
    pub(super) fn enctypes(&self, mut allowed: Vec<Enctype>) -> Result<Vec<Enctype>, Error> {
        let Secret::Keys(keys, keytab) = self else {
            return Ok(allowed);
        };
        let newest = |enctype: Enctype| {
            keys.iter()
                .find(|entry| entry.key.enctype() == enctype)
                .map(|entry| entry.version)
        };
        allowed.retain(|enctype| newest(*enctype).is_some());
        allowed.sort_by_key(|enctype| std::cmp::Reverse(newest(*enctype)));
        if allowed.is_empty() {
            return Err(Error::new(format!(
                "{keytab} has no key of a type that krb5.conf allows; widen default_tkt_enctypes"
            )));
        }
        Ok(allowed)
    }

    /// Returns the candidate keys, the most likely first. `hints` come from the KDC.
    pub(super) async fn keys(
        &self,
        client: &Principal,
        enctype: Enctype,
        hints: &[EtypeInfo],
    ) -> Result<Vec<Key>, Error> {
        match self {
            Secret::Keys(keys, _) => Ok(keys
                .iter()
                .filter(|entry| entry.key.enctype() == enctype)
                .map(|entry| entry.key.clone())
                .collect()),
            Secret::Password(password) => {
                let hint = hints.iter().find(|hint| hint.enctype == enctype as i64);
                let salt = hint
                    .and_then(|hint| hint.salt.clone())
                    .unwrap_or_else(|| client.default_salt());
                let password = (*password).to_owned();
                let iterations = hint.and_then(|hint| hint.iterations);
                let key = tokio::task::spawn_blocking(move || {
                    Key::from_password(enctype, &password, &salt, iterations)
                })
                .await;
                Ok(vec![key.map_err(|_| {
                    Error::new("the program is shutting down")
                })??])
            }
        }
    }

    pub(super) fn wrong_secret_error(&self, client: &Principal) -> Error {
        let text = match self {
            Secret::Password(_) => {
                format!("the password of {client} is wrong; check it with kinit")
            }
            Secret::Keys(keys, keytab) => {
                let version = keys.first().map_or(0, |entry| entry.version);
                format!(
                    "the KDC has another key for {client} than version {version} in {keytab}; \
                     export the keytab again"
                )
            }
        };
        Error::with_kind(Kind::WrongSecret, &text)
    }
}
