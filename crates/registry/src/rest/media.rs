//! The media types of requests and responses.

use hyper::HeaderMap;
use hyper::header::{ACCEPT, CONTENT_TYPE};

use crate::rules::error::{ApiError, Result};

/// The supported response media types, in order of preference. All use the same body.
pub(super) const TYPES: [&str; 3] = [
    "application/vnd.schemaregistry.v1+json",
    "application/vnd.schemaregistry+json",
    "application/json",
];

/// Returns the supported media type with the highest weight in the `Accept` header.
pub(super) fn negotiate(headers: &HeaderMap) -> Result<&'static str> {
    let ranges = headers
        .get_all(ACCEPT)
        .iter()
        .flat_map(|value| value.to_str().unwrap_or_default().split(','));
    let mut ranges = ranges.filter(|range| !range.trim().is_empty()).peekable();
    if ranges.peek().is_none() {
        return Ok(TYPES[0]);
    }

    let offers = ranges.filter_map(|range| {
        let mut parts = range.split(';').map(str::trim);
        let name = parts.next()?;
        let weight = parts
            .find_map(|part| part.strip_prefix("q=")?.parse::<f32>().ok())
            .unwrap_or(1.0);
        let exact = TYPES
            .iter()
            .position(|known| known.eq_ignore_ascii_case(name));
        let index = exact.or(["*", "*/*", "application/*"].contains(&name).then_some(0))?;
        // Negate the weight, so that `min` picks the highest, and then the first in `TYPES`.
        (weight > 0.0).then_some((-(weight * 1000.0) as i32, index))
    });

    offers
        .min()
        .map(|(_, index)| TYPES[index])
        .ok_or_else(|| ApiError::new(406, "HTTP 406 Not Acceptable"))
}

pub(super) fn check_content_type(headers: &HeaderMap) -> Result<()> {
    let name = headers
        .get(CONTENT_TYPE)
        .and_then(|value| value.to_str().ok()?.split(';').next())
        .unwrap_or_default()
        .trim();
    if TYPES
        .iter()
        .chain(&["application/octet-stream", "application/*", "*/*", ""])
        .any(|known| known.eq_ignore_ascii_case(name))
    {
        return Ok(());
    }
    Err(ApiError::new(415, "HTTP 415 Unsupported Media Type"))
}
