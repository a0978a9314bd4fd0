//! Per-schema data that the Avro codec precomputes.

use std::collections::HashMap;
use std::sync::{Arc, OnceLock};

use super::syntax::Json;
use super::text;
use super::types::{Id, Kind, Node, Types};
use crate::model::CodecOptions;

pub(super) struct CodecPlan {
    pub(super) types: Arc<Types>,
    pub(super) is_plain: bool,
    /// Whether unions are always decoded without the branch name, even if that is ambiguous.
    pub(super) is_bare: bool,
    pub(super) marks_bytes: bool,
    pub(super) is_for_sql: bool,
    /// The precomputed data for each type, indexed by type id.
    pub(super) prepared: Vec<TypePlan>,
}

#[derive(Default)]
pub(super) struct TypePlan {
    /// Pre-rendered JSON: `"name":` per field, `"symbol"` per symbol, or `{"name":` per branch.
    pub(super) texts: Vec<Vec<u8>>,
    /// Whether map keys are Java `String`s, which hash differently from Avro's `Utf8`.
    pub(super) has_java_keys: bool,
    pub(super) union: Option<Box<UnionPlan>>,
}

pub(super) struct UnionPlan {
    pub(super) positions: HashMap<String, usize>,
    /// Whether more than one branch is written as a number or a string.
    pub(super) has_ambiguous_scalars: bool,
    pub(super) has_record: bool,
    /// For each record branch of a union, whether plain JSON output needs the branch name.
    pub(super) needs_name: Vec<OnceLock<bool>>,
}

impl CodecPlan {
    pub(super) fn new(types: Arc<Types>, options: &CodecOptions) -> CodecPlan {
        let prepared = types
            .nodes
            .iter()
            .map(|node| plan_type(&types, node))
            .collect();
        CodecPlan {
            types,
            is_plain: options.plain_json || options.bare_values,
            is_bare: options.bare_values,
            marks_bytes: options.marks_bytes,
            is_for_sql: options.for_sql,
            prepared,
        }
    }

    pub(super) fn union(&self, id: Id) -> &UnionPlan {
        self.prepared[id]
            .union
            .as_deref()
            .expect("every union is prepared")
    }
}

fn plan_type(types: &Types, node: &Node) -> TypePlan {
    let json_text = |before: &str, name: &str, after: &str| {
        let mut out = before.as_bytes().to_vec();
        text::string(&mut out, name);
        out.extend_from_slice(after.as_bytes());
        out
    };
    let mut prepared = TypePlan::default();

    match &node.kind {
        Kind::Record(record) => {
            prepared.texts = record
                .fields
                .keys()
                .map(|name| json_text("", name, ":"))
                .collect()
        }
        Kind::Enum(enumeration) => {
            prepared.texts = enumeration
                .symbols
                .iter()
                .map(|symbol| json_text("", symbol, ""))
                .collect()
        }
        Kind::Map(_) => {
            prepared.has_java_keys =
                node.property("avro.java.string").and_then(Json::as_str) == Some("String")
        }
        Kind::Union(branches) => {
            let nodes = || branches.iter().map(|&branch| &types[branch]);
            let is_number_or_string = |node: &&Node| {
                !matches!(
                    node.kind,
                    Kind::Null | Kind::Boolean | Kind::Array(_) | Kind::Map(_) | Kind::Record(_)
                )
            };
            prepared.texts = nodes()
                .map(|node| json_text("{", node.full_name(), ":"))
                .collect();

            prepared.union = Some(Box::new(UnionPlan {
                positions: nodes()
                    .map(|node| node.full_name().to_owned())
                    .zip(0..)
                    .collect(),
                has_ambiguous_scalars: nodes().filter(is_number_or_string).count() > 1,
                has_record: nodes().any(|node| matches!(node.kind, Kind::Record(_))),
                needs_name: nodes().map(|_| OnceLock::new()).collect(),
            }));
        }
        _ => {}
    }

    prepared
}
