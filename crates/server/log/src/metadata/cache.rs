//! A thread-safe cache of the latest metadata image.

use std::sync::Arc;

use tokio::sync::watch;

use super::delta::MetadataDelta;
use super::image::MetadataImage;
use super::publisher::Publisher;

/// Holds the newest image. Register it after every other publisher, so that a client that finds a
/// topic here can also use its partitions.
#[derive(Debug)]
pub struct MetadataCache {
    image: watch::Sender<Arc<MetadataImage>>,
}

impl Default for MetadataCache {
    fn default() -> MetadataCache {
        MetadataCache::new()
    }
}

impl MetadataCache {
    /// Returns a cache with the empty image.
    pub fn new() -> MetadataCache {
        MetadataCache {
            image: watch::Sender::new(Arc::new(MetadataImage::default())),
        }
    }

    /// Returns the newest image.
    pub fn image(&self) -> Arc<MetadataImage> {
        Arc::clone(&self.image.borrow())
    }

    /// Returns a receiver that is notified of each new image.
    pub fn subscribe(&self) -> watch::Receiver<Arc<MetadataImage>> {
        self.image.subscribe()
    }

    /// Waits until an image satisfies `condition`, and returns that image.
    pub async fn wait_for(
        &self,
        mut condition: impl FnMut(&MetadataImage) -> bool,
    ) -> Arc<MetadataImage> {
        let mut receiver = self.image.subscribe();
        // `self` owns the sender, so the channel cannot close during the wait.
        let image = receiver
            .wait_for(|image| condition(image))
            .await
            .map(|image| Arc::clone(&image));
        image.unwrap_or_else(|_| self.image())
    }
}

impl Publisher for MetadataCache {
    fn name(&self) -> &str {
        "MetadataCache"
    }

    fn publish(&self, _delta: &MetadataDelta, image: &Arc<MetadataImage>) {
        self.image.send_replace(Arc::clone(image));
    }
}
