//! Reads the properties of a client from a file.

use std::collections::BTreeMap;

use crate::common::properties::{self, PropertiesFile};
use crate::connect_error::ConnectError;

/// The properties that tell an admin client where to connect first.
pub(crate) const BOOTSTRAP_PROPERTIES: [&str; 3] = ["bootstrap.servers", "metadata.broker.list", "bootstrap.controllers"];

/// Reads a properties file without printing warnings.
pub fn read_properties(path: &str) -> Result<BTreeMap<String, String>, ConnectError> {
    Ok(read_file(path)?.properties)
}

pub(crate) fn read_file(path: &str) -> Result<PropertiesFile, ConnectError> {
    // This reports the same error as Java for a directory, which can be opened but not read.
    let bytes = std::fs::read(path).map_err(|source| ConnectError::File { path: path.to_owned(), source })?;
    properties::read(&bytes).map_err(|source| ConnectError::Malformed { path: path.to_owned(), source })
}
