//! Envelope requests, which forward a client's request, principal and address to the active
//! controller. Sources: `ForwardingManager`, `EnvelopeUtils`, `DefaultKafkaPrincipalBuilder`.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use bytes::Bytes;
use ottla_server_common::request_context::{Peer, Principal, RequestContext};
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{EncodeError, Message, Reader, Request, Writer};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame::{Frame, decode_response_header, encode_request};
use ottla_wire::protocol::messages::{DefaultPrincipalData, EnvelopeRequest, EnvelopeResponse};

/// The version of the principal's serialized form.
const PRINCIPAL_VERSION: i16 = 0;

/// The APIs that an Envelope may carry. Source: `ApiKeys.forwardable`.
const FORWARDABLE: &[ApiKey] = &[
    ApiKey::AddRaftVoter,
    ApiKey::AllocateProducerIds,
    ApiKey::AlterClientQuotas,
    ApiKey::AlterConfigs,
    ApiKey::AlterPartitionReassignments,
    ApiKey::AlterUserScramCredentials,
    ApiKey::CreateAcls,
    ApiKey::CreateDelegationToken,
    ApiKey::CreatePartitions,
    ApiKey::CreateTopics,
    ApiKey::DeleteAcls,
    ApiKey::DeleteTopics,
    ApiKey::DescribeQuorum,
    ApiKey::ElectLeaders,
    ApiKey::ExpireDelegationToken,
    ApiKey::IncrementalAlterConfigs,
    ApiKey::ListPartitionReassignments,
    ApiKey::RemoveRaftVoter,
    ApiKey::RenewDelegationToken,
    ApiKey::UnregisterBroker,
    ApiKey::UnregisterController,
    ApiKey::UpdateFeatures,
];

/// Returns whether brokers forward this API to the controller.
pub fn is_forwardable(key: ApiKey) -> bool {
    FORWARDABLE.contains(&key)
}

pub(crate) fn wrap_request<Q: Request>(
    ctx: &RequestContext,
    request: &Q,
    version: i16,
) -> Result<EnvelopeRequest, EncodeError> {
    wrap_frame(
        ctx,
        encode_request(
            ctx.correlation_id,
            ctx.client_id.as_deref(),
            request,
            version,
        )?,
    )
}

fn wrap_frame(ctx: &RequestContext, frame: Frame) -> Result<EnvelopeRequest, EncodeError> {
    let address = match ctx.client_address.ip().to_canonical() {
        IpAddr::V4(address) => Bytes::copy_from_slice(&address.octets()),
        IpAddr::V6(address) => Bytes::copy_from_slice(&address.octets()),
    };
    Ok(EnvelopeRequest {
        // Strip the frame's 4-byte length prefix.
        request_data: frame.to_bytes().slice(4..),
        request_principal: Some(serialize(&ctx.principal, ctx.token_authenticated)?),
        client_host_address: address,
        ..Default::default()
    })
}

/// Decodes the controller's response to a request forwarded at `version`.
pub(crate) fn decode_response<Q: Request>(
    response: EnvelopeResponse,
    version: i16,
) -> Result<Q::Response, ErrorCode> {
    let mut reader = response_body_reader(response, Q::KEY, version)?;
    Q::Response::decode(&mut reader, version).map_err(|_| ErrorCode::UnknownServerError)
}

/// Returns a reader for the body of the wrapped response, or the error to give to the client.
fn response_body_reader(
    response: EnvelopeResponse,
    api: ApiKey,
    version: i16,
) -> Result<Reader, ErrorCode> {
    match ErrorCode::from_code(response.error_code) {
        ErrorCode::None => {}
        code @ (ErrorCode::NotController | ErrorCode::UnsupportedVersion) => return Err(code),
        // The client's protocol has no code for errors between the broker and the controller.
        _ => return Err(ErrorCode::UnknownServerError),
    }
    let mut reader = Reader::new(response.response_data.unwrap_or_default());
    decode_response_header(&mut reader, api, version).map_err(|_| ErrorCode::UnknownServerError)?;
    Ok(reader)
}

/// Returns the principal and address of the client whose request the Envelope forwards.
pub fn original_client(ctx: &RequestContext, request: &EnvelopeRequest) -> Result<Peer, ErrorCode> {
    let principal = request
        .request_principal
        .clone()
        .and_then(deserialize)
        .ok_or(ErrorCode::PrincipalDeserializationFailure)?;
    let address = request.client_host_address.as_ref();
    let ip = <[u8; 4]>::try_from(address)
        .map(IpAddr::from)
        .or_else(|_| <[u8; 16]>::try_from(address).map(IpAddr::from));
    let ip = ip.map_err(|_| ErrorCode::InvalidRequest)?;

    // An unknown API key and a non-forwardable one get different errors.
    let key = request
        .request_data
        .first_chunk::<2>()
        .map(|key| i16::from_be_bytes(*key))
        .and_then(ApiKey::from_code);
    if !is_forwardable(key.ok_or(ErrorCode::UnsupportedVersion)?) {
        return Err(ErrorCode::InvalidRequest);
    }

    Ok(Peer {
        address: SocketAddr::new(ip, 0),
        listener_name: Arc::clone(&ctx.listener_name),
        listener_kind: ctx.listener_kind,
        served_apis: ctx.served_apis,
        principal: Arc::new(Principal {
            principal_type: principal.type_,
            name: principal.name,
        }),
        security_protocol: ctx.security_protocol,
        token_authenticated: principal.token_authenticated,
        connection: Arc::default(),
    })
}

fn serialize(principal: &Principal, token_authenticated: bool) -> Result<Bytes, EncodeError> {
    let data = DefaultPrincipalData {
        type_: principal.principal_type.clone(),
        name: principal.name.clone(),
        token_authenticated,
        ..Default::default()
    };
    let mut writer = Writer::new();
    writer.i16(PRINCIPAL_VERSION);
    data.encode(&mut writer, PRINCIPAL_VERSION)?;
    Ok(writer.into_bytes())
}

fn deserialize(bytes: Bytes) -> Option<DefaultPrincipalData> {
    let mut reader = Reader::new(bytes);
    let version = reader.i16().ok()?;
    DefaultPrincipalData::decode(&mut reader, version).ok()
}
