//! Collects a filter's errors and never-seen fields, for the warnings at the end.

use indicatif::HumanCount;
use jaq_json::Val;
use ottla_wire::common::suggest;

use super::json;
use crate::to_print::PrintableRecord;

/// How many records had a problem, and a description of the first.
#[derive(Default)]
pub(crate) struct Problem {
    count: u64,
    first: String,
}

impl Problem {
    pub(crate) fn add(&mut self, record: &PrintableRecord<'_>, more: &str) {
        if self.count == 0 {
            self.first = format!(
                "offset {} of {}-{}{more}",
                record.offset, record.topic, record.partition
            );
        }
        self.count += 1;
    }

    /// Formats the count and the first record's position for a warning.
    pub(crate) fn records(&self) -> Option<String> {
        match self.count {
            0 => None,
            1 => Some(format!("1 record, at {}", self.first)),
            count => Some(format!(
                "{} records, first at {}",
                HumanCount(count),
                self.first
            )),
        }
    }
}

#[derive(Default)]
pub(super) struct QueryDiagnostics {
    pub(super) not_json: Problem,
    pub(super) failed: Problem,
    pub(super) mixed_types: Problem,
    /// The filter's field paths that have not appeared in any record yet.
    unseen: Vec<Vec<String>>,
    /// The first value that was an object, used to suggest corrections for misspelt fields.
    sample: Option<Vec<u8>>,
}

impl QueryDiagnostics {
    pub(super) fn new(paths: &[Vec<String>]) -> QueryDiagnostics {
        QueryDiagnostics {
            unseen: paths.to_vec(),
            ..QueryDiagnostics::default()
        }
    }

    pub(super) fn record_seen_fields(&mut self, value: &Val, text: &[u8]) {
        if !self.unseen.is_empty() && matches!(value, Val::Obj(_)) {
            self.unseen
                .retain(|path| resolve_path(value, path).0 < path.len());
            self.sample.get_or_insert_with(|| text.to_vec());
        }
    }

    pub(super) fn has_skipped(&self) -> bool {
        self.not_json.count > 0 || self.failed.count > 0
    }

    /// Returns the warnings about skipped records and unseen fields. Each starts with `name`.
    pub(super) fn notices(&self, name: &str) -> Vec<String> {
        let mut notices = Vec::new();
        notices.extend(
            self.not_json
                .records()
                .map(|records| format!("{name} skipped values that are not JSON: {records}")),
        );
        notices.extend(
            self.failed
                .records()
                .map(|records| format!("{name} failed on and skipped {records}")),
        );
        notices.extend(self.mixed_types.records().map(|records| {
            format!(
                "{name} compared a string with a number in {records}; jq sorts strings after \
                 numbers, so convert it with tonumber"
            )
        }));

        let Some(sample) = self
            .sample
            .as_ref()
            .and_then(|text| json::read(text, None).ok())
        else {
            return notices;
        };

        for path in &self.unseen {
            let (depth, parent) = resolve_path(&sample, path);
            let names = members(parent).filter_map(|(name, _)| str::from_utf8(name).ok());
            let near = path
                .get(depth)
                .and_then(|missing| suggest::closest(missing, names))
                .map(|near| {
                    let mut meant = path.clone();
                    near.clone_into(&mut meant[depth]);
                    format!("; did you mean {}?", format_path(&meant))
                });

            notices.push(format!(
                "{name}: no record had the field {}{}",
                format_path(path),
                near.unwrap_or_default()
            ));
        }

        notices
    }
}

fn members(value: &Val) -> impl Iterator<Item = (&[u8], &Val)> {
    let members = if let Val::Obj(members) = value {
        Some(members.iter())
    } else {
        None
    };
    members
        .into_iter()
        .flatten()
        .filter_map(|(name, member)| Some((jaq_std::ValT::as_bytes(name)?, member)))
}

/// Follows `path` as far as possible. Returns the depth reached and the value there.
fn resolve_path<'a>(mut value: &'a Val, path: &[String]) -> (usize, &'a Val) {
    for (found, wanted) in path.iter().enumerate() {
        match members(value).find(|(name, _)| *name == wanted.as_bytes()) {
            Some((_, member)) => value = member,
            None => return (found, value),
        }
    }
    (path.len(), value)
}

pub(super) fn format_path(path: &[String]) -> String {
    let is_word = |name: &str| {
        name.starts_with(|first: char| !first.is_ascii_digit())
            && name
                .bytes()
                .all(|byte| byte == b'_' || byte.is_ascii_alphanumeric())
    };
    path.iter()
        .map(|name| {
            if is_word(name) {
                format!(".{name}")
            } else {
                format!(".{}", json::string(name))
            }
        })
        .collect()
}
