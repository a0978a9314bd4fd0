//! Finds the `.avsc` file that defines an Avro type. Avro references are type names, not paths.

use std::collections::HashMap;
use std::path::PathBuf;

use ottla_schema::avro::scan_names;
use ottla_schema::avro::types::strip_namespace;

use super::folders::{ImportFolders, SearchDepth};

/// An index of the `.avsc` files in the search folders, built when a name is first unresolved.
#[derive(Default)]
pub(super) struct AvroFiles {
    files: Vec<AvroFile>,
    /// The files that define each name.
    definers: HashMap<String, Vec<usize>>,
    searched: Option<SearchDepth>,
}

struct AvroFile {
    path: PathBuf,
    /// The first type name that the file defines.
    name: String,
    is_in_subfolder: bool,
    text_hash: u64,
}

impl AvroFiles {
    /// Returns the import name and file that define `wanted`. `opened` has the imports so far.
    pub(super) fn find(
        &mut self,
        folders: &ImportFolders,
        wanted: &str,
        opened: &HashMap<String, PathBuf>,
    ) -> Result<Option<(String, PathBuf)>, String> {
        if self.searched.is_none() {
            self.search(folders, SearchDepth::Folders)
                .map_err(|limit| {
                    format!(
                        "but {limit}; correct the name, or move the schemas to a smaller folder"
                    )
                })?;
        }

        if self.searched == Some(SearchDepth::Folders) && !self.definers.contains_key(wanted) {
            let advice = "correct the name, or name its folder as an include folder";
            self.search(folders, SearchDepth::Subfolders)
                .map_err(|limit| {
                    format!("which no file at the top of a folder defines, and {limit}; {advice}")
                })?;
        }

        let mut files: Vec<&AvroFile> = self
            .definers
            .get(wanted)
            .into_iter()
            .flatten()
            .map(|index| &self.files[*index])
            .collect();

        // The highest rank wins. Files of equal rank are ambiguous, unless their text is the same.
        let rank = |file: &AvroFile| {
            let stem = file.path.file_stem().unwrap_or_default();
            let is_named_so = stem.eq_ignore_ascii_case(wanted)
                || stem.eq_ignore_ascii_case(strip_namespace(wanted));
            (
                opened.get(&file.name) == Some(&file.path),
                !file.is_in_subfolder,
                file.name == wanted,
                is_named_so,
            )
        };

        let best = files.iter().map(|file| rank(file)).max();
        files.retain(|file| Some(rank(file)) == best);
        files.dedup_by_key(|file| file.text_hash);

        match files[..] {
            [] => Ok(None),
            [file] => Ok(Some((file.name.clone(), file.path.clone()))),
            [first, second, ..] => {
                let advice = if first.is_in_subfolder {
                    "name the folder of the right one as an include folder".to_owned()
                } else {
                    format!("call only the right file {}.avsc", strip_namespace(wanted))
                };
                Err(format!(
                    "which both {} and {} define; {advice}",
                    first.path.display(),
                    second.path.display()
                ))
            }
        }
    }

    /// Rebuilds the index of `.avsc` files and of the types that each one defines.
    fn search(&mut self, folders: &ImportFolders, reach: SearchDepth) -> Result<(), String> {
        *self = AvroFiles {
            searched: Some(reach),
            ..AvroFiles::default()
        };

        folders.search("avsc", reach, |path, text, found_in, text_hash| {
            let defined = scan_names(text).defined;
            let Some(name) = defined.first().cloned() else {
                return;
            };

            let index = self.files.len();
            self.files.push(AvroFile {
                path,
                name,
                is_in_subfolder: found_in == SearchDepth::Subfolders,
                text_hash,
            });

            for name in defined {
                let definers = self.definers.entry(name).or_default();
                if definers.last() != Some(&index) {
                    definers.push(index);
                }
            }
        })
    }
}
