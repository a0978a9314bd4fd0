//! Distinguishes a cluster from a clone of its disks, which has the same ownership tokens and could
//! take the store from an idle original.
//!
//! A broker's *location* is its advertised hosts plus its metadata directory's path and creation
//! time. Only brokers at locations listed in `__remote_log_owner` may modify the store or add
//! locations. So a cluster can move one broker at a time, but a clone is locked out.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::UNIX_EPOCH;

use ottla_log::metadata::image::{BrokerRegistration, MetadataImage};
use ottla_tiered_storage::marker::OwnerRecord;
use ottla_wire::common::uuid::Uuid;
use tokio::time::sleep;

use super::takeover::TAKEOVER_CONFIG;
use super::{State, Tiering};
use crate::TieringError;

/// Puts a checksum of the directory into the last four bytes of a random incarnation id. The other
/// brokers then see it in the registration, which has no field to spare.
pub fn incarnation_at(metadata_dir: &Path, random: Uuid) -> Uuid {
    let path = metadata_dir
        .canonicalize()
        .unwrap_or_else(|_| metadata_dir.to_owned());

    // The creation time is optional, as some file systems lack it. Inode numbers are not always
    // stable.
    let created = path
        .metadata()
        .and_then(|metadata| metadata.created())
        .ok()
        .and_then(|created| created.duration_since(UNIX_EPOCH).ok());

    let checksum = crc32c::crc32c(
        format!(
            "{} {}",
            path.display(),
            created.unwrap_or_default().as_nanos()
        )
        .as_bytes(),
    );

    let (high, low) = random.halves();
    Uuid::from_u128(
        u128::from(high as u64) << 64 | u128::from(low as u64 >> 32) << 32 | u128::from(checksum),
    )
}

fn broker_location(broker: &BrokerRegistration) -> String {
    let mut hosts = BTreeSet::new();
    hosts.extend(
        broker
            .listeners
            .iter()
            .map(|listener| listener.host.as_str()),
    );
    format!(
        "{}#{:08x}",
        Vec::from_iter(hosts).join(","),
        broker.incarnation_id.halves().1 as u32
    )
}

/// Returns whether the directory is the same, and hosts were only added or only removed. One common
/// host is not enough, because a clone on another machine may also have a listener on `localhost`.
fn is_same_location(one: &str, other: &str) -> bool {
    let includes = |all: &str, some: &str| {
        some.split([',', '#'])
            .all(|part| all.split([',', '#']).any(|candidate| candidate == part))
    };
    includes(one, other) || includes(other, one)
}

fn broker_locations(image: &MetadataImage) -> Vec<String> {
    image
        .cluster
        .brokers
        .values()
        .map(|broker| broker_location(broker))
        .collect()
}

/// Records other brokers' locations when they join or move, in case this broker is down later.
pub(crate) async fn track_broker_locations(tiering: Arc<Tiering>) {
    let mut failures = 0_u32;
    loop {
        // The locations of all brokers, and that of this one, which is known once it has
        // registered.
        let seen = (
            broker_locations(&tiering.replicas.host().image()),
            tiering.own_location(),
        );

        let vouched = async {
            let mut state = tiering.ownership.state.lock().await;
            tiering.ownership.read_owner_records(&mut state).await?;
            if state.notes.places.is_empty() {
                Ok(())
            } else {
                tiering.vouch_for_others(&mut state).await
            }
        };

        if vouched.await.is_ok() && seen.1.is_some() {
            failures = 0;
            tiering
                .metadata
                .wait_for(|image| broker_locations(image) != seen.0)
                .await;
        } else {
            failures = failures.saturating_add(1);
        }
        sleep(tiering.retry_backoff(failures)).await;
    }
}

impl Tiering {
    /// Returns this broker's location, once it has registered. Before that, the metadata is stale.
    fn own_location(&self) -> Option<String> {
        let is_registered = self.replicas.host().is_registered();
        self.replicas
            .host()
            .image()
            .cluster
            .broker(self.broker_id())
            .filter(|_| is_registered)
            .map(|broker| broker_location(broker))
    }

    fn is_at_known_location(&self, state: &State) -> bool {
        self.own_location().is_some_and(|own| {
            state.notes.places.is_empty()
                || state
                    .notes
                    .places
                    .iter()
                    .any(|known| is_same_location(known, &own))
        })
    }

    /// Fails for a broker at an unknown location, until a known broker or the operator confirms it.
    pub(super) async fn check_not_a_clone(&self, state: &mut State) -> Result<(), TieringError> {
        if !self.is_at_known_location(state) {
            self.ownership.read_owner_records(state).await?;
        }

        if self.is_at_known_location(state) {
            return Ok(());
        }

        self.own_location()
            .ok_or("this broker has not registered yet")?;

        let code = format!(
            "moved-{:08x}",
            crc32c::crc32c(state.notes.places.join(" ").as_bytes())
        );
        if !self.is_takeover_requested(&code) {
            return Err(format!(
                "this broker has another host or directory than those that have used the store, and \
                 waits for one of them to confirm it; if they are all down, its cluster may be a \
                 clone: start one of those, or, if no other cluster uses this store, set the \
                 broker config {TAKEOVER_CONFIG}={code}"
            ).into());
        }

        self.record_locations(state).await
    }

    pub(super) async fn vouch_for_others(&self, state: &mut State) -> Result<(), TieringError> {
        if self.is_at_known_location(state) {
            self.record_locations(state).await
        } else {
            Ok(())
        }
    }

    pub(super) async fn record_locations(&self, state: &mut State) -> Result<(), TieringError> {
        let places = broker_locations(&self.replicas.host().image());
        if places == state.notes.places {
            Ok(())
        } else {
            self.note(state, OwnerRecord::from_broker_locations(&places))
                .await
        }
    }
}
