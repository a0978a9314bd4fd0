//! Finds and edits the tags of a JSON Schema.
//!
//! A tag path looks like `object.lines.array.oneof.1.object.price`. Confluent lists tags by model
//! paths (see `view`), but edits them by source paths. The two differ where a subschema has several
//! constraints. Edits here accept both.

mod view;

use std::collections::{BTreeMap, HashMap, HashSet};
use std::ops::Bound;

use indexmap::IndexSet;

use self::view::{SubschemaView, ViewBuilder, ViewKind};
use super::JsonSchema;
use super::documents::{self, Documents};
use super::text::Json;
use crate::model::{Schema, SchemaError};
use crate::tags::{
    Edit, Entity, TAGS_PROPERTY, TagCollector, downcast_schema, parse_tag_list, replace,
};

const DEFINITIONS: [&str; 2] = ["definitions", "$defs"];

type TagResult<T = ()> = Result<T, SchemaError>;

pub(crate) fn find(schema: &dyn Schema, found: &mut TagCollector) -> TagResult {
    let root = documents::read(schema.canonical())?;
    let dependencies = documents::read_all(&downcast_schema::<JsonSchema>(schema)?.dependencies)?;
    let documents = Documents::new(&root, &dependencies)?;
    let mut tagged = HashSet::new();
    collect_tagged(&root, &mut tagged);
    TagVisitor {
        viewer: &ViewBuilder::new(&documents),
        path: String::new(),
        enters: &|_, json| tagged.contains(&json.address()),
        meets: &mut |entity, path, json| {
            found.add(
                entity,
                || path.to_owned(),
                parse_tag_list(json.get(TAGS_PROPERTY)).unwrap_or_default(),
            )
        },
    }
    .subschema(&root, false)
}

/// Collects the addresses of the values that contain tags. Returns whether `json` does.
fn collect_tagged(json: &Json, holders: &mut HashSet<usize>) -> bool {
    let holding = match json {
        Json::Array(items) => items
            .iter()
            .filter(|item| collect_tagged(item, holders))
            .count(),
        Json::Object(members) => members
            .iter()
            .filter(|(name, member)| collect_tagged(member, holders) || *name == TAGS_PROPERTY)
            .count(),
        _ => 0,
    };
    holding > 0 && holders.insert(json.address())
}

pub(crate) fn edit(schema: &dyn Schema, edits: &[Edit<'_>]) -> TagResult<String> {
    let mut root = documents::read(schema.canonical())?;
    let dependencies = documents::read_all(&downcast_schema::<JsonSchema>(schema)?.dependencies)?;
    let changed = new_tags(&Documents::new(&root, &dependencies)?, edits)?;
    replace(&mut root, changed);
    Ok(root.to_string())
}

/// Returns the new tags of each edited subschema, keyed by the subschema's address.
fn new_tags<'a>(
    documents: &'a Documents<'a>,
    edits: &[Edit<'_>],
) -> TagResult<HashMap<usize, IndexSet<String>>> {
    let viewer = ViewBuilder::new(documents);
    let mut wanted: BTreeMap<&str, Vec<usize>> = BTreeMap::new();
    edits
        .iter()
        .enumerate()
        .for_each(|(index, edit)| wanted.entry(edit.path).or_default().push(index));

    let mut targets: Vec<Option<&Json>> = vec![None; edits.len()];
    // Match the paths as they are listed first. The rest are resolved as source paths below.
    TagVisitor {
        viewer: &viewer,
        path: String::new(),
        enters: &|start, _| {
            wanted
                .range::<str, _>((Bound::Included(start), Bound::Unbounded))
                .next()
                .is_some_and(|(path, _)| path.starts_with(start))
        },
        meets: &mut |entity, path, json| {
            for &index in wanted
                .get(path)
                .into_iter()
                .flatten()
                .filter(|index| edits[**index].entity == entity)
            {
                targets[index].get_or_insert(json);
            }
            Ok(())
        },
    }
    .subschema(documents.root, false)?;

    let mut changed = HashMap::new();
    for (edit, target) in edits.iter().zip(targets) {
        let target = if target.is_some() {
            target
        } else {
            resolve_source_path(&viewer, documents.root, edit)?
        };
        let target = target
            .filter(|json| json.members().is_some())
            .ok_or_else(|| edit.unmatched_path_error("'object.lines.array.object.id'"))?;
        let mut tags = changed
            .remove(&target.address())
            .or_else(|| parse_tag_list(target.get(TAGS_PROPERTY)))
            .ok_or_else(|| edit.not_a_list_error())?;
        edit.apply(&mut tags);
        changed.insert(target.address(), tags);
    }

    Ok(changed)
}

/// Visits a schema's records and fields using Confluent's model paths. Does not follow `$ref`s.
struct TagVisitor<'a, 'w> {
    viewer: &'w ViewBuilder<'a>,
    /// The current path, with a dot after each segment.
    path: String,
    /// Decides whether to descend into a subschema, given its path prefix.
    enters: &'w dyn Fn(&str, &Json) -> bool,
    meets: &'w mut dyn FnMut(Entity, &str, &'a Json) -> TagResult,
}

impl<'a> TagVisitor<'a, '_> {
    /// Runs `work` with `step` appended to the current path.
    fn below(&mut self, step: &str, work: impl FnOnce(&mut Self) -> TagResult) -> TagResult {
        let length = self.path.len();
        self.path.extend([step, "."]);
        self.viewer.charge_for_string(&self.path)?;
        work(self)?;
        self.path.truncate(length);
        Ok(())
    }

    fn visit_entity(&mut self, entity: Entity, json: &'a Json) -> TagResult {
        (self.meets)(entity, &self.path[..self.path.len() - 1], json)
    }

    /// Visits a subschema. Tags directly on a property belong to the field, not to a record.
    fn subschema(&mut self, json: &'a Json, is_field: bool) -> TagResult {
        if !(self.enters)(&self.path, json) {
            return Ok(());
        }
        let mut has_definitions_left = true;
        self.view(
            self.viewer.whole(json)?,
            is_field,
            &mut has_definitions_left,
        )?;
        if has_definitions_left {
            self.below("object", |walk| walk.definitions(json))
        } else {
            Ok(())
        }
    }

    fn view(
        &mut self,
        view: SubschemaView<'a>,
        is_field: bool,
        has_definitions_left: &mut bool,
    ) -> TagResult {
        let json = view.json;
        match self.viewer.shape(view)? {
            ViewKind::Combined(criterion, members) => self.below(criterion, |walk| {
                for (index, member) in walk.viewer.sorted(members)?.into_iter().enumerate() {
                    walk.below(&index.to_string(), |walk| match member.is_whole {
                        true => walk.subschema(member.json, false),
                        false => walk.view(member, is_field, has_definitions_left),
                    })?;
                }
                Ok(())
            }),
            ViewKind::Object { properties, .. } => self.below("object", |walk| {
                if !is_field {
                    walk.visit_entity(Entity::Record, json)?;
                }

                for (name, property) in properties.into_iter().flatten() {
                    walk.below(name, |walk| {
                        walk.visit_entity(Entity::Field, property)
                            .and_then(|()| walk.subschema(property, true))
                    })?;
                }

                if std::mem::take(has_definitions_left) {
                    walk.definitions(json)
                } else {
                    Ok(())
                }
            }),
            ViewKind::Array(Some(items)) => {
                self.below("array", |walk| walk.subschema(items, false))
            }
            ViewKind::Not(inner) => self.below("not", |walk| walk.subschema(inner, false)),
            ViewKind::Conditional => self.below("conditional", |walk| {
                let mut branches = view::BRANCHES
                    .into_iter()
                    .filter_map(|keyword| Some((keyword, json.get(keyword)?)));
                branches.try_for_each(|(keyword, branch)| {
                    walk.below(keyword, |walk| walk.subschema(branch, false))
                })
            }),
            _ => Ok(()),
        }
    }

    fn definitions(&mut self, json: &'a Json) -> TagResult {
        for keyword in DEFINITIONS {
            for (name, definition) in json
                .get(keyword)
                .and_then(Json::members)
                .into_iter()
                .flatten()
            {
                self.below(&format!("{keyword}.{name}"), |walk| {
                    walk.subschema(definition, false)
                })?;
            }
        }
        Ok(())
    }
}

/// Resolves a source path. Segments for implicit combinations may be omitted or use any index.
fn resolve_source_path<'a>(
    viewer: &ViewBuilder<'a>,
    mut json: &'a Json,
    edit: &Edit<'_>,
) -> TagResult<Option<&'a Json>> {
    let mut words = edit.path.split('.').peekable();
    while let Some(word) = words.next() {
        let next = match word {
            "object" if words.peek().is_none() => {
                return Ok((edit.entity == Entity::Record).then_some(json));
            }
            "object" => {
                let members = json.get(
                    words
                        .next_if(|word| DEFINITIONS.contains(word))
                        .unwrap_or("properties"),
                );
                let member = named_member(viewer, members.unwrap_or(&Json::Null), &mut words)?;
                if words.peek().is_none() {
                    return Ok(member);
                }
                member
            }
            "array" => json.get("items"),
            "not" => json.get("not"),
            "conditional" => words
                .next_if(|word| view::BRANCHES.contains(word))
                .and_then(|branch| json.get(branch)),
            "allof" | "anyof" | "oneof" => {
                let Some(index) = words.next().and_then(|index| index.parse::<usize>().ok()) else {
                    break;
                };
                match json.get(&word.replace("of", "Of")) {
                    Some(Json::Array(members)) => viewer
                        .sorted(viewer.full_views(members)?)?
                        .get(index)
                        .map(|member| member.json),
                    _ => (word != "oneof").then_some(json),
                }
            }
            _ => None,
        };

        let Some(next) = next else { break };
        json = next;
    }

    Ok(None)
}

/// Names may contain dots, so this finds the shortest run of segments that names a member.
fn named_member<'a, 'p>(
    viewer: &ViewBuilder<'a>,
    members: &'a Json,
    words: impl Iterator<Item = &'p str>,
) -> TagResult<Option<&'a Json>> {
    let mut name = String::new();
    for word in words {
        name.push_str(word);
        viewer.charge_for_string(&name)?;
        if let Some(member) = members.get(&name) {
            return Ok(Some(member));
        }
        name.push('.');
    }
    Ok(None)
}
