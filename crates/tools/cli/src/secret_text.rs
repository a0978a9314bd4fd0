//! Recognizes secrets in `NAME=VALUE` strings by their names, and keeps them out of messages.

use ottla_security::command::{is_command, split_command};

/// The placeholder for a redacted secret.
pub const HIDDEN: &str = "[hidden]";

/// Returns whether a setting's name indicates a secret, including misspellings of "password".
pub fn is_secret(name: &str) -> bool {
    const SECRET_KEYWORDS: [&str; 11] = [
        "passw",
        "pasw",
        "passphrase",
        "secret",
        "jaas",
        "keystore.key",
        "key.pem",
        "oauthbearer.config",
        "token",
        "hmac",
        "user.info",
    ];
    const SAFE_SUFFIXES: [&str; 4] = [".url", "file", ".ms", "tokenauth"];
    let name = name.to_ascii_lowercase();
    SECRET_KEYWORDS.iter().any(|part| name.contains(part))
        && !SAFE_SUFFIXES.iter().any(|end| name.ends_with(end))
}

/// Returns each secret's name, paired with all the text after its `=`.
pub fn secrets(text: &str) -> impl Iterator<Item = (&str, &str)> {
    text.match_indices('=').filter_map(|(at, _)| {
        let name = text[..at].trim_end().rsplit(['=', ',', '[', ' ']).next()?;
        Some((name, &text[at + 1..])).filter(|(name, rest)| is_secret(name) && !rest.is_empty())
    })
}

/// Redacts the first secret's value and everything after it.
pub fn redact(text: &str) -> String {
    match secrets(text).next() {
        Some((_, rest)) => format!(
            "{}{HIDDEN}{}",
            &text[..text.len() - rest.len()],
            if text.ends_with(']') { "]" } else { "" }
        ),
        None => text.to_owned(),
    }
}

/// Returns the `USER:PASSWORD@` of each URL in the text.
pub fn url_credentials(text: &str) -> impl Iterator<Item = &str> {
    text.split("://")
        .skip(1)
        .filter_map(|rest| Some(&rest[..=rest.rfind('@')?]))
        .filter(|login| login.contains(':'))
}

/// Returns a property's value with secrets redacted.
pub fn redacted_value(name: &str, value: &str) -> String {
    // Show a credential command's program name, but redact its arguments.
    if let Some(words) = split_command(value).ok().filter(|_| is_command(name)) {
        // Quotes around a whole command make the arguments part of the first word.
        let program = words[0].split_whitespace().next().unwrap_or_default();
        return if words == [program] {
            value.to_owned()
        } else {
            format!("{program} {HIDDEN}")
        };
    }
    if is_secret(name) {
        return HIDDEN.to_owned();
    }
    url_credentials(value).fold(value.to_owned(), |shown, login| {
        shown.replace(login, &format!("{HIDDEN}@"))
    })
}

/// The flags whose values may contain secrets.
pub const FLAGS: [&str; 11] = [
    "command-property",
    "producer-property",
    "consumer-property",
    "producer-props",
    "formatter-property",
    "reader-property",
    "add-config",
    "add-scram",
    "hmac",
    "schema-registry",
    "schema-registry-user",
];

/// Returns a warning if the value of one of [`FLAGS`] contains a secret.
pub fn warning(flag: &str, value: &str, is_short: bool) -> Option<String> {
    // Warn about a JAAS config or command only if it contains a literal password.
    let is_literal_secret = |(name, rest): (&str, &str)| {
        !name.contains("jaas")
            && !is_command(name)
            && !rest.trim_start_matches(['"', '\'']).starts_with("${")
    };

    let advice = match flag {
        "hmac" if !value.is_empty() && !value.starts_with('@') => "use --hmac @FILE",
        "schema-registry" if url_credentials(value).next().is_some() => {
            "use --schema-registry-user and --schema-registry-password-file"
        }
        "schema-registry-user" if value.contains(':') => "use --schema-registry-password-file",
        _ if !secrets(value).any(is_literal_secret) => return None,
        "add-scram" => "use password-file=FILE instead",
        "add-config" if value.contains("SCRAM-SHA-") => {
            "omit it to be prompted, or use --password-file"
        }
        "add-config" => "use --add-config-file",
        _ => {
            "put it in a --command-config file, or use config.providers and ${env:NAME} or \
             ${file:PATH:KEY}"
        }
    };

    // The short commands take the value of `--add-config` as operands.
    let place = match flag {
        "add-config" if is_short => "this command line".to_owned(),
        _ => format!("--{flag}"),
    };
    Some(format!(
        "ps shows the secret in {place} to other users of this machine; {advice}"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_of_secrets_are_left_out() {
        for (text, expected) in [
            (
                "SCRAM-SHA-256=[iterations=8192,password=p,x]",
                "SCRAM-SHA-256=[iterations=8192,password=[hidden]]",
            ),
            (
                "ssl.keystore.password=p,a=b",
                "ssl.keystore.password=[hidden]",
            ),
            (
                "sasl.jaas.config=x password=\"p\";",
                "sasl.jaas.config=[hidden]",
            ),
            ("ssl.key.pasword = p", "ssl.key.pasword =[hidden]"),
            (
                "delegation.token.expiry.time.ms=1",
                "delegation.token.expiry.time.ms=1",
            ),
            ("--password-file", "--password-file"),
            ("retention.ms=1", "retention.ms=1"),
            (
                "basic.auth.user.info=ann:p",
                "basic.auth.user.info=[hidden]",
            ),
        ] {
            assert_eq!(redact(text), expected);
        }

        assert_eq!(
            redacted_value("schema.registry.url", "http://a:p@ss@one,http://two"),
            "http://[hidden]@one,http://two"
        );
    }
}
