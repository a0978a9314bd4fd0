//! The result of processing one SASL message on the broker.

use std::fmt;

use crate::principal::Principal;
use crate::quote::quote;

pub enum Step {
    /// The broker sends these bytes and waits for the next message.
    Challenge(Vec<u8>),
    Done {
        reply: Vec<u8>,
        login: Login,
    },
    Refused(Refusal),
}

/// Omits message contents, because SCRAM messages enable password guessing.
impl fmt::Debug for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Challenge(_) => f.write_str("Challenge"),
            Step::Done { login, .. } => login.fmt(f),
            Step::Refused(refusal) => refusal.fmt(f),
        }
    }
}

/// A successful login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Login {
    pub principal: Principal,
    /// Whether the client presented a delegation token.
    pub token_authenticated: bool,
    /// When the client's token expires. Within the allowed clock skew, that may be in the past.
    pub expires_at_ms: Option<i64>,
}

impl Login {
    pub(super) fn from_user(name: &str) -> Login {
        Login {
            principal: Principal::user(name),
            token_authenticated: false,
            expires_at_ms: None,
        }
    }
}

/// A failed login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Refusal {
    /// The error message for the client, as worded by Kafka. If empty, the broker disconnects
    /// without a response, which makes the client retry.
    pub told: String,
    /// The cause, for the broker's log only.
    pub reason: String,
}

impl Refusal {
    pub(super) fn new(told: impl Into<String>, reason: impl Into<String>) -> Refusal {
        Refusal {
            told: told.into(),
            reason: reason.into(),
        }
    }

    /// Returns a generic authentication failure that hides `reason` from the client.
    pub(super) fn invalid_credentials(mechanism: &str, reason: impl Into<String>) -> Refusal {
        Refusal::new(
            format!(
                "Authentication failed during authentication due to invalid credentials with SASL \
                 mechanism {mechanism}"
            ),
            reason,
        )
    }
}

/// Rejects an authorization id that differs from the authenticated user.
pub(super) fn check_authorization_id(id: &str, user: &str) -> Result<(), Refusal> {
    if id.is_empty() || id == user {
        return Ok(());
    }
    let told = "Authentication failed: Client requested an authorization id that is different from \
                username";
    Err(Refusal::new(
        told,
        format!("user {} asked to act as {}", quote(user), quote(id)),
    ))
}
