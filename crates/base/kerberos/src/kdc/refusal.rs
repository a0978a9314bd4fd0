//! Maps KDC error codes (RFC 4120, 7.5.9) to messages with a cause and a suggested fix.

use crate::error::{Error, Kind, clock_skew};
use crate::messages::KrbError;
use crate::principal::Principal;

const CLIENT_EXPIRED: i64 = 1;
const SERVICE_EXPIRED: i64 = 2;
const CLIENT_UNKNOWN: i64 = 6;
const SERVICE_UNKNOWN: i64 = 7;
const PRINCIPAL_NOT_UNIQUE: i64 = 8;
const CANNOT_POSTDATE: i64 = 10;
const NEVER_VALID: i64 = 11;
const POLICY: i64 = 12;
const ENCTYPE_UNSUPPORTED: i64 = 14;
const CLIENT_REVOKED: i64 = 18;
const TGT_REVOKED: i64 = 20;
const CLIENT_NOT_YET_VALID: i64 = 21;
const PASSWORD_EXPIRED: i64 = 23;
pub(super) const PREAUTH_FAILED: i64 = 24;
pub(super) const PREAUTH_REQUIRED: i64 = 25;
pub(super) const BAD_INTEGRITY: i64 = 31;
const TICKET_EXPIRED: i64 = 32;
const TICKET_NOT_YET_VALID: i64 = 33;
const REPLAY: i64 = 34;
const CLOCK_SKEW: i64 = 37;
const BAD_KEY_VERSION: i64 = 44;
const NO_SERVICE_KEY: i64 = 45;
const WRONG_REALM: i64 = 68;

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
        CLOCK_SKEW => return clock_skew(&kdc, ahead),
        CANNOT_POSTDATE | NEVER_VALID | TICKET_EXPIRED | TICKET_NOT_YET_VALID
            if ahead.abs() > allowed_skew =>
        {
            return clock_skew(&kdc, ahead);
        }
        CLIENT_EXPIRED => (
            Kind::Other,
            format!(
                "the account {client} has expired; ask the Kerberos administrator to extend it"
            ),
        ),
        SERVICE_EXPIRED => (
            Kind::Other,
            format!(
                "the account {service} has expired; ask the Kerberos administrator to extend it"
            ),
        ),
        CLIENT_UNKNOWN => (
            Kind::Other,
            format!("{kdc} does not know the principal {client}; check its spelling and its realm"),
        ),
        SERVICE_UNKNOWN if service.granted_realm().is_some() => (
            Kind::UnknownService,
            format!(
                "{kdc} does not know {service}, so the realms have no trust; check [domain_realm] \
                 and [capaths]"
            ),
        ),
        SERVICE_UNKNOWN => (
            Kind::UnknownService,
            format!(
                "{kdc} does not know the service {service}; check the service name, and connect by \
                 the host name that its principal has"
            ),
        ),
        PRINCIPAL_NOT_UNIQUE => (
            Kind::Other,
            format!(
                "{kdc} has several accounts for {client} or {service}; remove the duplicate \
                 (setspn -X finds it)"
            ),
        ),
        POLICY => (
            Kind::Other,
            format!(
                "the policy of {kdc} denies {client} a ticket for {service}; ask the Kerberos \
                 administrator"
            ),
        ),
        ENCTYPE_UNSUPPORTED => (
            Kind::Other,
            format!(
                "{kdc} has no key for {client} or {service} of an AES type that krb5.conf and the \
                 keytab allow; give both AES keys"
            ),
        ),
        CLIENT_REVOKED => (
            Kind::Other,
            format!(
                "the account {client} is locked or disabled; ask the Kerberos administrator to \
                 unlock it"
            ),
        ),
        CLIENT_NOT_YET_VALID | TICKET_NOT_YET_VALID | REPLAY => (
            Kind::Transient,
            format!(
                "{kdc} does not accept the request of {client} yet (error {}); try again",
                error.code
            ),
        ),
        PASSWORD_EXPIRED => (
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
        TGT_REVOKED | BAD_INTEGRITY | TICKET_EXPIRED | BAD_KEY_VERSION | NO_SERVICE_KEY => (
            Kind::StaleTicket,
            format!(
                "{kdc} no longer accepts the ticket of {client} (error {}); run kinit",
                error.code
            ),
        ),
        WRONG_REALM => (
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
