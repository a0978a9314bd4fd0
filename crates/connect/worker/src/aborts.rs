//! Handles an exactly-once source's transaction that was aborted by a rejected record.
//!
//! `read_uncommitted` consumers see each aborted attempt, so retry only if it can succeed.
//!
//! Differs: Java fails the task.

use std::collections::BTreeSet;

use ottla_client_core::{Admin, ClientError, ErrorCode, Producer};
use ottla_connect_api::{ConnectError, Result};
use ottla_wire::protocol::acls::AclOperation;

use super::in_flight::BatchOutcome;
use super::source_writer::{bad_record_error, is_record_error, transaction_error};

fn rejection_errors(outcomes: &[BatchOutcome]) -> impl Iterator<Item = (&str, &ClientError)> {
    outcomes.iter().flat_map(|outcome| {
        outcome
            .refusals
            .iter()
            .map(move |refusal| (outcome.topic_of(refusal), &refusal.error))
    })
}

/// Returns the root cause of a rejection, which also fails the pending records of all topics.
pub(super) fn root_cause(outcomes: &[BatchOutcome]) -> Option<ConnectError> {
    let culprits = || rejection_errors(outcomes).filter(|(_, error)| !error.is_of_transaction());
    if let Some((topic, error)) = culprits().find(|(_, error)| is_record_error(error)) {
        return Some(ConnectError::data(format!(
            "cannot write to {topic}: {}",
            bad_record_error(error)
        )));
    }
    match culprits().next() {
        Some((topic, error)) => Some(transaction_error(
            format_args!("cannot write to {topic}"),
            error,
        )),
        None => rejection_errors(outcomes)
            .next()
            .map(|(_, error)| transaction_error("cannot write a transaction", error)),
    }
}

/// Returns the topics that may have caused an authorization failure.
pub(super) fn maybe_denied_topics(outcomes: &[BatchOutcome]) -> Vec<String> {
    let denied = rejection_errors(outcomes)
        .filter(|(_, error)| error.is(ErrorCode::TopicAuthorizationFailed));
    denied
        .map(|(topic, _)| topic)
        .collect::<BTreeSet<_>>()
        .into_iter()
        .map(str::to_owned)
        .collect()
}

/// Fails if the brokers report that the producer lacks Write permission on any of `topics`.
pub(super) async fn check_permissions(producer: &Producer, topics: &[String]) -> Result<()> {
    if topics.is_empty() {
        return Ok(());
    }

    for (topic, described) in Admin::new(producer.cluster().clone())
        .describe_topics(topics)
        .await
    {
        let is_denied = match described {
            Ok(description) => description
                .authorized_operations
                .is_some_and(lacks_write_permission),
            Err(error) => error.is(ErrorCode::TopicAuthorizationFailed),
        };
        if is_denied {
            return Err(ConnectError::failed(format!(
                "cannot write to {topic}: Topic authorization failed. The task writes nothing \
                 until it has the right Write there"
            )));
        }
    }

    Ok(())
}

/// Trusts `operations` only if it includes Describe, which the successful request proves.
fn lacks_write_permission(operations: i32) -> bool {
    let has = |operation: AclOperation| operations & (1 << operation.code()) != 0;
    has(AclOperation::Describe) && !has(AclOperation::Write)
}

#[cfg(test)]
mod tests {
    use ottla_client_core::TransactionError;
    use ottla_connect_api::ErrorKind;

    use super::*;
    use crate::in_flight::RejectedRecord;
    use crate::stages::EncodedRecord;

    fn rejected_outcome(topic: &str, error: ClientError) -> BatchOutcome {
        let record = EncodedRecord {
            topic: topic.into(),
            partition: None,
            timestamp: None,
            key: None,
            value: None,
            headers: Vec::new(),
        };
        BatchOutcome {
            records: vec![Some(record)],
            written: vec![None],
            refusals: vec![RejectedRecord {
                index: 0,
                partition: None,
                error,
            }],
        }
    }

    #[test]
    fn the_error_names_the_topic_and_only_bad_records_are_data_errors() {
        for (code, is_of_data) in [
            (ErrorCode::MessageTooLarge, true),
            (ErrorCode::TopicAuthorizationFailed, false),
        ] {
            let bystander = rejected_outcome(
                "good",
                TransactionError::Abortable(Box::new(code.into())).into(),
            );
            let outcomes = [bystander, rejected_outcome("narrow", code.into())];
            let error = root_cause(&outcomes).unwrap();
            assert!(
                error.to_string().starts_with("cannot write to narrow: "),
                "{error}"
            );
            assert_eq!(
                (
                    error.kind() == ErrorKind::Data,
                    maybe_denied_topics(&outcomes).is_empty()
                ),
                (is_of_data, is_of_data)
            );
            assert!(
                !root_cause(&outcomes[..1])
                    .unwrap()
                    .to_string()
                    .contains("good")
            );
        }
    }

    #[test]
    fn authorized_operations_are_trusted_only_with_describe() {
        assert_eq!(
            [0, 1 << 8, (1 << 8) | (1 << 4)].map(lacks_write_permission),
            [false, true, false]
        );
    }
}
