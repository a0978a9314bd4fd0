//! Decides whether a broker accepts a token. Sources: `BrokerJwtValidator` with jose4j's
//! `JwtConsumer`, `OAuthBearerUnsecuredValidatorCallbackHandler`.
//!
//! Differs:
//! - Signatures are required unless the unsecured handler is configured. Kafka verifies them only
//!   if both its validator handler and a JWKS are configured.
//! - A signed token's scope is ignored. Kafka only rejects blank and duplicate scopes.

use serde_json::Value;

use super::jwt::Jwt;
use super::key_source::{JWKS_URL, KeySource};
use super::strimzi;
use crate::jaas::{self, LoginModule};
use crate::java_class::{self, JWT_VALIDATOR, SERVER_HANDLER, UNSECURED_VALIDATOR};
use crate::quote::quote;
use crate::settings::{SettingError, Settings};

const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
const UNVERIFIED_AUDIENCE: &str = "sasl.oauthbearer.allow.unverified.audience";
const UNVERIFIED_ISSUER: &str = "sasl.oauthbearer.allow.unverified.issuer";

/// The user name and expiry time of a valid token.
pub(crate) struct ValidatedToken {
    pub(crate) name: String,
    pub(crate) expires_at_ms: i64,
}

pub(crate) struct BadToken {
    /// The JSON error status to send to the client.
    pub(crate) status: String,
    pub(crate) reason: String,
}

impl From<String> for BadToken {
    fn from(reason: String) -> BadToken {
        BadToken {
            status: r#"{"status":"invalid_token"}"#.to_owned(),
            reason,
        }
    }
}

pub(crate) struct Validator {
    subject_claim: String,
    clock_skew_ms: i64,
    rules: Rules,
}

enum Rules {
    Signed(SignedTokenRules),
    Unsecured(UnsecuredTokenRules),
    Strimzi(strimzi::broker::Rules),
}

struct SignedTokenRules {
    keys: KeySource,
    /// Empty only with `allow.unverified.audience`, which accepts any `aud` claim, or none.
    audiences: Vec<String>,
    issuer: Option<String>,
}

struct UnsecuredTokenRules {
    scope_claim: String,
    required_scopes: Vec<String>,
}

impl Validator {
    pub(crate) async fn new(
        settings: &Settings,
        module: &LoginModule,
    ) -> Result<Validator, SettingError> {
        // Only rejects an unsupported class.
        JWT_VALIDATOR.read(settings)?;
        if strimzi::broker::is_handler_configured(settings) {
            let rules = Rules::Strimzi(strimzi::broker::Rules::new(settings, module).await?);
            return Ok(Validator {
                subject_claim: String::new(),
                clock_skew_ms: 0,
                rules,
            });
        }

        if SERVER_HANDLER.read(settings)? == Some(UNSECURED_VALIDATOR) {
            return Validator::unsecured(module)
                .map_err(|problem| settings.error(jaas::PROPERTY, problem));
        }

        Validator::check_source(settings)?;
        Ok(Validator {
            subject_claim: settings
                .text("sasl.oauthbearer.sub.claim.name")
                .unwrap_or("sub")
                .to_owned(),
            clock_skew_ms: i64::from(
                settings.number("sasl.oauthbearer.clock.skew.seconds", 30u32)?,
            ) * 1000,
            rules: Rules::Signed(SignedTokenRules {
                keys: KeySource::start(settings, module).await?,
                audiences: settings
                    .list(AUDIENCE)
                    .into_iter()
                    .map(str::to_owned)
                    .collect(),
                issuer: settings.text(ISSUER).map(str::to_owned),
            }),
        })
    }

    /// Checks that a JWKS is configured, unless the handler does not require that property.
    pub(crate) fn check_source(settings: &Settings) -> Result<(), SettingError> {
        let has_source =
            strimzi::broker::is_handler_configured(settings) || settings.text(JWKS_URL).is_some();
        if has_source || SERVER_HANDLER.read(settings)? == Some(UNSECURED_VALIDATOR) {
            return Ok(());
        }
        let handler = settings.prefixed(SERVER_HANDLER.key);
        let class = java_class::full_name(UNSECURED_VALIDATOR);
        Err(SettingError(format!(
            "OAUTHBEARER needs the issuer's keys: set {JWKS_URL} (or, to accept unsigned tokens in \
             a test, {handler}={class})"
        )))
    }

    /// Requires an expected audience and issuer. Returns a warning for each that is waived.
    pub(crate) fn check_expected_claims(settings: &Settings) -> Result<Vec<String>, SettingError> {
        let mut warnings = Vec::new();
        if settings.text(JWKS_URL).is_none()
            || strimzi::broker::is_handler_configured(settings)
            || SERVER_HANDLER.read(settings)? == Some(UNSECURED_VALIDATOR)
        {
            return Ok(warnings);
        }

        for (claim, expected_key, allow_unverified_key) in [
            ("audience", AUDIENCE, UNVERIFIED_AUDIENCE),
            ("issuer", ISSUER, UNVERIFIED_ISSUER),
        ] {
            let is_allowed = settings.boolean(allow_unverified_key, false)?;
            if !settings.list(expected_key).is_empty() {
                continue;
            }

            if !is_allowed {
                return Err(SettingError(format!(
                    "OAUTHBEARER cannot verify the {claim} of tokens: set {expected_key} (or, to \
                     accept any {claim}, {allow_unverified_key}=true)"
                )));
            }
            warnings.push(format!(
                "OAUTHBEARER accepts tokens with any {claim}, because {expected_key} is not set"
            ));
        }

        Ok(warnings)
    }

    fn unsecured(module: &LoginModule) -> Result<Validator, &'static str> {
        let option = |name, default| {
            module
                .text(&format!("unsecuredValidator{name}"))
                .unwrap_or(default)
        };
        let skew: u32 = option("AllowableClockSkewMs", "0")
            .parse()
            .map_err(|_| "unsecuredValidatorAllowableClockSkewMs must be 0 or more")?;
        let rules = Rules::Unsecured(UnsecuredTokenRules {
            scope_claim: option("ScopeClaimName", "scope").to_owned(),
            required_scopes: option("RequiredScope", "")
                .split_whitespace()
                .map(str::to_owned)
                .collect(),
        });

        Ok(Validator {
            subject_claim: option("PrincipalClaimName", "sub").to_owned(),
            clock_skew_ms: skew.into(),
            rules,
        })
    }

    pub(crate) fn is_unsecured(&self) -> bool {
        matches!(self.rules, Rules::Unsecured(_))
    }

    pub(crate) fn validate(&self, token: &str, now_ms: i64) -> Result<ValidatedToken, BadToken> {
        let jwt = Jwt::parse(token)?;
        // Strimzi's rules check everything. The others leave the name and the times to this
        // function, and differ in the claim that gives the start of validity.
        let start_claim = match &self.rules {
            Rules::Signed(rules) => rules.check(&jwt).map(|()| "nbf")?,
            Rules::Unsecured(rules) => rules.check(&jwt).map(|()| "iat")?,
            Rules::Strimzi(rules) => {
                return Ok(rules.check(&jwt, now_ms).map(|(name, expires_at_ms)| {
                    ValidatedToken {
                        name,
                        expires_at_ms,
                    }
                })?);
            }
        };

        let name = jwt
            .claim(&self.subject_claim)
            .and_then(Value::as_str)
            .map(|name| name.trim_matches(|c| c <= ' '));
        let name = name
            .filter(|name| !name.is_empty())
            .ok_or_else(|| missing_claim_message(&self.subject_claim))?;
        let expires_at_ms = jwt
            .time_ms("exp")?
            .ok_or_else(|| missing_claim_message("exp"))?;
        let starts_at_ms = jwt.time_ms(start_claim)?.unwrap_or(0);

        let problem = if now_ms - self.clock_skew_ms >= expires_at_ms {
            format!("expired {} s ago", (now_ms - expires_at_ms) / 1000)
        } else if now_ms + self.clock_skew_ms < starts_at_ms {
            format!(
                "is not valid for another {} s: compare the clocks",
                starts_at_ms.saturating_sub(now_ms) / 1000
            )
        } else if expires_at_ms < starts_at_ms.max(jwt.time_ms("iat")?.unwrap_or(0)) {
            "expires before it becomes valid".to_owned()
        } else {
            return Ok(ValidatedToken {
                name: name.to_owned(),
                expires_at_ms,
            });
        };

        Err(format!("the token of {} {problem}", quote(name)).into())
    }
}

impl SignedTokenRules {
    fn check(&self, jwt: &Jwt<'_>) -> Result<(), String> {
        self.keys.verify(jwt)?;
        jwt.time_ms("iat")?
            .ok_or_else(|| missing_claim_message("iat"))?;

        if let Some(expected) = &self.issuer {
            let issuer = jwt
                .claim("iss")
                .and_then(Value::as_str)
                .ok_or_else(|| missing_claim_message("iss"))?;
            if issuer != expected {
                return Err(format!(
                    "the token's issuer is {}, but {ISSUER} is {expected:?}",
                    quote(issuer)
                ));
            }
        }

        let audiences = jwt.strings("aud");
        match jwt.claim("aud") {
            _ if self.audiences.is_empty() => Ok(()),
            None => Err(missing_claim_message("aud")),
            Some(_)
                if self
                    .audiences
                    .iter()
                    .any(|expected| audiences.contains(&expected.as_str())) =>
            {
                Ok(())
            }
            Some(_) => Err(format!(
                "the token's audience is {}, which {AUDIENCE} does not list",
                quote(&audiences.join(","))
            )),
        }
    }
}

impl UnsecuredTokenRules {
    fn check(&self, jwt: &Jwt<'_>) -> Result<(), BadToken> {
        if jwt.algorithm() != "none" || !jwt.signature.is_empty() {
            return Err(
                "the token is signed, but the listener has the handler for unsecured tokens"
                    .to_owned()
                    .into(),
            );
        }

        let scopes = jwt.strings(&self.scope_claim);
        match self
            .required_scopes
            .iter()
            .find(|required| !scopes.iter().any(|scope| scope.trim() == *required))
        {
            Some(lacking) => Err(BadToken {
                status: format!(
                    r#"{{"status":"insufficient_scope", "scope":"[{}]"}}"#,
                    self.required_scopes.join(", ")
                ),
                reason: format!("the token lacks the scope {lacking}"),
            }),
            None => Ok(()),
        }
    }
}

fn missing_claim_message(claim: &str) -> String {
    format!("the token lacks the claim {claim}")
}
