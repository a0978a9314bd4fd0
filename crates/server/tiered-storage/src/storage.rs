//! Writes, reads and deletes the segments in a bucket. Source: Kafka's `RemoteStorageManager`.
//!
//! Invariant: all data from the store is validated before it is returned.
//! Invariant: file I/O, checksums, compression and encryption run on blocking threads.
//! Invariant: block buffers are allocated outside those threads. The allocator caches freed memory
//! per thread, so hundreds of blocking threads would retain gigabytes.

mod download;
mod listing;
mod read;
mod upload;
mod verify;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use ottla_object_storage::{Bucket, ErrorKind};
use ottla_wire::common::uuid::Uuid;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::Instant;

use crate::cache::{Cache, CacheStats, EntryKind};
use crate::config::Config;
use crate::encryption::{self, Keys};
use crate::error::RemoteError;
use crate::layout::{self, LOCAL_FOLDER, Layout};
use crate::segment::SegmentMetadata;
pub use read::{FoundRecord, VerifiedBatches};

/// The values of `remote.log.storage.manager.class.name` whose objects ottla reads and writes.
pub const AIVEN_CLASS: &str = "io.aiven.kafka.tieredstorage.RemoteStorageManager";
pub const LOCAL_CLASS: &str = "org.apache.kafka.server.log.remote.storage.LocalTieredStorage";

/// The segments in a bucket. Clones share one cache.
#[derive(Clone)]
pub struct RemoteStorage(Arc<Shared>);

struct Shared {
    bucket: Bucket,
    layout: Layout,
    config: Config,
    cache: Arc<Cache>,
    /// The segments that have a running prefetch task.
    prefetching: parking_lot::Mutex<BTreeSet<Uuid>>,
    /// Limits concurrent decoding, so that remote reads do not take all CPU cores.
    decoders: Arc<Semaphore>,
    /// Unusually large manifests and batches are read one at a time, which limits their memory.
    large_manifest: Mutex<()>,
    large_batch: Mutex<()>,
    /// When the rate limit allows the next write.
    next_write: Mutex<Option<Instant>>,
}

impl fmt::Debug for RemoteStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "RemoteStorage({self})")
    }
}

/// The URL of the segments, without secrets.
impl fmt::Display for RemoteStorage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name(&self.0.config.prefix).trim_end_matches('/'))
    }
}

impl RemoteStorage {
    /// Opens the storage from the plug-in class name (may be empty) and the `rsm.config.*`
    /// settings.
    pub fn from_config(
        class_name: &str,
        settings: &BTreeMap<String, String>,
    ) -> Result<RemoteStorage, RemoteError> {
        match (class_name.trim(), settings.get("dir")) {
            ("" | AIVEN_CLASS, _) => {
                let (bucket, warnings) = Bucket::from_settings(settings)
                    .map_err(|error| RemoteError::Config(error.to_string()))?;
                RemoteStorage::new(bucket, Layout::Aiven, settings, warnings)
            }
            (LOCAL_CLASS, Some(dir)) => RemoteStorage::with_bucket(
                Bucket::directory(dir),
                Layout::LocalTieredStorage,
                settings,
            ),
            (LOCAL_CLASS, None) => {
                let dir = std::env::temp_dir().join(format!(
                    "{LOCAL_FOLDER}-{}",
                    u64::from_be_bytes(encryption::random_bytes::<8>()?)
                ));
                let warning = format!(
                    "rsm.config.dir is not set, so remote segments go to {} and are lost at a \
                     restart",
                    dir.display()
                );
                RemoteStorage::new(
                    Bucket::directory(dir),
                    Layout::LocalTieredStorage,
                    settings,
                    vec![warning],
                )
            }
            (other, _) => Err(RemoteError::Config(format!(
                "remote.log.storage.manager.class.name={other} is not supported; ottla has the \
                 formats of {AIVEN_CLASS} and {LOCAL_CLASS}"
            ))),
        }
    }

    /// Opens `url` with Aiven's layout, overriding any bucket in `settings`.
    pub fn from_url(
        url: &str,
        settings: &BTreeMap<String, String>,
    ) -> Result<RemoteStorage, RemoteError> {
        let mut settings = settings.clone();
        for name in [
            "backend.class",
            "root",
            "s3.bucket.name",
            "gcs.bucket.name",
            "azure.container.name",
        ] {
            settings.remove(&format!("storage.{name}"));
        }
        settings.insert("storage.url".to_owned(), url.to_owned());
        RemoteStorage::from_config(AIVEN_CLASS, &settings)
    }

    pub fn with_bucket(
        bucket: Bucket,
        layout: Layout,
        settings: &BTreeMap<String, String>,
    ) -> Result<RemoteStorage, RemoteError> {
        RemoteStorage::new(bucket, layout, settings, Vec::new())
    }

    /// Opens `url` and detects its layout. `properties` are broker properties or unprefixed
    /// settings.
    pub async fn discover(
        url: &str,
        properties: &BTreeMap<String, String>,
    ) -> Result<RemoteStorage, RemoteError> {
        let mut settings = extract_plugin_settings(properties);
        let place = url.split('?').next().unwrap_or(url).trim_end_matches('/');

        // The URL's path (excluding the bucket name) may already end with `key.prefix`.
        let path = format!(
            "{}/",
            place.split_once("://").map_or(place, |(_, rest)| rest)
        );
        settings.retain(|name, value| {
            name != "key.prefix" || !path.ends_with(&format!("/{}", value.trim()))
        });

        let url = match place.strip_suffix(LOCAL_FOLDER) {
            Some(parent) if parent.ends_with('/') && !url.contains("://") => parent,
            _ => url,
        };
        let storage = RemoteStorage::from_url(url, &settings)?;

        // Credentials may cover only the prefix. This also keeps the other layout out of errors.
        let prefix = &storage.0.config.prefix;
        let top = storage.bucket().folders(prefix).await?;
        if !prefix.is_empty() || !top.iter().any(|folder| folder == LOCAL_FOLDER) {
            return Ok(storage);
        }

        let folders = storage
            .bucket()
            .folders(&format!("{LOCAL_FOLDER}/"))
            .await?;

        // The folder could also be an Aiven key prefix. Aiven keys have one more path component.
        if let Some(folder) = folders.first()
            && storage
                .bucket()
                .folders(&format!("{folder}/"))
                .await?
                .is_empty()
        {
            return RemoteStorage::with_bucket(
                storage.bucket().clone(),
                Layout::LocalTieredStorage,
                &settings,
            );
        }

        Ok(storage)
    }

    fn new(
        bucket: Bucket,
        layout: Layout,
        settings: &BTreeMap<String, String>,
        warnings: Vec<String>,
    ) -> Result<RemoteStorage, RemoteError> {
        let mut config = Config::parse(layout, settings)
            .map_err(|reason| RemoteError::Config(format!("rsm.config: {reason}")))?;
        config.warnings.extend(warnings);
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        Ok(RemoteStorage(Arc::new(Shared {
            bucket,
            layout,
            cache: Cache::new(config.budget, config.limits),
            config,
            decoders: Arc::new(Semaphore::new((cores / 2).max(2))),
            prefetching: parking_lot::Mutex::default(),
            large_manifest: Mutex::new(()),
            large_batch: Mutex::new(()),
            next_write: Mutex::new(None),
        })))
    }

    /// Returns a warning for each ignored setting.
    pub fn warnings(&self) -> &[String] {
        &self.0.config.warnings
    }

    pub fn layout(&self) -> Layout {
        self.0.layout
    }

    pub fn bucket(&self) -> &Bucket {
        &self.0.bucket
    }

    /// Returns the key for an object that is not a segment's, such as a backup.
    pub fn auxiliary_object_key(&self, name: &str) -> String {
        match self.0.layout {
            Layout::Aiven => format!("{}ottla/{name}", self.0.config.prefix),
            // Kafka's `LocalTieredStorage` allows only partitions in its folder, so stay outside
            // it.
            Layout::LocalTieredStorage => format!("ottla/{name}"),
        }
    }

    /// Returns the encryption keys if encryption is enabled for new objects.
    pub fn keys(&self) -> Option<&Keys> {
        self.0
            .config
            .keys
            .as_ref()
            .filter(|_| self.0.config.encrypts)
    }

    /// Returns the configured keys, which read older objects even if encryption is disabled.
    pub(crate) fn decryption_keys(&self) -> Option<Keys> {
        self.0.config.keys.clone()
    }

    /// Returns whether encryption is explicitly enabled or disabled.
    pub(crate) fn has_encryption_setting(&self) -> bool {
        self.0.config.has_encryption_setting
    }

    /// Applies `remote.log.index.file.cache.total.size.bytes`.
    pub fn limit_index_cache(&self, bytes: u64) {
        let configured = self.0.config.limits[EntryKind::Index as usize].max_bytes;
        self.0.cache.change_limits(EntryKind::Index, |limits| {
            limits.max_bytes = Some(bytes.min(configured.unwrap_or(u64::MAX)))
        });
    }

    /// Applies `remote.log.index.file.cache.ttl.ms`. The longer of this TTL and the plug-in's cache
    /// retention applies, because Kafka layers the two caches.
    pub fn expire_indexes_after(&self, ttl: Option<Duration>) {
        let configured = self.0.config.limits[EntryKind::Index as usize].retention;
        self.0.cache.change_limits(EntryKind::Index, |limits| {
            limits.retention = ttl.zip(configured).map(|(one, other)| one.max(other))
        });
    }

    pub fn stats(&self) -> CacheStats {
        self.0.cache.stats()
    }

    /// Deletes a segment's objects, ignoring any that are missing.
    pub async fn delete(&self, segment: &SegmentMetadata) -> Result<(), RemoteError> {
        if self.0.config.deletes {
            for suffix in self.0.layout.suffixes() {
                let key = self.key(segment, suffix)?;
                self.0
                    .bucket
                    .delete(&key)
                    .await
                    .map_err(|error| self.failed(&key, &error))?;
            }
        }
        self.0.cache.forget(segment.id);
        Ok(())
    }

    /// Returns the key of a segment's object. In Aiven's layout, custom metadata can override its
    /// prefix and its path.
    fn key(&self, segment: &SegmentMetadata, suffix: &str) -> Result<String, RemoteError> {
        let prefix = &self.0.config.prefix;
        let path = self.0.layout.path(segment);
        let usual = format!("{prefix}{path}.{suffix}");
        let (Layout::Aiven, Some(custom)) = (self.0.layout, &segment.custom_metadata) else {
            return Ok(usual);
        };
        let prefix_and_path = layout::parse_custom_location(custom)
            .map_err(|_| self.damaged(&usual, "its custom metadata is malformed"))?;
        Ok(format!(
            "{}{}.{suffix}",
            prefix_and_path.0.as_ref().unwrap_or(prefix),
            prefix_and_path.1.unwrap_or(path)
        ))
    }

    /// Returns an object's name for messages.
    fn name(&self, key: &str) -> String {
        self.mask(self.0.bucket.url_of(key))
    }

    fn mask(&self, text: String) -> String {
        let Config {
            prefix,
            masks_prefix,
            ..
        } = &self.0.config;
        if *masks_prefix && !prefix.is_empty() {
            text.replace(prefix.as_str(), "<prefix>/")
        } else {
            text
        }
    }

    fn damaged(&self, key: &str, reason: impl fmt::Display) -> RemoteError {
        RemoteError::Damaged {
            object: self.name(key),
            reason: self.mask(reason.to_string()),
        }
    }

    fn failed(&self, key: &str, error: &ottla_object_storage::Error) -> RemoteError {
        match error.kind() {
            ErrorKind::NotFound => RemoteError::Missing {
                object: self.name(key),
            },
            ErrorKind::Corrupt => self.damaged(
                key,
                error.to_string().replace(&self.0.bucket.url_of(key), "it"),
            ),
            _ => RemoteError::Unavailable(self.mask(error.to_string())),
        }
    }

    /// Runs a reader's work on a blocking thread, after acquiring a permit.
    async fn decode<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, RemoteError> {
        let turn = Arc::clone(&self.0.decoders).acquire_owned().await;
        run_blocking(move || {
            let _turn = turn;
            work()
        })
        .await
    }
}

async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, RemoteError> {
    tokio::task::spawn_blocking(work)
        .await
        .map_err(|error| RemoteError::Unavailable(format!("a remote segment task failed: {error}")))
}

/// Extracts the prefixed plug-in settings, or returns all properties if none has the prefix.
fn extract_plugin_settings(properties: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let prefix = properties
        .get("remote.log.storage.manager.impl.prefix")
        .map_or("rsm.config.", |prefix| prefix.trim());
    let settings: BTreeMap<String, String> = properties
        .iter()
        .filter_map(|(name, value)| Some((name.strip_prefix(prefix)?.to_owned(), value.clone())))
        .collect();
    if settings.is_empty() {
        properties.clone()
    } else {
        settings
    }
}
