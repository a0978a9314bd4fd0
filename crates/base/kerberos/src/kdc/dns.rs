//! DNS lookups of a realm's KDCs (SRV records, RFC 2782) and of fully qualified host names.
//!
//! Hand-written because the system resolver has no safe SRV API and a library would be slow to
//! build. A spoofed response can only deny service, since KDCs are authenticated by their keys.

use std::cmp::Reverse;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::net;
use crate::binary::{Cursor, read_file};
use crate::crypto::random;

const SRV: u16 = 33;
const RESEND_INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(3);

pub(super) fn name_servers() -> Vec<SocketAddr> {
    let file = read_file(Path::new("/etc/resolv.conf"), 1 << 20).unwrap_or_default();
    let address = |line: &str| {
        line.strip_prefix("nameserver")?
            .split_whitespace()
            .next()?
            .parse()
            .ok()
    };
    String::from_utf8_lossy(&file)
        .lines()
        .filter_map(address)
        .map(|ip| SocketAddr::new(ip, 53))
        .take(3)
        .collect()
}

/// Returns the SRV targets of `name` in priority order, or `None` if no server responds.
pub(super) async fn lookup_srv(
    name_servers: &[SocketAddr],
    name: &str,
) -> Option<Vec<(String, u16)>> {
    let Some(query) = query(name) else {
        return Some(Vec::new());
    };
    for &server in name_servers {
        let ask = async {
            let answer = net::request_udp(server, &query, RESEND_INTERVAL)
                .await
                .ok()?;
            let is_truncated = answer.get(2)? & 2 != 0;
            if is_truncated {
                net::request_tcp(server, &query, 2).await.ok()
            } else {
                Some(answer)
            }
        };

        let answer = tokio::time::timeout(TIMEOUT, ask).await.ok().flatten();
        // The first two bytes are the query id, which the answer must repeat.
        if let Some(found) = answer
            .filter(|answer| answer.starts_with(&query[..2]))
            .and_then(|answer| parse(&answer))
        {
            return Some(found);
        }
    }

    None
}

fn query(name: &str) -> Option<Vec<u8>> {
    // The DNS header: a random id, the recursion-desired flag, and one question.
    let mut query = [&random::<2>().ok()?[..], &[1, 0, 0, 1, 0, 0, 0, 0, 0, 0]].concat();
    for label in name.trim_end_matches('.').split('.') {
        query.push(
            u8::try_from(label.len())
                .ok()
                .filter(|len| (1..64).contains(len))?,
        );
        query.extend(label.bytes());
    }
    query.extend([0, 0, SRV as u8, 0, 1]);
    (name.len() < 254).then_some(query)
}

/// Returns the hosts and ports of an SRV response, by priority and then by descending weight.
/// Returns `None` if the response is malformed or not definitive.
pub(crate) fn parse(message: &[u8]) -> Option<Vec<(String, u16)>> {
    let mut rest = Cursor(message);
    let _id = rest.u16()?;
    let flags = rest.u16()?;
    let questions = rest.u16()?;
    let answers = rest.u16()?;
    let _other_counts = rest.u32()?;

    // The mask keeps the response bit and the code. Only NOERROR (0) and NXDOMAIN (3) are
    // definitive.
    if !matches!(flags & 0x800f, 0x8000 | 0x8003) {
        return None;
    }

    for _ in 0..questions {
        read_name(&mut rest, message)?;
        let _type_and_class = rest.u32()?;
    }

    let mut found = Vec::new();
    for _ in 0..answers {
        read_name(&mut rest, message)?;
        let kind = rest.u16()?;
        let _class = rest.u16()?;
        let _lifetime = rest.u32()?;

        let mut data = Cursor(rest.read_u16_prefixed()?);
        if kind == SRV {
            let priority = data.u16()?;
            let weight = data.u16()?;
            let port = data.u16()?;
            found.push((
                (priority, Reverse(weight)),
                read_name(&mut data, message)?,
                port,
            ));
        }
    }

    found.sort_by_key(|(rank, ..)| *rank);
    Some(
        found
            .into_iter()
            .filter(|(_, host, _)| !host.is_empty())
            .map(|(_, host, port)| (host, port))
            .collect(),
    )
}

/// Reads a DNS name, following compression pointers into `message`, which may form a loop.
fn read_name<'a>(start: &mut Cursor<'a>, message: &'a [u8]) -> Option<String> {
    let mut pointer_target = None;
    let mut labels = Vec::new();
    for _ in 0..128 {
        let rest = pointer_target.as_mut().unwrap_or(&mut *start);
        match rest.u8()? {
            0 => return Some(labels.join(".")),
            len @ 1..64 => labels.push(str::from_utf8(rest.take(len.into())?).ok()?),
            high => {
                let offset = u16::from_be_bytes([high.checked_sub(0xc0)?, rest.u8()?]);
                pointer_target = Some(Cursor(message.get(offset.into()..)?));
            }
        }
    }
    None
}

/// Resolves a short host name to an FQDN. Like Java, requires the FQDN to start with the short
/// name, so that a spoofed record cannot redirect to another host's service.
pub(crate) async fn resolve_fqdn(host: &str) -> Option<String> {
    let host = host.to_owned();
    let look_up = move || {
        let name = dns_lookup::lookup_addr(&dns_lookup::lookup_host(&host).ok()?.next()?)
            .ok()?
            .to_ascii_lowercase();
        name.strip_prefix(&host)?.starts_with('.').then_some(name)
    };
    tokio::time::timeout(TIMEOUT, tokio::task::spawn_blocking(look_up))
        .await
        .ok()?
        .ok()?
}
