//! Replica reassignment code shared by `kafka-reassign-partitions` and `kafka-cluster`.
//!
//! [`disks`] reads sizes and free space, [`spread`] makes a plan from them, [`summary`] estimates
//! its cost, [`stalls`] warns if it blocks producers, and [`guard`] rejects plans that would lose
//! replicas. [`start`] begins the moves, and [`progress`] shows them.

pub mod balancer_status;
pub mod disks;
pub mod guard;
pub(crate) mod progress;
pub(crate) mod spread;
pub mod stalls;
pub(crate) mod start;
pub mod summary;

use std::collections::BTreeMap;

use ottla_cli::args::Options;
use ottla_cli::exit::Usage;
use ottla_wire::common::topic_partition::TopicPartition;

use ottla_cli::units;

/// The replica list of each partition. The first replica is the preferred leader.
pub(crate) type Assignment = BTreeMap<TopicPartition, Vec<i32>>;

/// The size of each partition in bytes. A partition that is missing counts as empty.
pub(crate) type Sizes = BTreeMap<TopicPartition, u64>;

pub(crate) fn format_ids(brokers: &[i32]) -> String {
    brokers
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join(",")
}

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
