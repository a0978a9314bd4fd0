//! Why a client cannot begin a login.

/// The client has nothing to log in with, such as a token or a ticket.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NoLogin {
    pub reason: String,
    /// Whether another attempt would fail in the same way.
    pub is_final: bool,
}

/// A server that issues credentials may come back, so a failure is not final unless it says so.
impl From<String> for NoLogin {
    fn from(reason: String) -> NoLogin {
        NoLogin { reason, is_final: false }
    }
}
