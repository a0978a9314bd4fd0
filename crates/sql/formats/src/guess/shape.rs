//! Summarizes the values seen at one JSON path, and infers their type.
//!
//! Invariant: sample order affects only the field order, never the inferred types.

use indexmap::IndexMap;
use ottla_java::json::Json;

use crate::inferred_type::{
    DATE_LENGTH, InferredType, Member, StringContent, assign_names, fits_decimal, has_utc_offset,
};
use crate::json::exact_double;

/// An inner object with more distinct names is treated as a map.
const MAX_FIELDS: usize = 200;
/// Values nested deeper become a STRING of their JSON.
const MAX_DEPTH: usize = 16;

/// Inference settings and limits shared across one sample.
pub(super) struct InferenceRules {
    pub(super) is_time: fn(&str) -> bool,
    /// The remaining allowance of nested fields, which bounds the sample's memory.
    pub(super) room: usize,
}

#[derive(Default)]
pub(super) struct Shape {
    has_booleans: bool,
    has_numbers: bool,
    exceeds_long: bool,
    exceeds_decimal: bool,
    exceeds_double: bool,
    texts: u64,
    /// The number of strings that parse as timestamps.
    times: u64,
    exceeds_date: bool,
    has_offsets: bool,
    items: Option<Box<Shape>>,
    objects: Option<Objects>,
}

enum Objects {
    Members(IndexMap<String, Shape>),
    /// Objects treated as a map, with the merged shape of all their values.
    Map(Box<Shape>),
}

impl Shape {
    pub(super) fn add(&mut self, node: &Json<'_>, depth: usize, rules: &mut InferenceRules) {
        match node {
            Json::Null => {}
            Json::Bool(_) => self.has_booleans = true,
            Json::Number(text) => {
                self.has_numbers = true;
                self.exceeds_long = self.exceeds_long || node.as_long().is_none();
                self.exceeds_decimal = self.exceeds_decimal || !fits_decimal(text);
                self.exceeds_double = self.exceeds_double || exact_double(node).is_none();
            }
            Json::String(text) => {
                self.texts += 1;
                self.times += u64::from((rules.is_time)(text));
                self.exceeds_date |= text.len() > DATE_LENGTH;
                self.has_offsets |= self.times == self.texts && has_utc_offset(text);
            }
            Json::Array(items) if depth <= MAX_DEPTH => {
                let shape = self.items.get_or_insert_default();
                items
                    .iter()
                    .for_each(|item| shape.add(item, depth + 1, rules));
            }
            Json::Object(members) if depth <= MAX_DEPTH => {
                self.objects
                    .get_or_insert_with(|| Objects::Members(IndexMap::new()));
                for (name, value) in members {
                    self.member(name, &mut rules.room)
                        .add(value, depth + 1, rules);
                }
            }
            _ => self.texts += 1,
        }
    }

    /// Adds a top-level object, keeping at most `most` member names as columns.
    pub(super) fn add_columns(&mut self, node: &Json<'_>, most: usize, rules: &mut InferenceRules) {
        let Objects::Members(known) = self
            .objects
            .get_or_insert_with(|| Objects::Members(IndexMap::new()))
        else {
            return;
        };
        for (name, value) in node.members().into_iter().flatten() {
            if let Some(shape) = known.get_mut(&**name) {
                shape.add(value, 1, rules);
            } else if known.len() < most {
                known
                    .entry(name.to_string())
                    .or_default()
                    .add(value, 1, rules);
            }
        }
    }

    /// Returns the shape of the member `name`. A new member uses up one of `room`. With too many
    /// members, the object becomes a map, whose values share one shape.
    fn member(&mut self, name: &str, room: &mut usize) -> &mut Shape {
        let is_full = |known: &IndexMap<String, Shape>| {
            (known.len() >= MAX_FIELDS || *room == 0) && !known.contains_key(name)
        };
        if matches!(&self.objects, Some(Objects::Members(known)) if is_full(known)) {
            self.become_map();
        }
        match self
            .objects
            .get_or_insert_with(|| Objects::Members(IndexMap::new()))
        {
            Objects::Map(values) => values,
            Objects::Members(known) => {
                let place = known.get_index_of(name).unwrap_or_else(|| {
                    *room -= 1;
                    known.insert_full(name.to_owned(), Shape::default()).0
                });
                &mut known[place]
            }
        }
    }

    fn become_map(&mut self) {
        self.objects = Some(Objects::Map(match self.objects.take() {
            Some(Objects::Map(values)) => values,
            Some(Objects::Members(known)) => {
                let mut values = Box::<Shape>::default();
                known.into_values().for_each(|shape| values.merge(shape));
                values
            }
            None => Box::default(),
        }));
    }

    fn merge(&mut self, other: Shape) {
        self.has_booleans |= other.has_booleans;
        self.has_numbers |= other.has_numbers;
        self.exceeds_long |= other.exceeds_long;
        self.exceeds_decimal |= other.exceeds_decimal;
        self.exceeds_double |= other.exceeds_double;
        self.texts += other.texts;
        self.times += other.times;
        self.exceeds_date |= other.exceeds_date;
        self.has_offsets |= other.has_offsets;
        if let Some(items) = other.items {
            self.items.get_or_insert_default().merge(*items);
        }

        // No limit is needed, because merging never adds members.
        let mut room = usize::MAX;
        match other.objects {
            Some(Objects::Members(members)) => {
                self.objects
                    .get_or_insert_with(|| Objects::Members(IndexMap::new()));
                members
                    .into_iter()
                    .for_each(|(name, shape)| self.member(&name, &mut room).merge(shape));
            }
            Some(Objects::Map(values)) => {
                self.become_map();
                self.member("", &mut room).merge(*values);
            }
            None => {}
        }
    }

    pub(super) fn kind(&self, depth: usize) -> InferredType {
        let sorts = [
            self.has_booleans,
            self.has_numbers,
            self.texts > 0,
            self.items.is_some(),
            self.objects.is_some(),
        ];
        match sorts.into_iter().filter(|is_there| *is_there).count() {
            0 => InferredType::Unknown,
            1 if depth <= MAX_DEPTH => self.common_type(depth).unwrap_or_else(|| self.text()),
            _ => self.text(),
        }
    }

    /// Returns the common kind of the values, or `None` if only a string can hold them all.
    fn common_type(&self, depth: usize) -> Option<InferredType> {
        match (&self.items, &self.objects) {
            (Some(items), _) => Some(InferredType::Array(items.kind(depth + 1).into())),
            (_, Some(Objects::Map(values))) => {
                Some(InferredType::Map(values.kind(depth + 1).into()))
            }
            // A field cannot have an empty name.
            (_, Some(Objects::Members(known))) if known.len() == 1 && known.contains_key("") => {
                Some(InferredType::Map(known[0].kind(depth + 1).into()))
            }
            (_, Some(_)) => Some(InferredType::Struct(self.members(depth, false))),
            _ if self.has_booleans => Some(InferredType::Boolean),
            _ if !self.has_numbers && !self.exceeds_date => {
                (self.times == self.texts).then_some(InferredType::Dates)
            }
            _ if !self.has_numbers && !self.has_offsets => {
                (self.times == self.texts).then_some(InferredType::LocalTimes)
            }
            _ if !self.has_numbers => (self.times == self.texts).then_some(InferredType::Times),
            _ if !self.exceeds_long => Some(InferredType::BigInt),
            _ if !self.exceeds_decimal => Some(InferredType::Decimal),
            _ => (!self.exceeds_double).then_some(InferredType::Double),
        }
    }

    fn text(&self) -> InferredType {
        InferredType::Text(match () {
            () if self.has_numbers => StringContent::Numbers,
            () if self.times * 2 > self.texts => StringContent::Times,
            () => StringContent::Plain,
        })
    }

    /// Returns the objects' members. If `are_columns`, system column names are avoided.
    pub(super) fn members(&self, depth: usize, are_columns: bool) -> Vec<Member> {
        let Some(Objects::Members(known)) = &self.objects else {
            return Vec::new();
        };
        let named = known.iter().filter(|(name, _)| !name.is_empty());
        assign_names(
            named
                .map(|(spelling, shape)| Member::new(spelling, shape.kind(depth + 1)))
                .collect(),
            are_columns,
        )
    }
}
