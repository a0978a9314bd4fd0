//! Reports on standard error, once per outage, when a broker becomes unreachable and recovers.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::lost_brokers::LostBrokers;
use ottla_client_core::{Cluster, Reachability, reachability};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::advertised;
use super::retry_notices::{self, RetryKind};
use super::session::Session;
use super::terminal::printable;

/// Outages shorter than this, such as a quick broker restart, are not reported.
const MIN_OUTAGE_TIME: Duration = Duration::from_secs(1);

/// A client's notices about lost and recovered brokers, for a tool that prints them itself.
pub struct OutageNotices {
    lost: watch::Receiver<LostBrokers>,
    reported: LostBrokers,
    waiting: VecDeque<String>,
    reachability: Arc<Reachability>,
    /// The address mapping flag to suggest for this cluster.
    flag: &'static str,
}

impl OutageNotices {
    pub fn new(cluster: &Cluster) -> OutageNotices {
        retry_notices::ignore(RetryKind::UnreachableBroker);
        OutageNotices {
            lost: cluster.lost_brokers(),
            reported: LostBrokers::new(),
            waiting: VecDeque::new(),
            reachability: reachability(cluster),
            flag: advertised::FLAG,
        }
    }

    /// Waits for the next notice. Cancel-safe.
    pub async fn next(&mut self) -> String {
        loop {
            if let Some(notice) = self.waiting.pop_front() {
                return notice;
            }

            while *self.lost.borrow_and_update() == self.reported {
                if self.lost.changed().await.is_err() {
                    // The client was dropped, so there will be no more notices.
                    std::future::pending::<()>().await;
                }
            }

            // Wait, so that a brief outage is not reported.
            tokio::time::sleep(MIN_OUTAGE_TIME).await;
            let now = self.lost.borrow().clone();
            match self.reachability.unreported_diagnosis() {
                Some(problem) => self
                    .waiting
                    .push_back(advertised::explain(&problem, self.flag)),
                None => self.waiting.extend(notices(&self.reported, &now, |server| {
                    self.reachability.has_reached(server)
                })),
            }
            self.reported = now;
        }
    }
}

/// Stops the task that prints outage notices when dropped.
#[must_use = "dropping the guard stops the notices"]
pub struct NoticeGuard(Option<AbortHandle>);

impl Drop for NoticeGuard {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

impl Session {
    /// Prints notices about lost brokers until the guard is dropped, unless `--quiet` was given.
    pub fn report_lost_brokers(&self, cluster: &Cluster) -> NoticeGuard {
        self.print_notices(OutageNotices::new, cluster)
    }

    /// Does the same as [`Session::report_lost_brokers`] for the target cluster of a copy.
    pub fn report_lost_target_brokers(&self, cluster: &Cluster) -> NoticeGuard {
        self.track_reachability(cluster, advertised::TARGET_FLAG);
        self.print_notices(
            |cluster| OutageNotices {
                flag: advertised::TARGET_FLAG,
                ..OutageNotices::new(cluster)
            },
            cluster,
        )
    }

    /// Prints a cluster's notices on standard error from a background task, until the guard is
    /// dropped.
    fn print_notices(
        &self,
        notices_of: fn(&Cluster) -> OutageNotices,
        cluster: &Cluster,
    ) -> NoticeGuard {
        if self.has_quiet_flag() {
            return NoticeGuard(None);
        }
        let mut notices = notices_of(cluster);
        let prefix = self.background_prefix();
        let printing = tokio::spawn(async move {
            loop {
                let notice = printable(&notices.next().await);
                // Ignore write errors: stderr may be closed.
                let _ = writeln!(io::stderr(), "{prefix}{notice}");
            }
        });
        NoticeGuard(Some(printing.abort_handle()))
    }
}

/// Returns a notice for each broker lost or recovered since `reported`.
fn notices(
    reported: &LostBrokers,
    now: &LostBrokers,
    was_reached: impl Fn(&str) -> bool,
) -> Vec<String> {
    let lost = now
        .iter()
        .filter(|(server, _)| !reported.contains_key(*server));
    // The brokers of a replaced cluster are no longer lost, but they are not back either.
    let back = reported
        .keys()
        .filter(|server| !now.contains_key(*server) && was_reached(server));
    let lost = lost.map(|(server, reason)| {
        format!(
            "{} {server}: {reason}; trying again",
            if was_reached(server) {
                "lost"
            } else {
                "cannot reach"
            }
        )
    });
    lost.chain(back.map(|server| format!("{server} is back")))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outage_is_reported_once() {
        let lost = |servers: &[&str]| {
            servers
                .iter()
                .map(|server| ((*server).to_owned(), "connection refused".to_owned()))
                .collect()
        };
        let none: LostBrokers = lost(&[]);
        let a: LostBrokers = lost(&["a:1"]);
        let b: LostBrokers = lost(&["b:2"]);
        assert_eq!(
            notices(&none, &a, |_| true),
            ["lost a:1: connection refused; trying again"]
        );
        assert_eq!(notices(&a, &a, |_| true), &[] as &[String]);
        assert_eq!(notices(&a, &none, |_| false), &[] as &[String]);
        assert_eq!(
            notices(&a, &b, |server| server == "a:1"),
            [
                "cannot reach b:2: connection refused; trying again",
                "a:1 is back"
            ]
        );
    }
}
