//! The options that a registry preserves when converting between descriptors and `.proto` text. All
//! other options are dropped. Each table is in canonical order.

use indexmap::IndexMap;

use super::fields::{EncodedMessage, RawFields};
use crate::model::SchemaError;
use crate::protobuf::normalize::{distinct_items, group_by_key};
use crate::protobuf::number;
use crate::protobuf::tree::{ElementBudget, ProtoOption, Value};

/// The name, field number and type of an option or option subfield.
pub(super) struct OptionDef(&'static str, u32, OptionType);

enum OptionType {
    Bool,
    Integer,
    Text,
    Enum(&'static [(i32, &'static str)]),
    Message(&'static [OptionDef]),
    Repeated(&'static OptionType),
    /// A `confluent.Meta`.
    Meta,
}

use OptionType::{Bool, Integer, Meta, Repeated, Text};

pub(super) const FILE: &[OptionDef] = &[
    OptionDef("java_package", 1, Text),
    OptionDef("java_outer_classname", 8, Text),
    OptionDef("java_multiple_files", 10, Bool),
    OptionDef("java_generate_equals_and_hash", 20, Bool),
    OptionDef("java_string_check_utf8", 27, Bool),
    OptionDef(
        "optimize_for",
        9,
        OptionType::Enum(&[(1, "SPEED"), (2, "CODE_SIZE"), (3, "LITE_RUNTIME")]),
    ),
    OptionDef("go_package", 11, Text),
    OptionDef("cc_generic_services", 16, Bool),
    OptionDef("java_generic_services", 17, Bool),
    OptionDef("py_generic_services", 18, Bool),
    OptionDef("deprecated", 23, Bool),
    OptionDef("cc_enable_arenas", 31, Bool),
    OptionDef("objc_class_prefix", 36, Text),
    OptionDef("csharp_namespace", 37, Text),
    OptionDef("swift_prefix", 39, Text),
    OptionDef("php_class_prefix", 40, Text),
    OptionDef("php_namespace", 41, Text),
    OptionDef("php_metadata_namespace", 44, Text),
    OptionDef("ruby_package", 45, Text),
    OptionDef("features", 50, FEATURES),
    OptionDef("confluent.file_meta", 1088, Meta),
];

pub(super) const MESSAGE: &[OptionDef] = &[
    OptionDef("no_standard_descriptor_accessor", 2, Bool),
    OptionDef("deprecated", 3, Bool),
    OptionDef("map_entry", 7, Bool),
    OptionDef("features", 12, FEATURES),
    OptionDef("confluent.message_meta", 1088, Meta),
];

pub(super) const FIELD: &[OptionDef] = &[
    OptionDef(
        "ctype",
        1,
        OptionType::Enum(&[(0, "STRING"), (1, "CORD"), (2, "STRING_PIECE")]),
    ),
    OptionDef("packed", 2, Bool),
    OptionDef(
        "jstype",
        6,
        OptionType::Enum(&[(0, "JS_NORMAL"), (1, "JS_STRING"), (2, "JS_NUMBER")]),
    ),
    OptionDef("deprecated", 3, Bool),
    OptionDef("debug_redact", 16, Bool),
    OptionDef(
        "retention",
        17,
        OptionType::Enum(&[
            (0, "RETENTION_UNKNOWN"),
            (1, "RETENTION_RUNTIME"),
            (2, "RETENTION_SOURCE"),
        ]),
    ),
    OptionDef("targets", 19, Repeated(&TARGET)),
    OptionDef(
        "edition_defaults",
        20,
        Repeated(&OptionType::Message(&[
            OptionDef("edition", 3, EDITION),
            OptionDef("value", 2, Text),
        ])),
    ),
    OptionDef("features", 21, FEATURES),
    OptionDef("feature_support", 22, FEATURE_SUPPORT),
    OptionDef("confluent.field_meta", 1088, Meta),
];

pub(super) const ONEOF: &[OptionDef] = &[OptionDef("features", 1, FEATURES)];

pub(super) const EXTENSIONS: &[OptionDef] = &[
    OptionDef("declaration", 2, Repeated(&DECLARATION)),
    OptionDef("features", 50, FEATURES),
    OptionDef(
        "verification",
        3,
        OptionType::Enum(&[(0, "DECLARATION"), (1, "UNVERIFIED")]),
    ),
];

pub(super) const ENUM: &[OptionDef] = &[
    OptionDef("allow_alias", 2, Bool),
    OptionDef("deprecated", 3, Bool),
    OptionDef("features", 7, FEATURES),
    OptionDef("confluent.enum_meta", 1088, Meta),
];

pub(super) const CONSTANT: &[OptionDef] = &[
    OptionDef("deprecated", 1, Bool),
    OptionDef("debug_redact", 3, Bool),
    OptionDef("features", 2, FEATURES),
    OptionDef("feature_support", 4, FEATURE_SUPPORT),
    OptionDef("confluent.enum_value_meta", 1088, Meta),
];

pub(super) const SERVICE: &[OptionDef] = &[
    OptionDef("deprecated", 33, Bool),
    OptionDef("features", 34, FEATURES),
];

pub(super) const METHOD: &[OptionDef] = &[
    OptionDef("deprecated", 33, Bool),
    OptionDef(
        "idempotency_level",
        34,
        OptionType::Enum(&[
            (0, "IDEMPOTENCY_UNKNOWN"),
            (1, "NO_SIDE_EFFECTS"),
            (2, "IDEMPOTENT"),
        ]),
    ),
    OptionDef("features", 35, FEATURES),
];

const DECLARATION: OptionType = OptionType::Message(&[
    OptionDef("number", 1, Integer),
    OptionDef("full_name", 2, Text),
    OptionDef("type", 3, Text),
    OptionDef("reserved", 5, Bool),
    OptionDef("repeated", 6, Bool),
]);

const FEATURES: OptionType = OptionType::Message(&[
    OptionDef(
        "field_presence",
        1,
        OptionType::Enum(&[
            (0, "FIELD_PRESENCE_UNKNOWN"),
            (1, "EXPLICIT"),
            (2, "IMPLICIT"),
            (3, "LEGACY_REQUIRED"),
        ]),
    ),
    OptionDef(
        "enum_type",
        2,
        OptionType::Enum(&[(0, "ENUM_TYPE_UNKNOWN"), (1, "OPEN"), (2, "CLOSED")]),
    ),
    OptionDef(
        "repeated_field_encoding",
        3,
        OptionType::Enum(&[
            (0, "REPEATED_FIELD_ENCODING_UNKNOWN"),
            (1, "PACKED"),
            (2, "EXPANDED"),
        ]),
    ),
    OptionDef(
        "utf8_validation",
        4,
        OptionType::Enum(&[(0, "UTF8_VALIDATION_UNKNOWN"), (2, "VERIFY"), (3, "NONE")]),
    ),
    OptionDef(
        "message_encoding",
        5,
        OptionType::Enum(&[
            (0, "MESSAGE_ENCODING_UNKNOWN"),
            (1, "LENGTH_PREFIXED"),
            (2, "DELIMITED"),
        ]),
    ),
    OptionDef(
        "json_format",
        6,
        OptionType::Enum(&[
            (0, "JSON_FORMAT_UNKNOWN"),
            (1, "ALLOW"),
            (2, "LEGACY_BEST_EFFORT"),
        ]),
    ),
]);

const FEATURE_SUPPORT: OptionType = OptionType::Message(&[
    OptionDef("edition_introduced", 1, EDITION),
    OptionDef("edition_deprecated", 2, EDITION),
    OptionDef("deprecation_warning", 3, Text),
    OptionDef("edition_removed", 4, EDITION),
]);

const EDITION: OptionType = OptionType::Enum(&[
    (0, "EDITION_UNKNOWN"),
    (900, "EDITION_LEGACY"),
    (998, "EDITION_PROTO2"),
    (999, "EDITION_PROTO3"),
    (1000, "EDITION_2023"),
    (1000, "2023"),
    (1001, "EDITION_2024"),
    (9999, "EDITION_UNSTABLE"),
    (i32::MAX, "EDITION_MAX"),
]);

const TARGET: OptionType = OptionType::Enum(&[
    (0, "TARGET_TYPE_UNKNOWN"),
    (1, "TARGET_TYPE_FILE"),
    (2, "TARGET_TYPE_EXTENSION_RANGE"),
    (3, "TARGET_TYPE_MESSAGE"),
    (4, "TARGET_TYPE_FIELD"),
    (5, "TARGET_TYPE_ONEOF"),
    (6, "TARGET_TYPE_ENUM"),
    (7, "TARGET_TYPE_ENUM_ENTRY"),
    (8, "TARGET_TYPE_SERVICE"),
    (9, "TARGET_TYPE_METHOD"),
]);

/// The fields of a `confluent.Rule`, numbered from 1.
const RULE_FIELDS: [&str; 4] = ["name", "doc", "expr", "sql"];

/// Reads the options message stored in field `number` of `owner`.
pub(super) fn read(
    owner: &RawFields<'_>,
    number: u32,
    table: &[OptionDef],
    budget: &mut ElementBudget,
) -> Result<Vec<ProtoOption>, SchemaError> {
    read_option_values(&owner.child(number, budget)?, table, budget)
}

fn read_option_values(
    fields: &RawFields<'_>,
    table: &[OptionDef],
    budget: &mut ElementBudget,
) -> Result<Vec<ProtoOption>, SchemaError> {
    let mut settings = Vec::new();
    for OptionDef(name, number, kind) in table {
        let mut values = read_field_values(fields, *number, kind, budget)?;
        budget.spend(values.len())?;
        if !matches!(kind, Repeated(_)) {
            values = values.pop().into_iter().collect();
        }
        settings.extend(values.into_iter().map(|value| ProtoOption {
            name: (*name).to_owned(),
            custom: matches!(kind, Meta),
            value,
        }));
    }
    Ok(settings)
}

fn read_field_values(
    fields: &RawFields<'_>,
    number: u32,
    kind: &OptionType,
    budget: &mut ElementBudget,
) -> Result<Vec<Value>, SchemaError> {
    let integers = fields.integers(number).into_iter();
    Ok(match kind {
        Bool => integers
            .map(|value| Value::Word((value != 0).to_string()))
            .collect(),
        Integer => integers
            .map(|value| Value::Number(value.to_string()))
            .collect(),
        Text => fields.texts(number).into_iter().map(Value::Text).collect(),
        OptionType::Enum(constants) => {
            let known =
                integers.filter_map(|value| constants.iter().find(|(number, _)| *number == value));
            known
                .map(|&(_, name)| Value::Word(name.to_owned()))
                .collect()
        }
        OptionType::Message(table) => {
            let mut messages = Vec::new();
            for child in fields.children(number, budget)? {
                messages.push(Value::Map(
                    read_option_values(&child, table, budget)?
                        .into_iter()
                        .map(|field| (field.name, field.value))
                        .collect(),
                ));
            }
            messages
        }
        Repeated(item) => read_field_values(fields, number, item, budget)?,
        Meta => read_meta(&fields.child(number, budget)?, budget)?
            .into_iter()
            .collect(),
    })
}

/// Builds a message from the non-empty entries, if there are any.
fn nonempty_message(entries: Vec<(&str, Value)>) -> Option<Value> {
    let is_empty = |value: &Value| {
        value.literal() == Some("") || matches!(value, Value::List(items) if items.is_empty())
    };
    let map: IndexMap<_, _> = entries
        .into_iter()
        .filter(|entry| !is_empty(&entry.1))
        .map(|(key, value)| (key.to_owned(), value))
        .collect();
    (!map.is_empty()).then_some(Value::Map(map))
}

/// Reads Confluent's `Meta` option: doc (field 1), params (2), tags (3) and rules (4). Returns
/// `None` if it is empty.
fn read_meta(
    meta: &RawFields<'_>,
    budget: &mut ElementBudget,
) -> Result<Option<Value>, SchemaError> {
    let text = |fields: &RawFields<'_>, number| fields.text(number).unwrap_or_default();
    let params: IndexMap<String, String> = meta
        .children(2, budget)?
        .iter()
        .map(|entry| (text(entry, 1), text(entry, 2)))
        .collect();

    let params = params.into_iter().map(|(key, value)| {
        let value_first = key == "precision" || key == "scale";
        let mut entry = IndexMap::from([
            ("key".to_owned(), Value::Text(key)),
            ("value".to_owned(), Value::Text(value)),
        ]);
        if value_first {
            entry.reverse();
        }
        Value::Map(entry)
    });

    let rules = meta.children(4, budget)?;
    let rules = rules.iter().filter_map(|rule| {
        nonempty_message(
            (1..)
                .zip(RULE_FIELDS)
                .map(|(number, key)| (key, Value::Text(text(rule, number))))
                .collect(),
        )
    });

    Ok(nonempty_message(vec![
        ("doc", Value::Text(text(meta, 1))),
        ("params", Value::List(params.collect())),
        (
            "tags",
            Value::List(meta.texts(3).into_iter().map(Value::Text).collect()),
        ),
        ("rules", Value::List(rules.collect())),
    ]))
}

/// Encodes the options listed in `table` and drops the rest.
pub(super) fn write(options: &[ProtoOption], table: &[OptionDef]) -> EncodedMessage {
    let mut by_name: IndexMap<String, Vec<Value>> = IndexMap::new();
    for option in options {
        let value = option.value.clone().into_aggregate();
        let (name, value) = match option
            .name
            .strip_prefix("features.")
            .filter(|_| !option.custom)
        {
            Some(feature) => (
                "features",
                Value::Map(IndexMap::from([(feature.to_owned(), value)])),
            ),
            None => (option.name.trim_start_matches('.'), value),
        };
        by_name.entry(name.to_owned()).or_default().push(value);
    }
    write_message(by_name, table)
}

fn write_message(mut by_name: IndexMap<String, Vec<Value>>, table: &[OptionDef]) -> EncodedMessage {
    let mut present: Vec<_> = table
        .iter()
        .filter_map(|known| Some((known, by_name.swap_remove(known.0)?)))
        .collect();
    present.sort_by_key(|(known, _)| known.1);
    let mut out = EncodedMessage::default();
    present
        .into_iter()
        .for_each(|(known, values)| write_field(&mut out, known.1, &known.2, values));
    out
}

/// Encodes an option from the values assigned to it. For a scalar, the last value wins.
fn write_field(out: &mut EncodedMessage, number: u32, kind: &OptionType, values: Vec<Value>) {
    let last = values.last().and_then(Value::literal).unwrap_or_default();
    match kind {
        Bool => out.integer(number, values.last().is_some_and(Value::is_true).into()),
        Integer => out.integer(number, number::parse_integer(last).unwrap_or(0) as i32),
        Text => out.text(number, last),
        // An unknown name is written as the first constant.
        OptionType::Enum(constants) => out.integer(
            number,
            constants
                .iter()
                .find(|constant| constant.1 == last)
                .unwrap_or(&constants[0])
                .0,
        ),
        OptionType::Message(table) => {
            out.child(number, &write_message(group_by_key(values), table))
        }
        Repeated(item) => values
            .into_iter()
            .for_each(|value| write_field(out, number, item, vec![value])),
        Meta => out.write_child_if_nonempty(number, &write_meta(group_by_key(values))),
    }
}

/// Encodes Confluent's `Meta` option. Integer literals are its field numbers.
fn write_meta(mut by_name: IndexMap<String, Vec<Value>>) -> EncodedMessage {
    fn text<'a>(message: &'a Value, key: &str) -> &'a str {
        match message {
            Value::Map(map) => map.get(key).and_then(Value::literal).unwrap_or_default(),
            _ => "",
        }
    }

    let mut items = |name: &str| match by_name.swap_remove(name).unwrap_or_default() {
        mut values if values.len() == 1 => values.remove(0).into_items(),
        values => distinct_items(values),
    };
    let mut meta = EncodedMessage::default();

    if let Some(doc) = items("doc")
        .last()
        .and_then(Value::literal)
        .filter(|doc| !doc.is_empty())
    {
        meta.text(1, doc);
    }

    for (key, value) in items("params")
        .iter()
        .map(|entry| (text(entry, "key"), text(entry, "value")))
        .collect::<IndexMap<_, _>>()
    {
        let mut entry = EncodedMessage::default();
        entry.text(1, key);
        entry.text(2, value);
        meta.child(2, &entry);
    }

    items("tags")
        .iter()
        .filter_map(Value::literal)
        .for_each(|tag| meta.text(3, tag));

    for item in items("rules") {
        let mut rule = EncodedMessage::default();
        let texts = (1..).zip(RULE_FIELDS.map(|key| text(&item, key)));
        texts
            .filter(|(_, text)| !text.is_empty())
            .for_each(|(number, text)| rule.text(number, text));
        meta.write_child_if_nonempty(4, &rule);
    }

    meta
}
