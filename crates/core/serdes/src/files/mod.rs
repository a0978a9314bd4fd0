//! Loads a schema from a file, with the files that it imports or refers to.
//!
//! `format` detects a file's format. `loader` follows its imports, which `avro` and `json` locate
//! in `folders`. `shadowing` resolves name collisions, and `sides` loads two versions to compare.
//!
//! Invariant: only regular files under the schema's directory and the include directories are
//! opened. URLs are never fetched.

mod avro;
mod folders;
mod format;
mod json;
mod loader;
mod shadowing;
mod sides;
#[cfg(test)]
mod tests;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_schema::SchemaType;
use serde_json::Value;

use self::folders::{ImportFolders, canonicalize_folder, parent_folder, read_text};
use self::format::Format;
use self::loader::Loader;
pub use self::sides::{SharedFile, Side};
use crate::entities::{Reference, References, RegisteredSchema};
use crate::error::{Result, SerdesError, bounded};
use crate::local::{Import, LocalSchema};
use crate::rules::Rule;

/// Loads a schema file for reading or writing records. Without `schema_type`, the format is
/// detected from the extension or content. Imports in `registered` are not loaded from files.
pub fn load_schema(
    path: &Path,
    schema_type: Option<SchemaType>,
    includes: &[PathBuf],
    registered: References,
) -> Result<LocalSchema> {
    let file = SchemaFile::read(path, schema_type)?;
    file.refuse_rules(
        "which ottla does not run; to use the schema without its rules, remove the ruleSet from \
         the file",
    )?;
    file.load(includes, registered)
}

/// The content of a schema file: a schema, or a saved REST API request or response.
#[derive(Debug)]
pub struct SchemaFile {
    path: PathBuf,
    schema_type: SchemaType,
    text: Arc<str>,
    /// Whether the format was guessed from the content alone.
    pub is_guessed: bool,
    /// The references of a saved request or response. `others` has its `metadata` and `ruleSet`.
    pub references: Vec<Reference>,
    pub others: serde_json::Map<String, Value>,
}

impl SchemaFile {
    /// Reads the file only once, so it may be a pipe. `stated` is the user-specified format, if
    /// any.
    pub fn read(path: &Path, stated: Option<SchemaType>) -> Result<SchemaFile> {
        let text = read_text(path)?;
        let json = format::first_value(&text);
        if let Some(json) = json.as_ref().filter(|json| format::is_rest_envelope(json)) {
            return SchemaFile::unwrap(path, stated, json.clone());
        }

        let (schema_type, is_guessed) = match stated.map_or_else(
            || format::guess(path, &text, json.as_ref()),
            Format::Evident,
        ) {
            Format::Evident(schema_type) => (schema_type, false),
            Format::Guessed(schema_type) => (schema_type, true),
            Format::Unknown => {
                let advice = r#"if it is meant as one, add "$schema": "http://json-schema.org/draft-07/schema#""#;
                return Err(file_error(
                    path,
                    &format!(
                        "has no keyword of Avro or JSON Schema that constrains a record, so it is \
                         not a schema; {advice}"
                    ),
                ));
            }
            Format::Api(name) => {
                let file = path.file_name().unwrap_or_default().display();
                let place = if name == "Swagger" {
                    "definitions"
                } else {
                    "components/schemas"
                };
                let advice = format!(
                    r#"name one of its schemas in a file beside it: {{"$ref": "{file}#/{place}/NAME"}}"#
                );
                return Err(file_error(
                    path,
                    &format!("describes an API in {name}, so it is not a schema; {advice}"),
                ));
            }
        };

        let (references, others) = Default::default();
        Ok(SchemaFile {
            path: path.to_owned(),
            schema_type,
            text: text.into(),
            is_guessed,
            references,
            others,
        })
    }

    /// Extracts the schema from a file in the JSON form of the registry's API. `stated` is the type
    /// that the caller specified.
    fn unwrap(path: &Path, stated: Option<SchemaType>, json: Value) -> Result<SchemaFile> {
        let has_type = json["schemaType"].is_string();
        let Some(RegisteredSchema { schema, others, .. }) = RegisteredSchema::from_json(json)
        else {
            return Err(file_error(
                path,
                "needs AVRO, PROTOBUF or JSON as schemaType, and a name, a subject and a version \
                 in each reference",
            ));
        };

        if let Some(stated) = stated.filter(|stated| has_type && *stated != schema.schema_type) {
            return Err(file_error(
                path,
                &format!(
                    "has the schemaType {}, and not {stated}",
                    schema.schema_type
                ),
            ));
        }

        let named = if has_type {
            Some(schema.schema_type)
        } else {
            stated.or_else(|| format::from_extension(path))
        };

        Ok(SchemaFile {
            path: path.to_owned(),
            // A registry treats a request without `schemaType` as Avro.
            schema_type: named.unwrap_or(SchemaType::Avro),
            text: schema.text,
            is_guessed: named.is_none(),
            references: schema.references,
            others,
        })
    }

    pub fn schema_type(&self) -> SchemaType {
        self.schema_type
    }

    pub fn check_no_rules(&self) -> Result<()> {
        self.refuse_rules(
            "which would be left out; send the file to the REST API, or remove its ruleSet",
        )
    }

    /// Rejects a rule set, because a [`LocalSchema`] has none and the rules would be ignored.
    fn refuse_rules(&self, explanation: &str) -> Result<()> {
        if Rule::all(&self.others).next().is_none() {
            return Ok(());
        }
        Err(file_error(
            &self.path,
            &format!("has a ruleSet, {explanation}"),
        ))
    }

    /// Rejects references missing from `registered`, since a local file could be a different
    /// version.
    fn check_references_registered(&self, registered: &References) -> Result<()> {
        let is_missing = |reference: &&Reference| {
            registered
                .direct
                .iter()
                .all(|known| known.name != reference.name)
        };
        let Some(Reference {
            subject, version, ..
        }) = self.references.iter().find(is_missing)
        else {
            return Ok(());
        };
        let advice = "save the texts of the schema and of its imports as files";
        Err(file_error(
            &self.path,
            &format!("refers to version {version} of '{subject}' in a registry; {advice}"),
        ))
    }

    /// Loads the schema's imports from files, except for imports already in `registered`.
    pub fn load(&self, includes: &[PathBuf], registered: References) -> Result<LocalSchema> {
        let roots = includes
            .iter()
            .map(|folder| canonicalize_folder(folder))
            .chain([parent_folder(&self.path)])
            .collect::<Result<_>>()?;
        Ok(self
            .load_from(
                ImportFolders {
                    roots,
                    skipped: Vec::new(),
                    flat: None,
                },
                registered,
            )?
            .0)
    }

    /// Returns the schema, and the real paths of its imports.
    fn load_from(
        &self,
        folders: ImportFolders,
        registered: References,
    ) -> Result<(LocalSchema, Vec<PathBuf>)> {
        self.check_references_registered(&registered)?;
        let mut loader = Loader::new(self.schema_type, folders, &registered);
        let path = fs::canonicalize(&self.path).unwrap_or_else(|_| self.path.clone());
        let Import { text, needs, .. } = loader.load(path, Arc::clone(&self.text))?;
        let mut files: Vec<PathBuf> = loader
            .documents
            .into_iter()
            .map(|document| document.path)
            .collect();
        files.sort();
        files.dedup();
        let schema =
            LocalSchema::with_imports(self.schema_type, text, needs, loader.imports, registered);
        Ok((
            schema.map_err(|error| error.about(self.path.display()))?,
            files,
        ))
    }
}

/// Returns the text of an imported file. A `$ref` may point to any member, even one called
/// `schema`.
fn read_import(path: &Path) -> Result<Arc<str>> {
    let text = read_text(path)?;
    let is_saved = |json: Value| format::is_rest_envelope(&json) && json["schemaType"].is_string();
    // Reject a saved REST response, which as a JSON Schema would accept every record.
    if text.contains("\"schemaType\"") && format::first_value(&text).is_some_and(is_saved) {
        return Err(file_error(
            path,
            "is a registry request or response, which cannot be imported; save only the text of \
             its schema",
        ));
    }
    Ok(text.into())
}

fn file_error(path: &Path, problem: &str) -> SerdesError {
    SerdesError::Schema(bounded(&format!("{} {problem}", path.display())))
}
