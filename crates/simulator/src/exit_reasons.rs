//! The legitimate reasons for a node to exit, as listed in `docs/broker/troubleshooting.md`.

/// The fault that must have occurred to justify a node's exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ExitCause {
    DiskFault,
    /// No controller was reachable at startup, which any fault can cause.
    NoController,
    FullController,
    SecondProcess,
    WrongFormat,
    DamagedMetadata,
}

/// Phrases in a node's last log line, each with the exit cause that it indicates.
pub(crate) const EXIT_MESSAGES: &[(&str, ExitCause)] = &[
    ("every log directory has failed", ExitCause::DiskFault),
    ("the metadata log directory", ExitCause::DiskFault),
    ("the controller failed", ExitCause::DiskFault),
    ("is not formatted", ExitCause::DiskFault),
    ("read-only file system", ExitCause::DiskFault),
    ("Input/output error", ExitCause::DiskFault),
    ("No space left on device", ExitCause::DiskFault),
    (
        "no active controller could be reached",
        ExitCause::NoController,
    ),
    (
        "the active controller has no space",
        ExitCause::FullController,
    ),
    ("has the same node.id", ExitCause::SecondProcess),
    (
        "is damaged or incomplete at offset",
        ExitCause::DamagedMetadata,
    ),
    ("without --standalone", ExitCause::WrongFormat),
];

#[cfg(test)]
mod tests {
    #[test]
    fn every_exit_reason_is_documented() {
        let page = include_str!("../../../docs/broker/troubleshooting.md");
        let missing: Vec<_> = super::EXIT_MESSAGES
            .iter()
            .filter(|(words, _)| !page.contains(&format!("`{words}`")))
            .collect();
        assert!(missing.is_empty(), "{missing:?}");
    }
}
