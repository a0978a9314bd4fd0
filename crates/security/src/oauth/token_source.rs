//! Provides the token for each login of a client. Sources: `OAuthBearerLoginCallbackHandler`,
//! `ExpiringCredentialRefreshingLogin`.
//!
//! Differs: the URL of the token endpoint is enough, without a handler class. The first login that
//! finds a token due renews it; Kafka has a thread for that.

use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::Mutex;
use tokio::time::timeout;

use super::retriever::{Retriever, TOKEN_URL, Token};
use super::unsecured::UnsecuredLogin;
use crate::jaas::{self, LoginModule};
use crate::java_class::{JWT_RETRIEVER, JWT_VALIDATOR, LOGIN_HANDLER, UNSECURED_LOGIN};
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::{java_properties, os_random, text_file};

/// librdkafka's choice between a token endpoint and a callback.
const METHOD: &str = "sasl.oauthbearer.method";

/// How long a client keeps to its old token after it has failed to get a new one.
const RETRY_RENEWAL_MS: i64 = 10_000;

/// The longest that a login waits for a new token while the old one is still valid.
const MAX_RENEWAL_WAIT_MS: u64 = 5_000;

pub(crate) struct TokenSource(Source);

enum Source {
    Unsecured(UnsecuredLogin),
    /// Another program renews this file, so each login reads it.
    File(PathBuf),
    Issuer(Box<Cache>),
}

impl TokenSource {
    pub(crate) fn new(settings: &Settings, module: &LoginModule) -> Result<TokenSource, SettingError> {
        JWT_RETRIEVER.read(settings)?;
        JWT_VALIDATOR.read(settings)?;
        let has_unsecured_options = module.below("unsecuredLogin").next().is_some();
        if LOGIN_HANDLER.read(settings)?.map_or(has_unsecured_options, |class| class == UNSECURED_LOGIN) {
            let login = UnsecuredLogin::new(module).map_err(|problem| settings.error(jaas::PROPERTY, problem))?;
            return Ok(TokenSource(Source::Unsecured(login)));
        }
        java_properties::check_allowed(settings, TOKEN_URL, java_properties::ALLOWED_URLS)?;
        for file in ["file", "private.key.file", "template.file"] {
            java_properties::check_allowed(settings, &format!("sasl.oauthbearer.assertion.{file}"), java_properties::ALLOWED_FILES)?;
        }
        if let Some(method) = settings.text(METHOD).filter(|method| !method.eq_ignore_ascii_case("oidc")) {
            return Err(settings.error(METHOD, format!("{method} is not supported: use oidc")));
        }
        let url = settings.text(TOKEN_URL);
        let url =
            url.ok_or_else(|| SettingError(format!("OAUTHBEARER needs a token: set {TOKEN_URL} to the issuer's URL or to file:/PATH")))?;
        Ok(TokenSource(match text_file::path_of_url(url) {
            Some(path) => {
                text_file::read(&path).map_err(|problem| settings.error(TOKEN_URL, problem))?;
                Source::File(path)
            }
            None => Source::Issuer(Box::new(Cache {
                retriever: Retriever::new(settings, module)?,
                schedule: Schedule::new(settings)?,
                held: Mutex::default(),
            })),
        }))
    }

    pub(crate) async fn token(&self, now_ms: i64) -> Result<Secret, String> {
        match &self.0 {
            Source::Unsecured(login) => Ok(login.token(now_ms)),
            Source::File(path) => Ok(Secret::new(text_file::read(path)?.trim())),
            Source::Issuer(cache) => cache.token(now_ms).await,
        }
    }
}

struct Cache {
    retriever: Retriever,
    schedule: Schedule,
    /// Stays locked during a request, so that simultaneous logins share its token.
    held: Mutex<Option<Held>>,
}

struct Held {
    token: Token,
    renew_at_ms: i64,
}

impl Cache {
    async fn token(&self, now_ms: i64) -> Result<Secret, String> {
        let mut held = self.held.lock().await;
        let Some(valid) = held.as_mut().filter(|held| now_ms < held.token.expires_at_ms) else {
            return Ok(held.insert(self.retrieve(now_ms).await?).token.value.clone());
        };
        if now_ms >= valid.renew_at_ms {
            let wait = Duration::from_millis(MAX_RENEWAL_WAIT_MS.min(valid.token.expires_at_ms.abs_diff(now_ms)));
            valid.renew_at_ms = now_ms + RETRY_RENEWAL_MS;
            match timeout(wait, self.retrieve(now_ms)).await.unwrap_or_else(|_| Err("the issuer is slow or cannot be reached".to_owned())) {
                Ok(renewed) => *valid = renewed,
                Err(problem) => tracing::warn!("Cannot renew the OAuth token, so the previous one stays in use: {problem}"),
            }
        }
        Ok(valid.token.value.clone())
    }

    async fn retrieve(&self, now_ms: i64) -> Result<Held, String> {
        let token = self.retriever.retrieve(now_ms).await?;
        let [chance] = os_random::bytes()?;
        let delay_ms = self.schedule.delay_ms(token.expires_at_ms.saturating_sub(now_ms), f64::from(chance) / 256.0);
        Ok(Held { token, renew_at_ms: now_ms.saturating_add(delay_ms) })
    }
}

/// The properties `sasl.login.refresh.*`.
struct Schedule {
    factor: f64,
    jitter: f64,
    min_period_ms: i64,
    buffer_ms: i64,
}

impl Schedule {
    fn new(settings: &Settings) -> Result<Schedule, SettingError> {
        let millis = |key, default: u16| settings.number(key, default).map(|seconds| i64::from(seconds) * 1000);
        Ok(Schedule {
            factor: settings.number("sasl.login.refresh.window.factor", 0.8)?,
            jitter: settings.number("sasl.login.refresh.window.jitter", 0.05)?,
            min_period_ms: millis("sasl.login.refresh.min.period.seconds", 60)?,
            buffer_ms: millis("sasl.login.refresh.buffer.seconds", 300)?,
        })
    }

    /// Returns how long a new token is used. `chance` is between 0 and 1.
    fn delay_ms(&self, lifetime_ms: i64, chance: f64) -> i64 {
        let delay_ms = (lifetime_ms as f64 * (self.factor + self.jitter * chance)) as i64;
        if lifetime_ms < self.min_period_ms + self.buffer_ms {
            delay_ms
        } else {
            delay_ms.clamp(self.min_period_ms, lifetime_ms - self.buffer_ms)
        }
    }
}
