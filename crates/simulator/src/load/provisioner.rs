//! A script that sets many quotas with one request to one broker, and does not try again. If that
//! node is a controller that was just cut off, its log grows far beyond the others'.

use anyhow::Result;
use ottla_client::ClientKind;
use ottla_client::cluster::Cluster;
use ottla_client::pool::Use;
use ottla_wire::common::random::Random;
use ottla_wire::protocol::messages::AlterClientQuotasRequest;
use ottla_wire::protocol::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};

use super::ClientTask;

const CLIENT_IDS: u32 = 80;

pub(super) async fn set_quotas(task: &ClientTask, broker: i32) -> Result<()> {
    let cluster = Cluster::connect(&task.config(ClientKind::Admin, &[("default.api.timeout.ms", "5000")])?, &task.name).await?;
    let value = (1000 + Random::from_entropy().below(1_000_000)) as f64;
    let entry = |number| EntryData {
        entity: vec![EntityData { entity_type: "client-id".to_owned(), entity_name: Some(format!("q{number}")), ..Default::default() }],
        ops: vec![OpData { key: "producer_byte_rate".to_owned(), value, ..Default::default() }],
        ..Default::default()
    };
    let request = AlterClientQuotasRequest { entries: (0..CLIENT_IDS).map(entry).collect(), ..Default::default() };
    cluster.connection(broker, Use::General).await?.send(&request).await?;
    Ok(())
}
