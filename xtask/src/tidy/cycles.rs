//! Proves that no two files of a crate import each other, directly or through others.
//!
//! An import of a re-exported name counts for the file that defines it. The re-export itself does
//! not count, so a module can re-export its parts, and the parts can import one another. A part can
//! also import what its parent defines, because the two are one module.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use anyhow::{Result, bail, ensure};

use super::sources::{Name, Source, read_crate};
use crate::workspace::Workspace;

const SOURCES: &[&str] = &[
    "lock/src",
    "storage/src",
    "raft/src",
    "api/src",
    "api/redis/src",
    "raft/admission/src",
    "lock/advice/src",
    "server/process/src",
    "server/src",
    "api/protocol/src",
    "sdk/rust/src",
    "src",
    "benches/compare/src",
    "benches/hot_paths",
];

/// The imports and re-exports of one file, as paths from the root of its crate.
#[derive(Debug, Default)]
struct Module {
    imports: Vec<Name>,
    /// Re-exported names, each with the path that it refers to.
    exports: BTreeMap<String, Name>,
}

/// Fails on the first cycle. Returns the number of imports between files.
pub(super) fn check(workspace: &Workspace) -> Result<usize> {
    let mut edges = 0;
    for sources in SOURCES {
        let modules = modules(&read_crate(&workspace.root().join(sources))?);
        let graph = graph(&modules);
        let count: usize = graph.values().map(BTreeSet::len).sum();
        ensure!(
            3 * count >= modules.len().max(1),
            "control: only {count} imports were found in {sources}"
        );
        if let Some(cycle) = cycle(&graph) {
            let names: Vec<_> = cycle.iter().map(|name| shown(name)).collect();
            bail!("{sources}: files import each other: {}", names.join(" -> "));
        }
        if *sources == "src" {
            check_subcommands(&graph)?;
        }
        edges += count;
    }
    Ok(edges)
}

/// Fails if the folders of the command import each other, even through different files.
fn check_subcommands(graph: &BTreeMap<&Name, BTreeSet<&Name>>) -> Result<()> {
    let folder = |name: &Name| graph.keys().copied().find(|top| name.get(..1) == Some(top));
    let mut folders: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (file, imports) in graph {
        let Some(own) = folder(file) else { continue };
        let others = imports.iter().filter_map(|import| folder(import));
        let others = others.filter(|other| *other != own);
        folders.entry(own).or_default().extend(others);
    }
    if let Some(cycle) = cycle(&folders) {
        let names: Vec<_> = cycle.iter().map(|name| shown(name)).collect();
        bail!(
            "src: folders import each other: {}; move what they share to src/cli",
            names.join(" -> ")
        );
    }
    Ok(())
}

fn shown(name: &Name) -> String {
    if name.is_empty() {
        "the crate's root".to_owned()
    } else {
        name.join("::")
    }
}

fn modules(sources: &BTreeMap<Name, Source>) -> BTreeMap<Name, Module> {
    let module = |(name, source): (&Name, &Source)| {
        let absolute = |path: &Name| absolute(name, path, sources);
        let export = |path: &Name| Some((path.last()?.clone(), absolute(path)?));
        let module = Module {
            imports: source.imports.iter().filter_map(absolute).collect(),
            exports: source.exports.iter().filter_map(export).collect(),
        };
        (name.clone(), module)
    };
    sources.iter().map(module).collect()
}

/// Resolves a path from the root of the crate. Returns `None` if it leads to another crate.
fn absolute(module: &Name, path: &Name, sources: &BTreeMap<Name, Source>) -> Option<Name> {
    let first = path.first()?;
    if first == "crate" {
        return Some(path[1..].to_vec());
    }
    let ups = path.iter().take_while(|part| *part == "super").count();
    let rest = &path[ups.max(usize::from(first == "self"))..];
    let base = module.get(..module.len().checked_sub(ups)?)?;
    // Without `self` or `super`, the path begins with a child of this module, or with a crate.
    let child = [base, &path[..1]].concat();
    (ups > 0 || first == "self" || sources.contains_key(&child)).then(|| [base, rest].concat())
}

/// The file that defines a name, through re-exports.
fn defined_in<'a>(
    modules: &'a BTreeMap<Name, Module>,
    name: &Name,
    depth: usize,
) -> Option<&'a Name> {
    for length in (0..=name.len()).rev() {
        let Some((module, printed)) = modules.get_key_value(&name[..length]) else {
            continue;
        };
        let export = name.get(length).and_then(|item| printed.exports.get(item));
        return match export {
            Some(source) if depth < 8 => {
                let rest = &name[length + 1..];
                defined_in(modules, &[source, rest].concat(), depth + 1)
            }
            _ => Some(module),
        };
    }
    None
}

fn graph(modules: &BTreeMap<Name, Module>) -> BTreeMap<&Name, BTreeSet<&Name>> {
    let edges = |(name, module): (&'_ Name, &'_ Module)| {
        let targets = module
            .imports
            .iter()
            .filter_map(|import| defined_in(modules, import, 0));
        let is_parent = |target: &Name| name.starts_with(target);
        targets.filter(|target| !is_parent(target)).collect()
    };
    modules
        .iter()
        .map(|(name, module)| (name, edges((name, module))))
        .collect()
}

/// A shortest path from a file back to itself.
fn cycle<'a>(graph: &BTreeMap<&'a Name, BTreeSet<&'a Name>>) -> Option<Vec<&'a Name>> {
    let from = |start: &'a Name| {
        let mut before = BTreeMap::new();
        let mut queue = VecDeque::from([start]);
        while let Some(name) = queue.pop_front() {
            for next in graph.get(name).into_iter().flatten().copied() {
                if next == start {
                    let mut way = vec![start, name];
                    while let Some(name) = before.get(way[way.len() - 1]) {
                        way.push(*name);
                    }
                    way.reverse();
                    way.dedup();
                    return Some(way);
                }
                if !before.contains_key(next) {
                    before.insert(next, name);
                    queue.push_back(next);
                }
            }
        }
        None
    };
    graph
        .keys()
        .filter_map(|name| from(name))
        .min_by_key(Vec::len)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cycle_of(files: &[(&str, &str)]) -> Option<String> {
        let name = |path: &str| {
            path.split('/')
                .filter(|part| !part.is_empty())
                .map(Into::into)
                .collect()
        };
        let sources = files
            .iter()
            .map(|(path, text)| (name(path), Source::parse(text).expect("valid tokens")));
        let modules = modules(&sources.collect());
        let names = cycle(&graph(&modules))?;
        Some(
            names
                .into_iter()
                .map(shown)
                .collect::<Vec<_>>()
                .join(" -> "),
        )
    }

    #[test]
    fn files_that_import_each_other_are_found() {
        let found = cycle_of(&[
            ("a", "use crate::{x::Y, b::{B, C}};"),
            ("b", "fn f() { super::c::g(); }"),
            ("c", "use super::a;"),
        ]);
        assert_eq!(found.as_deref(), Some("a -> b -> c -> a"));
    }

    #[test]
    fn a_re_export_counts_for_the_file_that_defines_the_name() {
        let facade = ("p", "mod a; mod b; pub use a::A; pub(crate) use b::B;");
        assert_eq!(
            cycle_of(&[facade, ("p/a", ""), ("p/b", "use super::A;")]),
            None
        );
        let found = cycle_of(&[facade, ("p/a", "use super::B;"), ("p/b", "use super::A;")]);
        assert_eq!(found.as_deref(), Some("p::a -> p::b -> p::a"));
    }

    #[test]
    fn a_part_can_import_its_parent() {
        let parent = ("p", "use self::a::A;");
        assert_eq!(cycle_of(&[parent, ("p/a", "use super::P;")]), None);
    }

    #[test]
    fn other_crates_and_tests_do_not_count() {
        let tests = "#[cfg(test)] mod tests { use crate::b::B; }";
        assert_eq!(
            cycle_of(&[("a", tests), ("b", "use crate::a::A; use a::B;")]),
            None
        );
    }
}
