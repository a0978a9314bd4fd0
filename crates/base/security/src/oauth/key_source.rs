//! Keeps an issuer's JWKS up to date. Authentication never blocks on the issuer: a token with an
//! unknown key is rejected and triggers a background reload. Source: `RefreshingHttpsJwks`.
//!
//! Differs: Kafka rate-limits reloads per unknown key id. Here the limit is global, so
//! unauthenticated clients cannot make the broker flood the issuer.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::issuer;
use super::jwks::{ALGORITHMS, Jwks};
use super::jwt::Jwt;
use super::token_source::TokenSource;
use crate::http::{Endpoint, Form};
use crate::jaas::LoginModule;
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};
use crate::{java_properties, text_file};

pub(super) const JWKS_URL: &str = "sasl.oauthbearer.jwks.endpoint.url";

/// The minimum interval between JWKS reloads triggered by unknown keys or failures.
const MIN_RELOAD_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone, Copy)]
pub(super) struct RefreshTiming {
    pub(super) interval: Duration,
    /// The minimum time between two reloads.
    pub(super) pause: Duration,
    /// Keys that could not be reloaded for this long are no longer trusted.
    pub(super) max_age: Duration,
}

pub(super) struct KeySource {
    /// The keys, and when they were loaded.
    keys: watch::Receiver<(Jwks, Instant)>,
    max_age: Duration,
    reload: Arc<Notify>,
    task: JoinHandle<()>,
}

impl KeySource {
    pub(super) async fn start(
        settings: &Settings,
        module: &LoginModule,
    ) -> Result<KeySource, SettingError> {
        let location = JwksLocation::new(settings, module)?;
        const REFRESH: &str = "sasl.oauthbearer.jwks.endpoint.refresh.ms";
        let interval = Duration::from_millis(settings.number(REFRESH, 3_600_000)?);
        if interval.is_zero() {
            return Err(settings.error(REFRESH, "must be at least 1"));
        }
        let timing = RefreshTiming {
            interval,
            pause: MIN_RELOAD_INTERVAL,
            max_age: Duration::MAX,
        };
        KeySource::load(location, timing)
            .await
            .map_err(|problem| settings.error(JWKS_URL, problem))
    }

    pub(super) async fn load(
        location: JwksLocation,
        timing: RefreshTiming,
    ) -> Result<KeySource, String> {
        let keys = location.load().await?;
        if keys.is_empty() {
            return Err(format!(
                "the JWKS has no key for {ALGORITHMS}; an RSA key needs at least 2048 bits"
            ));
        }
        let (sender, keys) = watch::channel((keys, Instant::now()));
        let reload = Arc::new(Notify::new());
        Ok(KeySource {
            keys,
            max_age: timing.max_age,
            task: tokio::spawn(refresh(location, timing, reload.clone(), sender)),
            reload,
        })
    }

    pub(super) fn verify(&self, jwt: &Jwt<'_>) -> Result<(), String> {
        let (keys, loaded_at) = &*self.keys.borrow();
        if loaded_at.elapsed() > self.max_age {
            return Err(format!(
                "the issuer's keys have expired, because they could not be reloaded for {} s",
                self.max_age.as_secs()
            ));
        }
        keys.verify(jwt).inspect_err(|_| self.reload.notify_one())
    }
}

impl Drop for KeySource {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Reloads the keys after each interval, or when `reload` is notified, with a pause after each
/// attempt. A failed attempt is retried after only that pause.
async fn refresh(
    location: JwksLocation,
    timing: RefreshTiming,
    reload: Arc<Notify>,
    keys: watch::Sender<(Jwks, Instant)>,
) {
    let interval = timing.interval;
    let pause = timing.pause.min(timing.interval);
    let mut wait = interval;
    loop {
        let _ = timeout(wait, reload.notified()).await;
        wait = match location.load().await {
            Ok(loaded) => {
                keys.send_replace((loaded, Instant::now()));
                interval - pause
            }
            Err(problem) => {
                tracing::warn!(
                    "Cannot reload {JWKS_URL}, so the previous keys stay in use: {problem}"
                );
                Duration::ZERO
            }
        };
        sleep(pause).await;
    }
}

pub(super) enum JwksLocation {
    File(PathBuf),
    /// An issuer, and the token that it requires for its keys, as Kubernetes does.
    Http(Box<Endpoint>, Option<TokenSource>),
}

impl JwksLocation {
    pub(super) fn new(
        settings: &Settings,
        module: &LoginModule,
    ) -> Result<JwksLocation, SettingError> {
        java_properties::check_allowed(settings, JWKS_URL, java_properties::ALLOWED_URLS)?;
        if let Some(path) = settings.text(JWKS_URL).and_then(text_file::path_of_url) {
            return Ok(JwksLocation::File(path));
        }

        let endpoint =
            issuer::endpoint(settings, module, JWKS_URL, "sasl.oauthbearer.jwks.endpoint")?;

        // Kafka has no such options, so its handler takes Strimzi's too.
        let token = match module.text("oauth.server.bearer.token.location") {
            Some(path) => Some(TokenSource::file(path.into())),
            None => module
                .text("oauth.server.bearer.token")
                .map(|token| TokenSource::fixed(Secret::new(token))),
        };
        Ok(JwksLocation::Http(Box::new(endpoint), token))
    }

    async fn load(&self) -> Result<Jwks, String> {
        let (name, text) = match self {
            JwksLocation::File(path) => (path.display().to_string(), text_file::read_text(path)?),
            JwksLocation::Http(endpoint, token) => {
                let mut form = Form::default();
                if let Some(token) = token {
                    // A fixed token and a file do not depend on the time.
                    let authorization = token.authorization(0).await?;
                    form.headers.push(("authorization", authorization));
                }
                (endpoint.to_string(), endpoint.fetch(&form).await?)
            }
        };
        Jwks::parse(&text).map_err(|problem| format!("{name} is not a JWKS: {problem}"))
    }
}
