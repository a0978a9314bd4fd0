//! Refreshes a principal's snapshot and health checks in the background while they are in use.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use ottla_cli::advertised;
use ottla_cli::suggestion::complete_advice;
use ottla_client_core::ClientKind;
use ottla_operations::health;
use parking_lot::Mutex;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::gather;
use super::model::Snapshot;
use crate::clients::Clients;
use crate::problem::{Cause, Problem, Result};
use crate::work::ThreadSpawner;

const INTERVAL: Duration = Duration::from_secs(5);
/// The minimum ratio of pause to refresh time, so that large clusters are polled less often.
const PAUSE_FACTOR: u32 = 4;
const MAX_REFRESH_DELAY: Duration = Duration::from_secs(60);
const IDLE_AFTER: Duration = Duration::from_secs(3600);
/// How long a page waits for the first snapshot's details or for health check results.
const DETAILS_TIMEOUT: Duration = Duration::from_millis(150);
/// How long to wait for a refresh after a change, or for a name that the snapshot lacks.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(3);
/// The time for a metadata change to reach the brokers after the controller responds.
const PROPAGATION_DELAY: Duration = Duration::from_millis(50);

#[derive(Clone, Default)]
struct State {
    snapshot: Option<Arc<Snapshot>>,
    /// The error and start time of the last refresh, if it failed.
    failure: Option<(Problem, Instant)>,
}

/// The time of the last page view, and whether the refresh loop is running.
struct PageActivity {
    last: Instant,
    is_running: bool,
}

impl PageActivity {
    /// Records a page view. Returns whether the caller must start the refresh loop.
    fn visit(&mut self, now: Instant) -> bool {
        self.last = now;
        !std::mem::replace(&mut self.is_running, true)
    }

    fn should_continue(&mut self, now: Instant) -> bool {
        self.is_running = now.saturating_duration_since(self.last) < IDLE_AFTER;
        self.is_running
    }
}

/// The cached result of `ottla health`, and when it expires.
type Health = Option<(Arc<Result<Value>>, Instant)>;

pub(crate) struct Sampler {
    pub(crate) clients: Clients,
    work: ThreadSpawner,
    visits: Mutex<PageActivity>,
    state: watch::Sender<State>,
    wake: Arc<Notify>,
    has_changed: AtomicBool,
    health: watch::Sender<Health>,
    is_checking: AtomicBool,
}

pub(crate) struct SnapshotView {
    pub(crate) snapshot: Arc<Snapshot>,
    pub(crate) stale: Option<Problem>,
}

impl SnapshotView {
    /// Adds the snapshot's `Freshness` fields to a response.
    pub(crate) fn add_freshness(&self, mut answer: Value) -> Value {
        let Snapshot {
            sampled,
            gaps,
            detail_gaps,
            detailed,
            ..
        } = &*self.snapshot;
        answer["ageMs"] = (sampled.elapsed().as_millis() as u64).into();
        answer["stale"] = self.stale.as_ref().map(Problem::to_json).into();
        answer["gaps"] = gaps
            .iter()
            .chain(detail_gaps)
            .map(Problem::to_json)
            .collect();
        answer["isPartial"] = (detailed.is_none() && self.stale.is_none()).into();
        answer
    }
}

impl Sampler {
    pub(crate) fn new(clients: Clients, work: ThreadSpawner) -> Arc<Sampler> {
        Arc::new(Sampler {
            clients,
            work,
            visits: Mutex::new(PageActivity {
                last: Instant::now(),
                is_running: false,
            }),
            state: watch::Sender::default(),
            wake: Arc::default(),
            has_changed: AtomicBool::new(false),
            health: watch::Sender::default(),
            is_checking: AtomicBool::new(false),
        })
    }

    /// Returns the newest snapshot. Only the call that starts the refresh loop has to wait.
    pub(crate) async fn view(self: &Arc<Self>) -> Result<SnapshotView> {
        let mut states = self.state.subscribe();
        let must_start_loop = self.visits.lock().visit(Instant::now());
        if must_start_loop {
            let sampler = Arc::downgrade(self);
            let wake = Arc::clone(&self.wake);
            self.work
                .start(Box::new(move || Box::pin(refresh_loop(sampler, wake))));
            self.wait_for_refresh(Instant::now() - PROPAGATION_DELAY, DETAILS_TIMEOUT)
                .await;
        }

        let state = states
            .wait_for(|state| state.snapshot.is_some() || state.failure.is_some())
            .await
            .map(|state| state.clone());
        match state.unwrap_or_default() {
            State {
                snapshot: Some(snapshot),
                failure,
            } => Ok(SnapshotView {
                snapshot,
                stale: failure.map(|(problem, _)| problem),
            }),
            State { failure, .. } => Err(failure.map_or_else(
                || Cause::Failed.because("the console is stopping"),
                |(problem, _)| problem,
            )),
        }
    }

    /// Returns the snapshot, after waiting for one refresh if it does not satisfy `has`.
    pub(crate) async fn view_with(
        self: &Arc<Self>,
        has: impl Fn(&Snapshot) -> bool,
    ) -> Result<SnapshotView> {
        let view = self.view().await?;
        if has(&view.snapshot) || view.stale.is_some() {
            return Ok(view);
        }
        self.refresh_now().await;
        self.view().await
    }

    /// Marks the snapshot as stale, so that the next list reflects the user's change.
    pub(crate) async fn mark_changed(&self) {
        if self.visits.lock().is_running {
            sleep(PROPAGATION_DELAY).await;
            self.has_changed.store(true, Ordering::Relaxed);
            self.health.send_modify(|health| {
                health
                    .iter_mut()
                    .for_each(|(_, until)| *until = Instant::now())
            });
            self.refresh_now().await;
        }
    }

    async fn refresh_now(&self) {
        let now = Instant::now();
        self.wake.notify_one();
        self.wait_for_refresh(now, REFRESH_TIMEOUT).await;
    }

    async fn wait_for_refresh(&self, since: Instant, max_wait: Duration) {
        let is_renewed = |state: &State| {
            state
                .snapshot
                .as_ref()
                .is_some_and(|snapshot| snapshot.began >= since && snapshot.detailed.is_some())
                || state
                    .failure
                    .as_ref()
                    .is_some_and(|(_, began)| *began >= since)
        };
        let _ = timeout(max_wait, self.state.subscribe().wait_for(is_renewed)).await;
    }

    /// Publishes a new snapshot. The first call publishes one with only the names beforehand.
    async fn renew(&self) -> Result<()> {
        let admin = self.clients.admin().await?;
        let old = self.state.borrow().snapshot.clone();
        let publish = |snapshot| {
            _ = self.state.send_replace(State {
                snapshot: Some(Arc::new(snapshot)),
                failure: None,
            })
        };
        if old.is_none() {
            publish(gather::names_snapshot(admin).await?);
        }

        publish(
            gather::full_snapshot(
                admin,
                old.as_deref(),
                self.has_changed.swap(false, Ordering::Relaxed),
            )
            .await?,
        );

        Ok(())
    }

    /// Returns the cached `ottla health` result, and starts a refresh if it has expired.
    pub(crate) async fn health(self: &Arc<Self>) -> Option<Arc<Result<Value>>> {
        let mut results = self.health.subscribe();
        let is_old = results
            .borrow()
            .as_ref()
            .is_none_or(|(_, expiry)| *expiry <= Instant::now());
        if is_old && !self.is_checking.swap(true, Ordering::Relaxed) {
            let sampler = Arc::clone(self);
            self.work.start(Box::new(move || {
                Box::pin(async move { sampler.check_health().await })
            }));
            let _ = timeout(DETAILS_TIMEOUT, results.changed()).await;
        }
        // Hide old results: only the overview refreshes them, and it does not show their age.
        self.health
            .borrow()
            .as_ref()
            .filter(|(_, expiry)| expiry.elapsed() < MAX_REFRESH_DELAY)
            .map(|(found, _)| Arc::clone(found))
    }

    async fn check_health(&self) {
        let began = Instant::now();
        let found: Result<Value> = async {
            let config = self.clients.config(ClientKind::Admin, &[])?;
            let mut report = health::check(&config, health::REQUEST_TIMEOUT, None, |problem| {
                advertised::explain(problem, advertised::FLAG)
            })
            .await?;
            let flags = self.clients.cli_flags();
            report.complete_advice(|text| complete_advice(text, &flags));
            Ok(report.to_json())
        }
        .await;

        // Back off after an authorization failure, because the brokers log each one.
        let pause = if found.as_ref().is_ok_and(health::was_denied) {
            MAX_REFRESH_DELAY
        } else {
            next_refresh_delay(began)
        };
        self.health
            .send_replace(Some((Arc::new(found), Instant::now() + pause)));
        self.is_checking.store(false, Ordering::Relaxed);
    }
}

fn next_refresh_delay(began: Instant) -> Duration {
    (began.elapsed() * PAUSE_FACTOR).clamp(INTERVAL, MAX_REFRESH_DELAY)
}

/// Refreshes the snapshot until it is unused for an hour or the principal's last session ends.
async fn refresh_loop(sampler: Weak<Sampler>, wake: Arc<Notify>) {
    while let Some(sampler) = sampler
        .upgrade()
        .filter(|sampler| sampler.visits.lock().should_continue(Instant::now()))
    {
        let began = Instant::now();
        let pause = match sampler.renew().await {
            Ok(()) => next_refresh_delay(began),
            Err(problem) => {
                sampler
                    .state
                    .send_modify(|state| state.failure = Some((problem, began)));
                INTERVAL / 2
            }
        };
        drop(sampler);
        let _ = timeout(pause, wake.notified()).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refreshing_stops_after_an_idle_hour_and_resumes_on_a_visit() {
        let start = Instant::now();
        let after = |minutes: u64| start + Duration::from_secs(60 * minutes);
        let mut visits = PageActivity {
            last: start,
            is_running: false,
        };
        assert!(visits.visit(after(0)) && !visits.visit(after(30)));
        assert!(visits.should_continue(after(89)) && !visits.should_continue(after(90)));
        assert!(visits.visit(after(91)));
    }
}
