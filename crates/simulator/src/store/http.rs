//! The subset of HTTP/1.1 that an S3 client uses.

use std::collections::BTreeMap;

use anyhow::{Context, Result, ensure};
use bytes::{Buf, Bytes, BytesMut};
use percent_encoding::percent_decode_str;

#[derive(Debug, Default)]
pub(super) struct Request {
    pub(super) method: String,
    pub(super) path: String,
    pub(super) query: BTreeMap<String, String>,
    /// The request headers, with lowercase names.
    pub(super) headers: BTreeMap<String, String>,
    pub(super) body: Bytes,
}

impl Request {
    /// Consumes one request from `received`. Returns `None` if it is incomplete.
    pub(super) fn parse_next(received: &mut BytesMut) -> Result<Option<Request>> {
        let mut fields = [httparse::EMPTY_HEADER; 32];
        let mut head = httparse::Request::new(&mut fields);
        let httparse::Status::Complete(head_len) =
            head.parse(&received[..]).map_err(anyhow::Error::msg)?
        else {
            return Ok(None);
        };

        let headers: BTreeMap<String, String> = head
            .headers
            .iter()
            .map(|header| {
                (
                    header.name.to_lowercase(),
                    String::from_utf8_lossy(header.value).into_owned(),
                )
            })
            .collect();

        ensure!(
            !headers.contains_key("transfer-encoding"),
            "S3 takes no request without a length"
        );
        let body_len = headers
            .get("content-length")
            .map_or(Ok(0), |len| len.parse::<usize>())?;
        if received.len() < head_len + body_len {
            return Ok(None);
        }

        let (method, target) = head.method.zip(head.path).context("a request line")?;
        let (path, query) = target.split_once('?').unwrap_or((target, ""));
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let pairs = query
            .split_terminator('&')
            .map(|pair| pair.split_once('=').unwrap_or((pair, "")));
        let query = pairs
            .map(|(name, value)| (decoded(name), decoded(value)))
            .collect();
        let method = method.to_owned();
        let path = decoded(path);
        received.advance(head_len);
        Ok(Some(Request {
            method,
            path,
            query,
            headers,
            body: received.split_to(body_len).freeze(),
        }))
    }
}

pub(super) struct Response {
    pub(super) status: u16,
    headers: String,
    pub(super) body: Vec<u8>,
}

impl Response {
    pub(super) fn new(status: u16, body: impl Into<Vec<u8>>) -> Response {
        Response {
            status,
            headers: String::new(),
            body: body.into(),
        }
    }

    pub(super) fn with(self, name: &str, value: &str) -> Response {
        Response {
            headers: format!("{}{name}: {value}\r\n", self.headers),
            ..self
        }
    }

    pub(super) fn encode(&self, request: &Request) -> Vec<u8> {
        let mut bytes = format!(
            "HTTP/1.1 {} \r\n{}Content-Length: {}\r\n\r\n",
            self.status,
            self.headers,
            self.body.len()
        )
        .into_bytes();
        if request.method != "HEAD" {
            bytes.extend(&self.body);
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_counts_only_when_its_last_byte_has_arrived() {
        let bytes = b"POST /b/a%20b?delete&prefix=x%2F HTTP/1.1\r\nContent-Length: 2\r\n\r\nhi";
        let take =
            |len: usize| Request::parse_next(&mut BytesMut::from(&bytes[..len])).expect("valid");
        assert!((0..bytes.len()).all(|len| take(len).is_none()));
        let request = take(bytes.len()).expect("whole");
        assert_eq!(
            (&*request.path, &*request.query["prefix"], &request.body[..]),
            ("/b/a b", "x/", &b"hi"[..])
        );
    }
}
