//! Pull queries on tables: looks up rows in the persistent query's store, then applies that query's
//! remaining steps.

mod access;
pub(crate) mod rules;

use std::ops::Bound;
use std::sync::Arc;
use std::time::Instant;

use ottla_sql_formats::Format;
use ottla_sql_functions::{Meter, OverBudget};
use ottla_sql_language::ast::{ComparisonOperator, ExprKind, Query};
use ottla_sql_language::{
    Column, LogicalSchema, Name, Row, SqlError, SqlResult, Value, is_window_bound, quoted,
};
use ottla_streams_core::{Entry, Store, StoreReader, StreamsError};

use self::access::{ALL_WINDOW_STARTS, Access, AccessPlanner};
use crate::analysis::scope::column_name;
use crate::analysis::{Analysis, QueryKind, SelectEntry};
use crate::catalog::Catalog;
use crate::explain::Explanation;
use crate::persistent::PersistentQuery;
use crate::planner::context::{Context, compile_term, type_of};
use crate::planner::projection::{check_distinct, identity_select, resolve_selects};
use crate::processing_log::{Logger, ProcessingLog};
use crate::properties::Settings;
use crate::run::data::{Key, Values};
use crate::run::{records, rows};
use crate::source::{Source, window_bounds};
use crate::step::{Channel, CompiledTerm, Op, Step};
use crate::wording::{PULL_HELP, reject_at};

/// The result rows of a pull query. The caller enforces LIMIT.
pub struct PullRows {
    entries: Entries,
    lookup: Arc<Lookup>,
    log: Logger,
}

#[derive(Debug)]
pub enum PullError {
    Store(StreamsError),
    Budget(OverBudget),
}

impl PullRows {
    /// Reads one store entry and returns its row, or `Ok(None)` if it is filtered out, so that a
    /// scan without matches can be cancelled.
    pub fn step(&mut self, deadline: Option<Instant>) -> Option<Result<Option<Row>, PullError>> {
        let entry = self.entries.next()?.map_err(PullError::Store);
        Some(entry.and_then(|entry| {
            self.lookup
                .row(entry, deadline, &self.log)
                .map_err(PullError::Budget)
        }))
    }
}

/// The maximum number of expression nodes in a query that counts as `is_plain`.
const MAX_SIMPLE_EXPR_NODES: usize = 1000;

/// A planned pull query. Cheap to clone, and reusable until its `query` is replaced or terminated.
#[derive(Clone)]
pub struct PullQuery {
    pub schema: Arc<LogicalSchema>,
    pub query: Arc<PersistentQuery>,
    pub store: String,
    pub limit: Option<u32>,
    /// The key, if WHERE is just `key = literal` and [`PullQuery::with_key`] can replace it.
    pub only_key: Option<Value>,
    /// Whether the query only selects and compares values, and so is cheap per row.
    pub is_plain: bool,
    lookup: Arc<Lookup>,
}

struct Lookup {
    shared: Arc<SharedLookup>,
    access: Access,
    key_bytes: Option<Vec<Vec<u8>>>,
    filter: Option<CompiledTerm>,
}

struct SharedLookup {
    query: Arc<PersistentQuery>,
    source: Arc<Source>,
    store: Channel,
    typed_store: Store<Key, Values>,
    selects: Vec<(Name, CompiledTerm)>,
}

impl PullQuery {
    pub(crate) fn new(
        statement: &Query,
        analysis: &Analysis,
        catalog: &Catalog,
        settings: &Settings,
    ) -> SqlResult<PullQuery> {
        let source = &analysis.scope.first().source;
        let context = Context::new(settings, QueryKind::Pull, &None);
        let input = source.query_schema();
        let compiler = context.compiler(&input);
        let condition = analysis
            .filter
            .as_ref()
            .map(|filter| context.condition(&analysis.scope.flatten(filter)?, "WHERE", &input))
            .transpose()?;
        let mut access = AccessPlanner {
            source,
            context: &context,
            place: analysis.place,
            meter: Default::default(),
        }
        .access(condition.as_ref())?;

        if let Access::Keys(keys) = &access {
            // Meter the serialized keys: each may repeat a large shared value.
            let mut meter = Meter::default();
            keys.iter()
                .flat_map(|(key, _)| key)
                .try_for_each(|part| meter.keep(&settings.functions.budget, part, None))?;
        }

        let filter = condition
            .map(|condition| compile_term(&compiler, &condition, "Predicate"))
            .transpose()?;

        let star_place = analysis.items.iter().find_map(|item| match item {
            SelectEntry::All(_, place) => Some(*place),
            _ => None,
        });
        let (schema, selected) = match star_place {
            Some(place) if analysis.items.len() > 1 => {
                return reject_at(
                    place,
                    "Pull queries only support wildcards in the projects if they are the only \
                     expression",
                );
            }
            Some(_) => {
                let bounds = source
                    .window
                    .iter()
                    .flat_map(|_| window_bounds())
                    .map(|bound| Column::key(bound.name, bound.sql_type));
                let schema = &source.schema;
                let schema: LogicalSchema = schema
                    .key()
                    .cloned()
                    .chain(bounds)
                    .chain(schema.headers().chain(schema.value()).cloned())
                    .collect();
                let selected = schema.columns.iter().map(identity_select).collect();
                (schema, selected)
            }
            None => {
                let selected = resolve_selects(analysis, &[], &compiler)?;
                let column = |(alias, expression): &(Name, _)| {
                    let is_key = is_window_bound(alias) || source.schema.find_key(alias).is_some();
                    let sql_type = type_of(&compiler, expression)?;
                    Ok(if is_key {
                        Column::key(alias.clone(), sql_type)
                    } else {
                        Column::value(alias.clone(), sql_type)
                    })
                };

                (
                    selected.iter().map(column).collect::<SqlResult<_>>()?,
                    selected,
                )
            }
        };
        check_distinct(&schema, false, analysis.place)?;

        let selects: Vec<(Name, CompiledTerm)> = selected
            .iter()
            .map(|(alias, expression)| {
                Ok((
                    alias.clone(),
                    compile_term(&compiler, expression, "Select")?,
                ))
            })
            .collect::<SqlResult<_>>()?;

        let Some((query, store)) = catalog
            .creating_query(&source.name)
            .and_then(|query| Some((query, query.step.store()?)))
        else {
            let name = &source.name;
            let advice = "To derive a queryable table, you can do";
            let problem = format!(
                "The {} table isn't queryable. {advice} 'CREATE TABLE QUERYABLE_{name} AS SELECT * \
                 FROM {name}'.",
                quoted(name)
            );
            return reject_at(statement.from.source.place, problem + PULL_HELP);
        };

        // Byte order matches SQL order only for ASCII strings in the KAFKA format. SQL compares
        // BYTES as signed, a store as unsigned.
        let is_ascii = |bound: &Bound<Value>| match bound {
            Bound::Included(value) => value.as_str().is_some_and(str::is_ascii),
            _ => true,
        };
        let is_misordered = match &access {
            Access::Range(from, to) => {
                store.layout.key_format.format != Format::Kafka || !is_ascii(from) || !is_ascii(to)
            }
            _ => false,
        };
        if is_misordered {
            access = Access::Scan;
        }

        let key_bytes = key_bytes(&access, query, store)?;
        let only_key = point_lookup_key(statement, &access, store);
        let is_plain = are_simple_exprs(
            selects
                .iter()
                .map(|(_, term)| term)
                .chain(&filter)
                .chain(rows::terms_after_store(&query.step)),
        );

        let typed_store = records::store(store);
        let shared = Arc::new(SharedLookup {
            query: query.clone(),
            source: source.clone(),
            store: store.clone(),
            typed_store,
            selects,
        });

        let lookup = Lookup {
            shared,
            access,
            key_bytes,
            filter,
        };
        let schema = Arc::new(schema);
        let limit = statement.limit;

        Ok(PullQuery {
            schema,
            query: query.clone(),
            store: store.layout.name.clone(),
            limit,
            only_key,
            is_plain,
            lookup: Arc::new(lookup),
        })
    }

    /// Reuses this plan for a different key, which must have the same type as `only_key`.
    pub fn with_key(&self, key: Value) -> SqlResult<PullQuery> {
        let access = Access::Keys(vec![(vec![key.clone()], ALL_WINDOW_STARTS)]);
        let key_bytes = key_bytes(&access, &self.query, &self.lookup.shared.store)?;
        let lookup = Arc::new(Lookup {
            shared: Arc::clone(&self.lookup.shared),
            access,
            key_bytes,
            filter: None,
        });
        Ok(PullQuery {
            only_key: Some(key),
            lookup,
            ..self.clone()
        })
    }

    pub fn topic(&self) -> &str {
        &self.lookup.shared.source.topic
    }

    /// The serialized keys for murmur2 routing, or `None` if rows may be in any partition.
    pub fn keys(&self) -> Option<&[Vec<u8>]> {
        self.lookup.key_bytes.as_deref()
    }

    /// Returns the number of keys to look up, or `None` for a scan.
    pub fn key_count(&self) -> Option<usize> {
        if let Access::Keys(keys) = &self.lookup.access {
            Some(keys.len())
        } else {
            None
        }
    }

    /// The store with its formats, for `Streams::store` or `TestDriver::store`.
    pub fn typed_store(&self) -> Store<Key, Values> {
        self.lookup.shared.typed_store.clone()
    }

    /// Runs the query on the partitions that `reader` covers.
    pub fn rows(&self, reader: StoreReader<Key, Values>, log: &ProcessingLog) -> PullRows {
        let lookup = self.lookup.clone();
        let log = Logger::new("pull", log);
        let entries: Entries = match &lookup.access {
            Access::Keys(keys) => {
                let lookup = lookup.clone();
                Box::new((0..keys.len()).flat_map(move |index| lookup.entries(&reader, index)))
            }
            _ => lookup.entries(&reader, 0),
        };
        PullRows {
            entries,
            lookup,
            log,
        }
    }

    pub fn explain(&self) -> Explanation {
        let access = match &self.lookup.access {
            Access::Keys(keys) => format!("KEY_LOOKUP ] | Keys: {}", keys.len()),
            Access::Range(..) => "RANGE_SCAN ]".to_owned(),
            Access::Scan => "TABLE_SCAN ]".to_owned(),
        };
        let execution_plan = format!(
            " > [ {access} | Store: {} | Query: {}\n",
            self.store, self.query.id
        );
        let schema = LogicalSchema::clone(&self.schema);
        let source = &self.lookup.shared.source;
        Explanation {
            schema,
            window: source.window,
            sources: vec![source.name.clone()],
            sink: None,
            execution_plan,
        }
    }
}

/// Returns whether the terms only pick and compare values, in at most `MAX_SIMPLE_EXPR_NODES`
/// nodes.
fn are_simple_exprs<'a>(terms: impl Iterator<Item = &'a CompiledTerm>) -> bool {
    use ExprKind::{
        Between, Column, Comparison, Dereference, In, IsNotNull, IsNull, Literal, Logical, Not,
    };

    terms
        .flat_map(|term| term.expression.walk())
        .enumerate()
        .all(|(index, part)| {
            let picks = matches!(part.kind, Literal(_) | Column { .. } | Dereference { .. });
            let compares = matches!(
                part.kind,
                Comparison { .. }
                    | Between { .. }
                    | In { .. }
                    | IsNull(_)
                    | IsNotNull(_)
                    | Logical { .. }
                    | Not(_)
            );
            index < MAX_SIMPLE_EXPR_NODES && (picks || compares)
        })
}

/// Returns the key of `key = literal` if the lookup alone decides the condition: in these formats,
/// strings or integers are equal if and only if their bytes are.
fn point_lookup_key(statement: &Query, access: &Access, store: &Channel) -> Option<Value> {
    let (
        ExprKind::Comparison {
            operator: ComparisonOperator::Equal,
            left,
            right,
        },
        Access::Keys(keys),
    ) = (&statement.filter.as_ref()?.kind, access)
    else {
        return None;
    };
    let key @ (Value::String(_) | Value::Integer(_) | Value::BigInt(_)) =
        keys.first()?.0.first()?
    else {
        return None;
    };
    let is_exact = matches!(store.layout.key_format.format, Format::Kafka | Format::Json);
    (is_exact && column_name(left).is_some() && matches!(right.kind, ExprKind::Literal(_)))
        .then(|| key.clone())
}

/// Serializes the keys for routing. `None` if an external producer, with any partitioner and schema
/// id, placed them.
fn key_bytes(
    access: &Access,
    query: &PersistentQuery,
    store: &Channel,
) -> SqlResult<Option<Vec<Vec<u8>>>> {
    fn is_partitioned_by_query(step: &Step) -> bool {
        match &step.op {
            Op::Repartition(_) => true,
            Op::Aggregate(aggregation) if aggregation.repartition.is_some() => true,
            _ => step.inputs.first().is_some_and(is_partitioned_by_query),
        }
    }

    let (Access::Keys(keys), true) = (access, is_partitioned_by_query(&query.step)) else {
        return Ok(None);
    };

    let topic = query.topic_of(store, "changelog").name;
    let bytes = |key: &Row| {
        store
            .key
            .to_bytes(&topic, key)
            .map(Option::unwrap_or_default)
            .map_err(|error| SqlError::new(error.message))
    };

    keys.iter()
        .map(|(key, _)| bytes(key))
        .collect::<SqlResult<_>>()
        .map(Some)
}

/// Keys, stored rows and timestamps.
type Entries = Box<dyn Iterator<Item = Result<(Key, Row, i64), StreamsError>> + Send>;

impl Lookup {
    /// Returns the store entries for the key at `index`, or all entries in a scan.
    fn entries(&self, reader: &StoreReader<Key, Values>, index: usize) -> Entries {
        let key = |columns: &[Value]| Key {
            columns: columns.to_vec(),
            window: None,
        };
        let plain = |entry: Entry<Key, Values>| (entry.key, entry.value.0, entry.timestamp);

        let entries = match (&self.access, self.shared.source.window) {
            (Access::Keys(keys), None) => {
                return Box::new(
                    reader
                        .entry(&key(&keys[index].0))
                        .map(|entry| entry.map(plain))
                        .transpose()
                        .into_iter(),
                );
            }
            (Access::Range(from, to), None) => {
                let [from, to] = [from, to]
                    .map(|bound| bound.as_ref().map(|value| key(std::slice::from_ref(value))));
                reader
                    .range((from, to))
                    .map(|entries| Box::new(entries.map(move |entry| entry.map(plain))) as Entries)
            }
            (_, None) => reader
                .all()
                .map(|entries| Box::new(entries.map(move |entry| entry.map(plain))) as Entries),
            (access, Some(_)) => {
                let windows = match access {
                    Access::Keys(keys) => {
                        reader.windows(&key(&keys[index].0), keys[index].1.0..=keys[index].1.1)
                    }
                    _ => reader.all_windows(..),
                };
                windows.map(|entries| {
                    Box::new(entries.map(|entry| {
                        entry.map(|entry| (Key::from(entry.key), entry.value.0, entry.timestamp))
                    })) as Entries
                })
            }
        };

        entries.unwrap_or_else(|error| Box::new(std::iter::once(Err(error))))
    }

    /// Turns a store entry into a result row, or `None` if it is filtered out.
    fn row(
        &self,
        (key, stored, timestamp): (Key, Row, i64),
        deadline: Option<Instant>,
        log: &Logger,
    ) -> Result<Option<Row>, OverBudget> {
        let Some(mut row) =
            rows::apply_after_store(&self.shared.query.step, &key, stored, deadline, log)?
        else {
            return Ok(None);
        };
        // The pseudo-columns: ROWTIME, and no partition or offset.
        row.extend([Value::BigInt(timestamp), Value::Null, Value::Null]);
        key.append_to(&mut row);
        let meter = &mut Meter::with_deadline(deadline);
        let is_wanted = self.filter.as_ref().map_or(Ok(true), |filter| {
            rows::eval_predicate(filter, &row, meter, log)
        })?;
        is_wanted
            .then(|| rows::project(&self.shared.selects, &row, meter, log))
            .transpose()
    }
}
