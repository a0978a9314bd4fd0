//! Derives a co-located service's security and advertised host from the node's effective settings.
//!
//! A service connects to Kafka as the node does to other brokers. Its users are those of a listener
//! with PLAIN or SCRAM, and its port has that listener's certificate.
//!
//! Invariant: a service that inherits the node's permissions never offers them to a client that the
//! brokers would not admit.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use anyhow::bail;
use ottla_control_plane::config::{Endpoint, SecurityProtocol};
use ottla_security::acl::{ALLOW_EVERYONE_IF_NO_ACL_FOUND, SUPER_USERS};
use ottla_security::certificates::ADMIN;
use ottla_security::os_random::random_password;
use ottla_security::sasl::{NODE_USER, SaslClient};
use ottla_security::secret::Secret;
use ottla_security::settings::Settings;
use ottla_security::text_file::read_text;
use ottla_service::cluster_users::with_user_credentials;
use ottla_service::colocated::{Security, ServiceContext};

use super::{ChosenService, Host, first_host, has_registry};

type Properties = BTreeMap<String, String>;

const CONSOLE: &str = "ui";
const MECHANISM: &str = "sasl.mechanism.inter.broker.protocol";
const PASSWORD_MECHANISMS: [&str; 3] = ["PLAIN", "SCRAM-SHA-512", "SCRAM-SHA-256"];
const REGISTRY_USER: &str = "ksql.schema.registry.basic.auth.user.info";
/// The inherited TLS settings.
const TLS_KEYS: [&str; 15] = [
    "ssl.certificate.location",
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.endpoint.identification.algorithm",
    "ssl.key.location",
    "ssl.key.password",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.keystore.password",
    "ssl.keystore.type",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
    "ssl.truststore.password",
    "ssl.truststore.type",
];
/// A key and its certificate in two files, as in a secret of Kubernetes.
const KEY_FILES: [&str; 2] = ["ssl.key.location", "ssl.certificate.location"];

/// Returns whether a TLS setting is about the node's own certificate.
fn is_own_certificate(key: &str) -> bool {
    key.starts_with("ssl.key") || KEY_FILES.contains(&key)
}

fn pick(settings: &Settings, keys: &[&str]) -> Properties {
    keys.iter()
        .filter_map(|key| Some(((*key).to_owned(), settings.raw(key)?.to_owned())))
        .collect()
}

/// Returns a password that only this node's services accept, for a node that has none.
fn local_password() -> anyhow::Result<Secret> {
    static PASSWORD: LazyLock<Result<String, String>> = LazyLock::new(random_password);
    PASSWORD
        .clone()
        .map(Secret::new)
        .map_err(anyhow::Error::msg)
}

impl Host<'_> {
    /// Sets what a service inherits in `context`. `chosen` are all services of the node.
    pub(super) fn configure(
        &self,
        service: &ChosenService,
        chosen: &[ChosenService],
        context: &mut ServiceContext,
    ) -> anyhow::Result<()> {
        let Some(inter_broker) = self.listeners().next() else {
            return Ok(());
        };
        let host = first_host(self.address(inter_broker));
        let is_loopback = ["localhost", "[::1]"].contains(&host) || host.starts_with("127.");
        if service.is_listed || !is_loopback {
            context.broker_host = Some(host.to_owned());
        }

        let is_secured =
            |listener: &Endpoint| listener.security_protocol != SecurityProtocol::Plaintext;
        let in_container = context.in_container;
        let has_own_connection = |service: &ChosenService| {
            service.sets(&["security.protocol", "bootstrap.servers"], in_container)
        };
        let is_explicit = service.is_listed || self.certificates.is_some();
        let is_console = service.colocated.name == CONSOLE;
        let has_other_login = service
            .properties
            .get("login")
            .is_some_and(|login| login != "password");

        let inherits = if is_explicit {
            self.listeners().any(is_secured)
        } else if is_console && (chosen.iter().any(has_own_connection) || has_other_login) {
            false
        } else {
            // A service of `--with` uses the first listener or its own settings, if that can work.
            is_secured(&self.config.advertised_listeners[0]) && !has_own_connection(service)
        };
        if inherits && let Err(error) = self.inherit(service, chosen, inter_broker, context) {
            if is_explicit || !is_console {
                return Err(error);
            }
            // The console starts without a broker, as it did in earlier releases.
            tracing::warn!("the console cannot reach the broker: {error}");
        }

        // A certificate of the service's own is for the machine's name.
        if !service.is_listed && service.sets(&["ssl.keystore."], in_container) {
            context.broker_host = None;
        }
        Ok(())
    }

    pub(super) fn has_generated_certificates(&self) -> bool {
        self.listeners()
            .all(|listener| self.generated_authority(listener).is_some())
    }

    /// Sets the service's credentials, certificates and access rules from those of the node.
    fn inherit(
        &self,
        service: &ChosenService,
        chosen: &[ChosenService],
        inter_broker: &Endpoint,
        context: &mut ServiceContext,
    ) -> anyhow::Result<()> {
        // The first listener that checks passwords, and its SASL mechanism.
        let users = self
            .listeners()
            .find_map(|listener| Some((listener, self.password_mechanism(listener)?)));
        let users_listener = users.map(|(listener, _)| listener);
        // The generated password of `--secure` is a super user's, whatever the other listeners are.
        let service_listener = users_listener
            .filter(|_| self.certificates.is_some())
            .unwrap_or(inter_broker);

        let mut client = self.client(service_listener)?;
        let login = if service_listener.security_protocol.uses_sasl() {
            let (mechanism, user, password) = self.login(service_listener)?;
            client = with_user_credentials(&client, &user, &password, mechanism);
            Some((user, password))
        } else {
            let login = users_listener.and_then(|listener| self.login(listener).ok());
            login.map(|(_, user, password)| (user, password))
        };

        let name = service.colocated.name;
        let mut logins = Properties::new();
        let service_sets = |keys: &[&str]| service.sets(keys, context.in_container);
        if let Some((listener, mechanism)) = users {
            logins = self.client(listener)?;
            logins.insert("sasl.mechanism".to_owned(), mechanism.to_owned());
            logins.insert(
                "bootstrap.servers".to_owned(),
                self.address(listener).to_owned(),
            );
        } else if name != CONSOLE
            && (self.config.authorizer.is_some() || self.asks_for_certificates(service_listener))
            && !service_sets(&["authentication.password.file", "authentication.method"])
        {
            bail!(
                "no listener has PLAIN or SCRAM, so the service cannot check its users; add one to \
                 listeners, or set {name}.authentication.password.file"
            );
        }

        // Another node's registry gets the forwarded writes, and knows only the cluster's users.
        let is_alone = self.config.quorum_voters().count() <= 1
            && self
                .config
                .settings()
                .text("controller.quorum.bootstrap.servers")
                .is_none();
        if name == "sql"
            && users.is_some()
            && login.is_none()
            && !is_alone
            && has_registry(chosen)
            && !service_sets(&[REGISTRY_USER, "ksql.schema.registry.url"])
        {
            bail!(
                "the node has no password with which queries could register schemas; set \
                 sql.{REGISTRY_USER}=USER:PASSWORD"
            );
        }

        let (user, password) = match login {
            Some(login) => login,
            None => (NODE_USER.to_owned(), local_password()?),
        };

        // `tls` has the settings for the service's own port, and `trust` those for a client.
        let mut tls = Properties::new();
        let mut trust = Properties::new();
        let mut candidates = users_listener.into_iter().chain(self.listeners());
        if let Some(listener) = candidates.find(|listener| listener.security_protocol.uses_tls()) {
            tls = self.tls(listener, false)?;
            trust = self.tls(listener, true)?;
            trust.retain(|key, _| !is_own_certificate(key));
            if service_sets(&["ssl.keystore."]) {
                tls.retain(|key, _| !KEY_FILES.contains(&key.as_str()));
            }
            context.broker_host = Some(first_host(self.address(listener)).to_owned());
        }

        self.address(service_listener)
            .clone_into(&mut context.bootstrap_servers);
        context.security = Some(Security {
            client,
            logins,
            tls,
            trust,
            rules: self.access_rules(),
            user,
            password,
        });
        Ok(())
    }

    /// Returns the settings with which a service authorizes its users.
    fn access_rules(&self) -> Properties {
        let mut rules = pick(
            &self.config.settings(),
            &[SUPER_USERS, ALLOW_EVERYONE_IF_NO_ACL_FOUND],
        );
        if self.config.authorizer.is_none() && self.certificates.is_none() {
            rules.insert(ALLOW_EVERYONE_IF_NO_ACL_FOUND.to_owned(), "true".to_owned());
        }
        rules
    }

    /// Returns the advertised listeners, beginning with the inter-broker listener.
    fn listeners(&self) -> impl Iterator<Item = &Endpoint> {
        let all = &self.config.advertised_listeners;
        let name = &self.config.inter_broker_listener_name;
        all.iter()
            .filter(move |endpoint| endpoint.listener.eq_ignore_ascii_case(name))
            .chain(all)
    }

    fn address(&self, listener: &Endpoint) -> &str {
        self.addresses
            .get(&listener.listener)
            .map_or(self.bootstrap_servers, String::as_str)
    }

    fn settings(&self, listener: &Endpoint) -> Settings {
        self.config.settings().of_listener(&listener.listener)
    }

    fn asks_for_certificates(&self, listener: &Endpoint) -> bool {
        self.settings(listener)
            .text("ssl.client.auth")
            .is_some_and(|value| !value.eq_ignore_ascii_case("none"))
    }

    /// Returns a mechanism with which the listener checks passwords, if it has one.
    fn password_mechanism(&self, listener: &Endpoint) -> Option<&'static str> {
        let settings = self.settings(listener);
        let enabled = settings.list("sasl.enabled.mechanisms");
        PASSWORD_MECHANISMS
            .into_iter()
            .find(|mechanism| listener.security_protocol.uses_sasl() && enabled.contains(mechanism))
    }

    /// Returns the mechanism, user and password with which the node logs in to a listener.
    fn login(&self, listener: &Endpoint) -> anyhow::Result<(&'static str, String, Secret)> {
        let settings = self.settings(listener);
        let named = settings.text(MECHANISM).unwrap_or("GSSAPI");
        let Some(mechanism) = PASSWORD_MECHANISMS
            .into_iter()
            .find(|known| *known == named)
        else {
            bail!(
                "{MECHANISM} is {named}, but a service inherits only PLAIN, SCRAM or a \
                 certificate; start it with --with, and set its own security.protocol and sasl.*"
            );
        };

        // Under `--secure`, an overridden entry may list a generated password without using it.
        let entry = settings.text("plain.sasl.jaas.config").unwrap_or_default();
        let generated = [NODE_USER, ADMIN].into_iter().find_map(|user| {
            let password = self.certificates?.password(user)?;
            (mechanism == "PLAIN" && entry.contains(password.expose()))
                .then(|| (user.to_owned(), password.clone()))
        });
        let (user, password) = match generated {
            Some(login) => login,
            None => SaslClient::password_of_node(&settings, &listener.listener, mechanism)?,
        };
        Ok((mechanism, user, password))
    }

    /// Returns the properties of a client of the listener, without a password.
    fn client(&self, listener: &Endpoint) -> anyhow::Result<Properties> {
        let protocol = listener.security_protocol;
        let mut client = Properties::new();
        if protocol.uses_tls() {
            client = self.tls(listener, true)?;
        }
        if !self.asks_for_certificates(listener) {
            client.retain(|key, _| !is_own_certificate(key));
        }

        client.insert("security.protocol".to_owned(), protocol.name().to_owned());
        Ok(client)
    }

    /// Returns a listener's TLS settings, for a port or for a client.
    fn tls(&self, listener: &Endpoint, is_for_client: bool) -> anyhow::Result<Properties> {
        let settings = self.settings(listener);
        let mut tls = pick(&settings, &TLS_KEYS);
        if let Some(file) = settings.text("ssl.ca.location")
            && Path::new(file).is_file()
        {
            tls.insert("ssl.truststore.location".to_owned(), file.to_owned());
        }

        // A generated certificate needs its own CA, which an overridden truststore may lack.
        if let Some(file) = self.generated_authority(listener) {
            let (key, value) = if is_for_client {
                (
                    "ssl.truststore.certificates",
                    read_text(&file).map_err(anyhow::Error::msg)?,
                )
            } else {
                ("ssl.truststore.location", file.display().to_string())
            };
            tls.retain(|key, _| !key.starts_with("ssl.truststore."));
            tls.insert("ssl.truststore.type".to_owned(), "PEM".to_owned());
            tls.insert(key.to_owned(), value);
        }
        Ok(tls)
    }

    /// Returns the file of the CA of `--secure`, if the listener has the generated certificate.
    fn generated_authority(&self, listener: &Endpoint) -> Option<PathBuf> {
        let folder = self.certificates?.server_folder();
        let settings = self.settings(listener);
        Path::new(settings.text("ssl.keystore.location")?)
            .starts_with(&folder)
            .then(|| folder.join("ca.pem"))
    }
}
