//! Describes and lists transactions for operators (KIP-664, KIP-994, KIP-1152). Source:
//! `TransactionCoordinator.handleDescribeTransactions`,
//! `TransactionStateManager.listTransactionStates`.

use std::collections::BTreeSet;

use ottla_wire::common::topic_partition::by_topic;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::describe_transactions_response::{
    TopicData, TransactionState as DescribedTransaction,
};
use ottla_wire::protocol::messages::list_transactions_response::TransactionState as ListedTransaction;
use regex::Regex;

use super::TransactionShard;
use super::metadata::{TransactionMetadata, TransactionState};

/// The filters of a ListTransactions request.
#[derive(Clone, Debug, Default)]
pub struct TransactionFilter {
    pub producer_ids: BTreeSet<i64>,
    /// `None` for all states.
    pub states: Option<BTreeSet<TransactionState>>,
    /// Matches only transactions open for longer than this. Negative disables the filter.
    pub duration_ms: i64,
    /// Must match the whole transactional id.
    pub transactional_id_pattern: Option<Regex>,
}

impl TransactionFilter {
    fn includes(
        &self,
        transactional_id: &str,
        metadata: &TransactionMetadata,
        now_ms: i64,
    ) -> bool {
        let matches_producer =
            self.producer_ids.is_empty() || self.producer_ids.contains(&metadata.producer_id);
        let matches_state = self
            .states
            .as_ref()
            .is_none_or(|states| states.contains(&metadata.state));
        let age_ms = now_ms.saturating_sub(metadata.start_timestamp_ms);
        let matches_duration = self.duration_ms < 0 || age_ms > self.duration_ms;
        let pattern = self.transactional_id_pattern.as_ref();

        matches_producer
            && matches_state
            && matches_duration
            && pattern.is_none_or(|pattern| pattern.is_match(transactional_id))
    }
}

impl TransactionShard {
    pub fn list_transactions(
        &self,
        filter: &TransactionFilter,
        now_ms: i64,
    ) -> Vec<ListedTransaction> {
        let listed = self
            .transactions
            .iter()
            .filter(|(id, metadata)| filter.includes(id, metadata, now_ms));
        listed
            .map(|(id, metadata)| ListedTransaction {
                transactional_id: id.clone(),
                producer_id: metadata.producer_id,
                transaction_state: metadata.state.name().to_owned(),
                ..ListedTransaction::default()
            })
            .collect()
    }

    pub fn describe_transaction(&self, transactional_id: &str) -> DescribedTransaction {
        let id = transactional_id.to_owned();
        let Some(metadata) = self.transactions.get(transactional_id) else {
            let error_code = ErrorCode::TransactionalIdNotFound.code();
            return DescribedTransaction {
                transactional_id: id,
                error_code,
                ..DescribedTransaction::default()
            };
        };

        // Omit partitions whose marker has already been written.
        let partitions = self
            .awaiting_markers
            .get(transactional_id)
            .unwrap_or(&metadata.partitions);
        let partitions = partitions
            .iter()
            .map(|partition| (&partition.topic, partition.partition));
        let topics = by_topic(partitions)
            .into_iter()
            .map(|(topic, partitions)| TopicData {
                topic: topic.clone(),
                partitions,
                ..TopicData::default()
            });

        DescribedTransaction {
            transactional_id: id,
            transaction_state: metadata.state.name().to_owned(),
            transaction_timeout_ms: metadata.timeout_ms,
            transaction_start_time_ms: metadata.start_timestamp_ms,
            producer_id: metadata.producer_id,
            producer_epoch: metadata.producer_epoch,
            topics: topics.collect(),
            ..DescribedTransaction::default()
        }
    }
}
