//! Validates the acknowledgements of ShareFetch and ShareAcknowledge, passes them to their share
//! partitions, and waits for the results. Source: `KafkaApis.handleAcknowledgements`,
//! `validateAcknowledgementBatches`.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;

use ottla_wire::protocol::acls::AclOperation::Read;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::access::{Access, Resource};
use crate::context::Broker;
use crate::share::{
    AcknowledgementBatch, SessionKey, ShareError, TopicIdPartition, acknowledge_type,
};

const MAX_MEMBER_ID_LENGTH: usize = 36;

/// Validates the group and member ids, and checks READ permission on the group.
pub(crate) fn authorized_key(
    access: Access<'_>,
    group_id: Option<String>,
    member_id: Option<String>,
) -> Result<SessionKey, ErrorCode> {
    group_id
        .iter()
        .try_for_each(|id| access.check(Read, Resource::group(id)))?;
    session_key(group_id, member_id)
}

/// Validates a request's group id and member id.
fn session_key(
    group_id: Option<String>,
    member_id: Option<String>,
) -> Result<SessionKey, ErrorCode> {
    let group_id = group_id.ok_or(ErrorCode::InvalidRequest)?;
    let member_id = member_id
        .filter(|id| is_member_id_valid(id))
        .ok_or(ErrorCode::InvalidRequest)?;
    Ok(SessionKey {
        group_id,
        member_id,
    })
}

pub fn is_member_id_valid(member_id: &str) -> bool {
    !member_id.is_empty() && member_id.encode_utf16().count() <= MAX_MEMBER_ID_LENGTH
}

/// Determines which acknowledgement types are valid in a request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct AcknowledgementRules {
    /// Whether the request's version allows members to renew their locks.
    pub(crate) supports_renew: bool,
    /// Whether the request is flagged as a lock renewal.
    pub(crate) is_renew: bool,
}

type AckResults = HashMap<TopicIdPartition, Result<(), ShareError>>;
type PendingResult = Pin<Box<dyn Future<Output = Result<(), ShareError>> + Send>>;

/// Acknowledgements that may not be persisted yet.
pub(crate) struct Acknowledgements {
    results: AckResults,
    pending: Vec<(TopicIdPartition, PendingResult)>,
}

impl Acknowledgements {
    /// Waits until every acknowledgement is persisted or rejected.
    pub(crate) async fn finish(mut self) -> AckResults {
        for (partition, result) in self.pending {
            self.results.insert(partition, result.await);
        }
        self.results
    }
}

/// Applies acknowledgements to their share partitions at once. They are persisted later.
pub(crate) fn apply_acknowledgements(
    broker: &Arc<Broker>,
    access: Access<'_>,
    key: &SessionKey,
    rules: AcknowledgementRules,
    partitions: Vec<(TopicIdPartition, Vec<AcknowledgementBatch>)>,
) -> Acknowledgements {
    let image = broker.image();
    let mut begun = Acknowledgements {
        results: HashMap::new(),
        pending: Vec::new(),
    };

    // If a partition appears twice in the request, the last entry wins.
    for ((topic_id, index), batches) in partitions.into_iter().collect::<HashMap<_, _>>() {
        let refused = match image.topics.topic_by_id(topic_id) {
            None => Some(ErrorCode::UnknownTopicId),
            Some(_) if !are_valid(&batches, rules) => Some(ErrorCode::InvalidRequest),
            Some(topic) if !access.may(Read, Resource::topic(&topic.name)) => {
                Some(ErrorCode::TopicAuthorizationFailed)
            }
            Some(topic) if topic.partition(index).is_none() => {
                Some(ErrorCode::UnknownTopicOrPartition)
            }
            Some(_) => None,
        };

        match refused {
            Some(code) => {
                begun.results.insert(
                    (topic_id, index),
                    Err(ShareError {
                        code,
                        message: None,
                    }),
                );
            }
            None if batches.is_empty() => {
                begun.results.insert((topic_id, index), Ok(()));
            }
            None => {
                let pending = broker.shares.acknowledge(key, (topic_id, index), &batches);
                begun.pending.push(((topic_id, index), Box::pin(pending)));
            }
        }
    }

    begun
}

/// Returns whether the batches are in offset order, and each has one allowed acknowledge type for
/// all of its offsets or one per offset.
fn are_valid(batches: &[AcknowledgementBatch], rules: AcknowledgementRules) -> bool {
    let last_type = if rules.supports_renew {
        acknowledge_type::RENEW
    } else {
        acknowledge_type::REJECT
    };
    let mut last_offset = -1;

    batches.iter().all(|batch| {
        let types = &batch.acknowledge_types;
        let is_in_order =
            batch.first_offset <= batch.last_offset && batch.first_offset >= last_offset;
        last_offset = batch.last_offset;

        let has_valid_type_count = match types.len() {
            0 => false,
            1 => true,
            count => {
                batch.last_offset.checked_sub(batch.first_offset)
                    == i64::try_from(count).ok().map(|count| count - 1)
            }
        };

        let has_known_types = types
            .iter()
            .all(|kind| (acknowledge_type::GAP..=last_type).contains(kind));
        is_in_order
            && has_valid_type_count
            && has_known_types
            && (rules.is_renew || !types.contains(&acknowledge_type::RENEW))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(first_offset: i64, last_offset: i64, types: &[i8]) -> AcknowledgementBatch {
        AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: types.to_vec(),
        }
    }

    const RULES: AcknowledgementRules = AcknowledgementRules {
        supports_renew: true,
        is_renew: true,
    };

    #[test]
    fn a_batch_has_one_acknowledge_type_or_one_per_offset() {
        assert!(are_valid(&[batch(0, 9, &[1])], RULES));
        assert!(are_valid(&[batch(0, 1, &[1, 0]), batch(2, 2, &[3])], RULES));
        for wrong in [
            batch(0, 9, &[]),
            batch(0, 9, &[1, 1]),
            batch(5, 4, &[1]),
            batch(0, 0, &[5]),
            batch(0, 0, &[-1]),
        ] {
            assert!(!are_valid(std::slice::from_ref(&wrong), RULES), "{wrong:?}");
        }
        assert!(
            !are_valid(&[batch(5, 9, &[1]), batch(0, 4, &[1])], RULES),
            "out of order"
        );
    }

    #[test]
    fn a_renew_acknowledgement_requires_the_renew_flag() {
        let renewal = [batch(0, 9, &[4])];
        assert!(are_valid(&renewal, RULES));
        assert!(!are_valid(
            &renewal,
            AcknowledgementRules {
                is_renew: false,
                ..RULES
            }
        ));
        assert!(!are_valid(
            &renewal,
            AcknowledgementRules {
                supports_renew: false,
                ..RULES
            }
        ));
    }

    #[test]
    fn member_and_group_ids_are_validated() {
        assert!(session_key(Some("g".to_owned()), Some("m".repeat(36))).is_ok());
        assert!(session_key(None, Some("m".to_owned())).is_err());
        assert!(session_key(Some("g".to_owned()), None).is_err());
        assert!(session_key(Some("g".to_owned()), Some("m".repeat(37))).is_err());
        assert!(session_key(Some("g".to_owned()), Some(String::new())).is_err());
    }
}
