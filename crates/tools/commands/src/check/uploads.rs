//! Keeps `--repair` and `--accept-loss` from dropping already uploaded records. Readers would skip
//! them, and a truncated log would reuse their offsets.

use std::collections::BTreeMap;

use ottla_cli::exit::{Failure, Usage};
use ottla_log::storage::check::CheckedLog;
use ottla_log::storage::fs;

use super::report::Report;

/// The offset at which the uploads of a partition end, according to the user.
pub(super) type UploadEnds = BTreeMap<String, i64>;

pub(super) fn parse_ends(values: &[&str]) -> Result<UploadEnds, Usage> {
    let parse = |given: &&str| {
        given
            .rsplit_once(':')
            .and_then(|(partition, offset)| Some((partition.to_owned(), offset.parse().ok()?)))
            .ok_or_else(|| {
                Usage(format!(
                    "--uploads-end takes TOPIC-PARTITION:OFFSET, not '{given}'"
                ))
            })
    };
    values.iter().map(parse).collect()
}

/// Fails if `log` is tiered and may have uploaded `offset`, which is about to be dropped.
pub(super) fn check_not_uploaded(
    known_ends: &UploadEnds,
    report: &Report,
    log: &CheckedLog,
    offset: i64,
) -> anyhow::Result<()> {
    let name = log.topic_partition.to_string();
    let files = fs::list(&log.dir)?;
    let base_offsets = files.iter().filter_map(|path| {
        path.file_name()?
            .to_str()?
            .strip_suffix(".log")?
            .parse::<i64>()
            .ok()
    });

    // The active segment is not uploaded.
    let uploads_end = known_ends
        .get(&name)
        .copied()
        .or(base_offsets.max())
        .unwrap_or(0);

    if offset.max(log.log_start_offset) >= uploads_end || !report.tiered.contains(&log.dir) {
        return Ok(());
    }

    let advice = format!(
        "start the broker and read that offset, which it then takes from the store; if the store \
         lacks it, add --uploads-end {name}:{offset}"
    );
    Err(Failure::new(format!(
        "{name} is damaged at offset {offset}, which tiered storage may have; nothing was changed"
    ))
    .advise(advice)
    .into())
}
