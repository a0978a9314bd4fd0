//! The Kafka Connect API for custom connectors.

use std::path::Path;
use std::process::ExitCode;

#[doc(inline)]
pub use ottla_connect_api::{
    BigDecimal, Bytes, Config, ConfigDef, ConfigKey, ConfigProblem, ConfigType, ConnectError,
    Connector, Context, Converter, Data, ErrorKind, Field, Header, HeaderConverter, Importance,
    JsonMap, Logical, Offsets, Origin, Plugin, Predicate, Properties, PutProgress, Record,
    RecordHeader, Rejection, Result, Schema, SchemaRef, SinkConnector, SinkOffsets, SinkRecord,
    SinkTask, SourceBatch, SourceConnector, SourceTask, Struct, TimestampType, TopicPartition,
    Transformation, Type, Value, Written, async_trait,
};

/// The database drivers compiled into this build for the JDBC source and sink.
const JDBC_DRIVERS: &[&dyn ottla_connector_jdbc::Driver] = &[
    #[cfg(feature = "mysql")]
    &ottla_connector_mysql::MysqlDriver,
    #[cfg(feature = "postgres")]
    &ottla_connector_postgres::PostgresDriver,
    #[cfg(feature = "sqlite")]
    &ottla_connector_sqlite::SqliteDriver,
];

/// Runs this process as `ottla connect`, with the same command line. The worker loads the built-in
/// connectors and the plugins in `own`, which take precedence.
pub fn main(own: Vec<Plugin>) -> ExitCode {
    let mut words = std::env::args_os();
    let path = words.next().unwrap_or_default();
    let program = Path::new(&path)
        .file_name()
        .unwrap_or_default()
        .to_string_lossy();

    let is_replaced = |built_in: &Plugin| {
        own.iter()
            .any(|plugin| plugin.facts().class == built_in.facts().class)
    };
    let mut all = plugins();
    all.retain(|built_in| !is_replaced(built_in));
    all.extend(own);

    ottla_connect_start::main(&program, words.collect(), all)
}

/// Returns the built-in connectors. The worker adds the converters and transforms itself.
pub fn plugins() -> Vec<Plugin> {
    let by_crate = [
        ottla_connector_file::plugins(),
        ottla_connector_datagen::plugins(),
        ottla_connector_mirror::plugins(),
        ottla_connector_capture::plugins(),
        ottla_connector_jdbc::plugins(JDBC_DRIVERS),
        #[cfg(feature = "aws")]
        ottla_connector_aws::plugins(),
        #[cfg(feature = "http")]
        ottla_connector_http::plugins(),
        #[cfg(feature = "mongodb")]
        ottla_connector_mongodb::plugins(),
        #[cfg(feature = "mysql")]
        ottla_connector_mysql::plugins(),
        #[cfg(feature = "postgres")]
        ottla_connector_postgres::plugins(),
        #[cfg(feature = "redis")]
        ottla_connector_redis::plugins(),
        #[cfg(feature = "salesforce")]
        ottla_connector_salesforce::plugins(),
        #[cfg(feature = "search")]
        ottla_connector_search::plugins(),
    ];

    by_crate.into_iter().flatten().collect()
}
