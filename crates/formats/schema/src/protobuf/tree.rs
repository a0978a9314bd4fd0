//! The syntax tree of a `.proto` file. Unlike a descriptor, it preserves the details needed for the
//! canonical text: the spelling of names and options, and the grouping of ranges.

use std::fmt;

use indexmap::IndexMap;

use crate::model::SchemaError;

/// The highest field number, written as `max` in ranges.
pub(super) const MAX_FIELD_NUMBER: i32 = (1 << 29) - 1;
pub(super) const MAX_NAME_BYTES: usize = 1024;
/// The maximum number of declarations and option values in a schema and its dependencies.
const MAX_ELEMENTS: usize = 500_000;

/// Limits the number of syntax tree elements, because a few input bytes create a large node.
#[derive(Default)]
pub(super) struct ElementBudget(usize);

impl ElementBudget {
    pub(super) fn spend(&mut self, elements: usize) -> Result<(), SchemaError> {
        self.0 = self.0.saturating_add(elements);
        if self.0 > MAX_ELEMENTS {
            return Err(SchemaError::TooLarge(format!(
                "the schema and its references have more than {MAX_ELEMENTS} declarations and \
                 values"
            )));
        }
        Ok(())
    }
}

#[derive(Clone, Default)]
pub(super) struct File {
    pub(super) syntax: Option<Syntax>,
    pub(super) package: Option<String>,
    pub(super) imports: Vec<String>,
    pub(super) public_imports: Vec<String>,
    /// The `import weak` paths, which the canonical text omits.
    pub(super) weak_imports: Vec<String>,
    /// The `import option` paths (edition 2024), which are visible only to options.
    pub(super) option_imports: Vec<String>,
    pub(super) options: Vec<ProtoOption>,
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
    pub(super) extends: Vec<Extend>,
    pub(super) services: Vec<Service>,
}

impl File {
    pub(super) fn is_proto3(&self) -> bool {
        self.syntax == Some(Syntax::Proto3)
    }

    pub(super) fn has_edition(&self) -> bool {
        self.syntax
            .is_some_and(|syntax| Syntax::EDITIONS.contains(&syntax))
    }

    pub(super) fn qualify(&self, name: &str) -> String {
        self.package
            .as_ref()
            .map_or_else(|| name.to_owned(), |package| format!("{package}.{name}"))
    }
}

#[derive(Clone, Copy, PartialEq)]
pub(super) enum Syntax {
    Proto2,
    Proto3,
    Edition2023,
    Edition2024,
}

impl Syntax {
    pub(super) const EDITIONS: [Syntax; 2] = [Syntax::Edition2023, Syntax::Edition2024];

    pub(super) fn name(self) -> &'static str {
        match self {
            Syntax::Proto2 => "proto2",
            Syntax::Proto3 => "proto3",
            Syntax::Edition2023 => "2023",
            Syntax::Edition2024 => "2024",
        }
    }

    /// Parses the value of a `syntax` statement. Never returns an edition.
    pub(super) fn from_name(name: &str) -> Option<Syntax> {
        [Syntax::Proto2, Syntax::Proto3]
            .into_iter()
            .find(|syntax| syntax.name() == name)
    }
}

/// A type's visibility to other files (edition 2024). The discriminants match `descriptor.proto`.
#[derive(Clone, Copy)]
pub(super) enum Visibility {
    Local = 1,
    Export = 2,
}

impl Visibility {
    pub(super) const ALL: [Visibility; 2] = [Visibility::Local, Visibility::Export];

    pub(super) fn name(self) -> &'static str {
        match self {
            Visibility::Local => "local",
            Visibility::Export => "export",
        }
    }
}

#[derive(Clone, Default)]
pub(super) struct Message {
    pub(super) name: String,
    pub(super) visibility: Option<Visibility>,
    pub(super) reserved: Vec<Vec<Span>>,
    pub(super) options: Vec<ProtoOption>,
    /// The fields that are not part of a oneof.
    pub(super) fields: Vec<Field>,
    pub(super) oneofs: Vec<Oneof>,
    pub(super) groups: Vec<Group>,
    pub(super) extensions: Vec<Extensions>,
    pub(super) extends: Vec<Extend>,
    pub(super) messages: Vec<Message>,
    pub(super) enums: Vec<Enum>,
}

impl Message {
    pub(super) fn all_fields(&self) -> impl Iterator<Item = (&Field, Option<&Oneof>)> {
        let members = self
            .oneofs
            .iter()
            .flat_map(|oneof| oneof.fields.iter().map(move |field| (field, Some(oneof))));
        self.fields.iter().map(|field| (field, None)).chain(members)
    }

    /// Returns the key and value types if this is a compiler-generated map entry message.
    pub(super) fn map_entry(&self) -> Option<(&Type, &Type)> {
        if bool_option(&self.options, "map_entry") != Some(true) {
            return None;
        }
        let type_of = |name| {
            self.fields
                .iter()
                .find(|field| field.name == name)
                .map(|field| &field.kind)
        };
        type_of("key").zip(type_of("value"))
    }
}

#[derive(Clone)]
pub(super) struct Field {
    pub(super) label: Option<Label>,
    pub(super) kind: Type,
    pub(super) name: String,
    pub(super) number: i32,
    pub(super) default: Option<String>,
    pub(super) json_name: Option<String>,
    pub(super) options: Vec<ProtoOption>,
    /// Whether this is a group's field. In source text, only a [`Group`] can express that.
    pub(super) is_group: bool,
}

impl Field {
    pub(super) fn new(label: Option<Label>, kind: Type, name: String, number: i32) -> Field {
        Field {
            label,
            kind,
            name,
            number,
            default: None,
            json_name: None,
            options: Vec::new(),
            is_group: false,
        }
    }

    pub(super) fn map_entry_fields(key: &Type, value: &Type) -> [Field; 2] {
        [
            Field::new(None, key.clone(), "key".to_owned(), 1),
            Field::new(None, value.clone(), "value".to_owned(), 2),
        ]
    }

    /// Returns `default` and `json_name`, which use option syntax but are not real options.
    pub(super) fn pseudo_options(&self) -> Vec<ProtoOption> {
        let default = self.default.clone().map(|text| {
            let value = match self.kind.name().and_then(|name| name.rsplit('.').next()) {
                Some("string") => Value::Text(text),
                Some(name) if name != "bool" && scalar_number(name).is_some() => {
                    Value::Number(text)
                }
                _ => Value::Word(text),
            };
            ProtoOption::standard("default", value)
        });
        default
            .into_iter()
            .chain(
                self.json_name
                    .clone()
                    .map(|name| ProtoOption::standard("json_name", Value::Text(name))),
            )
            .collect()
    }
}

/// A field label. The discriminants match `descriptor.proto`.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Label {
    Optional = 1,
    Required = 2,
    Repeated = 3,
}

impl Label {
    pub(super) const ALL: [Label; 3] = [Label::Optional, Label::Required, Label::Repeated];

    pub(super) fn name(self) -> &'static str {
        match self {
            Label::Optional => "optional",
            Label::Required => "required",
            Label::Repeated => "repeated",
        }
    }
}

#[derive(Clone)]
pub(super) enum Type {
    /// A scalar, a message or an enum.
    Named(String),
    Map(Box<Type>, Box<Type>),
}

impl Type {
    pub(super) fn name(&self) -> Option<&str> {
        match self {
            Type::Named(name) => Some(name),
            Type::Map(..) => None,
        }
    }

    pub(super) fn is_map_key(&self) -> bool {
        self.name().is_some_and(|name| {
            scalar_number(name).is_some() && !matches!(name, "bytes" | "float" | "double")
        })
    }
}

impl fmt::Display for Type {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Type::Named(name) => f.write_str(name),
            Type::Map(key, value) => write!(f, "map<{key}, {value}>"),
        }
    }
}

/// The scalar type names and their type numbers in `descriptor.proto`.
pub(super) const SCALARS: [(&str, i32); 15] = [
    ("double", 1),
    ("float", 2),
    ("int64", 3),
    ("uint64", 4),
    ("int32", 5),
    ("fixed64", 6),
    ("fixed32", 7),
    ("bool", 8),
    ("string", 9),
    ("bytes", 12),
    ("uint32", 13),
    ("sfixed32", 15),
    ("sfixed64", 16),
    ("sint32", 17),
    ("sint64", 18),
];

pub(super) fn scalar_number(name: &str) -> Option<i32> {
    SCALARS
        .iter()
        .find(|scalar| scalar.0 == name)
        .map(|scalar| scalar.1)
}

#[derive(Clone, Default)]
pub(super) struct Oneof {
    pub(super) name: String,
    pub(super) options: Vec<ProtoOption>,
    pub(super) fields: Vec<Field>,
    pub(super) groups: Vec<Group>,
}

#[derive(Clone)]
pub(super) struct Group {
    pub(super) label: Option<Label>,
    pub(super) name: String,
    pub(super) number: i32,
    pub(super) fields: Vec<Field>,
}

impl Group {
    /// Returns the group's implicit field. Its type name is not in the symbol table.
    pub(super) fn as_field(&self) -> Field {
        Field {
            is_group: true,
            ..Field::new(
                self.label,
                Type::Named(self.name.clone()),
                self.name.to_ascii_lowercase(),
                self.number,
            )
        }
    }
}

/// One item of a `reserved` or an `extensions` statement.
#[derive(Clone)]
pub(super) enum Span {
    Number(i32),
    /// An inclusive range.
    Range(i32, i32),
    Name(String),
}

impl Span {
    /// Creates a span from an inclusive range, using its shortest form.
    pub(super) fn from_range(first: i32, last: i32) -> Span {
        if first == last {
            Span::Number(first)
        } else {
            Span::Range(first, last)
        }
    }

    pub(super) fn bounds(&self) -> Option<(i32, i32)> {
        match *self {
            Span::Number(number) => Some((number, number)),
            Span::Range(first, last) => Some((first, last)),
            Span::Name(_) => None,
        }
    }
}

#[derive(Clone)]
pub(super) struct Extensions {
    pub(super) spans: Vec<Span>,
    pub(super) options: Vec<ProtoOption>,
}

#[derive(Clone)]
pub(super) struct Extend {
    pub(super) name: String,
    pub(super) fields: Vec<Field>,
}

#[derive(Clone, Default)]
pub(super) struct Enum {
    pub(super) name: String,
    pub(super) visibility: Option<Visibility>,
    pub(super) reserved: Vec<Vec<Span>>,
    pub(super) options: Vec<ProtoOption>,
    pub(super) constants: Vec<Constant>,
}

#[derive(Clone)]
pub(super) struct Constant {
    pub(super) name: String,
    pub(super) number: i32,
    pub(super) options: Vec<ProtoOption>,
}

#[derive(Clone, Default)]
pub(super) struct Service {
    pub(super) name: String,
    pub(super) options: Vec<ProtoOption>,
    pub(super) methods: Vec<Method>,
}

#[derive(Clone)]
pub(super) struct Method {
    pub(super) name: String,
    pub(super) request: RpcMessageType,
    pub(super) response: RpcMessageType,
    pub(super) options: Vec<ProtoOption>,
}

#[derive(Clone)]
pub(super) struct RpcMessageType {
    pub(super) stream: bool,
    pub(super) name: String,
}

#[derive(Clone, Debug)]
pub(super) struct ProtoOption {
    pub(super) name: String,
    /// Whether this is a custom option, whose name is written in parentheses.
    pub(super) custom: bool,
    pub(super) value: Value,
}

impl ProtoOption {
    pub(super) fn standard(name: &str, value: Value) -> ProtoOption {
        ProtoOption {
            name: name.to_owned(),
            custom: false,
            value,
        }
    }
}

/// Returns the last value of a boolean option.
pub(super) fn bool_option(options: &[ProtoOption], name: &str) -> Option<bool> {
    options
        .iter()
        .rfind(|option| option.name == name)
        .map(|option| option.value.is_true())
}

#[derive(Clone, Debug)]
pub(super) enum Value {
    Text(String),
    Number(String),
    /// An identifier: a boolean or an enum constant.
    Word(String),
    Map(IndexMap<String, Value>),
    List(Vec<Value>),
    /// A subfield assignment, such as `b = 1` in `(a).b = 1`.
    Member(Box<ProtoOption>),
}

impl Value {
    pub(super) fn literal(&self) -> Option<&str> {
        match self {
            Value::Text(text) | Value::Number(text) | Value::Word(text) => Some(text),
            _ => None,
        }
    }

    pub(super) fn is_true(&self) -> bool {
        self.literal()
            .is_some_and(|text| text.eq_ignore_ascii_case("true"))
    }

    /// Turns `(a).b = 1` into `(a) = { b: 1 }`, and `(a).(b) = 1` into `(a) = { [b]: 1 }`.
    pub(super) fn into_aggregate(self) -> Value {
        match self {
            Value::Member(member) => {
                let key = if member.custom {
                    format!("[{}]", member.name.trim_start_matches('.'))
                } else {
                    member.name
                };
                Value::Map(IndexMap::from([(key, member.value.into_aggregate())]))
            }
            other => other,
        }
    }

    /// Returns the items of a list, or else the value as the only item.
    pub(super) fn into_items(self) -> Vec<Value> {
        match self {
            Value::List(items) => items,
            other => vec![other],
        }
    }
}

pub(super) fn camel_case(name: &str) -> String {
    let mut words = name.split('_');
    let mut camel = words.next().unwrap_or_default().to_owned();
    for mut letters in words.map(str::chars) {
        camel.extend(
            letters
                .next()
                .map(|first| first.to_ascii_uppercase())
                .into_iter()
                .chain(letters),
        );
    }
    camel
}
