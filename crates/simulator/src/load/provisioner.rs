//! A workload that sets many quotas in one request, without retries. Sent to a newly isolated
//! controller, it creates a long uncommitted tail in the metadata log.

use anyhow::Result;
use ottla_client_core::ClientKind;
use ottla_client_core::cluster::Cluster;
use ottla_client_core::pool::Use;
use ottla_wire::common::random::Random;
use ottla_wire::protocol::messages::AlterClientQuotasRequest;
use ottla_wire::protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

use super::ClientTask;

const CLIENT_IDS: u32 = 80;

pub(super) async fn set_quotas(task: &ClientTask, broker: i32) -> Result<()> {
    let cluster = Cluster::connect(
        &task.config(ClientKind::Admin, &[("default.api.timeout.ms", "5000")])?,
        &task.name,
    )
    .await?;

    let value = (1000 + Random::from_entropy().below(1_000_000)) as f64;
    let entry = |number| EntryData {
        entity: vec![EntityData {
            entity_type: "client-id".to_owned(),
            entity_name: Some(format!("q{number}")),
            ..Default::default()
        }],
        ops: vec![OpData {
            key: "producer_byte_rate".to_owned(),
            value,
            ..Default::default()
        }],
        ..Default::default()
    };

    let request = AlterClientQuotasRequest {
        entries: (0..CLIENT_IDS).map(entry).collect(),
        ..Default::default()
    };
    cluster
        .connection(broker, Use::General)
        .await?
        .send(&request)
        .await?;
    Ok(())
}
