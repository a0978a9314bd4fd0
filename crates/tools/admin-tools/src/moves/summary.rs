//! Estimates the cost of a plan: bytes to copy, duration, and the load of each broker.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Write};
use std::time::Duration;

use indicatif::{HumanBytes, HumanDuration};
use ottla_cli::output::{Elide, Table, TableCell, number, text};
use ottla_cli::report::Report;
use ottla_cli::session::Session;
use ottla_operations::reassignment::stalls::ReplicaChange;
use ottla_wire::common::topic_partition::TopicPartition;
use serde_json::{Value, json};

use super::Assignment;
use super::disks::Disks;
use ottla_wire::common::errors::pluralize;

/// The assumed rate for the time estimate of an unthrottled plan. The real rate is unknown.
const ASSUMED_BYTES_PER_SEC: u64 = 100 << 20;

/// A change to a partition's replica set or replica order.
#[derive(Clone, Debug)]
pub(crate) struct Move {
    pub(crate) partition: TopicPartition,
    pub(crate) from: Vec<i32>,
    pub(crate) to: Vec<i32>,
    size: u64,
}

impl Move {
    pub(crate) fn with_unknown_size(
        partition: TopicPartition,
        from: Vec<i32>,
        to: Vec<i32>,
    ) -> Move {
        Move {
            partition,
            from,
            to,
            size: 0,
        }
    }

    pub(crate) fn replica_change(&self) -> ReplicaChange<'_> {
        (&self.partition, &self.from, &self.to)
    }

    pub(crate) fn added(&self) -> Vec<i32> {
        self.to
            .iter()
            .copied()
            .filter(|id| !self.from.contains(id))
            .collect()
    }

    fn bytes(&self) -> u64 {
        self.size * self.added().len() as u64
    }
}

pub(crate) struct Cost {
    pub(crate) partitions: usize,
    pub(crate) bytes: u64,
    /// The maximum number of bytes that one broker sends or receives.
    pub(crate) busiest: u64,
    pub(crate) throttle: Option<u64>,
}

impl Cost {
    /// Estimates the duration at `rate`, based on the busiest broker.
    fn seconds(&self, rate: u64) -> u64 {
        self.busiest.div_ceil(rate.max(1)).min(1 << 40)
    }

    pub(crate) fn estimated_seconds(&self) -> Option<u64> {
        self.throttle
            .filter(|rate| *rate > 0)
            .map(|rate| self.seconds(rate))
    }

    /// Formats the bytes to copy and the estimated duration.
    pub(crate) fn line(&self) -> String {
        let size = format!(
            "{} to change, {} to copy",
            pluralize(self.partitions, "partition"),
            HumanBytes(self.bytes)
        );
        let time = |rate| HumanDuration(Duration::from_secs(self.seconds(rate)));

        match self.throttle {
            _ if self.bytes == 0 => size,
            Some(0) => format!("{size}, which never ends with a throttle of 0"),
            Some(rate) => format!(
                "{size}, about {} at {}/s a broker",
                time(rate),
                HumanBytes(rate)
            ),
            None => format!(
                "{size} without a throttle, about {} if a broker copies {}/s",
                time(ASSUMED_BYTES_PER_SEC),
                HumanBytes(ASSUMED_BYTES_PER_SEC)
            ),
        }
    }
}

/// A broker's load from the plan's partitions.
#[derive(Clone, Copy, Debug, Default)]
struct BrokerLoad {
    bytes: u64,
    replicas: usize,
    leaders: usize,
}

#[derive(Clone, Copy, Debug, Default)]
struct Change {
    before: BrokerLoad,
    after: BrokerLoad,
    sent: u64,
    received: u64,
    new_replicas: usize,
}

/// A plan's moves and their effect on each broker's load.
#[derive(Debug, Default)]
pub(crate) struct Summary {
    pub(crate) moves: Vec<Move>,
    brokers: BTreeMap<i32, Change>,
    /// The per-broker throttle rate, in bytes per second.
    throttle: Option<u64>,
}

impl Summary {
    /// Summarizes a plan. Partitions missing from `proposed` do not move but still count as load.
    pub(crate) fn new(
        current: &Assignment,
        proposed: &Assignment,
        disks: &Disks,
        throttle: Option<u64>,
    ) -> Summary {
        let mut summary = Summary {
            throttle,
            ..Summary::default()
        };
        for (partition, from) in current {
            let to = proposed.get(partition).unwrap_or(from);
            let size = disks.sizes.get(partition).copied().unwrap_or(0);
            for (replicas, is_after) in [(from, false), (to, true)] {
                for (at, id) in replicas.iter().enumerate() {
                    let change = summary.brokers.entry(*id).or_default();
                    let load = if is_after {
                        &mut change.after
                    } else {
                        &mut change.before
                    };
                    load.bytes += size;
                    load.replicas += 1;
                    load.leaders += usize::from(at == 0);
                }
            }

            if from == to {
                continue;
            }

            let planned = Move {
                partition: partition.clone(),
                from: from.clone(),
                to: to.clone(),
                size,
            };

            for id in planned.added() {
                let change = summary.brokers.entry(id).or_default();
                change.received += size;
                change.new_replicas += 1;
            }

            // The leader sends the data. Usually that is the first live replica.
            if let Some(leader) = from.iter().find(|id| disks.held.contains_key(id)) {
                summary.brokers.entry(*leader).or_default().sent += planned.bytes();
            }
            summary.moves.push(planned);
        }

        summary
    }

    fn bytes(&self) -> u64 {
        self.moves.iter().map(Move::bytes).sum()
    }

    fn cost(&self) -> Cost {
        let busiest = self
            .brokers
            .values()
            .map(|change| change.sent.max(change.received))
            .max()
            .unwrap_or(0);
        Cost {
            partitions: self.moves.len(),
            bytes: self.bytes(),
            busiest,
            throttle: self.throttle,
        }
    }

    pub(crate) fn line(&self) -> String {
        self.cost().line()
    }

    pub(crate) fn moves_report(&self) -> Report<'_, Move> {
        Report::new(&self.moves)
            .column("topic", text("TOPIC").cut(Elide::Middle), |row| {
                &row.partition.topic
            })
            .column("partition", number("PARTITION").or("PART"), |row| {
                row.partition.partition
            })
            .column("replicas", text("REPLICAS"), |row| &row.from)
            .column("newReplicas", text("NEW-REPLICAS"), |row| &row.to)
            .column("bytes", number("TO-COPY"), Move::bytes)
            .shown_as(|row| HumanBytes(row.bytes()))
    }

    pub(crate) fn brokers_table(&self) -> Table {
        let mut table = Table::new([
            number("BROKER"),
            number("SIZE"),
            number("REPLICAS"),
            number("LEADERS"),
        ]);

        for (id, Change { before, after, .. }) in &self.brokers {
            table.row([
                TableCell::from(id),
                format!(
                    "{} -> {}",
                    HumanBytes(before.bytes),
                    HumanBytes(after.bytes)
                )
                .into(),
                format!("{} -> {}", before.replicas, after.replicas).into(),
                format!("{} -> {}", before.leaders, after.leaders).into(),
            ]);
        }

        table
    }

    /// Prints broker load, bytes to copy and estimated duration to standard error.
    pub(crate) fn announce(&self, session: &mut Session) -> io::Result<()> {
        if self.moves.is_empty() || session.quiet() {
            return Ok(());
        }
        let table = self.brokers_table().render(session.width(), false);
        writeln!(session.err, "{table}{}", self.line())
    }

    /// Warns if the plan puts replicas on ineligible brokers or leaves partitions in fewer racks,
    /// because the selected brokers leave no choice or racks are ignored.
    pub(crate) fn warn(&self, session: &mut Session, disks: &Disks) {
        for (id, change) in self
            .brokers
            .iter()
            .filter(|(_, change)| change.new_replicas > 0)
        {
            let Some(broker) = disks.brokers.get(id) else {
                continue;
            };
            let lacks_room = broker.room.is_some_and(|room| room < change.received);
            if let Some(obstacle) = broker
                .state
                .obstacle()
                .or(lacks_room.then_some("is too full"))
            {
                session.warn(format_args!(
                    "broker {id} {obstacle}, but this plan gives it {}",
                    pluralize(change.new_replicas, "replica")
                ));
            }
        }

        let rack_count = |replicas: &[i32]| {
            replicas
                .iter()
                .filter_map(|id| disks.brokers.get(id)?.rack.as_deref())
                .collect::<BTreeSet<_>>()
                .len()
        };

        // A lower replication factor may need fewer racks, which does not count as a loss.
        let mut losing_racks = self.moves.iter().filter(|planned| {
            rack_count(&planned.to) < rack_count(&planned.from).min(planned.to.len())
        });
        if let Some(first) = losing_racks.next() {
            let others = match losing_racks.count() {
                0 => String::new(),
                count => format!(" and {count} more"),
            };
            session.warn(format_args!(
                "this plan leaves {}{others} in fewer racks than now",
                first.partition
            ));
        }
    }

    /// `estimatedSeconds` is null without a throttle.
    pub(crate) fn json(&self) -> Value {
        let load_json = |load: &BrokerLoad| {
            json!({
                "bytes": load.bytes,
                "replicas": load.replicas,
                "leaders": load.leaders,
            })
        };
        let broker_json = |(id, change): (&i32, &Change)| {
            json!({
                "nodeId": id,
                "before": load_json(&change.before),
                "after": load_json(&change.after),
            })
        };

        json!({
            "bytes": self.bytes(),
            "estimatedSeconds": self.cost().estimated_seconds(),
            "brokers": self.brokers.iter().map(broker_json).collect::<Vec<Value>>(),
            "moves": self.moves_report().json(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_broker_decides_the_time() {
        let name = |number| TopicPartition::new("t", number);
        let current = Assignment::from([
            (name(0), vec![1]),
            (name(1), vec![1]),
            (name(2), vec![2, 3]),
            (name(3), vec![3]),
        ]);
        let proposed = Assignment::from([
            (name(0), vec![2]),
            (name(1), vec![3]),
            (name(2), vec![3, 2]),
        ]);
        let sizes = (0..4).map(|number| (name(number), 10 << 20)).collect();
        let disks = Disks {
            sizes,
            held: (1..=3).map(|id| (id, Vec::new())).collect(),
            ..Disks::default()
        };
        let summary = Summary::new(&current, &proposed, &disks, Some(1 << 20));
        assert_eq!(
            summary.line(),
            "3 partitions to change, 20.00 MiB to copy, about 20 seconds at 1.00 MiB/s a broker"
        );
        assert_eq!(
            summary.json()["brokers"][2]["after"],
            json!({"bytes": 30 << 20, "replicas": 3, "leaders": 3})
        );
    }
}
