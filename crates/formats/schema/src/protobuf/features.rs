//! Resolves the encoding features from a file's syntax or edition, its options and field labels.
//!
//! A registry prints an editions descriptor with its features, `optional` labels, and no `edition`
//! or `syntax` statement. Only editions have features, so such a file gets the edition defaults. If
//! it has no features, it is indistinguishable from proto2.

use super::tree::{
    Enum, Extend, Field, File, Label, Message, Oneof, ProtoOption, Syntax, Type, Value, bool_option,
};
use crate::model::SchemaError;

/// The features that decide how records are encoded, and their values.
const ENCODING_FEATURES: [(&str, &[&str]); 4] = [
    (
        "field_presence",
        &["EXPLICIT", "IMPLICIT", "LEGACY_REQUIRED"],
    ),
    ("enum_type", &["OPEN", "CLOSED"]),
    ("repeated_field_encoding", &["PACKED", "EXPANDED"]),
    ("message_encoding", &["LENGTH_PREFIXED", "DELIMITED"]),
];
/// The features that do not affect encoding. Language features such as `pb.cpp` do not either.
const IGNORED_FEATURES: [&str; 4] = [
    "utf8_validation",
    "json_format",
    "enforce_naming_style",
    "default_symbol_visibility",
];

/// Field presence: whether an unset field can be distinguished from a zero or empty one.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    #[default]
    Explicit,
    /// An unset field is indistinguishable from zero, unless it is a singular message.
    Implicit,
    Required,
}

/// The features in effect for a declaration. Defaults to proto2 behavior.
#[derive(Clone, Copy, Default)]
pub(super) struct Features {
    pub(super) presence: Presence,
    /// Whether enums accept undeclared numbers.
    pub(super) is_open: bool,
    pub(super) is_packed: bool,
    /// Whether message fields are encoded as groups. Never applies to maps or their values.
    pub(super) is_delimited: bool,
    pub(super) is_proto3: bool,
    /// Whether the file is known not to be proto2, and so cannot have used `group`.
    pub(super) lacks_groups: bool,
}

impl Features {
    pub(super) fn from_file(file: &File) -> Features {
        let edition = Features {
            is_open: true,
            is_packed: true,
            lacks_groups: true,
            ..Features::default()
        };

        let defaults = match file.syntax {
            Some(Syntax::Proto3) => Features {
                presence: Presence::Implicit,
                is_proto3: true,
                ..edition
            },
            Some(Syntax::Edition2023 | Syntax::Edition2024) => edition,
            None if all_options(file)
                .into_iter()
                .any(|options| !feature_values(options).is_empty()) =>
            {
                edition
            }
            None | Some(Syntax::Proto2) => Features::default(),
        };

        defaults.with(&file.options)
    }

    /// Applies a nested declaration's options to the inherited features.
    pub(super) fn with(mut self, options: &[ProtoOption]) -> Features {
        for (name, value) in feature_values(options) {
            match (name, value) {
                ("field_presence", "EXPLICIT") => self.presence = Presence::Explicit,
                ("field_presence", "IMPLICIT") => self.presence = Presence::Implicit,
                ("field_presence", "LEGACY_REQUIRED") => self.presence = Presence::Required,
                ("enum_type", _) => self.is_open = value == "OPEN",
                ("repeated_field_encoding", _) => self.is_packed = value == "PACKED",
                ("message_encoding", _) => self.is_delimited = value == "DELIMITED",
                _ => {}
            }
        }
        self
    }

    /// Returns the features inherited by a oneof's fields. Call it once per oneof, not per field.
    pub(super) fn resolve_for_oneof(self, oneof: &Oneof) -> Features {
        Features {
            presence: Presence::Explicit,
            ..self.with(&oneof.options)
        }
    }

    pub(super) fn of_field(self, field: &Field) -> Features {
        let own = self.with(&field.options);
        let presence = match field.label {
            _ if matches!(field.kind, Type::Map(..)) => Presence::Implicit,
            Some(Label::Repeated) => Presence::Implicit,
            Some(Label::Required) => Presence::Required,
            Some(Label::Optional) if own.is_proto3 => Presence::Explicit,
            Some(Label::Optional) | None => own.presence,
        };
        let is_packed = bool_option(&field.options, "packed").unwrap_or(own.is_packed);
        Features {
            presence,
            is_packed,
            is_delimited: own.is_delimited || field.is_group,
            ..own
        }
    }
}

/// Rejects unknown features, because they might change the record encoding.
pub(super) fn reject_unknown(file: &File) -> Result<(), SchemaError> {
    for (name, value) in all_options(file).into_iter().flat_map(feature_values) {
        let problem = match ENCODING_FEATURES.iter().find(|feature| feature.0 == name) {
            Some((_, values)) if !values.contains(&value) => format!(
                "features.{name} is {value:?}; use one of {}",
                values.join(", ")
            ),
            None if !IGNORED_FEATURES.contains(&name) && !name.starts_with('[') => {
                format!("editions 2023 and 2024 have no feature {name}")
            }
            _ => continue,
        };
        return Err(SchemaError::Invalid(problem));
    }
    Ok(())
}

/// Returns the features in `options` and their values. Language features start with a bracket.
fn feature_values(options: &[ProtoOption]) -> Vec<(&str, &str)> {
    fn text(value: &Value) -> &str {
        value.literal().unwrap_or_default()
    }

    let mut settings = Vec::new();
    for option in options.iter().filter(|option| !option.custom) {
        match (option.name.as_str(), &option.value) {
            ("features", Value::Map(map)) => {
                settings.extend(map.iter().map(|(name, value)| (name.as_str(), text(value))))
            }
            ("features", Value::Member(member)) => settings.push((
                if member.custom { "[]" } else { &member.name },
                text(&member.value),
            )),
            (name, value) => settings.extend(
                name.strip_prefix("features.")
                    .map(|name| (name, text(value))),
            ),
        }
    }

    settings
}

fn all_options(file: &File) -> Vec<&[ProtoOption]> {
    fn collect<'a>(
        messages: &'a [Message],
        enums: &'a [Enum],
        extends: &'a [Extend],
        all: &mut Vec<&'a [ProtoOption]>,
    ) {
        all.extend(enums.iter().map(|enumeration| &enumeration.options[..]));
        all.extend(
            extends
                .iter()
                .flat_map(|extend| &extend.fields)
                .map(|field| &field.options[..]),
        );
        for message in messages {
            all.push(&message.options);
            all.extend(message.oneofs.iter().map(|oneof| &oneof.options[..]));
            all.extend(message.all_fields().map(|(field, _)| &field.options[..]));
            collect(&message.messages, &message.enums, &message.extends, all);
        }
    }

    let mut all = vec![&file.options[..]];
    collect(&file.messages, &file.enums, &file.extends, &mut all);
    all
}
