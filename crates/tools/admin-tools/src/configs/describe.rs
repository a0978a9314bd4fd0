//! Runs `--describe` for topics, brokers, groups and other non-quota entities.

use std::collections::BTreeSet;
use std::io::Write;

use ottla_cli::brokers::RegisteredBrokers;
use ottla_cli::exit::{Exit, Failure};
use ottla_cli::output::{Elide, Format, TableCell, Tone, paint, print_json, printable, text};
use ottla_cli::session::Session;
use ottla_cli::{java_exception, select};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{
    Admin, ConfigEntry, ConfigResource, ConfigResourceType, ConfigSource, ListGroupsFilter,
};
use ottla_log::metadata::config::{documentation, synonyms};
use ottla_wire::common::{suggest, topic_name};
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::{Map, Value, json};

use super::description_table::{DescriptionTable, Row};
use super::entity::EntityType;
use super::known;
use super::options::Request;

/// Returns the heading for an entity's configs. An empty name means the default entity.
pub(super) fn heading(type_: EntityType, name: &str, all: bool) -> String {
    match name {
        "" => format!("Default configs for {} in the cluster are:", type_.name()),
        _ => format!(
            "{} configs for {} {name} are:",
            if all { "All" } else { "Dynamic" },
            type_.singular()
        ),
    }
}

/// Returns the config source that marks an override, or `None` for loggers, which are not filtered.
fn override_source(type_: EntityType, name: &str) -> Option<ConfigSource> {
    match type_ {
        EntityType::Topics => Some(ConfigSource::DynamicTopicConfig),
        EntityType::Brokers if name.is_empty() => Some(ConfigSource::DynamicDefaultBrokerConfig),
        EntityType::Brokers => Some(ConfigSource::DynamicBrokerConfig),
        EntityType::ClientMetrics => Some(ConfigSource::DynamicClientMetricsConfig),
        EntityType::Groups => Some(ConfigSource::DynamicGroupConfig),
        EntityType::BrokerLoggers | EntityType::Clients | EntityType::Users | EntityType::Ips => {
            None
        }
    }
}

/// Returns the names of all entities of a type, or `None` if the cluster cannot list them.
async fn list_entity_names(
    admin: &Admin,
    type_: EntityType,
) -> Result<Option<BTreeSet<String>>, ClientError> {
    Ok(Some(match type_ {
        EntityType::Topics => admin
            .list_topics()
            .await?
            .into_iter()
            .map(|topic| topic.name)
            .collect(),
        EntityType::Brokers | EntityType::BrokerLoggers => admin
            .describe_cluster(false)
            .await?
            .brokers
            .iter()
            .map(|broker| broker.id.to_string())
            .collect(),
        EntityType::Groups => {
            let listed = admin.list_groups(&ListGroupsFilter::default()).await?;
            let mut names: BTreeSet<String> = listed
                .groups
                .into_iter()
                .map(|group| group.group_id)
                .collect();

            match admin.list_config_resources(ConfigResourceType::Group).await {
                Ok(resources) => names.extend(resources.into_iter().map(|resource| resource.name)),
                // Listing is unsupported on older brokers, and the user may not be authorized.
                Err(error)
                    if error.is_unsupported_version()
                        || error.is(ErrorCode::ClusterAuthorizationFailed) =>
                {
                    return Ok(None);
                }
                Err(error) => return Err(error),
            }

            names
        }
        _ => {
            let resources = admin
                .list_config_resources(ConfigResourceType::ClientMetrics)
                .await?;
            resources
                .into_iter()
                .map(|resource| resource.name)
                .collect()
        }
    }))
}

/// Reports a missing entity. Compatibility mode prints it on standard output and does not fail.
fn report_missing(
    session: &mut Session,
    type_: EntityType,
    name: &str,
    known: &BTreeSet<String>,
) -> anyhow::Result<()> {
    if session.compat() {
        writeln!(
            session.out,
            "The {} '{name}' doesn't exist and doesn't have dynamic config.",
            type_.singular()
        )?;
        return Ok(());
    }

    let failure = match type_ {
        EntityType::Topics | EntityType::Brokers | EntityType::BrokerLoggers => {
            Failure::new(format!("{} '{name}' does not exist", type_.key()))
        }
        EntityType::Groups => {
            Failure::new(format!("group '{name}' does not exist and has no configs"))
        }
        _ => Failure::new(format!("no client metrics subscription named '{name}'")),
    };

    Err(
        match suggest::closest(name, known.iter().map(String::as_str)) {
            Some(near) => failure.advise(format!("did you mean '{near}'?")),
            None => failure,
        }
        .into(),
    )
}

/// Returns the existing entities to describe. The exit code shows whether any was missing.
async fn selected_entities(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<(Vec<String>, Exit)> {
    let type_ = request.type_();
    let wanted: Vec<&String> = request.targets.iter().flatten().collect();
    let is_of_brokers = matches!(type_, EntityType::Brokers | EntityType::BrokerLoggers);
    let registered = if is_of_brokers && !session.compat() {
        Some(RegisteredBrokers::fetch(admin).await?)
    } else {
        None
    };

    if wanted.is_empty() {
        if let Some(registered) = &registered {
            registered.warn_offline(session);
        }

        let listing = session
            .with_progress("Listing", list_entity_names(admin, type_))
            .await?;
        let mut chosen: Vec<String> = match listing {
            Some(names) => names.into_iter().collect(),
            // Only groups can lack a full listing. Fall back to the groups that exist.
            None => admin
                .list_groups(&ListGroupsFilter::default())
                .await?
                .groups
                .into_iter()
                .map(|group| group.group_id)
                .collect(),
        };

        if is_of_brokers {
            chosen.sort_by_key(|id| id.parse::<i32>().ok());
            // The empty name stands for the default entity.
            chosen.push(String::new());
        }
        return Ok((chosen, Exit::SUCCESS));
    }

    // With `--all`, Kafka's tool prints the heading before it checks the name.
    if type_ == EntityType::Topics && !(request.all && session.compat()) {
        wanted
            .iter()
            .try_for_each(|name| topic_name::validate(name).map_err(Failure::new))?;
    }

    let skips_existence_check = request.all && (session.compat() || type_ == EntityType::Groups);
    let known = if skips_existence_check {
        None
    } else {
        session
            .with_progress("Listing", list_entity_names(admin, type_))
            .await?
    };
    let Some(known) = known else {
        return Ok((wanted.into_iter().cloned().collect(), Exit::SUCCESS));
    };

    let mut chosen = Vec::new();
    let mut exit = Exit::SUCCESS;
    for name in &wanted {
        // An unlisted topic may just be unauthorized, so let DescribeConfigs report the error.
        let may_be_hidden = type_ == EntityType::Topics && !session.compat();
        if name.is_empty()
            || known.contains(*name)
            || (may_be_hidden && select::is_hidden(admin, name).await)
        {
            chosen.push((*name).clone());
            continue;
        }

        let absence = match (&registered, type_.node_id(name)) {
            (Some(registered), Some(id)) if registered.is_down(id) => {
                registered.check(id).map_err(Into::into)
            }
            _ => report_missing(session, type_, name, &known),
        };

        if let Err(error) = absence {
            if wanted.len() == 1 {
                return Err(error);
            }
            exit = session.report(&error);
        }
    }

    Ok((chosen, exit))
}

pub(super) async fn describe(
    session: &mut Session,
    request: &Request,
    admin: &Admin,
) -> anyhow::Result<Exit> {
    let type_ = request.type_();
    let (names, exit) = selected_entities(session, request, admin).await?;
    let Some(resource_type) = type_.resource_type() else {
        return Ok(exit);
    };

    let resources: Vec<ConfigResource> = names
        .iter()
        .map(|name| ConfigResource::new(resource_type, name))
        .collect();
    let includes_documentation = session.format() != Format::Plain;
    let mut described = session
        .with_progress(
            "Describing configs",
            admin.describe_configs(&resources, None, true, includes_documentation),
        )
        .await;
    let mut documents = Vec::new();
    let columns = [
        text("CONFIG").cut(Elide::Middle).whole(),
        text("VALUE").whole(),
        text("FROM"),
        text("DEFAULT").whole(),
    ];
    let mut table = DescriptionTable::new(columns, session.width());

    for (at, resource) in resources.iter().enumerate() {
        let name = &resource.name;
        if session.format() == Format::Plain {
            writeln!(session.out, "{}", heading(type_, name, request.all))?;
        }

        if type_ == EntityType::Topics && !name.is_empty() {
            topic_name::validate(name).map_err(Failure::new)?;
        }

        let outcome = described
            .remove(resource)
            .unwrap_or_else(|| Err(ErrorCode::UnknownServerError.into()));
        let mut entries = outcome.map_err(|error| {
            if session.compat() {
                java_exception::wrap_rethrown(error)
            } else {
                error.into()
            }
        })?;

        let wanted_source = override_source(type_, name).filter(|_| !request.all);
        entries.retain(|entry| wanted_source.is_none_or(|source| entry.source == source));
        entries.sort_by(|a, b| a.name.cmp(&b.name));

        match session.format() {
            Format::Plain => entries
                .iter()
                .try_for_each(|entry| writeln!(session.out, "{}", format_entry(entry)))?,
            Format::Json => documents.push(configs_json(type_, name, &entries)),
            Format::Table => {
                let title = if name.is_empty() {
                    format!("Defaults of {}", type_.name())
                } else {
                    format!("{} {name}", type_.key())
                };
                let gap = if at > 0 { "\n" } else { "" };
                let title = paint(&printable(&title), Tone::Strong, session.color());

                if entries.is_empty() {
                    writeln!(
                        session.out,
                        "{gap}{title}: nothing is set{}",
                        if request.all {
                            ""
                        } else {
                            "; --all shows every config"
                        }
                    )?;
                    continue;
                }

                writeln!(session.out, "{gap}{title}")?;
                table.rows = entries.iter().map(|entry| row(type_, entry)).collect();
                session
                    .out
                    .write_all(table.render(session.color()).as_bytes())?;
            }
        }
    }

    if session.format() == Format::Json {
        print_json(session, &documents)?;
    }

    Ok(exit)
}

fn java_text(value: Option<&str>) -> &str {
    value.unwrap_or("null")
}

fn format_entry(entry: &ConfigEntry) -> String {
    let synonyms = entry.synonyms.iter().map(|synonym| {
        format!(
            "{}:{}={}",
            synonym.source,
            synonym.name,
            java_text(synonym.value.as_deref())
        )
    });
    let synonyms = synonyms.collect::<Vec<_>>().join(", ");
    format!(
        "  {}={} sensitive={} synonyms={{{synonyms}}}",
        entry.name,
        java_text(entry.value.as_deref()),
        entry.is_sensitive
    )
}

/// Returns a config's default value, in the config's own unit.
fn default_value(type_: EntityType, entry: &ConfigEntry) -> Option<String> {
    if entry.is_default() {
        return entry.value.clone();
    }

    let default_synonym = entry
        .synonyms
        .iter()
        .find(|synonym| synonym.source == ConfigSource::DefaultConfig);

    match default_synonym {
        // For example, `log.retention.hours` is the default of `retention.ms` in another unit.
        Some(synonym) if type_ == EntityType::Topics => {
            let unit = synonyms::of_topic_config(&entry.name)
                .into_iter()
                .find(|(name, _)| *name == synonym.name)
                .map_or(1, |(_, unit)| unit);
            let value = synonym.value.as_deref()?;
            Some(if unit == 1 {
                value.to_owned()
            } else {
                value.parse::<i64>().ok()?.checked_mul(unit)?.to_string()
            })
        }
        Some(synonym) if type_ != EntityType::Brokers || synonym.name == entry.name => {
            synonym.value.clone()
        }
        _ => known::definition(type_, &entry.name)?
            .default_text()
            .map(str::to_owned),
    }
}

fn configs_json(type_: EntityType, name: &str, entries: &[ConfigEntry]) -> Value {
    let configs: Map<String, Value> = entries
        .iter()
        .map(|entry| {
            let synonyms: Vec<Value> = entry
                .synonyms
                .iter()
                .map(|synonym| {
                    json!({
                        "name": synonym.name,
                        "value": synonym.value,
                        "source": synonym.source.name(),
                    })
                })
                .collect();

            let details = json!({
                "value": entry.value,
                "source": entry.source.name(),
                "default": default_value(type_, entry),
                "sensitive": entry.is_sensitive,
                "readOnly": entry.is_read_only,
                "synonyms": synonyms,
                "documentation": config_description(type_, entry),
            });
            (entry.name.clone(), details)
        })
        .collect();

    json!({"entity": type_.document(name), "configs": configs})
}

/// Returns a config's built-in description, falling back to the broker's documentation. For broker
/// configs, the broker's comes first, because ottla's often do not hold for Apache Kafka.
fn config_description(type_: EntityType, entry: &ConfigEntry) -> Option<&str> {
    let built_in = documentation::of(&entry.name);
    let of_broker = entry
        .documentation
        .as_deref()
        .filter(|text| !text.is_empty());
    match type_ {
        EntityType::Brokers => of_broker.or(built_in),
        _ => built_in.or(of_broker),
    }
}

fn row(type_: EntityType, entry: &ConfigEntry) -> Row {
    let (source, tone) = match entry.source {
        ConfigSource::DefaultConfig => ("default", Tone::Quiet),
        ConfigSource::StaticBrokerConfig => ("file", Tone::Normal),
        ConfigSource::DynamicDefaultBrokerConfig => ("all brokers", Tone::Normal),
        ConfigSource::DynamicBrokerConfig => ("broker", Tone::Good),
        ConfigSource::DynamicTopicConfig => ("topic", Tone::Good),
        ConfigSource::DynamicGroupConfig => ("group", Tone::Good),
        ConfigSource::DynamicClientMetricsConfig => ("subscription", Tone::Good),
        ConfigSource::DynamicBrokerLoggerConfig => ("logger", Tone::Good),
        ConfigSource::Unknown => ("", Tone::Normal),
    };

    let value = match &entry.value {
        Some(value) => value,
        None if entry.is_sensitive && !entry.is_default() => "[hidden]",
        None => "",
    };

    let cells = vec![
        entry.name.as_str().into(),
        TableCell::with_tone(value, tone),
        source.into(),
        // An unset config's value is its default, so do not print it twice.
        TableCell::with_tone(
            default_value(type_, entry)
                .filter(|_| !entry.is_default())
                .unwrap_or_default(),
            Tone::Quiet,
        ),
    ];

    Row {
        cells,
        meaning: config_description(type_, entry)
            .unwrap_or_default()
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client_core::admin::{ConfigSynonym, ConfigType};

    fn entry(
        name: &str,
        value: Option<&str>,
        source: ConfigSource,
        synonyms: &[(ConfigSource, &str, &str)],
    ) -> ConfigEntry {
        let synonyms = synonyms.iter().map(|(source, name, value)| ConfigSynonym {
            name: name.to_string(),
            value: Some(value.to_string()),
            source: *source,
        });
        ConfigEntry {
            name: name.to_owned(),
            value: value.map(str::to_owned),
            source,
            is_sensitive: value.is_none(),
            is_read_only: false,
            synonyms: synonyms.collect(),
            type_: ConfigType::Long,
            documentation: None,
        }
    }

    #[test]
    fn a_default_has_the_unit_of_its_config() {
        let set = ConfigSource::DynamicTopicConfig;
        let hours = entry(
            "retention.ms",
            Some("1"),
            set,
            &[(ConfigSource::DefaultConfig, "log.retention.hours", "168")],
        );
        assert_eq!(
            default_value(EntityType::Topics, &hours).as_deref(),
            Some("604800000")
        );
        assert_eq!(
            default_value(
                EntityType::Topics,
                &entry("retention.ms", Some("1"), set, &[])
            )
            .as_deref(),
            Some("604800000")
        );

        let of_broker = entry(
            "log.retention.ms",
            Some("1"),
            ConfigSource::DynamicBrokerConfig,
            &[(ConfigSource::DefaultConfig, "log.retention.hours", "168")],
        );
        assert_eq!(default_value(EntityType::Brokers, &of_broker), None);
    }

    #[test]
    fn line_matches_kafka_and_hides_secrets() {
        let password = entry(
            "ssl.key.password",
            None,
            ConfigSource::DynamicBrokerConfig,
            &[],
        );
        assert_eq!(
            format_entry(&password),
            "  ssl.key.password=null sensitive=true synonyms={}"
        );
        assert_eq!(
            row(EntityType::Brokers, &password).cells[1].text,
            "[hidden]"
        );
    }
}
