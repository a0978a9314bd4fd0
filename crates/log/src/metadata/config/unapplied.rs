//! Dynamic broker configs that a cluster accepts, but that some of its nodes cannot follow. The node,
//! `ottla check` and `kafka-configs` warn of them.

use std::collections::{BTreeMap, BTreeSet};

use super::synonyms;

type Configs = BTreeMap<String, String>;

pub const PROVIDERS: &str = "config.providers";
const MIN_ISR: &str = "min.insync.replicas";
const UNCLEAN_ELECTION: &str = "unclean.leader.election.enable";

/// Returns whether the value of a config that takes no free text is like `${env:NAME}`.
pub fn is_reference(text: &str) -> bool {
    text.contains("${")
}

/// Returns the id of the broker that applies the configs under this name. None reads those of `01`.
pub fn applying_broker(name: &str) -> Option<i32> {
    name.parse().ok().filter(|id: &i32| *id >= 0 && id.to_string() == name)
}

/// Returns the providers that these configs both list and give a class.
pub fn named_providers(configs: &Configs) -> BTreeSet<&str> {
    listed_providers(configs).filter(|name| configs.contains_key(&format!("{PROVIDERS}.{name}.class"))).collect()
}

fn listed_providers(configs: &Configs) -> impl Iterator<Item = &str> {
    configs.get(PROVIDERS).into_iter().flat_map(|list| list.split(',')).map(str::trim)
}

/// Returns the warnings for the `configs` of `broker`. `defaults` are those for all brokers, whose name is
/// empty.
pub fn warnings(broker: &str, configs: &Configs, defaults: &Configs) -> Vec<String> {
    if let Some(id) = broker.parse::<i32>().ok().filter(|id| *id >= 0 && applying_broker(broker).is_none()) {
        let warning = |name| format!("{name} has no effect, because no broker reads the configs of '{broker}'; set it for broker {id}");
        return configs.keys().map(warning).collect();
    }
    let of_config =
        |(name, text): (&String, &String)| of_controller(broker, name, text).or_else(|| of_apache(name, text, configs, defaults));
    let mut warnings: Vec<String> = configs.iter().filter_map(of_config).collect();
    let is_hidden = |provider: &&str| configs.contains_key(PROVIDERS) && !listed_providers(configs).any(|own| own == *provider);
    warnings.extend(named_providers(defaults).into_iter().filter(is_hidden).map(|provider| {
        format!(
            "under Apache Kafka, broker {broker} can lose all its dynamic configs, because its {PROVIDERS} hides that of all brokers; add \
             {provider} to it"
        )
    }));
    warnings
}

fn of_controller(broker: &str, name: &str, text: &str) -> Option<String> {
    // A reference can have another value on each node, and can change without a record, so an election
    // that relied on it could lose records.
    let unresolved = |effect: &str| Some(format!("the controller resolves no reference, so it {effect}; set {name} to a plain value"));
    match name {
        UNCLEAN_ELECTION if !broker.is_empty() => {
            Some(format!("{name} counts only while node {broker} is the active controller; set it for all brokers, or on the topics"))
        }
        UNCLEAN_ELECTION if is_reference(text) => unresolved("takes this one for false"),
        MIN_ISR if is_reference(text) => unresolved("keeps no eligible leader replicas, and Apache Kafka's replaces no dead leader"),
        _ => None,
    }
}

/// Apache Kafka validates a dynamic config with the providers beside it alone. Free text passes that, and
/// is then resolved with the providers that are in effect. Source: `DynamicBrokerConfig.fromPersistentProps`.
fn of_apache(name: &str, text: &str, configs: &Configs, defaults: &Configs) -> Option<String> {
    let used = || text.split("${").skip(1).filter_map(|rest| Some(rest.split_once('}')?.0.split_once(':')?.0));
    used().next()?;
    let definition = super::broker().get(synonyms::without_listener_prefix(name).unwrap_or(name));
    let lacks_provider = if definition.is_some_and(|it| it.parse(text).is_err()) {
        used().any(|provider| !named_providers(configs).contains(provider))
    } else {
        let in_effect = [configs, defaults].into_iter().find(|layer| layer.contains_key(PROVIDERS))?;
        used().any(|provider| !listed_providers(in_effect).any(|listed| listed == provider))
    };
    lacks_provider.then(|| {
        format!(
            "Apache Kafka's brokers cannot resolve {name}; before one of them runs, add its provider to {PROVIDERS} in the same dynamic \
             configs, with its class"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn configs(words: &str) -> Configs {
        let pairs = words.split_whitespace().filter_map(|word| word.split_once('='));
        pairs.map(|(name, value)| (name.replace("PROVIDERS", PROVIDERS), value.to_owned())).collect()
    }

    #[test]
    fn what_apache_kafka_cannot_resolve_gets_a_warning() {
        let env = "PROVIDERS=env PROVIDERS.env.class=E";
        for (own, defaults, warning) in [
            ("log.retention.ms=${env:A}", "", Some("resolve log.retention.ms")),
            ("log.cleanup.policy=${env:A}", "", Some("resolve log.cleanup.policy")),
            ("log.retention.ms=${env:A}", env, Some("resolve log.retention.ms")),
            ("log.retention.ms=${env:A} PROVIDERS=env", "", Some("resolve log.retention.ms")),
            ("log.retention.ms=${env:A} PROVIDERS=file PROVIDERS.env.class=E", "", Some("resolve log.retention.ms")),
            ("log.retention.ms=${env:A} PROVIDERS=file,env PROVIDERS.env.class=E", env, None),
            ("PROVIDERS=file PROVIDERS.file.class=F", env, Some("add env to it")),
            ("listener.name.a.ssl.key.password=${file:/a:b}", "", None),
            ("listener.name.a.ssl.key.password=${env:A}", env, None),
            ("listener.name.a.ssl.key.password=${file:/a:b}", env, Some("resolve listener.name.a.ssl.key.password")),
        ] {
            let found = warnings("1", &configs(own), &configs(defaults));
            assert!(
                found.len() == usize::from(warning.is_some()) && found.iter().all(|it| it.contains(warning.unwrap_or_default())),
                "{own}: {found:?}"
            );
        }
    }
}
