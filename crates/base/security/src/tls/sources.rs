//! Loads the configured keystore, truststore and CRLs. Reading is separate from decoding, which
//! makes change detection cheap. Sources: `DefaultSslEngineFactory.createKeystore` and
//! `createTruststore`.
//!
//! Differs: a store's type need not match its content, and unneeded passwords are ignored.

use std::fs::{self, File};
use std::io::{self, Read};
use std::path::Path;

use ottla_wire::common::java_options::SystemProperty;
use ottla_wire::common::text;
use ring::digest::{Context, SHA256};

use crate::java_properties;
use crate::settings::{SettingError, Settings};
use crate::stores::{self, Identity, Store, StoreError};
use crate::x509::certificate::Certificate;
use crate::x509::revocation::{self, RevocationList, Revocations};
use crate::x509::trust::Trust;

/// Follows the path in the warning about a key file's permissions.
pub const READABLE_KEY_WARNING: &str = "has a private key, and other users can read it";

/// Mutually exclusive properties for the private key: two of Kafka's, then two of librdkafka's.
const KEY: &[&str] = &[
    "ssl.keystore.location",
    "ssl.keystore.key",
    "ssl.key.location",
    "ssl.key.pem",
];
const CHAIN: &[&str] = &[
    "ssl.keystore.certificate.chain",
    "ssl.certificate.location",
    "ssl.certificate.pem",
];
const TRUST: &[&str] = &[
    "ssl.truststore.location",
    "ssl.truststore.certificates",
    "ssl.ca.location",
    "ssl.ca.pem",
];

const KEYSTORE_PASSWORD: &str = "ssl.keystore.password";
const KEY_PASSWORD: &str = "ssl.key.password";
const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";

/// The properties that [`RawStore::read_keystore`] and [`RawStore::read_truststore`] read.
pub(super) const KEY_PROPERTIES: [&[&str]; 3] = [KEY, CHAIN, &[KEYSTORE_PASSWORD, KEY_PASSWORD]];
pub(super) const TRUST_PROPERTIES: [&[&str]; 2] =
    [TRUST, &[TRUSTSTORE_PASSWORD, revocation::PROPERTY]];

const MAX_FILE_BYTES: u64 = 16 << 20;

/// A hash of the stores and their passwords.
#[derive(Clone, PartialEq, Eq)]
pub(super) struct Fingerprint(Vec<u8>);

impl std::fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[hidden]")
    }
}

/// The undecoded contents of a keystore or a truststore.
pub(super) struct RawStore<'a> {
    settings: &'a Settings,
    key: Option<StoreSource<'a>>,
    chain: Option<StoreSource<'a>>,
    trust: Option<StoreSource<'a>>,
    lists: Option<StoreSource<'a>>,
    passwords: Vec<Option<&'a str>>,
}

/// The source of a store: a file or an inline property value.
struct StoreSource<'a> {
    property: &'static str,
    path: Option<&'a str>,
    bytes: Vec<u8>,
}

impl<'a> RawStore<'a> {
    pub(super) fn read_keystore(settings: &'a Settings) -> Result<RawStore<'a>, SettingError> {
        let (key, chain) = (
            StoreSource::read(settings, KEY)?,
            StoreSource::read(settings, CHAIN)?,
        );
        check_type_and_password(settings, "keystore", key.is_some())?;

        let passwords = vec![
            settings.text(KEYSTORE_PASSWORD),
            settings.text(KEY_PASSWORD),
        ];
        match (&key, &chain) {
            (None, Some(chain)) => Err(settings.error(
                chain.property,
                "the certificate needs its private key: set ssl.keystore.key",
            )),
            (Some(key), Some(chain)) if key.property == KEY[0] => {
                Err(conflict_error(settings, key.property, chain.property))
            }
            _ => Ok(RawStore {
                settings,
                key,
                chain,
                trust: None,
                lists: None,
                passwords,
            }),
        }
    }

    /// Reads the truststore. As in Kafka, falls back to the one in Java's system properties.
    pub(super) fn read_truststore(settings: &'a Settings) -> Result<RawStore<'a>, SettingError> {
        let mut trust = StoreSource::read(settings, TRUST)?;
        check_type_and_password(settings, "truststore", trust.is_some())?;

        if let Some(option) =
            java_properties::get(java_properties::TRUSTSTORE)?.filter(|_| trust.is_none())
        {
            let path = option.value.as_str();
            let bytes = read_file(Path::new(path))
                .map_err(|error| SettingError(format!("{option}: cannot read {path}: {error}")))?;
            trust = Some(StoreSource {
                property: java_properties::TRUSTSTORE,
                path: Some(path),
                bytes,
            });
        }

        let lists = StoreSource::read(settings, &[revocation::PROPERTY])?;
        Ok(RawStore {
            settings,
            key: None,
            chain: None,
            trust,
            lists,
            passwords: vec![settings.text(TRUSTSTORE_PASSWORD)],
        })
    }

    fn all(&self) -> [&Option<StoreSource<'a>>; 4] {
        [&self.key, &self.chain, &self.trust, &self.lists]
    }

    /// Hashes the stores, their passwords and the setting for partial CRLs, to detect changes.
    pub(super) fn fingerprint(&self) -> Fingerprint {
        let stores = self
            .all()
            .map(|source| source.as_ref().map(|source| &source.bytes[..]));
        let passwords = self
            .passwords
            .iter()
            .map(|password| password.map(str::as_bytes));
        let mut hash = Context::new(&SHA256);
        let partial = self
            .lists
            .as_ref()
            .and(self.settings.text(revocation::PARTIAL_PROPERTY))
            .map(str::as_bytes);
        for part in stores.into_iter().chain(passwords).chain([partial]) {
            hash.update(&part.map_or(usize::MAX, <[u8]>::len).to_be_bytes());
            hash.update(part.unwrap_or_default());
        }
        Fingerprint(hash.finish().as_ref().to_vec())
    }

    /// Returns whether all files can be reread, which is not the case for pipes.
    pub(super) fn is_reloadable(&self) -> bool {
        self.all()
            .into_iter()
            .flatten()
            .filter_map(|source| source.path)
            .map(Path::new)
            .all(|path| path.is_file() || path.is_dir())
    }

    /// Returns the keys of the keystore, or none if there is no keystore.
    pub(super) fn identities(&self) -> Result<Vec<Identity>, SettingError> {
        let Some(key) = &self.key else {
            return Ok(Vec::new());
        };
        let chain = self
            .chain
            .as_ref()
            .map(|chain| self.decode(chain, KEYSTORE_PASSWORD, Store::certificates))
            .transpose()?;
        self.decode(key, KEYSTORE_PASSWORD, |mut store| {
            if let Some(chain) = chain {
                store.set_chain(&chain);
            }
            store.identities(
                self.settings
                    .text(KEY_PASSWORD)
                    .or(self.settings.text(KEYSTORE_PASSWORD))
                    .unwrap_or_default(),
            )
        })
    }

    /// Returns `None` if the system's CAs are used and there are no CRLs.
    pub(super) fn truststore(&self) -> Result<Option<Trust>, SettingError> {
        let (certificates, property) = match (
            &self.trust,
            java_properties::get(java_properties::TRUSTSTORE)?,
        ) {
            (Some(source), Some(option)) if source.property == java_properties::TRUSTSTORE => {
                let password = java_properties::get(java_properties::TRUSTSTORE_PASSWORD)?
                    .map(|password| password.value.as_str());
                let certificates =
                    Store::read(&source.bytes, password).and_then(Store::certificates);
                (
                    certificates.map_err(|error| {
                        SettingError(format!("{option}: {} {error}", option.value))
                    })?,
                    Some(option.to_string()),
                )
            }
            (Some(source), _) => (
                self.decode(source, TRUSTSTORE_PASSWORD, Store::certificates)?,
                Some(self.settings.name(source.property)),
            ),
            (None, _) if self.lists.is_some() => (system_trust().certificates, None),
            (None, _) => return Ok(None),
        };

        let are_partial = self.settings.boolean(revocation::PARTIAL_PROPERTY, false)?;
        let revocations = Revocations {
            lists: self.revocation_lists()?,
            cover_authorities: revocation_property()?.is_some(),
            are_partial,
        };
        Ok(Some(Trust {
            certificates,
            property,
            revocations,
        }))
    }

    fn revocation_lists(&self) -> Result<Vec<RevocationList>, SettingError> {
        let Some(source) = &self.lists else {
            return Ok(Vec::new());
        };
        let lists = match stores::revocation_lists(&source.bytes) {
            Ok(lists) if lists.is_empty() => Err("has no revocation list".to_owned()),
            Ok(lists) => lists.iter().map(|der| RevocationList::parse(der)).collect(),
            Err(error) => Err(error.to_string()),
        };
        lists.map_err(|problem| {
            self.settings.error(
                source.property,
                format!("{} {problem}", source.path.unwrap_or_default()),
            )
        })
    }

    /// Returns a warning if the private key file is world-readable.
    pub(super) fn warning(&self) -> Option<String> {
        let key = self.key.as_ref()?;
        let path = key.path.filter(|path| {
            fs::metadata(path)
                .is_ok_and(|file| file.is_file() && ottla_sys::files::others_may_read(&file))
        })?;
        Some(
            self.settings
                .error(
                    key.property,
                    format!("{path} {READABLE_KEY_WARNING}: run chmod o-r on it"),
                )
                .0,
        )
    }

    /// Parses a store and extracts a value with `take`. `password_key` names the password property.
    /// Errors say which property to fix.
    fn decode<T>(
        &self,
        source: &StoreSource<'_>,
        password_key: &str,
        take: impl FnOnce(Store) -> Result<T, StoreError>,
    ) -> Result<T, SettingError> {
        let settings = self.settings;
        Store::read(&source.bytes, settings.text(password_key))
            .and_then(take)
            .map_err(|error| {
                let problem = match error {
                    StoreError::Password if settings.text(password_key).is_none() => {
                        format!("is encrypted: set {password_key}")
                    }
                    StoreError::Password => {
                        format!("{error}: check {}", settings.name(password_key))
                    }
                    StoreError::KeyPassword if settings.text(KEY_PASSWORD).is_none() => {
                        format!("has an encrypted key: set {KEY_PASSWORD}")
                    }
                    StoreError::KeyPassword => {
                        format!("{error}: check {}", settings.name(KEY_PASSWORD))
                    }
                    StoreError::NoCertificate => match KEY[1..]
                        .iter()
                        .zip(CHAIN)
                        .find(|(key, _)| **key == source.property)
                    {
                        Some((_, chain)) => format!("{error}: set {chain}"),
                        None => error.to_string(),
                    },
                    StoreError::UnknownFormat if source.path.is_none() => {
                        "is not PEM, which begins with -----BEGIN".to_owned()
                    }
                    StoreError::Damaged if source.path.is_none() => {
                        format!("{error}: in a properties file, end each of its lines with \\")
                    }
                    _ => error.to_string(),
                };

                settings.error(
                    source.property,
                    format!("{} {problem}", source.path.unwrap_or("the value")),
                )
            })
    }
}

impl<'a> StoreSource<'a> {
    /// Reads the one of the alternative `properties` that is set. It is an error to set several.
    fn read(
        settings: &'a Settings,
        properties: &[&'static str],
    ) -> Result<Option<StoreSource<'a>>, SettingError> {
        let mut configured: Vec<_> = properties
            .iter()
            .filter_map(|property| Some((*property, settings.text(property)?)))
            .collect();

        // A listener's own source replaces the one for all listeners, whatever its form.
        let is_own = |(property, _): &(&str, &str)| settings.name(property) != *property;
        if configured.iter().any(is_own) {
            configured.retain(is_own);
        }

        match configured[..] {
            // In librdkafka, `probe` means the system CAs.
            [] | [("ssl.ca.location", "probe")] => Ok(None),
            [(one, _), (other, _), ..] => Err(conflict_error(settings, one, other)),
            [(property, value)] if !property.ends_with(".location") => Ok(Some(StoreSource {
                property,
                path: None,
                bytes: value.into(),
            })),
            // Keep the value out of the error message, since it may be a private key.
            [(property, value)] if value.contains("--BEGIN") => {
                Err(settings.error(property, "must be the path of a file, not its content"))
            }
            [(property, path)] => {
                let read = if property == "ssl.ca.location" && Path::new(path).is_dir() {
                    read_directory
                } else {
                    read_file
                };
                let bytes = read(Path::new(path)).map_err(|error| {
                    settings.error(property, format!("cannot read {path}: {error}"))
                })?;
                Ok(Some(StoreSource {
                    property,
                    path: Some(path),
                    bytes,
                }))
            }
        }
    }
}

pub(super) fn system_trust() -> Trust {
    let certificates = rustls_native_certs::load_native_certs().certs;
    Trust {
        certificates: certificates
            .iter()
            .filter_map(|der| Certificate::parse(der))
            .collect(),
        property: None,
        revocations: Revocations::default(),
    }
}

/// Returns the Java system property that enables revocation checking, if set.
pub(super) fn revocation_property() -> Result<Option<&'static SystemProperty>, SettingError> {
    let options = java_properties::all()?;
    Ok(java_properties::REVOCATION
        .into_iter()
        .filter_map(|name| options.get(name))
        .find(|option| option.is_true()))
}

/// Rejects an unsupported store type, and a password without a store. `store` is `keystore` or
/// `truststore`, and `is_set` says whether it is configured.
fn check_type_and_password(
    settings: &Settings,
    store: &str,
    is_set: bool,
) -> Result<(), SettingError> {
    let kind = format!("ssl.{store}.type");
    let password = format!("ssl.{store}.password");
    if let Some(other) = settings
        .text(&kind)
        .filter(|kind| !["JKS", "PKCS12", "PEM"].contains(&kind.to_uppercase().as_str()))
    {
        return Err(settings.error(
            &kind,
            format!("{other} is not supported: use PEM, PKCS12 or JKS"),
        ));
    }
    if !is_set && settings.text(&password).is_some() {
        return Err(SettingError(format!(
            "{} is set, but ssl.{store}.location is not",
            settings.name(&password)
        )));
    }
    Ok(())
}

fn conflict_error(settings: &Settings, one: &str, other: &str) -> SettingError {
    SettingError(format!(
        "both {} and {} are set: remove one",
        settings.name(one),
        settings.name(other)
    ))
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let length = File::open(path)?
        .take(MAX_FILE_BYTES)
        .read_to_end(&mut bytes)?;
    if length as u64 == MAX_FILE_BYTES {
        Err(io::ErrorKind::FileTooLarge.into())
    } else {
        Ok(bytes)
    }
}

/// Concatenates the certificates in an `openssl rehash` directory (named like `5ed36f99.0`).
fn read_directory(path: &Path) -> io::Result<Vec<u8>> {
    let mut files = fs::read_dir(path)?
        .map(|entry| Ok(entry?.path()))
        .collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| {
        file.is_file()
            && file
                .extension()
                .is_some_and(|end| end.to_string_lossy().parse::<u8>().is_ok())
    });

    if files.is_empty() {
        return Err(io::Error::other(
            "it is a directory: name a file in it, or run openssl rehash on it",
        ));
    }

    files.sort();
    files
        .iter()
        .map(|file| Ok(text::decode_lossy(&read_file(file)?).into_owned()))
        .collect::<io::Result<String>>()
        .map(String::into_bytes)
}
