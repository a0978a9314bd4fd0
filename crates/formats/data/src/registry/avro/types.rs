//! Maps the types of an Avro schema to Connect schemas.

use std::collections::HashSet;

use indexmap::IndexMap;
use ottla_schema::avro::types::{Id, Kind, Node as AvroType, Record, Types};
use ottla_schema::avro::{Json, types_of, write_default};

use super::binary::Reader;
use super::node::{Node, NodeKind};
use super::{
    DEFAULT_NAME, DEFAULT_PRECISION, ENUM, FIELD_DEFAULT, FIELD_DOC, FIXED_SIZE, NAMESPACE,
    PRECISION, RECORD_DOC, SCHEMALESS_RECORD, UNION,
};
use crate::registry::model::{ExpansionBudget, increment_depth};
use crate::registry::options::Options;
use crate::{Bytes, ConnectError, Field, Result, Schema, Type, Value};

pub(super) fn avro_types(schema: &dyn ottla_schema::Schema) -> Result<&Types> {
    types_of(schema)
        .map(|types| &**types)
        .ok_or_else(|| ConnectError::data("the schema is not an Avro schema"))
}

/// Returns the root node, or `None` if the Avro schema represents schemaless values.
pub(super) fn map_root_type(types: &Types, options: Options) -> Result<Option<Node>> {
    if types[types.root].full_name() == SCHEMALESS_RECORD {
        return Ok(None);
    }
    TypeMapper {
        types,
        options,
        open: Vec::new(),
        budget: ExpansionBudget::new_for_schema(),
    }
    .node(types.root, 0)
    .map(Some)
}

struct TypeMapper<'a> {
    types: &'a Types,
    options: Options,
    /// The stack of enclosing records, to detect recursion.
    open: Vec<Id>,
    budget: ExpansionBudget,
}

impl TypeMapper<'_> {
    /// Maps one Avro type to its Connect schema and its binary layout.
    fn node(&mut self, id: Id, depth: usize) -> Result<Node> {
        let depth = increment_depth(depth)?;
        let types = self.types;
        let avro = &types[id];
        let (mut schema, shape) = match &avro.kind {
            Kind::Union(branches) => return self.union(branches, depth),
            Kind::Array(items) => self.array(*items, depth)?,
            Kind::Map(values) => {
                let values = self.node(*values, depth)?;
                (
                    Schema::new(Type::Map(
                        Schema::shared(Type::String, false),
                        values.schema.clone(),
                    )),
                    NodeKind::Map(values.into()),
                )
            }
            Kind::Record(record) => self.record(id, record, depth)?,
            Kind::Enum(enumeration) => {
                let symbols: Vec<String> = enumeration.symbols.iter().cloned().collect();
                let schema = Schema::new(Type::String).with_parameter(ENUM, avro.full_name());
                (
                    symbols.iter().fold(schema, |schema, symbol| {
                        schema.with_parameter(format!("{ENUM}.{symbol}"), symbol)
                    }),
                    NodeKind::Enum(symbols),
                )
            }
            Kind::Fixed(size) => (
                primitive_schema(avro)?.with_parameter(FIXED_SIZE, size.to_string()),
                NodeKind::Fixed(*size),
            ),
            Kind::Long
                if avro.text_property("logicalType").is_some_and(|logical| {
                    logical.ends_with("-micros") || logical.ends_with("-nanos")
                }) =>
            {
                (Schema::new(Type::Int64), NodeKind::FineTime)
            }
            _ => (primitive_schema(avro)?, NodeKind::Primitive),
        };
        self.copy_metadata(avro, &mut schema);

        let texts = schema
            .parameters
            .iter()
            .flat_map(|(key, value)| [key, value])
            .chain(&schema.doc)
            .chain(&schema.name);
        self.budget.spend(
            1 + avro.properties.len() / 16 + texts.map(|text| 1 + text.len() / 256).sum::<usize>(),
        )?;

        let node = Node {
            schema: schema.into(),
            shape,
        };
        Ok(
            match self.default(id, &node, avro.property("connect.default"))? {
                Some(default) if !default.is_null() => {
                    map_schema(node, |schema| schema.with_default(default))
                }
                _ => node,
            },
        )
    }

    /// Maps an Avro array. An array of `MapEntry` records becomes a Connect map.
    fn array(&mut self, items: Id, depth: usize) -> Result<(Schema, NodeKind)> {
        let avro = &self.types[items];
        let is_entry = avro.full_name() == format!("{NAMESPACE}.MapEntry")
            || avro.text_property("connect.internal.type") == Some("MapEntry");
        let items = self.node(items, depth)?;
        Ok(match &items.shape {
            NodeKind::Record(fields) if is_entry && fields.keys().eq(["key", "value"]) => {
                let [key, value] = [0, 1].map(|index| fields[index].0.clone());
                (
                    Schema::new(Type::Map(key.schema.clone(), value.schema.clone())),
                    NodeKind::Entries([key, value].into()),
                )
            }
            _ => (
                Schema::new(Type::Array(items.schema.clone())),
                NodeKind::Array(items.into()),
            ),
        })
    }

    fn record(&mut self, id: Id, record: &Record, depth: usize) -> Result<(Schema, NodeKind)> {
        let avro = &self.types[id];
        if self.open.contains(&id) {
            let name = avro.full_name();
            return Err(ConnectError::data(format!(
                "the record {name} contains itself; recursive types are not supported"
            )));
        }

        self.open.push(id);
        let doc = avro.named.as_ref().and_then(|named| named.doc.as_ref());
        let mut fields = IndexMap::new();
        let mut docs = Vec::from_iter(doc.map(|doc| (RECORD_DOC.to_owned(), doc)));
        for (name, field) in &record.fields {
            let mut node = self
                .node(field.id, depth)
                .map_err(|error| error.context(name))?;
            let default = self.default(field.id, &node, field.default.as_ref())?;

            // Like Confluent, skip the Avro default of an optional field: it would replace nulls.
            if let Some(default) = default
                .clone()
                .filter(|_| node.schema.default.is_none() && !node.schema.optional)
            {
                node = map_schema(node, |schema| {
                    schema
                        .with_default(default)
                        .with_parameter(FIELD_DEFAULT, "true")
                });
            }

            docs.extend(
                field
                    .doc
                    .as_ref()
                    .map(|doc| (format!("{FIELD_DOC}{name}"), doc)),
            );
            self.budget.spend(name.len() / 256)?;
            fields.insert(name.clone(), (node, default));
        }

        self.open.pop();
        let mut schema = Schema::structure(
            fields
                .iter()
                .map(|(name, (node, _))| Field::new(name, node.schema.clone()))
                .collect(),
        );

        if !self.options.drops_meta_data {
            schema
                .parameters
                .extend(docs.into_iter().map(|(key, doc)| (key, doc.clone())));
        }

        Ok((schema, NodeKind::Record(fields)))
    }

    /// Converts an Avro default to a Connect value. Returns `None` if it does not match the type.
    fn default(
        &mut self,
        id: Id,
        node: &Node,
        default: Option<&Json<'_>>,
    ) -> Result<Option<Value>> {
        let Some(default) = default else {
            return Ok(None);
        };
        let mut bytes = Vec::new();
        let (written, cost) = write_default(self.types, id, default, 0, &mut bytes);
        self.budget.spend(cost)?;
        Ok(written
            .ok()
            .and_then(|()| Reader::new(&Bytes::from(bytes)).value(node).ok()))
    }

    /// Maps an Avro union to its only non-null branch, or else to a struct with a field per branch.
    fn union(&mut self, ids: &[Id], depth: usize) -> Result<Node> {
        let mut branches = Vec::new();
        let mut fields = Vec::<Field>::new();
        for &id in ids {
            if matches!(self.types[id].kind, Kind::Null) {
                branches.push(None);
                continue;
            }
            let node = self.node(id, depth)?;
            fields.push(Field::new(self.types[id].full_name(), node.schema.clone()));
            branches.push(Some(node));
        }

        if !self.options.is_enhanced {
            drop_namespaces(&mut fields);
        }

        let optional = branches.iter().any(Option::is_none);
        let is_single = fields.len() == 1;
        let branches_are_optional = optional || !is_single;
        for (node, field) in branches
            .iter_mut()
            .flatten()
            .zip(&mut fields)
            .filter(|_| branches_are_optional)
        {
            *node = map_schema(node.clone(), |schema| schema.with_optional(true));
            field.schema = node.schema.clone();
        }

        Ok(match is_single {
            true => Node {
                schema: fields[0].schema.clone(),
                shape: NodeKind::Nullable(branches),
            },
            false => Node {
                schema: Schema::structure(fields)
                    .with_name(UNION)
                    .with_optional(optional)
                    .into(),
                shape: NodeKind::Union(branches),
            },
        })
    }

    fn copy_metadata(&self, avro: &AvroType, schema: &mut Schema) {
        if let Some(version) = avro.long_property("connect.version") {
            schema.version = version.try_into().ok();
        }

        let mut add = |key: &str, value: &Json<'_>| {
            // The Avro type's scale takes precedence, because the bytes were written with it.
            if let Some(value) = value.as_str() {
                schema
                    .parameters
                    .entry(key.to_owned())
                    .or_insert_with(|| value.to_owned());
            }
        };

        if let Some(Json::Object(parameters)) = avro
            .property("connect.parameters")
            .filter(|_| !self.options.drops_meta_data)
        {
            parameters.iter().for_each(|(key, value)| add(key, value));
        }

        avro.properties
            .iter()
            .filter(|(key, _)| key.starts_with("avro"))
            .for_each(|(key, value)| add(key, value));
        if !self.options.drops_meta_data {
            schema.doc = avro.text_property("connect.doc").map(str::to_owned);
        }

        if schema.name.is_none() {
            let name = avro
                .text_property("connect.name")
                .or(avro.named.as_ref().map(|_| avro.full_name()));
            schema.name = name
                .filter(|name| !name.starts_with(DEFAULT_NAME))
                .map(str::to_owned);
        }
    }
}

/// Strips the namespace from each union member's name, unless that would cause a name collision.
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

fn map_schema(node: Node, change: impl FnOnce(Schema) -> Schema) -> Node {
    Node {
        schema: change(Schema::clone(&node.schema)).into(),
        ..node
    }
}

fn primitive_schema(avro: &AvroType) -> Result<Schema> {
    Ok(
        match (
            &avro.kind,
            avro.text_property("logicalType")
                .or(avro.text_property("connect.type")),
        ) {
            (Kind::Boolean, _) => Schema::new(Type::Boolean),
            (Kind::Int, Some("date")) => Schema::date(),
            (Kind::Int, Some("time-millis")) => Schema::time(),
            (Kind::Int, Some("int8")) => Schema::new(Type::Int8),
            (Kind::Int, Some("int16")) => Schema::new(Type::Int16),
            (Kind::Int, _) => Schema::new(Type::Int32),
            (Kind::Long, Some("timestamp-millis")) => Schema::timestamp(),
            (Kind::Long, _) => Schema::new(Type::Int64),
            (Kind::Float, _) => Schema::new(Type::Float32),
            (Kind::Double, _) => Schema::new(Type::Float64),
            (Kind::String, _) => Schema::new(Type::String),
            (Kind::Bytes | Kind::Fixed(_), Some("decimal")) => {
                let decimal = Schema::decimal(
                    avro.long_property("scale")
                        .unwrap_or(0)
                        .try_into()
                        .map_err(ConnectError::data)?,
                );
                match avro
                    .long_property("precision")
                    .filter(|precision| *precision != DEFAULT_PRECISION)
                {
                    Some(precision) => decimal.with_parameter(PRECISION, precision.to_string()),
                    None => decimal,
                }
            }
            (Kind::Bytes | Kind::Fixed(_), _) => Schema::new(Type::Bytes),
            (kind, _) => {
                return Err(ConnectError::data(format!(
                    "Connect has no type for {}",
                    kind.name()
                )));
            }
        },
    )
}
