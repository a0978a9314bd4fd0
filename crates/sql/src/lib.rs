//! The engine of ottla's SQL: it checks statements and compiles them onto ottla's Streams.
//!
//! These are the declarations. A server takes three steps for a statement: `Engine::plan` checks it and changes
//! nothing, `Plan::perform` creates or deletes topics and subjects, and `Engine::apply` carries out the plan's
//! `Command`, which every server reads from the command topic. `Engine::execute` does all three.

use std::collections::BTreeMap;
use std::sync::Arc;

/// Properties by name, as `SET` or a server's file gives them.
pub type Properties = BTreeMap<String, String>;

/// Refuses a property that a session may not set, or a value that it cannot have.
pub fn check_property(name: &str, value: &str) -> SqlResult<()>;
/// The engine's own properties with their defaults, for `SHOW PROPERTIES`.
pub fn default_properties() -> Vec<(&'static str, Option<&'static str>)>;

/// The topics of a cluster. Calls may block. An error is a whole sentence.
pub trait Topics {
    fn describe(&self, topic: &str) -> Result<Option<TopicInfo>, String>;
    fn create(&self, topic: &NewTopic) -> Result<(), String>;
    fn delete(&self, topic: &str) -> Result<(), String>;
}
pub struct TopicInfo { pub partitions: i32, pub replicas: i16, pub retention_ms: Option<i64> }
pub struct NewTopic { pub name: String, pub partitions: i32, pub replicas: Option<i16>, pub configs: Vec<(String, String)> }
/// Topics that exist only in memory. `insert(name, partitions, replicas)`, `all() -> Vec<(String, TopicInfo)>`.
#[derive(Default)]
pub struct MemoryTopics;
/// `Sandbox::over(&dyn Topics)`: topics that show the changes made to them and pass none on.
pub struct Sandbox<'a>;

/// Streams, tables, types and persistent queries. A clone is cheap and independent. It is `Send + Sync`, and a `TypeRegistry` for the parser.
#[derive(Clone)]
pub struct Engine;

impl Engine {
    /// `properties` are the server's; the engine takes those that it knows, `ksql.service.id` among them.
    pub fn new(properties: &Properties, registry: Option<Arc<dyn Registry>>) -> SqlResult<Engine>;
    /// Parses one statement with this engine's types.
    pub fn parse(&self, text: &str) -> SqlResult<Statement>;
    /// Checks a CREATE, ALTER, DROP (of sources and types), INSERT INTO … SELECT, TERMINATE, PAUSE or RESUME.
    /// `text` is the statement after the substitution of variables, and `statement` its tree.
    pub fn plan(&self, statement: &Statement, text: &str, session: &Properties, topics: &dyn Topics) -> SqlResult<Plan>;
    /// Carries out a command without any I/O. The same commands in the same order give the same engine.
    pub fn apply(&mut self, command: &Command) -> SqlResult<Applied>;
    /// Plans, performs and applies.
    pub fn execute(&mut self, statement: &Statement, text: &str, session: &Properties, topics: &dyn Topics) -> SqlResult<Applied>;
    /// Plans and applies, and registers no schema: with a clone of the engine and a `Sandbox`, it checks a whole request first.
    pub fn rehearse(&mut self, statement: &Statement, text: &str, session: &Properties, topics: &Sandbox) -> SqlResult<Applied>;

    /// The record of an `INSERT … VALUES`. `now` is its timestamp unless it gives ROWTIME.
    pub fn insert_values(&self, insert: &InsertValues, session: &Properties, now: i64) -> SqlResult<NewRecord>;
    /// Writes many rows to one source, as `/inserts-stream` does.
    pub fn inserter(&self, target: &Identifier, session: &Properties) -> SqlResult<Inserter>;
    /// Checks a SELECT.
    pub fn select(&self, query: &Query, session: &Properties, topics: &dyn Topics) -> SqlResult<Select>;
    /// A SELECT without EMIT for the shell without a server: joins, groups and windows are allowed, any table can be read, and no row is late.
    pub fn one_off(&self, query: &Query, session: &Properties, topics: &dyn Topics) -> SqlResult<TransientQuery>;
    /// What `EXPLAIN statement` shows.
    pub fn explain(&self, statement: &Statement, text: &str, session: &Properties, topics: &dyn Topics) -> SqlResult<Explanation>;

    pub fn source(&self, name: &str) -> Option<&Arc<Source>>;
    /// A hint for a name that differs from a source's only in case, or nothing.
    pub fn did_you_mean(&self, name: &str) -> String;
    pub fn sources(&self) -> impl Iterator<Item = &Arc<Source>>;
    /// The sources that were made from this one, and so forbid its DROP.
    pub fn dependents(&self, name: &str) -> Vec<Name>;
    pub fn types(&self) -> impl Iterator<Item = (&Name, &SqlType)>;
    pub fn query(&self, id: &str) -> Option<&Arc<PersistentQuery>>;
    /// In the order of their creation.
    pub fn queries(&self) -> impl Iterator<Item = &Arc<PersistentQuery>>;
    pub fn is_paused(&self, id: &str) -> bool;
}

pub struct Plan { pub command: Command, pub warnings: Vec<String> }
impl Plan {
    /// True for IF NOT EXISTS of something that exists: there is nothing to perform or store, and `warnings` says so.
    pub fn is_empty(&self) -> bool;
    /// Creates topics and registers schemas, and takes them back if one fails.
    pub fn perform(&self, topics: &dyn Topics) -> SqlResult<()>;
    /// Deletes what `DELETE TOPIC` names. Call it after the command is applied and its queries have stopped.
    pub fn clean_up(&self, topics: &dyn Topics) -> SqlResult<()>;
}

/// All that a replay needs. It is `Serialize + Deserialize + Clone`.
pub struct Command {
    /// Such as ``stream/`NAME`/create``.
    pub id: String,
    /// The statement with the columns, formats and topic that were filled in, as `statementText` shows it.
    pub statement: String,
    // and private fields
}

pub struct Applied {
    /// Such as `Stream created` or `Created query with ID CSAS_A_0`.
    pub message: String,
    pub warnings: Vec<String>,
    /// A query to start. If one with its id runs, this one replaces it and keeps its state.
    pub started: Option<Arc<PersistentQuery>>,
    /// Queries to stop for good, with their groups, state and internal topics.
    pub terminated: Vec<Arc<PersistentQuery>>,
    pub paused: Vec<Arc<PersistentQuery>>,
    pub resumed: Vec<Arc<PersistentQuery>>,
}

pub struct NewRecord { pub topic: String, pub key: Option<Vec<u8>>, pub value: Option<Vec<u8>>, pub timestamp: i64 }
impl Inserter {
    pub fn source(&self) -> &Arc<Source>;
    /// `key` and `value` hold the key's and the value's columns in order and in their types.
    pub fn record(&self, key: &[Value], value: &[Value], timestamp: i64) -> SqlResult<NewRecord>;
}

pub enum WindowType { Tumbling, Hopping, Session }
pub struct WindowInfo { pub kind: WindowType, pub size_ms: Option<i64> }
pub struct TimestampColumn { pub column: Name, pub format: Option<String> }
/// A stream or table. The formats are those of ottla-sql-formats, with properties and features.
pub struct Source {
    pub name: Name, pub kind: SourceKind, pub schema: LogicalSchema, pub topic: String,
    pub key_format: Format, pub window: Option<WindowInfo>, pub value_format: Format,
    pub timestamp: Option<TimestampColumn>, pub statement: String,
    /// `CREATE SOURCE …`.
    pub is_source: bool,
}
/// A sink, repartition topic or changelog, with its whole name.
pub struct QueryTopic { pub name: String, pub schema: LogicalSchema, pub key_format: Format, pub window: Option<WindowInfo>, pub value_format: Format }

pub struct PersistentQuery {
    pub id: String,
    /// `_confluent-ksql-SERVICEquery_ID`.
    pub application_id: String,
    pub statement: String,
    pub sources: Vec<Arc<Source>>,
    /// `None` for the query that keeps a SOURCE TABLE.
    pub sink: Option<Arc<Source>>,
    /// What the session had set.
    pub overrides: Properties,
}
impl PersistentQuery {
    /// Adds the query's operators to `app`, as the closure of `Streams::new` or `TestDriver::new` does.
    pub fn build(&self, app: &Topology, log: &ProcessingLog);
    /// The properties of Streams for its application, without prefix: ksqlDB's defaults, then the server's, then the session's.
    pub fn streams_properties(&self) -> Properties;
    pub fn topics(&self) -> Vec<QueryTopic>;
    pub fn explain(&self) -> Explanation;
}
pub struct Explanation { pub schema: LogicalSchema, pub window: Option<WindowInfo>, pub sources: Vec<Name>, pub sink: Option<Arc<Source>>, pub execution_plan: String }

/// Hears of each record that cannot be read or written and each expression that fails.
pub type ProcessingLog = Arc<dyn Fn(Incident) + Send + Sync>;
pub struct Incident { pub logger: String, pub kind: IncidentKind, pub message: String, pub record: Option<String> }
pub enum IncidentKind { Deserialization { topic: String, is_key: bool }, Processing, Serialization { topic: String, is_key: bool } }

pub enum Select {
    /// EMIT CHANGES or FINAL, or a pull query on a stream.
    Transient(TransientQuery),
    /// A pull query on a table.
    Pull(PullQuery),
}

/// A topology without group, changelog or sink. It is `Send + Sync + Clone`.
pub struct TransientQuery {
    /// The columns of each row, as the header shows them.
    pub schema: LogicalSchema,
    pub sources: Vec<Arc<Source>>,
    pub kind: SourceKind,
    /// The caller counts the rows.
    pub limit: Option<u32>,
    /// Whether it reads from the start to the ends that the topics have now, and stops.
    pub ends: bool,
    /// Whether ksqlDB would run it as a scalable push query.
    pub is_scalable: bool,
}
impl TransientQuery {
    pub fn build(&self, app: &Topology, log: &ProcessingLog, rows: Arc<dyn Fn(OutputRow) + Send + Sync>);
    /// Where to start in a topic: tables that are joined start at the beginning, all else as `auto.offset.reset` says.
    pub fn from_beginning(&self, topic: &str) -> bool;
    pub fn streams_properties(&self) -> Properties;
}
/// A tombstone has the key's columns and NULL in all others. `key` and `window` tell the rows of a table apart.
pub struct OutputRow { pub columns: Row, pub tombstone: bool, pub key: Row, pub window: Option<(i64, i64)> }
/// Keeps the last row of each key of a one-off query whose `kind` is a table: `add(OutputRow)`, `into_rows() -> Vec<Row>`.
#[derive(Default)]
pub struct FinalRows;

/// A look-up in the store of a persistent query. It is `Send + Sync`, and can be run any number of times.
pub struct PullQuery { pub schema: LogicalSchema, pub query: Arc<PersistentQuery>, pub store: String, pub limit: Option<u32> }
impl PullQuery {
    /// The keys' bytes, which murmur2 maps to partitions, or `None` for a scan of every partition.
    pub fn keys(&self) -> Option<&[Vec<u8>]>;
    /// The rows of one entry of the store, given as its changelog has it (for windows and sessions the key ends in their times), or none.
    pub fn row(&self, key: &[u8], value: &[u8], timestamp: i64, log: &ProcessingLog) -> SqlResult<Option<Row>>;
    /// The bounds of the windows' starts, both included; `None` if the table has no windows.
    pub fn window_starts(&self) -> Option<(i64, i64)>;
}
