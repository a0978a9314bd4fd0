//! AWS Signature Version 4, in the query of a URL or in headers. Source: "Create a signed AWS API
//! request" in the IAM User Guide.

use jiff::Timestamp;
use ring::digest::{SHA256, digest};
use ring::hmac;

use super::credentials::AwsCredentials;
use crate::percent::uri_encode;

const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// Header or query parameter pairs, not yet URL-encoded.
pub(crate) type NameValuePairs = Vec<(&'static str, String)>;

pub struct SignedRequest<'a> {
    pub method: &'a str,
    /// The path in its canonical form, which is already encoded.
    pub path: &'a str,
    pub query: NameValuePairs,
    /// The headers to sign, including `host`, with lowercase names.
    pub headers: NameValuePairs,
    pub body: &'a [u8],
}

pub struct Signer<'a> {
    pub credentials: &'a AwsCredentials,
    pub region: &'a str,
    pub service: &'a str,
    pub now_ms: i64,
}

impl Signer<'_> {
    /// Returns the query parameters of a presigned URL that is valid for `expires_seconds`.
    pub fn presign(&self, mut request: SignedRequest<'_>, expires_seconds: u32) -> NameValuePairs {
        request.headers.sort_unstable();
        request.query.extend([
            ("X-Amz-Algorithm", ALGORITHM.to_owned()),
            ("X-Amz-Credential", self.credential()),
            ("X-Amz-Date", self.time()),
            ("X-Amz-Expires", expires_seconds.to_string()),
            ("X-Amz-SignedHeaders", signed_header_names(&request.headers)),
        ]);
        request
            .query
            .extend(self.session_token("X-Amz-Security-Token"));
        let signature = self.signature(&request);
        request.query.push(("X-Amz-Signature", signature));
        request.query
    }

    /// Signs the request and returns the headers to add to it.
    pub fn sign(&self, mut request: SignedRequest<'_>) -> NameValuePairs {
        let mut added = vec![("x-amz-date", self.time())];
        added.extend(self.session_token("x-amz-security-token"));
        request.headers.extend(added.clone());
        request.headers.sort_unstable();
        let credential = self.credential();
        let names = signed_header_names(&request.headers);
        let signature = self.signature(&request);
        added.push((
            "authorization",
            format!(
                "{ALGORITHM} Credential={credential}, SignedHeaders={names}, Signature={signature}"
            ),
        ));
        added
    }

    /// Computes the SigV4 signature. The request's headers must be sorted.
    fn signature(&self, request: &SignedRequest<'_>) -> String {
        let SignedRequest {
            method,
            path,
            query,
            headers,
            body,
        } = request;

        let line = |(name, value): &(&str, String)| {
            format!(
                "{name}:{}\n",
                value.split_ascii_whitespace().collect::<Vec<_>>().join(" ")
            )
        };
        let canonical_headers: String = headers.iter().map(line).collect();
        let canonical = format!(
            "{method}\n{path}\n{}\n{canonical_headers}\n{}\n{}",
            query_string(query),
            signed_header_names(headers),
            sha256(body)
        );
        let string_to_sign = format!(
            "{ALGORITHM}\n{}\n{}\n{}",
            self.time(),
            self.scope(),
            sha256(canonical.as_bytes())
        );

        // The first four rounds derive the signing key, and the last one signs with it.
        let mut key = format!("AWS4{}", self.credentials.secret_access_key.expose()).into_bytes();
        for part in [
            self.date().as_str(),
            self.region,
            self.service,
            "aws4_request",
            &string_to_sign,
        ] {
            key = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &key), part.as_bytes())
                .as_ref()
                .to_vec();
        }

        hex(&key)
    }

    fn session_token(&self, name: &'static str) -> Option<(&'static str, String)> {
        self.credentials
            .session_token
            .as_ref()
            .map(|token| (name, token.expose().to_owned()))
    }

    fn credential(&self) -> String {
        format!("{}/{}", self.credentials.access_key_id, self.scope())
    }

    fn scope(&self) -> String {
        format!(
            "{}/{}/{}/aws4_request",
            self.date(),
            self.region,
            self.service
        )
    }

    fn date(&self) -> String {
        self.time().chars().take_while(|c| *c != 'T').collect()
    }

    fn time(&self) -> String {
        format!(
            "{:.0}",
            Timestamp::from_millisecond(self.now_ms).unwrap_or_default()
        )
        .replace(['-', ':'], "")
    }
}

/// Builds the canonical, URL-encoded query string.
pub(crate) fn query_string(query: &NameValuePairs) -> String {
    // A space sorts before any character of a name, so this sorts by name, then by value.
    let mut parameters: Vec<String> = query
        .iter()
        .map(|(name, value)| format!("{} {}", uri_encode(name), uri_encode(value)))
        .collect();
    parameters.sort_unstable();
    parameters.join("&").replace(' ', "=")
}

fn signed_header_names(headers: &NameValuePairs) -> String {
    headers
        .iter()
        .map(|(name, _)| *name)
        .collect::<Vec<_>>()
        .join(";")
}

fn sha256(bytes: &[u8]) -> String {
    hex(digest(&SHA256, bytes).as_ref())
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
