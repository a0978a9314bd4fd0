//! A ledger of issued certificates. Renewal does not invalidate old certificates, so revoking a
//! user requires every serial number ever issued to that user.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use super::authority::first_certificate;

#[derive(Debug, Default)]
pub(super) struct IssuedCertificates {
    entries: Vec<Entry>,
    /// The users that predate the ledger, for which only the last certificate is known.
    pub(super) incomplete: Vec<String>,
}

#[derive(Debug)]
struct Entry {
    holder: String,
    serial: Vec<u8>,
    /// The certificate's expiry time, in Unix seconds.
    not_after: i64,
    is_revoked: bool,
}

impl IssuedCertificates {
    pub(super) fn from_json(json: &Value) -> Option<IssuedCertificates> {
        let entry = |json: &Value| {
            Some(Entry {
                holder: json["holder"].as_str()?.to_owned(),
                serial: STANDARD.decode(json["serial"].as_str()?).ok()?,
                not_after: json["notAfter"].as_i64()?,
                is_revoked: json["revoked"].as_bool()?,
            })
        };

        Some(IssuedCertificates {
            entries: json["certificates"]
                .as_array()?
                .iter()
                .map(entry)
                .collect::<Option<_>>()?,
            incomplete: json["incomplete"]
                .as_array()?
                .iter()
                .map(|name| name.as_str().map(str::to_owned))
                .collect::<Option<_>>()?,
        })
    }

    pub(super) fn to_json(&self) -> Value {
        let entry = |entry: &Entry| {
            json!({
                "holder": entry.holder,
                "serial": STANDARD.encode(&entry.serial),
                "notAfter": entry.not_after,
                "revoked": entry.is_revoked,
            })
        };
        json!({
            "certificates": self.entries.iter().map(entry).collect::<Vec<_>>(),
            "incomplete": self.incomplete,
        })
    }

    /// Adds the first certificate in `pem` to the ledger, if any.
    pub(super) fn note(&mut self, holder: &str, pem: &[u8]) {
        if let Some(own) = first_certificate(pem)
            .filter(|own| self.entries.iter().all(|known| known.serial != own.serial))
        {
            self.entries.push(Entry {
                holder: holder.to_owned(),
                serial: own.serial,
                not_after: own.not_after,
                is_revoked: false,
            });
        }
    }

    /// Revokes all of `holder`'s certificates. Returns false if the ledger has none.
    pub(super) fn revoke(&mut self, holder: &str) -> bool {
        self.entries
            .iter_mut()
            .filter(|entry| entry.holder == holder)
            .for_each(|entry| entry.is_revoked = true);
        self.entries.iter().any(|entry| entry.holder == holder)
    }

    /// Drops expired entries, except revoked ones: a wrong clock must not undo a revocation.
    pub(super) fn forget_expired(&mut self, now: i64) {
        const YEAR: i64 = 365 * 24 * 3600;
        self.entries
            .retain(|entry| entry.is_revoked || entry.not_after > now - YEAR);
    }

    pub(super) fn revoked_serials(&self) -> Vec<Vec<u8>> {
        self.entries
            .iter()
            .filter(|entry| entry.is_revoked)
            .map(|entry| entry.serial.clone())
            .collect()
    }
}
