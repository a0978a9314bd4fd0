//! Fuzzes `sasl.kerberos.principal.to.local.rules` and the principal that they map.
#![no_main]

use libfuzzer_sys::fuzz_target;
use ottla_kerberos::Principal;
use ottla_security::sasl::ShortNamer;

fuzz_target!(|input: (&str, &str)| {
    let (rule, principal) = input;
    if let (Ok(namer), Ok(principal)) = (
        ShortNamer::parse(&[&format!("RULE:[{rule}")], None),
        Principal::parse(principal, Some("R")),
    ) {
        let _ = namer.short_name(&principal);
    }
});
