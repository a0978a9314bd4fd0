//! A topology without its closures: the topics and stores that the group and the runtime must know.

use std::collections::HashMap;
use std::fmt;

use ottla_wire::common::pattern::Pattern;

use crate::error::StreamsError;
use crate::format::Shape;
use crate::partitioner::AnyPartitioner;

/// The sub-topologies, topics and stores of an application. All topic names are complete.
#[derive(Clone, Debug, Default)]
pub(crate) struct Description {
    pub application_id: String,
    /// The index is the sub-topology's id. As in Java, global tables use up ids too.
    pub subtopologies: Vec<Subtopology>,
    /// Every topic that an operator writes, except changelogs.
    pub sinks: Vec<TopicDescription>,
    /// Also those that turned out not to be needed, which no sub-topology lists.
    pub stores: Vec<StoreDescription>,
    pub registers: Vec<RegisterDescription>,
}

/// Operators that pass records to each other without a topic between them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subtopology {
    /// It fills one global table. It is not part of the group: each process runs a task for every
    /// partition, and all those tasks share one `ByteStore`.
    pub global: bool,
    /// A task names its inputs by their index here.
    pub inputs: Vec<TopicDescription>,
    /// Indexes into `Description::sinks`.
    pub sinks: Vec<usize>,
    /// Indexes into `Description::stores`.
    pub stores: Vec<usize>,
    /// Groups of indexes into `inputs` that must have the same number of partitions.
    pub copartitioned: Vec<Vec<usize>>,
}

#[derive(Clone, Debug)]
pub(crate) struct TopicDescription {
    pub name: String,
    pub naming: Naming,
    /// It is a repartition topic.
    pub internal: bool,
    /// The number of partitions that the user gave a repartition topic.
    pub partitions: Option<i32>,
    /// The window in its keys.
    pub shape: Shape,
    /// What has placed the keys of an input, if not murmur2.
    pub partitioner: Option<AnyPartitioner>,
}

/// What the name in a `TopicDescription` is. Only a fixed one is valid for a topic.
#[derive(Clone, Debug)]
pub(crate) enum Naming {
    Fixed,
    /// An input that stands for all topics that match. A task has one more input for each of them.
    Pattern(Pattern),
    /// A sink whose records each name their topic.
    Chosen,
}

impl Subtopology {
    /// What places the keys of its stores, if not murmur2. `check_partitioners` sees that its
    /// inputs agree.
    pub(crate) fn partitioner(&self) -> Option<&AnyPartitioner> {
        self.inputs.first()?.partitioner.as_ref()
    }

    /// Refuses inputs that share state while their equal keys may be in different tasks.
    pub(crate) fn check_partitioners(&self) -> Result<(), String> {
        match self.inputs.iter().find(|input| input.partitioner.as_ref() != self.partitioner()) {
            Some(other) if !self.stores.is_empty() => Err(format!(
                "{} and {} meet in a join or a store, but have different partitioners; give both clones of one, with \
                 Topic::partitioner or repartition_by, or send both through repartition",
                self.inputs[0].name, other.name
            )),
            _ => Ok(()),
        }
    }
}

impl TopicDescription {
    /// A topic of the user's, with its keys placed by murmur2.
    pub(crate) fn external(name: &str, shape: Shape) -> TopicDescription {
        TopicDescription { name: name.to_owned(), naming: Naming::Fixed, internal: false, partitions: None, shape, partitioner: None }
    }

    /// The configs of a repartition topic.
    pub(crate) fn configs(&self) -> Vec<(&'static str, String)> {
        [("cleanup.policy", "delete"), ("message.timestamp.type", "CreateTime"), ("retention.ms", "-1"), ("segment.bytes", "52428800")]
            .map(|(name, value)| (name, value.to_owned()))
            .into()
    }
}

/// Decides the layout of a store's keys and the bytes of its changelog.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StoreKind {
    KeyValue,
    /// Keeps the versions of each key for `retention_ms`.
    Versioned,
    Windows {
        size_ms: i64,
    },
    Sessions,
    /// One side of a join of two streams.
    JoinWindows,
    /// The records of a left or outer join that have found no partner yet.
    Unmatched,
    Suppression,
}

impl StoreKind {
    /// Returns whether each row is dropped once the store's time is far enough past it.
    pub(crate) fn expires(self) -> bool {
        matches!(self, StoreKind::Windows { .. } | StoreKind::Sessions | StoreKind::JoinWindows)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Changelog {
    None,
    /// An internal topic. The partition is the task's.
    Own(String),
    /// The table's source topic, which must be restored only up to the committed offset.
    Source(String),
}

#[derive(Clone, Debug)]
pub(crate) struct StoreDescription {
    pub name: String,
    pub kind: StoreKind,
    pub changelog: Changelog,
    /// The topic that the store's formats are told: its changelog, even if it has none.
    pub format_topic: String,
    pub cached: bool,
    pub retention_ms: i64,
    /// How much longer than Java the store keeps a window, because an open window still needs it.
    pub slack_ms: i64,
    /// The largest time in a key.
    pub time: Register,
    /// No entry of the time index is older than this.
    pub oldest: Register,
}

impl StoreDescription {
    /// The configs of the store's own changelog, except its retention.
    pub(crate) fn configs(&self) -> Vec<(&'static str, String)> {
        let policy = match self.kind {
            StoreKind::KeyValue | StoreKind::Unmatched | StoreKind::Suppression | StoreKind::Versioned => "compact",
            StoreKind::Windows { .. } | StoreKind::Sessions => "compact,delete",
            StoreKind::JoinWindows => "delete",
        };
        vec![("cleanup.policy", policy.to_owned()), ("message.timestamp.type", "CreateTime".to_owned())]
    }

    /// The config that keeps old rows in the store's own changelog.
    pub(crate) fn retention_config(&self) -> Option<&'static str> {
        if self.kind == StoreKind::Versioned { Some("min.compaction.lag.ms") } else { self.kind.expires().then_some("retention.ms") }
    }
}

/// A number that each task keeps for an operator: an index into `Description::registers`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Register(pub usize);

#[derive(Clone, Debug)]
pub(crate) struct RegisterDescription {
    /// A register with a name is committed with the offsets, and may only grow.
    pub name: Option<String>,
    pub initial: i64,
}

impl Description {
    /// The number of partitions of each topic that is read or written, as a broker works it out from
    /// those of the topics that are not internal.
    pub(crate) fn partition_counts(&self, external: impl Fn(&str) -> usize) -> Result<HashMap<String, usize>, StreamsError> {
        let topics = || self.subtopologies.iter().flat_map(|subtopology| &subtopology.inputs).chain(&self.sinks);
        let fixed = |topic: &TopicDescription| {
            if topic.internal { topic.partitions.map(|count| count as usize) } else { Some(external(&topic.name)) }
        };
        let mut counts: HashMap<_, _> = topics().filter_map(|topic| Some((topic.name.clone(), fixed(topic)?))).collect();
        // A repartition topic comes after the topics that its writer reads.
        for (at, topic) in self.sinks.iter().enumerate().filter(|(_, topic)| fixed(topic).is_none()) {
            let writers = self.subtopologies.iter().filter(|subtopology| subtopology.sinks.contains(&at));
            let count = writers.flat_map(|writer| &writer.inputs).filter_map(|input| counts.get(&input.name).copied()).max();
            counts.insert(topic.name.clone(), count.unwrap_or(1));
        }
        for subtopology in &self.subtopologies {
            for group in &subtopology.copartitioned {
                let members = || group.iter().map(|input| &subtopology.inputs[*input]);
                let count = members().find_map(fixed).or(members().map(|topic| counts[&topic.name]).max()).unwrap_or(1);
                if members().filter_map(fixed).any(|other| other != count) {
                    let list: Vec<_> = members().filter_map(|topic| Some(format!("{} has {}", topic.name, fixed(topic)?))).collect();
                    let list = list.join(", ");
                    return Err(StreamsError::Topology(format!(
                        "joined topics need the same number of partitions, but {list}; repartition one"
                    )));
                }
                counts.extend(members().map(|topic| (topic.name.clone(), count)));
            }
        }
        Ok(counts)
    }

    /// The indexes of the store with this name, and of its sub-topology.
    pub(crate) fn store(&self, name: &str) -> Option<(usize, usize)> {
        self.subtopologies.iter().enumerate().find_map(|(id, subtopology)| {
            subtopology.stores.iter().find(|store| self.stores[**store].name == name).map(|store| (*store, id))
        })
    }
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, subtopology) in self.subtopologies.iter().enumerate() {
            writeln!(f, "Sub-topology: {id}{}", if subtopology.global { " (global)" } else { "" })?;
            subtopology.inputs.iter().try_for_each(|input| writeln!(f, "  Source: {}", input.name))?;
            subtopology.stores.iter().try_for_each(|store| writeln!(f, "  Store: {}", self.stores[*store].name))?;
            subtopology.sinks.iter().try_for_each(|sink| writeln!(f, "  Sink: {}", self.sinks[*sink].name))?;
        }
        Ok(())
    }
}
