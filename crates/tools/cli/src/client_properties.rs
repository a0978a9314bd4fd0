//! Reads the properties of a client from a file.

use std::collections::BTreeMap;

use ottla_security::http::split_urls;
use ottla_wire::common::properties::{self, PropertiesFile};
use parking_lot::Mutex;

use crate::connect_error::ConnectError;

pub(crate) const BOOTSTRAP_PROPERTIES: [&str; 3] = [
    "bootstrap.servers",
    "metadata.broker.list",
    "bootstrap.controllers",
];

/// Reads a properties file without printing warnings.
pub fn read_properties(path: &str) -> Result<BTreeMap<String, String>, ConnectError> {
    Ok(read_file(path)?.properties)
}

/// Reads a file. Pipes such as `<(…)` are cached, because both the client and the schema registry
/// lookup read the same path.
fn read_bytes(path: &str) -> std::io::Result<Vec<u8>> {
    static PIPE_CACHE: Mutex<BTreeMap<String, Vec<u8>>> = Mutex::new(BTreeMap::new());
    let mut pipes = PIPE_CACHE.lock();
    if let Some(bytes) = pipes.get(path) {
        return Ok(bytes.clone());
    }
    let bytes = std::fs::read(path)?;
    if !std::path::Path::new(path).is_file() {
        pipes.insert(path.to_owned(), bytes.clone());
    }
    Ok(bytes)
}

pub(crate) fn read_file(path: &str) -> Result<PropertiesFile, ConnectError> {
    // For a directory, this produces the same error as Java: open succeeds but read fails.
    let bytes = read_bytes(path).map_err(|source| ConnectError::File {
        path: path.to_owned(),
        source,
    })?;
    let mut file = properties::read(&bytes).map_err(|source| ConnectError::Malformed {
        path: path.to_owned(),
        source,
    })?;
    // Files for librdkafka, and those that earlier releases wrote, name services in comments.
    for (key, urls) in String::from_utf8_lossy(&bytes)
        .lines()
        .filter_map(|line| line.strip_prefix("#! ottla.")?.split_once('='))
    {
        // Earlier releases wrote one URL first, and then the list that extends it.
        let stored = file.properties.entry(format!("ottla.{key}"));
        let stored = stored.or_insert_with(|| urls.to_owned());
        if split_urls(urls).contains(&stored.as_str()) {
            *stored = urls.to_owned();
        }
    }
    Ok(file)
}
