//! Kerberos messages (RFC 4120, section 5), limited to the fields that clients and services use.
//! Field numbers match the RFC. Parsers return `None` for malformed input.

use crate::asn1::{self, Fields, Value};
use crate::crypto::{Enctype, Key, Usage};
use crate::error::Error;
use crate::principal::Principal;

pub(crate) const VERSION: i64 = 5;

pub(crate) const TICKET: u8 = 1;
const AUTHENTICATOR: u8 = 2;
pub(crate) const ENC_TICKET_PART: u8 = 3;
pub(crate) const AS_REQ: u8 = 10;
pub(crate) const TGS_REQ: u8 = 12;
const AP_REQ: u8 = 14;
const AP_REP: u8 = 15;
pub(crate) const ENC_AS_REP_PART: u8 = 25;
const ENC_TGS_REP_PART: u8 = 26;
const ENC_AP_REP_PART: u8 = 27;
pub(crate) const KRB_ERROR: u8 = 30;

/// Types of pre-authentication data.
pub(crate) const PA_TGS_REQ: i64 = 1;
pub(crate) const PA_ENC_TIMESTAMP: i64 = 2;
pub(crate) const PA_ETYPE_INFO2: i64 = 19;
pub(crate) const PA_FX_COOKIE: i64 = 133;

pub(crate) const fn flag(number: u32) -> u32 {
    1 << (31 - number)
}

/// Ticket flags. `RENEWABLE` has the same value as a KDC request option.
pub(crate) const INVALID: u32 = flag(7);
pub(crate) const RENEWABLE: u32 = flag(8);

/// Bytes with a type: a key, a checksum, pre-authentication data or authorization data.
#[derive(Clone)]
pub(crate) struct TypedData {
    pub(crate) kind: i64,
    pub(crate) bytes: Vec<u8>,
}

impl TypedData {
    /// `first` is the first field tag: 1 for pre-authentication data, otherwise 0.
    fn read_from(value: Value<'_>, first: usize) -> Option<TypedData> {
        let fields = value.fields()?;
        Some(TypedData {
            kind: fields.get(first)?.int()?,
            bytes: fields.get(first + 1)?.octets()?.to_vec(),
        })
    }

    fn read(value: Value<'_>) -> Option<TypedData> {
        TypedData::read_from(value, 0)
    }

    fn read_list(value: Value<'_>) -> Option<Vec<TypedData>> {
        value.items()?.into_iter().map(TypedData::read).collect()
    }

    pub(crate) fn read_padata(value: Value<'_>) -> Option<Vec<TypedData>> {
        value
            .items()?
            .into_iter()
            .map(|item| TypedData::read_from(item, 1))
            .collect()
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        asn1::fields(&[(0, asn1::int(self.kind)), (1, asn1::octets(&self.bytes))])
    }

    pub(crate) fn write_list(list: &[TypedData]) -> Vec<u8> {
        if list.is_empty() {
            Vec::new()
        } else {
            asn1::sequence(&list.iter().map(TypedData::write).collect::<Vec<_>>())
        }
    }

    pub(crate) fn write_padata(list: &[TypedData]) -> Vec<u8> {
        let write = |item: &TypedData| {
            asn1::fields(&[(1, asn1::int(item.kind)), (2, asn1::octets(&item.bytes))])
        };
        if list.is_empty() {
            Vec::new()
        } else {
            asn1::sequence(&list.iter().map(write).collect::<Vec<_>>())
        }
    }

    pub(crate) fn from_key(key: &Key) -> TypedData {
        TypedData {
            kind: key.enctype() as i64,
            bytes: key.expose().to_vec(),
        }
    }

    pub(crate) fn to_key(&self, subject: &str) -> Result<Key, Error> {
        Key::new(self.kind, &self.bytes, subject)
    }
}

pub(crate) fn read_name(fields: &Fields<'_>, realm: usize, name: usize) -> Option<Principal> {
    let components: Vec<String> = fields
        .get(name)?
        .fields()?
        .get(1)?
        .items()?
        .into_iter()
        .map(Value::string)
        .collect::<Option<_>>()?;
    (!components.is_empty()).then_some(Principal {
        components,
        realm: fields.get(realm)?.string()?,
    })
}

/// Encodes a principal name with the user name type, without its realm.
pub(crate) fn write_name(name: &Principal) -> Vec<u8> {
    write_typed_name(name, 1)
}

/// MIT's KDC issues referrals only for names with a host-based name type.
fn write_service_name(name: &Principal) -> Vec<u8> {
    write_typed_name(name, if name.granted_realm().is_some() { 2 } else { 3 })
}

fn write_typed_name(name: &Principal, name_type: i64) -> Vec<u8> {
    let components: Vec<Vec<u8>> = name
        .components
        .iter()
        .map(|component| asn1::string(component))
        .collect();
    asn1::fields(&[(0, asn1::int(name_type)), (1, asn1::sequence(&components))])
}

/// Reads a message whose fields 0 and 1 are the version and the type.
fn read_message(bytes: &[u8], number: u8) -> Option<Fields<'_>> {
    let fields = Value::read(bytes)?.message(number)?;
    (fields.get(0)?.int()? == VERSION && fields.get(1)?.int()? == i64::from(number))
        .then_some(fields)
}

pub(crate) struct EncryptedData {
    pub(crate) enctype: i64,
    pub(crate) key_version: Option<u32>,
    pub(crate) cipher: Vec<u8>,
}

impl EncryptedData {
    pub(crate) fn new(key: &Key, usage: Usage, plain: &[u8]) -> Result<EncryptedData, Error> {
        Ok(EncryptedData {
            enctype: key.enctype() as i64,
            key_version: None,
            cipher: key.encrypt(usage, plain)?,
        })
    }

    pub(crate) fn open(&self, key: &Key, usage: Usage) -> Option<Vec<u8>> {
        if self.enctype == key.enctype() as i64 {
            key.decrypt(usage, &self.cipher)
        } else {
            None
        }
    }

    pub(crate) fn read(value: Value<'_>) -> Option<EncryptedData> {
        let fields = value.fields()?;
        let cipher = fields.get(2)?.octets()?.to_vec();
        Some(EncryptedData {
            enctype: fields.get(0)?.int()?,
            key_version: fields.optional(1, Value::uint)?,
            cipher,
        })
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        asn1::fields(&[
            (0, asn1::int(self.enctype)),
            (1, write_optional(self.key_version)),
            (2, asn1::octets(&self.cipher)),
        ])
    }
}

fn write_optional(number: Option<u32>) -> Vec<u8> {
    number
        .map(|number| asn1::int(number.into()))
        .unwrap_or_default()
}

/// The times of a ticket, in seconds since 1970.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TicketTimes {
    pub(crate) start: i64,
    pub(crate) end: i64,
    /// 0 if the ticket cannot be renewed.
    pub(crate) renew_till: i64,
}

impl TicketTimes {
    /// Reads the times from fields 5 to 8 of a ticket or a KDC reply.
    fn read(fields: &Fields<'_>) -> Option<TicketTimes> {
        let start = fields
            .optional(6, Value::time)?
            .unwrap_or(fields.get(5)?.time()?);
        Some(TicketTimes {
            start,
            end: fields.get(7)?.time()?,
            renew_till: fields.optional(8, Value::time)?.unwrap_or(0),
        })
    }
}

/// The encrypted part of a ticket, which only the service can read.
#[derive(Clone)]
pub(crate) struct EncTicketPart {
    pub(crate) flags: u32,
    pub(crate) key: TypedData,
    pub(crate) client: Principal,
    pub(crate) transited: TypedData,
    pub(crate) times: TicketTimes,
    pub(crate) authorization: Vec<TypedData>,
}

impl EncTicketPart {
    pub(crate) fn read(bytes: &[u8]) -> Option<EncTicketPart> {
        let fields = Value::read(bytes)?.message(ENC_TICKET_PART)?;
        Some(EncTicketPart {
            flags: fields.get(0)?.flags()?,
            key: TypedData::read(fields.get(1)?)?,
            client: read_name(&fields, 2, 3)?,
            transited: TypedData::read(fields.get(4)?)?,
            times: TicketTimes::read(&fields)?,
            authorization: fields
                .optional(10, TypedData::read_list)?
                .unwrap_or_default(),
        })
    }
}

/// The body of a request for a ticket.
pub(crate) struct KdcRequest<'a> {
    pub(crate) options: u32,
    pub(crate) client: Option<&'a Principal>,
    pub(crate) service: &'a Principal,
    pub(crate) till: i64,
    pub(crate) nonce: u32,
    pub(crate) enctypes: &'a [Enctype],
}

impl KdcRequest<'_> {
    pub(crate) fn body(&self) -> Vec<u8> {
        asn1::fields(&[
            (0, asn1::flags(self.options)),
            (1, self.client.map(write_name).unwrap_or_default()),
            (2, asn1::string(&self.service.realm)),
            (3, write_service_name(self.service)),
            (5, asn1::time(self.till)),
            (7, asn1::int(self.nonce.into())),
            (
                8,
                asn1::sequence(
                    &self
                        .enctypes
                        .iter()
                        .map(|enctype| asn1::int(*enctype as i64))
                        .collect::<Vec<_>>(),
                ),
            ),
        ])
    }

    pub(crate) fn write(&self, number: u8, padata: &[TypedData]) -> Vec<u8> {
        asn1::message(
            number,
            &[
                (1, asn1::int(VERSION)),
                (2, asn1::int(number.into())),
                (3, TypedData::write_padata(padata)),
                (4, self.body()),
            ],
        )
    }
}

pub(crate) struct KdcReply {
    pub(crate) padata: Vec<TypedData>,
    pub(crate) client: Principal,
    /// The encoded ticket, which is opaque to the client.
    pub(crate) ticket: Vec<u8>,
    pub(crate) encrypted: EncryptedData,
}

impl KdcReply {
    pub(crate) fn read(bytes: &[u8], request: u8) -> Option<KdcReply> {
        let fields = read_message(bytes, request + 1)?;
        Some(KdcReply {
            padata: fields
                .optional(2, TypedData::read_padata)?
                .unwrap_or_default(),
            client: read_name(&fields, 3, 4)?,
            ticket: fields.get(5)?.encoded.to_vec(),
            encrypted: EncryptedData::read(fields.get(6)?)?,
        })
    }
}

pub(crate) struct EncKdcReplyPart {
    pub(crate) key: TypedData,
    pub(crate) nonce: u32,
    pub(crate) flags: u32,
    pub(crate) times: TicketTimes,
    pub(crate) service: Principal,
}

impl EncKdcReplyPart {
    /// Accepts both the AS and the TGS tag for either reply, as RFC 4120 allows and MIT needs.
    pub(crate) fn read(bytes: &[u8]) -> Option<EncKdcReplyPart> {
        let value = Value::read(bytes)?;
        let fields = value
            .message(ENC_AS_REP_PART)
            .or_else(|| value.message(ENC_TGS_REP_PART))?;
        Some(EncKdcReplyPart {
            key: TypedData::read(fields.get(0)?)?,
            nonce: fields.get(2)?.uint()?,
            flags: fields.get(4)?.flags()?,
            times: TicketTimes::read(&fields)?,
            service: read_name(&fields, 9, 10)?,
        })
    }
}

/// The KDC's parameters for deriving a key from a password.
pub(crate) struct EtypeInfo {
    pub(crate) enctype: i64,
    pub(crate) salt: Option<Vec<u8>>,
    pub(crate) iterations: Option<u32>,
}

impl EtypeInfo {
    /// Returns the parsable entries in the KDC's order of preference.
    pub(crate) fn find_all(padata: &[TypedData]) -> Vec<EtypeInfo> {
        let lists = padata
            .iter()
            .filter(|data| data.kind == PA_ETYPE_INFO2)
            .filter_map(|data| Value::read(&data.bytes)?.items());
        lists.flatten().filter_map(EtypeInfo::read).collect()
    }

    fn read(value: Value<'_>) -> Option<EtypeInfo> {
        let fields = value.fields()?;
        Some(EtypeInfo {
            enctype: fields.get(0)?.int()?,
            salt: fields.optional(1, Value::raw_string)?.map(<[u8]>::to_vec),
            iterations: fields
                .optional(2, |value| value.octets()?.try_into().ok())?
                .map(u32::from_be_bytes),
        })
    }
}

pub(crate) struct KrbError {
    pub(crate) code: i64,
    pub(crate) server_time: i64,
    pub(crate) text: Option<String>,
    pub(crate) padata: Vec<TypedData>,
}

impl KrbError {
    pub(crate) fn read(bytes: &[u8]) -> Option<KrbError> {
        let fields = read_message(bytes, KRB_ERROR)?;
        Some(KrbError {
            code: fields.get(6)?.int()?,
            server_time: fields.get(4)?.time()?,
            text: fields.get(11).and_then(Value::string),
            // This field's format depends on the error code and the KDC vendor, so ignore parse
            // errors.
            padata: fields
                .get(12)
                .and_then(|data| TypedData::read_padata(Value::read(data.octets()?)?))
                .unwrap_or_default(),
        })
    }
}

pub(crate) struct ApRequest {
    pub(crate) options: u32,
    /// This name is unauthenticated. Only the key that decrypts the ticket confirms it.
    pub(crate) service: Principal,
    pub(crate) ticket: EncryptedData,
    pub(crate) authenticator: EncryptedData,
}

impl ApRequest {
    pub(crate) fn read(bytes: &[u8]) -> Option<ApRequest> {
        let fields = read_message(bytes, AP_REQ)?;
        let ticket = fields.get(3)?.message(TICKET)?;
        (ticket.get(0)?.int()? == VERSION).then_some(ApRequest {
            options: fields.get(2)?.flags()?,
            service: read_name(&ticket, 1, 2)?,
            ticket: EncryptedData::read(ticket.get(3)?)?,
            authenticator: EncryptedData::read(fields.get(4)?)?,
        })
    }

    pub(crate) fn write(options: u32, ticket: &[u8], authenticator: &EncryptedData) -> Vec<u8> {
        let version = asn1::int(VERSION);
        let number = asn1::int(AP_REQ.into());
        asn1::message(
            AP_REQ,
            &[
                (0, version),
                (1, number),
                (2, asn1::flags(options)),
                (3, ticket.to_vec()),
                (4, authenticator.write()),
            ],
        )
    }
}

/// A time as seconds since 1970 and microseconds.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Timestamp {
    pub(crate) secs: i64,
    pub(crate) micros: u32,
}

impl Timestamp {
    fn read(fields: &Fields<'_>, secs: usize, micros: usize) -> Option<Timestamp> {
        Some(Timestamp {
            secs: fields.get(secs)?.time()?,
            micros: fields
                .get(micros)?
                .uint()
                .filter(|micros| *micros < 1_000_000)?,
        })
    }

    /// Writes a `PA-ENC-TS-ENC`.
    pub(crate) fn write(self) -> Vec<u8> {
        asn1::fields(&[
            (0, asn1::time(self.secs)),
            (1, asn1::int(self.micros.into())),
        ])
    }
}

pub(crate) struct Authenticator {
    pub(crate) client: Principal,
    pub(crate) checksum: Option<TypedData>,
    pub(crate) time: Timestamp,
    pub(crate) subkey: Option<TypedData>,
    pub(crate) sequence: Option<u32>,
    pub(crate) authorization: Vec<TypedData>,
}

impl Authenticator {
    pub(crate) fn read(bytes: &[u8]) -> Option<Authenticator> {
        let fields = Value::read(bytes)?.message(AUTHENTICATOR)?;
        (fields.get(0)?.int()? == VERSION).then_some(Authenticator {
            client: read_name(&fields, 1, 2)?,
            checksum: fields.optional(3, TypedData::read)?,
            time: Timestamp::read(&fields, 5, 4)?,
            subkey: fields.optional(6, TypedData::read)?,
            sequence: fields.optional(7, Value::uint)?,
            authorization: fields
                .optional(8, TypedData::read_list)?
                .unwrap_or_default(),
        })
    }

    pub(crate) fn write(&self) -> Vec<u8> {
        let fields = [
            (0, asn1::int(VERSION)),
            (1, asn1::string(&self.client.realm)),
            (2, write_name(&self.client)),
            (
                3,
                self.checksum
                    .as_ref()
                    .map(TypedData::write)
                    .unwrap_or_default(),
            ),
            (4, asn1::int(self.time.micros.into())),
            (5, asn1::time(self.time.secs)),
            (
                6,
                self.subkey
                    .as_ref()
                    .map(TypedData::write)
                    .unwrap_or_default(),
            ),
            (7, write_optional(self.sequence)),
            (8, TypedData::write_list(&self.authorization)),
        ];

        asn1::message(AUTHENTICATOR, &fields)
    }
}

/// An AP-REP, which proves that the service decrypted the authenticator.
pub(crate) struct ApReply {
    pub(crate) time: Timestamp,
    pub(crate) subkey: Option<TypedData>,
    pub(crate) sequence: Option<u32>,
}

impl ApReply {
    pub(crate) fn open(bytes: &[u8], session_key: &Key) -> Option<ApReply> {
        let plain = EncryptedData::read(read_message(bytes, AP_REP)?.get(2)?)?
            .open(session_key, Usage::ApReply)?;
        let fields = Value::read(&plain)?.message(ENC_AP_REP_PART)?;
        let time = Timestamp::read(&fields, 0, 1)?;
        Some(ApReply {
            time,
            subkey: fields.optional(2, TypedData::read)?,
            sequence: fields.optional(3, Value::uint)?,
        })
    }

    pub(crate) fn seal(&self, session_key: &Key) -> Result<Vec<u8>, Error> {
        let fields = [
            (0, asn1::time(self.time.secs)),
            (1, asn1::int(self.time.micros.into())),
            (
                2,
                self.subkey
                    .as_ref()
                    .map(TypedData::write)
                    .unwrap_or_default(),
            ),
            (3, write_optional(self.sequence)),
        ];

        let encrypted = EncryptedData::new(
            session_key,
            Usage::ApReply,
            &asn1::message(ENC_AP_REP_PART, &fields),
        )?;

        Ok(asn1::message(
            AP_REP,
            &[
                (0, asn1::int(VERSION)),
                (1, asn1::int(AP_REP.into())),
                (2, encrypted.write()),
            ],
        ))
    }
}
