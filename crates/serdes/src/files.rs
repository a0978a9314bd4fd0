//! Loads a schema from a file, with the files that it imports or refers to.
//!
//! Invariant: a schema can make this module open only regular files below its own folder and the
//! include folders. A URL is never fetched.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use ottla_schema::{SchemaType, json, limits, protobuf};
use ottla_wire::common::text;

use crate::avro::names::{self, Names};
use crate::entities::References;
use crate::error::{Result, SerdesError, excerpt, invalid_schema};
use crate::local::{Import, LocalSchema};

/// Returns the text of a schema's file, in whatever encoding it was saved.
fn read_schema_file(path: &Path) -> Result<String> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(limits::TEXT_BYTES as u64 + 1).read_to_end(&mut bytes)) {
        Ok(length) if length > limits::TEXT_BYTES => {
            Err(SerdesError::Schema(format!("{} is larger than {} bytes", path.display(), limits::TEXT_BYTES)))
        }
        // With other line ends, a comment would give the same schema another id.
        Ok(_) => Ok(text::lines(&text::decode(&bytes)).collect::<Vec<_>>().join("\n")),
        Err(error) => Err(SerdesError::Config(format!("cannot read {}: {error}", path.display()))),
    }
}

/// Loads a schema. Without `schema_type`, the file's extension or its text decides. Names that are
/// among `registered` are not looked for in files.
pub fn load_schema(path: &Path, schema_type: Option<SchemaType>, includes: &[PathBuf], registered: References) -> Result<LocalSchema> {
    let text: Arc<str> = read_schema_file(path)?.into();
    let schema_type = schema_type.unwrap_or_else(|| guess_type(path, &text));
    let own_folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let canonical =
        |folder: &Path| fs::canonicalize(folder).map_err(|error| SerdesError::Config(format!("cannot read {}: {error}", folder.display())));
    let mut folders = includes.iter().map(|folder| canonical(folder)).collect::<Result<Vec<_>>>()?;
    // As with protoc, the include folders come first.
    folders.push(canonical(own_folder)?);
    let mut provided: HashSet<String> = registered.dependencies.iter().map(|dependency| dependency.name.clone()).collect();
    if schema_type == SchemaType::Avro {
        provided.extend(registered.dependencies.iter().flat_map(|dependency| Names::of(&dependency.text).defined));
    }
    let mut loader = Loader { schema_type, folders, provided, opened: HashMap::new(), avro_files: None };
    let (needs, imports) = loader.load(fs::canonicalize(path).unwrap_or_else(|_| path.to_owned()), &text)?;
    LocalSchema::with_imports(schema_type, text, needs, imports, registered).map_err(|error| error.about(path.display()))
}

fn guess_type(path: &Path, text: &str) -> SchemaType {
    match extension(path).as_str() {
        "avsc" | "avro" => return SchemaType::Avro,
        "proto" => return SchemaType::Protobuf,
        "json" => {}
        _ if !text.trim_start().starts_with(['{', '[', '"']) => return SchemaType::Protobuf,
        _ => {}
    }
    // People save Avro schemas as `.json` too.
    let json: serde_json::Value = serde_json::from_str(text).unwrap_or_default();
    let is_avro = match json["type"].as_str() {
        _ if json.get("$schema").is_some() => false,
        Some("record" | "enum" | "fixed" | "map" | "int" | "long" | "float" | "double" | "bytes") => true,
        _ => json.is_array() || json.is_string(),
    };
    if is_avro { SchemaType::Avro } else { SchemaType::Json }
}

fn extension(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}

struct Loader {
    schema_type: SchemaType,
    folders: Vec<PathBuf>,
    /// The names that the registry provides.
    provided: HashSet<String>,
    /// The file of each import.
    opened: HashMap<String, PathBuf>,
    /// The Avro files in the folders, read when a name is first missing.
    avro_files: Option<Vec<AvroFile>>,
}

struct AvroFile {
    path: PathBuf,
    /// The first one is the file's own name.
    defined: Vec<String>,
}

/// A file whose imports are being loaded.
struct Open {
    path: PathBuf,
    import: Import,
    left: std::vec::IntoIter<String>,
}

impl Loader {
    /// Returns the names of the file's own imports, and all imports.
    fn load(&mut self, path: PathBuf, text: &Arc<str>) -> Result<(Vec<String>, Vec<Import>)> {
        let mut current = self.open(path, String::new(), Arc::clone(text))?;
        let (mut above, mut imports, mut bytes) = (Vec::<Open>::new(), Vec::new(), text.len());
        loop {
            let Some(wanted) = current.left.next() else {
                let Some(parent) = above.pop() else { return Ok((current.import.needs, imports)) };
                imports.push(std::mem::replace(&mut current, parent).import);
                continue;
            };
            let refusal = |problem: String| SerdesError::Schema(excerpt(&format!("{} needs {wanted}, {problem}", current.path.display())));
            if self.provided.contains(&wanted) {
                current.import.needs.push(wanted);
                continue;
            }
            if self.schema_type == SchemaType::Protobuf && protobuf::is_built_in(&wanted) {
                continue;
            }
            let (name, path) = self.find(&wanted, &current.path).map_err(refusal)?;
            if path == current.path || above.iter().any(|open| open.path == path) {
                return Err(refusal("which needs it in turn; a registry cannot hold schemas that refer to each other".to_owned()));
            }
            let earlier = self.opened.insert(name.clone(), path.clone());
            if let Some(earlier) = earlier.as_ref().filter(|earlier| **earlier != path) {
                return Err(refusal(format!("but that name stands for both {} and {}", earlier.display(), path.display())));
            }
            if !current.import.needs.contains(&name) {
                current.import.needs.push(name.clone());
            }
            if earlier.is_none() {
                let text = read_schema_file(&path)?;
                bytes += text.len();
                if self.opened.len() > limits::DEPENDENCIES || bytes > limits::TOTAL_BYTES {
                    return Err(refusal(format!("which exceeds {} files or {} bytes", limits::DEPENDENCIES, limits::TOTAL_BYTES)));
                }
                above.push(std::mem::replace(&mut current, self.open(path, name, text.into())?));
            }
        }
    }

    fn open(&self, path: PathBuf, name: String, text: Arc<str>) -> Result<Open> {
        let wanted = match self.schema_type {
            SchemaType::Avro => Ok(Names::of(&text).foreign),
            SchemaType::Json => json::external_references(&text),
            SchemaType::Protobuf => protobuf::imports(&text),
        };
        let left = wanted.map_err(|error| invalid_schema(error).about(path.display()))?.into_iter();
        Ok(Open { path, import: Import { name, text, needs: Vec::new() }, left })
    }

    /// Returns the name of the import that provides `wanted`, and its file.
    fn find(&mut self, wanted: &str, referrer: &Path) -> Result<(String, PathBuf), String> {
        let found = match self.schema_type {
            SchemaType::Avro => self.find_type(wanted)?,
            SchemaType::Protobuf => {
                self.folders.iter().find_map(|folder| self.confined(&folder.join(wanted))).map(|path| (wanted.to_owned(), path))
            }
            SchemaType::Json => {
                // A URL stands for the local file with its last name.
                let relative = if wanted.contains("://") { wanted.rsplit('/').next().unwrap_or(wanted) } else { wanted };
                let mut folders = referrer.parent().into_iter().chain(self.folders.iter().map(PathBuf::as_path));
                folders.find_map(|folder| self.confined(&folder.join(relative))).map(|path| (wanted.to_owned(), path))
            }
        };
        found.ok_or_else(|| {
            let folders: Vec<String> = self.folders.iter().map(|folder| folder.display().to_string()).collect();
            format!("which is not in {}; name its folder as an include folder", folders.join(" or "))
        })
    }

    /// Returns the real path of a regular file that lies in one of the folders.
    fn confined(&self, path: &Path) -> Option<PathBuf> {
        fs::canonicalize(path).ok().filter(|path| self.folders.iter().any(|folder| path.starts_with(folder)) && path.is_file())
    }

    fn find_type(&mut self, wanted: &str) -> Result<Option<(String, PathBuf)>, String> {
        if self.avro_files.is_none() {
            self.avro_files = Some(self.read_avro_files()?);
        }
        let mut files: Vec<&AvroFile> =
            self.avro_files.iter().flatten().filter(|file| file.defined.iter().any(|name| name == wanted)).collect();
        let is_named_so = |file: &AvroFile| {
            let stem = file.path.file_stem().unwrap_or_default();
            stem.eq_ignore_ascii_case(wanted) || stem.eq_ignore_ascii_case(names::simple(wanted))
        };
        let rank = |file: &AvroFile| (self.opened.get(&file.defined[0]) == Some(&file.path), file.defined[0] == wanted, is_named_so(file));
        let best = files.iter().map(|file| rank(file)).max();
        files.retain(|file| Some(rank(file)) == best);
        match files[..] {
            [] => Ok(None),
            [file] => Ok(Some((file.defined[0].clone(), file.path.clone()))),
            [first, second, ..] => Err(format!(
                "which both {} and {} define; call the right file {}.avsc",
                first.path.display(),
                second.path.display(),
                names::simple(wanted)
            )),
        }
    }

    /// Reads the `.avsc` files in the folders, but not in the folders below them.
    fn read_avro_files(&self) -> Result<Vec<AvroFile>, String> {
        let entries = self.folders.iter().filter_map(|folder| fs::read_dir(folder).ok()).flatten().flatten().map(|entry| entry.path());
        let mut paths: Vec<PathBuf> = entries.filter(|path| extension(path) == "avsc").filter_map(|path| self.confined(&path)).collect();
        paths.sort();
        paths.dedup();
        let (mut files, mut bytes) = (Vec::new(), 0);
        for path in paths {
            // A broken file that nobody needs is not an error.
            let text = read_schema_file(&path).unwrap_or_default();
            bytes += text.len();
            if bytes > SEARCHED_BYTES {
                return Err(format!("but the .avsc files to search have more than {SEARCHED_BYTES} bytes"));
            }
            files.push(AvroFile { path, defined: Names::of(&text).defined });
        }
        Ok(files)
    }
}

const SEARCHED_BYTES: usize = 256 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes the files, loads the first one, and returns the names of its imports.
    fn imports(files: &[(&str, &str)], includes: &[&str]) -> Result<Vec<String>, String> {
        let folder = tempfile::tempdir().unwrap();
        for (name, text) in files {
            let path = folder.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            let saved = format!("\u{feff}{}", text.replace('\n', "\r\n"));
            fs::write(path, saved.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).unwrap();
        }
        let includes: Vec<PathBuf> = includes.iter().map(|name| folder.path().join(name)).collect();
        let schema = load_schema(&folder.path().join(files[0].0), None, &includes, References::default());
        schema
            .map(|schema| schema.dependencies().into_iter().map(|dependency| dependency.name).collect())
            .map_err(|error| error.to_string())
    }

    fn record(name: &str, field_type: &str) -> String {
        format!(r#"{{"type": "record", "name": "{name}", "namespace": "shop", "fields": [{{"name": "f", "type": {field_type}}}]}}"#)
    }

    #[test]
    fn an_avro_type_is_found_in_the_file_that_defines_it() {
        let (order, customer) = (record("Order", r#"["Customer", "shop.Address"]"#), record("Customer", r#""Address""#));
        let address = record("Address", r#""string""#);
        let mut files = vec![("order.json", &*order), ("c.avsc", &*customer), ("a1.avsc", &*address), ("broken.avsc", "{")];
        assert_eq!(imports(&files, &[]).unwrap(), ["shop.Address", "shop.Customer"]);
        files.push(("a2.avsc", &address));
        assert!(imports(&files, &[]).unwrap_err().ends_with("a2.avsc define; call the right file Address.avsc"));
    }

    #[test]
    fn an_import_comes_only_from_the_named_folders() {
        let order = "syntax = \"proto3\";\nimport \"money.proto\";\nimport \"google/protobuf/any.proto\";\nmessage O { M m = 1; }";
        let files = [("shop/order.proto", order), ("common/money.proto", "syntax = \"proto3\";\nmessage M {}")];
        assert_eq!(imports(&files, &["common"]).unwrap(), ["money.proto"]);
        assert!(imports(&files, &[]).unwrap_err().contains("needs money.proto, which is not in"));
        let files = [("shop/order.json", r#"{"$ref": "../other.json"}"#), ("other.json", "{}")];
        assert!(imports(&files, &[]).unwrap_err().contains("other.json, which is not in"));
    }

    #[test]
    fn files_that_need_each_other_are_refused() {
        let (a, b) = (record("A", r#""B""#), record("B", r#""A""#));
        assert!(imports(&[("a.avsc", &a), ("b.avsc", &b)], &[]).unwrap_err().contains("needs shop.A, which needs it in turn"));
    }
}
