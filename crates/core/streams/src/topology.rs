//! Collects operators, topics and stores, checks them, and splits them into sub-topologies.

use std::cell::{RefCell, RefMut};
use std::collections::HashSet;
use std::fmt;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use ottla_client_core::producer::murmur2;
use ottla_wire::common::topic_name;

use crate::description::{
    Changelog, Description, Register, RegisterDescription, StoreDescription, StoreKind,
    StreamClock, Subtopology, TopicDescription,
};
use crate::error::StreamsError;
use crate::plan::{BufferingHook, EntryPoints, Plan, Source, StoreHooks, Timer};
use crate::stores::expire;

/// A flag that downstream operators can set while the topology is being built.
#[derive(Clone, Default)]
pub(crate) struct Flag(Arc<AtomicBool>);

impl Flag {
    pub(crate) fn new(on: bool) -> Flag {
        Flag(Arc::new(on.into()))
    }

    pub(crate) fn set(&self) {
        self.0.store(true, Ordering::Relaxed);
    }

    pub(crate) fn clear(&self) {
        self.0.store(false, Ordering::Relaxed);
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

#[derive(Default)]
pub(crate) struct Node {
    parents: Vec<usize>,
    /// The operators that write this operator's input repartition topic.
    pub writers: Vec<usize>,
    /// A union-find link towards the first operator of its sub-topology.
    leader: usize,
    /// Set if a downstream left or outer join needs null-key records.
    pub keeps_null_keys: Flag,
    /// How far behind its stream time the timestamps of all its results can be.
    pub delay_ms: i64,
    uncached: bool,
}

pub(crate) struct Input {
    pub node: usize,
    pub topic: TopicDescription,
    pub global: bool,
    pub source: Source,
}

pub(crate) struct StoreSpec {
    pub node: usize,
    pub description: StoreDescription,
    pub used: Flag,
    /// The error to report if the store turns out to be used.
    pub problem: Option<String>,
    pub hooks: StoreHooks,
}

#[derive(Default)]
pub(crate) struct Builder {
    pub application_id: String,
    pub nodes: Vec<Node>,
    pub inputs: Vec<Input>,
    pub sinks: Vec<(usize, TopicDescription)>,
    pub stores: Vec<StoreSpec>,
    pub timers: Vec<(usize, Timer)>,
    pub waiting: Vec<(usize, BufferingHook)>,
    pub endings: Vec<(usize, crate::plan::TimeHook)>,
    pub async_queues: usize,
    registers: Vec<RegisterDescription>,
    copartitioned: Vec<[usize; 2]>,
    problem: Option<String>,
}

/// An application's operator graph. It is defined by a function that takes `&Topology`, which runs
/// once before processing starts.
#[doc(alias = "StreamsBuilder")]
pub struct Topology(Rc<RefCell<Builder>>);

/// The topics and stores of a topology. Its `Display` lists them by sub-topology.
#[derive(Clone, Debug)]
pub struct TopologyDescription(Arc<Description>);

impl Topology {
    /// Checks a topology without running it.
    pub fn describe(
        application_id: &str,
        topology: impl FnOnce(&Topology),
    ) -> Result<TopologyDescription, StreamsError> {
        Ok(TopologyDescription(
            Topology::build(application_id, topology)?
                .description
                .clone(),
        ))
    }

    pub(crate) fn build(
        application_id: &str,
        topology: impl FnOnce(&Topology),
    ) -> Result<Arc<Plan>, StreamsError> {
        let app = Topology(Rc::new(RefCell::new(Builder {
            application_id: application_id.to_owned(),
            ..Builder::default()
        })));
        topology(&app);
        app.0
            .take()
            .finish()
            .map(Arc::new)
            .map_err(StreamsError::Topology)
    }

    pub(crate) fn share(&self) -> Topology {
        Topology(self.0.clone())
    }

    pub(crate) fn builder(&self) -> RefMut<'_, Builder> {
        self.0.borrow_mut()
    }
}

impl fmt::Debug for Topology {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Topology").finish_non_exhaustive()
    }
}

impl Builder {
    /// Records a topology error. Only the first is reported.
    pub(crate) fn refuse(&mut self, problem: String) {
        self.problem.get_or_insert(problem);
    }

    pub(crate) fn node(&mut self, parents: &[usize]) -> usize {
        let node = self.nodes.len();
        self.nodes.push(Node {
            parents: parents.to_vec(),
            leader: node,
            ..Node::default()
        });
        parents.iter().for_each(|parent| self.link(node, *parent));
        node
    }

    /// Puts two operators into one sub-topology.
    pub(crate) fn link(&mut self, a: usize, b: usize) {
        let a = self.leader(a);
        let b = self.leader(b);
        self.nodes[a.max(b)].leader = a.min(b);
    }

    /// Like `link`, and requires their source topics to be co-partitioned.
    pub(crate) fn copartition(&mut self, a: usize, b: usize) {
        self.link(a, b);
        self.copartitioned.push([a, b]);
    }

    fn leader(&self, mut node: usize) -> usize {
        while self.nodes[node].leader != node {
            node = self.nodes[node].leader;
        }
        node
    }

    /// The operator and all upstream ones, across repartitions if `across`.
    pub(crate) fn ancestors(&self, node: usize, across: bool) -> HashSet<usize> {
        let mut found = HashSet::new();
        let mut pending = vec![node];
        while let Some(node) = pending.pop() {
            if found.insert(node) {
                pending.extend(
                    self.nodes[node]
                        .parents
                        .iter()
                        .chain(self.nodes[node].writers.iter().filter(|_| across)),
                );
            }
        }
        found
    }

    /// Disables caches upstream of a joined table. Otherwise the join could read a row before
    /// receiving its change event, making results depend on commit timing.
    pub(crate) fn disable_upstream_caches(&mut self, node: usize) {
        self.ancestors(node, false)
            .into_iter()
            .for_each(|node| self.nodes[node].uncached = true);
    }

    pub(crate) fn keep_null_keys(&mut self, node: usize) {
        self.ancestors(node, true)
            .into_iter()
            .for_each(|node| self.nodes[node].keeps_null_keys.set());
    }

    pub(crate) fn internal_name(&self, name: &str) -> String {
        format!("{}-{name}", self.application_id)
    }

    /// Adds a register that resets to `initial` on restart.
    pub(crate) fn volatile_register(&mut self, initial: i64) -> Register {
        self.registers.push(RegisterDescription {
            name: None,
            initial,
        });
        Register(self.registers.len() - 1)
    }

    /// Adds a register that is committed in the offset metadata under this name, as in Java.
    pub(crate) fn named(&mut self, name: String, initial: i64) -> Register {
        self.registers.push(RegisterDescription {
            name: Some(name),
            initial,
        });
        Register(self.registers.len() - 1)
    }

    /// Adds a committed register. Its name is hashed, because offset metadata is limited to 4 KB.
    pub(crate) fn durable_register(&mut self, owner: &str, role: &str, initial: i64) -> Register {
        self.named(
            format!("@{:08x}", murmur2(format!("{owner}/{role}").as_bytes())),
            initial,
        )
    }

    pub(crate) fn clock(&mut self, owner: &str, role: &str) -> StreamClock {
        StreamClock {
            time: self.durable_register(owner, role, -1),
            seen: self.durable_register(owner, &format!("{role} seen"), -1),
        }
    }

    /// Adds a store with its own changelog to the operator `node`, and returns its index.
    pub(crate) fn store(
        &mut self,
        node: usize,
        name: &str,
        kind: StoreKind,
        retention_ms: i64,
    ) -> usize {
        let topic = self.internal_name(&format!("{name}-changelog"));
        let description = StoreDescription {
            name: name.to_owned(),
            kind,
            changelog: Changelog::Own(topic.clone()),
            format_topic: topic,
            cached: false,
            retention_ms,
            slack_ms: i64::from(kind == StoreKind::Versioned),
            time: self.durable_register(name, "store", -1),
            expiry_time: self.durable_register(name, "expiry", -1),
            oldest: self.volatile_register(i64::MIN),
        };

        self.stores.push(StoreSpec {
            node,
            description,
            used: Flag::new(true),
            problem: None,
            hooks: StoreHooks::default(),
        });

        self.stores.len() - 1
    }

    /// Returns the input index for a topic. External topics may have several readers.
    pub(crate) fn input(&mut self, topic: TopicDescription, global: bool) -> usize {
        if let Some(at) = self
            .inputs
            .iter()
            .position(|input| input.topic.name == topic.name)
        {
            if topic.internal || self.inputs[at].topic.internal {
                self.refuse(format!(
                    "two operators repartition through {}; give them different names",
                    topic.name
                ));
            } else if global || self.inputs[at].global {
                self.refuse(format!(
                    "{} fills a global table, so nothing else can read it",
                    topic.name
                ));
            } else if topic.partitioner != self.inputs[at].topic.partitioner {
                self.refuse(format!(
                    "{} is read with different partitioners; use clones of the same partitioner",
                    topic.name
                ));
            }

            return at;
        }

        let node = self.node(&[]);
        self.inputs.push(Input {
            node,
            topic,
            global,
            source: Source::default(),
        });
        self.inputs.len() - 1
    }

    fn check(&self) -> Result<(), String> {
        self.problem.clone().map_or(Ok(()), Err)?;
        if self.inputs.is_empty() {
            return Err("it reads no topic".into());
        }

        let stores = || self.stores.iter().filter(|store| store.used.is_set());
        let mut names = HashSet::new();
        for store in stores() {
            let name = &store.description.name;
            store.problem.clone().map_or(Ok(()), Err)?;

            if !names.insert(name) {
                return Err(format!(
                    "two stores are named {name:?}; give them different names"
                ));
            }

            if self
                .inputs
                .iter()
                .all(|input| self.leader(input.node) != self.leader(store.node))
            {
                return Err(format!(
                    "no processor uses the store {name:?}; pass it to process"
                ));
            }
        }

        let topics = self
            .inputs
            .iter()
            .map(|input| &input.topic)
            .chain(self.sinks.iter().map(|(_, topic)| topic));
        let topics = topics
            .filter(|topic| topic.is_fixed())
            .map(|topic| &topic.name);
        topics
            .chain(stores().map(|store| &store.description.format_topic))
            .try_for_each(|name| topic_name::validate(name))
    }

    fn finish(self) -> Result<Plan, String> {
        self.check()?;
        // Connected operators share a leader, so each distinct leader is one sub-topology.
        let mut leaders: Vec<_> = self
            .inputs
            .iter()
            .map(|input| self.leader(input.node))
            .collect();
        leaders.sort_unstable();
        leaders.dedup();

        let subtopology_of: Vec<_> = (0..self.nodes.len())
            .map(|node| leaders.binary_search(&self.leader(node)).unwrap_or(0))
            .collect();
        let mut subtopologies = vec![Subtopology::default(); leaders.len()];
        // The inputs upstream of a co-partitioned pair form a group. Overlapping groups are merged.
        for [a, b] in &self.copartitioned {
            let upstream = &self.ancestors(*a, false) | &self.ancestors(*b, false);
            let inputs = self
                .inputs
                .iter()
                .filter(|input| subtopology_of[input.node] == subtopology_of[*a])
                .enumerate();
            let mut group: Vec<_> = inputs
                .filter(|(_, input)| upstream.contains(&input.node))
                .map(|(at, _)| at)
                .collect();
            let groups = &mut subtopologies[subtopology_of[*a]].copartitioned;
            let overlapping: Vec<_> = groups
                .extract_if(.., |other| other.iter().any(|input| group.contains(input)))
                .flatten()
                .collect();
            group.extend(overlapping);
            group.sort_unstable();
            group.dedup();
            groups.extend(Some(group).filter(|group| group.len() > 1));
        }

        for input in &self.inputs {
            let upstream = self.ancestors(input.node, true).into_iter();
            let delay_ms =
                upstream.fold(0, |sum, node| self.nodes[node].delay_ms.saturating_add(sum));
            let longest_ms = &mut subtopologies[subtopology_of[input.node]].delay_ms;
            *longest_ms = delay_ms.max(*longest_ms);
        }

        let mut entries: Vec<_> = leaders.iter().map(|_| EntryPoints::default()).collect();
        for Input {
            node,
            topic,
            global,
            source,
        } in self.inputs
        {
            subtopologies[subtopology_of[node]].global = global;
            subtopologies[subtopology_of[node]].inputs.push(topic);
            entries[subtopology_of[node]].sources.push(source);
        }

        self.timers
            .into_iter()
            .for_each(|(node, timer)| entries[subtopology_of[node]].timers.push(timer));
        let endings = self.endings.len();
        self.endings
            .into_iter()
            .enumerate()
            .for_each(|(turn, (node, hook))| {
                entries[subtopology_of[node]].endings.push((turn, hook))
            });
        self.waiting
            .into_iter()
            .for_each(|(node, waiting)| entries[subtopology_of[node]].waiting.push(waiting));
        self.sinks
            .iter()
            .enumerate()
            .for_each(|(at, (node, _))| subtopologies[subtopology_of[*node]].sinks.push(at));

        let mut stores = Vec::new();
        let mut hooks = Vec::new();
        for (at, mut store) in self.stores.into_iter().enumerate() {
            subtopologies[subtopology_of[store.node]]
                .stores
                .extend(store.used.is_set().then_some(at));

            // These hooks come last, because operators need the rows for their results.
            let kind = store.description.kind;
            if store.used.is_set() && (kind.expires() || kind == StoreKind::Versioned) {
                let hook = expiry_hook(at, &store.description);
                entries[subtopology_of[store.node]].waiting.push(hook);
            }

            store.description.cached &= !self.nodes[store.node].uncached;
            stores.push(store.description);
            hooks.push(store.hooks);
        }

        let sinks = self.sinks.into_iter().map(|(_, topic)| topic).collect();
        let description = Description {
            application_id: self.application_id,
            subtopologies,
            sinks,
            stores,
            registers: self.registers,
        };
        description.check_patterns()?;
        description
            .subtopologies
            .iter()
            .try_for_each(Subtopology::check_partitioners)?;
        Ok(Plan {
            description: Arc::new(description),
            entries,
            stores: hooks,
            endings,
        })
    }
}

/// Returns the hook that expires a store's rows while its task holds back stream time.
fn expiry_hook(store: usize, description: &StoreDescription) -> BufferingHook {
    BufferingHook {
        clock: StreamClock {
            time: description.expiry_time,
            seen: description.time,
        },
        first_store: store,
        idle_ms: None,
        advance: Box::new(move |cx, _| {
            if cx.holds_time() {
                expire(cx, store)?;
            }
            Ok(())
        }),
    }
}

impl TopologyDescription {
    /// Returns the external input topics, excluding patterns.
    pub fn source_topics(&self) -> Vec<&str> {
        let inputs = self
            .0
            .subtopologies
            .iter()
            .flat_map(|subtopology| &subtopology.inputs);
        distinct(
            inputs
                .filter(|topic| !topic.internal && topic.is_fixed())
                .map(|topic| &*topic.name),
        )
    }

    /// Returns the external output topics, excluding dynamically routed ones.
    pub fn sink_topics(&self) -> Vec<&str> {
        distinct(
            self.0
                .sinks
                .iter()
                .filter(|topic| !topic.internal && topic.is_fixed())
                .map(|topic| &*topic.name),
        )
    }

    /// The repartition topics and changelogs.
    pub fn internal_topics(&self) -> Vec<&str> {
        let changelogs = self
            .used()
            .filter(|store| matches!(store.changelog, Changelog::Own(_)))
            .map(|store| &*store.format_topic);
        distinct(
            self.0
                .sinks
                .iter()
                .filter(|topic| topic.internal)
                .map(|topic| &*topic.name)
                .chain(changelogs),
        )
    }

    /// The names of the stores.
    pub fn stores(&self) -> Vec<&str> {
        distinct(self.used().map(|store| &*store.name))
    }

    fn used(&self) -> impl Iterator<Item = &StoreDescription> {
        self.0
            .subtopologies
            .iter()
            .flat_map(|subtopology| &subtopology.stores)
            .map(|store| &self.0.stores[*store])
    }
}

fn distinct<'a>(names: impl Iterator<Item = &'a str>) -> Vec<&'a str> {
    names
        .collect::<std::collections::BTreeSet<_>>()
        .into_iter()
        .collect()
}

impl fmt::Display for TopologyDescription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
