//! The schema that describes an application's Rust type.

use std::path::{Path, PathBuf};

use ottla_schema::{CodecOptions, SchemaType, protobuf};
use ottla_wire::common::text::without_mark;
use prost_reflect::{FileDescriptor, MessageDescriptor};

use crate::entities::References;
use crate::error::{Result, SerdesError, invalid_schema};
use crate::files::load_schema;
use crate::local::{Import, LocalSchema, UnversionedRef};

/// An Avro, Protobuf or JSON schema, with the schemas that it imports.
#[derive(Clone, Debug)]
pub struct Schema {
    pub(crate) local: LocalSchema,
    message: Option<String>,
}

impl Schema {
    /// Parses the text of an `.avsc` file.
    pub fn avro(text: &str) -> Result<Schema, SerdesError> {
        Schema::parse(SchemaType::Avro, text)
    }

    /// Parses the text of a JSON Schema.
    pub fn json(text: &str) -> Result<Schema, SerdesError> {
        Schema::parse(SchemaType::Json, text)
    }

    /// Parses a `.proto` file that imports only well-known types. The first message is used, unless
    /// [`Schema::message`] selects another.
    pub fn protobuf(text: &str) -> Result<Schema, SerdesError> {
        Schema::parse(SchemaType::Protobuf, text)
    }

    /// Creates a schema from a compiled Protobuf message, including its file and that file's
    /// imports.
    pub fn from_descriptor(message: &MessageDescriptor) -> Result<Schema, SerdesError> {
        let mut imports = Vec::new();
        let Import { text, needs, .. } = build_import(&message.parent_file(), &mut imports)?;
        let local = LocalSchema::with_imports(
            SchemaType::Protobuf,
            text,
            needs,
            imports,
            References::default(),
        )?;
        Ok(Schema {
            local,
            message: Some(message.full_name().to_owned()),
        })
    }

    /// Loads an `.avsc`, `.proto` or `.json` file. Its imports and references must be in the file's
    /// own directory or in one of the `include_folders`.
    pub fn load(
        path: impl AsRef<Path>,
        include_folders: &[PathBuf],
    ) -> Result<Schema, SerdesError> {
        Ok(Schema {
            local: load_schema(path.as_ref(), None, include_folders, References::default())?,
            message: None,
        })
    }

    /// Chooses a message of a Protobuf schema by its full name.
    pub fn message(self, name: &str) -> Result<Schema, SerdesError> {
        message_path(self.require_type(SchemaType::Protobuf)?, Some(name))?;
        Ok(Schema {
            message: Some(name.to_owned()),
            ..self
        })
    }

    fn parse(schema_type: SchemaType, text: &str) -> Result<Schema> {
        // Strip the byte order mark, which `include_str!` preserves.
        Ok(Schema {
            local: LocalSchema::new(schema_type, without_mark(text), References::default())?,
            message: None,
        })
    }

    pub(crate) fn name(&self) -> Option<String> {
        self.message.clone().or_else(|| self.local.parsed.name())
    }

    pub(crate) fn require_type(&self, expected: SchemaType) -> Result<&dyn ottla_schema::Schema> {
        expect_type(self.local.parsed.schema_type(), expected).map(|()| &*self.local.parsed)
    }
}

pub(crate) fn expect_type(found: SchemaType, expected: SchemaType) -> Result<()> {
    if found == expected {
        Ok(())
    } else {
        Err(SerdesError::Schema(format!(
            "the schema is of type {found}, and not {expected}"
        )))
    }
}

/// Returns the indexes of a message in a Protobuf schema.
pub(crate) fn message_path(
    schema: &dyn ottla_schema::Schema,
    name: Option<&str>,
) -> Result<Vec<i32>> {
    let options = CodecOptions {
        message: name.map(str::to_owned),
        ..CodecOptions::default()
    };
    Ok(schema
        .codec(&options)
        .map_err(invalid_schema)?
        .message_path()
        .to_vec())
}

/// Prints a file and adds its imports. Like other clients, it skips the well-known types.
fn build_import(file: &FileDescriptor, imports: &mut Vec<Import>) -> Result<Import> {
    let mut needs = Vec::new();
    for dependency in file
        .dependencies()
        .filter(|dependency| !protobuf::is_built_in(dependency.name()))
    {
        if imports.iter().all(|known| known.name != dependency.name()) {
            let printed = build_import(&dependency, imports)?;
            imports.push(printed);
        }
        needs.push(UnversionedRef {
            name: dependency.name().to_owned(),
            import: imports
                .iter()
                .position(|known| known.name == dependency.name()),
        });
    }

    Ok(Import::named(
        file.name(),
        protobuf::descriptor_text(file)
            .map_err(invalid_schema)?
            .into(),
        needs,
    ))
}
