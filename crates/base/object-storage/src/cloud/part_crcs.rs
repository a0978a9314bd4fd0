//! Checksums S3 upload parts with CRC-32 instead of SHA-256, like the AWS SDKs. Without hardware
//! support, SHA-256 dominates an upload's CPU cost.
//!
//! Invariant: CRCs are used only over TLS, because the signature then does not cover the payload.
//! Invariant: some servers ignore the header, so a part is resent with SHA-256 unless the response
//! confirms its CRC. This is safe because parts are invisible until the upload completes.

use std::sync::atomic::{AtomicBool, Ordering};

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use hyper::{Method, Request, Response};

use super::hashes::hash_body;
use crate::error::Result;

pub(super) const HEADER: &str = "x-amz-checksum-crc32";

pub(super) struct PartCrcs {
    are_used: AtomicBool,
}

impl PartCrcs {
    pub(super) fn new(is_s3: bool, url: &str) -> PartCrcs {
        PartCrcs {
            are_used: AtomicBool::new(is_s3 && url.starts_with("https://")),
        }
    }

    /// Returns the request with a CRC, if it can have one.
    pub(super) async fn add_to(&self, request: &Request<Bytes>) -> Result<Option<Request<Bytes>>> {
        let is_part = request.method() == Method::PUT
            && request
                .uri()
                .query()
                .is_some_and(|query| query.contains("partNumber="));
        if !is_part || !self.are_used.load(Ordering::Relaxed) {
            return Ok(None);
        }

        let crc = hash_body(request.body(), |body| {
            libdeflater::crc32(body).to_be_bytes().to_vec()
        })
        .await?;
        let mut request = request.clone();
        request.headers_mut().insert(
            HEADER,
            BASE64_STANDARD
                .encode(crc)
                .try_into()
                .expect("a header can hold base64"),
        );

        Ok(Some(request))
    }

    /// Disables CRCs, falling back to SHA-256 for all later parts.
    pub(super) fn give_up(&self, server: &str) {
        if self.are_used.swap(false, Ordering::Relaxed) {
            tracing::info!(
                "{server} does not confirm {HEADER}, so uploads use SHA-256 and more processor time"
            );
        }
    }
}

pub(super) fn is_confirmed(request: &Request<Bytes>, response: &Response<Bytes>) -> bool {
    response.headers().get(HEADER) == request.headers().get(HEADER)
}
