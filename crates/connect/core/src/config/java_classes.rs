//! Handles Java classes that well-known images and operators add to every worker and that do not
//! affect records. Any other class is rejected where its key is read.

use ottla_connect_api::{ConfigProblem, Properties};

const CLASS_LIST_SUFFIXES: [&str; 2] = ["interceptor.classes", "rest.extension.classes"];

/// Class name prefixes of monitoring-only interceptors and REST extensions.
const MONITORING_CLASSES: [&str; 9] = [
    "io.confluent.monitoring.clients.interceptor.",
    "io.confluent.connect.replicator.monitoring.",
    "io.opentelemetry.instrumentation.kafkaclients.",
    "io.opentracing.contrib.kafka.",
    "brave.kafka.interceptor.",
    "io.debezium.tracing.",
    "io.debezium.kcrestextension.",
    "io.debezium.connector.",
    "io.strimzi.kafka.metrics.",
];

/// Third-party config providers, each with its Kafka equivalent.
const PROVIDER_EQUIVALENTS: [(&str, &str); 1] = [(
    "io.strimzi.kafka.EnvVarConfigProvider",
    "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
)];

/// Class name prefixes of unsupported config providers that are often configured but unused.
const UNSUPPORTED_PROVIDERS: [&str; 3] = [
    "io.strimzi.kafka.Kubernetes",
    "io.confluent.kafka.security.config.provider.",
    "io.confluent.connect.secretregistry.",
];

/// Removes the monitoring-only classes, and returns a warning for each.
pub fn drop_reporting_classes(properties: &mut Properties) -> Vec<ConfigProblem> {
    let mut warnings = Vec::new();
    properties.retain(|key, value| {
        if !CLASS_LIST_SUFFIXES
            .iter()
            .any(|ending| key.ends_with(ending))
        {
            return true;
        }

        let classes = value.split(',').map(str::trim);
        let (dropped, kept): (Vec<_>, Vec<_>) = classes.partition(|class| {
            MONITORING_CLASSES
                .iter()
                .any(|beginning| class.starts_with(beginning))
        });
        let warning = |class: &&str| {
            format!(
                "{class} does not run, because it is a Java class that only reports. Take it out \
                 of {key}."
            )
        };
        warnings.extend(
            dropped
                .iter()
                .map(|class| ConfigProblem::new(key, warning(class))),
        );

        let is_emptied = kept.is_empty();
        *value = kept.join(",");
        !is_emptied
    });

    warnings
}

/// Replaces config providers with their Kafka equivalents, and removes unsupported ones. Returns
/// the removed names, so that references to them can fail.
pub(super) fn adapt_providers(properties: &mut Properties) -> Vec<String> {
    const PROVIDERS_KEY: &str = "config.providers";

    let names: Vec<String> = super::layout::list_values(properties, PROVIDERS_KEY)
        .map(str::to_owned)
        .collect();
    let mut kept = Vec::new();
    let mut removed = Vec::new();

    for name in names {
        let key = format!("{PROVIDERS_KEY}.{name}.class");
        let class = properties
            .get(&key)
            .map_or("", |class| class.trim())
            .to_owned();

        if let Some((_, equivalent)) = PROVIDER_EQUIVALENTS
            .iter()
            .find(|(original, _)| *original == class)
        {
            properties.insert(key, (*equivalent).to_owned());
        }

        let reference = format!("${{{name}:");
        let is_needed = properties.values().any(|value| value.contains(&reference));
        match !is_needed
            && UNSUPPORTED_PROVIDERS
                .iter()
                .any(|beginning| class.starts_with(beginning))
        {
            true => removed.push(name),
            false => kept.push(name),
        }
    }

    if !removed.is_empty() {
        properties.insert(PROVIDERS_KEY.to_owned(), kept.join(","));
    }

    removed
}
