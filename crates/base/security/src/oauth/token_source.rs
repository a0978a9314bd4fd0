//! Provides the token for each login of a client. Sources: `OAuthBearerLoginCallbackHandler`,
//! `ExpiringCredentialRefreshingLogin`.
//!
//! Differs: setting the token endpoint URL is enough; no handler class is required. Tokens are
//! renewed on demand during login, whereas Kafka uses a background thread.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use super::TOKEN_URL;
use super::retriever::{self, Retriever, Token};
use super::unsecured::UnsecuredLogin;
use crate::command::{SecretCommand, TOKEN_COMMAND};
use crate::jaas::{self, LoginModule};
use crate::java_class::{JWT_RETRIEVER, JWT_VALIDATOR, LOGIN_HANDLER, UNSECURED_LOGIN};
use crate::librdkafka::{self, Step};
use crate::renewal::{FetchFuture, Lease, RenewingCache};
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::{java_properties, os_random, text_file};

/// A program's own function that returns a token and its expiry.
pub type TokenCallback = Arc<dyn Fn() -> FetchFuture<'static, (String, SystemTime)> + Send + Sync>;

pub(crate) struct TokenSource(Source);

enum Source {
    Unsecured(UnsecuredLogin),
    /// A token file, reread on each login because another program renews it.
    File(PathBuf),
    Fixed(Secret),
    Renewed(Box<Cache>),
}

impl TokenSource {
    pub(crate) fn new(
        settings: &Settings,
        module: &LoginModule,
    ) -> Result<TokenSource, SettingError> {
        let settings = &librdkafka::with_kafka_names(settings)?;
        TokenSource::with_retriever(settings, module, &|| Retriever::new(settings, module))
    }

    pub(super) fn fixed(token: Secret) -> TokenSource {
        TokenSource(Source::Fixed(token))
    }

    pub(super) fn file(path: PathBuf) -> TokenSource {
        TokenSource(Source::File(path))
    }

    pub(crate) fn from_callback(
        callback: TokenCallback,
        settings: &Settings,
    ) -> Result<TokenSource, SettingError> {
        Cache::source(Origin::Callback(callback), settings).map(TokenSource)
    }

    /// Builds the token source. `retriever` is called only if tokens come from an issuer.
    pub(super) fn with_retriever(
        settings: &Settings,
        module: &LoginModule,
        retriever: &dyn Fn() -> Result<Retriever, SettingError>,
    ) -> Result<TokenSource, SettingError> {
        // These are read only to reject unsupported classes.
        JWT_RETRIEVER.read(settings)?;
        JWT_VALIDATOR.read(settings)?;

        let has_unsecured_options = module.below("unsecuredLogin").next().is_some();
        let is_unsecured = LOGIN_HANDLER
            .read(settings)?
            .map_or(has_unsecured_options, |class| class == UNSECURED_LOGIN);
        if let Some(command) = SecretCommand::new(settings, TOKEN_COMMAND)? {
            if is_unsecured || settings.text(TOKEN_URL).is_some() {
                return Err(settings.error(
                    TOKEN_COMMAND,
                    format!(
                        "conflicts with {TOKEN_URL} and the unsigned token options: set only one"
                    ),
                ));
            }
            return Ok(TokenSource(Cache::source(
                Origin::Command(command),
                settings,
            )?));
        }

        if is_unsecured {
            let login = UnsecuredLogin::new(module)
                .map_err(|problem| settings.error(jaas::PROPERTY, problem))?;
            return Ok(TokenSource(Source::Unsecured(login)));
        }

        java_properties::check_allowed(settings, TOKEN_URL, java_properties::ALLOWED_URLS)?;
        for file in ["file", "private.key.file", "template.file"] {
            java_properties::check_allowed(
                settings,
                &format!("sasl.oauthbearer.assertion.{file}"),
                java_properties::ALLOWED_FILES,
            )?;
        }

        librdkafka::check(settings, Step::TokenRequest)?;
        let url = settings.text(TOKEN_URL);
        let url = url.ok_or_else(|| {
            SettingError(format!(
                "OAUTHBEARER needs a token: set {TOKEN_URL} to the issuer's URL or to file:/PATH, \
                 or {TOKEN_COMMAND}"
            ))
        })?;
        Ok(TokenSource(match text_file::path_of_url(url) {
            Some(path) => {
                text_file::read_text(&path)
                    .map_err(|problem| settings.error(TOKEN_URL, problem))?;
                Source::File(path)
            }
            None => Cache::source(Origin::Issuer(Box::new(retriever()?)), settings)?,
        }))
    }

    /// Returns whether fetching a token may take longer than the connection timeout.
    pub(crate) fn is_slow(&self) -> bool {
        let Source::Renewed(cache) = &self.0 else {
            return false;
        };
        match &cache.origin {
            Origin::Issuer(retriever) => retriever.endpoint.has_proxy(),
            Origin::Command(_) | Origin::Callback(_) => true,
        }
    }

    pub(crate) async fn token(&self, now_ms: i64) -> Result<Secret, String> {
        match &self.0 {
            Source::Unsecured(login) => Ok(login.token(now_ms)),
            Source::File(path) => Ok(Secret::new(text_file::read_text(path)?.trim())),
            Source::Fixed(token) => Ok(token.clone()),
            Source::Renewed(cache) => cache.held.get(now_ms, Box::pin(cache.fetch(now_ms))).await,
        }
    }

    /// Returns the value of an HTTP `Authorization` header.
    pub(crate) async fn authorization(&self, now_ms: i64) -> Result<String, String> {
        let token = self.token(now_ms).await?;
        if !is_token(token.expose()) {
            return Err("the bearer token is empty, or has spaces or quotes".to_owned());
        }
        Ok(format!("Bearer {}", token.expose()))
    }
}

struct Cache {
    origin: Origin,
    schedule: RefreshSchedule,
    held: RenewingCache<Secret>,
}

enum Origin {
    Issuer(Box<Retriever>),
    Command(SecretCommand),
    Callback(TokenCallback),
}

impl Cache {
    fn source(origin: Origin, settings: &Settings) -> Result<Source, SettingError> {
        Ok(Source::Renewed(Box::new(Cache {
            origin,
            schedule: RefreshSchedule::new(settings)?,
            held: RenewingCache::new("OAuth token"),
        })))
    }

    async fn fetch(&self, now_ms: i64) -> Result<Lease<Secret>, String> {
        let Token {
            value,
            expires_at_ms,
        } = match &self.origin {
            Origin::Issuer(retriever) => retriever.retrieve(now_ms).await?,
            Origin::Command(command) => run_token_command(command, now_ms).await?,
            Origin::Callback(callback) => run_token_callback(callback).await?,
        };
        let [chance] = os_random::bytes()?;
        let delay_ms = self.schedule.delay_ms(
            expires_at_ms.saturating_sub(now_ms),
            f64::from(chance) / 256.0,
        );
        Ok(Lease {
            value,
            renew_at_ms: now_ms.saturating_add(delay_ms),
            expires_at_ms,
        })
    }
}

/// Runs the token command, which must print a bare token or an issuer's JSON response.
async fn run_token_command(command: &SecretCommand, now_ms: i64) -> Result<Token, String> {
    let output = command.output().await?;
    let text = output.expose().trim();
    let token = retriever::parse_response(text, now_ms, command.reuse_ms);
    let token = token.unwrap_or_else(|| Token::new(text, now_ms.saturating_add(command.reuse_ms)));
    match is_token(token.value.expose()) {
        true => Ok(token),
        false => Err(command.printed("neither a token alone nor JSON with an access_token")),
    }
}

async fn run_token_callback(callback: &TokenCallback) -> Result<Token, String> {
    let (token, expiry) = callback()
        .await
        .map_err(|problem| format!("the token callback failed: {problem}"))?;
    if !is_token(&token) {
        return Err("the token callback's token is empty, or has spaces or quotes".to_owned());
    }

    let expires_at = expiry.duration_since(UNIX_EPOCH).unwrap_or_default();
    Ok(Token {
        value: Secret::new(token),
        expires_at_ms: i64::try_from(expires_at.as_millis()).unwrap_or(i64::MAX),
    })
}

/// Returns whether `text` has the characters that RFC 6750 allows in a token.
pub(crate) fn is_token(text: &str) -> bool {
    let text = text.trim_end_matches('=');
    !text.is_empty()
        && text
            .bytes()
            .all(|byte| byte.is_ascii_alphanumeric() || b"-_~+/.".contains(&byte))
}

/// The properties `sasl.login.refresh.*`.
struct RefreshSchedule {
    factor: f64,
    jitter: f64,
    min_period_ms: i64,
    buffer_ms: i64,
}

impl RefreshSchedule {
    fn new(settings: &Settings) -> Result<RefreshSchedule, SettingError> {
        let millis = |key, default: u16| {
            settings
                .number(key, default)
                .map(|seconds| i64::from(seconds) * 1000)
        };
        Ok(RefreshSchedule {
            factor: settings.number("sasl.login.refresh.window.factor", 0.8)?,
            jitter: settings.number("sasl.login.refresh.window.jitter", 0.05)?,
            min_period_ms: millis("sasl.login.refresh.min.period.seconds", 60)?,
            buffer_ms: millis("sasl.login.refresh.buffer.seconds", 300)?,
        })
    }

    /// Returns the delay before refreshing a new token. `chance` is random jitter from 0 to 1.
    fn delay_ms(&self, lifetime_ms: i64, chance: f64) -> i64 {
        let delay_ms = (lifetime_ms as f64 * (self.factor + self.jitter * chance)) as i64;
        if lifetime_ms < self.min_period_ms + self.buffer_ms {
            delay_ms
        } else {
            delay_ms.clamp(self.min_period_ms, lifetime_ms - self.buffer_ms)
        }
    }
}
