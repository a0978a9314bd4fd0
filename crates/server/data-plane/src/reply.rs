//! The possible results of a handler, and how they are sent to the client.

use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{DecodeError, EncodeError, Message};
use ottla_wire::protocol::frame::{self, Frame};

/// What a connection does after a request.
#[derive(Debug)]
pub enum Reply {
    Frame(Frame),
    /// Sends nothing, because the client expects no response (Produce with `acks=0`).
    Nothing,
    /// Closes the connection, the only way to signal an error to this client. The string is logged.
    Close(String),
}

/// Why a request got no reply.
#[derive(Debug, thiserror::Error)]
pub enum DispatchError {
    #[error("{bytes} bytes are too short for a request")]
    Short { bytes: usize },
    #[error("unknown API key {key} (version {version})")]
    UnknownKey { key: i16, version: i16 },
    #[error("{} version {version} is not served", key.name())]
    UnsupportedVersion { key: ApiKey, version: i16 },
    #[error("malformed {} request, version {version}: {source}", key.name())]
    Malformed {
        key: ApiKey,
        version: i16,
        source: DecodeError,
    },
    #[error("malformed request header: {0}")]
    MalformedHeader(DecodeError),
    #[error("a response to {} version {version} could not be encoded: {source}", key.name())]
    Unencodable {
        key: ApiKey,
        version: i16,
        source: EncodeError,
    },
}

/// Converts a handler's return value into a reply.
pub trait IntoReply {
    fn into_reply(self, ctx: &RequestContext) -> Result<Reply, DispatchError>;

    fn has_response(&self) -> bool;

    fn set_throttle_time_ms(&mut self, throttle_ms: u32);

    fn visit_error_codes(&self, visit: &mut dyn FnMut(i16));
}

impl<M: Message> IntoReply for M {
    fn into_reply(self, ctx: &RequestContext) -> Result<Reply, DispatchError> {
        frame::encode_response(ctx.correlation_id, ctx.api, &self, ctx.api_version)
            .map(Reply::Frame)
            .map_err(|source| DispatchError::Unencodable {
                key: ctx.api,
                version: ctx.api_version,
                source,
            })
    }

    fn has_response(&self) -> bool {
        true
    }

    fn set_throttle_time_ms(&mut self, throttle_ms: u32) {
        // Keep the longer throttle time, as the controller may have set one on a forwarded request.
        let throttle_ms = i32::try_from(throttle_ms)
            .unwrap_or(i32::MAX)
            .max(self.throttle_time_ms());
        Message::set_throttle_time_ms(self, throttle_ms);
    }

    fn visit_error_codes(&self, visit: &mut dyn FnMut(i16)) {
        self.each_error_code(visit);
    }
}

#[derive(Debug)]
pub(crate) enum OptionalResponse<M> {
    Response(M),
    Nothing,
    Close(String),
}

impl<M: Message> IntoReply for OptionalResponse<M> {
    fn into_reply(self, ctx: &RequestContext) -> Result<Reply, DispatchError> {
        match self {
            OptionalResponse::Response(response) => response.into_reply(ctx),
            OptionalResponse::Nothing => Ok(Reply::Nothing),
            OptionalResponse::Close(reason) => Ok(Reply::Close(reason)),
        }
    }

    fn has_response(&self) -> bool {
        matches!(self, OptionalResponse::Response(_))
    }

    fn set_throttle_time_ms(&mut self, throttle_ms: u32) {
        if let OptionalResponse::Response(response) = self {
            IntoReply::set_throttle_time_ms(response, throttle_ms);
        }
    }

    fn visit_error_codes(&self, visit: &mut dyn FnMut(i16)) {
        if let OptionalResponse::Response(response) = self {
            response.each_error_code(visit);
        }
    }
}
