//! A topology's topics and stores without its closures, for the group protocol and the runtime.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;

use ottla_wire::common::pattern::Pattern;

use crate::error::StreamsError;
use crate::format::KeyWindowing;
use crate::partitioner::AnyPartitioner;

/// An application's sub-topologies, topics and stores. Topic names are fully qualified.
#[derive(Clone, Debug, Default)]
pub(crate) struct Description {
    pub application_id: String,
    /// Indexed by sub-topology id. Like in Java, global tables are assigned ids too.
    pub subtopologies: Vec<Subtopology>,
    /// Every topic that an operator writes, except changelogs.
    pub sinks: Vec<TopicDescription>,
    /// Includes unused stores, which no sub-topology lists.
    pub stores: Vec<StoreDescription>,
    pub registers: Vec<RegisterDescription>,
}

/// A set of operators that are connected directly, without an intermediate topic.
#[derive(Clone, Debug, Default)]
pub(crate) struct Subtopology {
    /// Whether it feeds a global table. Each process then runs all partitions outside the group,
    /// with one shared `ByteStore`.
    pub global: bool,
    /// The input topics, which tasks refer to by index.
    pub inputs: Vec<TopicDescription>,
    /// Indexes into `Description::sinks`.
    pub sinks: Vec<usize>,
    /// Indexes into `Description::stores`.
    pub stores: Vec<usize>,
    /// Groups of indexes into `inputs` that must have the same number of partitions.
    pub copartitioned: Vec<Vec<usize>>,
    /// How far behind their stream time the operators upstream of its repartition topics emit.
    pub delay_ms: i64,
}

#[derive(Clone, Debug)]
pub(crate) struct TopicDescription {
    pub name: String,
    pub naming: Naming,
    /// Whether this is a repartition topic.
    pub internal: bool,
    /// The user-specified partition count of a repartition topic.
    pub partitions: Option<i32>,
    /// The kind of window in the topic's keys.
    pub shape: KeyWindowing,
    /// An input's custom partitioner. `None` means murmur2.
    pub partitioner: Option<AnyPartitioner>,
}

/// How to interpret a `TopicDescription`'s name. Only `Fixed` is a real topic name.
#[derive(Clone, Debug)]
pub(crate) enum Naming {
    Fixed,
    /// A pattern subscription. A task gets one more input for each matching topic.
    Pattern(Pattern),
    /// A sink whose topic is chosen per record.
    Chosen,
}

impl Subtopology {
    /// Returns the inputs' custom partitioner. `check_partitioners` ensures that they share it.
    pub(crate) fn partitioner(&self) -> Option<&AnyPartitioner> {
        self.inputs.first()?.partitioner.as_ref()
    }

    /// Rejects inputs that share state but have different partitioners.
    pub(crate) fn check_partitioners(&self) -> Result<(), String> {
        match self
            .inputs
            .iter()
            .find(|input| input.partitioner.as_ref() != self.partitioner())
        {
            Some(other) if !self.stores.is_empty() => Err(format!(
                "{} and {} share a join or a store, but have different partitioners; use clones of \
                 the same partitioner, with Topic::partitioner or repartition_by, or repartition \
                 both",
                self.inputs[0].name, other.name
            )),
            _ => Ok(()),
        }
    }
}

impl TopicDescription {
    /// A user topic with the default partitioner.
    pub(crate) fn external(name: &str, shape: KeyWindowing) -> TopicDescription {
        TopicDescription {
            name: name.to_owned(),
            naming: Naming::Fixed,
            internal: false,
            partitions: None,
            shape,
            partitioner: None,
        }
    }

    pub(crate) fn configs(&self) -> Vec<(&'static str, String)> {
        [
            ("cleanup.policy", "delete"),
            ("message.timestamp.type", "CreateTime"),
            ("retention.ms", "-1"),
            ("segment.bytes", "52428800"),
        ]
        .map(|(name, value)| (name, value.to_owned()))
        .into()
    }
}

/// The store type, which determines its key layout and changelog format.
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
    /// The still unmatched records of a left or outer join.
    Unmatched,
    Suppression,
}

impl StoreKind {
    /// Returns whether rows expire as stream time advances.
    pub(crate) fn expires(self) -> bool {
        matches!(
            self,
            StoreKind::Windows { .. } | StoreKind::Sessions | StoreKind::JoinWindows
        )
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Changelog {
    None,
    /// A dedicated changelog topic, with one partition per task.
    Own(String),
    /// The table's source topic, which must be restored only up to the committed offset.
    Source(String),
}

#[derive(Clone, Debug)]
pub(crate) struct StoreDescription {
    pub name: String,
    pub kind: StoreKind,
    pub changelog: Changelog,
    /// The topic name passed to the serdes: the changelog's, even if logging is off.
    pub format_topic: String,
    pub cached: bool,
    pub retention_ms: i64,
    /// Extra retention beyond Java's, for rows that an open window still needs.
    pub slack_ms: i64,
    /// The highest timestamp in any of the store's keys.
    pub time: Register,
    /// Behind a repartition, the held-back `time` by which rows expire.
    pub expiry_time: Register,
    /// A lower bound on the timestamps in the time index.
    pub oldest: Register,
}

impl StoreDescription {
    /// The configs of the store's own changelog, except its retention.
    pub(crate) fn configs(&self) -> Vec<(&'static str, String)> {
        let policy = match self.kind {
            StoreKind::KeyValue
            | StoreKind::Unmatched
            | StoreKind::Suppression
            | StoreKind::Versioned => "compact",
            StoreKind::Windows { .. } | StoreKind::Sessions => "compact,delete",
            StoreKind::JoinWindows => "delete",
        };
        vec![
            ("cleanup.policy", policy.to_owned()),
            ("message.timestamp.type", "CreateTime".to_owned()),
        ]
    }

    /// Returns the name of the topic config that controls the changelog's retention.
    pub(crate) fn retention_config(&self) -> Option<&'static str> {
        if self.kind == StoreKind::Versioned {
            Some("min.compaction.lag.ms")
        } else {
            self.kind.expires().then_some("retention.ms")
        }
    }
}

/// Identifies a per-task `i64` of an operator, by its index in `Description::registers`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Register(pub usize);

/// An operator's stream time, which `barriers.rs` may hold back.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamClock {
    pub time: Register,
    /// The largest timestamp that has reached the operator while its task held back stream time.
    pub seen: Register,
}

#[derive(Clone, Debug)]
pub(crate) struct RegisterDescription {
    /// Named registers are committed with the offsets, and must never decrease.
    pub name: Option<String>,
    pub initial: i64,
}

impl Description {
    /// Derives every topic's partition count from those of the external topics, as a broker does.
    pub(crate) fn partition_counts(
        &self,
        external: impl Fn(&str) -> usize,
    ) -> Result<HashMap<String, usize>, StreamsError> {
        let topics = || {
            self.subtopologies
                .iter()
                .flat_map(|subtopology| &subtopology.inputs)
                .chain(&self.sinks)
        };
        let fixed = |topic: &TopicDescription| {
            if topic.internal {
                topic.partitions.map(|count| count as usize)
            } else {
                Some(external(&topic.name))
            }
        };

        let mut counts: HashMap<_, _> = topics()
            .filter_map(|topic| Some((topic.name.clone(), fixed(topic)?)))
            .collect();

        // Sinks are in dependency order, so upstream partition counts are already known.
        for (at, topic) in self
            .sinks
            .iter()
            .enumerate()
            .filter(|(_, topic)| fixed(topic).is_none())
        {
            let writers = self
                .subtopologies
                .iter()
                .filter(|subtopology| subtopology.sinks.contains(&at));
            let count = writers
                .flat_map(|writer| &writer.inputs)
                .filter_map(|input| counts.get(&input.name).copied())
                .max();
            counts.insert(topic.name.clone(), count.unwrap_or(1));
        }

        for subtopology in &self.subtopologies {
            for group in &subtopology.copartitioned {
                let members = || group.iter().map(|input| &subtopology.inputs[*input]);
                let count = members()
                    .find_map(fixed)
                    .or(members().map(|topic| counts[&topic.name]).max())
                    .unwrap_or(1);

                if members().filter_map(fixed).any(|other| other != count) {
                    let list: Vec<_> = members()
                        .filter_map(|topic| Some(format!("{} has {}", topic.name, fixed(topic)?)))
                        .collect();
                    let list = list.join(", ");
                    return Err(StreamsError::Topology(format!(
                        "joined topics need the same number of partitions, but {list}; repartition \
                         one"
                    )));
                }
                counts.extend(members().map(|topic| (topic.name.clone(), count)));
            }
        }

        Ok(counts)
    }

    pub(crate) fn has_repartitions(&self) -> bool {
        self.sinks.iter().any(|sink| sink.internal)
    }

    /// Returns the sub-topologies that write the repartition topics of `readers`.
    pub(crate) fn writers_of(&self, readers: &BTreeSet<usize>) -> BTreeSet<usize> {
        let is_read = |sink: &usize| {
            let mut inputs = readers
                .iter()
                .flat_map(|id| &self.subtopologies[*id].inputs);
            inputs.any(|input| input.internal && input.name == self.sinks[*sink].name)
        };
        (0..self.subtopologies.len())
            .filter(|id| self.subtopologies[*id].sinks.iter().any(is_read))
            .collect()
    }

    /// Returns the sub-topology that reads each topic, and whether it is a repartition topic.
    pub(crate) fn readers_by_topic(&self) -> BTreeMap<String, (usize, bool)> {
        let mut readers = BTreeMap::new();
        for (id, subtopology) in self.subtopologies.iter().enumerate() {
            for input in &subtopology.inputs {
                readers.insert(input.name.clone(), (id, input.internal));
            }
        }
        readers
    }

    /// The indexes of the store with this name, and of its sub-topology.
    pub(crate) fn store(&self, name: &str) -> Option<(usize, usize)> {
        self.subtopologies
            .iter()
            .enumerate()
            .find_map(|(id, subtopology)| {
                subtopology
                    .stores
                    .iter()
                    .find(|store| self.stores[**store].name == name)
                    .map(|store| (*store, id))
            })
    }
}

impl fmt::Display for Description {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (id, subtopology) in self.subtopologies.iter().enumerate() {
            writeln!(
                f,
                "Sub-topology: {id}{}",
                if subtopology.global { " (global)" } else { "" }
            )?;
            subtopology
                .inputs
                .iter()
                .try_for_each(|input| writeln!(f, "  Source: {}", input.name))?;
            subtopology
                .stores
                .iter()
                .try_for_each(|store| writeln!(f, "  Store: {}", self.stores[*store].name))?;
            subtopology
                .sinks
                .iter()
                .try_for_each(|sink| writeln!(f, "  Sink: {}", self.sinks[*sink].name))?;
        }

        Ok(())
    }
}
