//! Fetches credentials from an instance metadata service or a token issuer.

use std::path::Path;

use hyper::Request;
pub(super) use ottla_security::http::{METADATA_SERVICE, send_without_proxy};
use ottla_security::http::{ProxyMode, request_credentials};
use ottla_security::renewal::Lease;
use ottla_security::text_file::read_text;
use serde_json::Value;
use url::form_urlencoded::Serializer;

/// The reload interval for credentials without an expiry, whose files may be rewritten.
const RELOAD_INTERVAL_MS: i64 = 1000;

pub(super) async fn post_form(
    way: &ProxyMode,
    url: &str,
    fields: &[(&str, &str)],
) -> Result<String, String> {
    request_credentials(
        way.clone(),
        Request::post(url).header("content-type", "application/x-www-form-urlencoded"),
        encode_form(fields),
    )
    .await
}

pub(super) fn encode_form(fields: &[(&str, &str)]) -> String {
    Serializer::new(String::new()).extend_pairs(fields).finish()
}

/// Returns null for anything that is not JSON.
pub(super) fn json(text: &str) -> Value {
    serde_json::from_str(text).unwrap_or_default()
}

pub(super) fn read_file(path: &str) -> Result<String, String> {
    Ok(read_text(Path::new(path))?.trim().to_owned())
}

/// Parses an OAuth 2 token response. Azure encodes numbers as strings.
pub(super) fn access_token(response: &str, now_ms: i64) -> Result<Lease<String>, String> {
    let response = json(response);
    let token = response["access_token"]
        .as_str()
        .ok_or("the response has no access_token")?;
    let seconds = |name: &str| {
        response[name]
            .as_i64()
            .or_else(|| response[name].as_str()?.parse().ok())
    };
    let millis = |name: &str| seconds(name).map(|seconds| seconds.saturating_mul(1000));
    Ok(lease(
        token.to_owned(),
        millis("expires_on").or(millis("expires_in").map(|left| left.saturating_add(now_ms))),
        now_ms,
    ))
}

/// Wraps credentials in a lease that is renewed halfway to their expiry.
pub(super) fn lease<T>(value: T, expires_at_ms: Option<i64>, now_ms: i64) -> Lease<T> {
    let keep_ms = expires_at_ms
        .map_or(0, |at_ms| at_ms.saturating_sub(now_ms) / 2)
        .max(RELOAD_INTERVAL_MS);
    Lease {
        value,
        renew_at_ms: now_ms.saturating_add(keep_ms),
        expires_at_ms: expires_at_ms.unwrap_or(i64::MAX),
    }
}
