//! Reads partition sizes and free disk space from the brokers.

use std::collections::BTreeMap;

use ottla_balance::Volume;
use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_client_core::admin::{Admin, LogDirDescription};
use ottla_operations::brokers::RegisteredBrokers;
use ottla_operations::reassignment::clamp_size;
use ottla_wire::common::topic_partition::TopicPartition;

use super::Sizes;
use super::spread::{Broker, Brokers, State};

/// The disk usage that the brokers report in DescribeLogDirs.
#[derive(Debug, Default)]
pub(crate) struct Disks {
    /// The size of each partition's largest replica.
    pub(crate) sizes: Sizes,
    /// The partitions on each broker that responded.
    pub(crate) held: BTreeMap<i32, Vec<TopicPartition>>,
    /// All registered brokers.
    pub(crate) brokers: Brokers,
}

impl Disks {
    /// Queries all live brokers, and warns if one does not respond.
    pub(crate) async fn read(
        session: &mut Session,
        admin: &Admin,
        registered: &RegisteredBrokers,
    ) -> Disks {
        let running: Vec<i32> = registered.running().into_iter().collect();
        let mut answers = session
            .with_progress(
                "Reading the sizes of partitions",
                admin.describe_log_dirs(&running, None),
            )
            .await;
        let mut disks = Disks::default();

        for broker in registered.all() {
            let (state, room) = match answers.remove(&broker.id) {
                None => (State::Down, None),
                Some(Err(error)) => {
                    session.warn(format_args!(
                        "planning without the disk usage of broker {}: {error}",
                        broker.id
                    ));
                    (State::Open, None)
                }
                Some(Ok(directories)) => {
                    let state_and_room = capacity(&directories);
                    let held = disks.held.entry(broker.id).or_default();
                    for (partition, replica) in directories
                        .into_values()
                        .flat_map(|directory| directory.replicas)
                    {
                        let size = disks.sizes.entry(partition.clone()).or_default();
                        *size = clamp_size(replica.size).max(*size);
                        held.push(partition);
                    }
                    state_and_room
                }
            };

            disks.brokers.insert(
                broker.id,
                Broker {
                    rack: broker.rack.clone(),
                    state,
                    room,
                },
            );
        }

        disks
    }

    /// Returns the chosen brokers for a plan, or an error if only some of them have a rack.
    pub(crate) fn chosen(
        &self,
        is_chosen: &dyn Fn(i32) -> bool,
        ignores_racks: bool,
    ) -> Result<Brokers, Failure> {
        let mut brokers = self.brokers.clone();
        brokers.retain(|id, _| is_chosen(*id));
        if ignores_racks {
            brokers.values_mut().for_each(|broker| broker.rack = None);
        }
        // A broker without a rack could be in any rack, so no plan could guarantee rack diversity.
        let without_rack = brokers
            .iter()
            .find(|(_, broker)| broker.rack.is_none() && broker.state != State::Down);
        let any_has_rack = brokers.values().any(|broker| broker.rack.is_some());
        if any_has_rack && let Some((id, _)) = without_rack {
            let failure = Failure::new(format!(
                "broker {id} has no rack, but other brokers have one"
            ));
            return Err(failure.advise("set its broker.rack, or add --disable-rack-aware"));
        }
        Ok(brokers)
    }
}

/// Returns a broker's placement state and available bytes. Brokers before Kafka 3.3 do not report
/// free space.
fn capacity(directories: &BTreeMap<String, LogDirDescription>) -> (State, Option<u64>) {
    let is_broker_cordoned = !directories.is_empty()
        && directories
            .values()
            .all(|directory| directory.is_cordoned || directory.error.is_some());

    // Deduplicate volumes: log dirs on the same volume report the same total and usable bytes.
    let mut volumes: BTreeMap<(i64, i64), (Volume, bool)> = BTreeMap::new();
    for directory in directories
        .values()
        .filter(|directory| directory.error.is_none())
    {
        let Some((total, usable)) = directory.total_bytes.zip(directory.usable_bytes) else {
            continue;
        };
        let volume = Volume {
            total: total.unsigned_abs(),
            usable: usable.unsigned_abs(),
            held: 0,
        };
        let (volume, counts_as_room) = volumes.entry((total, usable)).or_insert((volume, false));
        volume.held = directory
            .replicas
            .values()
            .map(|replica| clamp_size(replica.size))
            .fold(volume.held, u64::saturating_add);
        // A cordoned directory adds no room, unless the whole broker is cordoned.
        *counts_as_room |= is_broker_cordoned || !directory.is_cordoned;
    }

    let room = volumes
        .values()
        .filter(|(_, counts_as_room)| *counts_as_room)
        .map(|(volume, _)| volume.room())
        .reduce(u64::saturating_add);

    match room {
        _ if is_broker_cordoned => (State::Cordoned, room),
        Some(0) => (State::Full, room),
        _ => (State::Open, room),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client_core::admin::ReplicaInfo;

    fn capacity_of_dirs(directories: &[(i64, i64, bool)]) -> (State, Option<u64>) {
        let directory = |&(total, usable, is_cordoned): &(i64, i64, bool)| LogDirDescription {
            error: None,
            replicas: BTreeMap::new(),
            total_bytes: Some(total),
            usable_bytes: Some(usable),
            is_cordoned,
        };
        capacity(
            &directories
                .iter()
                .enumerate()
                .map(|(at, spec)| (format!("/{at}"), directory(spec)))
                .collect(),
        )
    }

    #[test]
    fn capacity_is_usable_free_space_minus_the_reserve() {
        assert_eq!(
            capacity_of_dirs(&[
                (100, 50, false),
                (100, 50, false),
                (200, 30, false),
                (100, 90, true)
            ]),
            (State::Open, Some(65))
        );
        assert_eq!(capacity_of_dirs(&[(100, 4, false)]), (State::Full, Some(0)));
        assert_eq!(
            capacity_of_dirs(&[(100, 50, true)]),
            (State::Cordoned, Some(45))
        );
        assert_eq!(capacity_of_dirs(&[]), (State::Open, None));
    }

    #[test]
    fn the_files_of_other_programs_do_not_make_a_broker_too_full() {
        const GIB: i64 = 1 << 30;

        let on_a_terabyte = |held, usable| {
            let replicas = [(
                TopicPartition::new("t", 0),
                ReplicaInfo {
                    size: held,
                    offset_lag: 0,
                    is_future: false,
                },
            )]
            .into();

            let total_bytes = Some(1000 * GIB);
            let usable_bytes = Some(usable);
            capacity(
                &[(
                    "/data".to_owned(),
                    LogDirDescription {
                        error: None,
                        replicas,
                        total_bytes,
                        usable_bytes,
                        is_cordoned: false,
                    },
                )]
                .into(),
            )
        };

        assert_eq!(on_a_terabyte(0, 40 * GIB), (State::Open, Some(38 << 30)));
        assert_eq!(on_a_terabyte(0, GIB), (State::Full, Some(0)));
        assert_eq!(on_a_terabyte(960 * GIB, 40 * GIB), (State::Full, Some(0)));
    }
}
