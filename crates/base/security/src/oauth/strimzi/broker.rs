//! Checks signed tokens as Strimzi's `JaasServerOauthValidatorCallbackHandler` does. Sources: its
//! `JWTSignatureValidator` and `PrincipalExtractor`.
//!
//! Unlike Kafka, Strimzi allows no clock skew, does not require `iat`, ignores `nbf`, and checks
//! the audience only if configured. Environment variables override the JAAS config.

use std::time::Duration;

use serde_json::Value;

use super::client;
use super::options::{BROKER_OPTIONS, EnvPrecedence, Options, UNSUPPORTED};
use crate::jaas::LoginModule;
use crate::java_class::{LOGIN, LOGIN_HANDLER, SERVER_HANDLER};
use crate::oauth::jwt::Jwt;
use crate::oauth::key_source::{JWKS_URL, JwksLocation, KeySource, RefreshTiming};
use crate::quote::quote;
use crate::settings::{SettingError, Settings};

const HANDLER: &str = "io.strimzi.kafka.oauth.server.JaasServerOauthValidatorCallbackHandler";

pub(crate) fn is_handler_configured(settings: &Settings) -> bool {
    settings.text(SERVER_HANDLER.key) == Some(HANDLER)
}

pub(in crate::oauth) struct Rules {
    keys: KeySource,
    issuer: Option<String>,
    audience: Option<String>,
    checks_type: bool,
    /// The candidate user name claims, each with a prefix to prepend to the name.
    names: Vec<(String, String)>,
}

impl Rules {
    pub(in crate::oauth) async fn new(
        settings: &Settings,
        module: &LoginModule,
    ) -> Result<Rules, SettingError> {
        // These are read only to reject unsupported classes.
        LOGIN.read(settings)?;
        if !client::is_named(settings) {
            LOGIN_HANDLER.read(settings)?;
        }

        let options = Options::read(
            settings,
            module,
            &[BROKER_OPTIONS, UNSUPPORTED],
            EnvPrecedence::Wins,
        )?;

        if let Some(name) = UNSUPPORTED
            .split(' ')
            .find(|name| options.text(name).is_some())
        {
            return Err(options.error(
                name,
                "is not supported: ottla checks a token by its signature, issuer, audience and \
                 type",
            ));
        }

        // Only the default value of these options is supported.
        let defaults = [
            ("access.token.is.jwt", true),
            ("enable.metrics", false),
            ("fail.fast", true),
            ("jwks.ignore.key.use", false),
            ("force.jsonpath.username.extraction", false),
        ];

        defaults
            .into_iter()
            .try_for_each(|(name, default)| options.require(name, default))?;
        let required = |name, why| {
            options
                .text(name)
                .map(str::to_owned)
                .ok_or_else(|| options.error(name, &format!("is missing: {why}")))
        };
        let url = required(
            "jwks.endpoint.uri",
            "set it to the URL of the issuer's keys",
        )?;
        let issuer = match options.flag("check.issuer", true)? {
            true => Some(required(
                "valid.issuer.uri",
                "set it, or oauth.check.issuer=false",
            )?),
            false => options.text("valid.issuer.uri").map(str::to_owned),
        };

        let audience = options
            .flag("check.audience", false)?
            .then(|| required("client.id", "oauth.check.audience needs it"))
            .transpose()?;
        let checks_type = options.flag("check.access.token.type", true)?;
        let names = username_claims(&options)?;
        let timing = refresh_timing(&options)?;
        let (mut settings, module) = options.to_kafka_settings(settings, module)?;
        settings.set(JWKS_URL, url);

        let mut location = JwksLocation::new(&settings, &module)?;
        if let JwksLocation::Http(endpoint, _) = &mut location {
            options.configure_endpoint(endpoint)?;
        }

        let keys = KeySource::load(location, timing)
            .await
            .map_err(|problem| options.error("jwks.endpoint.uri", &format!("fails: {problem}")))?;
        Ok(Rules {
            keys,
            issuer,
            audience,
            checks_type,
            names,
        })
    }

    /// Validates the claims, and returns the user name and expiry time.
    pub(in crate::oauth) fn check(
        &self,
        jwt: &Jwt<'_>,
        now_ms: i64,
    ) -> Result<(String, i64), String> {
        let lacks = |claim: &str| format!("the token lacks the claim {claim}");
        let text = |claim: &str| jwt.claim(claim).and_then(Value::as_str);
        if !jwt.header.get("kid").is_some_and(Value::is_string) {
            return Err("the token's header names no key (kid)".to_owned());
        }

        self.keys.verify(jwt)?;
        let expires_at_ms = jwt.time_ms("exp")?.ok_or_else(|| lacks("exp"))?;
        if now_ms >= expires_at_ms {
            return Err(format!(
                "the token expired {} s ago",
                (now_ms - expires_at_ms) / 1000
            ));
        }

        if let Some(expected) = self
            .issuer
            .as_deref()
            .filter(|expected| text("iss") != Some(expected))
        {
            return Err(format!(
                "the token's issuer is {}, but oauth.valid.issuer.uri is {expected:?}",
                quote(text("iss").unwrap_or_default())
            ));
        }

        if self.checks_type
            && !jwt
                .claim("typ")
                .or(jwt.claim("token_type"))
                .is_some_and(|kind| kind == "Bearer")
        {
            return Err(
                "the token's claim typ is not Bearer; if the issuer sets none, use \
                 oauth.check.access.token.type=false"
                    .to_owned(),
            );
        }

        if let Some(expected) = &self.audience
            && !jwt.strings("aud").contains(&expected.as_str())
        {
            return Err(format!(
                "the token's audience does not include {expected:?}, which is oauth.client.id"
            ));
        }

        for (claim, prefix) in &self.names {
            match jwt.claim(claim) {
                Some(Value::String(name)) if !name.is_empty() => {
                    return Ok((format!("{prefix}{name}"), expires_at_ms));
                }
                Some(Value::Number(name)) => return Ok((format!("{prefix}{name}"), expires_at_ms)),
                _ => {}
            }
        }

        Err(lacks(
            &self
                .names
                .iter()
                .map(|(claim, _)| claim.as_str())
                .collect::<Vec<_>>()
                .join(" or "),
        ))
    }
}

/// Returns the claims that may hold the user's name, in order of preference, each with the prefix
/// to put before its value.
fn username_claims(options: &Options) -> Result<Vec<(String, String)>, SettingError> {
    let mut names = Vec::new();
    for (claim, prefix) in [
        ("username.claim", "username.prefix"),
        ("fallback.username.claim", "fallback.username.prefix"),
    ] {
        match options.text(claim) {
            Some(name) if name.starts_with('[') => {
                return Err(
                    options.error(claim, "is not supported with a path: use a top-level claim")
                );
            }
            Some(_) if names.is_empty() && claim != "username.claim" => {
                return Err(options.error(claim, "needs oauth.username.claim"));
            }
            Some(name) => names.push((
                name.to_owned(),
                options.raw(prefix).unwrap_or_default().to_owned(),
            )),
            None if options.text(prefix).is_some() => {
                return Err(options.error(prefix, &format!("needs oauth.{claim}")));
            }
            None => {}
        }
    }

    Ok(if names.is_empty() {
        vec![("sub".to_owned(), String::new())]
    } else {
        names
    })
}

fn refresh_timing(options: &Options) -> Result<RefreshTiming, SettingError> {
    let seconds = |name, default| match options.number(name)?.unwrap_or(default) {
        0 => Err(options.error(name, "must be at least 1")),
        seconds => Ok(Duration::from_secs(seconds.into())),
    };
    let interval = seconds("jwks.refresh.seconds", 300)?;
    let max_age = seconds("jwks.expiry.seconds", 360)?;
    if max_age < interval + Duration::from_secs(60) {
        return Err(options.error(
            "jwks.expiry.seconds",
            "must be at least 60 more than oauth.jwks.refresh.seconds",
        ));
    }
    Ok(RefreshTiming {
        interval,
        pause: seconds("jwks.refresh.min.pause.seconds", 1)?,
        max_age,
    })
}
