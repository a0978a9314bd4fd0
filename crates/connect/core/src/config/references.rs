//! Resolves `${provider:path:key}` in a connector's config, and redacts the resolved values and
//! literal passwords in messages.
//!
//! Source: `WorkerConfigTransformer`.
//!
//! Differs: Java leaves an unresolvable reference in place, and uses it as the literal password.

use std::hash::{DefaultHasher, Hash, Hasher};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_connect_api::{ConfigProblem, ConnectError, ErrorKind, Properties, Result};
use ottla_connect_rest::secrets::{
    HIDDEN, has_only_references, is_named_as_secret, mask_url_passwords,
};
use ottla_wire::common::config_providers::{ProviderError, resolve_strictly};
use percent_encoding::percent_decode_str;

use super::secrets::{hide_secrets, secrets_in};
use super::worker::WorkerConfig;
use crate::plugins::Plugins;

/// Common config provider names. Any other `${a:b}` may be a plugin's own syntax.
const COMMON_PROVIDER_NAMES: [&str; 7] = [
    "env",
    "file",
    "dir",
    "directory",
    "secrets",
    "vault",
    "secretsmanager",
];
/// Shorter secrets are redacted only as whole words, to avoid matching inside other words.
pub(super) const MIN_SUBSTRING_MATCH_LEN: usize = 8;
/// Limits the cost of redacting messages. No real config has more secrets.
const MAX_SECRETS: usize = 64;
const MAX_USERS: usize = 4;

/// Replaces secrets in messages. Holds (secret, replacement) pairs.
#[derive(Clone, Default)]
pub struct Redactor(Vec<(String, String)>);

impl Redactor {
    pub(super) fn add(&mut self, secret: &str, shown: &str) {
        let secret = secret.trim();
        if !secret.is_empty()
            && secret != shown.trim()
            && self.0.iter().all(|(known, _)| known != secret)
        {
            // Sort longest first, in case one secret is a prefix of another.
            let place = self
                .0
                .partition_point(|(known, _)| known.len() > secret.len());
            self.0.insert(place, (secret.to_owned(), shown.to_owned()));
        }
    }

    pub fn extend(&mut self, other: &Redactor) {
        other
            .0
            .iter()
            .for_each(|(secret, shown)| self.add(secret, shown));
    }

    pub fn redact_error(&self, error: &ConnectError) -> ConnectError {
        let message = self.redact(&error.to_string());
        match error.kind() {
            ErrorKind::Config => ConnectError::config(message),
            ErrorKind::Retriable => ConnectError::retriable(message),
            _ => ConnectError::failed(message),
        }
    }

    /// Replaces the secrets in `message`. A short secret is replaced only as a whole word.
    pub fn redact(&self, message: &str) -> String {
        if self.0.is_empty() {
            return message.to_owned();
        }

        let mut shown = String::new();
        let mut rest = message;
        let mut after_word = false;
        while let Some(first) = rest.chars().next() {
            let is_whole = |secret: &str| {
                !after_word && !rest[secret.len()..].starts_with(char::is_alphanumeric)
            };
            let found = self.0.iter().find(|(secret, _)| {
                rest.starts_with(secret)
                    && (secret.len() >= MIN_SUBSTRING_MATCH_LEN || is_whole(secret))
            });
            let (length, text) = found.map_or(
                (first.len_utf8(), &rest[..first.len_utf8()]),
                |(secret, text)| (secret.len(), text.as_str()),
            );
            shown.push_str(text);
            rest = &rest[length..];
            after_word = first.is_alphanumeric();
        }

        shown
    }
}

pub struct ResolvedConfig {
    pub properties: Properties,
    pub redactor: Redactor,
    /// The references that could not be replaced.
    pub(super) problems: Vec<ConfigProblem>,
}

impl ResolvedConfig {
    /// Reads the secrets again at each call, so a task that restarts gets a new password.
    pub async fn new(worker: &WorkerConfig, raw: &Properties) -> Result<ResolvedConfig> {
        let mut providers = worker.values().originals().clone();
        providers.retain(|key, _| key.starts_with("config.providers"));
        let names = worker.provider_names();
        let raw = raw.clone();
        tokio::task::spawn_blocking(move || resolve(&providers, &names, raw))
            .await
            .map_err(ConnectError::failed)
    }

    /// Also redacts literal passwords, which external systems may echo in errors: plain, decoded,
    /// JSON-escaped, or combined with the user name in a header.
    pub fn redact_passwords(self, plugins: &Plugins) -> ResolvedConfig {
        let shown = hide_secrets(plugins, &self.properties);
        self.redact_masked_values(&shown)
    }

    /// Adds the secrets that `shown` masks to the redactor, also in their percent-decoded, base64
    /// and JSON-escaped forms.
    pub(super) fn redact_masked_values(mut self, shown: &Properties) -> ResolvedConfig {
        let is_user = |key: &str| key.ends_with("user") || key.ends_with("username");
        let users: Vec<_> = self
            .properties
            .iter()
            .filter(|(key, _)| is_user(key))
            .map(|(_, user)| user.trim())
            .take(MAX_USERS)
            .collect();

        for secret in secrets_in(&self.properties, shown)
            .into_iter()
            .take(MAX_SECRETS)
        {
            let decoded = percent_decode_str(secret).decode_utf8_lossy().into_owned();
            let logins = users
                .iter()
                .map(|user| format!("{user}:{secret}"))
                .chain([secret.to_owned()])
                .map(|login| STANDARD.encode(login));

            // Redacting a password that equals the user name or a common word would reveal it.
            let is_distinct = |text: &String| {
                text.len() >= MIN_SUBSTRING_MATCH_LEN
                    && !shown.values().any(|value| value.contains(text))
            };

            for text in [secret.to_owned(), decoded]
                .into_iter()
                .chain(logins)
                .filter(is_distinct)
            {
                [text.replace('/', r"\/"), text.replace('=', r"\u003d"), text]
                    .iter()
                    .for_each(|text| self.redactor.add(text, HIDDEN));
            }
        }

        self
    }

    /// Returns a hash for detecting changed secrets. It never leaves this process.
    pub fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        self.properties.hash(&mut hasher);
        hasher.finish()
    }

    /// Fails if any reference is unresolved.
    pub fn complete(self) -> Result<ResolvedConfig> {
        match self.problems.first() {
            Some(problem) => Err(ConnectError::config(&problem.message)),
            None => Ok(self),
        }
    }
}

/// Resolves the references to the providers in `names` and to those with common names. Other
/// `${...}` text stays as it is.
fn resolve(providers: &Properties, names: &[String], mut properties: Properties) -> ResolvedConfig {
    let mut redactor = Redactor::default();
    let mut problems = Vec::new();
    for (key, value) in &mut properties {
        let mut resolved = String::new();
        // Each piece has at most one reference, at its end.
        for piece in value.split_inclusive('}') {
            let (before, reference) = piece.split_at(
                piece
                    .rfind("${")
                    .filter(|_| piece.ends_with('}'))
                    .unwrap_or(piece.len()),
            );
            resolved.push_str(before);

            let provider = reference
                .get(2..)
                .and_then(|inner| inner.split_once(':'))
                .map(|(provider, _)| provider);
            if !provider.is_some_and(|provider| {
                COMMON_PROVIDER_NAMES.contains(&provider)
                    || names.iter().any(|name| name == provider)
            }) {
                resolved.push_str(reference);
                continue;
            }

            // A secret used as an alias would leak through key names in validation output.
            let found = match key.as_str() {
                "transforms" | "predicates" => Err(format!(
                    "an alias cannot come from {reference}; write it out"
                )),
                _ => resolve_reference(providers, reference),
            };

            match found {
                Ok(secret) => {
                    redactor.add(&secret, reference);
                    resolved.push_str(&secret);
                }
                Err(reason) => {
                    problems.push(ConfigProblem::new(
                        key,
                        format!("{reason} (for the configuration {key})"),
                    ));
                    resolved.push_str(reference);
                }
            }
        }

        // A value may contain a literal password in addition to references.
        let has_own_secret =
            resolved != *value && is_named_as_secret(key) && !has_only_references(key, value);
        redactor.add(
            &resolved,
            &if has_own_secret {
                HIDDEN.to_owned()
            } else {
                mask_url_passwords(value)
            },
        );
        *value = resolved;
    }

    ResolvedConfig {
        properties,
        redactor,
        problems,
    }
}

fn resolve_reference(providers: &Properties, reference: &str) -> Result<String, String> {
    let mut values = providers.clone();
    values.insert(String::new(), reference.to_owned());
    match resolve_strictly(&mut values, |_| true) {
        Ok(_) => Ok(values.remove("").unwrap_or_default()),
        Err(ProviderError::Failed { reason, .. }) => Err(reason),
        Err(error) => Err(error.to_string()),
    }
}

/// Fuzzes reference and URL parsing. No provider is configured, so no file is opened.
pub fn fuzz(text: &str) {
    resolve(
        &Properties::new(),
        &[],
        Properties::from([(String::new(), text.to_owned())]),
    )
    .redactor
    .redact(text);
}
