//! A file system store. Its I/O runs on other threads with a timeout, because a network file system
//! can hang. `object_store`'s own would treat a missing root as an empty store.

mod files;

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use tokio::sync::Semaphore;

use self::files::{Root, TempFile};
use crate::buffers::Buffer;
use crate::error::{Result, unavailable};
use crate::store::{Condition, Object, Store, Tag, Version, Writer};

/// The I/O timeout, long enough to fsync a whole segment or walk all files.
const TIMEOUT: Duration = Duration::from_secs(600);
/// Keeps a hung store from using up the blocking threads that the node's logs need.
const MAX_THREADS: usize = 32;
/// Caps preallocation, because a requested range may extend far beyond the file.
const MAX_RESERVED_BYTES: u64 = 64 << 20;

pub(crate) struct Directory {
    root: Arc<Root>,
    threads: Arc<Semaphore>,
}

impl Directory {
    pub(crate) fn new(root: PathBuf) -> Directory {
        let root = std::path::absolute(&root).unwrap_or(root);
        Directory {
            root: Arc::new(Root(root)),
            threads: Arc::new(Semaphore::new(MAX_THREADS)),
        }
    }

    /// Runs `work` on one of a limited number of blocking threads, with a timeout.
    async fn run<T: Send + 'static>(
        &self,
        key: &str,
        work: impl FnOnce(&Root, &str) -> Result<T> + Send + 'static,
    ) -> Result<T> {
        let root = Arc::clone(&self.root);
        let key = key.to_owned();
        let threads = Arc::clone(&self.threads);
        let running = async move {
            let permit = threads.acquire_owned().await;
            let thread = tokio::task::spawn_blocking(move || {
                let _permit = permit;
                work(&root, &key)
            });
            thread
                .await
                .map_err(|error| unavailable(error.to_string()))?
        };

        let late = |_| {
            unavailable(format!(
                "no answer within {} s; check the directory's file system",
                TIMEOUT.as_secs()
            ))
        };
        tokio::time::timeout(TIMEOUT, running).await.map_err(late)?
    }
}

#[async_trait]
impl Store for Directory {
    fn url(&self) -> String {
        self.root
            .0
            .to_string_lossy()
            .trim_end_matches('/')
            .to_owned()
    }

    async fn create(&self) -> Result<()> {
        self.run("", |root, _| root.create()).await
    }

    async fn check(&self, _prefix: &str) -> Result<()> {
        self.run("", |root, _| root.check()).await
    }

    async fn get(&self, key: &str, max_bytes: u64) -> Result<(Bytes, Version)> {
        let data = self
            .run(key, move |root, key| {
                root.read(key, 0..u64::MAX, max_bytes, Buffer::default())
            })
            .await?;
        Ok((data.clone(), Version(Tag::Content(data))))
    }

    async fn get_range(&self, key: &str, range: Range<u64>) -> Result<Bytes> {
        // Allocate here, or each of the many blocking threads would retain freed memory.
        let buffer = Buffer::with_capacity(
            range
                .end
                .saturating_sub(range.start)
                .min(MAX_RESERVED_BYTES) as usize,
        );
        self.run(key, move |root, key| {
            root.read(key, range, u64::MAX, buffer)
        })
        .await
    }

    async fn head(&self, key: &str) -> Result<Object> {
        self.run(key, Root::head).await
    }

    async fn put(&self, key: &str, data: Bytes, condition: Option<Condition>) -> Result<Version> {
        let version = Version(Tag::Content(data.clone()));
        self.run(key, move |root, key| {
            root.finish(&root.begin()?.append(&data)?, key, condition)
        })
        .await?;
        Ok(version)
    }

    fn writer(self: Arc<Self>, key: String) -> Box<dyn Writer> {
        Box::new(FileWriter {
            store: self,
            key,
            file: None,
        })
    }

    async fn list(&self, prefix: &str) -> Result<Vec<Object>> {
        self.run(prefix, |root, prefix| root.list(prefix, usize::MAX))
            .await
    }

    async fn folders(&self, prefix: &str) -> Result<Vec<String>> {
        self.run(prefix, Root::folders).await
    }

    async fn delete(&self, key: &str) -> Result<()> {
        self.run(key, Root::delete).await
    }
}

struct FileWriter {
    store: Arc<Directory>,
    key: String,
    file: Option<TempFile>,
}

#[async_trait]
impl Writer for FileWriter {
    async fn write(&mut self, data: Bytes) -> Result<()> {
        let file = self.file.take();
        self.file = Some(
            self.store
                .run("", move |root, _| {
                    file.map_or_else(|| root.begin(), Ok)?.append(&data)
                })
                .await?,
        );
        Ok(())
    }

    async fn finish(&mut self) -> Result<()> {
        let file = self.file.take();
        self.store
            .run(&self.key, move |root, key| {
                root.finish(&file.map_or_else(|| root.begin(), Ok)?, key, None)
            })
            .await
    }

    async fn abort(&mut self) {
        let Some(file) = self.file.take() else { return };
        let removal = self.store.run("", move |_, _| {
            drop(file);
            Ok(())
        });
        let _ = removal.await;
    }
}

impl Drop for FileWriter {
    fn drop(&mut self) {
        if let (Some(file), Ok(runtime)) = (self.file.take(), tokio::runtime::Handle::try_current())
        {
            runtime.spawn_blocking(move || drop(file));
        }
    }
}
