//! Fuzzes Kerberos messages, GSS-API tokens, keytabs, ticket caches, krb5.conf and DNS responses.
#![no_main]

use libfuzzer_sys::fuzz_target;

fuzz_target!(|bytes: &[u8]| ottla_kerberos::fuzz(bytes));
