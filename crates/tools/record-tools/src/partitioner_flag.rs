//! Defines `--partitioner`, which the console producer and consumer share.

use clap::Arg;
use ottla_cli::args::value;
use ottla_operations::placement::Partitioner;

pub(crate) fn arg(help: &'static str, default: &str) -> Arg {
    value("partitioner", "HASH", help)
        .value_parser(Partitioner::ALL.map(|partitioner| partitioner.name))
        .long_help(format!(
            "{help}. Java clients use murmur2, librdkafka and kcat use crc32, and Sarama uses \
             fnv1a [default: {default}]"
        ))
}
