//! Prints a message on standard error when a broker can no longer be reached, and another when it
//! can be reached again. There is one pair for each outage.

use std::collections::VecDeque;
use std::io::{self, Write};
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::session::Session;
use super::terminal::printable;
use crate::client::Cluster;
use crate::client::lost_brokers::LostBrokers;

/// A shorter outage, such as a broker's quick restart, is not reported.
const GRACE: Duration = Duration::from_secs(1);

/// The notices of one client, for a tool that prints them itself.
pub struct Notices {
    lost: watch::Receiver<LostBrokers>,
    told: LostBrokers,
    waiting: VecDeque<String>,
}

impl Notices {
    pub fn of(cluster: &Cluster) -> Notices {
        Notices { lost: cluster.lost_brokers(), told: LostBrokers::new(), waiting: VecDeque::new() }
    }

    /// Waits for the next notice. The future can be dropped without losing a notice.
    pub async fn next(&mut self) -> String {
        loop {
            if let Some(notice) = self.waiting.pop_front() {
                return notice;
            }
            while *self.lost.borrow_and_update() == self.told {
                if self.lost.changed().await.is_err() {
                    // The client is gone, so nothing will change any more.
                    std::future::pending::<()>().await;
                }
            }
            tokio::time::sleep(GRACE).await;
            let now = self.lost.borrow().clone();
            self.waiting.extend(notices(&self.told, &now));
            self.told = now;
        }
    }
}

/// Prints notices until it is dropped.
#[must_use = "the notices end when this is dropped"]
pub struct Printing(Option<AbortHandle>);

impl Drop for Printing {
    fn drop(&mut self) {
        if let Some(task) = &self.0 {
            task.abort();
        }
    }
}

impl Session {
    /// Prints notices about lost brokers as long as the returned guard lives, unless `--quiet` was
    /// given.
    pub fn tell_of_lost_brokers(&self, cluster: &Cluster) -> Printing {
        if self.quiet() {
            return Printing(None);
        }
        let mut notices = Notices::of(cluster);
        let program = self.program().to_owned();
        // This clears the current line. A progress bar on it is drawn again below the notice.
        let start = if self.terminals.stderr { "\r\x1b[K" } else { "" };
        let printing = tokio::spawn(async move {
            loop {
                let notice = printable(&notices.next().await);
                // Standard error may be closed, which must not stop the work.
                let _ = writeln!(io::stderr(), "{start}{program}: {notice}");
            }
        });
        Printing(Some(printing.abort_handle()))
    }
}

/// Returns a notice for each change since the last notices.
fn notices(told: &LostBrokers, now: &LostBrokers) -> Vec<String> {
    let lost = now.iter().filter(|(server, _)| !told.contains_key(*server));
    let back = told.keys().filter(|server| !now.contains_key(*server));
    let lost = lost.map(|(server, reason)| format!("lost {server}: {reason}; trying again"));
    lost.chain(back.map(|server| format!("{server} is back"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_outage_is_told_once() {
        let lost = |servers: &[&str]| servers.iter().map(|server| ((*server).to_owned(), "connection refused".to_owned())).collect();
        let (none, a, b): (LostBrokers, LostBrokers, LostBrokers) = (lost(&[]), lost(&["a:1"]), lost(&["b:2"]));
        assert_eq!(notices(&none, &a), ["lost a:1: connection refused; trying again"]);
        assert_eq!(notices(&a, &a), &[] as &[String]);
        assert_eq!(notices(&a, &b), ["lost b:2: connection refused; trying again", "a:1 is back"]);
    }
}
