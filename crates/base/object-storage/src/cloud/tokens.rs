//! Fetches credentials from an instance metadata service or a token issuer.

use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use hyper::Request;
use hyper::http::request::Builder;
use ottla_security::internal::http_client::{HttpClient, Limits, ProxyMode};
use ottla_security::internal::{Lease, read_text};
use serde_json::Value;
use url::form_urlencoded::Serializer;

use crate::error::excerpt;

/// The metadata service of all three clouds.
pub(super) const METADATA_SERVICE: &str = "http://169.254.169.254";
/// The reload interval for credentials without an expiry, whose files may be rewritten.
const RELOAD_INTERVAL_MS: i64 = 1000;

/// Sends a request without a proxy, which would see the credentials or obtain its own.
pub(super) async fn send_without_proxy(request: Builder) -> Result<String, String> {
    send_request(ProxyMode::Direct, request, String::new()).await
}

pub(super) async fn post_form(
    way: &ProxyMode,
    url: &str,
    fields: &[(&str, &str)],
) -> Result<String, String> {
    send_request(
        way.clone(),
        Request::post(url).header("content-type", "application/x-www-form-urlencoded"),
        encode_form(fields),
    )
    .await
}

pub(super) fn encode_form(fields: &[(&str, &str)]) -> String {
    Serializer::new(String::new()).extend_pairs(fields).finish()
}

async fn send_request(way: ProxyMode, request: Builder, body: String) -> Result<String, String> {
    let request = request
        .body(Bytes::from(body))
        .map_err(|_| "invalid address or token for the credentials service")?;
    let place = format!(
        "{}{}",
        request.uri().host().unwrap_or_default(),
        request
            .uri()
            .port()
            .map(|port| format!(":{port}"))
            .unwrap_or_default()
    );
    let limits = Limits {
        connect_timeout: Duration::from_secs(5),
        response_timeout: Duration::from_secs(10),
        response_bytes: 1 << 20,
    };
    let sending = HttpClient::with_proxy_mode(way, None, limits).send(request);
    let response = sending.await.map_err(|error| format!("{place}: {error}"))?;
    let text = String::from_utf8_lossy(response.body()).into_owned();
    if response.status().is_success() {
        return Ok(text);
    }
    // Report only the error code, because the rest of the body may echo the request.
    let code = json(&text)["error"]
        .as_str()
        .map(|code| format!(": {}", excerpt(code)))
        .unwrap_or_default();
    Err(format!("{place} answered {}{code}", response.status()))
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
