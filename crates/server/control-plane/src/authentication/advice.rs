//! Warnings about security settings that are valid, but probably not what the operator wants.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ottla_log::metadata::image::ScramImage;
use ottla_wire::common::scram::Mechanism;

use super::listener_security::ListenerSecurity;
use crate::config::{BrokerConfig, Endpoint};

const DAY_MS: i64 = 24 * 60 * 60 * 1000;
/// How many days before a certificate expires the warnings begin.
const EXPIRY_WARNING_DAYS: i64 = 30;

/// Warns about externally reachable listeners without TLS on an otherwise secured node.
pub(super) fn unencrypted_listeners(config: &BrokerConfig) -> Vec<String> {
    if !config.has_secured_listener() {
        return Vec::new();
    }

    let is_local = |host: &str| {
        host == "localhost"
            || host
                .parse()
                .is_ok_and(|address: IpAddr| address.is_loopback())
    };
    let is_exposed = |endpoint: &&Endpoint| {
        !endpoint.security_protocol.uses_tls() && !endpoint.host.as_deref().is_some_and(is_local)
    };

    let warning = |Endpoint {
                       listener,
                       security_protocol,
                       ..
                   }: &Endpoint| match security_protocol.uses_sasl() {
        true => format!(
            "listener {listener} has no TLS, so its logins and records can be read on the network"
        ),
        false => format!(
            "listener {listener} has neither TLS nor a login, and other machines can reach it"
        ),
    };

    config
        .listeners
        .iter()
        .filter(is_exposed)
        .map(warning)
        .collect()
}

/// Returns a warning if the listener offers only SCRAM and no user has a credential for it.
pub(super) fn no_scram_users_warning(
    security: &ListenerSecurity,
    users: &ScramImage,
) -> Option<String> {
    let offered: Vec<Mechanism> = security
        .mechanisms()
        .into_iter()
        .map(Mechanism::from_name)
        .collect::<Option<_>>()?;
    let first = offered.first()?.name();
    let has_user = users
        .credentials
        .keys()
        .any(|(code, _)| offered.iter().any(|mechanism| mechanism.code() == *code));
    (!has_user).then(|| {
        format!(
            "nobody can log in on listener {}, because {first} has no user: add one with \
             kafka-configs on another listener, or with kafka-storage format --add-scram",
            security.listener
        )
    })
}

/// Returns a warning for each changed listener setting that needs a restart.
pub(super) fn restart_warnings(old: &BrokerConfig, new: &BrokerConfig) -> BTreeSet<String> {
    let changed = new
        .differences(old)
        .filter(|name| name.starts_with("ssl.") || name.starts_with("sasl."));
    changed
        .map(|name| {
            format!("the listeners that are open keep their old {name} until the next start")
        })
        .collect()
}

/// Returns a warning for each certificate that expires soon. Its text changes once a day.
pub(super) fn expiring_certificates(security: &ListenerSecurity, now_ms: i64) -> Vec<String> {
    let certificates = security.tls.iter().flat_map(|tls| tls.certificates());
    let warnings = certificates.filter_map(|certificate| {
        let when = match certificate
            .not_after_ms
            .saturating_sub(now_ms)
            .div_euclid(DAY_MS)
        {
            ..0 => "has expired".to_owned(),
            0 => "expires within a day".to_owned(),
            // Do not warn about CRLs, which are often reissued weekly.
            _ if certificate.store == "crl" => return None,
            days @ 1..EXPIRY_WARNING_DAYS => format!("expires within {} days", days + 1),
            EXPIRY_WARNING_DAYS.. => return None,
        };

        if certificate.store == "crl" {
            return Some(format!(
                "listener {}: the revocation list of \"{}\" {when}",
                security.listener, certificate.subject
            ));
        }

        Some(format!(
            "listener {}: the certificate \"{}\" in its {} {when}",
            security.listener, certificate.subject, certificate.store
        ))
    });

    warnings.collect()
}
