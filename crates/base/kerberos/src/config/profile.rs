//! The syntax of krb5.conf: sections, nested groups, relations, and the files that it includes.

use std::path::{Path, PathBuf};

use ottla_wire::common::text;

use crate::binary::read_file;
use crate::error::Error;

const MAX_FILE_BYTES: usize = 4 << 20;
/// Together with `MAX_DEPTH`, stops include cycles.
const MAX_FILES: usize = 1000;
/// The maximum nesting of includes and of groups. Real files need three levels.
const MAX_DEPTH: usize = 16;
/// Bounds memory, because each relation copies the names of its enclosing groups.
const MAX_NAME_BYTES: usize = 255;
const MAX_RELATIONS: usize = 100_000;

/// All krb5.conf settings in file order, each with its section and group path.
#[derive(Debug, Clone, Default, PartialEq)]
pub(super) struct Profile {
    relations: Vec<(Vec<String>, String)>,
    pub(super) files: Vec<PathBuf>,
}

impl Profile {
    pub(super) fn all<'a>(&'a self, path: &[&str]) -> Vec<&'a str> {
        self.relations
            .iter()
            .filter(|(names, _)| names == path)
            .map(|(_, value)| value.as_str())
            .collect()
    }

    /// Returns the first value, which takes precedence.
    pub(super) fn get(&self, path: &[&str]) -> Option<&str> {
        self.all(path).first().copied()
    }

    pub(super) fn replace(&mut self, path: &[&str], values: &[&str]) {
        self.relations.retain(|(names, _)| names != path);
        let names: Vec<String> = path.iter().map(|name| (*name).to_owned()).collect();
        self.relations.extend(
            values
                .iter()
                .map(|value| (names.clone(), (*value).to_owned())),
        );
    }

    /// Reads a file, or the files of a directory.
    pub(super) fn read(&mut self, path: &Path, depth: usize) -> Result<(), Error> {
        let unreadable = |error| {
            Error::new(format!(
                "cannot read the Kerberos configuration {}: {error}",
                path.display()
            ))
        };

        if depth > MAX_DEPTH || self.files.len() >= MAX_FILES {
            return Err(Error::new(format!(
                "too many includes in krb5.conf at {}; check for an include cycle",
                path.display()
            )));
        }

        self.files.push(path.to_owned());
        if !path.is_dir() {
            let bytes = read_file(path, MAX_FILE_BYTES).map_err(unreadable)?;
            // Other programs share this file, and accept any bytes in its comments.
            let content = text::decode_lossy(&bytes);
            return self.parse(&content, &path.display().to_string(), depth);
        }

        let entries = path.read_dir().map_err(unreadable)?.flatten();
        let mut files: Vec<PathBuf> = entries
            .filter(|entry| is_included(&entry.file_name().to_string_lossy()))
            .map(|entry| entry.path())
            .collect();
        files.sort();
        files
            .iter()
            .filter(|file| file.is_file())
            .try_for_each(|file| self.read(file, depth + 1))
    }

    /// Adds the relations of one file. `origin` names it in errors, and `depth` is the nesting
    /// level of its include.
    pub(super) fn parse(&mut self, content: &str, origin: &str, depth: usize) -> Result<(), Error> {
        // The current section, followed by the open groups.
        let mut path: Vec<String> = Vec::new();

        // The name of a group whose opening brace may be on the next line.
        let mut unopened: Option<String> = None;
        for (number, line) in (1..).zip(text::lines(content)) {
            let malformed = |cause: &str| Error::new(format!("{origin}, line {number}: {cause}"));
            let line = line.trim();
            if line.is_empty() || line.starts_with(['#', ';']) {
                continue;
            }

            let (word, argument) = line
                .split_once([' ', '\t'])
                .map_or((line, ""), |(word, rest)| (word, rest.trim_start()));
            let group = unopened.take();
            if matches!(word, "include" | "includedir") && !argument.starts_with('=') {
                self.read(Path::new(argument), depth + 1)?;
            } else if word == "module" && path.is_empty() {
                return Err(malformed(
                    "a module cannot be loaded; set KRB5_CONFIG to a file that has the settings",
                ));
            } else if let Some(rest) = line.strip_prefix('[') {
                let (section, _) = rest
                    .split_once(']')
                    .ok_or_else(|| malformed("the name of the section lacks its ]"))?;
                if path.len() > 1 {
                    return Err(malformed("a group before this section lacks its }"));
                }
                path = vec![section.trim().to_ascii_lowercase()];
            } else if path.is_empty() {
                // MIT treats everything before the first section as a comment.
            } else if line.starts_with('{') {
                path.push(group.ok_or_else(|| malformed("this { has no name; write NAME = {"))?);
            } else if line.starts_with('}') {
                if path.len() == 1 {
                    return Err(malformed("unmatched }; remove it"));
                }
                path.pop();
            } else {
                let (name, value) = line
                    .split_once('=')
                    .ok_or_else(|| malformed("this is not a setting; write NAME = VALUE"))?;
                let name = name.trim().trim_end_matches('*').to_owned();
                match value.trim() {
                    "" => unopened = Some(name),
                    "{" => path.push(name),
                    value
                        if value
                            .strip_prefix('{')
                            .is_some_and(|rest| rest.trim_start().starts_with(['#', ';'])) =>
                    {
                        path.push(name)
                    }
                    value => self
                        .relations
                        .push(([&path[..], &[name]].concat(), unquoted(value))),
                }
            }

            if path.len() > MAX_DEPTH || path.last().is_some_and(|name| name.len() > MAX_NAME_BYTES)
            {
                return Err(malformed(
                    "this group is nested too deeply, or its name is too long",
                ));
            }

            if self.relations.len() > MAX_RELATIONS {
                return Err(malformed(&format!(
                    "there are more than {MAX_RELATIONS} settings; set KRB5_CONFIG to a shorter \
                     file"
                )));
            }
        }

        Ok(())
    }
}

/// Returns false for editor and package backup files, such as `a.conf~` and `a.rpmsave`.
fn is_included(name: &str) -> bool {
    !name.starts_with('.')
        && (name.ends_with(".conf")
            || name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte)))
}

/// Returns a value without its quotes and escapes or, if it is not quoted, without its comment.
fn unquoted(value: &str) -> String {
    let Some(quoted) = value.strip_prefix('"') else {
        // Strip trailing comments. MIT and Java keep them in the value, which is never intended.
        let comment = value
            .match_indices(['#', ';'])
            .find(|(at, _)| value[..*at].ends_with([' ', '\t']));
        return comment
            .map_or(value, |(at, _)| value[..at].trim_end())
            .to_owned();
    };

    let mut text = String::new();
    let mut characters = quoted.chars();
    while let Some(character) = characters.next().filter(|character| *character != '"') {
        text.push(
            match (character == '\\').then(|| characters.next()).flatten() {
                Some('n') => '\n',
                Some('t') => '\t',
                Some('b') => '\x08',
                other => other.unwrap_or(character),
            },
        );
    }

    text
}
