//! Decodes the traffic on every connection, and extracts what each node reports as committed.

use std::collections::HashMap;
use std::ops::RangeInclusive;

use anyhow::{Context, Result};
use bytes::{Buf, Bytes, BytesMut};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::api_key::ApiKey;
use ottla_wire::protocol::codec::{Message, Reader};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::frame::{decode_request_header, decode_response_header};
use ottla_wire::protocol::messages::{
    FetchRequest, FetchResponse, ProduceRequest, ProduceResponse, ShareFetchRequest,
    ShareFetchResponse,
};

use super::sessions::{FetchOmission, Session};
use crate::kernel::network::SocketId;

/// The topic ID of the metadata log in Fetch requests.
const METADATA_TOPIC_ID: Uuid = Uuid::from_u128(1);

/// The session epoch with which a follower asks its leader to complete its pending fetch now.
const COMPLETE_FETCH_EPOCH: i32 = -2;

pub(super) enum Observation {
    MetadataHighWatermark(i64),
    /// The sender's metadata log ends at this offset, with a batch of this epoch.
    MetadataEnd {
        offset: i64,
        epoch: i32,
    },
    HighWatermark {
        topic_id: Uuid,
        partition: i32,
        offset: i64,
        log_start_offset: i64,
    },
    /// A batch was acknowledged. The topic is given by name or ID, depending on the API version.
    Produced {
        topic: String,
        topic_id: Uuid,
        partition: i32,
        base_offset: i64,
        batch: Bytes,
    },
    /// The sender issued a replica fetch with this broker id and broker epoch.
    IsReplica {
        id: i32,
        epoch: i64,
    },
    WantsSnapshot,
    /// The sender asks its leader to complete its pending fetch now.
    Hurries,
    /// The sender's fetch response has this many bytes of a partition.
    Fetched((Uuid, i32), u64),
    /// The sender's fetch response omits data of a partition.
    Omitted((Uuid, i32), FetchOmission),
    /// A fetch response's batches. For `read_committed`, also its aborted transaction list.
    Served {
        key: (Uuid, i32),
        batches: Bytes,
        aborted: Option<Vec<(i64, i64)>>,
        is_shared: bool,
    },
    /// A share group member acquired these records from the sender.
    Acquired {
        group: String,
        key: (Uuid, i32),
        offsets: RangeInclusive<i64>,
        delivery_count: i16,
    },
}

/// A pending request whose response must be inspected.
enum PendingRequest {
    Produce(Bytes),
    Fetch(Box<FetchRequest>),
    /// A share fetch, with its group.
    ShareFetch(String),
}

#[derive(Default)]
struct Connection {
    /// The partially received frames from the client and from the server.
    unfinished: [BytesMut; 2],
    /// The in-flight requests with their API key and version, by correlation ID.
    requests: HashMap<i32, (ApiKey, i16, PendingRequest)>,
    session: Session,
}

#[derive(Default)]
pub(super) struct TrafficDecoder {
    connections: HashMap<SocketId, Connection>,
}

impl TrafficDecoder {
    /// Buffers the bytes that one side of a connection has sent, and decodes each complete frame.
    pub(super) fn sent(
        &mut self,
        id: SocketId,
        is_server: bool,
        bytes: &[u8],
        is_on_hung_disk: impl Fn((Uuid, i32)) -> bool,
    ) -> Result<Vec<Observation>> {
        let connection = self.connections.entry(id).or_default();
        let unfinished = &mut connection.unfinished[usize::from(is_server)];
        unfinished.extend_from_slice(bytes);

        let mut claims = Vec::new();
        while let Some(len) = unfinished
            .first_chunk()
            .map(|len| u32::from_be_bytes(*len) as usize)
            .filter(|len| unfinished.len() >= 4 + len)
        {
            unfinished.advance(4);
            let frame = unfinished.split_to(len).freeze();
            if !is_server {
                let mut reader = Reader::new(frame);
                let header = decode_request_header(&mut reader)?;
                let is = |key: &ApiKey| *key as i16 == header.request_api_key;
                if let Some(key) = [ApiKey::Produce, ApiKey::Fetch, ApiKey::ShareFetch]
                    .into_iter()
                    .find(is)
                {
                    let version = header.request_api_version;
                    let body = reader.into_rest();
                    let asked = match key {
                        ApiKey::Produce => PendingRequest::Produce(body),
                        ApiKey::Fetch => PendingRequest::Fetch(Box::new(FetchRequest::from_bytes(
                            body, version,
                        )?)),
                        _ => {
                            let request = ShareFetchRequest::from_bytes(body, version)?;
                            PendingRequest::ShareFetch(request.group_id.unwrap_or_default())
                        }
                    };

                    if let PendingRequest::Fetch(request) = &asked {
                        claims.extend(observe_fetch_request(request));
                    }

                    connection
                        .requests
                        .insert(header.correlation_id, (key, version, asked));
                }

                claims.extend(is(&ApiKey::FetchSnapshot).then_some(Observation::WantsSnapshot));
            } else if let Some((key, version, asked)) =
                connection.requests.remove(&frame.clone().try_get_i32()?)
            {
                let mut reader = Reader::new(frame);
                decode_response_header(&mut reader, key, version)?;

                match asked {
                    PendingRequest::Produce(body) => {
                        claims.extend(observe_produce(
                            ProduceRequest::from_bytes(body, version)?,
                            ProduceResponse::decode(&mut reader, version)?,
                        )?);
                    }
                    PendingRequest::Fetch(request) => {
                        let response = FetchResponse::decode(&mut reader, version)?;
                        let omissions =
                            connection
                                .session
                                .follow(&request, &response, &is_on_hung_disk);
                        claims.extend(observe_fetch_response(&request, response));
                        claims.extend(
                            omissions
                                .into_iter()
                                .map(|(key, omission)| Observation::Omitted(key, omission)),
                        );
                    }
                    PendingRequest::ShareFetch(group) => claims.extend(observe_share_fetch(
                        &group,
                        &ShareFetchResponse::decode(&mut reader, version)?,
                    )),
                }
            }
        }

        Ok(claims)
    }
}

fn observe_fetch_request(request: &FetchRequest) -> Vec<Observation> {
    let of_metadata = request
        .topics
        .iter()
        .filter(|topic| topic.topic_id == METADATA_TOPIC_ID)
        .flat_map(|topic| &topic.partitions);
    let mut claims: Vec<Observation> = of_metadata
        .map(|partition| Observation::MetadataEnd {
            offset: partition.fetch_offset,
            epoch: partition.last_fetched_epoch,
        })
        .collect();
    let replica = &request.replica_state;
    claims.extend(
        (replica.replica_epoch >= 0).then_some(Observation::IsReplica {
            id: replica.replica_id,
            epoch: replica.replica_epoch,
        }),
    );
    claims.extend((request.session_epoch == COMPLETE_FETCH_EPOCH).then_some(Observation::Hurries));
    claims
}

fn observe_share_fetch(group: &str, response: &ShareFetchResponse) -> Vec<Observation> {
    let mut claims = Vec::new();
    for topic in &response.responses {
        for data in &topic.partitions {
            claims.extend(
                data.acquired_records
                    .iter()
                    .map(|range| Observation::Acquired {
                        group: group.to_owned(),
                        key: (topic.topic_id, data.partition_index),
                        offsets: range.first_offset..=range.last_offset,
                        delivery_count: range.delivery_count,
                    }),
            );

            if let Some(batches) = data
                .records
                .as_ref()
                .and_then(|records| records.as_bytes().cloned())
            {
                claims.push(Observation::Served {
                    key: (topic.topic_id, data.partition_index),
                    batches,
                    aborted: None,
                    is_shared: true,
                });
            }
        }
    }

    claims
}

fn observe_fetch_response(request: &FetchRequest, response: FetchResponse) -> Vec<Observation> {
    let mut claims = Vec::new();
    for topic in response.responses {
        for data in topic
            .partitions
            .iter()
            .filter(|data| data.error_code == 0 && data.high_watermark > 0)
        {
            claims.push(match topic.topic_id {
                METADATA_TOPIC_ID => Observation::MetadataHighWatermark(data.high_watermark),
                topic_id => Observation::HighWatermark {
                    topic_id,
                    partition: data.partition_index,
                    offset: data.high_watermark,
                    log_start_offset: data.log_start_offset,
                },
            });

            let batches = data
                .records
                .as_ref()
                .and_then(|records| records.as_bytes().cloned());
            let key = (topic.topic_id, data.partition_index);
            let bytes = batches.as_ref().map_or(0, Bytes::len);
            claims.push(Observation::Fetched(key, bytes as u64));

            // Only a consumer has a negative replica id. Isolation level 1 is `read_committed`.
            if let Some(batches) = batches.filter(|_| request.replica_state.replica_id < 0) {
                let aborted = data
                    .aborted_transactions
                    .iter()
                    .flatten()
                    .map(|transaction| (transaction.producer_id, transaction.first_offset));
                let aborted = (request.isolation_level == 1).then(|| aborted.collect());
                claims.push(Observation::Served {
                    key,
                    batches,
                    aborted,
                    is_shared: false,
                });
            }
        }
    }

    claims
}

/// Reports each `acks=all` batch that was acknowledged.
fn observe_produce(request: ProduceRequest, response: ProduceResponse) -> Result<Vec<Observation>> {
    let mut claims = Vec::new();
    for topic in response
        .responses
        .into_iter()
        .filter(|_| request.acks == -1)
    {
        let asked = request
            .topic_data
            .iter()
            .filter(|asked| (&asked.name, asked.topic_id) == (&topic.name, topic.topic_id));
        for answer in &topic.partition_responses {
            if ErrorCode::from_code(answer.error_code) != ErrorCode::None {
                continue;
            }

            let data = asked
                .clone()
                .flat_map(|asked| &asked.partition_data)
                .find(|data| data.index == answer.index);
            let batch = data
                .and_then(|data| data.records.as_ref()?.as_bytes().cloned())
                .context("an answer to no batch")?;
            let (topic, topic_id) = (topic.name.clone(), topic.topic_id);
            claims.push(Observation::Produced {
                topic,
                topic_id,
                partition: answer.index,
                base_offset: answer.base_offset,
                batch,
            });
        }
    }

    Ok(claims)
}
