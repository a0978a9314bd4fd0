//! The ticket cache file format, versions 3 and 4. KCM and the keyring use version 4 encoding.

use crate::binary::Cursor;
use crate::messages::{TicketTimes, TypedData};
use crate::principal::Principal;

pub(crate) struct Contents {
    pub(crate) owner: Principal,
    pub(crate) tickets: Vec<CachedTicket>,
}

/// A raw cache entry with a key of any type. Entries in realm `X-CACHECONF:` are cache settings.
pub(crate) struct CachedTicket {
    pub(crate) client: Principal,
    pub(crate) service: Principal,
    pub(crate) key: TypedData,
    pub(crate) times: TicketTimes,
    pub(crate) flags: u32,
    pub(crate) ticket: Vec<u8>,
}

pub(crate) fn parse_file(bytes: &[u8]) -> Option<Contents> {
    let mut file = Cursor(bytes);
    let version = file
        .u16()
        .filter(|version| matches!(version, 0x0503 | 0x0504))?;
    if version == 0x0504 {
        // Skip the header fields.
        file.read_u16_prefixed()?;
    }
    let owner = read_principal(&mut file)?;
    // Stop at the first incomplete ticket, which another program may still be appending.
    Some(Contents {
        owner,
        tickets: std::iter::from_fn(|| read_ticket(&mut file, version == 0x0503)).collect(),
    })
}

pub(crate) fn read_principal(bytes: &mut Cursor<'_>) -> Option<Principal> {
    let _name_type = bytes.u32()?;
    let count = bytes.u32().filter(|count| *count <= 255)?;
    let mut text = || Some(String::from_utf8_lossy(bytes.read_u32_prefixed()?).into_owned());
    let realm = text()?;
    Some(Principal {
        components: (0..count).map(|_| text()).collect::<Option<_>>()?,
        realm,
    })
}

/// Reads one credential. `repeats_enctype` is for version 3, which stores the key type twice.
pub(crate) fn read_ticket(bytes: &mut Cursor<'_>, repeats_enctype: bool) -> Option<CachedTicket> {
    let client = read_principal(bytes)?;
    let service = read_principal(bytes)?;
    if repeats_enctype {
        bytes.u16()?;
    }

    let key = TypedData {
        kind: i64::from(bytes.u16()? as i16),
        bytes: bytes.read_u32_prefixed()?.to_vec(),
    };
    let mut time = || bytes.u32().map(i64::from);
    let authenticated = time()?;
    let start = time()?;
    let end = time()?;
    let renew_till = time()?;
    let times = TicketTimes {
        start: if start == 0 { authenticated } else { start },
        end,
        renew_till,
    };
    let _is_user_to_user = bytes.u8()?;

    let flags = bytes.u32()?;
    for _addresses_then_authorization in 0..2 {
        for _ in 0..bytes.u32()? {
            bytes.u16()?;
            bytes.read_u32_prefixed()?;
        }
    }

    let ticket = bytes.read_u32_prefixed()?.to_vec();
    let _second_ticket = bytes.read_u32_prefixed()?;

    Some(CachedTicket {
        client,
        service,
        key,
        times,
        flags,
        ticket,
    })
}
