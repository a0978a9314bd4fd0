//! Parses `rsm.config.*`, except for the bucket settings. Sources: Aiven's
//! `RemoteStorageManagerConfig` and `CacheConfig`, Kafka's `LocalTieredStorage`.
//!
//! Invariant: every setting is applied, rejected, or reported in a warning.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::time::Duration;

use ottla_wire::common::suggest;

use crate::cache::Limits;
use crate::chunks::{DEFAULT_CHUNK_SIZE, MAX_CHUNK_SIZE};
use crate::encryption::Keys;
use crate::layout::{CUSTOM_FIELDS, LOCAL_FOLDER, Layout};

/// The default cache budget. Records in flight to consumers may use another 64 MiB.
const DEFAULT_CACHE_BYTES: u64 = 192 << 20;
/// At 30 ms request latency, this read-ahead lets one consumer read up to 500 MB/s.
const DEFAULT_READ_AHEAD_BYTES: u64 = 16 << 20;

/// The ignored settings, as (name substring, reason) pairs.
const IGNORED_SETTINGS: [(&str, &str); 8] = [
    (
        "cache.thread.pool.size",
        "downloads need no threads of their own",
    ),
    ("fetch.chunk.cache.path", "chunks are cached in memory"),
    (
        "fetch.chunk.cache.size",
        "it is the size of a cache on disk",
    ),
    ("metrics.", "the broker's own metrics cover tiered storage"),
    ("iceberg.", "segments are not stored as Iceberg tables"),
    (
        "structure.provider.",
        "segments are not stored as Iceberg tables",
    ),
    (
        "delete.on.close",
        "a broker that stops keeps the remote segments",
    ),
    ("transferer.class", "ottla copies the files itself"),
];

#[derive(Default)]
pub(crate) struct Config {
    pub(crate) prefix: String,
    pub(crate) masks_prefix: bool,
    pub(crate) chunk_size: u64,
    pub(crate) compresses: bool,
    /// Whether to skip compression for a segment whose first batch is already compressed.
    pub(crate) skips_compressed: bool,
    pub(crate) encrypts: bool,
    pub(crate) has_encryption_setting: bool,
    /// The encryption keys. If `encrypts` is false, they only decrypt older objects.
    pub(crate) keys: Option<Keys>,
    pub(crate) custom_fields: [bool; 3],
    pub(crate) upload_bytes_per_second: Option<u64>,
    pub(crate) deletes: bool,
    pub(crate) budget: u64,
    pub(crate) read_ahead: u64,
    pub(crate) limits: [Limits; 3],
    pub(crate) warnings: Vec<String>,
}

impl Config {
    pub(crate) fn parse(
        layout: Layout,
        values: &BTreeMap<String, String>,
    ) -> Result<Config, String> {
        // Kafka passes the broker's id to every plug-in.
        let mut settings = SettingsReader {
            values,
            known: BTreeSet::from(["broker.id".to_owned()]),
        };
        let mut config = Config {
            chunk_size: DEFAULT_CHUNK_SIZE,
            deletes: true,
            ..Config::default()
        };
        config.read_caches(&mut settings)?;
        config.upload_bytes_per_second = settings.number(
            "upload.rate.limit.bytes.per.second",
            1 << 20..=1_000_000_000,
        )?;

        match layout {
            Layout::Aiven => {
                config.read_format(&mut settings)?;
                config.read_keys(&mut settings)?;
                settings.known.extend(
                    values
                        .keys()
                        .filter(|name| name.starts_with("storage."))
                        .cloned(),
                );
            }
            Layout::LocalTieredStorage => {
                if settings.flag("encryption.enabled", false)? {
                    return Err(
                        "LocalTieredStorage cannot encrypt; remove encryption.enabled, or use \
                         storage.url"
                            .to_owned(),
                    );
                }
                settings.known.insert("dir".to_owned());
                config.prefix = format!("{LOCAL_FOLDER}/");
                config.deletes = settings.flag("delete.enable", true)?;
            }
        }

        config.warnings.extend(
            values
                .keys()
                .filter(|name| !settings.known.contains(*name))
                .map(|name| settings.warning(name)),
        );
        Ok(config)
    }

    fn read_format(&mut self, settings: &mut SettingsReader<'_>) -> Result<(), String> {
        if let Some(format) = settings
            .text("segment.format")
            .filter(|format| *format != "kafka")
        {
            return Err(format!(
                "segment.format={format} is not supported; ottla reads and writes only the format \
                 'kafka'"
            ));
        }

        self.prefix = settings.text("key.prefix").unwrap_or_default().to_owned();
        self.masks_prefix = settings.flag("key.prefix.mask", false)?;

        if let Some(size) = settings.number("chunk.size", 1..=i64::from(i32::MAX / 2))? {
            self.chunk_size = size.min(MAX_CHUNK_SIZE);
            if size > MAX_CHUNK_SIZE {
                self.warnings.push(format!(
                    "rsm.config.chunk.size is lowered to {MAX_CHUNK_SIZE}, because readers hold \
                     whole chunks in memory"
                ));
            }
        }

        self.compresses = settings.flag("compression.enabled", false)?;
        self.skips_compressed = settings.flag("compression.heuristic.enabled", false)?;
        if self.skips_compressed && !self.compresses {
            return Err("compression.heuristic.enabled needs compression.enabled=true".to_owned());
        }

        let fields = settings
            .text("custom.metadata.fields.include")
            .unwrap_or_default();
        for field in fields
            .split(',')
            .map(str::trim)
            .filter(|field| !field.is_empty())
        {
            let Some(tag) = CUSTOM_FIELDS.iter().position(|known| *known == field) else {
                return Err(format!(
                    "custom.metadata.fields.include takes {}, not '{field}'",
                    CUSTOM_FIELDS.join(", ")
                ));
            };
            self.custom_fields[tag] = true;
        }

        Ok(())
    }

    /// Reads the encryption settings. With encryption off, any keys are still loaded, to read older
    /// objects.
    fn read_keys(&mut self, settings: &mut SettingsReader<'_>) -> Result<(), String> {
        self.encrypts = settings.flag("encryption.enabled", false)?;
        self.has_encryption_setting = settings.text("encryption.enabled").is_some();
        let active = settings.text("encryption.key.pair.id");

        let ids = settings.text("encryption.key.pairs");
        for id in ids.unwrap_or_default().split(',').map(str::trim) {
            settings.known.extend(
                ["public", "private"]
                    .map(|half| format!("encryption.key.pairs.{id}.{half}.key.file")),
            );
        }

        if self.encrypts {
            self.keys = Some(Keys::load(settings.values)?);
        } else if active.or(ids).is_some() {
            let keys = Keys::load(settings.values);
            let effect = keys.as_ref().map_or_else(
                |error| format!("are not used ({error})"),
                |_| "only read older segments and backups".to_owned(),
            );
            self.warnings.push(format!(
                "rsm.config.encryption.enabled is false, so the keys of encryption.key.pairs \
                 {effect}"
            ));
            self.keys = keys.ok();
        }

        Ok(())
    }

    fn read_caches(&mut self, settings: &mut SettingsReader<'_>) -> Result<(), String> {
        for (limits, (name, minutes)) in
            self.limits
                .iter_mut()
                .zip([("manifest", 60), ("indexes", 10), ("chunk", 10)])
        {
            let retention = format!("fetch.{name}.cache.retention.ms");
            let default = (!settings.values.contains_key(&retention)).then_some(minutes * 60_000);
            limits.retention = settings
                .number(&retention, -1..=i64::MAX)?
                .or(default)
                .map(Duration::from_millis);
            limits.timeout = settings
                .number(&format!("fetch.{name}.cache.get.timeout.ms"), 1..=i64::MAX)?
                .map(Duration::from_millis);
        }

        let [manifests, indexes, _] = &mut self.limits;
        manifests.max_entries = settings.number("fetch.manifest.cache.size", -1..=i64::MAX)?;
        indexes.max_bytes = settings.number("fetch.indexes.cache.size", -1..=i64::MAX)?;
        self.read_ahead = settings
            .number(
                "fetch.chunk.cache.prefetch.max.size",
                0..=i64::from(i32::MAX),
            )?
            .unwrap_or(DEFAULT_READ_AHEAD_BYTES);
        self.budget = DEFAULT_CACHE_BYTES;

        let instead = format!(
            "chunks are cached in {} MiB of memory",
            DEFAULT_CACHE_BYTES >> 20
        );
        if let Some(class) = settings
            .text("fetch.chunk.cache.class")
            .filter(|class| !class.ends_with("MemoryChunkCache"))
        {
            self.warnings.push(format!(
                "rsm.config.fetch.chunk.cache.class={class} has no effect: {instead}"
            ));
        } else if let Some(size) = settings.number("fetch.chunk.cache.size", -1..=i64::MAX)? {
            self.budget = size;
        } else if settings.text("fetch.chunk.cache.size").is_some() {
            self.warnings.push(format!(
                "rsm.config.fetch.chunk.cache.size=-1 has no effect: {instead}"
            ));
        }

        Ok(())
    }
}

/// Reads settings and tracks which were used, to detect unknown names.
struct SettingsReader<'a> {
    values: &'a BTreeMap<String, String>,
    known: BTreeSet<String>,
}

impl<'a> SettingsReader<'a> {
    fn text(&mut self, name: &str) -> Option<&'a str> {
        self.known.insert(name.to_owned());
        self.values.get(name).map(|value| value.trim())
    }

    fn flag(&mut self, name: &str, default: bool) -> Result<bool, String> {
        let Some(text) = self.text(name) else {
            return Ok(default);
        };
        text.to_ascii_lowercase()
            .parse()
            .map_err(|_| format!("{name} must be true or false, not '{text}'"))
    }

    /// Returns `None` if the setting is absent or -1.
    fn number(&mut self, name: &str, range: RangeInclusive<i64>) -> Result<Option<u64>, String> {
        let Some(text) = self.text(name) else {
            return Ok(None);
        };
        match text.parse::<i64>() {
            Ok(number) if range.contains(&number) => Ok(u64::try_from(number).ok()),
            _ => Err(format!(
                "{name} must be a number from {} to {}, not '{text}'",
                range.start(),
                range.end()
            )),
        }
    }

    /// Returns the warning for a setting that has no effect.
    fn warning(&self, name: &str) -> String {
        if let Some((_, reason)) = IGNORED_SETTINGS
            .iter()
            .find(|(part, _)| name.contains(*part))
        {
            return format!("rsm.config.{name} has no effect: {reason}");
        }
        let similar = suggest::closest(name, self.known.iter().map(String::as_str));
        format!(
            "rsm.config.{name} is unknown and has no effect{}",
            similar
                .map(|known| format!("; did you mean {known}?"))
                .unwrap_or_default()
        )
    }
}
