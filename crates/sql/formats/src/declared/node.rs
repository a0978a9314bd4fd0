//! What a schema of any format states about the JSON of its records.

use std::collections::BTreeSet;

use indexmap::IndexMap;
use ottla_java::json::Json;
use ottla_sql_language::SqlType;

use crate::inferred_type::{InferredType, Member, assign_names};
use crate::registered::DEFAULT_PRECISION;

const MAX_DEPTH: usize = 64;
/// Shared types are expanded at each use, so a small schema can describe a huge tree.
const MAX_NODES: usize = 100_000;
/// Each level of aliases can multiply the size of a type.
const MAX_ALIAS_DEPTH: usize = 6;
/// Connect's name for the branches of a JSON Schema's `oneOf`, without their number.
const ONE_OF_FIELD: &str = "io.confluent.connect.json.OneOf.field.";

#[derive(Clone, Default, PartialEq)]
pub(super) enum Node {
    /// Any value, whose type is inferred from the records. It also ends a recursive type.
    #[default]
    Open,
    Scalar(InferredType),
    /// A scalar that is printed in another form, such as a `google.type.Date`.
    Converted(SqlType),
    Array(Box<Node>),
    Map(Box<Node>),
    /// A map that is written as an array of objects with a `key` and a `value`.
    Entries(Box<Node>),
    /// The alternatives of a JSON Schema.
    Choice(Vec<Node>),
    Record(Box<Record>),
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct Record {
    pub(super) form: Form,
    /// The type's full name, followed by its former names.
    pub(super) names: Vec<String>,
    /// The fields by the name that the decoder prints.
    pub(super) fields: IndexMap<String, Field>,
    pub(super) aliases: Vec<Alias>,
}

#[derive(Clone, Copy, Default, PartialEq)]
pub(super) enum Form {
    #[default]
    Fields,
    /// A union with a field for each branch, printed with the name of the branch.
    Tagged,
    /// The same, printed as the bare value.
    Untagged,
    /// A `google.protobuf.Any`, which also has the fields of its content.
    Any,
}

#[derive(Clone, Default, PartialEq)]
pub(super) struct Field {
    /// The spelling in SQL.
    pub(super) name: String,
    /// Avro's aliases, or Protobuf's JSON name.
    pub(super) other_names: Vec<String>,
    pub(super) number: Option<u32>,
    /// The struct that holds the members of a Protobuf `oneof`.
    pub(super) oneof: Option<String>,
    pub(super) default: Option<Json<'static>>,
    /// Whether records may lack the field, so that the default applies.
    pub(super) may_be_absent: bool,
    pub(super) node: Node,
}

/// A second name for the field at this index, or for an `inner` field of it.
#[derive(Clone, PartialEq)]
pub(super) struct Alias {
    pub(super) name: String,
    pub(super) field: usize,
    pub(super) inner: Option<usize>,
}

impl Field {
    pub(super) fn new(name: &str, node: Node) -> Field {
        Field {
            name: name.to_owned(),
            node,
            ..Field::default()
        }
    }
}

impl Node {
    pub(super) fn scalar(sql_type: SqlType) -> Node {
        Node::Scalar(InferredType::Declared(sql_type))
    }

    pub(super) fn record(form: Form, names: Vec<String>, fields: IndexMap<String, Field>) -> Node {
        Node::Record(
            Record {
                form,
                names,
                fields,
                aliases: Vec::new(),
            }
            .into(),
        )
    }

    pub(super) fn as_record(&self) -> Option<&Record> {
        if let Node::Record(record) = self {
            Some(record)
        } else {
            None
        }
    }

    /// Takes the type of the values from a map's entry.
    pub(super) fn entry_value(&self) -> Option<Box<Node>> {
        let fields = &self.as_record()?.fields;
        fields
            .get("value")
            .filter(|_| fields.len() == 2 && fields.contains_key("key"))
            .map(|value| value.node.clone().into())
    }

    pub(super) fn to_type(&self) -> InferredType {
        match self {
            Node::Open => InferredType::Unknown,
            Node::Scalar(kind) => kind.clone(),
            Node::Converted(sql_type) => InferredType::Declared(sql_type.clone()),
            Node::Array(item) => InferredType::Array(item.to_type().into()),
            Node::Map(value) | Node::Entries(value) => InferredType::Map(value.to_type().into()),
            Node::Choice(branches) => branches
                .iter()
                .map(Node::to_type)
                .fold(InferredType::Unknown, InferredType::merge),
            Node::Record(record) => record.to_type(),
        }
    }

    /// Adds the aliases whose uppercased names are in `here`, or in `below` for nested records.
    pub(super) fn add_aliases(
        &mut self,
        here: &BTreeSet<String>,
        below: &BTreeSet<String>,
        depth: usize,
    ) {
        match self {
            Node::Array(inner) | Node::Map(inner) | Node::Entries(inner) => {
                inner.add_aliases(below, below, depth)
            }
            Node::Choice(branches)
                if below
                    .iter()
                    .any(|name| name.starts_with(&ONE_OF_FIELD.to_uppercase())) =>
            {
                let names = (0..).map(|number| format!("{ONE_OF_FIELD}{number}"));
                let fields = names
                    .zip(branches.drain(..))
                    .map(|(name, node)| (name.clone(), Field::new(&name, node)))
                    .collect();
                *self = Node::record(Form::Untagged, Vec::new(), fields);
                self.add_aliases(here, below, depth);
            }
            Node::Record(record) if depth < MAX_ALIAS_DEPTH => {
                record.add_aliases(here);
                let depth = depth + usize::from(!record.aliases.is_empty());
                record
                    .fields
                    .values_mut()
                    .for_each(|field| field.node.add_aliases(below, below, depth));
            }
            _ => {}
        }
    }
}

impl Record {
    pub(super) fn is_union(&self) -> bool {
        matches!(self.form, Form::Tagged | Form::Untagged)
    }

    /// The uppercased names of the struct's own fields.
    pub(super) fn shown_names(&self) -> impl Iterator<Item = String> {
        self.fields
            .values()
            .map(|field| field.oneof.as_ref().unwrap_or(&field.name).to_uppercase())
    }

    /// Adds an alias for each name of a field, or of a field of a union's branch, that is in
    /// `wanted` (uppercase) and not shown already.
    fn add_aliases(&mut self, wanted: &BTreeSet<String>) {
        let taken = BTreeSet::from_iter(self.shown_names());
        let is_union = self.is_union();
        for (index, (written, field)) in self.fields.iter().enumerate() {
            let own = [written, &field.name]
                .into_iter()
                .chain(&field.other_names)
                .map(|name| (name, None));
            let inner = field
                .node
                .as_record()
                .filter(|_| is_union)
                .into_iter()
                .flat_map(|branch| branch.fields.values().enumerate());
            let mut seen = BTreeSet::new();

            for (name, inner) in own.chain(inner.map(|(place, field)| (&field.name, Some(place)))) {
                let upper = name.to_uppercase();
                if wanted.contains(&upper) && !taken.contains(&upper) && seen.insert(upper) {
                    self.aliases.push(Alias {
                        name: name.clone(),
                        field: index,
                        inner,
                    });
                }
            }
        }
    }

    fn to_type(&self) -> InferredType {
        let mut members = IndexMap::<&str, Member>::new();
        // Both iterators yield a name, its type, and whether it is an alias.
        let own = self.fields.values().map(|field| match &field.oneof {
            Some(oneof) => (
                oneof,
                InferredType::Struct(assign_names(
                    vec![Member::new(&field.name, field.node.to_type())],
                    false,
                )),
                false,
            ),
            None => (&field.name, field.node.to_type(), false),
        });

        let aliases = self.aliases.iter().map(|alias| {
            let node = &self.fields[alias.field].node;
            (
                &alias.name,
                alias
                    .inner
                    .zip(node.as_record())
                    .map_or(node, |(inner, branch)| &branch.fields[inner].node)
                    .to_type(),
                true,
            )
        });

        for (name, kind, is_alias) in own.chain(aliases).filter(|(name, ..)| !name.is_empty()) {
            let member = members.entry(name).or_insert_with(|| Member {
                is_alias,
                ..Member::new(name, InferredType::Unknown)
            });
            member.kind = std::mem::replace(&mut member.kind, InferredType::Unknown).merge(kind);
        }

        InferredType::Struct(assign_names(members.into_values().collect(), false))
    }
}

pub(super) fn decimal(precision: Option<i64>, scale: Option<i64>) -> Option<SqlType> {
    SqlType::decimal(precision.unwrap_or(DEFAULT_PRECISION), scale.unwrap_or(0)).ok()
}

/// Returns the logical type that Connect's converters mark with this name and these parameters.
pub(super) fn connect_type(name: Option<&str>, parameters: Option<&Json<'_>>) -> Option<SqlType> {
    let parameter = |key: &str| parameters?.get(key)?.as_str()?.parse().ok();
    match name?.strip_prefix("org.apache.kafka.connect.data.")? {
        "Date" => Some(SqlType::Date),
        "Time" => Some(SqlType::Time),
        "Timestamp" => Some(SqlType::Timestamp),
        "Decimal" => decimal(parameter("connect.decimal.precision"), parameter("scale")),
        _ => None,
    }
}

/// Bounds the expansion of a schema into a tree.
#[derive(Default)]
pub(super) struct Expansion {
    /// The types that are being expanded.
    open: Vec<usize>,
    nodes: usize,
}

impl Expansion {
    /// Expands the type with this identity, unless it contains itself or a limit is reached.
    pub(super) fn enter(
        &mut self,
        identity: usize,
        expand: impl FnOnce(&mut Expansion) -> Node,
    ) -> Node {
        if self.open.contains(&identity) || self.open.len() >= MAX_DEPTH || !self.spend("") {
            return Node::Open;
        }
        self.open.push(identity);
        let node = expand(self);
        self.open.pop();
        node
    }

    /// Counts a node with this name or default. Returns false at the limit.
    pub(super) fn spend(&mut self, text: &str) -> bool {
        self.nodes += 1 + text.len() / 64;
        self.nodes <= MAX_NODES
    }
}
