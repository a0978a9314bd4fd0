//! Generates the script for fish, which belongs in a directory of configuration snippets such as
//! `~/.config/fish/conf.d`.

use std::fmt::Write;

use super::{Flag, HEAD, Program, Values};

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "\\'"))
}

/// Returns the options of fish's `complete` that describe a flag's values.
fn values(values: &Values, optional: bool) -> String {
    // The script must not require an optional value.
    let (with_files, without_files) = if optional { ("", "") } else { (" -r -F", " -x") };
    match values {
        Values::None => String::new(),
        Values::Free => without_files.to_owned(),
        Values::Choice(choices) => format!("{without_files} -a {}", quoted(&choices.join(" "))),
        Values::Files => with_files.to_owned(),
        Values::Directories => format!("{without_files} -a '(__fish_complete_directories)'"),
        Values::Names(kind) | Values::Properties(kind) => format!("{without_files} -a '(__ottla_names {kind})'"),
    }
}

fn line(command: &str, condition: &str, flag: &Flag) -> String {
    format!("complete -c {command}{condition} -l {}{} -d {}\n", flag.long, values(&flag.values, flag.optional), quoted(&flag.help))
}

pub(super) fn script(programs: &[Program]) -> String {
    let mut script = format!("# {HEAD}\n");
    script.push_str(
        r#"
# The names of a kind, such as topics or groups, for this command line. The program resolves the variables in the line, so it gets them.
function __ottla_names
    set -l __ottla_line (commandline -cp | string collect)
    set -l __ottla_variables
    for __ottla_name in (string match -ar -- '(?<=[$])[A-Za-z_]\w*' $__ottla_line)
        set -a __ottla_variables "$__ottla_name=$$__ottla_name"
    end
    env $__ottla_variables ottla complete $argv[1] $__ottla_line 2>/dev/null
end

function __ottla_command
    set -l words (commandline -opc)
    test (count $words) -ge 2; and contains -- $words[2] $argv
end

complete -c ottla -f
"#,
    );
    for program in programs {
        let _ = writeln!(
            script,
            "complete -c ottla -n 'test (count (commandline -opc)) -eq 1' -a {} -d {}",
            program.noun,
            quoted(&program.about)
        );
    }
    for program in programs {
        let also = if program.name.is_empty() { String::new() } else { format!(" {}", program.name) };
        let condition = format!(" -n '__ottla_command {}{also}'", program.noun);
        let _ = writeln!(script, "\n# {}", program.noun);
        if program.operand != Values::None {
            let _ = writeln!(script, "complete -c ottla{condition}{}", values(&program.operand, false).replace(" -x", " -f"));
        }
        for flag in &program.flags {
            script.push_str(&line("ottla", &condition, flag));
        }
        if program.name.is_empty() {
            continue;
        }
        let _ = writeln!(script, "complete -c {} -f", program.name);
        if program.operand != Values::None {
            let _ = writeln!(script, "complete -c {}{}", program.name, values(&program.operand, false).replace(" -x", " -f"));
        }
        for flag in &program.flags {
            script.push_str(&line(&program.name, "", flag));
        }
        let _ = writeln!(script, "complete -c {}.sh -w {}", program.name, program.name);
    }
    script
}
