//! The server side of GSS context establishment (RFC 4120, 3.2.3). Its input is untrusted.
//!
//! Like Java, it does not check a ticket's addresses, which NAT would break. It ignores the PAC and
//! all other AD-IF-RELEVANT data.

use std::fmt;
use std::sync::{Arc, LazyLock};

use ottla_wire::common::clock::{Clock, SystemClock};
use parking_lot::Mutex;

use super::context::Context;
use super::replay::ReplayCache;
use super::token::{self, MUTUAL, MUTUAL_REQUIRED};
use crate::config::Config;
use crate::crypto::{Enctype, Key, Usage, random_number};
use crate::error::{Error, Kind, clock_skew, date, format_first_items};
use crate::keytab::Keytab;
use crate::messages::{ApReply, ApRequest, Authenticator, EncTicketPart, INVALID, TypedData, flag};
use crate::principal::Principal;

/// Twice Active Directory's maximum token size.
const MAX_TOKEN_BYTES: usize = 128 << 10;
const MAX_KEYS_TRIED: usize = 8;

/// The AP-REQ option for user-to-user authentication.
const USE_SESSION_KEY: u32 = flag(1);
pub(super) const TRANSITED_POLICY_CHECKED: u32 = flag(12);
/// The types of authorization data that a service may ignore: AD-IF-RELEVANT and AD-KDC-ISSUED.
const OPTIONAL_AUTHORIZATION: [i64; 2] = [1, 4];

static REPLAY_CACHE: LazyLock<Mutex<ReplayCache>> = LazyLock::new(Mutex::default);

/// The server side of a GSS context. All acceptors in a process share one replay cache.
pub struct Acceptor {
    config: Arc<Config>,
    permitted: Vec<Enctype>,
    principal: Option<Principal>,
    keytab: Keytab,
}

impl fmt::Debug for Acceptor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Acceptor")
            .field("principal", &self.principal)
            .finish_non_exhaustive()
    }
}

impl Acceptor {
    /// Fails if `keytab` holds no usable key. Without a principal (`principal="*"`), a ticket for
    /// any name in the keytab is accepted.
    pub fn new(
        config: Arc<Config>,
        principal: Option<Principal>,
        keytab: Keytab,
    ) -> Result<Acceptor, Error> {
        let permitted = config.enctypes("permitted_enctypes")?;
        keytab.keys(principal.as_ref())?;
        Ok(Acceptor {
            config,
            permitted,
            principal,
            keytab,
        })
    }

    /// Returns the context, and the reply if the client asked for mutual authentication. The error
    /// is for the service's log, not for the client.
    pub fn accept(&self, token: &[u8]) -> Result<(Context, Option<Vec<u8>>), Error> {
        if token.len() > MAX_TOKEN_BYTES {
            return Err(Error::new(format!(
                "the client's token is larger than {} KiB; give its user fewer groups",
                MAX_TOKEN_BYTES >> 10
            )));
        }

        let request = token::unframe(token::REQUEST, token)
            .and_then(ApRequest::read)
            .ok_or_else(|| malformed("token"))?;
        if request.options & USE_SESSION_KEY != 0 {
            return Err(Error::new(
                "the client wants user-to-user authentication, which is not supported; let it use \
                 a service ticket",
            ));
        }

        let (service, ticket) = self.decrypt_ticket(&request)?;
        let client = &ticket.client;
        let now = SystemClock::new().now_ms() / 1000;
        let session_key = self.permitted_key(&ticket.key, client)?;
        let plain = request
            .authenticator
            .open(&session_key, Usage::Authenticator);
        let plain = plain.ok_or_else(|| {
            Error::new(format!(
                "the sender of a ticket for {client} does not have its key; run kinit on the client"
            ))
        })?;
        let authenticator =
            Authenticator::read(&plain).ok_or_else(|| malformed("authenticator"))?;
        self.check(&ticket, &authenticator, &service, now)?;

        let flags = authenticator
            .checksum
            .as_ref()
            .and_then(token::flags)
            .ok_or_else(|| malformed("checksum"))?;
        let key = authenticator.subkey.as_ref().map_or_else(
            || Ok(session_key.clone()),
            |subkey| self.permitted_key(subkey, client),
        )?;

        let mut replays = REPLAY_CACHE.lock();
        replays.check_and_insert(
            client,
            authenticator.time,
            &request.authenticator.cipher,
            now,
            self.config.clock_skew_secs,
        )?;
        drop(replays);

        let sequence = u64::from(authenticator.sequence.unwrap_or(0));
        let mut context = Context {
            client: ticket.client,
            service,
            key,
            is_acceptor: true,
            has_acceptor_subkey: false,
            next_sent: sequence,
            next_received: sequence,
            may_receive_zero: false,
        };
        if flags & MUTUAL == 0 && request.options & MUTUAL_REQUIRED == 0 {
            return Ok((context, None));
        }

        let subkey = Key::random(context.key.enctype())?;
        let sequence = random_number()?;
        let reply = ApReply {
            time: authenticator.time,
            subkey: Some(TypedData::from_key(&subkey)),
            sequence: Some(sequence),
        };
        context.key = subkey;
        context.has_acceptor_subkey = true;
        context.next_sent = sequence.into();
        Ok((
            context,
            Some(token::frame(token::REPLY, &reply.seal(&session_key)?)),
        ))
    }

    /// Decrypts the ticket. Also returns the principal of the keytab key that decrypted it.
    fn decrypt_ticket(&self, request: &ApRequest) -> Result<(Principal, EncTicketPart), Error> {
        let named = &request.service;
        let version = request.ticket.key_version;

        if let Some(own) = self
            .principal
            .as_ref()
            .filter(|own| !own.eq_ignore_case(named))
        {
            return Err(Error::new(format!(
                "the ticket is for {named}, but this service is {own}; connect by the name in its \
                 principal"
            )));
        }

        let subject = format!("the ticket for {named}");
        let enctype = self.check_enctype_permitted(
            Enctype::require(request.ticket.enctype, &subject)?,
            &subject,
        )?;
        let mut keys = self
            .keytab
            .keys(Some(self.principal.as_ref().unwrap_or(named)))?;
        keys.retain(|entry| entry.key.enctype() == enctype);

        // Like Java, try other key versions too, because ktpass often writes a wrong one.
        keys.sort_by_key(|entry| Some(entry.version) != version);

        for entry in keys.iter().take(MAX_KEYS_TRIED) {
            if let Some(plain) = request.ticket.open(&entry.key, Usage::Ticket) {
                let unreadable = || {
                    Error::new(format!(
                        "{subject} is malformed, or its client's name is not UTF-8; check that \
                         name in the KDC"
                    ))
                };
                return Ok((
                    entry.principal.clone(),
                    EncTicketPart::read(&plain).ok_or_else(unreadable)?,
                ));
            }
        }

        let keytab = self.keytab.name();
        let enctype = enctype.name();
        let versions = format_first_items(
            &keys
                .iter()
                .map(|entry| entry.version.to_string())
                .collect::<Vec<_>>(),
        );

        Err(Error::new(match (keys.first(), version) {
            (None, _) => format!(
                "{subject} needs a key of the type {enctype}, which {keytab} lacks; export the \
                 keytab again"
            ),
            (Some(newest), Some(version)) if version != newest.version => {
                let step = if version > newest.version {
                    "export the keytab again"
                } else {
                    "the client must run kinit"
                };
                format!(
                    "{subject} needs key version {version}, but {keytab} has only {versions}; \
                     {step}"
                )
            }
            _ => format!(
                "the key in {keytab} cannot decrypt {subject}: it differs from the KDC's key; \
                 export the keytab again"
            ),
        }))
    }

    /// Checks a decrypted ticket and its authenticator: the client's name, the times, the transited
    /// realms and the restrictions. `now` is in seconds.
    fn check(
        &self,
        ticket: &EncTicketPart,
        authenticator: &Authenticator,
        service: &Principal,
        now: i64,
    ) -> Result<(), Error> {
        let client = &ticket.client;
        let skew = self.config.clock_skew_secs;

        let refused = |cause: &str| Err(Error::new(format!("the ticket of {client} {cause}")));
        if authenticator.client != *client {
            return refused(&format!(
                "was sent in the name of {}; the client must run kinit",
                authenticator.client
            ));
        }

        if (authenticator.time.secs - now).abs() > skew {
            return Err(clock_skew(
                &client.to_string(),
                authenticator.time.secs - now,
            ));
        }

        if ticket.flags & INVALID != 0 {
            return refused("is postdated and not validated; the client must run kinit -v");
        }

        if ticket.times.start - now > skew {
            let start = date(ticket.times.start);
            let text = format!(
                "the ticket of {client} is not valid before {start}; set the clocks of the KDC and \
                 this machine by NTP"
            );
            return Err(Error::with_kind(Kind::Transient, &text));
        }

        if now - ticket.times.end > skew {
            return refused(&format!(
                "expired at {}; the client must run kinit",
                date(ticket.times.end)
            ));
        }

        if client.components == ["WELLKNOWN", "ANONYMOUS"] {
            return refused("is anonymous; the client must run kinit with its name");
        }

        if ticket.flags & TRANSITED_POLICY_CHECKED == 0
            && !self.trusts_transited_realms(&ticket.transited.bytes, client, service)
        {
            let realms = String::from_utf8_lossy(&ticket.transited.bytes);
            return refused(&format!(
                "came through the realms {realms:.200}, which the KDC has not checked; list them \
                 in [capaths]"
            ));
        }

        match ticket
            .authorization
            .iter()
            .chain(&authenticator.authorization)
            .find(|data| !OPTIONAL_AUTHORIZATION.contains(&data.kind))
        {
            Some(data) => refused(&format!(
                "has a restriction of the unknown type {}; let the client get one without it",
                data.kind
            )),
            None => Ok(()),
        }
    }

    /// Returns whether `[capaths]` lists every transited realm. Abbreviated realm names (RFC 4120,
    /// 3.3.3.2) never match, so they are rejected.
    fn trusts_transited_realms(
        &self,
        transited: &[u8],
        client: &Principal,
        service: &Principal,
    ) -> bool {
        let listed = self.config.realms_between(&client.realm, &service.realm);
        transited.is_empty()
            || transited
                .split(|byte| *byte == b',')
                .all(|realm| listed.iter().any(|listed| listed.as_bytes() == realm))
    }

    fn permitted_key(&self, key: &TypedData, client: &Principal) -> Result<Key, Error> {
        let subject = format!("the session with {client}");
        let key = key.to_key(&subject)?;
        self.check_enctype_permitted(key.enctype(), &subject)
            .map(|_| key)
    }

    fn check_enctype_permitted(&self, enctype: Enctype, subject: &str) -> Result<Enctype, Error> {
        if self.permitted.contains(&enctype) {
            return Ok(enctype);
        }
        Err(Error::new(format!(
            "{subject} uses {}; add it to permitted_enctypes in {}",
            enctype.name(),
            self.config.origin()
        )))
    }
}

fn malformed(part: &str) -> Error {
    Error::new(format!(
        "the client's {part} is not one of Kerberos 5's GSS-API mechanism; check that it uses \
         GSSAPI, and not SPNEGO"
    ))
}
