//! Runs snapshots against a model of a database, with seeded writers, delays, errors and kills.
//!
//! The model's commits become visible some time after they are in its log, and the stream may lag
//! behind a migration that has rewritten every row without an event.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use ottla_connect_api::{
    Config, ConnectError, Context, JsonMap, Offsets, Record, Result, Schema, SnapshotProgress,
    SnapshotRequest, Snapshots as Requests, SourceBatch, Type, Value, async_trait,
};
use ottla_wire::common::random::Random;
use parking_lot::{Mutex, MutexGuard};

use super::*;
use crate::{Change, Column, DatabaseFlavor, Events, Snapshot, Source, Table, TableId, config_def};

const KEY_COUNT: u64 = 40;
const PLACEHOLDER: &str = "unavailable";

/// Maps each id to a version and a string that the log omits unless it changed.
type Rows = BTreeMap<i64, (i64, String)>;

#[derive(Clone, Copy)]
enum Entry {
    Insert(i64),
    /// The flag is true if the string changed too.
    Update(i64, bool),
    Move(i64, i64),
    Delete(i64),
    Truncate,
    Migration,
}

struct Database {
    random: Random,
    log: Vec<Entry>,
    /// The table and its migration count at each log position.
    states: Vec<(Rows, usize)>,
    visible: usize,
    /// The snapshot request, until it is reported as finished.
    request: Option<SnapshotRequest>,
    outcome: Option<SnapshotProgress>,
}

impl Database {
    fn commit(&mut self, entry: Entry) {
        let (mut rows, mut migrations) = self.states[self.log.len()].clone();
        let version = self.states.len() as i64;
        match entry {
            Entry::Insert(id) | Entry::Update(id, true) => {
                rows.insert(id, (version, format!("t{version}")));
            }
            Entry::Update(id, false) => rows.get_mut(&id).unwrap().0 = version,
            Entry::Move(old, new) => drop(rows.remove(&old).map(|row| rows.insert(new, row))),
            Entry::Delete(id) => drop(rows.remove(&id)),
            Entry::Truncate => rows.clear(),
            Entry::Migration => {
                rows.values_mut().for_each(|row| row.1.push('+'));
                migrations += 1;
            }
        }
        self.log.push(entry);
        self.states.push((rows, migrations));
    }

    fn write(&mut self) {
        let [id, other] = [(); 2].map(|()| self.random.below(KEY_COUNT) as i64);
        let [has_row, has_other] =
            [id, other].map(|id| self.states[self.log.len()].0.contains_key(&id));
        let entry = match self.random.below(400) {
            0 => Entry::Truncate,
            _ if !has_row => Entry::Insert(id),
            1..50 => Entry::Delete(id),
            50..100 if !has_other => Entry::Move(id, other),
            number => Entry::Update(id, number % 2 == 0),
        };
        self.commit(entry);
    }
}

#[derive(Clone)]
struct SharedDatabase(Arc<Mutex<Database>>);

impl SharedDatabase {
    fn lock(&self) -> MutexGuard<'_, Database> {
        self.0.lock()
    }

    /// Waits a few simulation steps, and sometimes injects a failure.
    async fn delay(&self) -> Result<()> {
        while !self.lock().random.one_in(2) {
            tokio::task::yield_now().await;
        }
        if self.lock().random.one_in(40) {
            Err(ConnectError::retriable("the connection is lost"))
        } else {
            Ok(())
        }
    }

    fn visible_rows(&self) -> Rows {
        let database = self.lock();
        database.states[database.visible].0.clone()
    }
}

impl Requests for SharedDatabase {
    fn requests(&self) -> Vec<SnapshotRequest> {
        self.lock().request.iter().cloned().collect()
    }

    fn report(&self, _: &SnapshotRequest, progress: SnapshotProgress) {
        if !matches!(progress, SnapshotProgress::Running(_)) {
            let mut database = self.lock();
            database.request = None;
            database.outcome = Some(progress);
        }
    }
}

fn id() -> TableId {
    TableId::new("s", "t")
}

#[async_trait]
impl Reader for SharedDatabase {
    type Floor = usize;
    type Mark = usize;
    type Described = ();
    type Row = Vec<Value>;

    async fn tables(&mut self) -> Result<Vec<CapturedTable>> {
        self.delay().await.map(|()| {
            vec![CapturedTable {
                id: id(),
                parts: vec![id()],
                is_streamed: true,
            }]
        })
    }

    async fn open(&mut self, _: &TableId, floor: usize) -> Result<(Definition, ())> {
        while self.lock().visible < floor {
            tokio::task::yield_now().await;
        }
        let columns = ["id", "version", "text"].map(|name| SortColumn {
            name: name.into(),
            is_required: true,
            ..SortColumn::default()
        });
        let database = self.lock();
        let stamp = database.states[database.visible].1.to_string();
        Ok((
            Definition {
                columns: columns.into(),
                key: vec![0],
                identity: vec![0],
                stamp,
            },
            (),
        ))
    }

    async fn has_nulls(&mut self, _: &[usize]) -> Result<bool> {
        Ok(false)
    }

    async fn has_duplicates(&mut self, _: &[usize]) -> Result<bool> {
        Ok(false)
    }

    async fn last_key(&mut self, _: &[usize]) -> Result<Option<Key>> {
        Ok(self
            .visible_rows()
            .last_key_value()
            .map(|(id, _)| vec![id.to_string()]))
    }

    async fn scan(&mut self, scan: &Scan<'_>) -> Result<ChunkRows<Vec<Value>>> {
        self.delay().await?;
        let [after, last] =
            [scan.after, scan.last].map(|key| key.map(|key| key[0].parse().unwrap()));
        let mut piece = ChunkRows::default();
        for (id, row) in self
            .visible_rows()
            .iter()
            .filter(|(id, _)| Some(**id) > after && Some(**id) <= last)
            .take(scan.limit)
        {
            // Every seventh row is large.
            if !piece.push(values(*id, row), 3, if id % 7 == 0 { 3 << 20 } else { 9 }) {
                break;
            }
            piece.key = vec![id.to_string()];
        }
        Ok(piece)
    }

    async fn mark(&mut self) -> Result<usize> {
        self.delay().await?;
        let mark = self.lock().log.len();
        self.delay().await.map(|()| mark)
    }

    async fn close(self) {}
}

fn values(id: i64, (version, text): &(i64, String)) -> Vec<Value> {
    vec![id.into(), (*version).into(), text.as_str().into()]
}

/// A task's in-memory state, which is lost when it is killed.
struct Stream {
    world: SharedDatabase,
    snapshots: Snapshots,
    events: Events,
    table: Option<Arc<Table>>,
    position: usize,
    has_placeholders: bool,
}

fn partition() -> JsonMap {
    JsonMap::from_iter([("server".to_owned(), "p".into())])
}

impl Stream {
    fn start(
        world: &SharedDatabase,
        config: &Config,
        stored: &Offsets,
        has_placeholders: bool,
    ) -> (Stream, Chunks<SharedDatabase>) {
        let context = Context::new("c", Some(0), |_| {}).with_snapshots(Arc::new(world.clone()));
        let events = Events::new(
            config,
            &context,
            DatabaseFlavor {
                connector: "x",
                source_fields: Vec::new(),
                placeholder: PLACEHOLDER.into(),
            },
        );

        let snapshots = Snapshots::open(config, &context, stored).unwrap();
        let position = stored.get(&partition()).unwrap()["pos"].as_u64();
        let world = world.clone();
        let events = events.unwrap();
        let position = position.unwrap() as usize;

        (
            Stream {
                world,
                snapshots: snapshots.clone(),
                events,
                table: None,
                position,
                has_placeholders,
            },
            Chunks::new(snapshots),
        )
    }

    fn table(&mut self) -> Table {
        let column = |(name, ty): (&str, Type)| Column {
            name: name.into(),
            schema: Some(Schema::shared(ty, false)),
            type_name: "t".into(),
            length: None,
            scale: None,
        };
        self.events
            .table(
                id(),
                &[
                    ("id", Type::Int64),
                    ("version", Type::Int64),
                    ("text", Type::String),
                ]
                .map(column),
                &[0],
            )
            .unwrap()
    }

    fn source(&self) -> Value {
        self.events.source(
            Source {
                micros: 0,
                snapshot: Snapshot::False,
                database: "d",
                sequence: None,
            },
            [],
        )
    }

    /// Appends the events of the next log entry, if there is one.
    fn follow(&mut self, out: &mut Vec<Record>) {
        let world = self.world.clone();
        let database = world.lock();
        let Some(entry) = database.log.get(self.position) else {
            return;
        };

        self.position += 1;
        let row = |id: i64, place: usize| values(id, &database.states[place].0[&id]);
        let change = match *entry {
            Entry::Insert(id) => Change::Create(row(id, self.position)),
            Entry::Update(id, false) if self.has_placeholders => Change::Update(
                None,
                values(
                    id,
                    &(
                        database.states[self.position].0[&id].0,
                        PLACEHOLDER.to_owned(),
                    ),
                ),
            ),
            Entry::Update(id, _) => Change::Update(None, row(id, self.position)),
            Entry::Move(old, new) => {
                Change::Update(Some(row(old, self.position - 1)), row(new, self.position))
            }
            Entry::Delete(id) => Change::Delete(row(id, self.position - 1)),
            Entry::Truncate => Change::Truncate,
            Entry::Migration => return,
        };

        let table = self.table.take().unwrap_or_else(|| self.table().into());
        let source = self.source();
        self.events
            .change(self.table.insert(table), change, source, out);
    }

    fn offsets(&self) -> Offsets {
        let mut batch = SourceBatch::default();
        batch.offsets.insert(
            partition(),
            JsonMap::from_iter([("pos".to_owned(), self.position.into())]),
        );
        self.snapshots.attach(&mut batch);
        batch.offsets
    }
}

impl Log for Stream {
    type Reader = SharedDatabase;

    fn reader(&self) -> SharedDatabase {
        self.world.clone()
    }

    fn floor(&self) -> usize {
        self.position
    }

    fn has_passed(&self, mark: &usize) -> bool {
        self.position >= *mark
    }

    fn events(&mut self) -> &mut Events {
        &mut self.events
    }

    fn convert(
        &mut self,
        _: &TableId,
        (): (),
        _: &[usize],
        rows: Vec<Vec<Value>>,
    ) -> Result<ConvertedRows> {
        Ok(ConvertedRows {
            table: self.table(),
            rows,
            source: self.source(),
        })
    }
}

fn op(record: &Record) -> &str {
    record
        .value
        .value
        .get("op")
        .and_then(Value::as_str)
        .unwrap_or("")
}

fn row_of(record: &Record) -> (i64, (i64, String)) {
    let field = |name| record.value.value.get("after").unwrap().get(name).unwrap();
    (
        field("id").as_i64().unwrap(),
        (
            field("version").as_i64().unwrap(),
            field("text").to_string(),
        ),
    )
}

/// Replays the topic into a table, keeping the old value wherever an event has the placeholder.
fn replay_into_sink(topic: &[Record]) -> Rows {
    let mut rows = Rows::new();
    for record in topic {
        match op(record) {
            "t" => rows.clear(),
            "d" => drop(rows.remove(&record.key.value.get("id").and_then(Value::as_i64).unwrap())),
            "" => {}
            _ => {
                let (id, (version, text)) = row_of(record);
                let kept = rows
                    .get(&id)
                    .map(|(_, kept)| kept.clone())
                    .filter(|_| text == PLACEHOLDER);
                rows.insert(id, (version, kept.unwrap_or(text)));
            }
        }
    }
    rows
}

/// Builds a table that is missing from the topic, with unread changes and a migration.
fn world(seed: u64) -> SharedDatabase {
    let rows = (0..KEY_COUNT as i64)
        .map(|id| (id, (0, "old".to_owned())))
        .collect();
    let request = Some(SnapshotRequest {
        id: "1".into(),
        table: "t".into(),
    });
    let mut database = Database {
        random: Random::new(seed),
        log: Vec::new(),
        states: vec![(rows, 0)],
        visible: 0,
        request,
        outcome: None,
    };
    (0..seed % 5 * 20).for_each(|_| database.write());
    database.commit(Entry::Migration);
    database.visible = database.log.len();
    SharedDatabase(Arc::new(Mutex::new(database)))
}

async fn simulate(seed: u64) {
    let world = world(seed);
    let mut random = Random::new(!seed);
    let is_exactly_once = random.one_in(2);
    let has_placeholders = random.one_in(3);
    let skips_updates = random.one_in(5);
    let size = (1 + random.below(12)).to_string();
    let keys = [
        ("topic.prefix", "p"),
        ("database.hostname", "h"),
        ("database.user", "u"),
        ("incremental.snapshot.chunk.size", &size),
    ];
    let keys = keys.into_iter().chain([(
        "skipped.operations",
        if skips_updates { "u" } else { "none" },
    )]);
    let config = config_def()
        .parse(
            &keys
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect(),
        )
        .unwrap();

    // A new task idles until its real start time. Running the simulated clock far ahead of that
    // keeps the test deterministic on slow machines.
    let mut now = Instant::now() + Duration::from_secs(86_400);
    let mut stored = Offsets::default();
    let mut committed = 0;
    let mut topic = Vec::new();
    stored.insert(
        partition(),
        JsonMap::from_iter([("pos".to_owned(), 0.into())]),
    );

    let (mut stream, mut chunks) = Stream::start(&world, &config, &stored, has_placeholders);
    for round in 0.. {
        assert!(round < 100_000, "seed {seed}: the snapshot does not end");
        now += Duration::from_millis(20);

        let is_over = world.lock().outcome.is_some();
        match random.below(300) {
            // Kill and restart the task. With exactly-once, its uncommitted records vanish.
            0 => {
                topic.truncate(if is_exactly_once {
                    committed
                } else {
                    topic.len()
                });
                (stream, chunks) = Stream::start(&world, &config, &stored, has_placeholders);
            }
            // Commit the offsets.
            1..20 => {
                (stored, committed) = (stream.offsets(), topic.len());
                // The task may be killed before it is notified.
                if !random.one_in(10) {
                    stream.snapshots.stored(&stored);
                }
                // Finish once the offset holds nothing but `pos` and the stream has caught up.
                if is_over
                    && stored.get(&partition()).unwrap().len() == 1
                    && stream.position == world.lock().log.len()
                {
                    break;
                }
            }
            20..50 if !is_over => world.lock().write(),
            50..90 => {
                let mut database = world.lock();
                database.visible = database.log.len().min(database.visible + 1);
            }
            90..160 => stream.follow(&mut topic),
            160..230 => tokio::task::yield_now().await,
            _ => {
                let first = topic.len();
                chunks.step(&mut stream, now, &mut topic);
                for (id, row) in topic[first..].iter().map(row_of) {
                    assert_eq!(
                        Some(&row),
                        world.lock().states[stream.position].0.get(&id),
                        "seed {seed}: row {id} differs from the stream"
                    );
                }
            }
        }
    }

    let database = world.lock();
    let read: Vec<i64> = topic
        .iter()
        .filter(|record| op(record) == "r")
        .map(|record| row_of(record).0)
        .collect();

    let table = &database.states[database.log.len()].0;
    let copy = replay_into_sink(&topic);
    match skips_updates {
        true => assert!(copy.keys().eq(table.keys()), "seed {seed}: {copy:?}"),
        false => assert_eq!(&copy, table, "seed {seed}"),
    }

    if is_exactly_once {
        assert_eq!(
            read.iter().collect::<BTreeSet<_>>().len(),
            read.len(),
            "seed {seed}: duplicate row"
        );
        assert_eq!(
            database.outcome,
            Some(SnapshotProgress::Done(read.len() as u64)),
            "seed {seed}"
        );
    }
}

#[test]
#[ignore = "slow"]
fn histories_of_incremental_snapshots_end_with_a_copy_of_the_table() {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .build()
        .unwrap();
    ottla_wire::common::histories::play("histories_of_incremental_snapshots", 50, |seed| {
        runtime.block_on(simulate(seed))
    });
}
