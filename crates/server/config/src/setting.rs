//! A row of a table of configs: the functions that begin a row, and those that refine it.
//!
//! | A row for | Begins with |
//! |---|---|
//! | a new setting of ottla | [`own`] |
//! | a config in one of Kafka's `ConfigDef`s | [`define`], [`no_default`] or [`required`] |
//! | a setting that Kafka passes on to a plug-in | [`plugin`] |
//! | a TLS or SASL property that only librdkafka has | [`security`] |
//! | all names with a prefix | [`prefix`] or [`own_prefix`] |

use std::collections::BTreeMap;

use super::{
    ConfigError, ConfigType, ConfigValue, DefaultValue, Definition, Effect, Importance, UpdateMode,
    Validator,
};

/// Everything that ottla knows about a config. Its [`Definition`] is the part that Kafka's
/// `ConfigDef` has too.
pub struct Setting {
    pub definition: Definition,
    /// Whether Apache Kafka's broker lacks the setting.
    pub is_own: bool,
    /// Whether the value is never shown, although it is not a password, because it may contain one.
    pub is_hidden: bool,
    pub(crate) if_dynamic: IfDynamic,
    /// Markdown, with links that are relative to `docs/reference`.
    pub(crate) description: &'static str,
    pub(crate) parsing: Parsing,
    /// Whether the name may have the prefix of a listener.
    pub(crate) is_per_listener: bool,
    empty_is_unset: bool,
    allows_minus_one: bool,
}

/// When a value is parsed and validated.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Parsing {
    /// With Kafka's other configs, by Kafka's rules and with its messages.
    ConfigDef,
    /// At startup, and in a request that changes a dynamic setting.
    AtStartup,
    /// By the code that uses it, so an invalid value is harmless while its feature is off.
    OnUse,
}

/// The response to a request that changes a read-only setting. Only `Reject` is for new settings;
/// the others keep accepting what releases have accepted.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum IfDynamic {
    Reject,
    /// The value is stored, with a warning that it has no effect.
    Warn,
    /// The value is stored, as Kafka does with every name that it does not know.
    Accept,
}

/// Builds a table of rows. The doc comment of a row becomes its description.
macro_rules! table {
    ($($(#[doc = $line:literal])* $begin:ident $arguments:tt $(.$refine:ident $with:tt)*,)*) => {
        &[$($begin $arguments $(.$refine $with)*.doc(concat!($($line),*))),*]
    };
}
pub(crate) use table;

/// Begins the row of one of Kafka's configs.
pub(crate) const fn define(
    name: &'static str,
    config_type: ConfigType,
    default: &'static str,
) -> Setting {
    let mut setting = no_default(name, config_type);
    setting.definition.default = DefaultValue::Text(default);
    setting
}

pub(crate) const fn required(name: &'static str, config_type: ConfigType) -> Setting {
    let mut setting = no_default(name, config_type);
    setting.definition.default = DefaultValue::Required;
    setting
}

pub(crate) const fn no_default(name: &'static str, config_type: ConfigType) -> Setting {
    Setting {
        definition: Definition {
            name,
            config_type,
            default: DefaultValue::Null,
            validator: Validator::Any,
            importance: Importance::Medium,
            internal: false,
            update_mode: UpdateMode::ReadOnly,
            synonym: None,
            effect: Effect::Applied,
        },
        is_own: false,
        is_hidden: false,
        if_dynamic: IfDynamic::Reject,
        description: "",
        parsing: Parsing::ConfigDef,
        is_per_listener: true,
        empty_is_unset: false,
        allows_minus_one: false,
    }
}

/// Begins the row of a setting that Kafka lacks. An empty `default` means that there is none.
pub(crate) const fn own(
    name: &'static str,
    config_type: ConfigType,
    default: &'static str,
) -> Setting {
    let mut setting = match default.is_empty() {
        true => no_default(name, config_type),
        false => define(name, config_type, default),
    };
    setting.parsing = Parsing::AtStartup;
    setting.is_per_listener = false;
    setting.not_in_kafka()
}

/// Begins the row of a plug-in's setting. As in Kafka, its value is hidden.
pub(crate) const fn plugin(
    name: &'static str,
    config_type: ConfigType,
    default: &'static str,
) -> Setting {
    let mut setting = own(name, config_type, default);
    setting.is_own = false;
    setting
        .hidden()
        .checked_on_use()
        .if_dynamic(IfDynamic::Accept)
}

/// Begins the row of a TLS or SASL property that Kafka lacks.
pub(crate) const fn security(
    name: &'static str,
    config_type: ConfigType,
    default: &'static str,
) -> Setting {
    own(name, config_type, default)
        .checked_on_use()
        .per_listener()
        .if_dynamic(IfDynamic::Accept)
}

/// Begins the row of a plug-in's settings that have no row themselves. `pattern` ends in `*`.
pub(crate) const fn prefix(pattern: &'static str) -> Setting {
    plugin(pattern, ConfigType::String, "")
}

pub(crate) const fn own_prefix(pattern: &'static str) -> Setting {
    prefix(pattern).not_in_kafka().if_dynamic(IfDynamic::Reject)
}

impl Setting {
    pub(crate) const fn doc(mut self, description: &'static str) -> Self {
        self.description = description.trim_ascii();
        self
    }

    pub(crate) const fn valid(mut self, validator: Validator) -> Self {
        self.definition.validator = validator;
        self
    }

    pub(crate) const fn at_least(self, min: i64) -> Self {
        self.valid(Validator::AtLeast(min))
    }

    pub(crate) const fn between(self, min: i64, max: i64) -> Self {
        self.valid(Validator::Between(min, max))
    }

    /// Sets the importance that Kafka gives the config, which is medium otherwise.
    pub(crate) const fn high(mut self) -> Self {
        self.definition.importance = Importance::High;
        self
    }

    pub(crate) const fn low(mut self) -> Self {
        self.definition.importance = Importance::Low;
        self
    }

    /// Makes DescribeConfigs list the config only if it is set.
    pub(crate) const fn internal(mut self) -> Self {
        self.definition.internal = true;
        self
    }

    /// Makes the config internal too, so that a node without it is described exactly as in Kafka.
    pub(crate) const fn not_in_kafka(mut self) -> Self {
        self.is_own = true;
        self.internal()
    }

    pub(crate) const fn hidden(mut self) -> Self {
        self.is_hidden = true;
        self
    }

    pub(crate) const fn per_broker(mut self) -> Self {
        self.definition.update_mode = UpdateMode::PerBroker;
        self
    }

    pub(crate) const fn cluster_wide(mut self) -> Self {
        self.definition.update_mode = UpdateMode::ClusterWide;
        self
    }

    pub(crate) const fn if_dynamic(mut self, response: IfDynamic) -> Self {
        self.if_dynamic = response;
        self
    }

    pub(crate) const fn per_listener(mut self) -> Self {
        self.is_per_listener = true;
        self
    }

    pub(crate) const fn checked_on_use(mut self) -> Self {
        self.parsing = Parsing::OnUse;
        self
    }

    pub(crate) const fn empty_is_unset(mut self) -> Self {
        self.empty_is_unset = true;
        self
    }

    /// Accepts -1, for never, besides the values that the validator accepts.
    pub(crate) const fn or_minus_one(mut self) -> Self {
        self.allows_minus_one = true;
        self
    }

    pub(crate) const fn synonym(mut self, broker_config: &'static str) -> Self {
        self.definition.synonym = Some(broker_config);
        self
    }

    /// Accepts the config silently, although it has no effect.
    pub(crate) const fn harmless(mut self, reason: &'static str) -> Self {
        self.definition.effect = Effect::Harmless(reason);
        self
    }

    pub(crate) const fn ignored(mut self, reason: &'static str) -> Self {
        self.definition.effect = Effect::Ignored(reason);
        self
    }

    pub(crate) const fn refused(self, reason: &'static str) -> Self {
        self.only(&[], reason)
    }

    pub(crate) const fn only(
        mut self,
        accepted: &'static [&'static str],
        reason: &'static str,
    ) -> Self {
        self.definition.effect = Effect::Refused { accepted, reason };
        self
    }

    pub fn is_dynamic(&self) -> bool {
        self.definition.update_mode != UpdateMode::ReadOnly
    }

    /// Returns whether the value may appear in responses, logs and unencrypted backups.
    pub fn may_be_shown(&self) -> bool {
        !self.is_hidden && !self.definition.is_sensitive()
    }

    /// Returns the setting's value in `properties`, or else its default.
    pub fn read(&self, properties: &BTreeMap<String, String>) -> Result<ConfigValue, ConfigError> {
        self.read_as(self.definition.name, properties)
    }

    /// Like [`Setting::read`], for a setting that is written with a prefix, as `name`.
    pub fn read_as(
        &self,
        name: &str,
        properties: &BTreeMap<String, String>,
    ) -> Result<ConfigValue, ConfigError> {
        let given = properties.get(name).map(|text| text.trim());
        let Some(text) = given.filter(|text| !(self.empty_is_unset && text.is_empty())) else {
            return self.definition.default_value();
        };

        if self.allows_minus_one && text == "-1" {
            return Ok(ConfigValue::Long(-1));
        }

        // Releases have accepted unsigned 64-bit numbers in a node's file. Those above Java's long
        // mean "no limit" anyway.
        let is_too_large = self.definition.config_type == ConfigType::Long
            && text.parse::<u64>().is_ok()
            && text.parse::<i64>().is_err();
        let capped = if is_too_large && !self.is_dynamic() {
            "9223372036854775807"
        } else {
            text
        };

        self.definition
            .parse(capped)
            .map_err(|error| match self.expectation() {
                Some(expected) => {
                    ConfigError::Config(format!("{name}={text}: expected {expected}"))
                }
                None => error,
            })
    }

    /// Describes the valid values of a number, a boolean or a choice.
    fn expectation(&self) -> Option<String> {
        let is_time = self.definition.name.ends_with(".ms");
        let expected = match self.definition.validator {
            Validator::AtLeast(min) if is_time => format!("milliseconds, at least {min}"),
            Validator::AtLeast(min) => format!("a whole number of at least {min}"),
            Validator::Between(min, max) if is_time => format!("milliseconds, from {min} to {max}"),
            Validator::Between(min, max) => format!("a whole number from {min} to {max}"),
            Validator::OneOfIgnoreCase([others @ .., last]) => {
                format!("{} or {last}", others.join(", ")).to_lowercase()
            }
            _ if self.definition.config_type == ConfigType::Boolean => "true or false".to_owned(),
            _ => return None,
        };

        Some(match self.allows_minus_one {
            true => expected + ", or -1 for never",
            false => expected,
        })
    }
}
