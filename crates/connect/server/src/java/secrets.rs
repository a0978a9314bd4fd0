//! Finds the secrets of Java connectors, and redacts them in the child worker's log.
//!
//! Invariant: a config's secrets are registered before the child can see it. It sees only stored
//! configs and those that this worker sends.

use std::collections::BTreeSet;

use ottla_connect_api::{Properties, Result};
use ottla_connect_core::config::{JavaSecrets, WorkerConfig, missing_plugins};
use ottla_connect_core::plugins::Plugins;

use super::settings::ChildSettings;
use super::workers::JavaWorkers;

impl JavaWorkers {
    pub(crate) async fn secrets<'a>(
        &self,
        plugins: &'a Plugins,
        config: &Properties,
    ) -> JavaSecrets<'a> {
        JavaSecrets {
            plugins,
            passwords: self.passwords_in(plugins, config).await,
        }
    }

    /// Returns the password keys of a config's connector and of its plugins that only Java has, or
    /// `None` if those of any class are unknown.
    async fn passwords_in(
        &self,
        plugins: &Plugins,
        config: &Properties,
    ) -> Option<BTreeSet<String>> {
        // The Java connector may have more keys than the native connector of the same name.
        let mut all = self.passwords(config.get("connector.class")?).await?;
        for (prefix, class) in missing_plugins(plugins, config) {
            all.extend(
                self.passwords(&class)
                    .await?
                    .iter()
                    .map(|key| format!("{prefix}{key}")),
            );
        }
        Some(all)
    }

    /// Registers for redaction a config that the child is about to receive or drop.
    pub(crate) async fn keep_out_of_log(
        &self,
        worker: &WorkerConfig,
        plugins: &Plugins,
        config: &Properties,
    ) -> Result<()> {
        if self.is_child() {
            self.log_secrets.add(
                self.secrets(plugins, config)
                    .await
                    .redactor(worker, config)
                    .await?,
            );
        }
        Ok(())
    }

    /// Registers for redaction the secrets in the child's properties and in all stored connectors.
    /// Returns `None`, and registers nothing, if any of them cannot be read.
    pub(super) async fn register_stored_secrets(
        &self,
        worker: &WorkerConfig,
        plugins: &Plugins,
        child: &ChildSettings,
    ) -> Option<()> {
        let by_name = JavaSecrets {
            plugins,
            passwords: Some(BTreeSet::new()),
        };
        let mut stored = vec![by_name.redactor(worker, &child.properties).await.ok()?];
        for connector in self.connectors().await.ok()?.into_values() {
            stored.push(
                self.secrets(plugins, &connector.config)
                    .await
                    .redactor(worker, &connector.config)
                    .await
                    .ok()?,
            );
        }
        self.log_secrets.set_stored(stored);
        Some(())
    }
}
