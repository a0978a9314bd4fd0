//! Reads and searches the directories on a schema's import path.

use std::collections::{HashSet, VecDeque};
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::Read;
use std::path::{Path, PathBuf};

use ottla_schema::limits;
use ottla_wire::common::text;

use crate::error::{Result, SerdesError};

/// The maximum number of directory entries that one recursive search lists.
const MAX_SEARCH_ENTRIES: usize = if cfg!(test) { 200 } else { 100_000 };
const MAX_SEARCH_BYTES: u64 = 256 << 20;

/// Reads a text file in UTF-8, or with a byte order mark.
pub(super) fn read_text(path: &Path) -> Result<String> {
    text::decode(&read_bytes(path)?)
        .map(|text| with_line_feeds(&text))
        .map_err(|error| SerdesError::Schema(format!("{}: {error}", path.display())))
}

/// Normalizes line endings, or CRLF in a comment would change the schema id.
fn with_line_feeds(text: &str) -> String {
    text::lines(text).collect::<Vec<_>>().join("\n")
}

fn read_bytes(path: &Path) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| {
        file.take(limits::TEXT_BYTES as u64 + 1)
            .read_to_end(&mut bytes)
    }) {
        Ok(length) if length > limits::TEXT_BYTES => Err(SerdesError::Schema(format!(
            "{} is larger than {} bytes",
            path.display(),
            limits::TEXT_BYTES
        ))),
        Ok(_) => Ok(bytes),
        Err(error) => Err(SerdesError::Config(format!(
            "cannot read {}: {error}",
            path.display()
        ))),
    }
}

pub(super) fn extension(path: &Path) -> String {
    path.extension()
        .unwrap_or_default()
        .to_string_lossy()
        .to_ascii_lowercase()
}

pub(super) fn canonicalize_folder(folder: &Path) -> Result<PathBuf> {
    fs::canonicalize(folder)
        .map_err(|error| SerdesError::Config(format!("cannot read {}: {error}", folder.display())))
}

pub(super) fn parent_folder(path: &Path) -> Result<PathBuf> {
    canonicalize_folder(
        path.parent()
            .filter(|folder| !folder.as_os_str().is_empty())
            .unwrap_or(Path::new(".")),
    )
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchDepth {
    Folders,
    Subfolders,
}

/// The import search path. All paths are canonical.
pub(super) struct ImportFolders {
    /// The search order, as in protoc: the include directories, then the schema file's directory.
    pub(super) roots: Vec<PathBuf>,
    /// The subdirectories excluded from searches.
    pub(super) skipped: Vec<PathBuf>,
    /// A root directory that is searched non-recursively.
    pub(super) flat: Option<PathBuf>,
}

impl ImportFolders {
    /// Returns the canonical path, if it is a regular file inside an import directory.
    pub(super) fn resolve_inside(&self, path: &Path) -> Option<PathBuf> {
        fs::canonicalize(path).ok().filter(|path| {
            self.roots.iter().any(|folder| path.starts_with(folder)) && path.is_file()
        })
    }

    /// Calls `visit` with the path, text and search depth of each file with the `wanted` extension.
    /// It also gets a content hash, to detect duplicates such as build output.
    pub(super) fn search(
        &self,
        wanted: &str,
        reach: SearchDepth,
        mut visit: impl FnMut(PathBuf, &str, SearchDepth, u64),
    ) -> Result<(), String> {
        let hasher = RandomState::new();
        let mut bytes = 0;
        for (path, found_in) in self.list(wanted, reach)? {
            // Skip unreadable or oversized files, since the schema may not need them.
            let Some(size) = fs::metadata(&path)
                .ok()
                .map(|file| file.len())
                .filter(|size| *size <= limits::TEXT_BYTES as u64)
            else {
                continue;
            };

            bytes += size;
            if bytes > MAX_SEARCH_BYTES {
                return Err(format!(
                    "the .{wanted} files to search have more than {MAX_SEARCH_BYTES} bytes"
                ));
            }

            // A file in another encoding is found too, so that importing it reports the cause.
            if let Ok(content) = read_bytes(&path) {
                let text = with_line_feeds(&text::decode_lossy(&content));
                visit(path, &text, found_in, hasher.hash_one(&text));
            }
        }

        Ok(())
    }

    /// Lists files, nearest first. Skips linked folders, hidden folders and `node_modules`.
    fn list(
        &self,
        wanted_extension: &str,
        reach: SearchDepth,
    ) -> Result<Vec<(PathBuf, SearchDepth)>, String> {
        let mut waiting: VecDeque<(PathBuf, SearchDepth)> = self
            .roots
            .iter()
            .map(|root| (root.clone(), SearchDepth::Folders))
            .collect();
        let mut files = Vec::new();
        let mut entered = HashSet::new();
        let mut listed = 0;

        while let Some((folder, found_in)) = waiting.pop_front() {
            if !entered.insert(folder.clone()) {
                continue;
            }

            let descends = reach == SearchDepth::Subfolders && self.flat.as_ref() != Some(&folder);
            let mut own_files = Vec::new();
            let mut subfolders = Vec::new();
            for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
                listed += 1;
                if reach == SearchDepth::Subfolders && listed > MAX_SEARCH_ENTRIES {
                    return Err(format!(
                        "the folders to search have more than {MAX_SEARCH_ENTRIES} entries"
                    ));
                }

                let path = entry.path();
                let name = entry.file_name();
                if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    own_files.extend(
                        Some(path)
                            .filter(|path| extension(path) == wanted_extension)
                            .and_then(|path| self.resolve_inside(&path)),
                    );
                } else if descends
                    && !name.as_encoded_bytes().starts_with(b".")
                    && name != "node_modules"
                {
                    subfolders.extend(Some(path).filter(|path| !self.skipped.contains(path)));
                }
            }

            own_files.sort();
            subfolders.sort();
            files.extend(own_files.into_iter().map(|path| (path, found_in)));
            waiting.extend(
                subfolders
                    .into_iter()
                    .map(|path| (path, SearchDepth::Subfolders)),
            );
        }

        Ok(files)
    }
}
