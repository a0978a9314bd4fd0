//! The client's side of establishing a context (RFC 4120, 3.2.2 and 3.2.5).

use ottla_wire::common::clock::{Clock, SystemClock};

use super::context::Context;
use super::token::{self, MUTUAL, MUTUAL_REQUIRED, REPLAY_SEQUENCE_CONFIDENTIALITY_INTEGRITY};
use crate::credential::{Credential, unique_timestamp};
use crate::crypto::{Key, Usage, random_number};
use crate::error::{Error, clock_skew};
use crate::messages::{
    ApReply, ApRequest, Authenticator, EncryptedData, KrbError, Timestamp, TypedData,
};

/// The client's side of a context that is not established yet.
#[derive(Debug)]
pub struct Initiator {
    context: Context,
    session_key: Key,
    time: Timestamp,
    mutual: bool,
}

impl Initiator {
    /// Starts context establishment, and returns the initial token to send to the acceptor.
    pub fn start(ticket: &Credential, mutual: bool) -> Result<(Initiator, Vec<u8>), Error> {
        let subkey = Key::random(ticket.key.enctype())?;
        let sequence = random_number()?;
        let time = unique_timestamp(SystemClock::new().now_ms());
        let (options, flags) = if mutual {
            (MUTUAL_REQUIRED, MUTUAL)
        } else {
            (0, 0)
        };

        let authenticator = Authenticator {
            client: ticket.client.clone(),
            checksum: Some(token::checksum(
                flags | REPLAY_SEQUENCE_CONFIDENTIALITY_INTEGRITY,
            )),
            time,
            subkey: Some(TypedData::from_key(&subkey)),
            sequence: Some(sequence),
            authorization: Vec::new(),
        };

        let request = ApRequest::write(
            options,
            &ticket.ticket,
            &EncryptedData::new(&ticket.key, Usage::Authenticator, &authenticator.write())?,
        );

        let context = Context {
            client: authenticator.client,
            service: ticket.service.clone(),
            key: subkey,
            is_acceptor: false,
            has_acceptor_subkey: false,
            next_sent: sequence.into(),
            next_received: sequence.into(),
            may_receive_zero: !mutual,
        };

        Ok((
            Initiator {
                context,
                session_key: ticket.key.clone(),
                time,
                mutual,
            },
            token::frame(token::REQUEST, &request),
        ))
    }

    /// Completes the context. `reply` is the acceptor's token, or `None` without mutual auth.
    pub fn finish(self, reply: Option<&[u8]>) -> Result<Context, Error> {
        let Initiator {
            mut context,
            session_key,
            time,
            mutual,
        } = self;
        let service = &context.service;

        if let Some(error) =
            reply.and_then(|reply| KrbError::read(token::unframe(token::ERROR, reply)?))
        {
            return Err(match error.code {
                // KRB_AP_ERR_SKEW
                37 => clock_skew(&service.to_string(), error.server_time - time.secs),
                code => Error::new(format!(
                    "{service} refuses the ticket with Kerberos error {code}; see its log"
                )),
            });
        }

        if !mutual && reply.is_none() {
            return Ok(context);
        }

        let reply = reply
            .and_then(|reply| ApReply::open(token::unframe(token::REPLY, reply)?, &session_key));
        let Some(reply) = reply.filter(|reply| reply.time == time) else {
            return Err(Error::new(format!(
                "the server did not prove that it is {service}; check its address and its keytab"
            )));
        };

        if let Some(subkey) = reply.subkey {
            context.key = subkey.to_key(&format!("the session with {service}"))?;
            context.has_acceptor_subkey = true;
        }

        context.next_received = reply.sequence.unwrap_or(0).into();
        Ok(context)
    }
}
