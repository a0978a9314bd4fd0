//! A listener's SASL mechanisms and the server side of the exchange. Source: `SaslChannelBuilder`.
//!
//! Differs: SCRAM and OAUTHBEARER need no JAAS config. If GSSAPI setup fails, a listener with other
//! mechanisms starts without it.

use std::fmt;
use std::sync::Arc;

use super::gssapi::server::{AcceptedClient, GssapiServer, HandshakeStep};
use super::mechanism::{GSSAPI, Mechanism};
use super::oauthbearer::{self, TokenResult};
use super::plain::PlainServer;
use super::scram::server::{Challenged, ScramServer};
use super::step::{Refusal, Step};
use super::user_store::UserStore;
use super::users::Users;
use crate::delegation_token::TokenKey;
use crate::jaas::{self, JaasContext, LoginModule};
use crate::oauth::strimzi;
use crate::oauth::validator::Validator;
use crate::settings::{SettingError, Settings};
use crate::{java_class, os_random};

const ENABLED_MECHANISMS: &str = "sasl.enabled.mechanisms";

/// The SASL authenticator for one listener.
#[derive(Clone)]
pub struct SaslServer {
    mechanisms: Vec<(&'static str, Authenticator)>,
    warnings: Vec<String>,
}

#[derive(Clone)]
enum Authenticator {
    Gssapi(Arc<GssapiServer>),
    Plain(Arc<PlainServer>),
    Scram(Arc<ScramServer>),
    OAuthBearer(Arc<Validator>),
}

enum ConfiguredMechanism {
    Ready(Authenticator),
    /// OAUTHBEARER, before its JWKS is loaded.
    AwaitsKeys(LoginModule),
}

/// Validates the SASL settings of `listener` for the next restart, without contacting an issuer.
pub fn check_mechanisms(settings: &Settings, listener: &str) -> Result<(), SettingError> {
    let prepared = SaslServer {
        mechanisms: Vec::new(),
        warnings: Vec::new(),
    }
    .configure_mechanisms(settings, listener)?;
    let mut with_keys = prepared
        .iter()
        .filter(|(_, prepared)| matches!(prepared, ConfiguredMechanism::AwaitsKeys(_)));
    with_keys.try_for_each(|(name, _)| Validator::check_source(&settings.of_mechanism(name)))
}

impl SaslServer {
    /// Reads the properties of `listener`. For OAUTHBEARER it loads the issuer's keys, and keeps
    /// them current until the server and its exchanges are dropped.
    pub async fn new(settings: &Settings, listener: &str) -> Result<SaslServer, SettingError> {
        let mut server = SaslServer {
            mechanisms: Vec::new(),
            warnings: Vec::new(),
        };
        for (name, prepared) in server.configure_mechanisms(settings, listener)? {
            let checker = match prepared {
                ConfiguredMechanism::Ready(checker) => checker,
                ConfiguredMechanism::AwaitsKeys(module) => {
                    let validator = Validator::new(&settings.of_mechanism(name), &module).await?;
                    if validator.is_unsecured() {
                        server.warnings.push(
                            "OAUTHBEARER accepts tokens without a signature: anybody can log in as \
                             any user"
                                .to_owned(),
                        );
                    }
                    Authenticator::OAuthBearer(Arc::new(validator))
                }
            };
            server.mechanisms.push((name, checker));
        }

        Ok(server)
    }

    fn configure_mechanisms(
        &mut self,
        settings: &Settings,
        listener: &str,
    ) -> Result<Vec<(&'static str, ConfiguredMechanism)>, SettingError> {
        let mut names = settings.list(ENABLED_MECHANISMS);
        if names.is_empty() {
            names.push(GSSAPI);
        }

        let has_others = names.iter().any(|name| *name != GSSAPI);
        let mut all = Vec::new();
        for name in names {
            let mechanism = Mechanism::parse(name)
                .map_err(|problem| settings.error(ENABLED_MECHANISMS, problem))?;
            match self.prepare(mechanism, settings, listener) {
                Ok(prepared) => all.push((mechanism.name(), prepared)),
                Err(error) if name == GSSAPI && has_others => self
                    .warnings
                    .push(format!("GSSAPI is not offered: {error}")),
                Err(error) if settings.text(ENABLED_MECHANISMS).is_none() => {
                    return Err(SettingError(format!(
                        "{ENABLED_MECHANISMS} is not set, so listener {listener} offers GSSAPI: \
                         {error}"
                    )));
                }
                Err(error) => return Err(error),
            }
        }

        Ok(all)
    }

    /// Sets up one mechanism of a listener. OAUTHBEARER is not ready until its keys are loaded.
    fn prepare(
        &mut self,
        mechanism: Mechanism,
        of_listener: &Settings,
        listener: &str,
    ) -> Result<ConfiguredMechanism, SettingError> {
        let settings = &of_listener.of_mechanism(mechanism.name());

        // Strimzi's validator checks the other configured classes itself.
        if mechanism != Mechanism::OAuthBearer || !strimzi::broker::is_handler_configured(settings)
        {
            for property in [
                java_class::SERVER_HANDLER,
                java_class::LOGIN,
                java_class::LOGIN_HANDLER,
            ] {
                // Fails if the class is not supported.
                property.read(settings)?;
            }
        }

        let context = match mechanism {
            Mechanism::Gssapi => JaasContext::for_kerberos(settings, Some(listener))?,
            _ => JaasContext::load_for_listener(settings, listener)?,
        };

        let property = settings.prefixed(jaas::PROPERTY);
        if settings.text(jaas::PROPERTY).is_some()
            && settings.prefixed_text(jaas::PROPERTY).is_none()
        {
            self.warnings.push(format!(
                "{} is ignored: a node reads {property}",
                settings.name(jaas::PROPERTY)
            ));
        }

        Ok(ConfiguredMechanism::Ready(match mechanism {
            Mechanism::Gssapi => Authenticator::Gssapi(Arc::new(GssapiServer::new(
                of_listener,
                &context,
                &mut self.warnings,
            )?)),
            Mechanism::Plain => {
                let server = PlainServer::new(
                    &context.module(jaas::PLAIN_MODULE),
                    UserStore::load(settings)?,
                );
                let no_users = format!(
                    "no users for PLAIN: set {property}={} required user_NAME=\"PASSWORD\";",
                    jaas::PLAIN_MODULE
                );
                if context.modules.is_empty() && !server.has_users() {
                    return Err(SettingError(format!("listener {listener} has {no_users}")));
                }

                if !server.has_users() {
                    self.warnings.push(no_users);
                }
                Authenticator::Plain(Arc::new(server))
            }
            Mechanism::Scram(mechanism) => Authenticator::Scram(Arc::new(ScramServer::new(
                mechanism,
                TokenKey::from_settings(settings),
            ))),
            Mechanism::OAuthBearer => {
                self.warnings
                    .extend(Validator::check_expected_claims(settings)?);
                return Ok(ConfiguredMechanism::AwaitsKeys(
                    context.module(jaas::OAUTH_MODULE),
                ));
            }
        }))
    }

    /// Returns the names of the enabled mechanisms.
    pub fn mechanisms(&self) -> Vec<&'static str> {
        self.mechanisms.iter().map(|(name, _)| *name).collect()
    }

    /// Returns warnings about the settings. The caller adds the listener's name.
    pub fn warnings(&self) -> Vec<String> {
        self.warnings.clone()
    }

    /// Starts a SASL exchange. Returns `None` if `mechanism` is not enabled.
    pub fn begin(&self, mechanism: &str) -> Option<ServerExchange> {
        let (mechanism, checker) = self
            .mechanisms
            .iter()
            .find(|(name, _)| *name == mechanism)?;
        Some(ServerExchange {
            mechanism,
            state: State::Begun(checker.clone()),
            uses_metadata: matches!(checker, Authenticator::Scram(_)),
        })
    }
}

impl fmt::Debug for SaslServer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("SaslServer")
            .field(&self.mechanisms())
            .finish()
    }
}

/// The server side of one SASL exchange.
pub struct ServerExchange {
    mechanism: &'static str,
    state: State,
    uses_metadata: bool,
}

enum State {
    Begun(Authenticator),
    AwaitsProof(Arc<ScramServer>, Challenged),
    AwaitsAcknowledgement(Refusal),
    HasTicket(Box<AcceptedClient>),
    Ended,
}

impl ServerExchange {
    /// Processes the client's next SASL message.
    pub fn step(&mut self, message: &[u8], users: &dyn Users, now_ms: i64) -> Step {
        self.advance(message, users, now_ms)
            .unwrap_or_else(Step::Refused)
    }

    fn advance(&mut self, message: &[u8], users: &dyn Users, now_ms: i64) -> Result<Step, Refusal> {
        match std::mem::replace(&mut self.state, State::Ended) {
            State::Begun(Authenticator::Gssapi(server)) => {
                Ok(self.apply_gssapi_step(server.accept(message)?))
            }
            State::HasTicket(accepted) => Ok(self.apply_gssapi_step(accepted.step(message)?)),
            State::Begun(Authenticator::Plain(server)) => {
                let (step, uses_metadata) = server.check(message, users)?;
                self.uses_metadata = uses_metadata;
                Ok(step)
            }
            State::Begun(Authenticator::Scram(server)) => {
                let nonce = os_random::nonce()
                    .map_err(|reason| Refusal::invalid_credentials(self.mechanism, reason))?;
                let challenged = server.challenge(message, users, &nonce)?;
                Ok(self.challenge(
                    challenged.challenge.clone(),
                    State::AwaitsProof(server, challenged),
                ))
            }
            State::Begun(Authenticator::OAuthBearer(validator)) => Ok(
                match oauthbearer::validate_client_message(&validator, message, now_ms)? {
                    TokenResult::Accepted(login) => Step::Done {
                        reply: Vec::new(),
                        login,
                    },
                    TokenResult::BadToken(refusal) => {
                        self.challenge(refusal.told.clone(), State::AwaitsAcknowledgement(refusal))
                    }
                },
            ),
            State::AwaitsProof(server, challenged) => {
                server.verify(&challenged, message, users, now_ms)
            }
            State::AwaitsAcknowledgement(refusal) => Err(refusal),
            State::Ended => Err(Refusal::invalid_credentials(
                self.mechanism,
                "unexpected message from the client after authentication",
            )),
        }
    }

    fn challenge(&mut self, challenge: String, next: State) -> Step {
        self.state = next;
        Step::Challenge(challenge.into_bytes())
    }

    fn apply_gssapi_step(&mut self, progress: HandshakeStep) -> Step {
        match progress {
            HandshakeStep::Challenge(challenge, accepted) => {
                self.state = State::HasTicket(accepted);
                Step::Challenge(challenge)
            }
            HandshakeStep::Done(login) => Step::Done {
                reply: Vec::new(),
                login,
            },
        }
    }

    /// Returns whether the completed login used a password or a token from the metadata.
    pub fn uses_metadata(&self) -> bool {
        self.uses_metadata
    }

    /// Returns the failure that the next step will report, since some clients disconnect first.
    pub fn pending_refusal(&self) -> Option<&Refusal> {
        match &self.state {
            State::AwaitsAcknowledgement(refusal) => Some(refusal),
            _ => None,
        }
    }
}

impl fmt::Debug for ServerExchange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ServerExchange")
            .field(&self.mechanism)
            .finish()
    }
}
