//! Finds the names that an Avro schema defines and those that it takes from other schemas, which
//! has to be known before it can be parsed.

use std::collections::HashSet;

use serde_json::Value;

pub(super) const PRIMITIVES: [&str; 8] = ["null", "boolean", "int", "long", "float", "double", "bytes", "string"];

/// Full names, in the order of the text.
#[derive(Default)]
pub(crate) struct Names {
    pub(crate) defined: Vec<String>,
    pub(crate) foreign: Vec<String>,
    /// The same names as `defined`.
    own: HashSet<String>,
}

impl Names {
    /// A text that is not JSON has no names; the parser says what is wrong with it.
    pub(crate) fn of(text: &str) -> Names {
        let mut names = Names::default();
        // The JSON parser limits the depth of this recursion.
        names.visit(&serde_json::from_str(text).unwrap_or_default(), "");
        let mut seen = names.own.clone();
        names.foreign.retain(|name| seen.insert(name.clone()));
        names
    }

    fn visit(&mut self, schema: &Value, namespace: &str) {
        match schema {
            // A name without a dot may also mean a type without a namespace.
            Value::String(name) if !PRIMITIVES.contains(&name.as_str()) && !self.own.contains(name) => {
                self.foreign.push(full(name, namespace))
            }
            Value::Array(branches) => branches.iter().for_each(|branch| self.visit(branch, namespace)),
            Value::Object(_) => match schema["type"].as_str() {
                Some("array") => self.visit(&schema["items"], namespace),
                Some("map") => self.visit(&schema["values"], namespace),
                Some("record" | "error" | "enum" | "fixed") => {
                    let name = full(schema["name"].as_str().unwrap_or_default(), schema["namespace"].as_str().unwrap_or(namespace));
                    self.defined.push(name.clone());
                    self.own.insert(name.clone());
                    let namespace = name.rsplit_once('.').map_or("", |(namespace, _)| namespace);
                    schema["fields"].as_array().into_iter().flatten().for_each(|field| self.visit(&field["type"], namespace));
                }
                _ => self.visit(&schema["type"], namespace),
            },
            _ => {}
        }
    }
}

pub(super) fn full(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() { name.trim_start_matches('.').to_owned() } else { format!("{namespace}.{name}") }
}

/// Returns a name without its namespace.
pub(crate) fn simple(name: &str) -> &str {
    name.rsplit('.').next().unwrap_or(name)
}
