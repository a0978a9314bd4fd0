//! `--partitioner`, which the console producer and consumer share.

use clap::Arg;
use ottla_cli::args::{Options, value};
use ottla_client_core::KeyHash;

/// A value of the flag, the same value of the client's `partitioner` property, and their hash.
pub(crate) type Partitioner = (&'static str, &'static str, KeyHash);

pub(crate) const PARTITIONERS: [Partitioner; 3] = [
    ("murmur2", "murmur2_random", KeyHash::Murmur2),
    ("crc32", "consistent_random", KeyHash::Crc32),
    ("fnv1a", "fnv1a_random", KeyHash::Fnv1a),
];

pub(crate) fn arg(help: &'static str, default: &str) -> Arg {
    value("partitioner", "HASH", help)
        .value_parser(PARTITIONERS.map(|(name, ..)| name))
        .long_help(format!(
            "{help}. Java clients use murmur2, librdkafka and kcat use crc32, and Sarama uses \
             fnv1a [default: {default}]"
        ))
}

pub(crate) fn read(options: &Options) -> Option<Partitioner> {
    let given = options.last("partitioner")?;
    PARTITIONERS.into_iter().find(|(name, ..)| *name == given)
}
