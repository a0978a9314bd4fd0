//! Tests of keystore and truststore reloading.

use std::fs;
use std::sync::Arc;
use std::time::{Duration, Instant};

use rustls::HandshakeKind::{Full, Resumed};
use rustls::pki_types::UnixTime;
use rustls::time_provider::TimeProvider;
use tempfile::NamedTempFile;

use super::*;
use crate::tls::Link;
use crate::tls::client::{PREVIOUS_TRUST_SECONDS, RELOAD_INTERVAL};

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

/// Returns the settings of a node whose certificate is from a new CA, and which trusts only that.
fn node_of_new_authority() -> [String; 2] {
    let authority = authority("CN=ca");
    let issued = authority
        .issue("CN=node", &["localhost"], Validity::days(1))
        .unwrap();
    [
        keystore_settings(&issued),
        truststore_settings(authority.certificate()),
    ]
}

fn link<'a>(parts: &[&str], incoming: Option<&'a ServerTls>, outgoing: &'a ClientTls) -> Link<'a> {
    Link {
        settings: settings(parts),
        protocol: SecurityProtocol::Ssl,
        incoming,
        outgoing: Some(outgoing),
        is_between_nodes: true,
        hosts: vec!["localhost".to_owned()],
    }
}

#[test]
fn a_new_ca_and_certificate_are_accepted_only_together() {
    let [old, new, other] = [(); 3].map(|()| node_of_new_authority());
    let [old, new] = [&old, &new].map(|[keys, trust]| [keys.as_str(), trust.as_str(), REQUIRED]);

    // A broker has no listener for the controllers, and only connects to theirs.
    for has_listener in [true, false] {
        let (incoming, outgoing) = (server(&old), client(&old));
        let link = |parts: &[&str]| link(parts, has_listener.then_some(&incoming), &outgoing);

        for mismatched in [
            [old[0], new[1]],
            [new[0], old[1]],
            [new[0], other[1].as_str()],
        ] {
            let renewal = link(&mismatched).renew();
            assert!(!renewal.has_changed && renewal.refusal.is_some());
        }
        assert!(link(&new).validate().is_err(), "a config changes one node");

        let renewal = link(&new).renew();
        assert_eq!((renewal.has_changed, renewal.refusal), (true, None));
        assert!(connect(&outgoing, &server(&new)).is_ok());

        if has_listener {
            assert!(connect(&client(&new), &incoming).is_ok());
            assert!(
                connect(&client(&[old[0], new[1]]), &incoming).is_err(),
                "a client of the old CA"
            );
        }
    }
}

#[test]
fn a_node_connects_to_peers_of_a_replaced_ca_only_for_some_minutes() {
    let [old, new] = [(); 2].map(|()| node_of_new_authority());
    let [old, new] = [&old, &new].map(|[keys, trust]| [keys.as_str(), trust.as_str()]);
    let (incoming, outgoing) = (server(&old), client(&old));
    assert!(link(&new, Some(&incoming), &outgoing).renew().has_changed);

    let connects_after = |seconds: u64, peer: &[&str]| {
        let mut config = (*outgoing.config()).clone();
        config.time_provider = Arc::new(ClockAhead(seconds));
        let mut connecting =
            ClientConnection::new(Arc::new(config), server_name("localhost").unwrap()).unwrap();
        let mut accepting = ServerConnection::new(server(peer).config()).unwrap();
        run_handshake(&mut connecting, &mut accepting).is_ok()
    };
    assert!(connects_after(0, &old));
    assert!(!connects_after(PREVIOUS_TRUST_SECONDS, &old));
    assert!(connects_after(PREVIOUS_TRUST_SECONDS, &new));
}

#[test]
fn a_withdrawn_ca_is_not_trusted_even_if_the_certificate_is_renewed_with_it() {
    let [own, withdrawn] = ["CN=own", "CN=withdrawn"].map(authority);
    let keys = |authority: &Authority| {
        keystore_settings(
            &authority
                .issue("CN=node", &["localhost"], Validity::days(1))
                .unwrap(),
        )
    };
    let both = truststore_settings(&[own.certificate(), withdrawn.certificate()].concat());
    let old_keys = keys(&own);
    let (incoming, outgoing) = (server(&[&old_keys, &both]), client(&[&old_keys, &both]));
    let peer = server(&[&keys(&withdrawn)]);
    assert!(connect(&outgoing, &peer).is_ok());

    let only_own = truststore_settings(own.certificate());
    assert!(
        link(&[&keys(&own), &only_own], Some(&incoming), &outgoing)
            .renew()
            .has_changed
    );

    assert!(connect(&outgoing, &peer).is_err());
}

/// A clock that is this many seconds ahead.
#[derive(Debug)]
struct ClockAhead(u64);

impl TimeProvider for ClockAhead {
    fn current_time(&self) -> Option<UnixTime> {
        let seconds = UnixTime::now().as_secs() + self.0;
        Some(UnixTime::since_unix_epoch(Duration::from_secs(seconds)))
    }
}
