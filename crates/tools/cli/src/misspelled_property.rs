//! Recognizes a misspelled name among the client properties on a command line.
//!
//! Clients ignore unknown properties, so `securty.protocol=SASL_SSL` would send in plaintext. But
//! serializers and plugins have properties that ottla cannot know, so only a near miss is an error.

use ottla_client_core::{ClientKind, is_property_of, properties};
use ottla_security::librdkafka;
use ottla_wire::common::suggest::closest;

use crate::exit::Usage;

const KINDS: [ClientKind; 3] = [
    ClientKind::Admin,
    ClientKind::Consumer,
    ClientKind::Producer,
];

/// The properties with which a tool finds the schema registry and logs in to it.
const OF_REGISTRY: [&str; 3] = [
    "schema.registry.url",
    "basic.auth.credentials.source",
    "basic.auth.user.info",
];

/// Fails if `name` is not a known property, but nearly is.
pub(crate) fn check(name: &str) -> Result<(), Usage> {
    if OF_REGISTRY.contains(&name) || KINDS.into_iter().any(|kind| is_property_of(kind, name)) {
        return Ok(());
    }

    let near: Vec<&str> = KINDS
        .into_iter()
        .flat_map(properties)
        .map(|(known, _)| known)
        .chain(librdkafka::property_names())
        .chain(OF_REGISTRY)
        .filter(|known| is_near_miss(name, known))
        .collect();

    match closest(name, near.iter().copied()).or(near.first().copied()) {
        Some(known) => Err(Usage(format!(
            "{name} is not a client property; did you mean {known}?"
        ))),
        None => Ok(()),
    }
}

/// Returns whether two names differ only in case and separators, or in typos within their words.
/// Another word, as in `aws.client.id` or `fetch.wait.max.ms`, makes another property.
fn is_near_miss(typed: &str, known: &str) -> bool {
    // Any resemblance counts for this one, since other security typos at least fail the login.
    if known == "security.protocol" && closest(typed, [known]).is_some() {
        return true;
    }

    let typed = typed.to_lowercase().replace(['_', '-'], ".");
    if typed.replace('.', "") == known.replace('.', "") {
        return true;
    }

    let [typed_words, known_words] = [typed.as_str(), known].map(|name| name.split('.'));
    typed_words.clone().count() == known_words.clone().count()
        && typed_words
            .zip(known_words)
            .all(|(typed, known)| is_same_word(typed, known))
}

fn is_same_word(typed: &str, known: &str) -> bool {
    // With one other letter, a short word is another word, such as `ssh` for `ssl`.
    let is_other_short_word = known.len() <= 3
        && typed.len() == known.len()
        && typed.chars().any(|letter| !known.contains(letter));

    !is_other_short_word && closest(typed, [known]).is_some()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_near_miss_is_an_error_with_the_right_name() {
        for (typed, right) in [
            ("securty.protocol", "security.protocol"),
            ("secure.protocol", "security.protocol"),
            ("SECURITY_PROTOCOL", "security.protocol"),
            ("secuirty.protocl", "security.protocol"),
            ("ack", "acks"),
            ("group.di", "group.id"),
            ("transaction.id", "transactional.id"),
            ("sasl.user.name", "sasl.username"),
            ("sasl.mechanisn", "sasl.mechanism"),
            ("ssl.ca.locaton", "ssl.ca.location"),
            ("schema.regsitry.url", "schema.registry.url"),
        ] {
            let error = format!("{typed} is not a client property; did you mean {right}?");
            assert_eq!(check(typed), Err(Usage(error)));
        }
    }

    #[test]
    fn the_properties_of_other_clients_and_of_plugins_are_accepted() {
        let names = "sasl.mechanisms metadata.broker.list ssl.providers ssl.provider debug \
            fetch.wait.max.ms fetch.message.max.bytes max.in.flight auto.commit.enable \
            compression.codec compression.level message.max.bytes socket.timeout.ms \
            schema.registry.url schema.registry.ssl.truststore.location auto.register.schemas \
            key.subject.name.strategy value.deserializer.encoding apicurio.registry.url \
            aws.client.id client.ip ssh.key.location tls.protocol oauth.client.id region";
        for name in names.split(' ') {
            assert_eq!(check(name), Ok(()));
        }
    }
}
