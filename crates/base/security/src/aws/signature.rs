//! AWS Signature Version 4, in the query of a URL or in headers. reqsign computes it.

use std::time::Duration;

use hyper::header::HOST;
use hyper::http::request::{Builder, Parts};
use reqsign_aws_v4::{
    Credential, PayloadChecksumMode, PayloadHash, PercentEncodingMode, RequestSigner,
};
use reqsign_core::hash::hex_sha256;
use reqsign_core::time::Timestamp;
use reqsign_core::{Context, SignRequest};
use reqsign_crypto_rustcrypto::RustCryptoProvider;

use super::credentials::AwsCredentials;
use crate::http::authority;

pub struct Signer<'a> {
    pub credentials: &'a AwsCredentials,
    pub region: &'a str,
    pub service: &'a str,
    pub now_ms: i64,
}

impl Signer<'_> {
    /// Signs a request with an absolute URL, for a service other than S3. With a `lifetime`, the
    /// signature is added to the URL's query, and otherwise to the headers.
    pub async fn sign(
        &self,
        request: Builder,
        body: &[u8],
        lifetime: Option<Duration>,
    ) -> reqsign_core::Result<Parts> {
        let (mut request, ()) = request.body(())?.into_parts();
        let payload = PayloadHash::new(hex_sha256(&RustCryptoProvider, body)?)?;
        request.extensions.insert(payload);

        // reqsign would leave out a default port, which the HTTP client sends.
        let host = authority(&request.uri).parse()?;
        request.headers.entry(HOST).or_insert(host);

        // Without an expiry, because reqsign refuses credentials that end before the URL does.
        let token = self.credentials.session_token.as_ref();
        let credential = Credential {
            access_key_id: self.credentials.access_key_id.clone(),
            secret_access_key: self.credentials.secret_access_key.expose().to_owned(),
            session_token: token.map(|token| token.expose().to_owned()),
            expires_in: None,
        };

        let context = Context::new().with_crypto(RustCryptoProvider);
        RequestSigner::new(self.service, self.region)
            .with_payload_checksum_mode(PayloadChecksumMode::NoHeader)
            .with_percent_encoding_mode(PercentEncodingMode::Double)
            .with_time(Timestamp::from_millisecond(self.now_ms)?)
            .sign_request(&context, &mut request, Some(&credential), lifetime)
            .await?;
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use hyper::Request;

    use super::*;
    use crate::secret::Secret;

    #[tokio::test]
    async fn the_signer_gives_the_signatures_that_aws_publishes() {
        let credentials = AwsCredentials {
            access_key_id: "AKIDEXAMPLE".to_owned(),
            secret_access_key: Secret::new("wJalrXUtnFEMI/K7MDENG+bPxRfiCYEXAMPLEKEY"),
            session_token: None,
            expires_at_ms: None,
        };
        let signer = Signer {
            credentials: &credentials,
            region: "us-east-1",
            service: "service",
            now_ms: 1_440_938_160_999,
        };

        // From AWS's SigV4 suite: get-vanilla, post-vanilla and get-vanilla-query-order-key-case.
        let url = "https://example.amazonaws.com/";
        for (request, lifetime, signature) in [
            (
                Request::get(url),
                None,
                "5fa00fa31553b73ebf1942676e86291e8372ff2a2260956d9b8aae1d763fbf31",
            ),
            (
                Request::post(url),
                None,
                "5da7c1a2acd57cee7505fc6676e4e544621c30862966e37dddb68e92efbe5d6b",
            ),
            (
                Request::get(format!("{url}?Param2=value2&Param1=value1")),
                None,
                "b97d918cfa904a5beff61c982a1b6f458b799221646efd99d3219ec94cdf2500",
            ),
            (
                Request::get(url),
                Some(Duration::from_secs(3600)),
                "e93c787ed7f371d5c6b165c1b38ede9550f4dce4144713e844b25b7192d3865d",
            ),
        ] {
            let signed = signer.sign(request, b"", lifetime).await.unwrap();
            let text = match lifetime {
                Some(_) => signed.uri.query().unwrap(),
                None => signed.headers["authorization"].to_str().unwrap(),
            };
            assert!(text.ends_with(signature), "{text}");
        }

        let with_port = signer
            .sign(Request::post("http://localhost:80/"), b"", None)
            .await;
        assert_eq!(with_port.unwrap().headers[HOST], "localhost:80");
    }
}
