//! Normalizes a syntax tree: qualifies names, writes maps as `map<…>`, and sorts fields, options
//! and imports. Messages keep their order, because records refer to them by index.
//!
//! As in a registry, normalization also validates that every referenced type is defined.

use std::collections::{HashMap, HashSet};
use std::mem::take;

use indexmap::IndexMap;

use super::names::{Scope, SymbolTable};
use super::number;
use super::tree::{
    Enum, Extend, Extensions, Field, File, Group, Label, Message, ProtoOption, Span, Syntax, Type,
    Value, scalar_number,
};
use crate::limits::TEXT_BYTES;
use crate::model::SchemaError;

type NormalizeResult<T = ()> = Result<T, SchemaError>;

pub(super) fn normalize(file: &File, names: &SymbolTable<'_>) -> NormalizeResult<File> {
    let mut normalizer = Normalizer {
        names,
        name_bytes: 0,
        fields_by_name: HashMap::new(),
    };
    let scope = names.package(file);
    let mut file = file.clone();
    file.syntax = file.syntax.filter(|&syntax| syntax != Syntax::Proto2);

    for imports in [
        &mut file.imports,
        &mut file.public_imports,
        &mut file.option_imports,
    ] {
        imports.sort();
        imports.dedup();
    }

    normalizer.options(scope, &mut file.options)?;
    normalizer.types(scope, &mut file.messages, &mut file.enums)?;
    normalizer.extends(scope, &mut file.extends)?;

    for service in &mut file.services {
        normalizer.options(scope, &mut service.options)?;
        for method in &mut service.methods {
            for payload in [&mut method.request, &mut method.response] {
                let found = normalizer.resolve(scope, &payload.name, &method.name)?;
                payload.name = normalizer.absolute(found)?;
            }
            normalizer.options(scope, &mut method.options)?;
        }
    }

    Ok(file)
}

/// A field of an option, with the scope in which its type name is resolved.
#[derive(Clone, Copy)]
struct OptionField<'a> {
    field: &'a Field,
    scope: Scope,
}

impl OptionField<'_> {
    fn is_singular(&self) -> bool {
        self.field.label != Some(Label::Repeated) && self.field.kind.name().is_some()
    }
}

struct Normalizer<'a> {
    names: &'a SymbolTable<'a>,
    /// The total length of all fully qualified names, which can far exceed the source size.
    name_bytes: usize,
    /// Caches the fields, by name, of each message that is used as an option type.
    fields_by_name: HashMap<Scope, HashMap<&'a str, &'a Field>>,
}

impl<'a> Normalizer<'a> {
    fn resolve(&self, scope: Scope, name: &str, user: &str) -> NormalizeResult<Scope> {
        self.names.find_type(scope, name).ok_or_else(|| {
            let place = format!("{}.{user}", self.names.full_name(scope));
            let name = name.escape_debug();
            let place = place.trim_start_matches('.').escape_debug();
            SchemaError::Invalid(format!(
                "Could not resolve type: {name} (in {place}); define it, or add a reference to its \
                 file"
            ))
        })
    }

    fn full_name(&mut self, scope: Scope) -> NormalizeResult<String> {
        let name = self.names.full_name(scope);
        self.count(name.len()).map(|()| name)
    }

    fn count(&mut self, name_bytes: usize) -> NormalizeResult {
        self.name_bytes += name_bytes;
        if self.name_bytes > TEXT_BYTES {
            return Err(SchemaError::TooLarge(format!(
                "with full names the schema has more than {TEXT_BYTES} bytes"
            )));
        }
        Ok(())
    }

    fn absolute(&mut self, scope: Scope) -> NormalizeResult<String> {
        Ok(format!(".{}", self.full_name(scope)?))
    }

    fn types(
        &mut self,
        scope: Scope,
        messages: &mut Vec<Message>,
        enums: &mut [Enum],
    ) -> NormalizeResult {
        messages.retain(|message| message.map_entry().is_none());
        for message in messages {
            let scope = self.names.enter(scope, &message.name);
            self.members(scope, message)?;
            self.types(scope, &mut message.messages, &mut message.enums)?;
        }
        for enumeration in enums {
            sort_reserved(&mut enumeration.reserved);
            self.options(scope, &mut enumeration.options)?;
            enumeration
                .constants
                .sort_by(|a, b| (a.number, &a.name).cmp(&(b.number, &b.name)));
            enumeration
                .constants
                .iter_mut()
                .try_for_each(|constant| self.options(scope, &mut constant.options))?;
        }
        Ok(())
    }

    fn members(&mut self, scope: Scope, message: &mut Message) -> NormalizeResult {
        sort_reserved(&mut message.reserved);
        self.options(scope, &mut message.options)?;
        self.fields(scope, &mut message.fields)?;
        self.groups(scope, &mut message.groups)?;
        message.oneofs.retain(|oneof| !oneof.fields.is_empty());

        for oneof in &mut message.oneofs {
            self.options(scope, &mut oneof.options)?;
            self.fields(scope, &mut oneof.fields)?;
            self.groups(scope, &mut oneof.groups)?;
        }

        message.oneofs.sort_by_key(|oneof| oneof.fields[0].number);

        for Extensions { spans, mut options } in take(&mut message.extensions) {
            self.options(scope, &mut options)?;
            let ranges = spans
                .iter()
                .filter_map(Span::bounds)
                .map(|(first, last)| Span::from_range(first, last));
            message.extensions.extend(ranges.map(|span| Extensions {
                spans: vec![span],
                options: options.clone(),
            }));
        }

        message
            .extensions
            .sort_by_key(|extensions| extensions.spans[0].bounds().map(|bounds| bounds.0));
        self.extends(scope, &mut message.extends)
    }

    fn groups(&mut self, scope: Scope, groups: &mut [Group]) -> NormalizeResult {
        groups.sort_by_key(|group| group.number);
        groups
            .iter_mut()
            .try_for_each(|group| self.fields(scope, &mut group.fields))
    }

    /// Merges `extend` blocks that extend the same message.
    fn extends(&mut self, scope: Scope, extends: &mut Vec<Extend>) -> NormalizeResult {
        let mut by_message: IndexMap<Scope, Vec<Field>> = IndexMap::new();
        for extend in take(extends)
            .into_iter()
            .filter(|extend| !extend.fields.is_empty())
        {
            by_message
                .entry(self.resolve(scope, &extend.name, &extend.fields[0].name)?)
                .or_default()
                .extend(extend.fields);
        }
        for (message, mut fields) in by_message {
            self.fields(scope, &mut fields)?;
            extends.push(Extend {
                name: self.absolute(message)?,
                fields,
            });
        }
        Ok(())
    }

    fn fields(&mut self, scope: Scope, fields: &mut [Field]) -> NormalizeResult {
        fields.sort_by_key(|field| field.number);
        for field in fields {
            if let Some(name) = field
                .kind
                .name()
                .filter(|name| scalar_number(name).is_none())
            {
                let found = self.resolve(scope, name, &field.name)?;
                field.kind = match self.names.node(found).map_entry {
                    Some((key, value)) => {
                        self.count(format!("{key}{value}").len())?;
                        Type::Map(Box::new(key.clone()), Box::new(value.clone()))
                    }
                    None => Type::Named(self.absolute(found)?),
                };
            }

            if let Type::Map(_, value) = &mut field.kind {
                field.label = None;
                // The registry accepts an undefined map value type.
                if let Some(found) = value
                    .name()
                    .and_then(|name| self.names.find_type(scope, name))
                {
                    **value = Type::Named(self.absolute(found)?);
                }
            }

            field.options.extend(field.pseudo_options());
            field.default = None;
            field.json_name = None;
            self.options(scope, &mut field.options)?;
        }

        Ok(())
    }

    /// Qualifies the names of custom options, sorts by name, and merges repeated assignments to a
    /// singular extension.
    fn options(&mut self, scope: Scope, options: &mut Vec<ProtoOption>) -> NormalizeResult {
        let mut by_name: IndexMap<String, Vec<ProtoOption>> = IndexMap::new();
        for mut option in take(options) {
            if let Some(found) = self
                .names
                .find_extension(scope, &option.name)
                .filter(|_| option.custom)
            {
                option = ProtoOption {
                    name: self.full_name(found)?,
                    custom: true,
                    value: option.value.into_aggregate(),
                };
            }
            by_name.entry(option.name.clone()).or_default().push(option);
        }

        by_name.sort_keys();
        for (name, same) in by_name {
            match self
                .extension(Scope::ROOT, &name)
                .filter(|declared| same.len() > 1 && declared.is_singular())
            {
                Some(field) => {
                    let values = same.into_iter().map(|option| option.value).collect();
                    options.push(ProtoOption {
                        name,
                        custom: true,
                        value: self.merge(scope, field, values),
                    });
                }
                None => options.extend(same),
            }
        }

        options
            .iter_mut()
            .try_for_each(|option| self.option_value(scope, &mut option.value))
    }

    /// Merges repeated assignments to a singular field: the last wins, but messages are merged.
    fn merge(&mut self, scope: Scope, field: OptionField<'a>, mut values: Vec<Value>) -> Value {
        let last_non_message = values
            .iter()
            .rposition(|value| !matches!(value, Value::Map(_)));
        if let Some(last) = last_non_message.filter(|last| last + 1 == values.len()) {
            return values.swap_remove(last);
        }
        let mut merged = IndexMap::new();
        for (key, mut values) in
            group_by_key(values.split_off(last_non_message.map_or(0, |last| last + 1)))
        {
            let value = match self.field_of(scope, field, &key) {
                _ if values.len() == 1 => values.remove(0),
                Some(inner) if inner.is_singular() => self.merge(scope, inner, values),
                _ => Value::List(distinct_items(values)),
            };
            merged.insert(key, value);
        }
        Value::Map(merged)
    }

    fn extension(&self, scope: Scope, name: &str) -> Option<OptionField<'a>> {
        let found = self.names.find_extension(scope, name)?;
        Some(OptionField {
            field: self.names.node(found).extension?,
            scope: self.names.outer(found),
        })
    }

    /// Looks up `key` in `outer`'s message type. A bracketed key is an extension, resolved in
    /// `scope`.
    fn field_of(
        &mut self,
        scope: Scope,
        outer: OptionField<'a>,
        key: &str,
    ) -> Option<OptionField<'a>> {
        if let Some(name) = key.strip_prefix('[').and_then(|key| key.strip_suffix(']')) {
            return self.extension(scope, name);
        }

        let found = self
            .names
            .find_type(outer.scope, outer.field.kind.name()?)?;
        let message = self.names.message(found)?;
        let index = || {
            message
                .all_fields()
                .map(|(field, _)| (field.name.as_str(), field))
                .collect()
        };
        let field = *self
            .fields_by_name
            .entry(found)
            .or_insert_with(index)
            .get(key)?;
        Some(OptionField {
            field,
            scope: found,
        })
    }

    /// Normalizes an option's top-level value. A single-item list is not unwrapped here.
    fn option_value(&mut self, scope: Scope, value: &mut Value) -> NormalizeResult {
        match value {
            Value::List(items) => items
                .iter_mut()
                .try_for_each(|item| self.value(scope, item)),
            other => self.value(scope, other),
        }
    }

    fn value(&mut self, scope: Scope, value: &mut Value) -> NormalizeResult {
        match value {
            Value::Text(_) | Value::Word(_) => {}
            Value::Number(text) => *text = number::normal(text).unwrap_or_else(|| take(text)),
            Value::Member(member) => self.option_value(scope, &mut member.value)?,
            Value::List(items) => {
                items
                    .iter_mut()
                    .try_for_each(|item| self.value(scope, item))?;
                if items.len() == 1 {
                    *value = items.remove(0);
                }
            }
            Value::Map(map) => {
                for (mut key, mut value) in take(map) {
                    if matches!(&value, Value::List(items) if items.is_empty()) {
                        continue;
                    }
                    let extension = key.strip_prefix('[').and_then(|key| key.strip_suffix(']'));
                    if let Some(found) =
                        extension.and_then(|name| self.names.find_extension(scope, name))
                    {
                        key = format!("[{}]", self.full_name(found)?);
                    }
                    self.value(scope, &mut value)?;
                    map.entry(key).or_insert(value);
                }
                map.sort_keys();
            }
        }

        Ok(())
    }
}

pub(super) fn group_by_key(messages: Vec<Value>) -> IndexMap<String, Vec<Value>> {
    let mut by_key: IndexMap<String, Vec<Value>> = IndexMap::new();
    for message in messages {
        if let Value::Map(map) = message {
            map.into_iter()
                .for_each(|(key, value)| by_key.entry(key).or_default().push(value));
        }
    }
    by_key
}

/// Merges multiple assignments to a repeated field, removing duplicate items.
pub(super) fn distinct_items(values: Vec<Value>) -> Vec<Value> {
    let mut seen = HashSet::new();
    values
        .into_iter()
        .flat_map(Value::into_items)
        .filter(|item| seen.insert(format!("{item:?}")))
        .collect()
}

/// Splits `reserved` statements into one per item, with numbers sorted before names.
fn sort_reserved(statements: &mut Vec<Vec<Span>>) {
    let mut spans: Vec<Span> = take(statements).into_iter().flatten().collect();
    spans.sort_by_cached_key(|span| match span {
        Span::Number(number) => (*number, number.to_string()),
        Span::Range(first, last) => (*first, format!("{first}..{last}")),
        Span::Name(name) => (i32::MAX, name.clone()),
    });
    statements.extend(spans.into_iter().map(|span| {
        vec![
            span.bounds()
                .map_or(span, |(first, last)| Span::from_range(first, last)),
        ]
    }));
}
