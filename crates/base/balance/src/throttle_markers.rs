//! Markers in replication throttle configs that identify which tool or controller set them.
//!
//! A tool may be killed and a controller may fail, so the owner is stored in the config itself, as
//! leading zeros, which brokers ignore when they parse the numbers.
//!
//! | Who | Partition 7 on broker 3 | Its own rate |
//! |---|---|---|
//! | `add-broker`, `drain`, `decommission` | `07:3` | `07:03` |
//! | `rebalance` | `007:3` | `007:03`, and `007:003` for moves between directories |
//! | The controller | `0007:3`, and `0007:03` for a move between directories | The rate itself begins with `000` |

/// The throttle config names for one side of a move, such as leader or follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ThrottleSide {
    pub replicas: &'static str,
    pub rate: &'static str,
    /// The prefix of a broker id that marks the broker's throttle rate as set by a tool.
    pub mark: &'static str,
}

pub const LEADER: ThrottleSide = ThrottleSide {
    replicas: "leader.replication.throttled.replicas",
    rate: "leader.replication.throttled.rate",
    mark: "0",
};
pub const FOLLOWER: ThrottleSide = ThrottleSide {
    replicas: "follower.replication.throttled.replicas",
    rate: "follower.replication.throttled.rate",
    mark: "0",
};
/// The log directory throttle. Its rate applies to all replicas, so the list only holds markers.
pub const DIRECTORY: ThrottleSide = ThrottleSide {
    replicas: FOLLOWER.replicas,
    rate: "replica.alter.log.dirs.io.max.bytes.per.second",
    mark: "00",
};
pub const SIDES: [ThrottleSide; 3] = [LEADER, FOLLOWER, DIRECTORY];

/// The configs of a topic that list its throttled replicas.
pub const REPLICA_LIST_CONFIGS: [&str; 2] = [LEADER.replicas, FOLLOWER.replicas];

/// The prefix of the partition number that marks each owner's throttled-replica entries.
pub const RESIZE_MARK: &str = "0";
pub const REBALANCE_MARK: &str = "00";
pub const CONTROLLER_MARK: &str = "000";

/// Returns a number's leading zeros, which identify the throttle's owner.
pub fn owner_marker(number: &str) -> &str {
    &number[..number
        .len()
        .saturating_sub(number.trim_start_matches('0').len().max(1))]
}

pub fn has_marker(owner: &str, entry: &str) -> bool {
    entry
        .split_once(':')
        .is_some_and(|(partition, _)| owner_marker(partition) == owner)
}

/// Parses a `partition:broker` entry of a throttled replica list.
pub fn parse_entry(entry: &str) -> Option<(i32, i32)> {
    let (partition, broker) = entry.split_once(':')?;
    partition.parse().ok().zip(broker.parse().ok())
}

pub fn entries(list: &str) -> impl Iterator<Item = &str> {
    list.split(',')
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
}

/// Returns whether the throttled replica list is `*`, which cannot be combined with marked entries.
pub fn is_wildcard(list: &str) -> bool {
    entries(list).any(|entry| entry == "*")
}

/// Returns each broker that sends or receives a copy when a partition's replicas change.
pub fn senders_and_receivers(from: &[i32], to: &[i32]) -> Vec<(i32, ThrottleSide)> {
    let receivers: Vec<(i32, ThrottleSide)> = to
        .iter()
        .filter(|id| !from.contains(id))
        .map(|id| (*id, FOLLOWER))
        .collect();
    if receivers.is_empty() {
        receivers
    } else {
        from.iter()
            .map(|id| (*id, LEADER))
            .chain(receivers)
            .collect()
    }
}
