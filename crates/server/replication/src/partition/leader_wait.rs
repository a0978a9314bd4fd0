//! Briefly delays clients that learn of this broker's leadership before it does.
//!
//! The old leader redirects clients to the new leader (KIP-951), which may not have that metadata
//! yet. Rejecting them, as Kafka does, causes a retry backoff of 100 ms or more.
//!
//! Invariant: a connection waits at most 50 ms per second, however many requests it misroutes.

use std::time::Duration;

use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use super::Partition;
use crate::replica_log::ReplicaLog;
use crate::waiters::Waiter;

/// How long a client waits for this broker to lead. Metadata spreads within milliseconds.
const MAX_WAIT_MS: u64 = 50;
/// The period after which a connection's wait budget is refilled.
const BUDGET_PERIOD_MS: u64 = 1000;
/// How long after losing leadership this broker assumes that a client's metadata is stale.
const STALE_CLIENT_WINDOW_MS: u64 = 1000;

/// A connection's time budget for waiting until this broker becomes leader.
#[derive(Debug, Default)]
pub struct LeaderWaitBudget(Mutex<BudgetPeriod>);

#[derive(Debug, Default)]
struct BudgetPeriod {
    end_ms: u64,
    left_ms: u64,
}

impl LeaderWaitBudget {
    /// Returns the current period, and refills the budget if the last one has ended.
    fn period(&self, now_ms: u64) -> MutexGuard<'_, BudgetPeriod> {
        let mut period = self.0.lock();
        if now_ms >= period.end_ms {
            *period = BudgetPeriod {
                end_ms: now_ms + BUDGET_PERIOD_MS,
                left_ms: MAX_WAIT_MS,
            };
        }
        period
    }
}

impl<L: ReplicaLog> Partition<L> {
    /// Waits briefly for this broker to become leader, and returns whether it did. Returns false
    /// immediately if it recently lost leadership, because then the client's metadata is stale.
    pub async fn is_about_to_lead(&self) -> bool {
        self.await_leadership(&LeaderWaitBudget::default()).await
    }

    /// Waits briefly for this broker to become leader, within the connection's wait budget.
    pub async fn await_leadership(&self, budget: &LeaderWaitBudget) -> bool {
        let (lost_leadership_ms, begun_ms) = (
            self.state().lost_leadership_ms,
            self.host.clock.monotonic_ms(),
        );
        if lost_leadership_ms
            .is_some_and(|at_ms| begun_ms.saturating_sub(at_ms) < STALE_CLIENT_WINDOW_MS)
        {
            return false;
        }

        let left_ms = budget.period(begun_ms).left_ms;
        if left_ms == 0 {
            return self.state().leading_since.is_some();
        }

        let waiter = Waiter::new();
        let _registration = self.register(&waiter);
        let until_leading = async {
            while self.state().leading_since.is_none() {
                waiter.woken().await;
            }
        };
        let limit = Duration::from_millis(left_ms);
        let leads = timeout(limit, until_leading).await.is_ok();

        let waited_ms = if leads {
            self.host.clock.monotonic_ms().saturating_sub(begun_ms)
        } else {
            left_ms
        };
        budget.period(begun_ms).left_ms = left_ms.saturating_sub(waited_ms);
        leads
    }
}
