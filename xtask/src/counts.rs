//! `cargo xtask counts`: compares the number of instructions in the hot paths with the recorded
//! one.
//!
//! Unlike time, a count is the same on a busy machine, so a change of a few percent shows. It does
//! not include waiting for the disk, the network, caches or locks.

pub(crate) mod bounds;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use serde::Deserialize;
use serde_json::Value;

use crate::process;
use crate::workspace::Workspace;

/// The file with the recorded counts.
const FILE: &str = "benches/counts.toml";
/// The benchmark binary; `benches/hot_paths/main.rs` documents its arguments.
const BENCH: &str = "hot_paths";
/// Callgrind collects inside this function, with any prefix and suffix of the mangled name.
const COUNTED: &str = "*counted_by_callgrind*";
/// The C library selects its `memcpy` by CPU model, which changes a count by 1 %.
const SAME_EVERYWHERE: &str = "glibc.cpu.hwcaps=-AVX2,-AVX512F,-AVX512VL,-AVX512BW,-ERMS,-FSRM,-AVX_Fast_Unaligned_Load,-BMI2,-RTM";
/// Unrelated changes can alter what the compiler inlines. That changes a count by less than this.
const TOLERANCE_PERCENT: f64 = 3.0;

/// Options.
#[derive(Args)]
pub(crate) struct Counts {
    /// Record the current counts, with the version of the compiler.
    #[arg(long)]
    update: bool,
}

/// The recorded counts, and the compiler that they are valid for.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
struct Recorded {
    /// The first line of `rustc -vV`.
    rustc: String,
    host: String,
    /// The instruction count of one batch, by case.
    instructions: BTreeMap<String, u64>,
}

/// Counts every case. Returns `true` if all are within the tolerance of the recorded counts.
pub(crate) fn run(workspace: &Workspace, counts: &Counts) -> Result<bool> {
    ensure!(
        workspace.has("valgrind"),
        "valgrind is not installed\nhint: apt-get install valgrind"
    );
    let file = workspace.root().join(FILE);
    let (rustc, host) = compiler(workspace)?;
    let program = build(workspace, "bench", "evermind-hot-paths", BENCH)?;
    let mut counted = Vec::new();
    let names = process::output(workspace.program(&program, &["--list-cases"]))?;
    for name in names.lines() {
        counted.push((name.to_owned(), count(workspace, &[&program], name)?));
    }
    ensure!(!counted.is_empty(), "{program} has no cases");
    if counts.update {
        fs::write(&file, text(&rustc, &host, &counted)).context(FILE)?;
        print!("{}", table(&counted, &BTreeMap::new()));
        println!("recorded in {FILE}");
        return Ok(true);
    }
    let recorded = read(&file)?;
    print!("{}", table(&counted, &recorded.instructions));
    if (&recorded.rustc, &recorded.host) != (&rustc, &host) {
        println!(
            "NOT COMPARED: {FILE} was counted with {} on {}, this is {rustc} on {host}\n\
             hint: on the commit that changes the compiler, `cargo xtask counts --update` records the new counts",
            recorded.rustc, recorded.host
        );
        return Ok(true);
    }
    let wrong = complaints(&counted, &recorded.instructions);
    for complaint in &wrong {
        println!("{complaint}");
    }
    if wrong.is_empty() {
        println!("every case is within {TOLERANCE_PERCENT} % of its recorded count");
    } else {
        println!("hint: if that is intended, record it: cargo xtask counts --update");
    }
    Ok(wrong.is_empty())
}

/// The version of the compiler, and its host.
fn compiler(workspace: &Workspace) -> Result<(String, String)> {
    let printed = process::output(workspace.program("rustc", &["-vV"]))?;
    let rustc = printed
        .lines()
        .next()
        .context("rustc -vV printed nothing")?;
    Ok((rustc.to_owned(), workspace.compiler("host")?))
}

/// Builds a benchmark binary and returns its path.
fn build(workspace: &Workspace, profile: &str, package: &str, bench: &str) -> Result<String> {
    let args = |more: &[&'static str]| {
        let mut args = vec!["rustc", "--locked", "--profile", profile];
        args.extend(["--package", package, "--bench", bench]);
        args.extend(more);
        // Callgrind needs the function's name, and some linkers strip names with the debug
        // information.
        args.extend(["--", "-C", "strip=none"]);
        workspace.cargo(&args)
    };
    // The first run shows its progress. The second has nothing left to build, and returns the path.
    process::run(args(&[]))?;
    let messages = process::output(args(&["--message-format=json"]))?;
    let built = messages
        .lines()
        .rev()
        .find_map(|line| executable(line, bench));
    built.with_context(|| format!("cargo reported no binary for the benchmark {bench}"))
}

fn executable(message: &str, bench: &str) -> Option<String> {
    let message: Value = serde_json::from_str(message).ok()?;
    let ours = message["target"]["name"] == bench;
    message["executable"]
        .as_str()
        .filter(|_| ours)
        .map(str::to_owned)
}

/// Runs one case under callgrind. `program` is the binary, after any further options of callgrind.
fn count(workspace: &Workspace, program: &[&str], name: &str) -> Result<u64> {
    let mut command = workspace.program("valgrind", &["--tool=callgrind"]);
    command
        .env("GLIBC_TUNABLES", SAME_EVERYWHERE)
        .args(["--callgrind-out-file=/dev/null", "--collect-atstart=no"])
        .arg(format!("--toggle-collect={COUNTED}"))
        .args(program)
        .args(["--count", name]);
    let output = command.output().context("starting valgrind")?;
    let printed = String::from_utf8_lossy(&output.stderr);
    if !output.status.success() {
        bail!(
            "valgrind exited with {} at {name}:\n{}",
            output.status,
            printed.trim()
        );
    }
    match collected(&printed) {
        Some(count) if count > 0 => Ok(count),
        _ => bail!("callgrind collected nothing at {name}:\n{}", printed.trim()),
    }
}

/// The total in callgrind's last lines: `==1== Collected : 12345`.
fn collected(printed: &str) -> Option<u64> {
    let line = printed.lines().find(|line| line.contains(" Collected :"))?;
    line.split_whitespace().next_back()?.parse().ok()
}

fn read(file: &Path) -> Result<Recorded> {
    let text = fs::read_to_string(file).with_context(|| {
        format!("reading {FILE}\nhint: `cargo xtask counts --update` records the counts")
    })?;
    toml::from_str(&text).context(FILE)
}

fn text(rustc: &str, host: &str, counted: &[(String, u64)]) -> String {
    let mut text = format!(
        "# Instruction counts for one batch of 64, for each case of benches/hot_paths.\n\
         # Written by `cargo xtask counts --update`; see docs/internals/benchmarks.md.\n\
         rustc = \"{rustc}\"\nhost = \"{host}\"\n\n[instructions]\n"
    );
    for (name, count) in counted {
        writeln!(text, "\"{name}\" = {count}").expect("writing to a string cannot fail");
    }
    text
}

#[allow(clippy::cast_precision_loss, reason = "far below 2^53")]
fn change_percent(counted: u64, recorded: u64) -> f64 {
    (counted as f64 / recorded.max(1) as f64 - 1.0) * 100.0
}

fn table(counted: &[(String, u64)], recorded: &BTreeMap<String, u64>) -> String {
    let mut text = format!(
        "{:<22} {:>12} {:>12} {:>8}\n",
        "CASE", "INSTRUCTIONS", "RECORDED", "CHANGE"
    );
    for (name, count) in counted {
        let (before, change) = match recorded.get(name) {
            Some(before) => (
                before.to_string(),
                format!("{:+.1} %", change_percent(*count, *before)),
            ),
            None => ("-".to_owned(), "-".to_owned()),
        };
        writeln!(text, "{name:<22} {count:>12} {before:>12} {change:>8}")
            .expect("writing to a string cannot fail");
    }
    text
}

/// One line for each case that differs. Fewer instructions count as well: an unrecorded gain would
/// hide a later loss.
fn complaints(counted: &[(String, u64)], recorded: &BTreeMap<String, u64>) -> Vec<String> {
    let mut wrong = Vec::new();
    for (name, count) in counted {
        let Some(before) = recorded.get(name) else {
            wrong.push(format!("{name} is not recorded"));
            continue;
        };
        let change = change_percent(*count, *before);
        if change.abs() > TOLERANCE_PERCENT {
            let way = if change > 0.0 { "more" } else { "fewer" };
            let size = change.abs();
            wrong.push(format!(
                "{name} takes {size:.1} % {way} instructions than recorded"
            ));
        }
    }
    for name in recorded.keys() {
        if !counted.iter().any(|(counted, _)| counted == name) {
            wrong.push(format!("{name} is recorded, but there is no such case"));
        }
    }
    wrong
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counted(counts: &[(&str, u64)]) -> Vec<(String, u64)> {
        let own = |(name, count): &(&str, u64)| ((*name).to_owned(), *count);
        counts.iter().map(own).collect()
    }

    #[test]
    fn counts_can_be_written_and_read() -> Result<()> {
        let counts = counted(&[("b/x", 1), ("a/y", 22)]);
        let read: Recorded = toml::from_str(&text("rustc 1", "h", &counts))?;
        assert_eq!((read.rustc.as_str(), read.host.as_str()), ("rustc 1", "h"));
        assert_eq!(read.instructions, counts.into_iter().collect());
        Ok(())
    }

    #[test]
    fn changes_beyond_the_tolerance_and_unmatched_cases_are_reported() {
        let recorded = counted(&[
            ("same", 1_000),
            ("more", 1_000),
            ("less", 1_000),
            ("gone", 1),
        ]);
        let now = counted(&[("same", 1_029), ("more", 1_031), ("less", 900), ("new", 1)]);
        let recorded = recorded.into_iter().collect();
        assert_eq!(
            complaints(&now, &recorded),
            [
                "more takes 3.1 % more instructions than recorded",
                "less takes 10.0 % fewer instructions than recorded",
                "new is not recorded",
                "gone is recorded, but there is no such case",
            ]
        );
        let table = table(&now, &recorded);
        assert!(
            table.contains("+3.1 %") && table.contains("-10.0 %"),
            "{table}"
        );
    }

    #[test]
    fn the_sum_is_found_in_the_output_of_callgrind() {
        let printed = "==7== Events    : Ir\n==7== Collected : 4711\n==7== \n";
        assert_eq!(collected(printed), Some(4_711));
        assert_eq!(collected("==7== \n"), None);
    }
}
