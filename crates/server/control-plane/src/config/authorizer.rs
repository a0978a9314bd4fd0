//! Parses the authorizer configs.
//!
//! Differs: Kafka 4 fails to start with the ZooKeeper-based authorizers. ottla treats their names
//! as aliases for `StandardAuthorizer`, which has the same rules. Kafka accepts and ignores a
//! dynamic `super.users`, whereas ottla rejects it.

use ottla_security::acl::{ALLOW_EVERYONE_IF_NO_ACL_FOUND, Authorizer, SUPER_USERS};
use ottla_security::principal::Principal;
use ottla_security::settings::{SettingError, Settings};

use super::Properties;

const CLASS_NAME: &str = "authorizer.class.name";
const STANDARD_AUTHORIZER_CLASS: &str = "org.apache.kafka.metadata.authorizer.StandardAuthorizer";
const LEGACY_CLASSES: [&str; 2] = [
    "kafka.security.authorizer.AclAuthorizer",
    "kafka.security.auth.SimpleAclAuthorizer",
];

/// Builds the configured authorizer, if any, with no ACLs loaded.
pub(super) fn build_authorizer(
    properties: &Properties,
) -> Result<Option<Authorizer>, SettingError> {
    let settings = Settings::from_iter(properties);
    match settings.text(CLASS_NAME) {
        None => Ok(None),
        Some(class) if class == STANDARD_AUTHORIZER_CLASS || LEGACY_CLASSES.contains(&class) => {
            Authorizer::new(&settings).map(Some)
        }
        Some(class) => Err(SettingError(format!(
            "{CLASS_NAME}={class}: ottla loads no Java classes; {STANDARD_AUTHORIZER_CLASS} is \
             built in"
        ))),
    }
}

/// Returns warnings about properties that probably do not do what the operator expects.
pub(super) fn warnings(properties: &Properties) -> Vec<String> {
    let settings = Settings::from_iter(properties);
    let Ok(Some(authorizer)) = build_authorizer(properties) else {
        let set = [SUPER_USERS, ALLOW_EVERYONE_IF_NO_ACL_FOUND]
            .into_iter()
            .filter(|name| settings.text(name).is_some());
        return set
            .map(|name| {
                format!(
                    "{name} has no effect, and every client may do everything: set \
                     {CLASS_NAME}={STANDARD_AUTHORIZER_CLASS}"
                )
            })
            .collect();
    };

    let mut warnings = Vec::new();
    if let Some(class) = settings
        .text(CLASS_NAME)
        .filter(|class| *class != STANDARD_AUTHORIZER_CLASS)
    {
        warnings.push(format!(
            "{CLASS_NAME}={class} kept its ACLs in ZooKeeper; {STANDARD_AUTHORIZER_CLASS} is used \
             instead"
        ));
    }

    if authorizer.is_super_user(&Principal::anonymous()) {
        warnings.push(format!(
            "{SUPER_USERS} has User:ANONYMOUS, so every client without a login or a certificate \
             may do everything"
        ));
    }

    let users = settings.text(SUPER_USERS).unwrap_or_default();
    let mut after_commas = users.split(',').skip(1);
    if after_commas.any(|rest| rest.trim_start().starts_with("User:")) {
        warnings.push(format!(
            "{SUPER_USERS}: a comma is part of a name; separate users with semicolons"
        ));
    }

    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suspicious_properties_get_a_warning() {
        for (class, users, said) in [
            (STANDARD_AUTHORIZER_CLASS, "User:CN=a,O=b;User:c", None),
            ("", "", None),
            ("", "User:a", Some("super.users has no effect")),
            (
                LEGACY_CLASSES[0],
                "User:a",
                Some("StandardAuthorizer is used instead"),
            ),
            (
                STANDARD_AUTHORIZER_CLASS,
                "User:a; User:ANONYMOUS",
                Some("without a login"),
            ),
            (
                STANDARD_AUTHORIZER_CLASS,
                "User:a, User:b",
                Some("semicolons"),
            ),
        ] {
            let properties = [(CLASS_NAME, class), (SUPER_USERS, users)]
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .into();
            assert_eq!(
                build_authorizer(&properties).expect("valid").is_none(),
                class.is_empty()
            );
            let warnings = warnings(&properties);
            assert!(
                said.map_or(warnings.is_empty(), |said| warnings.len() == 1
                    && warnings[0].contains(said)),
                "{warnings:?}"
            );
        }
    }
}
