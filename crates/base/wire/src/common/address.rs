//! Splits `HOST:PORT`. Source: `Utils.getHost`, `Utils.getPort`.
//!
//! The caller validates the parts, because Kafka has a different error message for each config.

/// How to strip the brackets in `[::1]:9092`. This varies by config, for backward compatibility.
#[derive(Clone, Copy, Debug)]
pub enum BracketMode {
    /// Strip one pair. An unmatched bracket is an error.
    Paired,
    /// Strip at most one bracket on each side, even if unmatched.
    Optional,
    /// Strip any number of brackets on each side.
    Any,
}

/// Splits at the last colon into the host, without brackets, and the port. Either may be empty.
pub fn split_host_port(address: &str, brackets: BracketMode) -> Option<(&str, &str)> {
    let (host, port) = address.rsplit_once(':')?;
    let opened = host.strip_prefix('[').unwrap_or(host);
    let host = match brackets {
        BracketMode::Paired if host.starts_with('[') != host.ends_with(']') => return None,
        BracketMode::Paired | BracketMode::Optional => opened.strip_suffix(']').unwrap_or(opened),
        BracketMode::Any => host.trim_start_matches('[').trim_end_matches(']'),
    };
    Some((host, port))
}

/// Returns whether a host contains only characters that Kafka allows. True for an empty host.
pub fn has_host_characters(host: &str) -> bool {
    host.bytes()
        .all(|byte| byte.is_ascii_alphanumeric() || b"-%._:".contains(&byte))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn bracket_modes_differ_only_for_malformed_brackets() {
        let hosts = [
            ("h:1", [Some("h"); 3]),
            (":1", [Some(""); 3]),
            ("[::1]:1", [Some("::1"); 3]),
            ("::1:1", [Some("::1"); 3]),
            ("h", [None; 3]),
            ("[::1:1", [None, Some("::1"), Some("::1")]),
            ("::1]:1", [None, Some("::1"), Some("::1")]),
            ("[[::1]]:1", [Some("[::1]"), Some("[::1]"), Some("::1")]),
        ];
        for (address, hosts) in hosts {
            let found = [BracketMode::Paired, BracketMode::Optional, BracketMode::Any]
                .map(|brackets| split_host_port(address, brackets));
            assert_eq!(found, hosts.map(|host| host.zip(Some("1"))), "{address}");
        }
    }
}
