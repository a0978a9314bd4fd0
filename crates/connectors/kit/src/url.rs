//! URL validation, and percent-encoding for URLs and forms.

use hyper::Uri;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// All but the unreserved characters of RFC 3986.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Parses an absolute URL. The error message omits the URL.
pub fn parse(text: &str) -> Result<Uri, &'static str> {
    const INVALID_URL_ERROR: &str =
        "expected http://HOST[:PORT][/PATH] or https://HOST[:PORT][/PATH]";
    let url: Uri = text.parse().map_err(|_| INVALID_URL_ERROR)?;
    let authority = url
        .authority()
        .filter(|_| matches!(url.scheme_str(), Some("http" | "https")))
        .ok_or(INVALID_URL_ERROR)?;
    if authority.as_str().contains('@') {
        return Err(
            "the URL holds a login, which everybody could read in the config: move it to the keys \
             for the user and the password",
        );
    }
    let has_valid_port = authority.port_u16().is_some() || authority.as_str() == authority.host();
    if authority.host().is_empty() || !has_valid_port || text.contains('#') {
        Err(INVALID_URL_ERROR)
    } else {
        Ok(url)
    }
}

/// Returns a URL to which a path can be appended.
pub fn parse_base(text: &str) -> Result<String, &'static str> {
    match parse(text)?.query() {
        Some(_) => Err("the URL must not have a query"),
        None => Ok(text.trim_end_matches('/').to_owned()),
    }
}

/// Returns the scheme, the host and the port, which are all that a message may show.
pub fn server(url: &Uri) -> String {
    format!(
        "{}://{}",
        url.scheme_str().unwrap_or_default(),
        url.authority().map_or("", |authority| authority.as_str())
    )
}

/// Percent-encodes text as a single path segment or query value.
pub fn escape(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

/// URL-encodes fields as a query string or form body.
pub fn form(fields: &[(&str, &str)]) -> String {
    fields
        .iter()
        .map(|(name, value)| format!("{}={}", escape(name), escape(value)))
        .collect::<Vec<_>>()
        .join("&")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_must_be_absolute_and_without_credentials() {
        assert_eq!(
            parse_base("https://[::1]:9200/search/").as_deref(),
            Ok("https://[::1]:9200/search")
        );

        for wrong in [
            "",
            "localhost:9200",
            "ftp://a",
            "http://a:b",
            "http://a:99999",
            "http://a/?b",
            "http://a/#b",
            "http://u:p@a",
        ] {
            assert!(parse_base(wrong).is_err(), "{wrong}");
        }

        assert_eq!(
            server(&parse("https://a:1/secret?token=b").unwrap()),
            "https://a:1"
        );
    }
}
