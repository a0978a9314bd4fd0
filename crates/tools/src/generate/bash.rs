//! Generates the script for bash. It works with bash 3.2 and later, with or without the
//! bash-completion package.

use std::fmt::Write;

use super::{HEAD, Program, Values};

const START: &str = r#"
# The names of a kind, such as topics or groups, for this command line. The program resolves the variables in the line, so it gets them.
_ottla_names() (
    _ottla_rest=${COMP_LINE:0:COMP_POINT} _ottla_variable='[$][{]?([A-Za-z_][A-Za-z0-9_]*)(.*)'
    while [[ $_ottla_rest =~ $_ottla_variable ]]; do
        export "${BASH_REMATCH[1]}"
        _ottla_rest=${BASH_REMATCH[2]}
    done
    ottla complete "$1" "${COMP_LINE:0:COMP_POINT}"
) 2>/dev/null

# Finds the word to complete without its quotes ($cur), the flag it is the value of ($flag), and the quote that is still open ($quote).
# Bash replaces only what follows that quote, or a character such as ':' or '='. The first $kept characters of $cur stay.
_ottla_words() {
    local line=${COMP_LINE:0:COMP_POINT} at c opened=0
    cur= flag= quote= after_equals= kept=0
    for ((at = 0; at < ${#line}; at++)); do
        c=${line:at:1}
        if [[ $c == "$quote" ]]; then
            quote=
        elif [[ $c == \\ && ( -z $quote || $quote${line:at+1:1} == \"[\\\$\`\"] ) ]]; then
            at=$((at + 1))
            [[ ${line:at:1} == $'\n' ]] || cur+=${line:at:1}
        elif [[ -n $quote ]]; then
            cur+=$c
        elif [[ $c == [\'\"] ]]; then
            quote=$c opened=${#cur}
        elif [[ $c == [[:space:]] ]]; then
            [[ -n $cur ]] && flag=$cur
            cur= after_equals= kept=0
        elif [[ $c == = && $cur == -* && -z $after_equals ]]; then
            flag=$cur cur= after_equals=1 kept=0
        else
            cur+=$c
            if [[ $COMP_WORDBREAKS == *"$c"* ]]; then
                kept=${#cur}
                [[ $c == [@\$] ]] && kept=$((kept - 1))
            fi
        fi
    done
    [[ -n $quote ]] && kept=$opened
    [[ $flag == -[!-]* ]] && flag=-$flag
}

# Offers those of the lines in $1 that begin with $cur. Any client may choose a name, so no line is ever expanded, and each is quoted.
_ottla_offer() {
    local name text at c
    COMPREPLY=()
    while IFS= read -r name; do
        [[ -n $name && $name == "$cur"* ]] || continue
        name=${name:kept} text=
        [[ $name == *[![:alnum:]_.,:=/@+-]* ]] || text=$name name=
        for ((at = 0; at < ${#name}; at++)); do
            c=${name:at:1}
            case ${quote:-_}$c in
                \'\' | \"\!) text+=$quote\\$c$quote ;;
                _[![:alnum:]_.,:=/@+-] | \"[\\\$\`\"]) text+=\\$c ;;
                *) text+=$c ;;
            esac
        done
        # Bash takes a quote at either end of the text for the one that opens or closes the word.
        [[ -n $quote && $text == "$quote"* ]] && text=$quote$text
        [[ -n $quote && $text == *"$quote" ]] && text+=$quote
        COMPREPLY+=("$text")
    done <<<"$1"
}

_ottla_offer_files() {
    local name word=${COMP_WORDS[COMP_CWORD]}
    COMPREPLY=()
    while IFS= read -r name; do
        [[ -n $name ]] && COMPREPLY+=("$name")
    done <<<"$(compgen "$1" -- "${word#=}")"
    compopt -o filenames 2>/dev/null
}
"#;

fn offer(values: &Values) -> String {
    match values {
        Values::None | Values::Free => ":".to_owned(),
        Values::Choice(choices) => format!("_ottla_offer $'{}'", choices.join("\\n")),
        Values::Files => "_ottla_offer_files -f".to_owned(),
        Values::Directories => "_ottla_offer_files -d".to_owned(),
        Values::Names(kind) => format!("_ottla_offer \"$(_ottla_names {kind})\""),
        Values::Properties(kind) => format!("_ottla_offer \"$(_ottla_names {kind})\"; compopt -o nospace 2>/dev/null"),
    }
}

pub(super) fn script(programs: &[Program]) -> String {
    let mut script = format!("# {HEAD}\n{START}");
    for program in programs {
        let _ = write!(
            script,
            "\n{}() {{\n    local cur flag after_equals quote kept\n    _ottla_words\n    case $flag in\n",
            program.function()
        );
        for flag in program.flags.iter().filter(|flag| flag.values != Values::None) {
            // A flag with an optional value can be followed by another flag.
            let unless_flag = if flag.optional { "[[ $cur != -* ]] && { " } else { "" };
            let end = if flag.optional { "; return; }" } else { "; return" };
            let _ = writeln!(script, "        --{}) {unless_flag}{}{end} ;;", flag.long, offer(&flag.values));
        }
        let flags: Vec<String> = program.flags.iter().map(|flag| format!("--{}", flag.long)).collect();
        script.push_str("    esac\n    [[ -n $after_equals ]] && return\n");
        if program.operand != Values::None {
            let _ = writeln!(script, "    [[ $cur != -* ]] && {{ {}; return; }}", offer(&program.operand));
        }
        let _ = writeln!(script, "    _ottla_offer $'{}'\n}}", flags.join("\\n"));
    }
    script.push_str("\n_ottla() {\n    if [[ $COMP_CWORD -eq 1 ]]; then\n        local cur=${COMP_WORDS[1]} quote= kept=0\n");
    let nouns: Vec<&str> = programs.iter().map(|program| program.noun.as_str()).collect();
    let _ = writeln!(script, "        _ottla_offer $'{}'\n        return\n    fi\n    case ${{COMP_WORDS[1]}} in", nouns.join("\\n"));
    for program in programs {
        let also = if program.name.is_empty() { String::new() } else { format!("|{}", program.name) };
        let _ = writeln!(script, "        {}{also}) {} ;;", program.noun, program.function());
    }
    script.push_str("    esac\n}\n\ncomplete -F _ottla ottla\n");
    for program in programs.iter().filter(|program| !program.name.is_empty()) {
        let _ = writeln!(script, "complete -F {} {} {}.sh", program.function(), program.name, program.name);
    }
    script
}
