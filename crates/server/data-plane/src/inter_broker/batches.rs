//! Batches calls to another broker: calls queued while a request is in flight share the next.
//! Sources: `TransactionMarkerChannelManager`, `AddPartitionsToTxnManager`.

use std::collections::BTreeMap;
use std::sync::Arc;

use ottla_server_common::tasks::boxed;
use ottla_wire::protocol::codec::Request;
use ottla_wire::protocol::error_code::ErrorCode;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::oneshot;

use super::InterBrokerClient;

const MAX_CALLS_PER_BATCH: usize = 500;

/// A call that can be batched with others into one request.
pub(crate) trait BatchedCall: Send + Sync + Sized + 'static {
    type Request: Request;
    type Answer: Send + 'static;

    /// Returns whether the calls need separate requests, as one response cannot distinguish them.
    fn conflicts_with(&self, other: &Self) -> bool;

    fn request(calls: &[Self]) -> Self::Request;

    /// Extracts this call's result from the batch response.
    fn answer(
        self,
        response: Result<&<Self::Request as Request>::Response, ErrorCode>,
    ) -> Self::Answer;
}

type QueuedCall<C> = (C, oneshot::Sender<<C as BatchedCall>::Answer>);
/// The calls of one request, and their result channels.
type Batch<C> = (Vec<C>, Vec<oneshot::Sender<<C as BatchedCall>::Answer>>);

/// Per-broker queues for one kind of batched call.
pub(crate) struct CallBatcher<C: BatchedCall> {
    brokers: Arc<InterBrokerClient>,
    /// Queued calls by broker. An entry exists while a task is sending them.
    waiting: Mutex<BTreeMap<i32, Vec<QueuedCall<C>>>>,
}

impl<C: BatchedCall> CallBatcher<C> {
    pub(crate) fn new(brokers: Arc<InterBrokerClient>) -> Arc<CallBatcher<C>> {
        Arc::new(CallBatcher {
            brokers,
            waiting: Mutex::default(),
        })
    }

    fn waiting(&self) -> MutexGuard<'_, BTreeMap<i32, Vec<QueuedCall<C>>>> {
        self.waiting.lock()
    }

    /// Queues a call and returns a receiver for its result. Requires a tokio runtime.
    pub(crate) fn submit(self: &Arc<Self>, broker: i32, call: C) -> oneshot::Receiver<C::Answer> {
        let (sender, answer) = oneshot::channel();
        let mut waiting = self.waiting();
        let is_sending = waiting.contains_key(&broker);
        waiting.entry(broker).or_default().push((call, sender));
        drop(waiting);
        if !is_sending {
            tokio::spawn(boxed(Arc::clone(self).send_all(broker)));
        }
        answer
    }

    async fn send_all(self: Arc<Self>, broker: i32) {
        while let Some((calls, senders)) = self.next_batch(broker) {
            let response = self.brokers.call(broker, &C::request(&calls)).await;
            for (call, sender) in calls.into_iter().zip(senders) {
                // Ignore the error if the caller has dropped the receiver.
                let _ = sender.send(call.answer(response.as_ref().map_err(|error| *error)));
            }
        }
    }

    /// Dequeues the next batch, or removes the broker's queue if it is empty.
    fn next_batch(&self, broker: i32) -> Option<Batch<C>> {
        let mut waiting = self.waiting();
        let queue = std::mem::take(waiting.get_mut(&broker)?);
        if queue.is_empty() {
            waiting.remove(&broker);
            return None;
        }

        let mut calls = Vec::new();
        let mut senders = Vec::new();
        let mut later = Vec::new();
        for (call, sender) in queue {
            if calls.len() < MAX_CALLS_PER_BATCH
                && !calls.iter().any(|other| call.conflicts_with(other))
            {
                calls.push(call);
                senders.push(sender);
            } else {
                later.push((call, sender));
            }
        }

        waiting.insert(broker, later);
        Some((calls, senders))
    }
}

#[cfg(test)]
mod tests {
    use ottla_wire::protocol::messages::describe_groups_response::DescribedGroup;
    use ottla_wire::protocol::messages::{DescribeGroupsRequest, DescribeGroupsResponse};
    use tokio::sync::{Semaphore, mpsc};

    use super::super::mock::{MockBroker, PEER_BROKER_ID};
    use super::*;

    struct Describe(&'static str);

    impl BatchedCall for Describe {
        type Request = DescribeGroupsRequest;
        type Answer = Result<String, ErrorCode>;

        fn conflicts_with(&self, other: &Describe) -> bool {
            self.0 == other.0
        }

        fn request(calls: &[Describe]) -> DescribeGroupsRequest {
            DescribeGroupsRequest {
                groups: calls.iter().map(|call| call.0.to_owned()).collect(),
                ..Default::default()
            }
        }

        fn answer(
            self,
            response: Result<&DescribeGroupsResponse, ErrorCode>,
        ) -> Result<String, ErrorCode> {
            let group = response?
                .groups
                .iter()
                .find(|group| group.group_id == self.0);
            Ok(group.expect("all groups are described").group_state.clone())
        }
    }

    #[tokio::test]
    async fn calls_queued_during_a_request_are_batched_into_the_next() {
        let (seen, mut requests) = mpsc::unbounded_channel();
        let turns = Arc::new(Semaphore::new(0));
        let gate = Arc::clone(&turns);
        let mock = MockBroker::start(move |request: DescribeGroupsRequest| {
            seen.send(request.groups.clone()).expect("the test runs");
            let gate = Arc::clone(&gate);
            async move {
                gate.acquire().await.expect("open").forget();
                let state = |group_id: String| DescribedGroup {
                    group_state: format!("of {group_id}"),
                    group_id,
                    ..Default::default()
                };
                DescribeGroupsResponse {
                    groups: request.groups.into_iter().map(state).collect(),
                    ..Default::default()
                }
            }
        })
        .await;

        let batches = CallBatcher::new(Arc::clone(&mock.brokers));
        let first = batches.submit(PEER_BROKER_ID, Describe("a"));
        assert_eq!(requests.recv().await, Some(vec!["a".to_owned()]));
        let others: Vec<_> = ["b", "c", "b"]
            .into_iter()
            .map(|group| batches.submit(PEER_BROKER_ID, Describe(group)))
            .collect();
        turns.add_permits(3);
        assert_eq!(first.await, Ok(Ok("of a".to_owned())));

        let mut answers = Vec::new();
        for answer in others {
            answers.push(answer.await.expect("an answer").expect("a response"));
        }

        assert_eq!(answers, ["of b", "of c", "of b"]);
        assert_eq!(
            requests.recv().await,
            Some(vec!["b".to_owned(), "c".to_owned()])
        );
        assert_eq!(requests.recv().await, Some(vec!["b".to_owned()]));

        mock.register(true);
        assert_eq!(
            batches.submit(PEER_BROKER_ID, Describe("a")).await,
            Ok(Err(ErrorCode::NetworkException))
        );
    }
}
