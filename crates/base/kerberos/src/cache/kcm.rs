//! A read-only client for KCM ticket caches such as SSSD's, the default on Fedora and RHEL.

use std::io::{self, Read, Write};
use std::time::Duration;

use super::format::{self, Contents};
use crate::binary::{Cursor, with_u32_length};

const GET_PRINCIPAL: u8 = 8;
const GET_CRED_UUID_LIST: u8 = 9;
const GET_CRED_BY_UUID: u8 = 10;
const GET_DEFAULT_CACHE: u8 = 20;

const TIMEOUT: Duration = Duration::from_secs(5);
const MAX_REPLY_BYTES: u32 = 10 << 20;
const MAX_TICKETS: usize = 10_000;

/// Reads the cache `name`, or the user's default cache if `name` is empty.
pub(super) fn read(socket: &str, name: &str) -> io::Result<Contents> {
    let mut daemon = ottla_sys::sockets::connect_local(socket.as_ref())
        .map_err(|error| io::Error::other(format!("no KCM daemon at {socket}: {error}")))?;
    daemon.set_read_timeout(Some(TIMEOUT))?;
    daemon.set_write_timeout(Some(TIMEOUT))?;
    let missing = || io::Error::from(io::ErrorKind::NotFound);
    let name = if name.is_empty() {
        call(&mut daemon, GET_DEFAULT_CACHE, &[])?.ok_or_else(missing)?
    } else {
        name.into()
    };
    // Requests take the name with exactly one terminating NUL.
    let name = [
        name.split(|byte| *byte == 0).next().unwrap_or_default(),
        &[0],
    ]
    .concat();
    let owner = call(&mut daemon, GET_PRINCIPAL, &name)?
        .and_then(|reply| format::read_principal(&mut Cursor(&reply)))
        .ok_or_else(missing)?;

    let id_list = call(&mut daemon, GET_CRED_UUID_LIST, &name)?.ok_or_else(missing)?;
    let (ids, _) = id_list.as_chunks::<16>();

    let mut tickets = Vec::new();
    for id in ids.iter().take(MAX_TICKETS) {
        let reply = call(&mut daemon, GET_CRED_BY_UUID, &[&name[..], id].concat())?;
        tickets.extend(
            reply
                .and_then(|reply| format::read_ticket(&mut Cursor(&reply), false))
                .filter(|ticket| ticket.service.granted_realm().is_some()),
        );
    }

    Ok(Contents { owner, tickets })
}

/// Sends a KCM request. Returns `None` on an error response, such as for a missing entry.
fn call(
    daemon: &mut (impl Read + Write),
    operation: u8,
    arguments: &[u8],
) -> io::Result<Option<Vec<u8>>> {
    // The request header: protocol version 2.0 and a 16-bit opcode.
    daemon.write_all(&with_u32_length(
        &[&[2, 0, 0, operation], arguments].concat(),
    ))?;

    let mut read_u32 = || {
        let mut bytes = [0; 4];
        daemon
            .read_exact(&mut bytes)
            .map(|()| u32::from_be_bytes(bytes))
    };
    let len = read_u32()?;
    let status = read_u32()?;
    if status != 0 || len > MAX_REPLY_BYTES {
        return Err(io::Error::other(format!(
            "the KCM daemon failed with status {} and {len} bytes",
            status as i32
        )));
    }

    let mut reply = vec![0; len as usize];
    daemon.read_exact(&mut reply)?;
    // The reply starts with the status of the operation itself, where zero is success.
    Ok(reply.strip_prefix(&[0; 4]).map(<[u8]>::to_vec))
}
