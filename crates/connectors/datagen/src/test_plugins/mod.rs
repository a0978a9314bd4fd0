//! The connectors that Apache's system tests use to verify a worker.
//!
//! Kafka releases do not ship them either, so they are enabled only if [`ENABLE_ENV_VAR`] is 1.
//!
//! Source: `org.apache.kafka.connect.tools` in `connect/test-plugins`.

mod events;
mod mock;
mod sink;
mod source;

use ottla_connect_api::{ConfigDef, Plugin};

const ENABLE_ENV_VAR: &str = "OTTLA_TEST_CONNECTORS";

pub(crate) fn plugins() -> Vec<Plugin> {
    if std::env::var_os(ENABLE_ENV_VAR).is_none_or(|value| value != "1") {
        return Vec::new();
    }

    vec![
        Plugin::source(
            "org.apache.kafka.connect.tools.VerifiableSourceConnector",
            source::config_def,
            || Box::new(source::Source),
        ),
        Plugin::sink(
            "org.apache.kafka.connect.tools.VerifiableSinkConnector",
            || ConfigDef::new(&[]),
            || Box::new(sink::Sink),
        ),
        Plugin::source(
            "org.apache.kafka.connect.tools.MockSourceConnector",
            mock::config_def,
            || Box::new(mock::Mock),
        ),
        Plugin::sink(
            "org.apache.kafka.connect.tools.MockSinkConnector",
            mock::config_def,
            || Box::new(mock::Mock),
        ),
    ]
}
