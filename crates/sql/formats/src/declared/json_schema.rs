//! Describes the records of a JSON Schema. Whatever it does not understand stays open.

use ottla_java::json::{self, Dialect, Json};
use ottla_schema::Dependency;
use ottla_sql_language::SqlType;

use super::node::{Expansion, Field, Form, Node, connect_type};
use crate::inferred_type::InferredType;

pub(super) fn describe(text: &str, dependencies: &[Dependency]) -> Node {
    let parse = |text| json::read(text, Dialect::STANDARD).unwrap_or(Json::Null);
    let document = parse(text);
    let others = Vec::from_iter(
        dependencies
            .iter()
            .map(|other| (other.name.as_str(), parse(&other.text))),
    );
    Mapper {
        document: &document,
        others: &others,
    }
    .node(&document, &mut Expansion::default())
}

#[derive(Clone, Copy)]
struct Mapper<'a> {
    document: &'a Json<'a>,
    others: &'a [(&'a str, Json<'a>)],
}

impl<'a> Mapper<'a> {
    /// Returns the target of a schema's `$ref`, with the mapper for its document.
    fn follow(self, schema: &Json<'_>) -> Option<(Mapper<'a>, &'a Json<'a>)> {
        let reference = schema["$ref"].as_str()?;
        let (name, pointer) = reference.split_once('#').unwrap_or((reference, ""));
        let other = self
            .others
            .iter()
            .find(|other| other.0 == name || other.1["$id"].as_str() == Some(name))
            .map(|other| &other.1);
        let document = other.or((name.is_empty()
            || self.document["$id"].as_str() == Some(name))
        .then_some(self.document))?;
        let mut steps = pointer.split('/');
        // A JSON pointer is empty or begins with a slash. Named anchors are not supported.
        steps.next().filter(|anchor| anchor.is_empty())?;
        let step = |json: &'a Json<'a>, step: &str| {
            json.get(&step.replace("~1", "/").replace("~0", "~"))
                .or_else(|| list(json).get(step.parse::<usize>().ok()?))
        };
        Some((Mapper { document, ..self }, steps.try_fold(document, step)?))
    }

    fn node(self, schema: &'a Json<'a>, expansion: &mut Expansion) -> Node {
        expansion.enter(schema.address(), |expansion| {
            let inherited = self
                .follow(schema)
                .into_iter()
                .chain(list(&schema["allOf"]).iter().map(|part| (self, part)));
            let inherited = inherited
                .map(|(mapper, part)| mapper.node(part, expansion))
                .fold(Node::Open, intersect);
            let mut types: Vec<&str> = [&schema["type"]]
                .into_iter()
                .chain(list(&schema["type"]))
                .filter_map(Json::as_str)
                .collect();
            if types.is_empty() {
                types.extend(implied_type(schema));
            }

            let own = choice(
                types
                    .into_iter()
                    .map(|name| self.typed(name, schema, expansion)),
            );
            let branches = list(&schema["oneOf"]).iter().chain(list(&schema["anyOf"]));
            intersect(
                intersect(inherited, own),
                choice(branches.map(|branch| self.node(branch, expansion))),
            )
        })
    }

    /// Describes the values of `schema` that have the JSON type `name`.
    fn typed(self, name: &str, schema: &'a Json<'a>, expansion: &mut Expansion) -> Node {
        let or_connect = |plain| {
            connect_type(schema["title"].as_str(), schema.get("connect.parameters"))
                .unwrap_or(plain)
        };
        Node::scalar(
            match (
                name,
                schema["connect.type"].as_str().or(schema["format"]
                    .as_str()
                    .filter(|format| format.starts_with("date"))),
            ) {
                ("boolean", _) => SqlType::Boolean,
                ("integer", Some("int8" | "int16" | "int32")) => or_connect(SqlType::Integer),
                ("integer", _) => or_connect(SqlType::BigInt),
                ("number" | "string", Some("bytes")) => or_connect(SqlType::Bytes),
                ("number", _) => SqlType::Double,
                ("string", Some("date-time")) => return Node::Scalar(InferredType::Times),
                ("string", Some("date")) => return Node::Scalar(InferredType::Dates),
                ("string", _) => SqlType::String,
                ("array", Some("map")) => {
                    return Node::Entries(
                        self.node(&schema["items"]["properties"]["value"], expansion)
                            .into(),
                    );
                }
                ("array", _) => return Node::Array(self.node(&schema["items"], expansion).into()),
                ("object", _) => return self.object(schema, expansion),
                _ => return Node::Open,
            },
        )
    }

    /// Describes an object as a record of its `properties`, or without any as a map.
    fn object(self, schema: &'a Json<'a>, expansion: &mut Expansion) -> Node {
        let mut properties: Vec<_> = (0..)
            .zip(schema["properties"].members().into_iter().flatten())
            .collect();
        if properties.is_empty() {
            return Some(self.node(&schema["additionalProperties"], expansion))
                .filter(|values| *values != Node::Open)
                .map_or(Node::Open, |values| Node::Map(values.into()));
        }

        properties.sort_by_key(|(place, (_, property))| {
            property["connect.index"].as_long().unwrap_or(*place)
        });
        let title = Vec::from_iter(
            schema["title"]
                .as_str()
                .filter(|title| expansion.spend(title))
                .map(str::to_owned),
        );

        let fields = properties.into_iter().map(|(_, (name, property))| {
            let referred = self.follow(property).map(|(_, target)| target);
            let default = [property]
                .into_iter()
                .chain(referred)
                .chain(list(&property["oneOf"]))
                .find_map(|part| part.get("default"));
            let has_room = expansion.spend(name);
            let default = default
                .filter(|json| has_room && !json.is_null() && expansion.spend(&json.to_string()))
                .map(|json| json.clone().into_owned());

            (
                name.to_string(),
                Field {
                    default,
                    may_be_absent: true,
                    ..Field::new(name, self.node(property, expansion))
                },
            )
        });

        Node::record(Form::Fields, title, fields.collect())
    }
}

fn list<'a>(json: &'a Json<'a>) -> &'a [Json<'a>] {
    if let Json::Array(items) = json {
        items
    } else {
        &[]
    }
}

fn implied_type(schema: &Json<'_>) -> Option<&'static str> {
    match list(&schema["enum"])
        .iter()
        .chain(schema.get("const"))
        .find(|value| !value.is_null())
    {
        Some(Json::String(_)) => Some("string"),
        Some(Json::Number(_)) => Some("number"),
        _ => schema.get("properties").map(|_| "object"),
    }
}

fn choice(branches: impl Iterator<Item = Node>) -> Node {
    let mut branches: Vec<Node> = branches.filter(|branch| *branch != Node::Open).collect();
    if branches.len() > 1 {
        Node::Choice(branches)
    } else {
        branches.pop().unwrap_or_default()
    }
}

/// Describes the values that match both schemas.
fn intersect(first: Node, second: Node) -> Node {
    match (first, second) {
        (Node::Record(mut record), Node::Record(other)) => {
            for (name, field) in other.fields {
                let own = record.fields.entry(name).or_default();
                *own = Field {
                    node: intersect(std::mem::take(&mut own.node), field.node),
                    default: field.default.or(own.default.take()),
                    ..field
                };
            }
            Node::record(Form::Fields, other.names, record.fields)
        }
        (Node::Array(item), Node::Array(other)) => Node::Array(intersect(*item, *other).into()),
        (Node::Open, other)
        | (
            Node::Scalar(InferredType::Declared(SqlType::Double | SqlType::String)),
            other @ Node::Scalar(_),
        ) => other,
        (first, _) => first,
    }
}
