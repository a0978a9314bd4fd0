//! `kafka-delegation-tokens` manages delegation tokens, which are secrets that authenticate a user
//! for a limited time.
//!
//! Differs from Kafka's tool unless `KAFKA_CLI_COMPAT` is set: `--describe` without
//! `--owner-principal` shows all tokens that the user may see, as Kafka's help says, while Kafka's
//! tool sends an empty owner list. `--command-config`, `--max-life-time-period` and
//! `--renew-time-period` are optional.
//! Source: `org.apache.kafka.tools.DelegationTokenCommand`.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use clap::Command;
use ottla_cli::args::{self, Options, connection_args, flag, optional_value};
use ottla_cli::exit::{Exit, Failure, Usage};
use ottla_cli::output::{Elide, Format, Table, TableCell, Tone, print_json, text};
use ottla_cli::secret_text::HIDDEN;
use ottla_cli::session::Session;
use ottla_cli::time::local_minute;
use ottla_cli::tool::{Parser, Tool};
use ottla_cli::{connect, secret};
use ottla_client_core::ClientError;
use ottla_client_core::admin::{Admin, DelegationToken, KafkaPrincipal};
use ottla_wire::common::clock::{Clock, SystemClock};
use ottla_wire::protocol::error_code::ErrorCode;
use serde_json::json;

pub const TOOL: Tool = Tool {
    name: "kafka-delegation-tokens",
    parser: Parser::Jopt,
    command,
    run,
};

fn command() -> Command {
    let command = args::command(
        "kafka-delegation-tokens",
        "Create, show, renew and expire delegation tokens",
    )
    .args(connection_args())
    .next_help_heading("Actions")
    .args([
        flag("create", "Create a token"),
        flag("describe", "Show tokens"),
        flag("renew", "Renew a token"),
        flag("expire", "Expire a token"),
    ])
    .next_help_heading("Tokens")
    .args([
        optional_value(
            "owner-principal",
            "PRINCIPAL",
            "Token owner [default: the current user]. For example, User:alice",
        ),
        optional_value(
            "renewer-principal",
            "PRINCIPAL",
            "With --create: who else may renew it. May be repeated",
        ),
        optional_value(
            "max-life-time-period",
            "MS",
            "With --create: maximum lifetime [default: -1, the broker's setting]",
        ),
        optional_value(
            "hmac",
            "HMAC",
            "HMAC of the token to renew or expire. Use @FILE to read it from a file",
        ),
        optional_value(
            "renew-time-period",
            "MS",
            "With --renew: renewal period [default: -1, the broker's setting]",
        ),
        optional_value(
            "expiry-time-period",
            "MS",
            "With --expire: delay, or -1 to expire now",
        ),
    ])
    .after_help(
        "Examples:\n  kafka-delegation-tokens --bootstrap-server localhost:9092 --command-config \
         client.properties --create\n  kafka-delegation-tokens --bootstrap-server localhost:9092 \
         --command-config client.properties --describe",
    );

    args::with_general_args(command)
}

#[derive(Debug, PartialEq, Eq)]
enum Request {
    Create {
        owner: Option<KafkaPrincipal>,
        renewers: Vec<KafkaPrincipal>,
        max_lifetime_ms: i64,
    },
    Describe {
        owners: Vec<KafkaPrincipal>,
    },
    Renew {
        hmac: String,
        period_ms: i64,
    },
    Expire {
        hmac: String,
        period_ms: i64,
    },
}

const ACTIONS: [&str; 4] = ["create", "renew", "expire", "describe"];

/// Checks the combination of flags in the same order as Kafka's tool.
fn check(session: &Session, options: &Options) -> Result<(), Usage> {
    if ACTIONS.iter().filter(|action| options.has(action)).count() != 1 {
        return Err(Usage::new(
            "Command must include exactly one action: --create, --renew, --expire or --describe",
        ));
    }

    connect::require_servers(session, options.connection())?;
    if session.compat() {
        options.require("command-config")?;
        for (action, needed) in [
            ("create", "max-life-time-period"),
            ("renew", "renew-time-period"),
        ] {
            if options.has(action) {
                options.require(needed)?;
            }
        }
    }

    for action in ["renew", "expire"]
        .into_iter()
        .filter(|action| options.has(action))
    {
        options.require("hmac")?;
        if action == "expire" {
            options.require("expiry-time-period")?;
        }
    }

    options.conflict(
        "create",
        &["hmac", "renew-time-period", "expiry-time-period"],
    )?;

    options.conflict(
        "renew",
        &[
            "renewer-principal",
            "max-life-time-period",
            "expiry-time-period",
            "owner-principal",
        ],
    )?;

    options.conflict(
        "expire",
        &[
            "max-life-time-period",
            "renew-time-period",
            "owner-principal",
        ],
    )?;

    options.conflict(
        "describe",
        &[
            "renew-time-period",
            "max-life-time-period",
            "hmac",
            "expiry-time-period",
        ],
    )
}

fn principals(options: &Options, flag: &str) -> Result<Vec<KafkaPrincipal>, Failure> {
    let parse = |text: &str| match text.split_once(':') {
        Some((kind, name)) => Ok(KafkaPrincipal {
            principal_type: kind.to_owned(),
            name: name.to_owned(),
        }),
        None => {
            let failure = Failure::new(format!(
                "expected a string in format principalType:principalName but got {text}"
            ));
            Err(if options.uses_kafka_errors() {
                failure
            } else {
                failure.advise(format!("did you mean User:{text}?"))
            })
        }
    };

    options
        .values(flag)
        .into_iter()
        .map(str::trim)
        .filter(|text| !text.is_empty())
        .map(parse)
        .collect()
}

impl Request {
    fn read(options: &Options) -> anyhow::Result<Request> {
        let period = |name: &str| -> Result<i64, Usage> { Ok(options.parsed(name)?.unwrap_or(-1)) };
        let hmac = || -> anyhow::Result<String> {
            let text = options.value("hmac")?.unwrap_or_default();
            text.strip_prefix('@')
                .map_or_else(|| Ok(text.to_owned()), secret::from_file)
        };

        Ok(if options.has("create") {
            Request::Create {
                renewers: principals(options, "renewer-principal")?,
                max_lifetime_ms: period("max-life-time-period")?,
                owner: principals(options, "owner-principal")?.into_iter().next(),
            }
        } else if options.has("renew") {
            Request::Renew {
                hmac: hmac()?,
                period_ms: period("renew-time-period")?,
            }
        } else if options.has("expire") {
            Request::Expire {
                hmac: hmac()?,
                period_ms: period("expiry-time-period")?,
            }
        } else {
            Request::Describe {
                owners: principals(options, "owner-principal")?,
            }
        })
    }

    /// Returns the line with which Kafka's tool announces the request.
    fn opening_line(&self, shows_secret: bool) -> String {
        let shown = |hmac| if shows_secret { hmac } else { HIDDEN };
        let list = |principals: &[KafkaPrincipal]| {
            principals
                .iter()
                .map(ToString::to_string)
                .collect::<Vec<_>>()
                .join(", ")
        };

        match self {
            Request::Create {
                renewers,
                max_lifetime_ms,
                ..
            } => {
                format!(
                    "Calling create token operation with renewers :[{}] , max-life-time-period \
                     :{max_lifetime_ms}",
                    list(renewers)
                )
            }
            Request::Renew { hmac, period_ms } => {
                format!(
                    "Calling renew token operation with hmac :{} , renew-time-period :{period_ms}",
                    shown(hmac)
                )
            }
            Request::Expire { hmac, period_ms } => {
                format!(
                    "Calling expire token operation with hmac :{} , expire-time-period \
                     :{period_ms}",
                    shown(hmac)
                )
            }
            Request::Describe { owners } if owners.is_empty() => {
                "Calling describe token operation for current user.".to_owned()
            }
            Request::Describe { owners } => format!(
                "Calling describe token operation for owners: [{}]",
                list(owners)
            ),
        }
    }

    fn call(&self) -> &'static str {
        match self {
            Request::Create { .. } => "createDelegationToken",
            Request::Describe { .. } => "describeDelegationToken",
            Request::Renew { .. } => "renewDelegationToken",
            Request::Expire { .. } => "expireDelegationToken",
        }
    }
}

fn run(session: &mut Session, options: &Options) -> anyhow::Result<Exit> {
    check(session, options)?;
    let request = Request::read(options)?;

    // Kafka's tool echoes a secret from the command line. A secret from a file is not printed.
    let is_from_file = options
        .value("hmac")?
        .is_some_and(|text| text.starts_with('@'));
    let opening_line = request.opening_line(!is_from_file);
    let mut is_announced = session.format() != Format::Plain;
    let result = connect::with_admin(
        session,
        options.connection(),
        request.call(),
        async |session, admin| {
            if !std::mem::replace(&mut is_announced, true) {
                writeln!(session.out, "{opening_line}")?;
            }
            execute(session, admin, &request).await
        },
    );

    // Kafka's tool prints this line after creating the client, even if the connection then fails.
    if let Err(error) = &result
        && session.compat()
        && !is_announced
        && connect::timeout_message(error).is_some()
    {
        writeln!(session.out, "{opening_line}")?;
    }

    result.map_err(|error| match error.downcast_ref::<ClientError>() {
        Some(ClientError::Api(api)) if api.code == ErrorCode::DelegationTokenRequestNotAllowed => {
            Failure::new(api.message())
                .with_code(api.code)
                .advise("set up authentication in the --command-config file")
                .into()
        }
        _ => error,
    })
}

async fn execute(session: &mut Session, admin: &Admin, request: &Request) -> anyhow::Result<Exit> {
    match request {
        Request::Create {
            owner,
            renewers,
            max_lifetime_ms,
        } => {
            let token = admin
                .create_delegation_token(owner.as_ref(), renewers, *max_lifetime_ms)
                .await?;
            if session.format() == Format::Plain {
                writeln!(
                    session.out,
                    "Created delegation token with tokenId : {}",
                    token.token_id
                )?;
            }
            show(session, &[token])?;
        }
        Request::Describe { owners } => {
            // Compatibility mode sends an empty owner list, like Kafka's tool, rather than null
            // (all owners).
            let asked = (!owners.is_empty() || session.compat()).then_some(&owners[..]);
            let tokens = admin.describe_delegation_tokens(asked).await?;
            if session.format() == Format::Plain {
                write!(session.out, "Total number of tokens : {}", tokens.len())?;
            }
            show(session, &tokens)?;
        }
        Request::Renew { hmac, period_ms } => {
            let expiry = admin
                .renew_delegation_token(&decode_hmac(hmac)?, *period_ms)
                .await?;
            print_expiry(session, "renew", expiry)?;
        }
        Request::Expire { hmac, period_ms } => {
            let expiry = admin
                .expire_delegation_token(&decode_hmac(hmac)?, *period_ms)
                .await?;
            print_expiry(session, "expire", expiry)?;
        }
    }

    Ok(Exit::SUCCESS)
}

fn decode_hmac(hmac: &str) -> Result<Bytes, Failure> {
    let malformed = |error| {
        Failure::new(format!("--hmac is not base64: {error}"))
            .advise("copy the full value from the output of --create or --describe")
    };
    STANDARD
        .decode(hmac.trim())
        .map(Bytes::from)
        .map_err(malformed)
}

fn print_expiry(session: &mut Session, operation: &str, expiry_ms: i64) -> anyhow::Result<()> {
    match session.format() {
        Format::Json => print_json(session, &json!({"expiryTimestamp": expiry_ms}))?,
        // Kafka's tool prints no trailing newline here.
        Format::Plain => write!(
            session.out,
            "Completed {operation} operation. New expiry date : {}",
            local_minute(expiry_ms)
        )?,
        Format::Table => writeln!(
            session.out,
            "The token expires at {}.",
            local_minute(expiry_ms)
        )?,
    }
    Ok(())
}

fn show(session: &mut Session, tokens: &[DelegationToken]) -> anyhow::Result<()> {
    let renewers = |token: &DelegationToken| {
        token
            .renewers
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
    };

    let hmac = |token: &DelegationToken| STANDARD.encode(&token.hmac);
    match session.format() {
        Format::Plain => session.out.write_all(format_plain(tokens).as_bytes())?,
        Format::Json => {
            let object = |token: &DelegationToken| {
                json!({
                    "tokenId": token.token_id,
                    "hmac": hmac(token),
                    "owner": token.owner.to_string(),
                    "requester": token.requester.to_string(),
                    "renewers": renewers(token),
                    "issueTimestamp": token.issue_timestamp,
                    "expiryTimestamp": token.expiry_timestamp,
                    "maxTimestamp": token.max_timestamp,
                })
            };
            print_json(session, &tokens.iter().map(object).collect::<Vec<_>>())?;
        }
        Format::Table if tokens.is_empty() => session.warn("no matching tokens"),
        Format::Table => {
            let now_ms = SystemClock::new().now_ms();
            let mut table = Table::new([
                text("TOKEN"),
                text("OWNER").cut(Elide::Middle),
                text("RENEWERS").optional(),
                text("ISSUED").optional(),
                text("EXPIRES"),
                text("AT THE LATEST").optional(),
                text("HMAC").optional(),
            ]);

            for token in tokens {
                let expiry = TableCell::with_tone(
                    local_minute(token.expiry_timestamp),
                    if token.expiry_timestamp <= now_ms {
                        Tone::Bad
                    } else {
                        Tone::Normal
                    },
                );

                table.row([
                    token.token_id.as_str().into(),
                    TableCell::from(&token.owner),
                    renewers(token).join(", ").into(),
                    local_minute(token.issue_timestamp).into(),
                    expiry,
                    local_minute(token.max_timestamp).into(),
                    hmac(token).into(),
                ]);
            }

            table.print(session)?;
        }
    }

    Ok(())
}

/// Formats the columns of Kafka's tool, with an empty line before each line.
fn format_plain(tokens: &[DelegationToken]) -> String {
    let line = |cells: [&str; 8]| {
        let [id, hmac, owner, requester, renewers, issued, expiry, max] = cells;
        format!(
            "\n{id:<15} {hmac:<30} {owner:<15} {requester:<15} {renewers:<25} {issued:<15} \
             {expiry:<15} {max:<15}\n"
        )
    };

    let mut text = line([
        "TOKENID",
        "HMAC",
        "OWNER",
        "REQUESTER",
        "RENEWERS",
        "ISSUEDATE",
        "EXPIRYDATE",
        "MAXDATE",
    ]);

    for token in tokens {
        let renewers = token
            .renewers
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(", ");

        text.push_str(&line([
            &token.token_id,
            &STANDARD.encode(&token.hmac),
            &token.owner.to_string(),
            &token.requester.to_string(),
            &format!("[{renewers}]"),
            &local_minute(token.issue_timestamp),
            &local_minute(token.expiry_timestamp),
            &local_minute(token.max_timestamp),
        ]));
    }

    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(line: &str) -> Request {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        Request::read(&Options::parse(command(), &words, false).expect("parsed")).expect("read")
    }

    #[test]
    fn first_output_line_matches_kafka() {
        assert_eq!(
            read(
                "--create --max-life-time-period -1 --renewer-principal User:a --renewer-principal \
                 User:b"
            )
            .opening_line(true),
            "Calling create token operation with renewers :[User:a, User:b] , max-life-time-period \
             :-1"
        );
        assert_eq!(
            read("--renew --hmac aGk= --renew-time-period 5").opening_line(true),
            "Calling renew token operation with hmac :aGk= , renew-time-period :5"
        );
        assert_eq!(
            read("--describe --owner-principal User:a").opening_line(true),
            "Calling describe token operation for owners: [User:a]"
        );
    }

    #[test]
    fn blank_line_precedes_each_token_row() {
        let principal = |name: &str| KafkaPrincipal {
            principal_type: "User".to_owned(),
            name: name.to_owned(),
        };
        let token = DelegationToken {
            token_id: "id".to_owned(),
            hmac: Bytes::from_static(b"hi"),
            owner: principal("a"),
            requester: principal("b"),
            renewers: vec![principal("c"), principal("d")],
            issue_timestamp: 0,
            expiry_timestamp: 0,
            max_timestamp: 0,
        };

        let text = format_plain(&[token]);
        let lines: Vec<&str> = text.split('\n').collect();
        assert_eq!((lines.len(), lines[0], lines[2], lines[4]), (5, "", "", ""));
        assert!(
            lines[3]
                .starts_with("id              aGk=                           User:a          User:b          [User:c, User:d]          ")
        );
    }
}
