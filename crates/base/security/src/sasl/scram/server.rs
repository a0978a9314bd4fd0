//! The server side of SCRAM, for users and for delegation tokens. Source: `ScramSaslServer`.
//!
//! Differs:
//! - An unknown user gets a fake salt and fails at the last step, like a wrong password. Kafka
//!   fails one step earlier, which reveals which users exist.
//! - librdkafka before 2.6.1 prepends its nonce to the combined nonce. Kafka 4 rejects that, but it
//!   is accepted here: the proof still covers the server nonce, which prevents replay.
//! - Per RFC 5802, the `y` flag is accepted and `c=` must repeat the GS2 header.
//! - An expired token is rejected even if the controller has not removed it yet.

use std::collections::HashMap;
use std::sync::LazyLock;

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use ottla_wire::common::scram::Mechanism;
use parking_lot::Mutex;

use super::keys::{Keys, derive_salt, is_valid_proof, sign};
use super::messages::{ClientFinal, ClientFirst};
use crate::delegation_token::TokenKey;
use crate::os_random;
use crate::quote::quote;
use crate::sasl::step::{Login, Refusal, Step, check_authorization_id};
use crate::sasl::users::{ScramUser, Users};

/// The key for the fake salts of unknown users. Shared, so that all listeners return the same salt.
static SALT_KEY: LazyLock<Result<[u8; 32], String>> = LazyLock::new(os_random::bytes);

pub(in crate::sasl) struct ScramServer {
    mechanism: Mechanism,
    token_key: Option<TokenKey>,
    /// Cached SCRAM keys of delegation tokens. They are derived once, and only for existing tokens,
    /// so that unauthenticated clients cannot exhaust the broker's CPU.
    token_users: Mutex<HashMap<String, ScramUser>>,
}

/// A SCRAM exchange that is waiting for the client-final message.
pub(in crate::sasl) struct Challenged {
    first: ClientFirst,
    nonce: String,
    pub(in crate::sasl) challenge: String,
}

impl ScramServer {
    pub(in crate::sasl) fn new(mechanism: Mechanism, token_key: Option<TokenKey>) -> ScramServer {
        ScramServer {
            mechanism,
            token_key,
            token_users: Mutex::default(),
        }
    }

    /// Handles the client-first message.
    pub(in crate::sasl) fn challenge(
        &self,
        message: &[u8],
        users: &dyn Users,
        server_nonce: &str,
    ) -> Result<Challenged, Refusal> {
        let first = ClientFirst::parse(message)
            .ok_or_else(|| self.refusal("the first SCRAM message is malformed"))?;
        check_authorization_id(&first.authorization_id, &first.user)?;
        // Unknown users and delegation tokens get a generated salt, so the challenge does not
        // reveal who exists.
        let made_up = (
            self.fake_salt(&first)
                .map_err(|reason| self.refusal(reason))?,
            self.mechanism.min_iterations(),
        );
        let user = users
            .scram(self.mechanism, &first.user)
            .filter(|_| !first.is_token);
        let (salt, iterations) = user.map_or(made_up, |user| (user.salt, user.iterations));
        let nonce = format!("{}{server_nonce}", first.nonce);
        let challenge = format!(
            "r={nonce},s={},i={iterations}",
            BASE64_STANDARD.encode(salt)
        );
        Ok(Challenged {
            first,
            nonce,
            challenge,
        })
    }

    /// Checks the client's final message.
    pub(in crate::sasl) fn verify(
        &self,
        challenged: &Challenged,
        message: &[u8],
        users: &dyn Users,
        now_ms: i64,
    ) -> Result<Step, Refusal> {
        let Challenged {
            first,
            nonce,
            challenge,
        } = challenged;
        let last = ClientFinal::parse(message)
            .ok_or_else(|| self.refusal("the final SCRAM message is malformed"))?;

        // Old versions of librdkafka prepend the client nonce to the combined nonce.
        if last.nonce != nonce && last.nonce.strip_prefix(&first.nonce) != Some(nonce) {
            return Err(self.refusal(format!(
                "user {} answered with a mismatched nonce",
                quote(&first.user)
            )));
        }

        if last.binding != first.binding {
            return Err(self.refusal(format!(
                "user {} did not repeat the GS2 header of the first message",
                quote(&first.user)
            )));
        }

        let auth_message = format!("{},{challenge},{}", first.bare, last.without_proof);
        let found = if first.is_token {
            self.find_token(first, users, now_ms)
        } else {
            self.find_user(&first.user, users)
        };

        // Verify even for unknown users, so that timing does not reveal which users exist.
        let is_valid = is_valid_proof(
            self.mechanism,
            found.as_ref().map_or(&[], |(user, _)| &user.stored_key),
            &auth_message,
            &last.proof,
        );
        let (user, login) = found.map_err(|reason| self.refusal(reason))?;

        if !is_valid {
            let kind = if first.is_token {
                "delegation token"
            } else {
                "user"
            };
            return Err(self.refusal(format!("wrong password for {kind} {}", quote(&first.user))));
        }

        let reply = format!(
            "v={}",
            BASE64_STANDARD.encode(sign(self.mechanism, &user.server_key, &auth_message))
        );
        Ok(Step::Done {
            reply: reply.into_bytes(),
            login,
        })
    }

    fn find_user(&self, name: &str, users: &dyn Users) -> Result<(ScramUser, Login), String> {
        let Some(user) = users.scram(self.mechanism, name) else {
            let other = [Mechanism::ScramSha256, Mechanism::ScramSha512]
                .into_iter()
                .find(|other| users.scram(*other, name).is_some());
            return Err(match other {
                Some(other) => format!(
                    "user {} has a password only for {}",
                    quote(name),
                    other.name()
                ),
                None if users.token(name).is_some() => format!(
                    "{} is a delegation token: the client must set tokenauth=true",
                    quote(name)
                ),
                None => format!("unknown user {}", quote(name)),
            });
        };

        let least = self.mechanism.min_iterations();
        if user.iterations < least {
            return Err(format!(
                "the password of user {} has fewer than {least} iterations: set it again",
                quote(name)
            ));
        }

        Ok((user, Login::from_user(name)))
    }

    fn find_token(
        &self,
        first: &ClientFirst,
        users: &dyn Users,
        now_ms: i64,
    ) -> Result<(ScramUser, Login), String> {
        let id = &first.user;
        let key = self.token_key.as_ref().ok_or(
            "the client has a delegation token, but delegation.token.secret.key is not set",
        )?;
        let token = users
            .token(id)
            .ok_or_else(|| format!("unknown delegation token {}", quote(id)))?;
        if token.expires_at_ms <= now_ms {
            return Err(format!("delegation token {} has expired", quote(id)));
        }

        let salt = self.fake_salt(first)?;
        let mut known = self.token_users.lock();
        // Before the cache grows, drop the tokens that no longer exist.
        if known.len() == known.capacity() && !known.contains_key(id) {
            known.retain(|id, _| users.token(id).is_some());
        }

        let derive = || {
            Keys::derive(
                self.mechanism,
                &BASE64_STANDARD.encode(key.hmac(id)),
                salt,
                self.mechanism.min_iterations(),
            )
            .user
        };

        let user = known.entry(id.clone()).or_insert_with(derive).clone();
        Ok((
            user,
            Login {
                principal: token.owner,
                token_authenticated: true,
                expires_at_ms: Some(token.expires_at_ms),
            },
        ))
    }

    /// Returns a realistic fake salt for a token or unknown user, stable until restart.
    fn fake_salt(&self, first: &ClientFirst) -> Result<Bytes, String> {
        Ok(derive_salt(
            self.mechanism,
            SALT_KEY.as_ref()?,
            &format!("{},{}", first.is_token, first.user),
        ))
    }

    fn refusal(&self, reason: impl Into<String>) -> Refusal {
        Refusal::invalid_credentials(self.mechanism.name(), reason)
    }
}
