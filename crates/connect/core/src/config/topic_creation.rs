//! The settings of the topics that a source creates (KIP-158).
//!
//! Source: `TopicCreationConfig`, `TopicCreationGroup`.

use ottla_client_core::admin::NewTopic;
use ottla_connect_api::{ConfigProblem, Properties};
use ottla_wire::common::pattern::Pattern;

use super::layout::list_values;

pub(super) const PREFIX: &str = "topic.creation.";

struct Group {
    include: Pattern,
    exclude: Pattern,
    topic: NewTopic,
}

pub struct TopicCreation {
    groups: Vec<Group>,
    default: NewTopic,
}

impl TopicCreation {
    /// Returns `None` if the config has no topic creation settings.
    pub(super) fn parse(config: &Properties) -> Result<Option<TopicCreation>, ConfigProblem> {
        let mut names = list_values(config, "topic.creation.groups")
            .filter(|name| *name != "default")
            .peekable();
        if names.peek().is_none()
            && !config
                .keys()
                .any(|key| key.starts_with("topic.creation.default."))
        {
            return Ok(None);
        }

        let default = parse_topic_settings(config, "default", None)?;
        let mut groups = Vec::new();
        for name in names {
            let include = pattern(config, name, "include")?;
            let exclude = pattern(config, name, "exclude")?;
            groups.push(Group {
                include,
                exclude,
                topic: parse_topic_settings(config, name, Some(&default))?,
            });
        }

        Ok(Some(TopicCreation { groups, default }))
    }

    pub(super) fn is_group_key(config: &Properties, key: &str) -> bool {
        let Some(rest) = key.strip_prefix(PREFIX) else {
            return false;
        };
        let mut groups = list_values(config, "topic.creation.groups").chain(["default"]);
        groups.any(|group| {
            rest.strip_prefix(group)
                .is_some_and(|setting| setting.starts_with('.'))
        })
    }

    /// Returns a topic with the settings of the first group that includes it.
    pub fn new_topic(&self, name: &str) -> NewTopic {
        let matches = |pattern: &Pattern| pattern.is_match(name).unwrap_or(false);
        let group = self
            .groups
            .iter()
            .find(|group| matches(&group.include) && !matches(&group.exclude));
        NewTopic {
            name: name.to_owned(),
            ..group.map_or(&self.default, |group| &group.topic).clone()
        }
    }
}

fn pattern(config: &Properties, group: &str, setting: &str) -> Result<Pattern, ConfigProblem> {
    let key = format!("{PREFIX}{group}.{setting}");
    let regex = list_values(config, &key).collect::<Vec<_>>().join("|");
    Pattern::whole(&regex).map_err(|error| {
        ConfigProblem::new(
            &key,
            format!("Invalid value {regex} for configuration {key}: {error}"),
        )
    })
}

/// A group inherits only the partition count and replication factor from the default group.
fn parse_topic_settings(
    config: &Properties,
    group: &str,
    default: Option<&NewTopic>,
) -> Result<NewTopic, ConfigProblem> {
    let prefix = format!("{PREFIX}{group}.");
    // `Ok(None)` means the broker's default. `inherited` is `None` for the default group itself.
    let count = |setting: &str, max: i32, inherited: Option<Option<i32>>| {
        let key = format!("{prefix}{setting}");
        let message = match (
            config
                .get(&key)
                .map(|text| (text, text.trim().parse::<i32>())),
            inherited,
        ) {
            (Some((_, Ok(-1))), _) => return Ok(None),
            (Some((_, Ok(count))), _) if (1..=max).contains(&count) => return Ok(Some(count)),
            (None, Some(inherited)) => return Ok(inherited),
            (Some((text, _)), _) => {
                format!(
                    "Invalid value {text} for configuration {key}: it must be positive, or -1 to \
                     use the broker's default"
                )
            }
            (None, None) => {
                format!("Missing required configuration \"{key}\" which has no default value.")
            }
        };

        Err(ConfigProblem::new(key, message))
    };

    let factor = count(
        "replication.factor",
        i16::MAX.into(),
        default.map(|topic| topic.replication_factor.map(i32::from)),
    )?;
    let num_partitions = count(
        "partitions",
        i32::MAX,
        default.map(|topic| topic.num_partitions),
    )?;
    let settings = config
        .iter()
        .filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?.to_owned(), value.clone())));
    let configs = settings
        .filter(|(key, _)| {
            !["include", "exclude", "partitions", "replication.factor"].contains(&key.as_str())
        })
        .collect();
    Ok(NewTopic {
        num_partitions,
        replication_factor: factor.map(|factor| factor as i16),
        configs,
        ..NewTopic::default()
    })
}
