//! What a running connector or task has been told to do.

use ottla_connect_rest::bodies::TargetState;
use tokio::sync::watch;
use tokio::time::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Order {
    Have(TargetState),
    /// From this moment on, a task waits no longer for its records, and commits what it has.
    End(Instant),
}

pub(super) struct Control(watch::Receiver<Order>);

impl Control {
    pub(super) fn new(target: TargetState) -> (watch::Sender<Order>, Control) {
        let (sender, receiver) = watch::channel(Order::Have(target));
        (sender, Control(receiver))
    }

    pub(super) fn order(&self) -> Order {
        *self.0.borrow()
    }

    pub(super) fn is_ending(&self) -> bool {
        matches!(self.order(), Order::End(_))
    }

    /// Waits for an order that `is_awaited` accepts. A worker that is gone has ordered the end.
    async fn until(&self, is_awaited: impl FnMut(&Order) -> bool) -> Order {
        self.0.clone().wait_for(is_awaited).await.map_or_else(|_| Order::End(Instant::now()), |order| *order)
    }

    pub(super) async fn other_than(&self, order: Order) -> Order {
        self.until(|now| *now != order).await
    }

    pub(super) async fn ending(&self) {
        self.until(|order| matches!(order, Order::End(_))).await;
    }

    /// Waits until a task that is ending has no more time for its records.
    pub(super) async fn overdue(&self) {
        if let Order::End(moment) = self.until(|order| matches!(order, Order::End(_))).await {
            tokio::time::sleep_until(moment).await;
        }
    }

    /// Returns the result of a step, unless the end is ordered first.
    pub(super) async fn unless_ending<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            () = self.ending() => None,
            result = step => Some(result),
        }
    }

    pub(super) async fn unless_overdue<T>(&self, step: impl Future<Output = T>) -> Option<T> {
        tokio::select! {
            biased;
            result = step => Some(result),
            () = self.overdue() => None,
        }
    }
}
