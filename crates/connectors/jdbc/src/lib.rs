//! The JDBC source and sink of ottla's Kafka Connect, without their drivers.
//!
//! A [`Driver`] runs statements and describes tables. This crate generates all SQL that reads or
//! writes rows, in the [`Dialect`] selected by the [`Url`].
//!
//! Invariant: identifiers always pass through [`Dialect::quote`], and record values are parameters.
//!
//! Source: Aiven's `jdbc-connector-for-apache-kafka`, and `debezium-connector-jdbc` 3.6.1.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod database;
mod dialect;
mod driver;
mod error_codes;
mod sink;
mod source;
mod url;

use ottla_connect_api::Plugin;

pub use crate::dialect::{Dialect, TableId};
pub use crate::driver::{
    Cell, Column, ConnectOptions, Driver, Row, Session, SqlType, Statement, Table, TableEntry,
    TableKind, Unit,
};
pub use crate::error_codes::{mysql_code, sqlstate};
use crate::sink::{Flavor, JdbcSink};
pub use crate::url::{Parameters, Server, Url};

/// Returns the sink and source plugins, backed by `drivers`.
pub fn plugins(drivers: &'static [&'static dyn Driver]) -> Vec<Plugin> {
    vec![
        Plugin::sink(
            "io.confluent.connect.jdbc.JdbcSinkConnector",
            sink::confluent_keys,
            move || {
                Box::new(JdbcSink {
                    drivers,
                    original: Flavor::Confluent,
                })
            },
        )
        // Explicit short aliases for stored configs, as Debezium's class has the same simple name.
        .with_aliases(&[
            "io.aiven.connect.jdbc.JdbcSinkConnector",
            "JdbcSinkConnector",
            "JdbcSink",
        ]),
        Plugin::sink(
            "io.debezium.connector.jdbc.JdbcSinkConnector",
            sink::debezium_keys,
            move || {
                Box::new(JdbcSink {
                    drivers,
                    original: Flavor::Debezium,
                })
            },
        ),
        Plugin::source(
            "io.confluent.connect.jdbc.JdbcSourceConnector",
            source::config_def,
            move || Box::new(source::JdbcSource::new(drivers)),
        )
        .with_aliases(&["io.aiven.connect.jdbc.JdbcSourceConnector"]),
    ]
}
