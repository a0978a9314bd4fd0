//! Lists open transactions and the records that they block, and aborts them.

use std::collections::BTreeMap;

use ottla_client_core::admin::{
    AbortTransactionSpec, IsolationLevel, ListTransactionsFilter, OffsetSpec, ProducerState,
    TransactionState,
};
use ottla_client_core::{Admin, TopicPartition};
use ottla_operations::health::MIN_HANGING_AGE_MS;
use ottla_operations::transactions::retain_hanging;
use serde_json::{Value, json};

use crate::call::ApiCall;
use crate::fields::{Fields, long_as_string};
use crate::list::MAX_ROWS;
use crate::plan::{ChangePlan, flag};
use crate::problem::{Cause, Problem, Result, single_result};
use crate::work::now_ms;
use ottla_wire::common::errors::pluralize;

const BATCH_SIZE: usize = 5000;
const OPEN_STATES: [TransactionState; 4] = [
    TransactionState::Ongoing,
    TransactionState::PrepareAbort,
    TransactionState::PrepareCommit,
    TransactionState::PrepareEpochFence,
];

/// Finds open transactions in the `named` partitions and in those whose last stable offset is below
/// their end offset in the snapshot.
async fn find_open_in_partitions(
    call: &ApiCall,
    admin: &Admin,
    named: Vec<TopicPartition>,
    gaps: &mut Vec<Problem>,
) -> Result<Vec<(TopicPartition, ProducerState)>> {
    let snapshot = call
        .sampler
        .view_with(|snapshot| !snapshot.times.is_empty())
        .await?
        .snapshot;
    let mut non_empty = Vec::new();

    for topic in &snapshot.topics {
        let logs = (0..)
            .zip(&topic.partitions)
            .filter(|(_, log)| log.end > log.start);
        non_empty.extend(
            logs.map(|(partition, log)| (TopicPartition::new(topic.name(), partition), log.end)),
        );
    }

    let mut candidates = named;
    let mut failure = None;
    for chunk in non_empty.chunks(BATCH_SIZE) {
        let specs = chunk
            .iter()
            .map(|(partition, _)| (partition.clone(), OffsetSpec::Latest))
            .collect();
        let mut stables = admin
            .list_offsets(&specs, IsolationLevel::ReadCommitted)
            .await;

        for (partition, end) in chunk {
            match stables.remove(partition) {
                Some(Ok(stable)) if Some(stable.offset) < *end => {
                    candidates.push(partition.clone())
                }
                Some(Err(error)) => failure = Some(error),
                _ => {}
            }
        }
    }

    candidates.sort();
    candidates.dedup();

    let mut open = Vec::new();
    for (partition, states) in admin.describe_producers(&candidates).await {
        let states = states
            .map_err(|error| failure = Some(error))
            .unwrap_or_default();
        open.extend(
            states
                .into_iter()
                .filter(|state| state.current_transaction_start_offset.is_some())
                .map(|state| (partition.clone(), state)),
        );
    }

    gaps.extend(failure.map(|error| Problem::from(error).of("some partitions were not checked")));
    Ok(open)
}

/// Lists the open transactions, oldest first, including those that no coordinator knows.
pub(crate) async fn list(call: &ApiCall) -> Result<Value> {
    let admin = call.admin().await?;
    let mut gaps = Vec::new();
    let mut ids = Vec::new();
    for listed in admin
        .list_transactions(&ListTransactionsFilter {
            states: OPEN_STATES.into(),
            ..Default::default()
        })
        .await?
        .into_values()
    {
        match listed {
            Ok(listed) => ids.extend(listed.into_iter().map(|listing| listing.transactional_id)),
            Err(error) if error.is_unsupported_version() => return Err(error.into()),
            Err(error) => gaps = vec![Problem::from(error).of("transactions may be missing")],
        }
    }

    let described = admin
        .describe_transactions(&ids)
        .await
        .into_iter()
        .filter_map(|(id, result)| Some((id, result.ok()?)));
    let described: Vec<_> = described
        .filter(|(_, transaction)| OPEN_STATES.contains(&transaction.state))
        .collect();

    let open = find_open_in_partitions(
        call,
        admin,
        described
            .iter()
            .flat_map(|(_, transaction)| transaction.topic_partitions.clone())
            .collect(),
        &mut gaps,
    )
    .await?;

    let ends = admin
        .list_offsets(
            &open
                .iter()
                .map(|(partition, _)| (partition.clone(), OffsetSpec::Latest))
                .collect(),
            IsolationLevel::ReadUncommitted,
        )
        .await;

    let partition_json = |(partition, state): &(TopicPartition, ProducerState)| {
        let start = state.current_transaction_start_offset;
        let end = ends.get(partition).and_then(|end| end.as_ref().ok());
        json!({
            "topic": partition.topic,
            "partition": partition.partition,
            "start": long_as_string(start),
            "heldBack": long_as_string(end.zip(start).map(|(end, start)| end.offset - start)),
        })
    };
    let mut by_producer: BTreeMap<i64, Vec<(TopicPartition, ProducerState)>> = BTreeMap::new();
    open.into_iter().for_each(|open| {
        by_producer
            .entry(open.1.producer_id)
            .or_default()
            .push(open)
    });

    let now_ms = now_ms();
    let mut rows = Vec::new();
    for (id, transaction) in &described {
        let own = by_producer
            .entry(transaction.producer_id)
            .or_default()
            .extract_if(.., |(partition, _)| {
                transaction.topic_partitions.contains(partition)
            });
        let age = transaction
            .transaction_start_time_ms
            .map(|start| now_ms.saturating_sub(start));
        let partitions = own.map(|entry| partition_json(&entry)).collect::<Value>();
        rows.push(json!({
            "id": id,
            "producerId": long_as_string(transaction.producer_id),
            "state": transaction.state.name(),
            "ageMs": age,
            "timeoutMs": transaction.transaction_timeout_ms,
            "isHanging": false,
            "partitions": partitions,
        }));
    }

    // What remains is open in a partition, but belongs to no described transaction.
    let unclaimed: Vec<_> = by_producer.into_values().flatten().collect();
    let unclaimed = if unclaimed.is_empty() {
        Ok(unclaimed)
    } else {
        retain_hanging(admin, unclaimed).await
    };

    for open @ (_, state) in &unclaimed
        .map_err(|error| gaps.push(Problem::from(error).of("hanging transactions may be missing")))
        .unwrap_or_default()
    {
        let age = now_ms.saturating_sub(state.last_timestamp);
        rows.push(json!({
            "id": null,
            "producerId": long_as_string(state.producer_id),
            "state": "Unknown",
            "ageMs": age,
            "timeoutMs": null,
            "isHanging": age > MIN_HANGING_AGE_MS,
            "partitions": [partition_json(open)],
        }));
    }

    rows.sort_by_key(|row| std::cmp::Reverse(row["ageMs"].as_i64()));
    rows.truncate(MAX_ROWS);
    Ok(json!({"rows": rows, "gaps": gaps.iter().map(Problem::to_json).collect::<Value>()}))
}

/// Plans aborting a transaction: by its transactional id, or a hanging one by partition and offset.
pub(crate) async fn abort(call: &ApiCall) -> Result<ChangePlan<'_>> {
    const DONE: &str = "The transaction was aborted.";

    let admin = call.admin().await?;
    let tool = call.tool("kafka-transactions");
    if let Some(id) = call.maybe_name("id")? {
        let described = single_result(admin.describe_transactions(&[id.to_owned()]).await)?;
        if !OPEN_STATES.contains(&described.state) {
            return Err(Cause::NotFound
                .because(format!("'{id}' has no open transaction"))
                .advise("the transaction has already ended"));
        }

        // A transaction in PrepareCommit cannot be aborted. Fencing would just wait for the commit.
        if described.state == TransactionState::PrepareCommit {
            let problem = Cause::Failed.because(format!(
                "the transaction of '{id}' is committed, and can no longer be aborted"
            ));
            return Err(problem.advise(
                "it completes automatically once all its partitions have leaders and enough \
                 replicas",
            ));
        }

        let began = described.transaction_start_time_ms.unwrap_or(-1);
        if call
            .value("pinned")
            .maybe_long("began")?
            .is_some_and(|shown| shown != began)
        {
            let problem = Cause::NotFound.because(format!(
                "the transaction of the preview has ended, and '{id}' has begun another"
            ));
            return Err(problem.advise("its records show whether it was committed"));
        }

        let effect = format!(
            "The transaction of '{id}' will be aborted in {}.",
            pluralize(described.topic_partitions.len(), "partition")
        );
        let command = format!(
            "{tool} forceTerminateTransaction{}",
            flag("transactionalId", id)
        );
        let apply = async move {
            Ok(admin
                .force_terminate_transaction(id)
                .await
                .map(|()| DONE.to_owned())?)
        };
        let plan = ChangePlan::new(effect, command, Box::pin(apply))
            .warn(["Its producer is fenced, and has to start again"]);

        // The start time distinguishes this transaction from the next with the same id.
        return Ok(plan
            .require_confirmation(id)
            .pin_value("began", long_as_string(began)));
    }

    let topic = call.name("topic")?;
    let partition = call.int("partition")?;
    let start = call.offset("start")?;
    let topic_partition = TopicPartition::new(&call.topic(topic).await?.name, partition);
    let states = single_result(
        admin
            .describe_producers(std::slice::from_ref(&topic_partition))
            .await,
    )?;
    let state = states
        .into_iter()
        .find(|state| state.current_transaction_start_offset == Some(start));
    let state = state.ok_or_else(|| {
        Cause::NotFound.because(format!(
            "no open transaction starts at offset {start} of {topic_partition}"
        ))
    })?;

    // Aborting a live transaction in one partition would break its atomicity.
    if retain_hanging(admin, vec![(topic_partition.clone(), state.clone())])
        .await?
        .is_empty()
    {
        return Err(Cause::Failed
            .because("the transaction does not hang: its coordinator knows it")
            .advise("abort it by its transactional id"));
    }

    let effect = format!(
        "The transaction of producer {} that starts at offset {start} of {topic_partition} will be \
         aborted.",
        state.producer_id
    );
    let command = format!(
        "{tool} abort{}{}{}",
        flag("topic", topic),
        flag("partition", partition),
        flag("start-offset", start)
    );
    let producer_epoch = state.producer_epoch as i16;
    let coordinator_epoch = state.coordinator_epoch.unwrap_or(0);
    let spec = AbortTransactionSpec {
        topic_partition,
        producer_id: state.producer_id,
        producer_epoch,
        coordinator_epoch,
    };
    let apply = async move {
        Ok(admin
            .abort_transaction(&spec)
            .await
            .map(|()| DONE.to_owned())?)
    };

    let warning = "If it was committed in other partitions, its records in this one are lost";
    Ok(ChangePlan::new(effect, command, Box::pin(apply))
        .warn([warning])
        .require_confirmation(topic)
        .about([topic]))
}
