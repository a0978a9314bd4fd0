//! Loads a schema's imports recursively, and assigns each a reference name and a subject.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_schema::avro::scan_names;
use ottla_schema::json::links::{self, ExternalRef, Links};
use ottla_schema::{SchemaType, limits, protobuf};

use super::avro::AvroFiles;
use super::folders::ImportFolders;
use super::json::{JsonFiles, is_absolute};
use super::read_import;
use super::shadowing::{Document, ShadowingCheck};
use crate::entities::References;
use crate::error::{Result, SerdesError, bounded, invalid_schema};
use crate::local::{Import, UnversionedRef};

pub(super) struct Loader {
    schema_type: SchemaType,
    folders: ImportFolders,
    /// The reference names that are resolved by the registry instead of from files.
    provided: HashSet<String>,
    /// The imports, in dependency order.
    pub(super) imports: Vec<Import>,
    /// The document for each entry of `imports`, at the same index.
    pub(super) documents: Vec<Document>,
    /// Maps (reference name, file) to an index into `imports`.
    positions: HashMap<(String, PathBuf), usize>,
    /// The file of each subject.
    files: HashMap<String, PathBuf>,
    subjects: HashMap<PathBuf, String>,
    avro_files: AvroFiles,
    json_files: JsonFiles,
    bytes: usize,
    steps: usize,
}

/// A file whose imports are being loaded.
struct OpenFile {
    import: Import,
    document: Document,
    reached_by: ExternalRef,
    /// The absolute URI under which the file was found, or an empty string.
    uri: String,
    left: std::vec::IntoIter<ExternalRef>,
    /// The file's references to itself.
    own: Vec<ExternalRef>,
}

impl OpenFile {
    fn add(&mut self, name: String, import: Option<usize>) {
        if self.import.needs.iter().all(|need| need.name != name) {
            self.import.needs.push(UnversionedRef { name, import });
        }
    }

    fn link(&mut self, link: ExternalRef, name: String, import: usize) {
        self.add(name, Some(import));
        self.document.targets.push((link, import));
    }
}

impl Loader {
    pub(super) fn new(
        schema_type: SchemaType,
        folders: ImportFolders,
        registered: &References,
    ) -> Loader {
        let mut provided: HashSet<String> = registered
            .dependencies
            .iter()
            .map(|dependency| dependency.name.clone())
            .collect();

        if schema_type == SchemaType::Avro {
            provided.extend(
                registered
                    .dependencies
                    .iter()
                    .flat_map(|dependency| scan_names(&dependency.text).defined),
            );
        }

        let (imports, documents, positions, files, subjects, avro_files, json_files) =
            Default::default();
        Loader {
            schema_type,
            folders,
            provided,
            imports,
            documents,
            positions,
            files,
            subjects,
            avro_files,
            json_files,
            bytes: 0,
            steps: 0,
        }
    }

    /// Loads a file's imports, and returns the file itself as an `Import`.
    pub(super) fn load(&mut self, path: PathBuf, text: Arc<str>) -> Result<Import> {
        let mut current = self.open(path, Import::named("", text, Vec::new()))?;
        // A depth-first search. `above` holds the files that import the current one.
        let mut above: Vec<OpenFile> = Vec::new();
        loop {
            if let Some(link) = current.left.next() {
                if let Some(next) = self.follow(link, &mut current, &above)? {
                    above.push(std::mem::replace(&mut current, next));
                }
                continue;
            }

            self.close(&mut current)?;
            let Some(parent) = above.pop() else {
                return Ok(current.import);
            };

            let OpenFile {
                import,
                document,
                reached_by,
                ..
            } = std::mem::replace(&mut current, parent);
            current.link(reached_by, import.name.clone(), self.imports.len());
            self.positions.insert(
                (import.name.clone(), document.path.clone()),
                self.imports.len(),
            );
            self.imports.push(import);
            self.documents.push(document);
        }
    }

    /// Starts loading a file by listing the references in its text.
    fn open(&mut self, path: PathBuf, import: Import) -> Result<OpenFile> {
        self.bytes += import.text.len();
        let of_names = |names: Vec<String>| Links {
            references: names
                .into_iter()
                .map(|written| ExternalRef {
                    written,
                    uri: String::new(),
                })
                .collect(),
            ..Links::default()
        };

        let links = match self.schema_type {
            SchemaType::Avro => Ok(of_names(scan_names(&import.text).foreign)),
            SchemaType::Json => Links::parse(&import.text),
            SchemaType::Protobuf => protobuf::imports(&import.text).map(of_names),
        };
        let Links {
            id,
            ids,
            references,
        } = links.map_err(|error| invalid_schema(error).about(path.display()))?;
        let document = Document {
            path,
            id,
            ids,
            targets: Vec::new(),
        };

        Ok(OpenFile {
            import,
            document,
            reached_by: ExternalRef::default(),
            uri: String::new(),
            left: references.into_iter(),
            own: Vec::new(),
        })
    }

    /// Resolves a reference and returns the file to load, or `None` if nothing needs loading.
    fn follow(
        &mut self,
        link: ExternalRef,
        current: &mut OpenFile,
        above: &[OpenFile],
    ) -> Result<Option<OpenFile>> {
        let referrer = current.document.path.clone();
        let refusal = |problem: String| {
            SerdesError::Schema(bounded(&format!(
                "{} needs {}, {problem}",
                referrer.display(),
                link.written
            )))
        };

        let uri = links::resolve(&current.uri, &link.uri)
            .map_err(|error| refusal(format!("but {error}")))?;
        if let Some(name) = [&link.written, &uri]
            .into_iter()
            .find(|name| self.provided.contains(*name))
        {
            current.add(name.clone(), None);
            return Ok(None);
        }

        if self.schema_type == SchemaType::Protobuf && protobuf::is_built_in(&link.written) {
            return Ok(None);
        }

        let (name, path) = self.find(&link, &uri, &referrer).map_err(refusal)?;
        if path == referrer && self.schema_type == SchemaType::Json {
            current.own.push(link);
            return Ok(None);
        }

        if path == referrer || above.iter().any(|open| open.document.path == path) {
            return Err(refusal(
                "which needs it in turn (a circular import); a registry cannot hold schemas that \
                 refer to each other"
                    .to_owned(),
            ));
        }

        if let Some(&position) = self.positions.get(&(name.clone(), path.clone())) {
            current.link(link, name, position);
            return Ok(None);
        }

        let subject = self.subject(&name, &path, &uri).map_err(refusal)?;
        let text = read_import(&path)?;
        if self.imports.len() + above.len() >= limits::DEPENDENCIES
            || self.bytes + text.len() > limits::TOTAL_BYTES
        {
            return Err(refusal(format!(
                "which exceeds {} files or {} bytes",
                limits::DEPENDENCIES,
                limits::TOTAL_BYTES
            )));
        }

        let open = self.open(
            path,
            Import {
                name,
                subject,
                text,
                needs: Vec::new(),
            },
        )?;

        Ok(Some(OpenFile {
            reached_by: link,
            uri: if is_absolute(&uri) {
                uri
            } else {
                String::new()
            },
            ..open
        }))
    }

    /// Resolves a reference to its import name and file.
    fn find(
        &mut self,
        link: &ExternalRef,
        uri: &str,
        referrer: &Path,
    ) -> Result<(String, PathBuf), String> {
        let folders = &self.folders;
        let as_written = |path: PathBuf| (link.written.clone(), path);
        let found = match self.schema_type {
            SchemaType::Avro => self.avro_files.find(folders, &link.written, &self.files)?,
            SchemaType::Json => self
                .json_files
                .find(folders, link, uri, referrer)?
                .map(as_written),
            SchemaType::Protobuf => folders
                .roots
                .iter()
                .find_map(|root| folders.resolve_inside(&root.join(&link.written)))
                .map(as_written),
        };

        found.ok_or_else(|| {
            let roots: Vec<String> = folders
                .roots
                .iter()
                .map(|root| root.display().to_string())
                .collect();
            format!(
                "which is not in {}; name its folder as an include folder",
                roots.join(" or ")
            )
        })
    }

    /// Chooses a unique subject name for an imported file.
    fn subject(&mut self, name: &str, path: &Path, uri: &str) -> Result<String, String> {
        let choices = match (self.schema_type, self.subjects.get(path)) {
            (SchemaType::Json, Some(subject)) => return Ok(subject.clone()),
            (SchemaType::Json, None) => self.json_files.subjects(&self.folders, path, uri),
            _ => vec![name.to_owned()],
        };

        let Some(subject) = choices
            .into_iter()
            .find(|subject| self.files.get(subject).is_none_or(|other| other == path))
        else {
            let other = self
                .files
                .get(name)
                .map_or(Path::new("another file"), PathBuf::as_path);
            return Err(format!(
                "but that name stands for both {} and {}",
                other.display(),
                path.display()
            ));
        };

        self.files.insert(subject.clone(), path.to_owned());
        self.subjects.insert(path.to_owned(), subject.clone());
        Ok(subject)
    }

    /// Adjusts a JSON Schema's text and references so that a registry resolves them correctly.
    fn close(&mut self, open: &mut OpenFile) -> Result<()> {
        if self.schema_type != SchemaType::Json {
            return Ok(());
        }

        let OpenFile {
            import,
            document,
            own,
            ..
        } = open;
        let refusal = |problem: String| invalid_schema(problem).about(document.path.display());

        if !own.is_empty() {
            import.text = links::localize_self_refs(&import.text, own)
                .map_err(|error| refusal(error.to_string()))?
                .into();
        }

        let mut check = ShadowingCheck {
            top: document,
            imports: &self.imports,
            documents: &self.documents,
            steps: &mut self.steps,
        };
        import.needs = check
            .references(std::mem::take(&mut import.needs))
            .map_err(refusal)?;
        Ok(())
    }
}
