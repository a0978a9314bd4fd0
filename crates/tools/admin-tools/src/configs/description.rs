//! Prints described configs, quotas and credentials: Kafka's lines, tables and JSON.
//!
//! Kafka's lines are printed as each result arrives, because they stay on standard output if a
//! later one fails.

use std::collections::BTreeMap;
use std::io::{self, Write};

use ottla_cli::output::{Elide, Format, TableCell, Tone, paint, print_json, printable, text};
use ottla_cli::session::Session;
use ottla_client_core::admin::{ClientQuotaEntity, ConfigEntry, ConfigSource, ScramCredentialInfo};
use ottla_operations::configs::credentials::mechanism_name;
use ottla_operations::configs::describe::{config_description, default_value};
use ottla_operations::configs::entity::EntityType;
use ottla_operations::configs::known::{IP_QUOTAS, USER_AND_CLIENT_QUOTAS};
use ottla_wire::common::java::number as java_number;
use ottla_wire::common::java_hash;
use serde_json::{Map, Value, json};

use super::description_table::{Row, render};
use super::request::DescribeConfigs;

/// Prints the configs of one entity after another.
pub(super) struct ConfigPrinter {
    type_: EntityType,
    all: bool,
    is_first: bool,
    documents: Vec<Value>,
}

impl ConfigPrinter {
    pub(super) fn new(type_: EntityType, all: bool) -> ConfigPrinter {
        ConfigPrinter {
            type_,
            all,
            is_first: true,
            documents: Vec::new(),
        }
    }

    /// Prints Kafka's heading, which also precedes an entity's error.
    pub(super) fn begin(&self, session: &mut Session, name: &str) -> io::Result<()> {
        if session.format() == Format::Plain {
            writeln!(session.out, "{}", heading(self.type_, name, self.all))?;
        }
        Ok(())
    }

    pub(super) fn entries(
        &mut self,
        session: &mut Session,
        name: &str,
        entries: &[ConfigEntry],
    ) -> io::Result<()> {
        match session.format() {
            Format::Plain => entries
                .iter()
                .try_for_each(|entry| writeln!(session.out, "{}", format_entry(entry)))?,
            Format::Json => self.documents.push(configs_json(self.type_, name, entries)),
            Format::Table => self.table(session, name, entries)?,
        }
        self.is_first = false;
        Ok(())
    }

    fn table(&self, session: &mut Session, name: &str, entries: &[ConfigEntry]) -> io::Result<()> {
        let type_ = self.type_;
        let title = if name.is_empty() {
            format!("Defaults of {}", type_.name())
        } else {
            format!("{} {name}", type_.key())
        };
        let gap = if self.is_first { "" } else { "\n" };
        let title = paint(&printable(&title), Tone::Strong, session.color());

        if entries.is_empty() {
            let hint = if self.all {
                ""
            } else {
                "; --all shows every config"
            };
            return writeln!(session.out, "{gap}{title}: nothing is set{hint}");
        }

        let columns = [
            text("CONFIG").cut(Elide::Middle).whole(),
            text("VALUE").whole(),
            text("FROM"),
            text("DEFAULT").whole(),
        ];
        let rows = Vec::from_iter(entries.iter().map(|entry| row(type_, entry)));
        let table = render(&columns, &rows, session.width(), session.color());
        write!(session.out, "{gap}{title}\n{table}")
    }

    pub(super) fn finish(self, session: &mut Session) -> anyhow::Result<()> {
        if session.format() == Format::Json {
            print_json(session, &self.documents)?;
        }
        Ok(())
    }
}

/// Prints the heading that Kafka's tool prints before it contacts a broker.
pub(super) fn heading_without_cluster(
    session: &mut Session,
    request: &DescribeConfigs,
) -> io::Result<()> {
    match request.entities.names.first() {
        Some(name) if request.all && session.compat() => writeln!(
            session.out,
            "{}",
            heading(request.entities.type_, name, true)
        ),
        _ => Ok(()),
    }
}

/// Returns the heading for an entity's configs. An empty name means the default entity.
fn heading(type_: EntityType, name: &str, all: bool) -> String {
    match name {
        "" => format!("Default configs for {} in the cluster are:", type_.name()),
        _ => format!(
            "{} configs for {} {name} are:",
            if all { "All" } else { "Dynamic" },
            type_.singular()
        ),
    }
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

/// Returns an entity as JSON. An empty name means the default entity.
pub(super) fn entity_json(type_: EntityType, name: &str) -> Value {
    let mut entity = json!({type_.key(): Some(name).filter(|name| !name.is_empty())});
    if let Some(id) = type_.node_id(name) {
        entity["nodeId"] = id.into();
    }
    entity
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

    json!({"entity": entity_json(type_, name), "configs": configs})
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

#[derive(Default)]
pub(super) struct EntityQuotas {
    pub(super) quotas: BTreeMap<String, f64>,
    pub(super) credentials: Vec<ScramCredentialInfo>,
}

pub(super) fn quota_line(
    session: &mut Session,
    entity: &ClientQuotaEntity,
    quotas: &BTreeMap<String, f64>,
) -> io::Result<()> {
    if session.format() == Format::Plain {
        let values = sort_like_kafka(quotas)
            .into_iter()
            .map(|(name, value)| format!("{name}={}", java_number::double(value)));
        writeln!(
            session.out,
            "Quota configs for {} are {}",
            format_entity(entity),
            values.collect::<Vec<_>>().join(", ")
        )?;
    }
    Ok(())
}

pub(super) fn credential_line(
    session: &mut Session,
    user: &str,
    infos: &[ScramCredentialInfo],
) -> io::Result<()> {
    if session.format() == Format::Plain {
        let texts = infos
            .iter()
            .map(|info| format!("{}=iterations={}", mechanism_name(info), info.iterations));
        let texts = texts.collect::<Vec<_>>().join(", ");
        writeln!(
            session.out,
            "SCRAM credential configs for user-principal '{user}' are {texts}"
        )?;
    }
    Ok(())
}

/// Prints the table or JSON.
pub(super) fn print_quotas(
    session: &mut Session,
    all: &BTreeMap<ClientQuotaEntity, EntityQuotas>,
) -> anyhow::Result<()> {
    match session.format() {
        Format::Plain => {}
        Format::Json => print_json(session, &all.iter().map(quotas_json).collect::<Vec<_>>())?,
        Format::Table if all.is_empty() => writeln!(session.out, "Nothing is set.")?,
        Format::Table => {
            let columns = ["ENTITY", "CONFIG", "VALUE"].map(|title| text(title).whole());
            let rows = Vec::from_iter(all.iter().flat_map(rows));
            let table = render(&columns, &rows, session.width(), session.color());
            session.out.write_all(table.as_bytes())?;
        }
    }
    Ok(())
}

/// Describes an entity as Kafka's tool does: `user-principal 'alice', the default client-id`.
fn format_entity(entity: &ClientQuotaEntity) -> String {
    let words = [
        ("user", "user-principal"),
        ("client-id", "client-id"),
        ("ip", "ip"),
    ];
    let parts = words.iter().filter_map(|(key, word)| {
        Some(match entity.get(*key)? {
            Some(name) => format!("{word} '{name}'"),
            None => format!("the default {word}"),
        })
    });
    parts.collect::<Vec<_>>().join(", ")
}

/// Sorts quotas in Java's map iteration order, to match Kafka's output.
fn sort_like_kafka(quotas: &BTreeMap<String, f64>) -> Vec<(&str, f64)> {
    let quotas: Vec<(&str, f64)> = quotas
        .iter()
        .map(|(name, value)| (name.as_str(), *value))
        .collect();
    let order = java_hash::map_order(quotas.iter().map(|(name, _)| *name), quotas.len());
    order.into_iter().map(|at| quotas[at]).collect()
}

fn quotas_json((entity, described): (&ClientQuotaEntity, &EntityQuotas)) -> Value {
    let mut document = json!({"entity": entity});
    if !described.quotas.is_empty() {
        document["quotas"] = json!(described.quotas);
    }
    if !described.credentials.is_empty() {
        let credentials = described.credentials.iter();
        let credentials = credentials
            .map(|info| json!({"mechanism": mechanism_name(info), "iterations": info.iterations}));
        document["scramCredentials"] = credentials.collect();
    }
    document
}

/// Formats an entity for ottla's own output: `user alice, any other client-id`.
fn entity_label(entity: &ClientQuotaEntity) -> String {
    let part = |(key, name): (&String, &Option<String>)| match name {
        Some(name) => format!("{key} {name}"),
        None => format!("any other {key}"),
    };
    // The user is printed before the client id.
    entity.iter().rev().map(part).collect::<Vec<_>>().join(", ")
}

fn rows((entity, described): (&ClientQuotaEntity, &EntityQuotas)) -> Vec<Row> {
    let meaning = |name: &str| {
        USER_AND_CLIENT_QUOTAS
            .iter()
            .chain(&IP_QUOTAS)
            .find(|(known, _)| *known == name)
            .map_or("", |quota| quota.1)
    };

    let quotas = described
        .quotas
        .iter()
        .map(|(name, value)| (name.as_str(), value.to_string(), meaning(name)));
    let credentials = described.credentials.iter().map(|info| {
        (
            mechanism_name(info),
            format!("{} iterations", info.iterations),
            "A password, for logins by this mechanism.",
        )
    });

    let row = |(name, value, meaning): (&str, String, &str)| Row {
        cells: vec![entity_label(entity).into(), name.into(), value.into()],
        meaning: meaning.to_owned(),
    };
    quotas.chain(credentials).map(row).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_client_core::admin::{ConfigSynonym, ConfigType};
    use ottla_operations::configs::quotas::entity;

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

    #[test]
    fn quotas_come_in_the_order_of_kafkas_map() {
        let order = |names: &[&str]| -> Vec<String> {
            let quotas = names.iter().map(|name| (name.to_string(), 1.0)).collect();
            sort_like_kafka(&quotas)
                .into_iter()
                .map(|(name, _)| name.to_owned())
                .collect()
        };
        assert_eq!(
            order(&["producer_byte_rate", "consumer_byte_rate"]),
            ["consumer_byte_rate", "producer_byte_rate"]
        );
    }

    #[test]
    fn an_entity_is_named_as_kafka_names_it() {
        let names = ["alice".to_owned(), String::new()];
        let entity = entity(&[EntityType::Users, EntityType::Clients], &names);
        assert_eq!(
            format_entity(&entity),
            "user-principal 'alice', the default client-id"
        );
        assert_eq!(entity_label(&entity), "user alice, any other client-id");
    }
}
