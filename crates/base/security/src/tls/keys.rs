//! Chooses the key of a keystore that a peer is most likely to accept. Source: Java's
//! `X509KeyManagerImpl`.

use std::sync::Arc;

use rustls::SignatureScheme;
use rustls::client::ResolvesClientCert;
use rustls::pki_types::UnixTime;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::stores::Identity;
use crate::x509::certificate::{Certificate, Side};
use crate::x509::host_name;
use crate::x509::name::Name;

#[derive(Debug)]
pub(super) struct Keys(pub(super) Vec<Identity>);

/// Returns why peers would reject `own` as a client or server certificate, if so.
pub(super) fn certificate_problem(own: &Certificate, side: Side) -> Option<String> {
    own.date_problem(UnixTime::now().as_secs() as i64)
        .or(own.usage_problem(side).map(str::to_owned))
}

fn can_sign(identity: &Identity, schemes: &[SignatureScheme]) -> bool {
    identity.signer.key.choose_scheme(schemes).is_some()
}

impl ResolvesServerCert for Keys {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // The most serious drawback comes first, and `false` sorts before `true`.
        let drawbacks = |identity: &&Identity| {
            let own = identity.certificate();
            let is_for_another_host = hello
                .server_name()
                .is_some_and(|host| host_name::check(own, host, true).is_err());
            (
                !can_sign(identity, hello.signature_schemes()),
                certificate_problem(own, Side::Server).is_some(),
                is_for_another_host,
                own.is_self_issued(),
            )
        };
        let best = if self.0.len() == 1 {
            self.0.first()
        } else {
            self.0.iter().min_by_key(drawbacks)
        };
        best.map(|identity| Arc::clone(&identity.signer))
    }
}

impl ResolvesClientCert for Keys {
    /// Like Java, sends no certificate unless the server lists its CA. If client authentication is
    /// optional, the client then connects as ANONYMOUS.
    fn resolve(
        &self,
        authorities: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        let authorities: Vec<Name> = authorities
            .iter()
            .filter_map(|der| Name::from_der(der))
            .collect();
        let is_listed = |link: &Certificate| {
            authorities.is_empty()
                || authorities.contains(&link.issuer)
                || authorities.contains(&link.subject)
        };
        let candidates = self
            .0
            .iter()
            .filter(|identity| can_sign(identity, schemes) && identity.chain.iter().any(is_listed));
        candidates
            .min_by_key(|identity| {
                certificate_problem(identity.certificate(), Side::Client).is_some()
            })
            .map(|identity| Arc::clone(&identity.signer))
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}
