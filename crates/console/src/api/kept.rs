//! Guards the topics of the brokers and the services against changes that go around their pages.

use crate::call::Call;
use crate::keeper::Keeper;
use crate::problem::{Cause, Result};
use crate::records::fetch::{self, Wanted};

/// Connect's topics have at most 25 partitions, unless somebody has chosen more.
const SAMPLED_PARTITIONS: usize = 25;
const SAMPLED_RECORDS: usize = 200;

/// What a change does to a topic.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Touch {
    Write,
    /// It deletes records or the topic, or changes its configs or partitions.
    Alter,
    /// It makes a stream or a table of it, through which SQL reads and writes.
    Declare,
}

/// Returns the keeper that the first records of a topic show, if the visitor may read them.
async fn by_content(call: &Call, name: &str) -> Option<Keeper> {
    let (topic, admin) = (call.topic(name).await.ok()?, call.admin().await.ok()?);
    let (bounds, _) = fetch::bounds(admin, &topic, None).await.ok()?;
    let filled = bounds.iter().filter(|(_, it)| !it.offsets.is_empty()).take(SAMPLED_PARTITIONS);
    let wanted = filled.map(|(&partition, it)| Wanted { partition, offset: it.offsets.start, max_bytes: 64 << 10, is_stable: false });
    let answers = fetch::fetch(admin.cluster(), name, &wanted.collect::<Vec<_>>()).await;
    answers.iter().filter_map(|(_, fetched)| fetched.as_ref().ok()).find_map(|fetched| {
        let batches = fetched.batches();
        let mut records = batches.iter().flat_map(|batch| batch.records().map_while(|record| record.ok())).take(SAMPLED_RECORDS);
        records.find_map(|record| Keeper::by_record(record.key.as_deref()?, record.value.as_deref().unwrap_or_default()))
    })
}

/// Returns who keeps a topic, or fails if the change would get past a rule of the console.
pub(crate) async fn guard(call: &Call, topic: &str, touch: Touch) -> Result<Option<Keeper>> {
    // Connect's topics are known by each other's names, which the client lacks before a snapshot.
    let needs_others = Keeper::by_name(topic, &|_| true) != Keeper::by_name(topic, &|_| false);
    let others = if needs_others { call.admin().await?.list_topics().await? } else { Vec::new() };
    let keeper = match Keeper::by_name(topic, &|name| others.iter().any(|other| other.name == name)) {
        None => by_content(call, topic).await,
        named => named,
    };
    let refused =
        |keeper: Keeper, what: &str| Cause::ReadOnly.because(format!("{}, so the console does not {what} '{topic}'", keeper.purpose()));
    match (keeper, touch) {
        (Some(it @ Keeper::SqlCommands), Touch::Write) => Err(refused(it, "write to").advise("run the statement on the SQL page")),
        (Some(it @ (Keeper::SqlCommands | Keeper::ConnectConfigs | Keeper::ConnectOffsets | Keeper::ConnectStates)), Touch::Declare) => {
            Err(refused(it, "let SQL use").advise("open the topic's records, which are shown without their secrets"))
        }
        (Some(Keeper::ConnectConfigs), _) => call.clients().require_connectors_allowed().map(|()| keeper),
        _ => Ok(keeper),
    }
}
