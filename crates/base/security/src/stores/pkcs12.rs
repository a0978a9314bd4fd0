//! The PKCS12 keystore format. Sources: RFC 7292, Java's `PKCS12KeyStore`.
//!
//! Differs: Java trusts only certificates with its trust attribute, so an OpenSSL truststore looks
//! empty to it. Here all are trusted if a store has neither such attributes nor keys.
//!
//! The crate p12-keystore decrypts keys with the store's password, so it cannot read a store that
//! needs `ssl.key.password`.

use super::encryption::{check_mac, decrypt};
use super::{Store, StoreError, StoredKey, parse_or_corrupt};
use crate::ber::Value;
use crate::x509::certificate::Certificate;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const FRIENDLY_NAME: &str = "1.2.840.113549.1.9.20";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
const TRUSTED_BY_JAVA: &str = "2.16.840.1.113894.746875.1.1";

pub(super) fn read(bytes: &[u8], password: Option<&str>) -> Result<Store, StoreError> {
    // The items of the file are its version, its content and an optional MAC.
    let file = parse_or_corrupt(|| Value::read(bytes))?;
    if file.item(0).and_then(Value::number) != Some(3) {
        return Err(StoreError::UnknownFormat);
    }
    let content = read_content_info(parse_or_corrupt(|| file.item(1))?, password)?;
    if let Some((mac, password)) = file.item(2).zip(password) {
        check_mac(mac, &content, password)?;
    }
    let mut bags = Bags::default();
    for safe in parse_or_corrupt(|| Value::read(&content)?.items())? {
        let safe = read_content_info(safe, password)?;
        parse_or_corrupt(|| {
            Value::read(&safe)?
                .items()?
                .into_iter()
                .try_for_each(|bag| bags.add(bag))
        })?;
    }
    Ok(bags.into_store())
}

fn read_content_info(info: Value<'_>, password: Option<&str>) -> Result<Vec<u8>, StoreError> {
    let content = parse_or_corrupt(|| info.item(1)?.item(0))?;
    match parse_or_corrupt(|| info.item(0)?.oid())?.as_str() {
        DATA => Ok(content.octets()),
        ENCRYPTED_DATA => {
            let [_, algorithm, data] =
                parse_or_corrupt(|| <[Value; 3]>::try_from(content.item(1)?.items()?).ok())?;
            decrypt(algorithm, &data.octets(), password.unwrap_or_default())?
                .ok_or(StoreError::Password)
        }
        _ => Err(StoreError::UnsupportedProtection("a public key".to_owned())),
    }
}

#[derive(Default)]
struct Attributes {
    key_id: Option<Vec<u8>>,
    alias: Option<Vec<u8>>,
    is_trusted: bool,
}

#[derive(Default)]
struct Bags {
    keys: Vec<(StoredKey, Attributes)>,
    certificates: Vec<(Certificate, Attributes)>,
}

impl Bags {
    /// Adds a `SafeBag`: its type, value and optional attributes. Returns `None` if it is
    /// malformed.
    fn add(&mut self, bag: Value<'_>) -> Option<()> {
        let mut attributes = Attributes::default();
        for attribute in bag.item(2).and_then(Value::items).unwrap_or_default() {
            match attribute.item(0)?.oid()?.as_str() {
                LOCAL_KEY_ID => attributes.key_id = attribute.item(1)?.item(0).map(Value::octets),
                FRIENDLY_NAME => attributes.alias = attribute.item(1)?.item(0).map(Value::octets),
                TRUSTED_BY_JAVA => attributes.is_trusted = true,
                _ => {}
            }
        }

        let value = bag.item(1)?.item(0)?;
        match bag.item(0)?.oid()?.as_str() {
            KEY_BAG => self
                .keys
                .push((StoredKey::Plain(value.encoded.to_vec()), attributes)),
            ENCRYPTED_KEY_BAG => self
                .keys
                .push((StoredKey::Encrypted(value.encoded.to_vec()), attributes)),
            CERTIFICATE_BAG => self.certificates.push((
                Certificate::parse(&value.item(1)?.item(0)?.octets())?,
                attributes,
            )),
            _ => {}
        }

        Some(())
    }

    fn into_store(mut self) -> Store {
        // A store with no keys and no trust attributes is a truststore, as OpenSSL writes it.
        let trusts_all = self.keys.is_empty()
            && self
                .with(|attributes| attributes.is_trusted)
                .next()
                .is_none();
        let mut store = Store {
            keys: Vec::new(),
            trusted: self
                .with(|attributes| trusts_all || attributes.is_trusted)
                .cloned()
                .collect(),
        };
        for (key, attributes) in std::mem::take(&mut self.keys) {
            store.add_key(key, self.build_chain(&attributes));
        }
        store
    }

    fn with(&self, condition: impl Fn(&Attributes) -> bool) -> impl Iterator<Item = &Certificate> {
        self.certificates
            .iter()
            .filter(move |(_, attributes)| condition(attributes))
            .map(|(certificate, _)| certificate)
    }

    /// Finds a key's certificate and follows its issuers, because the file does not order them.
    fn build_chain(&self, key: &Attributes) -> Vec<Certificate> {
        let by_id = self.with(|own| own.key_id.is_some() && own.key_id == key.key_id);
        let by_alias = self.with(|own| own.alias.is_some() && own.alias == key.alias);
        let mut next = by_id.chain(by_alias).chain(self.with(|_| true)).next();
        let mut chain: Vec<Certificate> = Vec::new();
        while let Some(last) = next.filter(|next| chain.iter().all(|known| known.der != next.der)) {
            chain.push(last.clone());
            next = self.with(|_| true).find(|issuer| {
                issuer.subject == last.issuer && last.is_signed_by(issuer) != Some(false)
            });
        }
        chain
    }
}
