//! Stores objects in a bucket, with one request or in parts. Source: the API Reference of Amazon S3.

use std::io::Read;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use hyper::Method;
use md5::{Digest, Md5};
use ottla_connect_api::{Config, ConfigDef, ConfigKey, ConnectError, Context, Result};
use ottla_connector_kit::client::{Reply, excerpt};
use ottla_connector_kit::keys::{Checked, flag, lacking, number, problem, text};
use ottla_connector_kit::proxy::ProxyKeys;
use ottla_connector_kit::retries::Retries;
use ottla_connector_kit::tls_keys;
use ottla_connector_kit::url::escape;
use ottla_security::internal::xml_text;

use crate::objects::{self, Content, Store, blocking};
use crate::service::{self, Call, LOGIN, Service};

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
    text("s3.region", "The bucket's region.").default("us-west-2").check(service::check_region),
    text("store.url", "The URL of a store other than AWS's."),
    flag("s3.path.style.access.enabled", "true", "Whether the bucket is in the path of a URL, and not in its host."),
    number("s3.part.size", "26214400", 0, "The bytes of a part of an upload. A task holds one in memory.").between(5 << 20, 1 << 30),
    number("s3.part.retries", "3", 0, "How often a request is repeated."),
    number("s3.retry.backoff.ms", "200", 0, "The pause before the first retry. It doubles with each one."),
    number("s3.request.timeout.ms", "120000", 1, "The time limit of a request."),
    text("s3.acl.canned", "The canned ACL of each object.").one_of(ACLS),
    text("s3.ssea.name", "The server-side encryption.").one_of(&["", "AES256", "aws:kms"]),
    text("s3.sse.kms.key.id", "The key, for aws:kms."),
    flag("s3.send.digest", "false", "Whether uploads have Content-MD5, as Object Lock requires."),
    flag("s3.elastic.buffer.enable", "false", "Whether buffers may grow as needed. They always do."),
    service::provider_key("s3.credentials.provider.class"),
    lacking("storage.class", "io.confluent.connect.s3.storage.S3Storage", "DirectorySinkConnector writes to a directory"),
    lacking("s3.object.tagging", "false", "objects get no tags"),
    lacking("s3.wan.mode", "false", "set store.url to the accelerated endpoint"),
];

const PROXY: ProxyKeys = ProxyKeys { address: "s3.proxy.url", port: None, user: "s3.proxy.user", password: "s3.proxy.password" };

pub(crate) fn keys() -> ConfigDef {
    ConfigDef::new(KEYS).with_keys(&PROXY.keys()).with_keys(objects::KEYS).with_keys(service::KEYS).with_keys(tls_keys!("aws."))
}

struct Bucket {
    service: Service,
    name: String,
    /// The path of the bucket, which is empty if the host names it.
    path: String,
    /// What a request has that makes an object.
    headers: Vec<(&'static str, String)>,
    part_size: usize,
    /// The next part takes its memory. The allocator would keep some thirty parts that were freed.
    last_part: Bytes,
    sends_digest: bool,
    retries: Retries,
    context: Context,
    has_warned: bool,
}

pub(crate) fn open(config: &Config, context: Context) -> Checked<Box<dyn Store>> {
    let (name, region) = (config.string("s3.bucket.name"), config.string("s3.region"));
    let is_plain = |character: char| character.is_ascii_alphanumeric() || "-._".contains(character);
    if !name.starts_with(|first: char| first.is_ascii_alphanumeric()) || !name.chars().all(is_plain) {
        return Err(problem("s3.bucket.name", "expected only the name of a bucket; a prefix belongs in topics.dir"));
    }
    let endpoint = config.optional("store.url").map_or_else(|| service::endpoint("s3", region), str::to_owned);
    let (endpoint, path) = match config.boolean("s3.path.style.access.enabled") {
        true => (endpoint, format!("/{name}")),
        false => (endpoint.replacen("://", &format!("://{name}."), 1), String::new()),
    };
    let (key, mut encryption) = (config.optional("s3.sse.kms.key.id"), config.optional("s3.ssea.name"));
    if key.is_some() && encryption.replace("aws:kms") == Some("AES256") {
        return Err(problem("s3.sse.kms.key.id", "it needs s3.ssea.name=aws:kms"));
    }
    let headers = [
        ("x-amz-acl", config.optional("s3.acl.canned")),
        ("x-amz-server-side-encryption", encryption),
        ("x-amz-server-side-encryption-aws-kms-key-id", key),
    ];
    Ok(Box::new(Bucket {
        service: Service::new(config, &PROXY, "s3", region, ("store.url", &endpoint), config.millis("s3.request.timeout.ms"))?,
        name: name.to_owned(),
        path,
        headers: headers.into_iter().filter_map(|(name, value)| Some((name, value?.to_owned()))).collect(),
        part_size: config.count("s3.part.size"),
        last_part: Bytes::new(),
        sends_digest: config.boolean("s3.send.digest"),
        retries: Retries::new(config.count("s3.part.retries"), config.millis("s3.retry.backoff.ms")),
        context,
        has_warned: false,
    }))
}

fn error_code(reply: &Reply) -> Option<String> {
    xml_text(&reply.text(), "Code")
}

/// Only these two elements are shown. Others repeat the request, with its session token.
fn refusal(reply: &Reply) -> ConnectError {
    let mut detail = ["Code", "Message"].iter().filter_map(|name| xml_text(&reply.text(), name)).collect::<Vec<_>>().join(": ");
    if let Some(region) = reply.header("x-amz-bucket-region").filter(|_| matches!(reply.status.as_u16(), 301 | 400)) {
        detail += &format!("; set s3.region to {region}");
    }
    match error_code(reply).as_deref() {
        Some("RequestTimeout" | "InternalError" | "SlowDown") => ConnectError::retriable(reply.describe(&detail)),
        _ => reply.error(&detail, LOGIN),
    }
}

impl Bucket {
    fn path_of(&self, name: &str) -> String {
        name.split('/').fold(self.path.clone(), |path, segment| path + "/" + &escape(segment))
    }

    /// Returns a response that is a success, or has one of the `expected` statuses.
    async fn call(&self, call: Call, expected: &[u16]) -> Result<Reply> {
        let mut retries = self.retries;
        loop {
            let error = match self.service.send(call.clone()).await {
                Ok(reply) if expected.contains(&reply.status.as_u16()) => return Ok(reply),
                // The end of an upload can fail after its status has been sent.
                Ok(reply) if reply.status.is_success() && (call.method != Method::POST || error_code(&reply).is_none()) => {
                    return Ok(reply);
                }
                Ok(reply) => refusal(&reply),
                Err(error) => error,
            };
            retries.after(error, None, &self.context).await?;
        }
    }

    /// Reads the next part, and returns the request that uploads it.
    async fn next_part(&mut self, mut content: Content, path: &str) -> Result<(Call, Content)> {
        let (size, sends_digest, mut call) = (self.part_size, self.sends_digest, Call::new(Method::PUT, path));
        // Pages that stay unused take no memory, and a vector that grows would be copied.
        let mut part = std::mem::take(&mut self.last_part).try_into_mut().map(Vec::from).unwrap_or_default();
        part.clear();
        part.reserve_exact(size);
        let (call, content) = blocking(move || {
            content.by_ref().take(size as u64).read_to_end(&mut part)?;
            call.headers.extend(sends_digest.then(|| ("content-md5", STANDARD.encode(Md5::digest(&part)))));
            call.body = part.into();
            Ok((call, content))
        })
        .await?;
        self.last_part = call.body.clone();
        Ok((call, content))
    }

    async fn upload_parts(&mut self, mut part: Call, mut content: Content, id: &str) -> Result<()> {
        let (path, mut list) = (part.path.clone(), String::new());
        for number in 1.. {
            part.query = vec![("partNumber", number.to_string()), ("uploadId", id.to_owned())];
            let reply = self.call(part, &[]).await?;
            let tag = reply.header("etag").ok_or_else(|| ConnectError::failed(reply.describe("the response has no ETag")))?;
            list +=
                &format!("<Part><PartNumber>{number}</PartNumber><ETag>{}</ETag></Part>", tag.replace('&', "&amp;").replace('<', "&lt;"));
            (part, content) = self.next_part(content, &path).await?;
            if part.body.is_empty() {
                break;
            }
        }
        let body = format!("<CompleteMultipartUpload>{list}</CompleteMultipartUpload>").into();
        self.call(Call { query: vec![("uploadId", id.to_owned())], body, ..Call::new(Method::POST, &path) }, &[]).await.map(drop)
    }
}

#[async_trait]
impl Store for Bucket {
    fn describe(&self, name: &str) -> String {
        format!("s3://{}/{}", self.name, excerpt(name))
    }

    /// A login may be allowed to write to a bucket, and not to list it.
    async fn check(&mut self) -> Result<()> {
        let query = vec![("list-type", "2".to_owned()), ("max-keys", "1".to_owned())];
        let reply =
            self.call(Call { query, ..Call::new(Method::GET, if self.path.is_empty() { "/" } else { &self.path }) }, &[403]).await?;
        if reply.status.is_success() || error_code(&reply).as_deref() == Some("AccessDenied") { Ok(()) } else { Err(refusal(&reply)) }
    }

    async fn beginning(&mut self, name: &str, bytes: usize) -> Result<Bytes> {
        let call = Call { headers: vec![("range", format!("bytes=0-{}", bytes - 1))], ..Call::new(Method::GET, &self.path_of(name)) };
        let reply = self.call(call, &[403, 404, 416]).await?;
        // Only an object that exists can be in an archive class, such as Glacier.
        if reply.status == 403 && error_code(&reply).as_deref() == Some("InvalidObjectState") {
            return Err(ConnectError::failed(
                "it exists, and is archived, so it cannot be compared. If the topic was made again, choose another topics.dir. \
                 To replace such objects, set enable.conditional.writes=false",
            ));
        }
        if reply.status == 403 && !std::mem::replace(&mut self.has_warned, true) {
            const ADVICE: &str = "allow s3:GetObject and s3:ListBucket, or set enable.conditional.writes=false";
            self.context.warn(&format!("Cannot see whether an object would replace other records: {ADVICE}"));
        }
        Ok(if reply.status.is_success() { reply.body } else { Bytes::new() })
    }

    async fn write(&mut self, name: &str, content: Content) -> Result<()> {
        let path = self.path_of(name);
        let (mut first, rest) = self.next_part(content, &path).await?;
        if first.body.len() < self.part_size {
            first.headers.extend(self.headers.clone());
            return self.call(first, &[]).await.map(drop);
        }
        let begin = Call { query: vec![("uploads", String::new())], headers: self.headers.clone(), ..Call::new(Method::POST, &path) };
        let reply = self.call(begin, &[]).await?;
        let id = xml_text(&reply.text(), "UploadId").ok_or_else(|| ConnectError::failed(reply.describe("the response has no UploadId")))?;
        let uploaded = self.upload_parts(first, rest, &id).await;
        if uploaded.is_err() {
            let abort = self.service.send(Call { query: vec![("uploadId", id)], ..Call::new(Method::DELETE, &path) }).await;
            if !abort.is_ok_and(|reply| reply.status.is_success()) {
                tracing::warn!("The parts of {} stay in the bucket until a lifecycle rule removes them", self.describe(name));
            }
        }
        uploaded
    }
}
