//! Adapts a writer's schema to a reader's by the format's rules: Avro's aliases and defaults,
//! Protobuf's field numbers and zeros, and JSON Schema's defaults. Unlike a consumer with the
//! reader's schema, it keeps the fields that the reader has dropped.

use std::collections::{HashMap, HashSet};
use std::mem::{discriminant, take};

use ottla_schema::avro::types::strip_namespace;
use ottla_sql_language::SqlType;

use super::node::{Field, Form, Node, Record};
use crate::inferred_type::InferredType::{Declared, EpochTimes};

/// Whether the two are versions of one type, as opposed to different event types.
pub(super) fn is_same_type(writer: &Node, reader: &Node, ignores_namespace: bool) -> bool {
    let (Node::Record(own), Node::Record(other)) = (writer, reader) else {
        return discriminant(writer) == discriminant(reader);
    };
    match (own.names.first(), other.names.first()) {
        (Some(name), Some(newer)) => {
            other.names.contains(name)
                || own.names.contains(newer)
                || ignores_namespace && strip_namespace(name) == strip_namespace(newer)
        }
        (name, newer) => name == newer,
    }
}

pub(super) fn resolve(writer: &mut Node, reader: &Node) {
    match (&mut *writer, reader) {
        (Node::Record(own), Node::Record(other)) if own.is_union() == other.is_union() => {
            resolve_fields(own, other)
        }
        (_, Node::Record(union)) if union.is_union() => {
            let Some(branch) =
                matching_branch(writer, union.fields.values().map(|branch| &branch.node))
                    .map(|index| &union.fields[index])
            else {
                return;
            };
            resolve(writer, &branch.node);
            *writer = Node::record(
                Form::Untagged,
                Vec::new(),
                [(branch.name.clone(), Field::new(&branch.name, take(writer)))].into(),
            );
        }
        (Node::Choice(branches), Node::Choice(others)) if branches.len() == others.len() => {
            branches
                .iter_mut()
                .zip(others)
                .filter(|(own, other)| is_same_type(own, other, false))
                .for_each(|(own, other)| resolve(own, other));
        }
        (Node::Array(own), Node::Array(other))
        | (Node::Map(own) | Node::Entries(own), Node::Map(other) | Node::Entries(other)) => {
            resolve(own, other)
        }
        (
            Node::Scalar(Declared(SqlType::Integer | SqlType::BigInt)),
            Node::Scalar(EpochTimes { .. }),
        ) => writer.clone_from(reader),
        (Node::Scalar(Declared(own)), Node::Scalar(Declared(other))) => match (&*own, other) {
            (
                SqlType::Integer | SqlType::BigInt,
                SqlType::Date | SqlType::Time | SqlType::Timestamp,
            ) => own.clone_from(other),
            (SqlType::String, SqlType::Bytes) | (SqlType::Bytes, SqlType::String) => {
                *writer = Node::Converted(other.clone())
            }
            _ => {}
        },
        _ => {}
    }
}

/// Finds the branch for a type that has become part of a union.
fn matching_branch<'a>(
    writer: &Node,
    mut branches: impl Iterator<Item = &'a Node> + Clone,
) -> Option<usize> {
    let fits = |branch: &Node| match (writer, branch) {
        (Node::Scalar(own), Node::Scalar(other)) => own.clone().merge(other.clone()) == *other,
        _ => is_same_type(writer, branch, true),
    };
    branches
        .clone()
        .position(|branch| branch == writer)
        .or_else(|| branches.position(fits))
}

/// Renames the writer's fields to the reader's, and adds the missing ones that have a default.
fn resolve_fields(writer: &mut Record, reader: &Record) {
    // Names take precedence over numbers, because Connect and ksqlDB renumber the fields.
    let match_keys = |field: &Field| {
        let names = [&field.name]
            .into_iter()
            .chain(&field.other_names)
            .map(|name| name.to_uppercase());
        Vec::from_iter(names.chain(field.number.map(|number| format!("#{number}"))))
    };

    let unmatched = writer
        .fields
        .iter()
        .enumerate()
        .filter(|(_, (name, _))| !reader.fields.contains_key(*name));
    let unmatched_by_key: HashMap<String, usize> = unmatched
        .flat_map(|(index, (_, field))| match_keys(field).into_iter().map(move |key| (key, index)))
        .collect();
    let mut taken = HashSet::new();

    for (name, reader_field) in &reader.fields {
        let claim_renamed = || {
            match_keys(reader_field)
                .iter()
                .filter_map(|key| unmatched_by_key.get(key).copied())
                .find(|index| taken.insert(*index))
        };

        match writer.fields.get_index_of(name).or_else(claim_renamed) {
            Some(index) => {
                let own = &mut writer.fields[index];
                own.name = reader_field.name.clone();
                own.oneof = reader_field.oneof.clone();
                own.other_names.extend_from_slice(&reader_field.other_names);
                resolve(&mut own.node, &reader_field.node);
            }
            None if reader_field.default.is_some() => {
                _ = writer.fields.insert(
                    name.clone(),
                    Field {
                        may_be_absent: true,
                        ..reader_field.clone()
                    },
                )
            }
            None => {}
        }
    }
}
