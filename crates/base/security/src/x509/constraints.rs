//! X.509 name constraints, which limit the names a CA may certify. Source: RFC 5280, 4.2.1.10.
//!
//! Invariant: a name that cannot be compared with a constraint of the same type is rejected.

use std::net::Ipv6Addr;

use super::certificate::Certificate;
use super::host_name;
use super::name::{self, Name, sanitize_for_log};
use crate::ber::Value;

// The ASN.1 tag numbers of the `GeneralName` variants.
const OTHER: u8 = 0;
const EMAIL: u8 = 1;
const DNS: u8 = 2;
const DIRECTORY: u8 = 4;
const URI: u8 = 6;
const ADDRESS: u8 = 7;
const REGISTERED_ID: u8 = 8;

const EMAIL_ATTRIBUTE: &str = "1.2.840.113549.1.9.1";
/// The OID of a Windows user principal name, which is constrained like an email address.
const USER_PRINCIPAL_NAME: &str = "1.3.6.1.4.1.311.20.2.3";

/// Limits the CPU time that a malicious intermediate CA can cause.
const MAX_COMPARISONS: usize = 250_000;

#[derive(Clone, Copy)]
struct GeneralName<'a> {
    form: u8,
    content: &'a [u8],
}

#[derive(Default)]
struct Constraints<'a> {
    permitted: Vec<GeneralName<'a>>,
    excluded: Vec<GeneralName<'a>>,
}

/// Checks the name constraints of a leaf-first path. Errors are appended to "the certificate".
pub(super) fn check(path: &[&Certificate]) -> Result<(), String> {
    for (at, authority) in path.iter().enumerate().skip(1) {
        let Some(encoded) = &authority.extensions.name_constraints else {
            continue;
        };
        let name = &authority.subject;
        let constraints = Constraints::parse(encoded)
            .ok_or_else(|| format!("chains to {name}, whose name constraints are malformed"))?;
        // Self-issued intermediates (key rollover) are exempt from name constraints.
        for below in path[..1]
            .iter()
            .chain(path[1..at].iter().filter(|below| !below.is_self_issued()))
        {
            constraints.check_certificate(below).map_err(|problem| {
                format!("does not meet the name constraints of {name}: {problem}")
            })?;
        }
    }
    Ok(())
}

/// Returns whether the name constraints of every CA in `path` permit `host`.
pub(super) fn permits_host(path: &[&Certificate], host: &str) -> bool {
    let host = GeneralName {
        form: DNS,
        content: host.as_bytes(),
    };
    let mut all = path[1..]
        .iter()
        .filter_map(|authority| authority.extensions.name_constraints.as_deref());
    all.all(|encoded| {
        Constraints::parse(encoded).is_some_and(|constraints| constraints.check_name(host).is_ok())
    })
}

impl<'a> Constraints<'a> {
    fn parse(encoded: &'a [u8]) -> Option<Constraints<'a>> {
        let mut constraints = Constraints::default();
        for subtrees in Value::read(encoded)?.items()? {
            let list = match subtrees.tag {
                0xa0 => &mut constraints.permitted,
                0xa1 => &mut constraints.excluded,
                _ => return None,
            };

            for subtree in subtrees.items()? {
                let items = subtree.items()?;
                let (base, distances) = items.split_first()?;
                // Only the default subtree bounds (minimum 0, no maximum) are supported.
                if distances
                    .iter()
                    .any(|distance| distance.encoded != [0x80, 1, 0])
                {
                    return None;
                }
                list.push(GeneralName::from_ber(*base));
            }
        }

        Some(constraints)
    }

    fn check_certificate(&self, certificate: &Certificate) -> Result<(), String> {
        const MALFORMED: &str = "a name is malformed";

        let subject = name::parse_rdns(&certificate.subject.der).ok_or(MALFORMED)?;
        let mut names = Vec::new();
        names.extend((!subject.is_empty()).then_some(GeneralName {
            form: DIRECTORY,
            content: &certificate.subject.der,
        }));

        let emails = subject
            .iter()
            .flatten()
            .filter(|(oid, _)| oid == EMAIL_ATTRIBUTE);
        names.extend(emails.map(|(_, email)| GeneralName {
            form: EMAIL,
            content: email,
        }));

        if let Some(encoded) = &certificate.extensions.encoded_alternative_names {
            names.extend(
                Value::read(encoded)
                    .and_then(Value::items)
                    .ok_or(MALFORMED)?
                    .into_iter()
                    .map(GeneralName::from_ber),
            );
        }

        if names.len() * (self.permitted.len() + self.excluded.len()) > MAX_COMPARISONS {
            return Err("there are too many names to check against the constraints".to_owned());
        }

        names.into_iter().try_for_each(|name| self.check_name(name))
    }

    /// Checks one name against the subtrees of its own form. A comparison yields `None` if it is
    /// not supported.
    fn check_name(&self, name: GeneralName<'_>) -> Result<(), String> {
        let has_its_form =
            |base: &&GeneralName<'_>| base.form == name.form && base.kind() == name.kind();
        let permitted: Vec<_> = self
            .permitted
            .iter()
            .filter(has_its_form)
            .map(|base| name.is_within(*base))
            .collect();
        let excluded: Vec<_> = self
            .excluded
            .iter()
            .filter(has_its_form)
            .map(|base| name.overlaps(*base))
            .collect();
        let is_permitted = permitted.is_empty() || permitted.contains(&Some(true));

        let problem = if excluded.contains(&Some(true)) {
            "is excluded"
        } else if excluded.contains(&None) || (!is_permitted && permitted.contains(&None)) {
            "cannot be compared with them, which is not supported"
        } else if !is_permitted {
            "is not permitted"
        } else {
            return Ok(());
        };
        Err(format!("{} {problem}", name.describe()))
    }
}

impl<'a> GeneralName<'a> {
    fn from_ber(value: Value<'a>) -> GeneralName<'a> {
        GeneralName {
            form: value.tag & 0x1f,
            content: value.content,
        }
    }

    /// Returns the type OID of an `otherName`. Only names of the same type are compared.
    fn kind(self) -> Option<String> {
        (self.form == OTHER)
            .then(|| Value::read(self.content)?.oid())
            .flatten()
    }

    /// Returns the name in lowercase, without a trailing dot.
    fn text(self) -> Option<String> {
        let bytes = match self.form {
            OTHER => {
                // Skip the type id, which the tagged value follows.
                Value::read(&self.content[Value::read(self.content)?.encoded.len()..])?
                    .item(0)?
                    .content
            }
            _ => self.content,
        };
        Some(
            str::from_utf8(bytes)
                .ok()?
                .trim_end_matches('.')
                .to_ascii_lowercase(),
        )
    }

    /// Returns whether the name is in subtree `base`, or `None` if they are not comparable.
    fn is_within(self, base: GeneralName<'_>) -> Option<bool> {
        match self.form {
            DNS => {
                let name = self.text()?;
                let base = base.text()?;
                Some(matches_domain(&name, &base) || name.ends_with(&format!(".{base}")))
            }
            EMAIL => matches_mailbox(&self.text()?, &base.text()?),
            OTHER if self.kind()? == USER_PRINCIPAL_NAME => {
                matches_mailbox(&self.text()?, base.text()?.trim_start_matches('@'))
            }
            URI => Some(matches_domain(host_of_uri(&self.text()?)?, &base.text()?)),
            DIRECTORY => {
                Some(name::parse_rdns(self.content)?.starts_with(&name::parse_rdns(base.content)?))
            }
            ADDRESS => {
                // Clients treat an IPv4-mapped IPv6 address as that IPv4 address.
                let mapped = <[u8; 16]>::try_from(self.content)
                    .ok()
                    .and_then(|bytes| Ipv6Addr::from(bytes).to_ipv4_mapped());
                let mapped = mapped.map(|address| address.octets());
                let address = mapped.as_ref().map_or(self.content, |octets| &octets[..]);
                // The constraint is an IPv4 or IPv6 address followed by its mask.
                let (network, mask) = [8, 32]
                    .contains(&base.content.len())
                    .then(|| base.content.split_at(base.content.len() / 2))?;

                Some(
                    address.len() == mask.len()
                        && address
                            .iter()
                            .zip(network)
                            .zip(mask)
                            .all(|((a, b), mask)| (a ^ b) & mask == 0),
                )
            }
            REGISTERED_ID => Some(self.content == base.content),
            _ => (self.content == base.content).then_some(true),
        }
    }

    /// Like `is_within`, but also true for a wildcard name that could match `base`.
    fn overlaps(self, base: GeneralName<'_>) -> Option<bool> {
        Some(
            self.is_within(base)?
                || (self.form == DNS && host_name::matches(&self.text()?, &base.text()?)),
        )
    }

    fn describe(self) -> String {
        let text = || sanitize_for_log(&String::from_utf8_lossy(self.content));
        match self.form {
            DNS => format!("the DNS name {}", text()),
            EMAIL => format!("the e-mail address {}", text()),
            URI => format!("the URI {}", text()),
            DIRECTORY => Name::from_der(self.content).map_or_else(
                || "a subject".to_owned(),
                |name| format!("the subject {name}"),
            ),
            ADDRESS => "an IP address".to_owned(),
            OTHER => format!(
                "an otherName of the type {}",
                sanitize_for_log(&self.kind().unwrap_or_default())
            ),
            REGISTERED_ID => "a registeredID".to_owned(),
            _ => "an X.400 or EDI name".to_owned(),
        }
    }
}

/// Returns whether `host` equals `base` or, if `base` starts with a dot, is a subdomain of it.
fn matches_domain(host: &str, base: &str) -> bool {
    base.is_empty() || host == base || (base.starts_with('.') && host.ends_with(base))
}

fn matches_mailbox(mailbox: &str, base: &str) -> Option<bool> {
    let (_, host) = mailbox.rsplit_once('@')?;
    Some(if base.contains('@') {
        mailbox == base
    } else {
        matches_domain(host, base)
    })
}

/// Returns a URI's host if it is a DNS name, and `None` for an IP address or a URI without a host.
fn host_of_uri(uri: &str) -> Option<&str> {
    let authority = uri
        .split_once(':')?
        .1
        .strip_prefix("//")?
        .split(['/', '?', '#'])
        .next()?;
    let host = authority
        .rsplit('@')
        .next()?
        .split(':')
        .next()?
        .trim_end_matches('.');
    let is_name = host
        .bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-_".contains(&byte));
    (is_name && host.bytes().any(|byte| byte.is_ascii_alphabetic())).then_some(host)
}
