//! The client side of SCRAM. Source: `ScramSaslClient`.

use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use ottla_wire::common::scram::Mechanism;
use parking_lot::Mutex;
use ring::hmac;
use subtle::ConstantTimeEq;

use super::keys::{Keys, sign};
use super::messages::{ServerFirst, server_signature};
use crate::quote::quote;
use crate::sasl::gs2;
use crate::secret::Secret;

/// Far above Kafka's maximum, but low enough that a malicious broker cannot stall the client.
const MAX_ITERATIONS: i32 = 100_000;

pub(in crate::sasl) struct ScramClient {
    mechanism: Mechanism,
    pub(in crate::sasl) user: String,
    password: Secret,
    pub(in crate::sasl) is_token: bool,
    /// The cached keys from the last login, reusable because all brokers use the same salt.
    keys: Mutex<Option<Keys>>,
}

impl ScramClient {
    pub(in crate::sasl) fn new(
        mechanism: Mechanism,
        user: String,
        password: Secret,
        is_token: bool,
    ) -> ScramClient {
        ScramClient {
            mechanism,
            user,
            password,
            is_token,
            keys: Mutex::default(),
        }
    }

    /// Starts a SCRAM exchange and returns the client-first message.
    pub(in crate::sasl) fn begin(self: &Arc<Self>, nonce: String) -> (ScramExchange, Vec<u8>) {
        let bare = format!(
            "n={},r={nonce}{}",
            gs2::escape(&self.user),
            if self.is_token { ",tokenauth=true" } else { "" }
        );
        let message = format!("{}{bare}", gs2::HEADER).into_bytes();
        (
            ScramExchange {
                client: self.clone(),
                nonce,
                bare,
                server_signature: None,
            },
            message,
        )
    }

    /// Returns the client proof and the expected server signature.
    fn compute_proof(&self, first: ServerFirst<'_>, auth_message: &str) -> (Vec<u8>, hmac::Tag) {
        let mut keys = self.keys.lock();
        // Drop the cached keys if they were derived with another salt or iteration count.
        keys.take_if(|keys| {
            keys.user.salt != first.salt || keys.user.iterations != first.iterations
        });
        let keys = keys.get_or_insert_with(|| {
            Keys::derive(
                self.mechanism,
                self.password.expose(),
                first.salt.into(),
                first.iterations,
            )
        });
        (
            keys.proof(self.mechanism, auth_message),
            sign(self.mechanism, &keys.user.server_key, auth_message),
        )
    }
}

pub(in crate::sasl) struct ScramExchange {
    client: Arc<ScramClient>,
    nonce: String,
    bare: String,
    /// The expected server signature, set once the client proof is sent.
    server_signature: Option<hmac::Tag>,
}

impl ScramExchange {
    /// Handles the broker's reply. Returns the next message, or `None` once the broker's signature
    /// is verified.
    pub(in crate::sasl) fn step(&mut self, reply: &[u8]) -> Result<Option<Vec<u8>>, String> {
        let reply = String::from_utf8_lossy(reply);
        if let Some(error) = reply.strip_prefix("e=") {
            return Err(format!("the broker refused the login: {}", quote(error)));
        }
        match self.server_signature {
            None => self.respond_to_challenge(&reply).map(Some),
            Some(expected)
                if server_signature(&reply)
                    .is_some_and(|signature| signature.ct_eq(expected.as_ref()).into()) =>
            {
                Ok(None)
            }
            Some(_) => Err(
                "the broker could not prove that it knows the password: check that the address is \
                 the right one"
                    .to_owned(),
            ),
        }
    }

    fn respond_to_challenge(&mut self, challenge: &str) -> Result<Vec<u8>, String> {
        let first =
            ServerFirst::parse(challenge).ok_or("the broker's SCRAM challenge is malformed")?;
        if !first.nonce.starts_with(&self.nonce) {
            return Err("the broker's SCRAM challenge has a mismatched nonce".to_owned());
        }

        let least = self.client.mechanism.min_iterations();
        if !(least..=MAX_ITERATIONS).contains(&first.iterations) {
            return Err(format!(
                "the broker asks for {} SCRAM iterations; the client accepts {least} to \
                 {MAX_ITERATIONS}",
                first.iterations
            ));
        }

        let without_proof = format!(
            "c={},r={}",
            BASE64_STANDARD.encode(gs2::HEADER),
            first.nonce
        );
        let (proof, server_signature) = self
            .client
            .compute_proof(first, &format!("{},{challenge},{without_proof}", self.bare));
        self.server_signature = Some(server_signature);
        Ok(format!("{without_proof},p={}", BASE64_STANDARD.encode(proof)).into_bytes())
    }
}
