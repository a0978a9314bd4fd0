//! An Avro type together with its schema in Connect.

use indexmap::IndexMap;

use crate::{SchemaRef, Value};

#[derive(Clone)]
pub(super) struct Node {
    pub(super) schema: SchemaRef,
    pub(super) shape: Shape,
}

#[derive(Clone)]
pub(super) enum Shape {
    /// Connect's type tells which one.
    Primitive,
    /// A time in microseconds or nanoseconds, which is a plain integer in Connect.
    FineTime,
    Fixed(usize),
    Enum(Vec<String>),
    Array(Box<Node>),
    Map(Box<Node>),
    /// A map as an array of keys and values.
    Entries(Box<[Node; 2]>),
    /// Each field has the default for a value that lacks it.
    Record(IndexMap<String, (Node, Option<Value>)>),
    /// A union of one type, and perhaps null. Connect has that type's value.
    Nullable(Vec<Option<Node>>),
    /// A union of several types. Connect has a struct with a field for each.
    Union(Vec<Option<Node>>),
}
