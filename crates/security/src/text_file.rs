//! Reads the small text files that SASL properties name, in whatever encoding an editor saved them.

use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use ottla_wire::common::text;

const MAX_BYTES: u64 = 16 << 20;

pub(crate) fn read(path: &Path) -> Result<String, String> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(MAX_BYTES + 1).read_to_end(&mut bytes)) {
        Ok(len) if len as u64 > MAX_BYTES => Err(format!("{} is larger than {} MiB", path.display(), MAX_BYTES >> 20)),
        Ok(_) => Ok(text::decode(&bytes).into_owned()),
        Err(error) => Err(format!("cannot read {}: {error}", path.display())),
    }
}

/// Returns the path of a `file:` URL, or `None` for any other text.
pub(crate) fn path_of_url(url: &str) -> Option<PathBuf> {
    let (_, path) = url.split_once(':').filter(|(scheme, _)| scheme.eq_ignore_ascii_case("file"))?;
    let mut parts = path.strip_prefix("//localhost").or(path.strip_prefix("//")).unwrap_or(path).split('%');
    let mut bytes = Vec::from(parts.next()?);
    for part in parts {
        let escaped = part.split_at_checked(2).and_then(|(hex, rest)| Some((u8::from_str_radix(hex, 16).ok()?, rest)));
        let (byte, rest) = escaped.unwrap_or((b'%', part));
        bytes.push(byte);
        bytes.extend(rest.bytes());
    }
    Some(String::from_utf8_lossy(&bytes).into_owned().into())
}
