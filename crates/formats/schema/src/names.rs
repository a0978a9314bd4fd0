//! Parses context-qualified subject names. `:.staging:orders` is the subject `orders` in the
//! context `.staging`. An empty subject denotes the context itself, so "" is the default context.

pub const DEFAULT_CONTEXT: &str = ".";
/// The context whose config and mode apply to all others.
pub const GLOBAL_CONTEXT: &str = ".__GLOBAL";
pub const ANY_CONTEXT: &str = "*";

/// Splits a qualified subject into its context and its unqualified name.
pub fn split(subject: &str) -> (&str, &str) {
    if is_qualified(subject) {
        subject[1..].split_once(':').unwrap_or((&subject[1..], ""))
    } else {
        (DEFAULT_CONTEXT, subject)
    }
}

/// Returns the topic whose ACLs apply to a subject: its name without context, `-key` or `-value`.
pub fn topic_of(subject: &str) -> &str {
    let name = split(subject).1;
    name.strip_suffix("-value")
        .or(name.strip_suffix("-key"))
        .unwrap_or(name)
}

pub fn is_qualified(subject: &str) -> bool {
    has_context(subject) || subject.starts_with(":*:")
}

/// Returns whether a name has an explicit context prefix, even for the default context.
pub fn has_context(name: &str) -> bool {
    name.starts_with(":.")
}

/// Returns whether a name denotes a context instead of a subject, such as `:.staging:`.
pub fn is_context(name: &str) -> bool {
    has_context(name) && without_context(name).is_empty()
}

/// Returns whether a name begins with a context other than the default one.
pub fn is_in_other_context(name: &str) -> bool {
    has_context(name) && !name.starts_with(":.:")
}

pub fn without_context(name: &str) -> &str {
    if has_context(name) {
        split(name).1
    } else {
        name
    }
}

/// Returns the subject to request for a reference from `referrer` to `subject`. Unlike
/// [`resolve_relative`], keeps an explicit default context, so other contexts are not searched.
pub fn qualify_reference(referrer: &str, subject: &str) -> String {
    if has_context(referrer) && !has_context(subject) {
        format!(":{}:{subject}", context_of(referrer))
    } else {
        subject.to_owned()
    }
}

/// Parses the URL segment after `/contexts/`, whose enclosing colons and dot are optional. If it
/// contains another colon, returns the trimmed name as the error.
pub fn parse_context_segment(segment: &str) -> Result<String, &str> {
    let name = segment.strip_prefix(':').unwrap_or(segment);
    let name = name.strip_suffix(':').unwrap_or(name);
    if name.contains(':') {
        Err(name)
    } else {
        Ok(format!(".{}", name.strip_prefix('.').unwrap_or(name)))
    }
}

/// Returns the `subjectPrefix` that matches one context, or all of them for the global context.
pub fn prefix_of_context(context: &str) -> String {
    // Without the last colon, `:.a` would also match the context `:.ab:`.
    format!(
        ":{}:",
        if context == GLOBAL_CONTEXT {
            ANY_CONTEXT
        } else {
            context
        }
    )
}

pub fn context_of(subject: &str) -> &str {
    split(subject).0
}

pub fn join(context: &str, name: &str) -> String {
    if context == DEFAULT_CONTEXT {
        name.to_owned()
    } else {
        format!(":{context}:{name}")
    }
}

/// Returns the canonical name under which a subject is stored.
pub fn normalize(subject: &str) -> String {
    let (context, name) = split(subject.trim_start_matches(":.:"));
    join(context, name)
}

/// Resolves a reference or alias in `parent`'s context, unless it names a non-default context.
pub fn resolve_relative(parent: &str, subject: &str) -> String {
    normalize(&join(
        if context_of(subject) == DEFAULT_CONTEXT {
            context_of(parent)
        } else {
            DEFAULT_CONTEXT
        },
        subject,
    ))
}

/// Returns the unqualified part of a `subjectPrefix`, or `None` if it does not cover `context`.
pub fn prefix_within_context<'a>(prefix: &'a str, context: &str) -> Option<&'a str> {
    let (wanted, start) = split(prefix);
    let ends_within_context = has_context(prefix) && !prefix[1..].contains(':');
    (wanted == ANY_CONTEXT
        || wanted == context
        || ends_within_context && context.starts_with(wanted))
    .then_some(start)
}

/// Returns whether the subject name is valid for storing a config or mode.
pub fn is_valid(subject: &str) -> bool {
    let (context, name) = split(subject);
    !subject.contains(char::is_control)
        && context != ANY_CONTEXT
        && name != "__GLOBAL"
        && name != "__EMPTY"
}

/// Returns whether the subject name is reserved and cannot be used to register schemas.
pub fn is_reserved(subject: &str) -> bool {
    !is_valid(subject) || context_of(subject) == GLOBAL_CONTEXT
}
