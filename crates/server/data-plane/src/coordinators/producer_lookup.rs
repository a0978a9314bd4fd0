//! Asks all brokers which partitions their coordinators list for some producer ids. Kafka has no
//! equivalent.
//!
//! The question is a tagged field of ListTransactions, and the producer ids are that request's
//! filter. Apache Kafka and earlier releases ignore the field, and so send no answer.
//!
//! Invariant: a lookup is complete only if every partition was inspected by its leader, in the
//! leader epoch that this broker knows. Only then does a missing entry mean that there is none.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use ottla_coordinator::PartitionProducer;
use ottla_coordinator::transaction::ProducerIdAndEpoch;
use ottla_log::metadata::image::MetadataImage;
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

/// The content of the question.
const QUESTION: &[u8] = &[0];

/// Returns whether another broker sends `request` for a lookup.
pub fn is_question(request: &ListTransactionsRequest) -> bool {
    field_of(&request.unknown_tagged_fields, LOOKUP_TAG).is_some_and(|data| data == QUESTION)
}

pub(super) fn field_of(fields: &TaggedFields, tag: u32) -> Option<&Bytes> {
    let field = fields.as_slice().iter().find(|field| field.tag == tag);
    field.map(|field| &field.data)
}

/// Sends ListTransactions with a `question`, and returns the response's field with the same tag.
/// Fails with UNSUPPORTED_VERSION if the broker does not know it.
pub(super) async fn call_with_field(
    brokers: &InterBrokerClient,
    broker: i32,
    producer_id_filters: Vec<i64>,
    question: TaggedField,
) -> Result<Bytes, ErrorCode> {
    let tag = question.tag;
    let mut request = ListTransactionsRequest {
        producer_id_filters,
        ..Default::default()
    };
    request.unknown_tagged_fields.push(question);

    let response = tokio::time::timeout(LOOKUP_TIMEOUT, brokers.call(broker, &request)).await;
    let response = response.map_err(|_| ErrorCode::RequestTimedOut)??;
    ErrorCode::from_code(response.error_code).into_result()?;
    let answer = field_of(&response.unknown_tagged_fields, tag);
    answer.cloned().ok_or(ErrorCode::UnsupportedVersion)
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
    /// Encodes the answer as a tagged field of an otherwise empty response.
    pub fn into_response(self) -> ListTransactionsResponse {
        let mut writer = Writer::new();
        writer.i64(self.coverage.0);
        let written = writer.array(true, &self.found, |writer, known| {
            writer.string(true, &known.partition.topic)?;
            writer.i32(known.partition.partition);
            writer.i64(known.producer.producer_id);
            writer.i16(known.producer.producer_epoch);
            // Whether the transaction is open, which a coordinator's always is.
            writer.bool(true);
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
            let known = PartitionProducer {
                partition: TopicPartition::new(reader.string(true, "topic")?, reader.i32()?),
                producer: ProducerIdAndEpoch {
                    producer_id: reader.i64()?,
                    producer_epoch: reader.i16()?,
                },
            };
            reader.bool()?;
            Ok(known)
        })?;
        Ok(LookupAnswer { coverage, found })
    }
}

/// Returns the partitions that the coordinators in `image` list for these producers, or `None` if
/// not all of them have answered. `answer_locally` answers for this broker.
pub(super) async fn ask_coordinators<F: Future<Output = LookupAnswer>>(
    brokers: &InterBrokerClient,
    image: &MetadataImage,
    producer_ids: &[i64],
    answer_locally: impl Fn() -> F,
) -> Option<Vec<PartitionProducer>> {
    // The partitions without a leader are under -1, which cannot be called.
    let mut expected: BTreeMap<i32, Coverage> = BTreeMap::new();
    if let Some(topic) = image.topics.topic(TRANSACTION_STATE) {
        for (&index, partition) in &topic.partitions {
            let coverage = expected.entry(partition.leader).or_default();
            coverage.add(&topic.name, index, partition.leader_epoch);
        }
    }

    let ask = async |leader: i32| {
        if leader == brokers.broker_id() {
            return tokio::time::timeout(LOOKUP_TIMEOUT, answer_locally())
                .await
                .ok();
        }
        let question = TaggedField {
            tag: LOOKUP_TAG,
            data: Bytes::from_static(QUESTION),
        };
        let data = call_with_field(brokers, leader, producer_ids.to_vec(), question).await;
        LookupAnswer::decode(data.ok()?).ok()
    };
    let answers = run_concurrently(expected.keys().copied().collect(), ask).await;

    let mut found = Vec::new();
    for (answer, coverage) in answers.into_iter().zip(expected.values()) {
        // A different checksum means that the broker inspected other partitions or epochs.
        found.extend(answer.filter(|answer| answer.coverage == *coverage)?.found);
    }
    Some(found)
}
