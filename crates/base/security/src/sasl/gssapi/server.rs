//! The server side of GSSAPI. Sources: `GssKrb5Server`, `SaslServerCallbackHandler`,
//! `DefaultKafkaPrincipalBuilder`, `KerberosError`.
//!
//! Invariant: a listener needs only its keytab and never contacts the KDC, so a KDC outage delays
//! neither startup nor connections.
//!
//! Differs: a principal matching no rule fails authentication. Kafka disconnects it afterwards.

use ottla_kerberos::{Acceptor, Context};

use super::client::refresh_settings;
use super::options::{self, ANY_PRINCIPAL, Options};
use super::short_namer::{RULES, ShortNamer};
use super::{NO_SECURITY_LAYER, allows_no_security_layer, krb5_conf};
use crate::jaas::JaasContext;
use crate::quote::quote;
use crate::sasl::mechanism::GSSAPI;
use crate::sasl::step::{Login, Refusal};
use crate::settings::{SettingError, Settings};

pub(crate) struct GssapiServer {
    acceptor: Acceptor,
    namer: ShortNamer,
    /// The service name that tickets must match when the principal is the wildcard.
    required_service: Option<String>,
}

pub(crate) struct AcceptedClient {
    context: Context,
    user: String,
    has_offered_layers: bool,
}

pub(crate) enum HandshakeStep {
    Challenge(Vec<u8>, Box<AcceptedClient>),
    Done(Login),
}

impl GssapiServer {
    /// Creates the server. `listener` holds the listener's settings, not scoped to a mechanism.
    pub(crate) fn new(
        listener: &Settings,
        context: &JaasContext,
        warnings: &mut Vec<String>,
    ) -> Result<GssapiServer, SettingError> {
        let settings = listener.of_mechanism(GSSAPI);
        let options = Options::from_jaas(&settings, context)?;
        let config = krb5_conf::load()?;
        let rules = if listener.raw(RULES).is_some() {
            listener.list(RULES)
        } else {
            vec!["DEFAULT"]
        };
        let namer = ShortNamer::parse(&rules, config.default_realm())
            .map_err(|problem| listener.error(RULES, problem))?;
        let keytab = options.keytab(&config)?.ok_or_else(|| {
            options::invalid("a listener needs a keytab; a ticket cache has no keys")
        })?;
        // An unbound listener accepts tickets for any principal of its service in the keytab.
        let is_unbound = options.principal.as_deref() == Some(ANY_PRINCIPAL);
        let principal = match options.principal(&config)? {
            None if !is_unbound => Some(options::sole_principal(&keytab)?),
            principal => principal,
        };
        let acceptor =
            Acceptor::new(config, principal, keytab).map_err(options::to_setting_error)?;

        if settings.prefixed_text(RULES).is_some() {
            warnings.push(format!(
                "{} is ignored, as in Kafka: a node reads {}",
                settings.name(RULES),
                listener.prefixed(RULES)
            ));
        }

        if !namer.has_applicable_rule() {
            warnings.push(format!(
                "nobody can log in with GSSAPI: add a RULE to {RULES}, or DEFAULT and a \
                 default_realm in krb5.conf"
            ));
        }

        Ok(GssapiServer {
            acceptor,
            namer,
            required_service: is_unbound.then_some(options.service),
        })
    }

    /// Processes the client's initial GSSAPI token.
    pub(crate) fn accept(&self, token: &[u8]) -> Result<HandshakeStep, Refusal> {
        // Closing the connection without an error message makes the client retry.
        let refusal = |error: ottla_kerberos::Error| {
            if error.is_retriable() {
                Refusal::new("", error.to_string())
            } else {
                auth_failure(error)
            }
        };

        let (context, proof) = self.acceptor.accept(token).map_err(refusal)?;
        if let Some(service) = &self.required_service
            && !context
                .service()
                .components()
                .first()
                .is_some_and(|first| first.eq_ignore_ascii_case(service))
        {
            return Err(auth_failure(format!(
                "the ticket is for {}, not for the service {service}",
                quote(&context.service().to_string())
            )));
        }

        let user = self
            .namer
            .short_name(context.client())
            .map_err(auth_failure)?;
        let accepted = Box::new(AcceptedClient {
            context,
            user,
            has_offered_layers: false,
        });

        match proof {
            Some(proof) => Ok(HandshakeStep::Challenge(proof, accepted)),
            None => accepted.step(&[]),
        }
    }
}

/// Validates the GSSAPI `settings` of `listener`, so that the next restart will not fail.
pub fn check_gssapi(settings: &Settings, listener: &str) -> Result<(), SettingError> {
    let of_mechanism = settings.of_mechanism(GSSAPI);
    GssapiServer::new(
        settings,
        &JaasContext::for_kerberos(&of_mechanism, Some(listener))?,
        &mut Vec::new(),
    )?;
    refresh_settings(&of_mechanism).map(drop)
}

impl AcceptedClient {
    /// Offers the security layers on the first call, and checks the choice on the second.
    pub(crate) fn step(mut self: Box<Self>, message: &[u8]) -> Result<HandshakeStep, Refusal> {
        if !self.has_offered_layers {
            if !message.is_empty() {
                return Err(auth_failure(
                    "expected an empty response from the client after mutual authentication",
                ));
            }
            self.has_offered_layers = true;
            let offer = self.context.wrap(&NO_SECURITY_LAYER);
            return Ok(HandshakeStep::Challenge(offer, self));
        }

        let client = quote(&self.context.client().to_string());
        if !allows_no_security_layer(&self.context.unwrap(message).map_err(auth_failure)?) {
            return Err(auth_failure(format!(
                "{client} requested a Kerberos security layer, which is not supported; use SASL_SSL"
            )));
        }

        // Like Kafka, ignore the trailing authorization id (librdkafka always sends `kafkaclient`).
        // The identity comes only from the ticket.
        tracing::debug!(
            "{client} authenticated with GSSAPI as {}",
            quote(&self.user)
        );
        Ok(HandshakeStep::Done(Login::from_user(&self.user)))
    }
}

fn auth_failure(reason: impl std::fmt::Display) -> Refusal {
    Refusal::invalid_credentials(GSSAPI, reason.to_string())
}
