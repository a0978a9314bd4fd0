//! The types of an Avro schema, as far as they decide the bytes of a record.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use serde_json::Value;

use super::names::{PRIMITIVES, full, simple};
use crate::error::{Result, invalid_schema};

/// The place of a type in [`Types`].
pub(super) type TypeId = usize;

#[derive(Debug, PartialEq)]
pub(super) enum Type {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeId),
    Map(TypeId),
    Union(Vec<TypeId>),
    Fixed(Name, usize),
    Enum(Name, Symbols),
    Record(Name, Fields),
}

impl Type {
    pub(super) fn name(&self) -> &str {
        match self {
            Type::Null => "null",
            Type::Boolean => "boolean",
            Type::Int => "int",
            Type::Long => "long",
            Type::Float => "float",
            Type::Double => "double",
            Type::Bytes => "bytes",
            Type::String => "string",
            Type::Array(_) => "array",
            Type::Map(_) => "map",
            Type::Union(_) => "union",
            Type::Fixed(name, _) | Type::Enum(name, _) | Type::Record(name, _) => &name.full,
        }
    }
}

#[derive(Debug, PartialEq)]
pub(super) struct Name {
    pub(super) full: String,
    /// The name without its namespace.
    pub(super) simple: String,
    pub(super) aliases: Vec<String>,
}

// The maps below are trees, because hashing a stranger's long name for each value would be slow.
#[derive(Debug, PartialEq)]
pub(super) struct Symbols {
    pub(super) all: Vec<String>,
    pub(super) places: BTreeMap<String, usize>,
    pub(super) default: Option<usize>,
}

#[derive(Debug, Default, PartialEq)]
pub(super) struct Fields {
    pub(super) all: Vec<Field>,
    /// The place of the field with each name or alias.
    pub(super) places: BTreeMap<String, usize>,
}

#[derive(Debug, PartialEq)]
pub(super) struct Field {
    pub(super) name: String,
    pub(super) type_id: TypeId,
    pub(super) default: Option<Value>,
}

#[derive(Debug, PartialEq)]
pub(crate) struct Types {
    pub(super) all: Vec<Type>,
    pub(super) root: TypeId,
    /// The unit of each type that is a decimal or a time.
    pub(super) units: BTreeMap<TypeId, Unit>,
}

/// What the number of a logical type counts. Read in another unit, it would be another value.
#[derive(Debug, PartialEq)]
pub(super) enum Unit {
    Scale(u64),
    Time(&'static str),
}

impl Unit {
    fn of(json: &Value) -> Option<Unit> {
        Some(match json["logicalType"].as_str()?.trim_start_matches("local-") {
            "decimal" if json["type"] == "bytes" || json["type"] == "fixed" => Unit::Scale(json["scale"].as_u64().unwrap_or(0)),
            "date" => Unit::Time("days"),
            "time-millis" | "timestamp-millis" => Unit::Time("milliseconds"),
            "time-micros" | "timestamp-micros" => Unit::Time("microseconds"),
            "timestamp-nanos" => Unit::Time("nanoseconds"),
            _ => return None,
        })
    }
}

impl fmt::Display for Unit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Unit::Scale(scale) => write!(f, "with the scale {scale}"),
            Unit::Time(unit) => write!(f, "in {unit}"),
        }
    }
}

impl Types {
    /// Reads the text of a valid schema that refers to no other.
    pub(super) fn parse(text: &str) -> Result<Types> {
        let json: Value = serde_json::from_str(text).map_err(invalid_schema)?;
        // They stand in the order of `PRIMITIVES`.
        let all = vec![Type::Null, Type::Boolean, Type::Int, Type::Long, Type::Float, Type::Double, Type::Bytes, Type::String];
        let mut parser = Parser { all, named: HashMap::new(), units: BTreeMap::new() };
        let root = parser.parse(&json, "").ok_or_else(|| invalid_schema("the Avro schema uses a type before it defines it"))?;
        Ok(Types { all: parser.all, root, units: parser.units })
    }

    /// Returns whether the schema is `bytes`. Other clients write such a record without its length.
    pub(crate) fn is_only_bytes(&self) -> bool {
        matches!(self.all[self.root], Type::Bytes)
    }
}

struct Parser {
    all: Vec<Type>,
    named: HashMap<String, TypeId>,
    units: BTreeMap<TypeId, Unit>,
}

impl Parser {
    /// The JSON parser limits the depth of this recursion.
    fn parse(&mut self, json: &Value, namespace: &str) -> Option<TypeId> {
        let parsed = match json {
            Value::String(name) => {
                let primitive = PRIMITIVES.iter().position(|primitive| primitive == name);
                return primitive.or_else(|| self.named.get(&full(name, namespace)).or(self.named.get(name)).copied());
            }
            Value::Array(branches) => Type::Union(branches.iter().map(|branch| self.parse(branch, namespace)).collect::<Option<_>>()?),
            _ => match json.get("type")?.as_str() {
                Some("array") => Type::Array(self.parse(&json["items"], namespace)?),
                Some("map") => Type::Map(self.parse(&json["values"], namespace)?),
                Some(kind @ ("record" | "error" | "enum" | "fixed")) => return self.parse_named(kind, json, namespace),
                Some("bytes") => Type::Bytes,
                Some("int") => Type::Int,
                Some("long") => Type::Long,
                _ => return self.parse(&json["type"], namespace),
            },
        };
        Some(self.add(parsed, json))
    }

    fn add(&mut self, parsed: Type, json: &Value) -> TypeId {
        let id = self.all.len();
        self.all.push(parsed);
        self.units.extend(Unit::of(json).map(|unit| (id, unit)));
        id
    }

    fn parse_named(&mut self, kind: &str, json: &Value, namespace: &str) -> Option<TypeId> {
        let name = full(json["name"].as_str()?, json["namespace"].as_str().unwrap_or(namespace));
        let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
        // A record's fields may refer to the record, so it gets its place first.
        let id = self.add(Type::Null, json);
        self.named.insert(name.clone(), id);
        let aliases = strings(&json["aliases"]).map(|alias| full(alias, namespace)).collect();
        let names = Name { full: name.clone(), simple: simple(&name).to_owned(), aliases };
        self.all[id] = match kind {
            "fixed" => Type::Fixed(names, json["size"].as_u64()?.try_into().ok()?),
            "enum" => {
                let all: Vec<String> = strings(&json["symbols"]).map(str::to_owned).collect();
                let mut places = BTreeMap::new();
                places.extend(all.iter().cloned().zip(0..));
                let default = json["default"].as_str().and_then(|symbol| places.get(symbol).copied());
                Type::Enum(names, Symbols { all, places, default })
            }
            _ => {
                let mut fields = Fields::default();
                for (place, field) in json["fields"].as_array()?.iter().enumerate() {
                    let name = field["name"].as_str()?.to_owned();
                    for alias in strings(&field["aliases"]) {
                        fields.places.entry(alias.to_owned()).or_insert(place);
                    }
                    fields.places.insert(name.clone(), place);
                    fields.all.push(Field {
                        name,
                        type_id: self.parse(&field["type"], namespace)?,
                        default: field.get("default").cloned(),
                    });
                }
                Type::Record(names, fields)
            }
        };
        Some(id)
    }
}

fn strings(json: &Value) -> impl Iterator<Item = &str> {
    json.as_array().into_iter().flatten().filter_map(Value::as_str)
}
