//! The fast path for a persistent query that only filters and computes, from JSON to JSON. It
//! bypasses the operators, and turns input bytes into output bytes in one step.
//!
//! It decodes only the columns that expressions use, and copies the bytes of the others where
//! encoding would produce the same bytes.
//!
//! Invariant: it logs nothing. A record that needs logging falls back to the operators before
//! anything is written.

use std::cell::RefCell;

use ottla_sql_formats::{Format as SqlFormat, RowBuffer, Serde, Transcoder};
use ottla_sql_functions::{CompiledExpr, Meter, OverBudget};
use ottla_sql_language::ast::{Expr, ExprKind, SourceKind};
use ottla_streams_core::{BoxError, FastPathContext, Format, Topology, shortcut};

use super::data::Key;
use super::rows::ColumnAppender;
use super::{as_column_index, is_only_filtered, is_prefix_projection, mark_used, records};
use crate::source::QueryTopic;
use crate::step::{CompiledTerm, Op, Sink, Step, TimeColumn};

thread_local! {
    static ROW_BUFFER: RefCell<RowBuffer> = RefCell::default();
}

enum EarlyExit {
    /// Fall back to the regular operators.
    Declined,
    Failed(BoxError),
}

impl From<OverBudget> for EarlyExit {
    fn from(over: OverBudget) -> EarlyExit {
        EarlyExit::Failed(over.into())
    }
}

pub(crate) struct JsonFastPath {
    topic: String,
    keys: Keys,
    values: Transcoder,
    /// The number of columns in the source's values.
    width: usize,
    time: Option<TimeColumn>,
    /// `None` if the query references only value columns.
    widening: Option<ColumnAppender>,
    conditions: Vec<CompiledExpr>,
    /// Each projection, with its input column index if it is a plain column reference.
    selects: Vec<(CompiledExpr, Option<usize>)>,
    is_prefix: bool,
}

struct Keys {
    reader: Format<Key>,
    writer: Format<Key>,
    /// The key serde, if the source and sink use the same key layout.
    shared: Option<Serde>,
    /// Whether the key must be decoded even when its bytes are passed through.
    needs_decoding: bool,
}

impl JsonFastPath {
    /// Returns `None` if the query is not eligible for the fast path.
    pub(crate) fn new(step: &Step, sink: &Sink) -> Option<JsonFastPath> {
        let Op::Project(selects) = &step.op else {
            return None;
        };

        let reading = step
            .source_steps()
            .next()
            .filter(|_| is_only_filtered(&step.inputs[0]) && step.kind == SourceKind::Stream)?;
        let from = &reading.channel;
        let to = &sink.channel;

        // With the registry down, a record would wait twice: here and in the fallback.
        let has_registry = [from, to]
            .iter()
            .any(|channel| channel.layout.key_format.format.uses_registry());
        let conditions: Vec<_> = step.walk().into_iter().filter_map(condition_of).collect();
        let terms = || {
            conditions
                .iter()
                .copied()
                .chain(selects.iter().map(|(_, term)| term))
        };

        if has_registry
            || reading.needs_key
            || sink.time.is_some()
            || terms().any(|term| term.expression.walk().any(is_random))
        {
            return None;
        }

        let width = reading.source.schema.value().count();
        let copied_column =
            |term: &CompiledTerm| as_column_index(term).filter(|column| *column < width);
        let computed = selects
            .iter()
            .map(|(_, term)| term)
            .filter(|term| copied_column(term).is_none());

        let mut decoded_columns = mark_used(
            vec![false; width],
            conditions
                .iter()
                .copied()
                .chain(computed)
                .map(|term| term.code.columns()),
        );

        if let Some(time) = reading.time.as_ref().filter(|time| !time.in_key) {
            decoded_columns[time.index] = true;
        }

        let widening = (decoded_columns.len() > width)
            .then(|| ColumnAppender::new(&reading.source, &decoded_columns));
        let copies: Vec<_> = selects
            .iter()
            .map(|(_, term)| copied_column(term))
            .collect();
        Some(JsonFastPath {
            topic: reading.source.topic.clone(),
            keys: Keys {
                reader: records::key_format(from, None),
                writer: records::key_format(to, None),
                shared: have_same_keys(&from.layout, &to.layout).then(|| from.key.clone()),
                needs_decoding: widening.is_some()
                    || reading.time.as_ref().is_some_and(|time| time.in_key),
            },
            values: from
                .value
                .transcript(&to.value, &copies, &decoded_columns)?,
            width,
            time: reading.time.clone(),
            widening,
            conditions: conditions.iter().map(|term| term.code.clone()).collect(),
            selects: selects
                .iter()
                .map(|(_, term)| term.code.clone())
                .zip(copies)
                .collect(),
            is_prefix: is_prefix_projection(selects),
        })
    }

    pub(super) fn add_to(self, app: &Topology) {
        shortcut(app, &self.topic.clone(), move |passage, key, value| {
            let Some(value) = value else { return Ok(false) };
            let outcome = ROW_BUFFER.with_borrow_mut(|draft| {
                let outcome = self.take(passage, key, value, draft);
                // Free the computed values, which can be far larger than their record.
                draft.computed.clear();
                outcome
            });
            match outcome {
                Ok(()) => Ok(true),
                Err(EarlyExit::Declined) => Ok(false),
                Err(EarlyExit::Failed(error)) => Err(error),
            }
        });
    }

    /// Filters, projects and writes one record. A record that is filtered out also returns `Ok`.
    #[inline]
    fn take(
        &self,
        passage: &mut FastPathContext<'_>,
        key_bytes: Option<&[u8]>,
        value: &[u8],
        draft: &mut RowBuffer,
    ) -> Result<(), EarlyExit> {
        let keeps_key = key_bytes.is_none_or(|bytes| {
            self.keys
                .shared
                .as_ref()
                .is_some_and(|serde| serde.is_canonical(bytes))
        });

        let key = match keeps_key && !self.keys.needs_decoding {
            true => None,
            false => self
                .keys
                .reader
                .decode(&self.topic, key_bytes)
                .or(Err(EarlyExit::Declined))?,
        };

        fall_back_unless(self.values.read(value, draft))?;
        let timestamp = match &self.time {
            Some(time) => time
                .read(key.as_ref(), &draft.row)
                .or(Err(EarlyExit::Declined))?,
            None => passage.record().timestamp(),
        };
        passage.arrive(timestamp).map_err(EarlyExit::Failed)?;
        if let Some(widening) = &self.widening {
            widening.apply(key.as_ref(), &mut draft.row, passage.record());
        }

        for condition in &self.conditions {
            let mut has_failed = false;
            let holds = condition.holds(&draft.row, &mut Meter::default(), &mut |_| {
                has_failed = true
            });
            fall_back_unless(!has_failed)?;
            if !holds? {
                return Ok(());
            }
        }

        self.compute(value, draft)?;
        let encoded = match key.filter(|_| !keeps_key) {
            Some(key) => self
                .keys
                .writer
                .encode(&self.topic, &key)
                .or(Err(EarlyExit::Declined))?,
            None => None,
        };

        let key_bytes = if keeps_key {
            key_bytes
        } else {
            encoded.as_deref()
        };
        fall_back_unless(passage.write(key_bytes, |out| self.values.write(value, draft, out)))
    }

    /// Evaluates the computed columns. Charges all columns to the budget, like the regular path.
    #[inline]
    fn compute(&self, value: &[u8], draft: &mut RowBuffer) -> Result<(), EarlyExit> {
        if self.is_prefix {
            draft.computed.extend_from_slice(
                draft
                    .row
                    .get(self.width..self.selects.len())
                    .unwrap_or_default(),
            );
            return Ok(());
        }

        let mut meter = Meter::default();
        for (code, copy) in &self.selects {
            if let Some(text_bytes) = copy.and_then(|column| draft.copied_text_bytes(value, column))
            {
                code.charge_copy(&mut meter, text_bytes)?;
                continue;
            }
            let mut has_failed = false;
            let result = code.evaluate(&draft.row, &mut meter, &mut |_| has_failed = true);
            fall_back_unless(!has_failed)?;
            let result = result?;
            if copy.is_none() {
                draft.computed.push(result);
            }
        }

        Ok(())
    }
}

fn fall_back_unless(is_ordinary: bool) -> Result<(), EarlyExit> {
    if is_ordinary {
        Ok(())
    } else {
        Err(EarlyExit::Declined)
    }
}

fn condition_of(step: &Step) -> Option<&CompiledTerm> {
    if let Op::Filter(condition) = &step.op {
        Some(condition)
    } else {
        None
    }
}

/// Random expressions are ineligible: re-evaluation in a fallback would skew them.
fn is_random(expression: &Expr) -> bool {
    let is_named = |name: &str| {
        ["RANDOM", "UUID"]
            .iter()
            .any(|own| own.eq_ignore_ascii_case(name))
    };
    match &expression.kind {
        ExprKind::Call { name, arguments } => arguments.is_empty() && is_named(name),
        _ => false,
    }
}

fn have_same_keys(from: &QueryTopic, to: &QueryTopic) -> bool {
    let is_plain =
        |topic: &QueryTopic| topic.key_format.format == SqlFormat::Kafka && topic.window.is_none();
    is_plain(from)
        && is_plain(to)
        && from
            .schema
            .key()
            .map(|column| &column.sql_type)
            .eq(to.schema.key().map(|column| &column.sql_type))
}
