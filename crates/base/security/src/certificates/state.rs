//! The persistent state of a certificate directory, from which its other files are generated.

use std::collections::BTreeMap;
use std::net::IpAddr;

use serde_json::{Value, json};

use super::authority::{Authority, CertificatesError, Issued, Validity};
use super::ledger::IssuedCertificates;
use crate::sasl::user_store::NODE_USER;
use crate::secret::Secret;
use crate::tls::server_name;

/// The admin super user, which every certificate directory includes.
pub const ADMIN: &str = "admin";

/// The CA should outlive the cluster, because replacing it means updating every client.
pub(super) const CA_VALIDITY_DAYS: u32 = 30 * 365;

#[derive(Debug)]
pub(super) struct State {
    pub(super) authority: Authority,
    /// The names and addresses in the nodes' certificate.
    pub(super) hosts: Vec<String>,
    /// The first host that the user specified.
    pub(super) advertised_host: Option<String>,
    pub(super) node_password: Secret,
    pub(super) passwords: BTreeMap<String, Secret>,
    /// A random id of each user's latest revocation, which a cluster applies once.
    pub(super) revocations: BTreeMap<String, String>,
    /// The URLs of the co-located services at the last start, by their names.
    pub(super) services: BTreeMap<String, String>,
    /// The same for the last start of each node, by the service's name, a space and the node's id.
    pub(super) instances: BTreeMap<String, String>,
    /// The hash of the generated `server.properties`, used to detect user edits.
    pub(super) properties_hash: Option<String>,
    pub(super) ledger: IssuedCertificates,
}

impl State {
    pub(super) fn new() -> Result<State, CertificatesError> {
        Ok(State {
            authority: authority_from(new_root_certificate()?),
            hosts: ["localhost", "127.0.0.1", "::1"].map(str::to_owned).into(),
            advertised_host: None,
            node_password: Secret::new(random_hex()?),
            passwords: BTreeMap::new(),
            revocations: BTreeMap::new(),
            services: BTreeMap::new(),
            instances: BTreeMap::new(),
            properties_hash: None,
            ledger: IssuedCertificates::default(),
        })
    }

    /// Returns `None` if the text is malformed. A user may have edited it.
    pub(super) fn from_json(json: &str) -> Option<State> {
        let json: Value = serde_json::from_str(json).ok()?;
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let password = |value: &Value| {
            text(value)
                .filter(|password| needs_no_escaping(password))
                .map(Secret::new)
        };
        let user = |(name, value): (&String, &Value)| {
            Some((validate_user_name(name).ok()?, password(value)?))
        };
        let passwords: BTreeMap<String, Secret> = json["passwords"]
            .as_object()?
            .iter()
            .map(user)
            .collect::<Option<_>>()?;

        let mut ledger = IssuedCertificates::default();
        match json.get("issued") {
            Some(issued) => ledger = IssuedCertificates::from_json(issued)?,
            None => {
                ledger.incomplete = passwords
                    .keys()
                    .cloned()
                    .chain([NODE_USER.to_owned()])
                    .collect()
            }
        }

        let map = |key: &str| {
            json.get(key)
                .map_or(Some(BTreeMap::<String, String>::new()), |map| {
                    serde_json::from_value(map.clone()).ok()
                })
        };

        Some(State {
            authority: Authority(Issued {
                certificate: text(&json["certificate"])?,
                key: Secret::new(text(&json["key"])?),
            }),
            hosts: json["hosts"]
                .as_array()?
                .iter()
                .map(|host| validate_host_name(host.as_str()?).ok())
                .collect::<Option<_>>()?,
            advertised_host: text(&json["advertisedHost"]),
            node_password: password(&json["nodePassword"])?,
            passwords,
            ledger,
            revocations: map("revocations")?,
            services: map("services")?,
            instances: map("instances")?,
            properties_hash: text(&json["propertiesHash"]),
        })
    }

    pub(super) fn to_json(&self) -> String {
        let json = json!({
            "hosts": self.hosts,
            "advertisedHost": self.advertised_host,
            "passwords": self
                .passwords
                .iter()
                .map(|(user, password)| (user, password.expose()))
                .collect::<BTreeMap<_, _>>(),
            "nodePassword": self.node_password.expose(),
            "certificate": self.authority.certificate(),
            "key": self.authority.0.key.expose(),
            "propertiesHash": self.properties_hash,
            "revocations": self.revocations,
            "services": self.services,
            "instances": self.instances,
            "issued": self.ledger.to_json(),
        });
        format!("{json:#}\n")
    }

    pub(super) fn add_host(&mut self, host: String) {
        if !self.hosts.contains(&host) {
            self.hosts.push(host);
        }
    }

    pub(super) fn add_user(&mut self, user: String) -> Result<(), CertificatesError> {
        // On case-insensitive file systems, both users would get the same folder.
        if let Some(twin) = self
            .passwords
            .keys()
            .find(|known| **known != user && known.eq_ignore_ascii_case(&user))
        {
            return Err(CertificatesError(format!(
                "the users {user} and {twin} differ only in case: choose another name"
            )));
        }
        self.passwords
            .entry(user)
            .or_insert(Secret::new(random_hex()?));
        Ok(())
    }
}

/// Returns the certificate and the key of a new cluster's CA.
pub fn new_root_certificate() -> Result<Issued, CertificatesError> {
    // The random suffix distinguishes the CAs of different clusters in error messages.
    let subject = format!("CN=ottla CA {}", &random_hex()?[..8]);
    Ok(Authority::new(&subject, Validity::days(CA_VALIDITY_DAYS))?.0)
}

/// Returns the CA that has this certificate and key.
pub fn authority_from(root: Issued) -> Authority {
    Authority(root)
}

/// Validates and normalizes a DNS name (optionally a `*.` wildcard) or an IP address.
pub fn validate_host_name(host: &str) -> Result<String, CertificatesError> {
    match host.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(address) if address.is_unspecified() => Err(CertificatesError(format!(
            "clients cannot connect to {host}: name the machine's own address"
        ))),
        Ok(address) => Ok(address.to_string()),
        Err(_)
            if !host.contains(['[', ']', ':'])
                && server_name(host.strip_prefix("*.").unwrap_or(host)).is_ok() =>
        {
            Ok(host.trim_end_matches('.').to_lowercase())
        }
        Err(_) => Err(CertificatesError(format!(
            "'{}' is not a host: give one name or IP address, without a port",
            host.escape_debug()
        ))),
    }
}

pub(super) fn validate_user_name(user: &str) -> Result<String, CertificatesError> {
    let problem = match user {
        NODE_USER | "ANONYMOUS" => "is reserved: choose another name",
        _ if !needs_no_escaping(user) => {
            "cannot be a user: begin with a letter or digit, and use up to 64 letters, digits, \
             '.', '_' and '-'"
        }
        _ => return Ok(user.to_owned()),
    };
    Err(CertificatesError(format!(
        "'{}' {problem}",
        user.escape_debug()
    )))
}

/// Returns whether `text` needs no escapes in a path, a subject, a properties file or a JAAS text.
pub(super) fn needs_no_escaping(text: &str) -> bool {
    text.len() <= 64
        && !text.is_empty()
        && text
            .bytes()
            .enumerate()
            .all(|(at, byte)| byte.is_ascii_alphanumeric() || (at > 0 && b"._-".contains(&byte)))
}

/// Returns a new password.
pub fn random_hex() -> Result<String, CertificatesError> {
    crate::os_random::nonce().map_err(CertificatesError)
}
