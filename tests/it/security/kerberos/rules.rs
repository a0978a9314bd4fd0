//! Tests that `sasl.kerberos.principal.to.local.rules` maps names like Apache Kafka.

use ottla_kerberos::Principal;
use ottla_security::sasl::ShortNamer;
use proptest::prelude::*;

fn short_name(namer: &ShortNamer, principal: &str) -> Result<String, String> {
    namer.short_name(&Principal::parse(principal, None).expect("a principal"))
}

/// The test cases are generated and documented by tests/interop/security/KerberosRules.java.
#[test]
fn principals_map_to_the_same_short_names_as_in_apache_kafka() {
    let mut rows = include_str!("../../../golden/kerberos/rules.tsv")
        .lines()
        .map(|line| line.split('\t').collect::<Vec<_>>());
    let principals = rows.next().expect("a heading");
    for row in rows {
        let rules: Vec<&str> = row[0].split_terminator(',').collect();
        let namer = ShortNamer::parse(&rules, Some("EXAMPLE.COM"));
        assert_eq!(namer.is_err(), row.contains(&"!"), "{}: {namer:?}", row[0]);
        let Ok(namer) = namer else { continue };
        for (principal, expected) in principals.iter().zip(&row).skip(1) {
            let expected = Some(*expected).filter(|name| !["", "-"].contains(name));
            assert_eq!(
                short_name(&namer, principal).ok().as_deref(),
                expected,
                "{} for {principal}",
                row[0]
            );
        }
    }
}

#[test]
fn no_principal_can_impersonate_another_user() {
    let namer = ShortNamer::parse(&["DEFAULT"], Some("EXAMPLE.COM")).expect("valid");
    for principal in [r"admin\/x@EXAMPLE.COM", r"admin\@EXAMPLE.COM@OTHER"] {
        assert!(
            short_name(&namer, principal)
                .expect_err(principal)
                .contains("takes only NAME@REALM")
        );
    }
    let without_realm = ShortNamer::parse(&["DEFAULT"], None).expect("valid");
    assert!(
        short_name(&without_realm, "admin@EXAMPLE.COM")
            .expect_err("no default realm")
            .contains("has no rule for")
    );
}

proptest! {
    #[test]
    #[ignore = "slow"]
    fn no_rule_yields_an_empty_name_or_one_with_a_host_or_realm(
        format in r"(\$[0-2]|é|@|/){0,4}",
        from in r"(\.|\*|\(\.\)|é|\\|\^|\$|\|){0,4}",
        to in r"(\$[0-2]|\\|é|@){0,3}",
        end in "g?/?[LU]?",
    ) {
        if let Ok(namer) = ShortNamer::parse(&[&format!("RULE:[2:{format}]s/{from}/{to}/{end}")], None) {
            prop_assert!(short_name(&namer, "é/éa@R").ok().is_none_or(|name| !name.is_empty() && !name.contains(['/', '@'])));
        }
    }
}
