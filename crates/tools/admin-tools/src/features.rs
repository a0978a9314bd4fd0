//! `kafka-features` shows and changes the levels of a cluster's features, and shows the levels of a
//! release.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: failures are printed on standard
//! error. Beyond Kafka: metadata.version can be given by name (`metadata.version=4.3`), and on a
//! terminal the tool asks before it lowers a feature's level. Source:
//! `org.apache.kafka.tools.FeatureCommand`.

use std::collections::BTreeMap;
use std::io::Write;

use clap::Command;
use ottla_cli::args::{
    self, Commands, Options, ToolCommand, bootstrap_controller, connection_args, flag, value,
};
use ottla_cli::connect;
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::java_exception::CausedBy;
use ottla_cli::output::{Format, Table, TableCell, Tone, number, print_json, text};
use ottla_cli::session::Session;
use ottla_cli::tool::{Parser, Tool};
use ottla_client_core::admin::{Admin, FeatureMetadata, FeatureUpdate, UpgradeType};
use ottla_log::metadata::features::{FEATURES, METADATA_VERSION};
use ottla_wire::common::suggest;
use serde::Serialize;
use serde_json::{Value, json};

use super::feature_levels::{self, KnownLevels, LevelSyntax};
use crate::offline_brokers::require_online;

pub const TOOL: Tool = Tool {
    name: "kafka-features",
    parser: Parser::Argparse4j,
    command,
    run,
};

const COMMANDS: Commands = Commands {
    shared: &["bootstrap-server", "bootstrap-controller", "command-config"],
    commands: &[
        ToolCommand {
            name: "describe",
            options: &["node-id"],
        },
        ToolCommand {
            name: "upgrade",
            options: &["metadata", "release-version", "feature", "dry-run"],
        },
        ToolCommand {
            name: "downgrade",
            options: &[
                "metadata",
                "release-version",
                "feature",
                "unsafe",
                "dry-run",
            ],
        },
        ToolCommand {
            name: "disable",
            options: &["feature", "unsafe", "dry-run"],
        },
        ToolCommand {
            name: "version-mapping",
            options: &["release-version"],
        },
        ToolCommand {
            name: "feature-dependencies",
            options: &["feature"],
        },
    ],
};

fn command() -> Command {
    let command = args::command("kafka-features", "View and change cluster feature levels")
        .arg(COMMANDS.arg())
        .args([
            value(
                "feature",
                "FEATURE=LEVEL",
                "Feature and level to set. For disable, pass only the name; may be repeated",
            ),
            value(
                "release-version",
                "RELEASE",
                "Use the levels of a release, such as 4.3. For upgrade, downgrade and \
                 version-mapping",
            ),
            value(
                "metadata",
                "RELEASE",
                "Set only metadata.version. Same as --feature metadata.version=LEVEL",
            ),
            flag(
                "unsafe",
                "Allow a downgrade that may lose metadata. For downgrade and disable",
            ),
            flag("dry-run", "Validate the change without applying it"),
            value("node-id", "ID", "Node to query (describe)"),
        ])
        .args(connection_args())
        .arg(bootstrap_controller())
        .after_help(
            "Commands:\n  \
             describe              Show supported and finalized feature levels\n  \
             upgrade               Raise feature levels\n  \
             downgrade             Lower feature levels\n  \
             disable               Set feature levels to 0\n  \
             version-mapping       Show the feature levels of a release (offline)\n  \
             feature-dependencies  Show the dependencies of a feature level (offline)\n\n\
             Examples:\n  \
             kafka-features --bootstrap-server localhost:9092 describe\n  \
             kafka-features --bootstrap-server localhost:9092 upgrade --release-version 4.3 \
             --dry-run\n  \
             kafka-features -b localhost:9092 downgrade --feature share.version=0 --dry-run\n  \
             kafka-features -b localhost:9092 disable --feature share.version --dry-run\n  \
             kafka-features version-mapping --release-version 4.3\n  \
             kafka-features feature-dependencies --feature group.version=1",
        );

    COMMANDS.add_to(args::with_general_args(command))
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    let check = || {
        let command = COMMANDS.chosen(options)?;
        options.check_bootstrap_flags()?;
        if command == "feature-dependencies" && !options.has("feature") {
            return Err(options.mistake("argument --feature is required", "--feature is missing"));
        }

        let node = options.integer("node-id", "")?;
        if !matches!(command, "version-mapping" | "feature-dependencies") {
            connect::require_servers_or(
                session,
                options.connection(),
                "You must specify either --bootstrap-controller or --bootstrap-server.",
            )?;
        }

        Ok((command, node))
    };

    // Kafka's tool prints the `--help` hint on the same line as the error.
    let in_one_line = |error: Usage| {
        options.mistake(
            format!("Command line error: {error}. Type --help for help."),
            error.0.clone(),
        )
    };
    let (command, node) = check().map_err(in_one_line)?;

    match command {
        "version-mapping" => {
            feature_levels::print_version_mapping(session, options.last("release-version"))
        }
        "feature-dependencies" => {
            feature_levels::print_dependencies(session, &options.values("feature"), &LEVEL_SYNTAX)
        }
        "describe" => connect::with_admin(
            session,
            options.connection(),
            "describeFeatures",
            async |session, admin| describe(session, admin, node).await,
        ),
        _ => {
            // The remaining commands are `upgrade`, `downgrade` and `disable`.
            let change = Change::read(session, command, options)?;
            let result = connect::with_admin(
                session,
                options.connection(),
                "updateFeatures",
                async |session, admin| change.make(session, admin).await,
            );

            match result
                .as_ref()
                .err()
                .and_then(connect::timeout_message)
                .filter(|_| session.compat())
            {
                // Kafka's tool reports the timeout for each update.
                Some(message) => {
                    for feature in change.updates.keys() {
                        writeln!(session.out, "{}", change.failure(feature, &message))?;
                    }
                    Err(change.summary(change.updates.len()))
                }
                None => result,
            }
        }
    }
}

const LEVEL_SYNTAX: LevelSyntax = LevelSyntax {
    parse: parse_feature_level,
    unknown_level: |name, level| format!("No feature:{name} with feature level {level}"),
};

fn parse_feature_level(text: &str) -> Result<(String, i16), Failure> {
    let cannot =
        |reason: String| Failure::new(format!("Can't parse feature=level string {text}: {reason}"));
    let (name, level) = text
        .split_once('=')
        .ok_or_else(|| cannot("equals sign not found.".to_owned()))?;
    let level = level.trim();
    Ok((
        name.trim().to_owned(),
        level
            .parse()
            .map_err(|_| cannot(format!("unable to parse {level} as a short.")))?,
    ))
}

/// Does the same as [`parse_feature_level`], and also accepts a metadata.version by its name.
fn parse_level_or_name(text: &str) -> Result<(String, i16), Failure> {
    match text.split_once('=') {
        Some((name, level)) if name.trim() == METADATA_VERSION && level.contains('.') => Ok((
            METADATA_VERSION.to_owned(),
            KnownLevels::ALL.release(level.trim(), true)?.0,
        )),
        _ => parse_feature_level(text),
    }
}

/// Formats a level: metadata.version by its name, other features by number.
fn level_text(known: KnownLevels, feature: &str, level: i16) -> String {
    match known.name(level) {
        _ if feature != METADATA_VERSION => level.to_string(),
        Some(name) => name.to_owned(),
        None => format!("UNKNOWN {level}"),
    }
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct FeatureJson<'a> {
    feature: &'a str,
    supported_min_version: i16,
    supported_max_version: i16,
    finalized_version_level: i16,
    epoch: Option<i64>,
}

async fn describe(session: &mut Session, admin: &Admin, node: Option<i32>) -> anyhow::Result<Exit> {
    if let Some(id) = node.filter(|id| *id < 0) {
        return Err(Failure::new(format!("Invalid node id {id}: must be non-negative.")).into());
    }

    require_online(session, admin, node).await?;
    let FeatureMetadata {
        finalized,
        finalized_epoch,
        supported,
    } = admin.describe_features(node).await?;
    let features = supported.iter().map(|(feature, range)| FeatureJson {
        feature,
        supported_min_version: range.min,
        supported_max_version: range.max,
        finalized_version_level: finalized.get(feature).map_or(0, |level| level.max),
        epoch: finalized_epoch,
    });

    let features: Vec<FeatureJson<'_>> = features.collect();
    let known = KnownLevels::from_session(session);
    match session.format() {
        Format::Json => print_json(session, &features)?,
        Format::Plain => {
            let epoch = finalized_epoch.map_or_else(|| "-".to_owned(), |epoch| epoch.to_string());
            for feature in &features {
                let level = |level| level_text(known, feature.feature, level);
                writeln!(
                    session.out,
                    "Feature: {:<40}  SupportedMinVersion: {:<15}  SupportedMaxVersion: {:<15}  \
                     FinalizedVersionLevel: {:<15}  Epoch: {epoch}",
                    feature.feature,
                    level(feature.supported_min_version),
                    level(feature.supported_max_version),
                    level(feature.finalized_version_level)
                )?;
            }
        }
        Format::Table => {
            let mut table = Table::new([
                text("FEATURE"),
                text("LEVEL"),
                text("SUPPORTED"),
                number("EPOCH").optional(),
            ]);

            for feature in &features {
                let level = |level| level_text(known, feature.feature, level);
                let in_use = feature.finalized_version_level;

                // Highlight features whose finalized level is below the supported maximum.
                let tone = if in_use < feature.supported_max_version {
                    Tone::Warning
                } else {
                    Tone::Normal
                };
                let supported = format!(
                    "{} to {}",
                    level(feature.supported_min_version),
                    level(feature.supported_max_version)
                );
                let epoch = feature
                    .epoch
                    .map_or_else(|| "-".to_owned(), |epoch| epoch.to_string());
                table.row([
                    feature.feature.into(),
                    TableCell::with_tone(level(in_use), tone),
                    supported.into(),
                    epoch.into(),
                ]);
            }

            table.print(session)?;
        }
    }

    Ok(Exit::SUCCESS)
}

/// The changes that `upgrade`, `downgrade` or `disable` make.
struct Change {
    command: &'static str,
    updates: BTreeMap<String, FeatureUpdate>,
    dry_run: bool,
}

impl Change {
    fn read(
        session: &mut Session,
        command: &'static str,
        options: &Options,
    ) -> anyhow::Result<Change> {
        let upgrade_type = match command {
            "upgrade" => UpgradeType::Upgrade,
            _ if options.has("unsafe") => UpgradeType::UnsafeDowngrade,
            _ => UpgradeType::SafeDowngrade,
        };
        let known = KnownLevels::from_session(session);
        let mut levels: BTreeMap<String, i16> = BTreeMap::new();

        let release_version = options.last("release-version");
        let metadata = options.last("metadata");
        if release_version.is_some() && (metadata.is_some() || options.has("feature")) {
            return Err(Failure::new(
                "Can not specify `release-version` with other feature flags.",
            )
            .into());
        }

        if let Some(text) = release_version {
            let version = known.release(text, true)?;
            levels.insert(METADATA_VERSION.to_owned(), version.0);
            let others = FEATURES.iter().map(|feature| {
                (
                    feature.name.to_owned(),
                    known.default_level(feature, version),
                )
            });
            // Skip level 0 (disabled), which is not a valid upgrade target.
            levels.extend(
                others.filter(|(_, level)| upgrade_type != UpgradeType::Upgrade || *level > 0),
            );
        }

        if let Some(text) = metadata {
            session.deprecated(
                " `metadata` flag is deprecated and may be removed in a future release.",
            )?;
            levels.insert(METADATA_VERSION.to_owned(), known.release(text, true)?.0);
        }

        let parse = if session.compat() {
            parse_feature_level
        } else {
            parse_level_or_name
        };

        for text in options.values("feature") {
            let (name, level) = if command == "disable" {
                (text.to_owned(), 0)
            } else {
                parse(text)?
            };

            if level == 0 && upgrade_type == UpgradeType::Upgrade {
                let kafkas = "The upgradeType flag should be set to SAFE_DOWNGRADE or \
                              UNSAFE_DOWNGRADE when the provided maxVersionLevel:0 is < 1.";
                let ours =
                    format!("level 0 is not an upgrade; use 'disable --feature {name}' instead");
                return Err(Failure::new(if session.compat() {
                    kafkas.to_owned()
                } else {
                    ours
                })
                .into());
            }

            if level < 0 {
                return Err(Failure::new("Cannot specify a negative version level.").into());
            }
            if name.trim().is_empty() {
                return Err(Failure::new("Provided feature can not be empty.").into());
            }

            if levels.insert(name.clone(), level).is_some() {
                return Err(
                    Failure::new(format!("Feature {name} was specified more than once.")).into(),
                );
            }
        }

        if levels.is_empty() {
            return Err(Failure::new(format!(
                "You must specify at least one feature to {command}"
            ))
            .into());
        }

        let update = |(name, max_version_level)| {
            (
                name,
                FeatureUpdate {
                    max_version_level,
                    upgrade_type,
                },
            )
        };

        Ok(Change {
            command,
            updates: levels.into_iter().map(update).collect(),
            dry_run: options.has("dry-run"),
        })
    }

    /// Returns `group.version to 1`, or only the name for a feature that will be disabled.
    fn describe_target(&self, feature: &str) -> String {
        match self.updates.get(feature) {
            Some(update) if self.command != "disable" => {
                format!("{feature} to {}", update.max_version_level)
            }
            _ => feature.to_owned(),
        }
    }

    fn failure(&self, feature: &str, reason: &str) -> String {
        let can = if self.dry_run { "Can not" } else { "Could not" };
        format!(
            "{can} {} {}. {reason}",
            self.command,
            self.describe_target(feature)
        )
    }

    /// Returns the last line that Kafka's tool prints if something failed.
    fn summary(&self, failures: usize) -> anyhow::Error {
        Failure::new(format!(
            "{failures} out of {} operation(s) failed.",
            self.updates.len()
        ))
        .into()
    }

    /// Sends the updates, after a prompt if they lower a level, and prints the result of each.
    async fn make(&self, session: &mut Session, admin: &Admin) -> anyhow::Result<Exit> {
        if self.command != "upgrade" && !self.dry_run {
            let what: Vec<String> = self
                .updates
                .keys()
                .map(|feature| self.describe_target(feature))
                .collect();
            let verb = if self.command == "disable" {
                "Disable"
            } else {
                "Downgrade"
            };
            let is_unsafe = self
                .updates
                .values()
                .any(|update| update.upgrade_type == UpgradeType::UnsafeDowngrade);
            let loss = if is_unsafe {
                " Metadata that the lower levels do not support will be lost."
            } else {
                ""
            };
            if !session.confirm(&format!("{verb} {}?{loss}", what.join(", ")), false)? {
                return Ok(Exit::FAILURE);
            }
        }

        let results = session
            .with_progress(
                "Asking the controller",
                admin.update_features(&self.updates, self.dry_run),
            )
            .await;
        let mut failures = 0;
        let mut done: Vec<Value> = Vec::new();

        for (feature, result) in results {
            let level = self
                .updates
                .get(&feature)
                .map_or(0, |update| update.max_version_level);
            match result {
                Ok(()) if session.format() == Format::Json => {
                    done.push(json!({
                        "feature": feature,
                        "change": format!("{}d", self.command),
                        "level": level,
                        "dryRun": self.dry_run,
                    }));
                }
                Ok(()) => {
                    let verb = if self.dry_run { "can be" } else { "was" };
                    let level = if self.command == "disable" {
                        String::new()
                    } else {
                        format!(" to {level}")
                    };
                    writeln!(session.out, "{feature} {verb} {}d{level}.", self.command)?;
                }
                Err(error) => {
                    failures += 1;
                    let message = self.failure(&feature, &error.to_string());
                    if session.compat() {
                        writeln!(session.out, "{message}")?;
                    } else {
                        let known = FEATURES
                            .iter()
                            .map(|feature| feature.name)
                            .chain([METADATA_VERSION]);
                        let near =
                            suggest::closest(&feature, known).filter(|near| *near != feature);
                        let failure = Failure::new(message).caused_by(&error);
                        let failure = near.map_or(failure.clone(), |near| {
                            failure.advise(format!("did you mean {near}?"))
                        });
                        session.report(&failure.into());
                    }
                }
            }
        }

        if session.format() == Format::Json {
            print_json(session, &done)?;
        }

        match failures {
            0 => Ok(Exit::SUCCESS),
            _ if !session.compat() => Ok(Exit::FAILURE),
            _ => Err(self.summary(failures)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn levels_are_numbers_and_metadata_versions_have_names() {
        assert_eq!(
            parse_feature_level(" group.version = 1 "),
            Ok(("group.version".to_owned(), 1))
        );
        assert_eq!(
            parse_feature_level("metadata.version=4.3")
                .unwrap_err()
                .message,
            "Can't parse feature=level string metadata.version=4.3: unable to parse 4.3 as a short."
        );
        assert_eq!(
            parse_level_or_name("metadata.version=4.3"),
            Ok((METADATA_VERSION.to_owned(), 30))
        );
        assert_eq!(
            parse_level_or_name("metadata.version=29"),
            Ok((METADATA_VERSION.to_owned(), 29))
        );
        assert!(
            parse_level_or_name("group.version")
                .unwrap_err()
                .message
                .ends_with("equals sign not found.")
        );
        assert_eq!(
            level_text(KnownLevels::ALL, METADATA_VERSION, 30),
            "4.3-IV0"
        );
        assert_eq!(
            level_text(KnownLevels::ALL, METADATA_VERSION, 0),
            "UNKNOWN 0"
        );
    }
}
