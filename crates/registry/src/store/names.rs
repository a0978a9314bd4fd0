//! The names of subjects and contexts. `:.staging:orders` is the subject `orders` in the context
//! `.staging`. With an empty name it stands for the context itself, so "" is the default context.

pub(crate) const DEFAULT_CONTEXT: &str = ".";
/// The context whose config and mode hold for all others.
pub(crate) const GLOBAL_CONTEXT: &str = ".__GLOBAL";
pub(crate) const ANY_CONTEXT: &str = "*";

/// Returns the context of a subject, and its name there.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    if is_qualified(subject) { subject[1..].split_once(':').unwrap_or((&subject[1..], "")) } else { (DEFAULT_CONTEXT, subject) }
}

pub(crate) fn is_qualified(subject: &str) -> bool {
    subject.starts_with(":.") || subject.starts_with(":*:")
}

pub(crate) fn context_of(subject: &str) -> &str {
    split(subject).0
}

pub(crate) fn join(context: &str, name: &str) -> String {
    if context == DEFAULT_CONTEXT { name.to_owned() } else { format!(":{context}:{name}") }
}

/// Returns the one spelling under which a subject is stored.
pub(crate) fn normalize(subject: &str) -> String {
    let (context, name) = split(subject.trim_start_matches(":.:"));
    join(context, name)
}

/// Returns the subject that a reference or an alias of `parent` means. It lies in the parent's
/// context unless it names one other than the default.
pub(crate) fn beside(parent: &str, subject: &str) -> String {
    normalize(&join(if context_of(subject) == DEFAULT_CONTEXT { context_of(parent) } else { DEFAULT_CONTEXT }, subject))
}

/// Returns whether a `subjectPrefix` covers subjects of the context, and how their names start.
pub(crate) fn prefix_in<'a>(prefix: &'a str, context: &str) -> Option<&'a str> {
    let (wanted, start) = split(prefix);
    let ends_within_context = prefix.starts_with(":.") && !prefix[1..].contains(':');
    (wanted == ANY_CONTEXT || wanted == context || ends_within_context && context.starts_with(wanted)).then_some(start)
}

/// Returns whether a config or a mode may be stored under the name.
pub(crate) fn is_valid(subject: &str) -> bool {
    let (context, name) = split(subject);
    !subject.contains(char::is_control) && context != ANY_CONTEXT && name != "__GLOBAL" && name != "__EMPTY"
}
