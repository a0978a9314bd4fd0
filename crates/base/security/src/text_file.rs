//! Reads the small text files that configs refer to, such as tokens and password files.

use std::borrow::Cow;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use ottla_wire::common::{properties, text};

use crate::percent;

const MAX_BYTES: u64 = 16 << 20;

/// Reads a file in UTF-8, or with a byte order mark.
pub fn read_text(path: &Path) -> Result<String, String> {
    text::decode(&read_bytes(path)?)
        .map(Cow::into_owned)
        .map_err(|error| format!("{}: {error}", path.display()))
}

/// Reads the text of a properties file, which may also be in Latin-1, as Java expects.
pub fn read_properties_text(path: &Path) -> Result<String, String> {
    properties::to_text(&read_bytes(path)?).map_err(|error| format!("{}: {error}", path.display()))
}

fn read_bytes(path: &Path) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes)) {
        Ok(len) if len as u64 > MAX_BYTES => Err(format!(
            "{} is larger than {} MiB",
            path.display(),
            MAX_BYTES >> 20
        )),
        Ok(_) => Ok(bytes),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

/// Returns the path of a `file:` URL, or `None` for any other text.
pub(crate) fn path_of_url(url: &str) -> Option<PathBuf> {
    let (_, path) = url
        .split_once(':')
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("file"))?;
    let path = path
        .strip_prefix("//localhost")
        .or(path.strip_prefix("//"))
        .unwrap_or(path);

    // The path of `file:///C:/token` is `C:/token`.
    let has_drive = cfg!(windows) && matches!(path.as_bytes(), [b'/', _, b':', ..]);
    Some(percent::decode(&path[usize::from(has_drive)..]).into())
}
