//! Co-located services, which `ottla serve --with NAME` runs in [`child`] processes of the broker.
//! The executable passes their list to the node, so the node's crate depends on none of them.

pub mod child;
pub mod messages;

use std::collections::BTreeMap;

use ottla_security::secret::Secret;

use crate::cluster_users::ClusterUsers;
use crate::endpoint::Pending;
use crate::logins::Users;
use crate::rest_config::securing;
use crate::variables;

type Properties = BTreeMap<String, String>;

/// The error for any use of a service in a build without them.
pub const NOT_BUILT: &str = "this build has only the tools and the broker; install a package of \
                             ottla, or run 'cargo install' again without --no-default-features";

#[derive(Clone, Copy, Debug)]
pub struct ColocatedService {
    pub name: &'static str,
    pub default_port: u16,
    /// Whether the service binds to localhost by default, regardless of the node's listeners.
    pub stays_on_localhost: bool,
    /// Whether `--with all` includes the service.
    pub is_in_all: bool,
    /// Whether the service's runtime has one thread per CPU instead of a single thread.
    pub is_parallel: bool,
    /// The environment variable with the JVM options of the equivalent Java service.
    pub java_options: Option<&'static str>,
    /// Starts the service on the current runtime and waits until it is ready. It calls
    /// [`child::report_bound`] before it needs Kafka. Use a non-inlined function: a closure would
    /// compile the whole service into the binary crate.
    pub start: fn(ServiceContext) -> Pending<'static, Result<RunningService, String>>,
}

/// The settings that a node passes to a co-located service.
#[derive(Clone, Default)]
pub struct ServiceContext {
    pub bootstrap_servers: String,
    /// The service's listen address, as `HOST:PORT`. An empty host means all interfaces.
    pub listen: String,
    /// The host to advertise to other instances, if it is the broker's.
    pub broker_host: Option<String>,
    /// Set if the service inherits the security of its node.
    pub security: Option<Security>,
    /// The user's properties for this service. They take precedence.
    pub properties: Properties,
    /// Whether the service runs in a container, and so reads its config from environment variables.
    pub in_container: bool,
    /// The URLs of the services that have opened their ports before this one, by their names.
    pub siblings: Properties,
    /// The internal topics of the services that started earlier.
    pub sibling_topics: Properties,
    /// The token from [`ReadyInfo`], if the service is being restarted.
    pub token: Option<Secret>,
}

impl ServiceContext {
    /// Returns the local URL of another co-located service.
    pub fn sibling(&self, name: &str) -> Option<String> {
        Some(
            self.siblings
                .get(name)?
                .replace("://0.0.0.0:", "://localhost:")
                .replace("://[::]:", "://localhost:"),
        )
    }

    /// Returns the value of `listeners`.
    pub fn listener(&self) -> String {
        // In a container, listen on all interfaces, because loopback is unreachable from outside.
        let listen = self
            .listen
            .strip_prefix("localhost")
            .filter(|_| self.in_container)
            .unwrap_or(&self.listen);
        format!(
            "{}://{listen}",
            if self
                .security
                .as_ref()
                .is_some_and(|security| !security.tls.is_empty())
            {
                "https"
            } else {
                "http"
            }
        )
    }

    /// Returns the properties from environment variables with `prefix`; only read in a container.
    pub fn variables(&self, name: &str, prefix: &str) -> anyhow::Result<Properties> {
        if self.in_container {
            return Ok(variables::properties(prefix));
        }
        if self.security_with_users().is_none() {
            securing::check_unread_variables(
                prefix,
                &self.properties,
                &format!("set its key with --override {name}.KEY=VALUE"),
            )?;
        }
        Ok(Properties::new())
    }

    /// Returns the inherited security, if the cluster has users with passwords.
    pub fn security_with_users(&self) -> Option<&Security> {
        self.security
            .as_ref()
            .filter(|security| !security.logins.is_empty())
    }

    /// Returns the cluster's users, if it has any. The service's properties can override them.
    pub fn users(&self) -> anyhow::Result<Option<Users>> {
        let Some(Security {
            client,
            logins,
            rules,
            user,
            password,
            ..
        }) = self.security_with_users()
        else {
            return Ok(None);
        };

        let mut users = Users::default();
        let mut client = client.clone();
        client.insert(
            "bootstrap.servers".to_owned(),
            self.bootstrap_servers.clone(),
        );
        users.add(user, password.clone());
        users.add_cluster(ClusterUsers::new(client, logins.clone(), rules)?);
        Ok(Some(users))
    }
}

/// The security settings that a service inherits from its broker.
#[derive(Clone)]
pub struct Security {
    /// The client properties for connecting to the broker.
    pub client: Properties,
    /// The client properties, without credentials, of the listener that checks passwords. Empty if
    /// no listener does.
    pub logins: Properties,
    /// The `ssl.*` properties of the service's port. Empty if the node has no TLS.
    pub tls: Properties,
    /// The `ssl.*` properties with which a client verifies the ports of the other services.
    pub trust: Properties,
    /// The properties of the broker's authorizer.
    pub rules: Properties,
    /// The user as which the node and its services log in to each other's ports.
    pub user: String,
    pub password: Secret,
}

/// What a service reports when it is ready for clients.
#[derive(Clone, Debug, Default)]
pub struct ReadyInfo {
    /// The startup message for standard output.
    pub line: String,
    /// The URL of the service's first listener.
    pub url: String,
    /// The service's internal topics, each with the config key that names it.
    pub topics: Properties,
    /// The access token in its URL, which must stay valid across restarts.
    pub token: Option<Secret>,
}

pub struct RunningService {
    pub ready: ReadyInfo,
    /// Resolves to the reason when the service fails.
    pub failed: Pending<'static, String>,
    /// Stops the service when it is awaited.
    pub stop: Pending<'static, ()>,
}

impl RunningService {
    /// Wraps a service that runs until it is stopped.
    pub fn until_stopped(ready: ReadyInfo, stop: Pending<'static, ()>) -> RunningService {
        RunningService {
            ready,
            failed: Box::pin(std::future::pending()),
            stop,
        }
    }
}
