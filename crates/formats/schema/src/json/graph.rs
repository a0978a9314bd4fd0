//! The subschema graph used for JSON Schema compatibility checks. Each node has a single kind.
//!
//! A subschema with several constraints, such as `type` and `enum`, becomes an `allOf`. This
//! follows Confluent instead of the specification, because compatibility results depend on it.

use std::collections::BTreeSet;

use indexmap::IndexMap;

use super::decimal::MultipleOf;

pub(super) type NodeId = usize;

#[derive(Debug)]
pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    pub(super) root: NodeId,
}

/// One subschema. Values that are only tested for equality are held as fingerprints.
#[derive(Debug, Default)]
pub(super) struct Node {
    pub(super) shape: NodeKind,
    pub(super) id: Option<u64>,
    pub(super) title: Option<u64>,
    pub(super) description: Option<u64>,
    pub(super) default: Option<u64>,
    pub(super) is_connect_bytes: bool,
}

#[derive(Debug, Default)]
pub(super) enum NodeKind {
    /// The schema `{}` or `true`, which accepts every value.
    #[default]
    Anything,
    /// The schema `false`, which rejects every value.
    Nothing,
    /// An `if`/`then`/`else` or a meta-schema. The registry does not compare their contents.
    Opaque,
    Typed(Type, Box<Constraints>),
    Const(u64),
    Enum(BTreeSet<u64>),
    Not(NodeId),
    Combined(Combination),
    Reference(NodeId),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Type {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Combinator {
    All,
    Any,
    One,
}

impl Combinator {
    pub(super) fn keyword(self) -> &'static str {
        match self {
            Combinator::All => "allOf",
            Combinator::Any => "anyOf",
            Combinator::One => "oneOf",
        }
    }
}

#[derive(Debug)]
pub(super) struct Combination {
    pub(super) criterion: Combinator,
    /// The member subschemas, deduplicated by fingerprint.
    pub(super) members: IndexMap<u64, NodeId>,
    /// Whether the source listed exactly one member.
    pub(super) is_single: bool,
    /// Whether this `allOf` was synthesized from several constraints of one subschema.
    pub(super) is_implied: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum AdditionalRule {
    #[default]
    Allowed,
    Forbidden,
    Matching(NodeId),
}

/// The validation keywords that apply to one JSON type.
#[derive(Debug, Default)]
pub(super) struct Constraints {
    /// The values of `minimum`, `maxLength` and the like.
    pub(super) bounds: Vec<(&'static str, f64)>,
    pub(super) is_integer: bool,
    pub(super) multiple_of: Option<MultipleOf>,
    pub(super) pattern: Option<u64>,
    pub(super) has_unique_items: bool,
    /// The schema that applies to every array item.
    pub(super) items: Option<NodeId>,
    /// The positional schemas for the leading array items.
    pub(super) tuple: Vec<NodeId>,
    pub(super) properties: IndexMap<String, NodeId>,
    pub(super) pattern_properties: Vec<(String, NodeId)>,
    pub(super) required: BTreeSet<String>,
    pub(super) dependent_required: IndexMap<String, BTreeSet<u64>>,
    pub(super) dependent_schemas: IndexMap<String, NodeId>,
    pub(super) additional: AdditionalRule,
    pub(super) unevaluated: Option<NodeId>,
}

impl Constraints {
    pub(super) fn bound(&self, keyword: &str) -> Option<f64> {
        self.bounds
            .iter()
            .find(|bound| bound.0 == keyword)
            .map(|bound| bound.1)
    }
}
