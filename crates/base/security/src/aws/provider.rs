//! Provides the credentials of one identity, and renews them before they expire.
//!
//! Each renewal rereads the environment and the files, which other programs may update.

use std::time::Duration;

use super::credentials::AwsCredentials;
use super::host_role::HostRole;
use super::profiles::Profiles;
use super::source::{AwsSource, BaseSource, DEFAULT_CHAIN, Role, Source};
use super::sts::{Sts, StsOptions};
use crate::command::runner::{self, Runner};
use crate::quote::quote;
use crate::renewal::{FetchFuture, Lease, RenewingCache};
use crate::text_file;

const NO_CREDENTIALS: &str =
    "there are no AWS credentials: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE";

/// Which AWS credentials to use.
pub(crate) enum Identity {
    /// The default chain: environment variables, then the `AWS_PROFILE` or default profile.
    DefaultChain,
    /// The first configured source among these, and the error to return if there is none.
    Among(&'static [AwsSource], String),
    Profile(String),
    /// An IAM role, assumed with `keys` or else with the default credentials.
    Role {
        role: Role,
        keys: Option<AwsCredentials>,
    },
}

pub(crate) struct Provider {
    identity: Identity,
    sts: StsOptions,
    /// Whether to log the ARN of new credentials at debug level.
    logs_caller: bool,
    /// Runs a `credential_process`. If `None`, that setting is rejected.
    runner: Option<Runner>,
    /// Whether the default chain ends with the role of the container or instance.
    falls_back_to_host: bool,
    held: RenewingCache<AwsCredentials>,
}

/// A server's credentials, from the environment or active profile. Runs no `credential_process`.
pub struct ServerCredentials(Provider);

impl ServerCredentials {
    /// Uses the default credential chain. Credentials are loaded on first use.
    pub fn from_default_chain() -> ServerCredentials {
        let sts = StsOptions {
            region: None,
            uses_fips: false,
            max_retries: 3,
            max_backoff: Duration::from_secs(2),
        };
        ServerCredentials(Provider {
            runner: None,
            falls_back_to_host: false,
            ..Provider::new(Identity::DefaultChain, sts, false, Duration::ZERO)
        })
    }

    /// Uses only these credential sources. `lack` is the error if none is configured.
    pub fn from_sources(places: &'static [AwsSource], lack: String) -> ServerCredentials {
        ServerCredentials(Provider {
            identity: Identity::Among(places, lack),
            ..ServerCredentials::from_default_chain().0
        })
    }

    /// Assumes a role with `keys`.
    pub fn from_role(role: Role, keys: AwsCredentials) -> ServerCredentials {
        ServerCredentials(Provider {
            identity: Identity::Role {
                role,
                keys: Some(keys),
            },
            ..ServerCredentials::from_default_chain().0
        })
    }

    /// Returns whether any source of the default chain is configured.
    pub fn has_default_source() -> Result<bool, String> {
        Ok(Source::first_configured(&DEFAULT_CHAIN, &Profiles::load()?)?.is_some())
    }

    /// Returns the first of `variables` that is set, or else `key` of the active profile.
    pub fn setting(variables: &[&str], key: &str) -> Result<Option<String>, String> {
        Ok(Profiles::load()?.setting(None, variables, key))
    }

    pub fn get(&self, now_ms: i64) -> FetchFuture<'_, AwsCredentials> {
        self.0.credentials(now_ms)
    }

    pub fn region(&self) -> Result<Option<String>, String> {
        self.0.region()
    }
}

impl Provider {
    /// Creates a provider that loads lazily. `process_limit` is the `credential_process` timeout.
    pub(crate) fn new(
        identity: Identity,
        sts: StsOptions,
        logs_caller: bool,
        process_limit: Duration,
    ) -> Provider {
        Provider {
            identity,
            sts,
            logs_caller,
            runner: Some(Runner::new(process_limit)),
            falls_back_to_host: true,
            held: RenewingCache::new("key for AWS"),
        }
    }

    pub(crate) fn credentials(&self, now_ms: i64) -> FetchFuture<'_, AwsCredentials> {
        Box::pin(self.held.get(now_ms, Box::pin(self.fetch(now_ms))))
    }

    /// Returns the region from the environment or from the identity's profile.
    pub(crate) fn region(&self) -> Result<Option<String>, String> {
        super::region::configured_region(&Profiles::load()?, self.profile())
    }

    fn profile(&self) -> Option<&str> {
        if let Identity::Profile(name) = &self.identity {
            Some(name)
        } else {
            None
        }
    }

    fn source(&self, profiles: &Profiles) -> Result<Source, String> {
        match &self.identity {
            Identity::DefaultChain => Source::from_default_chain(profiles),
            Identity::Among(places, lack) => {
                Source::first_configured(places, profiles)?.ok_or_else(|| lack.clone())
            }
            Identity::Profile(name) => Source::from_profile(profiles, name),
            Identity::Role { role, keys } => {
                let mut source = keys.clone().map_or_else(
                    || Source::from_default_chain(profiles),
                    |keys| Ok(BaseSource::Keys(keys).into()),
                )?;
                source.roles.push(role.clone());
                Ok(source)
            }
        }
    }

    /// Gets the base credentials, then assumes each role of the chain in turn.
    async fn fetch(&self, now_ms: i64) -> Result<Lease<AwsCredentials>, String> {
        let profiles = Profiles::load()?;
        let Source { first, roles } = self.source(&profiles)?;
        let sts = || Sts::new(&self.sts, &profiles, self.profile(), now_ms);
        let mut credentials = match &first {
            BaseSource::Keys(keys) => keys.clone(),
            BaseSource::Process(words) => self
                .run(words, now_ms)
                .await
                .map_err(|problem| format!("credential_process: {problem}"))?,
            BaseSource::Cli(profile) => self.export_from_cli(profile, now_ms).await?,
            BaseSource::Host(role) => role.credentials().await?,
            BaseSource::Fallback if self.falls_back_to_host => HostRole::nearest()
                .credentials()
                .await
                .map_err(|problem| format!("{NO_CREDENTIALS}; {problem}"))?,
            BaseSource::Fallback => return Err(NO_CREDENTIALS.to_owned()),
            BaseSource::WebIdentity { role, token_file } => {
                sts()?
                    .assume_role_with_web_identity(role, text_file::read_text(token_file)?.trim())
                    .await?
            }
        };

        for role in &roles {
            credentials = sts()?.assume_role(role, &credentials).await?;
        }

        if self.logs_caller && tracing::enabled!(tracing::Level::DEBUG) {
            match async { sts()?.caller_identity(&credentials).await }.await {
                Ok(arn) => {
                    tracing::debug!("The identity of the credentials is {}", arn.escape_debug())
                }
                Err(problem) => {
                    tracing::warn!("Cannot find the identity of the credentials: {problem}")
                }
            }
        }

        let renew_at_ms = match (credentials.expires_at_ms, first) {
            // Renew at 80% of the lifetime, before connections re-authenticate at 85%.
            (Some(expires_at_ms), _) => {
                now_ms.saturating_add(expires_at_ms.saturating_sub(now_ms) / 5 * 4)
            }
            // Always reload static keys: it is cheap, and they may be temporary without a stated
            // expiry.
            (None, BaseSource::Keys(_)) => now_ms,
            (None, _) => i64::MAX,
        };

        Ok(Lease {
            renew_at_ms,
            expires_at_ms: credentials.expires_at_ms.unwrap_or(i64::MAX),
            value: credentials,
        })
    }

    /// Gets the keys of `profile` from the AWS CLI, which keeps the sessions of SSO and MFA.
    async fn export_from_cli(&self, profile: &str, now_ms: i64) -> Result<AwsCredentials, String> {
        let command = "aws configure export-credentials --format process --profile";
        let words = command.split(' ').chain([profile]).map(str::to_owned);

        let exported = self.run(&Vec::from_iter(words), now_ms).await;
        exported.map_err(|problem| {
            format!(
                "the AWS profile {} needs a login with version 2 of the AWS CLI, such as 'aws sso \
                 login': {problem}",
                quote(profile)
            )
        })
    }

    /// Runs the `credential_process` command `words`, and rejects expired credentials.
    async fn run(&self, words: &[String], now_ms: i64) -> Result<AwsCredentials, String> {
        let printed = |what: &str| format!("{} printed {what}", runner::program_name(words));
        let runner = self
            .runner
            .as_ref()
            .ok_or("a server runs no commands: give it keys or a web identity")?;
        let credentials = AwsCredentials::from_process_output(runner.output(words).await?.expose())
            .map_err(printed)?;
        match credentials
            .expires_at_ms
            .filter(|expires_at_ms| *expires_at_ms <= now_ms)
        {
            Some(at_ms) => Err(printed(&format!(
                "credentials that expired {} s ago: log in again",
                now_ms.abs_diff(at_ms) / 1000
            ))),
            None => Ok(credentials),
        }
    }
}
