//! The Protobuf or Avro schema file of a request, with the files that it imports.

use std::path::Path;
use std::sync::Arc;

use ottla_schema::avro::scan_names;
use ottla_schema::protobuf::outline::all_messages;
use ottla_schema::{Dependency, Schema, SchemaType, Strictness, protobuf};
use ottla_wire::common::text::without_mark;
use serde_json::Value;

use crate::fields::{Fields, array_or_empty, invalid_field};
use crate::problem::{Cause, Result};

const MAX_IMPORTS: usize = 100;

/// A schema, and the name of a message if it is Protobuf.
type SchemaFile = (Arc<dyn Schema>, Option<String>);

/// An uploaded file that no other file has imported yet.
struct Upload<'a> {
    /// The names by which it can be imported: its file name, or the Avro types that it defines.
    names: Vec<String>,
    text: &'a str,
}

/// Parses `{text, message, imports: [{name, text}]}`. Returns `None` if there is no text.
pub(crate) fn read_schema_file(file: &Value) -> Result<Option<SchemaFile>> {
    let Some(text) = file.maybe_text("text")?.map(without_mark) else {
        return Ok(None);
    };
    let is_avro = text.trim_start().starts_with(['{', '[', '"']);
    let (schema_type, extension) = if is_avro {
        (SchemaType::Avro, "avsc")
    } else {
        (SchemaType::Protobuf, "proto")
    };

    let imports = array_or_empty(&file["imports"]);
    if imports.len() > MAX_IMPORTS {
        return Err(invalid_field("imports", "at most 100 files"));
    }
    let upload = |import| read_upload(import, is_avro);
    let mut uploads: Vec<Upload<'_>> = imports.iter().map(upload).collect::<Result<_>>()?;
    let mut dependencies = Vec::new();
    add_imports(text, is_avro, &mut uploads, &mut dependencies);

    let schema = ottla_schema::parse(schema_type, text, &dependencies, Strictness::New).map_err(
        |error| Cause::Invalid.because(format!("the .{extension} file is not valid: {error}")),
    )?;
    let message = (!is_avro)
        .then(|| choose_message(&*schema, file))
        .transpose()?;
    Ok(Some((schema, message)))
}

fn read_upload(import: &Value, is_avro: bool) -> Result<Upload<'_>> {
    let text = without_mark(import.text("text")?);
    let names = if is_avro {
        scan_names(text).defined
    } else {
        vec![import.name("name")?.to_owned()]
    };
    Ok(Upload { names, text })
}

/// Moves the files that `text` needs from `uploads` to `found`, in dependency order. The parser
/// reports those that are missing.
fn add_imports(
    text: &str,
    is_avro: bool,
    uploads: &mut Vec<Upload<'_>>,
    found: &mut Vec<Dependency>,
) {
    let wanted = if is_avro {
        scan_names(text).foreign
    } else {
        protobuf::imports(text).unwrap_or_default()
    };

    for name in wanted {
        // A browser does not tell the folder of a file.
        let is_wanted = |own: &String| Path::new(&name).ends_with(own);
        let position = uploads
            .iter()
            .position(|upload| upload.names.iter().any(is_wanted));
        if let Some(position) = position.filter(|_| !protobuf::is_built_in(&name)) {
            let text = uploads.remove(position).text;
            add_imports(text, is_avro, uploads, found);
            found.push(Dependency {
                name,
                text: text.into(),
            });
        }
    }
}

fn choose_message(schema: &dyn Schema, file: &Value) -> Result<String> {
    let top_level_names: Vec<String> = all_messages(schema)
        .into_iter()
        .filter(|(path, _)| path.len() == 1)
        .map(|(_, name)| name)
        .collect();

    match (file.maybe_name("message")?, &top_level_names[..]) {
        (Some(name), _) => Ok(name.to_owned()),
        (None, [only]) => Ok(only.clone()),
        (None, []) => Err(Cause::Invalid.because("the .proto file has no message")),
        _ => Err(Cause::Invalid
            .because("the .proto file has several messages")
            .advise(format!("choose one of {}", top_level_names.join(", ")))),
    }
}
