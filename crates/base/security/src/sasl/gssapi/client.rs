//! The client side of GSSAPI. Sources: `KerberosLogin`, `GssKrb5Client`,
//! `SaslClientAuthenticator.createSaslToken`.
//!
//! Differs: tickets are renewed in memory, while Kafka runs `kinit -R`. Mutual authentication is
//! required. A rejected ticket is replaced, so clients survive a broker key rotation.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ottla_kerberos::{Config, Context, Credential, Initiator, Login, RefreshPolicy, Source};
use parking_lot::{Mutex, MutexGuard};
use tokio::time::timeout;

use super::options::{
    self, ANY_PRINCIPAL, CredentialStore, KEYTAB, Options, PRINCIPAL, SERVICE_NAME,
};
use super::{NO_SECURITY_LAYER, allows_no_security_layer, host_name, krb5_conf};
use crate::jaas::{self, JaasContext};
use crate::quote::quote;
use crate::sasl::credential_error::CredentialError;
use crate::settings::{SettingError, Settings};

const KINIT_CMD: &str = "sasl.kerberos.kinit.cmd";

/// Shorter than the default timeout of a client's first connection, which is five seconds.
const KDC_TIMEOUT: Duration = Duration::from_secs(4);

/// A client's Kerberos tickets and per-broker authentication state.
pub(crate) struct GssapiClient {
    options: Options,
    sources: Vec<Source>,
    refresh: RefreshPolicy,
    state: Mutex<State>,
}

struct State {
    config: Arc<Config>,
    login: Login,
    has_had_ticket: bool,
    /// Cached reverse DNS names for broker IP addresses that the KDC does not know.
    names: BTreeMap<String, String>,
    /// The hosts that have accepted the last ticket.
    accepting_hosts: BTreeSet<String>,
}

/// Returns whether a client without `sasl.mechanism` has Kerberos settings.
pub(crate) fn is_configured(settings: &Settings) -> Result<bool, SettingError> {
    let context = JaasContext::for_kerberos(settings, None)?;
    let is_set = |key| settings.text(key).is_some();
    let has_other_login = !context.modules.is_empty() || is_set("sasl.password");
    Ok(!context.kerberos_modules().is_empty()
        || is_set(KEYTAB)
        || is_set(PRINCIPAL)
        || (is_set(SERVICE_NAME) && !has_other_login))
}

impl GssapiClient {
    /// Precedence: `sasl.jaas.config`, then librdkafka's properties, then the JAAS file.
    pub(crate) fn new(
        settings: &Settings,
        context: &JaasContext,
    ) -> Result<GssapiClient, SettingError> {
        let is_set = |key| settings.text(key).is_some();
        if is_set(jaas::PROPERTY)
            || !(context.modules.is_empty()
                || [KEYTAB, PRINCIPAL, "sasl.password"].into_iter().any(is_set))
        {
            return GssapiClient::from_jaas(settings, context);
        }
        check_kinit(settings)?;
        GssapiClient::from_options(settings, Options::from_properties(settings))
    }

    fn from_jaas(settings: &Settings, context: &JaasContext) -> Result<GssapiClient, SettingError> {
        let options = Options::from_jaas(settings, context)?;
        if options.only_accepts || options.principal.as_deref() == Some(ANY_PRINCIPAL) {
            return Err(options::invalid(
                "this JAAS entry only accepts logins; to log in, set a principal and \
                 isInitiator=true",
            ));
        }
        if options.cache.is_some() {
            check_kinit(settings)?;
        }
        GssapiClient::from_options(settings, options)
    }

    fn from_options(settings: &Settings, options: Options) -> Result<GssapiClient, SettingError> {
        let refresh = refresh_settings(settings)?;
        let config = krb5_conf::load()?;
        let sources = credential_sources(&options, &config)?;
        let login = Login::new(Arc::clone(&config), sources.clone(), refresh);
        let state = State {
            config,
            login,
            has_had_ticket: false,
            names: BTreeMap::new(),
            accepting_hosts: BTreeSet::new(),
        };
        Ok(GssapiClient {
            options,
            sources,
            refresh,
            state: Mutex::new(state),
        })
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    /// Starts a GSSAPI exchange with `host`, requesting a service ticket from the KDC if needed.
    pub(crate) async fn begin(
        self: &Arc<Self>,
        host: &str,
    ) -> Result<(Box<GssapiExchange>, Vec<u8>), CredentialError> {
        let host = host.trim_end_matches('.').to_lowercase();
        if host.is_empty() {
            return Err(CredentialError {
                reason: "GSSAPI needs the broker's host name".to_owned(),
                is_final: true,
            });
        }

        let login = self.login();
        let was_accepted = self.state().accepting_hosts.contains(&host);
        let ticket = self.ticket_with_timeout(&login, &host).await?;
        self.state().has_had_ticket = true;

        let line = format!(
            "{} is authenticating to {}",
            quote(&ticket.client().to_string()),
            quote(&ticket.service().to_string())
        );
        if self.options.is_verbose {
            tracing::info!("{line}");
        } else {
            tracing::debug!("{line}");
        }

        let (initiator, token) = Initiator::start(&ticket, true).map_err(to_credential_error)?;
        Ok((
            Box::new(GssapiExchange {
                client: Arc::clone(self),
                host,
                ticket,
                was_accepted,
                stage: Stage::AwaitsProof(initiator),
            }),
            token,
        ))
    }

    /// Returns the Kerberos login, recreating it if config refresh is on and krb5.conf has changed.
    fn login(&self) -> Login {
        let config = self.options.refreshes_config.then(krb5_conf::load);
        let mut state = self.state();
        match config {
            Some(Ok(config)) if config != state.config => {
                state.login = Login::new(Arc::clone(&config), self.sources.clone(), self.refresh);
                state.config = config;
            }
            Some(Err(error)) => {
                tracing::warn!("Failed to reload krb5.conf, keeping the previous one: {error}")
            }
            _ => {}
        }
        state.login.clone()
    }

    /// Requests a ticket, timing out before the connection does so that the error can blame the
    /// KDC. The request continues in the background for the next attempt.
    async fn ticket_with_timeout(
        self: &Arc<Self>,
        login: &Login,
        host: &str,
    ) -> Result<Credential, CredentialError> {
        let client = Arc::clone(self);
        let own_login = login.clone();
        let own_host = host.to_owned();
        let request = tokio::spawn(async move { client.ticket(&own_login, &own_host).await });
        if let Ok(Ok(result)) = timeout(KDC_TIMEOUT, request).await {
            return result;
        }
        // Try once more without waiting: the old ticket remains available during a renewal.
        timeout(Duration::ZERO, self.ticket(login, host))
            .await
            .unwrap_or_else(|_| {
                Err(format!(
                    "the KDC has not given a ticket within {KDC_TIMEOUT:?}; check that kinit works \
                     on this machine"
                )
                .into())
            })
    }

    /// Gets a service ticket for `host`. If the KDC refuses it for good, tries the name from a
    /// reverse lookup of the host, and remembers that name.
    async fn ticket(&self, login: &Login, host: &str) -> Result<Credential, CredentialError> {
        let service = &self.options.service;
        let known_name = self.state().names.get(host).cloned();
        let error = match login
            .service_ticket(service, known_name.as_deref().unwrap_or(host))
            .await
        {
            Err(error) if !error.is_retriable() => error,
            result => return result.map_err(to_credential_error),
        };

        if login.principal().await.is_err() {
            // As in Java, the error is retriable if the client ever had a ticket, since `kinit` may
            // fix it.
            return Err(CredentialError {
                reason: error.to_string(),
                is_final: !self.state().has_had_ticket,
            });
        }

        self.state().names.remove(host);
        let Some(name) = host_name::reverse_lookup(host).await else {
            return Err(to_credential_error(error));
        };

        let ticket = login
            .service_ticket(service, &name)
            .await
            .map_err(to_credential_error)?;
        self.state().names.insert(host.to_owned(), name);
        Ok(ticket)
    }
}

fn to_credential_error(error: ottla_kerberos::Error) -> CredentialError {
    CredentialError {
        reason: error.to_string(),
        is_final: !error.is_retriable(),
    }
}

/// As in Java, the ticket cache takes precedence over the keytab.
fn credential_sources(options: &Options, config: &Config) -> Result<Vec<Source>, SettingError> {
    let principal = options.principal(config)?;
    let mut sources = Vec::new();
    if let Some(cache) = &options.cache {
        let name = if let CredentialStore::Named(name) = cache {
            Some(name.clone())
        } else {
            None
        };
        sources.push(Source::Cache {
            name,
            principal: principal.clone(),
        });
    }

    if let Some(password) = &options.password {
        let principal = principal.clone().ok_or_else(|| {
            SettingError("sasl.password needs a principal: set sasl.username".to_owned())
        })?;
        sources.push(Source::Password {
            principal,
            password: password.expose().to_owned(),
        });
    }

    let from_keytab = options.keytab(config).and_then(|keytab| {
        let Some(keytab) = keytab else {
            return Ok(None);
        };
        let principal = principal.map_or_else(|| options::sole_principal(&keytab), Ok)?;
        keytab
            .check(&principal)
            .map_err(options::to_setting_error)?;
        Ok(Some(Source::Keytab { principal, keytab }))
    });

    match from_keytab {
        Ok(source) => sources.extend(source),
        // Only warn about a bad keytab, since Java does not open it while the cache has a ticket.
        Err(error) if !sources.is_empty() => {
            tracing::warn!("Only the ticket cache is used for Kerberos: {error}")
        }
        Err(error) => return Err(error),
    }

    Ok(sources)
}

pub(super) fn refresh_settings(settings: &Settings) -> Result<RefreshPolicy, SettingError> {
    let default = RefreshPolicy::default();
    let fraction = |key: &str, default: f64| match settings.number(key, default)? {
        value if (0.0..=1.0).contains(&value) => Ok(value),
        value => Err(settings.error(key, format!("{value} is not between 0 and 1"))),
    };
    let min_time_ms = settings.number(
        "sasl.kerberos.min.time.before.relogin",
        default.min_time_before_relogin.as_millis() as u64,
    )?;
    Ok(RefreshPolicy {
        window_factor: fraction(
            "sasl.kerberos.ticket.renew.window.factor",
            default.window_factor,
        )?,
        jitter: fraction("sasl.kerberos.ticket.renew.jitter", default.jitter)?,
        min_time_before_relogin: Duration::from_millis(min_time_ms),
    })
}

/// Rejects a kinit command that may do more than `kinit -R`, which the client emulates.
fn check_kinit(settings: &Settings) -> Result<(), SettingError> {
    match settings.text(KINIT_CMD) {
        Some(command) if command.contains(' ') || !Path::new(command).ends_with("kinit") => {
            Err(settings.error(
                KINIT_CMD,
                "ottla gets and renews tickets itself, and runs no command; remove the property",
            ))
        }
        _ => Ok(()),
    }
}

pub(crate) struct GssapiExchange {
    client: Arc<GssapiClient>,
    host: String,
    ticket: Credential,
    /// Whether the last login to this broker succeeded, so a failure suggests a key rotation.
    was_accepted: bool,
    stage: Stage,
}

enum Stage {
    AwaitsProof(Initiator),
    AwaitsOffer(Context),
    SentChoice,
    Ended,
}

impl GssapiExchange {
    /// Handles the broker's reply. Returns the next message, or `None` once authenticated.
    pub(crate) fn step(&mut self, reply: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match std::mem::replace(&mut self.stage, Stage::Ended) {
            Stage::AwaitsProof(initiator) => {
                self.stage = Stage::AwaitsOffer(
                    initiator
                        .finish(Some(reply))
                        .map_err(|error| error.to_string())?,
                );
                Ok(Some(Vec::new()))
            }
            Stage::AwaitsOffer(mut context) => {
                if !allows_no_security_layer(
                    &context.unwrap(reply).map_err(|error| error.to_string())?,
                ) {
                    return Err(
                        "the broker requires a Kerberos security layer, which is not supported; \
                         use SASL_SSL"
                            .to_owned(),
                    );
                }

                let choice = [
                    &NO_SECURITY_LAYER[..],
                    self.ticket.client().to_string().as_bytes(),
                ]
                .concat();
                self.client
                    .state()
                    .accepting_hosts
                    .insert(self.host.clone());
                self.stage = Stage::SentChoice;
                Ok(Some(context.wrap(&choice)))
            }
            Stage::SentChoice => Ok(None),
            Stage::Ended => {
                Err("unexpected message from the broker after authentication".to_owned())
            }
        }
    }

    /// Records an authentication failure and returns whether a new ticket may help.
    pub(crate) fn note_refusal(&self) -> bool {
        if !matches!(self.stage, Stage::AwaitsProof(_)) {
            return false;
        }
        let mut state = self.client.state();
        state.login.forget(&self.ticket);
        state.accepting_hosts.remove(&self.host);
        self.was_accepted
    }
}
