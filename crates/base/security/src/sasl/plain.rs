//! PLAIN (RFC 4616): the client sends its name and its password. Sources: `PlainSaslServer`,
//! `PlainServerCallbackHandler`.

use std::collections::BTreeMap;

use super::step::{Login, Refusal, Step, check_authorization_id};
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
}

impl PlainServer {
    pub(super) fn new(module: &LoginModule) -> PlainServer {
        PlainServer { passwords: module.below("user_").map(|(user, password)| (user.to_owned(), Secret::new(password))).collect() }
    }

    pub(super) fn has_users(&self) -> bool {
        !self.passwords.is_empty()
    }

    pub(super) fn check(&self, message: &[u8]) -> Result<Step, Refusal> {
        const INVALID: &str = "Authentication failed: Invalid username or password";
        let message = String::from_utf8_lossy(message);
        let parts: Vec<&str> = message.splitn(4, '\0').collect();
        let [authorization_id, user, password] = parts[..] else {
            let told = format!("Invalid SASL/PLAIN response: expected 3 tokens, got {}", parts.len());
            return Err(Refusal::new(told, "the PLAIN message is malformed"));
        };
        if user.is_empty() {
            return Err(Refusal::new("Authentication failed: username not specified", "the user name is empty"));
        }
        if password.is_empty() {
            return Err(Refusal::new("Authentication failed: password not specified", format!("empty password for user {}", quote(user))));
        }
        // Compare even for unknown users, so that timing does not reveal which users exist.
        let expected = self.passwords.get(user);
        if !expected.unwrap_or(&Secret::new("")).matches(password.as_bytes()) {
            let problem = if expected.is_some() { "wrong password for" } else { "unknown" };
            return Err(Refusal::new(INVALID, format!("{problem} user {}", quote(user))));
        }
        check_authorization_id(authorization_id, user)?;
        Ok(Step::Done { reply: Vec::new(), login: Login::from_user(user) })
    }
}
