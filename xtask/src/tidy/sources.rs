//! Finds the paths that the Rust files of a crate refer to, outside tests.
//!
//! Scans tokens instead of a syntax tree, so that paths in macro arguments count too.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use proc_macro2::TokenTree::{self, Group, Ident, Punct};
use proc_macro2::{Delimiter, TokenStream};

/// A path, such as `crate::a::B`, as its segments.
pub(super) type Name = Vec<String>;

/// The paths in one file, as written.
#[derive(Debug, Default)]
pub(super) struct Source {
    /// Private `use` declarations, and paths that start with `crate`, `super` or `self`.
    pub(super) imports: Vec<Name>,
    /// Public `use` declarations.
    pub(super) exports: Vec<Name>,
    /// Child modules with `#[cfg(test)]`.
    test_modules: Vec<String>,
}

impl Source {
    pub(super) fn parse(text: &str) -> Result<Self> {
        let mut source = Self::default();
        source.scan(text.parse().map_err(|error| anyhow!("{error}"))?);
        Ok(source)
    }

    fn scan(&mut self, stream: TokenStream) {
        let tokens: Vec<TokenTree> = stream.into_iter().collect();
        let (mut rest, mut is_public) = (&tokens[..], false);
        while let [first, tail @ ..] = rest {
            rest = match (first, tail) {
                (Group(attribute), [Ident(keyword), Ident(name), _, tail @ ..])
                    if keyword == "mod"
                        && attribute.to_string().replace(' ', "") == "[cfg(test)]" =>
                {
                    self.test_modules.push(name.to_string());
                    tail
                }
                (Ident(word), _) if word == "use" && is_public => {
                    paths(tail, Vec::new(), &mut self.exports)
                }
                (Ident(word), _) if word == "use" => paths(tail, Vec::new(), &mut self.imports),
                (Ident(word), _) if word == "crate" || word == "super" || word == "self" => {
                    paths(rest, Vec::new(), &mut self.imports)
                }
                (Group(group), _) => {
                    self.scan(group.stream());
                    tail
                }
                _ => tail,
            };
            is_public = match first {
                Group(group) => is_public && group.delimiter() == Delimiter::Parenthesis,
                Ident(word) => word == "pub",
                _ => false,
            };
        }
    }
}

/// Reads a path, or a tree such as `a::{b, c::D}`, into `found`. Returns the remaining tokens.
fn paths<'t>(tokens: &'t [TokenTree], mut path: Name, found: &mut Vec<Name>) -> &'t [TokenTree] {
    let is = |token: &TokenTree, sign| matches!(token, Punct(punct) if punct.as_char() == sign);
    let mut rest = tokens;
    match tokens {
        [Ident(segment), tail @ ..] => {
            path.push(segment.to_string());
            match tail {
                [a, b, tail @ ..] if is(a, ':') && is(b, ':') => return paths(tail, path, found),
                _ => rest = tail,
            }
        }
        [Group(group), tail @ ..] => {
            let branches: Vec<TokenTree> = group.stream().into_iter().collect();
            for branch in branches
                .split(|token| is(token, ','))
                .filter(|branch| !branch.is_empty())
            {
                paths(branch, path.clone(), found);
            }
            return tail;
        }
        _ => {}
    }
    found.push(path);
    rest
}

/// Parses the files of a crate, except test modules. The keys are module paths.
pub(super) fn read_crate(root: &Path) -> Result<BTreeMap<Name, Source>> {
    let mut sources = BTreeMap::new();
    read_folder(root, &[], &mut sources)?;
    Ok(without_tests(sources))
}

fn read_folder(
    folder: &Path,
    module: &[String],
    sources: &mut BTreeMap<Name, Source>,
) -> Result<()> {
    let reading = |path: &Path| format!("reading {}", path.display());
    for entry in fs::read_dir(folder).with_context(|| reading(folder))? {
        let path = entry?.path();
        let stem = path.file_stem().unwrap_or_default().to_string_lossy();
        let mut name = module.to_vec();
        name.extend((!["lib", "main", "mod"].contains(&&*stem)).then(|| stem.to_string()));
        if path.is_dir() {
            read_folder(&path, &name, sources)?;
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = Source::parse(&fs::read_to_string(&path)?);
            sources.insert(name, source.with_context(|| reading(&path))?);
        }
    }
    Ok(())
}

fn without_tests(mut sources: BTreeMap<Name, Source>) -> BTreeMap<Name, Source> {
    let mut tests: Vec<Name> = Vec::new();
    for (parent, source) in &sources {
        let children = source.test_modules.iter();
        tests.extend(children.map(|child| parent.iter().chain([child]).cloned().collect()));
    }
    sources.retain(|name, _| !tests.iter().any(|test| name.starts_with(test)));
    sources
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_count_in_macros_but_not_in_comments_or_strings() -> Result<()> {
        let source = Source::parse("/// crate::a\nfn f() { m!(\"crate::b\", crate::c::D) }")?;
        assert_eq!(source.imports, [["crate", "c", "D"]]);
        Ok(())
    }

    #[test]
    fn the_files_of_a_test_module_are_skipped() -> Result<()> {
        let root = tempfile::tempdir()?;
        fs::create_dir(root.path().join("script"))?;
        fs::write(root.path().join("lib.rs"), "#[cfg(test)] mod script;")?;
        for file in ["script.rs", "script/runner.rs", "scripted.rs"] {
            fs::write(root.path().join(file), "")?;
        }
        let names: Vec<Name> = read_crate(root.path())?.into_keys().collect();
        assert_eq!(names, [vec![], vec!["scripted"]]);
        Ok(())
    }
}
