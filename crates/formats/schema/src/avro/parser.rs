//! Parses a schema and its dependencies into [`Types`], and rejects what Java rejects.
//!
//! Forward references are allowed. They stay [`Kind::Pending`] until the schema is fully parsed.

use std::collections::{HashMap, HashSet};

use indexmap::{IndexMap, IndexSet};
use ottla_wire::common::java::number::parse_double;

use super::defaults::DefaultValidator;
use super::logical::{BaseType, Logical};
use super::names;
use super::syntax::{self, Json, has_big_integer, to_stored};
use super::text::{describe_json, quote_excerpt};
use super::types::{Enum, Field, FullName, Id, Kind, NamedType, Node, Properties, Record, Types};
use crate::limits::{DEPTH, TOTAL_BYTES};
use crate::model::{Dependency, SchemaError, Strictness};

const TYPE_KEYS: [&str; 10] = [
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "symbols",
    "items",
    "values",
    "size",
];
const FIELD_KEYS: [&str; 6] = ["name", "type", "doc", "default", "order", "aliases"];

pub(super) fn parse(
    text: &str,
    dependencies: &[Dependency],
    strictness: Strictness,
) -> Result<Types, SchemaError> {
    let mut parser = Parser {
        is_new: strictness == Strictness::New,
        ..Parser::default()
    };
    for dependency in dependencies {
        let id = parser.document(&dependency.text).map_err(|error| {
            error.within(&format!(
                "the reference {}",
                quote_excerpt(&dependency.name)
            ))
        })?;
        parser.types.referenced.push(id);
    }
    parser.types.root = parser.document(text)?;
    if !parser.is_new {
        names::check_stored_names(&parser.types)?;
    }
    Ok(parser.types)
}

/// The full names that a schema defines and those that it references, in source order.
pub struct SchemaNames {
    pub defined: Vec<String>,
    pub foreign: Vec<String>,
}

/// Scans a schema for the names that are needed to find its dependencies. Stops silently at the
/// first error, which a full parse reports.
pub fn scan_names(text: &str) -> SchemaNames {
    let mut parser = Parser {
        outlined: Some(Vec::new()),
        ..Parser::default()
    };
    _ = parser.document(text);
    let defined = parser.outlined.unwrap_or_default();
    let mut seen: HashSet<String> = defined.iter().cloned().collect();
    let pending = parser.types.nodes.into_iter().filter_map(|node| {
        if let Kind::Pending(name) = node.kind {
            Some(name)
        } else {
            None
        }
    });
    SchemaNames {
        defined,
        foreign: pending.filter(|name| seen.insert(name.clone())).collect(),
    }
}

fn invalid<T>(reason: String) -> Result<T, SchemaError> {
    Err(SchemaError::Invalid(reason))
}

fn depth_limit_error(what: &str) -> SchemaError {
    SchemaError::TooLarge(format!("{what} deeper than the limit of {DEPTH} levels"))
}

#[derive(Default)]
struct Parser {
    types: Types,
    by_name: HashMap<String, Id>,
    is_new: bool,
    defaults: DefaultValidator,
    /// The path from the root type to the current field. It is left intact on error.
    place: Vec<String>,
    /// The total length of all namespace-qualified names, which can far exceed the source size.
    name_bytes: usize,
    /// The names defined so far. Set only when scanning for [`SchemaNames`].
    outlined: Option<Vec<String>>,
}

impl Parser {
    /// Parses one schema text, resolves its references, and returns its root type.
    fn document(&mut self, text: &str) -> Result<Id, SchemaError> {
        let json = syntax::read(text, syntax::SCHEMA_DIALECT)?;
        let first_new_node = self.types.nodes.len();
        let root = self.parse_type(&json, None, 0).map_err(|error| {
            if self.place.is_empty() {
                error
            } else {
                error.within(&quote_excerpt(&self.place.join(".")))
            }
        })?;
        self.link(first_new_node)?;
        let root = self.target(root)?;
        // If a name is defined twice, the first definition wins.
        Ok(self.types[root]
            .named
            .as_ref()
            .map_or(root, |named| self.by_name[&named.name.0]))
    }

    fn add(&mut self, node: Node) -> Id {
        self.types.nodes.push(node);
        self.types.nodes.len() - 1
    }

    fn parse_type(
        &mut self,
        json: &Json<'_>,
        namespace: Option<&str>,
        depth: usize,
    ) -> Result<Id, SchemaError> {
        match json {
            Json::String(name) => self.parse_reference(name, namespace),
            Json::Object(_) => self.definition(json, namespace, depth),
            Json::Array(branches) => {
                let mut ids = Vec::with_capacity(branches.len());
                for branch in branches {
                    if matches!(branch, Json::Array(_)) {
                        return invalid("a union cannot contain a union".to_owned());
                    }
                    ids.push(self.parse_type(branch, namespace, depth)?);
                }
                Ok(self.add(Node::from_kind(Kind::Union(ids))))
            }
            _ => invalid(format!(
                "a type must be a name, an object or an array, not {}",
                describe_json(json)
            )),
        }
    }

    fn parse_reference(&mut self, name: &str, namespace: Option<&str>) -> Result<Id, SchemaError> {
        if let Some(kind) = Kind::primitive(name) {
            return Ok(self.add(Node::from_kind(kind)));
        }
        let full = self.qualify_name(namespace.filter(|_| !name.contains('.')), name)?;
        match self.by_name.get(&full).or_else(|| self.by_name.get(name)) {
            Some(&id) => Ok(id),
            None => Ok(self.add(Node::from_kind(Kind::Pending(full)))),
        }
    }

    /// Parses a type that is written as a JSON object.
    fn definition(
        &mut self,
        json: &Json<'_>,
        namespace: Option<&str>,
        depth: usize,
    ) -> Result<Id, SchemaError> {
        let keyword = required_text(json, "type")?;
        let is_named = matches!(keyword, "record" | "error" | "enum" | "fixed");
        let named = if is_named {
            Some(Box::new(self.named(json, namespace)?))
        } else {
            None
        };
        let is_outermost = is_named && self.place.is_empty();

        if is_outermost {
            self.place
                .extend(named.as_ref().map(|named| named.name.simple().to_owned()));
        }

        let kind = match keyword {
            "record" | "error" | "array" | "map" if depth >= DEPTH => {
                return Err(depth_limit_error("the types nest"));
            }
            "record" | "error" => {
                let fields = self.fields(
                    json,
                    named.as_ref().and_then(|named| named.name.namespace()),
                    depth + 1,
                )?;
                Kind::Record(Box::new(Record {
                    fields,
                    is_error: keyword == "error",
                }))
            }
            "array" => Kind::Array(self.parse_type(
                required_member(json, "items")?,
                namespace,
                depth + 1,
            )?),
            "map" => Kind::Map(self.parse_type(
                required_member(json, "values")?,
                namespace,
                depth + 1,
            )?),
            "enum" => self.parse_enum(json)?,
            "fixed" => parse_fixed(json)?,
            _ => match Kind::primitive(keyword) {
                Some(kind) => kind,
                None => return self.parse_reference(keyword, namespace),
            },
        };

        let id = self.finish(json, kind, named)?;
        if is_outermost {
            self.place.clear();
        }

        Ok(id)
    }

    /// Adds a type with its properties, and defines its name.
    fn finish(
        &mut self,
        json: &Json<'_>,
        kind: Kind,
        named: Option<Box<NamedType>>,
    ) -> Result<Id, SchemaError> {
        let is_enum = matches!(kind, Kind::Enum(_));
        let properties = parse_properties(json, &|key| {
            TYPE_KEYS.contains(&key) || (is_enum && key == "default")
        })?;
        let mut node = Node {
            kind,
            named,
            properties,
            logical: None,
        };
        node.logical = Logical::from_json(json, self.underlying(&node.kind));

        // Java copies these three kinds when it links names, which affects the canonical text.
        if matches!(node.kind, Kind::Record(_) | Kind::Array(_) | Kind::Map(_)) {
            if let Some((key, _)) = node
                .properties
                .iter()
                .find(|(_, value)| has_big_integer(value))
            {
                return invalid(format!(
                    "the property {} has an integer of more than 64 bits",
                    quote_excerpt(key)
                ));
            }

            if node.logical.is_some() {
                node.properties.sort_by_key(|(key, _)| key != "logicalType");
            }
        }

        let id = self.add(node);
        if let Some(named) = &self.types[id].named {
            let first = *self.by_name.entry(named.name.0.clone()).or_insert(id);
            // Skip this check when only scanning names, because it needs the dependencies.
            if self.outlined.is_none() && !names::may_redefine(&self.types, first, id) {
                return invalid(format!("Can't redefine: {}", named.name.0.escape_debug()));
            }
        }

        Ok(id)
    }

    /// Classifies a type for the validation of its logical type.
    fn underlying(&self, kind: &Kind) -> BaseType {
        match kind {
            Kind::Int => BaseType::Int,
            Kind::Long => BaseType::Long,
            Kind::Bytes => BaseType::Bytes,
            Kind::String => BaseType::String,
            Kind::Fixed(size) => BaseType::Fixed(*size),
            Kind::Array(items) => match &self.types[*items].kind {
                Kind::Record(record) if record.fields.keys().eq(["key", "value"]) => {
                    BaseType::Entries
                }
                _ => BaseType::Other,
            },
            Kind::Record(record) => {
                let is_bytes = |name| {
                    record
                        .fields
                        .get(name)
                        .is_some_and(|field| matches!(self.types[field.id].kind, Kind::Bytes))
                };
                if record.fields.len() == 2 && is_bytes("metadata") && is_bytes("value") {
                    BaseType::Variant
                } else {
                    BaseType::Other
                }
            }
            _ => BaseType::Other,
        }
    }

    /// Parses and validates the name, aliases and doc of a record, enum or fixed type.
    fn named(
        &mut self,
        json: &Json<'_>,
        namespace: Option<&str>,
    ) -> Result<NamedType, SchemaError> {
        let name = self.name(
            required_text(json, "name")?,
            json.get("namespace").and_then(Json::as_str).or(namespace),
        )?;
        self.outlined
            .iter_mut()
            .for_each(|defined| defined.push(name.0.clone()));
        self.check_name("name", name.simple())?;

        if Kind::primitive(&name.0).is_some() {
            return invalid(format!(
                "a type cannot be named {}: the name is reserved for a primitive type",
                quote_excerpt(&name.0)
            ));
        }

        let mut full_aliases = IndexSet::new();
        for alias in parse_aliases(json)? {
            full_aliases.insert(self.name(&alias, name.namespace())?);
        }

        for part in name
            .namespace()
            .into_iter()
            .flat_map(|namespace| namespace.split('.'))
        {
            self.check_name("namespace part", part)?;
        }

        full_aliases
            .iter()
            .try_for_each(|alias| self.check_name("alias", alias.simple()))?;
        Ok(NamedType {
            name,
            doc: optional_text(json, "doc"),
            aliases: full_aliases,
        })
    }

    fn name(&mut self, written: &str, namespace: Option<&str>) -> Result<FullName, SchemaError> {
        let (namespace, simple) = written
            .rsplit_once('.')
            .map_or((namespace, written), |(own, simple)| (Some(own), simple));
        self.qualify_name(namespace.filter(|namespace| !namespace.is_empty()), simple)
            .map(FullName)
    }

    /// Joins a namespace and a simple name. The length counts against a limit for all names
    /// together.
    fn qualify_name(
        &mut self,
        namespace: Option<&str>,
        simple: &str,
    ) -> Result<String, SchemaError> {
        self.name_bytes += namespace.map_or(0, str::len) + simple.len();
        if self.name_bytes > TOTAL_BYTES {
            return Err(SchemaError::TooLarge(format!(
                "the full names together exceed the limit of {TOTAL_BYTES} bytes"
            )));
        }
        let full = namespace.map_or_else(
            || simple.to_owned(),
            |namespace| format!("{namespace}.{simple}"),
        );
        names::check_length(&full).map(|()| full)
    }

    /// Validates a name in a new schema. For stored schemas, only used names are checked, at the
    /// end.
    fn check_name(&self, what: &str, name: &str) -> Result<(), SchemaError> {
        names::check_length(name)?;
        if self.is_new {
            names::check_new_name(what, name)
        } else {
            Ok(())
        }
    }

    fn fields(
        &mut self,
        json: &Json<'_>,
        namespace: Option<&str>,
        depth: usize,
    ) -> Result<IndexMap<String, Field>, SchemaError> {
        let entries = required_array(json, "fields")?;
        let mut fields = IndexMap::with_capacity(entries.len());
        for entry in entries {
            let name = required_text(entry, "name")?;
            self.check_name("field name", name)?;
            self.place.push(name.to_owned());
            let id = self.parse_type(required_member(entry, "type")?, namespace, depth)?;
            if fields
                .insert(name.to_owned(), self.field(entry, id)?)
                .is_some()
            {
                return invalid("the record has two fields of this name".to_owned());
            }
            self.place.pop();
        }
        Ok(fields)
    }

    /// Parses a field's attributes. `id` is its type, which is already parsed.
    fn field(&mut self, json: &Json<'_>, id: Id) -> Result<Field, SchemaError> {
        let order = match json
            .get("order")
            .map(|order| (order, order.as_str().map(str::to_uppercase)))
        {
            None => None,
            Some((order, upper)) => match upper.as_deref() {
                Some("ASCENDING") => None,
                Some("DESCENDING") => Some("descending"),
                Some("IGNORE") => Some("ignore"),
                _ => {
                    return invalid(format!(
                        "the order must be ascending, descending or ignore, not {}",
                        describe_json(order)
                    ));
                }
            },
        };

        let default = match (json.get("default"), &self.types[id].kind) {
            (None, _) => None,
            (Some(Json::String(text)), Kind::Float | Kind::Double) => match parse_double(text) {
                Some(number) => Some(Json::Double(number)),
                None => {
                    return invalid(format!(
                        "the default {} is not a number",
                        quote_excerpt(text)
                    ));
                }
            },
            (Some(default), _) => Some(
                to_stored(default, DEPTH).ok_or_else(|| depth_limit_error("the default nests"))?,
            ),
        };

        let properties = parse_properties(json, &|key| FIELD_KEYS.contains(&key))?;
        let field = Field {
            id,
            doc: optional_text(json, "doc"),
            default,
            order,
            aliases: parse_aliases(json)?,
            properties,
        };

        if self.is_new {
            self.defaults.check(&self.types, &field, None)?;
        }

        Ok(field)
    }

    fn parse_enum(&self, json: &Json<'_>) -> Result<Kind, SchemaError> {
        let mut symbols = IndexSet::new();
        for entry in required_array(json, "symbols")? {
            let Some(symbol) = entry.as_str() else {
                return invalid(format!(
                    "an enum symbol must be a string, not {}",
                    describe_json(entry)
                ));
            };
            self.check_name("symbol", symbol)?;
            if !symbols.insert(symbol.to_owned()) {
                return invalid(format!(
                    "the enum has the symbol {} twice",
                    quote_excerpt(symbol)
                ));
            }
        }

        match optional_text(json, "default") {
            Some(default) if !symbols.contains(&default) => invalid(format!(
                "the enum's default {} is not a symbol",
                quote_excerpt(&default)
            )),
            default => Ok(Kind::Enum(Box::new(Enum { symbols, default }))),
        }
    }

    fn target(&self, id: Id) -> Result<Id, SchemaError> {
        let Kind::Pending(name) = &self.types[id].kind else {
            return Ok(id);
        };
        // Keep Java's wording, because clients match on this message.
        let undefined = || {
            SchemaError::Invalid(format!(
                "Undefined schema: {} (define it, or add a reference to it)",
                name.escape_debug()
            ))
        };
        self.by_name.get(name).copied().ok_or_else(undefined)
    }

    /// Resolves forward references in the types starting at `first`, and runs the deferred checks.
    fn link(&mut self, first: Id) -> Result<(), SchemaError> {
        let ids = first..self.types.nodes.len();
        let mut targets = Vec::with_capacity(ids.len());
        for id in ids.clone() {
            targets.push(
                self.target(id)
                    .map_err(|error| self.add_field_context(id, error))?,
            );
        }

        let link = |id: &mut Id| *id = id.checked_sub(first).map_or(*id, |offset| targets[offset]);
        for node in &mut self.types.nodes[first..] {
            match &mut node.kind {
                Kind::Array(inner) | Kind::Map(inner) => link(inner),
                Kind::Union(branches) => branches.iter_mut().for_each(link),
                Kind::Record(record) => record
                    .fields
                    .values_mut()
                    .for_each(|field| link(&mut field.id)),
                _ => {}
            }
        }

        for id in ids {
            match &self.types[id].kind {
                Kind::Union(branches) => {
                    let mut seen = HashSet::new();
                    if let Some(name) = branches
                        .iter()
                        .map(|&branch| self.types[branch].full_name())
                        .find(|name| !seen.insert(*name))
                    {
                        return Err(self.add_field_context(
                            id,
                            SchemaError::Invalid(format!(
                                "the union has the type {} twice",
                                quote_excerpt(name)
                            )),
                        ));
                    }
                }
                Kind::Record(record) if self.is_new => {
                    for (name, field) in &record.fields {
                        let checked = self.defaults.check(&self.types, field, Some(id));
                        checked.map_err(|error| {
                            error.within(&quote_excerpt(&format!(
                                "{}.{name}",
                                self.types[id].simple_name()
                            )))
                        })?;
                    }
                }
                _ => {}
            }
        }

        Ok(())
    }

    /// Adds the field that uses unnamed type `id` to an error. Parents have higher ids than
    /// children.
    fn add_field_context(&self, mut id: Id, error: SchemaError) -> SchemaError {
        for (position, node) in self.types.nodes.iter().enumerate().skip(id) {
            match &node.kind {
                Kind::Array(inner) | Kind::Map(inner) if *inner == id => id = position,
                Kind::Union(branches) if branches.contains(&id) => id = position,
                Kind::Record(record) => {
                    if let Some((name, _)) = record.fields.iter().find(|(_, field)| field.id == id)
                    {
                        return error
                            .within(&quote_excerpt(&format!("{}.{name}", node.simple_name())));
                    }
                }
                _ => {}
            }
        }
        error
    }
}

fn parse_fixed(json: &Json<'_>) -> Result<Kind, SchemaError> {
    let size = required_member(json, "size")?;
    // Java's maximum array length is `i32::MAX - 8`.
    match size
        .as_int()
        .filter(|&size| size <= i32::MAX - 8)
        .map(usize::try_from)
    {
        Some(Ok(size)) => Ok(Kind::Fixed(size)),
        _ => invalid(format!(
            "the size must be a number of bytes, not {}",
            describe_json(size)
        )),
    }
}

fn parse_properties(
    json: &Json<'_>,
    is_reserved: &dyn Fn(&str) -> bool,
) -> Result<Properties, SchemaError> {
    let Json::Object(members) = json else {
        return Ok(Vec::new());
    };
    let mut properties = Vec::new();
    for (key, value) in members.iter().filter(|(key, _)| !is_reserved(key)) {
        properties.push((
            key.to_string(),
            to_stored(value, DEPTH).ok_or_else(|| {
                depth_limit_error(&format!("the property {} nests", quote_excerpt(key)))
            })?,
        ));
    }
    Ok(properties)
}

fn parse_aliases(json: &Json<'_>) -> Result<Vec<String>, SchemaError> {
    if json.get("aliases").is_none() {
        return Ok(Vec::new());
    }
    let mut aliases = IndexSet::new();
    for entry in required_array(json, "aliases")? {
        let Some(alias) = entry.as_str() else {
            return invalid(format!(
                "an alias must be a string, not {}",
                describe_json(entry)
            ));
        };
        aliases.insert(alias.to_owned());
    }
    Ok(aliases.into_iter().collect())
}

fn required_member<'j, 'a>(json: &'j Json<'a>, key: &str) -> Result<&'j Json<'a>, SchemaError> {
    json.get(key)
        .ok_or_else(|| SchemaError::Invalid(format!("\"{key}\" is missing")))
}

fn required_text<'j>(json: &'j Json<'_>, key: &str) -> Result<&'j str, SchemaError> {
    let value = required_member(json, key)?;
    value.as_str().ok_or_else(|| {
        SchemaError::Invalid(format!(
            "\"{key}\" must be a string here, not {}",
            describe_json(value)
        ))
    })
}

fn required_array<'j, 'a>(json: &'j Json<'a>, key: &str) -> Result<&'j [Json<'a>], SchemaError> {
    match required_member(json, key)? {
        Json::Array(items) => Ok(items),
        other => invalid(format!(
            "\"{key}\" must be an array, not {}",
            describe_json(other)
        )),
    }
}

/// Returns a string attribute. Like Java, ignores non-string values.
fn optional_text(json: &Json<'_>, key: &str) -> Option<String> {
    json.get(key).and_then(Json::as_str).map(str::to_owned)
}
