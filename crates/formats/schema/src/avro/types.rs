//! A parsed Avro schema. Types refer to each other by index, which allows recursion.

use std::ops::Index;

use indexmap::{IndexMap, IndexSet};

use super::logical::Logical;
use super::syntax::Json;

/// An index into [`Types`]. A named type has a single id. Unnamed types get a new id per use.
pub type Id = usize;

/// Custom (non-reserved) attributes, in source order.
pub type Properties = Vec<(String, Json<'static>)>;

#[derive(Debug, Default)]
pub struct Types {
    pub(super) nodes: Vec<Node>,
    pub root: Id,
    /// The root type of each dependency. The canonical text refers to these by name.
    pub(super) referenced: Vec<Id>,
}

impl Types {
    /// Returns whether the root type is `bytes`, which serializers write without a length prefix.
    pub fn is_bare(&self) -> bool {
        matches!(self[self.root].kind, Kind::Bytes)
    }
}

impl Index<Id> for Types {
    type Output = Node;

    fn index(&self, id: Id) -> &Node {
        &self.nodes[id]
    }
}

#[derive(Debug)]
pub struct Node {
    pub kind: Kind,
    /// Set for records, enums and fixed types.
    pub named: Option<Box<NamedType>>,
    pub properties: Properties,
    /// The logical type, if one is declared and is valid for the underlying type.
    pub(super) logical: Option<Logical>,
}

impl Node {
    pub(super) fn from_kind(kind: Kind) -> Node {
        Node {
            kind,
            named: None,
            properties: Vec::new(),
            logical: None,
        }
    }

    /// Returns the name that identifies this type within a union.
    pub fn full_name(&self) -> &str {
        self.named
            .as_ref()
            .map_or(self.kind.name(), |named| &named.name.0)
    }

    pub(super) fn simple_name(&self) -> &str {
        self.named
            .as_ref()
            .map_or(self.kind.name(), |named| named.name.simple())
    }

    pub fn property(&self, key: &str) -> Option<&Json<'static>> {
        self.properties
            .iter()
            .find(|(name, _)| name == key)
            .map(|(_, value)| value)
    }

    pub fn text_property(&self, key: &str) -> Option<&str> {
        self.property(key)?.as_str()
    }

    pub fn long_property(&self, key: &str) -> Option<i64> {
        self.property(key)?.as_long()
    }
}

#[derive(Debug)]
pub enum Kind {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(Id),
    Map(Id),
    Union(Vec<Id>),
    Record(Box<Record>),
    Enum(Box<Enum>),
    Fixed(usize),
    /// An unresolved type name. Only used during parsing.
    Pending(String),
}

impl Kind {
    pub(super) fn primitive(name: &str) -> Option<Kind> {
        Some(match name {
            "null" => Kind::Null,
            "boolean" => Kind::Boolean,
            "int" => Kind::Int,
            "long" => Kind::Long,
            "float" => Kind::Float,
            "double" => Kind::Double,
            "bytes" => Kind::Bytes,
            "string" => Kind::String,
            _ => return None,
        })
    }

    pub fn name(&self) -> &'static str {
        match self {
            Kind::Null => "null",
            Kind::Boolean => "boolean",
            Kind::Int => "int",
            Kind::Long => "long",
            Kind::Float => "float",
            Kind::Double => "double",
            Kind::Bytes => "bytes",
            Kind::String => "string",
            Kind::Array(_) => "array",
            Kind::Map(_) => "map",
            Kind::Union(_) => "union",
            Kind::Record(_) | Kind::Pending(_) => "record",
            Kind::Enum(_) => "enum",
            Kind::Fixed(_) => "fixed",
        }
    }
}

#[derive(Debug)]
pub struct NamedType {
    pub(super) name: FullName,
    pub doc: Option<String>,
    pub(super) aliases: IndexSet<FullName>,
}

impl NamedType {
    /// Returns the aliases in Java's format. If the type has a namespace, null-namespace aliases
    /// get a leading dot, so they never match a writer's name.
    pub fn listed_aliases(&self) -> impl Iterator<Item = String> {
        let dot = if self.name.namespace().is_some() {
            "."
        } else {
            ""
        };
        self.aliases.iter().map(move |alias| {
            if alias.namespace().is_some() {
                alias.0.clone()
            } else {
                format!("{dot}{}", alias.0)
            }
        })
    }

    pub(super) fn has_alias(&self, name: &FullName) -> bool {
        self.aliases.contains(name)
            && (name.namespace().is_some() || self.name.namespace().is_none())
    }
}

pub fn strip_namespace(name: &str) -> &str {
    name.rsplit_once('.').map_or(name, |(_, simple)| simple)
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct FullName(pub(super) String);

impl FullName {
    pub(super) fn simple(&self) -> &str {
        strip_namespace(&self.0)
    }

    pub(super) fn namespace(&self) -> Option<&str> {
        self.0.rsplit_once('.').map(|(namespace, _)| namespace)
    }

    /// Returns the shortest way to write the name inside `namespace`.
    pub(super) fn within(&self, namespace: Option<&str>) -> &str {
        let simple = self.simple();
        let is_keyword = Kind::primitive(simple).is_some()
            || ["record", "enum", "array", "map", "union", "fixed"].contains(&simple);
        if self.namespace() == namespace && !is_keyword {
            simple
        } else {
            &self.0
        }
    }
}

#[derive(Debug)]
pub struct Record {
    pub fields: IndexMap<String, Field>,
    /// Whether the type is declared as `error`, as in Avro protocols.
    pub(super) is_error: bool,
}

#[derive(Debug)]
pub struct Field {
    pub id: Id,
    pub doc: Option<String>,
    pub default: Option<Json<'static>>,
    /// The field's sort order, or `None` for ascending (the default).
    pub(super) order: Option<&'static str>,
    pub aliases: Vec<String>,
    pub(super) properties: Properties,
}

#[derive(Debug)]
pub struct Enum {
    pub symbols: IndexSet<String>,
    pub(super) default: Option<String>,
}
