//! Resolves `${provider:path:key}` references in property values, which stand for an environment
//! variable, a key in a properties file, or a file in a directory. Nodes, clients and
//! `kafka-storage` resolve them in the same way.
//!
//! Invariant: without `config.providers` no value changes. Differs: Kafka keeps a reference that no
//! provider can resolve, so its text becomes, for example, a password. [`resolve_strictly`] refuses
//! it. Source: KIP-297, KIP-421,
//! `AbstractConfig.resolveConfigVariables`, `ConfigTransformer`, `EnvVarConfigProvider`,
//! `FileConfigProvider`, `DirectoryConfigProvider`, `AllowedPaths`.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use super::java_options::JavaOptions;
use super::pattern::Pattern;
use super::properties;

const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// Why references cannot be resolved.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProviderError {
    /// `config.providers` names a provider that has no class.
    #[error("Missing required configuration \"{key}\" which has no default value.")]
    NoClass { key: String },
    /// A property of the provider itself is invalid.
    #[error("Invalid value {value} for configuration {key}: {reason}")]
    Invalid {
        key: String,
        value: String,
        reason: String,
    },
    /// The provider fails for the reference in the value of `key`.
    #[error("{reason} (for the configuration {key})")]
    Failed { key: String, reason: String },
}

enum Provider {
    /// Environment variables whose names match, or all of them.
    Environment(Option<Pattern>),
    /// Files below these paths, or all files.
    File(Option<Vec<PathBuf>>),
    Directory(Option<Vec<PathBuf>>),
}

type Providers = BTreeMap<String, Provider>;

/// Replaces the references in all values. Returns a message for each unresolved one.
pub fn resolve(values: &mut BTreeMap<String, String>) -> Result<Vec<String>, ProviderError> {
    resolve_strictly(values, |_| false)
}

/// Like [`resolve`], but fails if a key selected by `matters` still has an unresolved reference or
/// a `${NAME}` placeholder. Provider output is not checked, so use a provider to supply such a
/// string literally.
pub fn resolve_strictly(
    values: &mut BTreeMap<String, String>,
    matters: impl Fn(&str) -> bool,
) -> Result<Vec<String>, ProviderError> {
    let providers = providers(values)?;
    let mut kept = Vec::new();
    for (key, value) in values
        .iter_mut()
        .filter(|(key, _)| !key.starts_with("config.providers"))
    {
        // Skip principal mapping rules, where `${name}` refers to a regex capture group.
        if let Some(text) =
            placeholder(key, value).filter(|_| matters(key) && !key.ends_with(".rules"))
        {
            let reason = format!(
                "{text} has not been replaced: write the value, or ${{env:NAME}} with \
                 config.providers"
            );
            return Err(ProviderError::Failed {
                key: key.clone(),
                reason,
            });
        }

        let mut resolved = String::new();
        let mut rest = value.as_str();
        while let Some(reference) = Reference::find(rest) {
            resolved.push_str(&rest[..reference.start]);
            let found = match providers.get(reference.provider) {
                Some(provider) => look_up(key, provider, &reference)?,
                None => None,
            };
            let text = &rest[reference.start..reference.end];

            match found {
                Some(found) => resolved.push_str(&found),
                None if !providers.contains_key(reference.provider)
                    && is_part_of_password(key, rest, reference.start, reference.end) =>
                {
                    resolved.push_str(text);
                }
                None => {
                    let reason = match providers.contains_key(reference.provider) {
                        true => format!("the provider '{}' has no such value", reference.provider),
                        false => format!(
                            "config.providers names no provider '{}'",
                            reference.provider
                        ),
                    };

                    if matters(key) {
                        return Err(ProviderError::Failed {
                            key: key.clone(),
                            reason: format!("{text} cannot be resolved: {reason}"),
                        });
                    }

                    kept.push(format!("{key} keeps the text {text}: {reason}"));
                    resolved.push_str(text);
                }
            }

            rest = &rest[reference.end..];
        }

        resolved.push_str(rest);
        *value = resolved;
    }

    Ok(kept)
}

/// Returns the first `${NAME}` in `text`, the value of `key`.
fn placeholder<'a>(key: &str, text: &'a str) -> Option<&'a str> {
    text.match_indices("${").find_map(|(start, _)| {
        let rest = &text[start + 2..];
        let length = rest.find(|c: char| !c.is_ascii_alphanumeric() && !"_.-".contains(c))?;
        let end = start + length + 3;
        (length > 0
            && rest[length..].starts_with('}')
            && !is_part_of_password(key, text, start, end))
        .then(|| &text[start..end])
    })
}

/// Returns whether the `${…}` at `start..end` is literal password text, as in `pa${ss}word`. False
/// if it is the whole password, or contains a path or a name such as `APP_SECRET` or `env`.
fn is_part_of_password(key: &str, text: &str, start: usize, end: usize) -> bool {
    let is_secret = ["password", "secret", "secret.key", "jaas.config"]
        .iter()
        .any(|ending| key.ends_with(ending));
    let is_edge = |c: Option<char>| c.is_none_or(|c| c.is_whitespace() || "\"'=;".contains(c));
    let is_whole =
        is_edge(text[..start].chars().next_back()) && is_edge(text[end..].chars().next());
    let name = text[start + 2..end - 1]
        .split(':')
        .next()
        .unwrap_or_default();
    let is_variable = name.len() > 3
        && name
            .bytes()
            .all(|byte| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_');
    is_secret
        && !is_whole
        && !is_variable
        && !text[start..end].contains(":/")
        && !["env", "file", "dir", "directory"].contains(&name)
}

/// Builds the providers that `config.providers` lists, by name.
fn providers(values: &BTreeMap<String, String>) -> Result<Providers, ProviderError> {
    let mut providers = Providers::new();
    let names = values.get("config.providers").map_or("", String::as_str);
    for name in names
        .split(',')
        .map(str::trim)
        .filter(|name| !name.is_empty())
    {
        let key = format!("config.providers.{name}.class");
        let class = values
            .get(&key)
            .map(|class| class.trim())
            .ok_or_else(|| ProviderError::NoClass { key: key.clone() })?;
        check_allowed(class).map_err(|reason| ProviderError::Invalid {
            key: key.clone(),
            value: class.to_owned(),
            reason,
        })?;

        let parameter = |parameter: &str| {
            let key = format!("config.providers.{name}.param.{parameter}");
            values.get(&key).cloned().map(|value| (key, value))
        };
        let provider = match class.strip_prefix(PACKAGE).unwrap_or(class) {
            "EnvVarConfigProvider" => {
                Provider::Environment(parameter("allowlist.pattern").map(pattern).transpose()?)
            }
            "FileConfigProvider" => Provider::File(
                parameter("allowed.paths")
                    .map(allowed_paths)
                    .transpose()?
                    .flatten(),
            ),
            "DirectoryConfigProvider" => Provider::Directory(
                parameter("allowed.paths")
                    .map(allowed_paths)
                    .transpose()?
                    .flatten(),
            ),
            _ => {
                let reason = format!(
                    "the providers built in are {PACKAGE}{{EnvVar,File,Directory}}ConfigProvider"
                );
                return Err(ProviderError::Invalid {
                    key,
                    value: class.to_owned(),
                    reason,
                });
            }
        };
        providers.insert(name.to_owned(), provider);
    }

    Ok(providers)
}

/// Source: `AbstractConfig.automaticConfigProvidersFilter`.
fn check_allowed(class: &str) -> Result<(), String> {
    let short = |class: &str| class.trim_start_matches(PACKAGE).to_owned();
    match JavaOptions::from_env()?.get("org.apache.kafka.automatic.config.providers") {
        Some(allowed)
            if !allowed
                .list()
                .into_iter()
                .any(|provider| short(provider) == short(class)) =>
        {
            Err(format!("{allowed} does not list it"))
        }
        _ => Ok(()),
    }
}

/// Returns the provider configs and the `ssl.*` values that refer to re-readable files. Passing
/// them to [`resolve`] again picks up renewed certificates.
pub fn reloadable_ssl_values(values: &BTreeMap<String, String>) -> BTreeMap<String, String> {
    let can_change = |value: &str| {
        Reference::find(value)
            .map(|reference| Path::new(reference.path))
            .is_some_and(|path| path.is_file() || path.is_dir())
    };
    let is_kept = |key: &str, value: &str| {
        key.starts_with("config.providers") || (key.contains("ssl.") && can_change(value))
    };
    values
        .iter()
        .filter(|(key, value)| is_kept(key, value))
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}

fn pattern((key, value): (String, String)) -> Result<Pattern, ProviderError> {
    Pattern::whole(&value).map_err(|error| ProviderError::Invalid {
        key,
        value,
        reason: error.to_string(),
    })
}

/// Parses a list of absolute, existing paths. Returns `None` for an empty value.
fn allowed_paths((key, value): (String, String)) -> Result<Option<Vec<PathBuf>>, ProviderError> {
    if value.is_empty() {
        return Ok(None);
    }

    let path = |text: &str| {
        let path = normalize_path(Path::new(text));
        let reason = match (path.is_absolute(), path.exists()) {
            (true, true) => return Ok(path),
            (false, _) => format!("Path {text} is not absolute"),
            (true, false) => format!("Path {text} does not exist"),
        };
        Err(ProviderError::Invalid {
            key: key.clone(),
            value: value.clone(),
            reason,
        })
    };

    value
        .split(',')
        .map(path)
        .collect::<Result<_, _>>()
        .map(Some)
}

/// Removes `.` and `..` lexically, without accessing the file system.
fn normalize_path(path: &Path) -> PathBuf {
    let mut normalized = PathBuf::new();
    for component in path.components() {
        match component {
            Component::CurDir => {}
            Component::ParentDir if normalized.file_name().is_some() => drop(normalized.pop()),
            component => normalized.push(component),
        }
    }
    normalized
}

/// A `${provider:path:key}` reference and its position in a string.
struct Reference<'a> {
    start: usize,
    end: usize,
    provider: &'a str,
    /// Empty if the reference has no path.
    path: &'a str,
    key: &'a str,
}

impl<'a> Reference<'a> {
    /// Returns the first reference in `text`: `${provider:key}` or `${provider:path:key}`.
    fn find(text: &'a str) -> Option<Reference<'a>> {
        let mut from = 0;
        while let Some(start) = text[from..].find("${").map(|at| from + at) {
            let end = start + text[start..].find('}')?;
            if let Some((provider, rest)) = text[start + 2..end].split_once(':') {
                let (path, key) = split_path_and_key(rest, cfg!(windows));
                return Some(Reference {
                    start,
                    end: end + 1,
                    provider,
                    path,
                    key,
                });
            }
            from = end;
        }
        None
    }
}

/// Splits at the first colon, except that of a drive, as in `C:\secrets:password`.
///
/// Differs: Kafka takes the letter of the drive for the whole path.
fn split_path_and_key(text: &str, has_drives: bool) -> (&str, &str) {
    let starts_with_drive = has_drives && matches!(text.as_bytes(), [_, b':', b'\\' | b'/', ..]);
    text.match_indices(':')
        .nth(starts_with_drive.into())
        .map_or(("", text), |(at, _)| (&text[..at], &text[at + 1..]))
}

/// Returns the value of a reference, or `None` if it is missing or not allowed. `key` is the
/// property that contains the reference, for errors.
fn look_up(
    key: &str,
    provider: &Provider,
    reference: &Reference<'_>,
) -> Result<Option<String>, ProviderError> {
    let failed = |reason: String| ProviderError::Failed {
        key: key.to_owned(),
        reason,
    };
    let path = match provider {
        // Read exactly the checked path: through a symlink, `link/..` may lead elsewhere.
        Provider::File(Some(_)) | Provider::Directory(Some(_)) => {
            normalize_path(Path::new(reference.path))
        }
        _ => PathBuf::from(reference.path),
    };

    let is_allowed = |allowed: &Option<Vec<PathBuf>>| {
        allowed
            .as_ref()
            .is_none_or(|allowed| allowed.iter().any(|prefix| path.starts_with(prefix)))
    };

    match provider {
        Provider::Environment(_) if !reference.path.is_empty() => Err(failed(format!(
            "Path is not supported for EnvVarConfigProvider, invalid value '{}'",
            reference.path
        ))),
        Provider::Environment(allowlist) => {
            let is_allowed = allowlist
                .as_ref()
                .map_or(Ok(true), |pattern| pattern.is_match(reference.key));
            let is_allowed = is_allowed.map_err(|error| failed(error.to_string()))?;
            Ok(std::env::var(reference.key).ok().filter(|_| is_allowed))
        }
        Provider::File(allowed) | Provider::Directory(allowed)
            if reference.path.is_empty() || !is_allowed(allowed) =>
        {
            Ok(None)
        }
        Provider::File(_) => {
            let bytes = std::fs::read(&path).map_err(|error| {
                failed(format!(
                    "Could not read properties from file {}: {error}",
                    path.display()
                ))
            })?;
            let mut file = properties::read(&bytes)
                .map_err(|error| failed(format!("{}: {error}", path.display())))?;
            Ok(file.properties.remove(reference.key))
        }
        Provider::Directory(_) => {
            // A key with a separator or a drive would name a file outside the directory.
            let is_name = Path::new(reference.key)
                .file_name()
                .is_some_and(|name| name == reference.key);
            let file = path.join(reference.key);
            if !is_name || !file.is_file() {
                return Ok(None);
            }
            std::fs::read_to_string(&file)
                .map(Some)
                .map_err(|error| failed(format!("Could not read file {}: {error}", file.display())))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn resolved(pairs: &[(&str, &str)]) -> Result<(BTreeMap<String, String>, Vec<String>), String> {
        let mut values = pairs
            .iter()
            .map(|(name, value)| ((*name).to_owned(), (*value).to_owned()))
            .collect();
        let kept = resolve(&mut values).map_err(|error| error.to_string())?;
        Ok((values, kept))
    }

    #[test]
    fn the_path_of_a_reference_may_begin_with_a_drive_on_windows() {
        for (text, has_drives, expected) in [
            (r"C:\keys\app:a:b", true, (r"C:\keys\app", "a:b")),
            ("C:/keys:a", true, ("C:/keys", "a")),
            ("f:a:b", true, ("f", "a:b")),
            ("NAME", true, ("", "NAME")),
            ("C:/keys:a", false, ("C", "/keys:a")),
        ] {
            assert_eq!(split_path_and_key(text, has_drives), expected);
        }
    }

    const CLASS: [(&str, &str); 3] = [
        (
            "config.providers.env.class",
            "org.apache.kafka.common.config.provider.EnvVarConfigProvider",
        ),
        (
            "config.providers.file.class",
            "org.apache.kafka.common.config.provider.FileConfigProvider",
        ),
        (
            "config.providers.dir.class",
            "org.apache.kafka.common.config.provider.DirectoryConfigProvider",
        ),
    ];

    #[test]
    fn each_provider_resolves_references() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        std::fs::write(dir.path().join("x.properties"), "a=1\nb\\:c=2\n").expect("written");

        let at = dir.path().display();
        let value = format!(
            "${{env:CARGO_MANIFEST_DIR}}|${{file:{at}/x.properties:a}}|${{file:{at}/x.properties:b:c}}|${{dir:{at}:none}}"
        );
        let (values, kept) = resolved(
            &[
                &CLASS[..],
                &[("config.providers", "env, file,dir"), ("x", &value)],
            ]
            .concat(),
        )
        .expect("resolved");

        let root = std::env::var("CARGO_MANIFEST_DIR").expect("set by cargo");
        assert_eq!(values["x"], format!("{root}|1|2|${{dir:{at}:none}}"));
        assert_eq!(
            kept,
            [format!(
                "x keeps the text ${{dir:{at}:none}}: the provider 'dir' has no such value"
            )]
        );

        let (values, _) = resolved(
            &[
                &CLASS[..],
                &[
                    ("config.providers", "dir"),
                    ("x", &format!("${{dir:{at}:x.properties}}")),
                ],
            ]
            .concat(),
        )
        .expect("resolved");
        assert_eq!(values["x"], "a=1\nb\\:c=2\n");
    }

    #[test]
    fn unresolved_reference_is_kept_and_reported() {
        let (values, kept) = resolved(&[
            ("log.dirs", "x/${env:DIR}"),
            ("y", "${DIR} $ ${env"),
            ("z", "${a}${b:c}"),
        ])
        .expect("nothing to do");
        assert_eq!(
            (&*values["log.dirs"], &*values["y"], &*values["z"]),
            ("x/${env:DIR}", "${DIR} $ ${env", "${a}${b:c}")
        );
        assert_eq!(
            kept[0],
            "log.dirs keeps the text ${env:DIR}: config.providers names no provider 'env'"
        );
        assert_eq!(kept.len(), 2);
    }

    #[test]
    fn allowlists_are_enforced() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        std::fs::create_dir(dir.path().join("in")).expect("created");
        std::fs::write(dir.path().join("out.properties"), "a=1\n").expect("written");
        let at = dir.path().display().to_string();
        let inside = format!("{at}/in");
        let indirect = format!("${{file:{at}/in/../out.properties:a}}");
        let given = [
            ("config.providers", "env,file"),
            ("config.providers.env.param.allowlist.pattern", "CARGO"),
            ("config.providers.file.param.allowed.paths", &inside),
            ("x", "${env:CARGO_MANIFEST_DIR}"),
            ("y", &indirect),
        ];

        let (values, kept) = resolved(&[&CLASS[..], &given].concat()).expect("resolved");
        assert_eq!(
            (&*values["x"], &*values["y"], kept.len()),
            ("${env:CARGO_MANIFEST_DIR}", &*indirect, 2)
        );

        let relative = [
            ("config.providers", "file"),
            ("config.providers.file.param.allowed.paths", "in"),
        ];
        assert!(
            resolved(&[&CLASS[..], &relative].concat())
                .expect_err("relative")
                .ends_with("Path in is not absolute")
        );
    }

    #[test]
    fn a_provider_that_is_not_built_in_is_refused_by_name() {
        let error = resolved(&[
            ("config.providers", "vault"),
            ("config.providers.vault.class", "com.example.Vault"),
        ])
        .expect_err("unknown");
        assert!(
            error.starts_with(
                "Invalid value com.example.Vault for configuration config.providers.vault.class: "
            ),
            "{error}"
        );
        let error = resolved(&[("config.providers", "x")]).expect_err("no class");
        assert!(error.contains("\"config.providers.x.class\""), "{error}");
    }
}
