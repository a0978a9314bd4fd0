//! Asks all brokers what their coordinators or their partitions know about some producer ids. Kafka
//! has no equivalent.
//!
//! The question is a tagged field of ListTransactions, and the producer ids are that request's
//! filter. Apache Kafka and earlier releases ignore the field, and so send no answer.
//!
//! Invariant: a lookup is complete only if every partition was inspected by its leader, in the
//! leader epoch that this broker knows. Only then does a missing entry mean that there is none.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_coordinator::internal::PartitionProducer;
use ottla_coordinator::transaction::ProducerIdAndEpoch;
use ottla_log::metadata::image::MetadataImage;
use ottla_replication::replicas::Replicas;
use ottla_server_common::concurrent::run_concurrently;
use ottla_wire::common::topic_name::TRANSACTION_STATE;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::codec::{DecodeError, Reader, TaggedField, TaggedFields, Writer};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};

use crate::inter_broker::InterBrokerClient;

const LOOKUP_TAG: u32 = 10_080;
/// Short, because a producer's request may be waiting.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);

/// Whose state a lookup returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LookupSource {
    /// The open and prepared transactions of the coordinators.
    Coordinators,
    /// The producer state of the partitions' leaders.
    Partitions,
}

impl LookupSource {
    /// Returns the lookup that a ListTransactions request asks for, if any.
    pub fn of(request: &ListTransactionsRequest) -> Option<LookupSource> {
        let code = *lookup_field(&request.unknown_tagged_fields)?.first()?;
        [LookupSource::Coordinators, LookupSource::Partitions]
            .into_iter()
            .find(|source| *source as u8 == code)
    }
}

fn lookup_field(fields: &TaggedFields) -> Option<&Bytes> {
    let field = fields
        .as_slice()
        .iter()
        .find(|field| field.tag == LOOKUP_TAG);
    field.map(|field| &field.data)
}

/// A checksum of a set of partitions with their leader epochs. A list could be thousands long.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Coverage(i64);

impl Coverage {
    pub(super) fn add(&mut self, topic: &str, partition: i32, leader_epoch: i32) {
        let mut checksum = crc32c::crc32c(topic.as_bytes());
        checksum = crc32c::crc32c_append(checksum, &partition.to_be_bytes());
        checksum = crc32c::crc32c_append(checksum, &leader_epoch.to_be_bytes());
        self.0 += i64::from(checksum) + 1;
    }
}

/// One broker's answer.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct LookupAnswer {
    /// The partitions that the broker has inspected.
    pub(super) coverage: Coverage,
    pub(super) found: Vec<PartitionProducer>,
}

impl LookupAnswer {
    /// Reads the producers' state in the partitions that this broker leads. Blocks.
    pub(super) fn from_partitions(replicas: &Replicas, producer_ids: &[i64]) -> LookupAnswer {
        let mut answer = LookupAnswer::default();
        for partition in replicas.partitions() {
            if partition.is_stalled() {
                continue;
            }
            let leader_epoch = partition.leader_epoch();
            let Ok(log) = partition.leader_log(leader_epoch) else {
                continue;
            };

            let name = partition.topic_partition();
            answer
                .coverage
                .add(&name.topic, name.partition, leader_epoch);
            for known in producer_ids
                .iter()
                .filter_map(|&id| log.active_producer(id))
            {
                answer.found.push(PartitionProducer {
                    partition: name.clone(),
                    producer: ProducerIdAndEpoch {
                        producer_id: known.producer_id,
                        producer_epoch: known.producer_epoch,
                    },
                    is_in_transaction: known.current_txn_start_offset >= 0,
                });
            }
        }
        answer
    }

    /// Encodes the answer as a tagged field of an otherwise empty response.
    pub fn into_response(self) -> ListTransactionsResponse {
        let mut writer = Writer::new();
        writer.i64(self.coverage.0);
        let written = writer.array(true, &self.found, |writer, known| {
            writer.string(true, &known.partition.topic)?;
            writer.i32(known.partition.partition);
            writer.i64(known.producer.producer_id);
            writer.i16(known.producer.producer_epoch);
            writer.bool(known.is_in_transaction);
            Ok(())
        });

        let mut response = ListTransactionsResponse::default();
        match written {
            Ok(()) => response.unknown_tagged_fields.push(TaggedField {
                tag: LOOKUP_TAG,
                data: writer.into_bytes(),
            }),
            Err(_) => response.error_code = ErrorCode::UnknownServerError.code(),
        }
        response
    }

    /// Decodes the tagged field that `into_response` writes.
    fn decode(data: Bytes) -> Result<LookupAnswer, DecodeError> {
        let mut reader = Reader::new(data);
        let coverage = Coverage(reader.i64()?);
        let found = reader.array(true, "found", |reader| {
            Ok(PartitionProducer {
                partition: TopicPartition::new(reader.string(true, "topic")?, reader.i32()?),
                producer: ProducerIdAndEpoch {
                    producer_id: reader.i64()?,
                    producer_epoch: reader.i16()?,
                },
                is_in_transaction: reader.bool()?,
            })
        })?;
        Ok(LookupAnswer { coverage, found })
    }
}

/// The combined answers of all brokers.
#[derive(Debug, Default)]
pub(super) struct Lookup {
    pub(super) found: Vec<PartitionProducer>,
    /// Whether a partition had no leader that answered for it. That may change soon.
    pub(super) has_unavailable: bool,
    /// Whether some leader does not support lookups.
    pub(super) has_unsupported: bool,
}

impl Lookup {
    pub(super) fn is_complete(&self) -> bool {
        !self.has_unavailable && !self.has_unsupported
    }
}

/// Asks the leaders in `image`. `answer_locally` answers for this broker.
pub(super) async fn ask_leaders<F: Future<Output = LookupAnswer>>(
    brokers: &InterBrokerClient,
    image: &MetadataImage,
    source: LookupSource,
    producer_ids: &[i64],
    answer_locally: impl Fn() -> F,
) -> Lookup {
    let mut request = ListTransactionsRequest {
        producer_id_filters: producer_ids.to_vec(),
        ..Default::default()
    };
    request.unknown_tagged_fields.push(TaggedField {
        tag: LOOKUP_TAG,
        data: vec![source as u8].into(),
    });

    let ask = async |leader: i32| {
        if leader == brokers.broker_id() {
            return Ok(answer_locally().await);
        }
        let response = brokers.call(leader, &request).await?;
        ErrorCode::from_code(response.error_code).into_result()?;
        // A broker that does not know the lookup responds without the field.
        let data = lookup_field(&response.unknown_tagged_fields);
        data.and_then(|data| LookupAnswer::decode(data.clone()).ok())
            .ok_or(ErrorCode::UnsupportedVersion)
    };
    let expected = coverage_by_leader(image, source);
    let answers = run_concurrently(expected.keys().copied().collect(), |leader| {
        tokio::time::timeout(LOOKUP_TIMEOUT, ask(leader))
    });

    let mut lookup = Lookup::default();
    for (answer, coverage) in answers.await.into_iter().zip(expected.values()) {
        match answer {
            Ok(Ok(answer)) => {
                // A different checksum means that the broker inspected other partitions or epochs.
                lookup.has_unavailable |= answer.coverage != *coverage;
                lookup.found.extend(answer.found);
            }
            Ok(Err(ErrorCode::UnsupportedVersion)) => lookup.has_unsupported = true,
            Ok(Err(_)) | Err(_) => lookup.has_unavailable = true,
        }
    }
    lookup
}

/// Returns the partitions that each broker must inspect. Those without a leader are under -1, which
/// cannot be called.
fn coverage_by_leader(image: &MetadataImage, source: LookupSource) -> BTreeMap<i32, Coverage> {
    let mut by_leader: BTreeMap<i32, Coverage> = BTreeMap::new();
    for topic in image.topics.iter() {
        if source == LookupSource::Coordinators && topic.name != TRANSACTION_STATE {
            continue;
        }
        for (&index, partition) in &topic.partitions {
            let coverage = by_leader.entry(partition.leader).or_default();
            coverage.add(&topic.name, index, partition.leader_epoch);
        }
    }
    by_leader
}
