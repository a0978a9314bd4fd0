//! Links the connections to a broker with the check that finds out whether it has left the cluster.
//!
//! A machine that loses power closes no connection, so its requests would wait for their timeout.
//! Whatever waits for a broker reports it once the wait is overdue, and then at intervals. The
//! check (`cluster/departures.rs`) announces the brokers that have left, which ends those waits.
//!
//! Invariant: a request that is answered in time costs no additional timer, lock or request.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast;
use tokio::sync::broadcast::error::RecvError;
use tokio::time::{Instant, timeout_at};

use crate::metadata::Broker;

/// How long a broker may be silent before it is reported, apart from the wait of a long poll.
pub(crate) const OVERDUE_AFTER: Duration = Duration::from_millis(2500);
/// The shortest time between two reports of one wait, and between two checks.
pub(crate) const CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// Shared by all connection pools of a cluster handle.
pub(crate) struct Liveness {
    check: Box<dyn Fn(&Broker) + Send + Sync>,
    departures: broadcast::Sender<i32>,
}

impl Liveness {
    /// `check` receives each overdue broker, and must not block.
    pub(crate) fn new(check: impl Fn(&Broker) + Send + Sync + 'static) -> Arc<Liveness> {
        Arc::new(Liveness {
            check: Box::new(check),
            departures: broadcast::Sender::new(16),
        })
    }

    pub(crate) fn report_overdue(&self, broker: &Broker) {
        (self.check)(broker);
    }

    pub(crate) fn announce_departure(&self, broker_id: i32) {
        // This only fails if nothing waits for any broker.
        let _ = self.departures.send(broker_id);
    }

    /// Waits for the first announcement, after this call, that a broker has left.
    pub(crate) fn departure(&self, broker_id: i32) -> impl Future<Output = ()> + Send + use<> {
        let mut departures = self.departures.subscribe();
        async move {
            loop {
                match departures.recv().await {
                    Ok(id) if id == broker_id => return,
                    Err(RecvError::Closed) => std::future::pending().await,
                    // A missed announcement is repeated, because the wait stays overdue.
                    Ok(_) | Err(RecvError::Lagged(_)) => {}
                }
            }
        }
    }

    /// Like [`Liveness::departure`], but also reports the broker while this wait is overdue.
    pub(crate) async fn report_until_departure(&self, broker: &Broker) {
        let mut departure = pin!(self.departure(broker.id));
        let overdue_at = Instant::now() + OVERDUE_AFTER;
        let mut report_at = overdue_at;
        while timeout_at(report_at, &mut departure).await.is_err() {
            self.report_overdue(broker);
            report_at = next_report(overdue_at);
        }
    }
}

/// Returns when to report a wait again. The interval grows, because a JoinGroup can take minutes.
pub(crate) fn next_report(overdue_at: Instant) -> Instant {
    Instant::now() + CHECK_INTERVAL.max(overdue_at.elapsed() / 16)
}
