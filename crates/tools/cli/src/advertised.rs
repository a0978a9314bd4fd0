//! Explains an advertised address that the client cannot reach, and how to work around it.

use ottla_client_core::UnreachableListeners;
use ottla_wire::common::escape::shell_word;

/// The flag that maps advertised broker addresses to reachable addresses.
pub const FLAG: &str = "connect-to";
/// The address mapping flag for the target cluster of `ottla copy`.
pub const TARGET_FLAG: &str = "to-connect-to";

/// Explains the problem and suggests a fix. `flag` is [`FLAG`] or [`TARGET_FLAG`].
pub fn explain(problem: &UnreachableListeners, flag: &str) -> String {
    let UnreachableListeners {
        bootstrap,
        advertised,
        reason,
        ..
    } = problem;
    // Keep only the first part, dropping resolver details and duplicate advice.
    let reason = reason.split(": ").next().unwrap_or_default();
    let workaround = workaround(problem, flag);
    format!(
        "the cluster at {bootstrap} advertises {advertised}, where it is not reachable ({reason}); \
         fix advertised.listeners, or {workaround}"
    )
}

/// Suggests how to map the advertised address to a reachable one with `flag`.
pub(crate) fn workaround(problem: &UnreachableListeners, flag: &str) -> String {
    let mapping = |actual: &str| {
        format!(
            "--{flag} {}",
            shell_word(&format!("{}={actual}", problem.advertised))
        )
    };
    match problem.brokers {
        1 => format!("add {}", mapping(&problem.bootstrap)),
        // With several brokers, the metadata does not identify the bootstrap server.
        brokers => format!(
            "forward a port to each of the {brokers} brokers and map each one, as in {}",
            mapping("HOST:PORT")
        ),
    }
}
