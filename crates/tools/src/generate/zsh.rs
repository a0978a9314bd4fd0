//! Generates the script for zsh, which belongs in a directory of `$fpath` under the name `_ottla`.

use std::fmt::Write;

use super::{Flag, HEAD, Program, Values};

/// Escapes text for single quotes in a specification for `_arguments`, where brackets and colons
/// have a meaning.
fn quoted(text: &str) -> String {
    text.replace('\\', "\\\\").replace('\'', "'\\''").replace('[', "\\[").replace(']', "\\]").replace(':', "\\:")
}

fn action(values: &Values) -> String {
    match values {
        Values::None | Values::Free => " ".to_owned(),
        Values::Choice(choices) => format!("({})", choices.join(" ")),
        Values::Files => "_files".to_owned(),
        Values::Directories => "_files -/".to_owned(),
        // Without the blank, zsh would insert its own options before the argument.
        Values::Names(kind) => format!(" _ottla_names {kind}"),
        Values::Properties(kind) => format!(" _ottla_names {kind} -S \"\""),
    }
}

fn spec(flag: &Flag) -> String {
    let help = quoted(&flag.help);
    let name = quoted(&flag.value_name);
    match (&flag.values, flag.optional) {
        (Values::None, _) => format!("'*--{}[{help}]'", flag.long),
        (values, false) => format!("'*--{}=[{help}]:{name}:{}'", flag.long, action(values)),
        (values, true) => format!("'*--{}=[{help}]::{name}:{}'", flag.long, action(values)),
    }
}

pub(super) fn script(programs: &[Program]) -> String {
    let names: Vec<String> =
        programs.iter().filter(|it| !it.name.is_empty()).flat_map(|it| [it.name.clone(), format!("{}.sh", it.name)]).collect();
    let mut script = format!("#compdef ottla {}\n# {HEAD}\n", names.join(" "));
    script.push_str(
        r#"
# Prints the names of a kind, such as topics or groups. The program resolves the variables in the line, so it gets them.
_ottla_ask() {
    local _ottla_part
    for _ottla_part in ${${(s:$:)2}#\{}; do
        _ottla_part=${_ottla_part%%[^A-Za-z0-9_]*}
        [[ $_ottla_part == [A-Za-z_]* && ${(Pt)_ottla_part} == scalar* ]] && export $_ottla_part
    done
    ottla complete $1 "$2"
}

_ottla_names() {
    local -a names
    names=(${(f)"$(_ottla_ask $1 "${(j: :)words[1,CURRENT]}" 2>/dev/null)"})
    compadd "${@:2}" -a names
}
"#,
    );
    for program in programs {
        let _ = write!(script, "\n{}() {{\n    _arguments", program.function());
        for flag in &program.flags {
            let _ = write!(script, " \\\n        {}", spec(flag));
        }
        if program.operand != Values::None {
            // `ottla complete` knows which operand is next.
            let place = if matches!(program.operand, Values::Names(_)) { "*" } else { "1" };
            let _ = write!(script, " \\\n        '{place}: :{}'", action(&program.operand));
        }
        script.push_str("\n}\n");
    }
    script.push_str("\n_ottla_commands() {\n    local -a commands\n    commands=(\n");
    for program in programs {
        let _ = writeln!(script, "        '{}:{}'", program.noun, program.about.replace('\'', "'\\''"));
    }
    script.push_str("    )\n    _describe command commands\n}\n\n_ottla() {\n    case $service in\n");
    for program in programs.iter().filter(|program| !program.name.is_empty()) {
        let _ = writeln!(script, "        {}|{}.sh) {}; return ;;", program.name, program.name, program.function());
    }
    script.push_str(
        "    esac\n    if (( CURRENT == 2 )); then\n        _ottla_commands\n        return\n    fi\n    shift words\n    (( CURRENT-- ))\n    case $words[1] in\n",
    );
    for program in programs {
        let also = if program.name.is_empty() { String::new() } else { format!("|{}", program.name) };
        let _ = writeln!(script, "        {}{also}) {} ;;", program.noun, program.function());
    }
    // If compinit has loaded this file as the function `_ottla`, the script calls the function. If
    // a user evaluates the text, the script only registers it.
    script.push_str("    esac\n}\n\nif [[ $funcstack[1] == _ottla ]]; then\n    _ottla \"$@\"\nelse\n    compdef _ottla ottla");
    for name in &names {
        let _ = write!(script, " {name}");
    }
    script.push_str("\nfi\n");
    script
}
