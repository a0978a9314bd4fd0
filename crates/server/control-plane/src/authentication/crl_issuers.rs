//! Persists which certificate authorities have a revocation list (CRL).
//!
//! With `ssl.crl.partial=true`, CRLs are optional, so accidentally dropping one would admit all the
//! certificates that it revokes. A running node compares a new CRL file with the loaded file. At
//! startup it compares it with a list saved next to the metadata log.

use std::collections::BTreeMap;
use std::path::PathBuf;

use ottla_log::storage::{block_for_sync, fs};
use ottla_security::settings::SettingError;
use ottla_security::x509::CrlIssuers;

use super::{Authentication, ListenerSecurity};
use crate::config::BrokerConfig;

/// Each line has a listener, `trusted` or `other` for whether its truststore has the authority, and
/// the authority's name. Apache Kafka ignores the file.
const FILE: &str = "authorities-with-crl";

fn path(config: &BrokerConfig) -> PathBuf {
    config.metadata_log_dir.join(FILE)
}

/// Reads the saved issuers of each listener. A missing file has none.
fn read(config: &BrokerConfig) -> Result<BTreeMap<String, CrlIssuers>, SettingError> {
    let path = path(config);
    let bytes = fs::read_if_exists(&path)
        .map_err(|error| SettingError(error.to_string()))?
        .unwrap_or_default();
    let mut saved: BTreeMap<String, CrlIssuers> = BTreeMap::new();

    for line in String::from_utf8_lossy(&bytes)
        .lines()
        .filter(|line| !line.is_empty())
    {
        let [listener, kind @ ("trusted" | "other"), name] =
            line.splitn(3, ' ').collect::<Vec<_>>()[..]
        else {
            return Err(SettingError(format!(
                "{} is damaged; check that ssl.crl.location has all revocation lists, then delete \
                 the damaged file",
                path.display()
            )));
        };
        saved
            .entry(listener.to_owned())
            .or_default()
            .insert(name.to_owned(), kind == "trusted");
    }

    Ok(saved)
}

/// Fails if a listener would open without a CRL that it had before.
pub(super) fn check_no_crl_removed(
    security: &ListenerSecurity,
    config: &BrokerConfig,
) -> Result<(), SettingError> {
    let Some(tls) = security
        .tls
        .as_ref()
        .filter(|tls| tls.crl_issuers().is_some())
    else {
        return Ok(());
    };
    match read(config)?
        .get(&security.listener)
        .and_then(|before| tls.find_removed_crl(before))
    {
        Some(name) => Err(SettingError(format!(
            "ssl.crl.location no longer has the list of {name}, so revoked certificates would be \
             accepted; add the CRL, or delete the issuer's lines from {}",
            path(config).display()
        ))),
        None => Ok(()),
    }
}

impl Authentication {
    /// Persists which CRLs the open listeners have.
    pub fn save_crl_issuers(&self, config: &BrokerConfig) -> Result<(), SettingError> {
        let of_listener = |security: &ListenerSecurity| {
            Some((
                security.listener.clone(),
                security.tls.as_ref()?.crl_issuers()?,
            ))
        };
        let current: Vec<_> = self
            .secured_listeners()
            .iter()
            .filter_map(|security| of_listener(security))
            .collect();
        if current.is_empty() {
            return Ok(());
        }

        let mut saved = read(config)?;
        if current.iter().all(|(listener, issuers)| {
            saved
                .get(listener)
                .map_or(issuers.is_empty(), |before| before == issuers)
        }) {
            return Ok(());
        }

        saved.extend(current);
        let mut lines = Vec::new();
        for (listener, issuers) in &saved {
            lines.extend(issuers.iter().map(|(name, &is_trusted)| {
                format!(
                    "{listener} {} {name}\n",
                    if is_trusted { "trusted" } else { "other" }
                )
            }));
        }

        block_for_sync(|| fs::write_atomically(&path(config), lines.concat().as_bytes())).map_err(
            |error| {
                SettingError(format!(
                    "cannot record which authorities have a revocation list: {error}"
                ))
            },
        )
    }
}
