//! The statements and the rows in the binlog of MySQL and MariaDB.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ottla_connector_mysql::fuzz(bytes));
