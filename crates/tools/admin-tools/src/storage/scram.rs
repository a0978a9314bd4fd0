//! Parses initial SCRAM credentials: `SCRAM-SHA-256=[name=alice,password=secret]`.
//! Source: Kafka's `ScramParser`. Beyond Kafka: `password-file=FILE`. Differs: errors never echo
//! text that may be part of a password.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ottla_cli::exit::Failure;
use ottla_cli::secret;
use ottla_cli::secret_text::{HIDDEN, is_secret};
use ottla_wire::common::random::Random;
use ottla_wire::common::scram::{Mechanism, Verifiers, random_salt};
use ottla_wire::protocol::messages::UserScramCredentialRecord;

const DEFAULT_ITERATIONS: i32 = 4096;

fn fail<T>(text: impl Into<String>) -> Result<T, Failure> {
    Err(Failure::new(text))
}

/// Parses one `--add-scram` value into a metadata record.
pub fn parse(argument: &str, random: &mut Random) -> Result<UserScramCredentialRecord, Failure> {
    let argument = argument.trim();
    let Some((name, configs)) = argument.split_once('=') else {
        return fail(format!(
            "Failed to find equals sign in SCRAM argument '{argument}'"
        ));
    };

    let Some(mechanism) = Mechanism::from_name(name) else {
        return fail(format!("The add-scram mechanism {name} is not supported."));
    };
    let Some(configs) = configs.strip_prefix('[') else {
        return fail("Expected configuration string to start with [");
    };
    let Some(configs) = configs.strip_suffix(']') else {
        return fail("Expected configuration string to end with ]");
    };

    let mut values: BTreeMap<&str, &str> = BTreeMap::new();
    for config in configs.split(',') {
        let Some((name, value)) = config.split_once('=') else {
            let may_be_secret = is_secret(config) || values.contains_key("password");
            return fail(format!(
                "No equals sign found in SCRAM component: {}",
                if may_be_secret { HIDDEN } else { config }
            ));
        };
        let quoted = value
            .strip_prefix('"')
            .and_then(|value| value.strip_suffix('"'));
        values.insert(name, quoted.unwrap_or(value));
    }

    let Some(name) = values.remove("name") else {
        return fail("You must supply 'name' to add-scram");
    };

    let salt = match values
        .remove("salt")
        .map(|text| (text, STANDARD.decode(text)))
    {
        None => None,
        Some((_, Ok(salt))) => Some(salt),
        Some((text, Err(_))) => return fail(format!("Failed to decode given salt: {text}")),
    };

    let iterations = match values
        .remove("iterations")
        .map(|text| (text, text.parse::<i32>()))
    {
        None => DEFAULT_ITERATIONS,
        Some((_, Ok(iterations))) => iterations,
        Some((text, Err(_))) => return fail(format!("Failed to parse iterations count: {text}")),
    };

    let from_file = match values.remove("password-file") {
        Some(_) if values.contains_key("password") => {
            return fail("You must supply only one of 'password' and 'password-file' to add-scram");
        }
        path => path
            .map(secret::from_file)
            .transpose()
            .map_err(|error| Failure::new(error.to_string()))?,
    };

    let salted = match (
        values.remove("password").or(from_file.as_deref()),
        values.remove("saltedpassword"),
    ) {
        (None, None) => {
            return fail("You must supply one of 'password' or 'saltedpassword' to add-scram");
        }
        (None, Some(_)) if salt.is_none() => {
            return fail("You must supply 'salt' with 'saltedpassword' to add-scram");
        }
        (None, Some(text)) => match STANDARD.decode(text) {
            Ok(salted) => PasswordSource::Already(salted),
            Err(_) => return fail(format!("Failed to decode given saltedPassword: {HIDDEN}")),
        },
        // As in Kafka, a plain password takes precedence over a salted password.
        (Some(password), _) => PasswordSource::From(password),
    };

    if !values.is_empty() {
        return fail(format!(
            "Unknown SCRAM configurations: {}",
            values.into_keys().collect::<Vec<_>>().join(", ")
        ));
    }

    let mechanism_name = format!("{:?}", JavaName(mechanism));
    if iterations < mechanism.min_iterations() {
        return fail(format!(
            "The 'iterations' value must be >= {} for add-scram using {mechanism_name}",
            mechanism.min_iterations()
        ));
    }

    if iterations > mechanism.max_iterations() {
        return fail(format!(
            "The 'iterations' value must be <= {} for add-scram using {mechanism_name}",
            mechanism.max_iterations()
        ));
    }

    let salt = salt.unwrap_or_else(|| random_salt(random));
    let salted = match salted {
        PasswordSource::Already(salted) => salted,
        PasswordSource::From(password) => mechanism.salted_password(password, &salt, iterations),
    };
    let Verifiers {
        stored_key,
        server_key,
    } = Verifiers::of_salted_password(mechanism, &salted);

    Ok(UserScramCredentialRecord {
        name: name.to_owned(),
        mechanism: mechanism.code(),
        salt: salt.into(),
        stored_key: stored_key.into(),
        server_key: server_key.into(),
        iterations,
        ..Default::default()
    })
}

enum PasswordSource<'a> {
    Already(Vec<u8>),
    From(&'a str),
}

/// Displays a SCRAM mechanism as its Java enum name.
struct JavaName(Mechanism);

impl std::fmt::Debug for JavaName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0.name().replace('-', "_"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn error(argument: &str) -> String {
        parse(argument, &mut Random::new(1))
            .expect_err(argument)
            .to_string()
    }

    #[test]
    fn derives_scram_keys_from_the_password() {
        let example = "SCRAM-SHA-256=[name=user,password=pencil,salt=\"W22ZaJ0SNY7soEsUEjb6gQ==\",iterations=4096]";
        let record = parse(example, &mut Random::new(1)).expect("parsed");
        assert_eq!(
            (record.name.as_str(), record.mechanism, record.iterations),
            ("user", 1, 4096)
        );
        assert_eq!(record.stored_key[..4], [0x58, 0x6e, 0x5d, 0xf2]);
        let random =
            parse("SCRAM-SHA-512=[name=a,password=b]", &mut Random::new(1)).expect("parsed");
        assert_eq!(
            (random.salt.len(), random.stored_key.len(), random.mechanism),
            (26, 64, 2)
        );
    }

    #[test]
    fn a_password_may_come_from_a_file() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "\u{feff}pencil\r\n").expect("written");
        let user = |password: &str| {
            parse(
                &format!("SCRAM-SHA-256=[name=a,{password}]"),
                &mut Random::new(1),
            )
            .expect("parsed")
        };
        assert_eq!(
            user(&format!("password-file={}", file.path().display())),
            user("password=pencil")
        );
    }

    #[test]
    fn errors_do_not_repeat_passwords() {
        for password in [
            "password=a,pencil",
            "password:pencil",
            "salt=YQ==,saltedpassword=pencil!",
        ] {
            assert!(
                error(&format!("SCRAM-SHA-256=[name=a,{password}]")).ends_with(": [hidden]"),
                "{password}"
            );
        }
    }

    #[test]
    fn errors_match_kafka() {
        assert_eq!(
            error("x"),
            "Failed to find equals sign in SCRAM argument 'x'"
        );
        assert_eq!(
            error("SCRAM-SHA-1=[]"),
            "The add-scram mechanism SCRAM-SHA-1 is not supported."
        );
        assert_eq!(
            error("SCRAM-SHA-256=name=a"),
            "Expected configuration string to start with ["
        );
        assert_eq!(
            error("SCRAM-SHA-256=[password=a]"),
            "You must supply 'name' to add-scram"
        );
        assert_eq!(
            error("SCRAM-SHA-256=[name=a]"),
            "You must supply one of 'password' or 'saltedpassword' to add-scram"
        );
        assert_eq!(
            error("SCRAM-SHA-256=[name=a,saltedpassword=YQ==]"),
            "You must supply 'salt' with 'saltedpassword' to add-scram"
        );
        assert_eq!(
            error("SCRAM-SHA-256=[name=a,password=b,x=1]"),
            "Unknown SCRAM configurations: x"
        );
        assert_eq!(
            error("SCRAM-SHA-512=[name=a,password=b,iterations=1]"),
            "The 'iterations' value must be >= 4096 for add-scram using SCRAM_SHA_512"
        );
    }
}
