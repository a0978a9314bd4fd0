//! `ottla produce` and `ottla consume`, the short forms of the console tools.

use ottla_cli::args::flag;
use ottla_cli::exit::Usage;
use ottla_record_tools::{console_consumer, console_producer};

use super::definition::{Flags, Operand, OperandKind, ShortCommand};
use super::short_args::ShortArgs;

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

fn produce(sentence: &mut ShortArgs) -> Result<(), Usage> {
    // JSON records and templates may name their own topics.
    let names_topics = sentence.values("input").last() == Some(&"json")
        || sentence.values("format").iter().any(|it| it.contains("%t"));
    if !sentence.has("topic") && (sentence.peek().is_some() || !names_topics) {
        let topic = sentence.operand("TOPIC")?;
        sentence.add("topic", topic);
    }
    // The shell expands `--file *.json` to one flag and further operands.
    if sentence.values("file").len() == 1 {
        sentence.move_operands_to_flag("file", "FILE")?;
    }
    if sentence.peek().is_some() {
        return Err(Usage::new(
            "expected one topic; send a file with --file FILE, or a value with: echo VALUE | ottla \
             produce TOPIC",
        ));
    }
    // Also accept NAME=VALUE headers, as kcat and rpk do.
    for header in sentence.take("header") {
        let has_equals = header.matches([':', '=']).next() == Some("=");
        sentence.add(
            "header",
            if has_equals {
                header.replacen('=', ":", 1)
            } else {
                header
            },
        );
    }
    sentence.check_topics(None)
}

pub(super) const CONSUME: ShortCommand = ShortCommand {
    nouns: &["consume"],
    verbs: &[],
    about: "Print the existing records of topics",
    operands: &[Operand {
        names: OperandKind::Topic,
        usage: "TOPIC...",
        help: "Topics to read",
    }],
    tool: &console_consumer::TOOL,
    action: None,
    flags: Flags::All,
    own_flags: || {
        let offset = "Where to start: an offset, 'start', 'end', -10 for the last 10 records, or a \
                      range such as 100..200 [default: start]";
        [
            flag("follow", "Wait for new records"),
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
    ],
    translate: consume,
};

fn consume(sentence: &mut ShortArgs) -> Result<(), Usage> {
    sentence.move_operands_to_flag("topic", "TOPIC")?;
    sentence.require(&["topic", "include"], "TOPIC")?;
    // Detect `-f TEMPLATE`, which is the format flag in kcat and rpk.
    if sentence.has("follow")
        && sentence
            .values("topic")
            .iter()
            .any(|topic| topic.contains('%'))
    {
        return Err(Usage::new(
            "-f means --follow here; write a template after --format",
        ));
    }
    sentence.check_topics(Some("ottla consume --include"))?;
    // Reject negative counts: the tool would consume, and a group commit, without limit.
    if sentence
        .values("max-messages")
        .iter()
        .any(|count| count.starts_with('-'))
    {
        return Err(Usage::new(
            "-n cannot be negative; for the last records use --tail N",
        ));
    }
    let follows = !sentence.take("follow").is_empty();
    if follows && sentence.has("exit-at-end") {
        return Err(Usage::new(
            "--follow and --exit-at-end cannot be used together",
        ));
    }
    if follows && sentence.has("latest") {
        return Err(Usage::new(
            "--latest prints the current value of each key and exits; to wait for new records, use \
             -o end --follow",
        ));
    }
    if follows && sentence.has("remote") {
        return Err(Usage::new(
            "--follow needs a broker; --remote reads what the bucket has now",
        ));
    }
    // `--to` already sets an end, which may be in the future.
    if !follows && !sentence.has("to") {
        sentence.set("exit-at-end");
    }
    translate_start_offset(sentence)
}

/// Translates the start position. It defaults to the first record unless a flag or property sets
/// it.
fn translate_start_offset(sentence: &mut ShortArgs) -> Result<(), Usage> {
    // Reuse the alias that the user typed, because the tool rejects mixing the two.
    let properties = if sentence.has("consumer-property") {
        "consumer-property"
    } else {
        "command-property"
    };
    let has_reset = sentence
        .values(properties)
        .iter()
        .any(|property| property.starts_with("auto.offset.reset="));
    let other = ["from-beginning", "from", "tail"]
        .into_iter()
        .find(|other| sentence.has(other));
    let mut offsets = sentence.take("offset");
    if offsets.len() > 1 {
        return Err(Usage::new("--offset takes one value"));
    }
    // A range such as `..200` does not say where to start.
    if let Some(range) = offsets.pop_if(|offset| offset.starts_with("..")) {
        sentence.add("offset", range);
    }
    let offset = match (offsets.pop(), other) {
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
            sentence.set("from-beginning");
            sentence.add(properties, "auto.offset.reset=earliest");
        }
        "end" | "latest" | "newest" => sentence.add(properties, "auto.offset.reset=latest"),
        "json" => return Err(Usage::new("-o means --offset here; use --output json")),
        _ if offset.contains("..") => sentence.add("offset", offset),
        _ => match offset.parse::<i64>() {
            Ok(back @ ..0) => sentence.add("tail", back.unsigned_abs().to_string()),
            // Without `--partition`, use a range, which applies to all partitions.
            Ok(first) if !sentence.has("partition") => sentence.add("offset", format!("{first}..")),
            Ok(first) => sentence.add("offset", first.to_string()),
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
