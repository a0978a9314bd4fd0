//! `ottla produce` and `ottla consume`, the short forms of the console tools.

use ottla_cli::args::flag;
use ottla_cli::exit::Usage;
use ottla_record_tools::{console_consumer, console_producer};

use super::definition::{Flags, Operand, OperandKind, ShortCommand};
use super::short_args::ShortArgs;
use super::vocabulary::join_patterns;

pub(super) const PRODUCE: ShortCommand = ShortCommand {
    nouns: &["produce"],
    verbs: &[],
    about: "Send records to a topic from standard input or files",
    operands: &[Operand {
        names: OperandKind::Topic,
        usage: "TOPIC",
        help: "Topic to send to",
    }],
    tool: &console_producer::TOOL,
    action: None,
    flags: Flags::All,
    own_flags: || {
        vec![
            flag("create", "Create a missing topic, if the brokers allow it")
                .help_heading("Records"),
        ]
    },
    letters: &[
        ('t', "topic"),
        ('k', "key"),
        ('H', "header"),
        ('p', "partition"),
        ('f', "format"),
        ('z', "compression-codec"),
    ],
    examples: &[
        (
            "orders -k 17 -H source=web",
            "--topic orders --key 17 --header source:web",
        ),
        ("orders -f '%k:%s'", "--topic orders --format '%k:%s'"),
        (
            "orders --generate users --count 5 --seed 1",
            "--topic orders --generate users --count 5 --seed 1",
        ),
    ],
    translate: produce,
};

fn produce(args: &mut ShortArgs) -> Result<(), Usage> {
    // JSON records and templates may name their own topics.
    let names_topics = args.values("input").last() == Some(&"json")
        || args
            .values("format")
            .iter()
            .any(|format| format.contains("%t"));
    if !args.has("topic") && (args.peek().is_some() || !names_topics) {
        let topic = args.operand("TOPIC")?;
        args.add("topic", topic);
    }

    // The shell expands `--file *.json` to one flag and further operands.
    if args.values("file").len() == 1 {
        args.move_operands_to_flag("file", "FILE")?;
    }
    if args.peek().is_some() {
        return Err(Usage::new(
            "expected one topic; send a file with --file FILE, or a value with: echo VALUE | ottla \
             produce TOPIC",
        ));
    }

    // Also accept NAME=VALUE headers, as kcat and rpk do.
    for header in args.take("header") {
        let is_equals_first = header.matches([':', '=']).next() == Some("=");
        let header = if is_equals_first {
            header.replacen('=', ":", 1)
        } else {
            header
        };
        args.add("header", header);
    }

    args.check_topics(None)
}

pub(super) const CONSUME: ShortCommand = ShortCommand {
    nouns: &["consume"],
    verbs: &[],
    about: "Print the existing records of topics",
    operands: &[Operand {
        names: OperandKind::Topic,
        usage: "TOPIC...",
        help: "Topics to read [default with --peek: the group's topics]",
    }],
    tool: &console_consumer::TOOL,
    action: None,
    flags: Flags::All,
    own_flags: || {
        let offset = "Where to start: an offset, 'start', 'end', -10 for the last 10 records, or a \
                      range such as 100..200. With --group, 'start' and 'end' apply only to \
                      partitions without a committed offset [default: start]";
        [
            flag("follow", "Wait for new records").long_help(
                "Wait for new records. With a filter, only matches reset --timeout. With -n, the \
                 exit code is 1 if fewer records arrive in time",
            ),
            ottla_cli::args::value(
                "offset",
                "OFFSET",
                "Offset, start, end, -N, or a range like 100..200",
            )
            .long_help(offset),
            flag("from-beginning", "The default here").hide(true),
            flag("exit-at-end", "The default here").hide(true),
        ]
        .map(|arg| arg.help_heading("Where to start and to end"))
        .into()
    },
    letters: &[
        ('t', "topic"),
        ('f', "follow"),
        ('n', "max-messages"),
        ('p', "partition"),
        ('o', "offset"),
        ('g', "group"),
        ('k', "key"),
        ('v', "verbose"),
    ],
    examples: &[
        ("orders", "--topic orders --from-beginning --exit-at-end"),
        ("orders --tail 10 -f", "--topic orders --tail 10"),
        ("orders --latest", "--topic orders --latest"),
        (
            "orders -p 0 -o 1 -n 5",
            "--topic orders --partition 0 --offset 1 --max-messages 5 --exit-at-end",
        ),
        (
            "orders -g readers",
            "--topic orders --group readers --from-beginning --exit-at-end",
        ),
        (
            "orders -g readers --peek",
            "--topic orders --group readers --peek --from-beginning --exit-at-end",
        ),
    ],
    translate: consume,
};

fn consume(args: &mut ShortArgs) -> Result<(), Usage> {
    args.move_operands_to_flag("topic", "TOPIC")?;
    args.require(&["topic", "include", "peek"], "TOPIC")?;
    join_patterns(args);

    // Detect `-f TEMPLATE`, which is the format flag in kcat and rpk.
    let has_template = args.values("topic").iter().any(|topic| topic.contains('%'));
    if args.has("follow") && has_template {
        return Err(Usage::new(
            "-f means --follow here; write a template after --format",
        ));
    }
    args.check_topics(Some("ottla consume --include"))?;

    // With a negative count the tool would consume without limit, and a group would commit it all.
    let counts = args.values("max-messages");
    if counts.iter().any(|count| count.starts_with('-')) {
        return Err(Usage::new(
            "-n cannot be negative; for the last records use --tail N",
        ));
    }

    let follows = !args.take("follow").is_empty();
    if follows && args.has("exit-at-end") {
        return Err(Usage::new(
            "--follow and --exit-at-end cannot be used together",
        ));
    }
    if follows && args.has("latest") {
        return Err(Usage::new(
            "--latest prints the current value of each key and exits; to wait for new records, use \
             -o end --follow",
        ));
    }
    if follows && args.has("remote") {
        return Err(Usage::new(
            "--follow needs a broker; --remote reads what the bucket has now",
        ));
    }

    // `--to` already sets an end, which may be in the future.
    if !follows && !args.has("to") {
        args.set("exit-at-end");
    }
    translate_start_offset(args)
}

/// Translates the start position. It defaults to the first record unless a flag or property sets
/// it.
fn translate_start_offset(args: &mut ShortArgs) -> Result<(), Usage> {
    // Reuse the alias that the user typed, because the tool rejects mixing the two.
    let property_flag = if args.has("consumer-property") {
        "consumer-property"
    } else {
        "command-property"
    };
    let has_reset = args
        .values(property_flag)
        .iter()
        .any(|property| property.starts_with("auto.offset.reset="));

    let start_flag = ["from-beginning", "from", "tail"]
        .into_iter()
        .find(|flag| args.has(flag));
    let mut offsets = args.take("offset");
    if offsets.len() > 1 {
        return Err(Usage::new("--offset takes one value"));
    }

    // A range such as `..200` does not say where to start.
    if let Some(range) = offsets.pop_if(|offset| offset.starts_with("..")) {
        args.add("offset", range);
    }

    let offset = match (offsets.pop(), start_flag) {
        (Some(_), Some(other)) => {
            return Err(Usage(format!(
                "--offset and --{other} cannot be used together"
            )));
        }
        (Some(offset), None) => offset,
        (None, Some("from" | "tail")) => return Ok(()),
        (None, _) if has_reset => return Ok(()),
        (None, _) => "start".to_owned(),
    };

    // Override any setting in the config file, which may be meant for an application.
    match offset.to_ascii_lowercase().as_str() {
        "start" | "beginning" | "earliest" | "oldest" => {
            args.set("from-beginning");
            args.add(property_flag, "auto.offset.reset=earliest");
        }
        "end" | "latest" | "newest" => args.add("offset", "latest"),
        _ if offset.contains("..") => args.add("offset", offset),
        _ => match offset.parse::<i64>() {
            Ok(back @ ..0) => args.add("tail", back.unsigned_abs().to_string()),
            // Without `--partition`, use a range, which applies to all partitions.
            Ok(first) if !args.has("partition") => args.add("offset", format!("{first}..")),
            Ok(first) => args.add("offset", first.to_string()),
            Err(_) => {
                return Err(Usage(format!(
                    "--offset takes start, end, a number, -N or a range such as 100..200, not \
                     '{offset}'"
                )));
            }
        },
    }
    Ok(())
}
