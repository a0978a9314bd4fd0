//! PLAIN (RFC 4616): the client sends its name and its password. Sources: `PlainSaslServer`,
//! `PlainServerCallbackHandler`.

use std::collections::BTreeMap;

use super::step::{Login, Refusal, Step, check_authorization_id};
use super::user_store::{NODE_USER, UserStore};
use super::users::Users;
use crate::jaas::LoginModule;
use crate::quote::quote;
use crate::secret::Secret;

pub(super) fn client_message(user: &str, password: &Secret) -> Vec<u8> {
    format!("\0{user}\0{}", password.expose()).into_bytes()
}

/// The users of a listener, from the JAAS options `user_NAME="password"`.
#[derive(Debug)]
pub(super) struct PlainServer {
    passwords: BTreeMap<String, Secret>,
    store: Option<UserStore>,
}

impl PlainServer {
    pub(super) fn new(module: &LoginModule, store: Option<UserStore>) -> PlainServer {
        let passwords: BTreeMap<_, _> = module
            .below("user_")
            .map(|(user, password)| (user.to_owned(), Secret::new(password)))
            .collect();
        // With only a file, a listener that has the operator's own list of users admits only those.
        let store = store.filter(|store| {
            store.is_for_all_listeners
                || passwords
                    .get(NODE_USER)
                    .is_some_and(|own| store.node_password.matches(own.expose().as_bytes()))
        });
        PlainServer { passwords, store }
    }

    pub(super) fn has_users(&self) -> bool {
        !self.passwords.is_empty() || self.store.is_some()
    }

    /// Also returns whether the password is one from the metadata rather than the JAAS entry.
    pub(super) fn check(&self, message: &[u8], users: &dyn Users) -> Result<(Step, bool), Refusal> {
        const INVALID: &str = "Authentication failed: Invalid username or password";

        let message = String::from_utf8_lossy(message);
        let parts: Vec<&str> = message.splitn(4, '\0').collect();
        let [authorization_id, user, password] = parts[..] else {
            let told = format!(
                "Invalid SASL/PLAIN response: expected 3 tokens, got {}",
                parts.len()
            );
            return Err(Refusal::new(told, "the PLAIN message is malformed"));
        };

        if user.is_empty() {
            return Err(Refusal::new(
                "Authentication failed: username not specified",
                "the user name is empty",
            ));
        }

        if password.is_empty() {
            return Err(Refusal::new(
                "Authentication failed: password not specified",
                format!("empty password for user {}", quote(user)),
            ));
        }

        // A JAAS password that was imported into the store is checked only there.
        let is_imported = |listed: &Secret| {
            self.store
                .as_ref()
                .is_some_and(|store| store.is_imported(users, user, listed.expose()))
        };
        let expected = self
            .passwords
            .get(user)
            .filter(|listed| !is_imported(listed));
        // Compare even for unknown users, so that timing does not reveal which users exist.
        let matches_jaas = expected
            .unwrap_or(&Secret::new(""))
            .matches(password.as_bytes());

        if !matches_jaas {
            let verified = self
                .store
                .as_ref()
                .and_then(|store| store.verify(users, user, password));
            if verified != Some(true) {
                let problem = if expected.is_some() || verified.is_some() {
                    "wrong password for"
                } else {
                    "unknown"
                };
                return Err(Refusal::new(
                    INVALID,
                    format!("{problem} user {}", quote(user)),
                ));
            }
        }

        check_authorization_id(authorization_id, user)?;
        let done = Step::Done {
            reply: Vec::new(),
            login: Login::from_user(user),
        };
        Ok((done, !matches_jaas))
    }
}
