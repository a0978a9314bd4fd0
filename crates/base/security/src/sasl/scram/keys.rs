//! Computes and checks the proofs of SCRAM. Source: `ScramFormatter`.

use std::num::NonZeroU32;

use bytes::Bytes;
use ottla_wire::common::scram::{Mechanism, Verifiers};
use ring::{digest, hmac, pbkdf2};
use subtle::ConstantTimeEq;

use crate::sasl::users::ScramUser;

/// The SCRAM keys derived from a password and a salt. Derivation is slow by design.
pub(in crate::sasl) struct Keys {
    client_key: hmac::Tag,
    pub(in crate::sasl) user: ScramUser,
}

impl Keys {
    pub(in crate::sasl) fn derive(
        mechanism: Mechanism,
        password: &str,
        salt: Bytes,
        iterations: i32,
    ) -> Keys {
        let (hmac, pbkdf2) = algorithms(mechanism);
        let mut salted = vec![0; hmac.digest_algorithm().output_len()];
        let rounds = NonZeroU32::new(iterations.unsigned_abs()).unwrap_or(NonZeroU32::MIN);
        pbkdf2::derive(pbkdf2, rounds, &salt, password.as_bytes(), &mut salted);
        let Verifiers {
            stored_key,
            server_key,
        } = Verifiers::of_salted_password(mechanism, &salted);
        let user = ScramUser {
            salt,
            stored_key: stored_key.into(),
            server_key: server_key.into(),
            iterations,
        };
        Keys {
            client_key: sign(mechanism, &salted, "Client Key"),
            user,
        }
    }

    pub(super) fn proof(&self, mechanism: Mechanism, auth_message: &str) -> Vec<u8> {
        xor(
            self.client_key.as_ref(),
            sign(mechanism, &self.user.stored_key, auth_message).as_ref(),
        )
    }
}

pub(super) fn is_valid_proof(
    mechanism: Mechanism,
    stored_key: &[u8],
    auth_message: &str,
    proof: &[u8],
) -> bool {
    let client_key = xor(proof, sign(mechanism, stored_key, auth_message).as_ref());
    let hash = digest::digest(algorithms(mechanism).0.digest_algorithm(), &client_key);
    bool::from(hash.as_ref().ct_eq(stored_key)) && proof.len() == stored_key.len()
}

pub(super) fn sign(mechanism: Mechanism, key: &[u8], text: &str) -> hmac::Tag {
    hmac::sign(
        &hmac::Key::new(algorithms(mechanism).0, key),
        text.as_bytes(),
    )
}

/// Returns a keyed hash of `text` in the format of a random salt.
pub(in crate::sasl) fn derive_salt(mechanism: Mechanism, key: &[u8], text: &str) -> Bytes {
    let hash = sign(mechanism, key, text);
    hash.as_ref()
        .iter()
        .take(26)
        .filter_map(|byte| char::from_digit(u32::from(byte % 32), 32))
        .collect::<String>()
        .into()
}

fn algorithms(mechanism: Mechanism) -> (hmac::Algorithm, pbkdf2::Algorithm) {
    match mechanism {
        Mechanism::ScramSha256 => (hmac::HMAC_SHA256, pbkdf2::PBKDF2_HMAC_SHA256),
        Mechanism::ScramSha512 => (hmac::HMAC_SHA512, pbkdf2::PBKDF2_HMAC_SHA512),
    }
}

fn xor(left: &[u8], right: &[u8]) -> Vec<u8> {
    left.iter()
        .zip(right)
        .map(|(left, right)| left ^ right)
        .collect()
}
