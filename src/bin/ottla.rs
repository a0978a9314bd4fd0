//! All programs in one: `ottla serve` is the broker, `ottla schema-registry`, `ottla connect` and
//! `ottla ui` are services for it, and the other commands are tools.
//!
//! The other programs in this folder, such as `kafka-topics`, are launchers that run this one under
//! their own name.

#[path = "../schema_validation.rs"]
mod schema_validation;
#[cfg_attr(feature = "services", path = "../services.rs")]
#[cfg_attr(not(feature = "services"), path = "../no_services.rs")]
mod services;

use std::collections::BTreeMap;
use std::process::ExitCode;

use ottla_control_plane::config::BrokerConfig;
use ottla_log::start_check::{CONFIG_CHECK, StartCheck};
use ottla_node::{check_start, child, container, serve, service_command, set_stop_check};
use ottla_operations::health::before_stop::wait_until_can_stop;
use ottla_tools::{OwnCommand, dispatch, read_topics_file};

use services::SERVICES;

// A response consists of many small pieces that are freed together. With glibc's allocator this
// took a third of the time of a Metadata request, and a tenth of that of a small Produce request.
#[global_allocator]
static ALLOCATOR: ottla_allocator::Allocator = ottla_allocator::Allocator;

fn main() -> ExitCode {
    ALLOCATOR.start_collector();
    ottla_sys::terminal::enable_escape_sequences();
    set_stop_check(wait_until_can_stop);

    let args = ottla_sys::process::arguments();
    let _ = CONFIG_CHECK.set(check_node_config);
    let commands = Vec::from_iter(BROKER_COMMANDS.into_iter().chain(services::COMMANDS));
    dispatch(
        args,
        &commands,
        Some(check_node_start),
        env!("OTTLA_COMMIT"),
    )
}

/// Parses a node's properties for `ottla cluster init`, and returns its warnings.
fn check_node_config(properties: &BTreeMap<String, String>) -> Result<Vec<String>, String> {
    let config = BrokerConfig::from_properties(properties).map_err(|error| error.to_string())?;
    Ok(config.warnings().to_vec())
}

/// Runs a node's startup checks for `ottla check --config`.
fn check_node_start(file: &str, overrides: &[&str]) -> StartCheck {
    check_start(file, overrides, schema_validation::open)
}

/// The commands of the broker. The tools depend on neither the broker nor the services, so
/// `dispatch` gets their commands from here.
const BROKER_COMMANDS: [OwnCommand; 3] = [
    OwnCommand {
        command: || serve::command(SERVICES),
        run: |words| serve::main(words, SERVICES, schema_validation::open, read_topics_file),
    },
    OwnCommand {
        command: service_command,
        run: |words| child::main(&words, SERVICES),
    },
    OwnCommand {
        command: container::command,
        run: container::main,
    },
];
