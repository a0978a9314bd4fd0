//! The error for a client that cannot obtain its SASL credentials.

/// A failure to obtain credentials, such as a token or a Kerberos ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialError {
    pub reason: String,
    /// Whether the error is non-retriable.
    pub is_final: bool,
}

/// Errors are retriable by default, because the server that issues credentials may recover.
impl From<String> for CredentialError {
    fn from(reason: String) -> CredentialError {
        CredentialError {
            reason,
            is_final: false,
        }
    }
}
