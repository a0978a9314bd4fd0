//! ListTransactions, versions 0-2: returns the transactional ids that this broker coordinates
//! (KIP-664). Source: `KafkaApis.handleListTransactionsRequest`.
//!
//! - Since version 1, clients can filter by minimum transaction duration (KIP-994).
//! - Since version 2, clients can filter by a regex for the whole transactional id (KIP-1152).
//!
//! With a tagged field, another broker asks a question; see `producer_lookup` and `loss_check`.
//!
//! Differs: the regular expressions do not support look-around and back references.

use std::sync::Arc;

use ottla_coordinator::transaction::{TransactionFilter, TransactionState};
use ottla_data_plane::access::Resource;
use ottla_data_plane::context::Broker;
use ottla_data_plane::coordinators::{loss_check, producer_lookup};
use ottla_server_common::request_context::RequestContext;
use ottla_wire::protocol::acls::AclOperation::ClusterAction;
use ottla_wire::protocol::error_code::ErrorCode;
use ottla_wire::protocol::messages::{ListTransactionsRequest, ListTransactionsResponse};
use regex::Regex;

const PATTERN_SIZE_LIMIT_BYTES: usize = 1 << 20;

pub(crate) async fn handle(
    broker: &Arc<Broker>,
    ctx: &RequestContext,
    request: ListTransactionsRequest,
) -> ListTransactionsResponse {
    let failed = |error: ErrorCode| ListTransactionsResponse {
        error_code: error.code(),
        ..Default::default()
    };
    let is_lookup = producer_lookup::is_question(&request);
    if is_lookup || loss_check::is_question(&request) {
        if let Err(error) = broker.access(ctx).check(ClusterAction, Resource::CLUSTER) {
            return failed(error);
        }
        ctx.exempt_from_quotas();
        if !is_lookup {
            return loss_check::answer(&broker.replicas, &request);
        }
        let answer = broker
            .transactions
            .answer_lookup(request.producer_id_filters);
        return answer.await.into_response();
    }

    let pattern = request
        .transactional_id_pattern
        .filter(|pattern| !pattern.is_empty());
    let Ok(pattern) = pattern.as_deref().map(anchored_regex).transpose() else {
        return failed(ErrorCode::InvalidRegularExpression);
    };

    let mut states = None;
    let mut unknown_state_filters = Vec::new();
    if !request.state_filters.is_empty() {
        let states = states.insert(std::collections::BTreeSet::new());
        for name in request.state_filters {
            match TransactionState::from_name(&name) {
                Some(state) => {
                    states.insert(state);
                }
                // Transient states in Kafka, which never occur here.
                None if ["Dead", "PrepareEpochFence"].contains(&name.as_str()) => {}
                None => unknown_state_filters.push(name),
            }
        }
    }

    let filter = TransactionFilter {
        producer_ids: request.producer_id_filters.into_iter().collect(),
        states,
        duration_ms: request.duration_filter,
        transactional_id_pattern: pattern,
    };

    match broker
        .transactions
        .list_transactions(filter, broker.clock.now_ms())
        .await
    {
        Ok(mut transaction_states) => {
            broker.access(ctx).hide(&mut transaction_states, |state| {
                Resource::transactional_id(&state.transactional_id)
            });
            ListTransactionsResponse {
                unknown_state_filters,
                transaction_states,
                ..Default::default()
            }
        }
        Err(error) => failed(error),
    }
}

fn anchored_regex(pattern: &str) -> Result<Regex, regex::Error> {
    // Compile it alone first: the wrapping parentheses could make a pattern such as `)|(` valid.
    let compile = |pattern: &str| {
        regex::RegexBuilder::new(pattern)
            .size_limit(PATTERN_SIZE_LIMIT_BYTES)
            .build()
    };
    compile(pattern)?;
    compile(&format!("^(?:{pattern})$"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_must_match_the_whole_transactional_id() {
        let pattern = anchored_regex("a|b+").expect("valid");
        assert!(pattern.is_match("a") && pattern.is_match("bb"));
        assert!(!pattern.is_match("ab") && !pattern.is_match("xa"));
        assert!(anchored_regex("(").is_err() && anchored_regex(")|(").is_err());
    }
}
