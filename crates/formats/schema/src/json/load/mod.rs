//! Checks a schema's keywords and turns it into a [`Graph`].
//!
//! Validation matches Confluent's registry, which is more lenient than the meta-schemas.

mod rules;

use std::collections::HashMap;

use indexmap::IndexMap;
use ottla_wire::common::errors::escaped_excerpt;
use ottla_wire::common::java::hash::sort_in_java_hash_map_order;

use crate::json::documents::{Documents, Draft, RefTarget};
use crate::json::graph::{Combination, Combinator, Graph, Node, NodeId, NodeKind, Type};
use crate::json::text::{Json, Members, fingerprint};
use crate::limits;
use crate::model::SchemaError;

/// The type-specific keywords, each with its type and the first and last draft that support it.
const TYPED_KEYWORDS: [(&str, Type, Draft, Draft); 28] = [
    ("minimum", Type::Number, Draft::Four, Draft::Modern),
    ("maximum", Type::Number, Draft::Four, Draft::Modern),
    ("exclusiveMinimum", Type::Number, Draft::Four, Draft::Modern),
    ("exclusiveMaximum", Type::Number, Draft::Four, Draft::Modern),
    ("multipleOf", Type::Number, Draft::Four, Draft::Modern),
    ("minLength", Type::String, Draft::Four, Draft::Modern),
    ("maxLength", Type::String, Draft::Four, Draft::Modern),
    ("pattern", Type::String, Draft::Four, Draft::Modern),
    ("format", Type::String, Draft::Four, Draft::Seven),
    ("items", Type::Array, Draft::Four, Draft::Modern),
    ("prefixItems", Type::Array, Draft::Modern, Draft::Modern),
    ("additionalItems", Type::Array, Draft::Four, Draft::Seven),
    (
        "unevaluatedItems",
        Type::Array,
        Draft::Modern,
        Draft::Modern,
    ),
    ("minItems", Type::Array, Draft::Four, Draft::Modern),
    ("maxItems", Type::Array, Draft::Four, Draft::Modern),
    ("uniqueItems", Type::Array, Draft::Four, Draft::Modern),
    ("contains", Type::Array, Draft::Six, Draft::Modern),
    ("properties", Type::Object, Draft::Four, Draft::Modern),
    (
        "patternProperties",
        Type::Object,
        Draft::Four,
        Draft::Modern,
    ),
    (
        "additionalProperties",
        Type::Object,
        Draft::Four,
        Draft::Modern,
    ),
    (
        "unevaluatedProperties",
        Type::Object,
        Draft::Modern,
        Draft::Modern,
    ),
    ("required", Type::Object, Draft::Four, Draft::Modern),
    ("minProperties", Type::Object, Draft::Four, Draft::Modern),
    ("maxProperties", Type::Object, Draft::Four, Draft::Modern),
    ("propertyNames", Type::Object, Draft::Six, Draft::Modern),
    ("dependencies", Type::Object, Draft::Four, Draft::Seven),
    (
        "dependentRequired",
        Type::Object,
        Draft::Modern,
        Draft::Modern,
    ),
    (
        "dependentSchemas",
        Type::Object,
        Draft::Modern,
        Draft::Modern,
    ),
];

/// Looks up a type-specific keyword and its type. Returns `None` if `draft` does not support it.
pub(super) fn typed_keyword(name: &str, draft: Draft) -> Option<(&'static str, Type)> {
    TYPED_KEYWORDS
        .iter()
        .find(|entry| entry.0 == name && (entry.2..=entry.3).contains(&draft))
        .map(|entry| (entry.0, entry.1))
}

pub(super) fn load(documents: &Documents<'_>) -> Result<Graph, SchemaError> {
    let mut loader = Loader::new(documents);
    let root = loader.schema(documents.root)?;
    // References are queued, so that a long chain does not overflow the stack.
    while let Some((id, schema, place)) = loader.waiting.pop() {
        loader.place = place;
        loader.nodes[id] = loader.node(schema)?;
    }
    Ok(Graph {
        nodes: loader.nodes,
        root,
    })
}

/// Splits a subschema into its constraints. Several of them form an implicit `allOf`.
pub(super) fn split_constraints<'a>(
    documents: &'a Documents<'a>,
    schema: &'a Json,
) -> Result<Vec<Part<'a>>, SchemaError> {
    schema.members().map_or(Ok(Vec::new()), |members| {
        Loader::new(documents).parts(schema, members, documents.draft(schema))
    })
}

/// One constraint of a subschema.
#[derive(Clone)]
pub(super) enum Part<'a> {
    /// A type with the keywords that apply to it.
    Typed(TypedKeywords<'a>),
    Types(Vec<TypedKeywords<'a>>),
    Keyword(&'a str, &'a Json),
}

#[derive(Clone)]
pub(super) struct TypedKeywords<'a> {
    pub(super) of: Type,
    is_integer: bool,
    pub(super) keywords: Vec<(&'static str, &'a Json)>,
}

struct Loader<'a> {
    documents: &'a Documents<'a>,
    nodes: Vec<Node>,
    /// Maps the address of each `$ref` target to its graph node.
    targets: HashMap<usize, NodeId>,
    waiting: Vec<(NodeId, &'a Json, Vec<&'a str>)>,
    /// The total size of the referenced subschemas. Nested ones are read and counted twice.
    target_bytes: usize,
    /// The fingerprints of arrays and objects, by their addresses.
    fingerprints: HashMap<usize, u64>,
    /// The path of the subschema being loaded. An empty segment represents a list index.
    place: Vec<&'a str>,
}

impl<'a> Loader<'a> {
    fn new(documents: &'a Documents<'a>) -> Loader<'a> {
        Loader {
            documents,
            nodes: Vec::new(),
            targets: HashMap::new(),
            waiting: Vec::new(),
            target_bytes: 0,
            fingerprints: HashMap::new(),
            place: vec!["#"],
        }
    }

    fn invalid(&self, what: &str) -> SchemaError {
        let place: Vec<&str> = self
            .place
            .iter()
            .map(|step| if step.is_empty() { "*" } else { step })
            .collect();
        SchemaError::Invalid(format!("{}: {what}", escaped_excerpt(&place.join("/"))))
    }

    fn expected(&self, what: &str, found: &Json) -> SchemaError {
        let found = match found {
            Json::Null => "null",
            Json::Bool(_) => "a boolean",
            Json::Number(text) => text,
            Json::Double(_) => "a number",
            Json::String(_) => "a string",
            Json::Array(_) => "an array",
            Json::Object(_) => "an object",
        };
        self.invalid(&format!(
            "expected {what} but found {}",
            escaped_excerpt(found)
        ))
    }

    fn string(&self, value: &'a Json) -> Result<&'a str, SchemaError> {
        value
            .as_str()
            .ok_or_else(|| self.expected("a string", value))
    }

    fn boolean(&self, value: &Json) -> Result<bool, SchemaError> {
        if let Json::Bool(value) = value {
            Ok(*value)
        } else {
            Err(self.expected("true or false", value))
        }
    }

    fn array(&self, value: &'a Json) -> Result<&'a [Json], SchemaError> {
        if let Json::Array(items) = value {
            Ok(items)
        } else {
            Err(self.expected("an array", value))
        }
    }

    fn object(&self, value: &'a Json) -> Result<&'a Members, SchemaError> {
        value
            .members()
            .ok_or_else(|| self.expected("an object", value))
    }

    fn number(&self, value: &'a Json) -> Result<&'a str, SchemaError> {
        if let Json::Number(text) = value {
            Ok(text)
        } else {
            Err(self.expected("a number", value))
        }
    }

    fn add(&mut self, node: Node) -> Result<NodeId, SchemaError> {
        if self.nodes.len() == limits::JSON_SUBSCHEMAS {
            let error = self.invalid(&format!(
                "the schema has more subschemas than the limit of {}",
                limits::JSON_SUBSCHEMAS
            ));
            return Err(SchemaError::TooLarge(error.to_string()));
        }
        self.nodes.push(node);
        Ok(self.nodes.len() - 1)
    }

    fn schema(&mut self, schema: &'a Json) -> Result<NodeId, SchemaError> {
        let node = self.node(schema)?;
        self.add(node)
    }

    fn child(&mut self, name: &'a str, schema: &'a Json) -> Result<NodeId, SchemaError> {
        self.place.push(name);
        let id = self.schema(schema)?;
        self.place.pop();
        Ok(id)
    }

    /// Returns the node id for a `$ref` target, which may be loaded later.
    fn target(&mut self, schema: &'a Json, place: Vec<&'a str>) -> Result<NodeId, SchemaError> {
        if let Some(id) = self.targets.get(&schema.address()) {
            return Ok(*id);
        }
        self.target_bytes += schema.to_string().len();
        if self.target_bytes > limits::TOTAL_BYTES {
            let error = self.invalid(&format!(
                "the referenced subschemas exceed the limit of {} bytes",
                limits::TOTAL_BYTES
            ));
            return Err(SchemaError::TooLarge(error.to_string()));
        }
        let id = self.add(Node::default())?;
        self.targets.insert(schema.address(), id);
        self.waiting.push((id, schema, place));
        Ok(id)
    }

    fn node(&mut self, schema: &'a Json) -> Result<Node, SchemaError> {
        let members = match schema {
            Json::Bool(allows) => {
                return Ok(Node {
                    shape: if *allows {
                        NodeKind::Anything
                    } else {
                        NodeKind::Nothing
                    },
                    ..Node::default()
                });
            }
            Json::Object(members) => members,
            _ => return Err(self.expected("a schema, which is an object or a boolean,", schema)),
        };

        let draft = self.documents.draft(schema);
        let mut node = self.annotations(schema, members, draft)?;

        let parts = self.parts(schema, members, draft)?;
        let mut shapes = Vec::new();
        for part in parts {
            shapes.push(match part {
                Part::Typed(typed) => self.typed(&typed, schema)?,
                Part::Types(types) => self.types(&types, schema)?,
                Part::Keyword(keyword, value) => {
                    self.load_untyped_keyword(keyword, value, schema)?
                }
            });
        }

        node.shape = if shapes.len() > 1 {
            self.combine(Combinator::All, shapes, schema)?
        } else {
            shapes.pop().unwrap_or_default()
        };
        if draft == Draft::Modern && matches!(node.shape, NodeKind::Reference(_)) {
            node.default = None;
        }

        Ok(node)
    }

    /// Loads the annotation keywords, which do not affect validation.
    fn annotations(
        &mut self,
        schema: &'a Json,
        members: &'a Members,
        draft: Draft,
    ) -> Result<Node, SchemaError> {
        let mut node = Node::default();
        let is_modern = draft == Draft::Modern;
        for (keyword, value) in members {
            self.place.push(keyword);
            match &**keyword {
                "title" => node.title = Some(fingerprint(self.string(value)?)),
                "description" => node.description = Some(fingerprint(self.string(value)?)),
                "default" if !(is_modern && matches!(value, Json::Null)) => {
                    node.default = Some(value.fingerprint(&mut self.fingerprints))
                }
                "connect.type" => node.is_connect_bytes = value.as_str() == Some("bytes"),
                "$id" if is_modern => {}
                id if id == draft.id_keyword() => node.id = Some(fingerprint(self.string(value)?)),
                "readOnly" | "writeOnly" if draft >= Draft::Seven => _ = self.boolean(value)?,
                "deprecated" if is_modern => _ = self.boolean(value)?,
                "format" if is_modern => _ = self.string(value)?,
                // Since draft 2019-09, unreferenced definitions are validated too.
                "$defs" | "definitions"
                    if is_modern
                        && (keyword == "$defs" || std::ptr::eq(schema, self.documents.root)) =>
                {
                    for (name, definition) in value.members().into_iter().flatten() {
                        self.target(
                            definition,
                            vec![
                                if std::ptr::eq(schema, self.documents.root) {
                                    "#"
                                } else {
                                    "..."
                                },
                                keyword,
                                name,
                            ],
                        )?;
                    }
                }
                _ => {}
            }

            self.place.pop();
        }

        Ok(node)
    }

    /// Parses the `type` keyword, which is one name or a list of names.
    fn type_part(&mut self, value: &'a Json) -> Result<Part<'a>, SchemaError> {
        self.place.push("type");
        let named = |name: &'a Json| {
            let of = match self.string(name)? {
                "null" => Type::Null,
                "boolean" => Type::Boolean,
                "number" | "integer" => Type::Number,
                "string" => Type::String,
                "array" => Type::Array,
                "object" => Type::Object,
                other => {
                    return Err(self.invalid(&format!("unknown type '{}'", escaped_excerpt(other))));
                }
            };

            Ok(TypedKeywords {
                of,
                is_integer: name.as_str() == Some("integer"),
                keywords: Vec::new(),
            })
        };

        let part = if let Json::Array(names) = value {
            let mut types: Vec<TypedKeywords<'a>> = Vec::new();
            for name in names {
                let typed = named(name)?;
                if !types
                    .iter()
                    .any(|known| (known.of, known.is_integer) == (typed.of, typed.is_integer))
                {
                    types.push(typed);
                }
            }
            Part::Types(types)
        } else {
            Part::Typed(named(value)?)
        };

        self.place.pop();
        Ok(part)
    }

    fn parts(
        &mut self,
        schema: &Json,
        members: &'a Members,
        draft: Draft,
    ) -> Result<Vec<Part<'a>>, SchemaError> {
        if draft == Draft::Modern {
            self.draft2019_parts(schema, members)
        } else {
            self.draft7_parts(members, draft)
        }
    }

    /// Up to draft 7, a `$ref` overrides its siblings, and a keyword applies to all matching types.
    fn draft7_parts(
        &mut self,
        members: &'a Members,
        draft: Draft,
    ) -> Result<Vec<Part<'a>>, SchemaError> {
        let part = |keyword: &'static str| {
            members
                .get(keyword)
                .map(|value| Part::Keyword(keyword, value))
        };
        if let Some(reference) = part("$ref") {
            return Ok(vec![reference]);
        }

        let mut parts: Vec<Part<'a>> = ["enum", "allOf", "anyOf", "oneOf", "not"]
            .into_iter()
            .filter_map(part)
            .collect();
        parts.extend(part("const").filter(|_| draft > Draft::Four));
        if let Some(value) = members.get("type") {
            parts.push(self.type_part(value)?);
        }

        for (name, value) in members {
            let Some((keyword, of)) = typed_keyword(name, draft) else {
                continue;
            };
            let existing = parts.iter_mut().find(|part| match part {
                Part::Types(types) => types.iter().any(|typed| typed.of == of),
                _ => false,
            });
            match existing {
                Some(Part::Types(types)) => types
                    .iter_mut()
                    .filter(|typed| typed.of == of)
                    .for_each(|typed| typed.keywords.push((keyword, value))),
                _ => merge(
                    &mut parts,
                    TypedKeywords {
                        of,
                        is_integer: false,
                        keywords: vec![(keyword, value)],
                    },
                ),
            }
        }

        parts.extend(
            ["if", "then", "else"]
                .into_iter()
                .find_map(part)
                .filter(|_| draft == Draft::Seven),
        );
        Ok(parts)
    }

    /// Since draft 2019-09, order matters: a keyword attaches to a type in a type list only if no
    /// other constraint came first. Except in dependencies, the order is that of a Java map.
    fn draft2019_parts(
        &mut self,
        schema: &Json,
        members: &'a Members,
    ) -> Result<Vec<Part<'a>>, SchemaError> {
        const LAST: [&str; 4] = [
            "properties",
            "patternProperties",
            "unevaluatedItems",
            "unevaluatedProperties",
        ];

        let mut names: Vec<&str> = members.keys().collect();
        if !self.documents.is_in_dependency(schema) {
            sort_in_java_hash_map_order(&mut names, |name| *name);
        }

        names.retain(|name| !LAST.contains(name));
        let mut parts = Vec::new();
        let mut is_interrupted = false;
        for (_, name, value) in names
            .into_iter()
            .chain(LAST)
            .filter_map(|name| members.get_full(name))
        {
            let part = match (name, typed_keyword(name, Draft::Modern)) {
                ("properties" | "patternProperties", _)
                    if value.members().is_some_and(|members| members.is_empty()) =>
                {
                    continue;
                }
                (_, Some((keyword, of))) => Part::Typed(TypedKeywords {
                    of,
                    is_integer: false,
                    keywords: vec![(keyword, value)],
                }),
                ("type", _) => self.type_part(value)?,
                (
                    "$ref" | "$dynamicRef" | "enum" | "const" | "allOf" | "anyOf" | "oneOf" | "not"
                    | "if",
                    _,
                ) => Part::Keyword(name, value),
                (other, _) => {
                    is_interrupted |= other == "format"
                        || matches!((other, value), ("readOnly" | "writeOnly", Json::Bool(true)));
                    continue;
                }
            };

            match (&mut parts[..], part) {
                ([Part::Types(types)], Part::Typed(typed))
                    if !is_interrupted && types.iter().any(|known| known.of == typed.of) =>
                {
                    types
                        .iter_mut()
                        .filter(|known| known.of == typed.of)
                        .take(1)
                        .for_each(|known| known.keywords.extend(&typed.keywords));
                }
                ([Part::Typed(typed)], Part::Types(mut types))
                    if !is_interrupted && types.iter().any(|known| known.of == typed.of) =>
                {
                    types
                        .iter_mut()
                        .filter(|known| known.of == typed.of)
                        .take(1)
                        .for_each(|known| known.keywords.extend(&typed.keywords));
                    parts[0] = Part::Types(types);
                }
                (_, Part::Typed(typed)) => merge(&mut parts, typed),
                (_, part) => parts.push(part),
            }
        }

        Ok(parts)
    }

    /// Combines the node kinds derived from `schema` into one node kind.
    fn combine(
        &mut self,
        criterion: Combinator,
        shapes: Vec<NodeKind>,
        schema: &Json,
    ) -> Result<NodeKind, SchemaError> {
        let mut members = IndexMap::new();
        let whole = schema.fingerprint(&mut self.fingerprints);
        for (index, shape) in shapes.into_iter().enumerate() {
            // Key by content, so that identical parts from different subschemas are deduplicated.
            let key = leaf_fingerprint(&shape)
                .unwrap_or_else(|| fingerprint(&format!("{whole}{criterion:?}{index}")));
            members.insert(
                key,
                self.add(Node {
                    shape,
                    ..Node::default()
                })?,
            );
        }
        Ok(NodeKind::Combined(Combination {
            criterion,
            is_single: members.len() == 1,
            members,
            is_implied: criterion == Combinator::All,
        }))
    }

    fn types(
        &mut self,
        types: &[TypedKeywords<'a>],
        schema: &'a Json,
    ) -> Result<NodeKind, SchemaError> {
        let mut shapes = Vec::new();
        for typed in types {
            shapes.push(self.typed(typed, schema)?);
        }
        self.combine(Combinator::Any, shapes, schema)
    }

    fn load_untyped_keyword(
        &mut self,
        keyword: &'a str,
        value: &'a Json,
        schema: &'a Json,
    ) -> Result<NodeKind, SchemaError> {
        if matches!(keyword, "if" | "then" | "else") {
            for keyword in ["if", "then", "else"] {
                schema
                    .get(keyword)
                    .map(|branch| self.child(keyword, branch))
                    .transpose()?;
            }
            return Ok(NodeKind::Opaque);
        }

        self.place.push(keyword);
        let shape = match keyword {
            "const" => NodeKind::Const(value.fingerprint(&mut self.fingerprints)),
            "enum" => NodeKind::Enum(
                self.array(value)?
                    .iter()
                    .map(|value| value.fingerprint(&mut self.fingerprints))
                    .collect(),
            ),
            "not" => NodeKind::Not(self.schema(value)?),
            "allOf" => self.combination(Combinator::All, value, schema)?,
            "anyOf" => self.combination(Combinator::Any, value, schema)?,
            "oneOf" => self.combination(Combinator::One, value, schema)?,
            _ => self.reference(value, schema)?,
        };

        self.place.pop();
        Ok(shape)
    }

    fn reference(&mut self, value: &'a Json, schema: &'a Json) -> Result<NodeKind, SchemaError> {
        let reference = self.string(value)?;
        Ok(
            match self
                .documents
                .resolve(schema, reference)
                .map_err(|reason| self.invalid(&reason))?
            {
                RefTarget::Schema(target) => {
                    NodeKind::Reference(self.target(target, vec![reference])?)
                }
                RefTarget::Meta(_) => NodeKind::Opaque,
            },
        )
    }

    /// Loads the members of an `allOf`, `anyOf` or `oneOf`. Identical members are deduplicated.
    fn combination(
        &mut self,
        criterion: Combinator,
        value: &'a Json,
        schema: &'a Json,
    ) -> Result<NodeKind, SchemaError> {
        let is_modern = self.documents.draft(schema) == Draft::Modern;
        let mut all = Vec::new();
        for member in self.array(value)? {
            let id = self.child("", member)?;
            match &self.nodes[id].shape {
                // For draft 2019-09 and later, the registry flattens a member's implicit `allOf`.
                NodeKind::Combined(parts) if is_modern && parts.is_implied => {
                    all.extend(parts.members.iter().map(|(key, id)| (*key, *id)))
                }
                _ if is_modern => all.push((self.modern_fingerprint(member, id), id)),
                _ => all.push((member.fingerprint(&mut self.fingerprints), id)),
            }
        }
        Ok(NodeKind::Combined(Combination {
            criterion,
            is_single: all.len() == 1,
            members: all.into_iter().collect(),
            is_implied: false,
        }))
    }

    /// Returns the hash that identifies a combination's member in draft 2019-09 and later.
    fn modern_fingerprint(&mut self, member: &Json, id: NodeId) -> u64 {
        let Some(members) = member.members() else {
            return member.fingerprint(&mut self.fingerprints);
        };

        let is_ignored = |name: &str, value: &Json| {
            matches!(
                (name, value),
                ("format" | "readOnly" | "writeOnly", _) | ("default", Json::Null)
            )
        };
        let kept = members
            .iter()
            .filter(|(name, value)| !is_ignored(name, value));
        let mut kept: Vec<_> = kept
            .map(|(name, value)| (&**name, value.fingerprint(&mut self.fingerprints)))
            .collect();
        kept.sort_unstable();

        let is_bare = kept.iter().all(|(name, _)| {
            matches!(*name, "type" | "enum" | "const" | "$ref")
                || typed_keyword(name, Draft::Modern).is_some()
        });
        let has_children = members.values().any(|value| value.members().is_some())
            || members.contains_key("prefixItems");
        let leaf = if is_bare && !has_children {
            leaf_fingerprint(&self.nodes[id].shape)
        } else {
            None
        };
        leaf.unwrap_or_else(|| fingerprint(&format!("{kept:?}")))
    }
}

/// Returns a content hash for simple node kinds, or `None` for complex kinds.
fn leaf_fingerprint(shape: &NodeKind) -> Option<u64> {
    match shape {
        NodeKind::Typed(_, rules) if !rules.properties.is_empty() => None,
        NodeKind::Typed(..) | NodeKind::Enum(_) | NodeKind::Const(_) | NodeKind::Reference(_) => {
            Some(fingerprint(&format!("{shape:?}")))
        }
        _ => None,
    }
}

/// Merges keywords into the existing part for the same type, or appends a new part.
fn merge<'a>(parts: &mut Vec<Part<'a>>, typed: TypedKeywords<'a>) {
    match parts
        .iter_mut()
        .find(|part| matches!(part, Part::Typed(known) if known.of == typed.of))
    {
        Some(Part::Typed(known)) => {
            known.is_integer |= typed.is_integer;
            known.keywords.extend(typed.keywords);
        }
        _ => parts.push(Part::Typed(typed)),
    }
}
