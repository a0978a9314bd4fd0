//! Takes the secrets of a request out of a response that repeats them.
//!
//! The body of an error reaches the log, the task's status and the headers of dead letters.

use std::cmp::Reverse;

use hyper::HeaderMap;
use hyper::header::{ACCEPT, CONTENT_TYPE};

/// A shorter text is hardly a token, and may be a part of any word.
const MIN_SECRET_BYTES: usize = 8;

/// Returns a body without the request's path and the values of its parameters and headers.
pub(super) fn without_request(body: String, url: &str, headers: &HeaderMap) -> String {
    let target = url.match_indices('/').nth(2).map_or("", |(at, _)| &url[at..]);
    let path = target.split('?').next().unwrap_or_default();
    let query = url.split_once('?').map_or("", |(_, query)| query);
    let mut secrets: Vec<&str> = query.split('&').map(|pair| pair.split_once('=').map_or(pair, |(_, value)| value)).collect();
    secrets.push(path);
    for (name, value) in headers {
        if *name != ACCEPT && *name != CONTENT_TYPE {
            // A server may name a token without the scheme before it.
            let value = value.to_str().unwrap_or_default();
            secrets.extend([value, value.rsplit(' ').next().unwrap_or_default()]);
        }
    }
    secrets.retain(|secret| secret.len() >= MIN_SECRET_BYTES);
    secrets.sort_by_key(|secret| Reverse(secret.len()));
    secrets.into_iter().fold(body, |body, secret| body.replace(secret, "[hidden]"))
}

#[cfg(test)]
mod tests {
    use hyper::header::{AUTHORIZATION, HeaderValue};

    use super::*;

    #[test]
    fn a_body_loses_the_secrets_of_its_request_and_nothing_else() {
        let mut headers = HeaderMap::new();
        headers.insert(AUTHORIZATION, HeaderValue::from_static("Bearer abcdefgh"));
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
        for (body, shown) in [
            ("authorization=Bearer abcdefgh", "authorization=[hidden]"),
            ("the key abcdefgh is over its quota", "the key [hidden] is over its quota"),
            (r#"{"status":500,"path":"/hooks/T0/s3cret"}"#, r#"{"status":500,"path":"[hidden]"}"#),
            ("/hooks/T0/s3cret?v=1&sig=12345678", "[hidden]?v=1&sig=[hidden]"),
            ("line 1 is not application/json", "line 1 is not application/json"),
        ] {
            assert_eq!(without_request(body.to_owned(), "https://host/hooks/T0/s3cret?v=1&sig=12345678", &headers), shown);
        }
    }
}
