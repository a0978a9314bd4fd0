//! Parses URIs strictly by RFC 2396, as `java.net.URI` does.

use std::net::{Ipv4Addr, Ipv6Addr};

/// URI components, still percent-encoded. An opaque URI such as `mailto:ann@example.com` has only a
/// scheme and a fragment.
#[derive(Default)]
pub(super) struct Uri<'a> {
    pub(super) scheme: Option<&'a str>,
    pub(super) host: Option<&'a str>,
    pub(super) port: Option<i32>,
    pub(super) path: Option<&'a str>,
    pub(super) query: Option<&'a str>,
    pub(super) fragment: Option<&'a str>,
}

const RESERVED: &str = ";/?:@&=+$,[]";

/// Accepts only unreserved characters, escapes, visible non-ASCII characters and `also`.
fn validate_component<'a>(part: &'a str, also: &str) -> Option<&'a str> {
    let is_allowed = |(index, character): (usize, char)| match character {
        '%' => part
            .as_bytes()
            .get(index + 1..index + 3)
            .is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)),
        '\0'..='\x7f' => {
            character.is_ascii_alphanumeric()
                || "_-!.~'()*".contains(character)
                || also.contains(character)
        }
        _ => !character.is_control() && !character.is_whitespace(),
    };
    part.char_indices().all(is_allowed).then_some(part)
}

impl<'a> Uri<'a> {
    pub(super) fn parse(text: &'a str) -> Option<Uri<'a>> {
        let mut uri = Uri::default();
        let mut rest = text;
        if let Some((before, fragment)) = rest.split_once('#') {
            (rest, uri.fragment) = (before, Some(validate_component(fragment, RESERVED)?));
        }

        if let Some((scheme, after)) = rest
            .split_once(':')
            .filter(|(scheme, _)| !scheme.contains(['/', '?']))
        {
            let is_valid = scheme.starts_with(|first: char| first.is_ascii_alphabetic())
                && scheme
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || b"+-.".contains(&byte));
            (rest, uri.scheme) = (after, Some(is_valid.then_some(scheme)?));
            // An opaque URI, such as `mailto:x`, has no path, query or authority.
            if !rest.starts_with('/') {
                return validate_component(rest, RESERVED)
                    .filter(|rest| !rest.is_empty())
                    .map(|_| uri);
            }
        }

        if let Some((before, query)) = rest.split_once('?') {
            (rest, uri.query) = (before, Some(validate_component(query, RESERVED)?));
        }

        if let Some(after) = rest.strip_prefix("//") {
            let authority;
            (authority, rest) = after.split_at(after.find('/').unwrap_or(after.len()));
            match parse_host_port(authority) {
                Some((host, port)) => (uri.host, uri.port) = (Some(host), port),
                None if after.is_empty() && uri.query.or(uri.fragment).is_none() => return None,
                // Any other authority is allowed, but has neither host nor port.
                None => _ = validate_component(authority, "$,;:@&=+")?,
            }
        }

        uri.path = Some(validate_component(rest, ":@&=+$,;/")?);
        Some(uri)
    }
}

fn parse_host_port(authority: &str) -> Option<(&str, Option<i32>)> {
    let (user, address) = authority.split_once('@').unwrap_or(("", authority));
    validate_component(user, ";:&=+$,")?;

    let end = if address.starts_with('[') {
        address.find(']')? + 1
    } else {
        address.find(':').unwrap_or(address.len())
    };
    let (host, port) = address.split_at(end);
    let port = match port {
        "" | ":" => None,
        _ => Some(
            port.strip_prefix(':')
                .filter(|digits| digits.bytes().all(|byte| byte.is_ascii_digit()))?
                .parse()
                .ok()?,
        ),
    };

    let is_valid = match host.strip_prefix('[') {
        Some(inside) => inside.split([']', '%']).next()?.parse::<Ipv6Addr>().is_ok(),
        None => {
            host.parse::<Ipv4Addr>().is_ok() || is_host_name(host.strip_suffix('.').unwrap_or(host))
        }
    };
    is_valid.then_some((host, port))
}

fn is_host_name(name: &str) -> bool {
    let is_label = |label: &str| {
        !label.is_empty()
            && label.trim_matches('-') == label
            && label
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || byte == b'-')
    };
    name.split('.').all(is_label)
        && name
            .rsplit_once('.')
            .is_none_or(|(_, last)| last.starts_with(|first: char| first.is_ascii_alphabetic()))
}
