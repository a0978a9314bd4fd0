//! The sinks for S3, directories and Lambda of ottla's Kafka Connect.
//!
//! `objects` batches records for `s3` or `directory`. `service` signs the requests of `lambda`.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod directory;
mod lambda;
mod objects;
mod s3;
mod service;

use ottla_connect_api::Plugin;

use crate::objects::ObjectSink;

pub fn plugins() -> Vec<Plugin> {
    vec![
        Plugin::sink("io.confluent.connect.s3.S3SinkConnector", s3::keys, || {
            Box::new(ObjectSink(s3::open))
        }),
        Plugin::sink(
            "ottla.connect.directory.DirectorySinkConnector",
            directory::keys,
            || Box::new(ObjectSink(directory::open)),
        ),
        Plugin::sink(
            "io.confluent.connect.aws.lambda.AwsLambdaSinkConnector",
            lambda::keys,
            || Box::new(lambda::LambdaSink),
        ),
    ]
}
