//! The Produce requests that wait for one broker's responses.
//!
//! Invariant: responses are handled in request order.

use std::collections::{HashMap, VecDeque};
use std::pin::Pin;
use std::task::{Context, Poll};

use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::messages::ProduceResponse;
use tokio::sync::OwnedSemaphorePermit;

use crate::conn::RequestError;
use crate::producer::batch::Batch;

pub(super) type Response = Result<ProduceResponse, RequestError>;

/// The batches of an in-flight Produce request.
pub(super) struct SentBatches {
    /// The batches that have no result yet.
    pub(super) batches: Vec<Batch>,
    /// The partitions of batches that expired in flight, and their memory until the request ends.
    pub(super) expired: Vec<(TopicPartition, Option<OwnedSemaphorePermit>)>,
    /// The name of each topic by its id, because later versions of the response have only ids.
    pub(super) names: HashMap<Uuid, String>,
}

struct Request {
    sent: SentBatches,
    response: Pin<Box<dyn Future<Output = Response> + Send>>,
}

#[derive(Default)]
pub(super) struct InFlightRequests(VecDeque<Request>);

impl InFlightRequests {
    pub(super) fn count(&self) -> usize {
        self.0.len()
    }

    pub(super) fn push(
        &mut self,
        sent: SentBatches,
        response: impl Future<Output = Response> + Send + 'static,
    ) {
        self.0.push_back(Request {
            sent,
            response: Box::pin(response),
        });
    }

    /// Removes and returns the oldest request if it has completed.
    pub(super) fn poll_oldest(
        &mut self,
        context: &mut Context<'_>,
    ) -> Option<(SentBatches, Response)> {
        let oldest = self.0.front_mut()?;
        let Poll::Ready(response) = oldest.response.as_mut().poll(context) else {
            return None;
        };
        Some((self.0.pop_front()?.sent, response))
    }

    /// Moves the batches that `is_late` selects to `late`. Their responses will be ignored.
    pub(super) fn take_expired(
        &mut self,
        mut is_late: impl FnMut(&Batch) -> bool,
        late: &mut Vec<Batch>,
    ) {
        for Request { sent, .. } in &mut self.0 {
            for mut batch in sent.batches.extract_if(.., |batch| is_late(batch)) {
                sent.expired
                    .push((batch.topic_partition.clone(), batch.memory.take()));
                late.push(batch);
            }
        }
    }
}
