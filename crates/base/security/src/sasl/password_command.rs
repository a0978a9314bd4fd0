//! PLAIN or SCRAM authentication with a password from the first line of a command's output.

use std::sync::Arc;

use ottla_wire::common::scram::Mechanism;

use super::scram::client::ScramClient;
use crate::command::{PASSWORD_COMMAND, SecretCommand};
use crate::jaas::{self, JaasContext};
use crate::renewal::{FetchFuture, Lease, RenewingCache};
use crate::secret::Secret;
use crate::settings::{SettingError, Settings};

pub(super) struct PasswordCommand {
    command: SecretCommand,
    user: String,
    /// The SCRAM mechanism, or `None` for PLAIN.
    scram: Option<Mechanism>,
    is_token: bool,
    held: RenewingCache<Password>,
}

#[derive(Clone)]
pub(super) enum Password {
    Plain { user: String, password: Secret },
    Scram(Arc<ScramClient>),
}

impl PasswordCommand {
    /// Returns `None` if `sasl.password.command` is not set.
    pub(super) fn new(
        settings: &Settings,
        scram: Option<Mechanism>,
    ) -> Result<Option<PasswordCommand>, SettingError> {
        let Some(command) = SecretCommand::new(settings, PASSWORD_COMMAND)? else {
            return Ok(None);
        };

        // As with a literal password, the precedence is JAAS config, `sasl.username`, JAAS file.
        let named = settings
            .text("sasl.username")
            .filter(|_| settings.text(jaas::PROPERTY).is_none());
        let context = if named.is_some() {
            JaasContext::default()
        } else {
            JaasContext::load_for_client(settings)?
        };
        let own = context.module(if scram.is_some() {
            jaas::SCRAM_MODULE
        } else {
            jaas::PLAIN_MODULE
        });
        // If the mechanism's own module has no options, use any module that names a user.
        let module = context
            .modules
            .iter()
            .find(|module| own.options.is_empty() && module.text("username").is_some())
            .unwrap_or(&own);

        if settings
            .text("sasl.password")
            .or(module.text("password"))
            .is_some()
        {
            return Err(settings.error(
                PASSWORD_COMMAND,
                "the properties also have a password: remove one of the two",
            ));
        }

        let user = module.text("username").or(settings.text("sasl.username"));
        let user = user
            .ok_or_else(|| {
                settings.error(
                    PASSWORD_COMMAND,
                    "the login needs a user name: set sasl.username",
                )
            })?
            .to_owned();

        let is_token = module
            .text("tokenauth")
            .is_some_and(|value| value.eq_ignore_ascii_case("true"));
        Ok(Some(PasswordCommand {
            command,
            user,
            scram,
            is_token,
            held: RenewingCache::new("password"),
        }))
    }

    pub(super) fn password(&self, now_ms: i64) -> FetchFuture<'_, Password> {
        Box::pin(self.held.get(now_ms, Box::pin(self.run(now_ms))))
    }

    async fn run(&self, now_ms: i64) -> Result<Lease<Password>, String> {
        let output = self.command.output().await?;
        let line = output
            .expose()
            .lines()
            .next()
            .filter(|line| !line.is_empty());
        let user = self.user.clone();
        let password =
            Secret::new(line.ok_or_else(|| self.command.printed("no password in its first line"))?);

        let value = match self.scram {
            Some(mechanism) => Password::Scram(Arc::new(ScramClient::new(
                mechanism,
                user,
                password,
                self.is_token,
            ))),
            None => Password::Plain { user, password },
        };

        // Never fall back to an expired password: if it has changed, the rejection would be fatal.
        let until_ms = now_ms.saturating_add(self.command.reuse_ms);
        Ok(Lease {
            value,
            renew_at_ms: until_ms,
            expires_at_ms: until_ms,
        })
    }
}
