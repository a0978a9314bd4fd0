//! Parses SCRAM credentials from `--add-config SCRAM-SHA-256=[iterations=8192,password=…]`.
//!
//! Invariant: a password is never printed.

use ottla_cli::exit::Failure;
use ottla_cli::session::Session;
use ottla_operations::configs::changes::Changes;
use ottla_wire::common::scram::Mechanism;

use super::request::Credential;

const DEFAULT_ITERATIONS: i32 = 4096;
/// Returns the value with its password hidden, even if the word `password` is misspelt.
fn without_password(value: &str) -> String {
    let shown = |part: &str| match part.split_once('=') {
        Some(("iterations", _)) => part.to_owned(),
        Some((name, _)) => format!("{name}=[hidden]"),
        None => "[hidden]".to_owned(),
    };
    value.split(',').map(shown).collect::<Vec<_>>().join(",")
}

/// Parses a credential in Kafka's syntax: `password=…` or `iterations=N,password=…`.
fn parse_as_kafka(mechanism: Mechanism, value: &str) -> Result<Credential, Failure> {
    let with_iterations = value.strip_prefix("iterations=").and_then(|rest| {
        let (iterations, password) = rest.split_once(",password=")?;
        let digits = iterations.strip_prefix('-').unwrap_or(iterations);
        digits
            .bytes()
            .all(|byte| byte.is_ascii_digit())
            .then_some((iterations, password))
    });

    let (iterations, password) = match (with_iterations, value.strip_prefix("password=")) {
        (Some((iterations, password)), _) => (iterations, password),
        (None, Some(password)) => ("-1", password),
        (None, None) => {
            let java_name = mechanism.name().replace('-', "_");
            return Err(Failure::new(format!(
                "Invalid credential property {java_name}={}",
                without_password(value)
            )));
        }
    };

    let iterations = match iterations {
        "-1" => DEFAULT_ITERATIONS,
        text => text
            .parse()
            .map_err(|_| Failure::new(format!("For input string: \"{text}\"")))?,
    };
    Ok(Credential {
        iterations,
        password: Some(password.to_owned()),
    })
}

/// Parses a SCRAM credential. The password is optional.
fn parse(mechanism: Mechanism, value: &str) -> Result<Credential, Failure> {
    let name = mechanism.name();
    let (before, password) = match value.split_once("password=") {
        // Kafka would treat `,iterations=` as part of the password, which is almost never intended.
        Some((_, password)) if password.contains(",iterations=") => {
            let failure = Failure::new(format!(
                "{name}: everything after password= is part of the password"
            ));
            return Err(failure.advise(
                "write iterations=N before it, or keep the password in a --password-file",
            ));
        }
        Some((before, password)) => (before, Some(password.to_owned())),
        None => (value, None),
    };

    let iterations = match before.trim_end_matches(',').trim() {
        "" | "iterations=-1" => DEFAULT_ITERATIONS,
        text => text
            .strip_prefix("iterations=")
            .and_then(|count| count.trim().parse().ok())
            .ok_or_else(|| {
                Failure::new(format!(
                    "{name}={} is not a credential",
                    without_password(value)
                ))
                .advise(format!("write {name}=[iterations=8192,password=...]"))
            })?,
    };

    if iterations > mechanism.max_iterations() {
        return Err(
            Failure::new(format!("{iterations} iterations are too many for {name}"))
                .advise(format!("the maximum is {}", mechanism.max_iterations())),
        );
    }

    Ok(Credential {
        iterations,
        password,
    })
}

/// Returns the credentials that the changes set.
pub(super) fn parse_credentials(
    session: &Session,
    changes: &Changes,
    has_password_file: bool,
) -> Result<Vec<(Mechanism, Credential)>, Failure> {
    let mut credentials = Vec::new();
    for (name, value) in &changes.set {
        let Some(mechanism) = Mechanism::from_name(name) else {
            continue;
        };
        let credential = if session.compat() {
            parse_as_kafka(mechanism, value)?
        } else {
            parse(mechanism, value)?
        };
        let iterations = credential.iterations;
        let minimum = mechanism.min_iterations();

        if iterations < minimum {
            return Err(Failure::new(format!(
                "Iterations {iterations} is less than the minimum {minimum} required for {name}"
            )));
        }

        if credential.password.is_some() && has_password_file {
            let place = if session.is_short() {
                "after the mechanism"
            } else {
                "in --add-config"
            };
            return Err(Failure::new(format!(
                "the password is given twice: {place} and in --password-file"
            )));
        }
        credentials.push((mechanism, credential));
    }
    Ok(credentials)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_both_ways(value: &str) -> [Result<(i32, Option<String>), String>; 2] {
        [parse_as_kafka, parse].map(|parse| {
            let credential = parse(Mechanism::ScramSha256, value);
            credential
                .map(|credential| (credential.iterations, credential.password))
                .map_err(|failure| failure.to_string())
        })
    }

    #[test]
    fn credentials_have_a_password_and_may_have_iterations() {
        for (value, iterations, password) in [
            ("password=p,=q", 4096, "p,=q"),
            ("iterations=8192,password=p", 8192, "p"),
            ("iterations=-1,password=p", 4096, "p"),
            ("iterations=5,password=a,password=b", 5, "a,password=b"),
        ] {
            let expected = Ok((iterations, Some(password.to_owned())));
            assert_eq!(
                parse_both_ways(value),
                [expected.clone(), expected],
                "{value}"
            );
        }
    }

    #[test]
    fn password_is_optional_and_never_printed() {
        let [kafkas, ours] = parse_both_ways("iterations=8192");
        assert_eq!(
            kafkas.unwrap_err(),
            "Invalid credential property SCRAM_SHA_256=iterations=8192"
        );
        assert_eq!(ours, Ok((8192, None)));

        let [kafkas, ours] = parse_both_ways("pasword=p");
        assert_eq!(
            kafkas.unwrap_err(),
            "Invalid credential property SCRAM_SHA_256=pasword=[hidden]"
        );
        assert_eq!(
            ours.unwrap_err(),
            "SCRAM-SHA-256=pasword=[hidden] is not a credential; write \
             SCRAM-SHA-256=[iterations=8192,password=...]"
        );
        assert_eq!(
            parse_both_ways("iterations=,password=p")[0],
            Err("For input string: \"\"".to_owned())
        );
    }

    #[test]
    fn iterations_after_the_password_are_rejected() {
        let [kafkas, ours] = parse_both_ways("password=p,iterations=8192");
        assert_eq!(kafkas, Ok((4096, Some("p,iterations=8192".to_owned()))));
        assert!(ours.unwrap_err().starts_with(
            "SCRAM-SHA-256: everything after password= is part of the password; write iterations=N \
             before it"
        ));
    }
}
