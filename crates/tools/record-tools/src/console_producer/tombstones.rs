//! Warns before `--tombstone` sends if another partitioner has placed the topic's keys. A tombstone
//! deletes its key only in its own partition.
//!
//! Invariant: this check never fails the command.

use ottla_cli::session::Session;
use ottla_client_core::KeyPartitioner;
use ottla_client_core::cluster::Cluster;
use ottla_operations::placement::KeySample;

use super::request::{Input, Request};

/// Compares existing keys with the producer's partitioner, if that is to place tombstones.
pub(super) async fn check_partitioner(session: &mut Session, request: &Request, cluster: &Cluster) {
    let (Input::Keys | Input::OneTombstone, Some(topic), None) =
        (&request.input, &request.topic, request.partition)
    else {
        return;
    };

    let (sample, error) = KeySample::take(cluster, topic).await;

    if let Some(warning) = warning(&sample, topic, KeyPartitioner::of(&request.config)) {
        session.warn(warning);
    } else if let Some(error) = error.filter(|_| sample.key_count() == 0 && !session.quiet()) {
        session.warn(format_args!(
            "cannot check that the keys of topic '{topic}' fit this partitioner: {error}"
        ));
    }
}

/// Returns a warning if tombstones from `partitioner` would miss any of the sampled keys.
fn warning(sample: &KeySample, topic: &str, partitioner: KeyPartitioner) -> Option<String> {
    let missed = sample.misplaced(|key, count| partitioner.partition(Some(key), count));
    if missed == 0 {
        return None;
    }

    let advice = match sample.fitting().first().map(|fitting| fitting.name) {
        Some(name) => {
            format!("send the tombstones with --partitioner {name}, which fits all of them")
        }
        None => format!(
            "no partitioner fits all of them, as when partitions were added or producers choose \
             them in different ways: run 'ottla consume {topic} --all-partitions --verbose --key \
             KEY', and send a tombstone to each partition that it shows, with --partition"
        ),
    };
    Some(format!(
        "tombstones would miss {missed} of {} sampled keys of topic '{topic}', which are in other \
         partitions; {advice}",
        sample.key_count()
    ))
}
