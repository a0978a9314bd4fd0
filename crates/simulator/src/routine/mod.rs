//! Routine operations, of which every history begins with one: what an operator does to a healthy
//! cluster under load.
//!
//! Among random faults only safety and eventual progress can be checked. Here nothing else goes
//! wrong, so the cost is judged too: client errors, pace, copied bytes, disk use and log lines.

mod archive;
mod clients;
mod operations;

use anyhow::Result;

use self::clients::STEADY_TOPIC;
use crate::convergence::{RECOVERY_TIMEOUT_NS, recover_and_verify, why_not_in_sync};
use crate::faults::active_machines;
use crate::kernel::SECOND;
use crate::kernel::network::Host;
use crate::load::{ARCHIVE_TOPIC, TABLE_TOPIC};
use crate::meter::{Meter, other_bytes};
use crate::operator::Assignment;
use crate::violation::require;
use crate::world::World;

const DEGRADED_TOPIC: &str = "degraded";

/// How fast the load may fill a machine's disks, including the metadata log.
const MAX_BYTES_PER_SECOND: u64 = 30_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// All nodes get SIGTERM together, as with `docker compose restart`.
    StopAll,
    RollingRestart,
    /// A partition of each coordinator's topic, and a user's topic, have too few in-sync replicas.
    BelowMinIsr,
    /// The target of a throttled reassignment is killed and restarted.
    KillDuringMove,
    /// A replica of a compacted topic returns after more than `delete.retention.ms`.
    LateReturn,
    /// Processes are killed while transactions are open, and their machines keep running.
    Kills,
    /// The only in-sync replica of records, offsets and transactions loses its power.
    SoleReplicaPowerCut,
}

/// Their number is coprime to the other choices that depend on the seed.
pub(crate) const OPERATIONS: [Operation; 7] = [
    Operation::StopAll,
    Operation::RollingRestart,
    Operation::BelowMinIsr,
    Operation::KillDuringMove,
    Operation::LateReturn,
    Operation::Kills,
    Operation::SoleReplicaPowerCut,
];

/// The three brokers that an operation uses.
#[derive(Clone, Copy)]
struct Brokers {
    /// Leads the partitions in question. It is the only controller, if a broker is.
    leader: Host,
    follower: Host,
    /// The follower that the operation takes down.
    victim: Host,
}

impl Brokers {
    fn choose(world: &mut World<'_>) -> Brokers {
        let mut brokers = world.plan.brokers.clone();
        world.random.shuffle(&mut brokers);
        brokers.sort_by_key(|&id| world.plan.controllers != [id]);
        Brokers {
            leader: brokers[0],
            follower: brokers[1],
            victim: brokers[2],
        }
    }

    fn all(self) -> Vec<Host> {
        vec![self.leader, self.follower, self.victim]
    }

    /// Returns all three, so that the partitions of a topic have different leaders.
    fn of_partition(self, index: i32) -> Vec<Host> {
        let mut replicas = self.all();
        replicas.rotate_left(index as usize % 3);
        replicas
    }
}

/// Runs an operation on a cluster that has converged, and waits until it has converged again.
pub(crate) fn run(world: &mut World<'_>, operation: Operation) -> Result<()> {
    world.log_event("routine", &format!("{operation:?} begins"));
    // The manual asks for this before maintenance.
    control_balancer(world, "pause")?;

    let brokers = Brokers::choose(world);
    let partitions = [0, 1, 2].map(|index| brokers.of_partition(index));
    world.create_on(STEADY_TOPIC, &partitions, &[])?;

    let started_ns = world.kernel.now_ns;
    let bytes_before = load_bytes(world);
    world.meter = Some(Meter::default());
    operations::perform(world, operation, brokers)?;
    check_disk_growth(world, &bytes_before, started_ns)?;
    if let Some(meter) = world.meter.take() {
        let lines = meter.check_log()?;
        world.log_event("routine", &format!("at most {lines} lines in a window"));
    }

    control_balancer(world, "resume")?;
    recover_and_verify(world)?;

    for topic in [STEADY_TOPIC, ARCHIVE_TOPIC, DEGRADED_TOPIC] {
        if world.checker.image().topics.topic(topic).is_some() {
            let tool = world.delete(topic)?;
            world.finish_tool(tool)?;
        }
    }
    world.log_event("routine", "has ended");
    Ok(())
}

fn control_balancer(world: &mut World<'_>, command: &str) -> Result<()> {
    if !world.plan.balances {
        return Ok(());
    }
    let tool = world.ask(&format!("cluster balancer {command}"), "")?;
    world.finish_tool(tool)
}

/// Returns the index of a node's machine. No second machine has its ID before the first fault.
fn machine_of(world: &World<'_>, id: Host) -> usize {
    let index = world.machines.iter().position(|machine| machine.host == id);
    index.expect("every planned node has a machine")
}

/// Waits until all nodes serve and all replicas are in sync.
fn await_in_sync(world: &mut World<'_>) -> Result<()> {
    world.run_until(RECOVERY_TIMEOUT_NS, |world| {
        why_not_in_sync(world).is_none()
    })?;
    let reason = why_not_in_sync(world);
    require!(
        reason.is_none(),
        "a_healed_cluster_serves",
        "{}",
        reason.unwrap_or_default()
    );
    Ok(())
}

/// Moves partitions, and waits until their first replicas lead.
fn place(world: &mut World<'_>, assignments: &[Assignment]) -> Result<()> {
    world.assign_all(assignments, "")?;
    await_in_sync(world)?;
    let tool = world.elect(false)?;
    world.finish_tool(tool)
}

/// Returns what the load has stored on each machine. The table has a few very large records.
fn load_bytes(world: &World<'_>) -> Vec<u64> {
    let machines = active_machines(world).into_iter();
    machines
        .map(|index| other_bytes(&world.machines[index], TABLE_TOPIC))
        .collect()
}

/// Checks that no retry loop has written to a log.
fn check_disk_growth(world: &World<'_>, bytes_before: &[u64], started_ns: u64) -> Result<()> {
    let seconds = (world.kernel.now_ns - started_ns).div_ceil(SECOND);
    let growths = load_bytes(world).into_iter().zip(bytes_before);
    let growth = growths.map(|(now, before)| now.saturating_sub(*before));
    let bytes_per_second = growth.max().unwrap_or(0) / seconds;

    let usage = format!("a machine's logs grow by {bytes_per_second} bytes a second");
    world.log_event("routine", &usage);
    require!(
        bytes_per_second <= MAX_BYTES_PER_SECOND,
        "routine_needs_no_extra_space",
        "{usage}"
    );
    Ok(())
}
