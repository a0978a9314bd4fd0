//! Formats human-readable error messages.

/// Formats an error and its non-redundant causes on one line, with control characters escaped.
pub fn one_line(error: &anyhow::Error) -> String {
    let mut line = String::new();
    for cause in error.chain() {
        let text = cause.to_string().replace('\n', " ");
        if line.is_empty() {
            line = text;
        } else if !line.contains(&text) {
            line = format!("{line}: {text}");
        }
    }
    super::escape::line(&line).into_owned()
}

#[cfg(test)]
mod tests {
    use std::io;

    use anyhow::Context;

    use super::*;

    #[test]
    fn causes_are_joined_once() {
        let error = Err::<(), _>(io::Error::other("disk on fire"))
            .context("cannot read x")
            .unwrap_err();
        assert_eq!(one_line(&error), "cannot read x: disk on fire");
        let said = Err::<(), _>(io::Error::other("disk on fire"))
            .context("x: disk on fire")
            .unwrap_err();
        assert_eq!(one_line(&said), "x: disk on fire");
    }
}
