//! Authenticates a service's users against the brokers, and authorizes them by the cluster's ACLs.
//!
//! The service evaluates a copy of the ACLs. A broker would see the service's address, and so would
//! grant the user any permissions that are restricted to that host.

use std::collections::{BTreeMap, HashMap};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ottla_client_core::admin::AclBindingFilter;
use ottla_client_core::conn::AuthenticationError;
use ottla_client_core::{Admin, ClientConfig, ClientError, ClientKind, Cluster, ErrorCode};
use ottla_security::acl::{Acl, Authorizer, Resource, host_text};
use ottla_security::jaas::password_entry;
use ottla_security::principal::Principal;
use ottla_security::secret::Secret;
use ottla_wire::common::random::Random;
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::acls::AclOperation;
use parking_lot::Mutex;
use tokio::sync::OnceCell;
use tokio::time::Instant;

const CLIENT_ID: &str = "ottla-logins";
const MECHANISMS: [&str; 3] = ["SCRAM-SHA-512", "SCRAM-SHA-256", "PLAIN"];
/// How long a successful password check is cached.
pub const LOGIN_CACHE_TTL: Duration = Duration::from_secs(5);
const ACL_CACHE_TTL: Duration = Duration::from_millis(250);
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

type Properties = BTreeMap<String, String>;

/// Returns a client's properties with its credentials replaced by a user's.
pub fn with_user_credentials(
    own: &Properties,
    user: &str,
    password: &Secret,
    mechanism: &str,
) -> Properties {
    let jaas = password_entry(mechanism, user, password.expose());
    let mut properties = own.clone();
    properties.retain(|key, _| !key.starts_with("sasl."));
    let protocol = if has_tls(own) {
        "SASL_SSL"
    } else {
        "SASL_PLAINTEXT"
    };
    for (key, value) in [
        ("security.protocol", protocol),
        ("sasl.mechanism", mechanism),
        ("sasl.jaas.config", &jaas),
    ] {
        properties.insert(key.to_owned(), value.to_owned());
    }
    properties
}

fn has_tls(properties: &Properties) -> bool {
    properties
        .get("security.protocol")
        .is_some_and(|protocol| protocol.trim().to_uppercase().ends_with("SSL"))
}

/// Returns the SASL mechanisms to try, starting with the one configured in `own`.
pub fn mechanisms(own: &Properties) -> Vec<&'static str> {
    let named = own.get("sasl.mechanism").map(|name| name.trim());
    // PLAIN exposes the password, so without TLS it is tried only if configured.
    let mut mechanisms = Vec::from(MECHANISMS);
    mechanisms.retain(|mechanism| *mechanism != "PLAIN" || named == Some("PLAIN") || has_tls(own));
    mechanisms.sort_by_key(|mechanism| Some(*mechanism) != named);
    mechanisms
}

#[derive(Debug)]
struct CachedLogin {
    password: Secret,
    mechanism: &'static str,
    at: Instant,
}

pub struct ClusterUsers {
    /// The properties of a client that may describe the ACLs.
    client: Properties,
    /// The properties of a client of the listener that checks the users' passwords.
    logins: Properties,
    /// An authorizer with the brokers' settings but no ACLs.
    rules: Authorizer,
    admin: OnceCell<Admin>,
    /// The cached ACLs and their fetch time.
    acls: tokio::sync::Mutex<Option<(Arc<Authorizer>, Instant)>>,
    accepted: Mutex<HashMap<String, CachedLogin>>,
}

impl std::fmt::Debug for ClusterUsers {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("ClusterUsers")
    }
}

/// A user authenticated by the brokers, with a snapshot of the ACLs.
#[derive(Clone, Debug)]
pub(crate) struct ClusterUser {
    users: Arc<ClusterUsers>,
    login: Arc<(String, Secret, Principal)>,
    acls: Arc<Authorizer>,
}

impl ClusterUser {
    pub(crate) fn may(
        &self,
        address: IpAddr,
        operation: AclOperation,
        resource: Resource<'_>,
    ) -> bool {
        self.acls
            .decide(&self.login.2, &host_text(address), operation, resource)
            .is_allowed()
    }

    pub(crate) fn is_super_user(&self) -> bool {
        self.acls.is_super_user(&self.login.2)
    }

    pub(crate) async fn renewed(&self) -> Result<Option<ClusterUser>, ClientError> {
        self.users.admit(&self.login.0, &self.login.1).await
    }
}

impl ClusterUsers {
    /// `rules` has the brokers' `super.users` and `allow.everyone.if.no.acl.found`.
    pub fn new(
        client: Properties,
        logins: Properties,
        rules: &Properties,
    ) -> anyhow::Result<ClusterUsers> {
        let rules = Authorizer::new(&rules.clone().into_iter().collect())?;
        Ok(ClusterUsers {
            client,
            logins,
            rules,
            admin: OnceCell::new(),
            acls: Default::default(),
            accepted: Mutex::default(),
        })
    }

    /// Authenticates a user against the brokers. Returns `None` if they reject the credentials.
    pub(crate) async fn admit(
        self: &Arc<Self>,
        user: &str,
        password: &Secret,
    ) -> Result<Option<ClusterUser>, ClientError> {
        let is_well_formed = |text: &str| !text.is_empty() && !text.contains('\0');
        if !is_well_formed(user)
            || !is_well_formed(password.expose())
            || !self.accepts(user, password).await?
        {
            return Ok(None);
        }
        let login = Arc::new((user.to_owned(), password.clone(), Principal::user(user)));
        Ok(Some(ClusterUser {
            users: Arc::clone(self),
            login,
            acls: self.acls().await?,
        }))
    }

    /// Returns whether the brokers accept the password under any mechanism. A success is cached.
    async fn accepts(&self, user: &str, password: &Secret) -> Result<bool, ClientError> {
        let mut mechanisms = mechanisms(&self.logins);
        if let Some(known) = self
            .accepted
            .lock()
            .get(user)
            .filter(|known| known.password.matches(password.expose().as_bytes()))
        {
            if known.at.elapsed() < LOGIN_CACHE_TTL {
                return Ok(true);
            }
            // Try the mechanism that worked last time first.
            mechanisms.sort_by_key(|mechanism| *mechanism != known.mechanism);
        }

        for mechanism in mechanisms {
            let at = Instant::now();
            match connect(with_user_credentials(
                &self.logins,
                user,
                password,
                mechanism,
            ))
            .await
            {
                Ok(cluster) => {
                    cluster.close();
                    self.accepted.lock().insert(
                        user.to_owned(),
                        CachedLogin {
                            password: password.clone(),
                            mechanism,
                            at,
                        },
                    );
                    return Ok(true);
                }
                Err(error)
                    if matches!(
                        error.authentication(),
                        Some(AuthenticationError::Login(_) | AuthenticationError::Mechanism(_))
                    ) => {}
                // The name or password is not valid in a client configuration.
                Err(ClientError::Config(_)) => {}
                Err(error) => return Err(error),
            }
        }

        Ok(false)
    }

    /// Returns whether the cluster's metadata has a password of the user.
    pub async fn is_stored(&self, user: &str) -> Result<bool, ClientError> {
        let admin = self.admin().await?;
        let names = [user.to_owned()];
        match admin
            .describe_user_scram_credentials(&names)
            .await?
            .remove(user)
        {
            Some(Err(error)) if error.is(ErrorCode::ResourceNotFound) => Ok(false),
            found => Ok(found.transpose()?.is_some()),
        }
    }

    async fn admin(&self) -> Result<&Admin, ClientError> {
        self.admin.get_or_try_init(|| self.connect_admin()).await
    }

    /// Returns a client that asks the broker beside the service. Any other broker may be dead
    /// without the cluster knowing it yet, and a request to it would wait for its whole timeout.
    async fn connect_admin(&self) -> Result<Admin, ClientError> {
        let cluster = connect(self.client.clone()).await?;
        let metadata = cluster.metadata();
        let servers = self.client.get("bootstrap.servers");
        let own = metadata.brokers.values().find(|broker| {
            let address = format!("{}:{}", broker.host, broker.port);
            servers.is_some_and(|servers| servers.replace(['[', ']'], "") == address)
        });

        Ok(Admin::new(match own {
            Some(broker) => ottla_client_core::prefer_broker(&cluster, broker.id),
            None => cluster,
        }))
    }

    /// Returns an authorizer with the cluster's ACLs, which are cached for `ACL_CACHE_TTL`.
    pub async fn acls(&self) -> Result<Arc<Authorizer>, ClientError> {
        let wanted_at = Instant::now();
        let mut known = self.acls.lock().await;
        if let Some((acls, _)) = known
            .as_ref()
            .filter(|(_, at)| *at + ACL_CACHE_TTL > wanted_at)
        {
            return Ok(Arc::clone(acls));
        }

        let asked_at = Instant::now();
        let mut acls = self.rules.clone();
        let mut random = Random::from_entropy();
        let admin = self.admin().await?;
        let bindings = match admin.describe_acls(&AclBindingFilter::ANY).await {
            Err(error) if error.is(ErrorCode::SecurityDisabled) => Vec::new(),
            bindings => bindings?,
        };
        acls.set_matches_networks(ottla_client_core::matches_networks(admin, &bindings).await?);

        for binding in bindings {
            let pattern = binding.pattern;
            let entry = binding.entry;
            let acl = Acl {
                resource_type: pattern.resource_type,
                resource_name: pattern.name,
                pattern_type: pattern.pattern_type,
                principal: entry.principal,
                host: entry.host,
                operation: entry.operation,
                permission_type: entry.permission_type,
            };
            acls.insert(Uuid::random(&mut random), acl);
        }

        Ok(Arc::clone(&known.insert((Arc::new(acls), asked_at)).0))
    }
}

async fn connect(properties: Properties) -> Result<Cluster, ClientError> {
    Cluster::connect(
        &ClientConfig::builder(ClientKind::Admin)
            .file(properties)
            .build()?
            .with_call_timeout(CALL_TIMEOUT),
        CLIENT_ID,
    )
    .await
}

#[cfg(test)]
mod tests {
    use ottla_security::jaas::parse_property;

    use super::*;

    #[test]
    fn user_credentials_replace_the_clients_and_are_escaped() {
        let own = [
            ("sasl.jaas.config", "own"),
            ("sasl.login.class", "own"),
            ("security.protocol", "ssl"),
        ];
        let own: Properties = own
            .map(|(key, value)| (key.to_owned(), value.to_owned()))
            .into();

        for typed in [
            "a\" tokenauth=\"true",
            "${file:/secrets:password}",
            "back\\$1\nline",
        ] {
            let properties = with_user_credentials(&own, typed, &Secret::new(typed), "PLAIN");
            assert!(
                properties
                    .values()
                    .all(|value| value != "own" && !value.contains("${"))
            );
            assert_eq!(properties["security.protocol"], "SASL_SSL");

            let module = parse_property(&properties["sasl.jaas.config"]).expect("valid");
            assert_eq!(
                [
                    module.text("username"),
                    module.text("password"),
                    module.text("tokenauth")
                ],
                [Some(typed), Some(typed), None]
            );
        }
    }
}
