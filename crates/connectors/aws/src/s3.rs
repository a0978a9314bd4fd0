//! The S3 backend of the object sink: its settings and error handling.

use std::io::Read;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use ottla_connect_api::{Config, ConfigDef, ConfigKey, ConnectError, Context, Result};
use ottla_connector_kit::keys::{ConfigResult, default_only, flag, number, problem, text};
use ottla_connector_kit::proxy::ProxyKeys;
use ottla_connector_kit::tls::client_tls;
use ottla_connector_kit::{tls_keys, url};
use ottla_object_storage::{Bucket, ConnectionSettings, Error, ErrorKind, S3Options};
use ottla_security::http::ProxyMode;
use ottla_wire::common::errors::escaped_excerpt;

use crate::objects::{self, Content, Store, run_blocking};
use crate::service::{self, CREDENTIALS_HINT, ProviderKeys};

const READ_CHUNK_BYTES: usize = 256 << 10;

const ACLS: &[&str] = &[
    "private",
    "public-read",
    "public-read-write",
    "authenticated-read",
    "aws-exec-read",
    "bucket-owner-read",
    "bucket-owner-full-control",
];

const KEYS: &[ConfigKey] = &[
    text("s3.bucket.name", "The bucket, which must exist.").required(),
    text("s3.region", "The bucket's region.")
        .default("us-west-2")
        .check(service::check_region),
    text("store.url", "The URL of a store other than AWS's."),
    flag(
        "s3.path.style.access.enabled",
        "true",
        "Whether the bucket is in the path of a URL, and not in its host.",
    ),
    number(
        "s3.part.size",
        "26214400",
        0,
        "The bytes of a part of an upload. A task holds as many as fit 32 MiB, or one.",
    )
    .between(5 << 20, 1 << 30),
    number(
        "s3.part.retries",
        "3",
        0,
        "How often a request is repeated.",
    ),
    number(
        "s3.retry.backoff.ms",
        "200",
        0,
        "The pause before the first retry. It doubles with each one.",
    ),
    number(
        "s3.request.timeout.ms",
        "120000",
        1,
        "How long a request may make no progress.",
    ),
    text("s3.acl.canned", "The canned ACL of each object.").one_of(ACLS),
    text("s3.ssea.name", "The server-side encryption.").one_of(&["", "AES256", "aws:kms"]),
    text("s3.sse.kms.key.id", "The key, for aws:kms."),
    flag(
        "s3.send.digest",
        "false",
        "Whether uploads have Content-MD5, as Object Lock requires.",
    ),
    flag(
        "s3.elastic.buffer.enable",
        "false",
        "Whether buffers may grow as needed. They always do.",
    ),
    default_only(
        "storage.class",
        "io.confluent.connect.s3.storage.S3Storage",
        "DirectorySinkConnector writes to a directory",
    ),
    default_only("s3.object.tagging", "false", "objects get no tags"),
    default_only(
        "s3.wan.mode",
        "false",
        "set store.url to the accelerated endpoint",
    ),
];

const PROVIDER: ProviderKeys = ProviderKeys {
    class: "s3.credentials.provider.class",
    role: "s3.credentials.provider.sts.role.arn",
    session: "s3.credentials.provider.sts.role.session.name",
    external_id: "s3.credentials.provider.sts.role.external.id",
};
const PROXY: ProxyKeys = ProxyKeys {
    address: "s3.proxy.url",
    port: None,
    user: "s3.proxy.user",
    password: "s3.proxy.password",
};

pub(crate) fn keys() -> ConfigDef {
    ConfigDef::new(KEYS)
        .with_keys(&PROXY.keys())
        .with_keys(&PROVIDER.keys())
        .with_keys(objects::KEYS)
        .with_keys(service::KEYS)
        .with_keys(tls_keys!("aws."))
}

struct S3 {
    bucket: Bucket,
    context: Context,
    has_warned: bool,
}

pub(crate) fn open(config: &Config, context: Context) -> ConfigResult<Box<dyn Store>> {
    let name = config.string("s3.bucket.name");
    let region = config.string("s3.region");

    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-._".contains(character);
    if !name.starts_with(|first: char| first.is_ascii_alphanumeric()) || !name.chars().all(is_plain)
    {
        return Err(problem(
            "s3.bucket.name",
            "expected only the name of a bucket; a prefix belongs in topics.dir",
        ));
    }

    let key = config.optional("s3.sse.kms.key.id");
    let mut encryption = config.optional("s3.ssea.name");
    if key.is_some() {
        if encryption == Some("AES256") {
            return Err(problem(
                "s3.sse.kms.key.id",
                "it needs s3.ssea.name=aws:kms",
            ));
        }
        encryption = Some("aws:kms");
    }

    let headers = [
        ("x-amz-acl", config.optional("s3.acl.canned")),
        ("x-amz-server-side-encryption", encryption),
        ("x-amz-server-side-encryption-aws-kms-key-id", key),
    ];
    let retry_context = context.clone();

    let options = S3Options {
        bucket: name.to_owned(),
        region: region.to_owned(),
        endpoint: config
            .optional("store.url")
            .map(url::parse_base)
            .transpose()
            .map_err(|reason| problem("store.url", reason))?,
        is_path_style: config.boolean("s3.path.style.access.enabled"),
        login: PROVIDER.read(config)?,
        headers: headers
            .into_iter()
            .filter_map(|(name, value)| Some((name, value?.to_owned())))
            .collect(),
        sends_md5: config.boolean("s3.send.digest"),
        part_bytes: config.count("s3.part.size") as u64,
        connection: ConnectionSettings {
            way: PROXY
                .read(config)?
                .map_or(ProxyMode::Direct, ProxyMode::Through),
            tls: client_tls(config, "aws.", &[])?,
            attempt_timeout: config.millis("s3.request.timeout.ms"),
            max_timeouts: usize::MAX,
            call_timeout: Duration::MAX,
            retries: config.count("s3.part.retries"),
            first_pause: config.millis("s3.retry.backoff.ms"),
            on_retry: Box::new(move |line| retry_context.warn(&line)),
        },
        login_name: CREDENTIALS_HINT.to_owned(),
        region_name: "s3.region".to_owned(),
    };

    let bucket = Bucket::s3(options).map_err(|error| problem("store.url", error.reason()))?;
    Ok(Box::new(S3 {
        bucket,
        context,
        has_warned: false,
    }))
}

/// The bucket client has exhausted its retries, and the caller adds the object name.
fn to_connect_error(error: Error) -> ConnectError {
    match (error.kind(), error.answer()) {
        (ErrorKind::Denied, None) => {
            ConnectError::failed(format!("Cannot log in to AWS: {}", error.reason()))
        }
        (_, Some(answer))
            if matches!(
                answer.code.as_str(),
                "InvalidAccessKeyId" | "SignatureDoesNotMatch"
            ) =>
        {
            ConnectError::failed(error.reason()).with_slow_restart()
        }
        (ErrorKind::Invalid, _) => ConnectError::config(error.reason()),
        _ => ConnectError::failed(error.reason()),
    }
}

fn status_and_code(error: &Error) -> Option<(u16, &str)> {
    error
        .answer()
        .map(|answer| (answer.status, answer.code.as_str()))
}

#[async_trait]
impl Store for S3 {
    fn describe(&self, name: &str) -> String {
        self.bucket.url_of(&escaped_excerpt(name))
    }

    /// The credentials may allow writing to a bucket but not listing it.
    async fn check(&mut self) -> Result<()> {
        match self.bucket.check().await {
            Err(error) if status_and_code(&error) != Some((403, "AccessDenied")) => {
                Err(to_connect_error(error))
            }
            _ => Ok(()),
        }
    }

    async fn beginning(&mut self, name: &str, bytes: usize) -> Result<Bytes> {
        self.bucket
            .get_partial_range(name, 0..bytes as u64)
            .await
            .or_else(|error| match status_and_code(&error) {
                // This error means that the object exists but is archived, for example in Glacier.
                Some((403, "InvalidObjectState")) => Err(ConnectError::failed(
                    "it exists, and is archived, so it cannot be compared. If the topic was made \
                     again, choose another topics.dir. To replace such objects, set \
                     enable.conditional.writes=false",
                )),
                Some((403, _)) => {
                    if !std::mem::replace(&mut self.has_warned, true) {
                        const ADVICE: &str = "allow s3:GetObject and s3:ListBucket, or set \
                                              enable.conditional.writes=false";
                        self.context.warn(&format!(
                            "Cannot see whether an object would replace other records: {ADVICE}"
                        ));
                    }
                    Ok(Bytes::new())
                }
                Some((404, _)) => Ok(Bytes::new()),
                _ if error.is_not_found() => Ok(Bytes::new()),
                _ => Err(to_connect_error(error)),
            })
    }

    async fn write(&mut self, name: &str, mut content: Content) -> Result<()> {
        let mut upload = self.bucket.upload(name);
        loop {
            let mut piece = Vec::with_capacity(READ_CHUNK_BYTES);
            (piece, content) = run_blocking(move || {
                content
                    .by_ref()
                    .take(READ_CHUNK_BYTES as u64)
                    .read_to_end(&mut piece)?;
                Ok((piece, content))
            })
            .await?;
            if piece.is_empty() {
                return upload.finish().await.map(drop).map_err(to_connect_error);
            }
            upload.write(piece.into()).await.map_err(to_connect_error)?;
        }
    }
}
