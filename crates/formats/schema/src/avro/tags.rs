//! Finds and edits tags in an Avro schema. A tag path is a record name followed by a field name.

use std::collections::{HashMap, HashSet, VecDeque};

use indexmap::IndexSet;

use super::AvroSchema;
use super::syntax::{self, Json};
use super::types::{Field, Id, Kind, Properties};
use crate::model::{Schema, SchemaError};
use crate::tags::{
    Edit, Entity, TAGS_PROPERTY, TagCollector, downcast_schema, parse_tag_list, replace,
};

/// A work list item. The search is iterative, because references can nest types very deeply.
enum WorkItem<'a> {
    Type(Id),
    Field {
        record: &'a str,
        name: &'a str,
        field: &'a Field,
    },
}

/// Finds the schema's tags, including those of referenced records.
pub(crate) fn find(schema: &dyn Schema, found: &mut TagCollector) -> Result<(), SchemaError> {
    let types = &*downcast_schema::<AvroSchema>(schema)?.types;
    let mut pending = vec![WorkItem::Type(types.root)];
    let mut visited = HashSet::new();
    while let Some(next) = pending.pop() {
        match next {
            WorkItem::Field {
                record,
                name,
                field,
            } => {
                found.add(
                    Entity::Field,
                    || format!("{record}.{name}"),
                    read_tags(&field.properties),
                )?;
                pending.push(WorkItem::Type(field.id));
            }
            WorkItem::Type(id) => match &types[id].kind {
                Kind::Array(inner) | Kind::Map(inner) => pending.push(WorkItem::Type(*inner)),
                Kind::Union(branches) => {
                    pending.extend(branches.iter().rev().copied().map(WorkItem::Type))
                }
                Kind::Record(definition) if visited.insert(id) => {
                    let record = types[id].full_name();
                    found.add(
                        Entity::Record,
                        || record.to_owned(),
                        read_tags(&types[id].properties),
                    )?;
                    pending.extend(definition.fields.iter().rev().map(|(name, field)| {
                        WorkItem::Field {
                            record,
                            name,
                            field,
                        }
                    }));
                }
                _ => {}
            },
        }
    }

    Ok(())
}

pub(super) fn read_tags(properties: &Properties) -> IndexSet<String> {
    parse_tag_list(
        properties
            .iter()
            .find(|(name, _)| name == TAGS_PROPERTY)
            .map(|(_, value)| value),
    )
    .unwrap_or_default()
}

/// Applies the tag edits and returns the new schema text.
pub(crate) fn edit(schema: &dyn Schema, edits: &[Edit<'_>]) -> Result<String, SchemaError> {
    let mut root = syntax::read(schema.canonical(), syntax::SCHEMA_DIALECT)?;
    let index = RecordIndex::from_json(&root);
    let mut changed: HashMap<usize, IndexSet<String>> = HashMap::new();
    for edit in edits {
        let target = index.find(edit).ok_or_else(|| {
            edit.unmatched_path_error("'com.example.Order.id', in a record that this text defines")
        })?;
        let tags = changed
            .remove(&target.address())
            .or_else(|| parse_tag_list(target.get(TAGS_PROPERTY)));
        let mut tags = tags.ok_or_else(|| edit.not_a_list_error())?;
        edit.apply(&mut tags);
        changed.insert(target.address(), tags);
    }
    replace(&mut root, changed);
    Ok(root.to_string())
}

/// An index of the records and fields defined in a schema's canonical text.
#[derive(Default)]
struct RecordIndex<'a> {
    /// The records by namespace and name.
    records: HashMap<(&'a str, &'a str), &'a Json<'a>>,
    /// The outermost record of each name, used for paths without a namespace.
    outermost: HashMap<&'a str, &'a Json<'a>>,
    /// The fields by their record's address and their name.
    fields: HashMap<(usize, &'a str), &'a Json<'a>>,
}

impl<'a> RecordIndex<'a> {
    fn from_json(root: &'a Json<'a>) -> RecordIndex<'a> {
        let text = |json: &'a Json<'a>, key: &str| json.get(key).and_then(Json::as_str);
        let mut index = RecordIndex::default();
        let mut pending = VecDeque::from([(root, "")]);
        while let Some((json, outer_namespace)) = pending.pop_front() {
            match (json, text(json, "type")) {
                (Json::Array(branches), _) => {
                    pending.extend(branches.iter().map(|branch| (branch, outer_namespace)))
                }
                (_, Some("array")) => {
                    pending.extend(json.get("items").map(|items| (items, outer_namespace)))
                }
                (_, Some("map")) => {
                    pending.extend(json.get("values").map(|values| (values, outer_namespace)))
                }
                (_, Some("record" | "error")) => {
                    let namespace = text(json, "namespace").unwrap_or(outer_namespace);
                    let name = text(json, "name").unwrap_or_default();
                    index.records.insert((namespace, name), json);
                    index.outermost.entry(name).or_insert(json);
                    let Some(Json::Array(fields)) = json.get("fields") else {
                        continue;
                    };

                    for field in fields {
                        index.fields.insert(
                            (json.address(), text(field, "name").unwrap_or_default()),
                            field,
                        );
                        pending.extend(field.get("type").map(|inner| (inner, namespace)));
                    }
                }
                _ => {}
            }
        }

        index
    }

    fn find(&self, edit: &Edit<'a>) -> Option<&'a Json<'a>> {
        match edit.entity {
            Entity::Record => self.record(edit.path),
            Entity::Field => {
                let (record, name) = edit.path.rsplit_once('.')?;
                self.fields
                    .get(&(self.record(record)?.address(), name))
                    .copied()
            }
        }
    }

    fn record(&self, path: &'a str) -> Option<&'a Json<'a>> {
        self.records
            .get(&path.rsplit_once('.').unwrap_or(("", path)))
            .or_else(|| self.outermost.get(path))
            .copied()
    }
}
