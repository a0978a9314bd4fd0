//! Reads an Avro schema into types that each know their schema in Connect.

use std::collections::{HashMap, HashSet};

use indexmap::IndexMap;
use serde_json::Value as Json;

use super::{
    ANYTHING, DEFAULT_NAME, DEFAULT_PRECISION, ENUM, FIELD_DEFAULT, FIELD_DOC, FIXED_SIZE, NAMESPACE, PRECISION, RECORD_DOC, UNION,
};
use crate::registry::model::{Budget, deeper, from_bytes, from_integer};
use crate::registry::options::Options;
use crate::{Bytes, ConnectError, Field, Result, Schema, SchemaRef, Struct, Type, Value};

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

/// Reads a text that has all its types in it. `None` stands for values without a schema.
pub(super) fn read(text: &str, options: Options) -> Result<Option<Node>> {
    let json: Json = serde_json::from_str(text).map_err(ConnectError::data)?;
    if full_name(&json, "").as_deref() == Some(ANYTHING) {
        return Ok(None);
    }
    let mut reader = Reader { options, named: HashMap::new(), open: Vec::new(), budget: Budget::of_schema() };
    reader.node(&json, "", 0).map(Some)
}

fn full_name(json: &Json, around: &str) -> Option<String> {
    json["name"].as_str().map(|name| qualified(name, json["namespace"].as_str().unwrap_or(around)))
}

fn qualified(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() { name.to_owned() } else { format!("{namespace}.{name}") }
}

fn list(json: &Json) -> &[Json] {
    json.as_array().map_or(&[], Vec::as_slice)
}

struct Reader<'a> {
    options: Options,
    named: HashMap<String, &'a Json>,
    /// The records around the type that is being read.
    open: Vec<String>,
    budget: Budget,
}

impl<'a> Reader<'a> {
    /// Follows a reference. It returns the definition, and its full name if it has one.
    fn resolve(&mut self, json: &'a Json, namespace: &str) -> (&'a Json, Option<String>) {
        let Some(word) = json.as_str() else {
            let name = full_name(json, namespace).filter(|_| matches!(json["type"].as_str(), Some("record" | "error" | "enum" | "fixed")));
            self.named.extend(name.clone().map(|name| (name, json)));
            return (json, name);
        };
        let found = [qualified(word, namespace), word.to_owned()].into_iter().find_map(|name| Some((*self.named.get(&name)?, Some(name))));
        found.unwrap_or((json, None))
    }

    fn node(&mut self, json: &'a Json, namespace: &str, depth: usize) -> Result<Node> {
        let depth = deeper(depth)?;
        if let Json::Array(branches) = json {
            return self.union(branches, namespace, depth);
        }
        let (json, name) = self.resolve(json, namespace);
        let (mut schema, shape) = match (json.as_str().or(json["type"].as_str()).unwrap_or(""), &name) {
            ("array", _) => self.array(&json["items"], namespace, depth)?,
            ("map", _) => {
                let values = self.node(&json["values"], namespace, depth)?;
                (Schema::new(Type::Map(Schema::shared(Type::String, false), values.schema.clone())), Shape::Map(values.into()))
            }
            ("record" | "error", Some(name)) => self.record(json, name, depth)?,
            ("enum", Some(name)) => {
                let symbols: Vec<String> = list(&json["symbols"]).iter().filter_map(|symbol| Some(symbol.as_str()?.to_owned())).collect();
                let schema = Schema::new(Type::String).with_parameter(ENUM, name);
                (
                    symbols.iter().fold(schema, |schema, symbol| schema.with_parameter(format!("{ENUM}.{symbol}"), symbol)),
                    Shape::Enum(symbols),
                )
            }
            ("fixed", _) => {
                let size = json["size"].as_u64().and_then(|size| usize::try_from(size).ok()).unwrap_or(0);
                (primitive("bytes", json)?.with_parameter(FIXED_SIZE, size.to_string()), Shape::Fixed(size))
            }
            ("long", _) if json["logicalType"].as_str().is_some_and(|it| it.ends_with("-micros") || it.ends_with("-nanos")) => {
                (Schema::new(Type::Int64), Shape::FineTime)
            }
            (word, _) => (primitive(word, json)?, Shape::Primitive),
        };
        self.describe(json, name, &mut schema);
        let texts = schema.parameters.iter().flat_map(|(key, value)| [key, value]).chain(&schema.doc).chain(&schema.name);
        self.budget.spend(1 + texts.map(|text| 1 + text.len() / 256).sum::<usize>())?;
        let node = Node { schema: schema.into(), shape };
        Ok(match default(&node, &json["connect.default"]) {
            Some(default) if !default.is_null() => changed(node, |schema| schema.with_default(default)),
            _ => node,
        })
    }

    fn array(&mut self, items: &'a Json, namespace: &str, depth: usize) -> Result<(Schema, Shape)> {
        let (definition, name) = self.resolve(items, namespace);
        let is_entry =
            name.is_some_and(|name| name == format!("{NAMESPACE}.MapEntry")) || definition["connect.internal.type"] == "MapEntry";
        let items = self.node(items, namespace, depth)?;
        Ok(match &items.shape {
            Shape::Record(fields) if is_entry && fields.keys().eq(["key", "value"]) => {
                let [key, value] = [0, 1].map(|index| fields[index].0.clone());
                (Schema::new(Type::Map(key.schema.clone(), value.schema.clone())), Shape::Entries([key, value].into()))
            }
            _ => (Schema::new(Type::Array(items.schema.clone())), Shape::Array(items.into())),
        })
    }

    fn record(&mut self, json: &'a Json, name: &str, depth: usize) -> Result<(Schema, Shape)> {
        if self.open.iter().any(|open| open == name) {
            return Err(ConnectError::data(format!("the record {name} contains itself, and the converter reads no recursive type")));
        }
        self.open.push(name.to_owned());
        let (mut fields, mut docs) = (IndexMap::new(), Vec::from_iter(json["doc"].as_str().map(|doc| (RECORD_DOC.to_owned(), doc))));
        for field in list(&json["fields"]) {
            let own = field["name"].as_str().unwrap_or("");
            let node = self.node(&field["type"], name.rsplit_once('.').map_or("", |(namespace, _)| namespace), depth);
            let mut node = node.map_err(|error| error.context(own))?;
            let default = field.get("default").and_then(|json| default(&node, json));
            // As in Confluent's converter, an optional field does not get Avro's default, which
            // would replace its nulls.
            if let Some(default) = default.clone().filter(|_| node.schema.default.is_none() && !node.schema.optional) {
                node = changed(node, |schema| schema.with_default(default).with_parameter(FIELD_DEFAULT, "true"));
            }
            docs.extend(field["doc"].as_str().map(|doc| (format!("{FIELD_DOC}{own}"), doc)));
            self.budget.spend(own.len() / 256 + field["default"].to_string().len() / 16)?;
            fields.insert(own.to_owned(), (node, default));
        }
        self.open.pop();
        let mut schema = Schema::structure(fields.iter().map(|(name, (node, _))| Field::new(name, node.schema.clone())).collect());
        if !self.options.drops_meta_data {
            schema.parameters.extend(docs.into_iter().map(|(key, doc)| (key, doc.to_owned())));
        }
        Ok((schema, Shape::Record(fields)))
    }

    fn union(&mut self, types: &'a [Json], namespace: &str, depth: usize) -> Result<Node> {
        let (mut branches, mut fields) = (Vec::new(), Vec::<Field>::new());
        for json in types {
            let (definition, name) = self.resolve(json, namespace);
            let word = definition.as_str().or(definition["type"].as_str()).unwrap_or("");
            if word == "null" {
                branches.push(None);
                continue;
            }
            let node = self.node(json, namespace, depth)?;
            fields.push(Field::new(name.as_deref().unwrap_or(word), node.schema.clone()));
            branches.push(Some(node));
        }
        if !self.options.is_enhanced {
            drop_namespaces(&mut fields);
        }
        let optional = branches.iter().any(Option::is_none);
        let is_single = fields.len() == 1;
        for (node, field) in branches.iter_mut().flatten().zip(&mut fields).filter(|_| optional || !is_single) {
            *node = changed(node.clone(), |schema| schema.with_optional(true));
            field.schema = node.schema.clone();
        }
        Ok(match is_single {
            true => Node { schema: fields[0].schema.clone(), shape: Shape::Nullable(branches) },
            false => {
                Node { schema: Schema::structure(fields).with_name(UNION).with_optional(optional).into(), shape: Shape::Union(branches) }
            }
        })
    }

    fn describe(&self, json: &Json, name: Option<String>, schema: &mut Schema) {
        if let Some(version) = json["connect.version"].as_i64() {
            schema.version = version.try_into().ok();
        }
        let mut add = |key: &String, value: &Json| {
            // The schema's own scale counts, because the bytes were written with it.
            if let Some(value) = value.as_str() {
                schema.parameters.entry(key.clone()).or_insert_with(|| value.to_owned());
            }
        };
        let parameters = json["connect.parameters"].as_object().filter(|_| !self.options.drops_meta_data);
        parameters.into_iter().flatten().for_each(|(key, value)| add(key, value));
        json.as_object().into_iter().flatten().filter(|(key, _)| key.starts_with("avro")).for_each(|(key, value)| add(key, value));
        if !self.options.drops_meta_data {
            schema.doc = json["connect.doc"].as_str().map(str::to_owned);
        }
        if schema.name.is_none() {
            schema.name = json["connect.name"].as_str().map(str::to_owned).or(name).filter(|name| !name.starts_with(DEFAULT_NAME));
        }
    }
}

/// Gives each member of a union its simple name, unless another member has that name.
fn drop_namespaces(members: &mut [Field]) {
    let mut taken: HashSet<String> = members.iter().map(|member| member.name.clone()).collect();
    for member in members {
        if let Some((_, simple)) = member.name.rsplit_once('.')
            && taken.insert(simple.to_owned())
        {
            member.name = simple.to_owned();
        }
    }
}

fn changed(node: Node, change: impl FnOnce(Schema) -> Schema) -> Node {
    Node { schema: change(Schema::clone(&node.schema)).into(), ..node }
}

fn primitive(word: &str, json: &Json) -> Result<Schema> {
    Ok(match (word, json["logicalType"].as_str().or(json["connect.type"].as_str())) {
        ("boolean", _) => Schema::new(Type::Boolean),
        ("int", Some("date")) => Schema::date(),
        ("int", Some("time-millis")) => Schema::time(),
        ("int", Some("int8")) => Schema::new(Type::Int8),
        ("int", Some("int16")) => Schema::new(Type::Int16),
        ("int", _) => Schema::new(Type::Int32),
        ("long", Some("timestamp-millis")) => Schema::timestamp(),
        ("long", _) => Schema::new(Type::Int64),
        ("float", _) => Schema::new(Type::Float32),
        ("double", _) => Schema::new(Type::Float64),
        ("string", _) => Schema::new(Type::String),
        ("bytes", Some("decimal")) => {
            let decimal = Schema::decimal(json["scale"].as_i64().unwrap_or(0).try_into().map_err(ConnectError::data)?);
            match json["precision"].as_i64().filter(|precision| *precision != DEFAULT_PRECISION) {
                Some(precision) => decimal.with_parameter(PRECISION, precision.to_string()),
                None => decimal,
            }
        }
        ("bytes", _) => Schema::new(Type::Bytes),
        _ => return Err(ConnectError::data(format!("Connect has no type for {word}"))),
    })
}

/// Returns the value of a default, unless it does not fit its type.
fn default(node: &Node, json: &Json) -> Option<Value> {
    let schema = &node.schema;
    match (&node.shape, &schema.ty) {
        _ if json.is_null() => schema.optional.then_some(Value::Null),
        (Shape::Nullable(branches), _) => default(branches.iter().flatten().next()?, json),
        (Shape::Union(branches), _) => Some(Struct::new(schema.clone(), vec![default(branches.iter().flatten().next()?, json)?]).into()),
        (Shape::Array(items), _) => json.as_array()?.iter().map(|item| default(items, item)).collect::<Option<_>>().map(Value::Array),
        (Shape::Map(values), _) => {
            let entries = json.as_object()?.iter().map(|(key, value)| Some((key.as_str().into(), default(values, value)?)));
            entries.collect::<Option<_>>().map(Value::Map)
        }
        (Shape::Entries(_), _) => json.as_array()?.is_empty().then(|| Value::Map(Vec::new())),
        (Shape::Record(fields), _) => {
            let values = fields.iter().map(|(name, (node, own))| json.get(name).map_or_else(|| own.clone(), |json| default(node, json)));
            Some(Struct::new(schema.clone(), values.collect::<Option<_>>()?).into())
        }
        (_, Type::Boolean) => json.as_bool().map(Value::Boolean),
        (_, Type::Float32) => json.as_f64().map(|number| Value::Float32(number as f32)),
        (_, Type::Float64) => json.as_f64().map(Value::Float64),
        (_, Type::String) => json.as_str().map(Value::from),
        (_, Type::Bytes) => from_bytes(json.as_str()?.chars().map(|byte| u8::try_from(byte).ok()).collect::<Option<Bytes>>()?, schema).ok(),
        _ => from_integer(json.as_i64()?, schema).ok(),
    }
}
