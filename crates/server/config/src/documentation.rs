//! The descriptions in the tables of configs, as clients get them on request.

use std::collections::HashMap;
use std::sync::LazyLock;

use super::client_metrics::CLIENT_METRICS;
use super::group::GROUP_CONFIGS;
use super::setting::Setting;
use super::topic::TOPIC_CONFIGS;
use super::{Effect, settings};

/// Returns the documentation of a topic, group, client metrics or broker config, or None for
/// configs that users do not set.
pub fn of(name: &str) -> Option<&'static str> {
    static PLAIN_TEXTS: LazyLock<HashMap<&str, String>> = LazyLock::new(|| {
        // A topic config replaces a broker config of the same name, since it comes later.
        settings::all()
            .chain(GROUP_CONFIGS)
            .chain(CLIENT_METRICS)
            .chain(TOPIC_CONFIGS)
            .map(|setting| (setting.definition.name, setting.plain_description()))
            .collect()
    });

    let text = PLAIN_TEXTS.get(name)?;
    (!text.is_empty()).then_some(text.as_str())
}

impl Setting {
    /// Returns the description in Markdown. A broker's default for topics need not repeat that of
    /// the topic config.
    pub fn description(&self) -> &'static str {
        if let Effect::Harmless(reason) = self.definition.effect {
            return reason;
        }

        let name = Some(self.definition.name);
        match TOPIC_CONFIGS
            .iter()
            .find(|topic| topic.definition.synonym == name)
        {
            Some(topic) if self.description.is_empty() => topic.description,
            _ => self.description,
        }
    }

    /// Returns the description without bold type and the targets of links.
    fn plain_description(&self) -> String {
        let mut text = self.description().replace("**", "");
        while let Some((before, after)) = text.split_once("](")
            && let Some((start, label)) = before.rsplit_once('[')
            && let Some((_, rest)) = after.split_once(')')
        {
            text = format!("{start}{label}{rest}");
        }

        match self.definition.effect {
            Effect::Harmless(_) | Effect::Ignored(_) => format!("No effect in ottla. {text}"),
            _ => text,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_broker_setting_and_topic_config_is_documented() {
        let of_topics = TOPIC_CONFIGS
            .iter()
            .filter(|topic| !topic.definition.internal);
        for setting in settings::all().chain(of_topics) {
            let name = setting.definition.name;
            assert!(of(name).is_some(), "{name}");
        }
    }

    #[test]
    fn clients_get_plain_text() {
        assert_eq!(
            of("remote.backup.enable"),
            Some("Whether the cluster backs itself up to the bucket.")
        );
        assert_eq!(of("log.segment.bytes"), of("segment.bytes"));
        assert_eq!(of("internal.segment.bytes"), None);
    }
}
