//! Compares two responses field by field, after normalizing broker-specific values.
//!
//! Timestamps within a day of now, ports and directories are normalized. UUIDs, ids containing them
//! and fetch session ids must map one-to-one between the brokers. Array order is ignored for
//! objects, but not for numbers, strings or records.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::{Path, PathBuf};
use std::sync::LazyLock;
use std::time::{SystemTime, UNIX_EPOCH};

use regex::{Captures, Regex};
use serde_json::{Value, json};

/// A random uuid in either of its text forms, with the characters around it.
static RANDOM_ID: LazyLock<Regex> = LazyLock::new(|| {
    let hexadecimal = "[0-9a-f]{8}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{4}-[0-9a-f]{12}";
    let pattern =
        format!("({hexadecimal})|(^|[^A-Za-z0-9_-])([A-Za-z0-9_-]{{22}})($|[^A-Za-z0-9_-])");
    Regex::new(&pattern).unwrap_or_else(|error| panic!("{error}"))
});
static MARKED_ID: LazyLock<Regex> =
    LazyLock::new(|| Regex::new("<id [^>]*>").unwrap_or_else(|error| panic!("{error}")));
const ZERO_ID: &str = "AAAAAAAAAAAAAAAAAAAAAA";
const DAY_MS: u64 = 24 * 60 * 60 * 1000;

/// The fields that identify an object in an array. The first one that exists is used.
const KEYS: &[&str] = &[
    "name",
    "topic",
    "topicName",
    "topicId",
    "groupId",
    "resourceName",
    "logDir",
    "transactionalId",
    "memberId",
    "apiKey",
    "partitionIndex",
    "partition",
    "partitionId",
    "index",
    "nodeId",
    "brokerId",
    "producerId",
    "feature",
    "key",
];

/// The broker-specific values (port and directory) to normalize in responses.
pub(crate) struct BrokerNormalizer {
    port: u16,
    directory: String,
}

impl BrokerNormalizer {
    pub(crate) fn new(port: u16, directory: &str) -> BrokerNormalizer {
        BrokerNormalizer {
            port,
            directory: directory.to_owned(),
        }
    }

    /// Normalizes broker-specific values, marks ids as `<id …>`, and sorts objects in arrays.
    pub(crate) fn rename(&self, answer: &Value) -> Value {
        let mut answer = self.rename_value("", answer);
        sort(&mut answer);
        answer
    }

    fn rename_value(&self, field: &str, value: &Value) -> Value {
        match value {
            Value::Array(elements) => elements
                .iter()
                .map(|element| self.rename_value(field, element))
                .collect(),
            Value::Object(map) => Value::Object(
                map.iter()
                    .map(|(key, value)| (key.clone(), self.rename_value(key, value)))
                    .collect(),
            ),
            Value::String(text) if field == "hmac" && !text.is_empty() => {
                json!(format!("<id {text}>"))
            }
            Value::String(text) => json!(self.rename_text(text)),
            Value::Number(number) => match number.as_i64() {
                Some(id) if field == "sessionId" && id != 0 => json!(format!("<id {id}>")),
                Some(time) if is_now(time) => json!("<now>"),
                Some(port) if port == i64::from(self.port) => json!("<port>"),
                Some(port) if port == i64::from(self.port) + 1 => json!("<controller port>"),
                _ => value.clone(),
            },
            other => other.clone(),
        }
    }

    fn rename_text(&self, text: &str) -> String {
        let text = text
            .replace(&self.directory, "<dir>")
            .replace(&format!(":{}", self.port), ":<port>");
        let text = text.replace(&format!(":{}", self.port + 1), ":<controller port>");
        let mark = |found: &Captures<'_>| {
            let part = |group: usize| found.get(group).map_or("", |part| part.as_str());
            let id = if part(1).is_empty() { part(3) } else { part(1) };
            // An all-lower-case string is a word from the scenario, not a random id.
            match id == ZERO_ID
                || !id.contains(|c: char| c.is_ascii_uppercase() || c.is_ascii_digit())
            {
                true => found[0].to_owned(),
                false => format!("{}<id {id}>{}", part(2), part(4)),
            }
        };
        RANDOM_ID.replace_all(&text, mark).into_owned()
    }
}

/// Sorts the objects of every array in an order that does not depend on ids.
fn sort(value: &mut Value) {
    match value {
        Value::Array(elements) => {
            elements.iter_mut().for_each(sort);
            if elements.iter().all(Value::is_object)
                && !elements.iter().any(|element| element.get("crc").is_some())
            {
                elements.sort_by_cached_key(|element| {
                    MARKED_ID
                        .replace_all(&element.to_string(), "<id>")
                        .into_owned()
                });
            }
        }
        Value::Object(map) => map.values_mut().for_each(sort),
        _ => {}
    }
}

/// The mapping between our broker's ids and Apache Kafka's.
#[derive(Clone, Default)]
pub(crate) struct IdMapping {
    ours: HashMap<String, String>,
    apache: HashMap<String, String>,
}

impl IdMapping {
    /// Compares two strings under the id mapping, adding unseen ids to it.
    fn same(&mut self, ours: &str, apache: &str) -> bool {
        if MARKED_ID.replace_all(ours, "<id>") != MARKED_ID.replace_all(apache, "<id>") {
            return false;
        }
        MARKED_ID
            .find_iter(ours)
            .zip(MARKED_ID.find_iter(apache))
            .all(|(ours, apache)| {
                let ours = ours.as_str();
                let apache = apache.as_str();
                match (self.ours.get(ours), self.apache.get(apache)) {
                    (Some(is_apache), Some(is_ours)) => is_apache == apache && is_ours == ours,
                    (None, None) => {
                        self.ours.insert(ours.to_owned(), apache.to_owned());
                        self.apache.insert(apache.to_owned(), ours.to_owned());
                        true
                    }
                    _ => false,
                }
            })
    }
}

fn is_now(time: i64) -> bool {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .map_or(0, |since| since.as_millis() as u64);
    u64::try_from(time).is_ok_and(|time| time.abs_diff(now) < DAY_MS)
}

/// A field with different values. `None` means that the field or element does not exist.
#[derive(Clone, Debug)]
pub(crate) struct Difference {
    pub(crate) path: String,
    pub(crate) ours: Option<Value>,
    pub(crate) apache: Option<Value>,
}

pub(crate) fn differences(ours: &Value, apache: &Value, pairs: &mut IdMapping) -> Vec<Difference> {
    let mut found = Vec::new();
    collect_differences(String::new(), Some(ours), Some(apache), pairs, &mut found);
    found
}

fn collect_differences(
    path: String,
    ours: Option<&Value>,
    apache: Option<&Value>,
    pairs: &mut IdMapping,
    found: &mut Vec<Difference>,
) {
    match (ours, apache) {
        (Some(Value::String(ours)), Some(Value::String(apache))) if pairs.same(ours, apache) => {}
        (Some(ours), Some(apache))
            if ours == apache && !ours.is_string() && !ours.is_array() && !ours.is_object() => {}
        (Some(Value::Object(ours)), Some(Value::Object(apache))) => {
            let fields: BTreeSet<&String> = ours.keys().chain(apache.keys()).collect();
            for field in fields {
                let dot = if path.is_empty() { "" } else { "." };
                collect_differences(
                    format!("{path}{dot}{field}"),
                    ours.get(field),
                    apache.get(field),
                    pairs,
                    found,
                );
            }
        }
        (Some(Value::Array(ours)), Some(Value::Array(apache))) => {
            let paired;
            let (ours, apache) = match (by_key(ours), by_key(apache)) {
                (Some(ours), Some(apache)) => (ours, apache),
                _ => {
                    paired = align_elements(ours, apache, pairs);
                    (by_position(ours), by_position(&paired))
                }
            };

            let keys: BTreeSet<&String> = ours.keys().chain(apache.keys()).collect();
            for key in keys {
                collect_differences(
                    format!("{path}[{key}]"),
                    ours.get(key).copied(),
                    apache.get(key).copied(),
                    pairs,
                    found,
                );
            }
        }
        _ => found.push(Difference {
            path,
            ours: ours.cloned(),
            apache: apache.cloned(),
        }),
    }
}

/// Reorders Apache Kafka's elements to match ours, treating mappable ids as equal.
fn align_elements(ours: &[Value], apache: &[Value], pairs: &IdMapping) -> Vec<Value> {
    let mut left: Vec<&Value> = apache.iter().collect();
    let mut places: Vec<Option<Value>> = vec![None; ours.len()];
    let mut known = pairs.clone();
    for (place, ours) in places
        .iter_mut()
        .zip(ours)
        .filter(|(_, ours)| ours.is_object())
    {
        let same = left.iter().position(|apache| {
            let mut trial = known.clone();
            let same = differences(ours, apache, &mut trial).is_empty();
            if same {
                known = trial;
            }
            same
        });
        *place = same.map(|at| left.remove(at).clone());
    }

    let mut rest = left.into_iter().cloned();
    let mut all: Vec<Value> = places
        .into_iter()
        .filter_map(|place| place.or_else(|| rest.next()))
        .collect();
    all.extend(rest);
    all
}

fn by_key(elements: &[Value]) -> Option<BTreeMap<String, &Value>> {
    // Random ids differ between the brokers, so they cannot serve as keys.
    let tells = |value: Option<&Value>| {
        value.is_some_and(|value| value.as_str().is_none_or(|text| !MARKED_ID.is_match(text)))
    };
    let key = KEYS
        .iter()
        .find(|key| elements.iter().all(|element| tells(element.get(**key))))?;
    let show = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    let map: BTreeMap<String, &Value> = elements
        .iter()
        .map(|element| (show(&element[*key]), element))
        .collect();
    (map.len() == elements.len()).then_some(map)
}

fn by_position(elements: &[Value]) -> BTreeMap<String, &Value> {
    elements
        .iter()
        .enumerate()
        .map(|(at, element)| (format!("{at:03}"), element))
        .collect()
}

/// The contents of `differences.txt`: the differences that are allowed, and why.
pub(crate) struct AllowedDifferences {
    entries: Vec<Entry>,
}

struct Entry {
    line: usize,
    api: String,
    section: String,
    path: String,
    ours: String,
    apache: String,
    sometimes: bool,
    seen: usize,
}

impl AllowedDifferences {
    /// Reads the `differences.txt` of each folder.
    pub(crate) fn read(folders: &[PathBuf]) -> Result<AllowedDifferences, String> {
        let mut entries = Vec::new();
        for folder in folders {
            entries.extend(AllowedDifferences::entries(
                &folder.join("differences.txt"),
            )?);
        }
        Ok(AllowedDifferences { entries })
    }

    /// Reads lines of the form `API [SECTION] | path | ours | apache | reason`, with `*` for any
    /// text. If a reason begins with `sometimes`, the difference need not occur.
    fn entries(path: &Path) -> Result<Vec<Entry>, String> {
        let text = std::fs::read_to_string(path)
            .map_err(|error| format!("{}: {error}", path.display()))?;
        let mut entries = Vec::new();
        for (number, line) in text
            .lines()
            .enumerate()
            .filter(|(_, line)| !line.trim().is_empty() && !line.starts_with('#'))
        {
            let columns: Vec<&str> = line.split(" | ").map(str::trim).collect();
            let [request, path, ours, apache, reason] = columns[..] else {
                return Err(format!(
                    "differences.txt:{}: expected five columns",
                    number + 1
                ));
            };

            let (api, section) = request.split_once(' ').unwrap_or((request, "*"));
            entries.push(Entry {
                line: number + 1,
                api: api.to_owned(),
                section: section.trim_matches(['[', ']']).to_owned(),
                path: path.to_owned(),
                ours: ours.to_owned(),
                apache: apache.to_owned(),
                sometimes: reason.starts_with("sometimes"),
                seen: 0,
            });
        }

        Ok(entries)
    }

    /// Returns whether the difference is allowed. With `count`, also records the occurrence.
    pub(crate) fn covers(
        &mut self,
        api: &str,
        section: &str,
        difference: &Difference,
        count: bool,
    ) -> bool {
        let ours = show(difference.ours.as_ref());
        let apache = show(difference.apache.as_ref());
        let found = self.entries.iter_mut().find(|entry| {
            glob(&entry.api, api)
                && glob(&entry.section, section)
                && glob(&entry.path, &difference.path)
                && glob(&entry.ours, &ours)
                && glob(&entry.apache, &apache)
        });
        found
            .map(|entry| entry.seen += usize::from(count))
            .is_some()
    }

    pub(crate) fn seen(&self) -> usize {
        self.entries.iter().map(|entry| entry.seen).sum()
    }

    /// Returns a message for each listed difference that no longer occurs.
    pub(crate) fn unseen(&self) -> Vec<String> {
        let unseen = self
            .entries
            .iter()
            .filter(|entry| entry.seen == 0 && !entry.sometimes);
        unseen
            .map(|entry| {
                format!(
                    "differences.txt:{}: {} {} is listed but no longer occurs",
                    entry.line, entry.api, entry.path
                )
            })
            .collect()
    }
}

/// Formats a value for one line: strings without quotes, and `(none)` if there is no value.
pub(crate) fn show(value: Option<&Value>) -> String {
    match value {
        None => "(none)".to_owned(),
        Some(Value::String(text)) => text.replace('\n', " "),
        Some(other) => other.to_string(),
    }
}

/// Returns whether the text matches the pattern, in which `*` matches any text.
fn glob(pattern: &str, text: &str) -> bool {
    let mut parts = pattern.split('*');
    let first = parts.next().unwrap_or_default();
    let Some(mut rest) = text.strip_prefix(first) else {
        return false;
    };
    let mut parts = parts.peekable();
    if parts.peek().is_none() {
        return rest.is_empty();
    }
    while let Some(part) = parts.next() {
        if parts.peek().is_none() {
            return rest.ends_with(part);
        }
        match rest.find(part) {
            Some(at) => rest = &rest[at + part.len()..],
            None => return false,
        }
    }
    true
}
