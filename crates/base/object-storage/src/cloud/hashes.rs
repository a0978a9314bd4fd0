//! Computes the checksums of bodies.

use base64::prelude::{BASE64_STANDARD, Engine};
use bytes::Bytes;
use hyper::Method;
use md5::{Digest, Md5};
use object_store::client::HttpRequest;

use crate::error::{Result, unavailable};

/// Hashes a body. A part takes tens of milliseconds, so it is hashed on another thread.
pub(super) async fn hash_body(body: &Bytes, hash: fn(&[u8]) -> Vec<u8>) -> Result<Vec<u8>> {
    if body.len() <= 64 << 10 {
        return Ok(hash(body));
    }
    let body = body.clone();
    tokio::task::spawn_blocking(move || hash(&body))
        .await
        .map_err(|error| unavailable(error.to_string()))
}

/// Adds `Content-MD5`, so that the server rejects a body corrupted in transit.
pub(super) async fn add_md5(request: &mut HttpRequest, body: &Bytes) -> Result<()> {
    if request.method() == Method::PUT {
        let digest =
            BASE64_STANDARD.encode(hash_body(body, |body| Md5::digest(body).to_vec()).await?);
        request.headers_mut().insert(
            "content-md5",
            digest.try_into().expect("a header can hold base64"),
        );
    }
    Ok(())
}
