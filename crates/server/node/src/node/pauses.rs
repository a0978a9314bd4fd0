//! Logs process pauses and stuck request threads, which explain fencings and elections that have no
//! other visible cause.

use std::sync::Arc;
use std::time::Duration;

use ottla_server_common::runtimes::{CHECK_INTERVAL, Runtimes};
use tokio::time::{Instant, sleep};
use tracing::warn;

/// The minimum pause that is logged. It equals the voters' default fetch timeout.
const LONG_PAUSE: Duration = Duration::from_secs(2);

/// Checks the request threads and reports each pause, until the future is dropped.
pub(super) async fn report(runtimes: Arc<Runtimes>) {
    loop {
        let due = Instant::now() + CHECK_INTERVAL;
        sleep(CHECK_INTERVAL).await;
        let late = due.elapsed();
        if late >= LONG_PAUSE {
            let late_ms = late.as_millis();
            warn!(
                "this node was paused for at least {late_ms} ms; check for a stopped process, \
                 swapping or an overloaded machine"
            );
        }

        runtimes.check_progress();
        if runtimes.stuck_for() == LONG_PAUSE {
            warn!(
                "the request threads are stuck, so this broker sends no heartbeats; check its \
                 disks, and restart it if that lasts"
            );
        }
    }
}
