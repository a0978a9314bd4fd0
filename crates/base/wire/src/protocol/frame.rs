//! Frames, which consist of a 4-byte length, a header and a message. Source: the protocol guide;
//! KIP-482 for header versions.

use bytes::Bytes;

use super::api_key::ApiKey;
use super::codec::{
    Chunk, DecodeError, EncodeError, Message, Reader, Request, Writer, concatenate,
};
use super::messages::{RequestHeader, ResponseHeader};

/// A whole frame, including its length, ready to be sent.
#[derive(Debug, Clone)]
pub struct Frame {
    pub chunks: Vec<Chunk>,
}

impl Frame {
    /// Returns the frame's size in bytes.
    pub fn len(&self) -> usize {
        self.chunks.iter().map(Chunk::len).sum()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Concatenates the frame's in-memory chunks, omitting file-backed records.
    pub fn to_bytes(&self) -> Bytes {
        concatenate(&self.chunks, self.len())
    }
}

/// Encodes a request as a frame.
pub fn encode_request<R: Request>(
    correlation_id: i32,
    client_id: Option<&str>,
    request: &R,
    version: i16,
) -> Result<Frame, EncodeError> {
    let mut writer = begin_request(correlation_id, client_id, R::KEY, version)?;
    request.encode(&mut writer, version)?;
    Ok(Frame {
        chunks: writer.finish_frame()?,
    })
}

/// Starts a frame and writes the request header.
fn begin_request(
    correlation_id: i32,
    client_id: Option<&str>,
    key: ApiKey,
    version: i16,
) -> Result<Writer, EncodeError> {
    let header = RequestHeader {
        request_api_key: key.code(),
        request_api_version: version,
        correlation_id,
        client_id: client_id.map(str::to_owned),
        ..RequestHeader::default()
    };
    let mut writer = Writer::for_frame();
    header.encode(&mut writer, key.request_header_version(version))?;
    Ok(writer)
}

/// Encodes a response as a frame.
pub fn encode_response<M: Message>(
    correlation_id: i32,
    key: ApiKey,
    response: &M,
    version: i16,
) -> Result<Frame, EncodeError> {
    let header = ResponseHeader {
        correlation_id,
        ..ResponseHeader::default()
    };
    let mut writer = Writer::for_frame();
    header.encode(&mut writer, key.response_header_version(version))?;
    response.encode(&mut writer, version)?;
    Ok(Frame {
        chunks: writer.finish_frame()?,
    })
}

/// Decodes a request's header from a frame without its length. If the API key is unknown, it
/// decodes only the header's fixed part, so that the caller can name the key.
pub fn decode_request_header(reader: &mut Reader) -> Result<RequestHeader, DecodeError> {
    let mut ahead = reader.clone();
    let key = ahead.i16()?;
    let version = ahead.i16()?;
    let header_version =
        ApiKey::from_code(key).map_or(1, |key| key.request_header_version(version));
    RequestHeader::decode(reader, header_version)
}

/// Decodes the response header for an API and version, from a frame without its length prefix.
pub fn decode_response_header(
    reader: &mut Reader,
    key: ApiKey,
    version: i16,
) -> Result<ResponseHeader, DecodeError> {
    ResponseHeader::decode(reader, key.response_header_version(version))
}

#[cfg(test)]
mod tests {
    use super::super::messages::{ApiVersionsRequest, ApiVersionsResponse, MetadataRequest};
    use super::*;

    #[test]
    fn a_request_is_read_back() {
        for version in 0..=13 {
            let request = MetadataRequest {
                topics: Some(Vec::new()),
                ..MetadataRequest::default()
            };
            let frame = encode_request(7, Some("me"), &request, version)
                .expect("encodes")
                .to_bytes();
            assert_eq!(
                frame.len(),
                4 + i32::from_be_bytes([frame[0], frame[1], frame[2], frame[3]]) as usize
            );

            let mut reader = Reader::new(frame.slice(4..));
            let header = decode_request_header(&mut reader).expect("a header");
            assert_eq!(
                (header.correlation_id, header.client_id.as_deref()),
                (7, Some("me"))
            );
            assert_eq!(MetadataRequest::decode(&mut reader, version), Ok(request));
            assert_eq!(reader.remaining(), 0);
        }
    }

    #[test]
    fn the_header_of_an_api_versions_response_is_never_flexible() {
        let response = ApiVersionsResponse::default();
        let frame = encode_response(7, ApiKey::ApiVersions, &response, 4)
            .expect("encodes")
            .to_bytes();
        assert_eq!(
            &frame[4..10],
            &[0, 0, 0, 7, 0, 0],
            "correlation id, then at once the error code"
        );
        assert_eq!(ApiKey::ApiVersions.request_header_version(4), 2);
        assert_eq!(ApiVersionsRequest::KEY, ApiKey::ApiVersions);
    }
}
