//! An in-process KDC for tests only. It checks passwords and keys, but enforces no policy.

use std::collections::HashMap;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;

use ottla_wire::common::clock::{Clock, SystemClock};
use parking_lot::{Mutex, MutexGuard};

use crate::asn1::{self, Value};
use crate::binary::with_u32_length;
use crate::credential::Credential;
use crate::crypto::{Enctype, Key, Usage};
use crate::kdc::RENEW;
use crate::keytab::MAGIC;
use crate::messages::{
    AS_REQ, ApRequest, ENC_AS_REP_PART, ENC_TICKET_PART, EncTicketPart, EncryptedData, KRB_ERROR,
    PA_ENC_TIMESTAMP, PA_ETYPE_INFO2, RENEWABLE, TGS_REQ, TICKET, TicketTimes, TypedData, VERSION,
    read_name, write_name,
};
use crate::principal::Principal;

const ENCTYPE: Enctype = Enctype::Aes256Sha1;
const LIFETIME_SECS: i64 = 36_000;

/// A single-realm KDC that runs on its own thread and loopback port until dropped.
pub struct TestKdc {
    pub(crate) address: SocketAddr,
    realm: Arc<Mutex<Realm>>,
}

pub(crate) struct Realm {
    name: String,
    /// The key version and key of each principal.
    pub(crate) accounts: HashMap<Principal, (u32, Key)>,
    pub(crate) clock: Arc<dyn Clock>,
    /// The referral realm for unknown services.
    pub(crate) refers_to: Option<String>,
    /// A custom salt to announce instead of the default.
    pub(crate) salt: Option<String>,
    pub(crate) requests: usize,
}

impl TestKdc {
    pub fn start(realm: &str) -> TestKdc {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let accounts = HashMap::from([(
            Principal::ticket_granting(realm, realm),
            (1, Key::random(ENCTYPE).expect("a key")),
        )]);

        let realm = Realm {
            name: realm.to_owned(),
            accounts,
            clock: SystemClock::shared(),
            refers_to: None,
            salt: None,
            requests: 0,
        };

        let kdc = TestKdc {
            address: listener.local_addr().expect("an address"),
            realm: Arc::new(Mutex::new(realm)),
        };
        let realm = Arc::downgrade(&kdc.realm);

        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let mut length = [0; 4];
                let mut request = Vec::new();
                let _ = stream.read_exact(&mut length).and_then(|()| {
                    (&stream)
                        .take(u32::from_be_bytes(length).into())
                        .read_to_end(&mut request)
                });
                let Some(realm) = realm.upgrade().filter(|_| !request.is_empty()) else {
                    return;
                };
                let answer = realm.lock().answer(&request);
                let _ = stream.write_all(&with_u32_length(&answer));
            }
        });

        kdc
    }

    pub(crate) fn realm(&self) -> MutexGuard<'_, Realm> {
        self.realm.lock()
    }

    pub(crate) fn principal(&self, name: &str) -> Principal {
        Principal::parse(name, Some(&self.realm().name)).expect("a principal")
    }

    /// Adds the principal `name` (without a realm). Adding it again bumps its key version.
    pub fn add(&self, name: &str, password: &str) -> Principal {
        let principal = self.principal(name);
        let mut realm = self.realm();
        let salt = realm
            .salt
            .clone()
            .map_or_else(|| principal.default_salt(), String::into_bytes);
        let version = realm
            .accounts
            .get(&principal)
            .map_or(1, |(version, _)| version + 1);
        realm.accounts.insert(
            principal.clone(),
            (
                version,
                Key::from_password(ENCTYPE, password, &salt, None).expect("a key"),
            ),
        );
        principal
    }

    /// Returns a krb5.conf for this KDC, with DNS lookups disabled.
    pub fn krb5_conf(&self) -> String {
        let (realm, address) = (&self.realm().name, self.address);
        format!(
            "[libdefaults]\ndefault_realm = {realm}\nudp_preference_limit = 1\ndns_lookup_kdc = \
             false\n\
             dns_canonicalize_hostname = false\n[realms]\n{realm} = {{\nkdc = {address}\n}}\n"
        )
    }

    /// Returns a keytab file with the current keys of `names`.
    pub fn keytab(&self, names: &[&str]) -> Vec<u8> {
        let mut file = MAGIC.to_vec();
        for principal in names.iter().map(|name| self.principal(name)) {
            let (version, key) = &self.realm().accounts[&principal];
            file.extend(keytab_entry(
                &principal,
                *version,
                &TypedData::from_key(key),
            ));
        }
        file
    }

    /// Returns a cache file as `kinit` writes it. A negative `lifetime_secs` gives an expired
    /// ticket.
    pub fn ticket_cache(&self, name: &str, lifetime_secs: i64) -> Vec<u8> {
        let client = self.principal(name);
        let realm = self.realm();
        let mut part = realm.new_ticket(&client);
        (part.times.start, part.times.end) = (
            part.times.start + lifetime_secs.min(0) * 2,
            part.times.start + lifetime_secs,
        );
        let ticket = realm.issue(&Principal::ticket_granting(&realm.name, &realm.name), &part);
        [
            vec![5, 4, 0, 0],
            encode_cache_principal(&client),
            encode_cache_ticket(&ticket),
        ]
        .concat()
    }
}

impl Drop for TestKdc {
    /// Stops the KDC's thread by opening a connection without a request.
    fn drop(&mut self) {
        if let Ok(mut stream) = TcpStream::connect(self.address) {
            let _ = stream
                .write_all(&[0; 4])
                .and_then(|()| stream.read(&mut [0]));
        }
    }
}

impl Realm {
    pub(crate) fn new_ticket(&self, client: &Principal) -> EncTicketPart {
        let start = self.clock.now_ms() / 1000;
        let key = TypedData::from_key(&Key::random(ENCTYPE).expect("a key"));
        let times = TicketTimes {
            start,
            end: start + LIFETIME_SECS,
            renew_till: start + 10 * LIFETIME_SECS,
        };
        let transited = TypedData {
            kind: 1,
            bytes: Vec::new(),
        };
        EncTicketPart {
            flags: RENEWABLE,
            key,
            client: client.clone(),
            transited,
            times,
            authorization: Vec::new(),
        }
    }

    pub(crate) fn issue(&self, service: &Principal, part: &EncTicketPart) -> Credential {
        let EncTicketPart {
            flags,
            key,
            client,
            transited,
            times,
            authorization,
        } = part.clone();

        let head = [
            (0, asn1::flags(flags)),
            (1, key.write()),
            (2, asn1::string(&client.realm)),
            (3, write_name(&client)),
            (4, transited.write()),
        ];

        let plain = asn1::message(
            ENC_TICKET_PART,
            &[
                &head[..],
                &write_times(times),
                &[(10, TypedData::write_list(&authorization))],
            ]
            .concat(),
        );

        let (version, service_key) = &self.accounts[service];
        let sealed = EncryptedData {
            key_version: Some(*version),
            ..EncryptedData::new(service_key, Usage::Ticket, &plain).expect("encrypted")
        };
        let fields = [
            (0, asn1::int(VERSION)),
            (1, asn1::string(&service.realm)),
            (2, write_name(service)),
            (3, sealed.write()),
        ];
        let key = key.to_key("the ticket").expect("a key");

        Credential {
            client,
            service: service.clone(),
            key,
            flags,
            times,
            ticket: asn1::message(TICKET, &fields),
        }
    }

    pub(crate) fn answer(&mut self, request: &[u8]) -> Vec<u8> {
        self.requests += 1;
        self.reply(request).unwrap_or_else(|code| self.error(code))
    }

    /// Encodes a KRB-ERROR with `code`, and a hint of the encryption type and salt.
    pub(crate) fn error(&self, code: i64) -> Vec<u8> {
        let hint = asn1::fields(&[
            (0, asn1::int(ENCTYPE as i64)),
            (
                1,
                self.salt.as_deref().map(asn1::string).unwrap_or_default(),
            ),
        ]);

        let padata = TypedData::write_padata(&[TypedData {
            kind: PA_ETYPE_INFO2,
            bytes: asn1::sequence(&[hint]),
        }]);
        let number = asn1::int(KRB_ERROR.into());
        let now = asn1::time(self.clock.now_ms() / 1000);

        asn1::message(
            KRB_ERROR,
            &[
                (0, asn1::int(VERSION)),
                (1, number),
                (4, now),
                (6, asn1::int(code)),
                (12, asn1::octets(&padata)),
            ],
        )
    }

    /// Handles a KDC request. Errors are KDC error codes (RFC 4120, 7.5.9).
    fn reply(&self, request: &[u8]) -> Result<Vec<u8>, i64> {
        let message_type = if request.first() == Some(&(asn1::APPLICATION + AS_REQ)) {
            AS_REQ
        } else {
            TGS_REQ
        };
        let fields = Value::read(request)
            .and_then(|request| request.message(message_type))
            .ok_or(60)?;
        let padata = fields
            .get(3)
            .and_then(TypedData::read_padata)
            .unwrap_or_default();
        let body = fields.get(4).and_then(Value::fields).ok_or(60)?;
        let mut service = read_name(&body, 2, 3).ok_or(60)?;

        let (part, reply_key, usage) = if message_type == AS_REQ {
            let client = read_name(&body, 2, 1).ok_or(60)?;
            let (_, key) = self.accounts.get(&client).ok_or(6)?;
            let proof = padata
                .iter()
                .find(|data| data.kind == PA_ENC_TIMESTAMP)
                .ok_or(25)?;
            Value::read(&proof.bytes)
                .and_then(EncryptedData::read)
                .and_then(|proof| proof.open(key, Usage::Timestamp))
                .ok_or(24)?;
            (self.new_ticket(&client), key.clone(), Usage::AsReply)
        } else {
            let proof = padata
                .first()
                .and_then(|proof| ApRequest::read(&proof.bytes))
                .ok_or(60)?;
            let plain = self
                .accounts
                .get(&proof.service)
                .and_then(|(_, key)| proof.ticket.open(key, Usage::Ticket));
            let granting = plain
                .and_then(|plain| EncTicketPart::read(&plain))
                .ok_or(31)?;
            let mut part = self.new_ticket(&granting.client);
            if granting.times.end <= part.times.start {
                return Err(32);
            }

            if body.get(0).and_then(Value::flags).ok_or(60)? & RENEW == 0 {
                part.times.end = granting.times.end;
            }

            (
                part,
                granting.key.to_key("the ticket").or(Err(14))?,
                Usage::TgsReply,
            )
        };

        if !self.accounts.contains_key(&service) {
            service = Principal::ticket_granting(self.refers_to.as_ref().ok_or(7)?, &self.name);
        }

        // The numbers are the ASN.1 field tags. A reply's message type is its request's plus one.
        let nonce = body.get(7).ok_or(60)?.encoded.to_vec();
        let head = [
            (0, part.key.write()),
            (1, asn1::sequence(&[])),
            (2, nonce),
            (4, asn1::flags(part.flags)),
        ];
        let tail = [
            (9, asn1::string(&service.realm)),
            (10, write_name(&service)),
        ];
        let plain = asn1::message(
            ENC_AS_REP_PART,
            &[&head[..], &write_times(part.times), &tail].concat(),
        );

        let fields = [
            (0, asn1::int(VERSION)),
            (1, asn1::int((message_type + 1).into())),
            (3, asn1::string(&part.client.realm)),
            (4, write_name(&part.client)),
            (5, self.issue(&service, &part).ticket),
            (
                6,
                EncryptedData::new(&reply_key, usage, &plain)
                    .or(Err(60))?
                    .write(),
            ),
        ];
        Ok(asn1::message(message_type + 1, &fields))
    }
}

fn write_times(times: TicketTimes) -> [(u8, Vec<u8>); 3] {
    [
        (5, asn1::time(times.start)),
        (7, asn1::time(times.end)),
        (8, asn1::time(times.renew_till)),
    ]
}

pub(crate) fn keytab_entry(principal: &Principal, version: u32, key: &TypedData) -> Vec<u8> {
    let counted16 = |bytes: &[u8]| with_u32_length(bytes).split_off(2);
    let mut entry = (principal.components.len() as u16).to_be_bytes().to_vec();
    entry.extend(
        [&principal.realm]
            .into_iter()
            .chain(&principal.components)
            .flat_map(|part| counted16(part.as_bytes())),
    );
    entry.extend([0, 0, 0, 1, 0, 0, 0, 0, version as u8, 0, key.kind as u8]);
    with_u32_length(&[&entry[..], &counted16(&key.bytes), &version.to_be_bytes()].concat())
}

pub(crate) fn encode_cache_principal(name: &Principal) -> Vec<u8> {
    let parts = [&name.realm]
        .into_iter()
        .chain(&name.components)
        .flat_map(|part| with_u32_length(part.as_bytes()));
    [0, 0, 0, 1, 0, 0, 0, name.components.len() as u8]
        .into_iter()
        .chain(parts)
        .collect()
}

pub(crate) fn encode_cache_ticket(ticket: &Credential) -> Vec<u8> {
    let Credential {
        client,
        service,
        key,
        flags,
        times,
        ticket,
    } = ticket;

    let times = [times.start, times.start, times.end, times.renew_till]
        .map(|time| (time as u32).to_be_bytes())
        .concat();
    let head = [
        encode_cache_principal(client),
        encode_cache_principal(service),
        vec![0, key.enctype() as u8],
        with_u32_length(key.expose()),
        times,
    ]
    .concat();

    // The zeros: not user-to-user, no addresses, no authorization data, and no second ticket.
    [
        &head[..],
        &[0],
        &flags.to_be_bytes(),
        &[0; 8],
        &with_u32_length(ticket),
        &[0; 4],
    ]
    .concat()
}
