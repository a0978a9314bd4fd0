//! Decodes requests and calls their handlers. The table of served APIs is `dispatch.rs` in
//! `ottla-node`.
//!
//! Requests that cannot be served are treated as in Kafka. An unsupported version of ApiVersions
//! gets a response in version 0, with UNSUPPORTED_VERSION and the supported versions. Any other
//! unknown key or version closes the connection, and so does a request that cannot be decoded.
//! Source: `RequestContext.parseRequest`, `SocketServer.processCompletedReceives`.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bytes::Bytes;
use ottla_server_common::quota_usage::TimedFuture;
use ottla_wire::internal::SharedSort;

use super::context::{Broker, Node, Role};
use super::handlers;
pub use super::reply::DispatchError;
use ottla_server_common::request_context::{ListenerKind, Peer, RequestContext, Waited};
use ottla_wire::protocol::api_key::{Api, ApiKey};
use ottla_wire::protocol::codec::{DecodeError, Message, Reader};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame;
use ottla_wire::protocol::messages::api_versions_response::ApiVersion;

use super::reply::{IntoReply, Reply};

/// A reply, and how long to mute the connection after sending it (KIP-219).
#[derive(Debug)]
pub struct ThrottledReply {
    pub reply: Reply,
    pub(crate) throttle_ms: u32,
}

impl ThrottledReply {
    /// Returns whether the connection may handle its next request immediately.
    pub(crate) fn allows_pipelining(&self) -> bool {
        self.throttle_ms == 0 && !matches!(self.reply, Reply::Close(_))
    }
}

pub type DispatchOutcome<'a> =
    Pin<Box<dyn Future<Output = Result<Reply, DispatchError>> + Send + 'a>>;

/// An entry in the table of supported APIs.
pub struct ServedApi {
    pub api: Api,
    /// The same as `api.key()`.
    pub key: ApiKey,
    /// The range of supported versions.
    pub min: i16,
    pub max: i16,
    /// Decodes a body and drops the result. The fuzz targets use this.
    pub check: fn(Bytes, i16) -> Result<(), DecodeError>,
    #[doc(hidden)]
    pub handler: Handler,
}

/// Decodes and handles a request body. The variant selects the listeners that serve the API, like
/// `listeners` in Kafka's request schemas, and whether the handler receives a [`Broker`].
pub enum Handler {
    Broker(for<'a> fn(&'a Arc<Broker>, &'a RequestContext, Bytes) -> DispatchOutcome<'a>),
    Both(for<'a> fn(&'a Node, &'a RequestContext, Bytes) -> DispatchOutcome<'a>),
    Controller(for<'a> fn(&'a Node, &'a RequestContext, Bytes) -> DispatchOutcome<'a>),
}

/// Returns the [`DispatchOutcome`] of a request: decodes it, evaluates `$handle`, and encodes the
/// response. The code is compiled at the optimization level of the crate that expands the macro.
#[macro_export]
macro_rules! respond {
    ($node:ident, $ctx:ident, $body:ident, |$request:ident: $message:ident| $handle:expr) => {
        Box::pin(async move {
            let $request = $crate::dispatch::decode::<ottla_wire::protocol::messages::$message>(
                $body,
                $ctx.api_version,
            )
            .map_err(|source| $crate::reply::DispatchError::Malformed {
                key: $ctx.api_key,
                version: $ctx.api_version,
                source,
            })?;
            $crate::dispatch::finalize_response($handle, $node, $ctx)
        })
    };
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
    if let Some(is_refused) = &ctx.forwarded {
        error_codes(&mut |code| {
            is_refused.fetch_or(code == ErrorCode::NotController.code(), Ordering::Relaxed);
        });
    }
}

impl ServedApi {
    /// Returns whether broker listeners serve the API.
    pub fn is_on_brokers(&self) -> bool {
        self.is_on(ListenerKind::Broker)
    }

    fn is_on(&self, kind: ListenerKind) -> bool {
        match self.handler {
            Handler::Broker(_) => kind == ListenerKind::Broker,
            Handler::Controller(_) => kind == ListenerKind::Controller,
            Handler::Both(_) => true,
        }
    }
}

/// The APIs that one kind of listener serves, sorted by key.
pub struct ListenerApis {
    apis: Vec<&'static ServedApi>,
    pub versions: Vec<ApiVersion>,
}

impl ListenerApis {
    pub fn new(served: &'static [ServedApi], kind: ListenerKind) -> ListenerApis {
        let mut apis: Vec<&ServedApi> = served.iter().filter(|api| api.is_on(kind)).collect();
        apis.shared_sort_by_key(|line| line.api.code());
        let version = |line: &&ServedApi| ApiVersion {
            api_key: line.api.code(),
            min_version: line.min,
            max_version: line.max,
            ..Default::default()
        };
        ListenerApis {
            versions: apis.iter().map(version).collect(),
            apis,
        }
    }

    /// A linear search is fastest, because Produce and Fetch have the first two keys.
    fn find(&self, api: Api) -> Option<&'static ServedApi> {
        self.apis.iter().copied().find(|line| line.api == api)
    }
}

/// Decodes a request. Bytes after the message are ignored, as in Kafka, because librdkafka sends a
/// few after a Metadata request for all topics.
pub fn decode<M: Message>(body: Bytes, version: i16) -> Result<M, DecodeError> {
    M::decode(&mut Reader::new(body), version)
}

/// Handles the request in `frame`, which arrived on a listener of `role`.
pub async fn handle(
    role: &Role,
    peer: &Peer,
    frame: Bytes,
) -> Result<ThrottledReply, DispatchError> {
    let node = role.node();
    let (ctx, body) = read_header(node, peer, frame)?;
    let unsupported = || DispatchError::UnsupportedVersion {
        key: ctx.api_key,
        version: ctx.api_version,
    };
    let api = (node.apis_on)(role.listener_kind())
        .find(ctx.api)
        .ok_or_else(unsupported)?;
    if !(api.min..=api.max).contains(&ctx.api_version) {
        if ctx.api != Api::ApiVersions {
            return Err(unsupported());
        }
        let ctx = RequestContext {
            api_version: 0,
            ..ctx
        };
        let reply = handlers::api_versions::unsupported_version(&ctx).into_reply(&ctx)?;
        return Ok(ThrottledReply {
            reply,
            throttle_ms: 0,
        });
    }
    let started = Instant::now();
    let work = match (&api.handler, role) {
        (Handler::Both(handle) | Handler::Controller(handle), _) => handle(node, &ctx, body),
        (Handler::Broker(handle), Role::Broker(broker)) => handle(broker, &ctx, body),
        (Handler::Broker(_), Role::Controller(_)) => return Err(unsupported()),
    };
    let handled = match &ctx.account {
        None => work.await.map(|reply| ThrottledReply {
            reply,
            throttle_ms: 0,
        }),
        Some(account) => TimedFuture::new(work, Arc::clone(account))
            .await
            .map(|reply| ThrottledReply {
                reply,
                throttle_ms: node.quotas.settle(&ctx, true),
            }),
    };
    let kind = (ctx.api, ctx.connection.fetches_as_follower());
    node.metrics.requests.handled(
        kind,
        ctx.api_version,
        ctx.request_bytes,
        started.elapsed(),
        ctx.waited.duration(),
    );
    handled
}

/// Handles a request forwarded in an Envelope. Returns `None` if this is not the active controller.
pub async fn handle_forwarded(
    node: &Node,
    client: &Peer,
    frame: Bytes,
) -> Result<Option<Reply>, DispatchError> {
    let (ctx, body) = read_header(node, client, frame)?;
    let is_refused = Arc::<AtomicBool>::default();
    let ctx = RequestContext {
        forwarded: Some(Arc::clone(&is_refused)),
        ..ctx
    };
    let api = (node.apis_on)(ListenerKind::Controller)
        .find(ctx.api)
        .filter(|line| (line.min..=line.max).contains(&ctx.api_version));
    let reply = match api.map(|api| &api.handler) {
        Some(Handler::Both(handle) | Handler::Controller(handle)) => {
            handle(node, &ctx, body).await?
        }
        Some(Handler::Broker(_)) | None => {
            return Err(DispatchError::UnsupportedVersion {
                key: ctx.api_key,
                version: ctx.api_version,
            });
        }
    };
    Ok(Some(reply).filter(|_| !is_refused.load(Ordering::Relaxed)))
}

fn read_header(
    node: &Node,
    peer: &Peer,
    frame: Bytes,
) -> Result<(RequestContext, Bytes), DispatchError> {
    let request_bytes = frame.len();
    let mut reader = Reader::new(frame);
    let mut ahead = reader.clone();
    let (Ok(key), Ok(api_version)) = (ahead.i16(), ahead.i16()) else {
        return Err(DispatchError::Short {
            bytes: request_bytes,
        });
    };
    let api = Api::from_code(key).ok_or(DispatchError::UnknownKey {
        key,
        version: api_version,
    })?;
    let header =
        frame::decode_request_header(&mut reader).map_err(DispatchError::MalformedHeader)?;
    let ctx = RequestContext {
        api,
        api_key: api.key(),
        api_version,
        correlation_id: header.correlation_id,
        client_id: header.client_id,
        client_address: peer.address,
        listener_name: Arc::clone(&peer.listener_name),
        listener_kind: peer.listener_kind,
        served_apis: peer.served_apis,
        principal: Arc::clone(&peer.principal),
        security_protocol: peer.security_protocol,
        token_authenticated: peer.token_authenticated,
        connection: Arc::clone(&peer.connection),
        request_bytes,
        account: node.quotas.account(),
        waited: Waited::default(),
        forwarded: None,
    };
    Ok((ctx, reader.into_rest()))
}
