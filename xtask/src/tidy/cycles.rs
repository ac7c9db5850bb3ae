//! Proves that no two files of a crate import each other, directly or through others.
//!
//! An import of a re-exported name counts for the file that defines it. The re-export itself does
//! not count, so a module can present its parts, and the parts can import one another. A part can
//! also import what its parent defines, because the two are one module.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use super::sources::{is_test, read, rust_files, test_files};
use crate::tidy::lexer::{Token, tokens, without_tests};
use crate::workspace::Workspace;

const SOURCES: [&str; 6] = [
    "lock/src",
    "storage/src",
    "raft/src",
    "api/src",
    "client/src",
    "src",
];

/// The path of a module, or of something in it, from the root of its crate.
type Name = Vec<String>;

/// What one file says about others.
#[derive(Debug, Default)]
struct Module {
    imports: Vec<Name>,
    /// Names that are available here, and where they come from.
    exports: BTreeMap<String, Name>,
}

/// Fails on the first cycle; the number is how many imports there are between files.
pub(super) fn check(workspace: &Workspace) -> Result<usize> {
    let mut edges = 0;
    for sources in SOURCES {
        let modules = modules(&workspace.root().join(sources))?;
        let graph = graph(&modules);
        let count: usize = graph.values().map(BTreeSet::len).sum();
        ensure!(
            count > 10,
            "control: only {count} imports were found in {sources}"
        );
        if let Some(cycle) = cycle(&graph) {
            let names: Vec<_> = cycle.iter().map(|name| shown(name)).collect();
            bail!("{sources}: files import each other: {}", names.join(" -> "));
        }
        edges += count;
    }
    Ok(edges)
}

fn shown(name: &Name) -> String {
    if name.is_empty() {
        "the crate's root".to_owned()
    } else {
        name.join("::")
    }
}

fn modules(root: &Path) -> Result<BTreeMap<Name, Module>> {
    let files = rust_files(root)?;
    let tests = test_files(&files)?;
    let mut sources = BTreeMap::new();
    for file in files.iter().filter(|file| !is_test(file, &tests)) {
        let path = file.strip_prefix(root).context("a file below its folder")?;
        let mut name: Name = path
            .with_extension("")
            .iter()
            .map(|part| part.to_string_lossy().into_owned())
            .collect();
        if matches!(
            name.last().map(String::as_str),
            Some("lib" | "main" | "mod")
        ) {
            name.pop();
        }
        sources.insert(name, read(file)?);
    }
    Ok(parse(&sources))
}

fn parse(sources: &BTreeMap<Name, String>) -> BTreeMap<Name, Module> {
    let module = |(name, source): (&Name, &String)| {
        let (code, _) = without_tests(&tokens(source));
        let mut module = Module::default();
        let mut at = 0;
        while at < code.len() {
            let is_public = at > 0 && matches!(code[at - 1].text, "pub" | ")");
            let mut paths = Vec::new();
            // `impl Trait + use<'a>` is not an import.
            let is_use =
                code[at].text == "use" && code.get(at + 1).is_some_and(|token| token.text != "<");
            if is_use {
                at = use_tree(&code, at + 1, Vec::new(), &mut paths);
            } else if matches!(code[at].text, "crate" | "super" | "self") && is_path(&code, at) {
                at = path(&code, at, &mut paths);
            } else {
                at += 1;
                continue;
            }
            for path in paths {
                let Some(target) = absolute(name, &path, sources) else {
                    continue;
                };
                match path.last() {
                    Some(last) if is_use && is_public => {
                        module.exports.insert((*last).to_owned(), target);
                    }
                    _ => module.imports.push(target),
                }
            }
        }
        (name.clone(), module)
    };
    sources.iter().map(module).collect()
}

/// Reads one branch of a `use`: every path that it names, and the token after it.
fn use_tree<'a>(
    code: &[Token<'a>],
    mut at: usize,
    mut path: Vec<&'a str>,
    paths: &mut Vec<Vec<&'a str>>,
) -> usize {
    while let Some(token) = code.get(at) {
        match token.text {
            "," | "}" | ";" => break,
            "{" => {
                at += 1;
                while code
                    .get(at)
                    .is_some_and(|token| !matches!(token.text, "}" | ";"))
                {
                    at = use_tree(code, at, path.clone(), paths);
                    at += usize::from(code.get(at).is_some_and(|token| token.text == ","));
                }
                return at + 1;
            }
            "as" => at += 1,
            ":" | "*" => {}
            word => path.push(word),
        }
        at += 1;
    }
    paths.push(path);
    at
}

fn is_path(code: &[Token<'_>], at: usize) -> bool {
    let next = code.get(at + 1..at + 3).unwrap_or_default();
    next.len() == 2 && next.iter().all(|token| token.text == ":")
}

/// Reads a path outside a `use`, and returns the token after it.
fn path<'a>(code: &[Token<'a>], mut at: usize, paths: &mut Vec<Vec<&'a str>>) -> usize {
    let mut path = vec![code[at].text];
    while is_path(code, at) && at + 3 < code.len() {
        at += 3;
        path.push(code[at].text);
    }
    paths.push(path);
    at + 1
}

/// A path from the root of the crate; `None` if it leads to another crate.
fn absolute(module: &Name, path: &[&str], sources: &BTreeMap<Name, String>) -> Option<Name> {
    let owned = |path: &[&str]| path.iter().map(|part| (*part).to_owned()).collect::<Name>();
    let first = *path.first()?;
    if first == "crate" {
        return Some(owned(&path[1..]));
    }
    let ups = path.iter().take_while(|part| **part == "super").count();
    let rest = &path[ups.max(usize::from(first == "self"))..];
    let base = module.get(..module.len().checked_sub(ups)?)?;
    let target = [base, &owned(rest)].concat();
    // Without `self` or `super`, the path begins with a child of this module, or with a crate.
    let child = [base, &owned(&rest[..1.min(rest.len())])].concat();
    (ups > 0 || first == "self" || sources.contains_key(&child)).then_some(target)
}

/// The file that defines a name, through re-exports.
fn defined_in<'a>(
    modules: &'a BTreeMap<Name, Module>,
    name: &Name,
    depth: usize,
) -> Option<&'a Name> {
    for length in (0..=name.len()).rev() {
        let Some((module, said)) = modules.get_key_value(&name[..length]) else {
            continue;
        };
        let export = name.get(length).and_then(|item| said.exports.get(item));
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
            .map(|(path, text)| (name(path), (*text).to_owned()));
        let modules = parse(&sources.collect());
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
