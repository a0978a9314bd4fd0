//! Concurrency limits for tiering tasks, and the upload quota (KIP-956).

use std::time::Duration;

use ottla_control_plane::config::BrokerConfig;
use ottla_server_common::rate::{SampleWindows, TokenBucket};
use ottla_server_common::tasks::spawn_blocking;
use parking_lot::Mutex;
use tokio::sync::{Semaphore, SemaphorePermit};

use super::TieringError;

const DISK_THREADS: u64 = 4;
/// Disk calls slower than this stop counting towards [`DISK_THREADS`], as the disk may be hung.
const SLOW_DISK_CALL: Duration = Duration::from_millis(100);

#[derive(Default)]
pub(super) struct Limits {
    pub(super) uploads: ResizableSemaphore,
    pub(super) deletions: ResizableSemaphore,
    /// Permits for store listings, and for the checks before local segments are deleted.
    pub(super) searches: ResizableSemaphore,
    /// Separate permits for empty leaders loading segment lists, so a hung store cannot block them.
    pub(super) elections: ResizableSemaphore,
    disk: ResizableSemaphore,
    uploaded: Mutex<TokenBucket>,
}

impl Limits {
    /// Runs blocking disk work on a bounded number of threads.
    pub(super) async fn on_disk<T: Send + 'static, E: Into<TieringError> + Send + 'static>(
        &self,
        work: impl FnOnce() -> Result<T, E> + Send + 'static,
    ) -> Result<T, TieringError> {
        let permit = self.disk.permit(DISK_THREADS).await;
        let mut task = spawn_blocking(work);
        // A slow call gives up its permit, so that a hung disk does not block the other disks'
        // work.
        let in_time = tokio::time::timeout(SLOW_DISK_CALL, &mut task).await;
        drop(permit);

        let joined = match in_time {
            Ok(joined) => joined,
            Err(_) => task.await,
        };
        let result = joined.map_err(|error| error.to_string())?;
        result.map_err(Into::into)
    }

    /// Charges an upload to the quota, or returns the throttle time in milliseconds.
    ///
    /// Differs: in Kafka an upload ages out of the quota windows, so large segments exceed it.
    pub(super) fn admit_upload(
        &self,
        config: &BrokerConfig,
        size_bytes: u64,
        monotonic_ms: u64,
    ) -> Result<(), u64> {
        let limit = config.long("remote.log.manager.copy.max.bytes.per.second") as f64;
        let windows = SampleWindows {
            count: usize::try_from(config.long("remote.log.manager.copy.quota.window.num"))
                .unwrap_or(1),
            size_ms: config.long("remote.log.manager.copy.quota.window.size.seconds") * 1000,
        };
        let (mut uploaded, now_ms) = (self.uploaded.lock(), monotonic_ms.cast_signed());
        let throttle_ms = uploaded.throttle_ms(windows, limit, now_ms);
        if throttle_ms > 0 {
            return Err(throttle_ms.unsigned_abs());
        }
        uploaded.take(windows, limit, size_bytes as f64, now_ms);
        Ok(())
    }
}

/// A semaphore whose size follows a dynamic config.
pub(super) struct ResizableSemaphore {
    permits: Semaphore,
    size: Mutex<u64>,
}

impl Default for ResizableSemaphore {
    fn default() -> ResizableSemaphore {
        ResizableSemaphore {
            permits: Semaphore::new(0),
            size: Mutex::new(0),
        }
    }
}

impl ResizableSemaphore {
    /// Waits for a permit, and resizes the pool to `wanted_size`. It grows at once, and shrinks by
    /// discarding permits as they become free.
    pub(super) async fn permit(&self, wanted_size: u64) -> SemaphorePermit<'_> {
        loop {
            {
                let mut size = self.size.lock();
                self.permits
                    .add_permits(wanted_size.saturating_sub(*size) as usize);
                *size = wanted_size.max(*size);
            }
            let permit = self
                .permits
                .acquire()
                .await
                .expect("nothing closes the semaphore");
            let mut size = self.size.lock();
            if *size <= wanted_size {
                return permit;
            }
            *size -= 1;
            permit.forget();
        }
    }
}
