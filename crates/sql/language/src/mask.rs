//! Hides the secrets in a statement's text. It works on tokens, so it also covers statements that
//! do not parse.

use crate::lexer::{Token, TokenKind, tokens};

pub(crate) const MASK: &str = "'[string]'";

/// The only connector config key whose value is never masked.
pub(crate) const CONNECTOR_CLASS: &str = "connector.class";

pub fn is_secret_name(name: &str) -> bool {
    let name = name.to_ascii_lowercase();
    [
        "passw",
        "passphrase",
        "secret",
        "jaas",
        "user.info",
        "token",
        "credential",
        "keystore.key",
        "key.pem",
        "oauthbearer.config",
    ]
    .iter()
    .any(|word| name.contains(word))
}

/// Masks connector config values and any value with a secret-like name. Keeps line numbers.
pub fn mask_secrets(text: &str) -> String {
    let all: Vec<_> = tokens(text).collect();
    let mut masked = String::with_capacity(text.len());
    for statement in all.split_inclusive(|token| token.is(";")) {
        let words: Vec<_> = statement
            .iter()
            .filter(|token| !token.is_trivia())
            .collect();
        let mut hidden = mark_secret_tokens(&words).into_iter();
        for token in statement {
            if !token.is_trivia() && hidden.next() == Some(true) {
                masked.push_str(MASK);
                masked.extend(token.text.matches('\n'));
            } else {
                masked.push_str(token.text);
            }
        }
    }
    masked
}

/// Returns for each token of a statement whether to mask it: all values of a connector's config
/// except its class, and a value that SET, ALTER or DEFINE assigns to a secret name.
pub(crate) fn mark_secret_tokens(words: &[&Token<'_>]) -> Vec<bool> {
    let is_connector = words
        .iter()
        .any(|word| word.is("CONNECTOR") || word.text.contains(CONNECTOR_CLASS));
    let config = words
        .iter()
        .position(|word| word.is("(") || word.is("WITH"))
        .filter(|_| is_connector);
    let is_assignment = words
        .first()
        .is_some_and(|first| ["SET", "ALTER", "DEFINE"].iter().any(|word| first.is(word)));

    let is_secret = |index: usize| {
        let word = words[index];
        if word.kind == TokenKind::Symbol || words.get(index + 1).is_some_and(|next| next.is("=")) {
            return false;
        }

        let key = index
            .checked_sub(2)
            .filter(|key| words[key + 1].is("="))
            .map(|key| words[key].unquoted());
        match config {
            Some(start) => {
                index > start
                    && !(word.kind != TokenKind::Unterminated
                        && key.is_some_and(|key| key.eq_ignore_ascii_case(CONNECTOR_CLASS)))
            }
            None => is_assignment && key.is_some_and(|key| is_secret_name(&key)),
        }
    };

    (0..words.len()).map(is_secret).collect()
}
