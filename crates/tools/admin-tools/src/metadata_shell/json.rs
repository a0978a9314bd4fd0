//! The results of the shell's commands for `--output json`. Each is a list of nodes with their
//! paths.

use ottla_cli::exit::{Failure, Usage};
use serde_json::{Map, Value, json};

use super::glob::{self, PathMatch};
use super::tree::{Node, Tree};

/// Returns the JSON result of one command. An invalid command is an error, not part of the result.
pub(super) fn run_command(tree: &Tree, words: &[String]) -> anyhow::Result<Vec<Value>> {
    let root = ["/".to_owned()];
    let (command, paths) = match words {
        [command] if command == "ls" || command == "find" => (command, &root[..]),
        [command, paths @ ..]
            if ["cat", "find", "ls", "tree"].contains(&command.as_str()) && !paths.is_empty() =>
        {
            (command, paths)
        }
        _ => {
            return Err(Usage::new(
                "--output json needs a command: ls, find, cat PATH or tree PATH",
            )
            .into());
        }
    };

    let mut nodes = Vec::new();
    for path in paths {
        let found = glob::find(tree, "/", path);
        if found.is_empty() {
            return Err(Failure::new(format!("{path}: no such file or directory")).into());
        }
        for PathMatch { path, node } in found {
            let path = format!("/{}", path.join("/"));
            match command.as_str() {
                "find" => add_subtree(tree, &path, &node, &mut nodes),
                "ls" => nodes.push(json!({
                    "path": path,
                    "isDirectory": node.is_directory(),
                    "names": tree.names(&node),
                })),
                "cat" if node.is_directory() => {
                    return Err(Failure::new(format!("{path} is a directory"))
                        .advise("use ls or tree")
                        .into());
                }
                // `tree`, or `cat` of a file.
                _ => nodes.push(json!({"path": path, "content": content(tree, &node)})),
            }
        }
    }

    Ok(nodes)
}

fn add_subtree(tree: &Tree, path: &str, node: &Node, nodes: &mut Vec<Value>) {
    nodes.push(json!({"path": path, "isDirectory": node.is_directory()}));
    for (name, child) in children(tree, node) {
        add_subtree(
            tree,
            &format!("{}/{name}", path.trim_end_matches('/')),
            &child,
            nodes,
        );
    }
}

/// Returns the text of a file, or an object with the contents of a directory.
fn content(tree: &Tree, node: &Node) -> Value {
    match node {
        Node::File(text) => json!(text),
        _ => children(tree, node)
            .into_iter()
            .map(|(name, child)| (name, content(tree, &child)))
            .collect::<Map<_, _>>()
            .into(),
    }
}

fn children(tree: &Tree, node: &Node) -> Vec<(String, Node)> {
    tree.names(node)
        .into_iter()
        .filter_map(|name| tree.child(node, &name).map(|child| (name, child)))
        .collect()
}
