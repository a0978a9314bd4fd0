//! All programs in one: `ottla serve` is the broker, `ottla schema-registry`, `ottla connect` and
//! `ottla ui` are services for it, and the other commands are tools.
//!
//! The other programs in this folder, such as `kafka-topics`, are launchers that run this one under
//! their own name.

#[path = "../schema_validation.rs"]
mod schema_validation;

use std::collections::BTreeMap;
use std::process::ExitCode;

use ottla::connect::plugins;
use ottla_connect_start::{internal_topics, mirror_maker};
use ottla_control_plane::config::BrokerConfig;
use ottla_log::start_check::{CONFIG_CHECK, StartCheck};
use ottla_node::{
    ColocatedService, check_start, child, container, serve, service_command, set_stop_check,
};
use ottla_tools::{OwnCommand, dispatch, read_topics_file, wait_until_can_stop};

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
    dispatch(args, &SERVERS, Some(check_node_start), env!("OTTLA_COMMIT"))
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

/// The services of `ottla serve --with`, in the order in which they start.
const SERVICES: &[ColocatedService] = &[
    ottla_registry::SERVICE,
    ColocatedService {
        name: "connect",
        default_port: ottla_connect_rest::DEFAULT_PORT,
        // Connectors can read and write local files, so Connect listens only on localhost.
        stays_on_localhost: true,
        is_in_all: true,
        is_parallel: true,
        java_options: None,
        start: |context| ottla_connect_start::start_colocated(context, plugins()),
    },
    ottla_sql_server::SERVICE,
    // The console starts last, because it displays the other services.
    ottla_console::SERVICE,
];

/// The commands of the broker and the services. The tools do not depend on those crates, so
/// `dispatch` gets these commands from here.
const SERVERS: [OwnCommand; 9] = [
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
    OwnCommand {
        command: ottla_registry::command,
        run: ottla_registry::main,
    },
    OwnCommand {
        command: ottla_connect_cli::command,
        run: |words| ottla_connect_start::main("ottla connect", words, plugins()),
    },
    OwnCommand {
        command: internal_topics::command,
        run: internal_topics::main,
    },
    OwnCommand {
        command: ottla_console::command,
        run: ottla_console::main,
    },
    OwnCommand {
        command: mirror_maker::command,
        run: |words| mirror_maker::main(words, plugins()),
    },
    OwnCommand {
        command: ottla_sql_cli::command,
        run: ottla_sql_cli::main,
    },
];
