//! Generates the function reference in docs/sql/functions.md from the descriptions.

use crate::{Function, functions};

const GENERATED_MARKER: &str = "<!-- A test writes the rest of this page: UPDATE_DOCS=1 cargo test \
                                -p ottla-sql-functions manual -->\n";

/// Formats the overloads, merging those with identical parameter names.
fn format_overloads(function: &Function) -> String {
    let mut forms: Vec<String> = Vec::new();
    for variant in function.variants() {
        let names = variant
            .parameters
            .iter()
            .map(|one| format!("{}{}", one.name, if one.is_variadic { "…" } else { "" }));
        forms.push(format!(
            "`{}({})`",
            function.name,
            names.collect::<Vec<_>>().join(", ")
        ));
    }
    forms.dedup();
    forms.join("<br>")
}

#[test]
fn the_manual_lists_every_function() {
    let mut all: Vec<&Function> = functions().iter().collect();
    assert!(all.windows(2).all(|pair| pair[0].name < pair[1].name));
    all.sort_by_key(|function| function.category);

    let mut listed = String::new();
    for group in all.chunk_by(|left, right| left.category == right.category) {
        listed += &format!(
            "\n## {}\n\n| Call | Result |\n|---|---|\n",
            group[0].category
        );

        for function in group {
            assert!(
                !function.variants().is_empty(),
                "the overloads of {} cannot be read",
                function.name
            );
            listed += &format!(
                "| {} | {} |\n",
                format_overloads(function),
                function.description.replace('$', "\\$")
            );
        }
    }

    let path = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../../docs/sql/functions.md"
    );
    let page = std::fs::read_to_string(path).unwrap();
    let (written, generated) = page.split_once(GENERATED_MARKER).unwrap();

    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(path, [written, GENERATED_MARKER, &listed].concat()).unwrap();
    } else {
        assert!(generated == listed, "the page is stale; see its mark");
    }

    super::check(
        &written
            .lines()
            .filter_map(parse_example_row)
            .collect::<String>(),
    );
}

/// Parses a Markdown table row whose first two code cells are an expression and its result.
fn parse_example_row(line: &str) -> Option<String> {
    let (sql, rest) = line.strip_prefix("| `")?.split_once("` | `")?;
    let (value, remark) = rest.split_once('`')?;
    Some(format!(
        "{sql} ==> {value}{}\n",
        if remark.contains("fails") { " !" } else { "" }
    ))
}
