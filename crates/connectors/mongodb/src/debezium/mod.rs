//! The MongoDB source that is compatible with Debezium's config, records and offsets.
//!
//! Source: `MongoDbConnector`, `MongoDbConnectorTask`, `ChangeStreamPipelineFactory` of Debezium
//! 3.6.1.

mod config;
mod events;
mod fields;
mod filter;
mod offset;

use mongodb::bson::{Document, Timestamp, doc};
use mongodb::options::{ChangeStreamOptions, FullDocumentBeforeChangeType, FullDocumentType};
use ottla_connect_api::{
    Config, ConfigProblem, ConnectError, Connector, Context, Discrepancy, JsonMap, Offsets, Result,
    SourceConnector, SourceTask, async_trait,
};

pub(crate) use self::config::config_def;
use self::config::{MODE, OVERSIZE, PIPELINE, SNAPSHOT, START_TIME, THRESHOLD, URI};
use self::events::{EnvelopeBuilder, OVERSIZED};
use self::filter::Filter;
use self::offset::Position;
use crate::documents::parse_pipeline;
use crate::stream::{MAX_AWAIT_TIME, Request, Stream};
use crate::task::{Plan, Task};

pub(crate) struct MongoDbConnector;

#[async_trait]
impl Connector for MongoDbConnector {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        config::problems(config)
    }

    async fn validate(&self, config: &Config) -> Vec<ConfigProblem> {
        let problems = self.problems(config);
        if !problems.is_empty() {
            return problems;
        }
        Vec::from_iter(
            config::connect(config)
                .await
                .err()
                .map(|error| ConfigProblem::new(URI, error.to_string())),
        )
    }
}

#[async_trait]
impl SourceConnector for MongoDbConnector {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        crate::connection::warn_of_ignored_options(config, URI, &context);
        let stored = offset::stored_position(config.string("topic.prefix"), &offsets)?;
        let plan = plan(config, stored.as_ref())?;
        let mut request = change_stream_request(config)?;
        let Position {
            token,
            time,
            has_incremental_snapshot,
            ..
        } = stored.unwrap_or_default();
        request.options.start_at_operation_time = time.or_else(|| start_time(config));

        if has_incremental_snapshot {
            let problem =
                "Debezium had not finished an incremental snapshot, which does not continue here";
            context.note(&Discrepancy::new(
                "unfinished-snapshot",
                &request.scope,
                problem,
                "run ottla connect snapshot for its collections",
            ));
        }

        let stream = Stream::new(config::connect(config).await?, request, token);
        Task::start(
            EnvelopeBuilder::new(config, &context)?,
            plan,
            stream,
            context,
        )
        .await
    }

    fn supports_exactly_once(&self, config: &Config) -> bool {
        !takes_snapshots(config)
    }

    fn reads_tables_again(&self) -> bool {
        true
    }

    async fn alter_offsets(
        &self,
        config: &Config,
        offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        let own = offset::partition(config.string("topic.prefix"));
        for (partition, offset) in offsets
            .iter()
            .filter_map(|(partition, offset)| Some((partition, offset.as_ref()?)))
        {
            if *partition != own {
                return Err(ConnectError::failed(format!(
                    "the partition must be {}",
                    serde_json::Value::from(own)
                )));
            }
            Position::from_offset(offset)?;
        }
        Ok(true)
    }
}

fn takes_snapshots(config: &Config) -> bool {
    !matches!(config.string(SNAPSHOT), "no_data" | "never")
}

/// Parses `capture.start.op.time`, a BSON timestamp packed into one 64-bit number.
fn start_time(config: &Config) -> Option<Timestamp> {
    u64::try_from(config.integer(START_TIME))
        .ok()
        .map(|both| Timestamp {
            time: (both >> 32) as u32,
            increment: both as u32,
        })
}

fn plan(config: &Config, stored: Option<&Position>) -> Result<Plan> {
    let mode = config.string(SNAPSHOT);
    if !takes_snapshots(config) && stored.is_some_and(|position| position.is_copying) {
        return Err(ConnectError::config(format!(
            "the last snapshot was interrupted; set {SNAPSHOT}=initial, or reset the offsets"
        )));
    }
    Ok(Plan {
        copies_first: mode == "always"
            || (takes_snapshots(config) && stored.is_none_or(|position| position.is_copying)),
        follows: mode != "initial_only",
        recovers: matches!(mode, "always" | "when_needed" | "initial_only"),
        checks_collections: true,
        max_records: config.count("max.batch.size"),
        copy_batch_size: config
            .count("snapshot.fetch.size")
            .try_into()
            .ok()
            .filter(|size| *size > 0),
    })
}

fn change_stream_request(config: &Config) -> Result<Request> {
    let mut options = ChangeStreamOptions::default();
    if config.string(MODE).contains("update_full") {
        options.full_document = Some(if config::has_post_images(config) {
            FullDocumentType::WhenAvailable
        } else {
            FullDocumentType::UpdateLookup
        });
    }

    options.full_document_before_change =
        config::has_pre_images(config).then_some(FullDocumentBeforeChangeType::WhenAvailable);
    options.max_await_time = Some(
        Some(config.millis("cursor.max.await.time.ms"))
            .filter(|wait| !wait.is_zero())
            .map_or(MAX_AWAIT_TIME, |wait| wait.min(MAX_AWAIT_TIME)),
    );

    Ok(Request {
        scope: config::scope(config).map_err(ConnectError::config)?,
        options,
        pipeline: pipeline(config)?,
        joins_fragments: true,
        lost_history_advice: "set snapshot.mode=when_needed for a new snapshot",
        large_event_advice: "set cursor.oversize.handling.mode=split",
    })
}

fn pipeline(config: &Config) -> Result<Vec<Document>> {
    let internal = vec![Filter::new(config)?.stage()];
    let user_stages = parse_pipeline(config.string(PIPELINE))?;
    let mut pipeline = match config.string("cursor.pipeline.order") {
        "user_first" => [user_stages, internal].concat(),
        "user_only" => user_stages,
        _ => [internal, user_stages].concat(),
    };
    match config.string(OVERSIZE) {
        "split" => pipeline.push(doc! {"$changeStreamSplitLargeEvent": {}}),
        "skip" => pipeline.push(oversize_filter_stage(config.integer(THRESHOLD))),
        _ => {}
    }
    Ok(pipeline)
}

/// Debezium drops an oversized event. Here a stub replaces it, so the ledger can record it.
fn oversize_filter_stage(threshold: i64) -> Document {
    let is_large = |field: &str| doc! {"$gt": [{"$bsonSize": field}, threshold]};
    let stand_in = doc! {
        "_id": "$_id",
        "ns": "$ns",
        "clusterTime": "$clusterTime",
        "operationType": OVERSIZED,
    };
    let either = doc! {"$or": [is_large("$fullDocument"), is_large("$fullDocumentBeforeChange")]};
    doc! {"$replaceRoot": {"newRoot": {"$cond": [either, stand_in, "$$ROOT"]}}}
}
