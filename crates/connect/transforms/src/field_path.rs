//! The name of a field, which with `field.syntax.version=V2` is a path into nested fields.
//!
//! Source: `SingleFieldPath`.

use ottla_connect_api::{Config, ConfigKey, ConfigType, ConnectError, Importance, Result};

pub(crate) const SYNTAX_VERSION: ConfigKey = ConfigKey::new(
    "field.syntax.version",
    ConfigType::String,
    "With V2, dots lead into nested fields, and backticks quote a name.",
)
.default("V1")
.one_of(&["V1", "V2"])
.importance(Importance::High);

/// Splits a field path into its components, outermost first.
pub(crate) fn parse(config: &Config, path: &str) -> Result<Vec<String>> {
    if config.string("field.syntax.version") == "V2" {
        split_path(path)
    } else {
        Ok(vec![path.to_owned()])
    }
}

/// A quoted name ends at an unescaped backtick followed by a dot or the end of the path.
fn split_path(path: &str) -> Result<Vec<String>> {
    let mut steps = Vec::new();
    let mut rest = Some(path);
    while let Some(text) = rest {
        let Some(quoted) = text.strip_prefix('`') else {
            steps.extend(text.split('.').next().map(str::to_owned));
            rest = text.split_once('.').map(|(_, after)| after);
            continue;
        };

        let is_closing = |at: &usize| {
            !quoted[..*at].ends_with('\\')
                && matches!(quoted.as_bytes().get(at + 1), None | Some(b'.'))
        };
        let end = quoted
            .match_indices('`')
            .map(|(at, _)| at)
            .find(is_closing)
            .ok_or_else(|| {
                let at = path.len() - text.len();
                ConnectError::config(format!(
                    "Incomplete backtick pair in path: [{path}], consider adding a backslash \
                     before backtick at position {at} to escape it"
                ))
            })?;
        steps.push(quoted[..end].replace("\\`.", "`."));
        // Skip the closing backtick and the dot.
        rest = quoted.get(end + 2..);
    }

    Ok(steps)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn quoted_names_round_trip(names in prop::collection::vec("[aé.`]{0,4}", 1..4)) {
            let quoted: Vec<_> = names.iter().map(|name| format!("`{}`", name.replace("`.", "\\`."))).collect();
            prop_assert_eq!(super::split_path(&quoted.join(".")), Ok(names));
        }
    }
}
