//! URL parsing for the HTTP client: `http:` or `https:`, without user info.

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

/// Returns the URL's host, without IPv6 brackets, and its port.
pub(super) fn host_and_port(url: &Uri) -> Option<(&str, u16)> {
    let host = url.host().filter(|_| {
        matches!(url.scheme_str(), Some("http" | "https")) && !authority(url).contains('@')
    })?;
    let port = url
        .port_u16()
        .or((host == authority(url)).then(|| if is_secure(url) { 443 } else { 80 }))?;
    Some((host.trim_matches(['[', ']']), port))
}
