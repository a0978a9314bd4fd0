//! Finds the command that a command line names, and runs it.

use std::ffi::OsString;
use std::ops::ControlFlow;
use std::process::ExitCode;

use ottla_admin_tools::{java_class, run_class};
use ottla_cli::exit::Exit;
use ottla_cli::session::Session;
use ottla_cli::tool::Tool;

use crate::check::CheckStart;
use crate::tool::{self, USAGE_EXIT};
use crate::{OwnCommand, TOOLS, built_in, catalog, find_tool, is_script_name, short, tool_named};

/// Tools whose mandatory prompts guard changes that Kafka makes without prompting, such as deleting
/// topics by pattern. In other tools, mandatory prompts guard ottla-only flags.
const TOOLS_WITHOUT_KAFKA_PROMPT: [&str; 4] = [
    "kafka-consumer-groups",
    "kafka-share-groups",
    "kafka-streams-groups",
    "kafka-topics",
];

/// Runs the command that `args` name. They begin with the name of the program.
///
/// - `others` are the commands that are implemented elsewhere, such as the broker.
/// - `check_start` enables `ottla check --config`. It is `None` in a program without a broker.
/// - `commit` is the Git commit, or empty. It is passed in so that a new commit does not rebuild
///   this crate.
pub fn dispatch(
    args: Vec<OsString>,
    others: &[OwnCommand],
    check_start: Option<CheckStart>,
    commit: &str,
) -> ExitCode {
    let (program, mut args) = split_program(args);
    let shows_java_class = java_class::strip_class_args(&mut args);

    // A launcher, a link or a script has the name of the tool: `kafka-topics --list`.
    if let Some(tool) = find_tool(&program) {
        // A program that only embeds the tools may not expect to be re-executed.
        if !shows_java_class && check_start.is_some() {
            java_class::reexec_with_class(tool.name, &program, &args);
        }

        let is_script = is_script_name(&program);
        return run_tool(tool, tool.name, Exit::FAILURE, is_script, args).into();
    }

    // Otherwise the first argument is the command.
    let mut args = rewrite_help_command(args, others).into_iter();
    let name = args
        .next()
        .unwrap_or_default()
        .into_string()
        .unwrap_or_default();
    let args: Vec<OsString> = args.collect();

    // Short commands come first, because some share their noun with a tool:
    // `ottla topics create orders` and `ottla topics --list`.
    if let Some(exit) = short::run(&name, &args) {
        return exit.into();
    }

    // One of Kafka's tools: `ottla consumer-groups --list`.
    if let Some(tool) = TOOLS
        .iter()
        .find(|tool| tool.noun() == name || tool.name == name)
    {
        let program = format!("ottla {}", tool.noun());
        return run_tool(tool, &program, USAGE_EXIT, false, args).into();
    }

    // A command of the executable: `ottla serve`.
    if let Some(other) = others
        .iter()
        .find(|other| (other.command)().get_name() == name)
    {
        return match tool::server_help((other.command)(), &args) {
            Some(exit) => exit.into(),
            None => (other.run)(args),
        };
    }

    built_in::run(&name, &args, others, check_start, commit).into()
}

/// Opens a session, parses the arguments, runs the tool, and returns its exit code.
///
/// `program` is its name in messages, `usage_exit` the exit code of a usage error, and `is_script`
/// says whether it was called as one of Kafka's scripts, such as `kafka-topics.sh`.
pub(crate) fn run_tool(
    tool: &Tool,
    program: &str,
    usage_exit: Exit,
    is_script: bool,
    args: Vec<OsString>,
) -> Exit {
    let mut session = Session::from_process(program.to_owned(), usage_exit);
    if is_script {
        session.enter_script_mode(TOOLS_WITHOUT_KAFKA_PROMPT.contains(&tool.name));
    }

    // `kafka-run-class` stands for the tool whose Java class it is given.
    if tool.name == run_class::TOOL.name {
        match run_class::resolve(&mut session, &args) {
            Ok(Some((name, args))) => {
                let target = tool_named(name).expect("every class has a tool");
                return run_tool(target, name, usage_exit, is_script, args);
            }
            Ok(None) => {}
            Err(error) => return session.conclude(Err(error)),
        }
    }

    session.log_to_stderr();
    let result = match tool::prepare(tool, &mut session, args, short::print_short_commands) {
        Ok(ControlFlow::Continue(options)) => (tool.run)(&mut session, &options),
        Ok(ControlFlow::Break(exit)) => Ok(exit),
        Err(error) => Err(error),
    };

    session.conclude(result)
}

/// Returns the name under which the program was called, and its arguments.
fn split_program(args: Vec<OsString>) -> (OsString, Vec<OsString>) {
    let mut args = args.into_iter().peekable();
    let program = args.next().unwrap_or_default();

    // Wrapper scripts run `ottla kafka-topics.sh`, because sh cannot set argv[0].
    let script = args.next_if(|first| find_tool(&program).is_none() && is_script_name(first));

    (script.unwrap_or(program), args.collect())
}

/// Turns `help topics` into `topics --help`, and `help topics create` into `topics create --help`.
/// The description as JSON is left to `built_in`.
fn rewrite_help_command(args: Vec<OsString>, others: &[OwnCommand]) -> Vec<OsString> {
    let [help, command, rest @ ..] = &args[..] else {
        return args;
    };
    let is_flag = command.as_encoded_bytes().starts_with(b"-");
    if help != "help" || is_flag || catalog::wanted_names(&args[1..]).is_some() {
        return args;
    }

    // Other commands would take the word for an operand, or reject it.
    let verb = rest.first().filter(|verb| {
        short::is_verb(command, verb) || has_subcommand(&command.to_string_lossy(), verb, others)
    });

    let mut rewritten = vec![command.clone()];
    rewritten.extend(verb.cloned());
    rewritten.push("--help".into());
    rewritten
}

fn has_subcommand(name: &str, verb: &OsString, others: &[OwnCommand]) -> bool {
    let tools = TOOLS.iter().map(|tool| tool.command);
    let built_in = built_in::BUILT_IN.iter().map(|&(command, _)| command);
    let others = others.iter().map(|other| other.command);

    tools.chain(built_in).chain(others).any(|command| {
        let command = command();
        let is_named =
            command.get_name().trim_start_matches("kafka-") == name.trim_start_matches("kafka-");
        is_named && command.find_subcommand(verb).is_some()
    })
}
