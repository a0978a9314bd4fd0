//! An established context, and its wrap tokens (RFC 4121, 4.2).

use subtle::ConstantTimeEq;

use crate::crypto::{Key, Usage};
use crate::error::Error;
use crate::principal::Principal;

const HEADER_LEN: usize = 16;

/// Wrap token flags.
const SENT_BY_ACCEPTOR: u8 = 1;
const SEALED: u8 = 2;
const ACCEPTOR_SUBKEY: u8 = 4;

/// An established GSS context. It accepts each of the peer's tokens once and in order.
#[derive(Debug)]
pub struct Context {
    pub(super) client: Principal,
    pub(super) service: Principal,
    pub(super) key: Key,
    pub(super) is_acceptor: bool,
    pub(super) has_acceptor_subkey: bool,
    pub(super) next_sent: u64,
    pub(super) next_received: u64,
    /// Without mutual authentication the acceptor cannot send its initial sequence number. MIT and
    /// Java then start at the initiator's, Heimdal and Windows at 0.
    pub(super) may_receive_zero: bool,
}

impl Context {
    pub fn client(&self) -> &Principal {
        &self.client
    }

    pub fn service(&self) -> &Principal {
        &self.service
    }

    /// Wraps `message` with integrity protection only, without encryption.
    pub fn wrap(&mut self, message: &[u8]) -> Vec<u8> {
        let (flags, usage) = self.direction(self.is_acceptor);
        let mut header = [
            [5, 4, flags, 0xff, 0, 0, 0, 0],
            self.next_sent.to_be_bytes(),
        ]
        .concat();
        let covered = [message, &header].concat();
        self.next_sent = self.next_sent.wrapping_add(1);
        let checksum = self.key.checksum(usage, &covered);
        header[5] = checksum.len() as u8;
        [&header, message, &checksum].concat()
    }

    /// Verifies the peer's next wrap token and returns its message.
    pub fn unwrap(&mut self, token: &[u8]) -> Result<Vec<u8>, Error> {
        let refused =
            |cause: &str| Error::new(format!("the peer's GSS-API token {cause}; connect again"));
        let Some((&header @ [5, 4, flags, 0xff, ..], body)) =
            token.split_first_chunk::<HEADER_LEN>()
        else {
            return Err(refused("is not a wrap token of RFC 4121"));
        };

        let (expected, usage) = self.direction(!self.is_acceptor);
        if flags & (SENT_BY_ACCEPTOR | ACCEPTOR_SUBKEY) != expected {
            return Err(refused("names the wrong sender or key"));
        }

        let message = self
            .open(header, body, usage)
            .ok_or_else(|| refused("was changed in transit, or made with another key"))?;
        let sequence = header[8..]
            .iter()
            .fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        if sequence != self.next_received && !(self.may_receive_zero && sequence == 0) {
            return Err(refused("is repeated or out of order"));
        }

        self.next_received = sequence.wrapping_add(1);
        self.may_receive_zero = false;
        Ok(message)
    }

    /// Returns the message of a sealed or signed wrap token, or `None` if it fails verification.
    fn open(&self, mut header: [u8; HEADER_LEN], body: &[u8], usage: Usage) -> Option<Vec<u8>> {
        // The EC (extra count) and RRC (right rotation count) fields of the header.
        let [extra, rotation] =
            [4, 6].map(|at| usize::from(u16::from_be_bytes([header[at], header[at + 1]])));
        let mut body = body.to_vec();
        let rotation = rotation.checked_rem(body.len())?;
        body.rotate_left(rotation);
        header[6..8].fill(0);
        if header[2] & SEALED != 0 {
            // The plain text is the message, `extra` bytes of filler, and a copy of the header.
            let plain = self.key.decrypt(usage, &body)?;
            let (padded, copy) = plain.split_last_chunk::<HEADER_LEN>()?;
            let message = &padded[..padded.len().checked_sub(extra)?];
            return bool::from(copy[..].ct_eq(&header)).then(|| message.to_vec());
        }
        // In a signed token, `extra` is the checksum length, and is zero in the signed header.
        header[4..6].fill(0);
        let (message, checksum) = body.split_at(body.len().checked_sub(extra)?);
        self.key
            .verify(usage, &[message, &header].concat(), checksum)
            .then(|| message.to_vec())
    }

    /// Returns the flags and the key usage of one side's tokens.
    fn direction(&self, from_acceptor: bool) -> (u8, Usage) {
        let subkey = if self.has_acceptor_subkey {
            ACCEPTOR_SUBKEY
        } else {
            0
        };
        if from_acceptor {
            (subkey | SENT_BY_ACCEPTOR, Usage::AcceptorSeal)
        } else {
            (subkey, Usage::InitiatorSeal)
        }
    }
}
