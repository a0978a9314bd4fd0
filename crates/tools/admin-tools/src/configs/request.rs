//! What a `kafka-configs` command line asks for. An empty entity name means the default entity.
//!
//! Changes may contain secrets, so no type here implements `Debug`.

use ottla_cli::connect::Connection;
use ottla_client_core::admin::{ConfigResource, ConfigResourceType};
use ottla_operations::configs::changes::Changes;
use ottla_operations::configs::entity::EntityType;
use ottla_wire::common::scram::Mechanism;

pub(super) struct Request {
    pub(super) connection: Connection,
    pub(super) action: Action,
}

pub(super) enum Action {
    DescribeConfigs(DescribeConfigs),
    DescribeQuotas(QuotaEntities),
    AlterConfigs(AlterConfigs),
    AlterQuotas(AlterQuotas),
    AlterCredentials(AlterCredentials),
}

/// Topics, brokers or their loggers, groups, or client metrics subscriptions.
pub(super) struct ConfigEntities {
    pub(super) type_: EntityType,
    pub(super) resource_type: ConfigResourceType,
    /// A description without names is of all entities of the type.
    pub(super) names: Vec<String>,
}

impl ConfigEntities {
    pub(super) fn resources(&self, names: &[String]) -> Vec<ConfigResource> {
        let resource = |name| ConfigResource::new(self.resource_type, name);
        names.iter().map(resource).collect()
    }
}

/// Users, client ids, pairs of these, or IP addresses.
pub(super) struct QuotaEntities {
    /// The entity type, or both users and clients in command-line order.
    pub(super) types: Vec<EntityType>,
    /// The entities, each with one name per type. In a description, an omitted name selects all
    /// entities of that type.
    pub(super) targets: Vec<Vec<String>>,
}

pub(super) struct DescribeConfigs {
    pub(super) entities: ConfigEntities,
    /// Whether to include the configs that are not overridden.
    pub(super) all: bool,
    pub(super) with_documentation: bool,
    /// Whether to check topic names before anything is printed.
    pub(super) validates_names: bool,
    pub(super) checks_existence: bool,
    /// Whether to find out if an unlisted entity is an offline broker or a topic that ACLs hide.
    pub(super) explains_absence: bool,
}

pub(super) struct AlterConfigs {
    pub(super) entities: ConfigEntities,
    pub(super) changes: Changes,
    pub(super) dry_run: bool,
    /// Whether to look for typos, and for changes that have no effect or an unwanted one.
    pub(super) looks_for_mistakes: bool,
}

pub(super) struct AlterQuotas {
    pub(super) entities: QuotaEntities,
    pub(super) changes: Changes,
    pub(super) dry_run: bool,
    /// Whether deleting a quota twice is an error.
    pub(super) rejects_repeats: bool,
}

pub(super) struct AlterCredentials {
    pub(super) users: Vec<String>,
    pub(super) set: Vec<(Mechanism, Credential)>,
    pub(super) deleted: Vec<Mechanism>,
    pub(super) password_file: Option<String>,
    pub(super) dry_run: bool,
    /// Whether to send a user's changes in one request, even if the brokers reject that.
    pub(super) at_once: bool,
}

pub(super) struct Credential {
    pub(super) iterations: i32,
    /// `None` if the password comes from the file or a prompt.
    pub(super) password: Option<String>,
}
