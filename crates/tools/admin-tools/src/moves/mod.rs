//! Replica reassignment code shared by `kafka-reassign-partitions` and `kafka-cluster`.
//!
//! [`disks`] reads sizes and free space, [`spread`] makes a plan from them, [`summary`] estimates
//! its cost, [`start`] begins the moves, and [`progress`] shows them. The safety checks are in
//! [`ottla_operations::reassignment`].

pub(crate) mod disks;
pub(crate) mod progress;
pub(crate) mod spread;
pub(crate) mod start;
pub(crate) mod summary;

use std::collections::BTreeMap;

use ottla_cli::args::Options;
use ottla_cli::exit::{Failure, Usage};
use ottla_cli::session::Session;
use ottla_cli::units;
use ottla_client_core::admin::Admin;
use ottla_operations::brokers::RegisteredBrokers;
use ottla_operations::reassignment::guard::Placement;
use ottla_operations::reassignment::stalls;
use ottla_wire::common::topic_partition::TopicPartition;

use self::summary::Move;

/// The replica list of each partition. The first replica is the preferred leader.
pub(crate) type Assignment = BTreeMap<TopicPartition, Vec<i32>>;

/// The size of each partition in bytes. A partition that is missing counts as empty.
pub(crate) type Sizes = BTreeMap<TopicPartition, u64>;

/// Parses a rate flag in bytes per second, with an optional unit as in `10m`.
pub(crate) fn parse_rate(options: &Options, flag: &str) -> Result<Option<i64>, Usage> {
    // In compatibility mode, only a plain number is accepted.
    let Some(text) = options
        .value(flag)?
        .filter(|_| !options.uses_kafka_errors())
    else {
        return options.parsed(flag);
    };
    let bytes =
        units::bytes(&format!("--{flag}"), text).map_err(|failure| Usage(failure.to_string()))?;
    let wrong = |_| {
        Usage(format!(
            "--{flag} takes bytes per second, such as 500000, 500k or 10m, not '{text}'"
        ))
    };
    bytes.parse().map(Some).map_err(wrong)
}

/// Returns an error if a live broker is missing from the broker list because it lacks this
/// connection's listener. A plan would treat it as dead and move its replicas away. A dead broker
/// stays in an ISR only as its last member. Brokers in `excused` are not checked.
pub(crate) fn check_brokers_listed(
    registered: &RegisteredBrokers,
    placements: &[Placement],
    excused: &[i32],
) -> Result<(), Failure> {
    let listed: Vec<i32> = registered.all().map(|broker| broker.id).collect();
    for placement in placements
        .iter()
        .filter(|placement| placement.isr.len() > 1)
    {
        if let Some(id) = placement
            .isr
            .iter()
            .find(|id| !listed.contains(id) && !excused.contains(id))
        {
            let failure = Failure::new(format!(
                "broker {id} is in sync for {}, but has no address on this listener",
                placement.partition
            ));
            return Err(
                failure.advise("point --bootstrap-server to a listener that all brokers have")
            );
        }
    }
    Ok(())
}

/// Warns if a move would block `acks=all` writes.
pub(crate) async fn warn_of_stalls(session: &mut Session, admin: &Admin, moves: &[Move]) {
    let changes = Vec::from_iter(moves.iter().map(Move::replica_change));
    if let Some(warning) = stalls::warning(admin, &changes).await {
        session.warn(warning);
    }
}
