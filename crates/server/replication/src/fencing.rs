//! Logs when the controller fences or unfences this broker. The controller logs the cause.

use ottla_log::metadata::delta::MetadataDelta;
use ottla_log::metadata::image::MetadataImage;
use tracing::info;

/// Logs any fencing or unfencing of this broker process in `delta`.
pub(super) fn report(broker_id: i32, delta: &MetadataDelta, image: &MetadataImage) {
    let (Some(before), Some(after)) = (
        delta.image().cluster.broker(broker_id),
        image.cluster.broker(broker_id),
    ) else {
        return;
    };
    if before.epoch != after.epoch || !delta.changed_brokers().contains(&broker_id) {
        return;
    }

    // A paused or partitioned broker may see the fence and unfence in one delta, with no net
    // change.
    let was_fenced_meanwhile = !after.fenced && before == after;
    if was_fenced_meanwhile || (after.fenced && !before.fenced) {
        info!(
            "the controller has fenced this broker, which leads no partition until it is unfenced"
        );
    }
    if was_fenced_meanwhile || (before.fenced && !after.fenced) {
        info!("the controller has unfenced this broker");
    }
}
