//! A parsed REST request: its path without the context prefix, its parameters and its body.

use bytes::Bytes;
use hyper::Uri;
use ottla_schema::names;
use ottla_service::caller::Caller;
use ottla_wire::common::text::bytes_without_mark;
use percent_encoding::percent_decode_str;
use serde_json::Value;

use crate::rules::error::{ApiError, Result};
use crate::store::{SearchLimits, Store};

#[derive(Debug, Default)]
pub(super) struct ApiRequest {
    /// The decoded segments of the path.
    pub(super) path: Vec<String>,
    /// The context named by a `/contexts/NAME` path prefix, if any.
    context: Option<String>,
    query: Vec<(String, String)>,
    pub(super) body: Bytes,
    pub(super) caller: Caller,
}

impl ApiRequest {
    pub(super) fn new(uri: &Uri, body: Bytes, caller: Caller) -> Result<ApiRequest> {
        let mut call = ApiRequest {
            body,
            caller,
            ..ApiRequest::default()
        };

        // Some clients send two leading slashes if the registry URL ends in one.
        let path = uri.path().trim_start_matches('/');
        if path.contains("//") {
            return Err(ApiError::bad_request(
                "The path has an empty segment".to_owned(),
            ));
        }

        call.path = path
            .split_terminator('/')
            .map(percent_decode_utf8)
            .collect::<Result<_>>()?;

        for pair in uri
            .query()
            .unwrap_or_default()
            .replace('+', " ")
            .split('&')
            .filter(|pair| !pair.is_empty())
        {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            call.query
                .push((percent_decode_utf8(name)?, percent_decode_utf8(value)?));
        }

        if let [first, name, rest @ ..] = call.path.as_slice()
            && first == "contexts"
        {
            let has_colon = |name| {
                ApiError::bad_request(format!("Context name '{name}' cannot contain a colon"))
            };
            let context = names::parse_context_segment(name).map_err(has_colon)?;
            // With no further segments, the path names the context itself.
            if !rest.is_empty() || context == names::DEFAULT_CONTEXT {
                call.path.drain(..2);
            }
            call.context = Some(context);
        }

        Ok(call)
    }

    /// Qualifies a subject or prefix with the URL's context, unless it already has a context.
    pub(super) fn qualify(&self, subject: &str) -> String {
        match &self.context {
            Some(context) if !names::is_qualified(subject) => names::join(context, subject),
            _ => subject.to_owned(),
        }
    }

    pub(super) fn has_context(&self) -> bool {
        self.context.is_some()
    }

    /// Returns the subject in `/subjects/{subject}`, resolving aliases.
    pub(super) fn subject(&self, store: &Store) -> String {
        store.resolve_alias(&self.qualify(self.segment_after_subjects(1)))
    }

    /// Returns the number in `subjects/{subject}/versions/{version}`, and -1 for the latest.
    pub(super) fn version(&self) -> Result<i32> {
        let text = self.segment_after_subjects(3);
        let number = if text.trim().eq_ignore_ascii_case("latest") {
            Some(-1)
        } else {
            text.trim().parse().ok()
        };
        number
            .filter(|number| *number > 0 || *number == -1)
            .ok_or_else(|| {
                let allowed = "Allowed values are between [1, 2^31-1] and the string \"latest\"";
                ApiError::new(
                    42202,
                    format!("The specified version '{text}' is not a valid version id. {allowed}"),
                )
            })
    }

    fn segment_after_subjects(&self, distance: usize) -> &str {
        self.segment(usize::from(self.segment(0) == "compatibility") + distance)
    }

    /// Returns the path segment at `index`, or "" if there is none.
    pub(super) fn segment(&self, index: usize) -> &str {
        self.path.get(index).map_or("", String::as_str)
    }

    /// Returns the scope in `/config/{subject}` or `/mode/{subject}`.
    pub(super) fn scope(&self) -> String {
        names::normalize(&self.qualify(self.segment(1)))
    }

    /// Returns the id in `/schemas/ids/{id}`, and the subject or context to search.
    pub(super) fn id(&self, store: &Store) -> Result<(i32, String)> {
        let id = self
            .segment(2)
            .parse()
            .map_err(|_| ApiError::no_such_path())?;
        Ok((
            id,
            store.resolve_alias(&self.qualify(self.text("subject").unwrap_or_default())),
        ))
    }

    pub(super) fn texts<'a>(&'a self, name: &'static str) -> impl Iterator<Item = &'a str> {
        self.query
            .iter()
            .filter(move |(other, _)| other == name)
            .map(|(_, value)| value.as_str())
    }

    pub(super) fn text(&self, name: &'static str) -> Option<&str> {
        self.texts(name).next()
    }

    /// Reads a boolean query parameter. As in Java, any value other than `true` is false.
    pub(super) fn flag(&self, name: &'static str) -> bool {
        self.text(name)
            .is_some_and(|value| value.eq_ignore_ascii_case("true"))
    }

    pub(super) fn format(&self) -> Option<&str> {
        self.text("format")
            .filter(|format| !format.trim().is_empty())
    }

    pub(super) fn needs_parser(&self) -> bool {
        self.format().is_some() || self.text("findTags").is_some()
    }

    /// Returns the entries that `offset` and `limit` select.
    pub(super) fn page<T>(
        &self,
        entries: impl IntoIterator<Item = T>,
        limits: SearchLimits,
    ) -> Result<impl Iterator<Item = T>> {
        let (offset, limit) = self.offset_and_limit(limits)?;
        Ok(entries.into_iter().skip(offset).take(limit))
    }

    fn offset_and_limit(&self, limits: SearchLimits) -> Result<(usize, usize)> {
        let number = |name| match self.text(name).filter(|text| !text.is_empty()) {
            None => Ok(0),
            // Like JAX-RS, respond with 404 to an unparsable query parameter.
            Some(text) => text.parse::<i32>().map_err(|_| ApiError::no_such_path()),
        };
        let offset = usize::try_from(number("offset")?)
            .map_err(|_| ApiError::bad_request("'offset' must not be negative".to_owned()))?;
        let limit = usize::try_from(number("limit")?)
            .ok()
            .filter(|limit| (1..=limits.max).contains(limit));
        Ok((offset, limit.unwrap_or(limits.default)))
    }

    /// Parses the body, after any byte order mark. An empty body or `null` is an error.
    pub(super) fn json(&self) -> Result<Value> {
        let body = bytes_without_mark(&self.body);
        match (!body.trim_ascii().is_empty()).then(|| serde_json::from_slice::<Value>(body)) {
            None | Some(Ok(Value::Null)) => Err(ApiError::new(
                422,
                "The request must have a JSON object as its body",
            )),
            Some(Ok(json)) => Ok(json),
            Some(Err(error)) => Err(ApiError::bad_request(format!(
                "The body is not valid JSON: {error}"
            ))),
        }
    }
}

fn percent_decode_utf8(text: &str) -> Result<String> {
    let decoded = percent_decode_str(text).decode_utf8();
    decoded
        .map(Into::into)
        .map_err(|_| ApiError::bad_request(format!("'{text}' in the URL is not UTF-8")))
}
