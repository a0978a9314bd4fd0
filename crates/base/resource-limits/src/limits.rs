//! The process's file descriptor and memory limits.

use std::path::Path;

use ottla_sys::limits;

/// File descriptors reserved for the service's log, runtimes, ports and own clients.
const RESERVED_FDS: usize = 32;

/// Returns the file descriptor budget for all jobs. A quarter of the process limit is reserved for
/// incoming connections.
pub fn max_job_fds() -> usize {
    (limits::open_files() / 4 * 3).saturating_sub(RESERVED_FDS)
}

/// Returns the memory limit in bytes: the minimum of the rlimits, cgroup limits and physical
/// memory. Without `/proc`, only rlimits apply.
pub fn memory_limit() -> usize {
    let read = |path: &Path| std::fs::read_to_string(path).unwrap_or_default();
    let physical = read(Path::new("/proc/meminfo")).lines().find_map(|line| {
        let kilobytes: usize = line
            .strip_prefix("MemTotal:")?
            .split_whitespace()
            .next()?
            .parse()
            .ok()?;
        kilobytes.checked_mul(1024)
    });

    let groups = read(Path::new("/proc/self/cgroup"));
    let cgroup_limits = groups.lines().flat_map(|line| {
        // Only cgroup v1 names the controller; the line of v2 starts with `0::`.
        let (root, file, group) = match line.split_once(":memory:") {
            Some((_, group)) => (
                "/sys/fs/cgroup/memory",
                "memory.limit_in_bytes",
                Some(group),
            ),
            None => ("/sys/fs/cgroup", "memory.max", line.strip_prefix("0::")),
        };

        let folders = group
            .into_iter()
            .flat_map(|group| Path::new(group.trim_start_matches('/')).ancestors());
        folders.filter_map(move |folder| {
            read(&Path::new(root).join(folder).join(file))
                .trim()
                .parse()
                .ok()
        })
    });

    cgroup_limits
        .chain(physical)
        .chain(limits::allocation())
        .min()
        .unwrap_or(usize::MAX)
}
