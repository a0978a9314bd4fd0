//! Runs the members of an application, and cleans up after them.

use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::task::JoinSet;

use super::application::Application;
use super::status::StreamsState;
use super::{member, patterns};
use crate::error::StreamsError;

/// Runs the members and then closes the state. The first `workers` members are not global. The
/// background tasks in `beside` end with them.
pub(super) async fn supervise(app: Arc<Application>, workers: usize, mut beside: JoinSet<()>) {
    tokio::join!(
        run_workers(&app, workers),
        run_members(&app, workers..app.wakes.len(), true)
    );
    let mut global_outcome = app.global.as_ref().map_or(Ok(()), |global| global.close());

    // Discard truncated global state now: the next start could not detect it once the log regrows.
    if app.status().is_global_truncated {
        global_outcome =
            global_outcome.and(app.global.as_ref().map_or(Ok(()), |global| global.clear()));
    }

    app.close_parked(Duration::ZERO)
        .and(global_outcome)
        .unwrap_or_else(|error| app.fail(error));
    app.offset_file.save();
    app.directory.unlock();
    beside.shutdown().await;
    app.state
        .send_replace(if app.ending.borrow().error.is_some() {
            StreamsState::Failed
        } else {
            StreamsState::Stopped
        });
}

/// Runs the non-global members, restarting them whenever the matching topics change.
async fn run_workers(app: &Arc<Application>, workers: usize) {
    if app.description().patterns().next().is_none() {
        return run_members(app, 0..workers, false).await;
    }

    let mut ending = app.ending.subscribe();
    loop {
        let started = tokio::select! {
            biased;
            _ = ending.wait_for(|ending| ending.is_stopping || ending.error.is_some()) => return,
            started = patterns::start(app) => started,
        };
        if let Err(error) = started {
            return app.fail(error);
        }

        let mut members = pin!(run_members(app, 0..workers, false));
        tokio::select! {
            () = &mut members => return,
            changed = patterns::await_change(app) => {
                changed.unwrap_or_else(|error| app.fail(error))
            }
        }
        app.patterns.is_changing.store(true, Ordering::SeqCst);
        app.wake_members();
        members.await;
        app.patterns.is_changing.store(false, Ordering::SeqCst);
    }
}

async fn run_members(app: &Arc<Application>, numbers: Range<usize>, are_global: bool) {
    let members = numbers.map(|number| {
        let own = Arc::clone(app);
        let member = app.pool.spawn_work(app.settings.host.clone(), async move {
            member::run(Arc::clone(&own), number, are_global)
                .await
                .unwrap_or_else(|error| own.fail(error));
        });
        async {
            member.await.unwrap_or_else(|error| {
                app.fail(StreamsError::State(format!("a thread has ended: {error}")))
            })
        }
    });
    futures_util::future::join_all(members).await;
}
