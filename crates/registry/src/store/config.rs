//! The config and the mode of a subject or a context.

use ottla_schema::compatibility::Level;
use ottla_schema::fields::Fields;
use ottla_schema::identity::{Metadata, RuleSet};
use serde_json::Value;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    ReadWrite,
    ReadOnly,
    ReadOnlyOverride,
    Import,
    Forward,
}

impl Mode {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Mode::ReadWrite => "READWRITE",
            Mode::ReadOnly => "READONLY",
            Mode::ReadOnlyOverride => "READONLY_OVERRIDE",
            Mode::Import => "IMPORT",
            Mode::Forward => "FORWARD",
        }
    }

    pub(crate) fn from_name(name: &str) -> Option<Mode> {
        let all = [
            Mode::ReadWrite,
            Mode::ReadOnly,
            Mode::ReadOnlyOverride,
            Mode::Import,
            Mode::Forward,
        ];
        all.into_iter()
            .find(|mode| mode.name().eq_ignore_ascii_case(name))
    }

    /// Returns whether this mode imports schemas unchanged, keeping their original ids.
    pub(crate) fn imports(self) -> bool {
        matches!(self, Mode::Import | Mode::Forward)
    }
}

/// The JSON key of the compatibility level in stored records and in GET and DELETE responses.
pub(crate) const STORED_LEVEL_KEY: &str = "compatibilityLevel";
/// The JSON key of the compatibility level in PUT requests and responses.
pub(crate) const REQUEST_LEVEL_KEY: &str = "compatibility";

#[derive(Clone, Debug, Default)]
pub(crate) struct Config {
    pub(crate) alias: Option<String>,
    alias_for_deks: Option<String>,
    pub(crate) normalize: Option<bool>,
    pub(crate) validate_fields: Option<bool>,
    pub(crate) validate_new_schemas: Option<bool>,
    validate_rules: Option<bool>,
    pub(crate) level: Option<Level>,
    /// The compatibility policy, in upper case.
    pub(crate) policy: Option<String>,
    /// The metadata property that groups versions. Compatibility is only checked within a group.
    pub(crate) group: Option<String>,
    pub(crate) default_metadata: Option<Metadata>,
    pub(crate) override_metadata: Option<Metadata>,
    pub(crate) default_rule_set: Option<RuleSet>,
    pub(crate) override_rule_set: Option<RuleSet>,
}

impl Config {
    /// Updates the fields that are present. A null removes the field.
    pub(crate) fn update(&mut self, fields: Fields<'_>, level_field: &str) -> Result<(), String> {
        for (name, text) in [
            ("alias", &mut self.alias),
            ("aliasForDeks", &mut self.alias_for_deks),
            ("compatibilityPolicy", &mut self.policy),
            ("compatibilityGroup", &mut self.group),
        ] {
            if fields.has(name) {
                *text = fields.text(name)?;
            }
        }

        self.policy = self.policy.as_deref().map(str::to_uppercase);
        for (name, flag) in [
            ("normalize", &mut self.normalize),
            ("validateFields", &mut self.validate_fields),
            ("validateNewSchemas", &mut self.validate_new_schemas),
            ("validateRules", &mut self.validate_rules),
        ] {
            if fields.has(name) {
                *flag = fields.flag(name)?;
            }
        }

        if fields.has(level_field) {
            let level = |name: String| {
                Level::from_name(&name)
                    .ok_or_else(|| format!("{name:?} is not a compatibility level"))
            };
            self.level = fields.text(level_field)?.map(level).transpose()?;
        }

        for (name, metadata) in [
            ("defaultMetadata", &mut self.default_metadata),
            ("overrideMetadata", &mut self.override_metadata),
        ] {
            if fields.has(name) {
                *metadata = fields.get(name).map(Metadata::from_json).transpose()?;
            }
        }

        for (name, rule_set) in [
            ("defaultRuleSet", &mut self.default_rule_set),
            ("overrideRuleSet", &mut self.override_rule_set),
        ] {
            if fields.has(name) {
                *rule_set = fields.get(name).map(RuleSet::from_json).transpose()?;
            }
        }

        Ok(())
    }

    pub(crate) fn to_fields(&self, level_field: &'static str) -> Vec<(&'static str, Value)> {
        vec![
            ("alias", self.alias.as_deref().into()),
            ("aliasForDeks", self.alias_for_deks.as_deref().into()),
            ("normalize", self.normalize.into()),
            ("validateFields", self.validate_fields.into()),
            ("validateNewSchemas", self.validate_new_schemas.into()),
            ("validateRules", self.validate_rules.into()),
            (level_field, self.level.map(Level::name).into()),
            ("compatibilityPolicy", self.policy.as_deref().into()),
            ("compatibilityGroup", self.group.as_deref().into()),
            (
                "defaultMetadata",
                self.default_metadata.as_ref().map(Metadata::to_json).into(),
            ),
            (
                "overrideMetadata",
                self.override_metadata
                    .as_ref()
                    .map(Metadata::to_json)
                    .into(),
            ),
            (
                "defaultRuleSet",
                self.default_rule_set.as_ref().map(RuleSet::to_json).into(),
            ),
            (
                "overrideRuleSet",
                self.override_rule_set.as_ref().map(RuleSet::to_json).into(),
            ),
        ]
    }

    /// Fills unset inheritable fields from the top-level config. The compatibility level is
    /// excluded.
    pub(super) fn inherit(mut self, top: &Config) -> Config {
        self.normalize = self.normalize.or(top.normalize);
        self.validate_fields = self.validate_fields.or(top.validate_fields);
        self.validate_new_schemas = self.validate_new_schemas.or(top.validate_new_schemas);
        self.validate_rules = self.validate_rules.or(top.validate_rules);
        self.policy = self.policy.or_else(|| top.policy.clone());
        self.group = self.group.or_else(|| top.group.clone());
        self
    }

    pub(crate) fn adds_metadata_or_rules(&self) -> bool {
        self.default_metadata.is_some()
            || self.override_metadata.is_some()
            || self.default_rule_set.is_some()
            || self.override_rule_set.is_some()
    }
}
