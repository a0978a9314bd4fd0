//! Tests of every keystore format, and of the errors for invalid stores.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

use proptest::prelude::*;

use super::*;
use crate::stores::Store;

const SUBJECT: &str = "CN=localhost,O=Example";
const PASSWORD: &str = "ssl.keystore.password=store-secret";
const KEY_PASSWORD: &str = "ssl.key.password=key-secret";

fn pem() -> String {
    String::from_utf8([golden("v1.pem"), golden("v1.key")].concat()).unwrap()
}

#[test]
#[ignore = "slow"]
fn keystores_of_keytool_and_openssl_work() {
    for (file, more) in [
        ("keytool.p12", "ssl.keystore.type=JKS"),
        ("keytool-legacy.p12", ""),
        ("keytool.jks", KEY_PASSWORD),
        ("key-password.p12", KEY_PASSWORD),
        ("openssl.p12", ""),
        ("openssl-legacy.p12", ""),
        ("unencrypted.p12", ""),
        ("empty-password.p12", "ssl.keystore.password="),
        ("umlauts.p12", "ssl.keystore.password=pässwörd"),
        ("several.p12", ""),
    ] {
        assert_mutual_tls(
            &[
                &format!("ssl.keystore.location=@{file}"),
                PASSWORD,
                more,
                TRUSTSTORE,
            ],
            SUBJECT,
        );
    }

    for key in ["aes.key", "3des.key"] {
        assert_mutual_tls(
            &[
                KEYSTORE,
                &format!("ssl.key.location=@{key}"),
                KEY_PASSWORD,
                "ssl.ca.location=@ca.pem",
            ],
            SUBJECT,
        );
    }
}

#[test]
fn truststores_of_keytool_and_openssl_work() {
    for file in [
        "trust.p12",
        "trust.jks",
        "trust-openssl.p12",
        "ca.der",
        "ca-v1.pem",
        "v1.pem",
        "openssl.p12",
    ] {
        assert_mutual_tls(
            &[
                KEYSTORE,
                &format!("ssl.truststore.location=@{file}; ssl.truststore.password=store-secret"),
            ],
            SUBJECT,
        );
    }
    assert_mutual_tls(&[KEYSTORE, "ssl.truststore.location=@trust.jks"], SUBJECT);
}

#[test]
fn ca_in_a_key_entry_chain_is_not_trusted() {
    for file in ["keytool.p12", "keytool.jks"] {
        let client = client(&[&format!(
            "ssl.truststore.location=@{file}; ssl.truststore.password=store-secret"
        )]);
        assert_contains(
            &connect(&client, &server(&[KEYSTORE])).unwrap_err().client,
            "which ssl.truststore.location does not have",
        );
    }
}

#[test]
fn the_host_name_chooses_among_several_keys() {
    let server = server(&["ssl.keystore.location=@several.p12", PASSWORD]);
    let client =
        client(&["ssl.truststore.location=@several.p12; ssl.truststore.password=store-secret"]);
    assert_eq!(
        ["localhost", "other", "dsa"].map(|host| connect_to(host, &client, &server).is_ok()),
        [true, true, false]
    );
    assert_eq!(
        server
            .certificates()
            .iter()
            .map(|info| &info.subject)
            .collect::<Vec<_>>(),
        [SUBJECT, "CN=other", "CN=tutorial ca"]
    );
}

#[test]
fn pem_parsing_tolerates_formatting_differences() {
    let with_breaks = ["", " ", "\r\n", "\\n", "\n\t"]
        .map(|line_break| pem().replace('\n', line_break).into_bytes());
    let marked = format!("\u{feff}{}", pem());
    let commented = format!(
        "0 s:CN = localhost\n{}---\nend",
        pem().replace("-\n-", "-\nBag Attributes: <none>\n-")
    );

    for bytes in with_breaks.into_iter().chain([
        marked.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        marked.into(),
        commented.into(),
    ]) {
        assert_eq!(
            Store::read(&bytes, None).unwrap().identities("").unwrap()[0]
                .certificate()
                .subject
                .text(),
            SUBJECT
        );
    }
}

#[test]
fn a_directory_of_authorities_works_as_in_librdkafka() {
    let directory = tempfile::tempdir().unwrap();
    let location = format!("ssl.ca.location={}", directory.path().display());
    assert_contains(&error_of(&[KEYSTORE, &location]), "run openssl rehash");
    fs::write(directory.path().join("5ed36f99.0"), golden("ca.pem")).unwrap();
    assert_mutual_tls(&[KEYSTORE, &location], SUBJECT);
}

#[test]
fn an_unusable_store_is_refused_with_its_cause() {
    let refuses = |parts: &[&str], cause: &str| {
        let error = error_of(parts);
        assert_contains(&error, cause);
        assert!(
            !error.contains("secret") && !error.contains("MII"),
            "{error}"
        );
    };

    refuses(
        &[],
        "TLS needs a certificate: set listener.name.x.ssl.keystore.location",
    );
    refuses(
        &[PASSWORD],
        "ssl.keystore.password is set, but ssl.keystore.location is not",
    );
    refuses(
        &["listener.name.x.ssl.keystore.location=@gone"],
        "listener.name.x.ssl.keystore.location: cannot read gone: No such file",
    );
    refuses(
        &["ssl.keystore.location=@make"],
        "make is neither PEM, PKCS12 nor JKS",
    );

    refuses(
        &["ssl.keystore.location=@trust.jks"],
        "trust.jks has no private key",
    );
    refuses(
        &["ssl.keystore.location=@rsa1024.pem"],
        "has a key that is not supported: use RSA with 2048",
    );

    for store in [
        "ssl.keystore.location=@keytool.jks",
        "ssl.keystore.location=@key-password.p12",
    ] {
        refuses(
            &[store, "ssl.keystore.password=bad-secret"],
            "has another password, or is damaged: check ssl.keystore.password",
        );
        refuses(
            &[store, PASSWORD],
            "has an encrypted key: set ssl.key.password",
        );
        refuses(
            &[store, PASSWORD, "ssl.key.password=bad-secret"],
            "has a key with another password: check ssl.key.password",
        );
    }

    refuses(
        &["ssl.key.location=@v1.key"],
        "has no certificate: set ssl.certificate.location",
    );
    refuses(
        &[KEYSTORE, "ssl.key.location=@dek-info.key"],
        "openssl pkcs8 -topk8",
    );
    refuses(
        &[KEYSTORE, "ssl.certificate.location=@ca.pem"],
        "does not belong to the first certificate, \"CN=tutorial ca\"",
    );
    refuses(
        &[KEYSTORE, "ssl.truststore.location=@trust.p12"],
        "trust.p12 is encrypted: set ssl.truststore.password",
    );

    refuses(
        &[KEYSTORE, "ssl.keystore.type=PKCS11"],
        "PKCS11 is not supported",
    );
    refuses(
        &[KEYSTORE, TRUSTSTORE, "ssl.ca.pem=x"],
        "both ssl.truststore.location and ssl.ca.pem are set",
    );
    refuses(
        &["ssl.keystore.key=-----BEGIN PRIVATE KEY-----"],
        "end each of its lines with \\",
    );
    refuses(
        &[&format!("ssl.keystore.key={}", pem().repeat(2))],
        "several private keys",
    );

    refuses(
        &[&format!("ssl.keystore.location={}", pem())],
        "must be the path of a file",
    );
}

#[test]
fn world_readable_key_causes_a_warning() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, pem()).unwrap();
    let location = format!("ssl.keystore.location={}", file.path().display());
    assert_eq!(server(&[&location]).warnings(), [""; 0]);
    fs::set_permissions(&file, Permissions::from_mode(0o644)).unwrap();
    assert_contains(
        &server(&[&location]).warnings()[0],
        "other users can read it",
    );
    assert_contains(
        &client(&[&location, TRUSTSTORE]).warnings()[0],
        "other users can read it",
    );
}

#[test]
fn truncated_store_is_rejected() {
    for bytes in ["keytool.jks", "keytool.p12"].map(golden) {
        assert!(
            (0..bytes.len())
                .all(|length| Store::read(&bytes[..length], Some("store-secret")).is_err())
        );
    }
}

proptest! {
    #[test]
    fn corrupt_stores_never_panic(file in prop::sample::select(vec!["keytool.jks", "unencrypted.p12", "ca.der", "p384.pem"]), (at, byte) in any::<(prop::sample::Index, u8)>()) {
        let mut bytes = golden(file);
        *at.get_mut(&mut bytes) = byte;
        let _ = Store::read(&bytes, None).and_then(|store| store.identities("key-secret"));
    }
}
