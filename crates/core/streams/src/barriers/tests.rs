//! Runs tasks at random speeds on in-memory topics, with kills and rebalances, and compares their
//! results with a batch computation. `OTTLA_HISTORIES` sets the number of runs.

use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::producer::partition_for_key;
use ottla_wire::common::random::Random;
use ottla_wire::protocol::batch::Record;

use super::*;
use crate::byte_store::MemoryStore;
use crate::plan::Plan;
use crate::prelude::*;
use crate::record::Destination;
use crate::settings::Settings;
use crate::task::Task;
use crate::{Counters, WindowedTable};

const PARTITIONS: usize = 4;
const KEYS: i64 = 5;
/// A record's value is a unique number, which gives its key after the repartition.
const LEFT: Topic<(), i64> = Topic::new("left");
const RIGHT: Topic<String, i64> = Topic::new("right");
/// Records from this time on only close the windows of the others.
const END: i64 = 5000;

type Offsets = BTreeMap<TopicPartition, OffsetAndMetadata>;
type Rows = Vec<(String, i64)>;

/// A poll in progress. Other tasks run between its requests.
#[derive(Default)]
struct Poll {
    requests: usize,
    committed: Offsets,
    ends: BTreeMap<TopicPartition, i64>,
    latest: Arc<Progress>,
}

struct Worker {
    id: (usize, i32),
    task: Task,
    store: Arc<MemoryStore>,
    /// The fetch position of each input.
    fetched: Vec<usize>,
    /// The records of the open transaction.
    uncommitted: Vec<(TopicPartition, Record)>,
    poll: Poll,
}

struct Simulation {
    plan: Arc<Plan>,
    random: Random,
    logs: BTreeMap<TopicPartition, Vec<Record>>,
    committed: Offsets,
    workers: Vec<Worker>,
    counters: Counters,
    now_ms: i64,
}

fn key_of(value: &i64) -> String {
    (value % KEYS).to_string()
}

impl Simulation {
    fn new(seed: u64, topology: impl FnOnce(&Topology)) -> Simulation {
        let mut simulation = Simulation {
            plan: Topology::build("app", topology).unwrap(),
            random: Random::new(seed),
            logs: BTreeMap::new(),
            committed: Offsets::new(),
            workers: Vec::new(),
            counters: Counters::default(),
            now_ms: 0,
        };
        for subtopology in 0..simulation.plan.description.subtopologies.len() {
            for partition in 0..PARTITIONS as i32 {
                let worker = simulation.open((subtopology, partition));
                simulation.workers.push(worker);
            }
        }
        simulation
    }

    fn log(&self, partition: &TopicPartition) -> &[Record] {
        self.logs.get(partition).map_or(&[], Vec::as_slice)
    }

    fn append(&mut self, partition: TopicPartition, record: Record) {
        let log = self.logs.entry(partition).or_default();
        let offset = log.len() as i64;
        log.push(Record { offset, ..record });
    }

    fn send(&mut self, topic: &str, partition: i32, value: i64, timestamp: i64) {
        let record = Record {
            offset: 0,
            timestamp,
            key: Some(key_of(&value).into()),
            value: Some(Bytes::copy_from_slice(&value.to_be_bytes())),
            headers: Vec::new(),
        };
        self.append(TopicPartition::new(topic, partition), record);
    }

    /// Opens a task as a new owner does: from its changelogs and committed offsets.
    fn open(&self, id: (usize, i32)) -> Worker {
        let description = &self.plan.description;
        let subtopology = &description.subtopologies[id.0];
        let store = Arc::new(MemoryStore::default());
        let settings = Arc::new(Settings::default());
        let mut task = Task::new(self.plan.clone(), id.0, id.1, settings, store.clone(), None);
        let topics = description.readers_by_topic().into_keys();
        task.hold_time_if_needed(&topics.map(|topic| (topic, PARTITIONS)).collect());

        let starts = Vec::from_iter((0..subtopology.inputs.len()).map(|input| {
            let committed = self.committed.get(&task.partition_of(input));
            committed.cloned().unwrap_or_default()
        }));
        for start in &starts {
            task.load_store_times(&start.metadata);
        }

        for &at in &subtopology.stores {
            let changelog = TopicPartition::new(&description.stores[at].format_topic, id.1);
            for record in self.log(&changelog) {
                let (key, value) = (record.key.as_deref(), record.value.as_deref());
                task.restore(at, key, value, record.timestamp).unwrap();
            }
        }
        store.apply(task.take_writes());

        for (input, start) in starts.iter().enumerate() {
            task.resume(input, start.offset, &start.metadata);
        }

        Worker {
            id,
            task,
            store,
            fetched: starts.iter().map(|start| start.offset as usize).collect(),
            uncommitted: Vec::new(),
            poll: Poll::default(),
        }
    }

    /// Fetches up to `limit` records per input, and takes as many steps. Returns their number.
    fn process(&mut self, at: usize, limit: usize) -> usize {
        let worker = &mut self.workers[at];
        for (input, fetched) in worker.fetched.iter_mut().enumerate() {
            let log = self.logs.get(&worker.task.partition_of(input));
            let log = log.map_or(&[][..], Vec::as_slice);
            for record in log.iter().skip(*fetched).take(limit) {
                worker.task.push(input, record.clone());
                *fetched += 1;
            }
            let lag = (log.len() - *fetched) as i64;
            worker.task.set_lag(input, Some(lag));
        }

        let steps = worker.task.process(self.now_ms, limit).unwrap();
        self.collect(at);
        steps
    }

    fn collect(&mut self, at: usize) {
        let description = &self.plan.description;
        let worker = &mut self.workers[at];
        for output in worker.task.outputs().iter() {
            let topic = match output.destination {
                Destination::Sink(sink) => &description.sinks[sink].name,
                Destination::Changelog(store) => &description.stores[store].format_topic,
                Destination::DeadLetters => unreachable!("no record fails"),
            };
            let record = Record {
                offset: 0,
                timestamp: output.timestamp,
                key: output.key.map(Bytes::copy_from_slice),
                value: output.value.map(Bytes::copy_from_slice),
                headers: Vec::new(),
            };
            let partition = TopicPartition::new(topic, output.partition(PARTITIONS));
            worker.uncommitted.push((partition, record));
        }
        worker.task.outputs().clear();
    }

    /// Commits a task if it has changed. Returns whether it had.
    fn commit(&mut self, at: usize) -> bool {
        if !self.workers[at].task.needs_commit() {
            return false;
        }
        while !self.workers[at].task.flush(self.now_ms).unwrap() {
            self.collect(at);
        }
        self.collect(at);

        let worker = &mut self.workers[at];
        for offset in worker.task.offsets() {
            let next = OffsetAndMetadata {
                metadata: offset.metadata,
                ..offset.offset.into()
            };
            self.committed
                .insert(worker.task.partition_of(offset.input), next);
        }
        worker.store.apply(worker.task.take_writes());
        self.counters += worker.task.take_counters();

        for (partition, record) in std::mem::take(&mut worker.uncommitted) {
            self.append(partition, record);
        }
        true
    }

    /// Makes the next request of a task's poll, in the runtime's order.
    fn poll(&mut self, at: usize) {
        let readers = self.plan.description.readers_by_topic();
        let Worker { task, poll, .. } = &mut self.workers[at];
        match poll.requests {
            0 if task.held_time().is_none() && !task.has_idle_limit() => return,
            0 => task.begin_poll(),
            1 => poll.committed = self.committed.clone(),
            2 | 3 => {
                for (partition, log) in &self.logs {
                    let reader = readers.get(&partition.topic);
                    if reader.is_some_and(|(_, is_internal)| *is_internal == (poll.requests == 2)) {
                        poll.ends.insert(partition.clone(), log.len() as i64);
                    }
                }
            }
            _ => {
                let ends = std::mem::take(&mut poll.ends);
                poll.latest = Arc::new(poll.latest.next(&readers, &poll.committed, ends));
                task.end_poll(Some(&poll.latest));
            }
        }
        poll.requests = (poll.requests + 1) % 5;
    }

    /// Lets a task do one random thing.
    fn step(&mut self, at: usize) {
        match self.random.below(60) {
            0 => self.workers[at] = self.open(self.workers[at].id),
            1 => {
                self.commit(at);
                self.workers[at] = self.open(self.workers[at].id);
            }
            2..12 => _ = self.commit(at),
            12..24 => {
                let limit = 1 + self.random.below(12) as usize;
                self.process(at, limit);
            }
            _ => self.poll(at),
        }
    }

    /// Runs all tasks but the `stopped` ones until nothing changes.
    fn settle(&mut self, stopped: &[(usize, i32)]) {
        let mut quiet_rounds = 0;
        while quiet_rounds < 3 {
            quiet_rounds += 1;
            for at in 0..self.workers.len() {
                if stopped.contains(&self.workers[at].id) {
                    continue;
                }
                (0..5).for_each(|_| self.poll(at));
                let steps = self.process(at, 64);
                if self.commit(at) || steps > 0 {
                    quiet_rounds = 0;
                }
            }
        }
    }

    /// Returns a topic's records from before `END`, sorted.
    fn rows(&self, topic: &str) -> Rows {
        let mut rows = Rows::new();
        for partition in 0..PARTITIONS as i32 {
            let log = self.log(&TopicPartition::new(topic, partition));
            for record in log.iter().filter(|record| record.timestamp < END) {
                let key = String::from_utf8(record.key.as_deref().unwrap().to_vec());
                let value = record.value.as_deref().unwrap().try_into().unwrap();
                rows.push((key.unwrap(), i64::from_be_bytes(value)));
            }
        }
        rows.sort();
        rows
    }
}

fn publish(name: &str, table: &Table<Windowed<String>, i64>) {
    let counts = table.changes().flat_map(|count| count);
    counts
        .key_by_with_key(|window, _| format!("{} {} {}", window.key, window.start, window.end))
        .to(Topic::<String, i64>::named(name));
}

fn pair(left: Option<&i64>, right: Option<&i64>) -> i64 {
    left.unwrap_or(&0) * 10_000 + right.unwrap_or(&0)
}

fn count_tumbling(stream: &Stream<String, i64>, name: &str) -> WindowedTable<String, i64> {
    stream
        .group_by_key()
        .window(Tumbling::of(10.millis()))
        .count(name)
}

/// Has every windowed operator behind a repartition, all without a grace period.
fn all_operators(app: &Topology) {
    let left = app.stream(LEFT);
    let keyed = left.key_by(key_of).repartition("keys");
    let groups = keyed.group_by_key();

    let hopping = groups.window(Hopping::of(10.millis(), 5.millis()));
    publish("hopping", &hopping.count("hopping").when_closed());
    let sliding = groups.window(Sliding::of(7.millis()));
    publish("sliding", &sliding.count("sliding").when_closed());
    let sessions = groups.sessions(Sessions::with_gap(4.millis()));
    publish("sessions", &sessions.count("sessions").when_closed());

    let tumbling = count_tumbling(&keyed, "tumbling");
    let suppressed = tumbling.suppress_until_closed("closed", Buffer::unbounded());
    publish("suppressed", &suppressed);

    for (name, finals) in [("rollup", tumbling.when_closed()), ("total", suppressed)] {
        let counts = finals.changes().flat_map(|count| count);
        let sums = counts
            .group_by(|_| "all".to_owned())
            .window(Tumbling::of(30.millis()))
            .reduce(name, |sum, count| *sum += count);
        publish(name, &sums.when_closed());
    }

    let shuffled = keyed
        .key_by(|value| (value % 7).to_string())
        .repartition("shuffle");
    let thrice = count_tumbling(&shuffled.key_by(key_of), "thrice");
    publish("thrice", &thrice.when_closed());

    // One join reads `RIGHT` directly, and the other through a repartition.
    let right = app.stream(RIGHT);
    for (name, right) in [("direct", right.clone()), ("both", right.key_by(key_of))] {
        left.key_by(key_of)
            .outer_join_within(name, &right, Within::of(3.millis()), pair)
            .to(Topic::<String, i64>::named(name));
    }
}

struct InputRecord {
    is_left: bool,
    value: i64,
    time: i64,
}

/// Returns records in time order. Each key is in each 10 ms, because a task without records does
/// not close its windows, and their results would be late for the rollup even in a single thread.
fn random_inputs(random: &mut Random) -> Vec<InputRecord> {
    let mut inputs = Vec::new();
    for start in (990..1140).step_by(10).chain([END, END + 100, END + 200]) {
        for key in 0..KEYS {
            for copy in 0..1 + random.below(3) {
                inputs.push(InputRecord {
                    is_left: copy == 0 || random.one_in(2),
                    value: (inputs.len() as i64 + 1) * KEYS + key,
                    time: start + random.below(10) as i64,
                });
            }
        }
    }
    inputs.sort_by_key(|input| input.time);
    inputs
}

/// Computes what each output topic of `all_operators` must hold.
fn expected_rows(inputs: &[InputRecord]) -> BTreeMap<&'static str, Rows> {
    let mut topics = BTreeMap::<_, BTreeSet<(String, i64)>>::new();
    let inputs = Vec::from_iter(inputs.iter().filter(|input| input.time < END));

    for input in &inputs {
        let (key, time) = (key_of(&input.value), input.time);
        let of_key = || inputs.iter().filter(|other| key_of(&other.value) == key);

        let partners = of_key()
            .filter(|other| other.is_left != input.is_left && (other.time - time).abs() <= 3);
        let mut partners = Vec::from_iter(partners.map(|other| Some(&other.value)));
        if partners.is_empty() {
            partners.push(None);
        }
        for partner in partners {
            let joined = match input.is_left {
                true => pair(Some(&input.value), partner),
                false => pair(partner, Some(&input.value)),
            };
            for topic in ["direct", "both"] {
                topics
                    .entry(topic)
                    .or_default()
                    .insert((key.clone(), joined));
            }
        }

        if !input.is_left {
            continue;
        }

        let all_times = inputs
            .iter()
            .filter(|other| other.is_left)
            .map(|other| other.time);
        let all_times = Vec::from_iter(all_times);
        let times = Vec::from_iter(
            of_key()
                .filter(|other| other.is_left)
                .map(|other| other.time),
        );
        let mut add = |topic, key: &str, times: &[i64], (start, end), last: i64| {
            let count = times
                .iter()
                .filter(|time| (start..=last).contains(*time))
                .count() as i64;
            let row = (format!("{key} {start} {end}"), count);
            topics
                .entry(topic)
                .or_default()
                .extend((count > 0).then_some(row));
        };

        let start = time - time % 10;
        add("suppressed", &key, &times, (start, start + 10), start + 9);
        add("thrice", &key, &times, (start, start + 10), start + 9);
        for start in [time - time % 5, time - time % 5 - 5] {
            add("hopping", &key, &times, (start, start + 10), start + 9);
        }
        for start in [time - 7, time + 1] {
            add("sliding", &key, &times, (start, start + 7), start + 7);
        }

        let start = time - time % 30;
        add("rollup", "all", &all_times, (start, start + 30), start + 29);
        add("total", "all", &all_times, (start, start + 30), start + 29);

        let extend = |edge: i64, next: &i64| {
            if (next - edge).abs() <= 4 {
                *next
            } else {
                edge
            }
        };
        let first = times
            .iter()
            .rev()
            .filter(|other| **other < time)
            .fold(time, extend);
        let last = times
            .iter()
            .filter(|other| **other > time)
            .fold(time, extend);
        add("sessions", &key, &times, (first, last), last);
    }

    let sorted = topics
        .into_iter()
        .map(|(topic, rows)| (topic, Vec::from_iter(rows)));
    sorted.collect()
}

#[test]
fn every_windowed_operator_equals_a_batch_computation() {
    let runs = std::env::var("OTTLA_HISTORIES").map_or(8, |count| count.parse().unwrap());
    for seed in 0..runs {
        let mut simulation = Simulation::new(seed, all_operators);
        let inputs = random_inputs(&mut simulation.random);
        let tasks = simulation.workers.len();
        let mut speeds = Vec::new();

        // The input is a backlog, arrives while the tasks run, or both.
        let backlog = inputs.len() * (seed % 3) as usize / 2;
        for turn in 0..inputs.len() + 200 {
            if let Some(input) = inputs.get(turn) {
                // The third partition of `LEFT` falls idle, and the fourth stays empty.
                let in_use = if input.time < 1050 { 3 } else { 2 };
                let (topic, partition) = match input.is_left {
                    true => ("left", simulation.random.below(in_use) as i32),
                    false => (
                        "right",
                        partition_for_key(key_of(&input.value).as_bytes(), PARTITIONS),
                    ),
                };
                simulation.send(topic, partition, input.value, input.time);
            }
            if turn < backlog {
                continue;
            }

            if speeds.is_empty() || simulation.random.one_in(30) {
                let speed = |_| [0, 1, 1, 2, 4][simulation.random.below(5) as usize];
                speeds = (0..tasks).map(speed).collect();
            }
            for (at, speed) in speeds.iter().enumerate() {
                (0..*speed).for_each(|_| simulation.step(at));
            }
        }

        simulation.settle(&[]);
        assert_eq!(simulation.counters.late, 0, "seed {seed}");
        for (topic, rows) in expected_rows(&inputs) {
            assert_eq!(simulation.rows(topic), rows, "{topic} with seed {seed}");
        }
    }
}

/// Counts the records of `LEFT` per key and 10 ms, with final results in `counts`.
fn final_counts(idle: Option<Duration>) -> Simulation {
    Simulation::new(0, |app| {
        let windows = Tumbling::of(10.millis());
        let windows = idle.map_or(windows, |idle| windows.close_after_idle(idle));
        let groups = app.stream(LEFT).group_by(key_of);
        publish(
            "counts",
            &groups.window(windows).count("counts").when_closed(),
        );
    })
}

fn counts(rows: &[(&str, i64)]) -> Rows {
    rows.iter()
        .map(|(key, count)| ((*key).to_owned(), *count))
        .collect()
}

#[test]
fn a_stopped_task_holds_back_only_the_windows_that_it_has_not_passed() {
    let mut simulation = final_counts(None);
    simulation.send("left", 0, 0, 5);
    simulation.send("left", 1, 0, 12);
    simulation.settle(&[]);

    simulation.send("left", 1, 0, 15);
    simulation.send("left", 0, 0, 18);
    simulation.send("left", 0, 0, 45);
    simulation.settle(&[(0, 1)]);
    assert_eq!(simulation.rows("counts"), counts(&[("0 0 10", 1)]));

    simulation.settle(&[]);
    let all = counts(&[("0 0 10", 1), ("0 10 20", 3)]);
    assert_eq!(simulation.rows("counts"), all);

    // This record is really late.
    simulation.send("left", 2, 0, 19);
    simulation.settle(&[]);
    assert_eq!(
        (simulation.rows("counts"), simulation.counters.late),
        (all, 1)
    );
}

#[test]
fn a_task_can_commit_between_the_results_of_one_barrier() {
    let mut simulation = final_counts(None);
    (0..=1500).for_each(|window| simulation.send("left", 0, 0, window * 10));
    let results = |simulation: &Simulation| {
        let logs = simulation
            .logs
            .iter()
            .filter(|(partition, _)| partition.topic == "counts");
        logs.map(|(_, log)| log.len()).sum::<usize>()
    };
    simulation.send("left", 1, 0, 0);
    simulation.settle(&[(0, 1)]);
    simulation.process(1, 1);
    simulation.commit(1);

    let readers = PARTITIONS..2 * PARTITIONS;
    for at in readers.clone() {
        simulation.process(at, 1);
        (0..10).for_each(|_| simulation.poll(at));
        simulation.process(at, 1);
        simulation.commit(at);
    }
    assert_eq!(results(&simulation), crate::context::MAX_ROWS_PER_STEP);

    for at in readers {
        simulation.workers[at] = simulation.open(simulation.workers[at].id);
    }
    simulation.settle(&[]);
    assert_eq!(results(&simulation), 1500);
}

#[test]
fn idle_time_does_not_close_a_window_that_an_upstream_task_has_records_for() {
    let mut simulation = final_counts(Some(1.second()));
    simulation.send("left", 0, 0, 5);
    simulation.send("left", 1, 0, 6);
    for _ in 0..3 {
        simulation.settle(&[(0, 1)]);
        simulation.now_ms += 2000;
    }
    assert_eq!(simulation.rows("counts"), []);

    for _ in 0..3 {
        simulation.settle(&[]);
        simulation.now_ms += 2000;
    }
    assert_eq!(simulation.rows("counts"), counts(&[("0 0 10", 2)]));
}

#[test]
fn a_partition_that_keeps_up_at_an_old_time_holds_nothing_back() {
    let mut simulation = final_counts(None);
    simulation.send("left", 0, 0, 105);
    simulation.send("left", 0, 0, 115);

    // At each poll, partition 1 has one new record.
    simulation.send("left", 1, 1, 1);
    for _ in 0..3 {
        simulation.process(1, 1);
        simulation.commit(1);
        simulation.send("left", 1, 1, 1);
        for at in (0..simulation.workers.len()).filter(|at| *at != 1) {
            (0..5).for_each(|_| simulation.poll(at));
            simulation.process(at, 64);
            simulation.commit(at);
        }
    }
    assert!(
        simulation
            .rows("counts")
            .contains(&("0 100 110".to_owned(), 1))
    );
}

#[test]
fn a_timer_waits_for_the_slowest_upstream_task() {
    let mut simulation = Simulation::new(0, |app| {
        let store = app.store::<String, i64>("unused");
        app.stream(LEFT)
            .key_by(key_of)
            .repartition("keys")
            .process::<_, String, i64>("ticks", &store, |_, _, _, _| Ok(()))
            .every(10.millis(), |cx, _, now| {
                cx.forward("tick".to_owned(), now);
                Ok(())
            })
            .to(Topic::new("ticks"));
    });
    simulation.send("left", 0, 0, 50);
    simulation.send("left", 1, 0, 20);
    // The store is declared first, so the sub-topology that reads `LEFT` is the second.
    simulation.settle(&[(1, 1)]);
    assert_eq!(simulation.rows("ticks"), []);

    simulation.settle(&[]);
    assert_eq!(simulation.rows("ticks"), counts(&[("tick", 50)]));
}

#[test]
fn barriers_that_cannot_move_are_bounded() {
    let plan = Topology::build("app", |app| {
        let shuffled = app.stream(LEFT).key_by(key_of).repartition("first");
        count_tumbling(&shuffled.key_by(key_of), "counts");
    });
    let description = &plan.unwrap().description;
    let mut barriers = Barriers::if_needed(description, 2, &BTreeMap::new()).unwrap();

    let ends = BTreeMap::from([(TopicPartition::new("app-first-repartition", 0), 1)]);
    let readers = description.readers_by_topic();
    let progress = Arc::new(Progress::default().next(&readers, &Offsets::new(), ends));
    for _ in 0..2 * MAX_BARRIERS {
        barriers.observe(&progress, &[0]);
        assert_eq!(barriers.pass(&[0], &[50]), [-1]);
    }
    assert_eq!(barriers.pending.len(), MAX_BARRIERS);
}
