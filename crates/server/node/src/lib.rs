//! Everything that makes a node of a Kafka cluster: [`broker`] serves requests, [`controller`] decides about
//! the metadata, [`coordinator`] keeps groups and transactions, and [`replication`] the partitions.
//!
//! A crate of its own so that an edit in a tool does not compile it. Programs use it as
//! `ottla::broker` and so on.

pub mod broker;
pub mod controller;
pub mod replication;

pub use ottla_coordinator as coordinator;

/// What the executable needs of this crate beyond its API. Any release may change it.
#[doc(hidden)]
pub mod internal {
    use std::ffi::OsString;
    use std::process::ExitCode;

    pub use ottla_service::companion::{Companion, child};

    use crate::broker::serve;
    use crate::broker::serve::ReadTopics;
    pub use crate::broker::serve::check::check_start;

    /// What a node needs to check records against schemas, which this crate does not know.
    pub mod schema_validation {
        pub use crate::broker::schema_validation::validator::{Attempt, OpenValidator, TopicValidator, Validator, Verdict};
        pub use crate::controller::schema_validation::{Rule, Rules, Strategy};
    }

    /// Returns the command of a service's process. It is hidden, because only a node runs it.
    pub fn service_command() -> clap::Command {
        clap::Command::new(child::COMMAND).about("Run a service for the node that has started this process").hide(true)
    }

    /// As [`serve::command`], with `--with` for these services.
    pub fn serve_command(companions: &[Companion]) -> clap::Command {
        serve::command_with(companions)
    }

    /// As [`serve::main`], with `--with` for these services, and able to validate schemas and to
    /// read a topics file.
    pub fn serve_main(
        args: Vec<OsString>,
        companions: &[Companion],
        open_validator: schema_validation::OpenValidator,
        read_topics: ReadTopics,
    ) -> ExitCode {
        serve::main_with(args, companions, open_validator, read_topics)
    }
}

