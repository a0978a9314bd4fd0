//! Resource limits on Linux and macOS.

use std::process::Command;

pub use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Raises the limit of open files to the maximum that the system allows, as the JVM does for Kafka.
/// If that fails, the process continues with the old limit.
pub fn raise_open_files() {
    let maximum = getrlimit(Resource::Nofile).maximum;
    let most = if cfg!(target_os = "macos") {
        Some(max_on_macos(maximum, macos_kernel_limit()))
    } else {
        maximum
    };
    let _ = setrlimit(
        Resource::Nofile,
        Rlimit {
            current: most,
            maximum,
        },
    );
}

/// Grows the kernel's table of file descriptors ahead of need. Call it before starting threads.
///
/// Linux doubles the table whenever it is full. In a process with several threads, each doubling
/// blocks every thread that opens a file or accepts a connection for 10 ms or more.
pub fn reserve_open_files() {
    /// The table takes 8 bytes for each.
    const MAX_DESCRIPTORS: usize = 65_536;

    if cfg!(target_os = "linux") {
        let highest = open_files().min(MAX_DESCRIPTORS) as i32 - 1;
        let _ = rustix::io::fcntl_dupfd_cloexec(std::io::stderr(), highest);
    }
}

/// Returns the effective open file limit on macOS, whose "unlimited" hard limit has a hidden cap. A
/// higher soft limit fails or is ignored, and the broker needs the real number.
fn max_on_macos(maximum: Option<u64>, cap: Option<u64>) -> u64 {
    /// The limit that macOS setrlimit(2) recommends and the JVM uses.
    const OPEN_MAX: u64 = 10_240;
    cap.unwrap_or(OPEN_MAX).min(maximum.unwrap_or(u64::MAX))
}

fn macos_kernel_limit() -> Option<u64> {
    let output = Command::new("/usr/sbin/sysctl")
        .args(["-n", "kern.maxfilesperproc"])
        .output()
        .ok()?;
    str::from_utf8(&output.stdout).ok()?.trim().parse().ok()
}

fn limit_of(resource: Resource) -> Option<usize> {
    getrlimit(resource).current?.try_into().ok()
}

/// Returns how many files and sockets may be open, or `usize::MAX` if there is no limit.
pub fn open_files() -> usize {
    limit_of(Resource::Nofile).unwrap_or(usize::MAX)
}

/// Returns the size in bytes at which an allocation fails, if there is one.
pub fn allocation() -> Option<usize> {
    [Resource::As, Resource::Data]
        .into_iter()
        .filter_map(limit_of)
        .min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    #[cfg(target_os = "linux")]
    fn the_table_of_descriptors_stays_large_after_the_reservation() {
        let expected = open_files().min(65_536);
        reserve_open_files();

        let status = std::fs::read_to_string("/proc/self/status").expect("read");
        let size = status.lines().find_map(|line| line.strip_prefix("FDSize:"));
        let size: usize = size.expect("listed").trim().parse().expect("a number");
        assert!(size >= expected, "{size} of {expected}");
    }

    #[test]
    fn on_macos_the_limit_is_neither_above_the_hard_limit_nor_above_the_cap() {
        for (maximum, cap, most) in [
            (None, Some(61_440), 61_440),
            (None, None, 10_240),
            (Some(200), Some(61_440), 200),
            (Some(200), None, 200),
        ] {
            assert_eq!(max_on_macos(maximum, cap), most, "{maximum:?} and {cap:?}");
        }
    }
}
