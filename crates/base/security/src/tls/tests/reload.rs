//! Tests of keystore and truststore reloading.

use std::fs;
use std::sync::Arc;
use std::time::Instant;

use rustls::HandshakeKind::{Full, Resumed};
use tempfile::NamedTempFile;

use super::*;
use crate::tls::client::RELOAD_INTERVAL;

#[test]
fn listener_reloads_a_file_once_it_is_fully_written() {
    let authority = authority("CN=ca");
    let file = NamedTempFile::new().unwrap();
    let validities = [Validity::days(1), Validity::days(2)];
    let [old, new] = validities.map(|validity| {
        authority
            .issue("CN=node", &["localhost"], validity)
            .unwrap()
    });
    let location = format!("ssl.keystore.location={}", file.path().display());
    fs::write(&file, old.keystore()).unwrap();
    let server = server(&[&location]);
    let settings = settings(&[&location]);
    let presents = |issued: &Issued| {
        connect(
            &client(&[&truststore_settings(&issued.certificate)]),
            &server,
        )
        .is_ok()
    };
    assert_eq!(server.reload(&settings), Ok(false));

    fs::write(
        &file,
        Issued {
            key: new.key.clone(),
            ..old.clone()
        }
        .keystore(),
    )
    .unwrap();
    assert_contains(&server.reload(&settings).unwrap_err().0, "does not belong");
    fs::write(&file, new.keystore()).unwrap();
    assert_eq!((server.validate(&settings), presents(&old)), (Ok(()), true));

    assert_eq!(
        (server.reload(&settings), server.reload(&settings)),
        (Ok(true), Ok(false))
    );
    assert!(presents(&new) && !presents(&old));
    assert_eq!(server.certificates()[0].not_after_ms, validities[1].to_ms);
}

#[test]
fn subject_and_san_changes_need_opt_in() {
    let keystore = |subject, hosts: &[&str]| {
        keystore_settings(
            &authority("CN=ca")
                .issue(subject, hosts, Validity::days(1))
                .unwrap(),
        )
    };

    let server = server(&[&keystore("CN=node", &["a", "b"])]);
    let validate = |subject, hosts, more| {
        server
            .validate(&settings(&[&keystore(subject, hosts), more]))
            .map_err(|error| error.0)
    };
    let dn = "ssl.allow.dn.changes=true";
    let san = "ssl.allow.san.changes=true";
    assert_eq!(validate("CN=NODE", &["c", "b", "a"], ""), Ok(()));
    assert_eq!(
        (
            validate("CN=other", &["a", "b"], dn),
            validate("CN=node", &["a"], san)
        ),
        (Ok(()), Ok(()))
    );
    assert_contains(
        &validate("CN=other", &["a", "b"], san).unwrap_err(),
        "is for \"CN=other\", not for \"CN=node\"",
    );
    assert_contains(
        &validate("CN=node", &["a"], dn).unwrap_err(),
        "lacks the alternative name b",
    );
    assert_contains(
        &validate("CN=node", &["a", "b"], TRUSTSTORE).unwrap_err(),
        "cannot add a truststore",
    );
}

#[test]
fn truststore_change_invalidates_sessions() {
    for version in VERSIONS {
        for (client_auth, second, after_change) in
            [("", Resumed, Some(Full)), (REQUIRED, Full, None)]
        {
            let server = server(&[KEYSTORE, TRUSTSTORE, client_auth]);
            let mut resuming = client(&[KEYSTORE, TRUSTSTORE, version]).config();
            Arc::make_mut(&mut resuming).resumption = rustls::client::Resumption::default();

            let connect = || {
                let mut connecting =
                    ClientConnection::new(resuming.clone(), server_name("localhost").unwrap())
                        .unwrap();
                run_handshake(
                    &mut connecting,
                    &mut ServerConnection::new(server.config()).unwrap(),
                )
                .ok()
                .and(connecting.handshake_kind())
            };
            assert_eq!([connect(), connect()], [Some(Full), Some(second)]);
            assert_eq!(
                server.validate(&settings(&[KEYSTORE])).is_err(),
                client_auth == REQUIRED
            );
            assert_eq!(
                server.reload(&settings(&[KEYSTORE, "ssl.truststore.location=@p384.pem"])),
                Ok(true)
            );
            assert_eq!(connect(), after_change);
        }
    }
}

#[test]
fn a_client_notices_replaced_files() {
    let file = NamedTempFile::new().unwrap();
    fs::write(&file, golden("p384.pem")).unwrap();
    let client = client(&[&format!(
        "ssl.truststore.location={}",
        file.path().display()
    )]);
    let server = server(&[KEYSTORE]);
    let later = Instant::now() + 1000 * RELOAD_INTERVAL;
    let connects_with = |name, intervals: u32| {
        fs::write(&file, golden(name)).unwrap();
        client.config_at(later + intervals * RELOAD_INTERVAL);
        connect(&client, &server).is_ok()
    };
    assert!(!connects_with("p384.pem", 0));
    assert!(
        !connects_with("ca.pem", 0),
        "it is too early for another look"
    );
    assert!(connects_with("ca.pem", 1));
    assert!(connects_with("make", 2), "an unusable file changes nothing");
    assert!(!connects_with("p384.pem", 3));
}
