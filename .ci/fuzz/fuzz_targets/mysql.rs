//! Fuzzes statement and row parsing for MySQL and MariaDB binlogs.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ottla_connector_mysql::fuzz(bytes));
