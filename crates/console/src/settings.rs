//! The console's startup settings. No request can change them.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, bail};
use hyper::Uri;
use ottla_client_core::ChangeGuard;
use ottla_security::http::split_urls;
use ottla_security::secret::Secret;
use ottla_security::tls::ClientTls;
use ottla_serdes_core::Registry;
use ottla_service::rest_config::keys::Keys;
use ottla_service::rest_config::listeners::{self, Endpoint};

pub(crate) const DEFAULT_PORT: u16 = 8080;
pub(crate) const CALL_TIMEOUT: Duration = Duration::from_secs(10);

pub(crate) type Properties = BTreeMap<String, String>;

/// Fails if a profile forbids changes to the services of the cluster with this id.
pub(crate) type ServiceGuard = Box<dyn Fn(&str) -> Result<(), String> + Send + Sync>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Login {
    /// Users log in with the token in the printed link, and use the console's own credentials.
    Token,
    /// Users log in with their own Kafka user name and password.
    Password,
    None,
}

#[derive(Clone)]
pub(crate) struct Credentials {
    pub(crate) user: String,
    pub(crate) password: Secret,
}

/// The REST interface of a service.
#[derive(Clone)]
pub(crate) struct Service {
    /// The base URLs of the instances, without trailing slashes and separated by commas.
    pub(crate) url: String,
    /// The `ssl.truststore.*` properties. Client certificates are credentials, so they are left
    /// out.
    pub(crate) trust: Properties,
    pub(crate) tls: Option<Arc<ClientTls>>,
    pub(crate) own_login: Option<Credentials>,
}

impl Service {
    pub(crate) fn new(
        url: &str,
        trust: Properties,
        own_login: Option<Credentials>,
    ) -> anyhow::Result<Service> {
        if url.contains('@') {
            bail!("pass a service's credentials with its user and password flags, not in its URL");
        }
        for instance in url.split(',') {
            origin_of(instance.trim())?;
        }
        let tls = (!trust.is_empty())
            .then(|| ClientTls::new(&trust.clone().into_iter().collect()))
            .transpose()?
            .map(Arc::new);
        Ok(Service {
            url: split_urls(url).join(","),
            trust,
            tls,
            own_login,
        })
    }
}

/// The settings of one cluster. All clusters share the port, login mode and origins.
pub(crate) struct Settings {
    pub(crate) endpoint: Endpoint,
    pub(crate) login: Login,
    /// The console's public origins behind a reverse proxy, such as `https://kafka.example`.
    pub(crate) origins: Vec<String>,
    /// The properties of the console's own client, with `bootstrap.servers`.
    pub(crate) client: Properties,
    pub(crate) call_timeout: Duration,
    pub(crate) profile: Option<String>,
    /// The console's `--command-config` and `--connect-to` flags, for the commands that it shows.
    pub(crate) given_flags: String,
    pub(crate) guard: Option<ChangeGuard>,
    pub(crate) service_guard: Option<ServiceGuard>,
    /// Whether the user must type the profile name to confirm each change.
    pub(crate) asks_first: bool,
    pub(crate) is_read_only: bool,
    pub(crate) is_profile_read_only: bool,
    /// Whether a node runs the console, so that it has settings instead of flags.
    pub(crate) is_colocated: bool,
    pub(crate) allows_connectors: bool,
    /// The console's own registry client, and the address for per-user clients.
    pub(crate) registry: Option<(Registry, Service)>,
    pub(crate) connect: Option<Service>,
    pub(crate) sql: Option<Service>,
}

impl Settings {
    pub(crate) fn name(&self) -> &str {
        self.profile.as_deref().unwrap_or(self.bootstrap_servers())
    }

    pub(crate) fn bootstrap_servers(&self) -> &str {
        self.client
            .get("bootstrap.servers")
            .map_or("", String::as_str)
    }

    /// Returns whether browsers use HTTPS: the console's own, or a proxy's on another machine.
    pub(crate) fn is_reached_by_https(&self) -> bool {
        let is_https = |origin: &String| origin.starts_with("https://");
        self.endpoint.tls.is_some()
            || (!is_loopback(&self.endpoint.host)
                && !self.origins.is_empty()
                && self.origins.iter().all(is_https))
    }

    /// Rejects unauthenticated network access, and sending passwords over a network in plain text.
    /// `login` and `no_login` are the option names to suggest in error messages.
    pub(crate) fn check(&self, login: &str, no_login: &str) -> anyhow::Result<()> {
        let is_safe = self.login == Login::None
            || (self.login == Login::Password && self.is_reached_by_https());
        if !is_safe && !is_loopback(&self.endpoint.host) {
            bail!(
                "{} is reachable from other machines; use {login}, or {no_login} to allow \
                 anonymous access",
                self.endpoint.url()
            );
        }

        let services = self
            .registry
            .iter()
            .map(|(_, service)| service)
            .chain(&self.connect)
            .chain(&self.sql);
        let instances = services.flat_map(|service| split_urls(&service.url));

        for instance in instances.filter(|_| self.login == Login::Password) {
            let url: Uri = instance.parse()?;
            if url.scheme_str() != Some("https") && !is_loopback(url.host().unwrap_or_default()) {
                bail!(
                    "the users' passwords would go to {instance} as plain text; give it an \
                     https:// address"
                );
            }
        }

        Ok(())
    }
}

fn is_loopback(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost")
        || host
            .trim_matches(['[', ']'])
            .parse::<IpAddr>()
            .is_ok_and(|address| address.is_loopback())
}

/// Normalizes a URL to the form that browsers send in the `Origin` header.
pub(crate) fn origin_of(url: &str) -> anyhow::Result<String> {
    let parts = url.parse::<Uri>().ok().and_then(|url| {
        Some((
            url.scheme_str()?.to_owned(),
            url.authority()?.as_str().to_lowercase(),
        ))
    });
    let parts = parts.filter(|(scheme, _)| scheme == "http" || scheme == "https");
    let (scheme, address) =
        parts.with_context(|| format!("'{url}' is not a URL such as https://HOST:PORT"))?;
    Ok(format!(
        "{scheme}://{}",
        address.trim_end_matches(if scheme == "http" { ":80" } else { ":443" })
    ))
}

/// Returns the listener at `HOST:PORT`, which has TLS if there are `ssl.*` properties.
pub(crate) fn endpoint(listen: &str, tls: Properties) -> anyhow::Result<Endpoint> {
    let scheme = if tls.is_empty() { "http" } else { "https" };
    let mut keys = Keys(tls);
    keys.0
        .insert("listeners".to_owned(), format!("{scheme}://{listen}"));
    let mut warnings = Vec::new();
    let endpoint = listeners::read(&mut keys, "localhost", DEFAULT_PORT, &mut warnings)?
        .pop()
        .context("the address has no port")?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    // `listeners::read` has removed the keys that it knows.
    match keys.0.keys().next() {
        Some(key) => bail!("{key} is not a property of the console's TLS"),
        None => Ok(endpoint),
    }
}

/// Returns the `ssl.truststore.*` properties under `prefix`, with the prefix stripped.
pub(crate) fn truststore_properties(properties: &Properties, prefix: &str) -> Properties {
    let own = properties
        .iter()
        .filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())));
    own.filter(|(key, _)| key.starts_with("ssl.truststore."))
        .collect()
}
