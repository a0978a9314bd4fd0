//! The messages of PostgreSQL's replication stream, and the text of its values.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ottla_connector_postgres::fuzz(bytes));
