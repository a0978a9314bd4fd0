//! Parses X.509 certificates of any version. Source: RFC 5280.

use std::net::IpAddr;

use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm};
use x509_parser::prelude::{
    FromDer, GeneralName, ParsedExtension, X509Certificate, X509Extension, X509Version,
};

use super::ecdsa;
use super::name::Name;
use crate::ber::{self, Value};
use crate::provider::PROVIDER;

/// The word by which `ottla health` recognizes a handshake error about an expired certificate.
pub const EXPIRED: &str = "expired";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Side {
    Server,
    Client,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum AlternativeName {
    Dns(String),
    Address(IpAddr),
    Other(String),
}

#[derive(Clone, Debug)]
pub(crate) struct Certificate {
    pub(crate) der: CertificateDer<'static>,
    pub(crate) is_version_1: bool,
    pub(crate) subject: Name,
    pub(crate) issuer: Name,
    /// The validity period, in Unix seconds.
    pub(crate) not_before: i64,
    pub(crate) not_after: i64,
    pub(crate) public_key: PublicKey,
    pub(crate) extensions: Extensions,
    /// The serial number, without leading zeros.
    pub(crate) serial: Vec<u8>,
    pub(super) signature: Signature,
}

/// The signature of a certificate or of a revocation list.
#[derive(Clone, Debug)]
pub(super) struct Signature {
    signed_part: Vec<u8>,
    algorithm: Vec<u8>,
    value: Vec<u8>,
}

/// The certificate policy extensions. Each policy is stored as its encoded OID.
#[derive(Clone, Debug, Default)]
pub(super) struct Policies {
    pub(super) own: Vec<Vec<u8>>,
    /// Pairs of an issuer's policy and the subject's policy that it maps to.
    pub(super) mappings: Vec<(Vec<u8>, Vec<u8>)>,
    /// The number of further certificates after which a policy is required.
    pub(super) required_after: Option<u32>,
    pub(super) no_mapping_after: Option<u32>,
    pub(super) no_any_after: Option<u32>,
}

#[derive(Clone, Debug)]
pub(crate) struct PublicKey {
    /// The whole `SubjectPublicKeyInfo`.
    pub(crate) der: Vec<u8>,
    pub(crate) bits: Vec<u8>,
    algorithm: Vec<u8>,
}

/// The parsed X.509 extensions. `Default` represents a certificate without any.
#[derive(Clone, Debug, Default)]
pub(crate) struct Extensions {
    pub(crate) alternative_names: Vec<AlternativeName>,
    pub(crate) is_authority: bool,
    /// The maximum number of intermediate CAs below this one.
    pub(crate) max_path_length: Option<u32>,
    /// This field and the next two hold raw DER extension values.
    pub(super) name_constraints: Option<Vec<u8>>,
    pub(super) encoded_alternative_names: Option<Vec<u8>>,
    pub(super) distribution_points: Vec<u8>,
    pub(super) policies: Policies,
    pub(super) forbids_signing_lists: bool,
    pub(crate) forbids_signing_certificates: bool,
    pub(crate) forbids_signing_handshakes: bool,
    pub(crate) forbidden_sides: Vec<Side>,
    /// A critical or restricting extension that is unknown or malformed.
    pub(crate) not_understood: Option<String>,
}

impl Certificate {
    /// Returns `None` unless `der` is exactly one certificate.
    pub(crate) fn parse(der: &[u8]) -> Option<Certificate> {
        let (rest, parsed) = X509Certificate::from_der(der).ok()?;
        let repeats_an_extension = parsed.extensions_map().is_err();
        if !rest.is_empty()
            || repeats_an_extension
            || parsed.signature.algorithm != parsed.signature_algorithm.algorithm
        {
            return None;
        }

        let mut extensions = Extensions::default();
        parsed
            .extensions()
            .iter()
            .for_each(|extension| extensions.add(extension));

        let key = parsed.public_key();
        let algorithm = Value::read(key.raw)?.item(0)?.content.to_vec();
        Some(Certificate {
            der: der.to_vec().into(),
            is_version_1: parsed.version == X509Version::V1 && parsed.extensions().is_empty(),
            subject: Name::from_der(parsed.subject.as_raw())?,
            issuer: Name::from_der(parsed.issuer.as_raw())?,
            not_before: parsed.validity.not_before.timestamp(),
            not_after: parsed.validity.not_after.timestamp(),
            public_key: PublicKey {
                der: key.raw.to_vec(),
                bits: key.subject_public_key.data.to_vec(),
                algorithm,
            },
            extensions,
            serial: parsed.serial.to_bytes_be(),
            signature: Signature::from_der(der, &parsed.signature_value.data)?,
        })
    }

    pub(crate) fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Verifies the signature with `issuer`'s key. Returns `None` for an unsupported algorithm.
    pub(crate) fn is_signed_by(&self, issuer: &Certificate) -> Option<bool> {
        self.signature.is_made_by_key(&issuer.public_key)
    }

    /// Returns why the certificate is not valid at the time `now`, such as `expired on …`.
    pub(crate) fn date_problem(&self, now: i64) -> Option<String> {
        if now < self.not_before {
            Some(not_valid_before(self.not_before))
        } else {
            (now > self.not_after).then(|| expired_on(self.not_after))
        }
    }

    /// Returns why the certificate's key usage forbids its use by `side`, if it does.
    pub(crate) fn usage_problem(&self, side: Side) -> Option<&'static str> {
        let cannot_sign = self
            .extensions
            .forbids_signing_handshakes
            .then_some("is not for TLS: its key usage lacks digitalSignature");
        self.extended_usage_problem(side).or(cannot_sign)
    }

    pub(crate) fn extended_usage_problem(&self, side: Side) -> Option<&'static str> {
        self.extensions
            .forbidden_sides
            .contains(&side)
            .then_some(match side {
                Side::Server => "is not for servers: its extended key usage lacks serverAuth",
                Side::Client => "is not for clients: its extended key usage lacks clientAuth",
            })
    }
}

impl Signature {
    /// `der` is the signed structure, and `value` is its trailing signature value.
    pub(super) fn from_der(der: &[u8], value: &[u8]) -> Option<Signature> {
        let [signed_part, algorithm, _] = Value::read(der)?.items()?[..] else {
            return None;
        };
        Some(Signature {
            signed_part: signed_part.encoded.to_vec(),
            algorithm: algorithm.content.to_vec(),
            value: value.to_vec(),
        })
    }

    /// Returns whether `key` made the signature, or `None` if the algorithm is not supported.
    pub(super) fn is_made_by_key(&self, key: &PublicKey) -> Option<bool> {
        if let Some(scheme) = self.fallback_scheme(key) {
            return Some(scheme.verifies(&key.bits, &self.signed_part, &self.value));
        }
        let named = self.ring_algorithms();
        (!named.is_empty() && key.is_supported())
            .then(|| key.verifies(&named, &self.signed_part, &self.value))
    }

    /// Returns this crate's own ECDSA scheme for a signature that ring does not support.
    pub(super) fn fallback_scheme(&self, key: &PublicKey) -> Option<ecdsa::Scheme> {
        ecdsa::Scheme::from_algorithms(&key.algorithm, &self.algorithm).filter(|_| {
            !self
                .ring_algorithms()
                .into_iter()
                .any(|named| key.supports_algorithm(named))
        })
    }

    fn ring_algorithms(&self) -> Vec<&'static dyn SignatureVerificationAlgorithm> {
        let all = PROVIDER
            .signature_verification_algorithms
            .all
            .iter()
            .copied();
        all.filter(|algorithm| algorithm.signature_alg_id().as_ref() == self.algorithm)
            .collect()
    }
}

impl PublicKey {
    /// The key types that [`PublicKey::is_supported`] accepts, for error messages.
    pub(crate) const SUPPORTED: &str = "RSA with 2048 to 4096 bits, EC P-256, EC P-384 or Ed25519";

    pub(crate) fn is_supported(&self) -> bool {
        let is_short_rsa = self.algorithm == rustls::pki_types::alg_id::RSA_ENCRYPTION.as_ref()
            && self.bits.len() < 2048 / 8;
        !is_short_rsa
            && PROVIDER
                .signature_verification_algorithms
                .all
                .iter()
                .any(|algorithm| self.supports_algorithm(*algorithm))
    }

    /// Returns whether this key signed `message` with one of the algorithms.
    pub(crate) fn verifies(
        &self,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
        message: &[u8],
        signature: &[u8],
    ) -> bool {
        algorithms.iter().any(|algorithm| {
            self.supports_algorithm(*algorithm)
                && algorithm
                    .verify_signature(&self.bits, message, signature)
                    .is_ok()
        })
    }

    fn supports_algorithm(&self, algorithm: &dyn SignatureVerificationAlgorithm) -> bool {
        algorithm.public_key_alg_id().as_ref() == self.algorithm
    }
}

impl Extensions {
    fn add(&mut self, extension: &X509Extension<'_>) {
        const KEY_USAGE: &str = "2.5.29.15";
        const ALTERNATIVE_NAMES: &str = "2.5.29.17";
        const BASIC_CONSTRAINTS: &str = "2.5.29.19";
        const NAME_CONSTRAINTS: &str = "2.5.29.30";
        const DISTRIBUTION_POINTS: &str = "2.5.29.31";
        const POLICY_CONSTRAINTS: &str = "2.5.29.36";
        const EXTENDED_KEY_USAGE: &str = "2.5.29.37";

        /// Extensions that count as not understood if they do not parse, even if not critical.
        const RESTRICTING_EXTENSION_OIDS: [&str; 5] = [
            KEY_USAGE,
            ALTERNATIVE_NAMES,
            BASIC_CONSTRAINTS,
            POLICY_CONSTRAINTS,
            EXTENDED_KEY_USAGE,
        ];

        let oid = ber::oid(extension.oid.as_bytes()).unwrap_or_default();
        match oid.as_str() {
            ALTERNATIVE_NAMES => self.encoded_alternative_names = Some(extension.value.to_vec()),
            NAME_CONSTRAINTS => self.name_constraints = Some(extension.value.to_vec()),
            DISTRIBUTION_POINTS => self.distribution_points = extension.value.to_vec(),
            _ => {}
        }

        match extension.parsed_extension() {
            ParsedExtension::SubjectAlternativeName(names) => {
                self.alternative_names = names.general_names.iter().map(Into::into).collect()
            }
            ParsedExtension::BasicConstraints(basic) => {
                (self.is_authority, self.max_path_length) = (basic.ca, basic.path_len_constraint)
            }
            // Name constraints and CRL distribution points are decoded where they are used.
            _ if [NAME_CONSTRAINTS, DISTRIBUTION_POINTS].contains(&oid.as_str()) => {}
            ParsedExtension::KeyUsage(usage) => {
                self.forbids_signing_certificates = !usage.key_cert_sign();
                self.forbids_signing_lists = !usage.crl_sign();
                self.forbids_signing_handshakes = !usage.digital_signature();
            }
            ParsedExtension::ExtendedKeyUsage(usage) => self.allow(
                usage.any || usage.server_auth,
                usage.any || usage.client_auth,
            ),
            ParsedExtension::NSCertType(kind) => self.allow(
                kind.ssl_ca() || kind.ssl_server(),
                kind.ssl_ca() || kind.ssl_client(),
            ),
            ParsedExtension::CertificatePolicies(all) => {
                self.policies.own = all
                    .iter()
                    .map(|policy| policy.policy_id.as_bytes().to_vec())
                    .collect()
            }
            ParsedExtension::PolicyMappings(all) => {
                let pairs = all.mappings.iter().map(|mapping| {
                    (
                        mapping.issuer_domain_policy.as_bytes(),
                        mapping.subject_domain_policy.as_bytes(),
                    )
                });
                self.policies.mappings = pairs
                    .map(|(from, to)| (from.to_vec(), to.to_vec()))
                    .collect();
            }
            ParsedExtension::InhibitAnyPolicy(inhibit) => {
                self.policies.no_any_after = Some(inhibit.skip_certs)
            }
            ParsedExtension::PolicyConstraints(limits) => {
                self.policies.required_after = limits.require_explicit_policy;
                self.policies.no_mapping_after = limits.inhibit_policy_mapping;
            }
            _ if extension.critical || RESTRICTING_EXTENSION_OIDS.contains(&oid.as_str()) => {
                self.not_understood = Some(oid)
            }
            _ => {}
        }
    }

    fn allow(&mut self, servers: bool, clients: bool) {
        self.forbidden_sides
            .extend((!servers).then_some(Side::Server));
        self.forbidden_sides
            .extend((!clients).then_some(Side::Client));
    }
}

impl From<&GeneralName<'_>> for AlternativeName {
    fn from(name: &GeneralName<'_>) -> AlternativeName {
        const DNS_TAG: u32 = 2;

        match *name {
            GeneralName::DNSName(name) => AlternativeName::Dns(name.to_owned()),
            GeneralName::Invalid(tag, bytes) if tag.0 == DNS_TAG => {
                AlternativeName::Dns(String::from_utf8_lossy(bytes).into_owned())
            }
            GeneralName::IPAddress(bytes) => {
                let address = <[u8; 4]>::try_from(bytes)
                    .map(IpAddr::from)
                    .or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from));
                address.map_or_else(
                    |_| AlternativeName::Other(format!("{bytes:02x?}")),
                    AlternativeName::Address,
                )
            }
            GeneralName::URI(text) | GeneralName::RFC822Name(text) => {
                AlternativeName::Other(text.to_owned())
            }
            GeneralName::DirectoryName(ref name) => {
                AlternativeName::Other(format!("{:02x?}", name.as_raw()))
            }
            GeneralName::OtherName(_, bytes) => AlternativeName::Other(format!("{bytes:02x?}")),
            _ => AlternativeName::Other("of an unusual type".to_owned()),
        }
    }
}

impl AlternativeName {
    pub(crate) fn text(&self) -> String {
        match self {
            AlternativeName::Dns(text) | AlternativeName::Other(text) => text.clone(),
            AlternativeName::Address(address) => address.to_string(),
        }
    }
}

pub(crate) fn expired_on(seconds: i64) -> String {
    format!("{EXPIRED} on {}", date(seconds))
}

pub(crate) fn not_valid_before(seconds: i64) -> String {
    format!("is not valid before {}: check the clocks", date(seconds))
}

fn date(seconds: i64) -> String {
    jiff::Timestamp::from_second(seconds)
        .unwrap_or(jiff::Timestamp::MAX)
        .strftime("%Y-%m-%d %H:%M UTC")
        .to_string()
}
