//! A client's SASL credentials and its side of the exchange. Source: `SaslClientCallbackHandler`.
//!
//! Differs: librdkafka's `sasl.mechanisms`, `sasl.username` and `sasl.password` work too.

use std::fmt;
use std::sync::Arc;

use super::credential_error::CredentialError;
use super::gssapi::client::{GssapiClient, GssapiExchange};
use super::mechanism::{GSSAPI, Mechanism};
use super::msk_iam::{self, MskIam};
use super::oauth_login::OAuthLogin;
use super::password_command::{Password, PasswordCommand};
use super::scram::client::{ScramClient, ScramExchange};
use super::{gssapi, oauthbearer, plain};
use crate::command::{self, PASSWORD_COMMAND, TOKEN_COMMAND};
use crate::jaas::{self, JaasContext, LoginModule};
use crate::oauth::strimzi;
use crate::oauth::token_source::{TokenCallback, TokenSource};
use crate::quote::quote;
use crate::renewal::FetchFuture;
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::{java_class, os_random};

/// A SASL authenticator. A client's connections share one instance and its cached credentials.
#[derive(Clone)]
pub struct SaslClient {
    mechanism: &'static str,
    credentials: Credentials,
}

#[derive(Clone)]
enum Credentials {
    Gssapi(Arc<GssapiClient>),
    Plain { user: String, password: Secret },
    Scram(Arc<ScramClient>),
    OAuthBearer(Arc<OAuthLogin>),
    PasswordCommand(Arc<PasswordCommand>),
    MskIam(Arc<MskIam>),
}

impl SaslClient {
    /// Creates a SASL client from client properties, without any network I/O.
    pub fn new(settings: &Settings) -> Result<SaslClient, SettingError> {
        if SaslClient::lacks_mechanism(settings)? {
            return Err(SettingError(format!(
                "sasl.mechanism is not set, and its default {GSSAPI} has no Kerberos login"
            )));
        }

        let name = settings
            .text("sasl.mechanism")
            .or(settings.text("sasl.mechanisms"))
            .unwrap_or(GSSAPI);
        if let Some(iam) = MskIam::new(settings, name)? {
            let mechanism = if name == msk_iam::MECHANISM {
                msk_iam::MECHANISM
            } else {
                Mechanism::OAuthBearer.name()
            };
            return Ok(SaslClient {
                mechanism,
                credentials: Credentials::MskIam(Arc::new(iam)),
            });
        }

        let mechanism =
            Mechanism::parse(name).map_err(|problem| settings.error("sasl.mechanism", problem))?;
        if let Some(login) = password_command(mechanism, settings)? {
            check_classes(settings, false)?;
            return Ok(SaslClient {
                mechanism: mechanism.name(),
                credentials: Credentials::PasswordCommand(Arc::new(login)),
            });
        }

        if mechanism == Mechanism::Gssapi {
            return SaslClient::from_jaas(
                mechanism,
                settings,
                &JaasContext::for_kerberos(settings, None)?,
            );
        }

        let context = match librdkafka_login(settings)? {
            Some(module) => JaasContext {
                modules: vec![module],
            },
            None => JaasContext::load_for_client(settings)?,
        };
        SaslClient::from_jaas(mechanism, settings, &context)
    }

    /// Creates an OAUTHBEARER client whose tokens come from `callback`, whatever other source the
    /// properties name.
    pub fn with_token_callback(
        settings: &Settings,
        callback: TokenCallback,
    ) -> Result<SaslClient, SettingError> {
        let module = JaasContext::load_for_client(settings)?.module(jaas::OAUTH_MODULE);
        let tokens = TokenSource::from_callback(callback, settings)?;
        let login = OAuthLogin::with_tokens(tokens, settings, &module)?;

        Ok(SaslClient {
            mechanism: Mechanism::OAuthBearer.name(),
            credentials: Credentials::OAuthBearer(Arc::new(login)),
        })
    }

    /// Returns whether neither `sasl.mechanism` nor credentials for the default, GSSAPI, are set.
    pub fn lacks_mechanism(settings: &Settings) -> Result<bool, SettingError> {
        Ok(settings
            .text("sasl.mechanism")
            .or(settings.text("sasl.mechanisms"))
            .is_none()
            && !gssapi::client::is_configured(settings)?)
    }

    /// Creates the SASL client for inter-node connections, from the properties of `listener`.
    pub fn of_node(
        settings: &Settings,
        listener: &str,
        mechanism: &str,
    ) -> Result<SaslClient, SettingError> {
        let settings = settings.of_mechanism(mechanism);
        command::reject_in_node_config(&settings)?;
        let mechanism = Mechanism::parse(mechanism).map_err(|problem| {
            SettingError(format!(
                "invalid inter-node SASL mechanism on listener {listener}: {problem}"
            ))
        })?;
        if mechanism == Mechanism::Gssapi {
            let context = JaasContext::for_kerberos(&settings, Some(listener))?;
            // Require a JAAS module, so that a node never uses the Kerberos tickets of its OS user.
            gssapi::options::module(&settings, &context)?;
            return SaslClient::from_jaas(mechanism, &settings, &context);
        }
        SaslClient::from_jaas(
            mechanism,
            &settings,
            &JaasContext::load_for_listener(&settings, listener)?,
        )
    }

    /// Returns the user and password with which a node logs in to `listener` by PLAIN or SCRAM.
    pub fn password_of_node(
        settings: &Settings,
        listener: &str,
        mechanism: &str,
    ) -> Result<(String, Secret), SettingError> {
        let settings = settings.of_mechanism(mechanism);
        let context = JaasContext::load_for_listener(&settings, listener)?;
        let class = if mechanism == "PLAIN" {
            jaas::PLAIN_MODULE
        } else {
            jaas::SCRAM_MODULE
        };

        Account::find(&settings, &context, class).map(|account| (account.user, account.password))
    }

    fn from_jaas(
        mechanism: Mechanism,
        settings: &Settings,
        context: &JaasContext,
    ) -> Result<SaslClient, SettingError> {
        let is_strimzi = mechanism == Mechanism::OAuthBearer && strimzi::client::is_named(settings);
        check_classes(settings, is_strimzi)?;

        let credentials = match mechanism {
            Mechanism::Gssapi => {
                Credentials::Gssapi(Arc::new(GssapiClient::new(settings, context)?))
            }
            Mechanism::Plain => {
                let Account { user, password, .. } =
                    Account::find(settings, context, jaas::PLAIN_MODULE)?;
                Credentials::Plain { user, password }
            }
            Mechanism::Scram(mechanism) => {
                let Account {
                    user,
                    password,
                    is_token,
                } = Account::find(settings, context, jaas::SCRAM_MODULE)?;
                Credentials::Scram(Arc::new(ScramClient::new(
                    mechanism, user, password, is_token,
                )))
            }
            Mechanism::OAuthBearer => {
                let module = context.module(jaas::OAUTH_MODULE);
                Credentials::OAuthBearer(Arc::new(OAuthLogin::new(settings, module)?))
            }
        };

        Ok(SaslClient {
            mechanism: mechanism.name(),
            credentials,
        })
    }

    pub fn mechanism(&self) -> &'static str {
        self.mechanism
    }

    /// Returns the user of a fixed PLAIN or SCRAM password. A token does not name its owner.
    pub fn user(&self) -> Option<&str> {
        match &self.credentials {
            Credentials::Plain { user, .. } => Some(user.as_str()),
            Credentials::Scram(client) if !client.is_token => Some(client.user.as_str()),
            _ => None,
        }
    }

    /// Prefetches credentials, since a passphrase prompt could exceed the connection timeout.
    pub fn prepare(&self, now_ms: i64) -> FetchFuture<'_, ()> {
        Box::pin(async move {
            match &self.credentials {
                Credentials::PasswordCommand(command) => command.password(now_ms).await.map(drop),
                Credentials::OAuthBearer(login) if login.tokens.is_slow() => {
                    login.tokens.token(now_ms).await.map(drop)
                }
                Credentials::MskIam(iam) => iam.credentials(now_ms).await.map(drop),
                _ => Ok(()),
            }
        })
    }

    /// Starts a SASL exchange and returns the initial message. OAUTHBEARER may fetch a token first.
    /// Fails for mechanisms that need the broker's host name; use the client library for those.
    pub async fn begin(&self, now_ms: i64) -> Result<(ClientExchange, Vec<u8>), String> {
        self.begin_for_host("", now_ms)
            .await
            .map_err(|failure| failure.reason)
    }

    /// Starts a SASL exchange. `host` is the broker's unresolved host name, or empty if unknown.
    pub async fn begin_for_host(
        &self,
        host: &str,
        now_ms: i64,
    ) -> Result<(ClientExchange, Vec<u8>), CredentialError> {
        let (state, message) = match &self.credentials {
            Credentials::Gssapi(client) => {
                let (exchange, message) = Box::pin(client.begin(host)).await?;
                (State::Gssapi(exchange), message)
            }
            Credentials::Plain { user, password } => {
                (State::SentPassword, plain::client_message(user, password))
            }
            Credentials::Scram(client) => {
                let (exchange, message) = client.begin(os_random::nonce()?);
                (State::Scram(exchange), message)
            }
            Credentials::OAuthBearer(login) => {
                // Boxed so that the HTTP client does not inflate every connection's future.
                (
                    State::SentToken,
                    oauthbearer::client_message(
                        &Box::pin(login.tokens.token(now_ms)).await?,
                        &login.extensions,
                    )?,
                )
            }
            Credentials::PasswordCommand(command) => match command.password(now_ms).await? {
                Password::Plain { user, password } => {
                    (State::SentPassword, plain::client_message(&user, &password))
                }
                Password::Scram(client) => {
                    let (exchange, message) = client.begin(os_random::nonce()?);
                    (State::Scram(exchange), message)
                }
            },
            Credentials::MskIam(iam) if self.mechanism == msk_iam::MECHANISM => {
                (State::SentSignature, iam.message(host, now_ms).await?)
            }
            Credentials::MskIam(iam) => (
                State::SentToken,
                oauthbearer::client_message(&iam.token(host, now_ms).await?, &Secret::new(""))?,
            ),
        };

        Ok((ClientExchange(state), message))
    }
}

impl fmt::Debug for SaslClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SaslClient")
            .field(&self.mechanism())
            .finish()
    }
}

/// Rejects configured Java classes for which ottla has no equivalent.
fn check_classes(settings: &Settings, is_strimzi: bool) -> Result<(), SettingError> {
    let properties = [java_class::CLIENT_HANDLER, java_class::LOGIN];
    properties
        .into_iter()
        .chain((!is_strimzi).then_some(java_class::LOGIN_HANDLER))
        .try_for_each(|class| class.read(settings).map(drop))
}

/// Reads `sasl.password.command`, and rejects commands that `mechanism` cannot use.
fn password_command(
    mechanism: Mechanism,
    settings: &Settings,
) -> Result<Option<PasswordCommand>, SettingError> {
    let (usable_command, scram) = match mechanism {
        Mechanism::Plain => (Some(PASSWORD_COMMAND), None),
        Mechanism::Scram(scram) => (Some(PASSWORD_COMMAND), Some(scram)),
        _ => (
            (mechanism == Mechanism::OAuthBearer && !strimzi::client::is_named(settings))
                .then_some(TOKEN_COMMAND),
            None,
        ),
    };
    command::reject_unused(settings, usable_command)?;
    PasswordCommand::new(settings, scram)
}

/// Builds a login module from `sasl.username` and `sasl.password`, unless JAAS is configured.
fn librdkafka_login(settings: &Settings) -> Result<Option<LoginModule>, SettingError> {
    match [jaas::PROPERTY, "sasl.username", "sasl.password"].map(|key| settings.text(key)) {
        [Some(_), ..] | [_, None, None] => Ok(None),
        [_, Some(user), Some(password)] => {
            let options = [("username", user), ("password", password)]
                .map(|(key, value)| (key.to_owned(), Secret::new(value)));
            Ok(Some(LoginModule {
                class: jaas::PLAIN_MODULE.to_owned(),
                options: options.into(),
            }))
        }
        _ => Err(SettingError(
            "only one of sasl.username and sasl.password is set: set both".to_owned(),
        )),
    }
}

struct Account {
    user: String,
    password: Secret,
    is_token: bool,
}

impl Account {
    /// Finds the user name and password in the `class` module or, as in Java, in any other.
    fn find(
        settings: &Settings,
        context: &JaasContext,
        class: &str,
    ) -> Result<Account, SettingError> {
        [&context.module(class)]
            .into_iter()
            .chain(&context.modules)
            .find_map(Account::from_module)
            .ok_or_else(|| {
                let property = settings.prefixed(jaas::PROPERTY);
                SettingError(format!(
                    "the login needs a user name and a password: set {property}={class} required \
                     username=\"NAME\" password=\"PASSWORD\";"
                ))
            })
    }

    fn from_module(module: &LoginModule) -> Option<Account> {
        let option = |key| {
            module
                .options
                .get(key)
                .filter(|value| !value.expose().is_empty())
        };
        let is_token = module
            .text("tokenauth")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        Some(Account {
            user: option("username")?.expose().to_owned(),
            password: option("password")?.clone(),
            is_token,
        })
    }
}

/// The client side of one SASL exchange.
pub struct ClientExchange(State);

enum State {
    Gssapi(Box<GssapiExchange>),
    SentPassword,
    Scram(ScramExchange),
    SentSignature,
    SentToken,
    TokenRefused(String),
}

impl ClientExchange {
    /// Processes the broker's reply. Returns the next message, or `None` once authenticated.
    pub fn step(&mut self, reply: &[u8]) -> Result<Option<Vec<u8>>, String> {
        match &mut self.0 {
            State::Gssapi(exchange) => exchange.step(reply),
            State::Scram(exchange) => exchange.step(reply),
            State::SentToken if !reply.is_empty() => {
                self.0 = State::TokenRefused(quote(&String::from_utf8_lossy(reply)));
                Ok(Some(oauthbearer::SEPARATOR.into()))
            }
            State::SentSignature => msk_iam::check_reply(reply).map(|()| None),
            State::SentPassword | State::SentToken => Ok(None),
            State::TokenRefused(status) => Err(format!("the broker refused the token: {status}")),
        }
    }

    /// Records an authentication failure and returns whether a retry may succeed.
    pub fn note_refusal(&self) -> bool {
        matches!(&self.0, State::Gssapi(exchange) if exchange.note_refusal())
    }
}

impl fmt::Debug for ClientExchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ClientExchange").finish_non_exhaustive()
    }
}

/// Returns the user and password of a PLAIN or SCRAM client. Runs its password command, if any.
pub async fn user_and_password(mut settings: Settings) -> Result<Option<(String, String)>, String> {
    let mechanism = settings
        .text("sasl.mechanism")
        .or(settings.text("sasl.mechanisms"))
        .unwrap_or_default();
    if mechanism != "PLAIN" && !mechanism.starts_with("SCRAM-") {
        return Ok(None);
    }
    // PLAIN's only message consists of the two, wherever they are configured.
    settings.set("sasl.mechanism", "PLAIN");
    let (_, message) = SaslClient::new(&settings)
        .map_err(|error| error.0)?
        .begin(0)
        .await?;
    let message = String::from_utf8_lossy(&message);
    Ok(message
        .trim_start_matches('\0')
        .split_once('\0')
        .map(|(user, password)| (user.to_owned(), password.to_owned())))
}
