//! Validation results and config key definitions, in the REST API's format.
//!
//! Source: `ConfigInfos`, `ConfigKeyInfo`, `ConfigValueInfo`.

use std::collections::BTreeMap;

use indexmap::{IndexMap, IndexSet};
use ottla_connect_api::{ConfigProblem, ConfigType, Importance, KeySpec, PluginSpec, Properties};
use ottla_connect_rest::secrets::HIDDEN;
use ottla_wire::protocol::config_def::Validator;
use serde_json::{Value, json};

use super::connector_keys::{self, UiLayout};
use super::references::Redactor;
use crate::plugins::PluginType;

#[derive(Default)]
pub(super) struct KeyInfo {
    /// `None` for a key that has no definition.
    key: Option<KeySpec>,
    place: Option<(String, i32, &'static str, String)>,
    pub(super) default: Option<String>,
    pub(super) recommended: Vec<&'static str>,
    value: Option<String>,
    errors: Vec<String>,
    warnings: Vec<String>,
}

impl KeyInfo {
    pub(super) fn from_spec(key: &KeySpec) -> KeyInfo {
        let recommended = if let Validator::OneOf(words) = key.validator {
            words.to_vec()
        } else {
            Vec::new()
        };
        let default = key.default.map(|text| {
            if key.ty == ConfigType::Password {
                HIDDEN
            } else {
                text
            }
            .to_owned()
        });
        KeyInfo {
            key: Some(key.clone()),
            default,
            recommended,
            ..KeyInfo::default()
        }
    }

    pub(super) fn placed(
        self,
        group: &str,
        order: i32,
        width: &'static str,
        label: &str,
    ) -> KeyInfo {
        KeyInfo {
            place: Some((group.to_owned(), order, width, label.to_owned())),
            ..self
        }
    }

    fn definition(&self, name: &str) -> Value {
        let Some(key) = &self.key else {
            return Value::Null;
        };
        let importance = match key.importance {
            Importance::High => "HIGH",
            Importance::Medium => "MEDIUM",
            Importance::Low => "LOW",
        };
        let place = self.place.as_ref();

        json!({
            "name": name,
            "type": key.ty.name(),
            "required": key.required,
            "default_value": self.default,
            "importance": importance,
            "documentation": key.doc,
            "group": place.map(|place| &place.0),
            "order_in_group": place.map_or(-1, |place| place.1),
            "width": place.map_or("NONE", |place| place.2),
            "display_name": place.map_or(name, |place| &place.3),
            "dependents": [],
        })
    }
}

pub struct ConfigInfos {
    class: String,
    pub(super) infos: IndexMap<String, KeyInfo>,
    /// Maps each renamed key to the old name that the user wrote.
    pub(super) old_names: BTreeMap<String, String>,
}

impl ConfigInfos {
    /// Creates entries for the plugin's keys and, for a connector, the common connector keys.
    pub(super) fn new(class: &str, plugin: &PluginSpec) -> ConfigInfos {
        let mut infos = IndexMap::new();
        let ty = PluginType::from_spec(plugin);
        for (key, UiLayout(group, order, width, label)) in
            connector_keys::keys(ty).filter(|_| ty.is_connector())
        {
            let info = KeyInfo {
                recommended: Vec::new(),
                ..KeyInfo::from_spec(key.facts())
            };
            infos.insert(
                key.facts().name.to_owned(),
                info.placed(group, *order, width, label),
            );
        }

        for key in (plugin.config_def)().keys() {
            infos
                .entry(key.facts().name.to_owned())
                .or_insert_with(|| KeyInfo::from_spec(key.facts()));
        }

        ConfigInfos {
            class: class.to_owned(),
            infos,
            old_names: BTreeMap::new(),
        }
    }

    /// Adds an error, under the key's old name if the config uses that.
    pub(super) fn add(&mut self, mut problem: ConfigProblem) {
        if let Some(old) = self.old_names.get(&problem.key) {
            problem = ConfigProblem::new(
                old,
                format!(
                    "{} (The config has {} as {old}.)",
                    problem.message, problem.key
                ),
            );
        }
        let errors = &mut self.infos.entry(problem.key).or_default().errors;
        if !errors.contains(&problem.message) {
            errors.push(problem.message);
        }
    }

    pub(super) fn warn(&mut self, problem: ConfigProblem) {
        self.infos
            .entry(problem.key)
            .or_default()
            .warnings
            .push(problem.message);
    }

    pub(super) fn has_error(&self, key: &str) -> bool {
        self.infos
            .get(key)
            .is_some_and(|info| !info.errors.is_empty())
    }

    /// Adds the masked values, and redacts secrets in the errors.
    pub(super) fn finish(&mut self, shown: &Properties, redactor: &Redactor) {
        // Clients compare the list with Kafka's, so ottla-specific keys are listed only if set.
        self.infos.retain(|name, info| {
            !name.starts_with("errors.restart.")
                || shown.contains_key(name)
                || !info.errors.is_empty()
        });
        for (name, info) in &mut self.infos {
            // The value of an unknown key may be a password whose key is misspelt.
            let is_known =
                info.key.is_some() || (info.errors.is_empty() && info.warnings.is_empty());
            info.value = shown
                .get(name)
                .filter(|_| is_known)
                .or(info.default.as_ref())
                .cloned();
            info.errors
                .iter_mut()
                .chain(&mut info.warnings)
                .for_each(|message| *message = redactor.redact(message));
        }
    }

    /// Returns each error message once.
    pub fn errors(&self) -> Vec<&str> {
        self.infos
            .values()
            .flat_map(|info| &info.errors)
            .map(String::as_str)
            .collect::<IndexSet<_>>()
            .into_iter()
            .collect()
    }

    /// Returns the messages about keys that are old or have no effect.
    pub(crate) fn warnings(&self) -> Vec<&str> {
        self.infos
            .values()
            .flat_map(|info| &info.warnings)
            .map(String::as_str)
            .collect()
    }

    /// Removes the warnings, which Java's response does not have.
    pub fn drop_warnings(&mut self) {
        self.infos
            .values_mut()
            .for_each(|info| info.warnings.clear());
    }

    /// Returns the body of the response to a validation.
    ///
    /// Differs: adds a `warnings` field, which is omitted when empty.
    pub fn to_json(&self) -> Value {
        let groups: IndexSet<&str> = self
            .infos
            .values()
            .filter_map(|info| Some(info.place.as_ref()?.0.as_str()))
            .collect();
        let config = |(name, info): (&String, &KeyInfo)| {
            let mut value = json!({
                "name": name,
                "value": info.value,
                "recommended_values": info.recommended,
                "errors": info.errors,
                "visible": true,
            });
            if !info.warnings.is_empty() {
                value["warnings"] = json!(info.warnings);
            }
            json!({"definition": info.definition(name), "value": value})
        };
        json!({
            "name": self.class,
            "error_count": self.infos.values().map(|info| info.errors.len()).sum::<usize>(),
            "groups": groups.into_iter().collect::<Vec<_>>(),
            "configs": self.infos.iter().map(config).collect::<Vec<_>>(),
        })
    }
}

pub fn describe(plugin: &PluginSpec) -> Value {
    ConfigInfos::new(plugin.class, plugin)
        .infos
        .iter()
        .map(|(name, info)| info.definition(name))
        .collect()
}
