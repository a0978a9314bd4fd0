//! All programs in one: `ottla serve` is the broker, and the other commands are tools.

use ottla::broker::{container, serve};
use ottla::tools::{self, OwnCommand};

const OF_NODE: [OwnCommand; 2] = [
    OwnCommand { command: serve::command, run: |words| serve::main(words) },
    OwnCommand { command: container::command, run: container::main },
];

ottla::executable!(tools::internal::ottla_with_node(std::env::args_os().collect(), &OF_NODE, ottla_node::internal::check_start));
