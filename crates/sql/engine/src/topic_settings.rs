//! Determines the partitions, replicas and configs for a new stream's or table's topic.

use ottla_sql_language::ast::{CreateSource, Properties, Statement, Window};
use ottla_sql_language::{Span, SqlError, SqlResult};
use ottla_wire::common::topic_name;

use crate::properties::{INHERIT_REPLICAS, Settings};
use crate::source::Source;
use crate::statements::with_clause::WithClause;
use crate::topics::{NewTopic, TopicInfo, Topics, require_topic};
use crate::wording::reject_at;

const WEEK_MS: i64 = 604_800_000;
/// These limits are lifted on a sink topic, because rows keep their source timestamps.
const TIMESTAMP_LIMIT_CONFIGS: [&str; 2] = [
    "message.timestamp.after.max.ms",
    "message.timestamp.before.max.ms",
];

pub(crate) struct RequestedTopic<'a> {
    source: &'a Source,
    partitions: Option<i32>,
    replicas: Option<i16>,
    retention_ms: Option<i64>,
    /// The window's RETENTION, which is a lower bound for the topic's retention.
    min_retention_ms: Option<i64>,
    place: Span,
}

/// Accepts an explicit cleanup policy only if it matches the implied one, as in DESCRIBE.
fn check_cleanup_policy(with: WithClause<'_>, source: &Source) -> SqlResult<()> {
    let inferred = source.cleanup_policy();
    if with
        .text("CLEANUP_POLICY")?
        .is_none_or(|stated| stated.eq_ignore_ascii_case(inferred))
    {
        return Ok(());
    }
    reject_at(
        with.place("CLEANUP_POLICY"),
        format!(
            "Invalid config variable in the WITH clause: CLEANUP_POLICY.\n\
             The CLEANUP_POLICY config is automatically inferred based on the type of source \
             (STREAM or TABLE).\n\
             Users can't set the CLEANUP_POLICY config manually. Here it is '{inferred}'."
        ),
    )
}

fn stated_retention(with: WithClause<'_>, source: &Source) -> SqlResult<Option<i64>> {
    let retention_ms = with.number("RETENTION_MS", -1)?;
    if retention_ms.is_none() || source.cleanup_policy() != "compact" {
        return Ok(retention_ms);
    }
    // As in ksqlDB, DESCRIBE prints a retention for every query, which compaction ignores.
    if with.is_describe_output() {
        return Ok(None);
    }
    let message = "Invalid config variable in the WITH clause: RETENTION_MS. Non-windowed tables \
                   do not support retention.";
    reject_at(with.place("RETENTION_MS"), message)
}

impl<'a> RequestedTopic<'a> {
    pub(crate) fn from_clause(
        with: WithClause<'_>,
        source: &'a Source,
        window: Option<&Window>,
    ) -> SqlResult<RequestedTopic<'a>> {
        check_cleanup_policy(with, source)?;
        let place = with.place("KAFKA_TOPIC");
        let retention_ms = stated_retention(with, source)?;
        topic_name::validate(&source.topic).map_err(|problem| {
            SqlError::new(format!("{problem}. Name another with KAFKA_TOPIC.")).at(place)
        })?;

        let min_retention_ms = window
            .and_then(|window| window.retention)
            .map(|retention| retention.millis());
        let replicas = with
            .number("REPLICAS", -1)?
            .filter(|replicas| *replicas != -1);

        Ok(RequestedTopic {
            source,
            partitions: with.number("PARTITIONS", 1)?,
            replicas,
            retention_ms,
            min_retention_ms,
            place,
        })
    }

    /// Checks that an existing topic has the requested partitions and retention, and at least the
    /// requested replicas.
    fn check_against(&self, actual: TopicInfo) -> SqlResult<()> {
        let partitions = self.partitions.unwrap_or(actual.partitions);
        let replicas = self.replicas.unwrap_or(actual.replicas);
        let retention = self.retention_ms.zip(actual.retention_ms);
        if partitions == actual.partitions
            && replicas <= actual.replicas
            && retention.is_none_or(|(wanted, actual)| wanted == actual)
        {
            return Ok(());
        }

        let (aspect, detail) = retention.map_or(("", String::new()), |(wanted, actual)| {
            (
                "/retention",
                format!(", and {wanted} retention (topic has {actual})"),
            )
        });

        reject_at(
            self.place,
            format!(
                "A Kafka topic with the name '{}' already exists, with different \
                 partition/replica{aspect} configuration than required. KSQL expects {partitions} \
                 partitions (topic has {}), {replicas} replication factor (topic has {}){detail}.",
                self.source.topic, actual.partitions, actual.replicas
            ),
        )
    }

    fn new_topic(&self, partitions: i32) -> NewTopic {
        let policy = self.source.cleanup_policy();
        let mut configs = vec![("cleanup.policy".to_owned(), policy.to_owned())];
        configs.extend(
            self.retention_ms
                .filter(|_| policy != "compact")
                .map(|retention| ("retention.ms".to_owned(), retention.to_string())),
        );
        NewTopic {
            name: self.source.topic.clone(),
            partitions,
            replicas: self.replicas,
            configs,
        }
    }
}

/// Plans the creation of a declared source's topic, unless it exists.
pub(crate) fn plan_source_topic(
    create: &CreateSource,
    mut wanted: RequestedTopic<'_>,
    topics: &dyn Topics,
) -> SqlResult<Option<NewTopic>> {
    match (
        topics
            .describe(&wanted.source.topic)
            .map_err(SqlError::new)?,
        wanted.partitions,
    ) {
        (Some(actual), _) => wanted.check_against(actual).map(|()| None),
        (None, Some(partitions)) => {
            wanted.retention_ms.get_or_insert(WEEK_MS);
            Ok(Some(wanted.new_topic(partitions)))
        }
        (None, None) => {
            let mut example = create.clone();
            example.properties.set("PARTITIONS", 2);
            reject_at(
                wanted.place,
                format!(
                    "Topic '{}' does not exist. If you want to create a new topic for the \
                     stream/table please re-run the statement providing the required 'PARTITIONS' \
                     configuration in the WITH clause (and optionally 'REPLICAS'). For example: \
                     {};",
                    wanted.source.topic,
                    Statement::CreateSource(example)
                ),
            )
        }
    }
}

/// Plans the creation of a query's sink topic, unless it exists. Unspecified settings are inherited
/// from the `origin` topic and added to `properties`.
pub(crate) fn plan_sink_topic(
    properties: &mut Properties,
    mut wanted: RequestedTopic<'_>,
    origin: &str,
    settings: &Settings,
    topics: &dyn Topics,
) -> SqlResult<Option<NewTopic>> {
    let actual = topics
        .describe(&wanted.source.topic)
        .map_err(SqlError::new)?;
    actual.map_or(Ok(()), |actual| wanted.check_against(actual))?;
    let model = actual.map_or_else(|| require_topic(topics, origin), Ok)?;
    let partitions = wanted.partitions.unwrap_or(model.partitions);
    wanted.replicas = wanted
        .replicas
        .or(settings.is_on(INHERIT_REPLICAS).then_some(model.replicas));

    let retention = wanted
        .retention_ms
        .or(model.retention_ms)
        .unwrap_or(WEEK_MS);

    // -1 means infinite retention, which satisfies any window.
    let retention = if retention < 0 || actual.is_some() {
        retention
    } else {
        retention.max(wanted.min_retention_ms.unwrap_or(0))
    };
    wanted.retention_ms = Some(retention);
    properties.set("CLEANUP_POLICY", wanted.source.cleanup_policy());
    properties.set("KAFKA_TOPIC", wanted.source.topic.as_str());
    properties.set("PARTITIONS", partitions);
    properties.set("REPLICAS", i32::from(wanted.replicas.unwrap_or(-1)));
    properties.set("RETENTION_MS", retention);

    let mut topic = wanted.new_topic(partitions);
    topic
        .configs
        .extend(TIMESTAMP_LIMIT_CONFIGS.map(|limit| (limit.to_owned(), i64::MAX.to_string())));
    Ok(actual.is_none().then_some(topic))
}
