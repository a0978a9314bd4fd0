//! Fuzzes `ssl.principal.mapping.rules` and the certificate subject that they map.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_security::x509::mapping_rules::MappingRules;

fuzz_target!(|input: (&str, &str)| {
    let (rules, subject) = input;
    let _ = MappingRules::parse(&format!("RULE:{rules}")).and_then(|rules| rules.apply(subject));
});
