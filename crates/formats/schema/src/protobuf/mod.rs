//! Protobuf schemas, as `.proto` text or as a `FileDescriptorProto` in base64.
//!
//! Both forms are parsed into a `tree`, from which `printer` generates the canonical text.
//! `normalize`, `compare`, `descriptor` and `codec` also use the tree. `features` derives encoding
//! rules from the syntax or edition, and `wire` implements the wire format.

mod built_in;
pub mod codec;
mod compare;
mod descriptor;
mod features;
pub(crate) mod hazards;
mod names;
mod normalize;
mod number;
pub mod outline;
mod parser;
mod printer;
mod scanner;
pub(crate) mod tags;
#[cfg(test)]
mod tests;
mod tree;
mod wire;

use std::collections::HashSet;
use std::fmt;
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, STANDARD_PAD_INDIFFERENT};
use prost_reflect::FileDescriptor;

pub use self::built_in::is_built_in;
use self::compare::SchemaSide;
use self::names::SymbolTable;
use self::printer::PrintMode;
use self::tree::{ElementBudget, File};
use crate::compatibility::Policy;
use crate::model::{
    Codec, CodecOptions, Dependency, Incompatibility, Schema, SchemaError, SchemaType, Strictness,
};

pub(crate) fn parse(
    text: &str,
    dependencies: &[Dependency],
    strictness: Strictness,
) -> Result<Arc<dyn Schema>, SchemaError> {
    let mut budget = ElementBudget::default();
    let file = parse_file(text, &mut budget)?;

    let mut imported = Vec::new();
    for Dependency { name, text } in dependencies {
        imported.push((
            name.clone(),
            parse_file(text, &mut budget)
                .map_err(|error| error.within(&format!("in the reference {name:?}")))?,
        ));
    }

    let schema = ProtobufSchema {
        canonical: printer::print(&file, PrintMode::Everything)?,
        file,
        dependencies: imported,
    };

    if strictness == Strictness::New {
        schema.normalized()?;
        // Check that the canonical text parses, because the registry stores and reloads it.
        parser::parse(&schema.canonical, &mut ElementBudget::default())
            .map_err(|error| error.within("in the canonical text"))?;
    }

    Ok(Arc::new(schema))
}

/// Returns the schema text to register for a compiled file. It matches the text that a registry
/// derives from the descriptor sent by the Python serializer.
pub fn descriptor_text(file: &FileDescriptor) -> Result<String, SchemaError> {
    let mut file = descriptor::read(&file.encode_to_vec(), &mut ElementBudget::default())?;
    descriptor::drop_default_json_names(&mut file.messages, &mut file.extends);
    printer::print(&file, PrintMode::Everything)
}

/// Returns a schema's distinct import paths, including built-in files.
pub fn imports(text: &str) -> Result<Vec<String>, SchemaError> {
    let file = parse_file(text, &mut ElementBudget::default())?;
    let mut seen = HashSet::new();
    let all = [
        file.imports,
        file.public_imports,
        file.weak_imports,
        file.option_imports,
    ];
    Ok(all
        .into_iter()
        .flatten()
        .filter(|path| seen.insert(path.clone()))
        .collect())
}

/// Returns whether a schema is well-formed, and declares the message with this full name.
pub fn defines_message(text: &str, full_name: &str) -> bool {
    let Ok(file) = parse_file(text, &mut ElementBudget::default()) else {
        return false;
    };

    let prefix = file.package.map_or_else(String::new, |name| name + ".");
    let Some(path) = full_name.strip_prefix(prefix.as_str()) else {
        return false;
    };

    let nested = path.split('.').try_fold(&file.messages, |messages, name| {
        let message = messages.iter().find(|message| message.name == name)?;
        Some(&message.messages)
    });
    nested.is_some()
}

fn parse_file(text: &str, budget: &mut ElementBudget) -> Result<File, SchemaError> {
    // Every declaration has a `;` or a `{`, so source text is never valid base64.
    let file = match STANDARD_PAD_INDIFFERENT.decode(text) {
        Ok(bytes) if !text.starts_with("//") => descriptor::read(&bytes, budget),
        _ => parser::parse(text, budget),
    }?;
    if file.has_edition() {
        features::reject_unknown(&file)?;
    }
    names::check_name_limits(&file, budget).map(|()| file)
}

struct ProtobufSchema {
    file: File,
    dependencies: Vec<(String, File)>,
    canonical: String,
}

impl ProtobufSchema {
    /// Returns all importable files. A dependency overrides a built-in file with the same path.
    fn importable_files(&self) -> Vec<(&str, &File)> {
        let replaced = |path: &String| {
            self.dependencies
                .iter()
                .any(|dependency| dependency.0 == *path)
        };
        let built_in = built_in::files().iter().filter(|(path, _)| !replaced(path));
        built_in
            .chain(&self.dependencies)
            .map(|(path, file)| (path.as_str(), file))
            .collect()
    }

    fn names(&self) -> SymbolTable<'_> {
        SymbolTable::new(
            &self
                .importable_files()
                .into_iter()
                .map(|(_, file)| file)
                .chain([&self.file])
                .collect::<Vec<_>>(),
        )
    }

    /// Returns the file that defines the record types, following a schema that is just a public
    /// import.
    fn record_file(&self) -> &File {
        let File {
            messages,
            enums,
            imports,
            services,
            extends,
            public_imports,
            ..
        } = &self.file;

        let is_empty = messages.is_empty()
            && enums.is_empty()
            && imports.is_empty()
            && services.is_empty()
            && extends.is_empty();

        match &public_imports[..] {
            [only] if is_empty => self
                .importable_files()
                .into_iter()
                .find(|(path, _)| path == only)
                .map_or(&self.file, |(_, file)| file),
            _ => &self.file,
        }
    }
}

impl fmt::Debug for ProtobufSchema {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("ProtobufSchema")
            .field(&self.canonical)
            .finish()
    }
}

impl Schema for ProtobufSchema {
    fn schema_type(&self) -> SchemaType {
        SchemaType::Protobuf
    }

    fn canonical(&self) -> &str {
        &self.canonical
    }

    fn normalized(&self) -> Result<String, SchemaError> {
        let text = printer::print(
            &normalize::normalize(&self.file, &self.names())?,
            PrintMode::Everything,
        )?;
        parser::parse(&text, &mut ElementBudget::default())
            .map_err(|error| error.within("in the normalized text"))?;
        Ok(text)
    }

    fn formatted(&self, format: &str) -> Result<String, SchemaError> {
        match format.to_ascii_lowercase().as_str() {
            "ignore_extensions" => printer::print(&self.file, PrintMode::NoExtensions),
            "serialized" => {
                let known = self
                    .importable_files()
                    .into_iter()
                    .map(|(path, _)| path)
                    .collect();
                Ok(STANDARD.encode(descriptor::write(&self.file, &self.names(), &known)))
            }
            _ => Ok(self.canonical.clone()),
        }
    }

    fn pretty(&self) -> String {
        self.canonical
            .trim()
            .lines()
            .map(str::trim_end)
            .collect::<Vec<_>>()
            .join("\n")
    }

    fn name(&self) -> Option<String> {
        let file = self.record_file();
        let first = file
            .messages
            .first()
            .map(|message| &message.name)
            .or(file.enums.first().map(|enumeration| &enumeration.name));
        first.map(|name| file.qualify(name))
    }

    fn has_top_level_field(&self, name: &str) -> bool {
        self.record_file()
            .messages
            .iter()
            .flat_map(|message| &message.fields)
            .any(|field| field.name == name)
    }

    fn incompatibilities(
        &self,
        writer: &dyn Schema,
        _: Policy,
    ) -> Result<Vec<Incompatibility>, SchemaError> {
        let other_format = || {
            SchemaError::Invalid(format!(
                "a Protobuf schema cannot be compared with one of type {}",
                writer.schema_type()
            ))
        };
        let writer: &ProtobufSchema = writer.downcast().ok_or_else(other_format)?;
        Ok(compare::compare(
            SchemaSide {
                file: &self.file,
                names: &self.names(),
            },
            SchemaSide {
                file: &writer.file,
                names: &writer.names(),
            },
        ))
    }

    fn codec(&self, options: &CodecOptions) -> Result<Box<dyn Codec>, SchemaError> {
        Ok(Box::new(codec::ProtobufCodec::new(
            self.record_file(),
            &self.names(),
            options,
        )?))
    }
}
