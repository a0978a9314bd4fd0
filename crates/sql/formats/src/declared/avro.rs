//! Describes the records of an Avro schema.

use std::collections::HashSet;
use std::sync::Arc;

use ottla_java::json::{self, Dialect};
use ottla_schema::CodecOptions;
use ottla_schema::avro::default_printer;
use ottla_schema::avro::types::{self as avro, Id, Kind, Types, strip_namespace};
use ottla_sql_language::SqlType;

use super::node::{Expansion, Field, Form, Node, connect_type, decimal};
use crate::inferred_type::InferredType;

pub(super) fn describe(types: &Arc<Types>, options: &CodecOptions) -> Node {
    Mapper {
        types,
        print_default: &default_printer(types, options),
    }
    .node(types.root, &mut Expansion::default())
}

struct Mapper<'a> {
    types: &'a Types,
    print_default: &'a dyn Fn(&avro::Field) -> Option<String>,
}

impl Mapper<'_> {
    fn node(&self, id: Id, expansion: &mut Expansion) -> Node {
        let own = &self.types[id];
        expansion.enter(id, |expansion| match &own.kind {
            Kind::Union(branches) => self.union(branches, expansion),
            Kind::Map(values) => Node::Map(self.node(*values, expansion).into()),
            Kind::Array(items) => {
                let item = &self.types[*items];
                let node = self.node(*items, expansion);
                let is_entry = item.full_name() == "io.confluent.connect.avro.MapEntry"
                    || item.text_property("connect.internal.type") == Some("MapEntry");
                is_entry
                    .then(|| node.entry_value())
                    .flatten()
                    .map_or_else(|| Node::Array(node.into()), Node::Entries)
            }
            Kind::Record(record) => {
                let former = own.named.iter().flat_map(|named| named.listed_aliases());
                let names = [own.full_name().to_owned()]
                    .into_iter()
                    .chain(former)
                    .filter(|name| expansion.spend(name))
                    .collect();

                Node::record(
                    Form::Fields,
                    names,
                    record
                        .fields
                        .iter()
                        .map(|(name, field)| (name.clone(), self.field(name, field, expansion)))
                        .collect(),
                )
            }
            _ => scalar(own),
        })
    }

    fn field(&self, name: &str, field: &avro::Field, expansion: &mut Expansion) -> Field {
        let default = expansion
            .spend(name)
            .then(|| (self.print_default)(field))
            .flatten()
            .filter(|text| text != "null" && expansion.spend(text));
        Field {
            default: default
                .and_then(|text| Some(json::read(&text, Dialect::STANDARD).ok()?.into_owned())),
            other_names: field
                .aliases
                .iter()
                .filter(|name| expansion.spend(name))
                .cloned()
                .collect(),
            ..Field::new(name, self.node(field.id, expansion))
        }
    }

    /// Describes a union without its null branch. Several branches become a record with a field for
    /// each.
    fn union(&self, branches: &[Id], expansion: &mut Expansion) -> Node {
        let branches: Vec<Id> = branches
            .iter()
            .copied()
            .filter(|id| !matches!(self.types[*id].kind, Kind::Null))
            .collect();

        if branches.len() < 2 {
            return branches
                .first()
                .map_or(Node::Open, |only| self.node(*only, expansion));
        }

        let mut taken: HashSet<&str> = branches
            .iter()
            .map(|id| self.types[*id].full_name())
            .collect();
        let branch = |id: Id| {
            let full = self.types[id].full_name();
            // A branch has its simple name if that is free, and otherwise its full name.
            let name = Some(strip_namespace(full))
                .filter(|simple| taken.insert(*simple))
                .unwrap_or(full);
            expansion.spend(full);
            (full.to_owned(), Field::new(name, self.node(id, expansion)))
        };

        Node::record(
            Form::Tagged,
            Vec::new(),
            branches.into_iter().map(branch).collect(),
        )
    }
}

fn scalar(own: &avro::Node) -> Node {
    let epoch_times =
        |digits, is_local| Node::Scalar(InferredType::EpochTimes { digits, is_local });
    let or_connect = |plain| {
        connect_type(
            own.text_property("connect.name"),
            own.property("connect.parameters"),
        )
        .unwrap_or(plain)
    };

    Node::scalar(
        match (
            &own.kind,
            own.text_property("logicalType").unwrap_or_default(),
        ) {
            (Kind::Boolean, _) => SqlType::Boolean,
            (Kind::Int, "date") => SqlType::Date,
            (Kind::Int, "time-millis") => SqlType::Time,
            (Kind::Long, "time-micros") => return Node::Scalar(InferredType::TimesOfDay),
            (Kind::Int, _) => or_connect(SqlType::Integer),
            (Kind::Long, "timestamp-millis") => SqlType::Timestamp,
            (Kind::Long, "timestamp-micros") => return epoch_times(6, false),
            (Kind::Long, "timestamp-nanos") => return epoch_times(9, false),
            (Kind::Long, "local-timestamp-millis") => return epoch_times(3, true),
            (Kind::Long, "local-timestamp-micros") => return epoch_times(6, true),
            (Kind::Long, "local-timestamp-nanos") => return epoch_times(9, true),
            (Kind::Long, _) => or_connect(SqlType::BigInt),
            (Kind::Float | Kind::Double, _) => SqlType::Double,
            (Kind::String | Kind::Enum(_), _) | (Kind::Fixed(16), "uuid") => SqlType::String,
            (Kind::Bytes | Kind::Fixed(_), "decimal") => {
                decimal(own.long_property("precision"), own.long_property("scale"))
                    .unwrap_or(SqlType::Bytes)
            }
            (Kind::Bytes | Kind::Fixed(_), _) => or_connect(SqlType::Bytes),
            _ => return Node::Open,
        },
    )
}
