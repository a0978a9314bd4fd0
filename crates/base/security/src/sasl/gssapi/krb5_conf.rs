//! Reads krb5.conf, applying Java's system properties. Source: `sun.security.krb5.Config`.
//!
//! Differs: a KDC in `java.security.krb5.kdc` may have a port.

use std::path::Path;
use std::sync::Arc;

use ottla_kerberos::Config;

use crate::java_properties;
use crate::settings::SettingError;

const FILE: &str = "java.security.krb5.conf";
const REALM: &str = "java.security.krb5.realm";
const KDC: &str = "java.security.krb5.kdc";

pub(super) fn load() -> Result<Arc<Config>, SettingError> {
    let file = java_properties::get(FILE)?;
    let mut config = Config::load(file.map(|file| Path::new(&file.value))).map_err(|error| {
        SettingError(file.map_or_else(|| error.to_string(), |file| format!("{file}: {error}")))
    })?;
    match (java_properties::get(REALM)?, java_properties::get(KDC)?) {
        (Some(realm), Some(kdcs)) => {
            config.set_default_realm(&realm.value, &split_kdcs(&kdcs.value))
        }
        (None, None) => {}
        _ => {
            return Err(SettingError(format!(
                "only one of -D{REALM} and -D{KDC} is set: set both, or neither"
            )));
        }
    }
    Ok(Arc::new(config))
}

/// Splits a colon-separated KDC list, keeping `host:port` pairs together.
fn split_kdcs(text: &str) -> Vec<&str> {
    let starts_with_port = |rest: &str| {
        rest.split(':')
            .next()
            .is_some_and(|word| word.parse::<u16>().is_ok())
    };
    let ends = text
        .match_indices(':')
        .map(|(at, _)| at)
        .filter(|at| !starts_with_port(&text[at + 1..]));
    let mut start = 0;
    ends.chain([text.len()])
        .map(|end| &text[std::mem::replace(&mut start, end + 1)..end])
        .filter(|kdc| !kdc.is_empty())
        .collect()
}
