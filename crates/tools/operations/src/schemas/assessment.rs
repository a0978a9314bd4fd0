//! Checks, read-only, whether a registry would accept a file as the next version of a subject. The
//! registry decides, and the local compatibility rules explain why.

use ottla_schema::compatibility::{Level, Policy};
use ottla_serdes_core as serdes;
use ottla_serdes_core::{LocalSchema, PublishMode, Registry, SchemaText, SerdesError, Version};
use ottla_wire::common::errors::Failure;

use super::breaks::{self, BreakingChange, NamedSchema};
use super::subjects::{ignore_not_found, ignore_unsupported, version_numbers};
use super::validation::{InvalidFile, check_as_new};
use super::warnings::Warnings;

const INVALID_SCHEMA: i32 = 42201;

pub enum CheckResult {
    Compatible,
    /// The schema is already registered as this version.
    Registered(i32),
    Incompatible,
    /// Compatible, but the subject's mode does not allow new versions.
    Closed(String),
    /// Compatible by the local rules, but the registry lacks the imports and cannot confirm it.
    Unconfirmed,
}

pub struct Assessment {
    pub verdict: CheckResult,
    /// The compatibility level that determined the result.
    pub level: Level,
    pub breaks: Vec<BreakingChange>,
    /// The registry's own reasons for a rejection.
    pub messages: Vec<String>,
    /// The subjects under which imported schemas would be newly registered.
    pub new_imports: Vec<String>,
    /// Set only for a compatible new version.
    pub warnings: Warnings,
}

impl Assessment {
    pub fn new(level: Level) -> Assessment {
        let (breaks, messages, new_imports, warnings) = Default::default();
        Assessment {
            verdict: CheckResult::Compatible,
            level,
            breaks,
            messages,
            new_imports,
            warnings,
        }
    }
}

/// A schema file to register under a subject.
pub struct Candidate<'a> {
    pub registry: &'a Registry,
    pub subject: &'a str,
    pub path: &'a str,
    pub schema: &'a LocalSchema,
    pub normalize: bool,
}

impl Candidate<'_> {
    /// Checks the file against `versions`, at the subject's compatibility level and `demanded`.
    pub async fn assess(
        &self,
        versions: &[i32],
        demanded: Option<Level>,
    ) -> anyhow::Result<Assessment> {
        let Candidate {
            registry,
            subject,
            path,
            schema,
            normalize,
        } = *self;

        let (own_level, policy) = fetch_level_and_policy(registry, subject).await?;
        let new = NamedSchema {
            name: path,
            schema: &*schema.parsed,
        };
        let mut result = Assessment::new(own_level);
        let missing_imports = schema
            .missing_imports(registry, subject, normalize)
            .await
            .map_err(|error| self.to_user_error(error))?;
        let mut earlier_versions = versions;

        if missing_imports.is_empty() {
            let text = schema
                .publish_imports(registry, subject, PublishMode::LookUp, normalize)
                .await?;
            let registered = ignore_not_found(registry.look_up(subject, &text, normalize).await)
                .map_err(|error| self.to_user_error(error))?;

            if let Some(number) = registered.and_then(|registered| registered.version) {
                result.verdict = CheckResult::Registered(number);
                earlier_versions =
                    &versions[..versions.partition_point(|version| *version < number)];
            } else {
                let answer = self
                    .query_compatibility(&text, breaks::versions_to_check(own_level, versions))
                    .await
                    .map_err(|error| self.to_user_error(error))?;
                if !answer.is_compatible {
                    result.breaks =
                        compare(registry, subject, versions, new, (own_level, policy), false)
                            .await?;
                    if result.breaks.is_empty() {
                        check_as_new(schema, path)?;
                    }
                    return Ok(Assessment {
                        verdict: CheckResult::Incompatible,
                        messages: answer.messages,
                        ..result
                    });
                }
            }
        } else {
            // The registry cannot check a file whose imports it lacks, so apply the local rules.
            result.verdict = CheckResult::Unconfirmed;
            result.breaks =
                compare(registry, subject, versions, new, (own_level, policy), false).await?;

            for (import, parsed) in missing_imports {
                let versions = version_numbers(registry, &import, false).await?;
                let rules = fetch_level_and_policy(registry, &import).await?;
                let new = NamedSchema {
                    name: &format!("the new {import}"),
                    schema: &*parsed,
                };
                result
                    .breaks
                    .extend(compare(registry, &import, &versions, new, rules, true).await?);
                result.new_imports.push(import);
            }
        }

        if let Some(level) =
            demanded.filter(|level| *level != own_level && result.breaks.is_empty())
        {
            result.level = level;
            result.breaks = compare(
                registry,
                subject,
                earlier_versions,
                new,
                (level, policy),
                false,
            )
            .await?;
        }

        if !result.breaks.is_empty() {
            result.verdict = CheckResult::Incompatible;
        } else if !matches!(result.verdict, CheckResult::Registered(_)) {
            if let Some(mode) = ignore_unsupported(registry.mode(Some(subject), true).await)?
                .flatten()
                .filter(|mode| mode != "READWRITE")
            {
                result.verdict = CheckResult::Closed(mode);
            }

            result.warnings = Warnings::from_schema(new);
            if let Err(error) = self
                .warn(
                    &mut result.warnings,
                    versions,
                    [Some(own_level), demanded],
                    policy,
                )
                .await
            {
                result.warnings.add_analysis_failure(error);
            }
        }

        Ok(result)
    }

    /// Collects warnings against the versions that `levels` cover, and the latest version's rules.
    async fn warn(
        &self,
        warnings: &mut Warnings,
        versions: &[i32],
        levels: [Option<Level>; 2],
        policy: Policy,
    ) -> Result<(), SerdesError> {
        let new = NamedSchema {
            name: self.path,
            schema: &*self.schema.parsed,
        };
        for (age, &number) in versions.iter().rev().enumerate() {
            let levels: Vec<Level> = levels
                .iter()
                .copied()
                .flatten()
                .filter(|level| age == 0 || level.is_transitive())
                .collect();
            if levels.is_empty() {
                break;
            }

            let stored = self
                .registry
                .resolve(
                    self.registry
                        .version_in_context(self.subject, Version::Number(number), false)
                        .await?,
                )
                .await?;

            let name = format!("version {number}");
            let schema = stored.parse()?;
            let old = NamedSchema {
                name: &name,
                schema: &*schema,
            };
            levels
                .into_iter()
                .for_each(|level| warnings.compare(old, new, level, policy));
            if age == 0 {
                warnings.compare_tags(old, &stored.registered.others, new);
            }
        }

        Ok(())
    }

    /// Asks the registry whether `text` is compatible. `compared` has the versions to ask about one
    /// by one if it cannot check them all at once.
    async fn query_compatibility(
        &self,
        text: &SchemaText,
        compared: &[i32],
    ) -> Result<serdes::CompatibilityResult, SerdesError> {
        if let Some(verdict) = ignore_unsupported(
            self.registry
                .compatibility(self.subject, None, text, self.normalize)
                .await,
        )? {
            return Ok(verdict);
        }

        // Older registries compare only with one version at a time.
        for &number in compared.iter().rev() {
            let verdict = self
                .registry
                .compatibility(
                    self.subject,
                    Some(Version::Number(number)),
                    text,
                    self.normalize,
                )
                .await?;
            if !verdict.is_compatible {
                return Ok(verdict);
            }
        }

        Ok(serdes::CompatibilityResult {
            is_compatible: true,
            messages: Vec::new(),
        })
    }

    fn to_user_error(&self, error: SerdesError) -> anyhow::Error {
        if error.error_code() == Some(INVALID_SCHEMA) {
            InvalidFile(format!("{}: {error}", self.path)).into()
        } else {
            error.into()
        }
    }
}

pub async fn fetch_level_and_policy(
    registry: &Registry,
    subject: &str,
) -> anyhow::Result<(Level, Policy)> {
    let mut config = registry
        .config(Some(subject), true)
        .await?
        .unwrap_or_default();
    let policy = if config["compatibilityPolicy"] == "LENIENT" {
        Policy::Lenient
    } else {
        Policy::Strict
    };

    // Older registries omit the inherited level if the subject overrides other settings.
    if config["compatibilityLevel"].is_null() {
        config = registry.config(None, true).await?.unwrap_or_default();
    }

    let level = config["compatibilityLevel"]
        .as_str()
        .and_then(Level::from_name);
    Ok((
        level.ok_or_else(|| {
            Failure::new(format!(
                "{} returned no known compatibility level for '{subject}'",
                registry.url()
            ))
        })?,
        policy,
    ))
}

/// Compares a schema with the versions that the compatibility level covers, latest first.
async fn compare(
    registry: &Registry,
    subject: &str,
    versions: &[i32],
    new: NamedSchema<'_>,
    (level, policy): (Level, Policy),
    names_subject: bool,
) -> anyhow::Result<Vec<BreakingChange>> {
    let mut all = Vec::new();
    for &number in breaks::versions_to_check(level, versions).iter().rev() {
        let old = registry
            .resolve(
                registry
                    .version_in_context(subject, Version::Number(number), false)
                    .await?,
            )
            .await?
            .parse()?;

        let name = if names_subject {
            format!("version {number} of {subject}")
        } else {
            format!("version {number}")
        };

        all.extend(breaks::find_breaks(
            NamedSchema {
                name: &name,
                schema: &*old,
            },
            new,
            level,
            policy,
        )?);
    }

    Ok(all)
}
