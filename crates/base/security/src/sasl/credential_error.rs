//! The error for a client that cannot obtain its SASL credentials.

/// The client has nothing to log in with, such as a token or a ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialError {
    pub reason: String,
    /// Whether another attempt would fail in the same way.
    pub is_final: bool,
}

/// Errors are retriable by default, because the server that issues credentials may recover.
impl From<String> for CredentialError {
    fn from(reason: String) -> CredentialError {
        CredentialError { reason, is_final: false }
    }
}
