//! Exposes an undeclared topic as a stream, with columns inferred from the registry or a sample.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_sql::Source;
use ottla_sql_formats::{
    InferredType, Part, Sample, SchemaGuess, StringContent, UsedFields, guess,
};
use ottla_sql_language::ast::SourceKind;
use ottla_sql_language::times::is_time_text;
use ottla_sql_language::{Name, Quoting, SqlResult, quoted_if_needed};

use crate::cluster::{OffsetRanges, count_offsets};
use crate::mentions::ColumnUsage;
use crate::reading::Record;
use crate::run::QueryContext;

/// The number of records sampled at each end of a topic.
const SAMPLE_RECORDS: i64 = 500;
const SAMPLE_BYTES: usize = 32 << 20;
/// A topic within these limits is sampled in full.
pub(crate) const SMALL_TOPIC_RECORDS: u64 = 20_000;
const SMALL_TOPIC_BYTES: usize = 8 << 20;
/// The maximum number of columns in the CREATE STREAM that is suggested for CSV.
const MAX_ADVISED_COLUMNS: usize = 100;

const PARTS: [Part; 2] = [Part::Key, Part::Value];

// Indexes into a (key, value) pair.
const KEY: usize = 0;
const VALUE: usize = 1;

/// A topic with its inferred schema. Each pair is (key, value).
pub(crate) struct InferredTopic {
    pub(crate) source: Arc<Source>,
    pub(crate) guesses: [SchemaGuess; 2],
    /// Whether the sample covers every record.
    pub(crate) is_whole: bool,
    samples: [Sample; 2],
    /// Whether each sample has grown since its schema was last inferred.
    has_grown: [bool; 2],
    /// The inferred key, before conflicts with value columns were resolved.
    own_key: SchemaGuess,
}

impl InferredTopic {
    /// Infers a topic's columns from both ends of each partition, and if needed from the middle.
    pub(crate) fn sample(
        run: &QueryContext<'_>,
        name: Name,
        topic: &str,
        spans: &OffsetRanges,
    ) -> anyhow::Result<InferredTopic> {
        let per_end = (SAMPLE_RECORDS
            / spans
                .values()
                .filter(|span| !span.is_empty())
                .count()
                .max(1) as i64)
            .max(10);

        let [mut first, mut middle, mut last] = [
            OffsetRanges::new(),
            OffsetRanges::new(),
            OffsetRanges::new(),
        ];

        for (partition, span) in spans {
            let middle_start = span.end.min(span.start + per_end);
            let middle_end = middle_start.max(span.end - per_end);
            first.insert(partition.clone(), span.start..middle_start);
            middle.insert(partition.clone(), middle_start..middle_end);
            last.insert(partition.clone(), middle_end..span.end);
        }

        let mut samples = PARTS.map(|part| Sample::new(part, is_time_text));
        // `&` does not short-circuit, so both ends are sampled. `samples` is `[keys, values]`.
        let read_whole_ends = sample_records(run, &first, SAMPLE_BYTES, &mut samples)?
            & sample_records(run, &last, SAMPLE_BYTES, &mut samples)?;

        // The head and tail may hold only aborted records or tombstones.
        let is_small = count_offsets(spans) <= SMALL_TOPIC_RECORDS;
        let read_whole_middle = match () {
            () if samples[VALUE].is_empty() || is_small => {
                sample_records(run, &middle, SMALL_TOPIC_BYTES, &mut samples)?
            }
            () => count_offsets(&middle) == 0,
        };
        let registry = run.shared.registry.as_ref();

        // A topic with plain values and no keys must stay readable while the registry is down.
        let is_plain = samples[KEY].is_empty() && samples[VALUE].is_without_schemas();
        let [key, value] = [
            guess(topic, &mut samples[KEY], registry.filter(|_| !is_plain))?,
            guess(topic, &mut samples[VALUE], registry)?,
        ];
        let (source, guesses) = source_of(name, topic, key.clone(), value);

        Ok(InferredTopic {
            source,
            guesses,
            is_whole: read_whole_ends && read_whole_middle,
            samples,
            has_grown: [false; 2],
            own_key: key,
        })
    }

    /// Adds a record's key or value to the sample. Returns false for an outlier.
    pub(crate) fn learn(&mut self, part: Part, record: &Record<'_>) -> bool {
        let index = usize::from(part == Part::Value);
        let Some(bytes) = record
            .part(part)
            .filter(|bytes| !self.guesses[index].is_outlier(record.headers, bytes))
        else {
            return false;
        };
        self.samples[index].add(record.headers, bytes);
        self.has_grown[index] = true;
        true
    }

    /// Adds the aliases that a query names, such as a member of a oneof. Returns whether it has
    /// any.
    pub(crate) fn add_aliases(
        &mut self,
        interest: &UsedFields,
        run: &QueryContext<'_>,
    ) -> SqlResult<bool> {
        self.has_grown = self
            .samples
            .each_mut()
            .map(|sample| sample.request_aliases(&interest.names));
        let has_changed = self.reinfer_schema(run)?;
        // The values of the aliases have not been sampled.
        self.is_whole &= !has_changed;
        Ok(has_changed)
    }

    /// Keeps the schemas' times in milliseconds, because the streaming engine has no finer type.
    pub(crate) fn truncate_times(&mut self, run: &QueryContext<'_>) -> SqlResult<()> {
        self.samples
            .iter_mut()
            .for_each(|sample| sample.truncates_times = true);
        self.has_grown = self
            .guesses
            .each_ref()
            .map(|guess| guess.spec.format.uses_registry());
        self.reinfer_schema(run).map(drop)
    }

    /// Infers the schema again, and returns whether the columns changed.
    pub(crate) fn reinfer_schema(&mut self, run: &QueryContext<'_>) -> SqlResult<bool> {
        let registry = run.shared.registry.as_ref();
        let topic = &self.source.topic;
        let [key_has_grown, value_has_grown] = std::mem::take(&mut self.has_grown);
        if !key_has_grown && !value_has_grown {
            return Ok(false);
        }
        if key_has_grown {
            self.own_key = guess(topic, &mut self.samples[KEY], registry)?;
        }
        let value = if value_has_grown {
            guess(topic, &mut self.samples[VALUE], registry)?
        } else {
            self.guesses[VALUE].clone()
        };
        let (source, guesses) =
            source_of(self.source.name.clone(), topic, self.own_key.clone(), value);
        self.source = source;
        Ok(std::mem::replace(&mut self.guesses, guesses) != self.guesses)
    }

    /// Returns the columns and fields that the query references, with their inferred types.
    fn named<'a>(&'a self, interest: &UsedFields) -> Vec<(&'a Name, &'a InferredType)> {
        let columns = self
            .guesses
            .iter()
            .flat_map(|guess| guess.columns.iter().zip(&guess.members));
        let mut pending: Vec<_> = columns
            .map(|(column, member)| (&column.name, &member.kind))
            .collect();
        let mut named = Vec::new();

        while let Some((name, mut kind)) = pending.pop() {
            while let InferredType::Array(inner) | InferredType::Map(inner) = kind {
                kind = inner;
            }
            if interest.names(name) {
                named.push((name, kind));
                if let InferredType::Struct(members) = kind {
                    pending.extend(members.iter().map(|member| (&member.name, &member.kind)));
                }
            }
        }

        named
    }

    /// Returns whether the query references a column or field with no sampled value.
    pub(crate) fn uses_unseen_field(&self, interest: &UsedFields) -> bool {
        self.named(interest).iter().any(|(_, kind)| {
            matches!(kind, InferredType::Unknown)
                || matches!(kind, InferredType::Struct(members) if members.is_empty())
        })
    }

    /// Warns about string columns that partly hold numbers or times.
    pub(crate) fn mixed_column_warnings(&self, mentions: &ColumnUsage) -> Vec<String> {
        let warning = |(name, kind): (&Name, &InferredType)| {
            let (has, sql_type) = match kind {
                InferredType::Text(StringContent::Numbers) => ("numbers", "DOUBLE"),
                InferredType::Text(StringContent::Times) => ("times", "TIMESTAMP"),
                _ => return None,
            };
            let topic = &self.source.topic;
            let name = quoted_if_needed(name);
            Some(format!(
                "{name} of {topic} mixes {has} with other values, so it is compared and sorted as \
                 text; TRY_CAST({name} AS {sql_type}) gives the {has}, and NULL for the rest"
            ))
        };
        let named = self.named(&mentions.interest).into_iter().rev();
        named
            .filter(|(name, _)| mentions.uncast.contains(&name.to_uppercase()))
            .filter_map(warning)
            .collect()
    }

    /// Warns about fields that cannot be columns because their names are reserved.
    pub(crate) fn hidden_fields(&self) -> Vec<String> {
        let topic = &self.source.topic;
        let mut names = self.guesses[VALUE].reserved.clone();
        names.sort();
        names
            .iter()
            .map(|name| {
                format!(
                    "the field {name} of {topic} is left out, because SQL has a column of that name"
                )
            })
            .collect()
    }

    /// Suggests a CREATE STREAM statement if the values look like CSV.
    pub(crate) fn hint(&self) -> Option<String> {
        let (delimiter, count) = self.samples[VALUE]
            .delimiter()
            .filter(|(_, count)| *count <= MAX_ADVISED_COLUMNS)?;
        let columns: Vec<String> = (1..=count)
            .map(|number| format!("C{number} STRING"))
            .collect();
        let delimiter = match delimiter {
            ',' => String::new(),
            '\t' => ", VALUE_DELIMITER='TAB'".to_owned(),
            other => format!(", VALUE_DELIMITER='{other}'"),
        };
        let name = quoted_if_needed(&self.source.name);
        let topic = &self.source.topic;
        Some(format!(
            "the values of {topic} look like CSV; this gives each field a column: CREATE STREAM \
             {name} ({}) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='DELIMITED'{delimiter});",
            columns.join(", ")
        ))
    }

    /// Returns the lines that are appended to a query's error.
    pub(crate) fn explanation(&self) -> String {
        let columns = self.source.schema.columns.iter();
        let columns: Vec<String> = columns
            .map(|column| {
                format!(
                    "{} {}",
                    quoted_if_needed(&column.name),
                    column.sql_type.base_name()
                )
            })
            .collect();
        let hint = self
            .hint()
            .map(|hint| format!("\nHint: {hint}"))
            .unwrap_or_default();
        format!(
            "\nThe records of {} show: {}{hint}",
            self.source.topic,
            columns.join(", ")
        )
    }

    /// Returns a CREATE STREAM statement for the inferred columns.
    pub(crate) fn declaration(&self) -> String {
        let source = &self.source;
        let columns: Vec<String> = source
            .schema
            .columns
            .iter()
            .map(|column| column.to_sql(Quoting::IfNeeded))
            .collect();
        let key = source.key_format.format.name();
        let value = source.value_format.format.name();
        let bare = if source.value_format.is_unwrapped() {
            ", WRAP_SINGLE_VALUE=false"
        } else {
            ""
        };
        let with = format!(
            "KAFKA_TOPIC='{}', KEY_FORMAT='{key}', VALUE_FORMAT='{value}'{bare}",
            source.topic
        );
        format!(
            "CREATE STREAM {} ({}) WITH ({with});",
            quoted_if_needed(&source.name),
            columns.join(", ")
        )
    }
}

/// Samples records until it has a value and `max_bytes`. Returns whether it read them all.
fn sample_records(
    run: &QueryContext<'_>,
    spans: &OffsetRanges,
    max_bytes: usize,
    samples: &mut [Sample; 2],
) -> anyhow::Result<bool> {
    let mut reading = run.read(spans, false)?;
    let mut bytes = 0;
    while let Some(record) = reading.next()? {
        if bytes >= max_bytes && !samples[VALUE].is_empty() {
            return Ok(false);
        }
        for (sample, part) in samples.iter_mut().zip(PARTS) {
            record
                .part(part)
                .into_iter()
                .for_each(|bytes| sample.add(record.headers, bytes));
        }
        bytes += record.size();
    }
    Ok(true)
}

/// Builds the stream from the key and value guesses, and returns it with them. A key column named
/// like a value column gets `_` appended.
fn source_of(
    name: Name,
    topic: &str,
    mut key: SchemaGuess,
    value: SchemaGuess,
) -> (Arc<Source>, [SchemaGuess; 2]) {
    let mut taken: HashSet<Name> = key
        .columns
        .iter()
        .chain(&value.columns)
        .map(|column| column.name.clone())
        .collect();

    for column in key
        .columns
        .iter_mut()
        .filter(|column| value.columns.iter().any(|other| other.name == column.name))
    {
        while !taken.insert(column.name.clone()) {
            column.name = format!("{}_", column.name).into();
        }
    }

    let source = Source {
        name,
        kind: SourceKind::Stream,
        schema: key.columns.iter().chain(&value.columns).cloned().collect(),
        topic: topic.to_owned(),
        key_format: key.spec.clone(),
        window: None,
        value_format: value.spec.clone(),
        timestamp: None,
        statement: String::new(),
        is_source: true,
        is_derived: false,
    };
    (Arc::new(source), [key, value])
}
