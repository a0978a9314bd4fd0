//! Pairs an Avro type with the Connect schema that it maps to.

use indexmap::IndexMap;

use crate::{SchemaRef, Value};

#[derive(Clone)]
pub(super) struct Node {
    pub(super) schema: SchemaRef,
    pub(super) shape: NodeKind,
}

#[derive(Clone)]
pub(super) enum NodeKind {
    /// A primitive, identified by the Connect schema's type.
    Primitive,
    /// A time in microseconds or nanoseconds, which is a plain integer in Connect.
    FineTime,
    Fixed(usize),
    Enum(Vec<String>),
    Array(Box<Node>),
    Map(Box<Node>),
    /// A map as an array of keys and values.
    Entries(Box<[Node; 2]>),
    /// A record's fields, each with the default to write if the value lacks the field.
    Record(IndexMap<String, (Node, Option<Value>)>),
    /// A union of one type and optionally null. It maps to that type in Connect.
    Nullable(Vec<Option<Node>>),
    /// A union of several types. It maps to a Connect struct with one field per branch.
    Union(Vec<Option<Node>>),
}
