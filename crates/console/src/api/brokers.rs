//! API routes for brokers, the quorum, features, the balancer, leader elections and reassignments.

use std::collections::BTreeMap;

use ottla_cli::suggestion::complete_advice;
use ottla_client_core::admin::{ElectionType, QuorumInfo, QuorumReplica, TopicPartitionInfo};
use ottla_client_core::{ErrorCode, TopicPartition};
use ottla_operations::brokers::{RegisteredBrokers, release_of_level};
use ottla_operations::election::predict_outcome;
use ottla_operations::reassignment::balancer_status::balancer_status;
use ottla_operations::reassignment::check_moves;
use serde_json::{Value, json};

use crate::call::ApiCall;
use crate::fields::{Fields, invalid_field, long_as_string};
use crate::list::MAX_ROWS;
use crate::plan::{ChangePlan, flag, join_with_commas};
use crate::problem::{Cause, Problem, Result, require_all_ok, to_sentence};
use crate::shell_input;
use ottla_wire::common::errors::pluralize;

fn quorum_json(info: &QuorumInfo) -> Value {
    let leader = info
        .voters
        .iter()
        .find(|voter| voter.replica_id == info.leader_id);
    let end = leader.map_or(info.high_watermark, |leader| leader.log_end_offset);
    // The leader reports its current time as its own last fetch.
    let now_ms = leader.and_then(|leader| leader.last_fetch_timestamp);

    let node = |replica: &QuorumReplica, role: &str| {
        let role = if replica.replica_id == info.leader_id {
            "leader"
        } else {
            role
        };
        let since_fetch_ms = now_ms
            .zip(replica.last_fetch_timestamp)
            .map(|(now_ms, fetched)| now_ms.saturating_sub(fetched).max(0));
        let lag = end.saturating_sub(replica.log_end_offset.max(0)).max(0);
        json!({
            "id": replica.replica_id,
            "role": role,
            "end": long_as_string(replica.log_end_offset),
            "lag": long_as_string(lag),
            "lastFetchMs": since_fetch_ms,
        })
    };

    let nodes: Value = info
        .voters
        .iter()
        .map(|replica| node(replica, "follower"))
        .chain(
            info.observers
                .iter()
                .map(|replica| node(replica, "observer")),
        )
        .collect();
    json!({
        "leader": info.leader_id,
        "epoch": info.leader_epoch,
        "highWatermark": long_as_string(info.high_watermark),
        "nodes": nodes,
    })
}

/// Completes the commands that the balancer's status and each of its problems suggest.
fn complete_balancer_advice(status: &mut Value, connection: &str) {
    if let Some((advice, commands)) = status["advice"]
        .as_str()
        .map(|advice| complete_advice(advice, connection))
    {
        status["advice"] = to_sentence(&advice).into();
        status["commands"] = commands.into();
    }
    for problem in status
        .get_mut("unmended")
        .and_then(Value::as_array_mut)
        .into_iter()
        .flatten()
    {
        complete_balancer_advice(problem, connection);
    }
}

/// Returns the brokers, quorum, features and reassignments. Failed requests become `gaps`.
pub(crate) async fn list(call: &ApiCall) -> Result<Value> {
    let view = call.sampler.view().await?;
    let admin = call.admin().await?;
    let mut gaps: Vec<Problem> = Vec::new();
    let mut registered = None;
    let mut voters = None;
    let mut features = None;
    let mut moves = None;
    let mut balancer = None;

    if view.stale.is_none() {
        let (cluster, quorum, levels, reassignments, status) = tokio::join!(
            RegisteredBrokers::fetch(admin),
            admin.describe_metadata_quorum(),
            admin.describe_features(None),
            admin.list_partition_reassignments(None),
            balancer_status(admin)
        );

        let mut note = |error: ottla_client_core::ClientError, what: &str| {
            gaps.push(Problem::from(error).of(&format!("{what} cannot be shown")))
        };
        registered = cluster.map_err(|error| note(error, "racks")).ok();
        voters = quorum.map_err(|error| note(error, "the quorum")).ok();
        features = levels.map_err(|error| note(error, "features")).ok();
        moves = reassignments.map_err(|error| note(error, "moves")).ok();

        // Both requests need the same permission, so report only one failure.
        balancer = moves
            .as_ref()
            .and_then(|_| status.map_err(|error| note(error, "the balancer")).ok());
    }

    if let Some(status) = &mut balancer {
        complete_balancer_advice(status, &call.clients().cli_flags());
    }

    // Per-broker partition counts: leaders, replicas and non-preferred leaders.
    let mut counts: BTreeMap<i32, [usize; 3]> = view
        .snapshot
        .brokers
        .iter()
        .map(|id| (*id, [0; 3]))
        .collect();
    counts.extend(
        registered
            .iter()
            .flat_map(RegisteredBrokers::all)
            .map(|broker| (broker.id, [0; 3])),
    );

    for partition in view
        .snapshot
        .topics
        .iter()
        .flat_map(|topic| &topic.metadata.partitions)
    {
        for id in &partition.replicas {
            let [leaders, replicas, not_preferred] = counts.entry(*id).or_default();
            let leads = partition.leader == Some(*id);
            *leaders += usize::from(leads);
            *replicas += 1;
            *not_preferred += usize::from(leads && partition.replicas[0] != *id);
        }
    }

    let row = |(id, [leaders, replicas, not_preferred]): (i32, [usize; 3])| {
        let broker = registered
            .iter()
            .flat_map(RegisteredBrokers::all)
            .find(|broker| broker.id == id);
        let disks = view
            .snapshot
            .disks
            .get(&id)
            .into_iter()
            .flatten()
            .map(|disk| {
                json!({
                    "path": disk.path,
                    "bytes": disk.bytes,
                    "totalBytes": disk.total_bytes,
                    "usableBytes": disk.usable_bytes,
                    "isOffline": disk.is_offline,
                })
            });
        json!({
            "id": id,
            "address": broker.map(|broker| format!("{}:{}", broker.host, broker.port)),
            "rack": broker.and_then(|broker| broker.rack.as_ref()),
            "isUp": registered.as_ref().map(|_| broker.is_some_and(|broker| !broker.is_fenced)),
            "leaders": leaders,
            "replicas": replicas,
            "notPreferred": not_preferred,
            "disks": disks.collect::<Value>(),
        })
    };

    let mut answer = view
        .add_freshness(json!({"quorum": voters.as_ref().map(quorum_json), "balancer": balancer}));
    answer["rows"] = counts.into_iter().map(row).collect();

    answer["features"] = Value::from_iter(features.iter().flat_map(|all| {
        all.supported.iter().map(|(name, supported)| {
            let level = all.finalized.get(name).map(|finalized| finalized.max);
            let releases = [level, Some(supported.min), Some(supported.max)]
                .map(|level| release_of_level(name, level?));
            json!({
                "name": name,
                "level": level,
                "min": supported.min,
                "max": supported.max,
                "releases": releases,
            })
        })
    }));

    answer["moves"] = Value::from_iter(moves.iter().flatten().take(MAX_ROWS).map(
        |(at, reassignment)| {
            json!({
                "topic": at.topic,
                "partition": at.partition,
                "replicas": reassignment.replicas,
                "adding": reassignment.adding_replicas,
                "removing": reassignment.removing_replicas,
            })
        },
    ));
    answer["gaps"]
        .as_array_mut()
        .into_iter()
        .for_each(|all| all.extend(gaps.iter().map(Problem::to_json)));
    Ok(answer)
}

async fn describe_partition(
    call: &ApiCall,
    topic: &str,
    partition: i32,
) -> Result<TopicPartitionInfo> {
    let found = call.topic(topic).await?.partition(partition).cloned();
    Ok(found
        .ok_or_else(|| {
            Cause::NotFound.because(format!("topic '{topic}' has no partition {partition}"))
        })?
        .into())
}

/// Plans a leader election for one partition, one topic or all topics.
pub(crate) async fn elect(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let election_type = call.word("type", &["preferred", "unclean"])?;
    let name = call.maybe_name("topic")?;
    let chosen = call.maybe_int("partition")?;
    let admin = call.admin().await?;
    let is_unclean = election_type == "unclean";
    let election = if is_unclean {
        ElectionType::Unclean
    } else {
        ElectionType::Preferred
    };

    let topics = match (name, chosen) {
        (Some(name), Some(partition)) => describe_partition(call, name, partition)
            .await
            .and(call.topic(name).await.map(|topic| vec![topic]))?,
        (Some(name), None) => vec![call.topic(name).await?],
        (None, Some(_)) => return Err(invalid_field("topic", "given with a partition")),
        (None, None) => {
            let listings = admin.list_topics().await?;
            let metadata = admin.cluster().metadata();
            listings
                .iter()
                .filter_map(|listing| metadata.topic(&listing.name).cloned())
                .collect()
        }
    };

    let mut partitions = Vec::new();
    let mut rows = Vec::new();
    let mut has_unpreviewed = false;
    for topic in &topics {
        for info in topic
            .partitions
            .iter()
            .filter(|info| chosen.is_none_or(|chosen| chosen == info.partition))
        {
            let Some(outlook) = predict_outcome(election, &info.clone().into()) else {
                continue;
            };

            let partition = TopicPartition::new(&topic.name, info.partition);

            // Skip partitions that were not previewed: they could lose records unnoticed.
            if call.pinned(&partition, 0)?.is_none() {
                has_unpreviewed = true;
                continue;
            }

            partitions.push(partition);
            rows.push(vec![
                topic.name.clone(),
                info.partition.to_string(),
                info.leader
                    .map_or_else(|| "none".to_owned(), |id| id.to_string()),
                outlook,
            ]);
        }
    }

    let mut command = format!(
        "{} --election-type {election_type}",
        call.tool("kafka-leader-election")
    );
    command += &name.map_or_else(
        || " --all-topic-partitions".to_owned(),
        |name| flag("topic", name),
    );
    command.extend(chosen.map(|partition| flag("partition", partition)));

    if partitions.is_empty() && has_unpreviewed {
        let problem = Cause::NotFound
            .because("the partitions that need an election have changed since the preview");
        return Err(problem.advise("look at a new preview"));
    }

    if partitions.is_empty() {
        const NONE: &str = "No partition needs an election.";
        return Ok(ChangePlan::new(
            NONE.to_owned(),
            command,
            Box::pin(async { Ok(NONE.to_owned()) }),
        )
        .pin_offsets(Vec::new()));
    }

    let effect = format!(
        "There will be {} election for {}.",
        if is_unclean {
            "an unclean"
        } else {
            "a preferred"
        },
        pluralize(partitions.len(), "partition")
    );

    // Only the set of partitions is pinned, so the offset is a dummy.
    let shown = partitions
        .iter()
        .map(|partition| (partition.clone(), 0))
        .collect();

    let apply = async move {
        let mut results = admin.elect_leaders(election, Some(&partitions)).await?;
        results.retain(|_, result| {
            !result
                .as_ref()
                .is_err_and(|error| error.is(ErrorCode::ElectionNotNeeded))
        });
        let count = pluralize(results.len(), "partition");
        require_all_ok(results).map(|()| format!("{count} got a new leader."))
    };

    let plan = ChangePlan::new(effect, command, Box::pin(apply))
        .with_table(&["Topic", "Partition", "Leader", "Election"], rows)
        .pin_offsets(shown);
    Ok(plan
        .warn(is_unclean.then_some("Records that the new leader lacks are lost"))
        .require_confirmation(is_unclean.then(|| name.unwrap_or(election_type))))
}

/// Plans starting or cancelling partition reassignments.
pub(crate) async fn reassign(call: &ApiCall) -> Result<ChangePlan<'_>> {
    let admin = call.admin().await?;
    // Each move is a partition, its current state, and its new replicas or `None` to cancel.
    let mut moves = Vec::new();
    let mut targets = BTreeMap::new();

    if call.items("moves")?.is_empty() || call.items("moves")?.len() > MAX_ROWS {
        return Err(invalid_field(
            "moves",
            &format!("a list of 1 to {MAX_ROWS} partitions"),
        ));
    }

    for wanted in call.items("moves")? {
        let partition = TopicPartition::new(wanted.name("topic")?, wanted.int("partition")?);

        // Only an explicit null cancels a reassignment. A missing field does not.
        let replicas = (wanted.get("replicas") != Some(&Value::Null))
            .then(|| wanted.ints("replicas"))
            .transpose()?;
        if replicas.as_ref().is_some_and(|ids| {
            ids.is_empty()
                || ids.len() > 100
                || (1..ids.len()).any(|at| ids[..at].contains(&ids[at]))
        }) {
            return Err(invalid_field("replicas", "a list of distinct brokers"));
        }

        if targets
            .insert(partition.clone(), replicas.clone())
            .is_some()
        {
            return Err(Cause::Invalid.because(format!("{partition} is named twice")));
        }

        moves.push((
            partition.clone(),
            describe_partition(call, &partition.topic, partition.partition).await?,
            replicas,
        ));
    }

    let cancels = moves[0].2.is_none();
    if moves
        .iter()
        .any(|(.., replicas)| replicas.is_none() != cancels)
    {
        return Err(Cause::Invalid.because("a request cannot both start and cancel reassignments"));
    }

    let mut warnings = check_moves(admin, &moves).await?;
    let shrinks = moves.iter().find(|(_, current, replicas)| {
        replicas
            .as_ref()
            .is_some_and(|ids| ids.len() < current.replicas.len())
    });
    warnings.extend(
        shrinks.map(|(partition, ..)| format!("{partition} will have fewer replicas than now")),
    );
    warnings.extend(
        (!cancels).then(|| {
            "The copy is not throttled; for that, add --throttle to the command".to_owned()
        }),
    );

    let entry = |(partition, current, replicas): &(
        TopicPartition,
        TopicPartitionInfo,
        Option<Vec<i32>>,
    )| {
        json!({
            "topic": partition.topic,
            "partition": partition.partition,
            "replicas": replicas.as_ref().unwrap_or(&current.replicas),
        })
    };
    let file =
        json!({"version": 1, "partitions": moves.iter().map(entry).collect::<Value>()}).to_string();
    let tool = call.tool("kafka-reassign-partitions");
    let action = if cancels {
        "--cancel"
    } else {
        "--execute --additional"
    };
    let command = shell_input::with_file(&file, |name| {
        format!("{tool} --reassignment-json-file {name} {action}")
    });

    let new_replicas_cell = |replicas: &Option<Vec<i32>>| {
        replicas
            .as_ref()
            .map_or_else(|| "(as before the move)".to_owned(), join_with_commas)
    };
    let rows = moves
        .iter()
        .map(|(partition, current, replicas)| {
            vec![
                partition.topic.clone(),
                partition.partition.to_string(),
                join_with_commas(&current.replicas),
                new_replicas_cell(replicas),
            ]
        })
        .collect();

    let count = pluralize(moves.len(), "partition");
    let verb = if cancels { "cancelled" } else { "started" };
    let effect = format!("The move of {count} will be {verb}.");
    let apply = async move {
        require_all_ok(admin.alter_partition_reassignments(&targets).await)
            .map(|()| format!("The move of {count} was {verb}."))
    };
    let plan = ChangePlan::new(effect, command, Box::pin(apply))
        .with_table(&["Topic", "Partition", "Replicas", "New replicas"], rows);
    Ok(plan
        .warn(warnings)
        .about(moves.iter().map(|(partition, ..)| partition.topic.as_str())))
}
