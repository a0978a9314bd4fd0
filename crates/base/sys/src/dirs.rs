//! The directories in which ottla keeps a user's files.
//!
//! Linux and macOS use the XDG layout, and Windows uses `%APPDATA%` and `%LOCALAPPDATA%`. An
//! `XDG_*` variable with an absolute path takes precedence on every system.
//!
//! Each function takes a lookup of environment variables, such as `|name| std::env::var_os(name)`,
//! because a tool reads them from its session. It returns `None` if no variable gives a place. The
//! `dirs` and `etcetera` crates take no lookup, and fall back to the user database.

use std::path::PathBuf;

/// The variable without which there is no data or state directory, for use in messages.
pub const BASE_VARIABLE: &str = if cfg!(windows) {
    "LOCALAPPDATA"
} else {
    "HOME"
};

/// Returns the directory that `~` stands for.
pub fn home_dir<V: Into<PathBuf>>(variable: impl Fn(&str) -> Option<V>) -> Option<PathBuf> {
    let name = if cfg!(windows) { "USERPROFILE" } else { "HOME" };
    non_empty(variable(name))
}

/// Returns `~/.config/ottla`, or `%APPDATA%\ottla`.
pub fn config_dir<V: Into<PathBuf>>(variable: impl Fn(&str) -> Option<V>) -> Option<PathBuf> {
    let windows = ["APPDATA", "ottla"];
    locate(variable, "XDG_CONFIG_HOME", ".config/ottla", windows)
}

/// Returns `~/.local/share/ottla`, or `%LOCALAPPDATA%\ottla\data`.
pub fn data_dir<V: Into<PathBuf>>(variable: impl Fn(&str) -> Option<V>) -> Option<PathBuf> {
    let windows = ["LOCALAPPDATA", r"ottla\data"];
    locate(variable, "XDG_DATA_HOME", ".local/share/ottla", windows)
}

/// Returns `~/.local/state/ottla`, or `%LOCALAPPDATA%\ottla\state`.
pub fn state_dir<V: Into<PathBuf>>(variable: impl Fn(&str) -> Option<V>) -> Option<PathBuf> {
    let windows = ["LOCALAPPDATA", r"ottla\state"];
    locate(variable, "XDG_STATE_HOME", ".local/state/ottla", windows)
}

/// Returns `~/.cache/ottla`, or `%LOCALAPPDATA%\ottla\cache`.
pub fn cache_dir<V: Into<PathBuf>>(variable: impl Fn(&str) -> Option<V>) -> Option<PathBuf> {
    let windows = ["LOCALAPPDATA", r"ottla\cache"];
    locate(variable, "XDG_CACHE_HOME", ".cache/ottla", windows)
}

/// `windows` is a variable and a path below its value.
fn locate<V: Into<PathBuf>>(
    variable: impl Fn(&str) -> Option<V>,
    xdg_variable: &str,
    below_home: &str,
    windows: [&str; 2],
) -> Option<PathBuf> {
    if let Some(dir) = non_empty(variable(xdg_variable)).filter(|dir| dir.is_absolute()) {
        return Some(dir.join("ottla"));
    }

    let [base, below] = if cfg!(windows) {
        windows
    } else {
        ["HOME", below_home]
    };
    Some(non_empty(variable(base))?.join(below))
}

fn non_empty(value: Option<impl Into<PathBuf>>) -> Option<PathBuf> {
    value
        .map(Into::into)
        .filter(|dir| !dir.as_os_str().is_empty())
}

#[cfg(unix)]
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_absolute_xdg_variable_takes_precedence_over_home() {
        for (xdg, home, expected) in [
            ("/x", "/h", Some("/x/ottla")),
            ("relative", "/h", Some("/h/.local/state/ottla")),
            ("", "", None),
        ] {
            let variable = |name: &str| Some(if name == "HOME" { home } else { xdg });
            assert_eq!(state_dir(variable), expected.map(PathBuf::from));
        }
    }
}
