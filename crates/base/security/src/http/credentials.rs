//! Asks a cloud's metadata service or token issuer for credentials.

use std::time::Duration;

use bytes::Bytes;
use hyper::http::request::Builder;
use serde_json::Value;

use super::client::{HttpClient, Limits};
use super::connector::ProxyMode;
use crate::quote::quote;

/// The metadata service of all three clouds.
pub const METADATA_SERVICE: &str = "http://169.254.169.254";

/// Sends a request without a proxy, which would see the credentials or obtain its own.
pub async fn send_without_proxy(request: Builder) -> Result<String, String> {
    request_credentials(ProxyMode::Direct, request, String::new()).await
}

/// Sends one request, and returns the body of a successful response.
pub async fn request_credentials(
    way: ProxyMode,
    request: Builder,
    body: String,
) -> Result<String, String> {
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
    let body: Value = serde_json::from_str(&text).unwrap_or_default();
    let code = body["error"]
        .as_str()
        .map(|code| format!(": {}", quote(code).trim_matches('"')))
        .unwrap_or_default();
    Err(format!("{place} answered {}{code}", response.status()))
}
