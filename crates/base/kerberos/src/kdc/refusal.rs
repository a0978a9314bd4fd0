//! Maps KDC error codes (RFC 4120, 7.5.9) to messages with a cause and a suggested fix.

use crate::error::{Error, Kind, clock_skew};
use crate::messages::KrbError;
use crate::principal::Principal;

pub(super) const PREAUTH_FAILED: i64 = 24;
pub(super) const PREAUTH_REQUIRED: i64 = 25;
pub(super) const BAD_INTEGRITY: i64 = 31;

/// `now` and `allowed_skew` are in seconds.
pub(super) fn to_user_error(
    error: &KrbError,
    client: &Principal,
    service: &Principal,
    now: i64,
    allowed_skew: i64,
) -> Error {
    let kdc = format!("the KDC of {}", service.realm);
    let ahead = error.server_time - now;
    let (kind, text) = match error.code {
        37 => return clock_skew(&kdc, ahead),
        10 | 11 | 32 | 33 if ahead.abs() > allowed_skew => return clock_skew(&kdc, ahead),
        1 => (
            Kind::Other,
            format!(
                "the account {client} has expired; ask the Kerberos administrator to extend it"
            ),
        ),
        2 => (
            Kind::Other,
            format!(
                "the account {service} has expired; ask the Kerberos administrator to extend it"
            ),
        ),
        6 => (
            Kind::Other,
            format!("{kdc} does not know the principal {client}; check its spelling and its realm"),
        ),
        7 if service.granted_realm().is_some() => (
            Kind::UnknownService,
            format!(
                "{kdc} does not know {service}, so the realms have no trust; check [domain_realm] \
                 and [capaths]"
            ),
        ),
        7 => (
            Kind::UnknownService,
            format!(
                "{kdc} does not know the service {service}; check the service name, and connect by \
                 the host name that its principal has"
            ),
        ),
        8 => (
            Kind::Other,
            format!(
                "{kdc} has several accounts for {client} or {service}; remove the duplicate \
                 (setspn -X finds it)"
            ),
        ),
        12 => (
            Kind::Other,
            format!(
                "the policy of {kdc} denies {client} a ticket for {service}; ask the Kerberos \
                 administrator"
            ),
        ),
        14 => (
            Kind::Other,
            format!(
                "{kdc} has no key for {client} or {service} of an AES type that krb5.conf and the \
                 keytab allow; give both AES keys"
            ),
        ),
        18 => (
            Kind::Other,
            format!(
                "the account {client} is locked or disabled; ask the Kerberos administrator to \
                 unlock it"
            ),
        ),
        21 | 33 | 34 => (
            Kind::Transient,
            format!(
                "{kdc} does not accept the request of {client} yet (error {}); try again",
                error.code
            ),
        ),
        23 => (
            Kind::Other,
            format!("the password of {client} has expired; change it with kpasswd"),
        ),
        PREAUTH_REQUIRED => (
            Kind::Other,
            format!(
                "{kdc} requires more than a password or a keytab from {client}; run kinit and use \
                 its cache"
            ),
        ),
        20 | BAD_INTEGRITY | 32 | 44 | 45 => (
            Kind::StaleTicket,
            format!(
                "{kdc} no longer accepts the ticket of {client} (error {}); run kinit",
                error.code
            ),
        ),
        68 => (
            Kind::Other,
            format!(
                "{kdc} serves another realm; check the realm of {client}, which is usually in \
                 capitals"
            ),
        ),
        code => {
            let text = error
                .text
                .as_ref()
                .map(|text| format!(" ({text:.200})"))
                .unwrap_or_default();
            (
                Kind::Other,
                format!(
                    "{kdc} refuses {client} a ticket for {service} with error {code}{text}; see \
                     the KDC's log"
                ),
            )
        }
    };

    Error::with_kind(kind, &text)
}
