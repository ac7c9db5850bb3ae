//! Generates the reference pages for commands, settings, errors and the HTTP API, and checks that
//! the committed pages are current. The introduction of each page is written by hand.

mod commands;
mod errors;
mod help_text;
mod http_api;
mod markdown;
mod schemas;
mod settings;

use std::fs;
use std::path::{Path, PathBuf};

use clap::{Command, CommandFactory as _};

const UPDATE: &str = "UPDATE_GOLDEN=1 cargo test --bin evermind manual";

fn path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(name)
}

fn read(name: &str) -> String {
    fs::read_to_string(path(name)).unwrap()
}

/// Checks that `page` ends with `blocks`, after the comment that names their `source`.
fn check(page: &str, source: &str, blocks: &[String]) {
    let current = read(page);
    let (introduction, _) = current.split_once("<!-- Made from ").unwrap();
    let body = blocks.join("\n\n");
    let right = format!("{introduction}<!-- Made from {source} by {UPDATE} -->\n\n{body}\n");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(path(page), &right).unwrap();
    }
    assert!(read(page) == right, "{page} is out of date: run {UPDATE}");
}

fn cli() -> Command {
    let mut cli = crate::Cli::command();
    cli.build();
    cli
}

#[test]
fn the_command_reference_is_current() {
    let blocks = commands::page(&cli());
    check("docs/reference/cli.md", "the help texts", &blocks);
}

#[test]
fn every_exit_code_is_documented() {
    let (page, source) = (
        read("docs/reference/cli.md"),
        read("server/process/src/exit.rs"),
    );
    let codes = source.lines().filter_map(|line| {
        let (_, value) = line.strip_prefix("pub const ")?.split_once(": u8 = ")?;
        value.strip_suffix(';')
    });
    let codes: Vec<_> = codes.collect();
    assert!(codes.len() > 5, "control: only {codes:?} were found");
    for code in codes {
        let row = format!("\n| {code} | ");
        assert!(page.contains(&row), "describe the exit code {code}");
    }
}

#[test]
fn the_settings_reference_is_current() {
    let blocks = settings::page(&cli());
    let source = "server/src/settings.rs";
    check("docs/reference/settings.md", source, &blocks);
}

#[test]
fn the_error_reference_is_current() {
    let page = "docs/reference/errors.md";
    let source = "api/protocol/src/code.rs and the descriptions below, which you can edit,";
    check(page, source, &errors::page(&read(page)));
}

#[test]
fn the_http_reference_is_current() {
    let source = "api/openapi.json";
    let blocks = http_api::page(&schemas::Document::new(read(source)));
    check("docs/reference/http-api.md", source, &blocks);
}
