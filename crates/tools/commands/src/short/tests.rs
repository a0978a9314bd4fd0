//! Tests for translating short commands into Kafka-style flags.

use std::collections::{BTreeMap, BTreeSet};

use ottla_wire::common::random::Random;

use super::*;

fn words(line: &str) -> Vec<String> {
    line.split(' ')
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Translates the arguments after `ottla` to the tool's flags, or `None` for a Kafka-style line.
fn flags(line: &[String]) -> Result<Option<Vec<String>>, Usage> {
    let shorts = find_by_noun(&line[0]);
    let words = &line[1..];
    let CommandStyle::Short(short, has_verb) = form::classify(&shorts, words, false)? else {
        return Ok(None);
    };
    let options = translate(
        short,
        &Options::parse(short.command(), words, false)?,
        has_verb,
    )?;
    Ok(Some(options.given().to_vec()))
}

fn translate_line(line: &str) -> String {
    flags(&words(line)).map_or_else(
        |usage| usage.0,
        |flags| flags.map_or("Kafka's".to_owned(), |flags| flags.join(" ")),
    )
}

#[test]
fn the_table_names_only_flags_that_exist() {
    for short in SHORT_COMMANDS {
        let command = short.command();
        let has = |name: &str| {
            command
                .get_arguments()
                .any(|arg| arg.get_id() == name || arg.get_help_heading() == Some(name))
        };
        let listed = if let definition::Flags::Only(names) = short.flags {
            names
        } else {
            &[]
        };
        let names = listed
            .iter()
            .copied()
            .chain(short.action)
            .chain(short.letters.iter().map(|(_, name)| *name));
        assert_eq!(
            names.filter(|name| !has(name)).collect::<Vec<_>>(),
            [""; 0],
            "{}",
            short.name()
        );
        command.debug_assert();
    }
}

/// The flags that no short command of their tool takes: the tool, the flags, and the reason.
const OMITTED_FLAGS: &[(&str, &[&str], &str)] = &[
    ("kafka-acls", &["explain"], "an action that has no verb"),
    (
        "kafka-consumer-groups",
        &["validate-regex"],
        "an action that has no verb",
    ),
    (
        "kafka-consumer-groups",
        &["list", "type"],
        "'groups list' runs kafka-groups, which lists all types of groups",
    ),
    (
        "kafka-delete-records",
        &[
            "before-offset",
            "before-time",
            "offset-json-file",
            "encoding",
        ],
        "'topics purge' deletes all records",
    ),
];

/// The flags of a tool that a short command defines again: the tool, the flags, and the reason.
const REDEFINED_FLAGS: &[(&str, &[&str], &str)] = &[
    (
        "kafka-acls",
        &["host", "principal"],
        "the tool's help describes their use with --explain",
    ),
    (
        "kafka-consumer-groups",
        &["wait"],
        "a reset waits for the members to leave, by default without limit",
    ),
    (
        "kafka-console-consumer",
        &["exit-at-end", "from-beginning"],
        "they are the default, and so hidden",
    ),
    (
        "kafka-console-consumer",
        &["offset"],
        "it also takes start, end and -N",
    ),
    (
        "kafka-consumer-groups",
        &["state"],
        "its optional value would consume the name of a group",
    ),
    (
        "kafka-consumer-groups",
        &["topic"],
        "it is a filter in 'lag'",
    ),
    (
        "kafka-delete-records",
        &["topic"],
        "it is an alternative to the operand",
    ),
    (
        "kafka-topics",
        &["partitions"],
        "it is a list and not a count in 'topics describe'",
    ),
    (
        "kafka-topics",
        &["topic"],
        "it is a filter in 'topics list', and elsewhere a name and never a pattern",
    ),
];

/// Returns each flag of such a list with its tool.
fn listed_flags(list: &[(&str, &[&str], &str)]) -> BTreeSet<String> {
    list.iter()
        .flat_map(|(tool, flags, _)| flags.iter().map(move |flag| format!("{tool} --{flag}")))
        .collect()
}

fn defines_itself(short: &ShortCommand, arg: &Arg) -> bool {
    (short.own_flags)()
        .iter()
        .any(|own| own.get_id() == arg.get_id())
}

#[test]
fn each_flag_of_a_tool_is_in_a_short_command_or_has_a_reason() {
    // `topics export` and `topics apply` have the name of `kafka-topics`, but their own flags. So
    // the description is part of the key.
    let mut is_taken = BTreeMap::<(String, String), bool>::new();
    for short in SHORT_COMMANDS {
        let tool = (short.tool.command)();
        let about = tool.get_about().unwrap().to_string();
        for arg in tool.get_arguments() {
            let flag = format!("{} --{}", short.tool.name, arg.get_id());
            let is_action = short.action == Some(arg.get_id().as_str());
            *is_taken.entry((flag, about.clone())).or_default() |=
                is_action || short.takes(arg) || defines_itself(short, arg);
        }
    }

    is_taken.retain(|_, is_taken| !*is_taken);
    let omitted: BTreeSet<String> = is_taken.into_keys().map(|(flag, _)| flag).collect();
    assert_eq!(
        omitted,
        listed_flags(OMITTED_FLAGS),
        "add a new flag to `flags` of each short command that it applies to, or to OMITTED_FLAGS"
    );
}

#[test]
fn a_short_command_redefines_a_flag_only_for_a_reason() {
    let mut redefined = BTreeSet::new();
    for short in SHORT_COMMANDS {
        for arg in (short.tool.command)().get_arguments() {
            if defines_itself(short, arg) {
                redefined.insert(format!("{} --{}", short.tool.name, arg.get_id()));
            }
        }
    }

    assert_eq!(
        redefined,
        listed_flags(REDEFINED_FLAGS),
        "use the tool's definition instead of one in `own_flags`, or add to REDEFINED_FLAGS"
    );
}

#[test]
fn short_commands_translate_to_tool_flags() {
    for (line, expected) in [
        ("topics", "--list"),
        (
            "topic -b create:1 create -p3 a -r=2 -- -b",
            "--bootstrap-server=create:1 --partitions=3 --replication-factor=2 --topic=a \
             --topic=-b --create",
        ),
        ("topics create 1 2", "--topic=1 --topic=2 --create"),
        ("topics create t --topic 3", "--topic=3 --topic=t --create"),
        ("topics --profile delete ls", "--profile=delete --list"),
        (
            "topics rm delete -yq",
            "--yes --quiet --topic=delete --delete",
        ),
        (
            "consume t -fn5 -o -3",
            "--max-messages=5 --topic=t --tail=3",
        ),
        (
            "consume t --from -2h --to now",
            "--from=-2h --to=now --topic=t",
        ),
        (
            "produce t -H a=b:c -H d:e=f",
            "--topic=t --header=a:b:c --header=d:e=f",
        ),
        ("lag --watch readers", "--watch --group=readers --describe"),
        ("lag -w 5s", "--watch=5 --all-groups --describe"),
        ("groups describe g -v", "--verbose --group=g --describe"),
        ("groups -v", "Kafka's"),
        (
            "groups reset --from-file f",
            "--from-file=f --all-groups --reset-offsets",
        ),
        (
            "groups describe --state =g",
            "--state --group==g --describe",
        ),
        (
            "configs set users CN=a producer_byte_rate=1",
            "--user=CN=a --add-config=producer_byte_rate=1 --alter",
        ),
        (
            "configs unset --broker 1 a b",
            "--broker=1 --delete-config=a --delete-config=b --alter",
        ),
        (
            "acls deny * cluster-action cluster --host ::1",
            "--deny-principal=User:* --operation=clusteraction --deny-host=0:0:0:0:0:0:0:1 \
             --cluster --add",
        ),
    ] {
        assert_eq!(translate_line(line), expected, "{line}");
    }
}

#[test]
fn a_colon_in_a_username_does_not_start_a_type() {
    for (user, principal) in [
        (
            "system:serviceaccount:shop:orders",
            "User:system:serviceaccount:shop:orders",
        ),
        ("spiffe://shop/orders", "User:spiffe://shop/orders"),
        (
            "arn:aws:iam::1:role/orders",
            "User:arn:aws:iam::1:role/orders",
        ),
        ("CN=host:1,O=shop", "User:CN=host:1,O=shop"),
        ("User:system:node", "User:system:node"),
        ("Group:admins", "Group:admins"),
    ] {
        for (command, flag) in [
            ("allow USER read topic t", "allow-principal"),
            ("deny USER read topic t", "deny-principal"),
            ("remove USER read topic t", "allow-principal"),
            ("list USER", "principal"),
        ] {
            let translated = translate_line(&format!("acls {}", command.replace("USER", user)));
            assert!(
                translated.starts_with(&format!("--{flag}={principal} ")),
                "{translated}"
            );
        }
    }
}

/// The short commands without `--include`: they name no existing topics or groups, or only one.
const WITHOUT_INCLUDE: [&str; 11] = [
    "topics create",
    "topics apply",
    "produce",
    "groups delete-offsets",
    "configs get",
    "configs set",
    "configs unset",
    "acls list",
    "acls allow",
    "acls deny",
    "acls remove",
];

#[test]
fn all_short_commands_share_one_vocabulary() {
    for short in SHORT_COMMANDS {
        let (name, command) = (short.name(), short.command());
        let shown = || command.get_arguments().filter(|arg| !arg.is_hide_set());
        let value_of = |arg: &Arg| arg.get_value_names().unwrap()[0].to_string();
        let long = |long: &str| shown().find(|arg| arg.get_long() == Some(long));

        let expected = (!WITHOUT_INCLUDE.contains(&name.as_str())).then_some("REGEX");
        assert_eq!(long("include").map(value_of).as_deref(), expected, "{name}");

        let partitions = long("partition").or(long("partitions"));
        let letter = shown().find(|arg| arg.get_short() == Some('p'));
        assert_eq!(
            letter.map(Arg::get_id),
            partitions.map(Arg::get_id),
            "{name}"
        );

        let takes_time = ["from", "to-datetime"]
            .into_iter()
            .any(|flag| long(flag).is_some());
        let expected = takes_time.then_some("TIME");
        assert_eq!(long("from").map(value_of).as_deref(), expected, "{name}");
    }
}

#[test]
fn the_shared_flags_translate_alike() {
    for (line, expected) in [
        (
            "topics --include a --include b.*",
            "--include=(?:a)|(?:b.*) --list",
        ),
        (
            "consume --include a --include b.* -f",
            "--include=(?:a)|(?:b.*) ",
        ),
        (
            "topics delete a --include b",
            "a topic and --include cannot",
        ),
        (
            "topics purge --include (",
            "'(' is not a valid regular expression",
        ),
        ("topics purge t -p 0 -p 2", "--partitions=0,2 --topic=t"),
        (
            "topics describe t -p 0-2 -p 5",
            "--partitions=0,1,2,5 --topic=t",
        ),
        (
            "topics describe t -p 0-2000000000",
            "-p 0-2000000000 selects too many",
        ),
        (
            "groups reset g -t a -t b -p 1-2 --from -2h",
            "--group=g --topic=a:1,2 --topic=b:1,2 --to-datetime=-2h --reset-offsets",
        ),
        (
            "groups delete-offsets g -t a -p 1",
            "--group=g --topic=a:1 ",
        ),
        (
            "groups reset g -p 1-2 --to-earliest",
            "--to-earliest --group=g --partition=1,2 --all-topics",
        ),
        ("groups delete-offsets g -p 1", "-p needs -t"),
        ("groups reset g -t a:0 -p 1 --to-earliest", "-p needs -t"),
    ] {
        let translated = translate_line(line);
        assert!(translated.starts_with(expected), "{line}: {translated}");
    }
}

#[test]
fn misleading_short_commands_are_rejected() {
    for (line, expected) in [
        (
            "configs set client-metrics m metrics=a,interval.ms=1000",
            "separate configs with spaces; replace the comma",
        ),
        (
            "configs set user u SCRAM-SHA-256=password=p,iterations=8192",
            "--user=u --add-config=SCRAM-SHA-256=[password=p,iterations=8192]",
        ),
        (
            "topic consume t",
            "unknown command 'consume'; use 'ottla consume TOPIC'",
        ),
        ("topics create t 3", "'3' is ambiguous; use -p 3"),
        ("consume t -g g -n -5", "-n cannot be negative"),
        ("consume t -f %s", "-f means --follow here"),
        (
            "topics list t",
            "unexpected argument 't'; to list only some topics use --include",
        ),
        (
            "groups reset g t --to-earliest",
            "unexpected argument 't'; name one group, each topic with -t",
        ),
        (
            "acls deny bob read topic a,b",
            "'a,b' is not a valid topic name",
        ),
        (
            "acls deny bob read topic *.dlq",
            "'*.dlq' is not a valid topic name",
        ),
        (
            "acls deny bob read topic * --prefixed",
            "'*' means all names only without --prefixed",
        ),
        (
            "acls deny alice,bob read topic t",
            "'alice,bob' would be treated as one username",
        ),
        (
            "acls deny bob read topic t --host 10.0.0.0/33",
            "--host takes one IP address",
        ),
        (
            "acls allow bob produce topic t group g",
            "'produce' does not apply to a group",
        ),
        (
            "acls allow CN=a,O=b produce,consume topic * group g",
            "--allow-principal=User:CN=a,O=b --producer --consumer",
        ),
    ] {
        assert!(
            translate_line(line).starts_with(expected),
            "{line}: {}",
            translate_line(line)
        );
    }
}

/// Returns up to five random arguments from `from`.
fn random_words(random: &mut Random, from: &[&str]) -> Vec<String> {
    (0..random.below(6))
        .map(|_| from[random.below(from.len() as u64) as usize].to_owned())
        .collect()
}

#[test]
fn extra_arguments_never_make_a_kafka_style_line_a_short_command() {
    let strays: Vec<&str> = SHORT_COMMANDS
        .iter()
        .flat_map(|short| short.verbs)
        .copied()
        .chain(["topic", "orders", "", "-"])
        .collect();
    let mut random = Random::new(1);

    for line in [
        "topics --list",
        "topics -list",
        "topics --describe",
        "topics --delete --topic=t",
        "groups --list",
        "configs --describe --broker-defaults",
        "acls --remove --cluster",
        "acls --version",
    ] {
        for _ in 0..20 {
            let mut typed = Vec::new();
            for word in words(line) {
                typed.push(word);
                typed.extend(random_words(&mut random, &strays));
            }
            assert_eq!(flags(&typed), Ok(None), "{typed:?}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn random_arguments_give_the_verbs_action_or_an_error() {
    let odd = [
        "-", "--", "", "-p", "-é", "-fé", "-=", "--topic", "--watch", "-o", "-1", "topic",
        "cluster", "a", "a=b,c", "*", "=", "-y",
    ];
    let mut random = Random::new(2);
    for short in SHORT_COMMANDS {
        for _ in 0..30 {
            let typed = [words(&short.name()), random_words(&mut random, &odd)].concat();
            if let (Ok(flags), Some(action)) = (flags(&typed), short.action) {
                assert_eq!(
                    flags.and_then(|flags| flags.last().cloned()),
                    Some(format!("--{action}")),
                    "{typed:?}"
                );
            }
        }
    }
}
