//! Tests of invalid certificates, and of unusual but valid ones.

use std::sync::Arc;

use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, CodeSigning, ServerAuth};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, GeneralSubtree, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, NameConstraints,
};
use rustls::pki_types::UnixTime;
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use super::*;
use crate::certificates::authority::{new_key, parameters};
use crate::secret::Secret;
use crate::tls::sources::RawStore;

type Change = fn(&mut CertificateParams);

/// Returns a certificate, followed by the chain of its issuer.
fn issue_certificate(
    subject: &str,
    hosts: &[&str],
    issuer: Option<&Issued>,
    change: impl FnOnce(&mut CertificateParams),
) -> Issued {
    let mut parameters = parameters(subject, hosts, Validity::days(1)).unwrap();
    let key = new_key().unwrap();
    change(&mut parameters);
    let certificate = match issuer {
        Some(issuer) => {
            let signer = Issuer::from_ca_cert_pem(
                leaf_pem(issuer),
                KeyPair::from_pem(issuer.key.expose()).unwrap(),
            )
            .unwrap();
            parameters.signed_by(&key, &signer).unwrap().pem() + &issuer.certificate
        }
        None => parameters.self_signed(&key).unwrap().pem(),
    };
    Issued {
        certificate,
        key: Secret::new(key.serialize_pem()),
    }
}

fn leaf_pem(issued: &Issued) -> &str {
    issued
        .certificate
        .split_inclusive("END CERTIFICATE-----\n")
        .next()
        .unwrap()
}

fn ca(subject: &str, issuer: Option<&Issued>, change: Change) -> Issued {
    issue_certificate(subject, &[], issuer, |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(params);
    })
}

fn root() -> Issued {
    ca("CN=root", None, |_| {})
}

fn leaf(issuer: &Issued, change: Change) -> Issued {
    issue_certificate("CN=leaf", &["localhost"], Some(issuer), change)
}

fn expire(params: &mut CertificateParams) {
    params.not_before = rcgen::date_time_ymd(2001, 1, 1);
    params.not_after = rcgen::date_time_ymd(2002, 3, 4);
}

fn add_critical_extension(params: &mut CertificateParams) {
    params
        .custom_extensions
        .push(CustomExtension::from_oid_content(&[1, 2, 3], vec![5, 0]));
    params.custom_extensions[0].set_criticality(true);
}

fn signer(keystore: &str) -> CertifiedKey {
    CertifiedKey::clone(
        &RawStore::read_keystore(&settings(&[keystore]))
            .unwrap()
            .identities()
            .unwrap()[0]
            .signer,
    )
}

/// Asserts that clients and servers reject a peer that presents `key`, in any configuration.
#[track_caller]
fn assert_key_refused(key: CertifiedKey, truststore: &str, cause: &str) {
    let key = Arc::new(SingleCertAndKey::from(key));
    for (version, judge) in VERSIONS
        .into_iter()
        .flat_map(|version| [(version, Side::Client), (version, Side::Server)])
    {
        let client = client(&[
            version,
            if judge == Side::Client {
                truststore
            } else {
                TRUSTSTORE
            },
        ]);

        let server = server(&[KEYSTORE, REQUIRED, truststore]);
        let mut of_client = client.config();
        let mut of_server = server.config();
        match judge {
            Side::Client => Arc::make_mut(&mut of_server).cert_resolver = key.clone(),
            Side::Server => Arc::make_mut(&mut of_client).client_auth_cert_resolver = key.clone(),
        }

        let mut connecting =
            ClientConnection::new(of_client, server_name("localhost").unwrap()).unwrap();
        let (side, error) = run_handshake(
            &mut connecting,
            &mut ServerConnection::new(of_server).unwrap(),
        )
        .unwrap_err();
        assert_eq!(side, judge);
        assert_contains(
            &if judge == Side::Client {
                client.explain(&error)
            } else {
                server.explain(&error)
            },
            cause,
        );
    }
}

#[track_caller]
fn assert_refused(presented: &Issued, trusted: &Issued, cause: &str) {
    assert_key_refused(
        signer(&keystore_settings(presented)),
        &truststore_settings(leaf_pem(trusted)),
        cause,
    );
}

#[test]
fn any_certificate_in_the_chain_can_be_the_trust_anchor() {
    let root = ca("CN=root", None, |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(1))
    });
    let middle = ca("CN=middle", Some(&root), |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))
    });
    let mut leaf = leaf(&middle, |_| {});
    let namesake = ca("CN=middle", None, |_| {});
    leaf.certificate = [&leaf, &root, &namesake, &middle].map(leaf_pem).concat();
    for trusted in [&root, &middle, &leaf] {
        assert_mutual_tls(
            &[
                &keystore_settings(&leaf),
                &truststore_settings(&[&namesake, trusted].map(leaf_pem).concat()),
            ],
            "CN=leaf",
        );
    }
}

#[test]
fn peer_may_present_a_self_signed_ca_certificate() {
    for file in ["p384.pem", "ed25519.pem"] {
        assert_mutual_tls(
            &[&format!(
                "ssl.keystore.location=@{file}; ssl.truststore.location=@{file}"
            )],
            "CN=localhost",
        );
    }
}

#[test]
fn a_wrong_certificate_is_refused_even_if_the_truststore_has_it() {
    let cases: [(Change, &str); 5] = [
        (expire, "the certificate expired on 2002-03-04 00:00 UTC"),
        (
            |params| params.not_before = rcgen::date_time_ymd(9000, 1, 1),
            "the certificate is not valid before 9000-01-01",
        ),
        (
            |params| params.extended_key_usages = vec![CodeSigning],
            "its extended key usage lacks",
        ),
        (
            |params| params.key_usages = vec![KeyUsagePurpose::KeyAgreement],
            "lacks digitalSignature",
        ),
        (
            add_critical_extension,
            "unknown or malformed extension 1.2.3",
        ),
    ];

    let root = root();
    for (change, cause) in cases {
        let leaf = leaf(&root, change);
        assert_refused(&leaf, &root, cause);
        assert_refused(&leaf, &leaf, cause);
    }

    let usage_is_null = leaf(&root, |params| {
        params
            .custom_extensions
            .push(CustomExtension::from_oid_content(
                &[2, 5, 29, 37],
                vec![5, 0],
            ))
    });
    assert_refused(&usage_is_null, &root, "malformed extension 2.5.29.37");
}

#[test]
fn a_wrong_authority_is_refused() {
    let cases: [(Change, &str); 6] = [
        (
            expire,
            "is signed by \"CN=middle\", which expired on 2002-03-04",
        ),
        (
            |params| params.is_ca = IsCa::NoCa,
            "which is not an authority",
        ),
        (
            |params| params.is_ca = IsCa::ExplicitNoCa,
            "which is not an authority",
        ),
        (
            |params| params.key_usages = vec![KeyUsagePurpose::DigitalSignature],
            "lacks keyCertSign",
        ),
        (
            |params| params.extended_key_usages = vec![CodeSigning],
            "its extended key usage lacks",
        ),
        (add_critical_extension, "extension 1.2.3"),
    ];

    let root = root();
    for (change, cause) in cases {
        assert_refused(
            &leaf(&ca("CN=middle", Some(&root), change), |_| {}),
            &root,
            cause,
        );
    }

    let last = ca("CN=last", Some(&root), |params| {
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))
    });
    assert_refused(
        &leaf(&ca("CN=extra", Some(&last), |_| {}), |_| {}),
        &root,
        "\"CN=last\", which allows fewer authorities below it",
    );
}

#[test]
fn untrusted_certificate_is_rejected() {
    let leaf = leaf(&root(), |_| {});
    assert_refused(
        &leaf,
        &ca("CN=other", None, |_| {}),
        "is signed by \"CN=root\", which ssl.truststore.certificates does not have",
    );
    assert_refused(&leaf, &root(), "is not signed by the key of \"CN=root\"");
    assert_key_refused(
        signer(&keystore_settings(&leaf)),
        "",
        "which this system does not trust: set ssl.truststore.location",
    );
    assert_key_refused(
        signer(&format!("{KEYSTORE}; ssl.certificate.location=@sha1.pem")),
        TRUSTSTORE,
        "in a way that is not supported",
    );
}

#[test]
fn a_peer_cannot_act_as_an_authority() {
    let peer = issue_certificate("CN=peer", &["peer"], None, |_| {});
    assert_refused(&leaf(&peer, |_| {}), &peer, "is not an authority");
    for truststore in [TRUSTSTORE, "ssl.truststore.location=@v1.pem"] {
        assert_key_refused(
            signer(&format!(
                "{KEYSTORE}; ssl.certificate.location=@signed-by-v1.pem"
            )),
            truststore,
            "is not an authority",
        );
    }
}

#[test]
fn a_certificate_is_useless_without_its_key() {
    let root = root();
    let [one, other] = [(); 2].map(|()| signer(&keystore_settings(&leaf(&root, |_| {}))));
    assert_key_refused(
        CertifiedKey::new(one.cert, other.key),
        &truststore_settings(leaf_pem(&root)),
        "not signed with the key of the certificate",
    );
}

#[test]
fn a_changed_byte_makes_a_certificate_invalid() {
    let trust = RawStore::read_truststore(&settings(&[TRUSTSTORE]))
        .unwrap()
        .truststore()
        .unwrap()
        .unwrap();
    let is_valid = |der: &[u8]| {
        trust
            .verify(der, &[], Side::Client, None, UnixTime::now())
            .is_ok()
    };
    let der = signer(KEYSTORE).cert[0].to_vec();
    assert!(is_valid(&der));
    for at in 0..der.len() {
        let mut changed = der.clone();
        changed[at] ^= 0x10;
        assert!(!is_valid(&changed), "byte {at}");
    }
}

#[test]
fn certificate_path_search_is_bounded() {
    let other = ca("CN=other", None, |_| {});
    let mut issuer = root();
    // These certificates share a name and key, so each is a valid issuer of all the others.
    let key = KeyPair::from_pem(issuer.key.expose()).unwrap();
    for days in 2..10 {
        let mut twin = parameters("CN=root", &[], Validity::days(days)).unwrap();
        twin.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        issuer.certificate += &twin.self_signed(&key).unwrap().pem();
    }
    assert_refused(
        &leaf(&issuer, |_| {}),
        &other,
        "has too many possible issuers",
    );
    issuer.certificate += leaf_pem(&other);
    assert_refused(
        &leaf(&issuer, |_| {}),
        &other,
        "the certificate chain is longer than 10",
    );
}

#[test]
fn name_constraints_hold() {
    let root = root();
    let middle = ca("CN=middle", Some(&root), |params| {
        let permitted_subtrees = vec![GeneralSubtree::DnsName("localhost".to_owned())];
        params.name_constraints = Some(NameConstraints {
            permitted_subtrees,
            excluded_subtrees: Vec::new(),
        });
    });

    for trusted in [&root, &middle] {
        let truststore = truststore_settings(leaf_pem(trusted));
        assert_mutual_tls(
            &[&keystore_settings(&leaf(&middle, |_| {})), &truststore],
            "CN=leaf",
        );
        assert_refused(
            &issue_certificate("CN=leaf", &["localhost", "other"], Some(&middle), |_| {}),
            trusted,
            "name constraints",
        );

        let by_subject = server(&[&keystore_settings(&issue_certificate(
            "CN=other",
            &[],
            Some(&middle),
            |params| params.is_ca = IsCa::ExplicitNoCa,
        ))]);
        assert_contains(
            &connect_to("other", &client(&[&truststore]), &by_subject)
                .unwrap_err()
                .client,
            "needs the alternative name DNS:other",
        );
    }
}

#[test]
fn wrong_key_usage_is_rejected_and_explained() {
    let root = root();
    let fail = |change| {
        let parts: [&str; 3] = [
            &keystore_settings(&leaf(&root, change)),
            &truststore_settings(leaf_pem(&root)),
            REQUIRED,
        ];
        connect(&client(&parts), &server(&parts)).unwrap_err()
    };
    assert_contains(
        &fail(|params| params.extended_key_usages = vec![ServerAuth]).client,
        "the broker refuses the certificate \"CN=leaf\", which is not for clients",
    );
    assert_contains(
        &fail(|params| params.extended_key_usages = vec![ClientAuth]).server,
        "the client refuses the certificate \"CN=leaf\", which is not for servers",
    );
    assert_contains(
        &server(&[&keystore_settings(&leaf(&root, expire))]).warnings()[0],
        "which expired on 2002-03-04",
    );
}

#[test]
fn the_host_must_be_in_the_certificate() {
    let root = root();
    let truststore = truststore_settings(leaf_pem(&root));
    for (subject, hosts, host, error) in [
        ("CN=kafka1", &["10.0.0.1"][..], "kafka1", None),
        ("CN=x", &["kafka_1", "::1"], "kafka_1", None),
        ("CN=x", &["a", "::1"], "[::1]", None),
        (
            "CN=kafka1",
            &["broker-1"],
            "kafka1",
            Some("the certificate is for broker-1, not for kafka1"),
        ),
        (
            "CN=x",
            &["a", "10.0.0.1"],
            "10.0.0.2",
            Some("the certificate is for a, 10.0.0.1, not for 10.0.0.2"),
        ),
        (
            "CN=10.0.0.1",
            &[],
            "10.0.0.1",
            Some("the certificate needs the alternative name IP:10.0.0.1"),
        ),
    ] {
        let server = server(&[&keystore_settings(&issue_certificate(
            subject,
            hosts,
            Some(&root),
            |_| {},
        ))]);
        assert_eq!(
            connect_to(host, &client(&[&truststore]), &server)
                .err()
                .map(|failure| failure.client)
                .as_deref(),
            error
        );

        for off in [
            "ssl.endpoint.identification.algorithm=",
            "ssl.endpoint.identification.algorithm=none",
        ] {
            assert!(connect_to(host, &client(&[&truststore, off]), &server).is_ok());
            assert!(connect_to(host, &client(&[TRUSTSTORE, off]), &server).is_err());
        }
    }
}
