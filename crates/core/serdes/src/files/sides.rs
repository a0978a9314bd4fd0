//! Loads two versions of a schema from separate directory trees, each with its own imports.
//!
//! Invariant: it is an error if both versions import the same file while the other tree has a
//! different copy. The comparison would miss every change in that file.

use std::path::{Component, Path, PathBuf};

use super::SchemaFile;
use super::folders::{ImportFolders, canonicalize_folder, parent_folder, read_text};
use crate::entities::References;
use crate::error::Result;
use crate::local::LocalSchema;

/// One version of a schema, with its imports.
pub struct Side {
    pub schema: LocalSchema,
    folder: PathBuf,
    files: Vec<PathBuf>,
}

/// A file that two versions both import.
#[derive(Debug, PartialEq, Eq)]
pub struct SharedFile {
    pub path: PathBuf,
    /// A file with different content at the same relative path in the other version's tree.
    pub twin: Option<PathBuf>,
}

impl Side {
    /// Loads a file. Include folders in the trees of `others` are mapped into the file's own tree.
    pub fn load(file: &SchemaFile, includes: &[PathBuf], others: &[&SchemaFile]) -> Result<Side> {
        let folder = parent_folder(&file.path)?;
        let mut all_trees = Vec::new();
        for other in others {
            all_trees.extend(VersionRoots::from_paths(
                &folder,
                &parent_folder(&other.path)?,
            ));
        }

        let mut roots = Vec::new();
        // The include folders that lie in another version's tree.
        let mut foreign = Vec::new();
        for include in includes {
            let include = canonicalize_folder(include)?;
            let counterparts: Vec<PathBuf> = all_trees
                .iter()
                .filter_map(|trees| trees.counterpart(&include))
                .collect();

            if counterparts.is_empty() {
                roots.push(include);
            } else {
                roots.extend(
                    counterparts
                        .iter()
                        .find_map(|counterpart| canonicalize_folder(counterpart).ok()),
                );
                foreign.push(include);
            }
        }

        // Do not search the subfolders of a lone file in a folder such as /tmp.
        let flat = (!foreign.is_empty() && !roots.contains(&folder)).then(|| folder.clone());
        roots.push(folder.clone());

        let skipped: Vec<PathBuf> = all_trees.into_iter().map(|trees| trees.other).collect();
        let load = |roots: Vec<PathBuf>| {
            file.load_from(
                ImportFolders {
                    roots,
                    skipped: skipped.clone(),
                    flat: flat.clone(),
                },
                References::default(),
            )
        };

        let (schema, files) = match load(roots.clone()) {
            // Fall back to the other tree, in case this version was saved without its imports.
            Err(error) if !foreign.is_empty() => load([roots, foreign].concat()).map_err(|_| error),
            loaded => loaded,
        }?;
        Ok(Side {
            schema,
            folder,
            files,
        })
    }

    /// Returns the files that belong to one version's tree but are imported by both versions. If
    /// both versions are in the same directory, sharing is considered intentional.
    pub fn shared_with(&self, other: &Side) -> Vec<SharedFile> {
        let Some(trees) = VersionRoots::from_paths(&self.folder, &other.folder) else {
            return Vec::new();
        };

        let mut shared = Vec::new();
        for path in self.files.iter().filter(|path| other.files.contains(path)) {
            let is_mine = trees.is_in_own_tree(path);
            let is_owned = is_mine || path.starts_with(&trees.other);
            let (home, away) = if is_mine || !is_owned {
                (self, other)
            } else {
                (other, self)
            };
            // The file at the same relative path in the other version's tree.
            let twin = rebase_path(path, &home.folder, &away.folder)
                .filter(|twin| twin != path && twin.is_file());

            match twin {
                Some(twin) if read_text(&twin) == read_text(path) => {}
                None if !is_owned => {}
                twin => shared.push(SharedFile {
                    path: path.clone(),
                    twin,
                }),
            }
        }

        shared
    }
}

/// The folders at which the paths of two files diverge, such as `new` and `old` for
/// `new/shop/a.proto` and `old/shop/a.proto`. They may be nested.
struct VersionRoots {
    own: PathBuf,
    other: PathBuf,
}

impl VersionRoots {
    fn from_paths(own: &Path, other: &Path) -> Option<VersionRoots> {
        let mut trees = VersionRoots {
            own: own.to_owned(),
            other: other.to_owned(),
        };
        while trees.own.file_name().is_some() && trees.own.file_name() == trees.other.file_name() {
            trees.own.pop();
            trees.other.pop();
        }
        (own != other).then_some(trees)
    }

    fn is_in_own_tree(&self, path: &Path) -> bool {
        path.starts_with(&self.own)
            && !(path.starts_with(&self.other) && self.other.starts_with(&self.own))
    }

    /// Maps a path in the other tree to this tree.
    fn counterpart(&self, path: &Path) -> Option<PathBuf> {
        Some(
            self.own.join(
                path.strip_prefix(&self.other)
                    .ok()
                    .filter(|_| !self.is_in_own_tree(path))?,
            ),
        )
    }
}

fn rebase_path(path: &Path, from: &Path, to: &Path) -> Option<PathBuf> {
    let (up, below) = from
        .ancestors()
        .enumerate()
        .find_map(|(up, common)| Some((up, path.strip_prefix(common).ok()?)))?;
    let way: PathBuf = std::iter::repeat_n(Component::ParentDir, up).collect();
    std::fs::canonicalize(to.join(way).join(below)).ok()
}
