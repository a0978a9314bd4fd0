//! Logs process pauses, which explain fencings and elections that have no other visible cause.

use std::time::Duration;

use tokio::time::{Instant, sleep};

const INTERVAL: Duration = Duration::from_secs(1);
/// The minimum pause that is logged. It equals the voters' default fetch timeout.
const LONG_PAUSE: Duration = Duration::from_secs(2);

/// Reports each pause until the future is dropped.
pub(super) async fn report() {
    loop {
        let due = Instant::now() + INTERVAL;
        sleep(INTERVAL).await;
        let late = due.elapsed();
        if late >= LONG_PAUSE {
            let late_ms = late.as_millis();
            tracing::warn!(
                "this node was paused for at least {late_ms} ms; check for a stopped process, \
                 swapping or an overloaded machine"
            );
        }
    }
}
