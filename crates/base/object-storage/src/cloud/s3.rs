//! Settings and request signing for S3 and S3-compatible servers.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use hyper::{Method, Response};
use object_store::StaticCredentialProvider;
use object_store::aws::{AmazonS3Builder, AwsAuthorizer, AwsCredential};
use object_store::client::HttpRequest;
use ottla_security::aws::{ServerCredentials, region_of_host, sts_url, xml_text};
use ottla_security::environment::variable;
use ottla_security::tls::ClientTls;
use ring::digest::{SHA256, digest};

use super::aws_login::AwsLogin;
use super::hashes::{add_md5, hash_body};
use super::transport::{ConnectionSettings, Dialect, Transport, header_value, no_retries};
use super::{Cloud, MAX_PART_BYTES, MIN_PART_BYTES, PART_BYTES, part_crcs};
use crate::error::{Result, first_line, invalid};
use crate::settings::{self, Settings};

/// The storage classes that can be read without first restoring from an archive.
const READABLE_STORAGE_CLASSES: &[&str] = &[
    "STANDARD",
    "STANDARD_IA",
    "ONEZONE_IA",
    "INTELLIGENT_TIERING",
    "GLACIER_IR",
    "REDUCED_REDUNDANCY",
    "OUTPOSTS",
    "SNOW",
    "FSX_OPENZFS",
];

pub struct S3Options {
    pub bucket: String,
    pub region: String,
    /// `None` means AWS's endpoint.
    pub endpoint: Option<String>,
    /// Whether to use path-style instead of virtual-hosted-style URLs.
    pub is_path_style: bool,
    pub login: AwsLogin,
    /// Extra headers for requests that create an object, with lower-case names.
    pub headers: Vec<(&'static str, String)>,
    /// Whether to send Content-MD5 in addition to the signed checksum.
    pub sends_md5: bool,
    pub part_bytes: u64,
    pub connection: ConnectionSettings,
    /// The name of the credential settings in error messages.
    pub login_name: String,
    /// The name of the region setting in error messages.
    pub region_name: String,
}

pub(crate) fn open(settings: &mut Settings) -> Result<Cloud> {
    // Ignore an unreadable profile here: a credential source that needs it reports that.
    let from_env_or_profile = |names: &[&str], key: &str| {
        names
            .iter()
            .find_map(|name| variable(name))
            .or_else(|| ServerCredentials::setting(&[], key).ok().flatten())
    };
    let bucket = settings.word("s3.bucket.name")?;
    settings.set_if_absent(
        "s3.endpoint.url",
        "AWS_ENDPOINT_URL",
        from_env_or_profile(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL"], "endpoint_url"),
    )?;

    let endpoint = settings.endpoint("s3.endpoint.url")?;
    let region = from_env_or_profile(&["AWS_REGION", "AWS_DEFAULT_REGION"], "region")
        .or_else(|| region_of_host(endpoint.as_deref()?));
    settings.set_if_absent(
        "s3.region",
        "AWS_REGION",
        Some(region.unwrap_or_else(|| "us-east-1".to_owned())),
    )?;

    let mut connection = ConnectionSettings::read(settings)?;
    if let Some(ms) = settings.number("s3.api.call.attempt.timeout", 1..=i64::MAX as u64)? {
        connection.attempt_timeout = Duration::from_millis(ms);
        connection.max_timeouts = usize::MAX;
    }

    if let Some(ms) = settings.number("s3.api.call.timeout", 1..=i64::MAX as u64)? {
        connection.call_timeout = Duration::from_millis(ms);
        connection.max_timeouts = usize::MAX;
    }

    if let Some(path) = from_env_or_profile(&["AWS_CA_BUNDLE"], "ca_bundle")
        .filter(|_| endpoint.as_ref().is_none_or(|url| url.starts_with("https")))
    {
        let trust: ottla_security::settings::Settings =
            [("ssl.ca.location", path)].into_iter().collect();
        connection.tls =
            Some(Arc::new(ClientTls::new(&trust).map_err(|error| {
                invalid(format!("AWS_CA_BUNDLE: {error}"))
            })?));
    }

    if settings.flag("aws.certificate.check.enabled")? == Some(false) {
        settings.warn(
            "aws.certificate.check.enabled",
            "is false, but ottla always checks certificates; name yours in AWS_CA_BUNDLE",
        );
    }

    let class = settings
        .text("s3.storage.class")
        .filter(|class| class != "STANDARD");
    if class
        .as_ref()
        .is_some_and(|class| !READABLE_STORAGE_CLASSES.contains(&class.as_str()))
    {
        return Err(settings.wrong(
            "s3.storage.class",
            &format!(
                "ottla can read objects only in {}",
                READABLE_STORAGE_CLASSES.join(", ")
            ),
        ));
    }

    let md5_flags = [
        settings.flag("s3.legacy.md5.plugin.enabled")?,
        settings.flag("aws.checksum.check.enabled")?,
    ];

    // AWS's wildcard certificate does not cover bucket names that contain dots.
    let fits_host = endpoint.is_none()
        && !bucket
            .contains(|character: char| character.is_ascii_uppercase() || "._".contains(character));
    let options = S3Options {
        region: settings.word("s3.region")?,
        is_path_style: settings
            .flag("s3.path.style.access.enabled")?
            .unwrap_or(!fits_host),
        login_name: if settings.has("aws.access.key.id") {
            settings.name("aws.*")
        } else {
            "the AWS credentials".to_owned()
        },
        login: AwsLogin::read(settings)?,
        headers: class
            .map(|class| ("x-amz-storage-class", class))
            .into_iter()
            .collect(),
        sends_md5: md5_flags.contains(&Some(true)),
        part_bytes: settings
            .number(
                "s3.multipart.upload.part.size",
                MIN_PART_BYTES..=MAX_PART_BYTES,
            )?
            .unwrap_or(PART_BYTES),
        region_name: settings.name("s3.region"),
        bucket,
        endpoint,
        connection,
    };

    options.open()
}

impl S3Options {
    pub(crate) fn open(self) -> Result<Cloud> {
        let S3Options {
            bucket,
            region,
            login,
            headers,
            sends_md5,
            login_name,
            region_name,
            ..
        } = self;

        let endpoint = self
            .endpoint
            .unwrap_or_else(|| sts_url(Some(&region), false).replacen("sts", "s3", 1));
        let endpoint = settings::endpoint(&endpoint).map_err(invalid)?;

        // Virtual-hosted style does not work with an IP address.
        let virtual_hosted_url =
            settings::endpoint(&endpoint.replacen("://", &format!("://{bucket}."), 1))
                .ok()
                .filter(|_| !self.is_path_style);
        let url = virtual_hosted_url.unwrap_or_else(|| format!("{endpoint}/{bucket}"));

        let transport = Transport::new(
            url.clone(),
            self.connection,
            S3 {
                region,
                login,
                headers,
                sends_md5,
                login_name,
                region_name,
            },
        );

        let no_credentials = AwsCredential {
            key_id: String::new(),
            secret_key: String::new(),
            token: None,
        };

        // The transport signs and retries, so `object_store` does neither. `url` already includes
        // the bucket, and the virtual-hosted style keeps it from being added again.
        let api = AmazonS3Builder::new()
            .with_bucket_name(&bucket)
            .with_endpoint(url)
            .with_virtual_hosted_style_request(true)
            .with_credentials(Arc::new(StaticCredentialProvider::new(no_credentials)))
            .with_skip_signature(true)
            .with_retry(no_retries())
            .with_http_connector(transport.clone());

        Cloud::new(
            format!("s3://{bucket}"),
            api.build(),
            transport,
            self.part_bytes,
        )
    }
}

struct S3 {
    region: String,
    login: AwsLogin,
    headers: Vec<(&'static str, String)>,
    sends_md5: bool,
    login_name: String,
    region_name: String,
}

#[async_trait]
impl Dialect for S3 {
    async fn sign(&self, request: &mut HttpRequest, body: &Bytes) -> Result<()> {
        let query = request.uri().query().unwrap_or_default();
        let creates_object =
            (request.method() == Method::PUT && query.is_empty()) || query.starts_with("uploads");
        if creates_object {
            for (name, value) in &self.headers {
                request
                    .headers_mut()
                    .insert(*name, header_value(name, value)?);
            }
        }

        let keys = self.login.get().await?;
        if self.sends_md5 || keys.is_none() {
            add_md5(request, body).await?;
        }

        let Some(keys) = keys else { return Ok(()) };
        let token = keys
            .session_token
            .as_ref()
            .map(|token| token.expose().to_owned());

        // The signer panics on invalid header characters.
        header_value("authorization", &keys.access_key_id)?;
        header_value("x-amz-security-token", token.as_deref().unwrap_or_default())?;
        let credential = AwsCredential {
            secret_key: keys.secret_access_key.expose().to_owned(),
            key_id: keys.access_key_id,
            token,
        };
        let sha256 = match request.headers().contains_key(part_crcs::HEADER) {
            true => None,
            false => Some(hash_body(body, |body| digest(&SHA256, body).as_ref().to_vec()).await?),
        };
        let signer =
            AwsAuthorizer::new(&credential, "s3", &self.region).with_sign_payload(sha256.is_some());
        signer
            .try_authorize(request, sha256.as_deref())
            .map_err(|error| invalid(error.to_string()))
    }

    fn signs_crcs(&self) -> bool {
        true
    }

    fn login(&self) -> &str {
        &self.login_name
    }

    fn advice(&self, refusal: &Response<Bytes>) -> Option<String> {
        let of_header = refusal
            .headers()
            .get("x-amz-bucket-region")
            .and_then(|region| region.to_str().ok())
            .map(str::to_owned);
        let region =
            of_header.or_else(|| xml_text(&String::from_utf8_lossy(refusal.body()), "Region"))?;
        let is_elsewhere =
            matches!(refusal.status().as_u16(), 301 | 307 | 400) && region != self.region;
        is_elsewhere.then(|| format!("set {} to {}", self.region_name, first_line(&region)))
    }
}
