//! Opens a store from Aiven plug-in settings or their short form, a URL. Sends no requests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use url::{Url, form_urlencoded};

use crate::bucket::Bucket;
use crate::cloud::s3::{self, S3Options};
use crate::cloud::{Cloud, azure, gcs};
use crate::directory::Directory;
use crate::error::{Error, Result, first_line, invalid};
use crate::memory::Memory;
use crate::settings::Settings;

const EXPECTED: &str = "expected s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX, \
                        file:///DIRECTORY or a path";
const PACKAGE: &str = "io.aiven.kafka.tieredstorage.storage.";

struct Provider {
    scheme: &'static str,
    class: &'static str,
    bucket_key: &'static str,
    /// Maps URL options to their settings.
    options: &'static [(&'static str, &'static str)],
    open: fn(&mut Settings) -> Result<Cloud>,
}

const PROVIDERS: &[Provider] = &[
    Provider {
        scheme: "s3",
        class: "s3.S3Storage",
        bucket_key: "s3.bucket.name",
        options: &[
            ("credentials", "credentials"),
            ("endpoint", "s3.endpoint.url"),
            ("path-style", "s3.path.style.access.enabled"),
            ("region", "s3.region"),
        ],
        open: s3::open,
    },
    Provider {
        scheme: "gs",
        class: "gcs.GcsStorage",
        bucket_key: "gcs.bucket.name",
        options: &[
            ("credentials", "credentials"),
            ("endpoint", "gcs.endpoint.url"),
        ],
        open: gcs::open,
    },
    Provider {
        scheme: "az",
        class: "azure.AzureBlobStorage",
        bucket_key: "azure.container.name",
        options: &[
            ("account", "azure.account.name"),
            ("credentials", "credentials"),
            ("endpoint", "azure.endpoint.url"),
        ],
        open: azure::open,
    },
];

impl Bucket {
    /// Opens a store by URL. Its path becomes the key prefix.
    pub fn from_url(url: &str) -> Result<Bucket, Error> {
        open_by_url(url, &mut Settings::default())
    }

    /// Reads the settings that begin with `storage.`, and returns warnings for the caller's log.
    pub fn from_settings(
        settings: &BTreeMap<String, String>,
    ) -> Result<(Bucket, Vec<String>), Error> {
        let mut settings = Settings::new(settings);
        settings.check_at_most_one(&["url", "backend.class"])?;
        let bucket = match (settings.text("url"), settings.text("backend.class")) {
            (Some(url), _) => open_by_url(&url, &mut settings)?,
            (None, Some(class)) => open_by_class(&class, &mut settings)?,
            (None, None) => {
                return Err(invalid(
                    "no store is named: set rsm.config.storage.url or \
                     rsm.config.storage.backend.class",
                ));
            }
        };
        Ok((bucket, settings.into_warnings()))
    }

    /// Opens a directory store. Call [`Bucket::create`] if the directory is new.
    pub fn directory(root: impl Into<PathBuf>) -> Bucket {
        Bucket::from_store(Directory::new(root.into()))
    }

    /// Opens an S3 bucket with explicit options.
    pub fn s3(options: S3Options) -> Result<Bucket, Error> {
        options.open().map(Bucket::from_store)
    }
}

fn open_by_class(class: &str, settings: &mut Settings) -> Result<Bucket> {
    let name = class.strip_prefix(PACKAGE).unwrap_or_default();
    if name == "filesystem.FileSystemStorage" {
        // Ignore this setting, like Aiven's plug-in: segment objects are never overwritten.
        settings.flag("overwrite.enabled")?;
        return Ok(Bucket::directory(settings.required("root")?));
    }
    let Some(provider) = PROVIDERS.iter().find(|provider| provider.class == name) else {
        let known =
            "s3.S3Storage, gcs.GcsStorage, azure.AzureBlobStorage or filesystem.FileSystemStorage";
        return Err(settings.wrong(
            "backend.class",
            &format!(
                "ottla does not support {}; use {PACKAGE}{known}",
                first_line(class)
            ),
        ));
    };
    (provider.open)(settings).map(Bucket::from_store)
}

/// Opens a directory path, a `file:` URL, or `SCHEME://BUCKET/FOLDER?OPTIONS`.
fn open_by_url(url: &str, settings: &mut Settings) -> Result<Bucket> {
    // A mistyped URL, such as `s3:/bucket`, must not become a directory.
    let Some((scheme, rest)) = url
        .split_once(':')
        .filter(|(scheme, _)| !scheme.contains('/') && !Path::new(url).is_absolute())
    else {
        let lacks_colon = url
            .split_once("//")
            .is_some_and(|(scheme, _)| PROVIDERS.iter().any(|provider| provider.scheme == scheme));
        return if url.trim().is_empty() || lacks_colon {
            Err(invalid(EXPECTED))
        } else {
            Ok(Bucket::directory(url))
        };
    };

    if scheme.eq_ignore_ascii_case("file") {
        let url = Url::parse(url).ok().filter(|url| {
            rest.starts_with('/') && url.query().is_none() && url.fragment().is_none()
        });
        return url
            .and_then(|url| url.to_file_path().ok())
            .map(Bucket::directory)
            .ok_or_else(|| invalid(EXPECTED));
    }

    let rest = rest.strip_prefix("//").ok_or_else(|| invalid(EXPECTED))?;
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    let (name, folder) = place.split_once('/').unwrap_or((place, ""));
    if name.contains(['@', ':']) {
        return Err(invalid(
            "the URL must begin with the bucket's name: put a login into variables, and a server \
             into ?endpoint=URL",
        ));
    }

    let bucket = match PROVIDERS
        .iter()
        .find(|provider| provider.scheme.eq_ignore_ascii_case(scheme))
    {
        Some(provider) => {
            settings.set(provider.bucket_key, "the URL's bucket", name)?;
            for (option, value) in form_urlencoded::parse(query.as_bytes()) {
                let Some((_, key)) = provider.options.iter().find(|(known, _)| *known == option)
                else {
                    let known: Vec<&str> =
                        provider.options.iter().map(|(known, _)| *known).collect();
                    return Err(invalid(format!(
                        "the URL has the unknown option {}; use {}",
                        first_line(&option),
                        known.join(", ")
                    )));
                };
                settings.set(key, &format!("the URL's {option}"), &value)?;
            }

            Bucket::from_store((provider.open)(settings)?)
        }
        None => Memory::find(name)
            .filter(|_| scheme == "memory")
            .ok_or_else(|| invalid(EXPECTED))?
            .bucket(),
    };

    let bucket = match folder.trim_end_matches('/') {
        "" => bucket,
        folder => bucket.with_prefix(&format!("{folder}/")),
    };
    // Fails if no valid key can start with the folder.
    bucket.full_prefix("")?;
    Ok(bucket)
}
