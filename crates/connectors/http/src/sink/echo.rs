//! Redacts request secrets that a response echoes back.
//!
//! Error response bodies end up in the log, the task status and dead letter headers.

use std::cmp::Reverse;

use hyper::HeaderMap;
use hyper::header::{ACCEPT, CONTENT_TYPE};
use percent_encoding::percent_decode_str;

/// A shorter string is unlikely to be a token, and could match inside any word.
const MIN_SECRET_BYTES: usize = 8;
/// A shorter path segment is more likely a word, such as `notifications`, than a token.
const MIN_SEGMENT_BYTES: usize = 16;

/// Returns a string as sent, URL-decoded, and JSON-escaped in the styles of PHP and Gson.
fn encoded_variants(sent: &str) -> impl Iterator<Item = String> + use<> {
    let decoded = percent_decode_str(sent).decode_utf8_lossy().into_owned();
    [sent.to_owned(), decoded]
        .into_iter()
        .flat_map(|text| [text.replace('/', r"\/"), text.replace('=', r"\u003d"), text])
}

/// Redacts the request's path, query values and header values in a response body.
pub(super) fn redact_request(body: String, url: &str, headers: &HeaderMap) -> String {
    // The third slash, after the two of the scheme, starts the path.
    let target = url
        .match_indices('/')
        .nth(2)
        .map_or("", |(at, _)| &url[at..]);
    let path = target.split('?').next().unwrap_or_default();
    let query = url.split_once('?').map_or("", |(_, query)| query);
    let mut secrets: Vec<&str> = query
        .split('&')
        .map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value))
        .collect();
    secrets.push(path);
    secrets.extend(
        path.split('/')
            .filter(|segment| segment.len() >= MIN_SEGMENT_BYTES),
    );

    for (name, value) in headers {
        if *name != ACCEPT && *name != CONTENT_TYPE {
            // A server may echo a token without its scheme, such as `Bearer`.
            let value = value.to_str().unwrap_or_default();
            secrets.extend([value, value.rsplit(' ').next().unwrap_or_default()]);
        }
    }

    secrets.retain(|secret| secret.len() >= MIN_SECRET_BYTES);
    let mut secrets: Vec<String> = secrets.into_iter().flat_map(encoded_variants).collect();
    // Replace long secrets first, because they may contain shorter ones.
    secrets.sort_by_key(|secret| Reverse(secret.len()));
    secrets
        .into_iter()
        .fold(body, |body, secret| body.replace(&secret, "[hidden]"))
}

#[cfg(test)]
mod tests {
    use hyper::header::{AUTHORIZATION, HeaderValue};

    use super::*;

    #[test]
    fn only_request_secrets_are_redacted_from_a_body() {
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, HeaderValue::from_static("Bearer abcdefgh"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));

        for (body, shown) in [
            ("authorization=Bearer abcdefgh", "authorization=[hidden]"),
            (
                "the key abcdefgh is over its quota",
                "the key [hidden] is over its quota",
            ),
            (
                r#"{"status":500,"path":"/hooks/T0/s3cret"}"#,
                r#"{"status":500,"path":"[hidden]"}"#,
            ),
            (
                "/hooks/T0/s3cret?v=1&sig=12345678",
                "[hidden]?v=1&sig=[hidden]",
            ),
            (
                "line 1 is not application/json",
                "line 1 is not application/json",
            ),
        ] {
            assert_eq!(
                redact_request(
                    body.to_owned(),
                    "https://host/hooks/T0/s3cret?v=1&sig=12345678",
                    &headers
                ),
                shown
            );
        }
    }

    #[test]
    fn a_secret_is_found_when_it_is_decoded_or_escaped_or_a_part_of_the_path() {
        let mut headers = HeaderMap::new();
        headers.insert(
            AUTHORIZATION,
            HeaderValue::from_static("Basic dTpz/WNyZXQ="),
        );

        let url = "https://host/messages/0123456789abcdef?sig=abc%2Bdefg%3D";
        for (body, shown) in [
            (
                r"Basic dTpz\/WNyZXQ= at \/messages\/0123456789abcdef",
                "[hidden] at [hidden]",
            ),
            (r"Basic dTpz/WNyZXQ\u003d", "[hidden]"),
            (
                "the signature abc+defg= has expired",
                "the signature [hidden] has expired",
            ),
            (
                "too many messages for 0123456789abcdef",
                "too many messages for [hidden]",
            ),
        ] {
            assert_eq!(redact_request(body.to_owned(), url, &headers), shown);
        }
    }
}
