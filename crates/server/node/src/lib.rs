//! Assembles a Kafka broker or controller from the other crates in `crates/server`.
//!
//! [`serve`] is the command line, and [`server`] starts and stops a node. [`dispatch`] has the
//! table of served APIs, and `handlers` the administrative ones. The background tasks are here too:
//! balancing, backups, log repair and the metrics endpoint. Programs use this crate as
//! `ottla::broker`.
//!
//! Invariant: only [`server`] constructs a node's components.

mod alter_configs;
mod backup;
mod balancing;
mod can_stop;
mod controller_registration;
mod death_watch;
mod delegation_tokens;
pub mod dispatch;
mod handlers;
mod metrics;
mod net;
mod node;
mod quorum_parts;
mod service_states;
mod tier_report;

pub use node::container;
pub use node::temporary::TemporaryBroker;
pub use node::{serve, server};

pub use ottla_service::colocated::{ColocatedService, child};

pub use crate::can_stop::set_stop_check;
pub use crate::node::serve::check::check_start;

/// The interfaces through which the executable supplies schema validation to a node.
pub mod schema_validation {
    pub use ottla_control_plane::schema_validation::validator::{
        SchemaCheck, TopicValidator, ValidationAttempt, Validator, ValidatorFactory,
    };
    pub use ottla_controller::schema_validation::{Rule, Strategy, ValidationRules};
}

/// Returns the hidden subcommand with which a node runs a co-located service.
pub fn service_command() -> clap::Command {
    clap::Command::new(child::COMMAND)
        .about("Run a service for the node that has started this process")
        .hide(true)
}
