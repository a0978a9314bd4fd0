//! Measures what the nodes log and store during a routine operation.

use std::collections::{BTreeMap, VecDeque};
use std::path::Path;

use anyhow::Result;

use crate::checker::segments::list_dir;
use crate::kernel::SECOND;
use crate::kernel::network::Host;
use crate::load::ARCHIVE_TOPIC;
use crate::machine::Machine;
use crate::violation::require;

const LOG_WINDOW_SECONDS: u64 = 10;
const MAX_LINES_PER_SECOND: usize = 20;

/// The size of a machine's replica of [`ARCHIVE_TOPIC`] over time.
#[derive(Clone, Copy, Default)]
pub(crate) struct ArchiveUsage {
    pub(crate) peak_bytes: u64,
    pub(crate) was_emptied: bool,
}

#[derive(Default)]
pub(crate) struct Meter {
    /// When each node has printed its lines of the last [`LOG_WINDOW_SECONDS`].
    recent_lines: BTreeMap<Host, VecDeque<u64>>,
    /// The most lines that a node has printed within that time, and the last of them.
    peak_lines: usize,
    peak_line: String,
    pub(crate) archive: BTreeMap<Host, ArchiveUsage>,
}

impl Meter {
    pub(crate) fn on_line(&mut self, host: Host, line: &str, now_ns: u64) {
        let recent = self.recent_lines.entry(host).or_default();
        recent.push_back(now_ns);
        while recent[0] + LOG_WINDOW_SECONDS * SECOND <= now_ns {
            recent.pop_front();
        }

        if recent.len() > self.peak_lines {
            self.peak_lines = recent.len();
            self.peak_line = format!("node {host}: {line}");
        }
    }

    /// Returns the most lines that a node has printed within the window, unless it is a flood.
    pub(crate) fn check_log(&self) -> Result<usize> {
        require!(
            self.peak_lines <= MAX_LINES_PER_SECOND * LOG_WINDOW_SECONDS as usize,
            "routine_floods_no_log",
            "{} lines within {LOG_WINDOW_SECONDS} s, up to this one of {}",
            self.peak_lines,
            self.peak_line
        );
        Ok(self.peak_lines)
    }

    pub(crate) fn on_file_change(&mut self, machine: &Machine, path: &Path) {
        if !path.ancestors().take(2).any(is_archive_dir) {
            return;
        }

        let usage = self.archive.entry(machine.host).or_default();
        usage.peak_bytes = usage.peak_bytes.max(archive_bytes(machine));
        // For a moment, compaction has only the file that replaces a segment.
        let bytes = bytes_in(machine, is_archive_dir, &[".log", ".log.swap"]);
        usage.was_emptied |= usage.peak_bytes > 0 && bytes == 0;
    }
}

fn file_name(path: &Path) -> &str {
    let name = path.file_name().and_then(|name| name.to_str());
    name.unwrap_or_default()
}

/// Matches a second copy and a quarantined one too.
fn is_archive_dir(path: &Path) -> bool {
    file_name(path).starts_with(ARCHIVE_TOPIC)
}

/// Returns the size of a machine's segments of [`ARCHIVE_TOPIC`].
pub(crate) fn archive_bytes(machine: &Machine) -> u64 {
    bytes_in(machine, is_archive_dir, &[".log"])
}

/// Returns the size of a machine's other segments, without those of the topic `except`.
pub(crate) fn other_bytes(machine: &Machine, except: &str) -> u64 {
    let is_counted = |path: &Path| !is_archive_dir(path) && !file_name(path).starts_with(except);
    bytes_in(machine, is_counted, &[".log"])
}

/// Sums up the files with these suffixes, without logs that only wait for their deletion.
fn bytes_in(machine: &Machine, is_counted: impl Fn(&Path) -> bool, suffixes: &[&str]) -> u64 {
    let log_dirs =
        (0..machine.disks.len()).map(|place| machine.directory.join(Machine::log_dir(place)));
    log_dirs
        .flat_map(|log_dir| list_dir(&log_dir))
        .filter(|directory| is_counted(directory) && !file_name(directory).ends_with("-delete"))
        .flat_map(|directory| list_dir(&directory))
        .filter(|file| suffixes.iter().any(|end| file_name(file).ends_with(end)))
        .filter_map(|file| file.metadata().ok())
        .map(|metadata| metadata.len())
        .sum()
}
