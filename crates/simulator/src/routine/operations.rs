//! The steps of each routine operation.

use anyhow::{Result, ensure};

use super::archive::{Archive, DEFAULT_DELETE_RETENTION_MS, MAX_FETCH_BYTES};
use super::clients::{Client, STEADY_TOPIC, SteadyClients};
use super::{Brokers, DEGRADED_TOPIC, Operation, await_in_sync, machine_of, place};
use crate::chance::pick;
use crate::checker::durability::SYNC_TIMEOUT_NS;
use crate::convergence::RECOVERY_TIMEOUT_NS;
use crate::faults::{STOP_TIMEOUT_NS, active_machines};
use crate::kernel::network::Host;
use crate::kernel::{MILLISECOND, SECOND};
use crate::load::{
    ARCHIVE_TOPIC, DEGRADED_PARTITION, HEALTHY_PARTITION, INPUT_TOPIC, OFFSETS_TOPIC, OUTPUT_TOPIC,
    Role, TRANSACTIONS_TOPIC, id_in_partition,
};
use crate::plan::MIN_INSYNC_REPLICAS;
use crate::violation::require;
use crate::world::World;

const COORDINATOR_TOPICS: [&str; 2] = [OFFSETS_TOPIC, TRANSACTIONS_TOPIC];

/// How long a client may wait when a broker stops cleanly: less than `broker.session.timeout.ms`.
const HANDOVER_NS: u64 = 3 * SECOND;
/// How long a client may wait when a broker is killed, which may be the active controller.
const FAILOVER_NS: u64 = 15 * SECOND;

const THROTTLE_BYTES_PER_SECOND: u64 = 20_000;
/// A throttle lets one whole response through in each window.
const THROTTLE_WINDOW_SECONDS: u64 = 10;

pub(super) fn perform(world: &mut World<'_>, operation: Operation, brokers: Brokers) -> Result<()> {
    match operation {
        Operation::StopAll => restart(world, brokers, |world, _| stop_all(world)),
        Operation::RollingRestart => restart(world, brokers, |world, clients| {
            clients.check_pace(world, HANDOVER_NS, roll)
        }),
        Operation::Kills => restart(world, brokers, |world, _| kill_nodes(world)),
        Operation::BelowMinIsr => degrade_partitions(world, brokers),
        Operation::KillDuringMove => kill_during_move(world, brokers),
        Operation::LateReturn => return_late(world, brokers),
        Operation::SoleReplicaPowerCut => cut_power_of_sole_replica(world, brokers),
    }
}

/// Runs `work`, which restarts nodes. That must not make them copy anything.
fn restart(
    world: &mut World<'_>,
    brokers: Brokers,
    work: impl FnOnce(&mut World<'_>, &SteadyClients) -> Result<()>,
) -> Result<()> {
    let mut archive = Archive::create(world, brokers.all(), Some(DEFAULT_DELETE_RETENTION_MS))?;
    archive.fill(world, 2)?;
    let clients = SteadyClients::start(world)?;
    let unanswered = Client::start_unanswered(world)?;

    work(world, &clients)?;

    clients.finish(world)?;
    unanswered.finish(world)?;
    archive.check_cost(world, 0)
}

fn shuffled_machines(world: &mut World<'_>) -> Vec<usize> {
    let mut machines = active_machines(world);
    world.random.shuffle(&mut machines);
    machines
}

/// Starts all nodes that are down, and waits until they are in sync.
fn start_all(world: &mut World<'_>) -> Result<()> {
    for index in shuffled_machines(world) {
        world.start(index)?;
    }
    await_in_sync(world)
}

fn stop_all(world: &mut World<'_>) -> Result<()> {
    // A service manager does not reach all nodes at the same moment.
    let machines = shuffled_machines(world);
    for &index in &machines {
        world.terminate(index)?;
        let pause_ns = world.random.below(300 * MILLISECOND);
        world.run_for(pause_ns)?;
    }

    world.run_until(STOP_TIMEOUT_NS, |world| {
        world.machines.iter().all(|machine| machine.life.is_none())
    })?;
    machines.into_iter().for_each(|index| world.kill(index));
    start_all(world)
}

fn roll(world: &mut World<'_>) -> Result<()> {
    for index in shuffled_machines(world) {
        world.stop(index, STOP_TIMEOUT_NS)?;
        start_all(world)?;
        world.run_for(SECOND)?;
    }
    Ok(())
}

/// Kills the transaction coordinator of the steady client, and then all nodes.
fn kill_nodes(world: &mut World<'_>) -> Result<()> {
    let image = world.checker.image();
    if let Some(partition) = image
        .topics
        .partition(TRANSACTIONS_TOPIC, HEALTHY_PARTITION)
    {
        world.kill(machine_of(world, partition.leader as Host));
    }
    start_all(world)?;
    world.run_for(SECOND)?;

    for index in active_machines(world) {
        world.kill(index);
    }
    start_all(world)
}

fn stop_broker(world: &mut World<'_>, broker: Host) -> Result<()> {
    world.stop(machine_of(world, broker), STOP_TIMEOUT_NS)
}

/// Creates the coordinators' topics, which a history without groups or transactions lacks.
fn create_coordinator_topics(world: &mut World<'_>) -> Result<()> {
    Client::start(world, Role::SteadyTransactor { stays_open: false }, "first")?.finish(world)
}

fn degrade_partitions(world: &mut World<'_>, brokers: Brokers) -> Result<()> {
    let Brokers { leader, victim, .. } = brokers;
    create_coordinator_topics(world)?;
    world.create_on(DEGRADED_TOPIC, &vec![vec![leader, victim]; 3], &[])?;
    let assignments = COORDINATOR_TOPICS.map(|topic| {
        [
            (topic.to_owned(), DEGRADED_PARTITION, vec![leader, victim]),
            (topic.to_owned(), HEALTHY_PARTITION, brokers.all()),
        ]
    });
    place(world, assignments.as_flattened())?;

    // These clients retry throughout the outage, with the coordinator of the steady one.
    let mut stalled = Vec::new();
    for number in 0..3 {
        let id = id_in_partition(&format!("stalled-{number}"), DEGRADED_PARTITION);
        let role = Role::SteadyTransactor { stays_open: false };
        stalled.push(Client::start(world, role, &id)?);
    }
    let clients = SteadyClients::start(world)?;

    // The coordinator retries to abort these transactions, and to remove these members.
    let role = Role::Abandoner {
        coordinator: leader.into(),
    };
    let abandoner = world.run_once_as(role, "", vec![(DEGRADED_TOPIC.to_owned(), 3)])?;
    world.finish_tool(abandoner)?;

    stop_broker(world, victim)?;
    clients.check_pace(world, HANDOVER_NS, |world| world.run_for(5 * SECOND))?;
    clients.check_pace(world, SECOND, |world| world.run_for(12 * SECOND))?;
    start_all(world)?;

    for client in stalled {
        client.finish(world)?;
    }
    clients.finish(world)?;
    place_topics(world, &COORDINATOR_TOPICS, |index| {
        brokers.of_partition(index)
    })
}

/// Gives each partition of these topics the replicas for its index.
fn place_topics(
    world: &mut World<'_>,
    topics: &[&str],
    replicas: impl Fn(i32) -> Vec<Host>,
) -> Result<()> {
    let image = world.checker.image();
    let mut assignments = Vec::new();
    for topic in topics.iter().filter_map(|name| image.topics.topic(name)) {
        let indexes = topic.partitions.keys();
        assignments.extend(indexes.map(|&index| (topic.name.clone(), index, replicas(index))));
    }
    place(world, &assignments)
}

fn kill_during_move(world: &mut World<'_>, brokers: Brokers) -> Result<()> {
    let Brokers {
        leader,
        follower,
        victim,
    } = brokers;
    let retention_ms = (!world.random.one_in(3)).then_some(DEFAULT_DELETE_RETENTION_MS);
    let mut archive = Archive::create(world, vec![leader, follower], retention_ms)?;
    archive.fill(world, 55)?;
    archive.await_compaction(world, 35)?;
    let clients = SteadyClients::start(world)?;

    let target = [(ARCHIVE_TOPIC.to_owned(), 0, vec![leader, victim])];
    let started_ns = world.kernel.now_ns;
    let throttle = format!("--throttle {THROTTLE_BYTES_PER_SECOND}");
    let plan_file = world.assign_all(&target, &throttle)?;
    // This outlasts `replica.high.watermark.checkpoint.interval.ms`.
    clients.check_pace(world, SECOND, |world| world.run_for(7 * SECOND))?;
    ensure!(
        Archive::bytes_on(world, victim) > 0,
        "the move has not begun"
    );

    clients.check_pace(world, FAILOVER_NS, |world| {
        let index = machine_of(world, victim);
        world.kill(index);
        world.start(index)?;
        world.run_until(RECOVERY_TIMEOUT_NS, |world| {
            world.machines[index].is_ready()
        })?;
        world.run_for(12 * SECOND)
    })?;

    let seconds = (world.kernel.now_ns - started_ns) / SECOND;
    let allowed_bytes = seconds * THROTTLE_BYTES_PER_SECOND
        + (1 + seconds / THROTTLE_WINDOW_SECONDS) * MAX_FETCH_BYTES;
    let moved_bytes = Archive::bytes_on(world, victim);
    require!(
        moved_bytes <= allowed_bytes,
        "throttles_hold",
        "node {victim} gets {moved_bytes} bytes in {seconds} s, at {THROTTLE_BYTES_PER_SECOND} \
         bytes a second"
    );

    world.assign_all(&target, "--throttle 1000000000")?;
    await_in_sync(world)?;
    let options = format!("--reassignment-json-file {plan_file} --verify");
    let tool = world.ask("reassign-partitions", &options)?;
    world.finish_tool(tool)?;

    clients.finish(world)?;
    Archive::check_kept(world, victim)?;
    // The kill may have lost one response.
    archive.check_cost(world, archive.max_bytes() + MAX_FETCH_BYTES)
}

fn return_late(world: &mut World<'_>, brokers: Brokers) -> Result<()> {
    let Brokers {
        follower, victim, ..
    } = brokers;
    let mut archive = Archive::create(world, brokers.all(), Some(2000))?;
    archive.fill(world, 8)?;
    let clients = SteadyClients::start(world)?;

    stop_broker(world, victim)?;
    archive.fill(world, 16)?;
    archive.await_compaction(world, 15)?;
    world.run_for(3 * SECOND)?;

    // The replica may wait while the others are below the minimum ISR, but not ask in a loop.
    if world.random.one_in(2) {
        stop_broker(world, follower)?;
        let index = machine_of(world, victim);
        world.start(index)?;
        world.run_for(10 * SECOND)?;
        start_all(world)?;
    } else {
        clients.check_pace(world, HANDOVER_NS, |world| {
            start_all(world)?;
            world.run_for(3 * SECOND)
        })?;
    }

    clients.finish(world)?;
    // The replica needs a response to see what it has missed, and another one after a wait.
    archive.check_cost(world, archive.max_bytes() + 2 * MAX_FETCH_BYTES)
}

fn cut_power_of_sole_replica(world: &mut World<'_>, brokers: Brokers) -> Result<()> {
    let Brokers { leader, victim, .. } = brokers;
    let topics = [
        STEADY_TOPIC,
        INPUT_TOPIC,
        OUTPUT_TOPIC,
        OFFSETS_TOPIC,
        TRANSACTIONS_TOPIC,
    ];
    create_coordinator_topics(world)?;
    set_min_isr(world, &topics, 1)?;

    // Without followers, only a consumer shows the checker what the coordinators have committed.
    let watched = COORDINATOR_TOPICS.map(|topic| (topic.to_owned(), 2));
    let watcher = world.run_once_as(Role::Watcher, "", watched.to_vec())?;

    // The leader is either the only replica, or the last one in the ISR.
    let replicas = pick(&mut world.random, &[vec![leader], vec![leader, victim]]);
    place_topics(world, &topics, |_| replicas.clone())?;

    let clients = SteadyClients::start(world)?;
    if replicas.contains(&victim) {
        stop_broker(world, victim)?;
    }
    let load_ns = SYNC_TIMEOUT_NS + SECOND + world.random.below(SECOND);
    world.run_for(load_ns)?;

    world.cut_power(machine_of(world, leader))?;
    start_all(world)?;
    world.checker.check_suspected_violations()?;
    clients.finish_after_power_cut(world)?;

    // The machine has booted again, but since then only the process has ended.
    let clients = SteadyClients::start(world)?;
    world.kill(machine_of(world, leader));
    start_all(world)?;
    clients.finish(world)?;

    place_topics(world, &topics, |index| brokers.of_partition(index))?;
    world.kernel.kill(watcher);
    set_min_isr(world, &topics, MIN_INSYNC_REPLICAS)
}

fn set_min_isr(world: &mut World<'_>, topics: &[&str], count: usize) -> Result<()> {
    for topic in topics {
        let tool = world.set(topic, &format!("min.insync.replicas={count}"))?;
        world.finish_tool(tool)?;
    }
    Ok(())
}
