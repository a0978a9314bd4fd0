//! Plans `add-broker`, `drain` and `decommission`. Planning is read-only; a dry run stops after it.
//!
//! The plan starts from the cluster's current state, including ongoing reassignments, so a command
//! can resume after an interruption.

use std::collections::{BTreeMap, BTreeSet};

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, ConfigSource, PartitionReassignment};
use ottla_operations::brokers::RegisteredBrokers;
use ottla_operations::reassignment::guard::{self, Placement};
use ottla_wire::common::topic_partition::TopicPartition;

use super::throttles::{self, Throttles};
use crate::moves::disks::Disks;
use crate::moves::spread::{PlacementGoal, State, spread};
use crate::moves::summary::Summary;
use crate::moves::{Assignment, check_brokers_listed, warn_of_stalls};

pub(super) const CORDON_CONFIG: &str = "cordoned.log.dirs";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResizeKind {
    Add,
    Drain,
    Decommission,
}

#[derive(Debug)]
pub(super) struct ResizeRequest {
    pub(super) goal: ResizeKind,
    pub(super) ids: Vec<i32>,
    pub(super) throttle: Option<u64>,
    pub(super) ignores_racks: bool,
    pub(super) is_dry_run: bool,
}

#[derive(Debug)]
pub(super) struct Plan {
    /// The planned moves, ongoing reassignments first.
    pub(super) summary: Summary,
    /// The brokers to cordon, or to uncordon for `add-broker`.
    pub(super) cordons: Vec<i32>,
    pub(super) throttles: Throttles,
}

type OngoingMoves = BTreeMap<TopicPartition, PartitionReassignment>;

pub(super) async fn plan(
    session: &mut Session,
    admin: &Admin,
    request: &ResizeRequest,
) -> anyhow::Result<Plan> {
    let registered = RegisteredBrokers::fetch(admin).await?;
    let mut disks = Disks::read(session, admin, &registered).await;
    let under_way = admin.list_partition_reassignments(None).await?;
    let placements = guard::placements(admin).await?;
    let topics: BTreeSet<&str> = placements
        .iter()
        .map(|placement| placement.partition.topic.as_str())
        .collect();
    check_brokers_listed(&registered, &placements, &[])?;

    if request.goal == ResizeKind::Decommission
        && let Err(unknown) = request
            .ids
            .iter()
            .try_for_each(|id| check_exists(*id, &registered, &placements))
        // An earlier run may have unregistered this broker but left another broker's throttle.
        && Throttles::read(session, admin, topics.clone(), &[], None).await?.is_empty()
    {
        return Err(unknown.into());
    }

    check_preconditions(
        request,
        &registered,
        &disks,
        &under_way,
        &placements,
        &topics,
    )?;

    // Replicas of topics that the user cannot describe are only detectable if the broker responds.
    let silent = request
        .ids
        .iter()
        .copied()
        .find(|id| request.goal != ResizeKind::Add && !disks.held.contains_key(id));
    if let Some(id) = silent {
        check_permissions(admin, id).await?;
    }

    let cordons = plan_cordons(session, admin, request, &mut disks).await?;
    let mut summary = plan_moves(request, &disks, &under_way, &placements)?;
    // Ongoing moves come first.
    summary
        .moves
        .sort_by_key(|planned| !under_way.contains_key(&planned.partition));
    summary.warn(session, &disks);
    warn_of_stalls(session, admin, &summary.moves).await;

    let throttles =
        Throttles::read(session, admin, topics, &summary.moves, request.throttle).await?;
    Ok(Plan {
        summary,
        cordons,
        throttles,
    })
}

/// Fails if a broker is not eligible, a leaving broker holds a topic that is not listed, or an
/// unrelated reassignment is running.
fn check_preconditions(
    request: &ResizeRequest,
    registered: &RegisteredBrokers,
    disks: &Disks,
    under_way: &OngoingMoves,
    placements: &[Placement],
    topics: &BTreeSet<&str>,
) -> Result<(), Failure> {
    for &id in &request.ids {
        if request.goal == ResizeKind::Add {
            registered.check(id)?;
            continue;
        }

        if request.goal == ResizeKind::Drain {
            check_exists(id, registered, placements)?;
        }

        if let Some(hidden) = disks
            .held
            .get(&id)
            .into_iter()
            .flatten()
            .find(|partition| !topics.contains(partition.topic.as_str()))
        {
            let failure = Failure::new(format!(
                "broker {id} holds {hidden}, but the cluster does not list that topic"
            ));
            return Err(failure.advise(
                "connect as a user who can describe all topics, or try again if the topic is being \
                 deleted",
            ));
        }
    }

    let involves_requested_broker = |reassignment: &PartitionReassignment| {
        reassignment
            .adding_replicas
            .iter()
            .chain(&reassignment.removing_replicas)
            .any(|id| request.ids.contains(id))
    };

    match under_way
        .iter()
        .find(|(_, reassignment)| !involves_requested_broker(reassignment))
    {
        Some((partition, _)) => Err(Failure::new(format!(
            "{partition} is already being reassigned"
        ))
        .advise(
            "see 'kafka-reassign-partitions --list'; wait for the moves or --cancel them, after \
             'ottla cluster balancer pause' if the balancer started them",
        )),
        None => Ok(()),
    }
}

fn check_exists(
    id: i32,
    registered: &RegisteredBrokers,
    placements: &[Placement],
) -> Result<(), Failure> {
    // Replicas can be on a broker that was unregistered, or that an old cluster does not list.
    if !registered.is_down(id) && guard::check_empty(placements, id).is_ok() {
        registered.check(id)
    } else {
        Ok(())
    }
}

/// Returns an error if the broker may hold replicas that the user cannot see.
async fn check_permissions(admin: &Admin, id: i32) -> Result<(), Failure> {
    if !guard::may_have_hidden_topics(admin).await {
        return Ok(());
    }
    let failure = Failure::new(format!(
        "broker {id} does not report its replicas, and this user has no permission to describe all \
         topics"
    ));
    Err(failure.advise(
        "connect as a user with that permission, or start the broker; if you know it is empty, use \
         'unregister'",
    ))
}

/// Returns the brokers whose `cordoned.log.dirs` must change. Uncordons added brokers in `disks`.
async fn plan_cordons(
    session: &mut Session,
    admin: &Admin,
    request: &ResizeRequest,
    disks: &mut Disks,
) -> anyhow::Result<Vec<i32>> {
    let mut cordons = Vec::new();
    for &id in &request.ids {
        let Some(broker) = disks
            .brokers
            .get_mut(&id)
            .filter(|broker| broker.state != State::Down)
        else {
            continue;
        };

        let resources = [throttles::broker_resource(id)];
        let names = [CORDON_CONFIG.to_owned()];
        let configs = admin
            .describe_configs(&resources, Some(names.as_slice()), false, false)
            .await
            .into_values()
            .next()
            .transpose()?;
        let config = configs
            .into_iter()
            .flatten()
            .find(|config| config.name == CORDON_CONFIG);

        match (request.goal, config) {
            (ResizeKind::Add, Some(config))
                if broker.state == State::Cordoned
                    && config.source == ConfigSource::DynamicBrokerConfig =>
            {
                broker.state = State::Open;
                cordons.push(id);
            }
            (ResizeKind::Add, _) => {
                if let Some(obstacle) = broker.state.obstacle() {
                    let failure = Failure::new(format!(
                        "broker {id} {obstacle}, so it cannot accept replicas"
                    ));
                    return Err(failure
                        .advise("kafka-log-dirs --describe shows its directories")
                        .into());
                }
            }
            (_, None) => session.warn(format_args!(
                "broker {id} is older than Kafka 4.3 and cannot be cordoned, so new topics may use \
                 it"
            )),
            (_, Some(config)) if config.value.as_deref() != Some("*") => {
                let list = config.value.as_deref().unwrap_or_default();
                if !list.is_empty() && config.source == ConfigSource::DynamicBrokerConfig {
                    session.warn(format_args!(
                        "this replaces {CORDON_CONFIG}={list} of broker {id}; restore that config \
                         before re-adding the broker"
                    ));
                }
                cordons.push(id);
            }
            // All its directories are cordoned already.
            (_, Some(_)) => {}
        }
    }

    Ok(cordons)
}

fn plan_moves(
    request: &ResizeRequest,
    disks: &Disks,
    under_way: &OngoingMoves,
    placements: &[Placement],
) -> Result<Summary, Failure> {
    let is_adding = request.goal == ResizeKind::Add;
    let mut brokers = disks.chosen(
        &|id| is_adding || !request.ids.contains(&id),
        request.ignores_racks,
    )?;

    for (id, broker) in &mut brokers {
        if is_adding && broker.state == State::Open && !request.ids.contains(id) {
            broker.state = State::Settled;
        }
    }

    let must_leave =
        |replicas: &[i32]| !is_adding && replicas.iter().any(|id| request.ids.contains(id));

    // For an ongoing reassignment, plan from its target replicas but copy from its original ones.
    let mut current = Assignment::new();
    let mut movable = Assignment::new();
    let mut fixed = Assignment::new();
    for placement in placements {
        let (from, mut to) = match under_way.get(&placement.partition) {
            Some(reassignment) => (
                subtract_ids(&reassignment.replicas, &reassignment.adding_replicas),
                subtract_ids(&reassignment.replicas, &reassignment.removing_replicas),
            ),
            None => (placement.replicas.clone(), placement.replicas.clone()),
        };

        if must_leave(&from) {
            guard::check_has_leader(placement)?;
        } else if must_leave(&to) && from.len() == to.len() {
            // Reverting a move onto a drained broker copies no data.
            to.clone_from(&from);
        }

        let may_move = if is_adding {
            placement.leader.is_some()
        } else {
            must_leave(&to)
        };
        let planned = if may_move { &mut movable } else { &mut fixed };
        planned.insert(placement.partition.clone(), to);
        current.insert(placement.partition.clone(), from);
    }

    let mut proposed = spread(
        &movable,
        &fixed,
        &disks.sizes,
        &brokers,
        PlacementGoal {
            replication_factor: None,
            is_even: is_adding,
        },
    )?;
    proposed.append(&mut fixed);

    // Include ongoing reassignments explicitly, or a reverted move would look like a no-op.
    for (partition, reassignment) in under_way {
        if let Some(from) = current
            .get_mut(partition)
            .filter(|from| proposed.get(partition) == Some(&**from))
        {
            from.clone_from(&reassignment.replicas);
        }
    }

    Ok(Summary::new(&current, &proposed, disks, request.throttle))
}

fn subtract_ids(replicas: &[i32], left_out: &[i32]) -> Vec<i32> {
    replicas
        .iter()
        .copied()
        .filter(|id| !left_out.contains(id))
        .collect()
}
