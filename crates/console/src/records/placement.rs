//! Finds the partitions for new records.
//!
//! Ordering and compaction are per partition, and clients hash keys differently. So a record goes
//! to the partition that already has its key, and a tombstone to all that do. A new key uses the
//! partitioner that matches the existing keys.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::time::Duration;

use bytes::Bytes;
use ottla_client_core::ConsumerRecord;
use ottla_client_core::metadata::TopicMetadata;
use ottla_client_core::producer::partition_for_key;
use ottla_operations::placement::{KeySample, Partitioner};
use ottla_record_tools::record_json::ParsedRecord;
use ottla_wire::common::topic_owner::TopicOwner;
use tokio::time::timeout;

use super::fetch::{self, TxnOutcome};
use super::matcher::Matcher;
use super::scan::Scan;
use super::secrets;
use crate::call::ApiCall;
use crate::plan::join_with_commas;
use crate::problem::{Cause, Result};
use ottla_wire::common::errors::pluralize;

/// The timeouts of the key search. Tombstones get longer, as a misplaced one does more harm.
const SEARCH_TIMEOUT: Duration = Duration::from_secs(3);
const TOMBSTONE_TIMEOUT: Duration = Duration::from_secs(15);
/// How many of the newest values show the topic's partitioner.
const SAMPLE_SIZE: usize = 200;
/// How far back tombstones are sampled, so that a long run of them cannot fill the memory.
const SAMPLE_TOMBSTONE_RECORDS: i64 = 10_000;

#[derive(Clone, Copy)]
struct NewestRecord {
    offset: i64,
    time: i64,
    has_value: bool,
}

struct KeySearch {
    /// For each key being produced, the newest existing record in each partition.
    found: HashMap<Bytes, BTreeMap<i32, NewestRecord>>,
    sample: KeySample,
    /// How many records with a key and a value are in the sample.
    sampled: usize,
    scanned: i64,
}

impl KeySearch {
    /// Samples an existing record, and notes where a searched key occurs.
    fn observe_record(
        &mut self,
        record: &ConsumerRecord,
        txn_outcome: TxnOutcome,
        owner: Option<TopicOwner>,
    ) {
        self.scanned += 1;
        let Some(key) = record
            .key
            .as_ref()
            .filter(|_| txn_outcome != TxnOutcome::Aborted)
        else {
            return;
        };

        let has_value = record.value.is_some();
        if self.sampled < SAMPLE_SIZE && (has_value || self.scanned <= SAMPLE_TOMBSTONE_RECORDS) {
            self.sampled += usize::from(has_value && !key.is_empty());
            self.sample
                .add(key, record.partition, record.offset, has_value);
        }

        // Skip redacted keys, or a match would confirm a guessed secret.
        let Some(places) = self.found.get_mut(key).filter(|_| {
            secrets::hidden(owner, record).is_none_or(|hidden| hidden.key == record.key)
        }) else {
            return;
        };

        let seen = NewestRecord {
            offset: record.offset,
            time: record.timestamp,
            has_value,
        };
        let newest = places.entry(record.partition).or_insert(seen);
        if newest.offset < seen.offset {
            *newest = seen;
        }
    }

    /// Scans the topic backward. Partial results are kept on error or cancellation.
    async fn read(&mut self, call: &ApiCall, topic: &TopicMetadata) -> Result<()> {
        let admin = call.admin().await?;
        let (bounds, note) = fetch::bounds(admin, topic, None).await?;
        let mut matcher = Matcher::read(call, &topic.name).await?;
        let mut scan = Scan::new(admin, topic, true, bounds, 1);
        let owner = matcher.owner;
        while !scan.is_over() {
            let mut observe_record = |record: &ConsumerRecord, txn_outcome, _| {
                self.observe_record(record, txn_outcome, owner)
            };
            scan.read(&mut matcher, Some(&mut observe_record)).await?;
        }
        note.or(scan.notes.pop())
            .map_or(Ok(()), |note| Err(Cause::Failed.because(note)))
    }

    /// Returns the partitions that hold a value for `key`, ordered from oldest to newest value.
    fn places(&self, key: &[u8]) -> Vec<i32> {
        let mut places: Vec<_> = self
            .found
            .get(key)
            .into_iter()
            .flatten()
            .filter(|(_, seen)| seen.has_value)
            .collect();
        places.sort_by_key(|(_, seen)| seen.time);
        places
            .into_iter()
            .map(|(partition, _)| *partition)
            .collect()
    }
}

/// The target partitions of each record. If a record has none, the producer chooses.
#[derive(Default)]
pub(crate) struct Placement {
    partitions: Vec<Vec<i32>>,
    pub(crate) warnings: Vec<String>,
}

/// The keys that a warning applies to, and the partitions of one example key.
#[derive(Default)]
struct AffectedKeys<'a>(HashSet<&'a [u8]>, BTreeSet<i32>);

impl<'a> AffectedKeys<'a> {
    fn add(&mut self, key: &'a [u8], places: &[i32]) {
        self.0.insert(key);
        self.1 = places.iter().copied().collect();
    }
}

impl Placement {
    /// Chooses the partitions. For a copy, `home` is the original's partition, used as a fallback.
    pub(crate) async fn find(
        call: &ApiCall,
        topic: &TopicMetadata,
        records: &[ParsedRecord],
        home: Option<i32>,
    ) -> Placement {
        let found: HashMap<_, _> = records
            .iter()
            .filter_map(|record| Some((record.key.clone()?, BTreeMap::new())))
            .collect();
        let partition_count = topic.partitions.len();
        let has_tombstones = records
            .iter()
            .any(|record| record.key.is_some() && record.value.is_none());

        if found.is_empty() || (partition_count == 1 && !has_tombstones) {
            return Placement {
                partitions: records
                    .iter()
                    .map(|record| Vec::from_iter(record.partition))
                    .collect(),
                ..Placement::default()
            };
        }

        let mut search = KeySearch {
            found,
            sample: KeySample::new(partition_count),
            sampled: 0,
            scanned: 0,
        };

        let read = timeout(
            if has_tombstones {
                TOMBSTONE_TIMEOUT
            } else {
                SEARCH_TIMEOUT
            },
            search.read(call, topic),
        )
        .await;

        let gap = match read {
            Ok(read) => read.err().map(|problem| {
                problem
                    .of("not all partitions were searched for the keys")
                    .message
            }),
            // Except for tombstones, a partitioner that matches a full sample is good enough.
            Err(_)
                if !has_tombstones
                    && search.sampled == SAMPLE_SIZE
                    && search.sample.partitioner().is_some() =>
            {
                None
            }
            Err(_) => Some(format!(
                "Only about {} were searched for the keys, so another partition may have older \
                 ones",
                pluralize(search.scanned, "record")
            )),
        };

        Placement::from_search(&search, partition_count, records, home, gap)
    }

    /// Chooses each record's partitions from where its key was found, and warns about surprises.
    /// `gap` says why the search was incomplete.
    fn from_search(
        search: &KeySearch,
        partition_count: usize,
        records: &[ParsedRecord],
        home: Option<i32>,
        gap: Option<String>,
    ) -> Placement {
        let partitioner = search.sample.partitioner();
        let hash = partitioner.unwrap_or(Partitioner::JAVA).hash;

        // The keys to warn about. `moved`: found only where Java would not put them. `spread`:
        // found in several partitions. `astray`: sent to an explicit partition, but found in
        // another. `new`: not found. `idle`: a tombstone with no value to delete.
        let [mut moved, mut spread, mut astray, mut new, mut idle] =
            <[AffectedKeys<'_>; 5]>::default();
        let mut placement = Placement::default();
        let mut written = HashSet::new();

        for ParsedRecord {
            key,
            value,
            partition,
            ..
        } in records
        {
            let Some(key) = key.as_deref() else {
                placement.partitions.push(Vec::from_iter(*partition));
                continue;
            };

            let places = search.places(key);
            let by_java = partition_for_key(key, partition_count);

            // Ignore the original's partition if the key was found in several.
            let home = home.filter(|_| {
                search
                    .found
                    .get(key)
                    .is_none_or(|partitions| partitions.len() <= 1)
            });
            let chosen = match (*partition, places.last()) {
                (Some(partition), _) => vec![partition],
                (None, Some(_)) if value.is_none() => places.clone(),
                (None, Some(newest)) => vec![*newest],
                (None, None) => vec![home.unwrap_or_else(|| hash.partition(key, partition_count))],
            };

            match (partition, &places[..]) {
                (Some(partition), _) if places.iter().any(|place| place != partition) => {
                    astray.add(key, &places)
                }
                (None, []) if value.is_some() && home.is_none() => new.add(key, &chosen),
                (None, [_, _, ..]) => spread.add(key, &places),
                (None, [only]) if *only != by_java => moved.add(key, &places),
                _ => {}
            }

            if value.is_some() {
                written.insert(key);
            } else if places.is_empty() && !written.contains(key) {
                idle.add(key, &chosen);
            }

            placement.partitions.push(chosen);
        }

        let is_single = records.len() == 1;
        let warning_for = |AffectedKeys(keys, places): AffectedKeys<'_>, one: &str, many: &str| {
            let places = format!(
                "partition{} {}",
                if places.len() == 1 { "" } else { "s" },
                join_with_commas(places).replace(',', ", ")
            );
            let text = if is_single {
                one.replace("{}", &places)
            } else {
                many.replace("{}", &pluralize(keys.len(), "key"))
            };
            (!keys.is_empty()).then_some(text)
        };

        let unusual = match partitioner {
            None => Some(
                "The topic's keys do not match the Java producer's partitioner, so its producers \
                 may use another partition"
                    .to_owned(),
            ),
            Some(other) => (other != Partitioner::JAVA).then(|| {
                format!(
                    "The topic's keys match the partitioner of {}, so that partitioner is used",
                    other.client
                )
            }),
        };

        let warnings = [
            warning_for(
                moved,
                "The key lies in {}, so the record goes there, although Java's producer would \
                 choose another",
                "Records follow {} to a partition that Java's producer would not choose",
            ),
            warning_for(
                spread,
                "The key lies in {}. A value goes to the one with its newest record, and a \
                 tombstone to each",
                "The topic has {} in several partitions. A value goes to the one with the newest \
                 record, and a tombstone to each",
            ),
            warning_for(
                astray,
                "The key lies in {}, and a record in a different partition neither replaces nor \
                 deletes it",
                "The topic has {} in other partitions than the records name, where these neither \
                 replace nor delete them",
            ),
            unusual.and_then(|why| {
                warning_for(
                    new,
                    &format!("The key is new, and goes to {{}}. {why}"),
                    &format!("The topic lacks {{}}. {why}"),
                )
            }),
            warning_for(
                idle,
                "No value with exactly this key was found, so the tombstone in {} may delete \
                 nothing. Check the key and its format",
                "No value was found for {} with a tombstone, which may then delete nothing",
            ),
            gap,
        ];
        placement.warnings.extend(warnings.into_iter().flatten());
        placement
    }

    /// Serializes the chosen partitions, so that applying the plan need not repeat the search.
    pub(crate) fn pinned(&self) -> String {
        self.partitions
            .iter()
            .map(join_with_commas)
            .collect::<Vec<_>>()
            .join(" ")
    }

    /// Parses the output of [`Placement::pinned`] for `records` records.
    pub(crate) fn parse(text: &str, records: usize, topic: &TopicMetadata) -> Option<Placement> {
        let parse_list = |list: &str| {
            let list: BTreeSet<i32> = list
                .split_terminator(',')
                .map(|number| number.parse().ok())
                .collect::<Option<_>>()?;
            list.iter()
                .all(|number| topic.partition(*number).is_some())
                .then(|| Vec::from_iter(list))
        };
        let partitions: Vec<Vec<i32>> = text
            .split(' ')
            .take(records + 1)
            .map(parse_list)
            .collect::<Option<_>>()?;
        (partitions.len() == records).then(|| Placement {
            partitions,
            ..Placement::default()
        })
    }

    /// Assigns partitions to the records. A tombstone is duplicated for each of its partitions.
    pub(crate) fn apply(&self, records: Vec<ParsedRecord>) -> Vec<ParsedRecord> {
        let mut placed = Vec::with_capacity(records.len());
        for (record, partitions) in records.into_iter().zip(&self.partitions) {
            let further = partitions.iter().skip(1).filter(|_| record.value.is_none());
            placed.extend(further.map(|partition| ParsedRecord {
                partition: Some(*partition),
                ..record.clone()
            }));
            placed.push(ParsedRecord {
                partition: partitions.first().copied(),
                ..record
            });
        }
        placed
    }
}
