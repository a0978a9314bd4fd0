//! A service that `ottla serve --with NAME` runs in the broker's process. The executable hands the
//! list of them to the node, so the node's crate depends on none.

use std::collections::BTreeMap;

use ottla_security::secret::Secret;

use crate::endpoint::Pending;

#[derive(Clone, Copy, Debug)]
pub struct Companion {
    pub name: &'static str,
    pub default_port: u16,
    /// Whether it stays on localhost beside a node that does not, unless the user names its host.
    pub stays_on_localhost: bool,
    /// Whether `--with all` starts it.
    pub is_in_all: bool,
    /// Starts the service on the current runtime, and returns when it is ready for clients.
    pub start: fn(Surroundings) -> Pending<'static, Result<Running, String>>,
}

/// What a service must know to run beside a broker.
pub struct Surroundings {
    pub bootstrap_servers: String,
    /// The `HOST:PORT` on which it listens. An empty host means all addresses.
    pub listen: String,
    /// Set if the broker runs with `--secure`.
    pub security: Option<Security>,
    /// The user's properties for this service. They take precedence.
    pub properties: BTreeMap<String, String>,
    /// Whether the service reads the variables of its container image.
    pub in_container: bool,
    /// The URLs of the services that have started before this one, by their names.
    pub siblings: BTreeMap<&'static str, String>,
}

/// What makes a service as secure as its broker.
pub struct Security {
    /// The properties of a client of the broker.
    pub client: BTreeMap<String, String>,
    /// The `ssl.*` properties of the service's port.
    pub tls: BTreeMap<String, String>,
    /// The user who may use the service.
    pub user: String,
    pub password: Secret,
}

/// A service that is ready for clients.
pub struct Running {
    /// The line for standard output that says so.
    pub ready: String,
    /// The URL of its first port.
    pub url: String,
    /// Stops the service when it is awaited.
    pub stop: Pending<'static, ()>,
}
