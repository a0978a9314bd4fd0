//! Tests of GSSAPI listeners: settings, keytabs and principal-to-user mapping.

use super::*;

#[test]
fn a_bad_config_fails_startup_unless_there_is_another_mechanism() {
    let realm = Realm::new();
    let rules = "sasl.kerberos.principal.to.local.rules";
    for (options, more, words) in [
        (
            "",
            "",
            "GSSAPI needs a Kerberos login: set \
             listener.name.sasl_plaintext.gssapi.sasl.jaas.config=",
        ),
        ("useTicketCache=true", "", "a listener needs a keytab"),
        (
            "useKeyTab=true keyTab=\"missing.keytab\"",
            "",
            "missing.keytab",
        ),
        (
            "useKeyTab=true keyTab=\"alice.keytab\" principal=\"kafka/localhost\"",
            "",
            "alice@EXAMPLE.COM",
        ),
        (
            BROKER_OPTIONS,
            &format!("{rules}=RULE:[1:$2]"),
            "needs a number from 0 to 1",
        ),
    ] {
        for (mechanisms, starts) in [("GSSAPI", false), ("GSSAPI,SCRAM-SHA-256", true)] {
            realm.configure(
                options,
                &format!("{more}\nsasl.enabled.mechanisms={mechanisms}"),
            );
            let output = realm
                .ottla("serve server.properties --ephemeral --until-stdin-ends")
                .env("KAFKA_LOG", "warn")
                .output()
                .expect("runs");
            let said = String::from_utf8_lossy(&output.stderr);
            assert!(
                output.status.success() == starts && said.contains(words),
                "{mechanisms}: {said}"
            );
            assert_eq!(said.contains("GSSAPI is not offered"), starts, "{said}");
        }
    }
}

#[test]
fn the_rules_of_the_listener_name_the_user_or_keep_the_principal_out() {
    let realm = Realm::new();
    let rules = "sasl.kerberos.principal.to.local.rules";
    let prefix = "listener.name.sasl_plaintext";
    let node = realm.serve(
        BROKER_OPTIONS,
        &format!(
            "{prefix}.{rules}=RULE:[1:$1@$0](a.*)s/@.*/-x//U\n{prefix}.gssapi.{rules}=DEFAULT"
        ),
    );
    node.logged(&format!("{prefix}.gssapi.{rules} is ignored"));
    assert_eq!(realm.list(&node, &jaas(KEYTAB_OPTIONS), ""), Ok(()));
    assert_eq!(last_user(&node), "ALICE-X");
    let said = realm
        .list(&node, "sasl.kerberos.keytab=bob.keytab", "")
        .expect_err("no rule");
    assert_one_line(&said, "invalid credentials with SASL mechanism GSSAPI");
    node.logged(&format!(
        "the login by GSSAPI failed: {rules} has no rule for \"bob@EXAMPLE.COM\""
    ));
}

#[test]
fn a_dynamic_setting_that_would_break_a_restart_is_rejected() {
    let realm = Realm::new();
    let node = realm.serve(&format!("{BROKER_OPTIONS} serviceName=kafka"), "");
    let alter = format!(
        "configs --bootstrap-server {} --alter --broker 1 --add-config sasl.kerberos.",
        node.address("PLAINTEXT")
    );

    for (setting, refusal) in [
        (
            "principal.to.local.rules=junk",
            Some("expected DEFAULT or RULE"),
        ),
        ("service.name=other", Some("contradicts serviceName")),
        ("ticket.renew.jitter=7", Some("is not between 0 and 1")),
        ("ticket.renew.jitter=0.1", None),
    ] {
        let output = realm
            .ottla(&format!("{alter}{setting}"))
            .output()
            .expect("runs");
        let said = String::from_utf8_lossy(&output.stderr);
        assert!(
            output.status.success() == refusal.is_none()
                && said.contains(refusal.unwrap_or_default()),
            "{setting}: {said}"
        );
    }
}

#[test]
fn a_new_key_applies_without_a_restart() {
    let realm = Realm::new();
    let node = realm.serve(BROKER_OPTIONS, "");
    realm.kdc.add(BROKER, "another password");
    assert_one_line(
        &realm
            .list(&node, &jaas(KEYTAB_OPTIONS), "")
            .expect_err("the old key"),
        "the broker's log has the reason",
    );
    assert!(
        node.logged("the login by GSSAPI failed")
            .contains("broker.keytab")
    );

    realm.write("next.keytab", realm.kdc.keytab(&[BROKER]));
    std::fs::rename(
        realm.dir.path().join("next.keytab"),
        realm.dir.path().join("broker.keytab"),
    )
    .expect("replaced");
    assert_eq!(realm.list(&node, &jaas(KEYTAB_OPTIONS), ""), Ok(()));
}

#[test]
fn a_listener_for_any_principal_takes_only_tickets_for_its_service() {
    let realm = Realm::new();
    realm.kdc.add("HTTP/localhost", SECRET);
    realm.write(
        "shared.keytab",
        realm.kdc.keytab(&["HTTP/localhost", BROKER]),
    );
    let node = realm.serve(
        "useKeyTab=true keyTab=\"shared.keytab\" principal=\"*\" isInitiator=false",
        "",
    );
    assert_eq!(realm.list(&node, &jaas(KEYTAB_OPTIONS), ""), Ok(()));
    realm
        .list(
            &node,
            &jaas(&format!("{KEYTAB_OPTIONS} serviceName=HTTP")),
            "",
        )
        .expect_err("another service");
    node.logged("not for the service kafka");
}
