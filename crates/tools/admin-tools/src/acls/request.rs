//! What a `kafka-acls` command line asks for.

use std::collections::BTreeSet;

use ottla_cli::connect::Connection;
use ottla_client_core::admin::ResourcePattern;
use ottla_operations::acls::AclsByResource;
use ottla_operations::acls::explain::AccessQuery;

pub(super) struct Request {
    pub(super) connection: Connection,
    pub(super) action: Action,
}

pub(super) enum Action {
    /// An empty set selects all resources or principals.
    List {
        resources: BTreeSet<ResourcePattern>,
        principals: BTreeSet<String>,
    },
    Explain(Vec<AccessQuery>),
    Add {
        acls: AclsByResource,
        ineffective_networks: IneffectiveNetworks,
        dry_run: bool,
    },
    /// A resource without entries stands for all its ACLs.
    Remove {
        acls: AclsByResource,
        force: bool,
        dry_run: bool,
    },
    /// Removes as Kafka's tool does, with a prompt for each resource.
    RemoveEach {
        acls: AclsByResource,
        force: bool,
    },
}

/// What to do about a network range that matches no client.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IneffectiveNetworks {
    Ignore,
    Warn,
    Reject,
}
