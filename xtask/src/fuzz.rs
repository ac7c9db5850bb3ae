//! `cargo xtask fuzz`: tries random input that an attacker or a damaged disk can produce.
//!
//! The targets are in `tests/fuzz/`, each with a committed corpus. They use the stable toolchain with
//! `RUSTC_BOOTSTRAP=1`, which enables the address sanitizer, and a separate target directory,
//! because their flags would cause everything else to be rebuilt. `tests/fuzz/cc` adds the
//! sanitizers to the C code of Lua.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};

use crate::process;
use crate::workspace::Workspace;

/// The targets, as `tests/fuzz/Cargo.toml` names them.
const TARGETS: [&str; 10] = [
    "peer_frames",
    "log_records",
    "snapshots",
    "request_bodies",
    "nested_bodies",
    "lock_table",
    "handshakes",
    "certificates",
    "redis_commands",
    "redis_scripts",
];
/// The memory limit of a target in MiB, including the sanitizer's.
const RSS_LIMIT_MB: &str = "-rss_limit_mb=2048";
/// The largest single allocation in MiB. No input of a few KiB may cause one of that size.
const MALLOC_LIMIT_MB: &str = "-malloc_limit_mb=128";
/// The maximum length of an input: nearly everything that any target reads. Used from the start,
/// because short inputs achieve little if an input is a list of steps.
const LENGTH: [&str; 2] = ["-max_len=2048", "-len_control=0"];
/// After this time an input counts as a hang.
const TIMEOUT_SECONDS: &str = "-timeout=20";

/// The result of one target.
struct Row {
    target: &'static str,
    executions: String,
    per_second: String,
    /// The inputs of the corpus, and how many were added.
    corpus: (usize, String),
    crashes: Vec<PathBuf>,
    is_clean: bool,
}

/// Runs each target, or the given one, for this many minutes; with 0 only its corpus. Returns
/// `true` if every input passed.
pub(crate) fn run(workspace: &Workspace, minutes: u64, target: Option<&str>) -> Result<bool> {
    ensure!(
        workspace.has("cargo-fuzz"),
        "cargo-fuzz is not installed\nhint: cargo install --locked cargo-fuzz"
    );
    ensure!(
        workspace.has("clang"),
        "clang is not installed\nhint: apt install clang"
    );
    let targets: Vec<&'static str> = TARGETS
        .into_iter()
        .filter(|name| target.is_none_or(|requested| requested == *name))
        .collect();
    if targets.is_empty() {
        bail!(
            "unknown target\nhint: the targets are {}",
            TARGETS.join(", ")
        );
    }
    let build_dir = workspace.target_dir()?.join("fuzz");
    let mut build = cargo_fuzz(workspace, "build", &build_dir);
    if let [one] = targets[..] {
        build.arg(one);
    }
    process::run(build)?;
    let mut rows = Vec::new();
    for target in targets {
        rows.push(fuzz(workspace, &build_dir, target, minutes)?);
    }
    print!("{}", table(&rows));
    for row in &rows {
        for crash in &row.crashes {
            println!(
                "replay: RUSTC_BOOTSTRAP=1 CC=$PWD/tests/fuzz/cc cargo fuzz run --fuzz-dir tests/fuzz --target-dir {} {} {}",
                build_dir.display(),
                row.target,
                crash.display()
            );
        }
    }
    Ok(rows.iter().all(|row| row.is_clean))
}

fn cargo_fuzz(workspace: &Workspace, verb: &str, build_dir: &Path) -> std::process::Command {
    let mut command = workspace.cargo(&["fuzz", verb, "--fuzz-dir", "tests/fuzz"]);
    command
        .args(["--sanitizer", "address", "--target-dir"])
        .arg(build_dir)
        .env("RUSTC_BOOTSTRAP", "1")
        .env("CC", workspace.root().join("tests/fuzz/cc"))
        .env_remove("CARGO_TARGET_DIR");
    command
}

/// New inputs are kept in the build directory. The committed corpus is only changed by hand.
fn fuzz(
    workspace: &Workspace,
    build_dir: &Path,
    target: &'static str,
    minutes: u64,
) -> Result<Row> {
    let committed = workspace.root().join("tests/fuzz/corpus").join(target);
    let found = build_dir.join("corpus").join(target);
    fs::create_dir_all(&found).with_context(|| format!("creating {}", found.display()))?;
    let artifacts = workspace.root().join("tests/fuzz/artifacts").join(target);
    let before = files(&artifacts)?;

    let mut command = cargo_fuzz(workspace, "run", build_dir);
    command.arg(target).arg(&found).arg(&committed).arg("--");
    command
        .args([RSS_LIMIT_MB, MALLOC_LIMIT_MB, TIMEOUT_SECONDS])
        .args(LENGTH);
    let dictionary = workspace
        .root()
        .join(format!("tests/fuzz/dictionaries/{target}.dict"));
    if dictionary.is_file() {
        command.arg(format!("-dict={}", dictionary.display()));
    }
    command.args(["-print_final_stats=1", "-verbosity=0"]);
    command.arg(match minutes {
        0 => "-runs=0".to_owned(),
        minutes => format!("-max_total_time={}", minutes * 60),
    });
    let (is_clean, printed) = process::watched(command)?;
    let mut crashes = files(&artifacts)?;
    crashes.retain(|file| !before.contains(file));
    let inputs = files(&committed)?.len();
    ensure!(inputs > 0, "{} has no inputs", committed.display());
    Ok(Row {
        target,
        executions: stat(&printed, "number_of_executed_units"),
        per_second: stat(&printed, "average_exec_per_sec"),
        corpus: (inputs, stat(&printed, "new_units_added")),
        crashes,
        is_clean,
    })
}

/// One of libFuzzer's final numbers, or `?` if it did not print them.
fn stat(printed: &str, name: &str) -> String {
    let line = printed.lines().find_map(|line| {
        let (key, value) = line.strip_prefix("stat::")?.split_once(':')?;
        (key == name).then(|| value.trim().to_owned())
    });
    line.unwrap_or_else(|| "?".into())
}

/// The files of a directory, or none if it does not exist.
fn files(dir: &Path) -> Result<Vec<PathBuf>> {
    if !dir.is_dir() {
        return Ok(Vec::new());
    }
    let entries = fs::read_dir(dir).with_context(|| format!("reading {}", dir.display()))?;
    let mut files = Vec::new();
    for entry in entries {
        files.push(entry?.path());
    }
    files.sort();
    Ok(files)
}

fn table(rows: &[Row]) -> String {
    let mut lines = vec![format!(
        "\n{:15}  {:>10}  {:>7}  {:>6}  {:>6}  {:>7}",
        "target", "executions", "exec/s", "corpus", "found", "crashes"
    )];
    for row in rows {
        let (inputs, found) = &row.corpus;
        // A target can also fail without leaving an input.
        let crashes = match row.crashes.len() {
            0 if !row.is_clean => "failed".into(),
            count => count.to_string(),
        };
        lines.push(format!(
            "{:15}  {:>10}  {:>7}  {inputs:>6}  {found:>6}  {crashes:>7}",
            row.target, row.executions, row.per_second
        ));
    }
    lines.join("\n") + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_final_numbers_are_read() {
        let printed =
            "Done\nstat::number_of_executed_units: 25355\nstat::average_exec_per_sec:     1207\n";
        assert_eq!(stat(printed, "number_of_executed_units"), "25355");
        assert_eq!(stat(printed, "average_exec_per_sec"), "1207");
        assert_eq!(stat(printed, "peak_rss_mb"), "?");
    }

    #[test]
    fn a_target_that_ends_without_a_crashing_input_is_no_clean_one() {
        let row = |is_clean| Row {
            target: "snapshots",
            executions: "?".into(),
            per_second: "?".into(),
            corpus: (3, "?".into()),
            crashes: Vec::new(),
            is_clean,
        };
        assert!(table(&[row(false)]).contains("failed"));
        assert!(!table(&[row(true)]).contains("failed"));
    }

    #[test]
    fn every_target_of_the_manifest_is_run() {
        let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/fuzz/Cargo.toml");
        let manifest = fs::read_to_string(manifest).expect("the manifest exists");
        let names = manifest.lines().filter_map(|line| {
            let path = line.strip_prefix("path = \"fuzz_targets/")?;
            path.strip_suffix(".rs\"")
        });
        let names: Vec<&str> = names.filter(|name| *name != "seeds").collect();
        assert_eq!(names, TARGETS);
    }
}
