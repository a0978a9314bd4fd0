//! A long absence: a replica stays away until the others have compacted away transaction markers
//! and tombstones that it has never seen. After its return it is made the leader.

use anyhow::Result;
use ottla_log::metadata::image::MetadataImage;

use crate::chance::pick;
use crate::checker::PartitionKey;
use crate::kernel::SECOND;
use crate::load::{OFFSETS_TOPIC, Role, TABLE_TOPIC, TRANSACTIONS_TOPIC};
use crate::plan::MIN_INSYNC_REPLICAS;
use crate::world::{World, find_registered_machine};

/// The topics that the updater's transactions write to.
const COMPACTED_TOPICS: [&str; 3] = [TABLE_TOPIC, OFFSETS_TOPIC, TRANSACTIONS_TOPIC];

/// About twice what a roll, three compactions and `delete.retention.ms` take.
const MAX_ABSENCE_NS: u64 = 45 * SECOND;

/// Returns the partitions of these topics, as far as they exist.
fn partitions_of(image: &MetadataImage, topics: &[&str]) -> Vec<PartitionKey> {
    let topics = topics.iter().filter_map(|name| image.topics.topic(name));
    topics
        .flat_map(|topic| topic.partitions.keys().map(|&index| (topic.id, index)))
        .collect()
}

/// Picks a machine with a replica of the table, and waits until it has an open transaction.
pub(crate) fn choose_replica(world: &mut World<'_>) -> Result<Option<usize>> {
    let image = world.checker.image();
    let Some(table) = image.topics.topic(TABLE_TOPIC) else {
        return Ok(None);
    };

    // The others can commit nothing without the only controller.
    let is_dispensable =
        |id: &&i32| !matches!(world.plan.controllers[..], [only] if i32::from(only) == **id);
    let machines: Vec<usize> = table
        .partitions
        .values()
        .flat_map(|partition| &partition.replicas)
        .filter(is_dispensable)
        .filter_map(|&id| find_registered_machine(&world.machines, &image, id))
        .collect();
    if machines.is_empty() {
        return Ok(None);
    }

    world.run_until(3 * SECOND, |world| {
        world.checker.ends_in_open_transaction((table.id, 0))
    })?;
    Ok(Some(pick(&mut world.random, &machines)))
}

/// Waits until the leaders have removed markers that the machine lacks. Other faults may prevent
/// that.
pub(crate) fn await_compaction(world: &mut World<'_>, index: usize) -> Result<()> {
    let deadline_ns = world.kernel.now_ns + MAX_ABSENCE_NS;
    while world.kernel.now_ns < deadline_ns && have_enough_replicas(world, index) {
        world.run_for(SECOND)?;
        if has_missed_markers(world, index) {
            world.log_event("fault", "the absence has outlasted delete.retention.ms");
            world
                .checker
                .record_coverage("absences that outlast markers");
            // This gives the tombstones after the first marker time to expire too.
            let longer_ns = world.random.below(8 * SECOND);
            return world.run_for(longer_ns);
        }
    }
    Ok(())
}

/// Returns whether the updater's partitions can commit without the machine. A reassignment may have
/// left them with two replicas.
fn have_enough_replicas(world: &World<'_>, index: usize) -> bool {
    let image = world.checker.image();
    let absent = world.machines[index].id();
    COMPACTED_TOPICS
        .iter()
        .filter_map(|name| image.topics.topic(name))
        .flat_map(|topic| topic.partitions.values())
        .all(|partition| {
            let others = partition.replicas.iter().filter(|&&id| id != absent);
            others.count() >= MIN_INSYNC_REPLICAS
        })
}

fn has_missed_markers(world: &World<'_>, index: usize) -> bool {
    let image = world.checker.image();
    let absent = world.machines[index].files();
    let has_missed = |key: PartitionKey| {
        let partition = image.topics.topic_by_id(key.0)?.partition(key.1)?;
        let leader = find_registered_machine(&world.machines, &image, partition.leader)?;
        let leader = world.machines[leader].node()?;
        Some(world.checker.has_expired_beyond(key, &leader, &absent))
    };

    partitions_of(&image, &[TABLE_TOPIC, OFFSETS_TOPIC])
        .into_iter()
        .all(|key| has_missed(key) == Some(true))
}

/// Makes a broker that has returned lead the compacted partitions, and has the table read from it.
pub(crate) fn make_leader(world: &mut World<'_>, broker: i32) -> Result<()> {
    let Some(tool) = world.prefer_leader(broker, &COMPACTED_TOPICS)? else {
        return Ok(());
    };
    world.wait_for_tool_error(tool)?;
    let tool = world.elect(false)?;
    world.wait_for_tool_error(tool)?;

    // The balancer may have moved the replica, or the leadership again.
    let image = world.checker.image();
    let table = image.topics.topic(TABLE_TOPIC);
    if table
        .and_then(|table| table.partition(0))
        .is_some_and(|partition| partition.leader == broker)
    {
        world
            .checker
            .record_coverage("leaders after a long absence");
    }
    world.run_once(Role::Latecomer, vec![(TABLE_TOPIC.to_owned(), 1)])
}
