//! A blocking Schema Registry client. It has its own thread, so Tokio workers may call it too.

use std::collections::BTreeMap;
use std::sync::{OnceLock, mpsc};

use ottla_serdes_core::{
    BoxedFuture, IdLocation, NoWriteRules, Notices, RegisteredSchema, Registry, RegistryConfig,
    SchemaId, SchemaText, SerdesError, URL, Version, registry_properties, warn_about_other_topic,
    warn_about_read_rules,
};
use tokio::runtime::{Builder, Handle, RuntimeFlavor};
use tokio::sync::oneshot;

use super::model::{SchemaRegistry, StoredSchema};
use crate::error::RegistryError;

/// The error codes for subject, version or schema not found, and subject soft-deleted. They
/// distinguish these cases from a 404 caused by a wrong URL or a proxy.
const NOT_FOUND_CODES: [i32; 4] = [40401, 40402, 40403, 40404];

const DISABLE_RULES: &str = "set ksql.schema.registry.rule.executors._default_.disabled=true";

pub struct HttpRegistry {
    registry: Registry,
    notices: Notices,
    /// The thread starts with the first request, and ends when the sender is dropped.
    thread: OnceLock<Result<(Handle, oneshot::Sender<()>), String>>,
}

impl HttpRegistry {
    /// Creates a client from Confluent client properties such as `schema.registry.url`. Connects
    /// lazily, and logs its warnings.
    pub fn new(properties: BTreeMap<String, String>) -> Result<HttpRegistry, RegistryError> {
        let config = registry_properties(properties)
            .and_then(|properties| RegistryConfig::new(&properties))
            .map_err(to_registry_error)?;
        Ok(HttpRegistry {
            registry: Registry::new(config, None),
            thread: OnceLock::new(),
            notices: Notices::new_logging(),
        })
    }

    /// Runs requests on an existing runtime. A shared client needs this, because connections close
    /// with the runtime that opened them.
    pub fn on_runtime(registry: Registry, runtime: Handle) -> HttpRegistry {
        HttpRegistry {
            thread: OnceLock::from(Ok((runtime, oneshot::channel().0))),
            ..HttpRegistry::from(registry)
        }
    }

    pub fn client(&self) -> &Registry {
        &self.registry
    }

    pub fn from_url(url: &str) -> Result<HttpRegistry, RegistryError> {
        HttpRegistry::new([(URL.to_owned(), url.to_owned())].into())
    }

    /// Creates a client from the `ksql.schema.registry.*` properties. `None` if no URL is set.
    pub fn from_server_properties(
        properties: &BTreeMap<String, String>,
    ) -> Result<Option<HttpRegistry>, RegistryError> {
        let own = properties.iter().filter_map(|(key, value)| {
            let key = key.strip_prefix("ksql.schema.registry.")?;
            let is_prefixed = key == "url" || key.starts_with("ssl.");
            Some((
                if is_prefixed {
                    format!("schema.registry.{key}")
                } else {
                    key.to_owned()
                },
                value.clone(),
            ))
        });
        let own: BTreeMap<String, String> = own.collect();
        own.get(URL)
            .is_some_and(|url| !url.trim().is_empty())
            .then(|| HttpRegistry::new(own))
            .transpose()
    }

    /// Runs a request on the client's own thread, and blocks until it ends.
    fn call<T: Send + 'static>(
        &self,
        request: BoxedFuture<'static, Result<T, SerdesError>>,
    ) -> Result<T, SerdesError> {
        let (handle, _) = self
            .thread
            .get_or_init(start_runtime)
            .as_ref()
            .map_err(|error| SerdesError::Config(error.clone()))?;
        let (sender, answer) = mpsc::channel();
        handle.spawn(async move { drop(sender.send(request.await)) });
        // Hand off the Tokio worker's tasks first: they may include the registry and broker.
        let is_worker = Handle::try_current()
            .is_ok_and(|caller| caller.runtime_flavor() == RuntimeFlavor::MultiThread);
        let answer = if is_worker {
            tokio::task::block_in_place(|| answer.recv())
        } else {
            answer.recv()
        };
        answer.unwrap_or_else(|_| {
            Err(SerdesError::Unavailable(
                "the request to the schema registry was abandoned".to_owned(),
            ))
        })
    }
}

/// Starts a runtime on a new thread. It stops when the returned sender is dropped.
fn start_runtime() -> Result<(Handle, oneshot::Sender<()>), String> {
    let failed =
        |error: std::io::Error| format!("cannot start the client of the schema registry: {error}");
    let (stop, stopped) = oneshot::channel();
    let (sender, started) = mpsc::channel();
    let run = move || match Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => {
            drop(sender.send(Ok(runtime.handle().clone())));
            runtime.block_on(stopped).unwrap_or_default();
        }
        Err(error) => drop(sender.send(Err(error))),
    };

    std::thread::Builder::new()
        .name("sql-registry".to_owned())
        .spawn(run)
        .map_err(failed)?;
    Ok((
        started
            .recv()
            .map_err(|error| error.to_string())?
            .map_err(failed)?,
        stop,
    ))
}

fn to_registry_error(error: SerdesError) -> RegistryError {
    if error.is_retriable() {
        RegistryError::Unavailable(error.to_string())
    } else {
        RegistryError::Refused(error.to_string())
    }
}

fn not_found_to_none<T>(answer: Result<T, SerdesError>) -> Result<Option<T>, SerdesError> {
    match answer {
        Err(error)
            if error
                .error_code()
                .is_some_and(|code| NOT_FOUND_CODES.contains(&code)) =>
        {
            Ok(None)
        }
        answer => answer.map(Some),
    }
}

/// Resolves a schema's references. A dangling one is an error, not a missing schema.
async fn resolve_references(
    registry: &Registry,
    found: Result<RegisteredSchema, SerdesError>,
) -> Result<Option<StoredSchema>, SerdesError> {
    let Some(found) = not_found_to_none(found)? else {
        return Ok(None);
    };
    let found = registry.resolve(found).await?;
    Ok(Some(StoredSchema {
        id: found.registered.id.unwrap_or_default(),
        schema: found.registered.schema,
        dependencies: found.dependencies,
    }))
}

impl From<Registry> for HttpRegistry {
    fn from(registry: Registry) -> HttpRegistry {
        HttpRegistry {
            registry,
            thread: OnceLock::new(),
            notices: Notices::default(),
        }
    }
}

impl SchemaRegistry for HttpRegistry {
    fn schema(
        &self,
        id: SchemaId,
        subject: Option<&str>,
    ) -> Result<Option<StoredSchema>, RegistryError> {
        let registry = self.registry.clone();
        let subject = subject.map(str::to_owned);
        let notices = self.notices.clone();
        let request = async move {
            let found = registry.schema(id, subject.as_deref()).await;
            if let Some((topic, _)) = subject.as_deref().and_then(|name| name.rsplit_once('-')) {
                warn_about_other_topic(&registry, topic, id, &notices).await;
            }
            resolve_references(
                &registry,
                found.inspect(|found| warn_about_read_rules(&registry, id, found, &notices)),
            )
            .await
        };
        self.call(Box::pin(request)).map_err(to_registry_error)
    }

    fn is_discovered(&self) -> bool {
        self.registry.is_discovered()
    }

    fn latest(&self, subject: &str) -> Result<Option<StoredSchema>, RegistryError> {
        let registry = self.registry.clone();
        let subject = subject.to_owned();
        let request = async move {
            resolve_references(
                &registry,
                registry
                    .version_in_context(&subject, Version::Latest, false)
                    .await,
            )
            .await
        };
        self.call(Box::pin(request)).map_err(to_registry_error)
    }

    fn register(&self, subject: &str, schema: &SchemaText) -> Result<i32, RegistryError> {
        let registry = self.registry.clone();
        let subject = subject.to_owned();
        let schema = schema.clone();
        let request = async move {
            // A new version would inherit the subject's rules without their tags. An existing
            // version is allowed, since the stream may only read.
            let registered =
                match NoWriteRules::verify(&registry, Some(&subject), DISABLE_RULES).await {
                    Ok(_) => registry.register(&subject, &schema, false).await?,
                    Err(refusal) => {
                        let found = registry.look_up(&subject, &schema, false).await;
                        found.map_err(|error| if error.is_not_found() { refusal } else { error })?
                    }
                };
            Ok(registered.id.unwrap_or_default())
        };
        self.call(Box::pin(request)).map_err(to_registry_error)
    }

    fn check_rules(&self, subject: &str, id: i32) -> Result<(), RegistryError> {
        let registry = self.registry.clone();
        let subject = subject.to_owned();
        let request = async move {
            let permit = NoWriteRules::verify(&registry, Some(&subject), DISABLE_RULES).await?;
            permit
                .frame(
                    &registry.schema(SchemaId::Id(id), Some(&subject)).await?,
                    IdLocation::Prefix,
                    &[],
                )
                .map(drop)
        };
        self.call(Box::pin(request)).map_err(to_registry_error)
    }

    fn tell(&self, text: &str) {
        self.notices.warn(text);
    }

    fn notices(&self) -> Vec<String> {
        self.notices
            .take()
            .into_iter()
            .map(|notice| notice.text)
            .collect()
    }

    fn check(&self, subject: &str, schema: &SchemaText) -> Result<(), RegistryError> {
        let registry = self.registry.clone();
        let subject = subject.to_owned();
        let schema = schema.clone();
        let request = async move {
            let verdict =
                not_found_to_none(registry.compatibility(&subject, None, &schema, false).await)?;
            let Some(verdict) = verdict.filter(|verdict| !verdict.is_compatible) else {
                return Ok(None);
            };

            // A version that the subject already has is not checked again.
            let is_new =
                not_found_to_none(registry.look_up(&subject, &schema, false).await)?.is_none();
            let reasons = verdict.messages.join(", ");
            Ok(is_new.then(|| {
                format!(
                    "Schema being registered is incompatible with an earlier schema for subject \
                     \"{subject}\": {reasons}"
                )
            }))
        };

        self.call(Box::pin(request))
            .map_err(to_registry_error)?
            .map_or(Ok(()), |reason| Err(RegistryError::Refused(reason)))
    }

    fn subjects(&self, prefix: &str) -> Result<Vec<String>, RegistryError> {
        let registry = self.registry.clone();
        let prefix = Some(prefix.to_owned()).filter(|prefix| !prefix.is_empty());
        self.call(Box::pin(async move {
            registry.subjects(prefix.as_deref(), false).await
        }))
        .map_err(to_registry_error)
    }

    fn delete_subject(&self, subject: &str, permanent: bool) -> Result<(), RegistryError> {
        let registry = self.registry.clone();
        let subject = subject.to_owned();
        let request = async move {
            not_found_to_none(registry.delete_subject(&subject, false).await)?;
            if permanent {
                not_found_to_none(registry.delete_subject(&subject, true).await)?;
            }
            Ok(())
        };
        self.call(Box::pin(request)).map_err(to_registry_error)
    }
}
