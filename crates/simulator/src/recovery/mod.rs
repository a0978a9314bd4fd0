//! The recovery phase, with which every history ends: whatever was lost before, the healed cluster
//! must work again for the earlier transactional IDs, groups and share groups, and for new ones.
//!
//! Invariant: no permitted loss skips or relaxes a check of this phase.
//! Invariant: each client starts once. A producer that works only after restarts has failed.

mod health;
mod progress;

use anyhow::{Result, ensure};
use ottla_log::metadata::image::ConfigResource;

use self::progress::{ClientOutput, find_unread_record};
use crate::convergence::{RECOVERY_TIMEOUT_NS, check_invariants, recover_and_verify};
use crate::faults::{active_machines, wait_random_time};
use crate::kernel::{MILLISECOND, ProcessExit, ProcessId, SECOND};
use crate::load::{
    COPIER_GROUP, OFFSETS_TOPIC, READER_GROUP, RecordPosition, Role, SHARE_GROUP, copier_id,
    updater_ids,
};
use crate::open_transaction;
use crate::plan::TOPICS;
use crate::violation::Violation;
use crate::world::{World, topics};

const NEW_TRANSACTIONAL_ID: &str = "new-producer";
const NEW_GROUP: &str = "new-readers";
const NEW_SHARE_GROUP: &str = "new-sharers";

const CHECK_INTERVAL_NS: u64 = 250 * MILLISECOND;

/// A client of the recovery phase.
struct Client {
    role: Role,
    /// Its transactional ID or group.
    id: String,
    process: ProcessId,
}

/// Makes the share groups begin at the earliest offset, so that they are owed every record even
/// where they have no state.
pub(crate) fn configure_share_groups(world: &mut World<'_>) -> Result<()> {
    for group in [SHARE_GROUP, NEW_SHARE_GROUP] {
        let tool = world.set_for_group(group, "share.auto.offset.reset=earliest")?;
        let failure = world.wait_for_tool_error(tool)?;
        ensure!(failure.is_none(), "{group} has no config: {failure:?}");
    }
    Ok(())
}

/// Cuts the power of all machines under load, and stops the load. The clients of the recovery phase
/// are then the first to meet what it has left, which a running load would have overwritten.
pub(crate) fn cut_all_power(world: &mut World<'_>) -> Result<()> {
    world.start_client(0)?;
    let load_ns = 2 * SECOND + world.random.below(8 * SECOND);
    world.run_for(load_ns)?;

    world.log_event("fault", "the last power cut");
    let mut machines = active_machines(world);
    open_transaction::cut_power(world, &machines)?;
    world.remove_clients();

    world.random.shuffle(&mut machines);
    for index in machines {
        world.start(index)?;
        wait_random_time(world)?;
    }
    recover_and_verify(world)
}

/// Runs the recovery phase on a cluster that has converged.
pub(crate) fn run(world: &mut World<'_>) -> Result<()> {
    world.log_event("recovery", "begins");
    world.remove_clients();
    // A late request of an earlier producer could fence its successor.
    world.kernel.network.reset_stalled(world.kernel.now_ns);
    let limits = retention_limits(world);
    toggle_topic_configs(world, &limits)?;
    world.run_for(SECOND)?;

    if let Some(violation) = run_clients(world)? {
        return fail(world, violation);
    }
    health::check_working_cluster(world)?;
    check_invariants(world)?;

    toggle_topic_configs(world, &limits)?;
    world.log_event("recovery", "has ended");
    Ok(())
}

/// Checks only that no last stable offset is stuck.
pub(crate) fn check_stable_offsets(world: &mut World<'_>) -> Result<()> {
    match await_stable_offsets(world)? {
        Some(violation) => fail(world, violation),
        None => Ok(()),
    }
}

/// Ends the history because a client cannot work.
fn fail(world: &mut World<'_>, violation: Violation) -> Result<()> {
    // Report data loss first, since it is the likelier root cause.
    let cause = world.checker.suspected_violation().unwrap_or(violation);
    Err(health::add_verdict(world, cause)?.into())
}

/// A topic, and the name and value of one of its configs.
type TopicConfig = (&'static str, &'static str, String);

/// Returns the configs that could delete a record before the groups have read it.
fn retention_limits(world: &World<'_>) -> Vec<TopicConfig> {
    let image = world.checker.image();
    let mut limits = Vec::new();
    for topic in &TOPICS {
        for name in ["retention.ms", "retention.bytes"] {
            let value = image
                .configs
                .value(&ConfigResource::topic(topic.name), name);
            limits.extend(value.map(|value| (topic.name, name, value.to_owned())));
        }
    }
    limits
}

fn toggle_topic_configs(world: &mut World<'_>, configs: &[TopicConfig]) -> Result<()> {
    for (topic, name, value) in configs {
        let tool = world.toggle_topic_config(topic, name, value)?;
        let failure = world.wait_for_tool_error(tool)?;
        ensure!(failure.is_none(), "{name} of {topic}: {failure:?}");
    }
    Ok(())
}

/// Runs the producers and the groups. Returns the first invariant that does not hold in time.
fn run_clients(world: &mut World<'_>) -> Result<Option<Violation>> {
    let mut producers = vec![
        (Role::RecoveryProducer, String::new()),
        (Role::RecoveryTransactor, NEW_TRANSACTIONAL_ID.to_owned()),
    ];
    let mut consumers = vec![
        (Role::RecoveryReader, NEW_GROUP.to_owned()),
        (Role::RecoverySharer, NEW_SHARE_GROUP.to_owned()),
    ];
    for role in &world.plan.clients {
        match *role {
            Role::Reader => consumers.push((Role::RecoveryReader, READER_GROUP.to_owned())),
            Role::Sharer => consumers.push((Role::RecoverySharer, SHARE_GROUP.to_owned())),
            Role::Copier(number) => producers.push((Role::RecoveryTransactor, copier_id(number))),
            Role::Updater => {
                let ids = updater_ids().into_iter();
                producers.extend(ids.map(|id| (Role::RecoveryTransactor, id)));
            }
            _ => {}
        }
    }
    if world.plan.clients.contains(&Role::Copier(1)) {
        consumers.push((Role::RecoveryReader, COPIER_GROUP.to_owned()));
    }

    // A position beyond a lost tail is either out of range, or the log has grown past it again.
    let consumers = start_clients(world, consumers)?;
    if world.random.one_in(2) {
        world.run_for(6 * SECOND)?;
    }
    let producers = start_clients(world, producers)?;

    let mut violation = wait_for(world, |world| find_stuck_producer(world, &producers))?;
    if violation.is_none() {
        violation = await_stable_offsets(world)?;
    }
    if violation.is_none() {
        violation = check_acknowledged_records(world, &producers, &consumers)?;
    }

    for client in producers.iter().chain(&consumers) {
        world.kernel.kill(client.process);
    }
    Ok(violation)
}

fn start_clients(world: &mut World<'_>, clients: Vec<(Role, String)>) -> Result<Vec<Client>> {
    let start = |(role, id): (Role, String)| {
        let process = world.run_once_as(role, &id, topics())?;
        Ok(Client { role, id, process })
    };
    clients.into_iter().map(start).collect()
}

/// Runs until `find` returns no violation, or else returns the last one.
fn wait_for(
    world: &mut World<'_>,
    find: impl Fn(&World<'_>) -> Option<Violation>,
) -> Result<Option<Violation>> {
    let deadline_ns = world.kernel.now_ns + RECOVERY_TIMEOUT_NS;
    loop {
        let violation = find(world);
        if violation.is_none() || world.kernel.now_ns > deadline_ns {
            return Ok(violation);
        }
        world.run_for(CHECK_INTERVAL_NS)?;
    }
}

fn output_of(world: &World<'_>, process: ProcessId) -> ClientOutput {
    ClientOutput::parse(&world.tools[&process].1)
}

/// Returns why a client has not exited successfully yet.
fn why_unfinished(world: &World<'_>, process: ProcessId) -> Option<String> {
    let (exit, _) = world.tools[&process];
    let last_problem = || output_of(world, process).last_problem;
    (exit != Some(ProcessExit::Exit(0)))
        .then(|| last_problem().unwrap_or_else(|| "it is still waiting".to_owned()))
}

fn find_stuck_producer(world: &World<'_>, producers: &[Client]) -> Option<Violation> {
    producers.iter().find_map(|client| {
        let reason = why_unfinished(world, client.process)?;
        Some(match client.role {
            Role::RecoveryTransactor => Violation {
                invariant: "transactional_ids_recover",
                detail: format!("{} cannot commit: {reason}", client.id),
            },
            _ => Violation {
                invariant: "a_healed_cluster_serves",
                detail: format!("an idempotent producer cannot write: {reason}"),
            },
        })
    })
}

/// Waits until every transaction that is open now has ended, also in `__consumer_offsets`.
fn await_stable_offsets(world: &mut World<'_>) -> Result<Option<Violation>> {
    let mut topics = topics();
    if let Some(offsets) = world.checker.image().topics.topic(OFFSETS_TOPIC) {
        topics.push((OFFSETS_TOPIC.to_owned(), offsets.partitions.len() as i32));
    }

    let process = world.run_once_as(Role::StableOffsetWatcher, "", topics)?;
    let violation = wait_for(world, |world| {
        Some(Violation {
            invariant: "stable_offsets_advance",
            detail: why_unfinished(world, process)?,
        })
    })?;
    world.kernel.kill(process);
    Ok(violation)
}

/// Waits until all that the producers have reported is stored, and every group has read it.
fn check_acknowledged_records(
    world: &mut World<'_>,
    producers: &[Client],
    consumers: &[Client],
) -> Result<Option<Violation>> {
    let acknowledged: Vec<(RecordPosition, String)> = producers
        .iter()
        .flat_map(|client| output_of(world, client.process).acknowledged)
        .collect();
    ensure!(
        !acknowledged.is_empty(),
        "no producer has reported a record"
    );

    wait_for(world, |world| {
        if let Some(detail) = world.checker.find_unstored_record(&acknowledged) {
            let invariant = "new_records_are_stored";
            return Some(Violation { invariant, detail });
        }

        consumers.iter().find_map(|client| {
            let output = output_of(world, client.process);
            let is_shared = client.role == Role::RecoverySharer;
            let violation = find_unread_record(&output, &acknowledged, is_shared)?;
            let detail = format!("{} {}", client.id, violation.detail);
            Some(Violation {
                detail,
                ..violation
            })
        })
    })
}
