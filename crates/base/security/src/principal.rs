//! The authenticated identity of a client.

use std::fmt;

/// A client's identity, formatted as `Type:name`. Source: `KafkaPrincipal`.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Principal {
    pub principal_type: String,
    pub name: String,
}

impl Principal {
    /// Returns the principal for unauthenticated clients.
    pub fn anonymous() -> Principal {
        Principal::user("ANONYMOUS")
    }

    pub fn user(name: impl Into<String>) -> Principal {
        Principal {
            principal_type: "User".to_owned(),
            name: name.into(),
        }
    }

    /// Reads `Type:name`. Returns `None` if the colon is missing.
    pub fn parse(text: &str) -> Option<Principal> {
        text.split_once(':')
            .map(|(principal_type, name)| Principal {
                principal_type: principal_type.to_owned(),
                name: name.to_owned(),
            })
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.principal_type, self.name)
    }
}
