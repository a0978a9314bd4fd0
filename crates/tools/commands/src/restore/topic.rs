//! Restores a deleted topic into a running cluster; see [`ottla_tiered_storage::backup::topic`].

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::Context;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::propagation::{CommittedChanges, ExpectedTopic};
use ottla_cli::session::Session;
use ottla_cli::time::local_text;
use ottla_client_core::admin::{Admin, NewTopic, OffsetAndMetadata};
use ottla_tiered_storage::backup::Store;
use ottla_tiered_storage::backup::cluster::{Backup, DeletedTopic};
use ottla_tiered_storage::backup::partition::check_backups;
use ottla_tiered_storage::backup::topic::{
    CommitRestoreRequest, PrepareLogsRequest, PrepareLogsResponse, TopicPlan, suspend_retention,
};
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::placement::{UsableBroker, place};
use ottla_wire::common::random::Random;
use ottla_wire::common::topic_name;
use ottla_wire::protocol::messages::AlterReplicaLogDirsRequest;

use super::report::Report;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

pub(super) struct Request<'a> {
    pub(super) name: &'a str,
    /// Selects one of several deleted topics with this name.
    pub(super) id: Option<&'a str>,
    pub(super) keeps_expired: bool,
    pub(super) is_dry_run: bool,
}

pub(super) async fn run(
    session: &mut Session,
    admin: &Admin,
    store: &Store,
    request: &Request<'_>,
) -> anyhow::Result<Exit> {
    let name = request.name;
    if admin
        .list_topics()
        .await?
        .iter()
        .any(|topic| topic.name == name)
    {
        let advice = "if a client has created it again, stop that client, save its records with \
                      'ottla copy' and delete it";
        return Err(Failure::new(format!(
            "topic {name} already exists, and a restore never overwrites a topic"
        ))
        .advise(advice)
        .into());
    }

    let mut cluster = admin.describe_cluster(false).await?;
    let backup = Backup::load(
        store,
        cluster
            .cluster_id
            .as_deref()
            .context("the cluster has no id")?,
    )
    .await?;

    let topic = find_deleted_topic(&backup, name, request.id)?;
    let plan = session
        .with_progress(
            "Reading the bucket",
            TopicPlan::build(store, &backup, topic),
        )
        .await?;

    if request.is_dry_run {
        session
            .with_progress(
                "Reading the backups",
                check_backups(store, &plan.partitions),
            )
            .await?;
    }

    if plan
        .partitions
        .iter()
        .all(|partition| partition.is_only_local)
    {
        return Err(Failure::new(format!(
            "{name} was neither tiered nor compacted, so the bucket has none of its records"
        ))
        .into());
    }

    // Sort, so that a rerun picks the same replicas and reuses the logs already built.
    cluster.brokers.sort_by_key(|broker| broker.id);
    let brokers = cluster.brokers.iter().map(|broker| UsableBroker {
        id: broker.id,
        rack: broker.rack.clone(),
        fenced: false,
    });
    let factor = topic
        .replication_factor
        .min(i16::try_from(cluster.brokers.len()).unwrap_or(i16::MAX));
    let replicas = place(
        brokers,
        plan.partitions.len(),
        factor,
        &mut Random::new(topic.id.halves().0.cast_unsigned()),
    )
    .map_err(Failure::new)?;

    let mut new = NewTopic {
        name: name.to_owned(),
        num_partitions: None,
        replication_factor: None,
        replicas_assignments: (0..).zip(replicas).collect(),
        configs: topic.configs.iter().cloned().collect(),
    };

    let mut report = Report::from_topic_plan(&backup, &plan, request.is_dry_run);
    let now_ms = SystemClock::shared().now_ms();
    if request.keeps_expired {
        new.configs
            .insert("retention.ms".to_owned(), "-1".to_owned());
    } else if let Some((changes, warning)) = suspend_retention(&backup, topic, now_ms)? {
        new.configs.extend(changes);
        report.warnings.push(warning);
    }

    if factor < topic.replication_factor {
        report.warnings.push(format!(
            "the replication factor is lowered to {factor}, the number of running brokers"
        ));
    }

    // Only validate for now: the topic is created once its logs are built.
    create(admin, &new, true).await?;
    if request.is_dry_run {
        return report.print(session);
    }

    let commit = session
        .with_progress(
            "Building the logs",
            build_leader_logs(admin, topic, &plan, &new),
        )
        .await?;
    new.configs
        .insert(CommitRestoreRequest::CONFIG.to_owned(), commit.to_text());
    create(admin, &new, false).await?;

    // A coordinator rejects offsets for a topic that it does not know yet.
    CommittedChanges::of_topic(name, ExpectedTopic::MinPartitions(1))
        .wait_for_brokers(session, admin)
        .await;
    let failures = commit_offsets(admin, &plan).await;
    let exit = if failures.is_empty() {
        Exit::SUCCESS
    } else {
        Exit::FAILURE
    };
    report.warnings.extend(failures);
    report.print(session)?;

    session.out.flush()?;
    session.warn(
        "the groups' last commits before the deletion may be missing; check their offsets with \
         'ottla lag' before you start the consumers",
    );
    Ok(exit)
}

fn find_deleted_topic<'a>(
    backup: &'a Backup,
    name: &str,
    id: Option<&str>,
) -> Result<&'a DeletedTopic, Failure> {
    let now_ms = SystemClock::shared().now_ms();
    let kept =
        || {
            backup.metadata.deleted.iter().filter(|topic| {
                topic.kept_until_ms > now_ms && !topic_name::is_internal(&topic.name)
            })
        };
    let found: Vec<&DeletedTopic> = kept()
        .filter(|topic| topic.name == name && id.is_none_or(|id| id == topic.id.to_string()))
        .collect();

    let described = |topic: &DeletedTopic| {
        format!(
            "{} ({}, deleted {})",
            topic.name,
            topic.id,
            local_text(topic.deleted_ms)
        )
    };

    match found[..] {
        [only] => Ok(only),
        [] => {
            let newest: Vec<String> = kept().rev().take(5).map(described).collect();
            let others = if newest.is_empty() {
                String::new()
            } else {
                format!(", but {}", newest.join(", "))
            };
            let advice = "a topic is listed from a few seconds after its deletion until \
                          remote.log.deleted.topic.retention.ms expires";
            Err(
                Failure::new(format!("the backup has no deleted topic {name}{others}"))
                    .advise(advice),
            )
        }
        _ => {
            let all: Vec<String> = found.into_iter().map(described).collect();
            Err(
                Failure::new(format!("the backup has {}", all.join(" and ")))
                    .advise("choose one with --topic-id"),
            )
        }
    }
}

async fn create(admin: &Admin, topic: &NewTopic, validate_only: bool) -> anyhow::Result<()> {
    for result in admin
        .create_topics(std::slice::from_ref(topic), validate_only)
        .await
        .into_values()
    {
        result.with_context(|| format!("cannot create {}", topic.name))?;
    }
    Ok(())
}

/// Asks the future leaders to rebuild their logs, and waits for them.
async fn build_leader_logs(
    admin: &Admin,
    topic: &DeletedTopic,
    plan: &TopicPlan,
    new: &NewTopic,
) -> anyhow::Result<CommitRestoreRequest> {
    let topic_id = topic.id;
    let leader_epoch = plan
        .partitions
        .iter()
        .map(|partition| partition.leader_epoch)
        .max()
        .unwrap_or_default();
    let mut waiting: BTreeMap<i32, PrepareLogsRequest> = BTreeMap::new();

    for (partition, replicas) in plan
        .partitions
        .iter()
        .zip(new.replicas_assignments.values())
    {
        let request = waiting.entry(replicas[0]).or_insert(PrepareLogsRequest {
            topic_id,
            leader_epoch,
            ..PrepareLogsRequest::default()
        });
        request.cutoffs.push(partition.cutoffs.clone());
        request
            .partitions
            .push((partition.partition, partition.end_offset));
    }

    let mut broker_epochs = BTreeMap::new();
    loop {
        for (&id, request) in &waiting {
            let needs_aborts = request.cutoffs.iter().any(|cutoffs| !cutoffs.is_empty());
            let request = AlterReplicaLogDirsRequest {
                unknown_tagged_fields: request.to_fields(),
                ..Default::default()
            };
            let Some(progress) = PrepareLogsResponse::from_fields(
                &admin
                    .cluster()
                    .send_to(id, &request)
                    .await?
                    .unknown_tagged_fields,
            ) else {
                let advice = "this requires Alter on the cluster, and all brokers must run ottla \
                              with backups enabled";
                return Err(Failure::new(format!(
                    "broker {id} rejected the request to restore the topic"
                ))
                .advise(advice)
                .into());
            };

            if let Some(reason) = progress.failure {
                return Err(Failure::new(format!(
                    "broker {id} cannot restore {}: {reason}",
                    topic.name
                ))
                .into());
            }

            if progress.ready_in_epoch.is_some() && needs_aborts && !progress.has_aborted {
                let cause = format!("broker {id} is too old to abort the torn transactions");
                return Err(Failure::new(cause).advise("upgrade it first").into());
            }
            broker_epochs.extend(progress.ready_in_epoch.map(|epoch| (id, epoch)));
        }

        waiting.retain(|id, _| !broker_epochs.contains_key(id));
        if waiting.is_empty() {
            return Ok(CommitRestoreRequest {
                topic_id,
                leader_epoch,
                broker_epochs,
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Commits the groups' offsets. Returns a message for each failure, such as a non-empty group.
async fn commit_offsets(admin: &Admin, plan: &TopicPlan) -> Vec<String> {
    let mut failures = Vec::new();
    for (group, offsets) in &plan.offsets {
        let offsets: BTreeMap<_, _> = offsets
            .iter()
            .map(|(name, old)| {
                (
                    name.clone(),
                    OffsetAndMetadata {
                        offset: old.offset,
                        leader_epoch: None,
                        metadata: old.metadata.clone(),
                    },
                )
            })
            .collect();

        if let Some(error) = admin
            .alter_group_offsets(group, &offsets)
            .await
            .into_values()
            .find_map(Result::err)
        {
            let lines: Vec<String> = offsets
                .iter()
                .map(|(name, old)| format!("{},{},{}", name.topic, name.partition, old.offset))
                .collect();
            failures.push(format!(
                "cannot restore the offsets of group {group} ({error}); stop its members, and pass \
                 these lines to kafka-consumer-groups --reset-offsets --from-file: {}",
                lines.join(" ")
            ));
        }
    }

    failures
}
