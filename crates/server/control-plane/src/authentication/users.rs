//! Looks up SCRAM users and tokens in the metadata image, so changes apply at the next login.

use std::sync::Arc;

use ottla_log::metadata::image::{MetadataImage, ScramImage};
use ottla_security::principal::Principal;
use ottla_security::sasl::{ScramUser, TokenUser, Users};
use ottla_wire::common::scram::Mechanism;

pub(super) struct MetadataUsers<'a> {
    pub(super) image: Arc<MetadataImage>,
    /// The locally stored SCRAM users, used until the node has loaded metadata.
    pub(super) stored: Option<&'a ScramImage>,
}

impl Users for MetadataUsers<'_> {
    fn scram(&self, mechanism: Mechanism, user: &str) -> Option<ScramUser> {
        // An image without a metadata version has not been loaded yet.
        let users = if self.image.features.metadata_version.is_some() {
            &self.image.scram
        } else {
            self.stored?
        };
        users
            .credentials
            .get(&(mechanism.code(), user.to_owned()))
            .map(|credential| ScramUser {
                salt: credential.salt.clone(),
                stored_key: credential.stored_key.clone(),
                server_key: credential.server_key.clone(),
                iterations: credential.iterations,
            })
    }

    fn token(&self, token_id: &str) -> Option<TokenUser> {
        let token = self.image.delegation_tokens.tokens.get(token_id)?;
        Some(TokenUser {
            owner: Principal::parse(&token.owner)?,
            expires_at_ms: token.expiration_timestamp_ms,
        })
    }
}
