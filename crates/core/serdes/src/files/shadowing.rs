//! Ensures that a registry resolves each JSON Schema `$ref` to the same file as the loader.
//!
//! A registry flattens all transitive references into one list, resolves each name against the root
//! schema, and keeps the first duplicate. One directory's `id.json` can therefore shadow another's.
//! In that case, the root schema gets a root-relative reference to every file.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use ottla_schema::json::links::{self, ExternalRef};
use ottla_schema::limits;

use crate::local::{Import, UnversionedRef, transitive_imports};

/// The maximum number of links followed while checking one schema and its imports.
const MAX_STEPS: usize = 5_000_000;

/// A file's ids and link targets.
#[derive(Default)]
pub(super) struct Document {
    pub(super) path: PathBuf,
    /// The file's `$id`, or an empty string.
    pub(super) id: String,
    /// The ids of the file and of its subschemas.
    pub(super) ids: Vec<String>,
    /// Each external `$ref` and the index of the import that it resolves to.
    pub(super) targets: Vec<(ExternalRef, usize)>,
}

pub(super) struct ShadowingCheck<'a> {
    pub(super) top: &'a Document,
    pub(super) imports: &'a [Import],
    /// The document for each entry of `imports`, at the same index.
    pub(super) documents: &'a [Document],
    pub(super) steps: &'a mut usize,
}

impl<'a> ShadowingCheck<'a> {
    /// Returns references that make every `$ref` resolve correctly, keeping `needs` if possible.
    pub(super) fn references(
        &mut self,
        needs: Vec<UnversionedRef>,
    ) -> Result<Vec<UnversionedRef>, String> {
        if self.shadowed_file(&needs)?.is_none() {
            return Ok(needs);
        }
        let mut all = self.references_from_root()?;
        let hidden = self.shadowed_names(&all)?;
        // Imports have lower indexes than their dependents, so their names are listed first.
        all.sort_by_key(|need| (!hidden.contains(&need.name), need.import));
        all.extend(needs.into_iter().filter(|need| need.import.is_none()));
        match self.shadowed_file(&all)? {
            None => Ok(all),
            Some(path) => Err(format!(
                "a registry would resolve the wrong file for {}; give that file a unique name",
                path.display()
            )),
        }
    }

    fn resolve(&mut self, base: &str, address: &str) -> Result<String, String> {
        *self.steps += 1;
        if *self.steps > MAX_STEPS {
            return Err(format!(
                "the schema files have more than {MAX_STEPS} links to follow"
            ));
        }
        links::resolve(base, address).map_err(|error| error.to_string())
    }

    /// Returns a file that would be shadowed if the schema were registered with these references.
    fn shadowed_file(&mut self, needs: &[UnversionedRef]) -> Result<Option<&'a Path>, String> {
        let top = self.top;
        let documents = self.documents;

        // The root schema is the first entry. As in a registry, names take precedence over `$id`s.
        let mut entries = vec![(String::new(), top)];
        let mut by_uri: HashMap<String, usize> = top.ids.iter().map(|id| (id.clone(), 0)).collect();
        let mut by_name = HashMap::new();
        for (name, import) in transitive_imports(needs, self.imports) {
            let base = self.resolve(&top.id, name)?;
            by_name.insert(name, entries.len());
            by_uri.entry(base.clone()).or_insert(entries.len());
            entries.push((base, &documents[import]));
        }

        for (entry, (base, document)) in entries.iter().enumerate().skip(1) {
            for id in &document.ids {
                by_uri.entry(self.resolve(base, id)?).or_insert(entry);
            }
        }

        let mut waiting = vec![0];
        let mut seen = HashSet::from([0]);
        while let Some(entry) = waiting.pop() {
            let (base, document) = &entries[entry];
            for (link, import) in &document.targets {
                let named = || {
                    by_name
                        .get(link.written.as_str())
                        .or_else(|| by_name.get(link.written.strip_prefix("./")?))
                };
                match by_uri.get(&self.resolve(base, &link.uri)?).or_else(named) {
                    Some(&found) if entries[found].1.path == documents[*import].path => {
                        waiting.extend(seen.insert(found).then_some(found))
                    }
                    _ => return Ok(Some(&documents[*import].path)),
                }
            }
        }

        Ok(None)
    }

    /// Returns one reference per root-relative name of every reachable file.
    fn references_from_root(&mut self) -> Result<Vec<UnversionedRef>, String> {
        let top = self.top;
        let documents = self.documents;

        let mut waiting = Vec::new();
        for (link, import) in &top.targets {
            let name = if self.resolve(&top.id, &link.written)? == link.uri {
                &link.written
            } else {
                &link.uri
            };
            waiting.push((name.clone(), *import));
        }

        let mut all = Vec::new();
        let mut seen = HashSet::new();
        while let Some((name, import)) = waiting.pop() {
            if !seen.insert(name.clone()) {
                continue;
            }

            if seen.len() > limits::DEPENDENCIES {
                return Err(format!(
                    "the schema files have more than {} reference names",
                    limits::DEPENDENCIES
                ));
            }

            for (link, target) in &documents[import].targets {
                waiting.push((self.resolve(&name, &link.uri)?, *target));
            }

            all.push(UnversionedRef {
                name,
                import: Some(import),
            });
        }

        Ok(all)
    }

    /// Returns the names in `needs` that an import also uses for a different file.
    fn shadowed_names(&mut self, needs: &[UnversionedRef]) -> Result<HashSet<String>, String> {
        let top = self.top;
        let imports = self.imports;
        let documents = self.documents;
        let mut meanings: HashMap<String, HashSet<&Path>> = HashMap::new();
        for inner in needs
            .iter()
            .filter_map(|need| need.import)
            .flat_map(|import| &imports[import].needs)
        {
            meanings
                .entry(self.resolve(&top.id, &inner.name)?)
                .or_default()
                .extend(inner.import.map(|import| documents[import].path.as_path()));
        }

        let mut hidden = HashSet::new();
        for UnversionedRef { name, import } in needs {
            let own = import.map(|import| documents[import].path.as_path());
            if meanings
                .get(&self.resolve(&top.id, name)?)
                .is_some_and(|paths| paths.iter().any(|path| Some(*path) != own))
            {
                hidden.insert(name.clone());
            }
        }

        Ok(hidden)
    }
}
