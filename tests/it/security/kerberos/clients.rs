//! Tests of a client's Kerberos configuration and its error messages.

use super::*;

#[test]
fn a_client_authenticates_with_common_config_files() {
    let realm = Realm::new();
    let node = realm.serve(BROKER_OPTIONS, "");
    realm.write("cache", realm.kdc.ticket_cache("bob", 3600));
    realm.write("old", realm.kdc.ticket_cache("alice", -3600));
    realm.write("default.keytab", realm.kdc.keytab(&["bob", "alice"]));

    let file = format!(
        "\u{feff}KafkaClient {{\r\n{MODULE}\r\nuseKeyTab=true keyTab=\"${{who}}.keytab\" \
         serviceName=kafka client=true;\r\n}};"
    );
    realm.write("client.jaas", file);

    let ibm = "sasl.jaas.config=com.ibm.security.auth.module.Krb5LoginModule required";
    for (properties, java_options, user) in [
        (
            format!(
                "{}\nsasl.kerberos.service.name=kafka",
                jaas(&format!(
                    "{KEYTAB_OPTIONS} doNotPrompt=true refreshKrb5Config=true"
                ))
            ),
            "",
            "alice",
        ),
        (jaas("useTicketCache=true renewTGT=true"), "", "bob"),
        (jaas("useKeyTab=true principal=alice"), "", "alice"),
        (
            jaas("useTicketCache=true useKeyTab=true keyTab=\"alice.keytab\""),
            "",
            "bob",
        ),
        (
            jaas(&format!("useTicketCache=true {KEYTAB_OPTIONS}")),
            "",
            "alice",
        ),
        (
            jaas("useKeyTab=true principal=alice"),
            "-Dsun.security.krb5.principal=bob",
            "bob",
        ),
        (
            jaas(&format!(
                "useTicketCache=true ticketCache=old {KEYTAB_OPTIONS}"
            )),
            "",
            "alice",
        ),
        (
            String::new(),
            "-Djava.security.auth.login.config=client.jaas -Dwho=bob",
            "bob",
        ),
        (
            format!("{ibm} useKeytab=\"file:alice.keytab\" principal=alice credsType=both;"),
            "",
            "alice",
        ),
        (format!("{ibm} useDefaultCcache=true;"), "", "bob"),
        (
            "sasl.kerberos.keytab=alice.keytab\nsasl.kerberos.principal=alice".to_owned(),
            "",
            "alice",
        ),
        ("sasl.mechanisms=GSSAPI".to_owned(), "", "bob"),
        (
            format!("sasl.mechanism=GSSAPI\nsasl.username=alice\nsasl.password={SECRET}"),
            "",
            "alice",
        ),
    ] {
        assert_eq!(
            realm.list(&node, &properties, java_options),
            Ok(()),
            "{properties}"
        );
        assert_eq!(last_user(&node), user, "{properties}");
    }

    assert!(
        node.metric(r#"kafka_server_socketservermetrics_successful_authentication_total{listener="SASL_PLAINTEXT",mechanism="GSSAPI"}"#)
            >= 13.0
    );
}

#[test]
fn java_system_properties_configure_the_realm_and_the_kdc() {
    let realm = Realm::new();
    let node = realm.serve(BROKER_OPTIONS, "");
    let conf = realm.kdc.krb5_conf();
    let kdc = conf
        .split_whitespace()
        .find(|word| word.starts_with("127.0.0.1:"))
        .expect("the KDC's address");
    realm.write("other.conf", &conf);
    realm.write("krb5.conf", "[libdefaults]\ndns_lookup_kdc = false\n");

    for options in [
        "-Djava.security.krb5.conf=other.conf",
        &format!("-Djava.security.krb5.realm={REALM} -Djava.security.krb5.kdc={kdc}:{kdc}"),
    ] {
        assert_eq!(
            realm.list(&node, &jaas(KEYTAB_OPTIONS), options),
            Ok(()),
            "{options}"
        );
    }

    for (options, words) in [
        (
            "-Djava.security.krb5.conf=missing.conf",
            "-Djava.security.krb5.conf in KAFKA_OPTS",
        ),
        ("-Djava.security.krb5.realm=R", "set both, or neither"),
        (
            "-Djava.security.krb5.conf=other.conf -Dorg.apache.kafka.allowed.login.modules=a.B",
            "does not allow it",
        ),
    ] {
        assert_one_line(
            &realm
                .list(&node, &jaas(KEYTAB_OPTIONS), options)
                .expect_err(options),
            words,
        );
    }
}

#[test]
fn each_client_misconfiguration_gives_a_one_line_error() {
    let realm = Realm::new();
    let node = realm.serve(BROKER_OPTIONS, "");
    realm.write("old", realm.kdc.ticket_cache("alice", -3600));
    realm.write("both.keytab", realm.kdc.keytab(&["alice", "bob"]));
    realm.kdc.add("bob", "another password");

    let alice = jaas(KEYTAB_OPTIONS);
    for (properties, words) in [
        (
            String::new(),
            "sasl.mechanism is not set; the broker offers GSSAPI",
        ),
        (
            "sasl.username=alice\nsasl.password=s3cret".to_owned(),
            "sasl.mechanism is not set",
        ),
        ("sasl.mechanism=GSSAPI".to_owned(), "kinit"),
        (jaas("useTicketCache=true ticketCache=old"), "kinit"),
        (
            jaas("principal=alice"),
            "neither a keytab nor a ticket cache",
        ),
        (
            jaas("keyTab=\"alice.keytab\""),
            "keyTab takes effect only with useKeyTab=true",
        ),
        (
            jaas("useKeyTab=true keytab=\"alice.keytab\""),
            "write keyTab",
        ),
        (
            jaas("useKeyTab=true keyTab=\"missing.keytab\""),
            "missing.keytab",
        ),
        (
            jaas("useKeyTab=true keyTab=\"both.keytab\""),
            "name one as the principal",
        ),
        (
            jaas("useKeyTab=true keyTab=\"bob.keytab\" principal=alice"),
            "bob@EXAMPLE.COM",
        ),
        (
            jaas("useKeyTab=true keyTab=\"bob.keytab\""),
            "bob@EXAMPLE.COM",
        ),
        (
            jaas(&format!("{KEYTAB_OPTIONS} isInitiator=false")),
            "only accepts logins",
        ),
        (
            jaas(&format!("{KEYTAB_OPTIONS} renewTGT=true")),
            "renewTGT takes effect only with useTicketCache=true",
        ),
        (
            jaas(&format!("{KEYTAB_OPTIONS} serviceName=a")) + "\nsasl.kerberos.service.name=b",
            "contradicts serviceName",
        ),
        (
            format!("{alice}\nsasl.kerberos.service.name=kafak"),
            "kafak/localhost",
        ),
        (
            format!("{alice}\nsasl.kerberos.ticket.renew.jitter=7"),
            "sasl.kerberos.ticket.renew.jitter: 7 is not between 0 and 1",
        ),
        (
            format!("{alice}\nsasl.mechanism=PLAIN"),
            "is for the mechanism GSSAPI only",
        ),
        (
            jaas("useTicketCache=true") + "\nsasl.kerberos.kinit.cmd=/opt/renew.sh",
            "sasl.kerberos.kinit.cmd: ottla gets and renews",
        ),
    ] {
        let said = realm.list(&node, &properties, "").expect_err(&properties);
        assert_one_line(&said, words);
        assert!(!said.contains("The broker's log"), "{said}");
    }
}
