//! Finds and edits Protobuf schema tags, which are stored in Confluent's options. A tag path is the
//! message names without the package, then an optional oneof name, then the field name.

use std::collections::HashSet;
use std::mem::take;

use indexmap::{IndexMap, IndexSet};
use ottla_wire::common::java::hash::sort_in_java_hash_map_order;

use super::ProtobufSchema;
use super::normalize::{distinct_items, group_by_key};
use super::printer::{self, PrintMode};
use super::tree::{Field, Message, ProtoOption, Value};
use crate::model::{Schema, SchemaError};
use crate::tags::{Edit, Entity, TagCollector, downcast_schema};

/// The member of the option that lists the tags.
const TAGS: &str = "tags";

fn meta_option(entity: Entity) -> &'static str {
    match entity {
        Entity::Record => "confluent.message_meta",
        Entity::Field => "confluent.field_meta",
    }
}

fn plain_name(option: &ProtoOption) -> &str {
    option.name.strip_prefix('.').unwrap_or(&option.name)
}

pub(crate) fn find(schema: &dyn Schema, found: &mut TagCollector) -> Result<(), SchemaError> {
    find_in_messages(
        &downcast_schema::<ProtobufSchema>(schema)?.file.messages,
        &mut Vec::new(),
        found,
    )
}

/// `outer` holds the names of the enclosing messages.
fn find_in_messages<'a>(
    messages: &'a [Message],
    outer: &mut Vec<&'a str>,
    found: &mut TagCollector,
) -> Result<(), SchemaError> {
    for message in messages {
        outer.push(&message.name);
        found.add(
            Entity::Record,
            || outer.join("."),
            read_tags(&message.options, Entity::Record),
        )?;

        for field in message
            .oneofs
            .iter()
            .flat_map(|oneof| &oneof.fields)
            .chain(&message.fields)
        {
            found.add(
                Entity::Field,
                || format!("{}.{}", outer.join("."), field.name),
                read_tags(&field.options, Entity::Field),
            )?;
        }

        find_in_messages(&message.messages, outer, found)?;
        outer.pop();
    }

    Ok(())
}

pub(super) fn read_tags(options: &[ProtoOption], entity: Entity) -> IndexSet<String> {
    let metas = options
        .iter()
        .filter(|option| plain_name(option) == meta_option(entity));
    let lists = group_by_key(
        metas
            .map(|option| option.value.clone().into_aggregate())
            .collect(),
    )
    .swap_remove(TAGS)
    .unwrap_or_default();
    lists
        .into_iter()
        .flat_map(Value::into_items)
        .filter_map(|tag| tag.literal().map(str::to_owned))
        .collect()
}

/// An edit, and what remains of its path.
type PendingEdit<'a> = (&'a Edit<'a>, &'a str);

pub(crate) fn edit(schema: &dyn Schema, edits: &[Edit<'_>]) -> Result<String, SchemaError> {
    let mut file = downcast_schema::<ProtobufSchema>(schema)?.file.clone();
    let mut pending = PendingEdits::from_edits(edits.iter().map(|edit| (edit, edit.path)));
    pending.edit_messages(&mut file.messages)?;
    pending.finish()?;
    printer::print(&file, PrintMode::Everything)
}

/// The pending edits within one message or file, grouped by their next path segment.
struct PendingEdits<'a> {
    /// The edits whose path ends at a message. `fields` has those that end at a field.
    records: IndexMap<&'a str, &'a Edit<'a>>,
    fields: IndexMap<&'a str, &'a Edit<'a>>,
    below: IndexMap<&'a str, Vec<PendingEdit<'a>>>,
}

impl<'a> PendingEdits<'a> {
    /// Sorts edits into those for records and fields at this level, and those for nested paths.
    fn from_edits(edits: impl IntoIterator<Item = PendingEdit<'a>>) -> PendingEdits<'a> {
        let mut pending = PendingEdits {
            records: IndexMap::new(),
            fields: IndexMap::new(),
            below: IndexMap::new(),
        };
        for (edit, path) in edits {
            match path.split_once('.') {
                Some((name, rest)) => pending.below.entry(name).or_default().push((edit, rest)),
                None if edit.entity == Entity::Record => _ = pending.records.insert(path, edit),
                None => _ = pending.fields.insert(path, edit),
            }
        }
        pending
    }

    fn enter(&mut self, name: &str) -> PendingEdits<'a> {
        PendingEdits::from_edits(self.below.swap_remove(name).unwrap_or_default())
    }

    fn edit_messages(&mut self, messages: &mut [Message]) -> Result<(), SchemaError> {
        for message in messages {
            if let Some(edit) = self.records.swap_remove(message.name.as_str()) {
                edit_options(&mut message.options, edit);
            }
            let mut inner = self.enter(&message.name);
            inner.edit_messages(&mut message.messages)?;
            for field in &mut message.fields {
                edit_field(field, [&mut inner]);
            }
            for oneof in &mut message.oneofs {
                let mut members = inner.enter(&oneof.name);
                for field in &mut oneof.fields {
                    // The path of such a field may include or omit the oneof's name.
                    edit_field(field, [&mut inner, &mut members]);
                }
                members.finish()?;
            }
            inner.finish()?;
        }
        Ok(())
    }

    /// Fails if any edit's path matched nothing.
    fn finish(self) -> Result<(), SchemaError> {
        let below = self.below.into_values().flatten().map(|(edit, _)| edit);
        let left = self
            .records
            .into_values()
            .chain(self.fields.into_values())
            .chain(below)
            .next();
        left.map_or(Ok(()), |edit| {
            Err(edit.unmatched_path_error("'Order.Item.id', without the package"))
        })
    }
}

/// Applies a field's edits in request order. A oneof member is reachable by two paths.
fn edit_field<const N: usize>(field: &mut Field, scopes: [&mut PendingEdits<'_>; N]) {
    let mut edits = scopes.map(|scope| scope.fields.swap_remove(field.name.as_str()));
    edits.sort_by_key(|edit| edit.map(std::ptr::from_ref));
    edits
        .into_iter()
        .flatten()
        .for_each(|edit| edit_options(&mut field.options, edit));
}

/// Applies a tag edit to an entity's options. To get the same GUID as Confluent, all options are
/// rewritten as aggregates, merged by name, and sorted in Java map order.
fn edit_options(options: &mut Vec<ProtoOption>, edit: &Edit<'_>) {
    let meta = meta_option(edit.entity);
    if !edit.added.is_empty() {
        let tags = Value::List(
            edit.added
                .iter()
                .map(|tag| Value::Text((*tag).to_owned()))
                .collect(),
        );
        options.push(ProtoOption {
            name: meta.to_owned(),
            custom: true,
            value: Value::Map(IndexMap::from([(TAGS.to_owned(), tags)])),
        });
    }

    let mut by_name: IndexMap<String, Vec<ProtoOption>> = IndexMap::new();
    for option in take(options) {
        by_name
            .entry(plain_name(&option).to_owned())
            .or_default()
            .push(option);
    }

    // `HashMap.merge` puts a new key before the others in its bucket.
    let mut groups: Vec<_> = by_name.into_iter().rev().collect();
    sort_in_java_hash_map_order(&mut groups, |(name, _)| name.as_str());

    for (name, same) in groups {
        let mut joined = merge_options(same, name == meta);
        if name == meta && !edit.removed.is_empty() {
            joined.retain_mut(|option| remove_tags(&mut option.value, edit));
        }
        options.extend(joined);
    }
}

/// Merges options of the same name into one aggregate. If a member repeats, merging would need its
/// type, so the options are left unchanged unless `repeats_are_lists`.
fn merge_options(mut same: Vec<ProtoOption>, repeats_are_lists: bool) -> Vec<ProtoOption> {
    let values: Vec<Value> = same
        .iter()
        .map(|option| option.value.clone().into_aggregate())
        .collect();
    let mut seen = HashSet::new();
    let can_join = values.iter().all(|value| match value {
        Value::Map(map) => repeats_are_lists || map.keys().all(|key| seen.insert(key)),
        _ => false,
    });
    let Some(last) = same.pop_if(|last| last.custom && can_join) else {
        return same;
    };

    let member = |mut values: Vec<Value>| {
        if values.len() == 1 {
            values.remove(0)
        } else {
            Value::List(distinct_items(values))
        }
    };

    vec![ProtoOption {
        value: Value::Map(
            group_by_key(values)
                .into_iter()
                .map(|(key, values)| (key, member(values)))
                .collect(),
        ),
        ..last
    }]
}

/// Removes the edit's tags from an option. Returns whether the option is still non-empty.
fn remove_tags(meta: &mut Value, edit: &Edit<'_>) -> bool {
    let Value::Map(members) = meta else {
        return true;
    };
    let Some(tags) = members.get_mut(TAGS) else {
        return true;
    };
    let mut kept = tags.clone().into_items();
    kept.retain(|tag| !tag.literal().is_some_and(|tag| edit.removed.contains(tag)));
    if kept.is_empty() {
        members.shift_remove(TAGS);
    } else {
        *tags = Value::List(kept);
    }
    !members.is_empty()
}
