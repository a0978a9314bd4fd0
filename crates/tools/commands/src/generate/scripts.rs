//! Shell completion scripts that delegate to `ottla complete` ([`crate::completion`]). They
//! hardcode no commands or flags, so an installed script keeps working after an upgrade.
//!
//! The command line and the variables it references are passed in the environment, to hide
//! passwords from other users. Invariant: scripts never expand the line or the completions.

use crate::TOOLS;

const SCRIPT_HEADER: &str =
    "Completions for ottla and for Kafka's tools. Made by `ottla completion`.";

/// The script for bash 3.2 and later. It does not need the bash-completion package.
const BASH: &str = r#"# @HEAD@

_ottla_ask() (
    _ottla_rest=${COMP_LINE:0:COMP_POINT}
    if ((BASH_VERSINFO[0] > 3)) && [[ -n $1 && -n ${BASH_ALIASES[$1]-} ]]; then
        _ottla_rest=${BASH_ALIASES[$1]}${_ottla_rest#*"$1"}
    fi
    export OTTLA_COMPLETE_LINE=$_ottla_rest OTTLA_COMPLETE_WORD=$2 OTTLA_COMPLETE_TYPE=${COMP_TYPE-}
    _ottla_pattern='[$][{]?([A-Za-z_][A-Za-z0-9_]*)(.*)' IFS=$'\x1f'
    while [[ $_ottla_rest =~ $_ottla_pattern ]]; do
        _ottla_items="${BASH_REMATCH[1]}[*]" _ottla_rest=${BASH_REMATCH[2]}
        export "OTTLA_COMPLETE_VARIABLE_${BASH_REMATCH[1]}=${!_ottla_items-}"
    done
    ottla complete bash
) </dev/null 2>/dev/null

_ottla() {
    local _ottla_kind _ottla_offer
    COMPREPLY=()
    {
        read -r _ottla_kind
        while IFS= read -r _ottla_offer; do COMPREPLY+=("$_ottla_offer"); done
    } <<<"$(_ottla_ask "$1" "$2")"
    case $_ottla_kind in
        open) compopt -o nospace 2>/dev/null ;;
        folders) compopt -o dirnames 2>/dev/null || _ottla_paths -d "$2" ;;
        files) compopt -o default 2>/dev/null || _ottla_paths -f "$2" ;;
    esac
    return 0
}

# Bash 3.2 cannot hand over to its own completion of paths.
_ottla_paths() {
    local name
    while IFS= read -r name; do
        [[ -n $name ]] && COMPREPLY+=("$(printf %q "$name")")
    done <<<"$(compgen "$1" -- "$2")"
}

complete -F _ottla @PROGRAMS@
"#;

/// The zsh script. It works both as `_ottla` on `$fpath` and with `eval`.
const ZSH: &str = r#"#compdef @PROGRAMS@
# @HEAD@

_ottla_ask() {
    local _ottla_name
    export OTTLA_COMPLETE_LINE="$service ${(j: :)words[2,CURRENT]}"
    for _ottla_name in ${${(s:$:)OTTLA_COMPLETE_LINE}#\{}; do
        _ottla_name=${_ottla_name%%[^A-Za-z0-9_]*}
        [[ $_ottla_name == [A-Za-z_]* ]] && export "OTTLA_COMPLETE_VARIABLE_$_ottla_name=${(pj:\x1f:)${(P@)_ottla_name}}"
    done
    ottla complete zsh
}

_ottla() {
    local -a _ottla_answer=("${(@f)$(_ottla_ask </dev/null 2>/dev/null)}")
    local -a head=(${=_ottla_answer[1]}) offers=("${(@)_ottla_answer[2,-1]}") expl
    local -a whole=(${${(M)offers:#.*}#.}) open=(${${(M)offers:#+*}#+})
    # The word stays as it is up to a separator, such as the comma in a list.
    if (( $#head == 3 )); then
        compset -P -$head[2] "*${(b)head[3]}" || return
    fi
    case $head[1] in
        files) _files ;;
        folders) _files -/ ;;
        options) _describe -t options option whole ;;
        described) _describe -t values value whole -- open -S '' ;;
        names)
            _description values expl value
            compadd "$expl[@]" -a whole
            compadd "$expl[@]" -S '' -a open
            (( compstate[nmatches] ))
            ;;
        *) return 1 ;;
    esac
}

if [[ $funcstack[1] == _ottla ]]; then
    _ottla "$@"
else
    compdef _ottla @PROGRAMS@
fi
"#;

const FISH: &str = r#"# @HEAD@

# Fails if files belong at the cursor, which fish then completes itself.
function __ottla_ask
    set -lx OTTLA_COMPLETE_LINE (commandline -cp | string collect)
    for __ottla_name in (string match -ar -- '(?<=[$])[A-Za-z_][A-Za-z0-9_]*' $OTTLA_COMPLETE_LINE)
        set -x OTTLA_COMPLETE_VARIABLE_$__ottla_name (string join \x1f -- $$__ottla_name '' | string collect)
    end
    set -g __ottla_offers
    type -q ottla; or return 1
    set -l answer (ottla complete fish </dev/null 2>/dev/null)
    set __ottla_offers $answer[2..-1]
    test "$answer[1]" = folders; and set __ottla_offers (__fish_complete_directories)
    test "$answer[1]" != files
end

# Packages link this file under each name, so fish may read it more than once.
for __ottla_program in @PROGRAMS@
    complete -c $__ottla_program -e
    complete -c $__ottla_program -n __ottla_ask -f -a '$__ottla_offers'
end
set -e __ottla_program
"#;

const POWERSHELL: &str = r#"# @HEAD@

Register-ArgumentCompleter -Native -CommandName '@PROGRAMS@'.Split(' ') -ScriptBlock {
    param($ottlaWord, $ottlaCommand, $ottlaCursor)
    $ottlaLength = $ottlaCursor - $ottlaCommand.Extent.StartOffset
    try {
        $env:OTTLA_COMPLETE_LINE = $ottlaCommand.Extent.Text.PadRight($ottlaLength).Substring(0, $ottlaLength)
        $env:OTTLA_COMPLETE_WORD = $ottlaWord
        foreach ($ottlaMatch in [regex]::Matches($env:OTTLA_COMPLETE_LINE, '(?<=\$\{?)[A-Za-z_][A-Za-z0-9_]*')) {
            $ottlaItems = @(Get-Variable -Name $ottlaMatch.Value -ValueOnly -ErrorAction Ignore | ForEach-Object { $_ })
            [Environment]::SetEnvironmentVariable("OTTLA_COMPLETE_VARIABLE_$ottlaMatch", $ottlaItems -join [char]0x1f)
        }
        $ottlaAnswer = @(ottla complete powershell 2>$null)
    } finally {
        Remove-Item env:OTTLA_COMPLETE_*
    }
    # Without a result, PowerShell completes files itself.
    foreach ($ottlaOffer in $ottlaAnswer | Select-Object -Skip 1) {
        $text, $label, $help = $ottlaOffer.Split("`t")
        # Any client may choose a name, so one that PowerShell could read as code is quoted.
        if ($text -cnotmatch '^(--[a-z0-9.-]+=?|--[a-z0-9-]+=[A-Za-z0-9_.-]+|[A-Za-z_][A-Za-z0-9_.:=/-]*|0|[1-9][0-9]*)$') {
            $text = "'" + [System.Management.Automation.Language.CodeGeneration]::EscapeSingleQuotedStringContent($text) + "'"
        }
        [System.Management.Automation.CompletionResult]::new($text, $label, 'ParameterValue', $(if ($help) { $help } else { $label }))
    }
}
"#;

/// Each shell with its file in `completions/`, and the template of its script.
pub(super) const SHELLS: [(&str, &str, &str); 4] = [
    ("bash", "ottla.bash", BASH),
    ("zsh", "_ottla", ZSH),
    ("fish", "ottla.fish", FISH),
    ("powershell", "_ottla.ps1", POWERSHELL),
];

/// Returns the script for one of the templates in [`SHELLS`].
pub(super) fn script(pattern: &str) -> String {
    let tools: Vec<String> = TOOLS
        .iter()
        .map(|tool| format!("{0} {0}.sh", tool.name))
        .collect();
    pattern
        .replace("@HEAD@", SCRIPT_HEADER)
        .replace("@PROGRAMS@", &format!("ottla {}", tools.join(" ")))
}
