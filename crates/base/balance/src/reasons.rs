//! The reasons why a partition moves or a problem cannot be fixed, and their messages.

use std::fmt;

/// A load metric that the planner balances.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LoadMetric {
    Leaders,
    /// The produce rate of the partitions that a broker leads.
    LeaderTraffic,
    Bytes,
    /// The produce rate of all replicas on a broker.
    Traffic,
    Replicas,
    /// The disk usage of one broker's volumes.
    Directories,
}

impl fmt::Display for LoadMetric {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            LoadMetric::Leaders => "leaders",
            LoadMetric::LeaderTraffic => "the traffic of leaders",
            LoadMetric::Bytes => "bytes",
            LoadMetric::Traffic => "traffic",
            LoadMetric::Replicas => "replicas",
            LoadMetric::Directories => "directories",
        })
    }
}

/// The reason for a partition move, ordered from most to least urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    BrokerDown(i32),
    DiskFailed(i32),
    VolumeFull(i32),
    Racks,
    Election,
    Skew(LoadMetric),
    /// An earlier run started the move, and the original reason is unknown.
    Resumed,
}

impl Reason {
    pub fn is_replica_repair(self) -> bool {
        matches!(self, Reason::BrokerDown(_) | Reason::DiskFailed(_))
    }

    /// Returns the machine-readable name.
    pub fn kind(self) -> &'static str {
        match self {
            Reason::BrokerDown(_) => "brokerDown",
            Reason::DiskFailed(_) => "diskFailed",
            Reason::VolumeFull(_) => "volumeFull",
            Reason::Racks => "racks",
            Reason::Election => "election",
            Reason::Skew(LoadMetric::Leaders) => "leaders",
            Reason::Skew(LoadMetric::LeaderTraffic) => "leaderTraffic",
            Reason::Skew(LoadMetric::Bytes) => "bytes",
            Reason::Skew(LoadMetric::Traffic) => "traffic",
            Reason::Skew(LoadMetric::Replicas) => "replicas",
            Reason::Skew(LoadMetric::Directories) => "directories",
            Reason::Resumed => "resumed",
        }
    }
}

impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Reason::BrokerDown(id) => write!(f, "broker {id} is down"),
            Reason::DiskFailed(id) => write!(f, "offline on broker {id}"),
            Reason::VolumeFull(id) => write!(f, "full volume on broker {id}"),
            Reason::Racks => f.write_str("spread over racks"),
            Reason::Election => f.write_str("elect preferred leader"),
            Reason::Skew(measure) => write!(f, "even out {measure}"),
            Reason::Resumed => f.write_str("begun by an earlier run"),
        }
    }
}

/// Why a move is not planned, not begun or not finished.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Cause {
    TooManyDown,
    Down(i32),
    Silent(i32),
    Failed(i32),
    Cordoned(i32),
    Full(i32),
    NoRack(i32),
    Returned(i32),
    OthersMove,
    Waiting,
    Moving,
    Healing,
    NoLeader,
    OutOfSync,
    MinIsr,
    ThrottlesAll,
    Unreadable,
    Refused,
    Cooldown,
    Excluded,
    NoBroker,
    DiskLimit,
    NoRoom,
    OtherFiles,
    Racks,
    NoFit,
    Changed,
    Stopped,
    Deleted,
    NotElected,
}

impl Cause {
    /// Returns the machine-readable name, a "because" clause, and advice. `#` is the broker id.
    fn words(self) -> (&'static str, &'static str, &'static str) {
        match self {
            Cause::TooManyDown => (
                "tooManyDown",
                "over a third of the brokers are down",
                "check the network and start them; decommission those that are gone for good",
            ),
            Cause::Down(_) => (
                "brokerDown",
                "broker # is down",
                "start or replace it; if enough other brokers remain, you can run 'ottla cluster \
                 decommission --id #'",
            ),
            Cause::Silent(_) => (
                "brokerSilent",
                "broker # does not describe its disks",
                "'ottla health' says more",
            ),
            Cause::Failed(_) => (
                "diskFailed",
                "broker # has a disk or replicas offline",
                "repair the disk, and restart the broker",
            ),
            Cause::Cordoned(_) => (
                "cordoned",
                "broker # is cordoned",
                "'ottla cluster add-broker --id #' opens it",
            ),
            Cause::Full(_) => (
                "volumeFull",
                "the volume of broker # has filled up",
                "add space, or lower retention",
            ),
            Cause::NoRack(_) => (
                "noRack",
                "broker # has no rack, but other brokers have one",
                "set its broker.rack, or add --disable-rack-aware",
            ),
            Cause::Returned(_) => ("returned", "the replica on broker # is back", ""),
            Cause::OthersMove => (
                "othersMove",
                "somebody else is moving partitions",
                "wait for those moves; 'kafka-reassign-partitions --list' shows them",
            ),
            Cause::Waiting => (
                "waiting",
                "the balancer first waits to see whether that lasts",
                "",
            ),
            Cause::Moving => (
                "moving",
                "a move is under way there",
                "wait until it has ended",
            ),
            Cause::Healing => ("healing", "lost replicas go first", ""),
            Cause::NoLeader => (
                "noLeader",
                "there is no leader to copy from",
                "start a broker that has the records",
            ),
            Cause::OutOfSync => (
                "outOfSync",
                "a replica is not in sync",
                "wait until it has caught up",
            ),
            Cause::MinIsr => (
                "minIsr",
                "a move would refuse acks=all",
                "lower the topic's min.insync.replicas to its replication factor",
            ),
            Cause::ThrottlesAll => (
                "throttlesAll",
                "the topic throttles all its replicas with *",
                "delete its configs *.replication.throttled.replicas",
            ),
            Cause::Unreadable => (
                "unreadable",
                "the topic's configs cannot be read",
                "use a login that has DescribeConfigs on it",
            ),
            Cause::Refused => (
                "refused",
                "the last try has failed",
                "it is tried again after a minute",
            ),
            Cause::Cooldown => ("resting", "a partition moves at most once in 6 hours", ""),
            Cause::Excluded => ("excluded", "the topic is excluded", ""),
            Cause::NoBroker => (
                "noBroker",
                "no other broker can take a replica",
                "add a broker, or uncordon one",
            ),
            Cause::DiskLimit => (
                "diskLimit",
                "the copies would exceed the disk limit, so partitions stay under-replicated",
                "repair the broker, add space or a broker, or lower retention",
            ),
            Cause::NoRoom => (
                "noRoom",
                "no other volume has enough room",
                "add space or a broker, or lower retention",
            ),
            Cause::OtherFiles => (
                "otherFiles",
                "files other than replicas fill it",
                "delete them, or add space",
            ),
            Cause::Racks => (
                "racks",
                "a move would worsen the spread over the racks",
                "give all racks the same number of brokers",
            ),
            Cause::NoFit => (
                "noFit",
                "no move of a partition would help enough",
                "give the largest or busiest topic more partitions",
            ),
            Cause::Changed => (
                "changed",
                "somebody else has cancelled or changed the assignment",
                "",
            ),
            Cause::Stopped => (
                "stopped",
                "somebody else has cancelled or changed another move of the plan",
                "",
            ),
            Cause::Deleted => ("deleted", "the topic was deleted", ""),
            Cause::NotElected => (
                "notElected",
                "the preferred leader could not be elected",
                "kafka-leader-election tries it again",
            ),
        }
    }

    fn with_broker(self, text: &str) -> String {
        use Cause::{Cordoned, Down, Failed, Full, NoRack, Returned, Silent};
        match self {
            Down(id) | Silent(id) | Failed(id) | Cordoned(id) | Full(id) | NoRack(id)
            | Returned(id) => text.replace('#', &id.to_string()),
            _ => text.to_owned(),
        }
    }

    /// Returns the machine-readable name.
    pub fn kind(self) -> &'static str {
        self.words().0
    }

    pub fn advice(self) -> Option<String> {
        Some(self.with_broker(self.words().2)).filter(|advice| !advice.is_empty())
    }

    /// Returns the advice for the controller's built-in balancer, which has no command-line flags
    /// and gets reports only from ottla brokers.
    pub fn controller_advice(self) -> Option<String> {
        match self {
            Cause::NoRack(_) => Some("set its broker.rack".to_owned()),
            Cause::DiskLimit => self
                .advice()
                .map(|advice| format!("{advice}; the limit is balancer.disk.max.percent")),
            Cause::Silent(_) => Some(
                "see 'ottla health'; with Apache Kafka's brokers or an earlier ottla, use 'ottla \
                 cluster rebalance --continuous'"
                    .to_owned(),
            ),
            _ => self.advice(),
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.with_broker(self.words().1))
    }
}

/// A problem that a plan leaves unfixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// A move is needed for this reason, but is not possible.
    Unfixed(Reason),
    /// Rack, leader and load balancing were skipped.
    Paused,
    /// A broker is excluded from balancing.
    LeftOut,
}

impl ProblemKind {
    /// Returns the machine-readable name.
    pub fn name(self) -> &'static str {
        match self {
            ProblemKind::Unfixed(reason) => reason.kind(),
            ProblemKind::Paused => "paused",
            ProblemKind::LeftOut => "leftOut",
        }
    }

    /// Returns whether the problem is more serious than load skew.
    pub fn is_serious(self) -> bool {
        !matches!(
            self,
            ProblemKind::Unfixed(Reason::Skew(_)) | ProblemKind::LeftOut
        )
    }
}

/// A problem that the plan cannot fix, and why.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlanProblem {
    pub kind: ProblemKind,
    pub cause: Cause,
    /// The number of affected partitions, and the name of the first.
    pub partitions: Option<(usize, String)>,
}

impl fmt::Display for PlanProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            ProblemKind::Unfixed(Reason::BrokerDown(id)) => {
                write!(f, "broker {id} is down, and its replicas are not replaced")
            }
            ProblemKind::Unfixed(Reason::DiskFailed(id)) => write!(
                f,
                "broker {id} has replicas offline, and they are not replaced"
            ),
            ProblemKind::Unfixed(Reason::VolumeFull(id)) => {
                write!(f, "a volume of broker {id} stays too full")
            }
            ProblemKind::Unfixed(Reason::Racks) => {
                f.write_str("partitions stay unevenly spread over the racks")
            }
            ProblemKind::Unfixed(Reason::Skew(measure)) => {
                write!(f, "nothing has evened out the {measure} yet")
            }
            ProblemKind::Unfixed(Reason::Election | Reason::Resumed) | ProblemKind::Paused => {
                f.write_str("nothing is rebalanced")
            }
            ProblemKind::LeftOut => f.write_str("a broker is left out"),
        }?;

        write!(f, ", because {}", self.cause)?;
        match &self.partitions {
            None => Ok(()),
            Some((1, name)) => write!(f, " ({name})"),
            Some((count, name)) => write!(f, " ({name} and {} more)", count - 1),
        }
    }
}
