//! Looks up a release's feature levels and the dependencies between feature levels.

use std::io::Write;

use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Format, print_json};
use ottla_cli::session::Session;
use ottla_client_core::admin::Admin;
use ottla_log::metadata::features::{
    FEATURES, Feature, LATEST_METADATA_VERSION, METADATA_VERSION, MetadataVersion, NEW_CLUSTER,
};
use serde_json::{Map, Value, json};

/// The metadata.version of a new cluster when no release is specified.
pub(crate) const DEFAULT_RELEASE: MetadataVersion = MetadataVersion(NEW_CLUSTER[0].1);

/// The feature levels that a tool knows. `KAFKA_CLI_COMPAT` limits them to those of Kafka 4.3.
#[derive(Clone, Copy)]
pub(crate) struct KnownLevels {
    /// The latest production-ready metadata.version.
    pub(crate) stable: MetadataVersion,
}

impl KnownLevels {
    pub(crate) const ALL: KnownLevels = KnownLevels {
        stable: LATEST_METADATA_VERSION,
    };
    const OF_KAFKA_4_3: KnownLevels = KnownLevels {
        stable: MetadataVersion(30),
    };

    pub(crate) fn from_session(session: &Session) -> KnownLevels {
        if session.compat() {
            KnownLevels::OF_KAFKA_4_3
        } else {
            KnownLevels::ALL
        }
    }

    /// Returns the latest known metadata.version, including unstable versions.
    pub(crate) fn unstable(self) -> MetadataVersion {
        MetadataVersion(self.stable.0 + 1)
    }

    pub(crate) fn name(self, level: i16) -> Option<&'static str> {
        MetadataVersion(level)
            .name_of_any()
            .filter(|_| level <= self.unstable().0)
    }

    /// Returns a release's metadata.version. `unstable` also allows the unreleased version.
    pub(crate) fn release(self, text: &str, unstable: bool) -> Result<MetadataVersion, Failure> {
        let last = if unstable {
            self.unstable()
        } else {
            self.stable
        };
        MetadataVersion::from_release(text)
            .filter(|level| *level <= last)
            .ok_or_else(|| {
                let supported: Vec<&str> = MetadataVersion::all()
                    .filter(|(level, _)| *level <= last)
                    .map(|(_, name)| name)
                    .collect();
                Failure::new(format!(
                    "Unknown metadata.version '{text}'. Supported metadata.version are: {}",
                    supported.join(", ")
                ))
            })
    }

    pub(crate) fn default_level(self, feature: &Feature, version: MetadataVersion) -> i16 {
        feature.default_level(version.min(self.stable))
    }

    pub(crate) fn has_level(self, feature: &Feature, level: i16) -> bool {
        feature
            .levels
            .iter()
            .any(|&(known, first)| known == level && first <= self.stable)
    }
}

/// Fails unless the cluster's metadata.version lets it unregister controllers.
pub(crate) async fn require_controller_unregistration(admin: &Admin) -> anyhow::Result<()> {
    let levels = admin.describe_features(None).await?.finalized;
    if levels
        .get(METADATA_VERSION)
        .is_some_and(|level| MetadataVersion(level.max).has_controller_unregistration())
    {
        return Ok(());
    }
    let failure = Failure::new("unregistering a controller needs metadata.version 4.4-IV2");
    Err(failure
        .advise("'kafka-features upgrade --feature metadata.version=33' raises it permanently")
        .into())
}

pub(crate) fn print_version_mapping(
    session: &mut Session,
    asked: Option<&str>,
) -> anyhow::Result<Exit> {
    let name = asked.unwrap_or_else(|| DEFAULT_RELEASE.name().unwrap_or_default());
    let known = KnownLevels::from_session(session);
    let version = known.release(name, true)?;
    if session.format() == Format::Json {
        let mut levels = Map::from_iter([(METADATA_VERSION.to_owned(), json!(version.0))]);
        levels.extend(FEATURES.iter().map(|feature| {
            (
                feature.name.to_owned(),
                json!(known.default_level(feature, version)),
            )
        }));
        print_json(session, &json!({"release": name, "features": levels}))?;
        return Ok(Exit::SUCCESS);
    }

    writeln!(session.out, "{METADATA_VERSION}={} ({name})", version.0)?;
    for feature in &FEATURES {
        writeln!(
            session.out,
            "{}={}",
            feature.name,
            known.default_level(feature, version)
        )?;
    }

    Ok(Exit::SUCCESS)
}

/// A tool's `FEATURE=LEVEL` parser, and its error message for an unknown level.
pub(crate) struct LevelSyntax {
    pub(crate) parse: fn(&str) -> Result<(String, i16), Failure>,
    pub(crate) unknown_level: fn(&str, i16) -> String,
}

/// A feature level and its dependencies on other features.
struct LevelDeps {
    name: String,
    level: i16,
    /// The release's name, if the feature is metadata.version.
    version_name: Option<&'static str>,
    needed: Vec<(&'static str, i16)>,
}

fn lookup_dependencies(
    argument: &str,
    wording: &LevelSyntax,
    known: KnownLevels,
) -> Result<LevelDeps, Failure> {
    let (name, level) = (wording.parse)(argument)?;
    if name == METADATA_VERSION {
        let version_name = known.name(level);
        let version_name = version_name
            .ok_or_else(|| Failure::new(format!("Unknown metadata.version {level}")))?;
        return Ok(LevelDeps {
            name,
            level,
            version_name: Some(version_name),
            needed: Vec::new(),
        });
    }

    let feature = FEATURES
        .iter()
        .find(|feature| feature.name == name)
        .ok_or_else(|| Failure::new(format!("Unknown feature: {name}")))?;
    if !known.has_level(feature, level) {
        return Err(Failure::new((wording.unknown_level)(&name, level)));
    }

    Ok(LevelDeps {
        name,
        level,
        version_name: None,
        needed: feature.dependencies_of(level).collect(),
    })
}

pub(crate) fn print_dependencies(
    session: &mut Session,
    arguments: &[&str],
    wording: &LevelSyntax,
) -> anyhow::Result<Exit> {
    let mut all: Vec<Value> = Vec::new();
    for argument in arguments {
        let LevelDeps {
            name,
            level,
            version_name,
            needed,
        } = lookup_dependencies(argument, wording, KnownLevels::from_session(session))?;

        if session.format() == Format::Json {
            let requires: Map<String, Value> = needed
                .iter()
                .map(|(name, level)| (name.to_string(), json!(level)))
                .collect();
            all.push(json!({"feature": name, "level": level, "requires": requires}));
            continue;
        }

        let out = &mut session.out;
        match version_name {
            Some(version_name) => {
                writeln!(out, "{name}={level} ({version_name}) has no dependencies.")?
            }
            None if needed.is_empty() => writeln!(out, "{name}={level} has no dependencies.")?,
            None => writeln!(out, "{name}={level} requires:")?,
        }

        for (name, level) in needed {
            match MetadataVersion(level)
                .name_of_any()
                .filter(|_| name == METADATA_VERSION)
            {
                Some(version_name) => writeln!(out, "    {name}={level} ({version_name})")?,
                None => writeln!(out, "    {name}={level}")?,
            }
        }
    }

    if session.format() == Format::Json {
        print_json(session, &all)?;
    }

    Ok(Exit::SUCCESS)
}
