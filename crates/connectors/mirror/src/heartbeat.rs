//! `MirrorHeartbeatConnector`, which writes heartbeats to the target to show that a flow is alive.
//!
//! Source: `MirrorHeartbeatConnector`, `MirrorHeartbeatTask`.

use std::time::Duration;

use async_trait::async_trait;
use ottla_connect_api::{
    Config, ConfigProblem, Connector, Context, JsonMap, Offsets, Properties, Result, SourceBatch,
    SourceConnector, SourceTask,
};
use ottla_wire::common::clock::{Clock, SystemClock};
use tokio::time::{Instant, sleep_until};

use crate::flow::{Flow, Side};
use crate::formats::{check_offsets, heartbeat, json_map};
use crate::policy::HEARTBEATS;
use crate::topics::ensure_compacted;

const MAX_POLL_WAIT: Duration = Duration::from_millis(500);

pub(crate) struct MirrorHeartbeat;

#[async_trait]
impl Connector for MirrorHeartbeat {
    fn problems(&self, config: &Config) -> Vec<ConfigProblem> {
        Flow::problems(config, false)
    }

    /// As in Java, `enabled` does not matter: a flow that copies nothing may still have heartbeats.
    async fn task_configs(
        &mut self,
        config: &Config,
        context: &Context,
        _max_tasks: usize,
    ) -> Result<Vec<Properties>> {
        let flow = Flow::new(config, &context.admin)?;
        if flow.interval("emit.heartbeats").is_none() {
            return Ok(Vec::new());
        }
        let target = flow.admin(Side::Target).await?;
        ensure_compacted(
            &flow,
            Side::Target,
            &target,
            HEARTBEATS,
            "heartbeats.topic.replication.factor",
        )
        .await?;
        Ok(vec![Properties::new()])
    }
}

#[async_trait]
impl SourceConnector for MirrorHeartbeat {
    async fn start_task(
        &self,
        config: &Config,
        context: Context,
        _offsets: Offsets,
    ) -> Result<Box<dyn SourceTask>> {
        Ok(Box::new(Task {
            flow: Flow::new(config, &context.admin)?,
            due: Instant::now(),
        }))
    }

    async fn alter_offsets(
        &self,
        _config: &Config,
        offsets: &[(JsonMap, Option<JsonMap>)],
    ) -> Result<bool> {
        check_offsets(
            offsets,
            &["sourceClusterAlias", "targetClusterAlias"],
            false,
        )
    }
}

struct Task {
    flow: Flow,
    due: Instant,
}

#[async_trait]
impl SourceTask for Task {
    async fn poll(&mut self) -> Result<SourceBatch> {
        let mut batch = SourceBatch::default();
        sleep_until(self.due.min(Instant::now() + MAX_POLL_WAIT)).await;

        let Some(interval) = self
            .flow
            .interval("emit.heartbeats")
            .filter(|_| Instant::now() >= self.due)
        else {
            return Ok(batch);
        };

        self.due = Instant::now() + interval;
        let source = self.flow.alias(Side::Source);
        let target = self.flow.alias(Side::Target);
        batch.records.push(heartbeat(
            HEARTBEATS,
            source,
            target,
            SystemClock::new().now_ms(),
        ));

        let partition = json_map(&[
            ("sourceClusterAlias", source.into()),
            ("targetClusterAlias", target.into()),
        ]);
        batch
            .offsets
            .insert(partition, json_map(&[("offset", 0.into())]));
        Ok(batch)
    }
}
