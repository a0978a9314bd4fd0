//! The services and their commands, in a build with the feature `services`.
//!
//! This file is not a part of the library: `src/bin/ottla.rs` includes it.

use ottla::connect::plugins;
use ottla_connect_start::{internal_topics, mirror_maker};
use ottla_node::ColocatedService;
use ottla_tools::OwnCommand;

/// The services of `ottla serve --with`, in the order in which they start.
pub(crate) const SERVICES: &[ColocatedService] = &[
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

pub(crate) const COMMANDS: [OwnCommand; 6] = [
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
