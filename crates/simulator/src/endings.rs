//! The legitimate reasons for a node to exit, as listed in `docs/broker/troubleshooting.md`.

/// The fault that must have occurred to justify a node's exit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cause {
    DiskFault,
    /// No controller was reachable at startup, which any fault can cause.
    NoController,
    FullController,
    SecondProcess,
    WrongFormat,
    DamagedMetadata,
}

/// Phrases in a node's last log line, each with the exit cause that it indicates.
pub(crate) const ENDINGS: &[(&str, Cause)] = &[
    ("every log directory has failed", Cause::DiskFault),
    ("the metadata log directory", Cause::DiskFault),
    ("the controller failed", Cause::DiskFault),
    ("is not formatted", Cause::DiskFault),
    ("read-only file system", Cause::DiskFault),
    ("Input/output error", Cause::DiskFault),
    ("No space left on device", Cause::DiskFault),
    ("no active controller could be reached", Cause::NoController),
    ("the active controller has no space", Cause::FullController),
    ("has the same node.id", Cause::SecondProcess),
    ("is damaged or incomplete at offset", Cause::DamagedMetadata),
    ("without --standalone", Cause::WrongFormat),
];

#[cfg(test)]
mod tests {
    #[test]
    fn the_docs_name_every_ending() {
        let page = include_str!("../../../docs/broker/troubleshooting.md");
        let missing: Vec<_> = super::ENDINGS.iter().filter(|(words, _)| !page.contains(&format!("`{words}`"))).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }
}
