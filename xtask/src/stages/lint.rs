//! Checks that do not run the code: formatting, lints, documentation, scripts.

use std::fs;

use anyhow::{Result, bail};

use super::to_found;
use crate::process;
use crate::stages::stage::{Extent, Found};
use crate::workspace::Workspace;

pub(super) fn fmt(workspace: &Workspace, _: Extent) -> Result<Found> {
    to_found(process::run(workspace.cargo(&["fmt", "--all", "--check"])))
}

pub(super) fn clippy(workspace: &Workspace, _: Extent) -> Result<Found> {
    // `--all-targets` leaves out the tests with `test = false`, and cargo ignores named targets in
    // addition to it.
    let named = [
        "--test=alerts",
        "--test=advice",
        "--test=e2e",
        "--test=s3",
        "--test=scenarios",
    ];
    for targets in [&["--all-targets"][..], &named] {
        let mut command = workspace.cargo(&["clippy", "--workspace", "--locked"]);
        command.args(targets).args(["--", "-D", "warnings"]);
        process::run(command)?;
    }
    Ok(Found::Passed(String::new()))
}

/// Builds the workspaces that no other stage builds: the fuzz targets and the comparison benchmark.
/// They share the target directory, and with it the dependencies that clippy has checked.
pub(super) fn apart(workspace: &Workspace, _: Extent) -> Result<Found> {
    let target_dir = workspace.target_dir()?;
    for name in ["tests/fuzz", "benches/compare"] {
        let mut command = workspace.cargo(&["check", "--locked", "--all-targets"]);
        command
            .args(["--manifest-path", &format!("{name}/Cargo.toml")])
            .arg("--target-dir")
            .arg(&target_dir);
        process::run(command)?;
    }
    Ok(Found::Passed("fuzz, benches/compare".into()))
}

/// Builds the documentation with private items, because no crate is published and contributors are
/// its readers. Links from public to private items are therefore allowed.
pub(super) fn docs(workspace: &Workspace, _: Extent) -> Result<Found> {
    let mut command = workspace.cargo(&[
        "doc",
        "--workspace",
        "--no-deps",
        "--document-private-items",
        "--locked",
    ]);
    command.env(
        "RUSTDOCFLAGS",
        "-D warnings -A rustdoc::private_intra_doc_links",
    );
    to_found(process::run(command))
}

/// Checks every file whose first line names a shell.
pub(super) fn shell(workspace: &Workspace, _: Extent) -> Result<Found> {
    let files = process::output(workspace.program("git", &["ls-files"]))?;
    let scripts: Vec<&str> = files
        .lines()
        .filter(|file| {
            fs::read(workspace.root().join(file)).is_ok_and(|bytes| is_shell_script(&bytes))
        })
        .collect();
    if !scripts.contains(&".ci/run") {
        bail!("control: the search for shell scripts did not find .ci/run");
    }
    let mut command = workspace.program("shellcheck", &[]);
    command.args(&scripts);
    process::run(command)?;
    Ok(Found::Passed(format!("{} scripts", scripts.len())))
}

fn is_shell_script(bytes: &[u8]) -> bool {
    let line = bytes
        .split(|&byte| byte == b'\n')
        .next()
        .unwrap_or_default();
    line.starts_with(b"#!") && (line.ends_with(b"sh") || line.ends_with(b"sh -eu"))
}

/// Checks docker-compose.yml and .dockerignore, without the Docker daemon.
pub(super) fn compose(workspace: &Workspace, _: Extent) -> Result<Found> {
    let command = workspace.program(
        "docker-compose",
        &["--file", "docker-compose.yml", "config", "--services"],
    );
    let services = process::output(command)?;
    for service in ["init", "n1", "n2", "n3", "bootstrap", "cli"] {
        if !services.lines().any(|line| line == service) {
            bail!("docker-compose.yml has no service {service}");
        }
    }
    let patterns = fs::read_to_string(workspace.root().join(".dockerignore"))?;
    for pattern in patterns.lines().filter(|line| line.contains("**")) {
        let glob = format!(":(glob){pattern}/**");
        let dropped = process::output(workspace.program("git", &["ls-files", "--", &glob]))?;
        if let Some(file) = dropped.lines().next() {
            bail!("the pattern {pattern} in .dockerignore drops {file}");
        }
    }
    Ok(Found::Passed(format!(
        "{} services",
        services.lines().count()
    )))
}

/// Checks the systemd unit, without systemd running: its syntax, and its exposure score, which must
/// be at most 2.0 out of 10.
pub(super) fn systemd(workspace: &Workspace, _: Extent) -> Result<Found> {
    const UNIT: &str = "deploy/evermind.service";
    // `verify` requires that the binary exists.
    let unit = fs::read_to_string(workspace.root().join(UNIT))?;
    let copy = workspace.target_dir()?.join("evermind.service");
    fs::create_dir_all(workspace.target_dir()?)?;
    fs::write(&copy, unit.replace("=evermind serve", "=true serve"))?;
    let mut verify = workspace.program("systemd-analyze", &["verify", "--man=no"]);
    verify.arg(copy);
    // An unknown setting is only a warning.
    let (passed, text) = process::watched(verify)?;
    if !passed || !text.trim().is_empty() {
        bail!("{UNIT}: {text}");
    }
    let security = ["security", "--offline=true", "--threshold=20", UNIT];
    let table = process::output(workspace.program("systemd-analyze", &security))?;
    let exposure = table.lines().rev().find(|line| line.contains("exposure"));
    let words = exposure.unwrap_or_default().split_whitespace();
    let level = words.skip_while(|word| !word.ends_with(':')).nth(1);
    Ok(Found::Passed(format!("exposure {}", level.unwrap_or("?"))))
}

/// Checks the alerts, and runs their tests.
pub(super) fn alerts(workspace: &Workspace, _: Extent) -> Result<Found> {
    const DIR: &str = "deploy/observe";
    let [rules, tests] = ["alerts.yaml", "alerts.test.yaml"].map(|name| format!("{DIR}/{name}"));
    let checked = process::output(workspace.program("promtool", &["check", "rules", &rules]))?;
    process::output(workspace.program("promtool", &["test", "rules", &tests]))?;
    let count = checked
        .lines()
        .find_map(|line| line.trim().strip_prefix("SUCCESS: "));
    Ok(Found::Passed(count.unwrap_or("no rules").to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_shell_script_is_known_by_its_first_line() {
        assert!(is_shell_script(b"#!/usr/bin/env bash\nset -eu\n"));
        assert!(is_shell_script(b"#!/bin/sh\n"));
        assert!(!is_shell_script(b"#!/usr/bin/env node\n"));
        assert!(!is_shell_script(b"name = \"evermind\"\n"));
    }
}
