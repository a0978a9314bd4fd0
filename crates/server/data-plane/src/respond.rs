//! The steps around every handler: decoding the request, applying quotas, counting errors, and
//! encoding the response.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::codec::{Message, Reader};
use ottla_wire::protocol::error_code::ErrorCode;

use crate::context::{Broker, Node};
use crate::reply::{DispatchError, IntoReply, Reply};

pub type ReplyFuture<'a> = Pin<Box<dyn Future<Output = Result<Reply, DispatchError>> + Send + 'a>>;

/// The first argument of a handler: the node, or the broker for APIs that only brokers serve.
pub trait HandlerState: Sync {
    fn node(&self) -> &Node;
}

impl HandlerState for Node {
    fn node(&self) -> &Node {
        self
    }
}

impl HandlerState for Arc<Broker> {
    fn node(&self) -> &Node {
        &self.node
    }
}

/// Decodes `body`, passes the request to `handle`, and encodes the response.
///
/// All three steps are compiled at the optimization level of the crate that calls this function.
/// See [`crate::handlers`] for why that matters.
pub fn respond<'a, S: HandlerState, R: Message, F: Future<Output: IntoReply> + Send>(
    state: &'a S,
    ctx: &'a RequestContext,
    body: Bytes,
    handle: impl FnOnce(&'a S, &'a RequestContext, R) -> F + Send + 'a,
) -> ReplyFuture<'a> {
    Box::pin(async move {
        let request = decode_request(ctx, body)?;
        finalize_response(handle(state, ctx, request).await, state.node(), ctx)
    })
}

/// Decodes a request. Bytes after the message are ignored, as in Kafka, because librdkafka sends a
/// few after a Metadata request for all topics.
pub fn decode_request<R: Message>(ctx: &RequestContext, body: Bytes) -> Result<R, DispatchError> {
    R::decode(&mut Reader::new(body), ctx.api_version).map_err(|source| DispatchError::Malformed {
        key: ctx.api,
        version: ctx.api_version,
        source,
    })
}

/// Applies the client's quotas, counts the errors in `response`, and encodes it.
pub fn finalize_response(
    mut response: impl IntoReply,
    node: &Node,
    ctx: &RequestContext,
) -> Result<Reply, DispatchError> {
    if ctx.account.is_some() {
        let throttle_ms = node.quotas.settle(ctx, response.has_response());
        response.set_throttle_time_ms(throttle_ms);
    }

    count_errors(node, ctx, &|visit| response.visit_error_codes(visit));
    response.into_reply(ctx)
}

/// Calls its argument with each error code in a response.
type ErrorCodeVisitor<'a> = &'a dyn Fn(&mut dyn FnMut(i16));

fn count_errors(node: &Node, ctx: &RequestContext, error_codes: ErrorCodeVisitor<'_>) {
    node.metrics.requests.answered(ctx.api, error_codes);

    // The Envelope around a forwarded request must report NOT_CONTROLLER itself.
    if let Some(is_refused) = &ctx.forwarded {
        error_codes(&mut |code| {
            is_refused.fetch_or(code == ErrorCode::NotController.code(), Ordering::Relaxed);
        });
    }
}
