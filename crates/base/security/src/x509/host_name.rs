//! TLS host name verification. Sources: RFC 2818, Java's `HostnameChecker`.
//!
//! Differs: a name may have one wildcard, not several.

use std::net::IpAddr;

use super::certificate::{AlternativeName, Certificate};
use super::name::sanitize_for_log;

/// Verifies `certificate` against a host name or IP address. If `may_use_subject` is set, falls
/// back to the CN when there are no DNS subject alternative names.
pub(crate) fn check(
    certificate: &Certificate,
    host: &str,
    may_use_subject: bool,
) -> Result<(), String> {
    let mut names = certificate.extensions.alternative_names.clone();
    names.retain(|name| !matches!(name, AlternativeName::Other(_)));

    if may_use_subject
        && !names
            .iter()
            .any(|name| matches!(name, AlternativeName::Dns(_)))
    {
        names.extend(
            certificate
                .subject
                .common_name
                .clone()
                .map(AlternativeName::Dns),
        );
    }

    let address = host.parse::<IpAddr>().ok();
    let is_host = |name: &AlternativeName| match (name, address) {
        (AlternativeName::Dns(template), None) => matches(template, host),
        (AlternativeName::Address(known), Some(address)) => {
            known.to_canonical() == address.to_canonical()
        }
        _ => false,
    };
    if names.iter().any(is_host) {
        return Ok(());
    }

    // A name can equal the host and still not match, such as an IP address given as a DNS name.
    let names: Vec<String> = names.iter().map(AlternativeName::text).collect();
    Err(
        if names.is_empty() || names.iter().any(|name| name == host) {
            format!(
                "the certificate needs the alternative name {}:{host}",
                if address.is_some() { "IP" } else { "DNS" }
            )
        } else {
            format!(
                "the certificate is for {}, not for {host}",
                sanitize_for_log(&names.join(", "))
            )
        },
    )
}

/// Matches `host` against a certificate name. A wildcard matches only within the first label.
pub(super) fn matches(template: &str, host: &str) -> bool {
    let template = template.to_ascii_lowercase();
    let host = host.strip_suffix('.').unwrap_or(host).to_ascii_lowercase();
    match template.split_once('*') {
        Some((before, after)) if !before.contains('.') && after.contains('.') => host
            .strip_prefix(before)
            .and_then(|rest| rest.strip_suffix(after))
            .is_some_and(|wild| !wild.contains('.')),
        _ => template == host,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wildcard_matches_only_the_first_label() {
        for template in [
            "kafka-1.example.com",
            "KAFKA-1.Example.com",
            "*.example.com",
            "kafka-*.example.com",
            "*-1.example.com",
        ] {
            assert!(
                matches(template, "kafka-1.example.com")
                    && matches(template, "Kafka-1.example.com."),
                "{template}"
            );
        }

        for template in [
            "*",
            "*.",
            "*.com",
            "*com",
            "kafka-1.*.com",
            "*.*.com",
            "*.kafka-1.example.com",
            "kafka-1.example.com\0.org",
            "",
        ] {
            assert!(
                !matches(template, "kafka-1.example.com") && !matches(template, "com"),
                "{template}"
            );
        }
    }
}
