//! Pipelines produce requests: later requests on a connection are appended while an earlier one
//! awaits acknowledgement, so that they share fsyncs and follower fetches.
//!
//! Invariant: a request starts only after all earlier requests have appended, and responses are
//! sent in request order. So ordering is the same as without pipelining.
//! Invariant: a non-produce request waits until all pending responses are sent.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Instant;

use ottla_server_common::request_context::Peer;
use ottla_wire::protocol::api_key::ApiKey;

use super::{reject_connection, send_reply};
use crate::dispatch::{DispatchError, Dispatcher, ThrottledReply};
use crate::net::login::Session;
use crate::net::socket::Socket;

/// The maximum number of pipelined requests per connection. Kafka's producers send five.
const MAX_PIPELINED_REQUESTS: usize = 8;

type RequestOutcome = Result<ThrottledReply, DispatchError>;
pub(super) type RequestFuture<'a> = Pin<Box<dyn Future<Output = RequestOutcome> + Send + 'a>>;

/// Polls a request to completion, or returns `None` once a produce request only awaits acks.
pub(super) fn run_until_done_or_waiting<F: Future<Output = RequestOutcome> + ?Sized>(
    mut work: Pin<&mut F>,
    peer: &Peer,
) -> impl Future<Output = Option<RequestOutcome>> {
    peer.connection.set_produce_waits(false);
    poll_fn(move |context| match work.as_mut().poll(context) {
        Poll::Ready(outcome) => Poll::Ready(Some(outcome)),
        Poll::Pending if peer.connection.produce_waits() => Poll::Ready(None),
        Poll::Pending => Poll::Pending,
    })
}

/// Completes the waiting request `first`, and pipelines produce requests that arrive meanwhile.
/// Returns the throttle time in milliseconds, or `None` to close the connection.
pub(super) async fn serve<'a>(
    dispatcher: &'a Dispatcher,
    socket: &mut Socket,
    peer: &'a Peer,
    mut session: Option<&mut Session>,
    first: (RequestFuture<'a>, Instant),
) -> Option<u32> {
    let mut waiting = VecDeque::from([first]);
    let mut reads_ahead = true;
    let mut is_admitted = true;
    let mut throttle_ms = 0;

    loop {
        let has_room = waiting.len() < MAX_PIPELINED_REQUESTS;
        let Some((oldest, arrived)) = waiting.front_mut() else {
            return is_admitted.then_some(throttle_ms);
        };

        let frame = tokio::select! {
            biased;
            outcome = oldest => {
                let node = dispatcher.role.node();
                let sent = send_reply(node, socket, peer, Some(ApiKey::Produce), *arrived, outcome);
                throttle_ms = throttle_ms.max(sent.await?);
                waiting.pop_front();
                continue;
            }
            frame = socket.read_frame_if_api(ApiKey::Produce),
                if reads_ahead && has_room && throttle_ms == 0 => frame,
        };

        let Some(mut frame) = frame else {
            reads_ahead = false;
            continue;
        };

        if let Some(session) = &mut session {
            let admitted = session.admit(dispatcher, socket, peer, frame).await;
            let Ok(Some(admitted)) = admitted
                .map_err(|failure| reject_connection(dispatcher.role.node(), peer, failure))
            else {
                // Stop reading, but still respond to the appended requests, or the client would
                // resend them.
                reads_ahead = false;
                is_admitted = false;
                continue;
            };
            frame = admitted;
        }

        let arrived = Instant::now();
        peer.connection.used(arrived);
        let mut work: RequestFuture<'a> = Box::pin(dispatcher.handle(peer, frame));

        // Do not write responses during this call: a client that stops reading could otherwise
        // stall a request that holds an append queue permit.
        let outcome = run_until_done_or_waiting(work.as_mut(), peer).await;
        if let Some(outcome) = outcome {
            // Stop pipelining if this request closes the connection, so that no later request is
            // appended.
            reads_ahead = outcome
                .as_ref()
                .is_ok_and(ThrottledReply::allows_pipelining);
            work = Box::pin(std::future::ready(outcome));
        }

        waiting.push_back((work, arrived));
    }
}
