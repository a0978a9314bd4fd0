//! Metrics of the authorizer, if the node has one. Source: `StandardAuthorizer`.

use ottla_data_plane::context::Node;
use ottla_log::metadata::image::MetadataImage;
use ottla_service::exposition::{Exposition, Labels};

pub(super) fn write_authorizer(out: &mut Exposition, node: &Node, image: &MetadataImage) {
    let Some(control) = &node.access_control else {
        return;
    };
    out.value(
        "kafka_server_authorizer_acls_total_count",
        "ACLs of the cluster.",
        image.acls.entries.len() as f64,
    );
    let denials = control
        .denials()
        .into_iter()
        .map(|(principal, count)| (Labels::one("principal", &principal), count as f64));
    out.counter(
        "kafka_server_authorizer_denials",
        "Operations that this node has denied, by principal.",
        denials,
    );
}
