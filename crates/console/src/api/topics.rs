//! API routes to list, describe and modify topics.

use std::collections::BTreeMap;

use ottla_client_core::TopicPartition;
use ottla_client_core::admin::NewTopic;
use ottla_operations::topics::change;
use ottla_operations::topics::delete_records::{self, END_OFFSET, Selection};
use ottla_operations::topics::repartitioning::{PartitionIncrease, repartition_warnings};
use ottla_wire::common::errors::Failure;
use serde_json::{Value, json};

use super::internal_topics::{self, TopicAction};
use super::{configs, dependents, permissions};
use crate::call::ApiCall;
use crate::fields::{Fields, invalid_field, long_as_string};
use crate::list::{self, MAX_ROWS, SortKey};
use crate::plan::{ChangePlan, flag};
use crate::problem::{Cause, Result, require_all_ok, single_result};
use crate::snapshot::{Group, Topic};
use ottla_wire::common::errors::pluralize;

const MAX_PRODUCERS: usize = 1000;

fn sort_key<'a>(topic: &'a Topic, field: &str) -> Option<SortKey<'a>> {
    let long = |number: Option<i64>| SortKey::from_number(number.map(|number| number as f64));
    Some(match field {
        "name" => SortKey::Text(topic.name()),
        "partitions" => SortKey::count(topic.partitions.len()),
        "replicas" => SortKey::count(topic.replicas()),
        "offline" => SortKey::count(topic.offline()),
        "underReplicated" => SortKey::count(topic.under_replicated()),
        "records" => long(topic.records()),
        "bytes" => long(topic.bytes().max(topic.remote_bytes())),
        "rate" => SortKey::from_number(topic.rates.last()),
        "readers" => SortKey::count(topic.readers),
        // A negative retention is unlimited, so it sorts as the longest.
        "retentionMs" => long(
            topic
                .retention_ms
                .map(|ms| if ms < 0 { i64::MAX } else { ms }),
        ),
        "cleanupPolicy" => topic
            .cleanup_policy
            .as_deref()
            .map_or(SortKey::Unknown, SortKey::Text),
        _ => return None,
    })
}

pub(crate) async fn list(call: &ApiCall) -> Result<Value> {
    let view = call.sampler.view().await?;
    let has_internal = call.flag("internal")?;
    let topics: Vec<&Topic> = view
        .snapshot
        .topics
        .iter()
        .filter(|topic| has_internal || !topic.is_internal())
        .collect();
    let count = topics.len();
    let page = list::paginate(call, topics, sort_key)?;
    Ok(view.add_freshness(page.answer(page.rows.iter().map(|topic| topic.row()).collect(), count)))
}

/// Returns a topic's partitions, rate history and consuming groups.
pub(crate) async fn details(call: &ApiCall) -> Result<Value> {
    let name = call.name("topic")?;
    if call.sampler.view().await?.snapshot.topic(name).is_none() {
        // The topic may be unlisted because access is denied. Describe it to get the real error.
        call.topic(name).await?;
    }

    let view = call
        .sampler
        .view_with(|snapshot| snapshot.topic(name).is_some())
        .await?;
    let snapshot = &*view.snapshot;
    let topic = snapshot.topic(name).ok_or_else(|| {
        Cause::NotFound
            .because(format!("topic '{name}' is new"))
            .advise("try again in a moment")
    })?;
    let partitions = topic
        .metadata
        .partitions
        .iter()
        .zip(&topic.partitions)
        .map(|(info, log)| {
            json!({
                "partition": info.partition,
                "leader": info.leader,
                "replicas": info.replicas,
                "isr": info.isr,
                "start": long_as_string(log.start),
                "end": long_as_string(log.end),
                "bytes": log.bytes,
                "remoteBytes": log.remote_bytes,
                "pending": long_as_string(log.pending),
            })
        });

    let largest = topic
        .partitions
        .iter()
        .filter_map(|log| Some(log.end? - log.start?))
        .max();
    // The largest partition's size as a multiple of the average.
    let skew = largest
        .zip(topic.records().filter(|all| *all > 0))
        .map(|(largest, all)| largest as f64 * topic.partitions.len() as f64 / all as f64);
    let mut answer = json!({
        "topic": topic.row(),
        "skew": skew,
        "history": {"times": snapshot.times, "rates": topic.rates.to_json()},
    });
    answer["partitions"] = partitions.collect();
    answer["denied"] = if view.stale.is_none() {
        permissions::denied_on_topic(call, name).await
    } else {
        json!([])
    };

    answer["query"] = super::sql::preview_query(name).into();
    answer["groups"] = snapshot
        .groups
        .iter()
        .filter(|group| group.reads(name))
        .take(MAX_ROWS)
        .map(Group::row)
        .collect();

    Ok(view.add_freshness(answer))
}

/// Lists the topic's most recently active producers.
pub(crate) async fn producers(call: &ApiCall) -> Result<Value> {
    let topic = call.topic(call.name("topic")?).await?;
    let with_leader = topic
        .partitions
        .iter()
        .filter(|info| info.leader.is_some())
        .map(|info| TopicPartition::new(&topic.name, info.partition));
    let mut producers = Vec::new();

    for (partition, states) in call
        .admin()
        .await?
        .describe_producers(&with_leader.collect::<Vec<_>>())
        .await
    {
        producers.extend(
            states?
                .into_iter()
                .map(|state| (partition.partition, state)),
        );
    }

    producers.sort_by_key(|(_, state)| std::cmp::Reverse(state.last_timestamp));
    let rows = producers
        .iter()
        .take(MAX_PRODUCERS)
        .map(|(partition, producer)| {
            json!({
                "partition": partition,
                "producerId": long_as_string(producer.producer_id),
                "epoch": producer.producer_epoch,
                "lastSequence": producer.last_sequence,
                "lastTime": long_as_string(producer.last_timestamp),
                "transactionStart": long_as_string(producer.current_transaction_start_offset),
            })
        });
    Ok(json!({"rows": rows.collect::<Value>()}))
}

/// Plans creating a topic. The preview has the brokers validate the request.
pub(crate) async fn create(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let name = call.name("topic")?;
    let partitions = call.maybe_int("partitions")?;
    let admin = call.admin().await?;
    let replicas = call
        .maybe_int("replicas")?
        .map(i16::try_from)
        .transpose()
        .map_err(|_| invalid_field("replicas", "at most the number of brokers"))?;
    let configs: BTreeMap<String, String> = configs::parse_config_values(call, "configs")?
        .into_iter()
        .filter_map(|(key, value)| Some((key, value?)))
        .collect();
    let mut flags = String::new();
    flags.extend(partitions.map(|count| flag("partitions", count)));
    flags.extend(replicas.map(|count| flag("replication-factor", count)));

    flags.extend(
        configs
            .iter()
            .map(|(key, value)| flag("config", format!("{key}={value}"))),
    );

    let command = call.short("topics create", &[name], &flags);
    let topics = [NewTopic {
        name: name.to_owned(),
        num_partitions: partitions,
        replication_factor: replicas,
        configs,
        ..NewTopic::default()
    }];

    let checked = single_result(admin.create_topics(&topics, true).await)?;
    let size = checked
        .num_partitions
        .or(partitions)
        .zip(checked.replication_factor.or(replicas));
    let size = size.map(|(partitions, replicas)| {
        format!(
            " with {} and {} of each",
            pluralize(partitions, "partition"),
            pluralize(replicas, "replica")
        )
    });

    let apply = async move {
        single_result(admin.create_topics(&topics, false).await)
            .map(|_| format!("Topic '{name}' was created."))
    };
    Ok(ChangePlan::new(
        format!(
            "Topic '{name}' will be created{}.",
            size.unwrap_or_default()
        ),
        command,
        Box::pin(apply),
    ))
}

/// Plans raising a topic's partition count. The preview has the brokers validate the request.
pub(crate) async fn add_partitions(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let name = call.name("topic")?;
    let total_count = call.int("partitions")?;
    let admin = call.admin().await?;
    let current_count = call.topic(name).await?.partitions.len();

    let names = [name.to_owned()];
    let owner = internal_topics::check_action(call, name, TopicAction::Alter).await?;
    single_result(change::add_partitions(admin, &names, total_count, None, true).await)?;
    let increase = PartitionIncrease {
        topic: name,
        total_count,
        policy: None,
    };
    let moved_keys = repartition_warnings(admin, &[increase]).await.remove(name);
    let command = call.short("topics alter", &[name], &flag("partitions", total_count));
    let apply = async move {
        single_result(change::add_partitions(admin, &names, total_count, None, false).await)
            .map(|()| format!("Topic '{name}' has {total_count} partitions."))
    };
    let warnings = [
        "Partitions cannot be removed again",
        "Many keys will go to another partition, so their new records may be read before their old \
         ones",
    ];

    Ok(ChangePlan::new(
        format!("Topic '{name}' will have {total_count} partitions instead of {current_count}."),
        command,
        Box::pin(apply),
    )
    .require_confirmation(moved_keys.is_some().then_some(name))
    .warn(moved_keys)
    .warn(warnings)
    .warn(dependents::collect_warnings(call, name).await?)
    .pin_topic(name, owner))
}

/// Plans deleting the records before an offset, or all records, in one partition or in all.
pub(crate) async fn truncate(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let name = call.name("topic")?;
    let chosen = call.maybe_int("partition")?;
    let admin = call.admin().await?;
    let before = call
        .maybe_long("before")?
        .map(|_| call.offset("before"))
        .transpose()?;

    let partitions = chosen.map_or(
        call.topic(name)
            .await?
            .partitions
            .iter()
            .map(|info| info.partition)
            .collect(),
        |chosen| vec![chosen],
    );

    let wanted = partitions
        .into_iter()
        .map(|partition| {
            (
                TopicPartition::new(name, partition),
                before.unwrap_or(END_OFFSET),
            )
        })
        .collect();
    let owner = internal_topics::check_action(call, name, TopicAction::Alter).await?;

    let planned = delete_records::plan(admin, &Selection::Offsets(wanted)).await?;
    if let Some(problem) = planned.problems.first() {
        return Err(Failure::new(problem.to_string()).into());
    }

    let mut to_delete = Vec::new();
    for deletion in planned.deletions {
        let end = call.pinned(&deletion.partition, deletion.before)?;
        to_delete.extend(end.map(|end| (deletion.partition, deletion.start..end)));
    }

    let ends = to_delete
        .iter()
        .map(|(partition, offsets)| (partition.clone(), offsets.end))
        .collect();
    let size = |offsets: &std::ops::Range<i64>| (offsets.end - offsets.start).max(0);
    let count = pluralize(
        to_delete
            .iter()
            .map(|(_, offsets)| size(offsets))
            .fold(0, i64::saturating_add),
        "record",
    );

    let rows = to_delete.iter().map(|(partition, offsets)| {
        [
            partition.partition.into(),
            offsets.start,
            offsets.end.max(offsets.start),
            size(offsets),
        ]
    });

    let rows = rows
        .map(|row: [i64; 4]| row.map(|number| number.to_string()).into())
        .collect();
    let mut command = format!(
        "{}{}",
        call.tool("kafka-delete-records"),
        flag("topic", name)
    );
    command.extend(chosen.map(|partition| flag("partitions", partition)));
    command += &before.map_or_else(
        || " --all".to_owned(),
        |offset| flag("before-offset", offset),
    );

    let effect = format!("At most {count} of topic '{name}' will be deleted.");
    let apply = async move {
        require_all_ok(
            admin
                .delete_records(
                    &to_delete
                        .into_iter()
                        .map(|(partition, offsets)| (partition, offsets.end))
                        .collect(),
                )
                .await,
        )?;
        Ok(format!("At most {count} were deleted."))
    };

    let plan = ChangePlan::new(effect, command, Box::pin(apply)).with_table(
        &["Partition", "First offset", "New first offset", "Records"],
        rows,
    );
    Ok(plan
        .warn(["They cannot be restored, and groups that have not read them never will"])
        .warn(dependents::collect_warnings(call, name).await?)
        .pin_offsets(ends)
        .require_confirmation(name)
        .pin_topic(name, owner))
}

pub(crate) async fn delete(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let name = call.name("topic")?;
    let admin = call.admin().await?;

    let topic = call.topic(name).await?;
    if topic.is_internal {
        return Err(Cause::Failed
            .because(format!("the brokers keep their own state in '{name}'"))
            .advise("leave it"));
    }

    let owner = internal_topics::check_action(call, name, TopicAction::Alter).await?;
    let effect = format!(
        "Topic '{name}' will be deleted, with all records in its {}.",
        pluralize(topic.partitions.len(), "partition")
    );
    let command = call.short("topics delete", &[name], "");
    let apply = async move {
        single_result(admin.delete_topics(&[name.to_owned()]).await)
            .map(|()| format!("Topic '{name}' was deleted."))
    };
    Ok(ChangePlan::new(effect, command, Box::pin(apply))
        .warn(["The records cannot be restored"])
        .warn(dependents::collect_warnings(call, name).await?)
        .require_confirmation(name)
        .pin_topic(name, owner))
}
