//! Kerberos principal names and their string form (RFC 1964, 2.1.1).

use std::fmt::{self, Write};

use crate::error::Error;

/// The backslash escapes in a principal's string form.
const ESCAPES: [(char, char); 4] = [('\n', 'n'), ('\t', 't'), ('\x08', 'b'), ('\0', '0')];

/// A name such as `kafka/broker1.example.com@EXAMPLE.COM`. The name type is omitted, because RFC
/// 4120 defines it as a hint that does not affect equality.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Principal {
    pub(crate) components: Vec<String>,
    pub(crate) realm: String,
}

impl Principal {
    pub fn parse(text: &str, default_realm: Option<&str>) -> Result<Principal, Error> {
        let malformed = |cause: &str| {
            Error::new(format!(
                "the principal \"{text}\" {cause}; write name@REALM or service/host@REALM"
            ))
        };
        let mut components = Vec::new();
        let mut part = String::new();
        let mut in_realm = false;
        let mut characters = text.chars();

        while let Some(character) = characters.next() {
            match character {
                '\\' => {
                    let next = characters
                        .next()
                        .ok_or_else(|| malformed("ends in a backslash"))?;
                    part.push(
                        ESCAPES
                            .iter()
                            .find(|(_, letter)| *letter == next)
                            .map_or(next, |(meant, _)| *meant),
                    );
                }
                '@' if in_realm => return Err(malformed("has a second @")),
                '/' | '@' if !in_realm => {
                    components.push(std::mem::take(&mut part));
                    in_realm = character == '@';
                }
                _ => part.push(character),
            }
        }

        if part.is_empty() || components.iter().any(String::is_empty) {
            return Err(malformed("has an empty part"));
        }

        if in_realm {
            return Ok(Principal {
                components,
                realm: part,
            });
        }

        components.push(part);
        let realm = default_realm
            .ok_or_else(|| malformed("has no realm, and krb5.conf has no default_realm"))?;
        Ok(Principal {
            components,
            realm: realm.to_owned(),
        })
    }

    pub(crate) fn service(service: &str, instance: &str, realm: &str) -> Principal {
        Principal {
            components: vec![service.to_owned(), instance.to_owned()],
            realm: realm.to_owned(),
        }
    }

    /// Returns the principal `krbtgt/realm@issuer`.
    pub(crate) fn ticket_granting(realm: &str, issuer: &str) -> Principal {
        Principal::service("krbtgt", realm, issuer)
    }

    pub fn components(&self) -> &[String] {
        &self.components
    }

    pub fn realm(&self) -> &str {
        &self.realm
    }

    /// Returns `REALM` if this is a `krbtgt/REALM` principal.
    pub(crate) fn granted_realm(&self) -> Option<&str> {
        match &self.components[..] {
            [service, realm] if service == "krbtgt" => Some(realm),
            _ => None,
        }
    }

    /// Compares case-insensitively, because Active Directory may change the case in its replies.
    pub(crate) fn eq_ignore_case(&self, other: &Principal) -> bool {
        self.realm.eq_ignore_ascii_case(&other.realm)
            && self.components.len() == other.components.len()
            && self
                .components
                .iter()
                .zip(&other.components)
                .all(|(one, other)| one.eq_ignore_ascii_case(other))
    }

    pub(crate) fn default_salt(&self) -> Vec<u8> {
        (self.realm.clone() + &self.components.concat()).into_bytes()
    }
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, part) in self.components.iter().chain([&self.realm]).enumerate() {
            if index > 0 {
                f.write_char(if index == self.components.len() {
                    '@'
                } else {
                    '/'
                })?;
            }
            for character in part.chars() {
                match ESCAPES.iter().find(|(meant, _)| *meant == character) {
                    Some((_, letter)) => write!(f, "\\{letter}")?,
                    None if matches!(character, '/' | '@' | '\\') => write!(f, "\\{character}")?,
                    None => f.write_char(character)?,
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_name_has_components_and_a_realm() {
        assert_eq!(
            Principal::parse("kafka/b1@A.COM", Some("B")).unwrap(),
            Principal::service("kafka", "b1", "A.COM")
        );
        assert_eq!(
            Principal::parse("kafka/b1", Some("B")).unwrap().realm(),
            "B"
        );
        assert_eq!(
            Principal::parse(r"ann\@corp.com@A", None)
                .unwrap()
                .components(),
            ["ann@corp.com"]
        );

        for (text, cause) in [
            ("", "empty"),
            ("a@", "empty"),
            ("a//b@C", "empty"),
            ("a@B@C", "second @"),
            ("a\\", "backslash"),
            ("a", "no realm"),
        ] {
            assert!(
                Principal::parse(text, None)
                    .unwrap_err()
                    .to_string()
                    .contains(cause),
                "{text}"
            );
        }
    }

    proptest! {
        #[test]
        fn distinct_principals_format_differently(components in prop::collection::vec("[an0/@\\\\\n\0é]{1,4}", 1..4), realm in "[A/@\\\\\t]{1,4}") {
            let name = Principal { components, realm };
            prop_assert_eq!(Principal::parse(&name.to_string(), None).unwrap(), name);
        }
    }
}
