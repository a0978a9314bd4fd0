//! Applies a task's transforms and converters to source and sink records.
//!
//! Source: `TransformationChain`, `AbstractWorkerSourceTask.convertTransformedRecord`,
//! `WorkerSinkTask.convertAndTransformRecord`.

use std::sync::Arc;

use ottla_client_core::ConsumerRecord;
use ottla_connect_api::{
    Bytes, Chunks, ConnectError, Converter, Discrepancy, ErrorKind, Field, Header, HeaderConverter,
    Origin, Record, RecordHeader, Result, SinkRecord, TopicPartition, extract_row,
    null_discrepancy, nulls_with_defaults, table_or_topic_name,
};
use ottla_connect_core::config::{ConnectorConfig, NamedPlugin, Transform};

use super::converter_advice::Rejected;
use super::errors::StageError;

#[derive(Clone)]
pub(super) struct EncodedRecord {
    pub(super) topic: Arc<str>,
    pub(super) partition: Option<i32>,
    pub(super) timestamp: Option<i64>,
    pub(super) key: Option<Bytes>,
    pub(super) value: Option<Bytes>,
    pub(super) headers: Vec<RecordHeader>,
}

impl EncodedRecord {
    pub(super) fn size(&self) -> usize {
        let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
        length(&self.key)
            + length(&self.value)
            + self
                .headers
                .iter()
                .map(|header| header.key.len() + length(&header.value))
                .sum::<usize>()
    }
}

pub(super) struct Stages {
    key: NamedPlugin<dyn Converter>,
    value: NamedPlugin<dyn Converter>,
    headers: NamedPlugin<dyn HeaderConverter>,
    transforms: Vec<Transform>,
    /// Ledger entries for data that the transforms altered or dropped.
    discrepancies: Vec<Discrepancy>,
    header_keys: Chunks,
}

fn stage_error(
    stage: &'static str,
    class: &'static str,
) -> impl Fn(ConnectError) -> StageError + Copy {
    move |error| StageError {
        stage,
        class,
        error,
    }
}

impl Stages {
    pub(super) fn new(config: &ConnectorConfig) -> Result<Stages> {
        Ok(Stages {
            key: config.converter("key.converter")?,
            value: config.converter("value.converter")?,
            headers: config.header_converter()?,
            transforms: config.transforms()?,
            discrepancies: Vec::new(),
            header_keys: Chunks::default(),
        })
    }

    pub(super) fn has_transforms(&self) -> bool {
        !self.transforms.is_empty()
    }

    /// Applies the transforms in order. Returns `None` if one of them drops the record.
    pub(super) fn transform(
        &mut self,
        mut record: Record,
        origin: Option<&Origin>,
    ) -> Result<Option<Record>, StageError> {
        for (transform, predicate) in &mut self.transforms {
            if let Some((predicate, wanted)) = predicate
                && predicate
                    .plugin
                    .test(&record)
                    .map_err(stage_error("TRANSFORMATION", predicate.class))?
                    != *wanted
            {
                continue;
            }

            // Remember the null fields, to report those that the transform sets to their default.
            let nulls: Vec<Field> = nulls_with_defaults(&record.value.value).cloned().collect();
            let table = if nulls.is_empty() {
                String::new()
            } else {
                table_or_topic_name(&record.value.value, &record.topic)
            };
            let applied = transform
                .plugin
                .apply(record, origin)
                .map_err(stage_error("TRANSFORMATION", transform.class));
            self.discrepancies
                .append(&mut transform.plugin.take_discrepancies());

            let Some(changed) = applied? else {
                return Ok(None);
            };
            record = changed;

            let is_replaced = |field: &&Field| {
                extract_row(&record.value.value).and_then(|row| row.get(&field.name))
                    == field.schema.default.as_ref()
            };
            for field in nulls.iter().filter(is_replaced) {
                let setting = "replace.null.with.default=false in each transform";
                self.discrepancies.push(null_discrepancy(
                    "null-replaced-by-transform",
                    &table,
                    &field.name,
                    transform.class,
                    setting,
                ));
            }
        }

        Ok(Some(record))
    }

    pub(super) async fn encode(&mut self, record: &Record) -> Result<EncodedRecord, StageError> {
        let mut headers = Vec::with_capacity(record.headers.len());
        for header in &record.headers {
            let value = self
                .headers
                .plugin
                .encode(&header.data)
                .map_err(stage_error("HEADER_CONVERTER", self.headers.class))?;
            headers.push(RecordHeader {
                key: self.header_keys.copy(header.key.as_bytes()),
                value,
            });
        }

        let topic = &record.topic;
        let key = self
            .key
            .plugin
            .encode(topic, &record.key, &mut headers)
            .await
            .map_err(stage_error("KEY_CONVERTER", self.key.class))?;
        let value = self
            .value
            .plugin
            .encode(topic, &record.value, &mut headers)
            .await
            .map_err(stage_error("VALUE_CONVERTER", self.value.class))?;

        Ok(EncodedRecord {
            topic: topic.clone(),
            partition: record.partition,
            timestamp: record.timestamp,
            key,
            value,
            headers,
        })
    }

    pub(super) fn take_warnings(&mut self) -> impl Iterator<Item = String> + use<> {
        self.key
            .plugin
            .take_warnings()
            .into_iter()
            .chain(self.value.plugin.take_warnings())
    }

    /// Returns ledger entries for the data altered or dropped since the last call.
    pub(super) fn take_discrepancies(&mut self) -> Vec<Discrepancy> {
        let mut all = std::mem::take(&mut self.discrepancies);
        all.append(&mut self.key.plugin.take_discrepancies());
        all.append(&mut self.value.plugin.take_discrepancies());
        all
    }

    /// Suggests converters for a bad record's key and value. It tries both, so that one change of
    /// the config is enough. A converter that `has_converted` an earlier record is not the cause.
    pub(super) async fn converter_advice(
        &mut self,
        raw: &ConsumerRecord,
        has_converted: [bool; 2],
    ) -> String {
        let parts = [
            ("key", &mut self.key, &raw.key, has_converted[0]),
            ("value", &mut self.value, &raw.value, has_converted[1]),
        ];

        let mut advice = String::new();
        for (part, converter, bytes, has_converted) in parts {
            let Some(bytes) = bytes.as_ref().filter(|_| !has_converted) else {
                continue;
            };

            let decoding = converter
                .plugin
                .decode(&raw.topic, Some(bytes), &raw.headers);
            if let Err(error) = decoding.await
                && error.kind() == ErrorKind::Data
            {
                let rejected = Rejected {
                    part,
                    bytes,
                    headers: &raw.headers,
                    class: converter.class,
                    error: &error.to_string(),
                };
                advice.extend(rejected.advice());
            }
        }

        advice
    }

    /// Converts and transforms a consumed record. Returns `None` if a transform drops it.
    pub(super) async fn decode(
        &mut self,
        raw: &ConsumerRecord,
        partition: &Arc<TopicPartition>,
    ) -> Result<Option<SinkRecord>, StageError> {
        let topic = &raw.topic;
        let headers = &raw.headers;
        let key = self
            .key
            .plugin
            .decode(topic, raw.key.as_ref(), headers)
            .await
            .map_err(stage_error("KEY_CONVERTER", self.key.class))?;
        let value = self
            .value
            .plugin
            .decode(topic, raw.value.as_ref(), headers)
            .await
            .map_err(stage_error("VALUE_CONVERTER", self.value.class))?;
        let mut record = Record::new(topic.clone(), key, value);
        record.partition = Some(raw.partition);

        record.timestamp = Some(raw.timestamp).filter(|timestamp| *timestamp >= 0);
        for header in headers {
            let data = self
                .headers
                .plugin
                .decode(header.value.as_ref())
                .map_err(stage_error("HEADER_CONVERTER", self.headers.class))?;
            record.headers.push(Header {
                key: String::from_utf8_lossy(&header.key).into_owned(),
                data,
            });
        }

        let mut origin = Origin::new(partition.clone(), raw.offset);
        origin.timestamp_type = raw.timestamp_type;
        Ok(self
            .transform(record, Some(&origin))?
            .map(|record| SinkRecord { record, origin }))
    }
}
