//! The URLs that the client takes: `http:` or `https:`, without a user.

use hyper::Uri;

/// Returns `None` unless `text` is an HTTP or HTTPS URL without user info.
pub(crate) fn parse_url(text: &str) -> Option<Uri> {
    text.parse().ok().filter(|url| host_and_port(url).is_some())
}

pub(crate) fn is_secure(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

pub(crate) fn authority(url: &Uri) -> &str {
    url.authority().map_or("", |authority| authority.as_str())
}

/// The host has no brackets.
pub(super) fn host_and_port(url: &Uri) -> Option<(&str, u16)> {
    let host = url.host().filter(|_| matches!(url.scheme_str(), Some("http" | "https")) && !authority(url).contains('@'))?;
    let port = url.port_u16().or((host == authority(url)).then(|| if is_secure(url) { 443 } else { 80 }))?;
    Some((host.trim_matches(['[', ']']), port))
}
