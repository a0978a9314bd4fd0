//! S3, GCS and Azure. The crate `object_store` writes their requests and reads their responses.
//!
//! Our [`transport`] signs and retries requests and classifies errors. `object_store` would send no
//! checksum to two of the clouds, report a missing bucket as a missing object, put whole responses
//! into errors, and query a metadata service whenever it lacks credentials.

pub(crate) mod aws_login;
pub(crate) mod azure;
pub(crate) mod gcs;
mod hashes;
mod part_crcs;
mod parts;
mod recent_writes;
pub(crate) mod s3;
mod threads;
mod tokens;
pub(crate) mod transport;

use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;

use async_trait::async_trait;
use bytes::Bytes;
use object_store::list::{PaginatedListOptions, PaginatedListResult, PaginatedListStore};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::{GetOptions, ObjectMeta, ObjectStore, PutMode, UpdateVersion};

use self::recent_writes::RecentWrites;
use self::transport::{ExpectedResponse, Transport};
use crate::error::{Error, Result, conflict, first_line, invalid, not_found, unavailable};
use crate::store::{Condition, Object, Store, Tag, Version, Writer};

/// The default part size. Parts are buffered in memory; Aiven's plug-in uses 25 MiB.
const PART_BYTES: u64 = 8 << 20;
/// S3 and GCS refuse smaller parts.
const MIN_PART_BYTES: u64 = 5 << 20;
const MAX_PART_BYTES: u64 = i32::MAX as u64;

trait Api: ObjectStore + MultipartStore + PaginatedListStore {}

impl<T: ObjectStore + MultipartStore + PaginatedListStore> Api for T {}

pub(crate) struct Cloud {
    url: String,
    api: Box<dyn Api>,
    transport: Transport,
    part_bytes: usize,
    /// The total memory held by upload parts.
    held_bytes: Arc<AtomicUsize>,
    recent_writes: RecentWrites,
}

impl Cloud {
    fn new(
        url: String,
        api: object_store::Result<impl Api>,
        transport: Transport,
        part_bytes: u64,
    ) -> Result<Cloud> {
        let api = Box::new(api.map_err(|error| invalid(first_line(&error.to_string())))?);
        Ok(Cloud {
            url,
            api,
            transport,
            part_bytes: part_bytes as usize,
            held_bytes: Arc::default(),
            recent_writes: RecentWrites::default(),
        })
    }

    /// Reads an object, retrying while the result contradicts a recent write of this process.
    async fn read(
        &self,
        key: &str,
        options: GetOptions,
        max_bytes: u64,
    ) -> Result<(Bytes, ObjectMeta)> {
        loop {
            let read = self.read_once(key, options.clone(), max_bytes).await;
            let found = match &read {
                Ok((_, meta)) => Some(version_of(meta).with_unquoted_etag()),
                Err(error)
                    if error.is_not_found()
                        || error.answer().is_some_and(|answer| answer.status == 404) =>
                {
                    None
                }
                Err(_) => return read,
            };
            let Some(pause) = self.recent_writes.retry_after(key, found.as_ref()) else {
                return read;
            };
            tokio::time::sleep(pause).await;
        }
    }

    async fn read_once(
        &self,
        key: &str,
        mut options: GetOptions,
        max_bytes: u64,
    ) -> Result<(Bytes, ObjectMeta)> {
        let is_head = options.head;
        options
            .extensions
            .insert(ExpectedResponse::AtMost(max_bytes));
        match self.api.get_opts(&path(key)?, options).await {
            Ok(found) if is_head => Ok((Bytes::new(), found.meta)),
            Ok(found) => {
                let meta = found.meta.clone();
                Ok((found.bytes().await.map_err(convert_error)?, meta))
            }
            Err(error) => Err(self.classify_404(key, convert_error(error)).await),
        }
    }

    /// Uses a list request to check whether a bare 404, as from HEAD, means a missing object rather
    /// than a missing bucket or a wrong server.
    async fn classify_404(&self, key: &str, error: Error) -> Error {
        if !error
            .answer()
            .is_some_and(|answer| answer.status == 404 && answer.code.is_empty())
        {
            return error;
        }

        match self
            .page(
                key,
                PaginatedListOptions {
                    max_keys: Some(1),
                    ..PaginatedListOptions::default()
                },
            )
            .await
        {
            Ok(page)
                if page
                    .result
                    .objects
                    .iter()
                    .any(|object| object.location.as_ref() == key) =>
            {
                error
            }
            Ok(_) => not_found(),
            Err(error) => error,
        }
    }

    async fn page(
        &self,
        prefix: &str,
        mut options: PaginatedListOptions,
    ) -> Result<PaginatedListResult> {
        options.extensions.insert(ExpectedResponse::List);
        self.api
            .list_paginated((!prefix.is_empty()).then_some(prefix), options)
            .await
            .map_err(convert_error)
    }

    /// Lists every page under `prefix`. Returns the objects and the common prefixes.
    async fn pages(
        &self,
        prefix: &str,
        mut options: PaginatedListOptions,
    ) -> Result<(Vec<Object>, Vec<String>)> {
        let mut objects = Vec::new();
        let mut folders = Vec::new();
        let mut seen_tokens = BTreeSet::new();
        loop {
            let page = self.page(prefix, options.clone()).await?;
            objects.extend(page.result.objects.into_iter().map(object));
            folders.extend(page.result.common_prefixes.into_iter().map(String::from));
            match page.page_token.filter(|token| !token.is_empty()) {
                None => return Ok((objects, folders)),
                Some(token) if seen_tokens.insert(token.clone()) => {
                    options.page_token = Some(token)
                }
                Some(_) => {
                    return Err(unavailable(
                        "the server repeats a page of the list; check the endpoint",
                    ));
                }
            }
        }
    }
}

#[async_trait]
impl Store for Cloud {
    fn url(&self) -> String {
        self.url.clone()
    }

    async fn check(&self, prefix: &str) -> Result<()> {
        let options = PaginatedListOptions {
            max_keys: Some(1),
            ..PaginatedListOptions::default()
        };
        let listed = self
            .api
            .list_paginated((!prefix.is_empty()).then_some(prefix), options)
            .await;
        // Only transport errors count: `object_store` may reject another program's key.
        listed
            .err()
            .and_then(|error| find_transport_error(&error))
            .map_or(Ok(()), Err)
    }

    async fn get(&self, key: &str, max_bytes: u64) -> Result<(Bytes, Version)> {
        let (data, meta) = self.read(key, GetOptions::default(), max_bytes).await?;
        Ok((data, version_of(&meta)))
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes> {
        match self.transport.get_range(key, range).await {
            Err(error) if error.answer().is_some_and(|answer| answer.status == 416) => {
                Ok(Bytes::new())
            }
            Err(error) => Err(self.classify_404(key, error).await),
            read => read,
        }
    }

    async fn head(&self, key: &str) -> Result<Object> {
        Ok(object(
            self.read(key, GetOptions::default().with_head(true), 0)
                .await?
                .1,
        ))
    }

    async fn put(&self, key: &str, data: Bytes, condition: Option<Condition>) -> Result<Version> {
        let replaced = if let Some(Condition::Unchanged(version)) = &condition {
            Some(version.clone().with_unquoted_etag())
        } else {
            None
        };

        let mode = match condition {
            None => PutMode::Overwrite,
            Some(Condition::Absent) => PutMode::Create,
            Some(Condition::Unchanged(Version(Tag::OfServer(version))))
                if version.e_tag.is_some() =>
            {
                PutMode::Update(version)
            }
            Some(Condition::Unchanged(_)) => return Err(conflict()),
        };

        let written = self
            .api
            .put_opts(&path(key)?, data.into(), mode.into())
            .await
            .map_err(convert_error)?;
        let written = Version(Tag::OfServer(written.into()));
        self.recent_writes.record(
            key,
            replaced.filter(|replaced| *replaced != written.clone().with_unquoted_etag()),
        );
        Ok(written)
    }

    fn writer(self: Arc<Self>, key: String) -> Box<dyn Writer> {
        Box::new(parts::MultipartWriter::new(self, key))
    }

    async fn list(&self, prefix: &str) -> Result<Vec<Object>> {
        let mut objects = self.pages(prefix, PaginatedListOptions::default()).await?.0;

        // Some tools store empty directory markers, whose trailing slash `object_store` strips.
        if objects.iter().any(|object| object.size == 0) {
            let parents = objects.iter().flat_map(|object| {
                object
                    .key
                    .match_indices('/')
                    .map(move |(end, _)| &object.key[..end])
            });
            let folders: BTreeSet<String> = parents
                .collect::<BTreeSet<&str>>()
                .into_iter()
                .map(str::to_owned)
                .collect();
            objects.retain(|object| object.size > 0 || !folders.contains(&object.key));
        }

        // For Azure, `object_store` leaves out the object whose key is the prefix itself.
        if self.url.starts_with("az:") && !prefix.is_empty() && !prefix.ends_with(['/', '.']) {
            match self.head(prefix).await {
                Err(error) if error.is_not_found() => {}
                found => objects.push(found?),
            }
        }

        Ok(objects)
    }

    async fn folders(&self, prefix: &str) -> Result<Vec<String>> {
        Ok(self
            .pages(
                prefix,
                PaginatedListOptions {
                    delimiter: Some("/".into()),
                    ..PaginatedListOptions::default()
                },
            )
            .await?
            .1)
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.recent_writes.forget(key);
        match self.transport.delete(key).await {
            Ok(()) => Ok(()),
            Err(error) => Err(self.classify_404(key, error).await),
        }
    }
}

/// Converts a key, rejecting overlong keys: no cloud accepts them, and `object_store` may panic.
fn path(key: &str) -> Result<Path> {
    Path::parse(key)
        .ok()
        .filter(|_| key.len() <= 4096)
        .ok_or_else(|| invalid("the key is too long or not valid"))
}

fn version_of(meta: &ObjectMeta) -> Version {
    Version(Tag::OfServer(UpdateVersion {
        e_tag: meta.e_tag.clone(),
        version: meta.version.clone(),
    }))
}

fn object(meta: ObjectMeta) -> Object {
    Object {
        key: meta.location.into(),
        size: meta.size,
        modified_ms: meta.last_modified.timestamp_millis(),
    }
}

fn find_transport_error(error: &object_store::Error) -> Option<Error> {
    let first: &(dyn std::error::Error + 'static) = error;
    std::iter::successors(Some(first), |&error| error.source())
        .find_map(|error| error.downcast_ref::<Error>())
        .cloned()
}

/// Converts an error. `object_store` sees no credentials or error responses, so it leaks none.
fn convert_error(error: object_store::Error) -> Error {
    let unusable = || {
        unavailable(format!(
            "the response is not usable: {}; check the endpoint",
            first_line(&error.to_string())
        ))
    };
    find_transport_error(&error).unwrap_or_else(unusable)
}
