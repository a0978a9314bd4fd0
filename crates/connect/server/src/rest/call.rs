//! A REST request with its parsed path and query.

use std::borrow::Cow;

use bytes::Bytes;
use hyper::header::CONTENT_TYPE;
use hyper::{Request, StatusCode};
use ottla_service::routes::segments;
use percent_encoding::percent_decode_str;

use super::error::{RestError, Result};

fn percent_decode(text: &str) -> Result<String> {
    percent_decode_str(text)
        .decode_utf8()
        .map(Cow::into_owned)
        .map_err(|_| RestError::bad_request("The URL is not UTF-8"))
}

pub(super) fn decoded_segments(path: &str) -> Result<Vec<String>> {
    segments(path).into_iter().map(percent_decode).collect()
}

pub(super) struct Call<'a> {
    pub(super) request: &'a Request<Bytes>,
    pub(super) path: Vec<String>,
    query: Vec<(String, String)>,
}

impl<'a> Call<'a> {
    pub(super) fn new(request: &'a Request<Bytes>) -> Result<Call<'a>> {
        let path = decoded_segments(request.uri().path())?;
        if path.iter().any(String::is_empty) {
            return Err(RestError::from_status(StatusCode::NOT_FOUND));
        }

        let mut query = Vec::new();
        for pair in request
            .uri()
            .query()
            .unwrap_or_default()
            .replace('+', " ")
            .split_terminator('&')
        {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            query.push((percent_decode(name)?, percent_decode(value)?));
        }

        Ok(Call {
            request,
            path,
            query,
        })
    }

    pub(super) fn parameters(&self, name: &str) -> Vec<&str> {
        self.query
            .iter()
            .filter(|(given, _)| given == name)
            .map(|(_, value)| value.as_str())
            .collect()
    }

    pub(super) fn parameter(&self, name: &str) -> Option<&str> {
        self.parameters(name).first().copied()
    }

    pub(super) fn has_other_parameters(&self, known: &[&str]) -> bool {
        self.query
            .iter()
            .any(|(name, _)| !known.contains(&name.as_str()))
    }

    /// Differs: Java treats anything but `true` as false, so `onlyFailed=1` restarts healthy tasks.
    pub(super) fn flag(&self, name: &str) -> Result<Option<bool>> {
        let invalid =
            |_| RestError::bad_request(format!("The parameter {name} takes true or false"));
        self.parameter(name)
            .map(|value| value.to_ascii_lowercase().parse().map_err(invalid))
            .transpose()
    }

    pub(super) fn header(&self, name: &str) -> Option<&'a str> {
        self.request.headers().get(name)?.to_str().ok()
    }

    /// Returns the body, whose content type must be JSON.
    pub(super) fn body(&self) -> Result<&'a [u8]> {
        let is_json = |text: &str| {
            text.split(';')
                .next()
                .unwrap_or_default()
                .trim()
                .eq_ignore_ascii_case("application/json")
        };
        if self.header(CONTENT_TYPE.as_str()).is_some_and(is_json) {
            return Ok(self.request.body());
        }
        let message =
            "HTTP 415 Unsupported Media Type: send the header Content-Type: application/json";
        Err(RestError::Status(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            message.to_owned(),
        ))
    }
}
