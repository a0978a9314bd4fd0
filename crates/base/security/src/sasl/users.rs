//! The SCRAM credentials and delegation tokens that authentication looks up in the metadata.

use std::fmt;

use bytes::Bytes;
use ottla_wire::common::scram::Mechanism;

use crate::principal::Principal;

/// The SCRAM users and the delegation tokens of a cluster.
pub trait Users {
    fn scram(&self, mechanism: Mechanism, user: &str) -> Option<ScramUser>;
    fn token(&self, token_id: &str) -> Option<TokenUser>;
}

/// A user's stored SCRAM credential. Source: `ScramCredential`.
#[derive(Clone)]
pub struct ScramUser {
    pub salt: Bytes,
    pub stored_key: Bytes,
    pub server_key: Bytes,
    pub iterations: i32,
}

impl fmt::Debug for ScramUser {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ScramUser")
            .field("iterations", &self.iterations)
            .finish_non_exhaustive()
    }
}

/// The owner and expiry time of a delegation token.
#[derive(Clone, Debug)]
pub struct TokenUser {
    pub owner: Principal,
    pub expires_at_ms: i64,
}
