//! One principal's connections to the cluster and its services.
//!
//! Invariant: a logged-in user's clients never use the console's own credentials.
//! Invariant: if the console is read-only, every client rejects changes, from any route.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::conn::AuthenticationError;
use ottla_client_core::{
    Admin, ChangeGuard, ClientConfig, ClientConfigBuilder, ClientError, ClientKind, Cluster,
    Consumer, Producer, Profile, discard_on_drop,
};
use ottla_serdes_core::{Registry, RegistryConfig, SerdesError, URL, USER_INFO};
use ottla_service::cluster_users::{LOGIN_CACHE_TTL, mechanisms, with_user_credentials};
use ottla_sql_topics::consumer_config;
use ottla_wire::common::clock::SystemClock;
use ottla_wire::common::escape::shell_word;
use tokio::sync::{Mutex, OnceCell, Semaphore};

use crate::problem::{Cause, Problem, Result};
use crate::rest::{RestClient, WriteAccess};
use crate::settings::{Credentials, Properties, Service, Settings};

const CLIENT_ID: &str = "ottla-console";
const READ_ONLY: &str = "this console is read-only";
/// How long a request waits for the password recheck, so that it does not hang in an outage.
const LOGIN_CHECK_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_QUERIES: usize = 2;

pub(crate) struct Clients {
    pub(crate) settings: Arc<Settings>,
    /// The user's credentials, or `None` for the console's own clients.
    pub(crate) login: Option<Credentials>,
    pub(crate) queries: Arc<Semaphore>,
    properties: Properties,
    admin: OnceCell<Admin>,
    login_checked: Mutex<Instant>,
    is_revoked: Arc<AtomicBool>,
    registry: Option<(Registry, RestClient)>,
    connect: Option<RestClient>,
    sql: Option<RestClient>,
}

pub(crate) fn registry_client(
    service: &Service,
    login: Option<&Credentials>,
) -> std::result::Result<Registry, SerdesError> {
    let mut properties: Properties = service
        .trust
        .iter()
        .map(|(key, value)| (format!("schema.registry.{key}"), value.clone()))
        .collect();
    properties.extend([
        (URL.to_owned(), service.url.clone()),
        ("max.retries".to_owned(), "1".to_owned()),
    ]);

    if let Some(Credentials { user, password }) = login {
        properties.insert(
            "basic.auth.credentials.source".to_owned(),
            "USER_INFO".to_owned(),
        );
        properties.insert(
            USER_INFO.to_owned(),
            format!("{user}:{}", password.expose()),
        );
    }

    Ok(Registry::new(RegistryConfig::new(&properties)?, None))
}

impl Clients {
    /// Returns the console's own clients. They connect when they are first used.
    pub(crate) fn new_for_console(settings: &Arc<Settings>) -> Clients {
        Clients::new(
            settings,
            None,
            settings.client.clone(),
            settings.registry.as_ref().map(|(own, _)| own.clone()),
        )
    }

    /// Creates a user's clients without verifying the password.
    pub(crate) fn from_credentials(
        settings: &Arc<Settings>,
        login: &Credentials,
        mechanism: &str,
    ) -> Result<Clients> {
        let of_user = |(console_client, service): &(Registry, Service)| {
            registry_client(service, Some(login))
                .map(|client| client.ignoring_rules(console_client.ignores_rules()))
        };
        let registry = settings.registry.as_ref().map(of_user).transpose()?;
        Ok(Clients::new(
            settings,
            Some(login.clone()),
            with_user_credentials(&settings.client, &login.user, &login.password, mechanism),
            registry,
        ))
    }

    fn new(
        settings: &Arc<Settings>,
        login: Option<Credentials>,
        properties: Properties,
        registry: Option<Registry>,
    ) -> Clients {
        let rest = |name, service: &Service| {
            RestClient::new(name, service, login.as_ref().or(service.own_login.as_ref()))
        };
        Clients {
            registry: registry.zip(
                settings
                    .registry
                    .as_ref()
                    .map(|(_, service)| rest("the schema registry", service)),
            ),
            connect: settings
                .connect
                .as_ref()
                .map(|service| rest("Kafka Connect", service)),
            sql: settings
                .sql
                .as_ref()
                .map(|service| rest("the SQL server", service)),
            settings: Arc::clone(settings),
            queries: Arc::new(Semaphore::new(MAX_QUERIES)),
            admin: OnceCell::new(),
            login_checked: Mutex::new(Instant::now()),
            is_revoked: Arc::default(),
            properties,
            login,
        }
    }

    /// Returns the flags that connect a command to this cluster, with a leading space.
    pub(crate) fn cli_flags(&self) -> String {
        let Settings {
            profile,
            given_flags,
            ..
        } = &*self.settings;
        let servers = shell_word(self.settings.bootstrap_servers());
        match (&self.login, profile) {
            (Some(_), _) => {
                format!(" --bootstrap-server {servers} --command-config client.properties")
            }
            (None, Some(profile)) => format!(" --profile {}{given_flags}", shell_word(profile)),
            (None, None) => format!(" --bootstrap-server {servers}{given_flags}"),
        }
    }

    /// Returns the flags that connect a command to a service. The credentials and the CA come from
    /// the console's profile, or from a logged-in user's current profile.
    pub(crate) fn service_flags(&self, name: &str, url: &str) -> String {
        let profile = self
            .settings
            .profile
            .as_ref()
            .filter(|_| self.login.is_none());
        format!(
            " --{name} {}{}",
            shell_word(url),
            profile
                .map(|profile| format!(" --profile {}", shell_word(profile)))
                .unwrap_or_default()
        )
    }

    /// Returns a user's clients if the brokers accept the password.
    pub(crate) async fn log_in(settings: &Arc<Settings>, login: &Credentials) -> Result<Clients> {
        let mut refusal = None;
        for mechanism in mechanisms(&settings.client) {
            let mut clients = Clients::from_credentials(settings, login, mechanism)?;
            let error =
                match Cluster::connect(&clients.config(ClientKind::Admin, &[])?, CLIENT_ID).await {
                    Ok(cluster) => {
                        clients.admin = OnceCell::from(Admin::new(cluster));
                        return Ok(clients);
                    }
                    Err(error) => error,
                };

            match error.authentication() {
                Some(AuthenticationError::Login(_)) => {
                    refusal = Some(
                        Cause::Login
                            .because("the brokers refuse this user or password")
                            .advise("check both, and try again"),
                    );
                }
                // A rejected password is the more useful error, so this one never replaces it.
                Some(AuthenticationError::Mechanism(_)) => {
                    _ = refusal.get_or_insert_with(|| error.into())
                }
                _ => return Err(error.into()),
            }
        }

        Err(refusal.unwrap_or_else(|| {
            Cause::Login.because("the brokers do not support password authentication")
        }))
    }

    /// Rechecks the password on a new connection, because open ones outlast a change of it.
    pub(crate) async fn check_login(&self) -> Result<()> {
        self.check_login_if_older(LOGIN_CACHE_TTL).await
    }

    /// Fails if the brokers no longer accept the user's password. They are asked again only if the
    /// last check is at least `age` old.
    pub(crate) async fn check_login_if_older(&self, age: Duration) -> Result<()> {
        let mut checked = self.login_checked.lock().await;
        if self.login.is_some() && checked.elapsed() >= age {
            let config = self.config(ClientKind::Admin, &[])?;
            let is_revoked = Arc::clone(&self.is_revoked);
            // The task outlives the timeout, so a late refusal is still recorded.
            let check = tokio::spawn(async move {
                match Cluster::connect(&config, CLIENT_ID).await {
                    Ok(cluster) => cluster.close(),
                    Err(error) => {
                        is_revoked.fetch_or(
                            matches!(error.authentication(), Some(AuthenticationError::Login(_))),
                            Ordering::Relaxed,
                        );
                    }
                }
            });
            let _ = tokio::time::timeout(LOGIN_CHECK_TIMEOUT, check).await;
            *checked = Instant::now();
        }

        if self.is_revoked() {
            Err(Cause::Login.because("the brokers no longer accept your password"))
        } else {
            Ok(())
        }
    }

    pub(crate) fn is_revoked(&self) -> bool {
        self.is_revoked.load(Ordering::Relaxed)
    }

    /// Builds a client config. `own` holds properties set by the console itself.
    pub(crate) fn config(&self, kind: ClientKind, own: &[(&str, &str)]) -> Result<ClientConfig> {
        let config = self.builder(kind, own).build().map_err(ClientError::from)?;
        Ok(if kind == ClientKind::Producer {
            config
        } else {
            config.with_call_timeout(self.settings.call_timeout)
        })
    }

    /// Starts a client config from the principal's properties and `overrides`. On a read-only
    /// console, its guard rejects every change.
    fn builder(&self, kind: ClientKind, overrides: &[(&str, &str)]) -> ClientConfigBuilder {
        let read_only_guard = self
            .settings
            .is_read_only
            .then(|| ChangeGuard::new(|_| Err(READ_ONLY.to_owned())));
        let profile = Profile {
            guard: read_only_guard.or_else(|| self.settings.guard.clone()),
            ..Profile::default()
        };
        let mut properties = self.properties.clone();
        properties.retain(|key, _| key != "group.id" && key != "transactional.id");
        overrides.iter().fold(
            ClientConfig::builder(kind)
                .profile(profile)
                .file(properties),
            |builder, (key, value)| builder.flag(*key, *value),
        )
    }

    pub(crate) async fn admin(&self) -> Result<&Admin> {
        let connect = || async {
            Ok(Admin::new(
                Cluster::connect(&self.config(ClientKind::Admin, &[])?, CLIENT_ID).await?,
            ))
        };
        self.admin.get_or_try_init(connect).await
    }

    /// Creates a consumer without a group, for an ad-hoc query.
    pub(crate) async fn consumer(&self) -> Result<Consumer> {
        let client_id = self
            .properties
            .get("client.id")
            .map_or(CLIENT_ID, String::as_str);
        // Limit the fetch size, because the consumer buffers one response per broker.
        let builder = self.builder(
            ClientKind::Consumer,
            &[("client.id", client_id), ("fetch.max.bytes", "8388608")],
        );
        let config = consumer_config(builder).map_err(ClientError::from)?;
        Ok(Consumer::new(&config.with_call_timeout(self.settings.call_timeout)).await?)
    }

    /// Creates a producer that never auto-creates topics.
    pub(crate) async fn producer(&self, transactional_id: Option<&str>) -> Result<Producer> {
        let mut own = vec![
            ("acks", "all"),
            ("buffer.memory", "33554432"),
            ("delivery.timeout.ms", "20000"),
            ("linger.ms", "5"),
            ("max.block.ms", "10000"),
            ("max.request.size", "20000000"),
            ("request.timeout.ms", "10000"),
        ];
        own.extend(transactional_id.map(|id| ("transactional.id", id)));
        let config = self.config(ClientKind::Producer, &own)?;
        let cluster = Cluster::connect(&config, CLIENT_ID).await?;
        let producer = Producer::start(&config, cluster, AutoCreate::Never, SystemClock::shared())?;
        Ok(discard_on_drop(producer))
    }

    pub(crate) fn require_writable(&self) -> Result<()> {
        if self.settings.is_read_only {
            Err(Cause::ReadOnly.because(READ_ONLY))
        } else {
            Ok(())
        }
    }

    /// Fails if the console is read-only, or if the service guard rejects this cluster.
    async fn allow_service_change(&self) -> Result<()> {
        self.require_writable()?;
        let Some(guard) = &self.settings.service_guard else {
            return Ok(());
        };
        let cluster_id = self
            .admin()
            .await?
            .cluster()
            .metadata()
            .cluster_id
            .clone()
            .unwrap_or_default();
        guard(&cluster_id).map_err(|reason| Cause::ReadOnly.because(reason))
    }

    pub(crate) fn registry(&self) -> Result<&Registry> {
        self.registry
            .as_ref()
            .map(|(registry, _)| registry)
            .ok_or_else(|| service_not_configured("a schema registry", "schema-registry"))
    }

    pub(crate) async fn writable_registry(&self) -> Result<&Registry> {
        self.allow_service_change().await?;
        if let Some((_, rest)) = self.registry.as_ref().filter(|_| self.login.is_some()) {
            rest.require_login_at("/subjects").await?;
        }
        self.registry()
    }

    pub(crate) async fn connect(&self) -> Result<&RestClient> {
        self.require_access(
            self.connect
                .as_ref()
                .ok_or_else(|| service_not_configured("Kafka Connect", "connect"))?,
            "/connectors",
        )
        .await
    }

    pub(crate) async fn sql(&self) -> Result<&RestClient> {
        self.require_access(
            self.sql
                .as_ref()
                .ok_or_else(|| service_not_configured("an SQL server", "sql"))?,
            "/status",
        )
        .await
    }

    async fn require_access<'a>(
        &self,
        rest: &'a RestClient,
        probe: &str,
    ) -> Result<&'a RestClient> {
        if self.login.is_some() {
            rest.require_login_at(probe).await?;
        }
        Ok(rest)
    }

    pub(crate) async fn write_access<'a>(&self, rest: &'a RestClient) -> Result<WriteAccess<'a>> {
        self.allow_service_change().await?;
        Ok(WriteAccess(rest))
    }

    pub(crate) fn require_connectors_allowed(&self) -> Result<()> {
        if self.settings.allows_connectors {
            return Ok(());
        }
        let problem = Cause::ReadOnly.because(
            "the configs of connectors name files and hosts, so this console does not change them",
        );
        Err(problem.advise(
            "start it with --allow-connectors, or beside a broker with --override \
             ui.allow.connectors=true",
        ))
    }
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.admin.get().inspect(|admin| admin.close());
    }
}

fn service_not_configured(what: &str, flag: &str) -> Problem {
    let advice = format!("run 'ottla serve --with all', or start 'ottla ui' with --{flag} URL");
    Cause::Absent
        .because(format!("this console was started without {what}"))
        .advise(advice)
}
