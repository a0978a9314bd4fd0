//! Finds nodes by paths with wildcards: `*`, `?` and `{a,b}`.
//!
//! Source: `GlobVisitor`, `GlobComponent`, `CommandUtils`.

use ottla_wire::common::pattern::Pattern;

use super::tree::{Node, Tree};

#[derive(Clone, Debug)]
pub(super) struct PathMatch {
    pub(super) path: Vec<String>,
    pub(super) node: Node,
}

impl PathMatch {
    pub(super) fn name(&self) -> &str {
        self.path.last().map_or("/", String::as_str)
    }
}

/// Resolves `path` against `directory`, including `.` and `..`, and returns its components.
pub(super) fn components(directory: &str, path: &str) -> Vec<String> {
    let from = if path.starts_with('/') { "" } else { directory };
    let mut names: Vec<String> = Vec::new();
    for name in from.split('/').chain(path.split('/')) {
        match name {
            "" | "." => {}
            ".." => drop(names.pop()),
            name => names.push(name.to_owned()),
        }
    }
    names
}

/// Returns all nodes that match a path, in order. A relative path starts at `directory`.
pub(super) fn find(tree: &Tree, directory: &str, path: &str) -> Vec<PathMatch> {
    let mut found = vec![PathMatch {
        path: Vec::new(),
        node: Node::Root,
    }];
    for component in components(directory, path) {
        let pattern =
            glob_to_regex(&component).and_then(|expression| Pattern::whole(&expression).ok());
        let matching_children = |parent: PathMatch| {
            let names = match &pattern {
                None => vec![component.clone()],
                Some(pattern) => tree
                    .names(&parent.node)
                    .into_iter()
                    .filter(|name| pattern.is_match(name).unwrap_or(false))
                    .collect(),
            };

            let child = |name: String| {
                let node = tree.child(&parent.node, &name)?;
                Some(PathMatch {
                    path: parent.path.iter().cloned().chain([name]).collect(),
                    node,
                })
            };
            names.into_iter().filter_map(child).collect::<Vec<_>>()
        };
        found = found.into_iter().flat_map(matching_children).collect();
    }

    found
}

/// Converts a glob component to a regex. Returns `None` for a literal or a malformed glob.
fn glob_to_regex(glob: &str) -> Option<String> {
    let mut expression = String::new();
    let mut is_literal = true;
    let mut in_group = false;
    let mut letters = glob.chars();
    while let Some(letter) = letters.next() {
        match letter {
            '?' => expression.push('.'),
            '*' => expression.push_str(".*"),
            '{' if in_group => return None,
            '{' => expression.push_str("(?:(?:"),
            ',' if in_group => expression.push_str(")|(?:"),
            '}' if in_group => expression.push_str("))"),
            letter => {
                let letter = if letter == '\\' {
                    letters.next().unwrap_or('\\')
                } else {
                    letter
                };
                expression.push_str(&regex::escape(letter.encode_utf8(&mut [0; 4])));
                continue;
            }
        }

        // Only glob syntax gets here; literal characters continue the loop above.
        is_literal = false;
        in_group = match letter {
            '{' => true,
            '}' => false,
            _ => in_group,
        };
    }

    (!is_literal && !in_group).then_some(expression)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_resolve_against_the_current_directory() {
        assert_eq!(
            components("/image/topics", "../acls/./byId/"),
            ["image", "acls", "byId"]
        );
        assert_eq!(
            components("/image", "/local//version"),
            ["local", "version"]
        );
        assert!(components("/image", "../../..").is_empty());
    }

    #[test]
    fn wildcards_match_whole_names() {
        let matches = |glob: &str, name: &str| {
            glob_to_regex(glob).map(|regex| Pattern::whole(&regex).unwrap().is_match(name).unwrap())
        };
        assert_eq!(matches("by{Name,Id}", "byId"), Some(true));
        assert_eq!(matches("by{Name,Id}", "byIds"), Some(false));
        assert_eq!(matches("a.?*", "a.b"), Some(true));
        assert_eq!(matches("a.?*", "axb"), Some(false));
        for literal in ["orders", "a,b", "a\\*", "{a", "{a{b}}", "a}"] {
            assert_eq!(matches(literal, ""), None, "{literal}");
        }
    }
}
