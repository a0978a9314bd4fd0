//! The folders from which a schema may import, and the reading and searching of their files.

use std::collections::{HashSet, VecDeque};
use std::fs::{self, File};
use std::hash::{BuildHasher, RandomState};
use std::io::Read;
use std::path::{Path, PathBuf};

use ottla_schema::limits;
use ottla_wire::common::text;
use ottla_wire::internal::SharedSort;

use crate::error::{Result, SerdesError};

/// The maximum number of directory entries that one recursive search lists.
const MAX_SEARCH_ENTRIES: usize = if cfg!(test) { 200 } else { 100_000 };
const MAX_SEARCH_BYTES: u64 = 256 << 20;

/// Returns the text of a file, in whatever encoding it was saved.
pub(super) fn read_text(path: &Path) -> Result<String> {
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

pub(super) fn extension(path: &Path) -> String {
    path.extension().unwrap_or_default().to_string_lossy().to_ascii_lowercase()
}

/// Canonicalizes a user-supplied folder path.
pub(super) fn canonicalize_folder(folder: &Path) -> Result<PathBuf> {
    fs::canonicalize(folder).map_err(|error| SerdesError::Config(format!("cannot read {}: {error}", folder.display())))
}

/// Returns the canonical path of a file's parent folder.
pub(super) fn parent_folder(path: &Path) -> Result<PathBuf> {
    canonicalize_folder(path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new(".")))
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchDepth {
    Folders,
    Subfolders,
}

/// The import search path. All paths are canonical.
pub(super) struct ImportFolders {
    /// As with protoc, the include folders come first, and then the file's own.
    pub(super) roots: Vec<PathBuf>,
    /// The subfolders that a search does not enter.
    pub(super) skipped: Vec<PathBuf>,
    /// One of the roots whose subfolders are not searched.
    pub(super) flat: Option<PathBuf>,
}

impl ImportFolders {
    /// Returns the real path of a regular file that lies in one of the folders.
    pub(super) fn resolve_inside(&self, path: &Path) -> Option<PathBuf> {
        fs::canonicalize(path).ok().filter(|path| self.roots.iter().any(|folder| path.starts_with(folder)) && path.is_file())
    }

    /// Calls `visit` with each file that has this extension, its text, and where it was found.
    /// Builds leave copies around, so `visit` also gets a hash that all files of one text share.
    pub(super) fn search(&self, wanted: &str, reach: SearchDepth, mut visit: impl FnMut(PathBuf, &str, SearchDepth, u64)) -> Result<(), String> {
        let (hasher, mut bytes) = (RandomState::new(), 0);
        for (path, found_in) in self.list(wanted, reach)? {
            // A broken file that nobody needs is not an error.
            let Some(size) = fs::metadata(&path).ok().map(|file| file.len()).filter(|size| *size <= limits::TEXT_BYTES as u64) else {
                continue;
            };
            bytes += size;
            if bytes > MAX_SEARCH_BYTES {
                return Err(format!("the .{wanted} files to search have more than {MAX_SEARCH_BYTES} bytes"));
            }
            if let Ok(text) = read_text(&path) {
                visit(path, &text, found_in, hasher.hash_one(&text));
            }
        }
        Ok(())
    }

    /// Lists files, nearest first. Skips linked folders, hidden folders and `node_modules`.
    fn list(&self, wanted: &str, reach: SearchDepth) -> Result<Vec<(PathBuf, SearchDepth)>, String> {
        let mut waiting: VecDeque<(PathBuf, SearchDepth)> = self.roots.iter().map(|root| (root.clone(), SearchDepth::Folders)).collect();
        let (mut files, mut entered, mut listed) = (Vec::new(), HashSet::new(), 0);
        while let Some((folder, found_in)) = waiting.pop_front() {
            if !entered.insert(folder.clone()) {
                continue;
            }
            let descends = reach == SearchDepth::Subfolders && self.flat.as_ref() != Some(&folder);
            let (mut here, mut below) = (Vec::new(), Vec::new());
            for entry in fs::read_dir(&folder).into_iter().flatten().flatten() {
                listed += 1;
                if reach == SearchDepth::Subfolders && listed > MAX_SEARCH_ENTRIES {
                    return Err(format!("the folders to search have more than {MAX_SEARCH_ENTRIES} entries"));
                }
                let (path, name) = (entry.path(), entry.file_name());
                if !entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                    here.extend(Some(path).filter(|path| extension(path) == wanted).and_then(|path| self.resolve_inside(&path)));
                } else if descends && !name.as_encoded_bytes().starts_with(b".") && name != "node_modules" {
                    below.extend(Some(path).filter(|path| !self.skipped.contains(path)));
                }
            }
            here.shared_sort();
            below.shared_sort();
            files.extend(here.into_iter().map(|path| (path, found_in)));
            waiting.extend(below.into_iter().map(|path| (path, SearchDepth::Subfolders)));
        }
        Ok(files)
    }
}
