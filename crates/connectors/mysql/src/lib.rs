//! The MySQL and MariaDB CDC source and JDBC driver for ottla's Kafka Connect.
//!
//! This crate has no API: any release may change it, and the crate `ottla` does not re-export it.

mod capture;
mod connection;
mod jdbc;

pub use capture::fuzz;
use ottla_connect_api::Plugin;

pub use crate::jdbc::MysqlDriver;

pub fn plugins() -> Vec<Plugin> {
    capture::plugins()
}
