//! Warns about stored configs that are unknown, ignored, or not applied by some nodes.

use std::collections::{BTreeMap, BTreeSet};

use ottla_controller::validation_backup;
use ottla_log::metadata::config;
use ottla_log::metadata::image::{ConfigResource, ConfigResourceType, MetadataImage};
use ottla_log::{settings, unapplied};
use ottla_wire::protocol::notices::MIN_ISR_IGNORED;
use parking_lot::Mutex;

use super::overrides::overridden_settings;
use super::{BrokerConfig, fallbacks, warnings};

/// The config warnings that were already logged.
#[derive(Debug, Default)]
pub(super) struct LoggedWarnings {
    /// The ignored configs logged so far. Each is logged once, not once per topic.
    ignored: Mutex<BTreeSet<String>>,
    /// The logged warnings that still apply, by broker.
    unapplied: Mutex<BTreeMap<String, BTreeSet<String>>>,
}

impl LoggedWarnings {
    pub(super) fn log_warnings<'a>(
        &self,
        image: &MetadataImage,
        node: &BrokerConfig,
        changed: impl IntoIterator<Item = &'a ConfigResource>,
    ) {
        for resource in changed {
            let configs = || {
                image
                    .configs
                    .resource(resource)
                    .into_iter()
                    .flat_map(|set| set.iter())
            };
            configs().for_each(|(name, text)| self.warn_if_ignored(resource, name, text));

            if resource.type_ == ConfigResourceType::Broker
                && !validation_backup::is_backup(resource)
            {
                let of_values = configs()
                    .flat_map(|(name, text)| unapplied::warnings(&resource.name, name, text));
                let of_secrets = configs().filter_map(|(name, text)| {
                    unapplied::secret_reference_warning(name, text, node.originals())
                });
                let of_file = overridden_settings(image, node)
                    .into_iter()
                    .filter(|[kind, ..]| kind == MIN_ISR_IGNORED && resource.name.is_empty())
                    .map(|[_, message, advice]| format!("{message}; {advice}"));
                let all = of_values.chain(of_secrets).chain(of_file);
                self.warn_new(&resource.name, all.collect::<BTreeSet<_>>());
            }
        }
    }

    fn warn_new(&self, resource: &str, warnings: BTreeSet<String>) {
        let mut all = self.unapplied.lock();
        let logged = all.entry(resource.to_owned()).or_default();
        for warning in warnings.difference(logged) {
            tracing::warn!(
                kind = ConfigResourceType::Broker.name(),
                resource,
                "{warning}"
            );
        }
        *logged = warnings;
    }

    fn warn_if_ignored(&self, resource: &ConfigResource, name: &str, text: &str) {
        let definition = match resource.type_ {
            ConfigResourceType::Topic => config::topic().get(name),
            ConfigResourceType::Group => config::group().get(name),
            ConfigResourceType::ClientMetrics => config::client_metrics().get(name),
            ConfigResourceType::Broker if validation_backup::is_backup(resource) => return,
            ConfigResourceType::Broker => settings::kafka_definition(name),
            ConfigResourceType::BrokerLogger => return,
        };

        // The warning does not contain the value of an unknown config, which may be a secret.
        let warning = match definition {
            Some(definition)
                if resource.type_ == ConfigResourceType::Topic
                    && definition.parse(text).is_err() =>
            {
                Some(format!(
                    "{name}={text} is invalid and is ignored{}",
                    fallbacks::warning_suffix(fallbacks::topic_config_fallback(name))
                ))
            }
            Some(definition) => definition
                .no_effect(text)
                .map(|reason| format!("{name}={text} has no effect: {reason}")),
            None if settings::is_known(name) => None,
            None => Some(warnings::unknown_name(name)),
        };

        let Some(warning) = warning else { return };
        if self.ignored.lock().insert(name.to_owned()) {
            let kind = resource.type_.name();
            let resource = &resource.name;
            tracing::warn!(kind, resource, "{warning}");
        }
    }
}
