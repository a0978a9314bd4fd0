//! The syntax that SCRAM and OAUTHBEARER share (RFC 5801).

/// The header of a client that has neither channel binding nor an authorization id.
pub(super) const HEADER: &str = "n,,";

/// Splits a client's first message into the authorization id, which may be empty, and the rest.
pub(super) fn split_header(message: &[u8]) -> Option<(String, &str)> {
    // The flag `y` means that the client supports channel binding but the broker does not.
    let (id, rest) = str::from_utf8(message)
        .ok()?
        .strip_prefix(['n', 'y'])?
        .strip_prefix(',')?
        .split_once(',')?;
    Some((
        if id.is_empty() {
            String::new()
        } else {
            unescape(id.strip_prefix("a=")?)?
        },
        rest,
    ))
}

pub(super) fn escape(name: &str) -> String {
    name.replace('=', "=3D").replace(',', "=2C")
}

pub(super) fn unescape(escaped: &str) -> Option<String> {
    let name = escaped.replace("=2C", ",").replace("=3D", "=");
    (!name.is_empty() && !name.contains('\0') && escape(&name) == escaped).then_some(name)
}

/// Splits `key=value`. A key consists of letters.
pub(super) fn attribute(text: &str) -> Option<(&str, &str)> {
    text.split_once('=').filter(|(key, value)| {
        !key.is_empty() && key.bytes().all(|byte| byte.is_ascii_alphabetic()) && !value.is_empty()
    })
}
