//! Lets S3 check a part by its CRC-32 in place of its SHA-256, which costs more than all the rest of
//! an upload on a processor without instructions for it. AWS's SDKs do the same.
//!
//! Invariant: only TLS carries such a part, because the signature covers the CRC and not the bytes.
//! Invariant: it counts only if the response confirms the CRC, since some servers ignore the header.
//! Otherwise it is sent again with its SHA-256, which no reader notices before the upload ends.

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
        PartCrcs { are_used: AtomicBool::new(is_s3 && url.starts_with("https://")) }
    }

    /// Returns the request with a CRC, if it can have one.
    pub(super) async fn add_to(&self, request: &Request<Bytes>) -> Result<Option<Request<Bytes>>> {
        let is_part = request.method() == Method::PUT && request.uri().query().is_some_and(|query| query.contains("partNumber="));
        if !is_part || !self.are_used.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let crc = hash_body(request.body(), |body| libdeflater::crc32(body).to_be_bytes().to_vec()).await?;
        let mut request = request.clone();
        request.headers_mut().insert(HEADER, BASE64_STANDARD.encode(crc).try_into().expect("a header can hold base64"));
        Ok(Some(request))
    }

    /// All later parts get a SHA-256.
    pub(super) fn give_up(&self, server: &str) {
        if self.are_used.swap(false, Ordering::Relaxed) {
            tracing::info!("{server} does not confirm {HEADER}, so uploads use SHA-256 and more processor time");
        }
    }
}

pub(super) fn is_confirmed(request: &Request<Bytes>, response: &Response<Bytes>) -> bool {
    response.headers().get(HEADER) == request.headers().get(HEADER)
}
