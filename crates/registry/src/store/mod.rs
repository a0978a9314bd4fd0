//! The in-memory state of `_schemas`. Only [`Store::apply`] changes it, and parses no schemas.

pub(crate) mod config;
pub(crate) mod context;
pub(crate) mod records;
mod settings;
pub(crate) mod version;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;

use ottla_schema::fields::Fields;
use ottla_schema::names::{self, DEFAULT_CONTEXT, GLOBAL_CONTEXT};
use serde_json::Value;

use self::config::{Config, Mode, STORED_LEVEL_KEY};
use self::context::{Context, Versions};
use self::records::Key;
pub(crate) use self::settings::{SearchLimits, Settings};
use self::version::Version;

type SubjectVersion = (String, i32);

#[derive(Debug)]
pub(crate) struct Store {
    settings: Settings,
    /// The contexts by name. The default context sorts first.
    contexts: BTreeMap<String, Context>,
    configs: BTreeMap<String, Config>,
    modes: BTreeMap<String, Mode>,
    /// The versions that refer to each version.
    referrers: HashMap<SubjectVersion, BTreeSet<SubjectVersion>>,
    /// The contexts for which [`Context::needs_max_id_marker`] holds.
    unmarked: BTreeSet<String>,
    /// Each subject's highest version whose record was skipped. The number must not be reused, or
    /// compaction would delete the skipped record.
    skipped_versions: HashMap<String, i32>,
    /// Non-canonical serializations of each key, written by old releases or other programs.
    spellings: HashMap<Key, Vec<Vec<u8>>>,
    /// The keys of Confluent's associations, which this registry does not serve.
    associations: HashSet<Vec<u8>>,
    version_count: usize,
}

/// Store size metrics, including soft-deleted versions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) subjects: usize,
    pub(crate) versions: usize,
    /// The number of schema ids in all contexts.
    pub(crate) schemas: usize,
}

impl Store {
    pub(crate) fn new(settings: Settings) -> Store {
        Store {
            settings,
            contexts: BTreeMap::from([(DEFAULT_CONTEXT.to_owned(), Context::default())]),
            configs: BTreeMap::new(),
            modes: BTreeMap::new(),
            referrers: HashMap::new(),
            unmarked: BTreeSet::new(),
            skipped_versions: HashMap::new(),
            spellings: HashMap::new(),
            associations: HashSet::new(),
            version_count: 0,
        }
    }

    /// Applies the next record. Must be called for every record, including NOOPs. On error the
    /// record is skipped, but its schema id is still reserved.
    pub(crate) fn apply(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        offset: i64,
        timestamp: i64,
    ) -> Result<(), String> {
        let key_json = serde_json::from_slice::<Value>(key);
        let result = match &key_json {
            Ok(key_json) => Key::from_json(key_json).and_then(|known| {
                self.track_key_encoding(&known, key, value.is_some());
                self.apply_parsed_key(known, value, timestamp)
            }),
            Err(error) => Err(format!("the key is not JSON: {error}")),
        };
        result.map_err(|cause| {
            self.reserve_skipped_ids(key, &key_json.unwrap_or_default(), value);
            format!("skipped the record at offset {offset}: {cause}")
        })
    }

    /// Applies one record of the topic. A `value` of `None` is a tombstone.
    fn apply_parsed_key(
        &mut self,
        key: Key,
        value: Option<&[u8]>,
        timestamp: i64,
    ) -> Result<(), String> {
        let value = value
            .filter(|_| key != Key::Noop)
            .map(serde_json::from_slice::<Value>)
            .transpose();
        let value = value.map_err(|error| format!("the value is not JSON: {error}"))?;

        match (
            key,
            value
                .as_ref()
                .map(|value| Fields::from_value(value, "the value"))
                .transpose()?,
        ) {
            (Key::Schema { subject, version }, Some(fields)) => {
                let version = records::read_version(&subject, version, fields, timestamp)?;

                // On an id conflict the first schema wins, because data was already written with
                // it.
                let holder = self
                    .context_of(&subject)
                    .and_then(|context| context.versions_holding_id(version.id).next());

                if let Some(holder) =
                    holder.filter(|holder| holder.content.text != version.content.text)
                {
                    return Err(format!(
                        "the id {} belongs to another schema, in the subject {:?}",
                        version.id, holder.subject
                    ));
                }
                self.put(version);
            }
            (Key::Schema { subject, version }, None) => self.remove(&subject, version),
            (Key::Config { scope }, Some(fields)) => {
                let mut config = Config::default();
                config.update(fields, STORED_LEVEL_KEY)?;
                self.configs.insert(scope, config);
            }
            (Key::Config { scope }, None) => _ = self.configs.remove(&scope),
            (Key::Mode { scope }, Some(fields)) => {
                let mode = fields
                    .text("mode")?
                    .as_deref()
                    .and_then(Mode::from_name)
                    .ok_or("the value has no known 'mode'")?;
                self.modes.insert(scope, mode);
            }
            (Key::Mode { scope }, None) => _ = self.modes.remove(&scope),
            (Key::DeleteSubject { subject }, Some(fields)) => {
                let up_to = fields.int("version")?.ok_or("the value has no 'version'")?;
                let live = self
                    .versions(&subject)
                    .filter(|version| !version.deleted && version.number <= up_to);
                for version in live.cloned().collect::<Vec<_>>() {
                    self.put(Version {
                        deleted: true,
                        ..Version::clone(&version)
                    });
                }
            }
            (Key::ClearSubject { scope }, Some(_)) => {
                for version in self
                    .versions_in(&scope)
                    .filter(|version| version.deleted)
                    .cloned()
                    .collect::<Vec<_>>()
                {
                    self.remove(&version.subject, version.number);
                }
            }
            (Key::Context { context }, fields) => {
                self.change(&context, |context| context.is_listed = fields.is_some())
            }
            (Key::HighestId { context }, fields) => {
                let id = fields
                    .map_or(Ok(None), |fields| fields.int("id"))?
                    .unwrap_or_default();
                self.change(&context, |context| {
                    context.marked_id = id;
                    context.highest_id = context.highest_id.max(id);
                });
            }
            (Key::Noop, _) | (Key::DeleteSubject { .. } | Key::ClearSubject { .. }, None) => {}
        }

        Ok(())
    }

    fn track_key_encoding(&mut self, key: &Key, spelling: &[u8], has_value: bool) {
        if matches!(
            key,
            Key::Schema { .. } | Key::Config { .. } | Key::Mode { .. } | Key::Context { .. }
        ) && key.to_bytes() != spelling
        {
            let spellings = self.spellings.entry(key.clone()).or_default();
            spellings.retain(|other| other != spelling);
            spellings.extend(has_value.then(|| spelling.to_vec()));
        }
    }

    /// Recovers what it can from a skipped record, so that its id and version are not reused.
    fn reserve_skipped_ids(&mut self, key: &[u8], key_json: &Value, value: Option<&[u8]>) {
        let Some(value) = value else {
            self.associations.remove(key);
            return;
        };

        if key_json["keytype"] == "ASSOC" {
            self.associations.insert(key.to_vec());
        }

        let value_json = serde_json::from_slice::<Value>(value).unwrap_or_default();
        let subject = names::normalize(
            key_json["subject"]
                .as_str()
                .or(value_json["subject"].as_str())
                .unwrap_or_default(),
        );

        if let Some(id) = records::salvage_id(value) {
            self.change(names::context_of(&subject), |context| {
                context.highest_id = context.highest_id.max(id)
            });
        }

        if let Ok(Key::Schema { version, .. }) = Key::from_json(key_json) {
            let highest = self.skipped_versions.entry(subject).or_default();
            *highest = version.max(*highest);
        }
    }

    fn change<T>(&mut self, name: &str, change: impl FnOnce(&mut Context) -> T) -> T {
        let context = self.contexts.entry(name.to_owned()).or_default();
        let result = change(context);
        if context.needs_max_id_marker() {
            self.unmarked.insert(name.to_owned());
        } else {
            self.unmarked.remove(name);
        }
        result
    }

    fn put(&mut self, version: Version) {
        let subject = version.subject.clone();
        self.remove(&subject, version.number);
        for target in referenced_versions(&version) {
            self.referrers
                .entry(target)
                .or_default()
                .insert((subject.to_string(), version.number));
        }
        self.version_count += 1;
        self.change(names::context_of(&subject), |context| {
            context.insert(version)
        });
    }

    fn remove(&mut self, subject: &str, number: i32) {
        if self.skipped_versions.get(subject) == Some(&number) {
            self.skipped_versions.remove(subject);
        }
        let Some(version) = self.change(names::context_of(subject), |context| {
            context.remove(subject, number)
        }) else {
            return;
        };
        self.version_count -= 1;
        for target in referenced_versions(&version) {
            if let Some(referrers) = self.referrers.get_mut(&target) {
                referrers.remove(&(subject.to_owned(), number));
                if referrers.is_empty() {
                    self.referrers.remove(&target);
                }
            }
        }
    }

    pub(crate) fn counts(&self) -> Counts {
        Counts {
            subjects: self
                .contexts
                .values()
                .map(|context| context.subjects.len())
                .sum(),
            versions: self.version_count,
            schemas: self.contexts.values().map(Context::id_count).sum(),
        }
    }

    pub(crate) fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Returns the contexts visible to clients, starting with the default context.
    pub(crate) fn contexts(&self) -> impl Iterator<Item = (&str, &Context)> {
        let all = self
            .contexts
            .iter()
            .map(|(name, context)| (name.as_str(), context));
        all.filter(|(name, context)| {
            *name == DEFAULT_CONTEXT || context.is_listed || !context.subjects.is_empty()
        })
    }

    pub(crate) fn context(&self, name: &str) -> Option<&Context> {
        self.contexts.get(name)
    }

    pub(crate) fn context_of(&self, subject: &str) -> Option<&Context> {
        self.context(names::context_of(subject))
    }

    pub(crate) fn contexts_needing_marker(&self) -> impl Iterator<Item = &str> {
        self.unmarked.iter().map(String::as_str)
    }

    /// Returns the other serializations of this key that have values in the topic.
    pub(crate) fn spellings(&self, key: &Key) -> &[Vec<u8>] {
        self.spellings.get(key).map_or(&[], Vec::as_slice)
    }

    pub(crate) fn has_associations(&self) -> bool {
        !self.associations.is_empty()
    }

    /// Returns a subject's versions, oldest first, including soft-deleted versions.
    pub(crate) fn versions<'a>(
        &'a self,
        subject: &str,
    ) -> impl DoubleEndedIterator<Item = &'a Arc<Version>> + use<'a> {
        self.context_of(subject)
            .and_then(|context| context.subjects.get(subject))
            .into_iter()
            .flat_map(BTreeMap::values)
    }

    /// Returns a version. The number -1 means the latest one that is not deleted.
    pub(crate) fn version(
        &self,
        subject: &str,
        number: i32,
        with_deleted: bool,
    ) -> Option<&Arc<Version>> {
        if number == -1 {
            return self.versions(subject).rfind(|version| !version.deleted);
        }
        self.context_of(subject)?
            .subjects
            .get(subject)?
            .get(&number)
            .filter(|version| with_deleted || !version.deleted)
    }

    /// Returns a subject's next version number, or `None` on overflow.
    pub(crate) fn next_version(&self, subject: &str) -> Option<i32> {
        let highest = self
            .versions(subject)
            .next_back()
            .map(|version| version.number);
        highest
            .max(self.skipped_versions.get(subject).copied())
            .unwrap_or_default()
            .max(0)
            .checked_add(1)
    }

    /// Returns the subjects that a `subjectPrefix` selects, sorted within each context.
    pub(crate) fn subjects<'a>(
        &'a self,
        prefix: &str,
    ) -> impl Iterator<Item = (&'a Arc<str>, &'a Versions)> + use<'a> {
        let prefix = prefix.to_owned();
        let starts = self.contexts.iter().filter_map(move |(name, context)| {
            Some((
                context,
                names::join(name, names::prefix_within_context(&prefix, name)?),
            ))
        });
        starts.flat_map(|(context, start)| context.subjects_with_prefix(start))
    }

    /// Returns the versions in a subject or context. The top-level scope covers all contexts.
    pub(crate) fn versions_in<'a>(
        &'a self,
        scope: &str,
    ) -> Box<dyn Iterator<Item = &'a Arc<Version>> + 'a> {
        let prefix = match names::split(scope) {
            (DEFAULT_CONTEXT | GLOBAL_CONTEXT, "") => ":*:",
            (_, "") => scope,
            _ => return Box::new(self.versions(scope)),
        };
        Box::new(
            self.subjects(prefix)
                .flat_map(|(_, versions)| versions.values()),
        )
    }

    /// Returns the versions that reference `target`, including soft-deleted versions.
    pub(crate) fn referrers<'a>(
        &'a self,
        target: &Version,
    ) -> impl Iterator<Item = &'a Arc<Version>> + use<'a> {
        let places = self
            .referrers
            .get(&(target.subject.to_string(), target.number))
            .into_iter()
            .flatten();
        places.filter_map(|(subject, number)| self.version(subject, *number, true))
    }

    /// Returns a scope's config as stored, without defaults or inheritance.
    pub(crate) fn stored_config(&self, scope: &str) -> Option<&Config> {
        self.configs.get(scope)
    }

    /// Returns a scope's own config, with the level defaulted. Always `Some` for top level and
    /// global.
    pub(crate) fn own_config(&self, scope: &str) -> Option<Config> {
        let config = self
            .configs
            .get(scope)
            .cloned()
            .or_else(|| has_defaults(scope).then(Config::default))?;
        Some(self.with_level(config))
    }

    /// Returns the effective config of a scope.
    pub(crate) fn config(&self, scope: &str) -> Config {
        self.with_level(match (self.configs.get(scope), self.configs.get("")) {
            (Some(own), Some(top)) => own.clone().inherit(top),
            (Some(own), None) => own.clone(),
            (None, Some(top)) if names::context_of(scope) == GLOBAL_CONTEXT => {
                Config::default().inherit(top)
            }
            (None, _) => inherited_entry(&self.configs, scope)
                .cloned()
                .unwrap_or_default(),
        })
    }

    fn with_level(&self, mut config: Config) -> Config {
        config.level.get_or_insert(self.settings.default_level);
        config
    }

    /// Returns the alias target if `subject` is an alias, or else `subject` itself.
    pub(crate) fn resolve_alias(&self, subject: &str) -> String {
        let subject = names::normalize(subject);
        let alias = self
            .configs
            .get(&subject)
            .and_then(|config| config.alias.as_deref())
            .filter(|_| !subject.is_empty());
        alias
            .map(|alias| names::resolve_relative(&subject, alias))
            .unwrap_or(subject)
    }

    /// Returns all (alias, target subject) pairs.
    pub(crate) fn aliases(&self) -> impl Iterator<Item = (&str, String)> {
        let named = self.configs.iter().filter(|(scope, _)| !scope.is_empty());
        named.filter_map(|(scope, config)| {
            Some((
                scope.as_str(),
                names::resolve_relative(scope, config.alias.as_ref()?),
            ))
        })
    }

    /// Returns a scope's own mode. The top level and the global context always have one.
    pub(crate) fn own_mode(&self, scope: &str) -> Option<Mode> {
        self.modes
            .get(scope)
            .copied()
            .or(has_defaults(scope).then_some(Mode::ReadWrite))
    }

    /// Returns the effective mode of a scope.
    pub(crate) fn mode(&self, scope: &str) -> Mode {
        self.modes
            .get(scope)
            .or_else(|| inherited_entry(&self.modes, scope))
            .copied()
            .unwrap_or(Mode::ReadWrite)
    }

    pub(crate) fn scopes_with_mode(&self) -> impl Iterator<Item = &str> {
        self.modes.keys().map(String::as_str)
    }
}

fn referenced_versions(version: &Version) -> impl Iterator<Item = SubjectVersion> {
    version.content.references.iter().map(|reference| {
        (
            names::resolve_relative(&version.subject, &reference.subject),
            reference.version,
        )
    })
}

fn has_defaults(scope: &str) -> bool {
    scope.is_empty() || names::context_of(scope) == GLOBAL_CONTEXT
}

/// Returns the entry for a scope's context, falling back to the global context.
fn inherited_entry<'a, T>(entries: &'a BTreeMap<String, T>, scope: &str) -> Option<&'a T> {
    [names::context_of(scope), GLOBAL_CONTEXT]
        .into_iter()
        .find_map(|context| entries.get(&names::join(context, "")))
}
