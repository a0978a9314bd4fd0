//! Lists offsets of the partitions being browsed, and fetches and decodes their records.

use std::collections::BTreeMap;
use std::ops::Range;

use ottla_client_core::admin::{IsolationLevel, OffsetSpec};
use ottla_client_core::cluster::AutoCreate;
use ottla_client_core::{
    ClientError, ConsumerRecord, PeekRequest, PeekedBatches, TopicPartition, peek,
};
use ottla_record_tools::lens::{RecordInspector, Search};
use ottla_wire::common::uuid::Uuid;
use ottla_wire::protocol::error_code::ErrorCode;

use crate::browse::job::Context;

/// The maximum size of a response, unless its first batch is larger.
pub(super) const FETCH_BYTES: usize = 2 << 20;

pub(in crate::browse) type Offsets = BTreeMap<i32, i64>;
pub(super) type Ranges = BTreeMap<i32, Range<i64>>;

/// The topic, partition and search that select the records to show.
#[derive(Clone)]
pub(in crate::browse) struct Scope {
    pub(in crate::browse) topic: String,
    /// `None` for all partitions.
    pub(in crate::browse) partition: Option<i32>,
    pub(in crate::browse) search: Option<Search>,
}

pub(super) struct Source {
    context: Context,
    pub(super) scope: Scope,
    pub(super) lens: RecordInspector,
    /// A message about a corrupt batch that was skipped.
    pub(super) damage: Option<String>,
}

impl Source {
    pub(super) fn new(context: Context, scope: Scope) -> Source {
        let lens = RecordInspector::new(
            context.registry.as_ref(),
            scope.search.as_ref(),
            &context.formats,
        );
        Source {
            context,
            scope,
            lens,
            damage: None,
        }
    }

    pub(super) fn explain(&self, error: &ClientError) -> String {
        let topic = &self.scope.topic;
        match error.code() {
            Some(ErrorCode::UnknownTopicOrPartition) => format!("topic '{topic}' does not exist"),
            Some(ErrorCode::TopicAuthorizationFailed) => {
                format!("the ACLs do not let you read topic '{topic}'; that needs Read on it")
            }
            _ => error.to_string(),
        }
    }

    /// Invalidates cached metadata, to detect added partitions or a recreated topic.
    pub(super) fn forget_partitions(&self) {
        self.context.admin.cluster().expire_topic(&self.scope.topic);
    }

    /// Returns the topic id, which changes if the topic is recreated.
    pub(super) async fn topic_id(&self) -> Result<Uuid, String> {
        let topic = self
            .context
            .admin
            .cluster()
            .topic(&self.scope.topic, AutoCreate::Never)
            .await;
        topic
            .map(|topic| topic.id)
            .map_err(|error| self.explain(&error))
    }

    /// Lists the offset of each partition in scope. Fails if one of them has no leader.
    pub(super) async fn offsets(&self, spec: OffsetSpec) -> Result<Offsets, String> {
        self.offsets_at(spec, self.context.isolation).await
    }

    /// Returns the ends including open transactions, if those are hidden.
    pub(super) async fn uncommitted_ends(&self) -> Result<Offsets, String> {
        if self.context.isolation == IsolationLevel::ReadUncommitted {
            return Ok(Offsets::new());
        }
        self.offsets_at(OffsetSpec::Latest, IsolationLevel::ReadUncommitted)
            .await
    }

    async fn offsets_at(
        &self,
        spec: OffsetSpec,
        isolation: IsolationLevel,
    ) -> Result<Offsets, String> {
        let Scope {
            topic: name,
            partition: chosen,
            ..
        } = &self.scope;
        let admin = &self.context.admin;
        let topic = admin
            .cluster()
            .topic(name, AutoCreate::Never)
            .await
            .map_err(|error| self.explain(&error))?;
        let mut specs = BTreeMap::new();

        for partition in topic
            .partitions
            .iter()
            .filter(|partition| chosen.is_none_or(|chosen| chosen == partition.partition))
        {
            if partition.leader.is_none() {
                return Err(format!(
                    "partition {} has no leader (p chooses another)",
                    partition.partition
                ));
            }
            specs.insert(TopicPartition::new(name, partition.partition), spec);
        }

        if specs.is_empty() {
            self.forget_partitions();
            return Err(format!(
                "topic '{name}' has no partition {} (p chooses another)",
                chosen.unwrap_or(0)
            ));
        }

        let mut offsets = Offsets::new();
        for (partition, listed) in admin.list_offsets(&specs, isolation).await {
            offsets.insert(
                partition.partition,
                listed.map_err(|error| self.explain(&error))?.offset,
            );
        }

        Ok(offsets)
    }

    /// Returns each partition's current start and end offsets.
    pub(super) async fn bounds(&self) -> Result<Ranges, String> {
        self.bounds_up_to(&self.offsets(OffsetSpec::Latest).await?)
            .await
    }

    pub(super) async fn bounds_up_to(&self, ends: &Offsets) -> Result<Ranges, String> {
        let starts = self.offsets(OffsetSpec::Earliest).await?;
        Ok(ends
            .iter()
            .map(|(partition, &end)| {
                (
                    *partition,
                    starts.get(partition).map_or(end, |start| end.min(*start))..end,
                )
            })
            .collect::<BTreeMap<_, _>>())
    }

    /// Fetches from the leader of the first partition, as [`peek`] does.
    pub(super) async fn fetch(
        &self,
        wanted: &[PeekRequest],
    ) -> Result<Vec<PeekedBatches>, ClientError> {
        peek(
            self.context.admin.cluster(),
            &self.scope.topic,
            wanted,
            FETCH_BYTES,
            self.context.isolation,
        )
        .await
    }

    /// Returns the next record of a response. Skips a damaged batch if its end can be found.
    pub(super) fn next(
        &mut self,
        peeked: &mut PeekedBatches,
    ) -> Result<Option<ConsumerRecord>, String> {
        loop {
            let error = match peeked.next_record() {
                Ok(record) => return Ok(record),
                Err(error) => error,
            };
            let partition = peeked.partition();
            match peeked.skip_batch() {
                Some(end) => {
                    self.damage = Some(format!(
                        "the batch before offset {end} of partition {partition} is damaged: {error}"
                    ))
                }
                None => return Err(format!("partition {partition} cannot be read: {error}")),
            }
        }
    }

    /// Returns why the rows so far may be incomplete or misleading.
    pub(super) fn incomplete_reason(&self) -> Option<String> {
        let outage = self
            .lens
            .outage()
            .map(|why| format!("records are not decoded: {why}"));
        self.damage
            .clone()
            .or(outage)
            .or_else(|| Some(self.lens.notices().join("; ")).filter(|notices| !notices.is_empty()))
    }

    pub(super) async fn matches_search(&mut self, record: &ConsumerRecord) -> bool {
        // Yield periodically, so that a job with a slow filter can be cancelled mid-response.
        tokio::task::coop::consume_budget().await;
        self.lens.decode(record).await;
        self.lens.matches_search(record)
    }
}
