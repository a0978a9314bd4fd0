//! Asks the leaders of a transaction's partitions whether they may have lost records since it
//! began. Kafka has no equivalent; see `coordinator/transaction/lost_state.rs`.
//!
//! The question and the answer are a tagged field of ListTransactions. Apache Kafka and earlier
//! releases ignore it, so their partitions count as complete.

use std::collections::BTreeMap;

use ottla_coordinator::LossCheck;
use ottla_log::metadata::image::PartitionRegistration;
use ottla_replication::replicas::Replicas;
use ottla_server_common::concurrent::run_concurrently;
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::codec::{DecodeError, Reader, TaggedField, Writer};
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};

use super::producer_lookup::{call_with_field, field_of};
use crate::inter_broker::InterBrokerClient;

const LOSS_CHECK_TAG: u32 = 10_081;

/// The position of a partition that may have lost records, if there is one. An error means that
/// the broker cannot tell yet.
type Answer = Result<Option<usize>, ErrorCode>;

fn check_locally(replicas: &Replicas, partitions: &[TopicPartition], age_ms: i64) -> Answer {
    let now_ms = replicas.host().clock.monotonic_ms();
    let began_ms = now_ms.saturating_sub(age_ms.max(0).cast_unsigned());
    for (index, name) in partitions.iter().enumerate() {
        let partition = replicas.partition(&name.topic, name.partition)?;
        partition.check_disk()?;
        partition.leader_log(-1)?;
        if partition
            .last_loss()
            .is_some_and(|loss| loss.at_ms >= began_ms)
        {
            return Ok(Some(index));
        }
    }
    Ok(None)
}

/// Returns whether another broker sends `request` for [`answer`].
pub fn is_question(request: &ListTransactionsRequest) -> bool {
    field_of(&request.unknown_tagged_fields, LOSS_CHECK_TAG).is_some()
}

/// Answers another broker's question about the partitions that this one leads.
pub fn answer(replicas: &Replicas, request: &ListTransactionsRequest) -> ListTransactionsResponse {
    let question = field_of(&request.unknown_tagged_fields, LOSS_CHECK_TAG);
    let answer = decode(Reader::new(question.cloned().unwrap_or_default()))
        .map_err(|_| ErrorCode::InvalidRequest)
        .and_then(|(partitions, age_ms)| check_locally(replicas, &partitions, age_ms));

    let mut response = ListTransactionsResponse::default();
    match answer {
        Ok(index) => {
            let mut writer = Writer::new();
            writer.i32(index.map_or(-1, |index| index as i32));
            response.unknown_tagged_fields.push(TaggedField {
                tag: LOSS_CHECK_TAG,
                data: writer.into_bytes(),
            });
        }
        Err(error) => response.error_code = error.code(),
    }
    response
}

fn decode(mut reader: Reader) -> Result<(Vec<TopicPartition>, i64), DecodeError> {
    let partitions = reader.array(true, "partitions", |reader| {
        Ok(TopicPartition::new(
            reader.string(true, "topic")?,
            reader.i32()?,
        ))
    })?;
    Ok((partitions, reader.i64()?))
}

async fn ask(
    brokers: &InterBrokerClient,
    leader: i32,
    partitions: &[TopicPartition],
    age_ms: i64,
) -> Answer {
    let mut writer = Writer::new();
    let written = writer.array(true, partitions, |writer, name| {
        writer.string(true, &name.topic)?;
        writer.i32(name.partition);
        Ok(())
    });
    written.map_err(|_| ErrorCode::InvalidRequest)?;
    writer.i64(age_ms);

    // The filter matches nothing, so a broker that ignores the field lists no transaction.
    let question = TaggedField {
        tag: LOSS_CHECK_TAG,
        data: writer.into_bytes(),
    };
    match call_with_field(brokers, leader, vec![-1], question).await {
        Ok(data) => {
            let index = Reader::new(data).i32().unwrap_or(-1);
            Ok(usize::try_from(index).ok())
        }
        Err(ErrorCode::UnsupportedVersion) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Returns a partition of the transaction that may have lost its records. Fails with a retriable
/// error while a partition has no leader that answers, unless it `is_safe`.
pub(super) async fn find_loss(
    brokers: &InterBrokerClient,
    replicas: &Replicas,
    check: &LossCheck,
    is_safe: impl Fn(&str, &PartitionRegistration) -> bool,
) -> Result<Option<TopicPartition>, ErrorCode> {
    let image = replicas.image();
    let mut by_leader: BTreeMap<i32, (Vec<TopicPartition>, bool)> = BTreeMap::new();
    for name in &check.partitions {
        if let Some(registration) = image.topics.partition(&name.topic, name.partition) {
            let (partitions, needs_answer) = by_leader.entry(registration.leader).or_default();
            partitions.push(name.clone());
            *needs_answer |= !is_safe(&name.topic, registration);
        }
    }

    let asked = by_leader.iter().collect();
    let answers = run_concurrently(asked, async |(&leader, (partitions, _))| {
        if leader == brokers.broker_id() {
            check_locally(replicas, partitions, check.age_ms)
        } else {
            ask(brokers, leader, partitions, check.age_ms).await
        }
    });

    let mut outcome = Ok(None);
    for (answer, (partitions, needs_answer)) in answers.await.into_iter().zip(by_leader.values()) {
        match answer {
            Ok(Some(index)) => return Ok(partitions.get(index).cloned()),
            Err(_) if *needs_answer => outcome = Err(ErrorCode::ConcurrentTransactions),
            Ok(None) | Err(_) => {}
        }
    }
    outcome
}
