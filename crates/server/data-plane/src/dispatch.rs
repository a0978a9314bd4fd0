//! Reads a request's header, looks up its API, and calls the handler.
//!
//! The table of served APIs is `dispatch.rs` in `ottla-node`, because it also names that crate's
//! handlers. The lookup is here because every request passes through it, and only this crate is
//! optimized for speed.
//!
//! Requests that cannot be served are treated as in Kafka. An unsupported version of ApiVersions
//! gets a response in version 0, with UNSUPPORTED_VERSION and the supported versions. Any other
//! unknown key or version closes the connection, and so does a request that cannot be decoded.
//! Source: `RequestContext.parseRequest`, `SocketServer.processCompletedReceives`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use bytes::Bytes;
use ottla_server_common::quota_usage::TimedFuture;
use ottla_server_common::request_context::{ListenerKind, Peer, RequestContext, Waited};
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{DecodeError, Reader};
use ottla_wire::protocol::frame;
use ottla_wire::protocol::messages::api_versions_response::ApiVersion;

use crate::context::{Broker, Node, Role};
use crate::handlers::api_versions;
pub use crate::reply::DispatchError;
use crate::reply::{IntoReply, Reply};
use crate::respond::ReplyFuture;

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

/// An entry in the table of supported APIs.
pub struct ServedApi {
    pub api: ApiKey,
    /// The range of supported versions.
    pub min: i16,
    pub max: i16,
    /// Decodes a body and drops the result. The fuzz targets use this.
    pub check: fn(Bytes, i16) -> Result<(), DecodeError>,
    pub handler: Handler,
}

/// Decodes and handles a request body. The variant selects the listeners that serve the API, like
/// `listeners` in Kafka's request schemas, and whether the handler receives a [`Broker`].
pub enum Handler {
    Broker(for<'a> fn(&'a Arc<Broker>, &'a RequestContext, Bytes) -> ReplyFuture<'a>),
    Both(for<'a> fn(&'a Node, &'a RequestContext, Bytes) -> ReplyFuture<'a>),
    Controller(for<'a> fn(&'a Node, &'a RequestContext, Bytes) -> ReplyFuture<'a>),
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
    pub fn new(table: &'static [ServedApi], kind: ListenerKind) -> ListenerApis {
        let mut apis: Vec<&ServedApi> = table.iter().filter(|api| api.is_on(kind)).collect();
        apis.sort_by_key(|served| served.api.code());

        let version = |served: &&ServedApi| ApiVersion {
            api_key: served.api.code(),
            min_version: served.min,
            max_version: served.max,
            ..Default::default()
        };
        ListenerApis {
            versions: apis.iter().map(version).collect(),
            apis,
        }
    }

    /// A linear search is fastest, because Produce and Fetch have the first two keys.
    fn find(&self, api: ApiKey) -> Option<&'static ServedApi> {
        self.apis.iter().copied().find(|served| served.api == api)
    }
}

/// Handles the requests that arrive on a listener. All its connections share one dispatcher.
pub struct Dispatcher {
    pub role: Role,
    /// The APIs that the listeners of `role` serve.
    pub apis: &'static ListenerApis,
}

impl Dispatcher {
    /// Handles the request in `frame`, and records it in the request metrics.
    pub async fn handle(&self, peer: &Peer, frame: Bytes) -> Result<ThrottledReply, DispatchError> {
        let node = self.role.node();
        let (mut ctx, body) = read_header(node, peer, frame)?;

        let Some(api) = self.apis.find(ctx.api) else {
            return Err(unsupported(&ctx));
        };
        if !(api.min..=api.max).contains(&ctx.api_version) {
            return reject_version(node, api, &mut ctx);
        }

        let started = Instant::now();
        let work = match (&api.handler, &self.role) {
            (Handler::Both(handle) | Handler::Controller(handle), _) => handle(node, &ctx, body),
            (Handler::Broker(handle), Role::Broker(broker)) => handle(broker, &ctx, body),
            (Handler::Broker(_), Role::Controller(_)) => return Err(unsupported(&ctx)),
        };

        // If quotas are configured, the handler's time counts towards the client's request quota.
        let outcome = match &ctx.account {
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

        node.metrics.requests.handled(
            (ctx.api, ctx.connection.fetches_as_follower()),
            ctx.api_version,
            ctx.request_bytes,
            started.elapsed(),
            ctx.waited.duration(),
        );
        outcome
    }
}

/// Rejects a request in an unsupported version. Only ApiVersions gets a response.
fn reject_version(
    node: &Node,
    api: &ServedApi,
    ctx: &mut RequestContext,
) -> Result<ThrottledReply, DispatchError> {
    if ctx.api != ApiKey::ApiVersions {
        node.metrics
            .requests
            .unsupported_versions
            .fetch_add(1, Ordering::Relaxed);
        node.rejected_records
            .log_version(node.clock.monotonic_ms(), ctx, api.min);
        return Err(unsupported(ctx));
    }

    ctx.api_version = 0;
    Ok(ThrottledReply {
        reply: api_versions::unsupported_version(ctx).into_reply(ctx)?,
        throttle_ms: 0,
    })
}

fn unsupported(ctx: &RequestContext) -> DispatchError {
    DispatchError::UnsupportedVersion {
        key: ctx.api,
        version: ctx.api_version,
    }
}

/// Handles a request forwarded in an Envelope. Returns `None` if this is not the active controller.
pub async fn handle_forwarded(
    node: &Node,
    controller_apis: &ListenerApis,
    client: &Peer,
    frame: Bytes,
) -> Result<Option<Reply>, DispatchError> {
    let (mut ctx, body) = read_header(node, client, frame)?;
    let is_refused = Arc::<AtomicBool>::default();
    ctx.forwarded = Some(Arc::clone(&is_refused));

    let handler = controller_apis
        .find(ctx.api)
        .filter(|api| (api.min..=api.max).contains(&ctx.api_version))
        .map(|api| &api.handler);
    let Some(Handler::Both(handle) | Handler::Controller(handle)) = handler else {
        return Err(unsupported(&ctx));
    };

    let reply = handle(node, &ctx, body).await?;
    Ok((!is_refused.load(Ordering::Relaxed)).then_some(reply))
}

/// Splits a frame into the context of its request and the undecoded body.
fn read_header(
    node: &Node,
    peer: &Peer,
    frame: Bytes,
) -> Result<(RequestContext, Bytes), DispatchError> {
    let request_bytes = frame.len();
    let mut reader = Reader::new(frame);

    // The layout of the header depends on the API key and version, which are its first fields.
    let mut lookahead = reader.clone();
    let (Ok(key), Ok(api_version)) = (lookahead.i16(), lookahead.i16()) else {
        return Err(DispatchError::Short {
            bytes: request_bytes,
        });
    };
    let api = ApiKey::from_code(key).ok_or(DispatchError::UnknownKey {
        key,
        version: api_version,
    })?;
    let header =
        frame::decode_request_header(&mut reader).map_err(DispatchError::MalformedHeader)?;

    let ctx = RequestContext {
        api,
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
