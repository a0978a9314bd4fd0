//! Fuzzes PostgreSQL replication messages and text-format values.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ottla_connector_postgres::fuzz(bytes));
