//! The replication policy: the names of remote topics and internal topics.
//!
//! Source: `DefaultReplicationPolicy`, `IdentityReplicationPolicy`,
//! `MirrorSourceConnector.isCycle`.

use ottla_connect_api::Config;

use crate::keys::{AWS_POLICY, DEFAULT_POLICY};

pub(crate) const HEARTBEATS: &str = "heartbeats";

pub struct Policy {
    pub is_identity: bool,
    /// Under AWS's policy, a name that merely ends in `heartbeats` is an ordinary topic.
    is_aws: bool,
    separator: String,
    internal_separator: String,
}

impl Policy {
    pub(crate) fn new(config: &Config) -> Policy {
        let separator = config.string("replication.policy.separator").to_owned();
        let is_shared = config.boolean("replication.policy.internal.topic.separator.enabled");
        let internal_separator = if is_shared {
            separator.clone()
        } else {
            ".".to_owned()
        };
        // An empty alias and separator were the way to keep names before the identity policy.
        let has_empty_prefix =
            separator.is_empty() && config.string("source.cluster.alias").is_empty();
        let is_identity =
            has_empty_prefix || config.string("replication.policy.class") != DEFAULT_POLICY;
        let is_aws = config.string("replication.policy.class") == AWS_POLICY;
        Policy {
            is_identity,
            is_aws,
            separator,
            internal_separator,
        }
    }

    /// Without a separator, a topic's name does not reveal its upstream clusters.
    pub(crate) fn has_separator(&self) -> bool {
        !self.separator.is_empty()
    }

    /// Heartbeat topics are prefixed under both policies, to show their replication path.
    fn has_prefix(&self, topic: &str) -> bool {
        !self.is_identity || self.strip_heartbeats_suffix(topic).is_some()
    }

    fn strip_heartbeats_suffix<'a>(&self, topic: &'a str) -> Option<&'a str> {
        topic
            .strip_suffix(HEARTBEATS)
            .filter(|way| way.is_empty() || !self.is_aws)
    }

    pub(crate) fn remote_topic(&self, source: &str, topic: &str) -> String {
        if self.has_prefix(topic) {
            format!("{source}{}{topic}", self.separator)
        } else {
            topic.to_owned()
        }
    }

    /// Returns whether a topic's name shows that it was replicated through `cluster`.
    pub(crate) fn has_upstream_cluster(&self, topic: &str, cluster: &str) -> bool {
        if cluster.is_empty() || !self.has_separator() {
            return false;
        }
        // An alias may contain the separator, so the name is not split at it.
        let separator = &self.separator;
        let prefix = format!("{cluster}{}", self.separator);
        self.has_prefix(topic)
            && (topic.starts_with(&prefix) || topic.contains(&format!("{separator}{prefix}")))
    }

    pub(crate) fn is_heartbeats(&self, topic: &str) -> bool {
        self.strip_heartbeats_suffix(topic).is_some_and(|way| {
            way.is_empty() || (self.has_separator() && way.ends_with(&self.separator))
        })
    }

    pub(crate) fn is_internal(&self, topic: &str) -> bool {
        let is_of_mirror = topic.starts_with("mm2")
            && topic.ends_with(&format!("{}internal", self.internal_separator));
        is_of_mirror
            || topic.ends_with(&self.checkpoints_topic(""))
            || topic.starts_with("__")
            || topic.starts_with('.')
    }

    pub(crate) fn offset_syncs_topic(&self, other_cluster: &str) -> String {
        ["mm2-offset-syncs", other_cluster, "internal"].join(&self.internal_separator)
    }

    pub(crate) fn checkpoints_topic(&self, source: &str) -> String {
        [source, "checkpoints", "internal"].join(&self.internal_separator)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn policy(is_identity: bool, separator: &str) -> Policy {
        Policy {
            is_identity,
            is_aws: false,
            separator: separator.to_owned(),
            internal_separator: separator.to_owned(),
        }
    }

    #[test]
    fn a_topic_name_reveals_its_upstream_clusters() {
        let default = policy(false, ".");
        assert_eq!(default.remote_topic("A", "B.orders"), "A.B.orders");
        assert!(
            default.has_upstream_cluster("B.orders", "B")
                && default.has_upstream_cluster("C.B.orders", "B")
                && default.has_upstream_cluster("eu.1.orders", "eu.1")
        );
        assert!(
            !default.has_upstream_cluster("orders.B", "B")
                && !default.has_upstream_cluster("AB.orders", "B")
        );
    }

    #[test]
    fn without_a_separator_no_topic_is_mistaken_for_a_copy() {
        let bare = policy(true, "");
        assert_eq!(
            [
                bare.remote_topic("", "orders"),
                bare.remote_topic("", "myheartbeats")
            ],
            ["orders", "myheartbeats"]
        );
        assert!(
            !bare.has_upstream_cluster("myheartbeats", "")
                && !policy(false, "").has_upstream_cluster("backups", "backup")
        );
        assert!(!policy(false, ".").has_upstream_cluster("a..b", ""));
        assert!(bare.is_heartbeats("heartbeats") && !bare.is_heartbeats("myheartbeats"));
        assert_eq!(
            [bare.offset_syncs_topic(""), bare.checkpoints_topic("")],
            ["mm2-offset-syncsinternal", "checkpointsinternal"]
        );
    }

    #[test]
    fn aws_policy_keeps_names_that_merely_end_in_heartbeats() {
        let properties = [
            ("source.cluster.alias", "A"),
            ("replication.policy.class", AWS_POLICY),
        ];
        let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
        let aws = Policy::new(&crate::keys::definition().parse(&properties.into()).unwrap());
        for name in ["device-heartbeats", "sensor.heartbeats"] {
            assert!(
                aws.remote_topic("A", name) == name && !aws.is_heartbeats(name),
                "{name}"
            );
        }
        assert_eq!(aws.remote_topic("A", "heartbeats"), "A.heartbeats");
    }

    #[test]
    fn the_identity_policy_prefixes_only_heartbeats() {
        let identity = policy(true, "_");
        assert_eq!(
            [
                identity.remote_topic("A", "orders"),
                identity.remote_topic("A", "heartbeats")
            ],
            ["orders", "A_heartbeats"]
        );
        assert!(
            !identity.has_upstream_cluster("B_orders", "B")
                && identity.has_upstream_cluster("B_heartbeats", "B")
        );
        assert!(identity.is_heartbeats("B_heartbeats") && !identity.is_heartbeats("myheartbeats"));
        assert!(
            identity.is_internal("A_checkpoints_internal")
                && identity.is_internal(&identity.offset_syncs_topic("B"))
        );
    }
}
