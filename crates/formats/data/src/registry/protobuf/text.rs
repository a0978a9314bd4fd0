//! Generates `.proto` text from a Connect schema. Each type is nested in the message that uses it.
//!
//! Invariant: all names in the output are validated by `to_identifier`, and all numbers by parsing.

use std::collections::HashSet;

use indexmap::{IndexMap, IndexSet};

use super::{DATE, DECIMAL, ENUM, PRECISION, TAG, TIME, TIMESTAMP, TYPE, WRAPPERS};
use crate::registry::model::{enum_symbols, increment_depth, is_oneof, to_identifier};
use crate::registry::options::Options;
use crate::{ConnectError, Field, Logical, Result, Schema, Type};

pub(crate) fn generate_schema(schema: Option<&Schema>, options: Options) -> Result<String> {
    let schema = schema.ok_or_else(|| {
        ConnectError::data("Protobuf needs records with a schema, or use.latest.version")
    })?;
    let mut file = ProtoFileBuilder {
        options,
        imports: IndexSet::new(),
        nameless: 0,
    };

    let (package, body) = match &schema.ty {
        Type::Struct(fields) => {
            let package = schema
                .name
                .as_deref()
                .and_then(|name| name.rsplit_once('.'));
            let parts = package
                .into_iter()
                .flat_map(|(package, _)| package.split('.'))
                .map(|part| file.identifier(part));
            let package = parts.collect::<Result<Vec<_>>>()?.join(".");
            let name = file.simple_name(schema)?;
            (
                package,
                format!("message {name} {{\n{}}}\n", file.message(fields, 0)?),
            )
        }
        _ => {
            let scalar = scalar_type_name(schema).filter(|_| schema.logical().is_none());
            let wrapper = WRAPPERS
                .iter()
                .find(|(wrapped, _)| Some(*wrapped) == scalar);
            let (scalar, name) = wrapper.ok_or_else(|| {
                ConnectError::data("Protobuf needs a struct, a string, a number or bytes")
            })?;
            (
                "google.protobuf".to_owned(),
                format!("message {name} {{ {scalar} value = 1; }}\n"),
            )
        }
    };

    let package = if package.is_empty() {
        package
    } else {
        format!("package {package};\n")
    };
    let imports: String = file
        .imports
        .iter()
        .map(|path| format!("import \"{path}.proto\";\n"))
        .collect();
    Ok(format!("syntax = \"proto3\";\n{package}{imports}{body}"))
}

/// Returns the Protobuf scalar type, or `None` for a container. An integer keeps the original type
/// that the `TYPE` parameter records, if that is compatible.
fn scalar_type_name(schema: &Schema) -> Option<&'static str> {
    let kept = |candidates: &[&'static str]| {
        candidates
            .iter()
            .copied()
            .find(|name| schema.parameters.get(TYPE).is_some_and(|kept| kept == name))
    };
    Some(match schema.ty {
        Type::Int8 | Type::Int16 => "int32",
        Type::Int32 => kept(&["sint32", "sfixed32"]).unwrap_or("int32"),
        Type::Int64 => kept(&[
            "uint32", "fixed32", "uint64", "sint64", "fixed64", "sfixed64",
        ])
        .unwrap_or("int64"),
        Type::Float32 => "float",
        Type::Float64 => "double",
        Type::Boolean => "bool",
        Type::String => "string",
        Type::Bytes => "bytes",
        _ => return None,
    })
}

fn field_tag(schema: &Schema) -> Option<u32> {
    schema.parameters.get(TAG)?.parse().ok()
}

struct ProtoFileBuilder {
    options: Options,
    imports: IndexSet<&'static str>,
    nameless: usize,
}

struct MessageBuilder {
    /// The field numbers that are already assigned or that fields specify explicitly.
    taken: HashSet<u32>,
    last: u32,
    /// The keyword and the body of each nested type, by its name.
    nested: IndexMap<String, (&'static str, String)>,
    depth: usize,
}

impl MessageBuilder {
    fn number(&mut self, schema: &Schema) -> u32 {
        field_tag(schema).unwrap_or_else(|| {
            self.last += 1;
            while !self.taken.insert(self.last) {
                self.last += 1;
            }
            self.last
        })
    }

    /// Declares a nested type and returns its name, which is changed if it is already taken.
    fn declare(&mut self, mut name: String, keyword: &'static str, body: String) -> String {
        let declaration = (keyword, body);
        while self
            .nested
            .get(&name)
            .is_some_and(|known| *known != declaration)
        {
            name.insert(0, 'X');
        }
        self.nested.insert(name.clone(), declaration);
        name
    }
}

impl ProtoFileBuilder {
    fn identifier(&self, name: &str) -> Result<String> {
        let valid = to_identifier(name, self.options)?;
        Ok(if self.options.scrubs_names && valid.starts_with('_') {
            format!("x{valid}")
        } else {
            valid
        })
    }

    fn simple_name(&mut self, schema: &Schema) -> Result<String> {
        match schema
            .name
            .as_deref()
            .and_then(|name| name.rsplit('.').next())
        {
            Some(name) => self.identifier(name),
            None => {
                self.nameless += 1;
                Ok(format!("ConnectDefault{}", self.nameless))
            }
        }
    }

    /// Generates a message body. An Avro or JSON Schema union becomes a nested message, because
    /// different unions may use the same member names.
    fn message(&mut self, fields: &[Field], depth: usize) -> Result<String> {
        let members = fields.iter().flat_map(|field| {
            if is_oneof(&field.schema) {
                field.schema.fields()
            } else {
                std::slice::from_ref(field)
            }
        });

        let used_tags = members
            .filter_map(|field| field_tag(&field.schema))
            .collect();
        let mut message = MessageBuilder {
            taken: used_tags,
            last: 0,
            nested: IndexMap::new(),
            depth: increment_depth(depth)?,
        };
        let mut body = String::new();

        for field in fields {
            if is_oneof(&field.schema) {
                body += &format!("oneof {} {{\n", self.simple_name(&field.schema)?);
                for member in field.schema.fields() {
                    body += &self.field(&mut message, member, true)?;
                }
                body += "}\n";
            } else {
                body += &self.field(&mut message, field, false)?;
            }
        }

        body.extend(
            message
                .nested
                .iter()
                .map(|(name, (keyword, body))| format!("{keyword} {name} {{\n{body}}}\n")),
        );
        Ok(body)
    }

    /// Returns a field's declaration.
    fn field(
        &mut self,
        message: &mut MessageBuilder,
        field: &Field,
        is_in_oneof: bool,
    ) -> Result<String> {
        let name = self.identifier(&field.name)?;
        let number = message.number(&field.schema);

        let (label, schema) = match &field.schema.ty {
            Type::Array(items) if matches!(items.ty, Type::Array(_) | Type::Map(..)) => {
                return Err(ConnectError::failed(format!(
                    "the field {name} is an array of arrays or maps, which Protobuf lacks"
                )));
            }
            Type::Array(items) => ("repeated ", items),
            Type::Map(..) => ("repeated ", &field.schema),
            _ if self.options.optional_for_nullables && field.schema.optional && !is_in_oneof => {
                ("optional ", &field.schema)
            }
            _ => ("", &field.schema),
        };

        let ty = self.type_of(message, &name, schema, is_in_oneof)?;
        let number_of = |key: &str| {
            schema
                .parameters
                .get(key)?
                .parse::<i32>()
                .ok()
                .map(|number| number.to_string())
        };

        let params = match schema.ty {
            Type::Int8 | Type::Int16 => {
                vec![("connect.type", Some(schema.ty.name().to_lowercase()))]
            }
            _ if schema.logical() == Some(Logical::Decimal) => vec![
                ("precision", number_of(PRECISION)),
                ("scale", number_of("scale")),
            ],
            _ => Vec::new(),
        };

        let params = params.iter().filter_map(|(key, value)| {
            Some(format!(
                "{{ key: \"{key}\", value: \"{}\" }}",
                value.as_ref()?
            ))
        });
        let meta = match params.collect::<Vec<_>>().join(", ") {
            params if params.is_empty() => params,
            params => format!(" [(confluent.field_meta) = {{ params: [{params}] }}]"),
        };
        Ok(format!("{label}{ty} {name} = {number}{meta};\n"))
    }

    /// Returns the name of a field's type, after declaring or importing it if needed.
    fn type_of(
        &mut self,
        message: &mut MessageBuilder,
        field: &str,
        schema: &Schema,
        is_in_oneof: bool,
    ) -> Result<String> {
        let (import, type_name) = match (schema.logical(), scalar_type_name(schema)) {
            (Some(Logical::Decimal), _) => ("confluent/type/decimal", DECIMAL.to_owned()),
            (Some(Logical::Date), _) => ("google/type/date", DATE.to_owned()),
            (Some(Logical::Time), _) => ("google/type/timeofday", TIME.to_owned()),
            (Some(Logical::Timestamp), _) => ("google/protobuf/timestamp", TIMESTAMP.to_owned()),
            (None, Some("string")) if schema.parameters.contains_key(ENUM) => {
                let constant = |(name, number): (&str, &str)| {
                    Ok(format!(
                        "{} = {};\n",
                        to_identifier(name, self.options)?,
                        number.parse::<i32>().map_err(ConnectError::data)?
                    ))
                };
                let body = enum_symbols(schema, ENUM)
                    .map(constant)
                    .collect::<Result<_>>()?;
                return Ok(message.declare(self.simple_name(schema)?, "enum", body));
            }
            (None, Some(scalar))
                if self.options.wrapper_for_nullables && schema.optional && !is_in_oneof =>
            {
                let plain = scalar
                    .replace("sfixed", "int")
                    .replace("fixed", "uint")
                    .replace("sint", "int");
                let wrapper = WRAPPERS
                    .iter()
                    .find(|(wrapped, _)| *wrapped == plain)
                    .map_or("", |(_, name)| *name);
                (
                    "google/protobuf/wrappers",
                    format!("google.protobuf.{wrapper}"),
                )
            }
            (None, Some(scalar)) => return Ok(scalar.to_owned()),
            (None, None) => return self.nested(message, field, schema),
        };
        self.imports.insert(import);
        Ok(type_name)
    }

    /// Declares a nested message for a struct or for a map's entries, and returns its name.
    fn nested(
        &mut self,
        message: &mut MessageBuilder,
        field: &str,
        schema: &Schema,
    ) -> Result<String> {
        let mut name = self.simple_name(schema)?;
        let body = match &schema.ty {
            Type::Map(key, value) => {
                name = name
                    .split('_')
                    .flat_map(|word| {
                        word.get(..1)
                            .map(str::to_uppercase)
                            .map(|first| first + &word[1..])
                    })
                    .collect();

                name += "Entry";
                self.message(
                    &[
                        Field::new("key", key.clone()),
                        Field::new("value", value.clone()),
                    ],
                    message.depth,
                )?
            }
            _ => self.message(schema.fields(), message.depth)?,
        };

        // A nested type cannot have the same name as a field.
        Ok(message.declare(
            if name == field {
                name + "Message"
            } else {
                name
            },
            "message",
            body,
        ))
    }
}
