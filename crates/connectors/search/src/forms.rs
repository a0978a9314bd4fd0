//! Chooses how each of Debezium's logical types is represented in an index.
//!
//! A field is decoded to its logical value, unless the index's mapping would reject that.

use ottla_connect_api::{Schema, Type};
use ottla_connector_datum::debezium_name;
use serde_json::{Map, Value, json};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LogicalType {
    Decimal,
    /// A date or a timestamp.
    Date,
    /// A time of day, stored in the record as a number.
    Clock,
    Bits,
    Json,
    /// An exact-match string, which is not tokenized.
    Keyword,
}

impl LogicalType {
    pub(crate) fn from_schema(schema: &Schema) -> Option<LogicalType> {
        Some(match debezium_name(schema)? {
            "data.VariableScaleDecimal" => LogicalType::Decimal,
            "time.Date" | "time.Timestamp" | "time.MicroTimestamp" | "time.NanoTimestamp" => {
                LogicalType::Date
            }
            "time.IsoDate" | "time.IsoTimestamp" | "time.ZonedTimestamp" => LogicalType::Date,
            "time.Time" | "time.MicroTime" | "time.NanoTime" => LogicalType::Clock,
            "data.Bits" => LogicalType::Bits,
            "data.Json" => LogicalType::Json,
            "data.Uuid" | "time.IsoTime" | "time.ZonedTime" | "time.Interval" => {
                LogicalType::Keyword
            }
            _ => return None,
        })
    }

    pub(crate) fn mapping(self) -> Value {
        match self {
            LogicalType::Decimal => json!({"type": "double"}),
            LogicalType::Date => json!({"type": "date"}),
            LogicalType::Clock | LogicalType::Bits => json!({"type": "keyword"}),
            // Queries written for a text mapping use its `keyword` subfield.
            LogicalType::Keyword => {
                json!({"type": "keyword", "fields": {"keyword": {"type": "keyword"}}})
            }
            // Any other mapping would reject scalars, or fields whose type varies between
            // documents.
            LogicalType::Json => json!({"type": "object", "enabled": false}),
        }
    }

    /// Returns whether a field with the mapping `mapped` accepts this type's decoded value.
    fn matches_mapping(self, mapped: &Value) -> bool {
        let ty = mapped["type"].as_str().unwrap_or("object");
        let is_object = ["object", "nested", "flattened", "flat_object"].contains(&ty);
        match self {
            LogicalType::Decimal => !is_object,
            LogicalType::Date => {
                ty.starts_with("date")
                    && mapped["format"]
                        .as_str()
                        .is_none_or(|format| format.contains("date_optional_time"))
            }
            LogicalType::Clock => ty == "keyword" || ty == "text",
            LogicalType::Bits => ty == "keyword",
            LogicalType::Json => is_object,
            LogicalType::Keyword => true,
        }
    }

    /// Returns whether dynamic mapping infers a suitable type.
    fn is_inferred(self) -> bool {
        !matches!(self, LogicalType::Bits | LogicalType::Json)
    }
}

/// How a value is written. An array uses the representation of its items.
#[derive(Debug, PartialEq)]
pub(crate) enum Encoding {
    Plain,
    Decoded(LogicalType),
    Fields(Vec<Encoding>),
}

impl Encoding {
    /// Returns the JSON pointers of the fields that are written as JSON.
    pub(crate) fn json_pointers(&self, schema: &Schema) -> Vec<String> {
        let mut pointers =
            Vec::from_iter((*self == Encoding::Decoded(LogicalType::Json)).then(String::new));
        for (at, field) in schema.fields().iter().enumerate() {
            let prefixed = |rest| {
                format!(
                    "/{}{rest}",
                    field.name.replace('~', "~0").replace('/', "~1")
                )
            };
            pointers.extend(
                self.field(at)
                    .json_pointers(&field.schema)
                    .into_iter()
                    .map(prefixed),
            );
        }
        pointers
    }

    pub(crate) fn field(&self, at: usize) -> &Encoding {
        match self {
            Encoding::Fields(forms) => forms.get(at).unwrap_or(&Encoding::Plain),
            _ => &Encoding::Plain,
        }
    }
}

/// Returns whether a schema has logical types, whose representation depends on the index.
pub(crate) fn has_logical_types(schema: &Schema) -> bool {
    match &schema.ty {
        Type::Array(items) => has_logical_types(items),
        _ => {
            LogicalType::from_schema(schema).is_some()
                || schema
                    .fields()
                    .iter()
                    .any(|field| has_logical_types(&field.schema))
        }
    }
}

/// Returns whether a mapping has its own rules for dynamic fields.
pub(crate) fn governs_new_fields(mapped: &Value) -> bool {
    let is_plain_object =
        mapped["type"].as_str().is_none_or(|ty| ty == "object") && mapped["enabled"] != false;
    !is_plain_object
        || !mapped["dynamic_templates"].is_null()
        || mapped["dynamic"] == "strict"
        || mapped["dynamic"] == "false"
}

pub(crate) struct EncodingChoice {
    pub(crate) form: Encoding,
    /// The mapping to add to the index before writing.
    pub(crate) missing: Option<Value>,
    /// The fields that keep their raw representation.
    pub(crate) kept: Vec<String>,
}

/// `mapped` holds the field's mapping in each backing index. `may_map` allows adding mappings.
pub(crate) fn choose_encoding(
    name: &str,
    schema: &Schema,
    mapped: &[&Value],
    may_map: bool,
) -> EncodingChoice {
    let plain = |kept| EncodingChoice {
        form: Encoding::Plain,
        missing: None,
        kept,
    };

    match (LogicalType::from_schema(schema), &schema.ty) {
        (Some(meaning), _) if mapped.is_empty() && (may_map || meaning.is_inferred()) => {
            EncodingChoice {
                form: Encoding::Decoded(meaning),
                missing: may_map.then(|| meaning.mapping()),
                kept: Vec::new(),
            }
        }
        (Some(_), _) if mapped.is_empty() => plain(Vec::new()),
        (Some(meaning), _)
            if mapped
                .iter()
                .all(|mapping| meaning.matches_mapping(mapping)) =>
        {
            EncodingChoice {
                form: Encoding::Decoded(meaning),
                ..plain(Vec::new())
            }
        }
        // Users map JSON as text deliberately, for full-text search.
        (Some(LogicalType::Json), _) => plain(Vec::new()),
        (Some(_), _) => plain(vec![name.to_owned()]),
        (None, Type::Array(items)) => choose_encoding(name, items, mapped, may_map),
        (None, Type::Struct(fields)) => {
            let may_map = may_map && !mapped.iter().any(|mapping| governs_new_fields(mapping));
            let mut forms = Vec::new();
            let mut missing = Map::new();
            let mut kept = Vec::new();
            for field in fields {
                let inner: Vec<&Value> = mapped
                    .iter()
                    .filter_map(|mapping| find_field_mapping(mapping, &field.name))
                    .collect();
                let choice = choose_encoding(&field.name, &field.schema, &inner, may_map);
                forms.push(choice.form);
                missing.extend(choice.missing.map(|mapping| (field.name.clone(), mapping)));
                kept.extend(choice.kept);
            }

            EncodingChoice {
                form: Encoding::Fields(forms),
                missing: (!missing.is_empty()).then(|| json!({"properties": missing})),
                kept,
            }
        }
        (None, _) => plain(Vec::new()),
    }
}

/// The server treats dots in a field name as path separators.
fn find_field_mapping<'a>(mapped: &'a Value, name: &str) -> Option<&'a Value> {
    name.split('.')
        .try_fold(mapped, |outer, part| outer["properties"].get(part))
}
