//! Resolves each `$ref` to a file, and assigns every file one consistent reference name.
//!
//! Per the specification, a `$ref` is resolved against the enclosing `$id`s and matched to a
//! document's `$id`. Many files have a missing or wrong `$id`, so file paths are tried too.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use ottla_schema::json::links::{ExternalRef, Links, absolute_path};
use percent_encoding::percent_decode_str;

use super::folders::{ImportFolders, SearchDepth, read_text};

/// The maximum number of trailing URL segments to try as a file path.
const MAX_URL_SEGMENTS: usize = 8;

#[derive(Default)]
pub(super) struct JsonFiles {
    /// Caches each file's `$id`, or an empty string if it has none.
    ids: HashMap<PathBuf, String>,
    /// A lazily built index from `$id` to files, or the error from building it.
    by_id: Option<Result<HashMap<String, Vec<PathBuf>>, String>>,
    /// The URL that each file without an `$id` was matched to.
    assigned_urls: HashMap<PathBuf, String>,
}

impl JsonFiles {
    /// Finds the target file. `uri` is the link resolved against the referrer's URI.
    pub(super) fn find(
        &mut self,
        folders: &ImportFolders,
        link: &ExternalRef,
        uri: &str,
        referrer: &Path,
    ) -> Result<Option<PathBuf>, String> {
        // Treat `file://a.json` as relative to the referring file, as authors usually intend.
        let relative = link
            .written
            .strip_prefix("file://")
            .or(Some(link.written.as_str()).filter(|written| !is_absolute(written)));
        let by_path = relative.and_then(|relative| {
            find_by_relative_path(folders, referrer, relative)
                .into_iter()
                .next()
        });

        if let Some(path) = &by_path
            && (!is_absolute(uri)
                || !is_absolute(self.id(path))
                || matches_name(self.id(path), uri))
        {
            return Ok(by_path);
        }

        let by_suffix = find_by_url_suffix(folders, referrer, uri);
        if let Some(path) = by_suffix
            .iter()
            .find(|path| matches_name(self.id(path), uri))
        {
            return Ok(Some(path.clone()));
        }

        // A URL that merely ends in the referrer's file name is not a self-reference.
        let without_id = by_suffix
            .iter()
            .find(|path| path.as_path() != referrer && !is_absolute(self.id(path)))
            .cloned();

        match self.by_id.get_or_insert_with(|| index_by_id(folders)) {
            Ok(by_id) => match by_id
                .get(uri)
                .or_else(|| by_id.get(&format!("{uri}.json")))
                .map_or(&[][..], Vec::as_slice)
            {
                [] => {}
                [path] => return Ok(Some(path.clone())),
                [first, second, ..] => {
                    return Err(format!(
                        "but both {} and {} have that $id; change one",
                        first.display(),
                        second.display()
                    ));
                }
            },
            Err(limit) if by_path.is_none() && without_id.is_none() => {
                return Err(format!(
                    "but {limit}; correct the $ref, or move the schemas to a smaller folder"
                ));
            }
            Err(_) => {}
        }

        let by_equivalent_id = by_suffix
            .iter()
            .find(|path| path.as_path() != referrer && is_equivalent_url(self.id(path), uri))
            .cloned();
        match (by_path, without_id) {
            (Some(path), _) => Ok(Some(path)),
            (None, Some(path)) => self.assign_url(path, uri).map(Some),
            (None, None) if by_equivalent_id.is_some() => Ok(by_equivalent_id),
            (None, None) => match by_suffix.iter().find(|path| is_absolute(self.id(path))) {
                Some(path) => Err(format!(
                    "but {} has the $id {}; correct the $id or the $ref",
                    path.display(),
                    self.id(path)
                )),
                None => Ok(None),
            },
        }
    }

    /// Returns candidate subject names for a file, best first.
    pub(super) fn subjects(
        &mut self,
        folders: &ImportFolders,
        path: &Path,
        uri: &str,
    ) -> Vec<String> {
        let name = path
            .file_name()
            .unwrap_or_default()
            .to_string_lossy()
            .to_lowercase();
        let id = self.id(path);

        // Use the `$id` only if it contains the file name. Some generators reuse one for all files.
        let is_own_id = is_absolute(id)
            && !is_absolute(uri)
            && id
                .to_lowercase()
                .contains(name.split('.').next().unwrap_or_default());
        let absolute = Some(if is_own_id || matches_name(id, uri) {
            id
        } else {
            uri
        })
        .filter(|name| is_absolute(name))
        .map(str::to_owned);

        let root = folders.roots.iter().find(|root| path.starts_with(root));
        let relative = root
            .into_iter()
            .flat_map(|root| root.ancestors())
            .filter_map(|folder| path.strip_prefix(folder).ok());
        let with_slashes = |path: &Path| {
            path.iter()
                .map(|part| part.to_string_lossy())
                .collect::<Vec<_>>()
                .join("/")
        };
        absolute
            .into_iter()
            .chain(relative.map(with_slashes))
            .collect()
    }

    fn id(&mut self, path: &Path) -> &str {
        self.ids.entry(path.to_owned()).or_insert_with(|| {
            read_text(path)
                .map(|text| read_schema_id(&text))
                .unwrap_or_default()
        })
    }

    fn assign_url(&mut self, path: PathBuf, uri: &str) -> Result<PathBuf, String> {
        let earlier = self
            .assigned_urls
            .entry(path.clone())
            .or_insert_with(|| uri.to_owned());
        if is_equivalent_url(earlier, uri) {
            return Ok(path);
        }
        Err(format!(
            "but {} stands for {earlier} already; give each file its URL as $id",
            path.display()
        ))
    }
}

pub(super) fn is_absolute(uri: &str) -> bool {
    absolute_path(uri).is_some()
}

/// Compares an `$id` with a URI, allowing for servers that serve `feed.json` as `feed`.
fn matches_name(id: &str, uri: &str) -> bool {
    matches!(id.strip_prefix(uri), Some("" | ".json"))
}

/// Compares two URLs, ignoring `http` versus `https` and a trailing `.json`.
fn is_equivalent_url(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|url| {
        url.strip_prefix("https://")
            .or_else(|| url.strip_prefix("http://"))
            .unwrap_or(url)
    });
    matches_name(one, other) || matches_name(other, one)
}

fn read_schema_id(text: &str) -> String {
    // Draft 4 uses `id`, which is also a common field name.
    let may_have_id =
        text.contains("\"$id\"") || (text.contains("\"id\"") && text.contains("json-schema.org/"));
    may_have_id
        .then(|| Links::parse(text).ok())
        .flatten()
        .map(|links| links.id)
        .unwrap_or_default()
}

/// Maps each `$id` to the JSON files that declare it. Of identical files, only the first counts.
fn index_by_id(folders: &ImportFolders) -> Result<HashMap<String, Vec<PathBuf>>, String> {
    let mut by_id: HashMap<String, Vec<PathBuf>> = HashMap::new();
    let mut seen_hashes = HashSet::new();
    folders.search(
        "json",
        SearchDepth::Subfolders,
        |path, text, _, text_hash| {
            if let Some(id) = seen_hashes
                .insert(text_hash)
                .then(|| read_schema_id(text))
                .filter(|id| !id.is_empty())
            {
                by_id.entry(id).or_default().push(path);
            }
        },
    )?;
    Ok(by_id)
}

/// Returns the candidate files for a relative path, starting in the referring file's directory.
fn find_by_relative_path(folders: &ImportFolders, referrer: &Path, relative: &str) -> Vec<PathBuf> {
    let decoded = percent_decode_str(relative).decode_utf8_lossy();
    let mut spellings = vec![
        relative.to_owned(),
        decoded.to_string(),
        format!("{decoded}.json"),
    ];
    spellings.dedup();
    let places = || {
        referrer
            .parent()
            .into_iter()
            .chain(folders.roots.iter().map(PathBuf::as_path))
    };
    spellings
        .iter()
        .flat_map(|spelling| {
            places().filter_map(move |folder| folders.resolve_inside(&folder.join(spelling)))
        })
        .collect()
}

/// Returns the files whose path matches a suffix of `uri`, longest match first.
fn find_by_url_suffix(folders: &ImportFolders, referrer: &Path, uri: &str) -> Vec<PathBuf> {
    let segments: Vec<&str> = absolute_path(uri)
        .unwrap_or_default()
        .split('/')
        .filter(|segment| !segment.is_empty())
        .collect();
    let starts = segments.len().saturating_sub(MAX_URL_SEGMENTS)..segments.len();
    starts
        .flat_map(|start| find_by_relative_path(folders, referrer, &segments[start..].join("/")))
        .collect()
}
