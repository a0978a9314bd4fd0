//! The REST API calls that Confluent's registry and compatible registries have in common.

use std::collections::{BTreeSet, HashSet};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use hyper::Method;
use ottla_schema::compatibility::Level;
use ottla_schema::names::{has_context, is_in_other_context, qualify_reference};
use ottla_schema::{Dependency, limits};
use parking_lot::Mutex;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};

use crate::cache::Cache;
use crate::config::RegistryConfig;
use crate::entities::{
    CompatibilityResult, Reference, References, RegisteredSchema, ResolvedSchema, SchemaText,
    Version, as_i32,
};
use crate::error::{BoxedFuture, Result, SerdesError, bounded};
use crate::transport::Transport;
use crate::url::RegistryUrl;
use crate::wire::SchemaId;

/// How long references are cached. They can change if a version is hard-deleted and re-registered.
const REFERENCE_CACHE_TTL: Duration = Duration::from_secs(60);

/// A callback that runs before each write request. Returning an error cancels the request.
pub type ChangeGuard = Arc<dyn Fn() -> Result<(), String> + Send + Sync>;

/// A Schema Registry REST client. Clones share connections.
#[derive(Clone)]
pub struct Registry(Arc<Shared>, PerCloneFlags);

#[derive(Clone, Copy)]
struct PerCloneFlags {
    is_discovered: bool,
    ignores_rules: bool,
}

struct Shared {
    transport: Transport,
    guard: Option<ChangeGuard>,
    referenced: Mutex<Cache<(String, i32), SchemaText>>,
}

impl fmt::Debug for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Registry({})", self.url())
    }
}

impl Registry {
    /// Creates a client that connects lazily, on the first request.
    pub fn new(config: RegistryConfig, guard: Option<ChangeGuard>) -> Registry {
        let marks = PerCloneFlags {
            is_discovered: false,
            ignores_rules: config.ignores_rules,
        };
        Registry(
            Arc::new(Shared {
                transport: Transport::new(config),
                guard,
                referenced: Mutex::default(),
            }),
            marks,
        )
    }

    /// Marks the registry as auto-discovered, which means that it may be unrelated to a topic.
    pub fn discovered(self) -> Registry {
        Registry(
            self.0,
            PerCloneFlags {
                is_discovered: true,
                ..self.1
            },
        )
    }

    pub fn is_discovered(&self) -> bool {
        self.1.is_discovered
    }

    /// If `ignores` is true, disables rules like [`RULES_DISABLED`](crate::config::RULES_DISABLED).
    pub fn ignoring_rules(self, ignores: bool) -> Registry {
        Registry(
            self.0,
            PerCloneFlags {
                ignores_rules: ignores || self.1.ignores_rules,
                ..self.1
            },
        )
    }

    pub fn ignores_rules(&self) -> bool {
        self.1.ignores_rules
    }

    /// Returns the URL of the instance that responded last, or else the first configured URL.
    pub fn url(&self) -> &RegistryUrl {
        self.0.transport.url()
    }

    /// Returns the URLs of all instances, without credentials and separated by commas.
    pub fn urls(&self) -> String {
        self.0.transport.instances.list()
    }

    pub(crate) fn warnings(&self) -> &[String] {
        &self.0.transport.config.warnings
    }

    /// Lists the subjects with `prefix`. In all methods, `deleted` includes soft-deleted items.
    pub async fn subjects(&self, prefix: Option<&str>, deleted: bool) -> Result<Vec<String>> {
        let answer = self
            .get(with_query(
                "/subjects".to_owned(),
                &[("subjectPrefix", prefix), query_flag("deleted", deleted)],
            ))
            .await?;
        let mut subjects = self.list(answer, |subject| subject.as_str().map(str::to_owned))?;
        // Filter locally, as some registries ignore the prefix. Context prefixes cannot be matched
        // here.
        if let Some(prefix) = prefix.filter(|prefix| !prefix.starts_with(':')) {
            subjects.retain(|subject| subject.starts_with(prefix) || has_context(subject));
        }
        Ok(subjects)
    }

    /// Lists the live and the soft-deleted subjects of all contexts, past the limit of one page.
    pub async fn all_subjects(&self) -> Result<BTreeSet<String>> {
        let mut subjects = BTreeSet::new();
        loop {
            let known = subjects.len();
            let page = self
                .get(format!("/subjects?deleted=true&offset={known}"))
                .await?;
            subjects.extend(self.list(page, |subject| subject.as_str().map(str::to_owned))?);
            // A registry without pages repeats its whole list.
            if subjects.len() == known {
                return Ok(subjects);
            }
        }
    }

    pub async fn versions(&self, subject: &str, deleted: bool) -> Result<Vec<i32>> {
        let answer = self
            .get(with_query(
                format!("/subjects/{}/versions", encode_path_segment(subject)?),
                &[query_flag("deleted", deleted)],
            ))
            .await?;
        self.list(answer, |version| as_i32(&version))
    }

    pub async fn version(
        &self,
        subject: &str,
        version: Version,
        deleted: bool,
    ) -> Result<RegisteredSchema> {
        let path = with_query(
            format!(
                "/subjects/{}/versions/{version}",
                encode_path_segment(subject)?
            ),
            &[query_flag("deleted", deleted)],
        );
        self.expect_valid(RegisteredSchema::from_json(self.get(path).await?))
    }

    /// Like [`Registry::version`], but never falls back to a same-named subject in another context.
    pub fn version_in_context<'a>(
        &'a self,
        subject: &'a str,
        version: Version,
        deleted: bool,
    ) -> BoxedFuture<'a, Result<RegisteredSchema>> {
        Box::pin(async move {
            let found = self.version(subject, version, deleted).await?;
            Ok(with_default_context(
                Some(subject),
                self.confine(subject, found).await?,
            ))
        })
    }

    /// Returns the subject's latest version, or `None` if the subject does not exist.
    pub async fn latest(&self, subject: &str) -> Result<Option<RegisteredSchema>> {
        match self
            .version_in_context(subject, Version::Latest, false)
            .await
        {
            Err(error) if error.is_not_found() => Ok(None),
            found => found.map(Some),
        }
    }

    /// Returns the schema with this id. Ids are per context, and `subject` selects the context.
    pub async fn schema(&self, id: SchemaId, subject: Option<&str>) -> Result<RegisteredSchema> {
        let path = match id {
            SchemaId::Id(id) => with_query(format!("/schemas/ids/{id}"), &[("subject", subject)]),
            SchemaId::Guid(guid) => format!("/schemas/guids/{guid}"),
        };
        let mut found = self.expect_valid(RegisteredSchema::from_json(self.get(path).await?))?;
        match id {
            SchemaId::Id(id) => found.id = Some(id),
            SchemaId::Guid(guid) => found.guid = Some(guid),
        }
        Ok(with_default_context(subject, found))
    }

    /// Returns the subjects and versions that have the schema with this id.
    pub async fn usages(
        &self,
        id: i32,
        subject: Option<&str>,
        deleted: bool,
    ) -> Result<Vec<(String, i32)>> {
        let answer = self
            .get(with_query(
                format!("/schemas/ids/{id}/versions"),
                &[("subject", subject), query_flag("deleted", deleted)],
            ))
            .await?;
        self.list(answer, |usage| {
            Some((
                usage["subject"].as_str()?.to_owned(),
                as_i32(&usage["version"])?,
            ))
        })
    }

    /// Returns each context that has the schema with this GUID, and the schema's id there.
    pub(crate) async fn ids_of_guid(
        &self,
        guid: ottla_schema::identity::Guid,
    ) -> Result<Vec<(String, i32)>> {
        let answer = self.get(format!("/schemas/guids/{guid}/ids")).await?;
        self.list(answer, |entry| {
            Some((entry["context"].as_str()?.to_owned(), as_i32(&entry["id"])?))
        })
    }

    /// Returns the ids of the schemas that refer to this version.
    pub async fn referenced_by(&self, subject: &str, version: Version) -> Result<Vec<i32>> {
        let answer = self
            .get(format!(
                "/subjects/{}/versions/{version}/referencedby",
                encode_path_segment(subject)?
            ))
            .await?;
        self.list(answer, |id| as_i32(&id))
    }

    /// Returns the version of the subject that has this schema.
    pub async fn look_up(
        &self,
        subject: &str,
        schema: &SchemaText,
        normalize: bool,
    ) -> Result<RegisteredSchema> {
        let path = with_query(
            format!("/subjects/{}", encode_path_segment(subject)?),
            &[query_flag("normalize", normalize)],
        );
        let found = self.expect_valid(RegisteredSchema::from_json(
            self.0
                .transport
                .call(Method::POST, path, Some(schema.to_json()))
                .await?,
        ))?;
        self.confine(subject, found).await
    }

    /// Treats a result from another context as "not found". A registry falls back to other contexts
    /// for a default-context subject, but their ids are not interchangeable.
    pub fn confine<'a>(
        &'a self,
        subject: &'a str,
        found: RegisteredSchema,
    ) -> BoxedFuture<'a, Result<RegisteredSchema>> {
        Box::pin(async move {
            let is_foreign = |other: &String| is_in_other_context(other) && other != subject;
            let Some(other) = found.subject.clone().filter(is_foreign) else {
                return Ok(found);
            };

            // An alias or URL context also changes the name. Check the version list, which has no
            // fallback.
            if let Some(number) = self.versions(subject, true).await?.pop()
                && self
                    .version(subject, Version::Number(number), true)
                    .await?
                    .subject
                    .as_ref()
                    == Some(&other)
            {
                return Ok(found);
            }

            Err(SerdesError::Registry {
                status: 404,
                error_code: 40403,
                message: bounded(&format!("only {other} has this schema")),
            })
        })
    }

    /// Registers the schema under the subject if necessary, and returns the registered version.
    pub fn register<'a>(
        &'a self,
        subject: &'a str,
        schema: &'a SchemaText,
        normalize: bool,
    ) -> BoxedFuture<'a, Result<RegisteredSchema>> {
        Box::pin(async move {
            let path = with_query(
                format!("/subjects/{}/versions", encode_path_segment(subject)?),
                &[query_flag("normalize", normalize)],
            );
            let answer = self
                .change(Method::POST, path, Some(schema.to_json()))
                .await?;
            let id = self.expect_valid(as_i32(&answer["id"]))?;
            let registered = match RegisteredSchema::from_json(answer) {
                Some(registered) if registered.version.is_some_and(|version| version > 0) => {
                    registered
                }
                // Older registries return only the id, so look up the version.
                _ => self.look_up(subject, schema, normalize).await?,
            };

            Ok(RegisteredSchema {
                id: Some(id),
                subject: registered.subject.or_else(|| Some(subject.to_owned())),
                ..registered
            })
        })
    }

    /// Registers another registry's version with its id and number, which needs IMPORT mode.
    pub async fn import(&self, subject: &str, version: &RegisteredSchema) -> Result<()> {
        let mut body = version.schema.to_json();
        body["id"] = version.id.into();
        body["version"] = version.version.into();
        for name in ["metadata", "ruleSet"] {
            if let Some(value) = version.others.get(name) {
                body[name] = value.clone();
            }
        }

        let path = format!("/subjects/{}/versions", encode_path_segment(subject)?);
        self.change(Method::POST, path, Some(body)).await.map(drop)
    }

    /// Checks compatibility with one version, or with those that the subject's level requires.
    pub async fn compatibility(
        &self,
        subject: &str,
        version: Option<Version>,
        schema: &SchemaText,
        normalize: bool,
    ) -> Result<CompatibilityResult> {
        let version = version
            .map(|version| format!("/{version}"))
            .unwrap_or_default();
        let path = format!(
            "/compatibility/subjects/{}/versions{version}",
            encode_path_segment(subject)?
        );
        let path = with_query(
            path,
            &[
                query_flag("verbose", true),
                query_flag("normalize", normalize),
            ],
        );

        let answer = self
            .0
            .transport
            .call(Method::POST, path, Some(schema.to_json()))
            .await?;
        let messages = answer["messages"]
            .as_array()
            .into_iter()
            .flatten()
            .filter_map(Value::as_str)
            .map(str::to_owned)
            .collect();

        Ok(CompatibilityResult {
            is_compatible: self.expect_valid(answer["is_compatible"].as_bool())?,
            messages,
        })
    }

    /// Deletes a subject and returns its version numbers. A hard delete needs a soft delete first.
    pub async fn delete_subject(&self, subject: &str, permanent: bool) -> Result<Vec<i32>> {
        let path = with_query(
            format!("/subjects/{}", encode_path_segment(subject)?),
            &[query_flag("permanent", permanent)],
        );
        self.list(self.change(Method::DELETE, path, None).await?, |version| {
            as_i32(&version)
        })
    }

    pub async fn delete_version(&self, subject: &str, version: i32, permanent: bool) -> Result<()> {
        let path = with_query(
            format!(
                "/subjects/{}/versions/{version}",
                encode_path_segment(subject)?
            ),
            &[query_flag("permanent", permanent)],
        );
        self.change(Method::DELETE, path, None).await.map(drop)
    }

    /// Returns the raw subject or global config, with the level in `compatibilityLevel`. Returns
    /// `None` if the subject has no config of its own and `inherited` is false.
    pub async fn config(&self, subject: Option<&str>, inherited: bool) -> Result<Option<Value>> {
        self.setting("/config", subject, inherited).await
    }

    /// Returns the target subject if `subject` is an alias and the user may read its config.
    pub async fn alias(&self, subject: &str) -> Result<Option<String>> {
        match self.config(Some(subject), false).await {
            Ok(config) => Ok(config.and_then(|config| {
                config["alias"]
                    .as_str()
                    .filter(|alias| !alias.is_empty())
                    .map(str::to_owned)
            })),
            Err(error) if error.is_retriable() => Err(error),
            Err(_) => Ok(None),
        }
    }

    /// Returns a subject name whose context is used for `subject`'s references, following aliases.
    pub fn home<'a>(&'a self, subject: &'a str) -> BoxedFuture<'a, Result<String>> {
        Box::pin(async move {
            let target = self
                .alias(subject)
                .await?
                .filter(|target| is_in_other_context(target));
            Ok(target.unwrap_or_else(|| subject.to_owned()))
        })
    }

    pub async fn set_level(&self, subject: Option<&str>, level: Level) -> Result<()> {
        self.set_config(subject, json!({"compatibilityLevel": level.name()}))
            .await
    }

    /// Sets the settings in `config`, which has the form that [`Registry::config`] returns.
    pub async fn set_config(&self, subject: Option<&str>, mut config: Value) -> Result<()> {
        if let Some(settings) = config.as_object_mut()
            && let Some(level) = settings.shift_remove("compatibilityLevel")
        {
            settings.insert("compatibility".to_owned(), level);
        }
        self.change(Method::PUT, scoped_path("/config", subject)?, Some(config))
            .await
            .map(drop)
    }

    pub async fn delete_config(&self, subject: Option<&str>) -> Result<()> {
        self.change(Method::DELETE, scoped_path("/config", subject)?, None)
            .await
            .map(drop)
    }

    /// Returns the mode, such as `READWRITE`. The parameters work as in [`Registry::config`].
    pub async fn mode(&self, subject: Option<&str>, inherited: bool) -> Result<Option<String>> {
        Ok(self
            .setting("/mode", subject, inherited)
            .await?
            .and_then(|answer| answer["mode"].as_str().map(str::to_owned)))
    }

    /// Sets the mode. `IMPORT` is always forced, or the registry would purge soft-deleted versions.
    pub async fn set_mode(&self, subject: Option<&str>, mode: &str) -> Result<()> {
        let path = with_query(
            scoped_path("/mode", subject)?,
            &[query_flag("force", mode == "IMPORT")],
        );
        self.change(Method::PUT, path, Some(json!({"mode": mode})))
            .await
            .map(drop)
    }

    pub async fn delete_mode(&self, subject: &str) -> Result<()> {
        self.change(Method::DELETE, scoped_path("/mode", Some(subject))?, None)
            .await
            .map(drop)
    }

    /// Fetches a registered schema's transitive references.
    pub async fn resolve(&self, registered: RegisteredSchema) -> Result<ResolvedSchema> {
        let references = self
            .references(
                registered.subject.as_deref().unwrap_or_default(),
                registered.schema.references.clone(),
            )
            .await?;
        Ok(ResolvedSchema {
            registered,
            dependencies: references.dependencies,
        })
    }

    /// Fetches the transitive references of a schema of `subject`. The first of each name wins.
    pub fn references<'a>(
        &'a self,
        subject: &'a str,
        direct: Vec<Reference>,
    ) -> BoxedFuture<'a, Result<References>> {
        Box::pin(async move {
            let mut dependencies = Vec::new();
            let mut names = HashSet::new();
            let mut bytes = 0;
            let mut roots = direct.clone().into_iter();

            // The traversal stack: each schema with its unvisited references.
            let mut path: Vec<(Reference, Arc<str>, std::vec::IntoIter<Reference>)> = Vec::new();
            loop {
                let (referrer, next) = match path.last_mut() {
                    Some((referrer, _, left)) => (referrer.subject.as_str(), left.next()),
                    None => (subject, roots.next()),
                };
                let Some(mut reference) = next else {
                    let Some((finished, text, _)) = path.pop() else {
                        return Ok(References {
                            direct,
                            dependencies,
                        });
                    };
                    dependencies.push(Dependency {
                        name: finished.name,
                        text,
                    });
                    continue;
                };

                reference.subject = qualify_reference(referrer, &reference.subject);
                let place = || {
                    bounded(&format!(
                        "the reference to version {} of {}",
                        reference.version, reference.subject
                    ))
                };

                if path.iter().any(|(above, ..)| {
                    above.version == reference.version && above.subject == reference.subject
                }) {
                    return Err(SerdesError::Schema(format!(
                        "{} leads back to itself",
                        place()
                    )));
                }

                if !names.insert(reference.name.clone()) {
                    continue;
                }

                let schema = self
                    .referenced(&reference)
                    .await
                    .map_err(|error| error.about(place()))?;
                bytes += cache_weight(&schema);

                if names.len() > limits::DEPENDENCIES || bytes > limits::TOTAL_BYTES {
                    let limit = format!(
                        "{} schemas or {} bytes",
                        limits::DEPENDENCIES,
                        limits::TOTAL_BYTES
                    );
                    return Err(SerdesError::Schema(format!(
                        "with {} the references exceed {limit}",
                        place()
                    )));
                }
                path.push((reference, schema.text, schema.references.into_iter()));
            }
        })
    }

    /// Returns the schema that a reference names, even if it is soft-deleted. The result is cached.
    async fn referenced(&self, reference: &Reference) -> Result<SchemaText> {
        let key = (reference.subject.clone(), reference.version);
        let cached = self.0.referenced.lock().get(&key).cloned();
        if let Some(schema) = cached {
            return Ok(schema);
        }
        let schema = self
            .version(&reference.subject, Version::Number(reference.version), true)
            .await?
            .schema;
        self.0.referenced.lock().insert(
            key,
            schema.clone(),
            cache_weight(&schema),
            Some(REFERENCE_CACHE_TTL),
        );
        Ok(schema)
    }

    /// Fetches the setting at the path `root` for a subject, or else for the top level. With
    /// `inherited`, a subject without its own setting gets the global one.
    async fn setting(
        &self,
        root: &str,
        subject: Option<&str>,
        inherited: bool,
    ) -> Result<Option<Value>> {
        match self
            .get(with_query(
                scoped_path(root, subject)?,
                &[query_flag("defaultToGlobal", inherited)],
            ))
            .await
        {
            // Fall back to the global setting, because some registries ignore `defaultToGlobal`.
            Err(error) if error.is_not_found() && subject.is_some() && inherited => {
                self.get(root.to_owned()).await.map(Some)
            }
            // With a context in the URL, the top level may have no setting either.
            Err(error) if error.is_not_found() && !inherited => Ok(None),
            answer => answer.map(Some),
        }
    }

    fn get(&self, path: String) -> BoxedFuture<'_, Result<Value>> {
        self.0.transport.call(Method::GET, path, None)
    }

    async fn change(&self, method: Method, path: String, body: Option<Value>) -> Result<Value> {
        self.0
            .guard
            .as_ref()
            .map_or(Ok(()), |allows| allows())
            .map_err(SerdesError::Config)?;
        self.0.transport.call(method, path, body).await
    }

    fn list<T>(&self, answer: Value, item: fn(Value) -> Option<T>) -> Result<Vec<T>> {
        let Value::Array(items) = answer else {
            return self.expect_valid(None);
        };
        self.expect_valid(items.into_iter().map(item).collect())
    }

    fn expect_valid<T>(&self, answer: Option<T>) -> Result<T> {
        answer.ok_or_else(|| {
            SerdesError::Protocol(format!(
                "{} does not answer as a schema registry does; check the URL",
                self.url()
            ))
        })
    }
}

/// Restores the `:.:` prefix that the registry strips from the requested subject. Otherwise,
/// references would be resolved in the URL's context.
fn with_default_context(asked: Option<&str>, mut found: RegisteredSchema) -> RegisteredSchema {
    if let Some(asked) = asked.filter(|asked| has_context(asked) && !is_in_other_context(asked)) {
        found.subject = found
            .subject
            .map(|subject| qualify_reference(asked, &subject));
    }
    found
}

fn cache_weight(schema: &SchemaText) -> usize {
    let of_reference = |reference: &Reference| {
        size_of::<Reference>() + reference.name.len() + reference.subject.len()
    };
    schema.text.len() + schema.references.iter().map(of_reference).sum::<usize>()
}

const PERCENT_ENCODE_SET: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');

/// Encodes a subject as a URL segment. Rejects empty and dot names, which would address the root.
fn encode_path_segment(subject: &str) -> Result<String> {
    if matches!(subject.trim(), "" | "." | "..") {
        return Err(SerdesError::Config(format!(
            "'{subject}' cannot be the name of a subject"
        )));
    }
    Ok(utf8_percent_encode(subject, PERCENT_ENCODE_SET).to_string())
}

fn scoped_path(root: &str, subject: Option<&str>) -> Result<String> {
    subject.map_or(Ok(root.to_owned()), |subject| {
        Ok(format!("{root}/{}", encode_path_segment(subject)?))
    })
}

fn query_flag(name: &str, is_set: bool) -> (&str, Option<&str>) {
    (name, is_set.then_some("true"))
}

fn with_query(mut path: String, parameters: &[(&str, Option<&str>)]) -> String {
    for (name, value) in parameters
        .iter()
        .filter_map(|(name, value)| Some((name, (*value)?)))
    {
        path = format!(
            "{path}{}{name}={}",
            if path.contains('?') { '&' } else { '?' },
            utf8_percent_encode(value, PERCENT_ENCODE_SET)
        );
    }
    path
}
