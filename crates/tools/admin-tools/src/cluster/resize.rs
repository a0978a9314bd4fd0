//! Runs `add-broker`, `drain` and `decommission`: shows, confirms and executes the plan. They use
//! only Kafka's requests, so they work on any cluster.
//!
//! The steps follow Kafka's documentation (KIP-1066): cordon the broker, move its replicas, wait
//! until it has stopped, and unregister it.
//!
//! Invariant: all state is in the cluster, so rerunning the command resumes an interrupted run.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_cli::signals::Signals;
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, ElectionType};
use ottla_operations::brokers::RegisteredBrokers;
use ottla_operations::configs::changes::set_or_delete;
use ottla_operations::reassignment::{format_ids, guard};
use ottla_wire::common::topic_partition::TopicPartition;
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;
use tokio::time::{Instant, sleep};

use super::plan::{CORDON_CONFIG, Plan, ResizeKind, ResizeRequest, plan};
use super::throttles;
use crate::moves::start::{PROPAGATION_TIMEOUT, RETRY_DELAY, start};
use crate::moves::summary::Move;
use crate::reassign_partitions;
use ottla_wire::common::errors::pluralize;

/// The maximum number of concurrent partition moves. It limits the extra disk space needed, and
/// keeps the lists of throttled replicas below the size limit of a config value.
const MAX_CONCURRENT_MOVES: usize = 500;

pub(super) const RESUME_HINT: &str = "run this command again to resume";

pub(super) async fn run(
    session: &mut Session,
    admin: &Admin,
    request: &ResizeRequest,
) -> anyhow::Result<Exit> {
    let mut plan = plan(session, admin, request).await?;
    if request.goal == ResizeKind::Decommission {
        warn_if_voters(session, admin, &request.ids).await;
    }

    let steps = describe_steps(request, &plan);
    if request.is_dry_run {
        preview(session, request, &plan, &steps)?;
        return Ok(Exit::SUCCESS);
    }

    if !steps.is_empty() {
        plan.summary.announce(session)?;
        if !session.quiet() {
            session.announce("Steps", &steps)?;
        }

        if !session.confirm("Take these steps?", true)? {
            return Ok(Exit::FAILURE);
        }

        let mut signals = Signals::listen()?;
        let interrupted = tokio::select! {
            exit = signals.next() => Some(exit),
            done = Box::pin(execute(session, admin, request, &mut plan)) => done.map(|()| None)?,
        };

        if let Some(exit) = interrupted {
            session.warn(format_args!(
                "interrupted; moves that have started continue and stay throttled; {RESUME_HINT}"
            ));
            return Ok(exit);
        }
    }

    if session.format() == Format::Json {
        print_plan_json(session, request, &plan, &steps)?;
        return Ok(Exit::SUCCESS);
    }

    let state = match request.goal {
        ResizeKind::Add => "has its share of the replicas",
        ResizeKind::Drain => "holds no replicas",
        ResizeKind::Decommission => "is no longer registered",
    };
    request
        .ids
        .iter()
        .try_for_each(|id| writeln!(session.out, "Broker {id} {state}."))?;
    Ok(Exit::SUCCESS)
}

fn describe_steps(request: &ResizeRequest, plan: &Plan) -> Vec<String> {
    let verb = if request.goal == ResizeKind::Add {
        "uncordon"
    } else {
        "cordon"
    };
    let mut steps: Vec<String> = plan
        .cordons
        .iter()
        .map(|id| format!("{verb} broker {id}"))
        .collect();
    let has_moves = !plan.summary.moves.is_empty();

    if has_moves {
        steps.push(format!(
            "reassign {}, and elect the preferred leaders",
            pluralize(plan.summary.moves.len(), "partition")
        ));
    }

    if !plan.throttles.is_empty() || (has_moves && request.throttle.is_some()) {
        steps.push("remove the throttles of this command".to_owned());
    }

    if request.goal == ResizeKind::Decommission {
        steps.extend(
            request
                .ids
                .iter()
                .map(|id| format!("unregister broker {id} when it has stopped")),
        );
    }

    steps
}

fn print_plan_json(
    session: &mut Session,
    request: &ResizeRequest,
    plan: &Plan,
    steps: &[String],
) -> anyhow::Result<()> {
    print_json(
        session,
        &json!({
            "nodeIds": request.ids,
            "dryRun": request.is_dry_run,
            "steps": steps,
            "plan": plan.summary.json(),
        }),
    )
}

fn preview(
    session: &mut Session,
    request: &ResizeRequest,
    plan: &Plan,
    steps: &[String],
) -> anyhow::Result<()> {
    if session.format() == Format::Json {
        return print_plan_json(session, request, plan, steps);
    }
    if !plan.summary.moves.is_empty() {
        for table in [
            plan.summary.moves_report().table(),
            plan.summary.brokers_table(),
        ] {
            table.print(session)?;
            writeln!(session.out)?;
        }
        writeln!(session.out, "{}", plan.summary.line())?;
    }
    if steps.is_empty() {
        writeln!(session.out, "Nothing would change.")?;
    }
    Ok(steps
        .iter()
        .try_for_each(|step| writeln!(session.out, "Would {step}."))?)
}

/// Warns if one of these brokers is also a quorum voter. ZooKeeper clusters have no quorum.
async fn warn_if_voters(session: &mut Session, admin: &Admin, brokers: &[i32]) {
    let Ok(quorum) = admin.describe_metadata_quorum().await else {
        return;
    };
    for id in quorum
        .voters
        .iter()
        .map(|voter| voter.replica_id)
        .filter(|id| brokers.contains(id))
    {
        session.warn(format_args!(
            "node {id} is also a voter of the quorum; remove it first with kafka-metadata-quorum \
             remove-controller, or start it again with process.roles=controller"
        ));
    }
}

async fn execute(
    session: &mut Session,
    admin: &Admin,
    request: &ResizeRequest,
    plan: &mut Plan,
) -> anyhow::Result<()> {
    cordon(session, admin, request.goal, &plan.cordons).await?;
    let leaving: &[i32] = if request.goal == ResizeKind::Decommission {
        &request.ids
    } else {
        &[]
    };
    let parts = plan.summary.moves.len().div_ceil(MAX_CONCURRENT_MOVES);

    for (at, moves) in plan.summary.moves.chunks(MAX_CONCURRENT_MOVES).enumerate() {
        if parts > 1 && !session.quiet() {
            session.warn(format_args!("part {} of {parts}", at + 1));
        }

        plan.throttles.set(admin, moves, &[]).await?;
        let refusal = start(admin, moves).await.pop_first();

        // If one move is rejected, the others continue and need the throttle until they end.
        reassign_partitions::wait_for_moves(
            session,
            admin,
            moves
                .iter()
                .map(|planned| (planned.partition.clone(), planned.to.clone()))
                .collect::<BTreeMap<_, _>>(),
        )
        .await?;

        plan.throttles.clear(session, admin, leaving).await?;
        if let Some((partition, error)) = refusal {
            return Err(Failure::new(format!("{partition} cannot be moved: {error}")).into());
        }
        finish_moves(session, admin, moves).await?;
    }

    plan.throttles.clear(session, admin, leaving).await?;
    if request.goal == ResizeKind::Add {
        return Ok(());
    }

    check_empty(admin, &request.ids).await?;
    if request.goal == ResizeKind::Decommission {
        unregister(session, admin, &request.ids).await?;
    }

    Ok(())
}

/// Cordons the brokers, or uncordons them if `goal` is `Add`.
async fn cordon(
    session: &mut Session,
    admin: &Admin,
    goal: ResizeKind,
    brokers: &[i32],
) -> Result<(), ClientError> {
    let change = set_or_delete(CORDON_CONFIG, (goal != ResizeKind::Add).then_some("*"));
    let changes = brokers
        .iter()
        .map(|id| (throttles::broker_resource(*id), vec![change.clone()]))
        .collect::<BTreeMap<_, _>>();

    for (broker, result) in admin.incremental_alter_configs(&changes, false).await {
        match result {
            // The cluster's metadata.version may be too old.
            Err(error) if goal != ResizeKind::Add && error.is(ErrorCode::InvalidConfig) => {
                session.warn(format_args!(
                    "broker {} cannot be cordoned, so new topics may use it: {error}",
                    broker.name
                ));
            }
            other => other?,
        }
    }

    Ok(())
}

/// Waits until the metadata shows the completed moves, and elects the preferred leaders. Returns an
/// error if a partition ended up on other brokers than planned.
async fn finish_moves(session: &mut Session, admin: &Admin, moves: &[Move]) -> anyhow::Result<()> {
    let topics: BTreeSet<String> = moves
        .iter()
        .map(|planned| planned.partition.topic.clone())
        .collect();
    let topics: Vec<String> = topics.into_iter().collect();
    let deadline = Instant::now() + PROPAGATION_TIMEOUT;

    loop {
        let described = admin.describe_topics(&topics).await;

        // Ignore topics that were deleted during the move.
        let mismatch = moves.iter().find_map(|planned| {
            let partitions = &described
                .get(&planned.partition.topic)?
                .as_ref()
                .ok()?
                .partitions;
            let replicas = &partitions
                .get(usize::try_from(planned.partition.partition).ok()?)?
                .replicas;

            (*replicas != planned.to).then(|| {
                format!(
                    "{} is on {} and not on {}",
                    planned.partition,
                    format_ids(replicas),
                    format_ids(&planned.to)
                )
            })
        });

        match mismatch {
            None => break,
            Some(text) if Instant::now() >= deadline => {
                return Err(
                    Failure::new(format!("{text}, so its move was cancelled or changed"))
                        .advise(RESUME_HINT)
                        .into(),
                );
            }
            Some(_) => sleep(RETRY_DELAY).await,
        }
    }

    let partitions: Vec<TopicPartition> = moves
        .iter()
        .map(|planned| planned.partition.clone())
        .collect();
    let results = admin
        .elect_leaders(ElectionType::Preferred, Some(partitions.as_slice()))
        .await?;
    let failed = results
        .values()
        .filter(|result| {
            result
                .as_ref()
                .is_err_and(|error| !error.is(ErrorCode::ElectionNotNeeded))
        })
        .count();

    if failed > 0 {
        let partitions = pluralize(failed, "partition");
        session.warn(format_args!(
            "the preferred leader of {partitions} could not be elected; retry with \
             kafka-leader-election"
        ));
    }

    Ok(())
}

/// Returns an error if the brokers have received replicas since the plan was made.
async fn check_empty(admin: &Admin, brokers: &[i32]) -> anyhow::Result<()> {
    let end = Instant::now() + PROPAGATION_TIMEOUT;
    loop {
        let placements = guard::placements(admin).await?;
        match brokers
            .iter()
            .try_for_each(|id| guard::check_empty(&placements, *id))
        {
            Ok(()) => return Ok(()),
            Err(failure) if Instant::now() >= end => {
                return Err(failure.advise(RESUME_HINT).into());
            }
            // The responding broker's metadata may not include the last move yet.
            Err(_) => sleep(RETRY_DELAY).await,
        }
    }
}

/// Waits for the drained brokers to stop, then unregisters them. A broker unregistered while
/// running would keep serving stale metadata.
async fn unregister(session: &mut Session, admin: &Admin, brokers: &[i32]) -> anyhow::Result<()> {
    let mut announced = BTreeSet::new();
    loop {
        let running = RegisteredBrokers::fetch(admin).await?.running();
        let awaited: Vec<i32> = brokers
            .iter()
            .copied()
            .filter(|id| running.contains(id))
            .collect();
        if awaited.is_empty() {
            break;
        }

        for id in awaited.into_iter().filter(|id| announced.insert(*id)) {
            session.warn(format_args!(
                "broker {id} is empty; stop it now, and this command unregisters it"
            ));
        }
        sleep(RETRY_DELAY).await;
    }

    check_empty(admin, brokers).await?;
    for id in brokers {
        let deadline = Instant::now() + PROPAGATION_TIMEOUT;
        let mut outcome = admin.unregister_broker(*id).await;

        // The stopping node may still be the active controller, and refuse to unregister itself.
        while outcome
            .as_ref()
            .is_err_and(|error| error.is(ErrorCode::InvalidRequest))
            && Instant::now() < deadline
        {
            sleep(RETRY_DELAY).await;
            outcome = admin.unregister_broker(*id).await;
        }

        match outcome {
            Err(error) if error.is(ErrorCode::BrokerIdNotRegistered) => {}
            // ZooKeeper-mode brokers unregister automatically when they stop.
            Err(error) if error.is_unsupported_version() => {}
            other => other?,
        }
    }

    Ok(())
}
