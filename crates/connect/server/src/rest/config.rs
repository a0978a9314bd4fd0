//! The REST server's listeners, TLS and authentication.
//!
//! Differs: without `listeners` Java always listens on all addresses. Source: `RestServerConfig`,
//! `RestServer`, `SSLUtils`, `BasicAuthSecurityRestExtension`.

use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;

use anyhow::{Context, anyhow, bail};
use hyper::header::HeaderValue;
use ottla_client_core::{ClientKind, host_and_port};
use ottla_connect_api::Properties;
use ottla_connect_rest::DEFAULT_PORT;
use ottla_security::jaas::read_section as jaas_section;
use ottla_security::secret::Secret;
use ottla_security::security_protocol::SecurityProtocol;
use ottla_security::settings::Settings;
use ottla_security::text_file::read_properties_text;
use ottla_security::tls::{ClientTls, ServerTls};
use ottla_service::advertised::advertised_host;
use ottla_service::http_server::{self, Cors, Listener};
use ottla_service::logins::{Logins, Users};
use ottla_service::rest_config::listeners::{default_host, default_urls};
use ottla_wire::common::address::{BracketMode, split_host_port};
use ottla_wire::common::properties;
use ottla_wire::common::suggest::closest;
use tracing::warn;

const TLS_PREFIX: &str = "listeners.https.";
const ADMIN_TLS_PREFIX: &str = "admin.listeners.https.";
const EXTENSIONS: &str = "rest.extension.classes";
const BASIC_AUTH: &str =
    "org.apache.kafka.connect.rest.basic.auth.extension.BasicAuthSecurityRestExtension";
/// An ottla extension that names the password file directly, without a JAAS file.
const PASSWORD_FILE: &str = "authentication.password.file";
const CLIENT_AUTH: &str = "ssl.client.auth";
const REALM: &str = "KafkaConnect";
const RESPONSE_HEADERS: &str = "response.http.headers.config";

const KEYS: [&str; 11] = [
    "access.control.allow.methods",
    "access.control.allow.origin",
    "admin.listeners",
    "listeners",
    "rest.advertised.host.name",
    "rest.advertised.listener",
    "rest.advertised.port",
    CLIENT_AUTH,
    EXTENSIONS,
    PASSWORD_FILE,
    RESPONSE_HEADERS,
];

pub fn is_rest_key(key: &str) -> bool {
    let is_for_tls = |prefix| {
        key.strip_prefix(prefix)
            .is_some_and(|key| key.starts_with("ssl."))
    };
    KEYS.contains(&key) || is_for_tls(TLS_PREFIX) || is_for_tls(ADMIN_TLS_PREFIX)
}

pub(super) struct Endpoint {
    /// Without brackets. It is empty for all addresses.
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) requires_certificates: bool,
    pub(super) listener: Listener,
}

impl Endpoint {
    /// Returns whether the listener is reachable remotely and requires no client certificate.
    pub(super) fn needs_login(&self) -> bool {
        !self.listener.is_loopback() && !self.requires_certificates
    }

    fn scheme(&self) -> &'static str {
        if self.listener.tls.is_some() {
            "https"
        } else {
            "http"
        }
    }

    pub(super) fn url(&self) -> String {
        url(
            self.scheme(),
            if self.host.is_empty() {
                "0.0.0.0"
            } else {
                &self.host
            },
            self.port,
        )
    }
}

fn url(scheme: &str, host: &str, port: u16) -> String {
    format!("{scheme}://{}", host_and_port(host, port))
}

/// The properties of a worker, with their references resolved.
pub(super) struct RestConfig<'a>(pub(super) &'a Properties);

impl RestConfig<'_> {
    /// Returns a value, unless it is missing or empty.
    pub(super) fn text(&self, key: &str) -> Option<&str> {
        self.0
            .get(key)
            .map(|value| value.trim())
            .filter(|value| !value.is_empty())
    }

    pub(super) fn list(&self, key: &str) -> Vec<&str> {
        self.text(key)
            .unwrap_or_default()
            .split(',')
            .map(str::trim)
            .filter(|item| !item.is_empty())
            .collect()
    }

    /// Rejects security settings that would be silently ineffective.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        if self.text(RESPONSE_HEADERS).is_some() {
            bail!(
                "{RESPONSE_HEADERS} is not supported; remove it, and let a proxy set the headers"
            );
        }

        for key in ["", TLS_PREFIX, ADMIN_TLS_PREFIX].map(|prefix| format!("{prefix}{CLIENT_AUTH}"))
        {
            if self.0.contains_key(&key) && self.text(&key).is_none() {
                bail!("{key} is empty; it takes required, requested or none");
            }
        }

        self.warn_of_unknown_tls_keys();
        if self.0.contains_key(PASSWORD_FILE) && self.text(PASSWORD_FILE).is_none() {
            bail!("{PASSWORD_FILE} is empty; name the file of the users, or remove the key");
        }

        if let Some(key) = self
            .0
            .keys()
            .find(|key| key.starts_with("authentication.") && *key != PASSWORD_FILE)
        {
            bail!(
                "{key} is not supported; for a login, set {PASSWORD_FILE} or \
                 {EXTENSIONS}={BASIC_AUTH}"
            );
        }

        match self
            .list(EXTENSIONS)
            .into_iter()
            .find(|class| *class != BASIC_AUTH && !BASIC_AUTH.ends_with(&format!(".{class}")))
        {
            Some(class) => bail!(
                "{EXTENSIONS} has {class}, but Java plug-ins do not run in ottla; there is only \
                 {BASIC_AUTH}"
            ),
            None => Ok(()),
        }
    }

    fn warn_of_unknown_tls_keys(&self) {
        let known: Vec<&str> = ottla_client_core::properties(ClientKind::Admin)
            .iter()
            .map(|key| key.0)
            .chain([CLIENT_AUTH, "ssl.key.location", "ssl.certificate.location"])
            .collect();
        for key in self.0.keys() {
            let unprefixed = [TLS_PREFIX, ADMIN_TLS_PREFIX]
                .into_iter()
                .find_map(|prefix| key.strip_prefix(prefix));
            if let Some(unprefixed) = unprefixed
                .filter(|unprefixed| unprefixed.starts_with("ssl.") && !known.contains(unprefixed))
            {
                let advice = closest(unprefixed, known.iter().copied())
                    .map(|similar| format!("; did you mean {similar}?"))
                    .unwrap_or_default();
                warn!("{key} has no effect{advice}");
            }
        }
    }

    /// Returns whether the TLS settings under `prefix` require client certificates.
    ///
    /// Differs: Java ignores an unprefixed `ssl.client.auth=required` if prefixed keys exist.
    fn requires_certificates(&self, prefix: &str) -> anyhow::Result<bool> {
        let is_required = |key: &str| {
            self.text(key)
                .is_some_and(|value| value.eq_ignore_ascii_case("required"))
        };
        let key = format!("{}{CLIENT_AUTH}", self.prefix_in_use(prefix));
        if is_required(CLIENT_AUTH) && !self.0.contains_key(&key) {
            bail!(
                "{CLIENT_AUTH}=required has no effect beside {prefix}*, so the port would admit \
                 everybody; set {key}"
            );
        }
        Ok(is_required(&key))
    }

    /// Binds the ports of `listeners`, of which there is at least one.
    pub(super) async fn listeners(&self) -> anyhow::Result<Vec<Endpoint>> {
        let given = self.list("listeners");
        let default = given.is_empty().then(|| self.default_listener());
        let endpoints = self
            .bind(
                "listeners",
                default
                    .as_deref()
                    .map_or(given, |urls| urls.split(',').collect()),
                TLS_PREFIX,
            )
            .await?;

        if self.0.keys().any(|key| key.starts_with(TLS_PREFIX))
            && endpoints
                .iter()
                .all(|endpoint| endpoint.listener.tls.is_none())
        {
            warn!(
                "the REST API has no TLS in spite of {TLS_PREFIX}*, because no listener begins \
                 with https://"
            );
        }

        Ok(endpoints)
    }

    fn default_listener(&self) -> String {
        const KEY: &str = "rest.advertised.host.name";
        let is_direct = self
            .text("rest.advertised.port")
            .is_none_or(|port| port.parse() == Ok(DEFAULT_PORT))
            && self
                .text("rest.advertised.listener")
                .is_none_or(|scheme| scheme.eq_ignore_ascii_case("http"));
        default_urls(
            &default_host(KEY, self.text(KEY), is_direct),
            &DEFAULT_PORT.to_string(),
        )
        .join(",")
    }

    /// Binds `admin.listeners`. If that key is unset, the regular listeners serve `/admin`.
    pub(super) async fn admin_listeners(&self) -> anyhow::Result<Option<Vec<Endpoint>>> {
        const KEY: &str = "admin.listeners";
        if self.0.contains_key(KEY) {
            Ok(Some(
                self.bind(KEY, self.list(KEY), ADMIN_TLS_PREFIX).await?,
            ))
        } else {
            Ok(None)
        }
    }

    async fn bind(
        &self,
        key: &str,
        urls: Vec<&str>,
        tls_prefix: &str,
    ) -> anyhow::Result<Vec<Endpoint>> {
        let mut endpoints = Vec::new();
        for given in urls {
            let parts = given.split_once("://").and_then(|(scheme, address)| {
                let (host, port) =
                    split_host_port(address.trim_end_matches('/'), BracketMode::Any)?;
                let scheme = ["http", "https"]
                    .into_iter()
                    .find(|known| known.eq_ignore_ascii_case(scheme))?;
                Some((scheme, host.to_owned(), port.parse::<u16>().ok()?))
            });

            let (scheme, host, port) = parts.with_context(|| {
                format!("{key} has {given:?}; expected a URL such as http://localhost:8083")
            })?;
            let requires_certificates =
                scheme == "https" && self.requires_certificates(tls_prefix)?;
            let tls = (scheme == "https")
                .then(|| ServerTls::new(&self.tls_settings(tls_prefix), SecurityProtocol::Ssl));
            let tls = tls
                .transpose()
                .with_context(|| format!("the listener {given}"))?
                .map(Arc::new);
            tls.iter()
                .flat_map(|tls| tls.warnings())
                .for_each(|warning| warn!("{warning}"));

            let sockets = http_server::bind(&host, port, given).await?;
            endpoints.push(Endpoint {
                host,
                port: sockets.local_addr()?.port(),
                requires_certificates,
                listener: Listener { sockets, tls },
            });
        }

        Ok(endpoints)
    }

    fn prefix_in_use<'p>(&self, prefix: &'p str) -> &'p str {
        if self.0.keys().any(|key| key.starts_with(prefix)) {
            prefix
        } else {
            ""
        }
    }

    /// Returns the `ssl.*` properties under `prefix`, falling back to the unprefixed ones.
    fn tls_settings(&self, prefix: &str) -> Settings {
        let prefix = self.prefix_in_use(prefix);
        let own = self
            .0
            .iter()
            .filter_map(|(key, value)| Some((key.strip_prefix(prefix)?.to_owned(), value.clone())));
        own.filter(|(key, _)| key.starts_with("ssl.")).collect()
    }

    /// Returns the TLS config for requests to other workers, or `None` if no listener has TLS and
    /// `rest.advertised.listener` is unset.
    pub(super) fn client_tls(
        &self,
        endpoints: &[Endpoint],
    ) -> anyhow::Result<Option<Arc<ClientTls>>> {
        if endpoints
            .iter()
            .all(|endpoint| endpoint.listener.tls.is_none())
            && self.text("rest.advertised.listener").is_none()
        {
            return Ok(None);
        }
        Ok(Some(Arc::new(
            ClientTls::new(&self.tls_settings(TLS_PREFIX))
                .context("failed to configure TLS for requests to other workers")?,
        )))
    }

    /// Returns the URL under which other workers reach this one, such as `http://host:8083/`.
    pub(super) fn advertised_url(&self, endpoints: &[Endpoint]) -> anyhow::Result<String> {
        let endpoint_with = |scheme: &str| {
            endpoints
                .iter()
                .find(|endpoint| endpoint.scheme() == scheme)
        };

        let scheme = match self
            .text("rest.advertised.listener")
            .map(str::to_ascii_lowercase)
            .as_deref()
        {
            None => endpoint_with("http").unwrap_or(&endpoints[0]).scheme(),
            Some("http") => "http",
            Some("https") => "https",
            Some(other) => bail!("rest.advertised.listener is {other:?}; it takes http or https"),
        };

        // No listener may have this scheme if a proxy terminates TLS.
        let own = endpoint_with(scheme).unwrap_or(&endpoints[0]);
        let port = self.text("rest.advertised.port").map(|port| {
            port.parse()
                .map_err(|_| anyhow!("rest.advertised.port is not a port"))
        });

        let host = match self.text("rest.advertised.host.name") {
            Some(host) => host.trim_matches(['[', ']']).to_owned(),
            None if own.host.is_empty()
                || own
                    .host
                    .parse()
                    .is_ok_and(|address: IpAddr| address.is_unspecified()) =>
            {
                advertised_host(
                    scheme == "https",
                    self.text("bootstrap.servers").unwrap_or_default(),
                )
            }
            None => own.host.clone(),
        };

        Ok(url(scheme, &host, port.transpose()?.unwrap_or(own.port)) + "/")
    }

    /// Sets up authentication. `own` is the fallback if the properties name no users.
    pub(super) fn logins(&self, own: Option<&Users>) -> anyhow::Result<Option<Logins>> {
        let users = match (self.text(PASSWORD_FILE), self.text(EXTENSIONS), own) {
            (Some(file), ..) => read_users(file)?,
            (None, Some(_), _) => read_users(&password_file()?)?,
            (None, None, Some(own)) => own.clone(),
            (None, None, None) => return Ok(None),
        };
        if let Some(protocol) = self
            .text("connect.protocol")
            .filter(|protocol| !protocol.eq_ignore_ascii_case("sessioned"))
        {
            bail!(
                "with connect.protocol={protocol} workers do not sign their requests, so the login \
                 would not protect task configs"
            );
        }
        Ok(Some(Logins::allow_any_role(REALM, users)))
    }

    pub(super) fn cors(&self) -> anyhow::Result<Option<Cors>> {
        const METHODS: &str = "access.control.allow.methods";
        let origins: Vec<String> = self
            .list("access.control.allow.origin")
            .into_iter()
            .map(str::to_owned)
            .collect();
        let methods = self.text(METHODS).unwrap_or("GET,POST,HEAD");
        let methods = HeaderValue::from_str(methods)
            .map_err(|_| anyhow!("{METHODS} has a control character"))?;
        let headers =
            HeaderValue::from_static("X-Requested-With,Content-Type,Accept,Origin,Authorization");
        Ok((!origins.is_empty()).then_some(Cors {
            origins,
            methods,
            headers,
        }))
    }
}

/// Returns the password file path from the JAAS file's `KafkaConnect` section.
fn password_file() -> anyhow::Result<String> {
    match &jaas_section(REALM)?[..] {
        [] => bail!(
            "{EXTENSIONS} asks for a login, but there are no users; set {PASSWORD_FILE}, or name a \
             JAAS file that has the section {REALM} with \
             KAFKA_OPTS=-Djava.security.auth.login.config=FILE"
        ),
        [module] if module.class.ends_with(".PropertyFileLoginModule") => Ok(module
            .text("file")
            .context("the PropertyFileLoginModule in the JAAS file has no option file=\"…\"")?
            .to_owned()),
        _ => bail!(
            "the section {REALM} of the JAAS file must have one PropertyFileLoginModule, and \
             nothing else"
        ),
    }
}

/// Reads lines of `USER=PASSWORD`. Unlike Jetty's file, Kafka's has neither roles nor hashes.
///
/// Differs: with an empty file Java admits everybody.
fn read_users(file: &str) -> anyhow::Result<Users> {
    let text = read_properties_text(Path::new(file)).map_err(anyhow::Error::msg)?;
    let entries = properties::parse(&text)
        .with_context(|| format!("failed to load the password file {file}"))?;
    if entries.is_empty() || entries.values().any(String::is_empty) {
        bail!("the password file {file} needs at least one line, and USER=PASSWORD in each");
    }
    let mut users = Users::default();
    entries
        .into_iter()
        .for_each(|(user, password)| users.add(&user, Secret::new(password)));
    Ok(users)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_listens_where_it_advertises() {
        let listener = |pairs: &[(&str, &str)]| {
            let properties = pairs
                .iter()
                .map(|(key, value)| (format!("rest.advertised.{key}"), (*value).to_owned()))
                .collect();
            RestConfig(&properties).default_listener()
        };
        let name = ("host.name", "worker-1");
        assert_eq!(
            [listener(&[name]), listener(&[name, ("port", "8083")])],
            ["http://:8083"; 2]
        );
        let local = [
            listener(&[]),
            listener(&[name, ("port", "80")]),
            listener(&[name, ("listener", "https")]),
        ];
        assert_eq!(local, ["http://localhost:8083"; 3]);
    }

    #[test]
    fn only_required_client_certificates_count_as_authentication() {
        let requires = |text: &str| {
            let pairs = text.split(' ').filter_map(|pair| pair.split_once('='));
            let properties = pairs
                .map(|(key, value)| (key.to_owned(), value.to_owned()))
                .collect();
            RestConfig(&properties)
                .requires_certificates(TLS_PREFIX)
                .ok()
        };
        assert_eq!(
            [
                "ssl.client.auth=required",
                "listeners.https.ssl.client.auth=REQUIRED"
            ]
            .map(requires),
            [Some(true); 2]
        );

        let open = [
            "",
            "listeners.https.ssl.client.auth=requested",
            "ssl.client.auth=required listeners.https.ssl.client.auth=none",
        ];
        assert_eq!(open.map(requires), [Some(false); 3]);
        assert_eq!(
            requires("ssl.client.auth=required listeners.https.ssl.keystore.type=PEM"),
            None
        );
    }
}
