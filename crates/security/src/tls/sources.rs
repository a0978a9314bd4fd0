//! Finds the keystore and the truststore that the properties name. Reading them is apart from
//! decoding them, so that it is cheap to see whether anything has changed. Sources:
//! `DefaultSslEngineFactory.createKeystore` and `createTruststore`.
//!
//! Differs: a store's type need not match its content, and a password that a store does not need is
//! not an error.

use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use ottla_wire::common::text;
use ring::digest::{Context, SHA256};

use crate::settings::{SettingError, Settings};
use crate::stores::{Identity, Store, StoreError};
use crate::x509::certificate::Certificate;
use crate::x509::trust::Trust;

/// The properties of which one may be set. Kafka's come first, and the last two are librdkafka's.
const KEY: &[&str] = &["ssl.keystore.location", "ssl.keystore.key", "ssl.key.location", "ssl.key.pem"];
const CHAIN: &[&str] = &["ssl.keystore.certificate.chain", "ssl.certificate.location", "ssl.certificate.pem"];
const TRUST: &[&str] = &["ssl.truststore.location", "ssl.truststore.certificates", "ssl.ca.location", "ssl.ca.pem"];

const KEYSTORE_PASSWORD: &str = "ssl.keystore.password";
const KEY_PASSWORD: &str = "ssl.key.password";
const TRUSTSTORE_PASSWORD: &str = "ssl.truststore.password";

const MAX_FILE_BYTES: u64 = 16 << 20;

/// A hash of the stores and their passwords.
#[derive(PartialEq, Eq)]
pub(super) struct Fingerprint(Vec<u8>);

impl std::fmt::Debug for Fingerprint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("[hidden]")
    }
}

/// The bytes of the stores.
pub(super) struct Sources<'a> {
    settings: &'a Settings,
    key: Option<Source<'a>>,
    chain: Option<Source<'a>>,
    trust: Option<Source<'a>>,
}

/// A file, or the value of a property.
struct Source<'a> {
    property: &'static str,
    path: Option<&'a str>,
    bytes: Vec<u8>,
}

impl<'a> Sources<'a> {
    pub(super) fn read(settings: &'a Settings) -> Result<Sources<'a>, SettingError> {
        let (key, chain, trust) = (Source::read(settings, KEY)?, Source::read(settings, CHAIN)?, Source::read(settings, TRUST)?);
        for (store, source) in [("keystore", &key), ("truststore", &trust)] {
            let (kind, password) = (format!("ssl.{store}.type"), format!("ssl.{store}.password"));
            if let Some(other) = settings.text(&kind).filter(|kind| !["JKS", "PKCS12", "PEM"].contains(&kind.to_uppercase().as_str())) {
                return Err(settings.error(&kind, format!("{other} is not supported: use PEM, PKCS12 or JKS")));
            }
            if source.is_none() && settings.text(&password).is_some() {
                return Err(SettingError(format!("{} is set, but ssl.{store}.location is not", settings.name(&password))));
            }
        }
        match (&key, &chain) {
            (None, Some(chain)) => Err(settings.error(chain.property, "the certificate needs its private key: set ssl.keystore.key")),
            (Some(key), Some(chain)) if key.property == KEY[0] => Err(both_are_set(settings, key.property, chain.property)),
            _ => Ok(Sources { settings, key, chain, trust }),
        }
    }

    pub(super) fn fingerprint(&self) -> Fingerprint {
        let stores = [&self.key, &self.chain, &self.trust].map(|source| source.as_ref().map(|source| &source.bytes[..]));
        let passwords = [KEYSTORE_PASSWORD, KEY_PASSWORD, TRUSTSTORE_PASSWORD].map(|key| self.settings.text(key).map(str::as_bytes));
        let mut hash = Context::new(&SHA256);
        for part in stores.into_iter().chain(passwords) {
            hash.update(&part.map_or(usize::MAX, <[u8]>::len).to_be_bytes());
            hash.update(part.unwrap_or_default());
        }
        Fingerprint(hash.finish().as_ref().to_vec())
    }

    /// Returns whether there are files and all can be read again, which a pipe cannot.
    pub(super) fn can_change(&self) -> bool {
        let paths: Vec<_> =
            [&self.key, &self.chain, &self.trust].into_iter().flatten().filter_map(|source| source.path).map(Path::new).collect();
        !paths.is_empty() && paths.iter().all(|path| path.is_file() || path.is_dir())
    }

    /// Returns the keys of the keystore, or none if there is no keystore.
    pub(super) fn identities(&self) -> Result<Vec<Identity>, SettingError> {
        let Some(key) = &self.key else { return Ok(Vec::new()) };
        let chain = self.chain.as_ref().map(|chain| self.decode(chain, KEYSTORE_PASSWORD, Store::certificates)).transpose()?;
        self.decode(key, KEYSTORE_PASSWORD, |mut store| {
            if let Some(chain) = chain {
                store.set_chain(&chain);
            }
            store.identities(self.settings.text(KEY_PASSWORD).or(self.settings.text(KEYSTORE_PASSWORD)).unwrap_or_default())
        })
    }

    pub(super) fn truststore(&self) -> Result<Option<Trust>, SettingError> {
        let Some(source) = &self.trust else { return Ok(None) };
        let certificates = self.decode(source, TRUSTSTORE_PASSWORD, Store::certificates)?;
        Ok(Some(Trust { certificates, property: Some(self.settings.name(source.property)) }))
    }

    /// Returns a warning if every user of the machine may read the file with the key.
    pub(super) fn warning(&self) -> Option<String> {
        let key = self.key.as_ref()?;
        let path = key.path.filter(|path| fs::metadata(path).is_ok_and(|file| file.is_file() && file.permissions().mode() & 0o004 != 0))?;
        Some(self.settings.error(key.property, format!("{path} has a private key, and other users can read it: run chmod o-r on it")).0)
    }

    fn decode<T>(&self, source: &Source<'_>, password: &str, take: impl FnOnce(Store) -> Result<T, StoreError>) -> Result<T, SettingError> {
        let settings = self.settings;
        Store::read(&source.bytes, settings.text(password)).and_then(take).map_err(|error| {
            let problem = match error {
                StoreError::Password if settings.text(password).is_none() => format!("is encrypted: set {password}"),
                StoreError::Password => format!("{error}: check {}", settings.name(password)),
                StoreError::KeyPassword if settings.text(KEY_PASSWORD).is_none() => format!("has an encrypted key: set {KEY_PASSWORD}"),
                StoreError::KeyPassword => format!("{error}: check {}", settings.name(KEY_PASSWORD)),
                StoreError::NoCertificate => match KEY[1..].iter().zip(CHAIN).find(|(key, _)| **key == source.property) {
                    Some((_, chain)) => format!("{error}: set {chain}"),
                    None => error.to_string(),
                },
                StoreError::UnknownFormat if source.path.is_none() => "is not PEM, which begins with -----BEGIN".to_owned(),
                StoreError::Damaged if source.path.is_none() => format!("{error}: in a properties file, end each of its lines with \\"),
                _ => error.to_string(),
            };
            settings.error(source.property, format!("{} {problem}", source.path.unwrap_or("the value")))
        })
    }
}

impl<'a> Source<'a> {
    fn read(settings: &'a Settings, properties: &[&'static str]) -> Result<Option<Source<'a>>, SettingError> {
        let set: Vec<_> = properties.iter().filter_map(|property| Some((*property, settings.text(property)?))).collect();
        match set[..] {
            // With `probe`, librdkafka looks for the system's authorities.
            [] | [("ssl.ca.location", "probe")] => Ok(None),
            [(one, _), (other, _), ..] => Err(both_are_set(settings, one, other)),
            [(property, value)] if !property.ends_with(".location") => Ok(Some(Source { property, path: None, bytes: value.into() })),
            // The value may be a key, so the message must not repeat it.
            [(property, value)] if value.contains("--BEGIN") => {
                Err(settings.error(property, "must be the path of a file, not its content"))
            }
            [(property, path)] => {
                let read = if property == "ssl.ca.location" && Path::new(path).is_dir() { read_directory } else { read_file };
                let bytes = read(Path::new(path)).map_err(|error| settings.error(property, format!("cannot read {path}: {error}")))?;
                Ok(Some(Source { property, path: Some(path), bytes }))
            }
        }
    }
}

/// Returns the authorities that the operating system trusts.
pub(super) fn system_trust() -> Trust {
    let certificates = rustls_native_certs::load_native_certs().certs;
    Trust { certificates: certificates.iter().filter_map(|der| Certificate::parse(der)).collect(), property: None }
}

fn both_are_set(settings: &Settings, one: &str, other: &str) -> SettingError {
    SettingError(format!("both {} and {} are set: remove one", settings.name(one), settings.name(other)))
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    let length = File::open(path)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
    if length as u64 == MAX_FILE_BYTES { Err(io::ErrorKind::FileTooLarge.into()) } else { Ok(bytes) }
}

/// Joins the certificates that OpenSSL would find: `openssl rehash` names them like `5ed36f99.0`.
fn read_directory(path: &Path) -> io::Result<Vec<u8>> {
    let mut files = fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    files.retain(|file| file.is_file() && file.extension().is_some_and(|end| end.to_string_lossy().parse::<u8>().is_ok()));
    if files.is_empty() {
        return Err(io::Error::other("it is a directory: name a file in it, or run openssl rehash on it"));
    }
    files.sort();
    files.iter().map(|file| Ok(text::decode(&read_file(file)?).into_owned())).collect::<io::Result<String>>().map(String::into_bytes)
}
