//! The sink that writes each partition as a series of objects, configured like Confluent's S3 sink.

mod avro;
mod format;
mod layout;
mod projection;
mod spool;
mod store;
mod task;
#[cfg(test)]
mod tests;

use async_trait::async_trait;
use ottla_connect_api::{
    Config, ConfigKey, ConfigProblem, ConfigType, Connector, Context, Properties, Result,
    SinkConnector, SinkTask,
};
use ottla_connector_kit::keys::{
    ConfigResult, choice, config_error, default_only, flag, list, number, text,
};

use self::format::Format;
use self::layout::Layout;
pub(crate) use self::store::{Content, Store, run_blocking};
use self::task::ObjectTask;

const GENERATOR: &str = "io.confluent.connect.storage.hive.schema.DefaultSchemaGenerator";

pub(crate) const KEYS: &[ConfigKey] = &[
    text("format.class", "JsonFormat, ByteArrayFormat or AvroFormat.").required(),
    text(
        "format.bytearray.extension",
        "The end of a name, for ByteArrayFormat.",
    )
    .default(".bin"),
    text(
        "format.bytearray.separator",
        "What follows each record, for ByteArrayFormat. The default is a line break.",
    ),
    choice(
        "json.decimal.format",
        &["BASE64", "NUMERIC"],
        "How JSON holds a decimal.",
    ),
    choice(
        "avro.codec",
        format::AVRO_CODECS,
        "How the blocks of AvroFormat are compressed.",
    ),
    flag(
        "enhanced.avro.schema.support",
        "true",
        "Whether enums stay enums, and the members of a union keep their namespaces.",
    ),
    flag(
        "connect.meta.data",
        "true",
        "Whether the Avro schema keeps Connect's names, versions and parameters.",
    ),
    choice(
        "s3.compression.type",
        &["none", "gzip"],
        "How objects are compressed.",
    ),
    number("s3.compression.level", "-1", -1, "The level of gzip.").between(-1, 9),
    ConfigKey::new(
        "flush.size",
        ConfigType::Int,
        "The records of a partition after which its objects are written.",
    )
    .at_least(1)
    .required(),
    number(
        "rotate.interval.ms",
        "-1",
        -1,
        "The longest span of time among the records that are written together.",
    ),
    number(
        "rotate.schedule.interval.ms",
        "-1",
        -1,
        "Writes the objects at each multiple of this, counted from midnight.",
    ),
    flag(
        "rotate.file.on.partition.change",
        "true",
        "With rotate.interval.ms, whether a record of another period ends the objects.",
    ),
    text("partitioner.class", "What chooses a record's folder.")
        .default("io.confluent.connect.storage.partitioner.DefaultPartitioner"),
    number(
        "partitioner.max.open.files",
        "-1",
        -1,
        "The most open objects of a partition. Without it, that is 1,000.",
    ),
    list(
        "partition.field.name",
        "The fields that name the folders, for FieldPartitioner.",
    ),
    number(
        "partition.duration.ms",
        "-1",
        -1,
        "The period of a folder, for TimeBasedPartitioner.",
    ),
    text(
        "path.format",
        "The pattern of a folder, for TimeBasedPartitioner.",
    ),
    text(
        "locale",
        "The language of the names in path.format. Only English has any.",
    ),
    text(
        "timezone",
        "The zone of folders and schedules. The default is UTC.",
    ),
    text(
        "timestamp.extractor",
        "A record's time: Wallclock, Record or RecordField.",
    )
    .default("Wallclock"),
    text(
        "timestamp.field",
        "The field with the time, for RecordField.",
    )
    .default("timestamp"),
    text("topics.dir", "The folder of all topics.").default("topics"),
    text(
        "file.delim",
        "The text between the topic, the partition and the offset in a name.",
    )
    .default("+"),
    number(
        "filename.offset.zero.pad.width",
        "10",
        0,
        "The digits of the offset in a name.",
    )
    .between(0, 19),
    choice(
        "behavior.on.null.values",
        &["fail", "ignore"],
        "What a record without a value does.",
    ),
    flag(
        "enable.conditional.writes",
        "true",
        "Whether the task fails before it replaces an object that holds other records.",
    ),
    default_only("directory.delim", "/", "folders are separated by slashes"),
    choice(
        "schema.compatibility",
        &["NONE", "BACKWARD", "FULL"],
        "Whether a record of an older schema is converted to the open object's.",
    ),
    default_only(
        "schema.generator.class",
        GENERATOR,
        "there is no Hive integration: remove the key",
    ),
    default_only("store.kafka.keys", "false", "only values are stored"),
    default_only("store.kafka.headers", "false", "only values are stored"),
];

/// Holds a function that creates the store without connecting to it.
pub(crate) struct ObjectSink(pub(crate) fn(&Config, Context) -> ConfigResult<Box<dyn Store>>);

impl ObjectSink {
    fn parts(
        &self,
        config: &Config,
        context: Context,
    ) -> ConfigResult<(Box<dyn Store>, Format, Layout)> {
        let format = Format::new(config)?;
        let layout = Layout::new(config, format.extension.clone())?;
        Ok((self.0(config, context)?, format, layout))
    }
}

#[async_trait]
impl Connector for ObjectSink {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        self.parts(config, Context::new("", None, |_| {}))
            .err()
            .into_iter()
            .collect()
    }

    async fn task_configs(
        &mut self,
        _config: &Config,
        _context: &Context,
        max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        Ok(vec![Properties::new(); max_tasks])
    }
}

#[async_trait]
impl SinkConnector for ObjectSink {
    async fn start_task(&self, config: &Config, context: Context) -> Result<Box<dyn SinkTask>> {
        let (mut store, format, layout) =
            self.parts(config, context.clone()).map_err(config_error)?;
        let checked = store.check().await;
        checked.map_err(|error| error.context(format!("Cannot use {}", store.describe(""))))?;
        Ok(Box::new(ObjectTask::new(
            config, store, format, layout, context,
        )))
    }
}
