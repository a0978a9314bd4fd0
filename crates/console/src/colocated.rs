//! Runs the console in the broker's process (`ottla serve --with ui`), as an ordinary client.

use anyhow::bail;
use ottla_cli::exit::one_line;
use ottla_serdes_core::RULES_DISABLED;
use ottla_service::colocated::{ColocatedService, RunningService, ServiceContext};
use ottla_service::endpoint::Pending;
use ottla_service::http_server::BindError;
use ottla_service::rest_config::keys::Keys;
use ottla_wire::common::config_providers;

use crate::clients::registry_client;
use crate::server;
use crate::settings::{self, CALL_TIMEOUT, DEFAULT_PORT, Login, Service, Settings};

pub const SERVICE: ColocatedService = ColocatedService {
    name: "ui",
    default_port: DEFAULT_PORT,
    stays_on_localhost: true,
    is_in_all: true,
    is_parallel: false,
    java_options: None,
    start: start_boxed,
};

#[inline(never)]
fn start_boxed(context: ServiceContext) -> Pending<'static, Result<RunningService, String>> {
    Box::pin(async {
        start(context)
            .await
            .map_err(|error| match error.downcast_ref() {
                Some(BindError::InUse(_)) => {
                    format!("{error}; stop it, or choose another port with --with ui=PORT")
                }
                _ => one_line(&error),
            })
    })
}

async fn start(context: ServiceContext) -> anyhow::Result<RunningService> {
    let ServiceContext {
        bootstrap_servers,
        listen,
        security,
        mut properties,
        token,
        ..
    } = context.clone();
    config_providers::resolve_strictly(&mut properties, |_| true)?;
    properties.retain(|key, _| !key.starts_with("config.providers"));
    let mut keys = Keys(properties);
    if keys.is_empty("read.only") {
        bail!("ui.read.only is empty, which would allow changes; it must be true or false");
    }
    let with_users = context.security_with_users();
    let login = match (keys.text("login").as_deref(), with_users) {
        (None | Some("password"), Some(_)) => Login::Password,
        (None | Some("token"), None) => Login::Token,
        (Some("none"), None) => Login::None,
        (Some(other), Some(_)) => {
            bail!(
                "ui.login is {other:?}, but the users of a secured node log in with their passwords"
            )
        }
        (Some(other), None) => bail!(
            "ui.login is {other:?}; it takes token or none, unless the console inherits a \
             listener with PLAIN or SCRAM, as with --secure"
        ),
    };

    let (mut client, mut tls, trust) = security
        .map(|security| (security.client, security.tls, security.trust))
        .unwrap_or_default();
    client.insert("bootstrap.servers".to_owned(), bootstrap_servers);
    // With a login, the console has no credentials of its own, so it cannot act as the node.
    let client = with_users.map_or(client, |security| security.logins.clone());

    let own_tls = keys.take(&|key| key.starts_with("ssl.").then_some(key));
    if own_tls.keys().any(|key| key.starts_with("ssl.keystore.")) {
        tls.retain(|key, _| !key.starts_with("ssl.key"));
    }
    tls.extend(own_tls);

    let sibling = |name: &str| Some(Service::new(&context.sibling(name)?, trust.clone(), None));
    let registry = sibling("schema-registry").transpose()?;
    let ignores_rules = keys.boolean(RULES_DISABLED)?.unwrap_or(false);
    let own_registry = registry
        .as_ref()
        .map(|service| registry_client(service, None))
        .transpose()?;
    let settings = Settings {
        endpoint: settings::endpoint(&listen, tls)?,
        login,
        origins: keys
            .list("origins")
            .unwrap_or_default()
            .iter()
            .map(|url| settings::origin_of(url))
            .collect::<anyhow::Result<_>>()?,
        call_timeout: CALL_TIMEOUT,
        profile: None,
        given_flags: String::new(),
        guard: None,
        service_guard: None,
        asks_first: false,
        is_read_only: keys.boolean("read.only")?.unwrap_or(false),
        is_profile_read_only: false,
        is_colocated: true,
        allows_connectors: keys.boolean("allow.connectors")?.unwrap_or(false),
        registry: own_registry
            .map(|own| own.ignoring_rules(ignores_rules))
            .zip(registry),
        connect: sibling("connect").transpose()?,
        sql: sibling("sql").transpose()?,
        client,
    };
    // Reading a key removes it, so any that remains is unknown.
    if let Some(key) = keys.0.keys().next() {
        bail!(
            "ui.{key} is unknown; the console has ui.login, ui.origins, ui.read.only, \
             ui.allow.connectors and ui.ssl.*"
        );
    }
    settings.check(
        "a listener with SASL_SSL, as with --secure",
        "--override ui.login=none",
    )?;
    server::start(settings, Vec::new(), token).await
}
