//! The MongoDB connectors of ottla's Kafka Connect.
//!
//! `source` and `sink` are compatible with MongoDB's own connector, and `debezium` and `transforms`
//! with Debezium's. Both sources share one `task`, and differ only in record and offset formats.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod connection;
mod copy;
mod debezium;
mod documents;
mod headers;
mod json;
mod losses;
mod rereads;
mod scope;
mod sink;
mod source;
mod stream;
mod task;
mod transforms;
mod writes;

use ottla_connect_api::Plugin;

pub fn plugins() -> Vec<Plugin> {
    let mut plugins = vec![
        Plugin::sink(
            "com.mongodb.kafka.connect.MongoSinkConnector",
            sink::config_def,
            || Box::new(sink::MongoSink),
        ),
        Plugin::source(
            "com.mongodb.kafka.connect.MongoSourceConnector",
            source::config_def,
            || Box::new(source::MongoSource),
        ),
        Plugin::source(
            "io.debezium.connector.mongodb.MongoDbConnector",
            debezium::config_def,
            || Box::new(debezium::MongoDbConnector),
        ),
    ];
    plugins.extend(transforms::plugins());
    plugins
}
